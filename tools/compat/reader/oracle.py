"""Asks kubectl what it reads from files, and compares objects exactly."""

import json
import os
import re
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from cases import Case

KUBECTL = f"{os.environ['COMPAT_TOOLS']}/kubectl-1.35"

# For each case's name, its objects, or None if it is refused.
Results = dict[str, list[Any] | None]


def save(cases: Iterable[Case], directory: Path) -> Path:
    directory.mkdir(exist_ok=True)
    for case in cases:
        (directory / f"{case.name}.yaml").write_bytes(case.content)
    return directory


def read_with_kubectl(path: Path) -> tuple[list[Any], str]:
    """Returns the objects of a file or a directory, and the errors. No server is involved."""
    # This removes an annotation that no object has.
    line = [KUBECTL, "annotate", "--local", "--output=json", f"--filename={path}", "absent-"]
    done = subprocess.run(line, capture_output=True, check=False)
    # Only the braces of whole objects have no indentation.
    texts = re.findall(r"^\{\n.*?^\}$", done.stdout.decode(), re.DOTALL | re.MULTILINE)
    objects = [json.loads(text) for text in texts]
    for item in objects:
        # That has left an empty map.
        if item["metadata"].get("annotations") == {}:
            del item["metadata"]["annotations"]
    return objects, done.stderr.decode(errors="replace")


def expected(cases: list[Case], directory: Path) -> Results:
    objects, errors = read_with_kubectl(save(cases, directory))
    results = by_case(cases, objects)
    for name in files_named(errors):
        results[name] = None
    # Some errors name no file.
    for name, found in results.items():
        if found == [] and read_with_kubectl(directory / f"{name}.yaml")[1]:
            results[name] = None
    return results


def files_named(text: str) -> set[str]:
    return set(re.findall(r"\b(c\d{5})\.yaml", text))


def by_case(cases: Iterable[Case], objects: Iterable[Any]) -> Results:
    found: dict[str, list[Any]] = {case.name: [] for case in cases}
    for item in objects:
        found[item["metadata"]["name"].split("-")[0]].append(item)
    return dict(found)


def canonical(objects: list[Any] | None) -> str:
    """A text that is equal only for equal values. It tells `2` from `2.0`, and `1` from `true`."""
    if objects is None:
        return "refused"
    bare = [item | {"metadata": item["metadata"]["name"]} for item in objects]
    text = json.dumps(sorted(bare, key=lambda item: item["metadata"]))
    return json.dumps(json.loads(text, parse_int=integer), sort_keys=True)


def integer(text: str) -> int | float:
    """Go writes a float below 1e21 without an exponent, also if no integer can hold it."""
    return int(text) if -(2**63) <= int(text) < 2**63 else float(text)

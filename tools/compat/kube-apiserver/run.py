"""Sends the same writes to Rutter and to a real kube-apiserver, and compares status codes, invalid
fields, objects with their defaults and managed fields, and warnings. A difference fails its case
unless differences.tsv lists it."""

import argparse
import contextlib
import hashlib
import json
import os
import re
import shelve
import sys
import zlib
from pathlib import Path

import cases
import servers

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
import tap

# Without --all, one field in this many is varied.
SAMPLE = 16
MANAGERS = ("first", "second")
REQUIRED = "FieldValueRequired"
# Values that each server chooses itself.
CHOSEN = [
    (re.compile(r"kube-api-access-\w{5}"), "kube-api-access"),
    (re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"), "UID"),
    (re.compile(r"\b10\.(9[6-9]|1[01]\d)\.\d+\.\d+"), "CLUSTER-IP"),
    (re.compile(r'(odePort": )3\d{4}'), r"\g<1>30000"),
    (re.compile(r'"(?!2030)\d{4}-\d\d-\d\dT[\d:.]+Z"'), '"NOW"'),
]


def rows(file):
    """The cells of each line of a table, without comments."""
    lines = file.read_text().splitlines()
    return [line.split("\t") for line in lines if line and not line.startswith("#")]


UNIMPLEMENTED = [row[2] for row in rows(cases.ROOT / "api/data/unimplemented.tsv")[1:]]
KNOWN = [re.compile(row[0]) for row in rows(cases.HERE / "differences.tsv")]


def flatten(value, path, facts):
    """Adds {path: value} for each scalar and empty value. Null is the same as absent."""
    if isinstance(value, dict):
        value = {name: inner for name, inner in value.items() if inner is not None}
    if value and isinstance(value, dict):
        for name, inner in value.items():
            flatten(inner, f"{path}.{name}", facts)
    elif value and isinstance(value, list):
        for index, inner in enumerate(value):
            flatten(inner, f"{path}[{index}]", facts)
    elif value is not None:
        facts[path] = json.dumps(value)


def owned(fields, path, facts):
    """Adds each path of a FieldsV1."""
    for name, inner in fields.items():
        if name == ".":
            facts[path] = "owned"
        elif inner:
            owned(inner, f"{path}.{name.removeprefix('f:')}", facts)
        else:
            facts[f"{path}.{name.removeprefix('f:')}"] = "owned"


def without_choices(value):
    """The JSON of a value, with placeholders for what each server chooses itself."""
    text = json.dumps(value)
    for pattern, replacement in CHOSEN:
        text = pattern.sub(replacement, text)
    return text


def facts_of(answer):
    """What is compared of an answer, as {subject: value}."""
    body, facts = json.loads(without_choices(answer["body"])), {}
    if answer["code"] >= 400:
        causes = body.get("details", {}).get("causes", [])
        missing = {cause["field"] for cause in causes if cause.get("reason") == REQUIRED}
        for cause in causes:
            # Kubernetes may add that a missing value is invalid too.
            reason = REQUIRED if cause.get("field") in missing else cause.get("reason")
            facts[f"cause {cause.get('field')} {reason}"] = "reported"
        return facts

    for warning in answer["warnings"]:
        if not any(known in warning.replace('\\"', '"') for known in UNIMPLEMENTED):
            facts[f"warning {warning.removeprefix('299 - ')}"] = "sent"
    metadata = body["metadata"]
    metadata.pop("resourceVersion", None)
    for entry in metadata.pop("managedFields", []):
        if entry.get("manager") in MANAGERS:
            owned(entry["fieldsV1"], f"{entry['manager']}/{entry['operation']} ", facts)
    # Only Rutter has controllers, which write the status of stored objects.
    if answer["code"] != 201:
        body.pop("status", None)
    flatten(body, "", facts)
    return facts


def differences(requests, ours, theirs):
    """Yields a line for each difference between the answers to the requests of one case."""
    for (label, *_), our, their in zip(requests, ours, theirs, strict=False):
        if label == "delete":
            continue
        if our["code"] != their["code"]:
            message = repr(our["body"].get("message") or their["body"].get("message"))
            yield f"{label}: code: rutter {our['code']}, kubernetes {their['code']}: {message}"
            continue
        left, right = facts_of(our), facts_of(their)
        for subject in sorted(left.keys() | right.keys()):
            if left.get(subject) != right.get(subject):
                values = f"rutter {left.get(subject, '-')}, kubernetes {right.get(subject, '-')}"
                yield f"{label}: {subject}: {values}"


def play(server, requests):
    """The answers to a case. It ends early if its object cannot be stored."""
    answers = []
    for label, *request in requests:
        answers.append(server.send(*request))
        if label == "store" and answers[-1]["code"] >= 400:
            break
    return answers


def prepare(server):
    """Creates the namespace, and the service account that a controller would add."""
    for path, name in [("", cases.NAMESPACE), (f"/{cases.NAMESPACE}/serviceaccounts", "default")]:
        body = json.dumps({"metadata": {"name": name}})
        answer = server.send("POST", f"/api/v1/namespaces{path}", body=body)
        assert answer["code"] in (201, 409), answer


def peer_answers(selected, cache):
    """kube-apiserver's answers to each case. It starts only if the cache lacks some."""
    keys = [hashlib.sha256(json.dumps(requests).encode()).hexdigest() for _, requests in selected]
    missing = {key: case for key, case in zip(keys, selected, strict=True) if key not in cache}
    if missing:
        with servers.kube_apiserver() as server:
            prepare(server)
            for key, (_, requests) in missing.items():
                cache[key] = play(server, requests)
    return [cache[key] for key in keys]


def select(arguments):
    """The cases to run."""
    varied = list(cases.fields())
    if not arguments.all and not arguments.only:
        varied = [case for case in varied if zlib.crc32(case[0].encode()) % SAMPLE == 0]
    every = [*cases.changes(), *cases.rules(), *cases.manifests(), *varied]
    return [case for case in every if re.search(arguments.only or "", case[0])]


def main():
    """Reports a step for each kind, and for the changes, the rules and the manifests."""
    parser = argparse.ArgumentParser(description=__doc__)
    everything = bool(os.environ.get("COMPARE_ALL"))
    parser.add_argument("--all", action="store_true", default=everything, help="vary every field")
    parser.add_argument("--only", metavar="REGEX", help="run the cases with a matching name")
    parser.add_argument("--cache", metavar="FILE", help="keep kube-apiserver's answers in FILE")
    parser.add_argument("--output", metavar="FILE", help="write all differences to FILE")
    arguments = parser.parse_args()

    selected = select(arguments)
    try:
        with (
            shelve.open(arguments.cache) if arguments.cache else contextlib.nullcontext({}) as cache
        ):
            expected = peer_answers(selected, cache)
    except servers.Unavailable as reason:
        print(f"SKIPPED kube-apiserver: {reason}")
        return

    rutter, steps = servers.cluster(os.environ["KUBECONFIG"]), {}
    prepare(rutter)
    for (name, requests), theirs in zip(selected, expected, strict=True):
        found = differences(requests, play(rutter, requests), theirs)
        steps.setdefault(name.split(":")[0], []).extend(f"{name} {line}" for line in found)
    rutter.send("DELETE", f"/api/v1/namespaces/{cases.NAMESPACE}")

    for step, lines in steps.items():
        new = [line for line in lines if not any(known.search(line) for known in KNOWN)]
        tap.report(step, "\n".join(new))
    lines = [line for lines in steps.values() for line in lines]
    if arguments.all and not arguments.only:
        unused = [known.pattern for known in KNOWN if not any(map(known.search, lines))]
        tap.report("each listed difference exists", "\n".join(unused))
    if arguments.output:
        Path(arguments.output).write_text("".join(f"{line}\n" for line in lines))
    tap.done()


if __name__ == "__main__":
    main()

"""The lists that the code knows, as Markdown. docs.py puts each in the place of its line
`<!-- generated: NAME -->`."""

import json
import os
import re
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The commands whose flags are the keys of the configuration file.
SERVERS = ("up", "control", "node")
SIMULATOR_LISTS = ("scenarios", "faults", "workloads", "invariants", "injected-bugs")
# A flag in clap's help: its name, and its text on the same line or on the deeper lines below.
FLAG = re.compile(
    r"^ +(?:-\w, )?--([\w-]+)(?:[ \[=]+<.*?>\]?)?(.*(?:\n(?: {8}.*|$))*)", re.MULTILINE
)


def generate(name: str, rutter: str) -> str:
    if name in SIMULATOR_LISTS:
        return simulator_list(name, rutter)
    match name:
        case "commands":
            style = "<style>pre > code { white-space: pre-wrap }</style>\n"
            return style + "".join(command_sections(rutter))
        case "settings":
            return settings(rutter)
        case "limits":
            return table(("limit", "value", "meaning", "source"), limits())
        case "score":
            return score()
    raise SystemExit(f"there is no generated list `{name}`: see {Path(__file__).name}")


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [row_of(columns), "|" + "---|" * len(columns), *map(row_of, rows)]
    assert len(lines) > 2, f"the list with the columns {columns} is not empty"
    return "\n".join(lines) + "\n"


def row_of(cells: Iterable[str]) -> str:
    return "| " + " | ".join(map(cell_of, cells)) + " |"


def cell_of(text: str) -> str:
    """Returns the text on one line. Outside code, Markdown would take `<dir>` for a tag."""
    pieces = " ".join(text.split()).replace("|", "\\|").split("`")
    pieces[::2] = [piece.replace("<", "&lt;").replace("[", "\\[") for piece in pieces[::2]]
    return "`".join(pieces)


def output(rutter: str, *words: str) -> str:
    # The help shows the values of the variables that set flags.
    environment = {name: value for name, value in os.environ.items() if "RUTTER" not in name}
    return subprocess.check_output([rutter, *words], text=True, env=environment)


def command_sections(rutter: str, *words: str) -> Iterator[str]:
    """Yields a section for a command, and for each command below it."""
    text = output(rutter, *words, "--help")
    level = "###" if len(words) > 1 else "##"
    yield f"\n{level} {' '.join(['rutter', *words])}\n\n```text\n{text}```\n"

    listed = text.partition("\nCommands:\n")[2].partition("\n\n")[0]
    if not words:
        # The first help has a heading for each group of commands.
        listed = text.partition("\nOptions:\n")[0]
    names = re.findall(r"^  (\S+)", listed, re.MULTILINE)
    assert names or words, "the help of rutter lists its commands"
    for name in names:
        if name != "help":
            yield from command_sections(rutter, *words, name)


def settings(rutter: str) -> str:
    """Returns a row for each key. A key that means different things has a row for each meaning."""
    commands: dict[tuple[str, str], list[str]] = {}
    for command in SERVERS:
        for key, meaning in FLAG.findall(output(rutter, command, "--help")):
            if key not in ("config", "help"):
                commands.setdefault((key, " ".join(meaning.split())), []).append(command)
    rows = [(f"`{key}`", ", ".join(owners), text) for (key, text), owners in commands.items()]
    return table(("key", "commands", "meaning"), sorted(rows))


def simulator_list(name: str, rutter: str) -> str:
    lines = output(rutter, "simulate", "--list", name, "--output", "json").splitlines()
    items = [json.loads(line) for line in lines]
    fields = ["name", *(field for field in items[0] if field != "name")]
    columns = [re.sub("[A-Z]", r" \g<0>", field).lower() for field in fields]
    rows = (["-" if item[key] is None else str(item[key]) for key in fields] for item in items)
    return table(columns, rows)


def limits() -> Iterator[Sequence[str]]:
    """Yields the limits that differ from those of Kubernetes, or that a setting changes."""
    file = ""
    for line in (ROOT / "tools/tidy/limits.txt").read_text().splitlines():
        if line.startswith("["):
            file = line.strip("[]")
        elif marked := re.fullmatch(r"(difference|setting) (.+): (.+)", line):
            mark, subject, names = marked.groups()
            subject = f"the setting `{subject}`" if mark == "setting" else subject
            for name in names.split():
                value, meaning = constant(name, (ROOT / file).read_text())
                yield subject, f"`{name} = {value}`", meaning, f"`{file}`"


def constant(name: str, source: str) -> tuple[str, str]:
    """Returns the value and the docstring of a constant. Adjacent constants share a docstring."""
    declaration = r"(?:pub(?:\(\w+\))? )?const"
    docstring = r"((?: *///.*\n)*)"
    adjacent = rf"(?: *{declaration} .*;\n)*?"
    found = re.search(rf"{docstring}{adjacent} *{declaration} {name}:[^=]+=([^;]+);", source)
    assert found, f"tools/tidy has checked that {name} exists"
    return found[2].strip(), found[1].replace("///", "")


def score() -> str:
    lines = (ROOT / "simulation/score.tsv").read_text().splitlines()
    columns, *rows = (line.split("\t") for line in lines if line and not line.startswith("#"))
    return table(columns, rows)

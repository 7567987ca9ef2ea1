"""Generates the files of the comparison. None has an expected value, because kubectl decides."""

import codecs
import json
import random
from collections.abc import Iterator
from dataclasses import dataclass, replace

# Each object's name begins with this word, which is replaced by the name of its case.
NAME = "CASE"
HEAD = f"apiVersion: tests.example.com/v1\nkind: Thing\nmetadata: {{name: {NAME}}}\n"

NUMBER_PARTS = [
    *"0011789_.-+:eE",
    *["0x", "0X", "0o", "0b", "0B", "f", "e+", "e-", "00", "644", "1e3", "e+09", "e4567", ".0"],
    *["9007199254740993", "9223372036854775807", "9223372036854775808", "18446744073709551616"],
]
WORDS = [
    *["y", "Y", "n", "yes", "yEs", "NO", "on", "On", "oN", "off", "true", "TRUE", "tRUE", "False"],
    *["null", "Null", "nULL", "~", "=", "-inf", "nan", ".infinity", "1.00076e+09", "2.0", "-0.0"],
    *["12:30", "1_000", "089", "0644", "1e21", "1e-7", "1.2345678901234567e18", "12e4567", "1_0.5"],
    *["2001-12-14", "2001-12-14T21:59:43Z", "1.2.3", "100m", "a b", "a:b", "a#b", "-", "--a:", "é"],
    *["http://a/b", "hello!", "it's", r"a\'b", "\U0001f600", "\U0010ffff1", ".5_5", "._5", "0b-1"],
]
REFUSED_WORDS = [".inf", "-.Inf", ".nan", "a: b", "@a", "`a", "%a", "*a", "{{ a }}", "- a", "a?b"]
TAGS = ["!!str", "!!int", "!!float", "!!bool", "!!null", "!!binary", "!!timestamp", "!own", "!"]
QUOTED_PARTS = [
    *["a", " ", "  ", "#", ": ", "''", "é", "\t", "\n", "\n\n", " \n", "[a:]", "!,", "\U0010ffff"],
    *[r"\n", r"\t", r"\\", r"\"", r"\'", r"\e", r"\0", r"\x41", r"\u00e9", r"\N", r"\L", r"\_"],
    *[r"\U0010FFFF", r"\uFEFF", r"\r", "\\\n", "0", "1", "on", "<<"],
]
BLOCK_LINES = ["text", "", " more", "# no comment", "a: b", "- a", r"it\'s", "end ", "\ttab", "---"]
# No two of these become the same key, because Go would then choose one at random.
KEYS = ["a", "b", "c", "a.b", "'q'", '"x y"', "on", "n", "1", "0x10", "1.5", "1e6", '"<<"', "é"]
DAMAGE = [*" \t\n:-,[]{}#&*!|>'\"\\?%", ": ", "- ", "\n  ", r"\/", "\ufeff", "\x85", "\x07", "\r"]

SYNTAX = {
    "two merge keys": "a: &a {k: 1}\nb: &b {k: 2}\nv:\n  <<: *a\n  <<: *b",
    "a key before a merge": "a: &a {k: 1}\nv: {k: 2, <<: *a}\nw: {<<: [*a, {k: 3, l: 4}]}",
    "a merge of an alias of a list": "a: &a [{k: 1}]\nv: {<<: *a}",
    "a key twice": "v: 1\nv: 2",
    "an escaped single quote": r"""v: ["it\'s", 'a\', "b\\", c\'d]""",
    "an escaped slash": r'v: "a\/b"',
    "escaped surrogates": r'v: "\ud83d\ude00"',
    "comments without a space": 'a: "b"# c\nd: [e,# f\n  g]# h\ni: |# j\n  k',
    "a dash in a list": "v: [cat, -]",
    "a colon before a bracket": "v: [--a:, b:]\nw: {c:, d: e:}",
    "a question mark in brackets": "v: [http://a/?b]",
    "a hundred aliases": f"a: &a {{k: 1}}\nv: [{', '.join(['*a'] * 100)}]",
    "a hundred long aliases": f"a: &a {'x' * 2000}\nv: [{', '.join(['*a'] * 100)}]",
    "excessive aliases": f"a: &a [{'0,' * 500}]\nv: [{'*a,' * 500}]",
    "an alias as a key": "a: &a k\n*a: v",
    "an alias inside its anchor": "v: &a [*a]",
    "a block's sign at its key's indentation": "v:\n|\n  text",
    "binary data": "v: !!binary |\n  aGVs\n  bG//",
    "a template": "v: {{ .Values.v }}",
    "a tab as indentation": "v:\n\tw: 1",
    "tabs as separators": "v:\t[a,\tb]\t# c",
    "a long key": f"{'k' * 1100}: v",
    "deep lists": f"v: {'[' * 100}{']' * 100}",
}


@dataclass(frozen=True)
class Case:
    # Also the name of its file without the extension, and the start of its objects' names.
    name: str
    title: str
    content: bytes
    # Whether it was written down, and is not random.
    is_fixed: bool


def generate(seed: int, count: int) -> list[Case]:
    """Returns all fixed cases, and `count` random ones of each of three kinds."""
    writer = Writer(random.Random(seed))
    fixed = [*((title, thing(text)) for title, text in SYNTAX.items()), *saved_forms()]
    drawn = []
    for _ in range(count):
        drawn.append(("scalars", thing(writer.scalars())))
        drawn.append(("a document", thing(writer.document())))
        drawn.append(("a damaged document", HEAD + writer.damage(writer.document())))

    cases = []
    for number, (title, content) in enumerate([*fixed, *drawn]):
        name = f"c{number:05}"
        cases.append(Case(name, title, named(content, name), number < len(fixed)))
    return cases


def as_built_in(case: Case) -> Case:
    """Turns the objects into ControllerRevisions, whose `data` is free and cannot be changed."""
    content = case.content
    words = {"tests.example.com": "apps", "Thing": "ControllerRevision", "spec": "data"}
    # In UTF-16 of either byte order, a zero is between the letters.
    for separator in ("", "\0"):
        for old, new in words.items():
            content = content.replace(separator.join(old).encode(), separator.join(new).encode())
    return replace(case, content=content)


def named(content: str | tuple[str, str, bytes], name: str) -> bytes:
    """`content` is a text, or a text with its encoding and its byte order mark."""
    text, encoding, mark = (content, "utf-8", b"") if isinstance(content, str) else content
    return mark + text.replace(NAME, name).encode(encoding)


def indented(text: str) -> str:
    return "".join(f"  {line}" if line != "\n" else line for line in text.splitlines(keepends=True))


def spec(text: str) -> str:
    return f"spec:\n{indented(text)}\n"


def thing(text: str, suffix: str = "") -> str:
    return HEAD.replace(NAME, NAME + suffix) + spec(text)


def as_json(suffix: str = "", values: str = "1", indent: str | None = None) -> str:
    """`values` is JSON that keeps its spelling."""
    head = {"apiVersion": "tests.example.com/v1", "kind": "Thing"}
    whole = head | {"metadata": {"name": NAME + suffix}, "spec": {"v": "VALUES"}}
    return json.dumps(whole, indent=indent).replace('"VALUES"', values)


def saved_forms() -> Iterator[tuple[str, str | tuple[str, str, bytes]]]:
    """The forms in which editors, shells and tools save files."""
    one = thing("name: é\nuser: 1.00076e+09\nscript: |\n  a\n  b")
    other = thing("v: 2", "-b")
    two = f"{one}---\n{other}"
    numbers = "[2.0, 1.0e+09, -0, 1E2, 0.1, 1e21, 9007199254740993, 18446744073709551615]"
    pretty = [as_json(suffix, numbers, "\t") + "\n" for suffix in ("", "-b", "-c")]

    for title, text in {"YAML": two, "JSON": "".join(pretty), "one document": one}.items():
        windows = text.replace("\n", "\r\n")
        yield title, text
        yield f"{title} with CRLF", windows
        yield f"{title} with CR", text.replace("\n", "\r")
        yield f"{title} without a final newline", text.rstrip()
        yield f"{title} with a byte order mark", (text, "utf-8", codecs.BOM_UTF8)
        yield f"{title} from PowerShell", (windows, "utf-16-le", codecs.BOM_UTF16_LE)
        yield f"{title} in UTF-16BE", (text, "utf-16-be", codecs.BOM_UTF16_BE)
        yield f"{title} in UTF-16 without a mark", (text, "utf-16-le", b"")

    yield "a comment in Latin-1", ("# é\n" + thing("v: 1"), "latin-1", b"")
    yield "a value in Latin-1", (thing("v: é"), "latin-1", b"")
    yield "two files with marks, joined", f"\ufeff{one}---\n\ufeff{other}"
    yield "a mark before a separator", f"{one}\ufeff---\n{other}"
    yield "a block that keeps its last spaces", thing("v: |+\n  a") + "  "
    yield "Helm's output", f"---\n# Source: a.yaml\n{one}---\n# Source: b.yaml\n\n---\n{other}"
    for separator in ["--- # c", "---# c", "---\t", "----", "--- !!map", "...\n---", "..."]:
        yield f"the separator {separator!r}", f"{one}{separator}\n{other}"
        yield f"the first line {separator!r}", f"{separator}\n{one}"
    yield "dashes at the end", f"{one}---"
    yield "an object after dashes", f"--- {as_json()}\n"
    yield "a certificate without indentation", thing('v: "a') + '-----END\n  b"\n'
    for version in ("1.1", "1.2"):
        yield f"the directive {version}", f"%YAML {version}\n---\n{one}"
    yield "only comments", "# nothing\n---\n# at all\n"
    yield "a text as a document", f"{one}---\ntext\n"
    yield "no kind", one.replace("kind: Thing\n", "")

    yield "JSON objects on one line", as_json() + as_json("-b")
    yield "JSON, then YAML", f"{as_json()}\n---\n{other}"
    yield "YAML, then JSON", f"{other}---\n{as_json(values=numbers)}\n"
    yield "two JSON objects, then YAML", f"{as_json()}\n{as_json('-c')}\n---\n{other}"
    yield "JSON with a surplus comma", as_json(values="[1,]")
    yield "a surplus comma in the third object", "".join(pretty[1:]) + as_json(values="[1,]")
    yield "JSON with a comment", f"# a comment\n{as_json()}"
    yield "JSON that is cut", as_json()[:-1]
    yield "JSON's own escapes", as_json(values=r'["a\/b", "\ud83d\ude00", "\ud800"]')
    yield "a JSON number that overflows", as_json(values="1e400")
    yield "a JSON array", f"[{as_json()}]"

    items = f"[{as_json()}, {as_json('-b')}]"
    bare = f"[{{metadata: {{name: {NAME}}}, spec: {{v: 1}}}}]"
    yield "a List", f"apiVersion: v1\nkind: List\nitems: {items}\n"
    yield "a List without items", "apiVersion: v1\nkind: List\nitems:\n"
    yield (
        "a List in a List",
        f"kind: List\nitems:\n- {{apiVersion: v1, kind: List, items: {items}}}",
    )
    yield (
        "items without a kind",
        f"apiVersion: tests.example.com/v1\nkind: ThingList\nitems: {bare}",
    )


class Writer:
    """Writes random YAML."""

    def __init__(self, generator: random.Random) -> None:
        self.random = generator
        self.anchors: list[str] = []
        self.map_anchors: list[str] = []

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def joined(self, parts: list[str], most: int) -> str:
        return "".join(self.random.choices(parts, k=self.random.randint(1, most)))

    def plain(self) -> str:
        if self.chance(0.01):
            return self.random.choice(REFUSED_WORDS)
        return self.random.choice(WORDS) if self.chance(0.4) else self.joined(NUMBER_PARTS, 4)

    def scalars(self) -> str:
        values = [f"- {self.plain()}" for _ in range(10)]
        keys = [f"- {self.plain()}: 1" for _ in range(3)]
        tagged = f"- {self.random.choice(TAGS)} {self.plain()}" if self.chance(0.3) else ""
        return "\n".join(["v:", *values, *keys, tagged])

    def document(self) -> str:
        self.anchors, self.map_anchors = [], []
        return self.block_map(0)

    def damage(self, document: str) -> str:
        """Returns `spec` with one mistake. Its first field stays, so that it is still a map."""
        text = spec(f"first: 1\n{document}")
        at = self.random.randrange(len(spec("first: 1")), len(text))
        inserted = self.random.choice(DAMAGE) if self.chance(0.8) else ""
        removed = 1 if not inserted or self.chance(0.3) else 0
        damaged = text[:at] + inserted + text[at + removed :]
        return damaged.rstrip("\n") if self.chance(0.3) else damaged

    def keys(self) -> list[str]:
        return self.random.choices(KEYS, k=self.random.randint(1, 3))

    def block_map(self, depth: int) -> str:
        lines = []
        for key in self.keys():
            if self.map_anchors and self.chance(0.4):
                first, second = self.random.choices(self.map_anchors, k=2)
                lines.append(self.random.choice([f"<<: *{first}", f"<<: [*{first}, *{second}]"]))
            start = f"? {key}\n:" if self.chance(0.05) else f"{key}:"
            lines.append(start + self.block_value(depth))
        return "\n".join(lines)

    def block_value(self, depth: int) -> str:
        """Returns what follows the colon of a key, or the dash of an item."""
        form = self.random.choice(["inline", "inline", "block", "map", "map", "list"])
        if form == "inline" or depth == 2:
            comment = self.random.choice(["", "", "", " # it's", "# c", "\n# c", " "])
            return " " + indented(self.inline(depth)).lstrip() + comment
        if form == "block":
            sign = self.random.choice("|>") + self.random.choice(["", "", "-", "+", "2", "-1"])
            lines = self.random.choices(BLOCK_LINES, k=self.random.randint(1, 4))
            return f" {sign}\n" + indented("\n".join(lines))

        if form == "map":
            text = indented(self.block_map(depth + 1))
        else:
            text = indented("\n".join(f"-{self.block_value(depth + 1)}" for _ in self.keys()))
        anchor = self.random.choice("pqrs")
        self.anchors.append(anchor)
        self.map_anchors = [name for name in self.map_anchors if name != anchor]
        if form == "map":
            self.map_anchors.append(anchor)
        # An alias of an earlier anchor with this name would be inside the new one.
        return f" &{anchor}\n" + text.replace(f"*{anchor}", "{}")

    def inline(self, depth: int) -> str:
        form = self.random.choice(["plain", "plain", "'", '"', "alias", "[", "{"])
        separator = self.random.choice([", ", ", ", ",", ",\n"])
        if form == "alias" and self.anchors:
            return f"*{self.random.choice(self.anchors)}"
        if form == "'":
            return "'" + self.joined(QUOTED_PARTS, 4).replace(r"\'", r"\''") + "'"
        if form == '"':
            return f'"{self.joined(QUOTED_PARTS, 4)}"'
        if form == "[" and depth < 3:
            return f"[{separator.join(self.inline(depth + 1) for _ in self.keys())}]"
        if form == "{" and depth < 3:
            entries = (f"{key}: {self.inline(depth + 1)}" for key in self.keys())
            return f"{{{separator.join(entries)}}}"
        return self.plain()

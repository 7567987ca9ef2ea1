"""Random custom kinds: several versions whose schemas change, and patterns."""

from servers import eventually
from steps import DEFINITIONS, causes, facts, must, send, summary

OPEN = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
FIELDS = [{}, {}, {"default": 1}, {"nullable": True}, {"nullable": True, "default": 1}]
CHECKS = [
    {},
    {"maximum": 1},
    {"x-kubernetes-validations": [{"rule": "self >= oldSelf"}]},
    {"x-kubernetes-validations": [{"rule": "self != 2"}]},
]
ATOMS = r"""a é . \d \w \s \b \W \pL \p{Greek} \P{Lu} [a-c] [^a] []a] [a-] [\w-.] [[:alpha:]] [[a]
[a&&b] [+--] (a|) (?i)A (?s:.) (?P<n>a) (?=a) \1 \Q.*\E \x41 \101 \/ \_ \< \z \Z \e ^ $ { } ]
\p{^Greek} \P{^L} \p{Any} \p{Cs} \p{Sc} [\p{S}\pL] [\d-x] [a-c-e] [[:a] [[:^digit:]] [^\W] [\--a]
\x{d800} [\x{d7ff}-\x{d800}a] \x{00000061} (?P<1>a) (?<n>a) (?) (?ii) (?i-i:a) (?i:\W) (?m:$)
\Q\E \B
""".split()  # noqa: SIM905
REPEATS = [*[""] * 12, "*", "+", "?", "*?", "{2}", "{1,}", "{,2}", "{2,1}", "{1001}", "++"]
REPEATS += ["{1,63}", "{0,1000}", "{01}", "??"]
TEXTS = ["", "a", "aa", "A", "é", "λ", "٣", "3", " ", "\n", "a\n", ".*", "-", "&", "[", "{", "<"]
# The keywords of a schema for each type, and values of all types.
KEYWORDS = {
    "string": {"minLength": 2, "maxLength": 3, "pattern": "^a", "format": "date", "enum": ["ab"]},
    "integer": {"minimum": 2, "maximum": 4, "multipleOf": 2, "enum": [2, 3], "nullable": True},
    "array": {"minItems": 1, "maxItems": 2, "x-kubernetes-list-type": "set"},
    "object": {"minProperties": 1, "maxProperties": 1, "required": ["a"]},
}
NUMBER = {"type": "integer", "maximum": 1}
INNER = {"array": {"items": NUMBER}, "object": {"properties": {"a": NUMBER, "b": NUMBER}}}
VALUES = [None, "", "b", "ab", "bbbb", 1, 2, 5, [], [1], [2, 2, 2], {}, {"b": 2}, {"a": 1, "b": 1}]


def version(name, schema, **fields):
    """A version that is served and stored."""
    usual = {"name": name, "served": True, "storage": True}
    return usual | {"schema": {"openAPIV3Schema": schema}} | fields


def definition(name, served):
    """The kind Thing in a group of this name."""
    names, group = {"plural": "things", "kind": "Thing"}, f"{name}.example.com"
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": served}
    return {"metadata": {"name": f"things.{group}"}, "spec": spec}


def properties(fields):
    """The schema of an object."""
    return {"type": "object", "properties": fields}


def collection(group, name):
    """The path of a version."""
    return f"/apis/{group}.example.com/{name}/namespaces/default/things"


def thing(group, served, name, **fields):
    """An object in the version `served`."""
    kind = {"apiVersion": f"{group}.example.com/{served}", "kind": "Thing"}
    return kind | {"metadata": {"name": name}} | fields


def install(server, group, served, number=0):
    """Applies a definition, and waits until the warning of a further version shows it in use."""
    marker = version("v9", OPEN, storage=False, deprecated=True, deprecationWarning=f"r{number}")
    body = definition(group, [*served, marker])
    path = f"{DEFINITIONS}/things.{group}.example.com"
    stored = must(server, *(("PATCH", path) if number else ("POST", DEFINITIONS)), body)

    def is_used():
        return send(server, "GET", collection(group, "v9"))["warnings"] == [f'299 - "r{number}"']

    eventually("the definition is in use", is_used, 60)
    return path, stored["status"]["storedVersions"]


def random_version(random, name, storage, fields):
    """A version with new checks of its fields."""
    fields = properties(
        {field: {"type": "integer"} | fields[field] | random.choice(CHECKS) for field in fields}
    )
    subresources = random.choice([None, {"status": {}}])
    schema, served = properties({"spec": fields, "status": fields}), random.random() < 0.9
    return version(name, schema, served=served, storage=name == storage, subresources=subresources)


def versions(server, random):
    """Reads and writes objects in each version, while the definition changes."""
    group, names = f"versions{random.getrandbits(32)}", ["v1", "v2"]
    fields = {
        name: {field: random.choice(FIELDS) for field in random.sample("xyz", 2)} for name in names
    }
    for number in range(5):
        storage = random.choice(names)
        served = [random_version(random, name, storage, fields[name]) for name in names]
        path, stored = install(server, group, served, number)
        yield "stored versions", facts(stored)
        for _ in range(16):
            at, name = random.choice(names), random.choice("ab")
            values = {field: random.choice([1, 1, 2, 5, None]) for field in random.sample("xyz", 2)}
            body = thing(group, at, name, **{random.choice(["spec", "spec", "status"]): values})
            method, suffix, media = random.choice(
                [
                    ("POST", "", ""),
                    ("GET", "", ""),
                    ("GET", f"/{name}", ""),
                    ("PATCH", f"/{name}", "merge-patch+json"),
                    ("PATCH", f"/{name}/status", "merge-patch+json"),
                    ("PATCH", f"/{name}", "apply-patch+yaml"),
                ]
            )
            force = "?fieldManager=a&force=true" * media.startswith("apply")
            target = f"{collection(group, at)}{suffix}{force}"
            answer = send(server, method, target, None if method == "GET" else body, media)
            yield f"{method} {at}{suffix} {media} {values} stored in {storage}", summary(answer)
    must(server, "DELETE", path)


def patterns(server, random):
    """Which regular expressions a schema accepts, and which texts they match there and in CEL."""

    def piece():
        return random.choice(ATOMS) + random.choice(REPEATS)

    group = f"patterns{random.getrandbits(32)}"
    chosen = ["^" + "".join(piece() for _ in range(random.choice([1, 1, 2]))) for _ in range(60)]
    fields = {}
    for index, pattern in enumerate(chosen):
        rules = [{"rule": f"self.matches(r'{pattern}')"}]
        for use, check in ("pattern", pattern), ("x-kubernetes-validations", rules):
            field = {f"{use[0]}{index}": {"type": "string", "maxLength": 9, use: check}}
            body = definition(group, [version("v1", properties(field))])
            code = send(server, "POST", f"{DEFINITIONS}?dryRun=All", body)["code"]
            fields |= field if code == 201 else {}
    path, _ = install(server, group, [version("v1", properties(fields))])

    matched = {name: [] for name in fields}
    for text in TEXTS:
        body = thing(group, "v1", "a", **dict.fromkeys(fields, text))
        answer = send(server, "POST", f"{collection(group, 'v1')}?dryRun=All", body)
        refused = {cause["field"] for cause in answer["body"]["details"]["causes"]}
        for name in fields.keys() - refused:
            matched[name].append(text)
    must(server, "DELETE", path)
    yield "matches", {f"{name[0]} {chosen[int(name[1:])]}": matched[name] for name in fields}


def constraints(server, random):
    """The whole refusal of values that break several keywords, in the spec and in the status."""
    group = f"constraints{random.getrandbits(32)}"
    fields = {}
    for index, kind in enumerate([*KEYWORDS] * 3):
        keywords = {name: value for name, value in KEYWORDS[kind].items() if random.random() < 0.7}
        fields[f"{kind}{index}"] = {"type": kind} | INNER.get(kind, {}) | keywords
    schema = properties({"spec": properties(fields), "status": properties(fields)})
    path, _ = install(server, group, [version("v1", schema, subresources={"status": {}})])
    stored = must(server, "POST", collection(group, "v1"), thing(group, "v1", "a"))

    for value in VALUES:
        for part, subresource in ("spec", ""), ("status", "/status"):
            for name in fields:
                url = f"{collection(group, 'v1')}/a{subresource}?dryRun=All"
                answer = send(server, "PUT", url, stored | {part: {name: value}})
                yield f"{part} {fields[name]} with {value!r}", {"causes": causes(answer)}
    must(server, "DELETE", path)

"""Generates the requests of the comparison. A case is a name and a list of requests that both
servers get in the same order."""

import copy
import functools
import json
import os
import re
import subprocess
import zlib
from dataclasses import dataclass
from pathlib import Path

import yaml

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
NAMESPACE = "compat-kube-apiserver"
MATERIAL = yaml.safe_load((HERE / "objects.yaml").read_text())
ABSENT = object()
# (zero, another value) of each type that is no message.
SCALARS = {
    "bool": (False, True),
    "int32": (0, 1),
    "int64": (0, 1),
    "double": (0, 1.5),
    "string": ("", "a"),
    "bytes": ("", "Yg=="),
    "Quantity": ("0", "1000m"),
    "IntOrString": (0, 1),
    "Time": (None, "2030-01-01T00:00:00Z"),
    "MicroTime": (None, "2030-01-01T00:00:00.000000Z"),
}
# Pods have other defaults and rules than templates, so these messages are varied in both.
POD_MESSAGES = {"PodSpec", "Container", "ContainerPort", "ResourceRequirements"}
# Metadata that identifies the object, or that only the server sets.
NOT_VARIED = {"name", "namespace", "uid", "resourceVersion", "managedFields", "deletionTimestamp"}
# Controllers change or delete such an object, or keep it after its deletion.
NOT_STORED = re.compile(
    r"ownerReferences|finalizers|^Pod:.*nodeName"
    r"|^(Namespace|Node|IPAddress|ServiceCIDR|CustomResourceDefinition):"
)
CONTENT_TYPES = {
    "create": "application/json",
    "apply": "application/apply-patch+yaml",
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "json": "application/json-patch+json",
}


@dataclass
class Field:
    """A line of fields.txt. `shape` is `[]`, `{}` or empty; `type` is a message's full name."""

    name: str
    shape: str
    type: str


def short(name):
    """The name of a message without its package."""
    return name.rsplit(".", 1)[-1]


def read_messages():
    """{message: [Field]}"""
    messages = {}
    for line in (ROOT / "api/data/fields.txt").read_text().splitlines():
        cells = line.split("\t")
        if cells[0]:
            package = cells[0].rsplit(".", 1)[0]
            fields = messages[cells[0]] = []
            continue
        shape, name = re.fullmatch(r"(\[\]|\{\}|)(.*?)!?", cells[3]).groups()
        fields.append(Field(cells[2], shape, name if "." in name else f"{package}.{name}"))
    return messages


def read_kinds():
    """{(apiVersion, kind): (path of the collection, message)}"""
    kinds = {}
    for line in (ROOT / "api/data/kinds.tsv").read_text().splitlines()[1:]:
        group, version, kind, plural, _, _, _, scope, _, _, _, message = line.split("\t")[:12]
        root = f"/apis/{group}/{version}" if group else f"/api/{version}"
        namespace = f"/namespaces/{NAMESPACE}" if scope == "n" else ""
        kinds[f"{group}/{version}".lstrip("/"), kind] = (f"{root}{namespace}/{plural}", message)
    return kinds


MESSAGES, KINDS = read_messages(), read_kinds()


def is_opaque(message):
    """Whether the JSON of a message does not have the message's fields."""
    return short(message) in (*SCALARS, "JSON", "RawExtension") or "JSONSchemaPropsOr" in message


def json_fields(message):
    """The fields of a message, with those of inlined messages."""
    for field in MESSAGES[message]:
        yield from json_fields(field.type) if field.name == "~" else [field]


def zero(field):
    """The value that Go gives an unset field."""
    if field.shape:
        return json.loads(field.shape)
    return SCALARS.get(short(field.type), [{}])[0]


def sample(message, field):
    """A value of the field that is not its zero, and valid if objects.yaml knows one."""
    keys = [f"{short(message)}.{field.name}", field.name, short(field.type)]
    found = [MATERIAL["values"][key] for key in keys if key in MATERIAL["values"]]
    item = found[0] if found else SCALARS.get(short(field.type), [{}, {}])[1]
    key = "cpu" if short(field.type) == "Quantity" else "a"
    return {"": item, "[]": [item], "{}": {key: item}}[field.shape]


def at(value, path):
    """The part of `value` at a list of keys and indices."""
    for step in path:
        value = value[step]
    return value


def with_value(whole, path, value):
    """A copy of the object that has `value` at `path`."""
    whole = json.loads(json.dumps(whole))
    parent = at(whole, path[:-1])
    if value is ABSENT:
        del parent[path[-1]]
    else:
        parent[path[-1]] = copy.deepcopy(value)
    return whole


def with_field(whole, path, message, field):
    """A copy of the object in which the message at `path` has the field."""
    if field.name in at(whole, path):
        return whole
    whole = with_value(whole, [*path, field.name], sample(message, field))
    parent = at(whole, path)
    union = MATERIAL["unions"].get(short(message), [])
    if field.name in union:
        for other in set(union) - {field.name}:
            parent.pop(other, None)
    parent.update(MATERIAL["requires"].get(f"{short(message)}.{field.name}", {}))
    return whole


def walk(whole, path, message, seen):
    """Yields (object, path, `Message.field`, Field) for each field below `path` that is not in
    `seen`. The object has the field."""
    key = (message, whole["kind"] == "Pod" and short(message) in POD_MESSAGES)
    if key in seen:
        return
    seen.add(key)

    # Fields that the object has come first, because they are known to be valid there.
    for field in sorted(json_fields(message), key=lambda field: field.name not in at(whole, path)):
        if (
            field.name == "status"
            and field.type in MESSAGES
            and short(field.type).endswith("Status")
        ):
            continue
        if short(message) == "ObjectMeta" and field.name in NOT_VARIED:
            continue
        full, here = with_field(whole, path, message, field), [*path, field.name]
        if here != ["metadata"]:
            yield full, here, f"{short(message)}.{field.name}", field
        if field.type in MESSAGES and not is_opaque(field.type):
            first = {"": [], "[]": [0], "{}": ["a"]}[field.shape]
            yield from walk(full, here + first, field.type, seen)


def request(label, verb, whole, body=None, options="dryRun=All&fieldManager=first"):
    """A request for the object: (label, method, path, content type, body)."""
    path = KINDS[whole["apiVersion"], whole["kind"]][0]
    if verb != "create":
        path += "/" + whole["metadata"]["name"]
    if verb == "delete":
        return (label, "DELETE", f"{path}?propagationPolicy=Background", "application/json", "")
    method = "POST" if verb == "create" else "PATCH"
    text = json.dumps(whole if body is None else body)
    return (label, method, f"{path}?{options}", CONTENT_TYPES[verb], text)


def field_requests(whole, path, field, stored):
    """Creates the object with the field set, absent, zero and null. Then stores it with the field
    set, and tries to change the field in each way."""
    values = {"absent": ABSENT, "zero": zero(field), "null": None}
    variants = {name: with_value(whole, path, value) for name, value in values.items()}
    requests = [request("create set", "create", whole)]
    requests += [request(f"create {name}", "create", other) for name, other in variants.items()]
    if not stored:
        return [*requests, request("apply zero", "apply", variants["zero"])]

    second = "dryRun=All&fieldManager=second"
    pointer = "".join(f"/{step}" for step in path)
    patch = [{"op": "add", "path": pointer, "value": zero(field)}]
    return [
        *requests,
        request("store", "apply", whole, options="fieldManager=first"),
        *(request(f"apply {name}", "apply", other) for name, other in variants.items()),
        request("conflict zero", "apply", variants["zero"], options=second),
        request("patch zero", "json", whole, patch, second),
        request("strategic null", "strategic", variants["null"], options=second),
        request("delete", "delete", whole),
    ]


def named(whole, case):
    """The object with a name of its own, so that no case depends on an earlier deletion."""
    whole = whole | {"metadata": {"name": "NAME"} | whole.get("metadata", {})}
    text = json.dumps(whole).replace("NAMESPACE", NAMESPACE)
    return json.loads(text.replace("NAME", f"n{zlib.crc32(case.encode()):08x}"))


def fields():
    """Yields a case for each field: (`Kind:Message.field`, requests)."""
    seen = set()
    for seed in MATERIAL["objects"]:
        kind = seed["kind"]
        message = KINDS[seed["apiVersion"], kind][1]
        for whole, path, name, field in walk({"metadata": {}} | seed, [], message, seen):
            case = f"{kind}:{name}"
            stored = not NOT_STORED.search(f"{kind}:{path}")
            unique = named(whole, f"{seed['apiVersion']}{case}")
            yield case, field_requests(unique, path, field, stored)


def changes():
    """Yields the cases of changes.yaml: an object is applied, and then changed."""
    for case in yaml.safe_load((HERE / "changes.yaml").read_text()):
        whole = named(case["object"], case["name"])
        requests = [request("store", "apply", whole, options="fieldManager=first")]
        for number, step in enumerate(case["steps"], 1):
            verb, options = step["verb"], step.get("options", "fieldManager=first")
            identity = {key: whole[key] for key in ("apiVersion", "kind", "metadata")}
            body = identity | step["body"] if verb == "apply" else step["body"]
            requests.append(request(f"step {number}", verb, whole, body, options))
        yield f"change:{case['name']}", [*requests, request("delete", "delete", whole)]


def merged(value, patch):
    """The result of a merge patch."""
    if not isinstance(value, dict) or not isinstance(patch, dict):
        return patch
    value = value | {name: merged(value.get(name), inner) for name, inner in patch.items()}
    return {name: inner for name, inner in value.items() if inner is not None}


def rules():
    """Yields the cases of rules.yaml."""
    # The comparison ignores the fields of this manager.
    options = "dryRun=All&fieldManager=other"
    for number, case in enumerate(yaml.safe_load((HERE / "rules.yaml").read_text())):
        whole, path = named(case["object"], f"rule {number}"), case.get("at", [])
        requests = []
        for label, patch in case.get("creates", {}).items():
            part = merged(at(whole, path), patch)
            other = with_value(whole, path, part) if path else part
            requests.append(request(f"create {label}", "create", other, options=options))
        if "updates" in case:
            requests.append(request("store", "apply", whole, options="fieldManager=other"))
            for label, patch in case["updates"].items():
                body = functools.reduce(lambda inner, step: {step: inner}, reversed(path), patch)
                requests.append(request(f"update {label}", "merge", whole, body, options))
            requests.append(request("delete", "delete", whole))
        yield f"rule:{whole['kind']}", requests


def manifest_texts():
    """Yields (file, YAML) for the manifests of the repository, with charts rendered."""
    helm = Path(os.environ["COMPAT_TOOLS"]) / "helm-for-1.35"
    for folder in ("apiserver", "cli", "docs", "tools/compat"):
        for file in sorted((ROOT / folder).rglob("*")):
            name = str(file.relative_to(ROOT))
            if file.name == "Chart.yaml":
                line = [helm, "template", "--namespace", NAMESPACE, "a", file.parent]
                yield name, subprocess.run(line, check=True, capture_output=True, text=True).stdout
            elif file.suffix == ".yaml" and file.parent.name not in ("templates", HERE.name):
                # A user puts a certificate in this place of an example.
                yield name, file.read_text().replace("CA_BUNDLE", '""')


def manifests():
    """Yields a case for each object of a built-in kind in the manifests."""
    for file, text in manifest_texts():
        for whole in yaml.safe_load_all(text):
            if not whole or (whole.get("apiVersion"), whole.get("kind")) not in KINDS:
                continue
            whole["metadata"].pop("namespace", None)
            # The servers would generate different names.
            whole["metadata"].setdefault("name", "generated")
            case = f"manifest:{file}:{whole['kind']}/{whole['metadata']['name']}"
            yield case, [request(verb, verb, whole) for verb in ("create", "apply")]

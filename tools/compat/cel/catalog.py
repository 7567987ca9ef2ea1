"""Schemas for the comparison of type checks and estimated costs, each also with wrong types and
without bounds."""

import json

RULES = "x-kubernetes-validations"
BOUNDS = ("maxItems", "maxLength", "maxProperties", "enum")
KEPT = ("type", "format", "required", RULES, *BOUNDS)
EXTENSIONS = ("int-or-string", "preserve-unknown-fields", "list-type", "list-map-keys", "map-type")
WRONG_TYPES = {"string": "integer", "integer": "boolean", "boolean": "string"}


def rewrite(schema, change):
    """Applies `change` to a copy of each level of a schema."""
    result = change(dict(schema))
    if "properties" in schema:
        fields = [(name, one) for name, one in schema["properties"].items() if one is not False]
        result["properties"] = {name: rewrite(one, change) for name, one in fields}
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), dict):
            result[name] = rewrite(schema[name], change)
    return result


def structural(level):
    """What matters to rules, of a schema that was converted for a JSON validator."""
    kept = (*KEPT, *(f"x-kubernetes-{name}" for name in EXTENSIONS))
    result = {name: level[name] for name in kept if name in level}
    if isinstance(level.get("type"), list):
        result["type"] = level["type"][0]
    if result.get("type") in WRONG_TYPES and "default" in level:
        result["default"] = level["default"]
    if "type" not in result and "x-kubernetes-preserve-unknown-fields" not in result:
        result["x-kubernetes-int-or-string"] = True
    return result


def unbounded(level):
    """The level without its bounds."""
    return {name: value for name, value in level.items() if name not in BOUNDS}


def mistyped(level):
    """The level with another type, if it is a scalar."""
    if level.get("type") not in WRONG_TYPES or "default" in level:
        return level
    return {"type": WRONG_TYPES[level["type"]], RULES: level.get(RULES, [])}


def variants(name, schema):
    """Yields a schema and its two copies, with their names."""
    yield name, schema
    yield f"{name} without bounds", rewrite(schema, unbounded)
    wrong = rewrite(schema, mistyped)
    for field in {"apiVersion", "kind", "metadata"} & schema.get("properties", {}).keys():
        wrong["properties"][field] = schema["properties"][field]
    yield f"{name} with wrong types", wrong


def repeated(schema, rules):
    """Yields each rule in a list so long that the refusal shows its estimated cost."""
    for rule in rules:
        items = schema | {RULES: [{"rule": rule}]}
        field = {"type": "array", "maxItems": 2_000_000, "items": items}
        yield from variants(rule, {"type": "object", "properties": {"list": field}})


def published(folder):
    """Yields the schemas that have a new rule, from a folder such as datreeio/CRDs-catalog."""
    seen = set()

    def collect(level):
        seen.update(rule["rule"] for rule in level.get(RULES, []))
        return structural(level)

    for file in sorted(folder.rglob("*.json"), key=lambda file: file.stat().st_size):
        text, before = file.read_text(), len(seen)
        if RULES in text and (schema := rewrite(json.loads(text), collect)) and len(seen) > before:
            yield from variants(str(file.relative_to(folder)), schema)
    print(f"# {len(seen)} distinct rules")

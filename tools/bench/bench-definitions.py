#!/usr/bin/env python3
"""bench-definitions.py RUTTER: creates 150 large CustomResourceDefinitions on one member and on a
kube-apiserver, measures their CPU time and memory, and prints a Markdown section."""

import random
import sys

sys.dont_write_bytecode = True
from measured import encode, kubernetes, rutter, servers  # noqa: E402

COUNT, GROUPS, TOTAL_BYTES = 150, 30, 8_000_000
LABELS, OWNED = 20, 500
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
WORDS = """the a of to is be if when this that must may pod volume secret name key value container
resource default selector namespace specified optional controller reference policy empty""".split()
QUANTITY = (
    r"^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))"
    r"(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$"
)
# The leaves of a schema with their weights, as controller-gen writes them.
LEAVES = [
    (55, {"type": "string"}),
    (10, {"type": "boolean"}),
    (10, {"type": "integer", "format": "int32", "minimum": 0}),
    (8, {"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "atomic"}),
    (5, {"type": "object", "additionalProperties": {"type": "string"}}),
    (5, {"type": "string", "enum": ["Always", "Never", "IfNeeded"], "default": "Never"}),
    (2, {"type": "string", "pattern": "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$", "maxLength": 63}),
    (2, {"type": "string", "pattern": "^(0|(([0-9]+)h)?(([0-9]+)m)?(([0-9]+)s)?(([0-9]+)ms)?)$"}),
    (
        3,
        {
            "anyOf": [{"type": "integer"}, {"type": "string"}],
            "pattern": QUANTITY,
            "x-kubernetes-int-or-string": True,
        },
    ),
]
# The average size of a field with its description.
FIELD_BYTES = 205


def schema(rng, fields):
    """A schema with this many fields at all levels."""
    description = " ".join(rng.choices(WORDS, k=rng.randint(4, 40)))
    if fields == 1:
        weights, leaves = zip(*LEAVES)
        return {"description": description, **rng.choices(leaves, weights)[0]}
    cuts = sorted(rng.sample(range(1, fields - 1), min(fields - 2, rng.randint(2, 9))))
    sizes = [end - start for start, end in zip([0, *cuts], [*cuts, fields - 1])]
    properties = {f"{rng.choice(WORDS)}{at}": schema(rng, size) for at, size in enumerate(sizes)}
    message = {"type": "object", "properties": properties}
    if fields < 100 and rng.random() < 0.25:
        message = {"type": "array", "items": {**message, "required": list(properties)[:1]}}
    return {"description": description, **message}


def definitions():
    """As in popular charts, a few definitions have over 500 KB and half have less than 25 KB."""
    rng = random.Random(1)
    weights = [1 / (rank + 3) for rank in range(COUNT)]
    rng.shuffle(weights)
    for number, weight in enumerate(weights):
        fields = int(TOTAL_BYTES * weight / sum(weights) / FIELD_BYTES)
        group, kind = f"group{number % GROUPS}.example.com", f"Widget{number}"
        plural = f"{kind.lower()}s"
        properties = {"spec": schema(rng, fields), "status": schema(rng, 10)}
        version = {
            "name": "v1",
            "served": True,
            "storage": True,
            "subresources": {"status": {}},
            "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}},
        }
        yield {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{group}"},
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [version],
            },
        }


def measure(target, all_definitions):
    """Returns the rows of the table, each with a figure for each of the target's processes."""
    send, owners = target.send, []
    median = sorted(all_definitions, key=lambda one: len(encode(one)))[COUNT // 2]

    def create():
        for definition in all_definitions:
            send("POST", DEFINITIONS, definition)

    def label():
        for number in range(LABELS):
            patch = {"metadata": {"labels": {"round": str(number)}}}
            path = f"{DEFINITIONS}/{median['metadata']['name']}"
            send("PATCH", path, patch, "application/merge-patch+json")

    def read_v3():
        send("GET", "/apis")
        for path in send("GET", "/openapi/v3")["paths"]:
            if "example.com" in path:
                send("GET", f"/{path}")
                send("GET", f"/openapi/v3/{path}")

    def use_each_kind():
        for spec in (definition["spec"] for definition in all_definitions):
            version, names = f"{spec['group']}/v1", spec["names"]
            body = {"apiVersion": version, "kind": names["kind"], "metadata": {"name": "one"}}
            path = f"/apis/{version}/namespaces/default/{names['plural']}"
            owners.append(send("POST", path, body))

    def create_owned(owner):
        reference = {field: owner[field] for field in ("apiVersion", "kind")}
        reference |= {field: owner["metadata"][field] for field in ("name", "uid")}
        body = {"metadata": {"generateName": "owned-", "ownerReferences": [reference]}}
        return target.cost(lambda: [send("POST", CONFIG_MAPS, body) for _ in range(OWNED)], OWNED)

    target.settle()
    return {
        "resident before, MiB": target.resident(),
        "create the definitions, CPU ms": target.cost(create),
        "resident afterwards, MiB": target.resident(),
        "label a definition of median size, CPU ms": target.cost(label, LABELS),
        "first discovery and OpenAPI v3 of all groups, CPU ms": target.cost(read_v3),
        "first OpenAPI v2, CPU ms": target.cost(lambda: send("GET", "/openapi/v2")),
        "first object of each kind, CPU ms": target.cost(use_each_kind, COUNT),
        "create a ConfigMap that a ConfigMap owns, CPU ms": create_owned(
            send("POST", CONFIG_MAPS, {"metadata": {"name": "owner"}})
        ),
        "create a ConfigMap that a custom object owns, CPU ms": create_owned(owners[-1]),
        "resident at the end, MiB": target.resident(),
    }


def main():
    print("## 150 large CustomResourceDefinitions, one member\n")
    all_definitions, rows = list(definitions()), {}
    for start in (kubernetes, rutter):
        print("definitions on", start.__name__, file=sys.stderr, flush=True)
        with start() as target:
            for row, figures in measure(target, all_definitions).items():
                rows.setdefault(row, {}).update(figures)

    sizes = sorted(len(encode(definition)) for definition in all_definitions)
    print(
        f"The generated definitions have {sum(sizes) / 1e6:.1f} MB in {GROUPS} groups. The median "
        f"has {sizes[COUNT // 2] // 1000} KB, and the largest {sizes[-1] // 1000} KB. The peer is "
        f"{' with '.join(servers.PACKAGES)} from conda-forge. The ratio leaves out etcd, and the "
        "peer runs no controllers, while Rutter's figures include its log and its garbage "
        "collector. CPU time is counted until the server is idle again.\n"
    )
    print("| figure | Rutter | kube-apiserver | etcd | ratio |\n" + "| --- " * 5 + "|")
    for row, figures in rows.items():
        ratio = figures["kube-apiserver"] / figures["Rutter"]
        cells = [figures[name] for name in ("Rutter", "kube-apiserver", "etcd")]
        cells = [f"{cell:,.{2 if cell < 100 else 0}f}" for cell in cells]
        print(f"| {row} | {' | '.join(cells)} | {ratio:.1f} |")


try:
    main()
except servers.Unavailable as reason:
    print(f"Not measured: {reason}.")

#!/usr/bin/env python3
"""bench-instructions.py RUTTER [PROFILES]: counts the instructions of basic operations, and prints
a Markdown section. It fails if one needs a twentieth more than instructions.json says. callgrind's
files are kept in the directory PROFILES."""

import itertools
import json
import os
import sys
from pathlib import Path

sys.dont_write_bytecode = True
from measured import connect, under_callgrind  # noqa: E402
from workloads import JSON, Client  # noqa: E402

COMMITTED = Path(__file__).with_name("instructions.json")
GROWTH_MAX = 0.05
ROUNDS, OPERATIONS, WATCHERS, NODES = 3, 200, 20, 10
MAPS, PODS = (f"/api/v1/namespaces/default/{kind}" for kind in ("configmaps", "pods"))
CONFIG_MAP = {"metadata": {"generateName": "bench-"}, "data": {"key": "x" * 1024}}
MERGE = "application/merge-patch+json"


def pod(scheduler):
    resources = {"requests": {"cpu": "100m", "memory": "64Mi"}}
    container = {"name": "main", "image": "registry.example/main:1", "resources": resources}
    spec = {"schedulerName": scheduler, "containers": [container]}
    return {"metadata": {"generateName": "bench-"}, "spec": spec}


def watch(client, path):
    server = client.server
    url = f"https://127.0.0.1:{server.connection.port}"
    token = server.headers["Authorization"].split()[1]
    version = client.send("GET", f"{MAPS}?limit=1")["metadata"]["resourceVersion"]
    return Client(url, token, JSON).open("GET", f"{path}&watch=true&resourceVersion={version}")


def count_all(admin, count):
    amounts = {"cpu": "32", "memory": "128Gi", "pods": "110"}
    status = {"allocatable": amounts, "conditions": [{"type": "Ready", "status": "True"}]}
    for number in range(NODES):
        admin.send("POST", "/api/v1/nodes", {"metadata": {"name": f"n{number}"}, "status": status})
    (client,) = connect(admin, 1)
    rows, numbers, watches = {}, itertools.count(), []

    def measure(name, operation, without=0, parts=1):
        """Background work can only add to a round, so the smallest counts."""

        def work():
            for _ in range(OPERATIONS):
                operation()
                assert all(b'"ERROR"' not in next(one) for one in watches)

        profile = Path(sys.argv[2], name.replace(" ", "-")) if sys.argv[2:] else None
        least = min(count(work, profile) for _ in range(ROUNDS))
        rows[name] = (least / OPERATIONS - without) / parts
        print(f"{name}: {rows[name]:,.0f}", file=sys.stderr, flush=True)

    def patch():
        client.send("PATCH", path, {"data": {"number": str(next(numbers))}}, MERGE)

    path = f"{MAPS}/{client.send('POST', MAPS, CONFIG_MAP)['metadata']['name']}"
    measure("create", lambda: client.send("POST", MAPS, CONFIG_MAP))
    measure("get", lambda: client.send("GET", path))
    measure("patch", patch)
    watches += [watch(client, f"{MAPS}?") for _ in range(WATCHERS)]
    measure("watch event", patch, rows["patch"], WATCHERS)
    watches.clear()

    measure("create a pod", lambda: client.send("POST", PODS, pod("none")))
    watches.append(watch(client, f"{PODS}?fieldSelector=spec.nodeName!%3D"))
    bound = pod("default-scheduler")
    measure("bind", lambda: client.send("POST", PODS, bound), rows["create a pod"])
    return rows


with under_callgrind(os.path.abspath(sys.argv[1])) as member:
    counted = count_all(*member)
committed = json.loads(COMMITTED.read_text())
print(
    "## Instructions, one member\n\n"
    "One client sends the requests with the token of a service account. The first four are about "
    "ConfigMaps of 1 KiB. A bind has its own log entry and its Event. valgrind counts the member's "
    "instructions outside the kernel. `make bench` fails if one of them is a twentieth above "
    "`tools/bench/instructions.json`.\n\n"
    "| operation | instructions | committed |\n| --- | --- | --- |"
)
for name, instructions in counted.items():
    print(f"| {name} | {instructions:,.0f} | {committed[name]:,} |")
if grown := [name for name in counted if counted[name] > committed[name] * (1 + GROWTH_MAX)]:
    sys.exit(f"more instructions than before: {', '.join(grown)}; mend that, or edit {COMMITTED}")

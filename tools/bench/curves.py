#!/usr/bin/env python3
"""curves.py RUTTER [CURVE...]: measures how the cost of one change grows with the cluster, and
prints Markdown tables. RUTTER is the path of the program. It needs root, for the real node.

The goal is a ratio of at most 2. The leader's costs are from the rollout, without its idle work.
Few of those pods have a Service, so the costs leave out the sending of endpoints to all nodes. The
node's costs are those of the real node, with its `nft` and its DNS server."""

import json
import shutil
import subprocess
import sys

if len(sys.argv) < 2 or not shutil.which(sys.argv[1]):
    sys.exit(__doc__)
RUTTER, *CHOSEN = sys.argv[1:]

ROLLOUT = "--no-real-node --phases idle,rollout"
POD_START = {
    "leader's CPU time for a replaced pod, ms": "leader_cpu_ms_per_pod_start_above_idle",
    "idle leader, cores": "idle_leader_cores",
}
ENDPOINT_CHANGE = {
    "node's CPU time for a changed endpoint, ms": "real_node_cpu_ms_per_change_above_idle",
    "agent, MiB": "real_node_mib",
}
# What grows, the flags for each size, and the costs. The first cost gets a ratio.
CURVES = {
    "nodes": (
        "nodes, without Services",
        {
            nodes: f"--nodes {nodes} --pods-per-node {pods} --services 0 {ROLLOUT}"
            for nodes, pods in ((100, 30), (1_000, 3), (5_000, 1))
        },
        POD_START,
    ),
    "services": (
        "Services, of which 10 select pods",
        {count: f"--services 10 --spare-services {count - 10} {ROLLOUT}" for count in (10, 10_000)},
        POD_START,
    ),
    "endpoints": (
        "Services",
        {count: f"--services {count} --phases idle,endpoints" for count in (10, 1_000, 10_000)},
        ENDPOINT_CHANGE,
    ),
}


def measure(flags):
    command = [f"{RUTTER}-bench", "scale", *flags.split(), "--patience", "40", "--output", "json"]
    command += ["--program", shutil.which(RUTTER)]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)} did not finish; see the messages above")
    return json.loads(done.stdout)["costs"]


def print_table(title, sizes, costs):
    found = [measure(flags) for flags in sizes.values()]
    rows = [[title, *(f"{size:,}" for size in sizes)], ["---"] * (1 + len(sizes))]
    rows += [[label, *(f"{one[name]:.3g}" for one in found)] for label, name in costs.items()]
    first = [one[next(iter(costs.values()))] for one in found]
    rows.insert(3, ["ratio to the smallest", *(f"{cost / first[0]:.2f}" for cost in first)])
    print("".join(f"| {' | '.join(row)} |\n" for row in rows), flush=True)


def main():
    if unknown := [name for name in CHOSEN if name not in CURVES]:
        sys.exit(f"there is no curve {unknown[0]}: choose from {', '.join(CURVES)}")
    for name in CHOSEN or CURVES:
        print_table(*CURVES[name])


main()

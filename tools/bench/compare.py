#!/usr/bin/env python3
"""compare.py EARLIER LATER [CASE...]: measures the CPU time of two builds of rutter in turn, and
prints a Markdown table. A ratio is the median over pairs of runs, with the least and the most.
Where a case has a client, it is the rutter-bench beside LATER for both."""

import json
import os
import resource
import shutil
import statistics
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
import control_planes  # noqa: E402

if len(sys.argv) < 3:
    sys.exit(__doc__)
EARLIER, LATER = (os.path.abspath(path) for path in sys.argv[1:3])
for program in (EARLIER, LATER):
    if not shutil.which(program):
        sys.exit(f"{program} is not an executable file: give the paths of two builds of rutter")
BENCH = str(Path(LATER).with_name("rutter-bench"))
POD_BYTES = 6_000
SEEDS_PER_RUN = 3
IDLE_SCENARIO = Path(__file__).resolve().parents[2] / "simulation/scenarios/idle.txt"


def run(program, flags, *more):
    command = [program, *flags.split(), *more, "--output", "json"]
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(f"{done.stderr}{' '.join(command)} failed; run it alone to see why")
    return json.loads(done.stdout)


def create(program, _):
    with control_planes.rutter(program) as plane:
        flags = "api --operation create --rounds 1"
        return run(BENCH, flags, "--kubeconfig", plane.kubeconfig)["create"]["cpu_us_per_op"]


def status_patch(program, _):
    with control_planes.rutter(program) as plane:
        flags = f"api --operation status-patch --size {POD_BYTES} --rounds 1"
        return run(BENCH, flags, "--kubeconfig", plane.kubeconfig)["status-patch"]["cpu_us_per_op"]


def report(program, _):
    flags = (
        "scale --nodes 80 --pods-per-node 1 --services 0 --no-real-node --phases reports "
        f"--report-seconds 5 --report-pod-bytes {POD_BYTES}"
    )
    return run(BENCH, flags, "--program", program)["phases"][-1]["report_cpu_us"]


def one_client(program, _):
    return run(BENCH, "log --clients 1 --rounds 1 --program", program)["rutter"]["cpu_us_per_op"]


def simulate(program, flags, *more):
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    run(program, f"simulate --threads 1 {flags}", *more)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def standard_seed(program, pair):
    flags = f"--seed {1 + pair * SEEDS_PER_RUN} --runs {SEEDS_PER_RUN}"
    return simulate(program, flags) / SEEDS_PER_RUN


def idle_nodes(program, _):
    return simulate(program, "--nodes 1000 --for 1m --runs 1", "--scenario", str(IDLE_SCENARIO))


# The row's label, the measurement, and the number of pairs.
CASES = {
    "create": ("a create, 64 clients, µs", create, 5),
    "status-patch": ("a status patch of a 6 KB pod, 64 clients, µs", status_patch, 5),
    "report": ("a node's report of a 6 KB pod, 64 nodes, µs", report, 5),
    "one-client": ("a write to the log, one client, µs", one_client, 5),
    "standard-seed": ("a standard seed of the simulator, s", standard_seed, 5),
    "idle-nodes": ("1,000 idle nodes in the simulator, s", idle_nodes, 1),
}


def row(name):
    label, measure, count = CASES[name]
    pairs = []
    for pair in range(count):
        order = [0, 1] if pair % 2 == 0 else [1, 0]
        found = {side: measure((EARLIER, LATER)[side], pair) for side in order}
        pairs.append((found[0], found[1]))
        print(f"{name}, {pair + 1} of {count}: {found[0]:.1f}, {found[1]:.1f}", file=sys.stderr)

    earlier, later = (statistics.median(side) for side in zip(*pairs))
    ratios = [after / before for before, after in pairs]
    spread = f" ({min(ratios):.2f} to {max(ratios):.2f})" if count > 1 else ""
    return f"| {label} | {earlier:,.1f} | {later:,.1f} | {statistics.median(ratios):.2f}{spread} |"


def main():
    chosen = sys.argv[3:] or CASES
    if unknown := [name for name in chosen if name not in CASES]:
        sys.exit(f"there is no case {unknown[0]}: choose from {', '.join(CASES)}")
    print("| CPU time of | earlier | later | ratio |\n|---|---|---|---|")
    for name in chosen:
        print(row(name), flush=True)


main()

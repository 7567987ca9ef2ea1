#!/usr/bin/env python3
"""Prints the scheduler's section of docs/reference/benchmarks.md.
Usage: bench-scheduler.py RUTTER [FLAGS OF `rutter-bench schedule`]

The pods name a profile that does not exist yet, and a write adds it. The Deployment is measured
from its creation. The time of a decision is elapsed time, so it includes waiting for a core. With
fewer than 100 decisions, p99 is the slowest one. That is usually the first decision for a class of
pods, which looks at every node."""

import json
import subprocess
import sys

INTRODUCTION = """## Scheduler

This is one run of `rutter-bench schedule --case all`. Each case has a new cluster of three members,
whose nodes are objects without agents. The pods are created first, and binding is measured from
the write that enables their scheduling until a watcher has seen the last bind.

A threshold is the rate that Kubernetes 1.36's CI requires of kube-scheduler in the case of that
name. It is a lower limit on other machines, and includes creation.

| case | nodes | pods before / measured | binds a second | CPU µs a bind | \
µs a pod in decisions | decision p50 / p99, ms | CPU µs a create | created and bound a second | \
threshold |
|---|---|---|---|---|---|---|---|---|---|"""


def overall_rate(case):
    return (
        1000
        * case["pods"]
        / sum(case[phase]["milliseconds"] for phase in ("creation", "binding") if phase in case)
    )


def row(name, case):
    binding, decisions = case["binding"], case["decisions"]
    cells = [
        name + (f" ({case['elections']} elections)" if case["elections"] else ""),
        f"{case['nodes']:,}",
        f"{case['existing_pods']:,} / {case['pods']:,}",
        f"{binding['pods_per_second']:,.0f}",
        f"{binding['cpu_us_per_pod']:,.0f}",
        f"{decisions['us_per_pod']:,.1f}",
        f"{decisions['p50_us'] / 1000:.1f} / {decisions['p99_us'] / 1000:.1f}",
        f"{case['creation']['cpu_us_per_pod']:,.0f}" if "creation" in case else "",
        f"{overall_rate(case):,.0f}",
        str(case.get("upstream_threshold", "")),
    ]
    return "| " + " | ".join(cells) + " |"


def idle_table(idle):
    size = f"{idle['nodes']:,} nodes and {idle['existing_pods']:,} pods"
    lines = [f"| idle, % of a core | empty | {size} |", "|---|---|---|"]
    for field, label in (
        ("busiest_member_percent", "the busiest member"),
        ("all_members_percent", "all three members"),
    ):
        lines.append(f"| {label} | {idle['empty'][field]:.1f} | {idle['full'][field]:.1f} |")
    return "\n".join(lines)


def main(rutter, *flags):
    results = json.loads(
        subprocess.check_output(
            [f"{rutter}-bench", "schedule", "--output", "json", *(flags or ["--case", "all"])]
        )
    )
    cases = {name: case for name, case in results.items() if "error" not in case}
    print(INTRODUCTION)
    for name in sorted(cases, key=lambda name: "upstream_threshold" not in cases[name]):
        if "binding" in cases[name]:
            print(row(name, cases[name]))
    if "Idle" in cases:
        print("\n" + idle_table(cases["Idle"]))
    for name in sorted(results.keys() - cases.keys()):
        print(f"\n**{name} failed:** {results[name]['error']}")


if __name__ == "__main__":
    main(*sys.argv[1:])

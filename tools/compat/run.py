#!/usr/bin/env python3
"""Runs the suites in sequence against one cluster and prints a summary. A suite prints `ok STEP`
and `not ok STEP`; a step that is listed in expected.tsv may fail, and must be removed from it once
it passes. A suite that cannot run prints `SKIPPED REASON`, which is a failure if CI is set.
Standard library only."""

import argparse
import contextlib
import json
import os
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "testing"))
import clusters  # noqa: E402

HERE = Path(__file__).resolve().parent
WORK = Path(os.environ["COMPAT_WORK"])
PYTHON = str(WORK / "venv/bin/python")
SUITES = {
    "kubectl": [sys.executable, str(HERE / "transcripts/run.py")],
    "kubectl-more": [sys.executable, str(HERE / "transcripts/more.py")],
    "helm": [sys.executable, str(HERE / "helm/run.py")],
    "python": [PYTHON, str(HERE / "python/client.py")],
    "kopf": [PYTHON, str(HERE / "python/operator_suite.py")],
    "kopf-webhooks": [PYTHON, str(HERE / "python/webhook_suite.py")],
    "schedulers": [PYTHON, str(HERE / "python/schedulers.py")],
    "node": ["node", str(HERE / "node/run.mjs")],
    "kube-rs": [str(WORK / "kube-rs/debug/compat-kube-rs")],
    "coredns": [sys.executable, str(HERE / "coredns/run.py")],
    "kube-apiserver": [PYTHON, str(HERE / "kube-apiserver/run.py")],
    "access": [PYTHON, str(HERE / "kube-apiserver/access.py")],
    "behaviour": [PYTHON, str(HERE / "kube-apiserver/behaviour.py")],
    "lost-nodes": [PYTHON, str(HERE / "kube-apiserver/lost_nodes.py")],
    "traces": [PYTHON, str(HERE / "kube-apiserver/traces.py")],
    "aggregated": [PYTHON, str(HERE / "kube-apiserver/aggregated.py")],
    "record": [PYTHON, str(HERE / "kube-apiserver/recording.py")],
    "test-command": [PYTHON, str(HERE / "test-command/run.py")],
    "portable": [sys.executable, str(HERE / "portable/run.py")],
    "check-command": [PYTHON, str(HERE / "kube-apiserver/check_command.py")],
    "ip-families": [PYTHON, str(HERE / "kube-apiserver/ip_families.py")],
    "cel": [PYTHON, str(HERE / "cel/run.py")],
    "kubelet": [str(HERE.parent / "scripts/isolated"), PYTHON, str(HERE / "kubelet/run.py")],
    "certificates": [
        str(HERE.parent / "scripts/isolated"),
        PYTHON,
        str(HERE / "certificates/run.py"),
    ],
    "languages": [str(HERE.parent / "scripts/isolated"), PYTHON, str(HERE / "languages/run.py")],
    "manifests": [sys.executable, str(HERE / "members/manifests.py")],
    "manifest-check": [sys.executable, str(HERE / "members/manifest_check.py")],
    "reader": [PYTHON, str(HERE / "reader/run.py")],
    "mcp": [str(HERE.parent / "scripts/isolated"), PYTHON, str(HERE / "assistant/run.py")],
    "otlp": [str(HERE.parent / "scripts/isolated"), PYTHON, str(HERE / "members/otlp.py")],
    "pods": [PYTHON, str(HERE / "kubelet/compare.py")],
    "application": [sys.executable, str(HERE / "application/run.py")],
    "hosts": [sys.executable, str(HERE / "hosts/run.py")],
    "disasters": [sys.executable, str(HERE / "hosts/run.py"), "--disasters"],
    "dev-loop": [PYTHON, str(HERE / "dev-loop/run.py")],
    "incidents": [
        str(HERE.parent / "scripts/isolated"),
        sys.executable,
        str(HERE / "incidents/run.py"),
    ],
    "recorded-incidents": [PYTHON, str(HERE / "incidents/recorded.py")],
    "console": [str(HERE.parent / "scripts/console"), "test"],
}
# Timeouts in seconds.
SUITE_TIMEOUT = 300 + int(os.environ.get("OUTAGE_SECONDS", "0"))
# A browser or a whole Kubernetes needs much CPU time, and may share two cores with the Rust tests.
# Each search for races waits for late writes.
LONG_TIMEOUT = 1200
LONG_SUITES = (
    "console",
    "certificates",
    "languages",
    "record",
    "traces",
    "lost-nodes",
    "pods",
    "hosts",
    "disasters",
    "dev-loop",
    "incidents",
    "recorded-incidents",
    "test-command",
    "kubelet",
    "mcp",
    "reader",
)


def expected():
    """{(suite, step): reason}"""
    rows = (
        line.split("\t")
        for line in (HERE / "expected.tsv").read_text().splitlines()
        if line and not line.startswith("#")
    )
    return {(suite, step): reason for suite, step, reason in rows}


def run(name, kubeconfig, known):
    """Runs a suite and relays its output. Returns [(step, "ok" | "failed" | "expected" |
    "unexpected" | "skipped")]."""
    environment = os.environ | {
        "KUBECONFIG": kubeconfig,
        "PYTHONUNBUFFERED": "1",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    timeout = LONG_TIMEOUT if name in LONG_SUITES else SUITE_TIMEOUT
    line = ["timeout", str(timeout), *SUITES[name]]
    process = subprocess.Popen(
        line,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    )
    steps = []
    for line in process.stdout:
        line = line.rstrip("\n")
        if line.startswith("SKIPPED "):
            steps.append((line.removeprefix("SKIPPED "), "skipped"))
        fine = line.startswith("ok ")
        if not fine and not line.startswith("not ok "):
            print(line, flush=True)
            continue
        step = line.removeprefix("not ").removeprefix("ok ")
        reason = known.get((name, step))
        outcome = ("unexpected" if fine else "expected") if reason else ("ok" if fine else "failed")
        steps.append((step, outcome))
        mark = {
            "expected": f" # expected: {reason}",
            "unexpected": " # passes: remove it from expected.tsv",
        }.get(outcome, "")
        print(line + mark, flush=True)
    code = process.wait()
    if code not in (0, 1) or (
        code == 1 and not any(outcome in ("failed", "expected") for _, outcome in steps)
    ):
        print(f"not ok the suite itself\n#   it exited with {code}")
        steps.append(("the suite itself", "failed"))
    return steps


def require_network(cluster):
    """Exits if the node has no pod network, because each later step would wait for its timeout."""
    if any("NetworkUnavailable" in notice for notice in cluster.status()["notices"]):
        sys.exit(
            "the node has no pod network: `rutter status` says why, and `rutter purge --dir DIR` "
            "removes what a killed test has left in /tmp/.rutter-*/cluster"
        )


def main():
    """Runs the named suites, or all of them."""
    parser = argparse.ArgumentParser(
        prog="tools/scripts/compat", description="Stock clients against a cluster."
    )
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=", ".join(SUITES))
    parser.add_argument(
        "--json", metavar="FILE", help="write the results to FILE (- for standard output)"
    )
    parser.add_argument("--kubeconfig", help="use this existing cluster instead of starting one")
    parser.add_argument("--port", type=int, default=23443, help="API port of the temporary cluster")
    parser.add_argument("--list", action="store_true", help="print the names of all suites")
    arguments = parser.parse_args()
    if arguments.list:
        print("\n".join(SUITES))
        return
    unknown = set(arguments.suites) - set(SUITES)
    if unknown:
        parser.error(f"no suite {', '.join(sorted(unknown))}")
    known = expected()
    results = {}
    with contextlib.ExitStack() as stack:
        kubeconfig, cluster = arguments.kubeconfig, None
        if not kubeconfig:
            up = clusters.up([os.environ["RUTTER"]], members=1, port=arguments.port)
            cluster = stack.enter_context(up)
            kubeconfig = cluster.kubeconfig
        for name in arguments.suites or SUITES:
            print(f"== {name}", flush=True)
            began = time.monotonic()
            steps = run(name, kubeconfig, known)
            results[name] = {
                "seconds": round(time.monotonic() - began, 1),
                "steps": [{"step": step, "outcome": outcome} for step, outcome in steps],
            }
            if cluster and any(outcome == "failed" for _, outcome in steps):
                require_network(cluster)
    print("== summary")
    bad = 0
    for name, result in results.items():
        counts = {
            outcome: sum(step["outcome"] == outcome for step in result["steps"])
            for outcome in ("ok", "failed", "expected", "unexpected", "skipped")
        }
        result |= counts
        bad += counts["failed"] + counts["unexpected"] + (not result["steps"])
        if os.environ.get("CI"):
            bad += counts["skipped"]
        text = ", ".join(
            f"{count} {outcome}" for outcome, count in counts.items() if count or outcome == "ok"
        )
        print(f"{name}: {text} ({result['seconds']:.0f} s)")
        for step in result["steps"]:
            if step["outcome"] not in ("ok", "expected"):
                print(f"  {step['outcome']}: {step['step']}")
    if arguments.json == "-":
        print(json.dumps(results))
    elif arguments.json:
        Path(arguments.json).write_text(json.dumps(results, indent=1))
    sys.exit(1 if bad else 0)


main()

#!/usr/bin/env python3
"""Commands that have left out a part of their work exit with 6, and with 0 once they can do all.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --fork incomplete_results.py EMPTY-DIRECTORY
"""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "tools/testing"))
import clusters

INCOMPLETE = 6


def expect(code, result):
    assert result.returncode == code, result


def check_a_kind_of_another_server(cluster):
    service = {
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": "v1.example.com"},
        "spec": {
            "group": "example.com",
            "version": "v1",
            "groupPriorityMinimum": 100,
            "versionPriority": 1,
            "service": {"namespace": "default", "name": "widgets"},
        },
    }
    widget = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}}
    Path("service.json").write_text(json.dumps(service))
    Path("widget.json").write_text(json.dumps(widget))
    check = ["check", "widget.json", "--from", "service.json"]
    expect(INCOMPLETE, cluster.run(*check))
    expect(0, cluster.run(*check, "--ignore-unknown-kinds"))


def rotate_without_a_member(cluster):
    before = {"metadata": {"name": "before"}}
    assert cluster.request("/api/v1/namespaces/default/configmaps", "POST", before).status == 201
    assert cluster.request("/api/v1/namespaces/default/configmaps", "POST", before).status == 409

    # The kubeconfig names m1, so another member is stopped.
    leader = cluster.leader()["name"]
    stopped = next(one for one in cluster.members() if one["name"] not in ("m1", leader))
    os.kill(stopped["pid"], signal.SIGSTOP)
    try:
        result = cluster.run("authority", "rotate", "--wait-seconds", 2)
    finally:
        os.kill(stopped["pid"], signal.SIGCONT)
    expect(INCOMPLETE, result)
    assert stopped["name"] in result.stderr, result

    expect(0, cluster.run("authority", "rotate", "--wait-seconds", 120))
    assert cluster.get("configmap", "before")["metadata"]["name"] == "before"


os.chdir(sys.argv[1])
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
with clusters.up(["rutter"], nodes=0, below=".") as running:
    check_a_kind_of_another_server(running)
    rotate_without_a_member(running)

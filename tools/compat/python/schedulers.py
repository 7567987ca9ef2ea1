#!/usr/bin/env python3
"""The two example schedulers bind their own pods through the API, and Rutter's scheduler leaves
those pods alone."""

import os
import subprocess
import sys
from pathlib import Path

from common import core, namespace_gone, pod
from tap import done, equal, eventually, step

NAMESPACE = "compat-schedulers"
SCHEDULERS = {
    "fewest-pods": [
        sys.executable,
        Path(__file__).resolve().parents[3] / "docs/examples/schedulers/fewest_pods.py",
    ],
    "round-robin": [Path(os.environ["COMPAT_WORK"]) / "kube-rs/debug/round-robin"],
}


def create(name, scheduler):
    """Creates a pod for a scheduler."""
    body = pod(name)
    body["spec"]["schedulerName"] = scheduler
    core.create_namespaced_pod(NAMESPACE, body)


def runs(name):
    """Waits until the pod runs."""
    eventually(
        f"{name} runs", lambda: core.read_namespaced_pod(name, NAMESPACE).status.phase == "Running"
    )


namespace_gone(NAMESPACE)
core.create_namespace({"metadata": {"name": NAMESPACE}})
with step("the default scheduler binds a pod that was created after those of other schedulers"):
    for scheduler in [*SCHEDULERS, "default-scheduler"]:
        create(scheduler, scheduler)
    runs("default-scheduler")
for scheduler, command in SCHEDULERS.items():
    with step(f"no other scheduler touches the pod of {scheduler}"):
        waiting = core.read_namespaced_pod(scheduler, NAMESPACE)
        equal((waiting.spec.node_name, waiting.status.conditions), (None, None))
    with (
        step(f"{scheduler} binds a waiting pod and a new one"),
        subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process,
    ):
        try:
            runs(scheduler)
            create(f"{scheduler}-later", scheduler)
            runs(f"{scheduler}-later")
        finally:
            process.terminate()
        equal(process.stdout.read().count(" is bound to "), 2)
namespace_gone(NAMESPACE)
done()

#!/usr/bin/env python3
"""Stages the incidents on a real Kubernetes, and asks `rutter why` about its recording. See
../README.md. This process stays outside the namespaces, so that it can remove the pods' cgroups.

Each offered command must name its cluster, so the repairs run while the current context leads
nowhere."""

import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))
import catalog  # noqa: E402 (the path must be set first)
import real_kubernetes  # noqa: E402
from kubelet import nodes  # noqa: E402


# These are quick, and do not depend on the speed of the machine. `INCIDENTS=all` runs all.
USUAL = "recorder-in-a-pod client-side-apply image-tag target-port request-too-large"


def run_cluster(incidents):
    """Returns whether all of these incidents have passed, on a cluster of their own."""
    with tempfile.TemporaryDirectory(prefix="shop-") as home, nodes.cgroup(Path(home).name):
        names = " ".join(incident.name for incident in incidents)
        line = [HERE.parents[1] / "scripts/isolated", sys.executable, HERE / "run.py"]
        environment = os.environ | {"INCIDENTS": names, "KUBERNETES_HOME": home}
        return subprocess.run(line, env=environment).returncode == 0


def main():
    chosen = os.environ.get("INCIDENTS") or USUAL
    os.environ["INCIDENTS"] = "" if chosen == "all" else chosen
    incidents = catalog.selected(has_kubernetes=True)
    shared = [incident for incident in incidents if not incident.is_alone]
    groups = [shared, *([incident] for incident in incidents if incident.is_alone)]
    with ThreadPoolExecutor(2) as pool:
        sys.exit(not all(list(pool.map(run_cluster, filter(None, groups)))))


if reason := real_kubernetes.missing_requirement():
    print(f"SKIPPED recorded-incidents: {reason}")
else:
    main()

"""Uses Rutter as a developer would: named clusters, also in Docker and Podman, their registry with
Tilt and ko, and resets of a database. Needs root. `run.py NAME...` runs only these scenarios.

It downloads what it needs, and then runs each scenario in namespaces of its own."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

# This import comes first, because it adds the other suites' modules to the path.
from terminal import ROOT, RUTTER

# isort: split
import containers
import development
import loop
import names
import resets
import tap

SCENARIOS = names.SCENARIOS | loop.SCENARIOS | resets.SCENARIOS | containers.SCENARIOS
CONDA_PACKAGES = ["tilt=0.36", "ko=0.18", "go-nocgo=1.26"]


def prepare(shared):
    """Returns the environment of the scenarios, which have no network."""
    programs = shared / "bin"
    programs.mkdir()
    (programs / "rutter").symlink_to(RUTTER)
    (programs / "kubectl").symlink_to(development.TOOLS / "kubectl-1.35")
    path = [str(programs), development.docker_programs()]
    for package in CONDA_PACKAGES:
        line = [ROOT / "tools/scripts/conda-package", package]
        path.append(subprocess.check_output(line, text=True).strip())
    development.postgres_archive()
    with open(shared / "cluster.tar", "wb") as archive:
        subprocess.run([ROOT / "tools/scripts/cluster-image", RUTTER], stdout=archive, check=True)

    kept = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}
    kept.pop("KUBECONFIG", None)
    return kept | {
        "PATH": os.pathsep.join([*path, os.environ["PATH"]]),
        "CLUSTER_IMAGE": str(shared / "cluster.tar"),
        "CARGO_TARGET_DIR": str(development.TOOLS.parent),
        "GOCACHE": str(development.TOOLS / "go-cache"),
    }


def run_here(name):
    subprocess.run(["mount", "--types=tmpfs", "none", "/run"], check=True)
    os.chdir(os.environ["HOME"])
    with tap.step(f"{name}: the scenario runs to its end"):
        SCENARIOS[name](lambda text: tap.step(f"{name}: {text}"))


def run_apart(name, environment):
    with tempfile.TemporaryDirectory(prefix="dev-loop-") as home:
        os.chmod(home, 0o755)
        own = {"HOME": home, "XDG_STATE_HOME": f"{home}/state", "SCENARIO": name}
        line = [ROOT / "tools/scripts/isolated", sys.executable, "-B", __file__]
        if subprocess.run(line, env=environment | own, check=False).returncode:
            tap.FAILED.append(name)


def main():
    if name := os.environ.get("SCENARIO"):
        run_here(name)
    elif subprocess.run(["unshare", "--net", "--mount", "true"], check=False).returncode:
        print("SKIPPED the clusters need root, with the right to create namespaces")
    else:
        with tempfile.TemporaryDirectory(prefix="dev-loop-") as shared:
            environment = prepare(Path(shared))
            for name in sys.argv[1:] or SCENARIOS:
                run_apart(name, environment)
    tap.done()


main()

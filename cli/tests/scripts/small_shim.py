#!/usr/bin/env python3
"""Checks the shim that a release carries inside `rutter`: a pod gets it, it needs little memory and
never wakes while its pod is idle, and pods also run with and after a program that has none.

usage, as root, with `rutter` and kubectl on PATH, and `rutter-shim` beside `rutter`:
    unshare --net --pid --mount-proc --fork small_shim.py EMPTY-DIRECTORY
"""

import os
import shutil
import sys
import time
from pathlib import Path

from configured import get, kubectl, machine, shell, up, wait_for_pod, within

EMBED = Path(__file__).resolve().parents[3] / "tools/scripts/embed-shim"
# The whole program needs over 3,000 KiB. An optimised shim needs less than this build's.
PRIVATE_KIB_MAX = 500


def run_pod(name):
    """Starts a pod, and returns the folder of its shim in /proc."""
    kubectl(f"run {name} --image=rutter.dev/hello")
    wait_for_pod(name)
    uid = get(f"pod {name}")["metadata"]["uid"]
    return Path("/proc", shell(f"pgrep --full '^[^ ]* pod-shim .*{uid}'"))


def field(file, name):
    return int(file.read_text().split(f"\n{name}:")[1].split()[0])


def sleeps(shim):
    before = field(shim / "status", "voluntary_ctxt_switches")
    time.sleep(3)
    return field(shim / "status", "voluntary_ctxt_switches") == before


with machine(sys.argv[1]):
    with up(""):
        whole = run_pod("whole")
        assert (whole / "exe").resolve().name == "rutter"

    release = Path("release").resolve()
    release.mkdir()
    shell(f"{EMBED} {Path(shutil.which('rutter')).resolve().parent} {release}/rutter")
    os.environ["PATH"] = f"{release}:{os.environ['PATH']}"
    with up(""):
        small = run_pod("small")
        program = (small / "exe").resolve()
        assert program.name == "rutter-shim", program
        private_kib = field(small / "smaps_rollup", "Anonymous")
        assert private_kib <= PRIVATE_KIB_MAX, private_kib
        within("the shim sleeps", lambda: sleeps(small))

        program.chmod(0o600)
        assert (run_pod("fallback") / "exe").resolve() == release / "rutter"
        assert "cannot start the small shim" in Path("cluster/n1.log").read_text()

        # A file that a running shim uses cannot be written, so it is replaced.
        shell(f"head --bytes=20000 {program} >cut && chmod 700 cut && mv cut {program}")
        assert (run_pod("damaged") / "exe").resolve() == release / "rutter"

        for name in ("whole", "small", "fallback", "damaged"):
            assert "rutter" in kubectl(f"exec {name} -- /rutter --version")
            assert get(f"pod {name}")["status"]["containerStatuses"][0]["restartCount"] == 0
        kubectl("delete pods --all")
        # This script is the first process, and leaves the shim of the earlier agent a zombie.
        programs = [whole / "exe", small / "exe"]
        within("the shims have exited", lambda: not any(path.exists() for path in programs))

#!/usr/bin/env python3
"""Runs the same application on each kind of host, several hosts side by side. Needs root. Standard
library only."""

import argparse
import concurrent.futures
import contextlib
import os
import re
import subprocess
import sys

# This import comes first, because it adds the other suites' modules to the path.
from network import network, unpack_packages

import disasters
import tap
from machine import NAMESPACES
from scenarios import SCENARIOS, Abandoned

ALL = SCENARIOS | disasters.SCENARIOS

# A scenario mostly waits, so each core can serve several.
SIDE_BY_SIDE = 3 * len(os.sched_getaffinity(0))


def run_here(name: str) -> None:
    with tap.step("the hosts start and shut down"), network() as created:
        with contextlib.suppress(Abandoned):
            ALL[name](created)


def run_apart(name: str) -> subprocess.CompletedProcess:
    line = [sys.executable, "-B", __file__, name]
    return subprocess.run(line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def run_side_by_side(names: list[str]) -> None:
    """Prints the steps of each scenario together, with its name before them."""
    with concurrent.futures.ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        running = {pool.submit(run_apart, name): name for name in names}
        for future in concurrent.futures.as_completed(running):
            name, process = running[future], future.result()
            print(re.sub(r"(?m)^(not )?ok ", rf"\g<0>{name}: ", process.stdout), end="", flush=True)
            if process.returncode:
                tap.FAILED.append(name)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="SCENARIO", help=", ".join(ALL))
    parser.add_argument("--disasters", action="store_true", help="the suite of that name")
    arguments = parser.parse_args()
    names = arguments.names or list(disasters.SCENARIOS if arguments.disasters else SCENARIOS)
    if unknown := set(names) - set(ALL):
        parser.error(f"no scenario {', '.join(sorted(unknown))}")

    trial = ["unshare", *NAMESPACES, "--fork", "ip", "link", "add", "type", "veth"]
    if subprocess.run(trial, capture_output=True).returncode:
        print("SKIPPED hosts need root, with the right to create namespaces")
        return

    unpack_packages()
    if set(names) & set(disasters.SCENARIOS):
        disasters.download()
    if len(names) == 1:
        run_here(names[0])
    else:
        run_side_by_side(names)
    tap.done()


main()

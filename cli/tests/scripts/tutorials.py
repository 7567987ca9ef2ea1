#!/usr/bin/env python3
"""Runs the commands of the given pages, and compares their output with what the pages show.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --kill-child tutorials.py EMPTY-DIRECTORY PAGE...

A PAGE is a path below docs/, or an absolute one. A later page continues on the machines of the
earlier ones. The script prints each command with its real output, ready to be pasted into a page.

Only the code blocks of the language `console` are run:
- A command follows the prompt `$ `, or a prompt such as `m1$ ` that names its machine. It continues
  after a backslash, and from `<<EOF` to `EOF`.
- The lines up to the next prompt are its output, and a line `...` stands for any number of lines.
  Spacing, empty lines and the values in VARYING are not compared.
- A command must fail if the page shows an error, and succeed otherwise.
- A page that begins with `. .rutter/env` gets the cluster of `make up`.

The script never waits for a fixed time. Instead it repeats a command that only reads until the
output matches. So a page must show with such a command that the cluster has finished a step, before
it relies on that step.
"""

import os
import re
import select
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT / "tools/testing"))
import clusters  # noqa: E402

# Only a failing run waits this long. Set the variable to a lower value while you write a page.
PATIENCE_SECONDS = int(os.environ.get("PATIENCE_SECONDS", "240"))
# The machine of a prompt without a name.
LOCAL = "local"
ADDRESSES = {
    "m1": "10.0.0.1",
    "m2": "10.0.0.2",
    "m3": "10.0.0.3",
    "n1": "10.0.0.11",
    "n2": "10.0.0.12",
    LOCAL: "10.0.0.100",
}
GATEWAY = "10.0.0.254"

PROMPT = re.compile(r"(\w*)\$ (.*)")
READS = re.compile(r"grep |kubectl (get|exec) |rutter (status|member list|why|log|diff|asof)\b")
ERROR = re.compile(r"rutter: |Error from server")
# `rutter status` and `rutter why` exit with this code when their answer reports a problem.
FOUND_A_PROBLEM = 5

# The values that differ between two correct runs. Each is replaced by its name, in this order.
VARYING = {
    "time": r"(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\dZ?",
    "generated name": r"(?<=\bweb-)[\w-]+",
    "hash": r"\b[0-9a-f]{8,}\b",
    "duration": r"\b([\d.]+[smh])+\b",
    "revision": r"(?:(?<=revision )|(?<=index )|(?<=/asof/))\d+|^\d+(?= <time>)",
    "revision to undo": r"(?:(?<=undo )|(?<=undo -n default )|(?<=Take back ))\d+",
    "pod address": r"10\.244\.\d+\.\d+",
    # Any member can win an election, serve a node, or have the longest log.
    "member": r"(?:(?<=leader )|(?<=with )|(?<=run/))m\d",
    "healthy member": r"(leader|follower) \d+ healthy \d+ \d+",
    "restarts": r"\d+ times?\b",
    "size": r"[\d.]+(?= (MB|objects))",
    # A simulated run changes with the code.
    "count": r"(?<=steps=)\d+|\b\d+(?= (invariants|virtual s|steps|faults$|were counted))",
}


@dataclass
class Step:
    """A command of a page, with the lines that the page shows as its output."""

    place: str
    machine: str
    command: str
    shown: list[str] = field(default_factory=list)

    def is_incomplete(self):
        in_here_document = "<<EOF" in self.command and not self.command.endswith("\nEOF")
        return in_here_document or self.command.endswith("\\")


def read_steps(page):
    steps = []
    in_block = False
    for number, line in enumerate(page.read_text().splitlines(), 1):
        if line.startswith("```"):
            in_block = line == "```console"
        elif not in_block:
            continue
        elif steps and steps[-1].is_incomplete():
            steps[-1].command += "\n" + line
        elif prompt := PROMPT.fullmatch(line):
            steps.append(Step(f"{page}:{number}", prompt[1] or LOCAL, prompt[2]))
        else:
            steps[-1].shown.append(line)
    assert steps, f"{page} has no commands in a block of the language `console`"
    return steps


def stable_part(line):
    line = " ".join(line.split())
    for name, pattern in VARYING.items():
        line = re.sub(pattern, f"<{name}>", line)
    return line


def stable_lines(lines):
    return [stable_part(line) + "\n" for line in lines if line.strip()]


def is_as_shown(step, code, output):
    has_failed = code not in (0, FOUND_A_PROBLEM)
    if has_failed != any(ERROR.match(line) for line in step.shown):
        return False
    patterns = (
        r"(.*\n)*" if line == "...\n" else re.escape(line) for line in stable_lines(step.shown)
    )
    return bool(re.fullmatch("".join(patterns), "".join(stable_lines(output.splitlines()))))


def shell(text):
    subprocess.run(text, shell=True, check=True)


class Machine:
    """A network namespace with a home directory and one shell, which keeps variables and jobs."""

    def __init__(self, name, directory):
        address = ADDRESSES[name]
        self.home = directory / address
        self.home.mkdir()
        self.output = directory / f"{name}.out"
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": self.home,
            # The machines share one file system, so their nodes must not use /var/lib/kubelet.
            "RUTTER_KUBELET_DIR": "kubelet",
        }
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.bash = subprocess.Popen(
            ["unshare", "--net", "bash"], cwd=self.home, env=environment, **pipes
        )
        # Each home is named after its address, so `scp FILE [root@]ADDRESS:` is a local copy. The
        # answer to this first command also proves that the namespace exists.
        self.require('scp() { local host=${2#root@}; cp -p "$1" "../${host%:}/"; }')

        shell(f"ip link add to-{name} type veth peer name eth0 netns {self.bash.pid}")
        shell(f"ip link set to-{name} master switch up")
        self.require("ip link set lo up && ip link set eth0 up")
        self.require(f"ip address add {address}/24 dev eth0 && ip route add default via {GATEWAY}")

    def run(self, command):
        """Returns the exit code and the output of a command."""
        line = f"{{ {command}\n}} </dev/null &>'{self.output}'; echo $?"
        print(line, file=self.bash.stdin, flush=True)
        if not select.select([self.bash.stdout], [], [], PATIENCE_SECONDS)[0]:
            raise TimeoutError(f"`{command}` does not end:\n{self.output.read_text()}")
        code = int(self.bash.stdout.readline())
        # Bash reports a killed job during whichever command comes next.
        return code, re.sub(r"(?m)^bash: line \d+: +\d+ Killed .*\n", "", self.output.read_text())

    def require(self, command):
        code, output = self.run(command)
        assert code == 0, f"`{command}` exited with {code}:\n{output}"

    def start_cluster(self):
        """Does what `make up` does after the build."""
        self.require("rutter up >up.log 2>&1 &")
        is_up = f"grep -qs '{clusters.READY['up']}' up.log"
        self.require(f"until {is_up} || ! kill -0 $!; do sleep 0.2; done; {is_up}")

    def clean_up(self):
        """Removes the pods, because their cgroups would outlive the namespaces."""
        self.require("kill $(jobs -p); wait")
        for directory in ("node", ".rutter"):
            if (self.home / directory).exists():
                self.require(f"rutter purge --dir {directory}")


def follow(step, machine):
    """Runs a step until it behaves as the page shows, and returns its output, or exits."""
    code = output = None

    def attempt():
        nonlocal code, output
        code, output = machine.run(step.command)
        if is_as_shown(step, code, output):
            return True
        # A write that has failed is repeated too, because a busy machine can cause an election.
        assert READS.match(step.command) or code != 0
        return False

    try:
        clusters.eventually(step.command, attempt, PATIENCE_SECONDS, pause=0.5)
    except AssertionError:
        shown = "\n".join(step.shown)
        sys.exit(
            f"{step.place}: {step.command}\n--- The page shows:\n{shown}\n"
            f"--- The command exited with {code}, and printed:\n{output}"
        )
    return output


def main(directory, pages):
    steps = [step for page in pages for step in read_steps(ROOT / "docs" / page)]
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    shell(f"ip link add switch up type bridge && ip address add {GATEWAY}/24 dev switch")
    names = sorted({step.machine for step in steps})
    machines = {name: Machine(name, directory) for name in names}

    try:
        if steps[0].command == ". .rutter/env":
            machines[LOCAL].start_cluster()
        for step in steps:
            print(f"{step.machine.removeprefix(LOCAL)}$ {step.command}", flush=True)
            print(follow(step, machines[step.machine]), end="", flush=True)
    except BaseException:
        for log in sorted(directory.glob("*/*.log")):
            print(f"--- {log}", *log.read_text().splitlines()[-10:], sep="\n", flush=True)
        raise
    finally:
        for machine in machines.values():
            machine.clean_up()


if __name__ == "__main__":
    if len(sys.argv) < 3 or os.getpid() != 1:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve(), sys.argv[2:])

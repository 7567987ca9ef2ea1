"""A machine that a test can reboot: process, mount and network namespaces on the host's disk. When
its first process ends, the kernel kills all others and drops their mounts, links and rules. Unlike
a power loss, this loses no unsynced write."""

import contextlib
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "testing"))
import clusters  # noqa: E402

ADDRESS = "192.0.2.2"
NETWORK = f"""
ip link add eth0 type veth peer name eth1
ip address add {ADDRESS}/24 dev eth0
ip link set eth0 up
ip link set eth1 up
ip route add default dev eth0
"""
# The first process reaps orphans. It ends with its standard input, so the machine never outlives
# the test.
INIT = """
ip link set lo up
{setup}
echo up
cat
exit
"""
NAMESPACES = ["--pid", "--mount", "--net"]
COMMAND_TIMEOUT = 90


class Machine:
    """Runs shell commands in the directory `home`. The script `setup` runs at each boot."""

    def __init__(self, home, environment, setup=NETWORK):
        self.home, self.environment, self.setup = home, environment, setup
        self.boot()

    def boot(self):
        """Starts the machine with no other process."""
        init = INIT.format(setup=self.setup)
        line = ["unshare", *NAMESPACES, "--mount-proc", "--fork", "bash", "-ec", init]
        self.unshare = subprocess.Popen(
            line,
            cwd=self.home,
            env=self.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.unshare.stdout.readline() == "up\n", "the machine does not boot"

    def power_off(self):
        """Returns when all processes have ended."""
        self.unshare.communicate()

    def reboot(self):
        """Keeps only the files."""
        self.power_off()
        self.boot()

    def enter(self):
        """The prefix of a command that runs on the machine."""
        return [
            "nsenter",
            f"--target={self.unshare.pid}",
            f"--pid=/proc/{self.unshare.pid}/ns/pid_for_children",
            "--mount",
            "--net",
            "--wd",
        ]

    def run(self, script, check=True, seconds=COMMAND_TIMEOUT):
        """Returns the script's output. If it fails, raises an error with `check`, and otherwise
        returns None."""
        process = subprocess.run(
            [
                *self.enter(),
                "timeout",
                str(seconds),
                "bash",
                "-eo",
                "pipefail",
                "-c",
                script,
            ],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        if process.returncode and check:
            raise AssertionError(
                f"exit code {process.returncode}\n{process.stdout[-1000:]}{process.stderr[-1000:]}"
            )
        return None if process.returncode else process.stdout

    def start(self, line, log):
        """Starts a command line of `rutter` in the background, and returns its Process."""
        # nsenter would stop together with a stopped child, and then block the reboot.
        rutter = [*self.enter(), "setsid", "--fork", "--wait", line[0]]
        return clusters.start(rutter, *line[1:], log=self.home / log, env=self.environment)

    def processes(self, program, argument):
        """Returns {process id on the machine: command line} for this program and first argument, in
        containers too."""
        found = {}
        for process in Path(f"/proc/{self.unshare.pid}/root/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                line = (process / "cmdline").read_text().rstrip("\0").split("\0")
                if [Path(line[0]).name, *line[1:2]] == [program, argument]:
                    found[process.name] = line
        return found

    def signal(self, name, program, argument):
        """Sends a signal to the matching processes, and returns them."""
        found = self.processes(program, argument)
        self.run(f"kill -{name} {' '.join(found)}")
        return found

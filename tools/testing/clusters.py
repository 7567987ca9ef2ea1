"""Starts real clusters, members and nodes for the Python tests and benchmarks, and polls for
conditions. Standard library only.

The argument `rutter` is the list of words that runs the program: its path, perhaps after a wrapper
such as nsenter or valgrind."""

import contextlib
import itertools
import json
import os
import random
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

START_SECONDS = 120
# Benchmarks measure the time of a start, so this pause is short.
START_PAUSE_SECONDS = 0.01
# What each command prints when it is ready.
READY = {"up": "The cluster is up", "control": "serves the API", "node": "runs pods"}
# The kernel never chooses these for a socket, so they stay free until a server binds them.
SERVER_PORTS = itertools.cycle(random.sample(range(12_000, 16_000), 4_000))

# Python's default runs no `finally` block, and would leave pods and networks on the machine.
for number in (signal.SIGTERM, signal.SIGHUP):
    if signal.getsignal(number) == signal.SIG_DFL:
        signal.signal(number, signal.default_int_handler)


def eventually(what, check, seconds=30, pause=0.2, retry_on=()):
    """Polls until `check` returns a true value, and returns it. An exception of `retry_on` counts
    as a false value. After `seconds`, raises an AssertionError with the last result."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := check():
                return last
        except retry_on as error:
            last = error
        if time.monotonic() > deadline:
            raise AssertionError(f"{what}: not within {seconds:.0f} s; last result: {last!r}")
        time.sleep(pause)


def free_ports(count):
    """Ports for new servers, free for TCP and UDP."""

    def is_free(port):
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind(("", port))
                udp.bind(("", port))
            except OSError:
                return False
        return True

    return list(itertools.islice(filter(is_free, SERVER_PORTS), count))


class Process(subprocess.Popen):
    """A program that prints the text `ready` once it has started. Its output is appended to the
    file `log`, or to a temporary one. A `with` block waits for the text, and ends with SIGINT."""

    def __init__(self, line, ready, log=None, **options):
        self.ready = ready
        self.log = open(log, "a+b") if log else tempfile.TemporaryFile()
        self.log_start = self.log.tell()
        streams = {"stdin": subprocess.DEVNULL, "stdout": self.log, "stderr": self.log}
        super().__init__([str(word) for word in line], **streams, **options)

    def output(self):
        size = os.fstat(self.log.fileno()).st_size
        return os.pread(self.log.fileno(), size, self.log_start).decode(errors="replace")

    def wait_until_ready(self):
        """Stops the process and fails with its output if it does not become ready."""

        def is_ready():
            assert self.poll() is None, f"{' '.join(self.args)} exited with {self.returncode}"
            return self.ready in self.output()

        try:
            eventually(self.ready, is_ready, START_SECONDS, START_PAUSE_SECONDS)
        except BaseException as error:
            error.add_note(self.output())
            self.stop()
            raise

    def stop(self):
        self.send_signal(signal.SIGINT)
        self.wait()
        self.log.close()

    def __enter__(self):
        self.wait_until_ready()
        return self

    def __exit__(self, *_):
        self.stop()


def start(rutter, command, *flags, **options):
    """Starts `rutter up`, `control` or `node` as a Process, and does not wait."""
    return Process([*rutter, command, *flags], READY[command], **options)


@contextlib.contextmanager
def member(rutter, directory, port, *flags):
    """Runs the member m1 on a loopback port, and yields its Process. It ends with SIGKILL."""
    address = f"127.0.0.1:{port}"
    flags = ["--name", "m1", "--dir", directory, "--api", address, "--link", address, *flags]
    with start(rutter, "control", *flags) as process:
        try:
            yield process
        finally:
            process.kill()


class Cluster:
    """The directory of a `rutter up`."""

    def __init__(self, rutter, directory):
        self.rutter = rutter
        self.directory = directory
        self.kubeconfig = f"{directory}/kubeconfig"

    def status(self):
        # The exit code is not checked, because a degraded cluster also lists its members.
        line = [*self.rutter, "status", "--kubeconfig", self.kubeconfig, "--output", "json"]
        return json.loads(subprocess.run(line, stdout=subprocess.PIPE).stdout)

    def members(self):
        return self.status()["members"]

    def leader(self):
        def leaders():
            return [one for one in self.members() if one["role"] == "leader"]

        return eventually("a leader", leaders, START_SECONDS)[0]

    def purge(self):
        line = [*self.rutter, "purge", "--dir", self.directory]
        subprocess.run(line, check=True, stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def up(rutter, *flags, members=3, nodes=1, port=6443, below=None):
    """Runs `rutter up` in a temporary directory, yields its Cluster, and removes its pods and data.
    A benchmark of writes sets the parent directory `below`, because /tmp may have no disk."""
    with tempfile.TemporaryDirectory(dir=below, prefix=".rutter-") as home:
        cluster = Cluster(rutter, os.path.abspath(f"{home}/cluster"))
        flags = ["--members", members, "--nodes", nodes, "--api-port", port, *flags]
        try:
            with start(rutter, "up", "--dir", cluster.directory, *flags):
                yield cluster
        finally:
            if any(Path(cluster.directory).glob("nodes/*")):
                cluster.purge()

"""What the Python tests and benchmarks share: real clusters, members and nodes, kubectl, HTTP, and
waiting for a condition. Standard library only.

The argument `rutter` is the list of words that runs the program: its path, perhaps after a wrapper
such as nsenter or valgrind."""

import contextlib
import itertools
import json
import os
import random
import signal
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self, TypeVar

START_SECONDS = 120
# Benchmarks measure the time of a start, so this pause is short.
START_PAUSE_SECONDS = 0.01
# The timeout of kubectl and of a request, as long as that of an API server.
REQUEST_SECONDS = 60
# What each command prints when it is ready.
READY = {"up": "The cluster is up", "control": "serves the API", "node": "runs pods"}
# The kernel never chooses these for a socket, so they stay free until a server binds them.
SERVER_PORTS = itertools.cycle(random.sample(range(12_000, 16_000), 4_000))

Result = TypeVar("Result")
# A word of a command line.
Word = str | int | Path

# Python's default runs no `finally` block, and would leave pods and networks on the machine.
for number in (signal.SIGTERM, signal.SIGHUP):
    if signal.getsignal(number) == signal.SIG_DFL:
        signal.signal(number, signal.default_int_handler)


def eventually(
    what: str,
    check: Callable[[], Result | None],
    seconds: float = 30,
    pause: float = 0.2,
    retry_on: tuple[type[Exception], ...] = (),
) -> Result:
    """Polls until `check` returns a true value, and returns it. An exception of `retry_on` counts
    as a false value. After `seconds`, raises an AssertionError with the last result."""
    deadline = time.monotonic() + seconds
    last: object
    while True:
        try:
            if result := check():
                return result
            last = result
        except retry_on as error:
            last = error
        if time.monotonic() > deadline:
            raise AssertionError(f"{what}: not within {seconds:.0f} s; last result: {last!r}")
        time.sleep(pause)


def free_ports(count: int) -> list[int]:
    """Ports for new servers, free for TCP and UDP."""

    def is_free(port: int) -> bool:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind(("", port))
                udp.bind(("", port))
            except OSError:
                return False
        return True

    return list(itertools.islice(filter(is_free, SERVER_PORTS), count))


@dataclass
class Response:
    status: int
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


def request(
    url: str,
    method: str = "GET",
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    tls: ssl.SSLContext | None = None,
) -> Response:
    """Sends one request past any proxy. A refusal is a response, and not an exception."""
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls)
    )
    message = urllib.request.Request(url, body, dict(headers or {}), method=method)
    try:
        with opener.open(message, timeout=REQUEST_SECONDS) as response:
            return Response(response.status, response.read())
    except urllib.error.HTTPError as refusal:
        return Response(refusal.code, refusal.read())


class Process(subprocess.Popen[bytes]):
    """A program that prints the text `ready` once it has started. Its output is appended to the
    file `log`, or to a temporary one. A `with` block waits for the text, and ends with SIGINT."""

    def __init__(
        self, line: Sequence[Word], ready: str, log: str | Path | None = None, **options: Any
    ) -> None:
        self.ready = ready
        self.line = [str(word) for word in line]
        # The file stays open until `stop`.
        self.log = open(log, "a+b") if log else tempfile.TemporaryFile()  # noqa: SIM115
        self.log_start = self.log.tell()
        super().__init__(
            self.line, stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log, **options
        )

    def output(self) -> str:
        size = os.fstat(self.log.fileno()).st_size
        return os.pread(self.log.fileno(), size, self.log_start).decode(errors="replace")

    def wait_until_ready(self) -> None:
        """Stops the process and fails with its output if it does not become ready."""

        def is_ready() -> bool:
            assert self.poll() is None, f"{' '.join(self.line)} exited with {self.returncode}"
            return self.ready in self.output()

        try:
            eventually(self.ready, is_ready, START_SECONDS, START_PAUSE_SECONDS)
        except BaseException as error:
            error.add_note(self.output())
            self.stop()
            raise

    def stop(self) -> None:
        self.send_signal(signal.SIGINT)
        self.wait()
        self.log.close()

    def __enter__(self) -> Self:
        self.wait_until_ready()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def start(rutter: Sequence[Word], command: str, *flags: Word, **options: Any) -> Process:
    """Starts `rutter up`, `control` or `node` as a Process, and does not wait."""
    return Process([*rutter, command, *flags], READY[command], **options)


@contextlib.contextmanager
def member(rutter: Sequence[Word], directory: Word, port: int, *flags: Word) -> Iterator[Process]:
    """Runs the member m1 on a loopback port, and yields its Process. It ends with SIGKILL."""
    address = f"127.0.0.1:{port}"
    own: list[Word] = ["--name", "m1", "--dir", directory, "--api", address, "--link", address]
    with start(rutter, "control", *own, *flags) as process:
        try:
            yield process
        finally:
            process.kill()


class Cluster:
    """The directory of a `rutter up`."""

    def __init__(self, rutter: Sequence[Word], directory: str) -> None:
        self.rutter = [str(word) for word in rutter]
        self.directory = directory
        self.kubeconfig = f"{directory}/kubeconfig"

    def run(self, *words: Word) -> subprocess.CompletedProcess[str]:
        """Runs a command of `rutter` on this cluster. The caller judges its exit code."""
        line = [*self.rutter, *map(str, words)]
        environment = {**os.environ, "KUBECONFIG": self.kubeconfig}
        return subprocess.run(line, capture_output=True, text=True, env=environment, check=False)

    def kubectl(self, *words: Word, stdin: str | None = None) -> str:
        """Returns the output of the kubectl on PATH. Raises CalledProcessError if it fails."""
        line = ["kubectl", "--kubeconfig", self.kubeconfig, f"--cache-dir={self.directory}/cache"]
        line += map(str, words)
        return subprocess.check_output(line, input=stdin, text=True, timeout=REQUEST_SECONDS)

    def get(self, *words: Word) -> Any:
        """Returns what `kubectl get` finds, as JSON."""
        return json.loads(self.kubectl("get", *words, "--output", "json"))

    def request(self, path: str, method: str = "GET", body: object = None) -> Response:
        """Sends a request to the API as the administrator, with `body` as JSON."""
        config = json.loads(self.kubectl("config", "view", "--raw", "--minify", "-o", "json"))
        server, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
        authority = b64decode(server["certificate-authority-data"]).decode()
        tls = ssl.create_default_context(cadata=authority)
        # Python reads a client's certificate only from a file.
        with tempfile.NamedTemporaryFile(buffering=0) as identity:
            identity.write(b64decode(user["client-certificate-data"]))
            identity.write(b64decode(user["client-key-data"]))
            tls.load_cert_chain(identity.name)

        content = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"}
        return request(server["server"] + path, method, content, headers, tls)

    def status(self) -> Any:
        # The exit code is not checked, because a degraded cluster also lists its members.
        line = [*self.rutter, "status", "--kubeconfig", self.kubeconfig, "--output", "json"]
        return json.loads(subprocess.run(line, stdout=subprocess.PIPE, check=False).stdout)

    def members(self) -> list[dict[str, Any]]:
        return list(self.status()["members"])

    def leader(self) -> dict[str, Any]:
        def leaders() -> list[dict[str, Any]]:
            return [one for one in self.members() if one["role"] == "leader"]

        return eventually("a leader", leaders, START_SECONDS)[0]

    def purge(self) -> None:
        line = [*self.rutter, "purge", "--dir", self.directory]
        subprocess.run(line, check=True, stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def up(
    rutter: Sequence[Word],
    *flags: Word,
    members: int = 3,
    nodes: int = 1,
    port: int = 6443,
    below: str | Path | None = None,
) -> Iterator[Cluster]:
    """Runs `rutter up` in a temporary directory, yields its Cluster, and removes its pods and data.
    A benchmark of writes sets the parent directory `below`, because /tmp may have no disk."""
    with tempfile.TemporaryDirectory(dir=below, prefix=".rutter-") as home:
        cluster = Cluster(rutter, os.path.abspath(f"{home}/cluster"))
        size: list[Word] = ["--members", members, "--nodes", nodes, "--api-port", port]
        try:
            with start(rutter, "up", "--dir", cluster.directory, *size, *flags):
                yield cluster
        finally:
            if any(Path(cluster.directory).glob("nodes/*")):
                cluster.purge()

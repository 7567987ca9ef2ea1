#!/usr/bin/env python3
"""bench-pulls.py RUTTER: prints the section on a cold pull of a large image through a slow link, by
Rutter and by containerd. Needs root, containerd, docker-registry, curl, openssl and a quiet
machine. Everything runs in namespaces of its own."""

import collections
import concurrent.futures
import contextlib
import fcntl
import hashlib
import http.client
import json
import multiprocessing
import os
import random
import select
import signal
import ssl
import statistics
import struct
import subprocess
import sys
import tarfile
import tempfile
import time
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from measured import Measured, clusters, servers

sys.path.append(str(Path(__file__).resolve().parents[1] / "compat"))
from kubelet.images import ARCHITECTURE  # noqa: E402

RUTTER = os.path.abspath(sys.argv[1])
ISOLATED = Path(__file__).resolve().parents[1] / "scripts/isolated"
LAYERS = 5
LAYER_BYTES = 40_000_000
# With larger files, a few of them would make up a layer.
FILE_BYTES_MAX = 8_000_000
ROUND_TRIP_SECONDS = 0.05
ROUNDS = 2
# The two ends of the link, which exist only in the benchmark's network namespace.
NEAR, FAR = "203.0.113.1", "203.0.113.2"
PORT = 5000
REGISTRY = f"{FAR}:{PORT}"
IMAGE = f"{REGISTRY}/app:1"
OCI = "application/vnd.oci.image"
# Another method would import this script again, and so run it.
FORK = multiprocessing.get_context("fork")
# From linux/if_tun.h.
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x1, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x1, 0x2
# Where a packet has its source address: after virtio's header and 12 bytes of IPv4's.
SOURCE_OFFSET = 22
CONTAINERD = """version = 2
root = "{home}/root"
state = "{home}/state"
[grpc]
  address = "{home}/socket"
[plugins."io.containerd.internal.v1.opt"]
  path = "{home}/opt"
[plugins."io.containerd.grpc.v1.cri".cni]
  conf_dir = "{home}/cni"
[plugins."io.containerd.grpc.v1.cri".registry.configs."{registry}".tls]
  ca_file = "{certificate}"
"""


class Layer(NamedTuple):
    blob: bytes
    diff_id: str
    files: int
    unpacked_bytes: int


class Cost(NamedTuple):
    seconds: float
    cpu_seconds: float


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


class Compressor:
    """Receives a tar archive, and keeps its digest and its gzip."""

    def __init__(self) -> None:
        self.hash, self.blob, self.plain_bytes = hashlib.sha256(), bytearray(), 0
        # Docker's level 6 would take twice as long, for a few percent.
        self.gzip = zlib.compressobj(level=4, wbits=zlib.MAX_WBITS + 16)

    def write(self, part: bytes) -> None:
        self.hash.update(part)
        self.blob += self.gzip.compress(part)
        self.plain_bytes += len(part)

    def tell(self) -> int:
        return self.plain_bytes


def write_layer(directories: list[tuple[str, list[str]]]) -> Layer:
    """Packs files of these directories until the layer is full."""
    output, files, listed = Compressor(), 0, {Path("/")}
    with tarfile.open(fileobj=output, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for directory, names in directories:
            if len(output.blob) >= LAYER_BYTES:
                break
            for parent in sorted({Path(directory), *Path(directory).parents} - listed):
                archive.add(parent, recursive=False)
                listed.add(parent)
            for path in (f"{directory}/{name}" for name in sorted(names)):
                if len(output.blob) < LAYER_BYTES and os.lstat(path).st_size <= FILE_BYTES_MAX:
                    archive.add(path)
                    files += 1
    if len(output.blob) < LAYER_BYTES:
        sys.exit("/usr has too few files for the image")
    blob = bytes(output.blob + output.gzip.flush())
    return Layer(blob, f"sha256:{output.hash.hexdigest()}", files, output.plain_bytes)


def write_layers() -> list[Layer]:
    """Real programs, libraries and texts: a sample of this machine's directories below /usr."""
    directories = sorted((directory, names) for directory, _, names in os.walk("/usr"))
    random.Random(1).shuffle(directories)
    shares = [directories[number::LAYERS] for number in range(LAYERS)]
    with concurrent.futures.ProcessPoolExecutor(mp_context=FORK) as pool:
        return list(pool.map(write_layer, shares))


def reflect(device: int) -> None:
    """Returns each packet after half a round trip, with its two addresses exchanged. That keeps its
    checksums, and makes a connection to FAR arrive at NEAR."""
    # The benchmark ends this process with SIGTERM.
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    waiting: collections.deque[tuple[float, bytearray]] = collections.deque()
    while True:
        pause = max(0, waiting[0][0] - time.monotonic()) if waiting else None
        if select.select([device], [], [], pause)[0]:
            packet = bytearray(os.read(device, 1 << 17))
            addresses = packet[SOURCE_OFFSET : SOURCE_OFFSET + 8]
            packet[SOURCE_OFFSET : SOURCE_OFFSET + 8] = addresses[4:] + addresses[:4]
            waiting.append((time.monotonic() + ROUND_TRIP_SECONDS / 2, packet))
        while waiting and waiting[0][0] <= time.monotonic():
            os.write(device, waiting.popleft()[1])


def start_link() -> None:
    """Delays packets, and not streams, so that TCP's handshake, slow start and windows count. Like
    a network card, the device takes many segments at once."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"slow", flags))
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    commands = ["link set slow addrgenmode none", f"address add {NEAR} peer {FAR} dev slow"]
    commands.append("link set slow txqueuelen 10000 up")
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
    FORK.Process(target=reflect, args=[device], daemon=True).start()


def start_registry(home: Path) -> Path:
    """Returns the registry's certificate. The registry ends with the PID namespace."""
    certificate, key = home / "registry.crt", home / "registry.key"
    line = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=registry"]
    line += ["-addext", f"subjectAltName=IP:{FAR},IP:{NEAR}", "-keyout", key, "-out", certificate]
    subprocess.run(line, check=True, capture_output=True)
    config = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": f"{home}/storage"}},
        "http": {
            "addr": f"{NEAR}:{PORT}",
            "tls": {"certificate": f"{certificate}", "key": f"{key}"},
        },
    }
    (home / "registry.yaml").write_text(json.dumps(config))
    line = ["docker-registry", "serve", home / "registry.yaml"]
    clusters.Process(line, "listening on").wait_until_ready()
    return certificate


def push(layers: list[Layer], certificate: Path) -> None:
    """Pushes the image with an index, as most public images have one."""
    context = ssl.create_default_context(cafile=certificate)
    connection = http.client.HTTPSConnection(NEAR, PORT, context=context)

    def send(method: str, path: str, body: bytes = b"", kind: str = "text/plain") -> str:
        connection.request(method, path, body, {"Content-Type": kind})
        response = connection.getresponse()
        text = response.read()
        assert response.status < 300, f"{method} {path}: {response.status} {text}"
        return response.headers["Location"]

    def describe(kind: str, content: bytes) -> dict[str, object]:
        return {"mediaType": f"{OCI}.{kind}", "digest": digest(content), "size": len(content)}

    def blob(kind: str, content: bytes) -> dict[str, object]:
        upload = send("POST", "/v2/app/blobs/uploads/")
        send("PUT", f"{upload}&digest={digest(content)}", content, "application/octet-stream")
        return describe(kind, content)

    def document(kind: str, tag: str, **fields: object) -> dict[str, object]:
        content = json.dumps({"schemaVersion": 2, "mediaType": f"{OCI}.{kind}", **fields}).encode()
        send("PUT", f"/v2/app/manifests/{tag}", content, f"{OCI}.{kind}")
        return describe(kind, content)

    platform = {"os": "linux", "architecture": ARCHITECTURE}
    root = {"type": "layers", "diff_ids": [layer.diff_id for layer in layers]}
    config = blob("config.v1+json", json.dumps(platform | {"rootfs": root}).encode())
    blobs = [blob("layer.v1.tar+gzip", layer.blob) for layer in layers]
    manifest = document("manifest.v1+json", ARCHITECTURE, config=config, layers=blobs)
    document("index.v1+json", "1", manifests=[manifest | {"platform": platform}])


def cost(pid: int, work: Callable[[], None]) -> Cost:
    """The time of some work, and the CPU time of a process and of its children that have ended."""

    def cpu_seconds() -> float:
        stat = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return sum(map(int, stat[11:15])) / os.sysconf("SC_CLK_TCK")

    # Otherwise a pull would wait for the disk to write the files of the one before.
    os.sync()
    cpu_before, began = cpu_seconds(), time.monotonic()
    work()
    return Cost(time.monotonic() - began, cpu_seconds() - cpu_before)


def agent_pid() -> int:
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        # A process may end at any moment.
        with contextlib.suppress(OSError):
            if path.read_text().split("\0")[1:2] == ["node"]:
                return int(path.parent.name)
    sys.exit("the cluster has no agent")


def events(server: servers.Server) -> Iterator[dict]:
    path = "/api/v1/namespaces/default/events?watch=1&timeoutSeconds=600"
    server.connection.request("GET", path, None, server.headers)
    return (json.loads(line)["object"] for line in server.connection.getresponse())


def pull_with_rutter(home: Path, certificate: Path) -> Cost:
    """From the creation of a pod to its Event `Pulled`."""
    settings = home / "registries.yaml"
    settings.write_text(json.dumps({"configs": {REGISTRY: {"tls": {"ca_file": f"{certificate}"}}}}))
    with clusters.up([RUTTER], "--private-registry", settings, members=1, below=home) as cluster:
        server = Measured(servers.cluster(cluster.kubeconfig), {"agent": agent_pid()})
        server.wait_for("/api/v1/namespaces/default/serviceaccounts/default")
        server.settle()
        watch = events(servers.cluster(cluster.kubeconfig))

        def pull() -> None:
            container = {"name": "app", "image": IMAGE, "command": ["/none"]}
            spec = {"containers": [container], "restartPolicy": "Never"}
            pod = {"metadata": {"name": "app"}, "spec": spec}
            server.send("POST", "/api/v1/namespaces/default/pods", pod)
            event = next(event for event in watch if event["reason"] in ("Pulled", "Failed"))
            assert event["reason"] == "Pulled", event["message"]

        return cost(server.processes["agent"], pull)


def pull_with_containerd(home: Path, certificate: Path) -> Cost:
    """The call `PullImage` of CRI, which a kubelet makes. `ctr` would pass each byte through a
    second process."""
    config = home / "containerd.toml"
    config.write_text(CONTAINERD.format(home=home, registry=REGISTRY, certificate=certificate))

    def pull() -> None:
        # The field 1 of the request has an ImageSpec, whose field 1 is the name.
        message = bytes([0x0A, len(IMAGE) + 2, 0x0A, len(IMAGE)]) + IMAGE.encode()
        line = ["curl", "--silent", "--include", "--http2-prior-knowledge", "--data-binary", "@-"]
        line += ["--unix-socket", f"{home}/socket", "--header", "content-type: application/grpc"]
        line.append("http://localhost/runtime.v1.ImageService/PullImage")
        answer = subprocess.check_output(line, input=struct.pack(">BI", 0, len(message)) + message)
        assert b"grpc-status: 0" in answer, answer

    line = ["containerd", "--config", config]
    with clusters.Process(line, "Start streaming server") as containerd:
        return cost(containerd.pid, pull)


def print_section(layers: list[Layer], costs: dict[str, list[Cost]]) -> None:
    print("| figure | Rutter | containerd | ratio |\n| --- | --- | --- | --- |")
    for column, label in enumerate(["time, s", "CPU time, s"]):
        ours, theirs = ([cost[column] for cost in rounds] for rounds in costs.values())
        cells = [
            f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"
            for values in (ours, theirs)
        ]
        ratio = statistics.median(theirs) / statistics.median(ours)
        print(f"| {label} | {' | '.join(cells)} | {ratio:.2f} |")

    version = subprocess.check_output(["containerd", "--version"], text=True).split()[2]
    print(f"""
The image has {LAYERS} layers with {sum(len(layer.blob) for layer in layers) / 1e6:.0f} MB of gzip.
They unpack to {sum(layer.unpacked_bytes for layer in layers) / 1e6:.0f} MB in
{sum(layer.files for layer in layers):,} files, which are a sample of the machine's `/usr`. Debian's
`docker-registry` serves it with TLS, through a link whose round trip takes
{ROUND_TRIP_SECONDS * 1000:.0f} ms. Each of {ROUNDS} rounds begins with an empty store.

Rutter's time is from the creation of a pod to its Event `Pulled`, and includes the sync of the
unpacked files. containerd {version} gets the call `PullImage` of CRI. The CPU time is that of the
agent or of containerd, with their children and without the kernel's own threads. Hashing costs more
on a processor without SHA extensions, where the ratio of the CPU times was 2.0 (run once).""")


def measure(home: Path) -> None:
    """Runs inside the namespaces."""
    layers = write_layers()
    start_link()
    certificate = start_registry(home)
    push(layers, certificate)

    systems = {"Rutter": pull_with_rutter, "containerd": pull_with_containerd}
    costs: dict[str, list[Cost]] = {name: [] for name in systems}
    for number in range(ROUNDS):
        for name in sorted(systems, reverse=number % 2 == 1):
            with tempfile.TemporaryDirectory(dir=home) as directory:
                costs[name].append(systems[name](Path(directory), certificate))
            print(f"{name}: {costs[name][-1]}", file=sys.stderr, flush=True)
    print_section(layers, costs)


def main() -> None:
    network = os.readlink("/proc/self/ns/net")
    if outer_network := os.environ.get("OUTER_NETWORK"):
        if outer_network == network:
            sys.exit("the benchmark needs the right to create network namespaces")
        # /tmp may have no disk.
        with tempfile.TemporaryDirectory(dir=".", prefix=".rutter-") as home:
            return measure(Path(home).resolve())

    print("## A cold pull of an image\n", flush=True)
    if os.geteuid() != 0:
        return print("Not measured: the benchmark needs root.")
    variables = {name: text for name, text in os.environ.items() if "_proxy" not in name.lower()}
    line = [ISOLATED, sys.executable, "-B", __file__, RUTTER]
    sys.exit(subprocess.run(line, env=variables | {"OUTER_NETWORK": network}).returncode)


main()

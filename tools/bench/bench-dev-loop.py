#!/usr/bin/env python3
"""bench-dev-loop.py RUTTER: prints the section on a developer's day: a new cluster, a changed
image, and a reset. It compares Rutter, also inside Docker, with Kubernetes. Needs root,
containerd, docker-registry and a quiet machine. Each round runs in namespaces of its own."""

import contextlib
import http.client
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

TOOLS = Path(__file__).resolve().parents[1]
sys.path += [str(TOOLS / folder) for folder in ("compat", "compat/kube-apiserver", "testing")]
import clusters
import development
import servers  # type: ignore[import-not-found]
from kubelet import images, nodes  # type: ignore[import-not-found]

RUTTER = os.path.abspath(sys.argv[1])
ROUNDS = 3
CHANGES = 5
POLL_SECONDS = 0.01
ANSWER_SECONDS = 0.03
PATIENCE = 120
PEER_REGISTRY = "localhost:5000"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
PORT = 8000
# BusyBox's server ignores SIGTERM as the first process, and would answer for 30 s more.
SERVER = ["/bin/sh", "-c", f"trap exit TERM; /bin/busybox httpd -f -p {PORT} -h /www & wait"]
# With PostgreSQL's header, these rows make a table of 100 MB.
ROWS = "create table orders as select id, repeat(md5(id::text), 30) from generate_series(1, 1e5) id"
METHOD = f"""\
Kubernetes is that of the section on one machine, with `docker-registry`. That registry, and Docker
with Rutter's image, run before the clock starts. kind does not run on the measured machine. Rutter
is `rutter up --name dev --detach --local-registry`. The systems take turns, and all figures are
medians of {ROUNDS} rounds.

A start lasts from empty directories, through the push of BusyBox's image, until a Deployment
answers through its Service, which inside Docker is a load balancer on localhost. A change lasts
from the push of a new top layer until the Service has its text. The reset lasts until PostgreSQL
has counted the rows of a table of 100 MB again, and its peer is the start of Kubernetes."""


class Running(NamedTuple):
    """A cluster whose API answers. `server` is a `servers.Server`."""

    server: Any
    registry: str
    # The host at which a Service answers, from its cluster IP.
    host_of: Callable[[str], str]


def rutter(*words: clusters.Word) -> str:
    line = [RUTTER, *map(str, words)]
    return subprocess.check_output(line, text=True, stderr=subprocess.DEVNULL)


@contextlib.contextmanager
def named_cluster(place: str) -> Iterator[Running]:
    flags = ["--name=dev", "--detach", "--local-registry", f"--in={place}", "--output=json"]
    result = json.loads(rutter("up", *flags).splitlines()[-1])
    try:
        server = servers.cluster(f"{result['dir']}/kubeconfig")
        yield Running(server, result["registry"], lambda ip: ip if place == "host" else "localhost")
    finally:
        rutter("down", "--name=dev", "--delete")


@contextlib.contextmanager
def kubernetes(home: Path) -> Iterator[Running]:
    flags = ["--bind-address=0.0.0.0", "--advertise-address=198.51.100.2", f"--cert-dir={home}"]
    flags.append("--authorization-mode=Node,RBAC")
    with servers.kube_apiserver(production=True, flags=flags) as server:
        programs = servers.install(servers.PACKAGES[0])
        nodes.protect_machine(home)
        nodes.start_containerd(home, [home / "pause.tar"])
        nodes.start_kubelet(home, programs, server.connection.port, nodes.USUAL_SETTINGS)
        nodes.start_controllers_and_proxy(home, programs)
        yield Running(server, PEER_REGISTRY, lambda ip: ip)


def site(text: str) -> development.BuiltImage:
    base = {"bin": None, "bin/busybox": images.busybox()}
    page = {"www": None, "www/index.html": text.encode()}
    layers = [images.archive(base, {"bin/sh": "busybox"}), images.archive(page)]
    return development.BuiltImage(layers, SERVER)


def send(cluster: Running, method: str, path: str, body: object, media: str = "json") -> Any:
    answer = cluster.server.send(method, path, f"application/{media}", json.dumps(body))
    assert answer["code"] < 300, answer
    return answer["body"]


def deploy(cluster: Running, image: str) -> str:
    """Returns the URL of the new Service."""
    labels = {"app": "web"}
    pod = {
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": "web", "image": image}]},
    }
    spec = {"selector": {"matchLabels": labels}, "template": pod}
    send(cluster, "POST", DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": spec})
    ports = {"type": "LoadBalancer", "selector": labels, "ports": [{"port": PORT}]}
    body = {"metadata": {"name": "web"}, "spec": ports}
    service = send(cluster, "POST", "/api/v1/namespaces/default/services", body)
    return f"http://{cluster.host_of(service['spec']['clusterIP'])}:{PORT}/"


def await_text(url: str, text: str) -> None:
    # A packet to a Service without rules gets no answer, and TCP would repeat it only after 1 s.
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def answers() -> bool:
        try:
            with opener.open(url, timeout=ANSWER_SECONDS) as answer:
                return bool(answer.read() == text.encode())
        except (OSError, http.client.HTTPException):
            return False

    clusters.eventually(text, answers, PATIENCE, POLL_SECONDS)


def time_change(cluster: Running, url: str, text: str) -> float:
    built = site(text)
    began = time.monotonic()
    containers = [{"name": "web", "image": built.push(cluster.registry, "web", text)}]
    patch = {"spec": {"template": {"spec": {"containers": containers}}}}
    send(cluster, "PATCH", f"{DEPLOYMENTS}/web", patch, "strategic-merge-patch+json")
    await_text(url, text)
    seconds = time.monotonic() - began
    # A developer needs longer for the next edit, so the old pod has gone by then.
    time.sleep(3)
    return seconds


def query(sql: str) -> str:
    def answer() -> list[str]:
        line = [str(development.TOOLS / "kubectl-1.35"), *development.QUERY, sql]
        ran = subprocess.run(line, capture_output=True, text=True, check=False)
        return [] if ran.returncode else [ran.stdout.strip()]

    return clusters.eventually(sql, answer, PATIENCE, POLL_SECONDS)[0]


def time_reset(home: Path) -> float:
    (home / "db.yaml").write_text(development.DATABASE)
    rutter("image", "load", development.postgres_archive())
    rutter("apply", "--yes", "-f", home / "db.yaml")
    query(ROWS)
    assert int(query("select pg_table_size('orders')")) >= 100_000_000
    rutter("mark", "seeded")
    query("delete from orders where id > 7")

    began = time.monotonic()
    rutter("reset", "seeded", "--yes")
    assert query("select count(*) from orders") == "100000"
    return time.monotonic() - began


def measure(system: str, home: Path) -> dict[str, float]:
    """Runs one round inside the namespaces."""
    nodes.run("mount", "--types=tmpfs", "--make-shared", "none", "/run")
    first = site("first")
    with contextlib.ExitStack() as stack:
        if system == "Kubernetes":
            start_peer_registry(home)
            starting = kubernetes(home)
        else:
            starting = named_cluster(system)
        if system == "docker":
            stack.enter_context(development.dockerd(home))
            nodes.run("docker", "load", "--input", os.environ["CLUSTER_IMAGE"])
        os.sync()

        began = time.monotonic()
        cluster = stack.enter_context(starting)
        url = deploy(cluster, first.push(cluster.registry, "web", "first"))
        await_text(url, "first")
        found = {"start": time.monotonic() - began}

        changes = [time_change(cluster, url, f"text{number}") for number in range(CHANGES)]
        found["change"] = statistics.median(changes)
        if system != "Kubernetes":
            found["reset"] = time_reset(home)
        return found


def start_peer_registry(home: Path) -> None:
    """Also writes the kubelet's pause image."""
    layer = images.archive({"bin": None, "bin/busybox": images.busybox()})
    settings = {"Cmd": ["/bin/busybox", "sleep", "1000000"]}
    (home / "pause.tar").write_bytes(images.image(nodes.PAUSE_IMAGE, layer, settings))
    storage = {"filesystem": {"rootdirectory": str(home / "registry")}}
    config = {"version": "0.1", "storage": storage, "http": {"addr": PEER_REGISTRY}}
    (home / "registry.yaml").write_text(json.dumps(config))
    line: list[clusters.Word] = ["docker-registry", "serve", home / "registry.yaml"]
    clusters.Process(line, "listening on").wait_until_ready()


def run_round(system: str, environment: dict[str, str]) -> dict[str, float]:
    with tempfile.TemporaryDirectory(prefix="bench-") as home, nodes.cgroup(Path(home).name):
        own = {"HOME": home, "XDG_STATE_HOME": home, "KUBECONFIG": f"{home}/config"}
        line = [f"{development.ROOT}/tools/scripts/isolated", sys.executable, "-B", __file__]
        output = subprocess.check_output([*line, RUTTER, system], env=environment | own)
        return dict(json.loads(output))


def medians(systems: list[str], environment: dict[str, str]) -> list[dict[str, float]]:
    """The systems take turns, because the speed of a shared machine changes within minutes."""
    rounds: dict[str, list[dict[str, float]]] = {system: [] for system in systems}
    for number in range(1, ROUNDS + 1):
        for system in systems:
            rounds[system].append(run_round(system, environment))
            print(f"round {number} of {ROUNDS}, {system}: {rounds[system][-1]}", file=sys.stderr)
    return [
        {name: statistics.median(one[name] for one in own) for name in own[0]}
        for own in rounds.values()
    ]


def print_section() -> None:
    # The namespaces have no route to a mirror of packages.
    for package in servers.PACKAGES:
        servers.install(package)
    development.postgres_archive()
    with tempfile.NamedTemporaryFile() as archive:
        line = [f"{development.ROOT}/tools/scripts/cluster-image", RUTTER]
        subprocess.run(line, stdout=archive, check=True)
        environment = os.environ | {
            "PATH": f"{development.docker_programs()}:{os.environ['PATH']}",
            "CLUSTER_IMAGE": archive.name,
            "CARGO_TARGET_DIR": str(development.TOOLS.parent),
        }
        host, docker, peer = medians(["host", "docker", "Kubernetes"], environment)

    print("| seconds | Rutter | inside Docker | Kubernetes | ratio | ratio inside Docker |")
    print("| --- " * 6 + "|")
    for label, name, theirs in (
        ("from nothing to an answer", "start", peer["start"]),
        ("from a push to its answer", "change", peer["change"]),
        ("a reset with a database", "reset", peer["start"]),
    ):
        times = f"{host[name]:.2f} | {docker[name]:.2f} | {theirs:.2f}"
        print(f"| {label} | {times} | {theirs / host[name]:.1f} | {theirs / docker[name]:.1f} |")
    print(f"\n{METHOD}")


def main() -> None:
    if len(sys.argv) > 2:
        print(json.dumps(measure(sys.argv[2], Path.home())))
        return
    print("## A developer's loop\n")
    if os.geteuid() != 0:
        print("Not measured: the benchmark needs root.")
    else:
        print_section()


main()

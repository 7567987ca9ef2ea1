#!/usr/bin/env python3
"""bench-nodes.py RUTTER [SYSTEM...]: measures what a whole cluster of one machine costs, when it is
idle, for the start of a pod, and with 50 pods. It prints a Markdown section that compares Rutter
with Kubernetes. With SYSTEMs (Rutter, crun or Kubernetes), it prints their figures as JSON instead.
Needs root and a quiet machine.

Each cluster runs in namespaces of its own, so every process there but this script is its cost."""

import collections
import contextlib
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from measured import clusters, servers

sys.path.append(str(Path(__file__).resolve().parents[1] / "compat"))
from kubelet import images, nodes  # noqa: E402

RUTTER = os.path.abspath(sys.argv[1])
ISOLATED = Path(__file__).resolve().parents[1] / "scripts/isolated"
HYBRID_CGROUPS = "/sys/fs/cgroup/unified"
PODS = 50
# These start one after another, and the others all at once.
SINGLE_PODS = 5
SETTLE_SECONDS = 20
IDLE_SECONDS = 60
IMAGE = "example.com/busybox:1"
PODS_PATH = "/api/v1/namespaces/default/pods"
CONTAINER = {
    "name": "web",
    "image": IMAGE,
    "command": ["/bin/httpd", "-f", "-p", "8080", "-h", "/www"],
    "livenessProbe": {"httpGet": {"port": 8080, "path": "/"}, "failureThreshold": 30},
}
METHOD = f"""Rutter is `rutter up` with one member and one node. Kubernetes is etcd, kube-apiserver,
the controller manager, the scheduler, a kubelet with containerd, and kube-proxy
({" and ".join(servers.PACKAGES)} from conda-forge). Both use the same runc. Only Rutter runs a DNS
server. The last column has `--runtime-handler runc=crun`.

Each pod is BusyBox's HTTP server, with a probe every ten seconds. CPU time and memory (PSS) are
sums over all processes, including the pods and programs that have ended. The kernel's own memory
is not counted. An idle figure is from {IDLE_SECONDS} s, after a pause of {SETTLE_SECONDS} s."""


def image_archives(home):
    """Writes the image of the pods and the kubelet's pause image, and returns their paths."""
    files = {"bin": None, "bin/busybox": images.busybox(), "www": None, "www/index.html": b"hello"}
    layer = images.archive(files, {"bin/httpd": "busybox", "bin/sleep": "busybox"})
    paths = [home / "pod.tar", home / "pause.tar"]
    for path, name in zip(paths, [IMAGE, nodes.PAUSE_IMAGE], strict=True):
        path.write_bytes(images.image(name, layer, {"Cmd": ["/bin/sleep", "1000000"]}))
    return paths


@contextlib.contextmanager
def rutter(home, *flags):
    """Yields a function that connects to the API server."""
    with clusters.up([RUTTER], *flags, members=1, below=home) as cluster:
        nodes.run(RUTTER, "image", "load", image_archives(home)[0], "--dir", cluster.directory)
        yield lambda: servers.cluster(cluster.kubeconfig)


@contextlib.contextmanager
def kubernetes(home):
    """Yields a function that connects to the API server."""
    flags = ["--bind-address=0.0.0.0", "--advertise-address=198.51.100.2", f"--cert-dir={home}"]
    flags.append("--authorization-mode=Node,RBAC")
    with servers.kube_apiserver(production=True, flags=flags) as server:
        programs, port = servers.install(servers.PACKAGES[0]), server.connection.port
        nodes.protect_machine(home)
        nodes.run("mount", "--types=tmpfs", "--make-shared", "none", "/run")
        nodes.start_containerd(home, image_archives(home))
        nodes.start_kubelet(home, programs, port, nodes.USUAL_SETTINGS)
        nodes.start_controllers_and_proxy(home, programs)
        url = f"https://127.0.0.1:{port}"
        yield lambda: servers.Server(url, servers.unverified(), servers.TOKEN)


def rutter_with_crun(home):
    # crun refuses a machine that mounts cgroup v2 beside v1. The mount namespace is our own.
    if os.path.ismount(HYBRID_CGROUPS):
        nodes.run("umount", HYBRID_CGROUPS)
    return rutter(home, "--runtime-handler=runc=crun")


SYSTEMS = {"Rutter": rutter, "crun": rutter_with_crun, "Kubernetes": kubernetes}


def role(pid):
    """The name under which a process is counted."""
    words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    program = os.path.basename(words[0])
    if "shim" in program or words[1:2] == ["shim"]:
        return "shims"
    return f"rutter {words[1]}" if program == os.path.basename(RUTTER) else program


def sample():
    """The CPU seconds and the MiB of each role. Ended children count as "children of ROLE"."""
    cpu, memory = collections.Counter(), collections.Counter()
    for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
        if pid == os.getpid():
            continue
        # A process may end at any moment, and is then counted with its parent.
        with contextlib.suppress(OSError, IndexError):
            name = role(pid)
            stat = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            # The process's CPU clock (clock_getcpuclockid) counts nanoseconds.
            cpu[name] += time.clock_gettime(~pid << 3 | 2)
            cpu[f"children of {name}"] += sum(map(int, stat[13:15])) / os.sysconf("SC_CLK_TCK")
            # The first process is the shell of `isolated`, which only waits for orphans.
            if pid != 1:
                rollup = Path(f"/proc/{pid}/smaps_rollup").read_text()
                memory[name] += int(rollup.split("Pss:")[1].split()[0]) / 1024
    return cpu, memory


def scaled(figures, factor):
    return {name: round(value * factor, 3) for name, value in figures.items()}


def idle(connect):
    """The percent of a core and the MiB of each role, and the number of changes to objects."""

    def revision():
        leases = connect().send("GET", "/apis/coordination.k8s.io/v1/leases?limit=1")
        return int(leases["body"]["metadata"]["resourceVersion"])

    time.sleep(SETTLE_SECONDS)
    first_revision = revision()
    before, _ = sample()
    time.sleep(IDLE_SECONDS)
    after, memory = sample()
    cpu = scaled(after - before, 100 / IDLE_SECONDS)
    return {"cpu": cpu, "memory": scaled(memory, 1), "changes": revision() - first_revision}


def start_pods(connect, names):
    """Creates pods, and returns the seconds until all of them run."""
    server, watcher = connect(), connect()
    watcher.connection.request(
        "GET", f"{PODS_PATH}?watch=1&resourceVersion=0&timeoutSeconds=280", None, watcher.headers
    )
    events = watcher.connection.getresponse()
    began, waiting = time.monotonic(), set(names)
    for name in names:
        spec = {"terminationGracePeriodSeconds": 0, "containers": [CONTAINER]}
        body = json.dumps({"metadata": {"name": name}, "spec": spec})
        answer = server.send("POST", PODS_PATH, body=body)
        assert answer["code"] == 201, answer

    for line in events:
        pod = json.loads(line)["object"]
        if pod["status"].get("phase") == "Running":
            waiting.discard(pod["metadata"]["name"])
        if not waiting:
            return time.monotonic() - began
    sys.exit(f"{len(waiting)} pods did not start")


def is_ready(server):
    account = server.send("GET", "/api/v1/namespaces/default/serviceaccounts/default")
    node = server.send("GET", "/api/v1/nodes/n1")
    return account["code"] == node["code"] == 200 and not node["body"]["spec"].get("taints")


def check_pods(server):
    """Fails unless all pods run and pass their probes, because broken pods would appear cheap."""
    for pod in server.send("GET", PODS_PATH)["body"]["items"]:
        (status,) = pod["status"]["containerStatuses"]
        assert status["ready"] and not status["restartCount"], status
    events = server.send("GET", "/api/v1/namespaces/default/events")["body"]["items"]
    failures = [event for event in events if event["reason"] == "Unhealthy"]
    # The first probe of a pod may come before its server listens.
    assert all(event.get("count", 1) == 1 for event in failures), failures[0]


def measure(system, home):
    """Runs inside the namespaces."""
    with SYSTEMS[system](home) as connect:
        clusters.eventually("a ready node", lambda: is_ready(connect()), 120, 1)
        empty = idle(connect)
        seconds = [start_pods(connect, [f"one-{number}"]) for number in range(SINGLE_PODS)]

        names = [f"many-{number}" for number in range(PODS - SINGLE_PODS)]
        before, _ = sample()
        start_pods(connect, names)
        after, _ = sample()
        start = scaled(after - before, 1000 / len(names))

        full = idle(connect)
        check_pods(connect())
        connect().send("DELETE", PODS_PATH)
        clusters.eventually("the end of the pods", lambda: "httpd" not in sample()[1], 120, 1)
        return {"empty": empty, "seconds": statistics.median(seconds), "start": start, "full": full}


def measure_in_namespaces(system):
    # The namespaces have no route to a mirror of packages.
    for package in servers.PACKAGES:
        servers.install(package)
    print(f"measuring {system} for about three minutes", file=sys.stderr, flush=True)
    with tempfile.TemporaryDirectory(prefix="bench-") as home, nodes.cgroup(Path(home).name):
        line = [ISOLATED, sys.executable, "-B", __file__, RUTTER, system]
        environment = os.environ | {"CLUSTER_HOME": home}
        return json.loads(subprocess.check_output(line, env=environment))


def figures(found):
    """The rows of the comparison as {(case, figure): value}."""
    empty, full = (sum(found[state]["memory"].values()) for state in ("empty", "full"))
    return {
        ("idle, without pods", "MiB"): empty,
        ("", "CPU, % of a core"): sum(found["empty"]["cpu"].values()),
        ("start a pod", "time, ms"): 1000 * found["seconds"],
        ("", "CPU ms"): sum(found["start"].values()),
        ("memory that a pod adds", "MiB"): (full - empty) / PODS,
        (f"idle, with {PODS} probed pods", "MiB"): full,
        (" ", "CPU, % of a core"): sum(found["full"]["cpu"].values()),
    }


def print_section(found):
    ours, crun, theirs = (figures(found[system]) for system in SYSTEMS)
    print("| case | figure | Rutter | Kubernetes | ratio | ratio with crun |")
    print("| --- " * 6 + "|")
    for row in ours:
        ratios = f"{theirs[row] / ours[row]:.1f} | {theirs[row] / crun[row]:.1f}"
        print(f"| {row[0].strip()} | {row[1]} | {ours[row]:.2f} | {theirs[row]:.2f} | {ratios} |")
    print(f"\n{METHOD}\n")

    rutter_only = found["Rutter"]
    changes = [found[system]["full"]["changes"] for system in ("Rutter", "Kubernetes")]
    print(
        f"While the pods were idle, {changes[0]} objects changed in Rutter, and {changes[1]} in "
        "Kubernetes. The next table divides Rutter's figures. The children of the shims are runc.\n"
    )
    print(f"| process | MiB without pods | MiB with {PODS} | idle, % of a core | start, CPU ms |")
    print("| --- " * 5 + "|")
    columns = [rutter_only["empty"]["memory"], rutter_only["full"]["memory"]]
    columns += [rutter_only["full"]["cpu"], rutter_only["start"]]
    for name in sorted(set().union(*columns)):
        print(f"| {name} | " + " | ".join(f"{one.get(name, 0):.2f}" for one in columns) + " |")


def main():
    chosen = sys.argv[2:]
    if home := os.environ.get("CLUSTER_HOME"):
        print(json.dumps(measure(chosen[0], Path(home))))
    elif chosen:
        print(json.dumps({system: measure_in_namespaces(system) for system in chosen}))
    else:
        print("## A whole cluster on one machine\n")
        if os.geteuid() != 0:
            print("Not measured: the benchmark needs root.")
        else:
            print_section({system: measure_in_namespaces(system) for system in SYSTEMS})


main()

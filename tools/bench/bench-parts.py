#!/usr/bin/env python3
"""bench-parts.py RUTTER [SECONDS]: measures the memory and the idle CPU time of each part, and
prints a Markdown section. It runs one cluster for each selection of parts, all at the same time,
each in its own network namespace. Needs root."""

import contextlib
import json
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path

from measured import clusters

RUTTER = os.path.abspath(sys.argv[1])
SECONDS = int(sys.argv[2]) if len(sys.argv) > 2 else 60
SETTLE_SECONDS = 20
TARGET = subprocess.check_output([Path(__file__).parent / "../scripts/target"], text=True).strip()
NETWORK = """ip link set lo up; ip link add eth0 type veth peer name eth1
ip address add 192.0.2.2/24 dev eth0
ip link set eth0 up; ip link set eth1 up; ip route add default dev eth0
echo ready; exec sleep infinity"""

# For each part: what it does during the measurement, and its counterpart in k3s.
PARTS = {
    "dns": ("a name server process", "a CoreDNS pod, which requests 70 MiB and 10 % of a core"),
    "storage": ("one mounted volume", "a local-path-provisioner pod"),
    "load-balancer": ("one Service", "a ServiceLB pod for each Service on each node"),
    "ingress": ("a proxy pod with its shim, one Ingress", "a Traefik pod"),
    "metrics": ("one node and one pod", "a metrics-server pod"),
    "autoscaler": ("one autoscaler; compared with metrics alone", "part of the server"),
    "state-file": ("the objects of one pod", "none"),
}


def application(parts):
    """The same objects for every cluster. Without storage, the pod mounts an emptyDir instead of
    the claim."""
    labels = {"app": "web"}
    volume = (
        {"persistentVolumeClaim": {"claimName": "web"}} if "storage" in parts else {"emptyDir": {}}
    )
    container = {
        "name": "web",
        "image": "rutter.dev/hello",
        "resources": {"requests": {"cpu": "100m"}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    template = {
        "metadata": {"labels": labels},
        "spec": {"containers": [container], "volumes": [{"name": "data", **volume}]},
    }
    specs = [
        (
            "v1",
            "PersistentVolumeClaim",
            {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
        ),
        ("apps/v1", "Deployment", {"selector": {"matchLabels": labels}, "template": template}),
        ("v1", "Service", {"type": "LoadBalancer", "selector": labels, "ports": [{"port": 8080}]}),
        (
            "networking.k8s.io/v1",
            "Ingress",
            {"defaultBackend": {"service": {"name": "web", "port": {"number": 8080}}}},
        ),
        (
            "autoscaling/v2",
            "HorizontalPodAutoscaler",
            {
                "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
                "maxReplicas": 1,
            },
        ),
    ]
    items = [
        {"apiVersion": version, "kind": kind, "metadata": {"name": "web"}, "spec": spec}
        for version, kind, spec in specs
    ]
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


def stat(pid):
    """The fields of /proc/PID/stat after the name; the state is field 0."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


class Cluster:
    """One member and one node with only the given parts, running the application."""

    def __init__(self, stack, *parts):
        print("a cluster with", ", ".join(parts) or "no part", file=sys.stderr, flush=True)
        self.parts = parts
        # This process keeps the network namespace until the cluster is purged.
        network = clusters.Process(["unshare", "--net", "sh", "-ec", NETWORK], "ready")
        stack.callback(network.kill)
        network.wait_until_ready()
        self.enter = ["nsenter", f"--net=/proc/{network.pid}/ns/net"]

        flags = [f"--disable={part}" for part in PARTS if part not in parts]
        up = clusters.up([*self.enter, RUTTER], *flags, members=1)
        self.dir = stack.enter_context(up).directory
        self.kubectl("create", "--validate=false", "-f", "-", input=application(parts))

    def kubectl(self, *arguments, input=None):
        command = [
            f"{TARGET}/tools/kubectl-1.35",
            f"--kubeconfig={self.dir}/kubeconfig",
            f"--cache-dir={self.dir}/cache",
        ]
        subprocess.run(
            [*self.enter, *command, *arguments],
            input=input,
            text=True,
            check=True,
            stdout=subprocess.DEVNULL,
        )

    def wait(self):
        """Fails unless the application runs and the parts work, because a broken part would appear
        cheap."""

        def wait(*arguments):
            return self.kubectl("wait", "--timeout=120s", *arguments)

        wait("deployment/web", "--for=jsonpath={.status.readyReplicas}")
        if "ingress" in self.parts:
            wait(
                "--namespace=kube-system",
                "deployment/rutter-ingress",
                "--for=jsonpath={.status.readyReplicas}",
            )
        if "load-balancer" in self.parts:
            wait("service/web", "--for=condition=rutter.dev/LoadBalancerReady")

    def processes(self):
        """The processes that name the cluster's directory, and their descendants."""
        parents, found = {}, set()
        for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
            with contextlib.suppress(OSError):
                parents[pid] = int(stat(pid)[1])
                if self.dir.encode() in Path(f"/proc/{pid}/cmdline").read_bytes():
                    found.add(pid)
        while children := {pid for pid, parent in parents.items() if parent in found} - found:
            found |= children
        return found

    def sample(self):
        """Anonymous and resident memory in MiB, and CPU seconds including those of finished
        children."""
        total = dict.fromkeys(["RssAnon", "VmRSS", "cpu"], 0)
        for pid in self.processes():
            with contextlib.suppress(OSError, KeyError):
                status = dict(
                    line.split(":", 1)
                    for line in Path(f"/proc/{pid}/status").read_text().splitlines()
                )
                for field in ("RssAnon", "VmRSS"):
                    total[field] += int(status[field].split()[0]) / 1024
                # The process's CPU clock (clock_getcpuclockid) counts nanoseconds, and /proc only
                # ticks.
                total["cpu"] += time.clock_gettime(~pid << 3 | 2) + sum(
                    map(int, stat(pid)[13:15])
                ) / os.sysconf("SC_CLK_TCK")
        return total


def measure():
    """Returns the samples of the clusters without parts, of those with one part, and of the one
    with all parts."""
    with contextlib.ExitStack() as stack:
        single = [("metrics", part) if part == "autoscaler" else (part,) for part in PARTS]
        # The clusters without parts start first, halfway and last, so that their spread includes
        # the effect of age.
        selections = [(), *single[:4], (), *single[4:], PARTS, ()]
        clusters = [Cluster(stack, *parts) for parts in selections]
        for cluster in clusters:
            cluster.wait()
        time.sleep(SETTLE_SECONDS)
        before = [cluster.sample() for cluster in clusters]
        time.sleep(SECONDS)
        after = [cluster.sample() for cluster in clusters]
        clusters[selections.index(PARTS)].kubectl("top", "pods")
    samples = [
        {**last, "cpu": 100 * (last["cpu"] - first["cpu"]) / SECONDS}
        for first, last in zip(before, after)
    ]

    def of(wanted):
        return [sample for sample, parts in zip(samples, selections) if parts == wanted]

    return of(()), {part: of(parts)[0] for part, parts in zip(PARTS, single)}, of(PARTS)[0]


def main():
    print("## Memory and idle CPU of the parts\n")
    if os.geteuid() != 0:
        return print("Not measured: the benchmark needs root.")
    baselines, single, whole = measure()
    values = {field: [sample[field] for sample in baselines] for field in whole}
    none = {field: statistics.median(values[field]) for field in whole}
    noise = {field: max(values[field]) - min(values[field]) for field in whole}
    print(
        f"Each cluster is `rutter up --members 1` with one application pod, idle for {SECONDS} s. "
        "All its processes count, pods included. "
        "The cost of a [part](../guides/parts/README.md) is the difference between "
        "a cluster with only "
        "that part and clusters without any. "
        f"Those {len(baselines)} equal clusters differed by {noise['RssAnon']:.1f} MiB and "
        f"{noise['cpu']:.2f} % of a core, so figures of that size are noise. "
        "Private memory leaves out the program's code, which the processes share.\n"
    )
    print(
        "| part | what runs | private MiB | % of a core | in k3s |\n| --- | --- | --- | --- | --- |"
    )
    for part, (runs, k3s) in PARTS.items():
        base = single["metrics"] if part == "autoscaler" else none
        print(
            f"| {part} | {runs} | {single[part]['RssAnon'] - base['RssAnon']:+.1f} | "
            f"{single[part]['cpu'] - base['cpu']:+.2f} | {k3s} |"
        )
    print("\n| whole cluster | memory | % of a core |\n| --- | --- | --- |")
    for name, sample in [("no part", none), ("all parts", whole)]:
        print(
            f"| Rutter, {name} | {sample['RssAnon']:.0f} MiB private; {sample['VmRSS']:.0f} MiB "
            f"if each process counts its code | {sample['cpu']:.1f} |"
        )
    print(
        "| k3s server with a workload, as published | 1,596 M | 6 |\n"
        "| k3s cluster with a single agent, as published | 1,428 M | 5 |"
    )
    print("| k3s agent, as published | 275 M | 3 |\n")
    print(
        "k3s was not run here. Its figures are those of "
        "[Resource Profiling](https://docs.k3s.io/reference/resource-profiling): "
        "95th percentiles of v1.26.5 with SQLite on an Intel 8375C. Its test also ran Prometheus "
        "and Grafana, so the rows do not measure the same work. "
        "That page has no figures for single parts; CoreDNS' requests are from k3s' manifest."
    )


main()

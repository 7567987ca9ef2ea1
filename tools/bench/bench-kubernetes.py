#!/usr/bin/env python3
"""bench-kubernetes.py RUTTER [trial]: puts the same loads on a control plane of Rutter and on one
of Kubernetes, and prints a Markdown section. A trial is small, and only tests the benchmark.

The two sides run one after the other on the same disk, and share the cores only with the client,
which has a service account's token. Light loads also bear the cost of background work. One failed
request or one missing event fails the run. The creates of custom objects and of large pods are not
medians of rounds.

With one replica, Kubernetes' controller manager and scheduler run but are not counted, while
Rutter's are. With three, the schedulers on standby keep no cache, and Rutter encrypts the traffic
between members. With this etcd, kube-apiserver cannot serve consistent lists from its cache, and
lacks `sendInitialEvents`. So the stream with which an informer starts is a watch from
`resourceVersion=0` on both sides.

In the rollout, the client reports each bound pod as ready. The status patches follow upstream's
test of write throughput (https://github.com/kubernetes/perf-tests/pull/4253), but with far fewer
than its 10,000 pods, and without a rate limit.

The client is `rutter-bench api`, except for lists, custom objects, large pods and the rollout.
Their client is written in Python, and its own CPU time lowers the rates, most of all on the faster
side."""

import json
import os
import statistics
import subprocess
import sys
import time

sys.dont_write_bytecode = True
import control_planes  # noqa: E402
import workloads  # noqa: E402
from measured import servers  # noqa: E402

RUTTER = os.path.abspath(sys.argv[1])
ROUNDS, SECONDS, IDLE_SECONDS = 3, 2, 5
CLIENTS, WATCHERS, CHANGES_PER_SECOND = 64, 200, 20
OBJECTS, NODES, PODS, LARGE_PODS = 10_000, 50, 300, 160
if sys.argv[2:] == ["trial"]:
    ROUNDS, SECONDS, IDLE_SECONDS = 1, 1, 1
    OBJECTS, NODES, PODS, LARGE_PODS = 500, 5, 30, 32

# The name of a figure in the table, its key in the results, and the factor for its unit.
RATE = ("operations a second", "ops_per_second", 1)
P99 = ("p99, ms", "p99_us", 1e-3)
CPU = ("CPU µs an operation", "cpu_us_per_op", 1)
TIME = ("time, s", "seconds", 1)
MEMORY = ("MiB", "memory", 1)
REQUESTS = [RATE, P99, CPU]

METHOD = f"""Rutter has three members. Kubernetes has three each of etcd, kube-apiserver,
kube-controller-manager and kube-scheduler ({" and ".join(servers.PACKAGES)} from conda-forge).
On both sides, a write is acknowledged when two of three replicas have synced it. CPU time and
memory (PSS) are sums over all these processes, and figures of loads are medians of {ROUNDS}
rounds. The last column compares one member with only one kube-apiserver and one etcd.

Both get the same requests over HTTP/1.1 with TLS, beside the Raft leader, with RBAC and flow
control but without auditing. Unless the row says otherwise, {CLIENTS} clients send ConfigMaps of
1 KiB in JSON. Rutter stores JSON and Kubernetes stores protobuf, so see both rows of lists. Rutter
keeps up to 64 MiB of encoded items, so only its first list as protobuf encodes them.

In Kubernetes' favour, its controllers and scheduler may send
{control_planes.REQUESTS_PER_SECOND:,} requests a second without flow control, and etcd uses
no TLS. Against Kubernetes, this etcd is older than the recommended 3.6. Lists and streams
therefore have `resourceVersion=0`, so that kube-apiserver can serve them from its cache.

The start lasts from empty directories until the pod of a first Deployment is bound. In the rollout,
{NODES} nodes are only objects, and an operation is a replaced pod. In the watch, it is a delivered
event, at {CHANGES_PER_SECOND} changes a second.
`tools/bench/bench-kubernetes.py` has the details.
"""


def median_round(measure):
    rounds = [measure() for _ in range(ROUNDS)]
    return {key: statistics.median(one[key] for one in rounds) for key in rounds[0]}


def bench_api(plane, operation, *flags):
    """Runs `rutter-bench api`, and waits until the namespace that it leaves is deleted."""
    admin = plane.administrator()
    line = [f"{RUTTER}-bench", "api", "--kubeconfig", plane.kubeconfig, "--output", "json"]
    line += ["--operation", operation, "--rounds", ROUNDS, "--seconds", SECONDS, *flags]
    line += ["--pids", ",".join(map(str, plane.processes.values()))]
    output = subprocess.run(map(str, line), check=True, stdout=subprocess.PIPE).stdout
    found = json.loads(output)[operation]
    if found["errors"]:
        sys.exit(f"{operation}: {found['errors']} errors, such as: {found['error']}")

    def is_deleted():
        time.sleep(0.3)
        namespaces = admin.send("GET", "/api/v1/namespaces")["items"]
        return all(one["status"]["phase"] == "Active" for one in namespaces)

    control_planes.wait_until("the deletion of a namespace", is_deleted)
    return found


def cases(plane):
    """Yields the name, the figures and the results of each case. Memory comes before the loads
    that last a fixed time, in which the faster side writes more."""
    workloads.create_nodes(plane, [0])
    workloads.Deployment(plane, "first", 1).wait_until_bound()
    yield "start", [TIME], {"seconds": time.monotonic() - plane.began}

    token = workloads.authorize(plane)
    time.sleep(IDLE_SECONDS)
    yield "memory after the start", [MEMORY], {"memory": plane.memory()}

    path = workloads.create_namespace(plane, "lists") + "/configmaps"
    lists = workloads.Lists(plane, token, OBJECTS, path, {})
    time.sleep(IDLE_SECONDS)
    yield f"memory with {OBJECTS:,} objects", [MEMORY], {"memory": plane.memory()}

    for name, accept in (("JSON", workloads.JSON), ("protobuf", workloads.PROTOBUF)):
        found = median_round(lambda: lists.round(accept, SECONDS))
        yield f"list {OBJECTS:,} as {name}, 1 client", [RATE, CPU], found
    found = median_round(lambda: lists.stream(SECONDS))
    yield f"stream {OBJECTS:,} as protobuf, 1 client", [RATE, CPU], found

    custom = workloads.Lists(plane, token, OBJECTS // 5, *workloads.define_kind(plane))
    yield f"create a custom object, {workloads.WRITERS} clients", REQUESTS, custom.creates
    found = median_round(lambda: custom.round(workloads.JSON, SECONDS))
    yield f"list {custom.count:,} custom objects, 1 client", [RATE, CPU], found

    yield "create, 1 client", REQUESTS, bench_api(plane, "create", "--clients", 1)
    for name in ("create", "get", "patch"):
        yield name, REQUESTS, bench_api(plane, name, "--clients", CLIENTS)
    yield "apply a pod", REQUESTS, bench_api(plane, "apply", "--clients", CLIENTS)
    found = bench_api(plane, "watch", "--watchers", WATCHERS, "--rate", CHANGES_PER_SECOND)
    yield f"watch, {WATCHERS} watchers", [P99, CPU], found

    workloads.create_nodes(plane, range(1, NODES))
    deployment = workloads.Deployment(plane, "rollout", PODS)
    with deployment.kubelets(token):
        plane.settle()
        found = median_round(deployment.round)
    yield f"roll out {PODS} pods", [TIME, CPU], found

    patches = workloads.StatusPatches(plane, token, LARGE_PODS, watchers=10)
    yield f"create a 30 KB pod, {workloads.WRITERS} clients", REQUESTS, patches.creates
    found = median_round(lambda: patches.round(SECONDS))
    if not 29_000 < patches.pod_bytes < 32_000:
        sys.exit(f"a large pod has {patches.pod_bytes} bytes instead of 30 KB")
    yield "status patch, 30 KB pods, 10 watchers, protobuf", REQUESTS, found


def measure(system, start):
    results = []
    with start as plane:
        for case in cases(plane):
            results.append(case)
            plane.settle()
            seconds = time.monotonic() - plane.began
            print(f"{system} after {seconds:.0f} s: {case[0]}", file=sys.stderr, flush=True)
    return results


def number(value):
    return f"{value:,.{0 if value >= 100 else 1 if value >= 1 else 2}f}"


def compare(replicas):
    theirs = measure("Kubernetes", control_planes.kubernetes(replicas))
    ours = measure("Rutter", control_planes.rutter(RUTTER, replicas))
    return [(*our, their[2]) for our, their in zip(ours, theirs, strict=True)]


def ratio(figure, our, their):
    key = figure[1]
    return our[key] / their[key] if figure is RATE else their[key] / our[key]


def main():
    rows = zip(compare(3), compare(1), strict=True)
    print("| case | figure | Rutter | Kubernetes | ratio | one member |\n" + "| --- " * 6 + "|")
    for (case, figures, our, their), (_, _, *single) in rows:
        for figure in figures:
            name, key, factor = figure
            ratios = ratio(figure, our, their), ratio(figure, *single)
            cells = [number(value) for value in (our[key] * factor, their[key] * factor, *ratios)]
            print(f"| {case if figure is figures[0] else ''} | {name} | {' | '.join(cells)} |")
    print(f"\n{METHOD}")


print("## Compared with Kubernetes\n")
try:
    main()
except servers.Unavailable as reason:
    print(f"Not measured: {reason}.")

#!/usr/bin/env python3
"""bench-age.py RUTTER [TENANTS]: shows whether a member grows with its age. Tenants come, roll out
a Deployment and leave, each with new names, so whatever the member keeps for a past name or change
adds up. Prints a Markdown section.

Memory rises for a long time, because the caches fill at very different speeds. At this rate of 700
changes a second, the estimates are: two minutes for the events for watchers and the states of the
past, 15 minutes for the outcomes of commands, an hour for the deletions that nodes may have missed,
and some hours for the dictionaries and offsets of the log's segments. The outcomes are most of the
growth. Resident memory follows the peaks, because freed blocks stay in pages that are partly used.
The descriptors rise until the log has all its open files, and the history index merges its own."""

import concurrent.futures
import contextlib
import functools
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from measured import Measured, clusters, servers

RUTTER = os.path.abspath(sys.argv[1])
TENANTS = int(sys.argv[2]) if sys.argv[2:] else 4_000
ROWS = 10
TENANTS_AT_ONCE = 16
# A member keeps the outcomes of five minutes, so only a steady rate gives comparable samples.
TENANTS_A_SECOND = 4
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
NODE = {
    "metadata": {"name": "n1"},
    "status": {
        "allocatable": {"cpu": "8", "memory": "32Gi", "pods": "110"},
        "addresses": [{"type": "InternalIP", "address": "192.0.2.1"}],
        "conditions": [{"type": "Ready", "status": "True"}],
    },
}
METHOD = f"""{TENANTS_A_SECOND} tenants come each second. Each has a new namespace with a Secret, a
Service, a NetworkPolicy and a Deployment of two pods, and a new custom kind with one object. It
abandons a watch, replaces its pods, and deletes everything. There are three members and one hollow
node. Memory is anonymous memory, and descriptors and threads are the most of any member."""


@functools.cache
def administrator(kubeconfig):
    """Reading a kubeconfig for each connection would take a quarter of a core."""
    return servers.cluster(kubeconfig)


def connect(cluster):
    first = administrator(cluster.kubeconfig)
    url = f"https://{first.connection.host}:{first.connection.port}"
    return Measured(servers.Server(url, first.context, None), {})


@contextlib.contextmanager
def cluster_with_hollow_node():
    """Yields the Cluster. It is a fork, because a fork gives each Node a hollow agent."""
    (port,) = servers.free_ports(1)
    with tempfile.TemporaryDirectory(dir=".", prefix=".rutter-") as home:
        with clusters.up([RUTTER], members=1, nodes=0, port=port) as original:
            connect(original).send("POST", "/api/v1/nodes", NODE)
            backup = ["backup", "--no-keys", "--kubeconfig", original.kubeconfig]
            subprocess.run([RUTTER, *backup, "--to", f"{home}/copy"], check=True, stdout=sys.stderr)

        fork = clusters.Cluster([RUTTER], f"{home}/fork")
        line = [RUTTER, "fork", "--from", f"{home}/copy", "--to", fork.directory]
        subprocess.run(line, check=True, stdout=sys.stderr)
        with clusters.start([RUTTER], "up", "--dir", fork.directory, "--api-port", port):
            yield fork


def workload(name):
    """The objects of a tenant, by the path of their collection."""
    labels = {"app": name}
    pod = {
        "terminationGracePeriodSeconds": 1,
        "volumes": [{"name": "secret", "secret": {"secretName": name}}],
        "containers": [{"name": "web", "image": f"example.com/{name}"}],
    }
    template = {"metadata": {"labels": labels}, "spec": pod}
    return {
        f"/api/v1/namespaces/{name}/secrets": {"stringData": {"key": name}},
        f"/api/v1/namespaces/{name}/services": {
            "spec": {"type": "NodePort", "selector": labels, "ports": [{"port": 80}]}
        },
        f"/apis/networking.k8s.io/v1/namespaces/{name}/networkpolicies": {
            "spec": {"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}]}
        },
        f"/apis/apps/v1/namespaces/{name}/deployments": {
            "spec": {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
        },
    }


def definition(group):
    version = {"name": "v1", "served": True, "storage": True}
    version["schema"] = {"openAPIV3Schema": {"type": "object"}}
    names = {"plural": "things", "kind": "Thing"}
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": [version]}
    return {"metadata": {"name": f"things.{group}"}, "spec": spec}


def wait_for_rollout(client, path):
    def is_complete():
        deployment = client.send("GET", path)
        status = deployment["status"]
        counts = {status.get(name) for name in ("replicas", "updatedReplicas", "readyReplicas")}
        is_current = status.get("observedGeneration") == deployment["metadata"]["generation"]
        return is_current and counts == {2}

    clusters.eventually(path, is_complete, 120, 0.5)


def run_tenant(cluster, name):
    client, watcher = connect(cluster), connect(cluster).server
    group, metadata = f"{name}.example.com", {"metadata": {"name": name}}
    client.send("POST", "/api/v1/namespaces", metadata)
    client.send("POST", DEFINITIONS, definition(group))
    for path, body in workload(name).items():
        client.send("POST", path, metadata | body)
    pods = f"/api/v1/namespaces/{name}/pods?watch=1"
    watcher.connection.request("GET", pods, None, watcher.headers)

    deployment = f"/apis/apps/v1/namespaces/{name}/deployments/{name}"
    wait_for_rollout(client, deployment)
    things = f"/apis/{group}/v1/namespaces/{name}/things"
    client.wait_for(things)
    client.send("POST", things, {"apiVersion": f"{group}/v1", "kind": "Thing"} | metadata)
    restart = {"spec": {"template": {"metadata": {"annotations": {"restarted": name}}}}}
    client.send("PATCH", deployment, restart, "application/merge-patch+json")
    wait_for_rollout(client, deployment)

    watcher.connection.close()
    client.send("DELETE", f"/api/v1/namespaces/{name}")
    client.send("DELETE", f"{DEFINITIONS}/things.{group}")
    client.server.connection.close()


def anonymous_mebibytes(process):
    return int((process / "status").read_text().split("RssAnon:")[1].split()[0]) // 1024


def sample(cluster):
    """Waits until all tenants have left. Returns the revision, the MiB of the leader and of the
    larger follower, and the numbers of descriptors and threads."""
    client = connect(cluster)

    def namespaces_without_tenants():
        listed = client.send("GET", "/api/v1/namespaces")
        names = [item["metadata"]["name"] for item in listed["items"]]
        return not any(name.startswith("tenant-") for name in names) and listed

    listed = clusters.eventually("the tenants have left", namespaces_without_tenants, 120, 1)
    members = sorted(cluster.members(), key=lambda member: member["role"] != "leader")
    processes = [Path(f"/proc/{member['pid']}") for member in members]
    leader, *followers = map(anonymous_mebibytes, processes)
    counts = [max(len(os.listdir(one / name)) for one in processes) for name in ("fd", "task")]
    return [int(listed["metadata"]["resourceVersion"]), leader, max(followers), *counts]


def main():
    print("## A member that ages\n")
    print("| tenants so far | revisions | leader, MiB | follower, MiB | descriptors | threads |")
    print("| --- " * 6 + "|")
    batch = TENANTS // ROWS
    with (
        cluster_with_hollow_node() as cluster,
        concurrent.futures.ThreadPoolExecutor(TENANTS_AT_ONCE) as pool,
    ):
        for end in range(batch, TENANTS + 1, batch):
            tenants = []
            for number in range(end - batch, end):
                tenants.append(pool.submit(run_tenant, cluster, f"tenant-{number}"))
                time.sleep(1 / TENANTS_A_SECOND)
            for tenant in tenants:
                tenant.result()

            cells = [f"{figure:,}" for figure in [end, *sample(cluster)]]
            print(f"| {' | '.join(cells)} |", flush=True)
            print(f"{end:,} of {TENANTS:,} tenants have left", file=sys.stderr)
    print(f"\n{METHOD}")


main()

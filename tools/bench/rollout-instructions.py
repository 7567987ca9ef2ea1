#!/usr/bin/env python3
"""rollout-instructions.py RUTTER...: counts the instructions that the leader needs to replace one
pod of a Deployment, for each of the programs. Use it to compare two builds of the same profile. A
Service selects the pods, and this script reports them as ready in place of a node. The variable
PROFILE may name a file for callgrind's profile of the last rollout."""

import itertools
import json
import os
import sys
import time

sys.dont_write_bytecode = True
from measured import connect, under_callgrind  # noqa: E402
from workloads import JSON, Client  # noqa: E402

ROUNDS, REPLICAS, NODES = 3, 24, 4
# With a surge of one pod, each pod has its own decisions. With a quarter, six pods share them.
SURGES = {"one at a time": 1, "a quarter at a time": "25%"}
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
PODS = "/api/v1/namespaces/default/pods"
ACCOUNT = "/api/v1/namespaces/default/serviceaccounts/bench"
MERGE, STRATEGIC = "application/merge-patch+json", "application/strategic-merge-patch+json"
ADDRESSES = (f"10.224.{number // 250}.{number % 250 + 2}" for number in itertools.count())


def container(version):
    resources = {"requests": {"cpu": "100m", "memory": "64Mi"}}
    return {"name": "main", "image": f"registry.example/main:{version}", "resources": resources}


def create_objects(admin):
    amounts = {"cpu": "32", "memory": "128Gi", "pods": "110"}
    status = {"allocatable": amounts, "conditions": [{"type": "Ready", "status": "True"}]}
    for number in range(NODES):
        admin.send("POST", "/api/v1/nodes", {"metadata": {"name": f"n{number}"}, "status": status})

    labels, metadata = {"app": "web"}, {"name": "web"}
    service = {"metadata": metadata, "spec": {"selector": labels, "ports": [{"port": 80}]}}
    admin.send("POST", "/api/v1/namespaces/default/services", service)
    # No kubelet confirms that a deleted pod has stopped.
    pod = {"containers": [container(0)], "terminationGracePeriodSeconds": 0}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": template}
    admin.send("POST", DEPLOYMENTS, {"metadata": metadata, "spec": spec})


def start_pods(admin):
    """Reports each new pod as ready, until all are replaced. It waits in a watch, because polling
    would count as work of the leader."""
    conditions = [{"type": kind, "status": "True"} for kind in ("ContainersReady", "Ready")]
    started = set()
    for pod in watch(admin, f"{PODS}?fieldSelector=spec.nodeName!%3D,status.phase%3DPending"):
        name = pod["metadata"]["name"]
        if name not in started:
            started.add(name)
            status = {"phase": "Running", "podIP": next(ADDRESSES), "conditions": conditions}
            admin.send("PATCH", f"{PODS}/{name}/status", {"status": status}, STRATEGIC)
        if len(started) == REPLICAS:
            break

    for deployment in watch(admin, f"{DEPLOYMENTS}?"):
        counts = ("replicas", "updatedReplicas", "availableReplicas")
        if all(deployment["status"].get(count) == REPLICAS for count in counts):
            break
    # The endpoints follow the last pod.
    time.sleep(2)


def watch(admin, path):
    token = admin.send("POST", f"{ACCOUNT}/token", {"spec": {}})["status"]["token"]
    client = Client(f"https://127.0.0.1:{admin.server.connection.port}", token, JSON)
    for line in client.open("GET", f"{path}&watch=true"):
        yield json.loads(line)["object"]


def measure(program):
    """Returns the instructions for one pod with each surge. Background work can only add to a
    round, so the smallest counts."""
    versions = itertools.count(1)
    with under_callgrind(os.path.abspath(program)) as (admin, count):
        connect(admin, 0)
        create_objects(admin)
        start_pods(admin)

        def roll_out():
            template = {"spec": {"containers": [container(next(versions))]}}
            admin.send("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"template": template}}, STRATEGIC)
            start_pods(admin)

        figures = []
        for name, surge in SURGES.items():
            strategy = {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": 0}}
            admin.send("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"strategy": strategy}}, MERGE)
            rounds = [count(roll_out, os.environ.get("PROFILE")) // REPLICAS for _ in range(ROUNDS)]
            print(f"{program}, {name}: {rounds}", file=sys.stderr, flush=True)
            figures.append(min(rounds))
    return figures


print(f"| program | {' | '.join(SURGES)} |\n| --- |{' --- |' * len(SURGES)}")
for program in sys.argv[1:]:
    print(f"| {program} | {' | '.join(f'{figure:,}' for figure in measure(program))} |", flush=True)

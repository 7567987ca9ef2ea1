#!/usr/bin/env python3
"""A small scheduler with the stock Python client. It binds each pod with
`schedulerName: fewest-pods` to the ready node that has the fewest pods.

It ignores requests and affinity. A node refuses a pod that does not fit."""

from collections import Counter

from kubernetes import client, config, watch

NAME = "fewest-pods"
# Each new watch begins with all pending pods, so this is also the pause before another attempt.
WATCH_SECONDS = 10


def usable(node):
    """Whether the node is ready, and neither cordoned nor tainted."""
    ready = any(
        one.type == "Ready" and one.status == "True" for one in node.status.conditions or []
    )
    return ready and not node.spec.unschedulable and not node.spec.taints


def schedule(core, pod):
    """Binds one pod, and returns a description of the result."""
    counts = Counter(other.spec.node_name for other in core.list_pod_for_all_namespaces().items)
    nodes = [node.metadata.name for node in core.list_node().items if usable(node)]
    if not nodes:
        return "waits, because no node is usable"
    node = min(nodes, key=lambda name: counts[name])
    binding = {
        "metadata": {"name": pod.metadata.name, "uid": pod.metadata.uid},
        "target": {"kind": "Node", "name": node},
    }
    try:
        # The server answers with a Status, which the client would try to read as a Binding.
        core.create_namespaced_pod_binding(
            pod.metadata.name, pod.metadata.namespace, binding, _preload_content=False
        ).read()
    except client.ApiException as error:
        return f"was not bound: {error.reason}"
    return f"is bound to {node}"


def main():
    """Schedules pods until the process is stopped."""
    config.load_config()
    core = client.CoreV1Api()
    pending = f"spec.schedulerName={NAME},spec.nodeName="
    while True:
        for event in watch.Watch().stream(
            core.list_pod_for_all_namespaces, field_selector=pending, timeout_seconds=WATCH_SECONDS
        ):
            pod = event["object"]
            if event["type"] != "DELETED" and not pod.spec.scheduling_gates:
                print(
                    f"{pod.metadata.namespace}/{pod.metadata.name} {schedule(core, pod)}",
                    flush=True,
                )


if __name__ == "__main__":
    main()

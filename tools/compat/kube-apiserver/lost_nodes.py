"""Plays one timeline of lost and returning nodes against Rutter and against a real
kube-controller-manager. After each stage, both must show the same taints, the same evictions and
the same conditions of pods.

The nodes are only objects, whose Leases this program renews. Each zone is an experiment of its own,
so that they can share their waiting time. Neither control plane promises which lost node of a zone
comes first, so the results are counted for each zone."""

import contextlib
import dataclasses
import itertools
import json
import os
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

import servers
import workloads

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
import clusters
import tap

NODES = "/api/v1/nodes"
PODS = "/api/v1/namespaces/default/pods"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
UNREACHABLE = "node.kubernetes.io/unreachable"

# Rutter waits for a Lease's duration and ten seconds more, so both notice a loss after 20 s.
LEASE_SECONDS = 10
PEER_FLAGS = [
    "--controllers=node-lifecycle-controller,taint-eviction-controller,serviceaccount-controller",
    "--node-monitor-grace-period=20s",
]
HEARTBEAT_SECONDS = 2
TOLERATION_SECONDS = 3
# A zone gets one taint in ten seconds. Timestamps have whole seconds, and the peer takes its
# timestamp some time after its turn has come.
TAINT_DISTANCE_MIN_SECONDS = 7
# A result must last for longer than the time between two taints, or one more might still follow.
STABLE_SECONDS = 12
STAGE_SECONDS_MAX = 120

# No zone has more than 50 nodes, because on a busy machine the peer's result for such a zone varies
# from run to run. controllers/tests/lost_nodes.rs tests their lower rate.
ZONE_SIZES = {"pair": 3, "half": 6, "whole": 3, "exempt": 4}
# Without this node, its zone has lost only two nodes, which is never a disruption.
EXEMPT_NODE = "exempt-0"


@dataclasses.dataclass
class Zone:
    """How many nodes of a zone are lost in a stage, and what must follow: the numbers of nodes that
    have the NoExecute taint, and of those whose pod has been evicted so far."""

    size: int
    lost: int
    tainted: int
    evicted: int


# The nodes that a stage no longer has are deleted. Kubernetes may still taint the node whose loss
# disrupts a zone. So a deletion disrupts the zone `half`, well before its next loss is noticed.
STAGES = {
    "zones lose some of their nodes": {
        "pair": Zone(size=3, lost=2, tainted=2, evicted=2),
        "half": Zone(size=6, lost=3, tainted=3, evicted=3),
        "whole": Zone(size=3, lost=3, tainted=3, evicted=3),
        "exempt": Zone(size=4, lost=3, tainted=3, evicted=3),
    },
    "a disrupted zone loses a node, and a node of another zone returns": {
        "pair": Zone(size=3, lost=1, tainted=1, evicted=2),
        "half": Zone(size=5, lost=4, tainted=3, evicted=3),
    },
    "all nodes are lost": {"half": Zone(size=5, lost=5, tainted=0, evicted=3)},
    "the first node returns": {"half": Zone(size=5, lost=4, tainted=0, evicted=3)},
    "most nodes have returned": {"half": Zone(size=5, lost=2, tainted=2, evicted=3)},
}


def zone_of(item):
    """The name of each node and pod begins with its zone."""
    return item["metadata"]["name"].split("-")[0]


def condition(item, kind):
    conditions = item["status"].get("conditions", [])
    return next((found for found in conditions if found["type"] == kind), {})


def renewed_lease():
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    return {"renewTime": now, "leaseDurationSeconds": LEASE_SECONDS}


def expected_facts(zones):
    """The result that `Timeline.facts` must have in a stage."""
    facts = Counter()
    for name, zone in zones.items():
        facts[name, f"{UNREACHABLE}:NoSchedule"] = zone.lost
        facts[name, f"{UNREACHABLE}:NoExecute"] = zone.tainted
        facts[name, "brief pod is not ready"] = zone.lost
        facts[name, "patient pod is not ready"] = zone.lost
        facts[name, "brief pod is deleted: DeletionByTaintManager"] = zone.evicted
    return facts


class Timeline:
    """Acts as the kubelets of one control plane."""

    def __init__(self, server):
        self.server = server
        self.existing = set()
        self.running = set()
        self.renewed_at = 0

    def call(self, method, path, body=None):
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        answer = self.server.send(method, path, content_type, json.dumps(body) if body else "")
        assert answer["code"] < 300, f"{method} {path}: {answer}"
        return answer["body"]

    def create_node(self, zone, name):
        labels = {"topology.kubernetes.io/zone": zone}
        if name == EXEMPT_NODE:
            labels["node.kubernetes.io/exclude-disruption"] = ""
        self.call("POST", LEASES, {"metadata": {"name": name}, "spec": renewed_lease()})
        self.call("POST", NODES, {"metadata": {"name": name, "labels": labels}})

        # Only the first toleration that matches counts, so the patient pod is never evicted.
        forever = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}
        brief = forever | {"tolerationSeconds": TOLERATION_SECONDS}
        for kind, tolerations in {"brief": [brief], "patient": [forever, brief]}.items():
            containers = [{"name": "c", "image": "none"}]
            spec = {"nodeName": name, "tolerations": tolerations, "containers": containers}
            self.call("POST", PODS, {"metadata": {"name": f"{name}-{kind}"}, "spec": spec})
        self.existing.add(name)

    def start_node(self, name):
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        ready = {"type": "Ready", "status": "True", "lastTransitionTime": now}
        status = {"conditions": [ready | {"lastHeartbeatTime": now}]}
        self.call("PATCH", f"{NODES}/{name}/status", {"status": status})
        self.running.add(name)

    def report_pods(self, pods):
        """A kubelet that runs corrects the status of its pods."""
        for pod in pods:
            is_ready = condition(pod, "Ready").get("status") == "True"
            if is_ready or pod["spec"]["nodeName"] not in self.running:
                continue
            conditions = [{"type": kind, "status": "True"} for kind in ("Ready", "ContainersReady")]
            if disruption := condition(pod, "DisruptionTarget"):
                conditions.append(disruption)
            status = {"phase": "Running", "conditions": conditions}
            self.call("PATCH", f"{PODS}/{pod['metadata']['name']}/status", {"status": status})
            self.renew_leases_if_due()

    def renew_leases_if_due(self):
        if time.monotonic() < self.renewed_at + HEARTBEAT_SECONDS:
            return
        for name in sorted(self.running):
            self.call("PATCH", f"{LEASES}/{name}", {"spec": renewed_lease()})
        self.renewed_at = time.monotonic()

    def facts(self, pods):
        """Counts, for each zone, all that differs from a healthy node with healthy pods."""
        facts = Counter()
        times = {}
        for node in self.call("GET", NODES)["items"]:
            for taint in node["spec"].get("taints", []):
                facts[zone_of(node), f"{taint['key']}:{taint['effect']}"] += 1
                if taint["effect"] == "NoExecute":
                    added = datetime.fromisoformat(taint["timeAdded"]).timestamp()
                    times.setdefault(zone_of(node), []).append(added)
        for zone, added in times.items():
            for earlier, later in itertools.pairwise(sorted(added)):
                if later - earlier < TAINT_DISTANCE_MIN_SECONDS:
                    facts[zone, "a taint follows another too soon"] += 1

        for pod in pods:
            node, kind = pod["metadata"]["name"].rsplit("-", 1)
            if node not in self.existing:
                continue
            if condition(pod, "Ready").get("status") != "True":
                facts[zone_of(pod), f"{kind} pod is not ready"] += 1
            if "deletionTimestamp" in pod["metadata"]:
                reason = condition(pod, "DisruptionTarget").get("reason")
                facts[zone_of(pod), f"{kind} pod is deleted: {reason}"] += 1
        return facts

    def wait_for(self, expected, stable_seconds):
        """Returns None once the facts have been as expected for that long, or else what differs."""
        began = differed_at = time.monotonic()
        while True:
            time.sleep(HEARTBEAT_SECONDS)
            self.renew_leases_if_due()
            pods = self.call("GET", PODS)["items"]
            facts = self.facts(pods)
            self.report_pods(pods)
            if facts == expected:
                if time.monotonic() - differed_at > stable_seconds:
                    return None
                continue
            differed_at = time.monotonic()
            if differed_at - began > STAGE_SECONDS_MAX:
                return f"surplus: {dict(facts - expected)}\nmissing: {dict(expected - facts)}"

    def begin_stage(self, zones):
        for name in sorted(self.existing):
            zone, number = name.split("-")
            if zone not in zones or int(number) >= zones[zone].size:
                self.call("DELETE", f"{NODES}/{name}")
                self.existing.remove(name)
                self.running.discard(name)
            elif int(number) < zones[zone].lost:
                self.running.discard(name)
            elif name not in self.running:
                self.start_node(name)

    def play(self):
        """Returns the differences of each stage. It ends at the first stage that has some."""
        account = "/api/v1/namespaces/default/serviceaccounts/default"
        clusters.eventually(
            "the controllers run",
            lambda: self.server.send("GET", account)["code"] == 200,
            servers.START_SECONDS,
        )
        for zone, size in ZONE_SIZES.items():
            for number in range(size):
                self.create_node(zone, f"{zone}-{number}")
                self.start_node(f"{zone}-{number}")
                self.renew_leases_if_due()

        results = {"all nodes are ready": self.wait_for(Counter(), 0)}
        for stage, zones in STAGES.items():
            if any(results.values()):
                break
            self.begin_stage(zones)
            results[stage] = self.wait_for(expected_facts(zones), STABLE_SECONDS)
        return results


def main():
    with contextlib.ExitStack() as stack:
        try:
            peer = stack.enter_context(servers.kube_apiserver())
        except servers.Unavailable as reason:
            print(f"SKIPPED kube-controller-manager: {reason}")
            return
        stack.enter_context(workloads.controller_manager(peer, PEER_FLAGS))
        # The cluster of the other suites has a real node, so it could never lose all nodes.
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="lost-nodes-"))
        [port] = clusters.free_ports(1)
        stack.enter_context(clusters.member([os.environ["RUTTER"]], home, port, "--found"))
        planes = {"Kubernetes": peer, "Rutter": servers.cluster(f"{home}/admin.kubeconfig")}

        with ThreadPoolExecutor() as pool:
            plays = {name: pool.submit(Timeline(server).play) for name, server in planes.items()}
        for name, play in plays.items():
            for stage, differences in play.result().items():
                tap.report(f"{name}: {stage}", differences)
    tap.done()


if __name__ == "__main__":
    main()

"""The place where a story of traces.py plays: one namespace of one control plane, whose nodes are
only objects. A thread acts as their kubelets, and a pod's image says what the pod does."""

import contextlib
import threading

import servers
from lost_nodes import LEASES, renewed_lease
from source_cluster import ADDRESSES, now
from steps import must, send

WAIT_SECONDS = 90
# Rutter waits for ten seconds more than a Lease says.
LEASE_SECONDS = 20
NODES = ["n1", "n2"]
NAMESPACED = {
    "api/v1": "pods replicationcontrollers services endpoints persistentvolumeclaims configmaps "
    "secrets serviceaccounts resourcequotas events",
    "apis/apps/v1": "deployments replicasets statefulsets daemonsets controllerrevisions",
    "apis/autoscaling/v2": "horizontalpodautoscalers",
    "apis/batch/v1": "jobs cronjobs",
    "apis/discovery.k8s.io/v1": "endpointslices",
    "apis/networking.k8s.io/v1": "ingresses",
    "apis/policy/v1": "poddisruptionbudgets",
}
CLUSTER_SCOPED = {
    "api/v1": "namespaces nodes persistentvolumes",
    "apis/admissionregistration.k8s.io/v1": "validatingadmissionpolicies "
    "validatingadmissionpolicybindings mutatingwebhookconfigurations "
    "validatingwebhookconfigurations",
    "apis/apiextensions.k8s.io/v1": "customresourcedefinitions",
    "apis/apiregistration.k8s.io/v1": "apiservices",
    "apis/flowcontrol.apiserver.k8s.io/v1": "flowschemas",
    "apis/networking.k8s.io/v1": "servicecidrs",
    "apis/rbac.authorization.k8s.io/v1": "clusterroles",
    "apis/scheduling.k8s.io/v1": "priorityclasses",
    "apis/storage.k8s.io/v1": "storageclasses volumeattachments",
}
# The path of each resource. `{}` stands for the part that names a namespace.
PATHS = {
    resource: f"/{root}{scope}/{resource}"
    for scope, roots in (("{}", NAMESPACED), ("", CLUSTER_SCOPED))
    for root, resources in roots.items()
    for resource in resources.split()
}
# The phase that a pod with this image reaches. A pod with another image stays pending.
PHASES = {"runs": "Running", "fails": "Failed", "succeeds": "Succeeded"}


def another_connection(server):
    """Each thread needs a connection of its own."""
    copy = servers.Server(f"https://127.0.0.1:{server.connection.port}", server.context, None)
    copy.headers = server.headers
    return copy


def condition(item, kind):
    """The condition of this type, or an empty one."""
    conditions = item.get("status", {}).get("conditions") or []
    return next((found for found in conditions if found["type"] == kind), {})


def pod_status(phase):
    """What a kubelet reports about a pod in this phase."""
    is_ready = phase == "Running"
    ended = {"exitCode": int(phase == "Failed"), "startedAt": now(), "finishedAt": now()}
    state = {"running": {"startedAt": now()}} if is_ready else {"terminated": ended}
    conditions = {"PodScheduled": True, "ContainersReady": is_ready, "Ready": is_ready}
    return {
        "phase": phase,
        "startTime": now(),
        "containerStatuses": [{"name": "c", "image": "i", "ready": is_ready, "state": state}],
        "conditions": [
            {"type": kind, "status": str(holds), "lastTransitionTime": now()}
            for kind, holds in conditions.items()
        ],
    }


def heartbeat():
    """The fields that renew a node's Lease."""
    return renewed_lease() | {"leaseDurationSeconds": LEASE_SECONDS}


def send_heartbeats(server, stop):
    """Renews the Leases that have a holder."""
    while not stop.wait(2):
        for lease in must(server, "GET", LEASES)["items"]:
            if lease["spec"].get("holderIdentity"):
                send(
                    server, "PATCH", f"{LEASES}/{lease['metadata']['name']}", {"spec": heartbeat()}
                )


def run_kubelets(server, stop):
    """Starts and removes the pods of the nodes. The next round repeats a write that has failed."""
    while not stop.wait(0.5):
        for pod in must(server, "GET", "/api/v1/pods?fieldSelector=spec.nodeName!=")["items"]:
            metadata, phase = pod["metadata"], pod["status"]["phase"]
            path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
            same = {"uid": metadata["uid"]}
            wanted = PHASES.get(pod["spec"]["containers"][0]["image"])
            if metadata.get("deletionGracePeriodSeconds"):
                send(server, "DELETE", path, {"gracePeriodSeconds": 0, "preconditions": same})
            elif phase == "Pending" and wanted:
                status = pod_status(wanted) | {"podIP": next(ADDRESSES)}
                send(server, "PATCH", f"{path}/status", {"metadata": same, "status": status})


@contextlib.contextmanager
def kubelets(server):
    """Adds the nodes, and runs their pods."""
    stop = threading.Event()
    threads = [
        threading.Thread(target=work, args=(another_connection(server), stop))
        for work in (send_heartbeats, run_kubelets)
    ]
    for thread in threads:
        thread.start()
    try:
        for name in NODES:
            Stage(server, "default").add_node(name)
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


class Stage:
    """The requests of a story. An object is named as `pods/web` or `pods/web/status`. The names of
    cluster-scoped objects must contain `name`, which is that of the namespace."""

    def __init__(self, server, name):
        self.server = another_connection(server)
        self.name = name

    def path(self, what):
        """The URL path of a resource or an object."""
        resource, slash, rest = what.partition("/")
        return PATHS[resource].format(f"/namespaces/{self.name}") + slash + rest

    def create(self, what, spec=None, metadata=None, **fields):
        """Returns the new object."""
        resource, name = what.split("/")
        body = {"metadata": {"name": name} | (metadata or {})} | fields
        return must(
            self.server, "POST", self.path(resource), body | ({"spec": spec} if spec else {})
        )

    def get(self, what):
        """Returns the object, or None if it does not exist."""
        answer = send(self.server, "GET", self.path(what))
        assert answer["code"] in (200, 404), answer
        return answer["body"] if answer["code"] == 200 else None

    def patch(self, what, **fields):
        """Sends a merge patch."""
        must(self.server, "PATCH", self.path(what), fields)

    def delete(self, what, policy="Background"):
        """Begins the deletion."""
        must(self.server, "DELETE", self.path(what), {"propagationPolicy": policy})

    def pods(self, app):
        """The pods with this label."""
        return must(self.server, "GET", f"{self.path('pods')}?labelSelector=app={app}")["items"]

    def wait(self, what, check):
        """Returns the first true result of `check`."""
        return servers.eventually(what, check, WAIT_SECONDS, pause=0.5)

    def wait_for_status(self, what, **fields):
        """Waits until the status has these values. None stands for an absent field."""

        def has_them():
            status = (self.get(what) or {}).get("status", {})
            return all(status.get(name) == value for name, value in fields.items())

        self.wait(f"{what} has {fields}", has_them)

    def wait_for_condition(self, what, kind, status="True"):
        """Waits until the object has this condition."""
        self.wait(
            f"{kind} of {what} is {status}",
            lambda: condition(self.get(what), kind).get("status") == status,
        )

    def wait_for_event(self, reason, name):
        """Waits until the object of this name has such an Event."""
        path = f"{self.path('events')}?fieldSelector=reason={reason},involvedObject.name={name}"
        self.wait(f"{name} has the Event {reason}", lambda: must(self.server, "GET", path)["items"])

    def wait_for_removal(self, what):
        """Waits until the object no longer exists."""
        self.wait(f"{what} is removed", lambda: not self.get(what))

    def start_node(self, name):
        """Reports that the node is ready, begins its heartbeats, and waits for its taints to go."""
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": now()}
        self.patch(f"nodes/{name}/status", status={"conditions": [ready]})
        lease = {"metadata": {"name": name}, "spec": heartbeat() | {"holderIdentity": name}}
        is_held = send(self.server, "PATCH", f"{LEASES}/{name}", lease)["code"] == 200
        self.wait("no taints", lambda: not self.get(f"nodes/{name}")["spec"].get("taints"))
        if not is_held:
            # Rutter's controller may have created it meanwhile.
            send(self.server, "POST", LEASES, lease)

    def stop_node(self, name):
        """Ends the node's heartbeats."""
        must(self.server, "PATCH", f"{LEASES}/{name}", {"spec": {"holderIdentity": None}})

    def add_node(self, name):
        """Registers a ready node."""
        size = {"cpu": "8", "memory": "32Gi", "pods": "500"}
        metadata = {
            "labels": {"kubernetes.io/hostname": name},
            "annotations": {"volumes.kubernetes.io/controller-managed-attach-detach": "true"},
        }
        self.create(f"nodes/{name}", None, metadata, status={"capacity": size})
        self.start_node(name)

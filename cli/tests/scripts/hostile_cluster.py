"""A server that `rutter record` takes for a cluster. Its objects have a hostile text in each string
that it is free to choose, and the problems for which `rutter why` gives commands."""

import contextlib
import copy
import json
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

LONG_AGO = "2020-01-01T00:00:00Z"
# The group version, the plural, and whether the kind has namespaces.
KINDS = {
    "Namespace": ("v1", "namespaces", False),
    "Node": ("v1", "nodes", False),
    "Pod": ("v1", "pods", True),
    "Service": ("v1", "services", True),
    "ConfigMap": ("v1", "configmaps", True),
    "PersistentVolumeClaim": ("v1", "persistentvolumeclaims", True),
    "Deployment": ("apps/v1", "deployments", True),
    "Job": ("batch/v1", "jobs", True),
    "Role": ("rbac.authorization.k8s.io/v1", "roles", True),
    "Widget": ("example.com/v1", "widgets", True),
}


def make(kind, namespace, name, text, **fields):
    uid = uuid.uuid5(uuid.NAMESPACE_URL, ascii((kind, namespace, name)))
    manager = {"manager": text, "operation": "Update", "time": LONG_AGO, "fieldsType": "FieldsV1"}
    metadata = {"name": name, "uid": str(uid), "creationTimestamp": LONG_AGO, "generation": 1}
    metadata |= {"labels": {text: text}, "annotations": {text: text}}
    metadata |= {"managedFields": [manager | {"fieldsV1": {"f:spec": {}}}]}
    if KINDS[kind][2]:
        metadata["namespace"] = namespace
    metadata |= fields.pop("metadata", {})
    return {"apiVersion": KINDS[kind][0], "kind": kind, "metadata": metadata} | fields


def condition(kind, status, text):
    times = {"lastTransitionTime": LONG_AGO}
    return {"type": kind, "status": status, "reason": text, "message": text} | times


def healthy(namespace, text):
    """The objects of the first recording."""
    container = {"name": text, "image": text, "env": [{"name": text, "value": text}]}
    template = {"metadata": {"labels": {text: text}}, "spec": {"containers": [container]}}
    workload = {"replicas": 1, "selector": {"matchLabels": {text: text}}, "template": template}
    running = {"phase": "Running", "conditions": [condition("Ready", "True", text)]}
    resources = {"cpu": "4", "memory": "4Gi", "pods": "10"}
    ready = {"conditions": [condition("Ready", "True", text)], "allocatable": resources}
    pod = {"containers": [container], "nodeName": text}
    return [
        make("Namespace", "", namespace, text, status={"phase": "Active"}),
        make("Node", "", text, text, spec={}, status=ready),
        make("Pod", namespace, text, text, spec=pod, status=running),
        make("Service", namespace, text, text, spec={"selector": {text: text}}),
        make("ConfigMap", namespace, text, text, data={text: text, "long": text * 300}),
        make("Deployment", namespace, text, text, spec=workload, status={}),
        make("Role", namespace, text, text, rules=[{"verbs": [text], "resources": [text]}]),
        make("Widget", namespace, text, text, spec={text: [text]}),
    ]


def always_broken(namespace, text):
    """No recorded change has caused these problems, so the repair is not an undo."""
    taints = [{"key": text, "value": text, "effect": "NoSchedule"}]
    ready = {"conditions": [condition("Ready", "True", text)]}
    return [
        make("Node", "", f"{text}3", text, spec={"taints": taints}, status=ready),
        make("Service", namespace, f"{text}2", text, spec={"selector": {text: "none"}}),
    ]


def broken(namespace, text):
    """The objects of the second recording. The Role is deleted, and others are changed or new."""
    objects = {one["kind"]: copy.deepcopy(one) for one in healthy(namespace, text)}
    del objects["Role"]
    objects["ConfigMap"]["data"] = {text: text * 2, "long": text * 301}
    objects["Service"]["spec"]["selector"] = {text: "other"}
    objects["Deployment"]["spec"] |= {"paused": True, "replicas": 2}
    objects["Widget"]["metadata"] |= {"deletionTimestamp": LONG_AGO, "finalizers": [text]}
    objects["Node"]["spec"] = {"taints": [{"key": text, "value": text, "effect": "NoSchedule"}]}
    crashed = {"terminated": {"exitCode": 1, "reason": text, "message": text}}
    waiting = {"waiting": {"reason": "CrashLoopBackOff", "message": text}}
    container = {"name": text, "restartCount": 3, "state": waiting, "lastState": crashed}
    objects["Pod"]["status"] |= {"containerStatuses": [container]}
    objects["Pod"]["status"] |= {"conditions": [condition("Ready", "False", text)]}

    template = objects["Deployment"]["spec"]["template"]
    gated = template["spec"] | {"schedulingGates": [{"name": text}]}
    suspended = {"suspend": True, "template": template}
    claim = {"storageClassName": text}
    pending = {"phase": "Pending"}
    pressure = [condition("Ready", "True", text), condition("DiskPressure", "True", text)]
    return [
        *objects.values(),
        make("Node", "", f"{text}2", text, spec={}, status={"conditions": pressure}),
        make("Pod", namespace, f"{text}2", text, spec=gated, status=pending),
        make("Job", namespace, text, text, spec=suspended),
        make("PersistentVolumeClaim", namespace, text, text, spec=claim, status=pending),
        # The recorder leaves it out, and the warning has its name.
        make("ConfigMap", namespace, f"{text}2", text, data={"large": "x" * 4_000_000}),
    ]


def document(path, objects, version):
    """The answer to a GET, or None."""
    group_versions = sorted({group_version for group_version, _, _ in KINDS.values()} - {"v1"})
    if path == "/apis":
        pairs = [group_version.split("/") for group_version in group_versions]
        groups = [{"name": group, "versions": [{"version": one}]} for group, one in pairs]
        return {"kind": "APIGroupList", "groups": groups}

    resources = []
    for kind, (group_version, plural, namespaced) in KINDS.items():
        root = "/api/v1" if group_version == "v1" else f"/apis/{group_version}"
        if path == f"{root}/{plural}":
            items = [one for one in objects if one["kind"] == kind]
            for item in items:
                item["metadata"]["resourceVersion"] = version
            return {"kind": f"{kind}List", "metadata": {"resourceVersion": version}, "items": items}
        if path == root:
            verbs = ["get", "list", "watch"]
            resources += [{"name": plural, "kind": kind, "namespaced": namespaced, "verbs": verbs}]
    return {"kind": "APIResourceList", "resources": resources} if resources else None


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urlsplit(self.path)
        found = document(url.path, self.server.objects, self.server.version)
        self.send_response(200 if found else 404)
        self.end_headers()
        with contextlib.suppress(OSError):
            if "watch=" in url.query:
                # No event follows. This returns when the recorder ends.
                self.rfile.read()
            else:
                self.wfile.write(json.dumps(found or {"kind": "Status"}).encode())

    def log_message(self, *_):
        pass


def start():
    """Returns the server. Its attributes `objects` and `version` are the cluster's state."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server

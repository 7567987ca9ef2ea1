"""The objects that the controllers make of workloads. No pod is scheduled."""

import contextlib
import json
import re
import subprocess
import tempfile
import time

import servers
from run import without_choices
from steps import created, facts, must

GROUPS = {
    "api": ["pods", "replicationcontrollers", "services", "endpoints", "persistentvolumeclaims"],
    "apis/apps": ["deployments", "replicasets", "statefulsets", "controllerrevisions"],
    "apis/batch": ["jobs"],
    "apis/discovery.k8s.io": ["endpointslices"],
    "apis/policy": ["poddisruptionbudgets"],
}
PATHS = {
    resource: f"/{root}/v1/namespaces/{{}}/{resource}"
    for root, resources in GROUPS.items()
    for resource in resources
}
# A random suffix, or the hash of a template.
GENERATED = re.compile(r'(?<=[-"])[bcdfghjklmnpqrstvwxz2456789]{5,10}(?=[-"\\])')
QUIET_SECONDS = 2


def template(name, restart="Always"):
    """The template of a pod that stays pending."""
    spec = {"containers": [{"name": "c", "image": "i:1"}], "restartPolicy": restart}
    keys = ["pod-template-hash", "controller-revision-hash", "job-name"]
    term = {"topologyKey": "a", "labelSelector": {}, "matchLabelKeys": keys}
    spec["topologySpreadConstraints"] = [
        term | {"maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    ]
    terms = [term | {"mismatchLabelKeys": ["app"]}]
    spec["affinity"] = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    return {"metadata": {"labels": {"app": name}}, "spec": spec | {"schedulerName": "none"}}


def selecting(name, **fields):
    """The spec of a workload."""
    return {"selector": {"matchLabels": {"app": name}}, "template": template(name)} | fields


CLAIM = {
    "accessModes": ["ReadWriteOnce"],
    "resources": {"requests": {"storage": "1Gi"}},
    "storageClassName": "",
}
CLAIMS = {
    "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": CLAIM}],
    "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"},
}
INDEXED = {"completionMode": "Indexed", "completions": 2, "backoffLimitPerIndex": 1}
NEW_TEMPLATE = {"template": {"metadata": {"annotations": {"a": "b"}}}}
# The resource, the name, the spec, and a later change of it.
WORKLOADS = [
    ("deployments", "web", selecting("web"), NEW_TEMPLATE),
    ("deployments", "paused", selecting("paused"), {"paused": True, "replicas": 2}),
    ("replicasets", "set", selecting("set"), {"replicas": 0}),
    ("replicationcontrollers", "old", {"template": template("old")}, {"replicas": 2}),
    ("statefulsets", "data", selecting("data", serviceName="web", **CLAIMS), NEW_TEMPLATE),
    ("jobs", "plain", {"template": template("plain", "Never")}, {"suspend": True}),
    ("jobs", "indexed", {"template": template("indexed", "Never")} | INDEXED, {"parallelism": 2}),
    ("services", "web", {"selector": {"app": "web"}, "ports": [{"port": 80}]}, {}),
    (
        "poddisruptionbudgets",
        "web",
        {"selector": {"matchLabels": {"app": "web"}}, "minAvailable": 1},
        {"minAvailable": "50%"},
    ),
]


@contextlib.contextmanager
def controller_manager(
    server, flags=("--controllers=*,-namespace,-garbagecollector,-resourcequota",)
):
    """Runs kube-controller-manager, if the server is the peer."""
    if not hasattr(server, "pids"):
        yield
        return
    url = f"https://127.0.0.1:{server.connection.port}"
    config = {
        "clusters": [{"name": "a", "cluster": {"server": url, "insecure-skip-tls-verify": True}}],
        "users": [{"name": "a", "user": {"token": servers.TOKEN}}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "current-context": "a",
    }
    with tempfile.NamedTemporaryFile("w") as file:
        print(json.dumps(config), file=file, flush=True)
        line = [
            servers.install(servers.PACKAGES[0]) / "kube-controller-manager",
            f"--kubeconfig={file.name}",
            *flags,
            "--feature-gates=DeploymentReplicaSetTerminatingReplicas=true",
            "--kube-api-qps=500",
            "--leader-elect=false",
            "--secure-port=0",
        ]
        with subprocess.Popen(line, stderr=subprocess.DEVNULL) as process:
            try:
                yield
            finally:
                process.kill()


def snapshot(server, paths):
    """The objects of the namespace, by their names without the generated parts."""
    found = {}
    for resource, path in paths.items():
        text = GENERATED.sub("XXXXX", without_choices(must(server, "GET", path)["items"]))
        for item in json.loads(text):
            status = item.get("status", {})
            status["conditions"] = {one["type"]: one for one in status.get("conditions") or []}
            is_new = '"a": "b"' in json.dumps(item)
            name = f"{resource}/{item['metadata']['name']}{'/new' * is_new}"
            found.setdefault(name, []).append(item | {"kind": None, "apiVersion": None})
    return found


def settled(server, paths, pods):
    """The facts, when so many pods exist and nothing changes any more."""

    def quiet():
        if len(must(server, "GET", paths["pods"])["items"]) != pods:
            return None
        before = snapshot(server, paths)
        time.sleep(QUIET_SECONDS)
        return before == snapshot(server, paths) and facts(before)

    return servers.eventually(f"{pods} pods exist", quiet, 120)


def controllers(server, random):
    """Creates the workloads, and changes them."""
    namespace = f"workloads{random.getrandbits(32)}"
    paths = {resource: path.format(namespace) for resource, path in PATHS.items()}
    with controller_manager(server), created(server, "/api/v1/namespaces", namespace) as path:
        servers.eventually(
            "an account", lambda: must(server, "GET", f"{path}/serviceaccounts")["items"], 120
        )
        for resource, name, spec, _ in WORKLOADS:
            must(server, "POST", paths[resource], {"metadata": {"name": name}, "spec": spec})
        yield "created", settled(server, paths, 7)
        for resource, name, _, change in WORKLOADS:
            must(server, "PATCH", f"{paths[resource]}/{name}", {"spec": change})
        yield "changed", settled(server, paths, 9)

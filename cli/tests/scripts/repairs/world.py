"""The cluster of the generated test: its objects, the random changes, and the wait for the
controllers. Nothing here asks the debugger what a change has done: it compares lists of objects."""

import base64
import http.client
import itertools
import json
import ssl
import subprocess
import sys
import tempfile
import urllib.parse
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[4] / "tools/testing"))
import clusters

PATIENCE_SECONDS = 120
CLAIM = "persistentvolumeclaim"
GROUPS = {
    "/api/v1": f"namespace configmap secret service serviceaccount pod {CLAIM} persistentvolume",
    "/apis/apps/v1": "deployment replicaset statefulset controllerrevision",
    "/apis/discovery.k8s.io/v1": "endpointslice",
}
ROOTS = {kind: root for root, kinds in GROUPS.items() for kind in kinds.split()}
# The objects that the authors write. The fate of one can depend only on those of its family.
FAMILIES = {
    "configmap/settings": "settings",
    "secret/login": "login",
    "service/web": "service",
    "deployment/web": "web",
    "configmap/owner": "owner",
    "secret/dependent": "owner",
    f"{CLAIM}/files": "files",
    "statefulset/db": "db",
    **{f"{CLAIM}/data-db-{ordinal}": "db" for ordinal in range(3)},
}
STORAGE = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
SERIALS = itertools.count()


class Api:
    """One connection to the cluster of KUBECONFIG."""

    def __init__(self):
        view = ["kubectl", "config", "view", "--raw", "--flatten", "--minify", "-o", "json"]
        config = json.loads(subprocess.check_output(view))
        server, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
        authority = base64.b64decode(server["certificate-authority-data"]).decode()
        self.tls = ssl.create_default_context(cadata=authority)
        with tempfile.NamedTemporaryFile(buffering=0) as identity:
            identity.write(base64.b64decode(user["client-certificate-data"]))
            identity.write(base64.b64decode(user["client-key-data"]))
            self.tls.load_cert_chain(identity.name)
        address = urllib.parse.urlparse(server["server"]).netloc
        self.connection = http.client.HTTPSConnection(address, context=self.tls)

    def send(self, method, path, body=None, author=None):
        media = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Content-Type": media, "User-Agent": "generator"}
        if author:
            headers |= {"Impersonate-User": author, "Impersonate-Group": "system:masters"}
        self.connection.request(method, path, body and json.dumps(body), headers)
        response = self.connection.getresponse()
        answer = json.load(response)
        assert response.status < 300, f"{method} {path}: {answer}"
        return answer


@dataclass
class State:
    """The objects of the test's namespaces, by their namespace and `KIND/NAME`."""

    revision: int
    objects: dict

    def uid(self, key):
        return self.objects[key]["metadata"]["uid"] if key in self.objects else None

    def of_kind(self, wanted):
        return {key: value for key, value in self.objects.items() if kind_of(key) == wanted}


@dataclass
class Request:
    method: str
    key: tuple
    body: dict | None = None

    def send(self, api, author):
        path = path_of(self.key)
        if self.method == "POST":
            path = path.rpartition("/")[0]
        api.send(self.method, path, self.body, author)

    def __str__(self):
        body = self.body or {}
        shown = body.get("spec", body) if self.method == "POST" else body
        shown = {name: shown[name] for name in shown if name not in ("template", "selector")}
        return f"{self.method} {'/'.join(self.key)} {json.dumps(shown)[:150]}"


def kind_of(key):
    return key[1].partition("/")[0]


def name_of(key):
    return key[1].partition("/")[2]


def namespace_key(namespace):
    return ("", f"namespace/{namespace}")


def path_of(key):
    place = f"/namespaces/{key[0]}" if key[0] else ""
    return f"{ROOTS[kind_of(key)]}{place}/{kind_of(key)}s/{name_of(key)}"


def family_of(key):
    """Returns the namespace and the family, or None for an object that no author writes."""
    if kind_of(key) == "namespace":
        return (name_of(key), "namespace")
    return (key[0], FAMILIES[key[1]]) if key[1] in FAMILIES else None


def read(api, namespaces):
    """Returns None if the cluster has changed while it was read."""
    objects, revisions = {}, set()
    for kind, root in ROOTS.items():
        listed = api.send("GET", f"{root}/{kind}s")
        revisions.add(int(listed["metadata"]["resourceVersion"]))
        for item in listed["items"]:
            metadata = item["metadata"]
            home = item.get("spec", {}).get("claimRef", metadata).get("namespace", metadata["name"])
            if home in namespaces:
                objects[(metadata.get("namespace", ""), f"{kind}/{metadata['name']}")] = item
    return State(min(revisions), objects) if len(revisions) == 1 else None


def unfinished_work(state):
    """Yields what the controllers still have to do."""
    uids = {state.uid(key) for key in state.objects}
    for key, value in state.objects.items():
        metadata, spec, status = value["metadata"], value.get("spec", {}), value.get("status", {})
        owners = metadata.get("ownerReferences", [])
        kind = kind_of(key)
        if "deletionTimestamp" in metadata or any(one["uid"] not in uids for one in owners):
            yield f"delete {key}"
        if kind in ("statefulset", "deployment", "replicaset"):
            counts = {status.get("replicas", 0), status.get("readyReplicas", 0)}
            is_seen = status.get("observedGeneration") == metadata["generation"]
            if counts != {spec["replicas"]} or not is_seen:
                yield f"scale {key}: {status}"
        if kind == "statefulset":
            yield from unfinished_claims(state, key)
        if kind == "pod" and status.get("phase") != "Running":
            yield f"start {key}: {status}"
        if kind == "persistentvolume":
            claim = spec["claimRef"]
            is_waiting = (claim["namespace"], f"{CLAIM}/{claim['name']}") in state.objects
            is_retained = spec["persistentVolumeReclaimPolicy"] == "Retain"
            is_bound = status["phase"] == "Bound" and claim.get("uid") in uids
            is_idle = is_retained and status["phase"] == "Released"
            is_reserved = status["phase"] == "Available" and not is_waiting
            if not (is_bound or is_idle or is_reserved):
                yield f"bind or delete {key}: {status}"
        if kind == CLAIM and "volumeName" in spec and status["phase"] != "Bound":
            yield f"bind {key}: {status}"


def unfinished_claims(state, key):
    spec = state.objects[key]["spec"]
    is_owned = spec["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete"
    for ordinal in range(spec["replicas"]):
        claim = state.objects.get((key[0], f"{CLAIM}/data-db-{ordinal}"))
        has_pod = (key[0], f"pod/db-{ordinal}") in state.objects
        if not claim or not has_pod or bool(claim["metadata"].get("ownerReferences")) != is_owned:
            yield f"give {key} the pod and the claim {ordinal}"


def settle(api, namespaces):
    """Returns the state in which the controllers have nothing left to do."""
    revisions = [None]

    def at_rest():
        state = read(api, namespaces)
        revisions.append(state and state.revision)
        assert state, "the cluster is changing"
        assert not (work := list(unfinished_work(state))), work
        return revisions[-2] == state.revision and state

    return clusters.eventually("rest", at_rest, PATIENCE_SECONDS, 0.03, (AssertionError,))


def creation(random, state, key):
    """Returns a new object, or None if its owner is missing."""
    name, kind = name_of(key), kind_of(key)
    labels = {"app": name}
    container = {"name": "main", "image": "example.com/server:1"}
    pod = {"terminationGracePeriodSeconds": 0, "containers": [container]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    workload = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
    value = {"metadata": {"name": name}}
    if kind in ("configmap", "secret"):
        value["data"] = {field: fresh_text(kind) for field in "ab"}
    if kind == "service":
        value["spec"] = {"selector": labels, "ports": [{"port": 80}]}
    if kind == "deployment":
        value["spec"] = workload
    if kind == CLAIM:
        value["spec"] = STORAGE
    if kind == "statefulset":
        value["spec"] = workload | {
            "replicas": random.choice([1, 2]),
            "persistentVolumeClaimRetentionPolicy": retention(random),
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": STORAGE}],
        }
    if name == "dependent":
        if not (uid := state.uid((key[0], "configmap/owner"))):
            return None
        owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}
        value["metadata"]["ownerReferences"] = [owner]
    return value


def fresh_text(kind):
    text = f"value-{next(SERIALS)}"
    return base64.b64encode(text.encode()).decode() if kind == "secret" else text


def retention(random):
    policies = ["Delete", "Delete", "Retain"]
    return {"whenScaled": random.choice(policies), "whenDeleted": random.choice(policies)}


def edit(random, key):
    """Returns a merge patch."""
    kind = kind_of(key)
    patches = [{"metadata": {"labels": {random.choice("xy"): fresh_text("label")}}}]
    if kind in ("configmap", "secret"):
        patches += [{"data": {field: fresh_text(kind)}} for field in "abc"]
        patches.append({"data": {random.choice("ab"): None}})
    if kind in ("deployment", "statefulset"):
        patches += [{"spec": {"replicas": count}} for count in range(4)]
    if kind == "statefulset":
        patches.append({"spec": {"persistentVolumeClaimRetentionPolicy": retention(random)}})
    return random.choice(patches)


def random_request(random, state, namespace, names):
    """Returns a write of the namespace or of one of `names` in it, or None."""
    own = namespace_key(namespace)
    if own not in state.objects:
        return Request("POST", own, {"metadata": {"name": namespace}})
    if random.random() < 0.06:
        return random.choice([Request("DELETE", own), Request("PATCH", own, edit(random, own))])

    key = (namespace, random.choice(names))
    if name_of(key).startswith("data-db"):
        # Only a claim that no pod uses can go.
        pod = (namespace, f"pod/{name_of(key).removeprefix('data-')}")
        is_unused = key in state.objects and pod not in state.objects
        return Request("DELETE", key) if is_unused else None
    if key not in state.objects:
        return (value := creation(random, state, key)) and Request("POST", key, value)
    return (
        Request("DELETE", key)
        if random.random() < 0.3
        else Request("PATCH", key, edit(random, key))
    )


def make_noise(api, random, state, author):
    """Writes Events and statuses, which no undo may take for a change."""
    for key in state.of_kind("service"):
        for _ in range(random.choice([0, 3, 40])):
            condition = {"type": "Noise", "status": "True", "reason": "Noise"}
            condition |= {
                "message": fresh_text("noise"),
                "lastTransitionTime": "2027-01-01T00:00:00Z",
            }
            api.send(
                "PATCH", f"{path_of(key)}/status", {"status": {"conditions": [condition]}}, author
            )
        about = {"kind": "Service", "namespace": key[0], "name": "web"}
        event = {"metadata": {"generateName": "noise."}, "involvedObject": about}
        api.send("POST", f"/api/v1/namespaces/{key[0]}/events", event, author)

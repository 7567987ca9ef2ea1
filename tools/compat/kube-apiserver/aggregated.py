"""Registers a real kube-apiserver as an aggregated API server, which has one custom kind. The
cluster must serve its API on a loopback address, as `rutter up` does."""

import base64
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import servers

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
import tap
from tap import equal, eventually, step

KUBECTL = str(Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35")
GROUP, NAMESPACE = "fleet.example.com", "aggregated"
BOATS = f"/apis/{GROUP}/v1/namespaces/{NAMESPACE}/boats"
API_SERVICE = f"/apis/apiregistration.k8s.io/v1/apiservices/v1.{GROUP}"
SPEC = {"type": "object", "properties": {"masts": {"type": "integer", "description": "Upright."}}}
SCHEMA = {"openAPIV3Schema": {"type": "object", "properties": {"spec": SPEC}}}
SCALE = {"specReplicasPath": ".spec.masts", "statusReplicasPath": ".status.masts"}
VERSION = {"name": "v1", "served": True, "storage": True, "subresources": {"scale": SCALE}}
DEFINITION = {
    "metadata": {"name": f"boats.{GROUP}"},
    "spec": {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"plural": "boats", "kind": "Boat", "shortNames": ["bt"]},
        "versions": [VERSION | {"schema": SCHEMA}],
    },
}


def send(server, method, path, body=None):
    """The body of a successful answer."""
    media = "application/merge-patch+json" if method == "PATCH" else "application/json"
    answer = server.send(method, path, media, json.dumps(body) if body else "")
    assert answer["code"] < 300, answer
    return answer["body"]


def kubectl(home, *words, manifest=None):
    """Runs kubectl with a cache of its own, and returns what it prints."""
    line = [KUBECTL, f"--cache-dir={home}/cache", f"--namespace={NAMESPACE}", *words]
    text = json.dumps(manifest)
    done = subprocess.run(line, input=text, check=False, capture_output=True, text=True)
    return done.stdout + done.stderr


def boat(name, **spec):
    """A manifest."""
    return {"apiVersion": f"{GROUP}/v1", "kind": "Boat", "metadata": {"name": name}, "spec": spec}


def peer_flags(home, rutter):
    """Writes the peer's certificate and audit policy, and makes it trust what the cluster has
    published."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    for words in [
        "-subj /CN=ca -keyout ca.key -out ca.crt",
        "-subj /CN=peer -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key"
        " -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:peer.default.svc",
    ]:
        subprocess.run(f"{new} {words}".split(), cwd=home, check=True, capture_output=True)
    rules = [{"level": "Metadata", "resources": [{"group": GROUP}]}]
    policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules}
    (home / "policy.json").write_text(json.dumps(policy))

    path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    data = send(rutter, "GET", path)["data"]
    (home / "proxy.crt").write_text(data.pop("requestheader-client-ca-file"))
    del data["client-ca-file"]
    return [
        *(f"--{name}={','.join(json.loads(value))}" for name, value in data.items()),
        f"--requestheader-client-ca-file={home}/proxy.crt",
        f"--tls-cert-file={home}/tls.crt",
        f"--tls-private-key-file={home}/tls.key",
        f"--audit-policy-file={home}/policy.json",
        f"--audit-log-path={home}/audit.log",
    ]


def trust(rutter, file, reason):
    """Sets the caBundle, and waits for the reason of the condition. Returns the condition."""
    bundle = base64.b64encode(file.read_bytes()).decode()
    send(rutter, "PATCH", API_SERVICE, {"spec": {"caBundle": bundle}})

    def condition():
        found = send(rutter, "GET", API_SERVICE)["status"].get("conditions", [])
        return next((one for one in found if one["reason"] == reason), None)

    return eventually(reason, condition, 120)


def register(home, rutter, peer):
    """The steps up to an available server."""
    for server in (rutter, peer):
        send(server, "POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
    send(peer, "POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
    for path in ("/openapi/v2", "/openapi/v3"):
        eventually(path, lambda path=path: GROUP in str(send(peer, "GET", path)["paths"]), 120)

    spec = {"type": "ExternalName", "externalName": "localhost"}
    service = {"metadata": {"name": "peer"}, "spec": spec}
    send(rutter, "POST", "/api/v1/namespaces/default/services", service)
    reference = {"namespace": "default", "name": "peer", "port": peer.connection.port}
    spec = {"group": GROUP, "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
    body = {"metadata": {"name": f"v1.{GROUP}"}, "spec": spec | {"service": reference}}
    send(rutter, "POST", API_SERVICE.rsplit("/", 1)[0], body)

    with step("a server with a wrong certificate is unavailable"):
        assert "certificate" in trust(rutter, home / "proxy.crt", "FailedDiscoveryCheck")["message"]
        answer = rutter.send("GET", BOATS)
        assert answer["code"] == 503 and f"v1.{GROUP}" in answer["body"]["message"], answer
    with step("the server becomes available"):
        equal(trust(rutter, home / "ca.crt", "Passed")["message"], "all checks passed")
        eventually("OpenAPI", lambda: GROUP in str(send(rutter, "GET", "/openapi/v3")), 120)


def connections(peer):
    """The established TCP connections to the peer."""
    return Path("/proc/net/tcp").read_text().count(f":{peer.connection.port:04X} 01 ")


def collect_garbage(rutter):
    """Deletes owners with each policy. Only orphans and the dependents of live owners stay."""
    maps = f"/api/v1/namespaces/{NAMESPACE}/configmaps"

    def create(path, name, **metadata):
        body = (boat(name) if path == BOATS else {}) | {"metadata": {"name": name} | metadata}
        return send(rutter, "POST", path, body)

    wanted = {}
    for at, (owners, dependents) in enumerate([(maps, BOATS), (BOATS, maps), (BOATS, BOATS)]):
        for policy in ("Background", "Foreground", "Orphan", "Live"):
            name = f"gc{at}-{policy.lower()}"
            owner = create(owners, name)
            reference = {"name": name, "uid": owner["metadata"]["uid"], "blockOwnerDeletion": True}
            reference |= {field: owner[field] for field in ("apiVersion", "kind")}
            create(dependents, f"{name}-child", ownerReferences=[reference])
            if policy == "Live":
                wanted |= {name: 0, f"{name}-child": 1}
            else:
                send(rutter, "DELETE", f"{owners}/{name}", {"propagationPolicy": policy})
                wanted |= {f"{name}-child": 0} if policy == "Orphan" else {}

    def is_collected():
        found = [one for path in (maps, BOATS) for one in send(rutter, "GET", path)["items"]]
        ours = [one["metadata"] for one in found if one["metadata"]["name"].startswith("gc")]
        equal({one["name"]: len(one.get("ownerReferences", [])) for one in ours}, wanted)
        return True

    eventually("the collection", is_collected, 120, 1, AssertionError)


def use(home, rutter, peer):
    """The steps of clients."""
    with step("kubectl finds the kind, and creates and lists objects"):
        equal(kubectl(home, "apply", "-f-", manifest=boat("a")), f"boat.{GROUP}/a created\n")
        equal(kubectl(home, "get", "bt", "-oname"), f"boat.{GROUP}/a\n")
        assert "unknown field" in kubectl(home, "apply", "-f-", manifest=boat("b", sails=1))
    for output in ("plaintext", "plaintext-openapiv2"):
        with step(f"kubectl explains the kind in {output}"):
            text = kubectl(home, "explain", "boats.spec.masts", f"--output={output}")
            assert "Upright." in text, text

    with step("the server sees the user of the request"):
        ann = servers.cluster(os.environ["KUBECONFIG"])
        forged = {"X-Remote-User": "bob", "X-Remote-Group": "bobs", "Audit-ID": "of-ann"}
        headers = {"User": "ann", "Uid": "7", "Group": "system:masters", "Extra-a.dev%2Fkey": "1"}
        ann.headers |= forged | {f"Impersonate-{name}": value for name, value in headers.items()}
        send(ann, "GET", BOATS)
        events = map(json.loads, (home / "audit.log").read_text().splitlines())
        user = next(event["user"] for event in events if event["auditID"] == "of-ann")
        equal(user["groups"], ["system:masters", "system:authenticated"])
        equal((user["username"], user["uid"], user["extra"]["a.dev/key"]), ("ann", "7", ["1"]))

    with step("a watch gets each event as it happens"):
        watcher = servers.cluster(os.environ["KUBECONFIG"]).connection
        watcher.request("GET", f"{BOATS}?watch=1")
        events = watcher.getresponse()
        equal(json.loads(events.readline())["type"], "ADDED")
        send(peer, "PATCH", f"{BOATS}/a", {"spec": {"masts": 2}})
        equal(json.loads(events.readline())["object"]["spec"], {"masts": 2})
        watcher.close()
    with step("a connection is upgraded to a WebSocket"):
        watcher = servers.cluster(os.environ["KUBECONFIG"]).connection
        headers = {"Connection": "Upgrade", "Upgrade": "websocket", "Origin": "http://localhost"}
        headers |= {"Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "A" * 22 + "=="}
        watcher.request("GET", f"{BOATS}?watch=1", headers=headers)
        response = watcher.getresponse()
        equal(response.status, 101)
        assert b'"type":"ADDED"' in response.fp.read(32)
        watcher.close()

    with step("120 watches share two connections"):
        watchers = [servers.cluster(os.environ["KUBECONFIG"]).connection for _ in range(120)]
        before = connections(peer)
        for watcher in watchers:
            watcher.request("GET", f"{BOATS}?watch=1")
            equal(json.loads(watcher.getresponse().readline())["type"], "ADDED")
        # The member's own calls may have opened some too.
        assert connections(peer) - before < 6
        for watcher in watchers:
            watcher.close()
    # These two work while the garbage is collected.
    kubectl(home, "create", "quota", "boats", f"--hard=count/boats.{GROUP}=99")
    kubectl(home, "autoscale", "boat/a", "--min=3", "--max=5")
    with step("dependents follow their owners across both servers"):
        collect_garbage(rutter)
    with step("a quota counts the server's objects"):
        path = f"/api/v1/namespaces/{NAMESPACE}/resourcequotas/boats"
        used = {f"count/boats.{GROUP}": str(len(send(peer, "GET", BOATS)["items"]))}
        eventually("the count", lambda: send(rutter, "GET", path)["status"]["used"] == used, 120)
    with step("an autoscaler scales the server's object"):
        eventually("3", lambda: send(peer, "GET", f"{BOATS}/a")["spec"] == {"masts": 3}, 120)

    with step("a namespace goes after its objects on the server"):
        path = f"/api/v1/namespaces/{NAMESPACE}"
        send(rutter, "DELETE", path)
        eventually("no namespace", lambda: rutter.send("GET", path)["code"] == 404, 120)
        equal(send(peer, "GET", BOATS)["items"], [])


def main():
    """Runs the steps, and removes the APIService."""
    rutter = servers.cluster(os.environ["KUBECONFIG"])
    with tempfile.TemporaryDirectory(prefix="aggregated-") as directory:
        home = Path(directory)
        try:
            with servers.kube_apiserver(flags=peer_flags(home, rutter)) as peer:
                rutter.connection.close()
                register(home, rutter, peer)
                use(home, rutter, peer)
        except servers.Unavailable as reason:
            print(f"SKIPPED aggregated: {reason}")
        finally:
            rutter.connection.close()
            rutter.send("DELETE", API_SERVICE)
            rutter.send("DELETE", "/api/v1/namespaces/default/services/peer")
    tap.done()


if __name__ == "__main__":
    main()

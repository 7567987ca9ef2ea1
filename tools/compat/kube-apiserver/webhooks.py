"""What admission webhooks receive."""

import base64
import contextlib
import http.server
import json
import ssl
import subprocess
import tempfile
import threading
from pathlib import Path

from servers import eventually
from steps import created, facts, send
from workloads import template

ROOT = "/apis/admissionregistration.k8s.io/v1"
P256 = "ec -pkeyopt ec_paramgen_curve:P-256"


class Handler(http.server.BaseHTTPRequestHandler):
    """Records the administrator's reviews, and allows all."""

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        if not request.pop("userInfo")["username"].startswith("system:"):
            self.server.received.append((self.path, request))
        review["response"] = {"uid": request["uid"], "allowed": True}
        body = json.dumps(review).encode()
        head = b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n"
        self.wfile.write(head % len(body) + body)


@contextlib.contextmanager
def serving(received, handler=Handler):
    """Yields the clientConfig of a new webhook."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.TemporaryDirectory() as home:
        signed = "-CA ca -CAkey ca.key -addext subjectAltName=IP:127.0.0.1"
        lines = {"ca": f"{P256} -addext basicConstraints=CA:TRUE", "hook": f"{P256} {signed}"}
        for name, rest in lines.items():
            files = f"-config /dev/null -out {name} -keyout {name}.key -subj /CN={name}"
            line = f"openssl req -x509 -nodes {files} -newkey {rest}"
            subprocess.run(line.split(), cwd=home, check=True, capture_output=True)
        context.load_cert_chain(f"{home}/hook", f"{home}/hook.key")
        bundle = base64.b64encode(Path(home, "ca").read_bytes()).decode()
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.received = received
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        yield {"url": f"https://127.0.0.1:{server.server_port}", "caBundle": bundle}
        server.shutdown()


@contextlib.contextmanager
def registered(server, kind, namespace, clients, received):
    """Registers webhooks for all writes in a namespace, and waits until the first is called."""
    rule = {name: ["*"] for name in ("operations", "apiGroups", "apiVersions")}
    usual = {
        "rules": [rule | {"resources": ["*/*"], "scope": "Namespaced"}],
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "admissionReviewVersions": ["v1"],
        "failurePolicy": "Ignore",
        "sideEffects": "None",
    }
    hooks = [
        usual | {"name": f"{name}.a.b", "clientConfig": to | {"url": f"{to['url']}//./{name}"}}
        for name, to in clients.items()
    ]

    def is_called():
        secrets = f"/api/v1/namespaces/{namespace}/secrets?dryRun=All"
        send(server, "POST", secrets, {"metadata": {"name": "a"}})
        return any(next(iter(clients)) in path for path, _ in received)

    with created(server, f"{ROOT}/{kind}webhookconfigurations", namespace, webhooks=hooks):
        eventually("the webhook is called", is_called, 60)
        yield


def writes():
    """The method, the path below the namespace, and the body of each request."""
    named, label = {"metadata": {"name": "a"}}, {"metadata": {"labels": {"k": "v"}}}
    service = {"type": "NodePort", "ports": [{"port": 80}]}
    pod = template("a")["spec"]
    return [
        ("POST", "secrets", named | {"stringData": {"k": "v"}}),
        ("PUT", "secrets/a?fieldValidation=Strict", named),
        ("PATCH", "secrets/a?dryRun=All", label),
        ("DELETE", "secrets/a?dryRun=All&propagationPolicy=Orphan", None),
        ("DELETE", "secrets", None),
        ("POST", "services", named | {"spec": service}),
        ("PATCH", "services/a", {"spec": {"type": "ClusterIP"}}),
        ("PATCH", "services/a/status", label),
        ("DELETE", "services/a", {"gracePeriodSeconds": 3}),
        ("POST", "serviceaccounts/default/token", {"spec": {"audiences": ["a"]}}),
        ("POST", "pods", named | {"spec": pod}),
        ("PATCH", "pods/a", label | {"status": {"message": "ignored"}}),
        ("PATCH", "pods/a/status", {"status": {"message": "a"}}),
        ("POST", "pods/a/binding?dryRun=All", named | {"target": {"name": "a"}}),
        ("GET", "pods/a/exec?command=a&stdout=true", None),
        ("POST", "pods/a/eviction", named),
        ("POST", "jobs?dryRun=All", named | {"spec": {"template": template("a", "Never")}}),
    ]


def reviews(server, _):
    """The reviews of a mutating and of a validating webhook."""
    received = []
    with (
        created(server, "/api/v1/namespaces", "reviews") as namespace,
        serving(received) as client,
        registered(server, "mutating", "reviews", {"mutating": client}, received),
        registered(server, "validating", "reviews", {"validating": client}, received),
    ):
        send(server, "POST", f"{namespace}/serviceaccounts", {"metadata": {"name": "default"}})
        for method, path, body in writes():
            received.clear()
            root = "apis/batch" if path.startswith("jobs") else "api"
            manager = "&fieldManager=first" if "?" in path else "?fieldManager=first"
            send(server, method, f"/{root}/v1/namespaces/reviews/{path}{manager}", body)
            yield f"review of {method} {path}", facts(dict(received))

"""What admission webhooks receive, and with which certificates they are called."""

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
P256, P384, P521 = (f"ec -pkeyopt ec_paramgen_curve:P-{bits}" for bits in (256, 384, 521))
# The keys of the authority and of the server, and further options of the server's certificate.
CERTIFICATES = {
    "rsa": ("rsa:2048", "rsa:2048", ""),
    "ed25519": ("ed25519", "ed25519", ""),
    "p521-authority": (P521, P256, "-sha512"),
    "p521-server": (P256, P521, ""),
    "p384-sha512": (P384, P384, "-sha512"),
    "p256-sha512": (P256, P256, "-sha512"),
    "ca-flag": (P256, P256, "-addext basicConstraints=CA:TRUE"),
    "only-for-clients": (P256, P256, "-addext extendedKeyUsage=clientAuth"),
    "ca-flag-for-clients": (
        P256,
        P256,
        "-addext basicConstraints=CA:TRUE -addext extendedKeyUsage=clientAuth",
    ),
}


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
def serving(received, authority=P256, key=P256, options=""):
    """Yields the clientConfig of a new webhook."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.TemporaryDirectory() as home:
        signed = f"-CA ca -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 {options}"
        lines = {"ca": f"{authority} -addext basicConstraints=CA:TRUE", "hook": f"{key} {signed}"}
        for name, rest in lines.items():
            files = f"-config /dev/null -out {name} -keyout {name}.key -subj /CN={name}"
            line = f"openssl req -x509 -nodes {files} -newkey {rest}"
            subprocess.run(line.split(), cwd=home, check=True, capture_output=True)
        context.load_cert_chain(f"{home}/hook", f"{home}/hook.key")
        bundle = base64.b64encode(Path(home, "ca").read_bytes()).decode()
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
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


def certificates(server, _):
    """The forms of certificates with which a webhook is reached."""
    received = []
    with contextlib.ExitStack() as stack:
        enter = stack.enter_context
        clients = {name: enter(serving(received, *form)) for name, form in CERTIFICATES.items()}
        for name in ("ca-flag", "p521-server"):
            clients[f"unknown-{name}"] = clients[name] | {
                "caBundle": clients["p256-sha512"]["caBundle"]
            }
        enter(created(server, "/api/v1/namespaces", "certificates"))
        enter(registered(server, "validating", "certificates", clients, received))
    yield "certificates", {path: "called" for path, _ in received}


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

"""Shows one table of certificates to each kind of outgoing TLS connection. The right verdicts are
those of Go, for which kubectl stands.

A server shows the next certificate of the table on each connection, so a caller only has to connect
often enough. The caller has accepted a certificate if it sends a request."""

import base64
import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import table

sys.path += [str(Path(__file__).resolve().parents[1] / name) for name in ("", "kube-apiserver")]
import servers  # noqa: E402
import tap  # noqa: E402

import clusters  # noqa: E402  # isort: skip (tap sets the path)

RUTTER = os.environ["RUTTER"]
KUBECTL = Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35"
PODS = "/api/v1/namespaces/default/pods"
PATIENCE = 150
# Whose certificates a caller trusts.
OWN_BUNDLE, MACHINE, ANYONE = "its own CAs", "the machine's CAs", "no verification"


class Trial:
    """One pass through the table."""

    def __init__(self, trust):
        self.trust = trust
        self.verdicts = {}
        self.listener = socket.create_server(("", 0))
        self.port = self.listener.getsockname()[1]
        self.url = f"https://localhost:{self.port}"
        self.name = f"trial{self.port}"
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        with self.listener:
            for title, context in CONTEXTS.items():
                while title not in self.verdicts:
                    # A caller that has given up without an alert has not judged the certificate.
                    with contextlib.suppress(OSError):
                        self.verdicts[title] = judge(context, self.listener.accept()[0])

    def repeat(self, connect=lambda: None, pause=0.05):
        """Calls `connect` until the table has ended."""

        def has_ended():
            connect()
            return len(self.verdicts) == len(CONTEXTS)

        tap.eventually("a connection for each certificate", has_ended, PATIENCE, pause)

    def settings(self, bundle, unverified=None):
        """Returns the fields that configure this trust, given the names of the two fields."""
        encoded = base64.b64encode(ROOTS.read_bytes()).decode()
        return {OWN_BUNDLE: {bundle: encoded}, MACHINE: {}, ANYONE: {unverified: True}}[self.trust]

    def file(self, content):
        (HOME / self.name).write_text(json.dumps(content))
        return HOME / self.name

    def kubeconfig(self, **more):
        trust = self.settings("certificate-authority-data", "insecure-skip-tls-verify")
        return self.file(
            {
                "clusters": [{"name": "a", "cluster": {"server": self.url} | trust | more}],
                "users": [{"name": "a", "user": {"token": "a"}}],
                "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
                "current-context": "a",
            }
        )


def judge(context, connection):
    """Returns whether the client sends a request, or False if it sends an alert."""
    connection.settimeout(30)
    try:
        with context.wrap_socket(connection, server_side=True) as stream:
            if not stream.recv(65_536):
                raise ConnectionAbortedError
            stream.sendall(b"HTTP/1.1 404 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
    except OSError as error:
        if "ALERT" not in str(error):
            raise
        return False
    return True


def quietly(*line):
    subprocess.run(line, capture_output=True, check=False)


@contextlib.contextmanager
def created(path, name, server=None, **fields):
    server = server or API
    answer = server.send("POST", path, body=json.dumps({"metadata": {"name": name}} | fields))
    assert answer["code"] == 201, answer
    try:
        yield f"{path}/{name}"
    finally:
        server.send("DELETE", f"{path}/{name}")


def verdicts_of_go(trust, name):
    trial = Trial(trust)
    file = trial.kubeconfig(**{"tls-server-name": name})
    trial.repeat(lambda: quietly(KUBECTL, "--kubeconfig", file, "get", "--raw=/"))
    return trial.verdicts


def command_line(trial, **more):
    file = trial.kubeconfig(**more)
    trial.repeat(lambda: quietly(RUTTER, "status", "--kubeconfig", file))


def proxy_of_the_command_line(trial):
    command_line(trial, **{"server": "https://cluster.test", "proxy-url": trial.url})


def admission_webhook(trial):
    rule = {name: ["*"] for name in ("operations", "apiGroups", "apiVersions")}
    hook = {
        "name": "a.b.c",
        "rules": [rule | {"resources": ["secrets"]}],
        "clientConfig": {"url": trial.url} | trial.settings("caBundle"),
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    }
    path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    with created(path, trial.name, webhooks=[hook]):
        secret = json.dumps({"metadata": {"name": "a"}})
        trial.repeat(lambda: API.send("POST", "/api/v1/namespaces/default/secrets", body=secret))


def conversion_webhook(trial):
    group = f"{trial.name}.test"
    version = {"served": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    client = {"url": trial.url} | trial.settings("caBundle")
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": client}
    spec = {
        "group": group,
        "scope": "Cluster",
        "names": {"kind": "Thing", "plural": "things"},
        "versions": [version | {"name": name, "storage": name == "v1"} for name in ("v1", "v2")],
        "conversion": {"strategy": "Webhook", "webhook": webhook},
    }
    thing = json.dumps({"apiVersion": f"{group}/v2", "kind": "Thing", "metadata": {"name": "a"}})
    path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    with created(path, f"things.{group}", spec=spec):
        trial.repeat(lambda: API.send("POST", f"/apis/{group}/v2/things", body=thing))


def aggregated_server(trial):
    """Each APIService is checked at once, and then only rarely, so this makes many."""
    service = {"type": "ExternalName", "externalName": "localhost"}
    spec = trial.settings("caBundle", "insecureSkipTLSVerify") | {
        "service": {"namespace": "default", "name": "tls", "port": trial.port},
        "group": f"{trial.name}.test",
        "groupPriorityMinimum": 1,
        "versionPriority": 1,
    }
    with contextlib.ExitStack() as stack:
        stack.enter_context(created("/api/v1/namespaces/default/services", "tls", spec=service))
        for version in (f"v{number + 1}" for number in range(len(CONTEXTS))):
            path, name = "/apis/apiregistration.k8s.io/v1/apiservices", f"{version}.{spec['group']}"
            stack.enter_context(created(path, name, spec=spec | {"version": version}))
        trial.repeat()


def pull(trial, host):
    """Each pod pulls its own image once, and then backs off."""
    with contextlib.ExitStack() as stack:
        for number in range(len(CONTEXTS)):
            spec = {"containers": [{"name": "a", "image": f"{host}/image{number}"}]}
            stack.enter_context(created(PODS, f"{trial.name}-{number}", spec=spec | HOST_POD))
        trial.repeat()


def registry(trial):
    pull(trial, "registry.test")


def proxy_of_a_registry(trial):
    pull(trial, "distant.test")


def probe(trial):
    check = {"httpGet": {"scheme": "HTTPS", "port": trial.port}, "periodSeconds": 1}
    container = {"name": "a", "image": "rutter.dev/hello", "readinessProbe": check}
    with created(PODS, trial.name, spec={"containers": [container]} | HOST_POD):
        trial.repeat()


def proxy_to_a_pod(trial):
    container = {"name": "a", "image": "rutter.dev/hello"}
    with created(PODS, trial.name, spec={"containers": [container]} | HOST_POD):
        trial.repeat(lambda: API.send("GET", f"{PODS}/https:{trial.name}:{trial.port}/proxy/"))


@contextlib.contextmanager
def member(trial, *flags):
    """Runs a further member, and yields a function that sends it a token."""
    (port,) = clusters.free_ports(1)

    def present(token):
        servers.Server(f"https://127.0.0.1:{port}", servers.unverified(), token).send("GET", "/api")

    with (
        tempfile.TemporaryDirectory() as home,
        clusters.member([RUTTER], home, port, "--found", *flags),
    ):
        yield present


def token_webhook(trial):
    with member(trial, "--authentication-token-webhook-config-file", trial.kubeconfig()) as present:
        trial.repeat(lambda: present(os.urandom(8).hex()))


def openid_issuer(trial):
    """The keys of an issuer are fetched only rarely, so this makes many."""
    urls = [f"{trial.url}/{number}" for number in range(len(CONTEXTS))]
    trust = {"certificateAuthority": ROOTS.read_text()} if trial.trust == OWN_BUNDLE else {}
    usual = {"claimMappings": {"username": {"claim": "sub", "prefix": ""}}}
    issuers = [usual | {"issuer": trust | {"url": url, "audiences": ["a"]}} for url in urls]
    kind = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration"}
    with member(trial, "--authentication-config", trial.file(kind | {"jwt": issuers})) as present:
        trial.repeat(lambda: [present(unsigned_token(url)) for url in urls], pause=1)


def unsigned_token(issuer):
    parts = [{"alg": "RS256"}, {"iss": issuer, "aud": "a", "sub": "a", "exp": 2**32}, {}]
    encoded = (base64.urlsafe_b64encode(json.dumps(part).encode()) for part in parts)
    return b".".join(encoded).decode().replace("=", "")


def cloud_provider(trial):
    """A member backs off after a failure, so it is started again for each certificate."""
    flags = ["--cloud", trial.url, "--cloud-ca-file", ROOTS]
    flags += ["--cloud-cert-file", HOME / "chain0-0", "--cloud-key-file", HOME / "chain0-0.key"]
    while (count := len(trial.verdicts)) < len(CONTEXTS):
        with member(trial, *flags):
            tap.eventually("a call", lambda: len(trial.verdicts) > count, PATIENCE, 0.01)


HOST_POD = {"hostNetwork": True, "terminationGracePeriodSeconds": 1}
# Each caller, and the kinds of trust that it can have.
CALLERS = {
    command_line: [OWN_BUNDLE, MACHINE, ANYONE],
    proxy_of_the_command_line: [MACHINE],
    admission_webhook: [OWN_BUNDLE, MACHINE],
    conversion_webhook: [OWN_BUNDLE, MACHINE],
    aggregated_server: [OWN_BUNDLE, MACHINE, ANYONE],
    proxy_to_a_pod: [ANYONE],
    token_webhook: [OWN_BUNDLE, MACHINE],
    openid_issuer: [OWN_BUNDLE, MACHINE],
    cloud_provider: [OWN_BUNDLE],
    probe: [ANYONE],
    registry: [MACHINE],
    proxy_of_a_registry: [MACHINE],
}


def compare(trials):
    verified = {name: verdicts_of_go(OWN_BUNDLE, name) for name in ("localhost", table.SERVICE)}
    unverified = verdicts_of_go(ANYONE, "localhost")
    # Go cannot parse this one. Where nothing is verified, refusing it would protect nobody.
    unverified["negative serial number"] = True
    with tap.step("Go accepts some certificates, and refuses others"):
        tap.equal(
            [verified["localhost"][title] for title in ("req -x509", "expired")], [True, False]
        )

    for (caller, trust), trial in trials.items():
        name = table.SERVICE if caller is aggregated_server else "localhost"
        with tap.step(f"{caller.__name__.replace('_', ' ')}, with {trust}"):
            caller(trial)
            wrong = [
                f"only {'Go' if is_accepted else 'Rutter'} accepts: {title}"
                for title, is_accepted in (
                    unverified if trust == ANYONE else verified[name]
                ).items()
                if trial.verdicts[title] != is_accepted
            ]
            assert not wrong, "\n".join(wrong)


with tempfile.TemporaryDirectory() as folder:
    HOME = Path(folder)
    CONTEXTS, ROOTS = table.build(HOME)
    TRIALS = {(caller, trust): Trial(trust) for caller in CALLERS for trust in CALLERS[caller]}
    os.environ["SSL_CERT_FILE"] = str(ROOTS)
    PROXY = [f"HTTPS_PROXY={TRIALS[proxy_of_a_registry, MACHINE].url}"]
    PROXY.append("NO_PROXY=localhost,127.0.0.1,registry.test")
    MIRROR = f"--registry=registry.test={TRIALS[registry, MACHINE].url}"
    with clusters.up(["env", *PROXY, RUTTER], MIRROR, members=1, port=24_443) as cluster:
        API = servers.cluster(cluster.kubeconfig)
        compare(TRIALS)
tap.done()

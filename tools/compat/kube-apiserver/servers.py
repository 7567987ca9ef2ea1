"""The two servers of the comparison: the cluster of KUBECONFIG, and a kube-apiserver with its
etcd."""

import base64
import contextlib
import http.client
import json
import select
import ssl
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

import yaml

sys.path.append(str(Path(__file__).resolve().parents[2] / "testing"))
from clusters import eventually, free_ports  # noqa: E402

ROOT = Path(__file__).resolve().parents[3]
PACKAGES = ["kubernetes-server=1.34.3", "etcd=3.4.16"]
# The features of this kube-apiserver that Kubernetes 1.36 enables by default.
FEATURES = [
    "ContainerRestartRules",
    "DRAConsumableCapacity",
    "DRADeviceBindingConditions",
    "DRADeviceTaints",
    "DRAExtendedResource",
    "DRAPartitionableDevices",
    "DeploymentReplicaSetTerminatingReplicas",
    "EnvFiles",
    "HPAConfigurableTolerance",
    "HostnameOverride",
    "ImageVolume",
    "MutableCSINodeAllocatableCount",
    "RelaxedServiceNameValidation",
    "StrictIPCIDRValidation",
]
START_SECONDS = 240
TOKEN = "comparison"


class Unavailable(Exception):
    """The peer's programs cannot be installed."""


class Server:
    """One connection to an API server."""

    def __init__(self, url, context, token):
        self.context = context
        self.connection = http.client.HTTPSConnection(urlsplit(url).netloc, context=context)
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}

    def send(self, method, path, content_type="application/json", body=""):
        """Returns the answer's code, warnings and body."""
        headers = self.headers | {"Content-Type": content_type}
        if self.connection.sock and select.select([self.connection.sock], [], [], 0)[0]:
            # The server has closed the idle connection. The request opens a new one.
            self.connection.close()
        self.connection.request(method, path, body.encode(), headers)
        response = self.connection.getresponse()
        text = response.read()
        return {
            "code": response.status,
            "warnings": response.headers.get_all("Warning", []),
            "body": json.loads(text) if text.startswith(b"{") else {},
        }


def unverified():
    """TLS settings for a local server with a certificate of its own."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def cluster(kubeconfig):
    """The first cluster of a kubeconfig, as its first user."""
    config = yaml.safe_load(Path(kubeconfig).read_text())
    user, context = config["users"][0]["user"], unverified()
    if "client-key-data" in user:
        with tempfile.NamedTemporaryFile() as file:
            for part in ("client-certificate-data", "client-key-data"):
                file.write(base64.b64decode(user[part]) + b"\n")
            file.flush()
            context.load_cert_chain(file.name)
    return Server(config["clusters"][0]["cluster"]["server"], context, user.get("token"))


def install(package):
    """The directory of a package's programs."""
    line = [ROOT / "tools/scripts/conda-package", package]
    done = subprocess.run(line, check=False, capture_output=True, text=True)
    if done.returncode:
        raise Unavailable(done.stderr.strip().splitlines()[-1])
    return Path(done.stdout.strip())


def command_lines(home, port, etcd_port):
    """The command lines of etcd and kube-apiserver."""
    kubernetes, etcd = map(install, PACKAGES)
    key, tokens, url = home / "key.pem", home / "tokens.csv", f"http://127.0.0.1:{etcd_port}"
    generate = ["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key]
    subprocess.run(generate, check=True)
    tokens.write_text(f"{TOKEN},admin,admin,system:masters\n")
    return [
        etcd / "etcd",
        f"--data-dir={home}/etcd",
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
        "--listen-peer-urls=http://127.0.0.1:0",
        "--unsafe-no-fsync",
    ], [
        kubernetes / "kube-apiserver",
        f"--etcd-servers={url}",
        f"--cert-dir={home}",
        f"--secure-port={port}",
        "--bind-address=127.0.0.1",
        "--advertise-address=192.0.2.254",
        f"--token-auth-file={tokens}",
        f"--service-account-key-file={key}",
        f"--service-account-signing-key-file={key}",
        "--service-account-issuer=https://kubernetes.default.svc",
        "--service-cluster-ip-range=10.96.0.0/16",
        "--allow-privileged",
        "--watch-cache=false",
        "--feature-gates=" + ",".join(f"{feature}=true" for feature in FEATURES),
    ]


@contextlib.contextmanager
def kube_apiserver(production=False, flags=(), has_watch_cache=False):
    """Runs a kube-apiserver without controllers. Raises Unavailable if it cannot be installed.
    With `production`, it has its watch cache and default features, and etcd writes to the disk.
    `flags` are added to kube-apiserver's own.
    The result's `pids` are those of etcd and kube-apiserver."""
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kube-apiserver-")))
        log = stack.enter_context((home / "log").open("w"))
        port, etcd_port = free_ports(2)
        processes = []
        omitted = ("--unsafe-no-fsync", "--watch-cache", "--feature-gates") if production else ()
        omitted += ("--watch-cache",) if has_watch_cache else ()
        etcd, kubernetes = command_lines(home, port, etcd_port)
        for line in (etcd, [*kubernetes, *flags]):
            line = [word for word in line if not str(word).startswith(omitted)]
            processes.append(stack.enter_context(subprocess.Popen(line, stdout=log, stderr=log)))
            stack.callback(processes[-1].kill)

        def ready_server():
            assert all(child.poll() is None for child in processes), "a server has exited"
            server = Server(f"https://127.0.0.1:{port}", unverified(), TOKEN)
            return server if server.send("GET", "/readyz")["code"] == 200 else None

        try:
            server = eventually("kube-apiserver", ready_server, START_SECONDS, retry_on=OSError)
        except AssertionError as error:
            error.add_note((home / "log").read_text()[-2000:])
            raise
        server.pids = [child.pid for child in processes]
        yield server

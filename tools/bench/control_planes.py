"""Starts a replicated control plane of Rutter or of Kubernetes, with the same durability and
authorization."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from measured import Measured, clusters, servers

RUTTER_PORT = 8643
WAIT_SECONDS, POLL_SECONDS = 180, 0.05
# The client's rate limit of the controller manager and the scheduler. The defaults are 20 and 50.
REQUESTS_PER_SECOND = 10_000
# A control plane is idle while it uses less than this share of a core.
IDLE_CORES = 0.25


def wait_until(what, condition):
    # A server that is starting refuses connections.
    return clusters.eventually(what, condition, WAIT_SECONDS, POLL_SECONDS, retry_on=OSError)


class ControlPlane(Measured):
    """`leader` returns the URL of the API server beside the Raft leader. `began` is the time at
    which the first process was started."""

    def __init__(self, kubeconfig, processes, leader, began):
        super().__init__(servers.cluster(kubeconfig), processes)
        self.kubeconfig, self.leader, self.began = kubeconfig, leader, began

    def administrator(self):
        """A new connection to the leader."""
        server = servers.Server(self.leader(), self.server.context, None)
        server.headers = self.server.headers
        return Measured(server, self.processes)

    def cpu_seconds(self):
        return sum(self.cpu().values())

    def memory(self):
        """The sum of the proportional set sizes in MiB, so shared code counts once."""
        texts = [Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in self.processes.values()]
        return sum(int(text.split("\nPss:")[1].split()[0]) for text in texts) / 1024

    def settle(self):
        def is_idle():
            before = self.cpu_seconds()
            time.sleep(0.5)
            return self.cpu_seconds() - before < 0.5 * IDLE_CORES

        wait_until("the control plane to be idle", is_idle)


@contextlib.contextmanager
def rutter(program, count):
    began = time.monotonic()
    with clusters.up([program], members=count, nodes=0, port=RUTTER_PORT, below=".") as cluster:
        processes = {member["name"]: member["pid"] for member in cluster.members()}
        yield ControlPlane(
            cluster.kubeconfig, processes, lambda: f"https://{cluster.leader()['api']}", began
        )


class Replica:
    """The command lines of one machine of a Kubernetes control plane. As with kubeadm, its API
    server uses the machine's own etcd."""

    def __init__(self, home, number, ports):
        self.home, self.name, self.port = home, f"m{number}", ports[0]
        self.url = f"https://127.0.0.1:{self.port}"
        self.etcd_url, self.peer_url = (f"http://127.0.0.1:{port}" for port in ports[1:])
        self.kubeconfig = home / f"{self.name}.kubeconfig"
        write_kubeconfig(self.kubeconfig, self.url)

    def etcd(self, replicas):
        return [
            "etcd",
            f"--name={self.name}",
            f"--data-dir={self.home}/{self.name}",
            f"--listen-client-urls={self.etcd_url}",
            f"--advertise-client-urls={self.etcd_url}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            "--initial-cluster=" + ",".join(f"{one.name}={one.peer_url}" for one in replicas),
            f"--quota-backend-bytes={8 * 2**30}",
        ]

    def api_server(self):
        return [
            "kube-apiserver",
            f"--etcd-servers={self.etcd_url}",
            f"--secure-port={self.port}",
            "--bind-address=127.0.0.1",
            "--advertise-address=192.0.2.254",
            "--endpoint-reconciler-type=none",
            f"--tls-cert-file={self.home}/certificate.pem",
            f"--tls-private-key-file={self.home}/key.pem",
            f"--token-auth-file={self.home}/tokens.csv",
            "--authorization-mode=Node,RBAC",
            f"--service-account-key-file={self.home}/key.pem",
            f"--service-account-signing-key-file={self.home}/key.pem",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-cluster-ip-range=10.96.0.0/16",
            # Shortens the cleanup between the cases.
            "--delete-collection-workers=32",
        ]

    def controller_manager(self):
        return [
            "kube-controller-manager",
            f"--kubeconfig={self.kubeconfig}",
            "--secure-port=0",
            f"--root-ca-file={self.home}/certificate.pem",
            f"--service-account-private-key-file={self.home}/key.pem",
            f"--kube-api-qps={REQUESTS_PER_SECOND}",
            f"--kube-api-burst={REQUESTS_PER_SECOND}",
            # The nodes send no heartbeats.
            "--node-monitor-grace-period=1h",
        ]

    def scheduler(self):
        path = self.home / f"{self.name}-scheduler.json"
        limits = {"qps": REQUESTS_PER_SECOND, "burst": REQUESTS_PER_SECOND}
        configuration = {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": str(self.kubeconfig), **limits},
            # Otherwise the schedulers on standby would also decode every pod.
            "delayCacheUntilActive": True,
        }
        path.write_text(json.dumps(configuration))
        return ["kube-scheduler", f"--config={path}", "--secure-port=0"]

    def etcd_has(self, metric):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"{self.etcd_url}/metrics") as page:
            return f"\n{metric} 1\n" in page.read().decode()

    def is_ready(self):
        server = servers.Server(self.url, servers.unverified(), servers.TOKEN)
        return server.send("GET", "/readyz")["code"] == 200


def write_kubeconfig(path, url):
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "c", "cluster": {"server": url, "insecure-skip-tls-verify": True}}],
        "users": [{"name": "u", "user": {"token": servers.TOKEN}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "c",
    }
    path.write_text(json.dumps(config))


def write_credentials(home):
    key = ["ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", "key.pem"]
    certificate = ["req", "-x509", "-key", "key.pem", "-subj", "/CN=c", "-out", "certificate.pem"]
    for arguments in (key, certificate):
        subprocess.run(["openssl", *arguments], cwd=home, check=True)
    (home / "tokens.csv").write_text(f"{servers.TOKEN},admin,admin,system:masters\n")


@contextlib.contextmanager
def kubernetes(count):
    """Raises servers.Unavailable if the programs cannot be installed. Of a single replica, only
    etcd and kube-apiserver are measured."""
    path = os.pathsep.join(str(servers.install(package)) for package in servers.PACKAGES)
    with contextlib.ExitStack() as stack:
        # On the same disk as Rutter's directory.
        scratch = tempfile.TemporaryDirectory(dir=os.getcwd(), prefix=".rutter-bench-")
        home = Path(stack.enter_context(scratch))
        write_credentials(home)
        ports = servers.free_ports(3 * count)
        replicas = [Replica(home, number, ports[number::count]) for number in range(count)]
        children = {}

        def start(replica, line):
            name = f"{line[0]}-{replica.name}"
            with (home / f"{name}.log").open("w") as log:
                child = subprocess.Popen(line, env={"PATH": path}, stdout=log, stderr=log)
            children[name] = stack.enter_context(child)
            stack.callback(child.kill)

        def check_children():
            for name, child in children.items():
                if child.poll() is not None:
                    sys.exit(f"{name} has ended: {(home / f'{name}.log').read_text()[-2000:]}")

        def leader():
            """Also points the kubeconfig of `rutter-bench api` at that server."""
            check_children()
            leads = wait_until(
                "a leader", lambda: [r for r in replicas if r.etcd_has("etcd_server_is_leader")]
            )
            write_kubeconfig(home / "kubeconfig", leads[0].url)
            return leads[0].url

        try:
            began = time.monotonic()
            for replica in replicas:
                start(replica, replica.etcd(replicas))
            leader()
            for replica in replicas:
                start(replica, replica.api_server())
            for replica in replicas:
                wait_until("kube-apiserver", replica.is_ready)
                start(replica, replica.controller_manager())
                start(replica, replica.scheduler())
            measured = ("etcd", "kube-apiserver") if count == 1 else ""
            processes = {
                name: one.pid for name, one in children.items() if name.startswith(measured)
            }
            yield ControlPlane(str(home / "kubeconfig"), processes, leader, began)
        finally:
            check_children()

"""A real Kubernetes for `rutter record`: kube-apiserver with RBAC and an audit log, its controller
manager and scheduler, and a thread in place of three kubelets."""

import contextlib
import itertools
import json
import os
import socket
import subprocess
import threading
import time

import servers

MERGE = "application/merge-patch+json"
ADDRESSES = (f"10.244.{number // 250}.{number % 250 + 1}" for number in itertools.count())
AUDIT_POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "rules": [
        {"level": "Metadata", "userGroups": ["system:serviceaccounts"]},
        {"level": "Metadata", "verbs": ["create", "update", "patch", "delete"]},
    ],
}


def write_kubeconfig(path, port, token=servers.TOKEN):
    cluster = {"server": f"https://127.0.0.1:{port}", "insecure-skip-tls-verify": True}
    config = {
        "clusters": [{"name": "a", "cluster": cluster}],
        "users": [{"name": "a", "user": {"token": token}}],
        "contexts": [{"name": "prod", "context": {"cluster": "a", "user": "a"}}],
        "current-context": "prod",
    }
    path.write_text(json.dumps(config))
    return path


def now():
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def waiting_reason(pod, settings):
    """The container needs its image, and a number in the ConfigMap `settings` if it names that."""
    container = pod["spec"]["containers"][0]
    if "missing" in container["image"]:
        return "ImagePullBackOff", f'Back-off pulling image "{container["image"]}": not found'
    if "envFrom" in container and "data" not in settings:
        return "CreateContainerConfigError", 'configmap "settings" not found'
    if "envFrom" in container and not settings["data"]["PORT"].isdigit():
        return "CrashLoopBackOff", "back-off 40s restarting failed container"
    return None, None


def pod_status(pod, reason, message):
    container = pod["spec"]["containers"][0]
    state = {"waiting": {"reason": reason, "message": message}, "running": None}
    status = {"name": container["name"], "image": container["image"], "ready": not reason}
    status["state"] = state if reason else {"running": {"startedAt": now()}}
    if reason == "CrashLoopBackOff":
        ended = {"exitCode": 1, "reason": "Error", "startedAt": now(), "finishedAt": now()}
        status |= {"restartCount": 3, "lastState": {"terminated": ended}}
    conditions = {"PodScheduled": True, "ContainersReady": not reason, "Ready": not reason}
    return {
        "phase": "Running" if reason in (None, "CrashLoopBackOff") else "Pending",
        "podIP": pod["status"].get("podIP") or next(ADDRESSES),
        "startTime": pod["status"].get("startTime", now()),
        "containerStatuses": [status],
        "conditions": [
            {"type": name, "status": str(value), "lastTransitionTime": now()}
            for name, value in conditions.items()
        ],
    }


def run_kubelets(port, stop):
    server = servers.Server(f"https://127.0.0.1:{port}", servers.unverified(), servers.TOKEN)
    server.headers["User-Agent"] = "kubelet/1.34"
    size = {"cpu": "8", "memory": "32Gi", "pods": "110"}
    status = {"capacity": size, "conditions": [{"type": "Ready", "status": "True"}]}
    for name in ("n1", "n2", "n3"):
        node = {"metadata": {"name": name}, "status": status}
        server.send("POST", "/api/v1/nodes", body=json.dumps(node))

    reported = {}
    while not stop.wait(0.5):
        for pod in server.send("GET", "/api/v1/pods?fieldSelector=spec.nodeName!=")["body"][
            "items"
        ]:
            metadata = pod["metadata"]
            home = f"/api/v1/namespaces/{metadata['namespace']}"
            path = f"{home}/pods/{metadata['name']}"
            if "deletionTimestamp" in metadata:
                server.send("DELETE", f"{path}?gracePeriodSeconds=0")
            elif last := reported.get(metadata["uid"], "new"):
                settings = server.send("GET", f"{home}/configmaps/settings")["body"]
                reason, message = waiting_reason(pod, settings)
                if reason != last:
                    patch = json.dumps({"status": pod_status(pod, reason, message)})
                    server.send("PATCH", f"{path}/status", MERGE, patch)
                reported[metadata["uid"]] = reason


@contextlib.contextmanager
def kubernetes(home):
    """Yields the Server, and sets KUBECONFIG. etcd forgets old changes within seconds."""
    (home / "policy").write_text(json.dumps(AUDIT_POLICY))
    flags = [
        "--authorization-mode=RBAC",
        "--etcd-compaction-interval=2s",
        "--disable-admission-plugins=TaintNodesByCondition",
        f"--audit-policy-file={home}/policy",
        f"--audit-log-path={home}/audit",
    ]
    with servers.kube_apiserver(flags=flags) as server, contextlib.ExitStack() as stack:
        port = server.connection.port
        os.environ["KUBECONFIG"] = str(write_kubeconfig(home / "admin", port))
        folder = servers.install(servers.PACKAGES[0])
        shared = [f"--kubeconfig={home}/admin", "--leader-elect=false", "--secure-port=0"]
        for line in (
            [
                folder / "kube-controller-manager",
                "--controllers=*,-nodelifecycle",
                "--kube-api-qps=500",
            ],
            [folder / "kube-scheduler"],
        ):
            process = subprocess.Popen([*line, *shared], stderr=subprocess.DEVNULL)
            stack.callback(stack.enter_context(process).kill)
        stop = threading.Event()
        kubelets = threading.Thread(target=run_kubelets, args=(port, stop))
        kubelets.start()
        stack.callback(kubelets.join)
        stack.callback(stop.set)
        yield server


class Relay:
    """A TCP port in front of the source, whose connections can be cut."""

    def __init__(self, target):
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=256)
        self.port = self.listener.getsockname()[1]
        self.target = target
        self.is_open = True
        self.sockets = set()
        self.accepted = 0
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while client := self.listener.accept()[0]:
            if not self.is_open:
                client.close()
                continue
            self.accepted += 1
            server = socket.create_connection(("127.0.0.1", self.target))
            for pair in ((client, server), (server, client)):
                threading.Thread(target=self.copy, args=pair, daemon=True).start()

    def copy(self, source, target):
        self.sockets.add(source)
        with contextlib.suppress(OSError):
            while self.is_open and (data := source.recv(65536)):
                target.sendall(data)
        self.sockets.discard(source)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def cut(self):
        self.is_open = False
        for one in list(self.sockets):
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)

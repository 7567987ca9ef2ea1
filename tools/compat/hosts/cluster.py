"""Runs Rutter and the application on hosts, with the commands that a user would type."""

import json
import re

from network import PATIENCE, wait

PATHS = "pods service itself dns api outside"
IMAGE = "hosts.test/busybox:1"


def start(host, name, command, directory, ready):
    """Starts a command of `rutter` as the daemon `name`, and waits until it prints `ready`."""
    host.run(f": >{name}.log")
    host.daemon(name, f"rutter {command} --dir {directory}")

    def has_started():
        return ready in host.log(name) or not host.is_running(name)

    try:
        wait(f"`{ready}`", has_started)
    finally:
        assert ready in host.log(name), f"rutter {command} prints:\n{host.log(name)[-2000:]}"


def up(host, flags="--members 1"):
    host.at_shutdown.callback(purge, host, "up", ".rutter")
    start(host, "up", f"up {flags}", ".rutter", "The cluster is up")


def start_member(host, name, flags=""):
    addresses = f"--api {host.address}:6443 --link {host.address}:6543"
    start(host, "member", f"control --name {name} {addresses} {flags}", "member", "serves the API")


def start_node(host, name, flags=""):
    host.at_shutdown.callback(purge, host, "node", "node")
    start(host, "node", f"node --name {name} {flags}", "node", "runs pods")


def use_member(host):
    """Points kubectl at the host's member."""
    host.environment["KUBECONFIG"] = f"{host.home}/member/admin.kubeconfig"


def token(host, role):
    """The flag with which a machine joins the cluster of this host."""
    file = host.home / f"{role}.token"
    host.run(f"umask 077; rutter token --role {role} >{file}")
    return f"--token-file {file}"


def purge(host, daemon="up", directory=".rutter"):
    host.stop_daemon(daemon)
    if (host.home / directory).exists():
        host.run(f"rutter purge --dir {directory}")


def load_image(host, directory=".rutter"):
    host.run(f"application.sh image image.tar; rutter image load image.tar --dir {directory}")


def deploy(host):
    host.run("application.sh deploy", seconds=3 * PATIENCE)


def check(host, checks=""):
    """Fails unless these checks of application.sh pass, or all of them."""
    host.run(f"application.sh check {checks}", seconds=4 * PATIENCE + 60)


def get(host, arguments):
    return json.loads(host.run(f"kubectl get {arguments} -o json"))


def conditions(host, node="n1"):
    return {entry["type"]: entry for entry in get(host, f"node {node}")["status"]["conditions"]}


def network_problem(host, node="n1"):
    """The message of the Node's condition NetworkUnavailable, if that is true."""
    condition = conditions(host, node).get("NetworkUnavailable", {})
    return condition["message"] if condition.get("status") == "True" else None


def require_health(host):
    """Waits until all nodes run containers, and neither `status` nor `why` reports a problem."""
    for node in get(host, "nodes")["items"]:
        name, metadata = node["metadata"]["name"], node["metadata"]
        assert metadata["labels"]["rutter.dev/runtime"] == "oci", metadata["annotations"]
        wait(f"{name} has its network", lambda name=name: not network_problem(host, name))
    wait("`rutter status` succeeds", lambda: host.run("rutter status"))


def commands(text):
    """The commands that a message has in backticks."""
    return re.findall(r"`([^`]+)`", text)


def create_pod(host, name, **container):
    """Creates a pod that sleeps, with further fields of its container."""
    container |= {"name": name, "image": IMAGE, "command": ["sleep", "3600"]}
    spec = {"containers": [container], "terminationGracePeriodSeconds": 0}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    host.run(f"kubectl create -f - <<'END'\n{json.dumps(pod)}\nEND")


def start_problem(host, name):
    """Waits until a pod runs or reports why it does not. Returns that message, or None."""

    def outcome():
        status = get(host, f"pod {name}")["status"]
        state = (status.get("containerStatuses") or [{}])[0].get("state", {})
        if "running" in state:
            return {"message": None}
        return next((part for part in [status, *state.values()] if part.get("message")), None)

    return wait(f"the pod {name} starts or is refused", outcome)["message"]

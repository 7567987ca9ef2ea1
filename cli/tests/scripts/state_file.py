#!/usr/bin/env python3
"""Checks a node without a member, under default settings. No Secret and no token is on its disk.
Running pods keep theirs while the agent restarts. After a reboot, neither a pod with a Secret nor
the deleted pod of a StatefulSet starts, and another pod gets its token later.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --fork state_file.py EMPTY-DIRECTORY oci|process
With `process`, the node may not mount.
"""

import base64
import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

from configured import get, kubectl, machine, shell, wait_for_pod, within

import clusters

RUNTIME = sys.argv[2]
MEMBER = "--name m1 --dir m1 --api 198.51.100.1:6443 --link 198.51.100.1:6543".split()
NODE = f"--name n1 --dir cluster --runtime {RUNTIME} --kubelet-dir kubelet".split()
NODE += ["--join=198.51.100.1:6543", "--token-file=token"]
WITHOUT_MOUNTS = ["setpriv", "--bounding-set=-sys_admin"] if RUNTIME == "process" else []
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
PASSWORD = "marked-password"
MANIFESTS = """
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {password: marked-password}
---
apiVersion: v1
kind: Pod
metadata: {name: secret}
spec:
  containers:
    - name: c
      image: rutter.dev/hello
      env: [{name: PORT, value: "8081"}]
      envFrom: [{secretRef: {name: login}}]
      volumeMounts: [{name: login, mountPath: /login}]
  volumes: [{name: login, secret: {secretName: login, optional: true}}]
---
apiVersion: v1
kind: Pod
metadata: {name: plain}
spec:
  containers: [{name: c, image: rutter.dev/hello, env: [{name: PORT, value: "8082"}]}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers: [{name: c, image: rutter.dev/hello, env: [{name: PORT, value: "8083"}]}]
"""


class Host:
    """The process and mount namespaces of the node, whose end is a loss of power."""

    def __init__(self):
        script = "mount -t tmpfs none /run; mount -t tmpfs none /dev/shm; echo; cat; exit"
        line = ["unshare", "--pid", "--mount", "--mount-proc", "--fork", "bash", "-ec", script]
        self.init = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.init.stdout.readline(), "the namespaces exist"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.init.communicate()

    def start_agent(self, log):
        pid = f"--pid=/proc/{self.init.pid}/ns/pid_for_children"
        enter = ["nsenter", f"--target={self.init.pid}", pid, "--mount", "--wd"]
        return clusters.start([*enter, *WITHOUT_MOUNTS, "rutter"], "node", *NODE, log=log)


def start_member(*flags):
    return clusters.start(["rutter"], "control", *MEMBER, *flags, log="control.log")


def containers():
    """Returns {pod: (its folder in /proc, its variables)}."""
    found = {}
    for pid in shell("pgrep -xf '[^ ]*/rutter hello' || true").split():
        process = Path("/proc", pid)
        # The process may have exited meanwhile.
        with contextlib.suppress(OSError, KeyError):
            lines = (process / "environ").read_text().split("\0")
            variables = dict(line.split("=", 1) for line in lines if line)
            found[variables["POD_NAME"]] = process, variables
    return found


def mounted(pod, directory, name):
    process, variables = containers()[pod]
    variable = "RUTTER_MOUNT_" + directory.strip("/").replace("/", "_").replace(".", "_").upper()
    return process / "root" / variables.get(variable, directory).lstrip("/") / name


def files_with(texts):
    """This process sees neither the mounts nor the memory of the node."""
    patterns = [f"--regexp={text}" for text in texts]
    line = ["grep", "--recursive", "--files-with-matches", "--fixed-strings", "--devices=skip"]
    found = subprocess.run([*line, *patterns, "cluster"], capture_output=True, text=True)
    return found.stdout.split()


def wait_for_text(file, text):
    within(f"{file} has {text}", lambda: Path(file).exists() and text in Path(file).read_text())


def check_running_node(host):
    with start_member("--found"):
        within("a token", lambda: shell("rutter token --dir m1 --role node >token") == "")
        agent = host.start_agent("first.log")
        within("the objects", lambda: kubectl("apply -f -", input=MANIFESTS))
        for pod in ("secret", "plain", "db-0"):
            wait_for_pod(pod)
            wait_for_text("cluster/state", get(f"pod {pod}")["metadata"]["uid"])
        assert "rutter" in kubectl("exec secret -- rutter --version")

    token = mounted("secret", ACCOUNT, "token").read_text()
    secrets = [PASSWORD, base64.b64encode(PASSWORD.encode()).decode(), token]
    assert containers()["secret"][1]["password"] == PASSWORD
    assert files_with(secrets) == []

    os.kill(int(shell(f"pgrep --parent {agent.pid}")), signal.SIGKILL)
    agent.wait()
    before = containers()
    agent = host.start_agent("restarted.log")
    wait_for_text("restarted.log", "using the objects of the state file")
    os.kill(int(before["plain"][0].name), signal.SIGKILL)
    within(
        "the container restarts", lambda: containers().get("plain") not in (None, before["plain"])
    )
    assert mounted("plain", ACCOUNT, "token").read_text()
    assert mounted("secret", ACCOUNT, "token").read_text() == token
    assert mounted("secret", "/login", "password").read_text() == PASSWORD
    assert files_with(secrets) == []
    return agent


def check_rebooted_node(host):
    agent = host.start_agent("rebooted.log")
    wait_for_text("rebooted.log", "it belongs to a StatefulSet")
    wait_for_text("rebooted.log", 'it needs the Secret "login"')
    within("the pod without a Secret starts", lambda: "plain" in containers())
    assert list(containers()) == ["plain"]
    token = mounted("plain", ACCOUNT, "token")
    assert not token.exists() and token.with_name("ca.crt").exists()

    with start_member():
        within("the token arrives", token.exists)
        within("the pod with a Secret starts", lambda: "secret" in containers())
        assert mounted("secret", "/login", "password").read_text() == PASSWORD
        within("the Event", lambda: "WaitedForLeader" in kubectl("get events"))
        assert "db-0" not in containers()

        kubectl("delete pods --all")
        in_memory = f"/proc/{host.init.pid}/root"
        assert not shell(f"find {in_memory}/run {in_memory}/dev/shm -name 'rutter-memory-*'")
    return agent


with machine(sys.argv[1]):
    os.mkdir("cluster")
    os.symlink("../m1/admin.kubeconfig", "cluster/kubeconfig")
    with Host() as first_boot:
        node = check_running_node(first_boot)
    node.wait()

    with start_member():
        within("the member", lambda: kubectl("scale statefulset db --replicas=0"))
        kubectl("delete pod db-0 --force")
    with Host() as second_boot:
        node = check_rebooted_node(second_boot)
    node.wait()

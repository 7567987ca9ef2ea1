"""Runs clients in Java, Python and JavaScript with each credential that Rutter writes, and with
payloads that Go's small buffers never produce. It starts a cluster of its own with real containers.

Each client is a program that takes a folder of kubeconfigs, and reports its steps itself."""

import contextlib
import http.client
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / name) for name in ("", "kubelet", "kube-apiserver", "../testing")]
import clusters  # noqa: E402
import images  # noqa: E402
import servers  # noqa: E402
import tap  # noqa: E402

RUTTER = os.environ["RUTTER"]
KUBECTL = Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35"
JARS = Path(os.environ["COMPAT_WORK"]) / "fabric8-7.4"
# The pod logs 5 MB, and answers 4 MiB on its port with the same bytes.
POD = "yes $(printf %0999d 0) | head -n 5000; "
POD += "exec nc -ll -p 7 -e /bin/sh -c 'head -c 4194304 >/input; cat /input -' 2>/dev/null"


def run(*line, **options):
    return subprocess.run(line, check=True, stdout=subprocess.PIPE, text=True, **options).stdout


def start_pod(cluster, home):
    links = {
        f"bin/{name}": "/busybox" for name in ("sh", "seq", "yes", "printf", "nc", "head", "cat")
    }
    layer = images.archive({"busybox": images.busybox()}, links)
    (home / "image").write_bytes(images.image("busybox", layer, {"Env": ["PATH=/bin"]}))
    run(RUTTER, "image", "load", home / "image", "--dir", cluster.directory)
    run(
        KUBECTL,
        "run",
        "large",
        "--image=busybox",
        "--image-pull-policy=Never",
        "--",
        "sh",
        "-c",
        POD,
    )
    run(KUBECTL, "wait", "pod/large", "--for=condition=Ready", "--timeout=120s")
    tap.eventually("the log", lambda: len(run(KUBECTL, "logs", "large")) == 5_000_000, 120, 2)


def service_account(cluster):
    """Returns a kubeconfig with the token and the CA certificate that the pod has received."""
    run(
        KUBECTL,
        "create",
        "rolebinding",
        "a",
        "--clusterrole=view",
        "--serviceaccount=default:default",
    )
    folder = "/var/run/secrets/kubernetes.io/serviceaccount"
    token, authority = (
        run(KUBECTL, "exec", "large", "--", "cat", f"{folder}/{name}")
        for name in ("token", "ca.crt")
    )
    (file := Path(cluster.directory).with_name("ca.crt")).write_text(authority)
    config = json.loads(run(KUBECTL, "config", "view", "-o=json"))
    config["users"][0]["user"] = {"token": token}
    server = config["clusters"][0]["cluster"]["server"]
    config["clusters"][0]["cluster"] = {"server": server, "certificate-authority": str(file)}
    return json.dumps(config)


@contextlib.contextmanager
def credentials(cluster, home):
    """Yields a folder with a kubeconfig from each command that writes one."""
    (folder := home / "kubeconfigs").mkdir()
    shutil.copy(cluster.kubeconfig, folder / "up")
    shutil.copy(f"{cluster.directory}/members/m1/admin.kubeconfig", folder / "control")
    (folder / "pod").write_text(service_account(cluster))
    (folder / "kubeconfig").write_text(run(RUTTER, "kubeconfig", "--dir", cluster.directory))
    merged = os.environ | {"KUBECONFIG": str(folder / "kubeconfig-merge")}
    run(RUTTER, "kubeconfig", "--merge", "--dir", cluster.directory, env=merged)
    os.environ["RUTTER_BACKUP_PASSPHRASE"] = "only for this test"
    run(RUTTER, "backup", "--to", home / "backup")

    # These kubeconfigs work only while their command runs.
    def keep(name):
        return f"cp $KUBECONFIG {folder}/{name}; exec sleep 999"

    test = ["test", "run", "--nodes=0", "--faults", "--parallel=1", "--timeout=30m"]
    watching = f"{KUBECTL} get secrets --watch & {keep('test-controller')}"
    commands = {
        "asof": ["asof", "now"],
        "asof-backup": ["asof", "--dir", home / "backup", "now"],
        "test": [*test, "--controller", watching],
    }
    with contextlib.ExitStack() as stack:
        for name, words in commands.items():
            line = [RUTTER, *words, "--", "sh", "-c", keep(name)]
            process = stack.enter_context(subprocess.Popen(line, cwd=home, start_new_session=True))
            stack.callback(os.killpg, process.pid, signal.SIGTERM)
            tap.eventually(f"the kubeconfig of {name}", (folder / name).exists, 120)
        yield folder


def follow_all_logs(cluster):
    """Follows as many logs as 110 pods with three containers have."""
    server = servers.cluster(cluster.kubeconfig)
    address = server.connection.host, server.connection.port
    run(KUBECTL, "run", "quiet", "--image=rutter.dev/hello")
    run(KUBECTL, "wait", "pod/quiet", "--for=condition=Ready", "--timeout=120s")
    with contextlib.ExitStack() as stack:
        for _ in range(330):
            connection = http.client.HTTPSConnection(*address, context=server.context)
            stack.callback(connection.close)
            connection.request("GET", "/api/v1/namespaces/default/pods/quiet/log?follow=true")
            response = connection.getresponse()
            assert response.status == 200 and b"hello" in response.readline(), response.read()
        tap.equal(run(KUBECTL, "exec", "large", "--", "seq", "1"), "1\n")


def main():
    clients = [
        ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{JARS}/*", HERE / "Client.java"],
        [sys.executable, HERE / "client.py"],
        ["node", HERE / "client.mjs"],
    ]
    with clusters.up([RUTTER], members=1, port=25_443) as cluster:
        os.environ["KUBECONFIG"] = cluster.kubeconfig
        home = Path(cluster.directory).parent
        start_pod(cluster, home)
        with credentials(cluster, home) as folder:
            for line in clients:
                with tap.step(f"{line[-1].name} ends without a failure"):
                    subprocess.run([*line, folder], check=True, timeout=400)
        with tap.step("exec works while a collector follows all logs of the node"):
            follow_all_logs(cluster)


if os.geteuid() == 0:
    main()
else:
    print("SKIPPED languages: containers need root")
tap.done()

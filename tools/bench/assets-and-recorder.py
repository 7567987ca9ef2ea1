#!/usr/bin/env python3
"""assets-and-recorder.py RUTTER: measures `rutter test assets` against kube-apiserver with etcd,
and `rutter record` on a Kubernetes with 10,000 pods. Run it with the Python of `make compat`."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "compat/kube-apiserver"))
import servers  # noqa: E402
from source_cluster import MERGE, pod_status, write_kubeconfig  # noqa: E402

import clusters  # noqa: E402, isort: skip

PODS = 10_000
RATE = 200
SECONDS = 60
CLIENTS = 8
SERVERS = 50
PATH = "/api/v1/namespaces/default/pods"


def cpu_seconds(pids):
    files = (file for pid in pids for file in Path(f"/proc/{pid}/task").glob("*/schedstat"))
    return sum(int(file.read_text().split()[0]) for file in files) / 1e9


def peak_mib(pid):
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def connect(port, token=servers.TOKEN):
    return servers.Server(f"https://127.0.0.1:{port}", servers.unverified(), token)


def start_servers(count):
    """Prints the costs until all answer. As root, they run as the user `nobody`."""
    ports = clusters.free_ports(2 * count)
    began = time.monotonic()
    with contextlib.ExitStack() as stack:
        pids = []
        for port, etcd_port in zip(ports[:count], ports[count:], strict=True):
            for line in (
                ["./etcd", f"--listen-client-urls=http://127.0.0.1:{etcd_port}"],
                ["./kube-apiserver", f"--secure-port={port}", "--client-ca-file=apiserver.crt"],
            ):
                process = stack.enter_context(subprocess.Popen(line, user=os.getuid() or "nobody"))
                stack.callback(process.kill)
                pids.append(process.pid)
        for port in ports[:count]:
            clusters.eventually(
                "a server",
                lambda port=port: connect(port, None).send("GET", "/healthz")["code"] == 200,
                60,
                0.01,
                OSError,
            )
        took = time.monotonic() - began
        # The controllers finish their first work after the port has opened.
        time.sleep(0.3)
        print(
            f"{count} of Rutter's servers: {took:.2f} s; {cpu_seconds(pids) / count:.3f} CPU s each"
        )


def measure_recorder(rutter, port):
    variables = [{"name": f"SETTING_{number}", "value": "v" * 40} for number in range(25)]
    pod = {
        "spec": {"containers": [{"name": "web", "image": "web", "env": variables}]},
        "status": {},
    }
    status = pod_status(pod, None, None)

    def create(first):
        server = connect(port)
        for number in range(first, PODS, CLIENTS):
            body = json.dumps(pod | {"metadata": {"name": f"p{number}"}})
            assert server.send("POST", PATH, body=body)["code"] == 201

    def change(first):
        server = connect(port)
        for number in range(first, RATE * SECONDS, CLIENTS):
            time.sleep(max(0, began + number / RATE - time.monotonic()))
            patch = json.dumps({"status": status | {"message": str(number)}})
            assert (
                server.send("PATCH", f"{PATH}/p{number % PODS}/status", MERGE, patch)["code"] == 200
            )

    line = [
        rutter,
        "record",
        "--to",
        "recording",
        "--kubeconfig",
        write_kubeconfig(Path("source"), port),
    ]
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(create, range(CLIENTS)))
        with clusters.Process(line, "Read it with") as recorder:
            before = cpu_seconds([recorder.pid])
            began = time.monotonic()
            list(pool.map(change, range(CLIENTS)))
            rate = RATE * SECONDS / (time.monotonic() - began)
            time.sleep(1)
            last = servers.cluster("recording/kubeconfig").send(
                "GET", f"{PATH}/p{(RATE * SECONDS - 1) % PODS}"
            )["body"]
            assert last["status"]["message"] == str(RATE * SECONDS - 1), "the recorder is behind"
            cores = (cpu_seconds([recorder.pid]) - before) / SECONDS
            print(f"recorder: pods of {len(json.dumps(last))} bytes, {rate:.0f} changes a second")
            print(
                f"{cores:.3f} cores for {RATE} a second, at most {peak_mib(recorder.pid):.0f} MiB"
            )


def main(rutter):
    subprocess.run([rutter, "test", "assets", "--to", "."], check=True, capture_output=True)
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout apiserver.key"
    script = f"openssl req -x509 {key} -out apiserver.crt -subj /CN=a && chmod -R a+rX ."
    subprocess.run(["sh", "-c", script], check=True, capture_output=True)
    start_servers(1)
    start_servers(SERVERS)
    flags = ["--disable-admission-plugins=ServiceAccount", "--authorization-mode=RBAC"]
    with servers.kube_apiserver(production=True, flags=flags) as source:
        print(f"kube-apiserver and etcd: {cpu_seconds(source.pids):.2f} CPU s", flush=True)
        measure_recorder(rutter, source.connection.port)


if len(sys.argv) != 2:
    sys.exit(__doc__)
PROGRAM = os.path.abspath(sys.argv[1])
with tempfile.TemporaryDirectory() as folder:
    os.chdir(folder)
    main(PROGRAM)

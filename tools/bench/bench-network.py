#!/usr/bin/env python3
"""Measures throughput and latency between pods on two hosts, compared with a plain veth pair in the
same run. The hosts are network namespaces on one switch, with a node each and a member on a third.
Needs root, ip and nft. Prints one JSON object. Usage: bench-network.py RUTTER"""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time

from measured import clusters

BYTES, ECHOES, ROUNDS = 400 << 20, 5_000, 5


def serve():
    """Serves one connection at a time: 'r' requests bulk data, 'l' requests echoes."""
    server = socket.create_server(("0.0.0.0", 9000))
    block = b"x" * (1 << 20)
    while True:
        client, _ = server.accept()
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if client.recv(1) == b"r":
            for _ in range(BYTES >> 20):
                client.sendall(block)
        else:
            while data := client.recv(64):
                client.sendall(data)
        client.close()


def ask(address):
    """Prints the MB/s of one stream, and the p50 and p99 echo latency in microseconds."""
    client = socket.create_connection((address, 9000), 5)
    client.sendall(b"r")
    buffer, start, got = bytearray(1 << 20), time.perf_counter(), 0
    while count := client.recv_into(buffer):
        got += count
    rate = got / (time.perf_counter() - start) / 1e6
    client = socket.create_connection((address, 9000), 5)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.sendall(b"l")
    took = []
    for _ in range(ECHOES):
        start = time.perf_counter()
        client.sendall(b"x")
        client.recv(1)
        took.append((time.perf_counter() - start) * 1e6)
    took.sort()
    print(json.dumps([rate, took[len(took) // 2], took[len(took) * 99 // 100]]))


def must(*arguments, **more):
    return subprocess.run(arguments, check=True, capture_output=True, text=True, **more).stdout


def within(namespace, *arguments):
    return ["nsenter", f"--net={namespace}", *arguments]


def hosts():
    """Creates the hosts and returns their namespace paths by name. They are removed when this
    process exits."""
    os.makedirs("/run/netns", exist_ok=True)
    must("mount", "-t", "tmpfs", "hosts", "/run/netns")
    namespaces = {
        name: f"/run/netns/{name}" for name in ["switch", "m1", "n1", "n2", "plain1", "plain2"]
    }
    for name in namespaces:
        must("ip", "netns", "add", name)
        must("ip", "-n", name, "link", "set", "lo", "up")
    must("ip", "-n", "switch", "link", "add", "lan", "type", "bridge")
    must("ip", "-n", "switch", "link", "set", "lan", "up")
    for number, name in enumerate(["m1", "n1", "n2"], 1):
        must(
            "ip",
            "-n",
            "switch",
            "link",
            "add",
            name,
            "type",
            "veth",
            "peer",
            "name",
            "eth0",
            "netns",
            name,
        )
        must("ip", "-n", "switch", "link", "set", name, "master", "lan", "up")
        must("ip", "-n", name, "address", "add", f"10.201.0.{number}/24", "dev", "eth0")
        must("ip", "-n", name, "link", "set", "eth0", "up")
    must(
        "ip",
        "-n",
        "plain1",
        "link",
        "add",
        "eth0",
        "type",
        "veth",
        "peer",
        "name",
        "eth0",
        "netns",
        "plain2",
    )
    for number in [1, 2]:
        must("ip", "-n", f"plain{number}", "address", "add", f"10.202.0.{number}/24", "dev", "eth0")
        must("ip", "-n", f"plain{number}", "link", "set", "eth0", "up")
    return namespaces


def pods(namespaces, rutter, folder):
    """Runs a pod on each node and returns their network namespaces and addresses."""

    def start(name, *arguments):
        flags = ["--name", name, "--dir", f"{folder}/{name}"]
        clusters.start(within(namespaces[name], rutter), *arguments, *flags).wait_until_ready()

    start("m1", "control", "--api", "10.201.0.1:6443", "--link", "10.201.0.1:6543", "--found")
    config = ["--kubeconfig", f"{folder}/m1/admin.kubeconfig"]
    kubectl = within(
        namespaces["m1"], os.path.join(os.path.dirname(rutter), "../tools/kubectl-1.35"), *config
    )
    found = []
    for name in ["n1", "n2"]:
        token = must(*within(namespaces["m1"], rutter, "token", "--role", "node", *config))
        with open(f"{folder}/{name}.token", "w") as file:
            file.write(token)
        start(name, "node", "--join", "10.201.0.1:6543", "--token-file", file.name)
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name},
            "spec": {"nodeName": name, "containers": [{"name": "c", "image": "rutter.dev/hello"}]},
        }
        clusters.eventually(
            f"the pod {name} is created",
            lambda: must(*kubectl, "create", "-f", "-", input=json.dumps(pod)),
            60,
            retry_on=subprocess.CalledProcessError,
        )
        must(*kubectl, "wait", "--for=condition=Ready", f"pod/{name}", "--timeout=60s")
        inside = f"{folder}/{name}/network/netns"
        found.append(
            (
                f"{inside}/{os.listdir(inside)[0]}",
                must(*kubectl, "get", "pod", name, "-o", "jsonpath={.status.podIP}"),
            )
        )
    return found


def measure(rutter, folder):
    namespaces = hosts()
    (client, _), (server, address) = pods(namespaces, rutter, folder)
    kinds = {
        "pods of two hosts": (client, server, address),
        "a plain veth pair": (namespaces["plain1"], namespaces["plain2"], "10.202.0.2"),
    }
    results = {name: [] for name in kinds}
    for _, server, _ in kinds.values():
        subprocess.Popen(within(server, sys.executable, __file__, "serve"))
    time.sleep(0.5)
    for _ in range(ROUNDS):
        for name, (client, _, address) in kinds.items():
            results[name].append(
                json.loads(must(*within(client, sys.executable, __file__, "ask", address)))
            )
    medians = {
        name: [sorted(column)[ROUNDS // 2] for column in zip(*rounds)]
        for name, rounds in results.items()
    }
    print(
        json.dumps(
            {
                name: dict(zip(["mb_per_s", "p50_us", "p99_us"], found))
                for name, found in medians.items()
            }
        )
    )


match sys.argv[1:]:
    case ["serve"]:
        serve()
    case ["ask", address]:
        ask(address)
    case ["measure", rutter, folder]:
        measure(rutter, folder)
    case [rutter]:
        # These namespaces guarantee that all processes and mounts are cleaned up.
        apart = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        with tempfile.TemporaryDirectory() as folder:
            measured = subprocess.run(
                [*apart, sys.executable, __file__, "measure", os.path.abspath(rutter), folder]
            )
        sys.exit(measured.returncode)
    case _:
        sys.exit(__doc__)

#!/usr/bin/env python3
"""bench-fairness.py RUTTER [ROUNDS]: measures one user's latency alone, and while another user of
the same priority level floods the leader with lists or stalled requests. Prints a Markdown
section. The user has one open HTTP/1.1 connection, so its times include no handshake."""

import concurrent.futures
import http.client
import json
import multiprocessing
import os
import resource
import select
import socket
import ssl
import statistics
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
from measured import clusters, servers  # noqa: E402

RUTTER = os.path.abspath(sys.argv[1])
ROUNDS = int(sys.argv[2]) if len(sys.argv) > 2 else 3
PORT, SECONDS, WARM_UP_SECONDS, PAUSE_SECONDS = 8543, 3.5, 1, 0.001
LISTS_PER_CONNECTION = 40
OBJECTS = {"flood": 10_000, "user": 20}
TLS = servers.unverified()
PROTOBUF = "Accept: application/vnd.kubernetes.protobuf\r\nAccept-Encoding: gzip\r\n"
TABLE = "Accept: application/json;as=Table;g=meta.k8s.io;v=v1\r\n"
# The connections, method and headers of each flood. A POST never sends its body.
FLOODS = {
    "nothing": (0, "", ""),
    "64 lists as JSON": (64, "GET", ""),
    "64 lists as protobuf with gzip": (64, "GET", PROTOBUF),
    "256 lists as tables": (256, "GET", TABLE),
    "1,000 stalled writes": (1000, "POST", "Content-Length: 1000\r\n"),
}


def config_maps(namespace):
    return f"/api/v1/namespaces/{namespace}/configmaps"


def config_map(name, version=0):
    return json.dumps({"metadata": {"name": name}, "data": {"k": f"{version:0700}"}})


def create(server, path, body):
    answer = server.send("POST", path, body=body if isinstance(body, str) else json.dumps(body))
    assert answer["code"] == 201, answer
    return answer["body"]


def tenant(admin, address, name):
    """Creates a namespace with its ConfigMaps, and returns the token of an account that may edit
    them."""
    create(admin, "/api/v1/namespaces", {"metadata": {"name": name}})
    accounts = f"/api/v1/namespaces/{name}/serviceaccounts"
    create(admin, accounts, {"metadata": {"name": name}})
    binding = {
        "metadata": {"name": name},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "edit"},
        "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": name}],
    }
    create(admin, f"/apis/rbac.authorization.k8s.io/v1/namespaces/{name}/rolebindings", binding)
    token = create(admin, f"{accounts}/{name}/token", {"spec": {}})["status"]["token"]

    def fill(first):
        server = servers.Server(f"https://{address}", TLS, token)
        path = config_maps(name) + "?limit=1"
        clusters.eventually("the role is bound", lambda: server.send("GET", path)["code"] != 403)
        for number in range(first, OBJECTS[name], 32):
            create(server, config_maps(name), config_map(f"c{number}"))

    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        list(pool.map(fill, range(32)))
    return token


def connect(address):
    connection = http.client.HTTPSConnection(address, context=TLS)
    connection.connect()
    return connection.sock


def request(token, method, path, headers="", body=""):
    length = f"Content-Length: {len(body)}\r\n" if body else ""
    head = f"{method} {path} HTTP/1.1\r\nHost: rutter\r\nAuthorization: Bearer {token}\r\n"
    return f"{head}{headers}{length}\r\n{body}".encode()


def flood(address, token, kind, started, received):
    """A real flood comes from another machine, so this client takes as little of the server's
    cores as it can. It ignores Retry-After."""
    connections, method, headers = FLOODS[kind]
    data = request(token, method, config_maps("flood"), headers)
    sockets = [connect(address) for _ in range(connections)]
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    started.set()
    if method == "POST":
        stall(address, sockets, data)
    else:
        discard_lists(sockets, data, received)


def discard_lists(sockets, data, received):
    """Sends all requests at once, and lets the kernel discard the encrypted responses."""
    poll, buffer, plain = select.epoll(), bytearray(1 << 24), {}
    for encrypted in sockets:
        encrypted.sendall(data * LISTS_PER_CONNECTION)
        poll.register(encrypted, select.EPOLLIN)
        plain[encrypted.fileno()] = socket.socket(fileno=os.dup(encrypted.fileno()))
    while True:
        for descriptor, _ in poll.poll():
            received.value += plain[descriptor].recv_into(buffer, 0, socket.MSG_TRUNC)
            os.sched_yield()
        time.sleep(PAUSE_SECONDS)


def stall(address, sockets, data):
    """Replaces each connection as soon as the server answers its request."""
    poll, waiting = select.epoll(), {}

    def send(connection):
        connection.sendall(data)
        connection.setblocking(False)
        poll.register(connection, select.EPOLLIN)
        waiting[connection.fileno()] = connection

    for connection in sockets:
        send(connection)
    while True:
        for descriptor, _ in poll.poll():
            try:
                waiting[descriptor].recv(1)
            except ssl.SSLWantReadError:
                continue
            except OSError:
                pass
            waiting.pop(descriptor).close()
            send(connect(address))


def exchange(connection, data):
    """The milliseconds of one request. http.client would take longer than the server."""
    began = time.perf_counter()
    connection.sendall(data)
    head, _, body = connection.recv(65536).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200"), (head, body)
    missing = int(head.partition(b"content-length: ")[2].partition(b"\r")[0]) - len(body)
    while missing:
        missing -= len(connection.recv(missing))
    return (time.perf_counter() - began) * 1000


def user(address, token):
    """The latencies of a get, a list and an update, which alternate for SECONDS."""
    path, latencies, end = config_maps("user"), [], time.monotonic() + SECONDS
    with connect(address) as connection:
        while time.monotonic() < end:
            update = request(token, "PUT", f"{path}/c0", body=config_map("c0", time.time_ns()))
            requests = [request(token, "GET", f"{path}/c1"), request(token, "GET", path), update]
            latencies.append([])
            for data in requests:
                time.sleep(PAUSE_SECONDS)
                latencies[-1].append(exchange(connection, data))
    return zip(*latencies)


def cpu_seconds(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure(leader, tokens, kind):
    """The user's three p99, the leader's cores, and the MB a second that the flood receives."""
    started, received = multiprocessing.Event(), multiprocessing.RawValue("q")
    arguments = (leader["api"], tokens["flood"], kind, started, received)
    process = multiprocessing.Process(target=flood, args=arguments, daemon=True)
    process.start()
    try:
        assert started.wait(120), "the flood does not start"
        time.sleep(WARM_UP_SECONDS if FLOODS[kind][0] else 0.2)
        cpu, before = cpu_seconds(leader["pid"]), received.value
        p99 = [statistics.quantiles(one, n=100)[98] for one in user(leader["api"], tokens["user"])]
        cores = (cpu_seconds(leader["pid"]) - cpu) / SECONDS
        assert process.is_alive(), "the flood has ended early"
        return [*p99, cores, (received.value - before) / SECONDS / 1e6]
    finally:
        process.kill()
        process.join()


def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE)[1:] * 2)
    with clusters.up([RUTTER], nodes=0, port=PORT, below=".") as cluster:
        admin = servers.cluster(cluster.kubeconfig)
        leader = cluster.leader()
        tokens = {name: tenant(admin, leader["api"], name) for name in reversed(OBJECTS)}
        # The members are still busy with the new objects, which would flatter the ratios.
        measure(leader, tokens, "nothing")
        rounds = [[measure(leader, tokens, kind) for kind in FLOODS] for _ in range(ROUNDS)]
    medians = [[statistics.median(one) for one in zip(*kind)] for kind in zip(*rounds)]

    print(
        "## One user's p99 while another floods the leader\n\n"
        "Both are service accounts of one priority level. The user alternates between a get, a "
        f"list of {OBJECTS['user']} objects and an update. The flood lists {OBJECTS['flood']:,} "
        "objects of 1 KiB, or sends writes without their bodies. Its client runs with the lowest "
        "CPU priority, in place of another machine. Times are milliseconds, with the ratio to the "
        "first row.\n\n"
        "| the other user sends | get | list | update | leader's cores | flood MB/s |\n"
        "| --- | --- | --- | --- | --- | --- |"
    )
    for kind, (*p99, cores, rate) in zip(FLOODS, medians):
        ratios = [time / alone for time, alone in zip(p99, medians[0])]
        cells = " | ".join(f"{time:.2f} ({ratio:.1f})" for time, ratio in zip(p99, ratios))
        print(f"| {kind} | {cells} | {cores:.2f} | {rate:.0f} |")


if __name__ == "__main__":
    main()

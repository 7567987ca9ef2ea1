#!/usr/bin/env python3
"""Three real members and three nodes behind a switch that holds, delays or drops their packets.

usage, as root, with `rutter`, kubectl and haproxy on PATH:
    unshare --net --pid --mount-proc --fork member_faults.py EMPTY-DIRECTORY TRIALS
It fails on a wrong or missing answer. Times are only printed.
"""

import base64
import fcntl
import heapq
import http.client
import itertools
import json
import os
import re
import select
import ssl
import struct
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "tools/testing"))
import clusters  # noqa: E402

MEMBERS, NODES, CLIENT = (1, 2, 3), (11, 12, 13), 254
PODS = "/api/v1/namespaces/default/pods"
MAPS = "/api/v1/namespaces/default/configmaps"
devices, hosts, processes = {}, {}, {}
rules, held = {}, {}  # (from, to): "hold", "drop" or a delay in seconds; the held packets


def shell(text):
    subprocess.run(text, shell=True, check=True)


def background(work):
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    return thread


def within(condition):
    return clusters.eventually("success", condition, seconds=90, pause=0.05)


def add_host(n):
    devices[n] = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(devices[n], 0x400454CA, struct.pack("16sH", b"t%d" % n, 0x1001))  # TUNSETIFF
    hosts[n] = ""
    if n != CLIENT:
        holder = subprocess.Popen(["unshare", "-n", "sh", "-c", "echo; sleep 900"], stdout=-1)
        holder.stdout.readline()
        shell(f"ip link set t{n} netns {holder.pid}")
        hosts[n] = f"nsenter -t {holder.pid} -n"
    for step in (f"address add 10.77.0.{n}/24 dev t{n}", f"link set t{n} up", "link set lo up"):
        shell(f"{hosts[n]} ip {step}")


def switch():
    delayed, order = [], itertools.count()
    while True:
        wait = max(0, delayed[0][0] - time.monotonic()) if delayed else None
        for device in select.select(devices.values(), [], [], wait)[0]:
            packet = os.read(device, 2000)
            link = packet[15], packet[19]
            rule = rules.get(link, 0)
            if packet[0] >> 4 != 4 or link[1] not in devices or rule == "drop":
                continue
            if rule == "hold":
                held.setdefault(link, []).append(packet)
            else:
                heapq.heappush(delayed, (time.monotonic() + rule, next(order), packet))
        while delayed and delayed[0][0] <= time.monotonic():
            packet = heapq.heappop(delayed)[2]
            os.write(devices[packet[19]], packet)


def start(n, flags):
    addresses = f"--api 10.77.0.{n}:6443 --link 10.77.0.{n}:6543"
    words = f"control --name m{n} --dir m{n} {addresses} {flags}".split()
    processes[n] = clusters.start([*hosts[n].split(), "rutter"], *words, log=f"m{n}.log")


def credentials():
    text = Path("m1/admin.kubeconfig").read_text()

    def field(name):
        return base64.b64decode(re.search(name + r'-data"?: *"?([\w+/=]+)', text)[1])

    with open("client.pem", "wb") as file:
        file.write(field("client-certificate") + field("client-key"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=field("certificate-authority").decode())
    context.load_cert_chain("client.pem")
    return context


def call(n, method, path, body=None):
    """Returns the body of a successful response, or else an empty string."""
    media = "application/merge-patch+json" if method == "PATCH" else "application/json"
    try:
        connection = http.client.HTTPSConnection(f"10.77.0.{n}", 6443, context=tls, timeout=12)
        connection.request(method, path, body and json.dumps(body), {"Content-Type": media})
        response = connection.getresponse()
        return response.read().decode() if response.status < 300 else ""
    except (OSError, http.client.HTTPException):
        return ""


def put(n, name, value):
    return call(n, "PATCH", f"{MAPS}/{name}", {"data": {"v": value}})


def leader():
    def leads(n):
        return "\nrutter_leader 1" in call(n, "GET", "/metrics")

    return within(lambda: next(filter(leads, MEMBERS), None))


def reads_stale(trial):
    a = leader()
    b, c = (n for n in MEMBERS if n != a)
    within(lambda: put(a, "x", "before"))
    time.sleep(0.3)
    held.clear()
    rules[b, a] = rules[c, a] = "hold"
    background(lambda: put(a, "y", str(trial)))
    time.sleep(0.06)
    rules[a, b] = rules[a, c] = rules[b, a] = rules[c, a] = "drop"
    within(lambda: put(b, "x", "after"))
    answers = []
    reader = background(lambda: answers.append(call(a, "GET", f"{MAPS}/x")))
    for sender, pause in ((b, 0.22), (c, 0.03)):
        time.sleep(pause)
        for packet in held.get((sender, a), []):
            os.write(devices[a], packet)
    time.sleep(0.4)
    rules.clear()
    reader.join()
    time.sleep(2.5)
    return '"before"' in answers[0]


def ready(n):
    """The members to which the Service kubernetes leads."""
    endpoints = json.loads(
        call(n, "GET", "/api/v1/namespaces/default/endpoints/kubernetes") or "{}"
    )
    addresses = (
        one for subset in endpoints.get("subsets", []) for one in subset.get("addresses", [])
    )
    return {int(address["ip"][-1]) for address in addresses}


def await_all():
    within(lambda: all(ready(n) == set(MEMBERS) for n in MEMBERS))


def succeeds(command):
    return subprocess.run(command, shell=True, capture_output=True, check=False).returncode == 0


def lose_leader(how):
    """Returns the seconds until a write succeeds, and until the Service lacks the leader."""
    await_all()
    old = leader()
    other = old % 3 + 1
    began = time.monotonic()
    if how == "is killed":
        processes[old].kill()
    elif how == "is stopped":
        processes[old].terminate()
    else:
        rules.update({(n, old): "drop" for n in devices})
    within(lambda: put(other, "x", str(began)))
    wrote = time.monotonic() - began
    within(lambda: ready(other) == set(MEMBERS) - {old})
    left = time.monotonic() - began

    within(lambda: succeeds(f"rutter member list --kubeconfig m{old}/admin.kubeconfig"))
    within(lambda: all(succeeds(f"{KUBECTL} get configmap x") for _ in MEMBERS))
    if how == "receives nothing":
        rules.clear()
    else:
        processes[old].wait()
        start(old, "")
    return wrote, left


def start_node(n):
    within(lambda: succeeds(f"rutter token --dir m1 --role node >token{n}"))
    words = f"node --name n{n} --dir n{n} --join 10.77.0.1:6543 --token-file token{n}".split()
    clusters.start([*hosts[n].split(), "rutter"], *words, "--runtime=process", log=f"n{n}.log")


def sessions(member):
    """The member and the start of each node's session."""
    nodes = json.loads(within(lambda: call(member, "GET", "/rutter/v1/status")))["nodes"]
    found = (node["session"] for node in nodes if node["session"])
    return {int(one["node"][1:]): (int(one["member"][1:]), one["since"]) for one in found}


def await_even_spread():
    within(lambda: {member for member, _ in sessions(1).values()} == set(MEMBERS))


def run_pod(member, node, name):
    port = {"name": "PORT", "value": str(next(clusters.SERVER_PORTS))}
    container = {"name": "c", "image": "rutter.dev/hello", "env": [port]}
    spec = {"nodeName": f"n{node}", "containers": [container]}
    assert call(member, "POST", PODS, {"metadata": {"name": f"{name}{node}"}, "spec": spec})
    within(lambda: '"phase":"Running"' in call(member, "GET", f"{PODS}/{name}{node}"))


def read_log(member, node):
    assert "hello" in call(member, "GET", f"{PODS}/p{node}/log"), f"n{node} through m{member}"


def run_exec(member, node):
    shell(f"{KUBECTL} -s https://10.77.0.{member}:6443 exec p{node} -- /bin/true")


def on_all_nodes(*works):
    """Does each work on each node at once, and returns the seconds that each work took."""
    began = time.monotonic()

    def timed(work, node):
        work(node)
        return time.monotonic() - began

    with ThreadPoolExecutor(len(works) * len(NODES)) as pool:
        running = [[pool.submit(timed, work, node) for node in NODES] for work in works]
        return [max(one.result() for one in group) for group in running]


def lose_leader_with_nodes():
    await_even_spread()
    old = leader()
    other = old % 3 + 1
    kept = {node: session for node, session in sessions(other).items() if session[0] != old}
    processes[old].kill()
    logs, execs, pods = on_all_nodes(
        partial(read_log, other), partial(run_exec, other), partial(run_pod, other, name="q")
    )
    print(f"after the leader's loss: logs {logs:.2f} s, exec {execs:.2f} s, new pods {pods:.2f} s")
    processes[old].wait()
    start(old, "")
    assert kept.items() <= sessions(old).items(), "a session of another member has ended"


def restart_during_requests(member):
    await_all()
    other = member % 3 + 1
    processes[member].terminate()
    while processes[member].poll() is None:
        assert put(other, "x", str(time.monotonic()))
        on_all_nodes(partial(read_log, other), partial(run_exec, other))
    start(member, "")
    within(lambda: call(member, "GET", "/readyz"))
    on_all_nodes(partial(read_log, member))


def cut_nodes_off(member):
    rules.update({link: "drop" for n in NODES for link in ((n, member), (member, n))})
    on_all_nodes(partial(read_log, member), partial(run_pod, member, name=f"cut{member}-"))
    rules.clear()


def check_nodes():
    await_all()
    for node in NODES:
        start_node(node)
    within(lambda: len(sessions(1)) == len(NODES))
    on_all_nodes(partial(run_pod, 1, name="p"))
    within(lambda: all("hello" in call(1, "GET", f"{PODS}/p{node}/log") for node in NODES))
    lose_leader_with_nodes()
    for step, member in itertools.product((restart_during_requests, cut_nodes_off), MEMBERS):
        step(member)
    assert not succeeds("grep 'conditions to Unknown' m?.log")


def start_balancer():
    """Runs the configuration of docs/getting-started/machines.md."""
    text = "defaults\n" + PAGE.read_text().split("\ndefaults\n")[1].split("```")[0]
    for n, name in enumerate(("FIRST", "SECOND", "THIRD"), 1):
        text = text.replace(name, f"10.77.0.{n}")
    Path("haproxy.cfg").write_text(text)
    shell("haproxy -D -f haproxy.cfg")


PAGE = Path(__file__).resolve().parents[3] / "docs/getting-started/machines.md"
KUBECTL = "kubectl --cache-dir cache --kubeconfig m1/admin.kubeconfig -s https://127.0.0.1:7443"
os.chdir(sys.argv[1])
os.umask(0o077)
trials = range(int(sys.argv[2]))
for n in (*MEMBERS, *NODES, CLIENT):
    add_host(n)
background(switch)

rules.update({(a, b): 0.15 for a in MEMBERS for b in MEMBERS})
start(1, "--found")
within(Path("m1/admin.kubeconfig").exists)
tls = credentials()
for n in MEMBERS[1:]:
    within(lambda n=n: succeeds(f"rutter token --dir m1 --role member >token{n}"))
    start(n, f"--join 10.77.0.1:6543 --token-file token{n}")
    within(lambda n=n: call(n, "GET", "/readyz"))
await_all()
for n, name in ((2, "x"), (3, "y")):
    assert call(n, "POST", MAPS, {"metadata": {"name": name}})
term = json.loads(call(1, "GET", "/rutter/v1/status"))["term"]
print(f"with round trips of 300 ms, members join, read and write in term {term}")
start_balancer()
wrote, _ = lose_leader("is killed")
print(f"and write {wrote:.2f} s after their leader is killed")
rules.clear()
await_all()

assert not any(reads_stale(trial) for trial in trials), "a read was stale"
for how in ("is killed", "is stopped", "receives nothing"):
    writes, removals = zip(*(lose_leader(how) for _ in trials), strict=True)
    print(
        f"the leader {how}: a write after {statistics.median(writes):.2f} s (median) and "
        f"{max(writes):.2f} s (longest); out of the Service within {max(removals):.2f} s"
    )
check_nodes()

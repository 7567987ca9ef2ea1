#!/usr/bin/env python3
"""Runs wrk through a Service and through each ingress proxy of a real cluster, at rest and during
changes. Prints one Markdown section. Needs root, wrk, openssl, haproxy and nginx, and about two
minutes. Usage: bench-ingress.py RUTTER [CHANGES]

The Service gets only changes of endpoints. A proxy combines changes that arrive during a reload,
and its container always includes `rutter ingress`. NGINX closes idle connections at each reload,
which fails some requests. The pods have a `preStop` hook that sleeps for two seconds."""

import base64
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from measured import clusters

CONNECTIONS, CHANGE_SECONDS, ROLLOUT_EVERY, REST_STEPS = 32, 0.14, 25, 25
CORES = sorted(os.sched_getaffinity(0))
ADDRESS, IMAGE, PROXY_USER = "10.203.0.1", "localhost/proxies:local", 65532
CORE, SYSTEM = "api/v1/namespaces/default", "api/v1/namespaces/kube-system"
DEPLOYMENTS = "apis/apps/v1/namespaces/default/deployments"
INGRESSES = "apis/networking.k8s.io/v1/namespaces/default/ingresses"
BACKEND = """daemon off; pid /tmp/pid; events {}
http { access_log off; keepalive_requests 1000000; %s
server { listen 8080 backlog=4096; return 200 %s; } }""" % (
    " ".join(
        f"{module}_temp_path /tmp;"
        for module in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
    ),
    "x" * 100,
)
SUMMARY = """done = function(all, latency) local e = all.errors
print(all.requests, all.duration, latency:percentile(99),
  e.connect + e.read + e.write + e.status + e.timeout) end"""


def on_cores(cores):
    """Returns the prefix of a command that runs only on these cores."""
    return ["taskset", "-c", ",".join(map(str, cores))]


def must(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def until(what, check):
    return clusters.eventually(what, check, 120)


def api(method, path, body=None):
    """Calls the API through `kubectl proxy`."""
    headers = {
        "content-type": "application/merge-patch+json" if method == "PATCH" else "application/json"
    }
    request = urllib.request.Request(
        f"http://127.0.0.1:8001/{path}", body and json.dumps(body).encode(), headers, method=method
    )
    text = (
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).read().decode()
    )
    return text if path.endswith("/log") else json.loads(text)


def settled_pods(namespace, count):
    """Returns the pods if there are `count` and all are ready."""
    pods = api("GET", f"{namespace}/pods")["items"]
    ready = all(
        pod["status"].get("containerStatuses", [{}])[0].get("ready")
        and "deletionTimestamp" not in pod["metadata"]
        for pod in pods
    )
    return pods if ready and len(pods) == count else []


def rules(service):
    path = {
        "path": "/",
        "pathType": "Prefix",
        "backend": {"service": {"name": service, "port": {"number": 80}}},
    }
    return {"rules": [{"http": {"paths": [path]}}], "tls": [{"secretName": "web"}]}


def certificate(number):
    if not os.path.exists(f"{number}.crt"):
        must(
            "openssl",
            "ecparam",
            "-genkey",
            "-noout",
            "-name",
            "prime256v1",
            "-out",
            f"{number}.key",
        )
        must(
            "openssl",
            "req",
            "-x509",
            "-subj",
            "/CN=web",
            "-key",
            f"{number}.key",
            "-out",
            f"{number}.crt",
        )
    return {
        f"tls.{part}": base64.b64encode(Path(f"{number}.{part}").read_bytes()).decode()
        for part in ["crt", "key"]
    }


def deploy():
    """Creates the Services blue and green with one pod each, and a third pod that moves between
    them."""
    api(
        "POST", f"{CORE}/configmaps", {"metadata": {"name": "web"}, "data": {"nginx.conf": BACKEND}}
    )
    api("POST", f"{CORE}/secrets", {"metadata": {"name": "web"}, "data": certificate(0)})
    container = {
        "name": "web",
        "image": IMAGE,
        "command": ["nginx", "-e", "stderr", "-c", "/config/nginx.conf"],
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ["config", "tmp"]],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
        "lifecycle": {"preStop": {"sleep": {"seconds": 2}}},
    }
    spec = {
        "containers": [container],
        "securityContext": {"runAsUser": 1000},
        "volumes": [
            {"name": "config", "configMap": {"name": "web"}},
            {"name": "tmp", "emptyDir": {}},
        ],
    }
    for name in ["blue", "green"]:
        template = {"metadata": {"labels": {"app": name}}, "spec": spec}
        api(
            "POST",
            DEPLOYMENTS,
            {
                "metadata": {"name": name},
                "spec": {"selector": {"matchLabels": {"app": name}}, "template": template},
            },
        )
        api(
            "POST",
            f"{CORE}/services",
            {
                "metadata": {"name": name},
                "spec": {"selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080}]},
            },
        )
    api(
        "POST",
        f"{CORE}/pods",
        {"metadata": {"name": "third", "labels": {"app": "blue"}}, "spec": spec},
    )
    api("POST", INGRESSES, {"metadata": {"name": "web"}, "spec": rules("blue")})


def change(number, kinds):
    """Changes endpoints, or with three kinds also the rule and the certificate. Some changes start
    a rolling update as well."""
    turn, kind = divmod(number, kinds)
    service = ["green", "blue"][turn % 2]
    api(
        "PATCH",
        *[
            (f"{CORE}/pods/third", {"metadata": {"labels": {"app": service}}}),
            (f"{INGRESSES}/web", {"spec": rules(service)}),
            (f"{CORE}/secrets/web", {"data": certificate(1 - turn % 2)}),
        ][kind],
    )
    if number % ROLLOUT_EVERY == 0:
        api(
            "PATCH",
            f"{DEPLOYMENTS}/blue",
            {"spec": {"template": {"metadata": {"annotations": {"at": str(time.time())}}}}},
        )


def proxy_mebibytes():
    """Returns the proportional set size of all processes in the proxy's container."""
    total = 0
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if f"Uid:\t{PROXY_USER}\t" in (process / "status").read_text():
                total += sum(
                    map(
                        int,
                        re.findall(r"^Pss: +(\d+)", (process / "smaps_rollup").read_text(), re.M),
                    )
                )
        except OSError:
            pass  # The process has exited.
    return total / 1024


def load(name, url, steps, changing, reconnect=False, pod=None):
    """Runs wrk for `steps` intervals, and prints one row."""
    print(f"ingress: {name}, {url}", file=sys.stderr)
    api("PATCH", f"{CORE}/pods/third", {"metadata": {"labels": {"app": "blue"}}})
    api("PATCH", f"{INGRESSES}/web", {"spec": rules("blue")})
    api("PATCH", f"{CORE}/secrets/web", {"data": certificate(0)})
    until("the backends", lambda: settled_pods(CORE, 3))
    time.sleep(0.5)

    def applied():
        return api("GET", f"{SYSTEM}/pods/{pod}/log").count("configuration applied") if pod else 0

    headers = ["-H", "Connection: close"] * reconnect
    before = applied()
    memory = 0
    began = time.time()
    wrk = subprocess.Popen(
        [
            *on_cores(CORES[:1]),
            "wrk",
            "-t1",
            f"-c{CONNECTIONS}",
            "-d1h",
            "--timeout=5s",
            "-s",
            "summary.lua",
            *headers,
            url,
        ],
        stdout=subprocess.PIPE,
        text=True,
    )
    for step in range(steps):
        if changing:
            change(step, 3 if pod else 1)
        time.sleep(max(0, began + (step + 1) * CHANGE_SECONDS - time.time()))
        if (steps - 1 - step) % 10 == 0:
            memory = max(memory, proxy_mebibytes())
    wrk.send_signal(signal.SIGINT)
    requests, micros, p99, failed = map(float, wrk.communicate()[0].splitlines()[-1].split())
    if not requests:
        sys.exit(f"{name} answered no request: is the machine busy?")
    changes = "0" if not changing else f"{steps} ({applied() - before})" if pod else steps
    client = url.split(":")[0].upper() + (", new connections" if reconnect else "")
    print(
        f"| {name} | {client} | {changes} | {failed:,.0f} of {requests:,.0f} | "
        f"{requests / micros * 1e6:,.0f} | {p99 / 1000:.1f} | "
        f"{f'{memory:.0f}' if pod else '-'} |",
        flush=True,
    )


def compare(changes):
    print(f"""## Ingress and Services

wrk keeps {CONNECTIONS} connections busy with GETs of 100 bytes from NGINX pods, and has one of the
{len(CORES)} cores. Every {CHANGE_SECONDS * 1000:.0f} ms, the endpoints, the rule or the certificate
change, and every {ROLLOUT_EVERY}th change also starts a rolling update. The number of
configurations that a proxy has loaded is in brackets. Memory is the highest PSS of its container.
After each reload of HAProxy or NGINX, wrk repeats all TLS handshakes, which are slow here (last
row), so their rates during changes do not show what these proxies can serve.

| through | client | changes | failed | requests/s | p99, ms | memory, MiB |
|---|---|---|---|---|---|---|""")
    service = f"http://{api('GET', f'{CORE}/services/blue')['spec']['clusterIP']}/"
    load("Service", service, REST_STEPS, False)
    load("Service", service, changes, True, reconnect=True)
    for name, program, image in [
        ("embedded proxy", "builtin", None),
        ("HAProxy", "haproxy", IMAGE),
        ("NGINX", "nginx", IMAGE),
    ]:
        api(
            "PATCH",
            f"{SYSTEM}/configmaps/parts",
            {"data": {"ingress": program, "ingress-image": image}},
        )
        [pod] = until(
            name,
            lambda: [
                pod["metadata"]["name"]
                for pod in settled_pods(SYSTEM, 1)
                if program in pod["spec"]["containers"][0]["args"]
            ],
        )
        until("the address", lambda: api("GET", f"{INGRESSES}/web")["status"]["loadBalancer"])
        load(name, f"http://{ADDRESS}/", REST_STEPS, False, pod=pod)
        load(name, f"https://{ADDRESS}/", REST_STEPS, False, pod=pod)
        load(name, f"https://{ADDRESS}/", changes, True, pod=pod)
    load(name, f"https://{ADDRESS}/", changes, True, reconnect=True, pod=pod)


def measure(rutter, changes):
    for line in [
        "link set lo up",
        "link add eth0 type veth peer name eth1",
        f"address add {ADDRESS}/24 dev eth0",
        "link set eth0 up",
        "link set eth1 up",
        "route add default dev eth0",
    ]:
        must("ip", *line.split())
    Path("summary.lua").write_text(SUMMARY)
    must(Path(__file__).parent / "../scripts/ingress-image", "image.tar")
    kubectl = shutil.which(Path(rutter).parent / "../tools/kubectl-1.35") or "kubectl"
    with clusters.up([*on_cores(CORES[1:] or CORES), rutter], members=1) as cluster:
        must(rutter, "image", "load", "--dir", cluster.directory, "image.tar")
        proxy = [kubectl, "--kubeconfig", cluster.kubeconfig, "proxy"]
        clusters.Process(proxy, "Starting to serve").wait_until_ready()
        deploy()
        compare(changes)


match sys.argv[1:]:
    case ["measure", rutter, changes]:
        measure(rutter, int(changes))
    case [_] | [_, _] if os.geteuid() != 0:
        print("## Ingress and Services\n\nNot measured: this benchmark needs root.")
    case [rutter] | [rutter, _]:
        # These namespaces guarantee that all processes and mounts are cleaned up. The shell reaps
        # orphans.
        apart = [
            "unshare",
            "--mount",
            "--net",
            "--pid",
            "--fork",
            "--kill-child",
            "--mount-proc",
            "bash",
            "-c",
            '"$@"; exit $?',
            "-",
        ]
        with tempfile.TemporaryDirectory() as folder:
            command = [
                sys.executable,
                os.path.abspath(__file__),
                "measure",
                os.path.abspath(rutter),
                *(sys.argv[2:] or ["100"]),
            ]
            measured = subprocess.run(
                [*apart, *command],
                cwd=folder,
                env={**os.environ, "HOME": folder, "PATH": os.environ["PATH"] + ":/usr/sbin"},
            )
        sys.exit(measured.returncode)
    case _:
        sys.exit(__doc__)

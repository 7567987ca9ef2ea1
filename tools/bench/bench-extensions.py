#!/usr/bin/env python3
"""bench-extensions.py RUTTER [CREATES]: measures what webhooks and CEL rules add to a create, and
prints a Markdown section. BENCH_BASELINE may name an earlier build, whose instructions are counted
too. CREATES is the size of a round."""

import base64
import concurrent.futures
import http.server
import json
import os
import ssl
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

sys.dont_write_bytecode = True
from measured import connect, encode, kubernetes, rutter, servers, under_callgrind  # noqa: E402

RUTTER = os.path.abspath(sys.argv[1])
BASELINE = os.environ.get("BENCH_BASELINE")
CREATES = int(sys.argv[2]) if len(sys.argv) > 2 else 800
# Counted instructions vary less than CPU time, and valgrind is slow.
COUNTED = CREATES // 4
ROUNDS, CLIENTS, UNMATCHED = 3, 16, 4
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
CONFIG_MAP = {"metadata": {"generateName": "bench-"}, "data": {"key": "x" * 1024}}
GROUP = "bench.rutter.dev"
RULES = [
    "self.min <= self.replicas && self.replicas <= self.max",
    "self.image.contains(':') && !self.image.endsWith(':latest')",
    "self.host.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')",
    "self.mode in ['Fast', 'Safe']",
    "self.mode != 'Safe' || has(self.timeout)",
    "duration(self.timeout) <= duration('1h')",
    "self.ports.all(p, p.port > 0 && p.port < 65536)",
    "self.ports.all(p, self.ports.exists_one(q, q.name == p.name))",
    "self.ports.exists(p, p.name == 'http')",
    "size(self.host.split('.')) >= 2",
]
SPEC = {
    "min": 1,
    "replicas": 3,
    "max": 5,
    "image": "registry.example.com/shop/web:1.2.3",
    "host": "shop.example.com",
    "mode": "Safe",
    "timeout": "30s",
    "ports": [{"name": name, "port": 8080 + at} for at, name in enumerate(["http", "a", "b"])],
}


class Webhook(http.server.BaseHTTPRequestHandler):
    """Adds a label to every object."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    # One write for each answer.
    wbufsize = -1
    patch = encode([{"op": "add", "path": "/metadata/labels", "value": {"seen": "yes"}}])

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        review["response"] = {
            "uid": review.pop("request")["uid"],
            "allowed": True,
            "patchType": "JSONPatch",
            "patch": base64.b64encode(self.patch.encode()).decode(),
        }
        body = encode(review).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class WebhookServer(http.server.ThreadingHTTPServer):
    request_queue_size = 4 * CLIENTS

    def handle_error(self, *_):
        """An API server that is killed resets its connections. Other errors fail the create."""


def start_webhook():
    """Returns its `clientConfig`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.TemporaryDirectory() as home:
        line = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
        line += " -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 -out crt -keyout key"
        subprocess.run(line.split(), cwd=home, check=True, capture_output=True)
        context.load_cert_chain(f"{home}/crt", f"{home}/key")
        bundle = base64.b64encode(Path(home, "crt").read_bytes()).decode()
    server = WebhookServer(("127.0.0.1", 0), Webhook)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return {"url": f"https://127.0.0.1:{server.server_port}/", "caBundle": bundle}


def rule(group, resource):
    operations = ["CREATE", "UPDATE"]
    return {
        "operations": operations,
        "apiGroups": [group],
        "apiVersions": ["*"],
        "resources": [resource],
    }


def add_webhook(target, kind, name, client_config, one_rule, **fields):
    webhook = {"name": f"{name}.{GROUP}", "clientConfig": client_config, "rules": [one_rule]}
    webhook |= {"sideEffects": "None", "admissionReviewVersions": ["v1"], **fields}
    body = {"metadata": {"name": name}, "webhooks": [webhook]}
    target.send("POST", f"{ADMISSION}/{kind}webhookconfigurations", body)


def add_other_rules(target):
    """Webhooks and policies for other resources. If one were called, the create would fail."""
    rules = [rule("", "pods"), rule("apps", "deployments"), rule(GROUP, "*"), rule("", "services")]
    for number, one in enumerate(rules[:UNMATCHED]):
        name = f"other-{number}"
        for kind in ("mutating", "validating"):
            add_webhook(target, kind, name, {"url": "https://127.0.0.1:1/"}, one)
        policy = {
            "matchConstraints": {"resourceRules": [one]},
            "validations": [{"expression": "false"}],
        }
        binding = {"policyName": name, "validationActions": ["Deny"]}
        for kind, spec in (("policies", policy), ("policybindings", binding)):
            body = {"metadata": {"name": name}, "spec": spec}
            target.send("POST", f"{ADMISSION}/validatingadmission{kind}", body)


def add_other_namespaces(target):
    """Webhooks for ConfigMaps in other namespaces."""
    selector = {"matchLabels": {"checked": "yes"}}
    for kind in ("mutating", "validating"):
        config, one = {"url": "https://127.0.0.1:1/"}, rule("", "configmaps")
        add_webhook(target, kind, "selective", config, one, namespaceSelector=selector)


def instructions(program):
    """The instructions of a create for each configuration: the median of the rounds."""
    print("instructions of", program, file=sys.stderr, flush=True)
    with under_callgrind(program) as (target, count):
        (client,) = connect(target, 1)

        def create():
            for _ in range(COUNTED):
                client.send("POST", CONFIG_MAPS, CONFIG_MAP)

        def measure():
            create()
            return statistics.median(count(create) / COUNTED for _ in range(ROUNDS))

        rows = {"nothing": measure()}
        add_other_rules(target)
        rows[f"{2 * UNMATCHED} webhooks and {UNMATCHED} policies for other resources"] = measure()
        add_other_namespaces(target)
        rows["also 2 webhooks for ConfigMaps of other namespaces"] = measure()
        return rows


def define(target, kind, rules):
    """Defines a custom kind, and returns its path and an object."""
    text, number = {"type": "string", "maxLength": 253}, {"type": "integer"}
    port = {"type": "object", "properties": {"name": text, "port": number}}
    properties = {name: number if type(value) is int else text for name, value in SPEC.items()}
    properties["ports"] = {"type": "array", "maxItems": 16, "items": port}
    spec = {"type": "object", "properties": properties}
    spec["x-kubernetes-validations"] = [{"rule": one} for one in rules]
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}
    plural = f"{kind.lower()}s"
    definition = {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    body = {"metadata": {"name": f"{plural}.{GROUP}"}, "spec": definition}
    target.send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", body)
    path = f"/apis/{GROUP}/v1/namespaces/default/{plural}"
    target.wait_for(path)
    metadata = {"generateName": "bench-"}
    return path, {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": metadata, "spec": SPEC}


def cpu_times(target, client_config):
    """The CPU microseconds of a create for each row and process: the median of the rounds."""
    clients = connect(target, CLIENTS)
    plain, checked = define(target, "Plain", []), define(target, "Checked", RULES)
    broken = encode(checked[1] | {"spec": SPEC | {"host": "shop"}})
    if target.server.send("POST", checked[0], body=broken)["code"] != 422:
        sys.exit("the rules are not enforced")

    def measure(path, body, labels=None):
        def create(client):
            for _ in range(CREATES // CLIENTS):
                if client.send("POST", path, body)["metadata"].get("labels") != labels:
                    sys.exit("the webhook was not called")

        def one_round():
            before = target.cpu()
            with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
                list(pool.map(create, clients))
            return {name: now - before[name] for name, now in target.cpu().items()}

        target.settle()
        _, *rounds = (one_round() for _ in range(1 + ROUNDS))
        scale = 1e6 / (CREATES // CLIENTS * CLIENTS)
        return {name: scale * statistics.median(one[name] for one in rounds) for name in rounds[0]}

    rows = {
        "custom object": measure(*plain),
        "custom object, ten CEL rules": measure(*checked),
        "ConfigMap": measure(CONFIG_MAPS, CONFIG_MAP),
    }
    add_webhook(target, "mutating", "label", client_config, rule("", "configmaps"))
    # kube-apiserver learns of the configuration through a watch.
    time.sleep(1)
    rows["ConfigMap, one webhook"] = measure(CONFIG_MAPS, CONFIG_MAP, {"seen": "yes"})
    return rows


def print_instructions():
    now, before = instructions(RUTTER), instructions(BASELINE) if BASELINE else None
    print(
        "One client creates ConfigMaps of 1 KiB with the token of a service account. valgrind "
        "counts the member's instructions outside the kernel, for each create.\n"
    )
    head = ["configured", "instructions", *(["`BENCH_BASELINE`", "change"] if before else [])]
    print(f"| {' | '.join(head)} |\n" + "| --- " * len(head) + "|")
    for row, count in now.items():
        cells = [row, f"{count:,.0f}"]
        if before:
            cells += [f"{before[row]:,.0f}", f"{100 * (count / before[row] - 1):+.1f} %"]
        print(f"| {' | '.join(cells)} |")


def print_cpu_times():
    client_config, rows = start_webhook(), {}
    for start in (kubernetes, rutter):
        print("CPU time of", start.__name__, file=sys.stderr, flush=True)
        with start() as target:
            for row, figures in cpu_times(target, client_config).items():
                rows.setdefault(row, {}).update(figures)
    print(
        f"\n{CLIENTS} clients create objects, and the table has the servers' CPU microseconds for "
        "each. The webhook has a URL and adds a label; its own time is not counted. The peer is "
        f"{' with '.join(servers.PACKAGES)} from conda-forge, without an authorizer. The ratio "
        "leaves out etcd, while Rutter's figures include its log.\n"
    )
    print("| create | Rutter | kube-apiserver | etcd | ratio |\n" + "| --- " * 5 + "|")
    for row, figures in rows.items():
        ratio = figures["kube-apiserver"] / figures["Rutter"]
        cells = [f"{figures[name]:,.0f}" for name in ("Rutter", "kube-apiserver", "etcd")]
        print(f"| {row} | {' | '.join(cells)} | {ratio:.1f} |")


print("## Webhooks and CEL rules, one member\n")
print_instructions()
try:
    print_cpu_times()
except servers.Unavailable as reason:
    print(f"\nCPU time was not measured: {reason}.")

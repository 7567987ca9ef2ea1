"""Records an API server that is busy, slow or behind a proxy, or needs a credential plug-in.

kubectl first meets each fault of the server, to show that it is one that a client survives. The
cases mostly wait, so they run side by side.

Usage: faulty_source.py RUTTER KUBECTL
"""

import base64
import gzip
import itertools
import json
import os
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

RUTTER, KUBECTL = sys.argv[1:]
KINDS = {"configmaps": "ConfigMap", "pods": "Pod", "secrets": "Secret", "services": "Service"}
WATCH = "/api/v1/configmaps?timeoutSeconds=60&watch="
LIST = "/api/v1/configmaps?timeoutSeconds=60&limit="
LOG = "/api/v1/namespaces/default/pods/crashed/log"
# Longer than a member of Rutter may be silent.
SLOW_SECONDS = 12
PROXY_USER = "user:secret"
# The tokens soon expire until the recording has begun. Then each run executes a case's command.
PLUGIN = """cd "$1"; life=2
if [ -e begun ]; then date +%s >>runs; eval "$2"; life=3600; fi
echo '{"apiVersion": "client.authentication.k8s.io/v1beta1", "kind": "ExecCredential", "status":
  {"token": "t'$life'", "expirationTimestamp": "'$(date -u -d "$life seconds" +%FT%TZ)'"}}'
"""


def make(kind, name, version="7", **fields):
    metadata = {"namespace": "default", "name": name, "uid": name, "resourceVersion": version}
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata} | fields


LISTED = make("ConfigMap", "listed")
WATCHED = make("ConfigMap", "watched", "8")
EXIT = {"exitCode": 1, "finishedAt": "2020-01-01T00:00:00Z"}
CRASHED = make(
    "Pod",
    "crashed",
    spec={"containers": [{"name": "c", "image": "c"}], "restartPolicy": "Never", "nodeName": "n"},
    status={
        "phase": "Failed",
        "containerStatuses": [{"name": "c", "state": {"terminated": EXIT}}],
    },
)


class Source(ThreadingHTTPServer):
    """Calls `fault` for the first `count` requests whose path begins with `prefix`."""

    request_queue_size = 64

    def __init__(self, prefix="", count=0, fault=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.prefix = prefix
        self.faults = [fault] * count
        self.lock = threading.Lock()
        # The headers of each request that has got its answer.
        self.answered = []
        self.has_changed = False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *arguments):
        if not isinstance(sys.exception(), OSError):
            super().handle_error(*arguments)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        source = self.server
        with source.lock:
            is_faulty = self.path.startswith(source.prefix) and source.faults
            fault = source.faults.pop() if is_faulty else None
        if fault and fault(self):
            return
        source.answered.append(self.headers)
        if self.path.startswith("http://"):
            expected = "Basic " + base64.b64encode(PROXY_USER.encode()).decode()
            if self.headers["Proxy-Authorization"] != expected:
                return self.reply(407, {})

        path = urlsplit(self.path).path
        if "&watch=" in self.path:
            self.watch()
        elif path == LOG:
            self.reply(200, b"2020-01-01T00:00:00Z panic: last words\n")
        else:
            self.reply(200, self.document(path))

    def document(self, path):
        if path == "/version":
            return {"major": "1", "minor": "35", "gitVersion": "v1.35.0"}
        if path == "/apis":
            return {"kind": "APIGroupList", "groups": []}
        if path == "/api/v1":
            common = {"namespaced": True, "verbs": ["list", "watch"]}
            kinds = [common | {"name": name, "kind": kind} for name, kind in KINDS.items()]
            return {"kind": "APIResourceList", "resources": kinds}
        if path.endswith("/kube-system"):
            return make("Namespace", "kube-system")

        has_changed = self.server.has_changed
        maps = [LISTED, WATCHED] if has_changed else [LISTED]
        items = {"/api/v1/configmaps": maps, "/api/v1/pods": [CRASHED]}.get(path, [])
        metadata = {"resourceVersion": "8" if has_changed else "7"}
        return {"kind": "List", "metadata": metadata, "items": items}

    def watch(self):
        events = b""
        if WATCH in self.path.replace("&moved=1", "") and self.path.endswith("resourceVersion=7"):
            self.server.has_changed = True
            events = json.dumps({"type": "ADDED", "object": WATCHED}).encode() + b"\n"
        if not self.begin(200):
            self.wfile.write(events)
            return time.sleep(1)
        compressor = zlib.compressobj(wbits=31)
        self.wfile.write(compressor.compress(events) + compressor.flush(zlib.Z_SYNC_FLUSH))
        time.sleep(1)
        self.wfile.write(compressor.flush())

    def begin(self, code, headers=None):
        """Sends the head of a response, and returns whether its body needs gzip."""
        has_gzip = self.headers["Accept-Encoding"] == "gzip"
        self.send_response(code)
        for name, value in (headers or {}).items():
            self.send_header(name, value)
        if has_gzip:
            self.send_header("Content-Encoding", "gzip")
        self.end_headers()
        return has_gzip

    def reply(self, code, body, headers=None):
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.wfile.write(gzip.compress(body) if self.begin(code, headers) else body)

    def log_message(self, *_):
        pass


# A fault returns whether it has ended the request.
def busy(request, code=429, pause="1"):
    request.reply(code, {"kind": "Status", "message": "try later"}, {"Retry-After": pause})
    return True


def unavailable(request):
    return busy(request, 503)


def busy_until_a_date(request):
    return busy(request, 429, formatdate(time.time() + 2, usegmt=True))


def slow(_):
    time.sleep(SLOW_SECONDS)
    return False


def reset(request):
    request.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    request.rfile.close()
    request.connection.close()
    return True


def cut_off(request):
    request.begin(200, {"Content-Length": "100"})
    return True


def redirect(request, code=307):
    """The target has a further parameter, with which it is answered."""
    if "moved" in request.path:
        return False
    path, _, query = request.path.partition("?")
    origin = f"http://localhost:{request.server.server_port}" if code == 308 else ""
    query = query.replace("&", "&moved=1&", 1) if "&" in query else f"moved=1&{query}"
    request.reply(code, {}, {"Location": f"{origin}{path}?{query}"})
    return True


def redirect_to_another_host(request):
    return redirect(request, 308)


def run(home, *command, variables=None):
    environment = {"PATH": os.environ["PATH"], "HOME": home, "KUBECONFIG": f"{home}/kubeconfig"}
    return subprocess.run(
        command,
        env=environment | (variables or {}),
        cwd=home,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=300,
    )


def output_of(home, *command, variables=None):
    ran = run(home, *command, variables=variables)
    assert ran.returncode == 0, f"{command}: {ran.stdout}"
    return ran.stdout


def configure(home, source, cluster=None, user=None):
    cluster = {"server": f"http://127.0.0.1:{source.server_port}"} | (cluster or {})
    config = {
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": user or {"token": "t"}}],
    }
    Path(home, "kubeconfig").write_text(json.dumps(config))


def record(home, variables=None):
    """Records during a command that ends at once, and checks that nothing is missing."""
    line = [RUTTER, "record", "--container-logs", "--to", "recording", "--", "true"]
    text = output_of(home, *line, variables=variables)
    text += output_of(home, RUTTER, "log", "-A", "--all", "--dir", "recording")
    text += run(home, RUTTER, "why", "pod/crashed", "--dir", "recording").stdout
    for part in ["configmap/listed", "configmap/watched", "last words"]:
        assert part in text, f"expected {part} in:\n{text}"
    assert "gap" not in text and "Not recorded" not in text, text


def survives(home, prefix, count, fault):
    # kubectl ignores a date, and does not read a body again.
    if fault not in (busy_until_a_date, cut_off):
        configure(home, Source("/version", count, fault))
        output_of(home, KUBECTL, "version")

    source = Source(prefix, count, fault)
    configure(home, source)
    record(home)
    assert not source.faults, "the recorder has not met all faults"
    assert all(headers["Accept-Encoding"] == "gzip" for headers in source.answered)


def reports_a_source_that_stays_busy(home):
    source = Source("/", 12, lambda request: busy(request, pause="0"))
    configure(home, source)
    ran = run(home, RUTTER, "record", "--to", "recording", "--once")
    assert ran.returncode == 1 and "429: try later" in ran.stdout, ran.stdout
    assert len(source.faults) == 1, "a request is repeated ten times"


def follows_redirects(home, fault):
    source = Source("/", 10_000, fault)
    configure(home, source)
    assert "APIGroupList" in output_of(home, KUBECTL, "get", "--raw", "/apis")
    source.answered.clear()
    record(home)
    assert all(headers["Authorization"] == "Bearer t" for headers in source.answered)


def reports_a_kind_that_it_cannot_list(home):
    configure(home, Source(LIST, 10_000, lambda request: request.reply(500, {}) or True))
    ran = run(home, RUTTER, "record", "--to", "recording", "--once")
    assert ran.returncode == 6 and "could not be read: configmaps" in ran.stdout, ran.stdout


def obeys_disable_compression(home):
    source = Source()
    configure(home, source, {"disable-compression": True})
    record(home)
    assert not any(headers["Accept-Encoding"] for headers in source.answered)


def sends_plain_http_to_the_proxy(home):
    # The source is its own proxy, and knows no CONNECT.
    source = Source()
    configure(home, source, {"server": "http://cluster.invalid:8080"})
    address = f"127.0.0.1:{source.server_port}"
    variables = {"http_proxy": f"{PROXY_USER}@{address}"}
    output_of(home, KUBECTL, "get", "--raw", "/apis", variables=variables)
    record(home, variables)

    variables = {"http_proxy": f"user:wrong-secret@{address}"}
    text = run(home, RUTTER, "record", "--to", "other", variables=variables).stdout
    assert f"the proxy http://{address} answered 407" in text and "secret" not in text, text


def renews_the_token(home, command, pauses):
    """`pauses` has the least seconds between the runs of the plug-in."""

    def note_renewal(request):
        if request.headers["Authorization"] == "Bearer t3600":
            Path(home, "renewed").touch()

    plugin = {"command": "sh", "args": ["-c", PLUGIN, "plug-in", home, command]}
    plugin["apiVersion"] = "client.authentication.k8s.io/v1beta1"
    configure(home, Source("/", 10_000, note_renewal), user={"exec": plugin})
    script = "touch begun; until [ -e renewed ]; do sleep 0.2; done"
    output_of(home, RUTTER, "record", "--to", "r", "--", "timeout", "120", "sh", "-c", script)

    runs = [int(line) for line in Path(home, "runs").read_text().split()]
    found = [later - earlier for earlier, later in itertools.pairwise(runs)]
    assert len(found) == len(pauses) and all(map(int.__ge__, found, pauses)), found


CASES = [
    (survives, "/api/v1/pods?limit=1", 3, busy),
    (survives, "/api/v1/namespaces/kube-system", 2, busy_until_a_date),
    (survives, "/apis", 3, unavailable),
    (survives, "/apis", 2, cut_off),
    *[(survives, prefix, 3, fault) for prefix in (LIST, WATCH, LOG) for fault in (busy, reset)],
    (survives, "/", 3, reset),
    (survives, LIST, 1, slow),
    (survives, WATCH, 1, slow),
    (reports_a_source_that_stays_busy,),
    (follows_redirects, redirect),
    (follows_redirects, redirect_to_another_host),
    (reports_a_kind_that_it_cannot_list,),
    (obeys_disable_compression,),
    (sends_plain_http_to_the_proxy,),
    (renews_the_token, f"sleep {SLOW_SECONDS}", []),
    (renews_the_token, '[ "$(wc -l <runs)" -gt 2 ] || exit 1', [2, 4]),
]


def passes(case):
    check, *arguments = case
    with tempfile.TemporaryDirectory() as home:
        try:
            check(home, *arguments)
        except AssertionError as error:
            print("FAILED", *(getattr(part, "__name__", part) for part in case), error, flush=True)
            return False
    return True


with ThreadPoolExecutor(len(CASES)) as pool:
    sys.exit(not all(list(pool.map(passes, CASES))))

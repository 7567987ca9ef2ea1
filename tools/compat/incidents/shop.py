"""The stage of an incident: a namespace with a shop, the people who change it, and a record of the
guilty changes. Writes go through kubectl, as those of people do. Polls go through `kubectl proxy`,
because a process for each poll of each incident would occupy a whole core."""

import contextlib
import http.server
import json
import shlex
import subprocess
import tempfile
import threading
import time
import urllib.error
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from manifests import config_map, deployment, service
from tap import eventually

# Only a failing incident waits this long, so the limit allows for a very busy machine.
PATIENCE_SECONDS = 180
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class NotStaged(Exception):
    """The incident has not happened as intended, which says nothing about `rutter why`."""


@dataclass
class GuiltyChange:
    """The writes in a range of revisions to objects whose KIND/NAME starts with `prefix`."""

    prefix: str
    revisions: range


class Shop(contextlib.ExitStack):
    """The end of its `with` block removes the namespace, and stops the incident's threads."""

    def __init__(self, namespace, cluster, proxies, output):
        """`proxies` are the URLs of the cluster, and of the server that has the debugger's
        revisions. The incident's files are `output` with various suffixes."""
        super().__init__()
        self.namespace = namespace
        self.cluster = cluster
        self.proxy_url, self.history_url = proxies
        self.output = output
        self.log = self.enter_context(open(f"{output}.log", "w", buffering=1))
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.guilty_changes = []
        self.scores = []
        self.has_controller = False
        # The command that enters the old values, if a recording lacks them.
        self.editor = "false"
        # An incident replaces these checks if its alert is not about the rollout of web.
        self.works = self.is_rolled_out
        self.fails = lambda: not self.works()

    def open(self):
        self.kubectl(f"create namespace {self.namespace}")
        self.callback(self.kubectl, f"delete namespace {self.namespace} --wait=false")
        self.create(
            config_map("web", {"LOG_LEVEL": "info", "API_URL": "http://api"}),
            config_map("api", {"LOG_LEVEL": "info"}),
            config_map("blog", {}),
            deployment("blog"),
        )

    def run(self, line, stdin="", check=True):
        """Runs and logs a line of shell, and returns its CompletedProcess."""
        self.log.write(f"{time.strftime('%T')} $ {line}\n")
        process = subprocess.run(
            ["timeout", str(PATIENCE_SECONDS), "sh", "-c", line],
            cwd=self.directory,
            input=stdin,
            capture_output=True,
            text=True,
        )
        output = process.stdout + process.stderr
        self.log.write(output)
        if check and process.returncode != 0:
            raise AssertionError(f"`{line}` exited with {process.returncode}\n{output}")
        return process

    def kubectl(self, line, user=None, **options):
        identity = f" --as {user} --as-group system:masters" if user else ""
        return self.run(f"kubectl -n {self.namespace}{identity} {line}", **options)

    def send(self, verb, objects, user=None):
        """Gives these objects to one run of `kubectl VERB`."""
        text = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        self.kubectl(f"{verb} -f -", user, stdin=text)

    def create(self, *objects, user=None):
        self.send("create --validate=false", objects, user)

    def patch(self, target, patch, user=None):
        self.kubectl(f"patch {target} -p {shlex.quote(json.dumps(patch))}", user)

    def app(self, name, program=":", **fields):
        """Creates a Deployment and its Service."""
        self.create(deployment(name, program, **fields), service(name))

    def handlers(self, **programs):
        """Creates the ConfigMap code, and returns the mount that serves each /cgi-bin/NAME."""
        scripts = {name: f"#!/bin/sh\n{program}" for name, program in programs.items()}
        self.create(config_map("code", scripts))
        return {"/tmp/cgi-bin": {"configMap": {"name": "code", "defaultMode": 0o755}}}

    def replace_pod(self):
        self.kubectl("delete pod -l app=web", "ana")

    def get(self, path, api="api/v1"):
        return self.get_path(f"{api}/namespaces/{self.namespace}/{path}")

    def get_path(self, path):
        with HTTP.open(f"{self.proxy_url}/{path}", timeout=PATIENCE_SECONDS) as response:
            return json.load(response)

    def revision(self):
        self.cluster.await_history()
        with HTTP.open(
            f"{self.history_url}/api/v1/limitranges", timeout=PATIENCE_SECONDS
        ) as answer:
            return int(json.load(answer)["metadata"]["resourceVersion"])

    def pods(self):
        return self.get("pods?labelSelector=app%3Dweb")["items"]

    def restarts(self):
        """The highest count of restarts among the containers of web."""
        counts = [
            container["restartCount"]
            for pod in self.pods()
            for container in pod["status"].get("containerStatuses", [])
        ]
        return max(counts, default=0)

    def is_rolled_out(self, name="web"):
        workload = self.get(f"deployments/{name}", "apis/apps/v1")
        status = workload.get("status", {})
        if status.get("observedGeneration") != workload["metadata"]["generation"]:
            return False
        counts = ("replicas", "updatedReplicas", "readyReplicas")
        return all(status.get(count) == workload["spec"]["replicas"] for count in counts)

    def succeeds_in_web(self, line):
        return self.kubectl(f"exec deployment/web -- {line}", check=False).returncode == 0

    def url(self, service_name, path):
        return f"http://{self.get(f'services/{service_name}')['spec']['clusterIP']}{path}"

    def host_address(self):
        addresses = self.get_path("api/v1/nodes")["items"][0]["status"]["addresses"]
        return next(entry["address"] for entry in addresses if entry["type"] == "InternalIP")

    def ingress_address(self, name):
        """Waits until this Ingress has an address."""

        def addresses():
            ingress = self.get(f"ingresses/{name}", "apis/networking.k8s.io/v1")
            return ingress.get("status", {}).get("loadBalancer", {}).get("ingress")

        return self.wait_until("the Ingress has an address", addresses)[0]["ip"]

    def wait_until(self, what, check, seconds=PATIENCE_SECONDS):
        try:
            return eventually(what, check, seconds, pause=2, retry_on=urllib.error.URLError)
        except AssertionError as error:
            self.kubectl("describe pods", check=False)
            self.kubectl("logs -l app --prefix", check=False)
            raise NotStaged(error) from error

    def wait_until_healthy(self):
        self.wait_until("the shop works", self.works)
        time.sleep(6)

    def repeat(self, action, pause_seconds):
        """Calls `action` in a thread until the incident ends."""
        has_ended = threading.Event()

        def loop():
            while not has_ended.wait(pause_seconds):
                action()

        thread = threading.Thread(target=loop, daemon=True)
        thread.start()
        self.callback(thread.join)
        self.callback(has_ended.set)

    def start_controller(self, name, desired_objects):
        """Keeps applying the result of `desired_objects`. Returns a function that does so now."""
        lock = threading.Lock()
        verb = f"apply --validate=false --server-side --force-conflicts --field-manager={name}"

        def reconcile():
            with lock:
                if objects := desired_objects():
                    self.send(verb, objects, f"system:serviceaccount:robots:{name}")

        reconcile()
        self.repeat(reconcile, pause_seconds=4)
        self.has_controller = True
        return reconcile

    def outside_server(self, host=None, port=0):
        server = OutsideServer(host or self.host_address(), port)
        self.callback(server.stop)
        return server

    def make_near_noise(self):
        self.patch("configmap/web", {"data": {"LOG_LEVEL": "debug"}}, "ana")
        self.kubectl("label deployment web team=shop", "ben")

    def make_far_noise(self):
        self.patch("configmap/api", {"data": {"LOG_LEVEL": "warn"}}, "ben")
        self.kubectl("set env deployment/blog THEME=dark", "cho")

    def make_noise(self):
        """Makes the four innocent changes that every incident has."""
        self.make_near_noise()
        self.make_far_noise()

    def has_all_noise(self):
        """Whether the four innocent changes are still in effect."""
        web = self.get("deployments/web", "apis/apps/v1")
        blog = self.get("deployments/blog", "apis/apps/v1")
        return (
            self.get("configmaps/web")["data"]["LOG_LEVEL"] == "debug"
            and self.get("configmaps/api")["data"]["LOG_LEVEL"] == "warn"
            and "team" in web["metadata"].get("labels", {})
            and "env" in blog["spec"]["template"]["spec"]["containers"][0]
        )

    @contextlib.contextmanager
    def also_guilty(self, prefix):
        """Records the block's writes to objects with this prefix as guilty."""
        before = self.revision()
        yield
        self.guilty_changes.append(GuiltyChange(prefix, range(before + 1, self.revision() + 1)))

    @contextlib.contextmanager
    def guilty(self, prefix=""):
        """Does the same as `also_guilty`, between the four innocent changes."""
        self.make_near_noise()
        with self.also_guilty(prefix):
            yield
        self.make_far_noise()


class OutsideServer(http.server.ThreadingHTTPServer):
    """A server outside the cluster. It answers with `status`, and with the content type and the
    body that `files` has for the last segment of the path."""

    def __init__(self, host, port):
        super().__init__((host, port), OutsideHandler)
        self.address = f"{host}:{self.server_port}"
        self.status = 200
        self.files = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_bind(self):
        # HTTPServer would look up the name of the host, and no name server is reachable.
        self.socket.bind(self.server_address)
        self.server_port = self.socket.getsockname()[1]

    def stop(self):
        self.shutdown()
        self.server_close()


class OutsideHandler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        name = self.path.rsplit("/", 1)[-1]
        content_type, body = self.server.files.get(name, ("text/plain", b""))
        self.send_response_only(self.server.status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET


def responds(url, headers=None, seconds=5):
    """Whether a GET succeeds in time."""
    try:
        with HTTP.open(urllib.request.Request(url, headers=headers or {}), timeout=seconds):
            return True
    except OSError:
        return False

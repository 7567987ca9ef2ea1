"""The loads of the comparison with Kubernetes that `rutter-bench api` does not have: rollouts, and
lists and watches in protobuf. Each checks its results, and fails if one is wrong."""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import math
import queue
import sys
import threading
import time
from urllib.parse import urlsplit

from control_planes import WAIT_SECONDS, wait_until
from measured import encode, servers

JSON, PROTOBUF = "application/json", "application/vnd.kubernetes.protobuf"
STRATEGIC = "application/strategic-merge-patch+json"
WRITERS = 16
GROUP = "bench.rutter.dev"
# Precedes a number of eight digits, which can be found in either encoding without decoding.
MARK = "bench-mark-"


class Client:
    """One HTTP/1.1 connection that does not decode the responses."""

    def __init__(self, url, token, accept=PROTOBUF):
        address, context = urlsplit(url).netloc, servers.unverified()
        self.connection = http.client.HTTPSConnection(
            address, context=context, timeout=WAIT_SECONDS
        )
        self.connection.connect()
        self.accept = accept
        self.headers = {"Authorization": f"Bearer {token}", "Accept": accept}

    def open(self, method, path, body=None, content_type=JSON):
        headers = self.headers | {"Content-Type": content_type}
        self.connection.request(method, path, body and encode(body).encode(), headers)
        response = self.connection.getresponse()
        if response.status >= 300 or not response.headers["Content-Type"].startswith(self.accept):
            raise RuntimeError(f"{method} {path} failed: {response.status} {response.read(500)}")
        return response

    def send(self, *request):
        return self.open(*request).read()


def in_parallel(work, arguments):
    """Calls `work` in a thread for each argument."""
    with concurrent.futures.ThreadPoolExecutor(len(arguments)) as pool:
        return list(pool.map(work, arguments))


def create_all(plane, token, path, objects, accept=PROTOBUF):
    """Returns the figures of the creates."""
    url = plane.leader()
    clients = [Client(url, token, accept) for _ in range(WRITERS)]

    def create(first):
        times = [time.monotonic()]
        for one in objects[first::WRITERS]:
            clients[first].send("POST", path, one)
            times.append(time.monotonic())
        return [end - start for start, end in itertools.pairwise(times)]

    began, cpu = time.monotonic(), plane.cpu_seconds()
    latencies = sum(in_parallel(create, range(WRITERS)), [])
    return figures(latencies, time.monotonic() - began, plane.cpu_seconds() - cpu)


def define_kind(plane):
    """Defines a custom kind with the field `data`. Returns its path and its type fields."""
    admin, path = plane.administrator(), f"/apis/{GROUP}/v1/namespaces/default/things"
    data = {"type": "object", "additionalProperties": {"type": "string"}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"data": data}}}
    spec = {"group": GROUP, "scope": "Namespaced", "names": {"kind": "Thing", "plural": "things"}}
    spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    definition = {"metadata": {"name": f"things.{GROUP}"}, "spec": spec}
    admin.send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    wait_until(path, lambda: admin.server.send("GET", path)["code"] == 200)
    # kube-apiserver delays each create in the first five seconds of a definition.
    time.sleep(5)
    return path, {"apiVersion": f"{GROUP}/v1", "kind": "Thing"}


def create_namespace(plane, name):
    """Returns the namespace's path when its service account exists."""
    admin, path = plane.administrator(), f"/api/v1/namespaces/{name}"
    admin.send("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
    account = f"{path}/serviceaccounts/default"
    wait_until(account, lambda: admin.server.send("GET", account)["code"] == 200)
    return path


def authorize(plane):
    """Lets all service accounts use the loads' objects, and returns the token of one. The role
    that `rutter-bench api` creates may reach kube-apiserver's cache after the first request."""
    admin, group = plane.administrator(), "rbac.authorization.k8s.io"
    rule = {"apiGroups": [""], "resources": ["configmaps", "pods", "pods/status"], "verbs": ["*"]}
    custom = {"apiGroups": [GROUP], "resources": ["*"], "verbs": ["*"]}
    metadata = {"metadata": {"name": "bench"}}
    admin.send("POST", f"/apis/{group}/v1/clusterroles", {**metadata, "rules": [rule, custom]})
    binding = {
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "bench"},
        "subjects": [{"apiGroup": group, "kind": "Group", "name": "system:serviceaccounts"}],
    }
    admin.send("POST", f"/apis/{group}/v1/clusterrolebindings", metadata | binding)
    path = "/api/v1/namespaces/default/serviceaccounts/default/token"
    return admin.send("POST", path, {"spec": {"expirationSeconds": 86400}})["status"]["token"]


def figures(latencies, seconds, cpu_seconds):
    """One round, in the form that `rutter-bench api` prints."""
    return {
        "ops_per_second": len(latencies) / seconds,
        "p99_us": 1e6 * sorted(latencies)[math.ceil(0.99 * len(latencies)) - 1],
        "cpu_us_per_op": 1e6 * cpu_seconds / len(latencies),
    }


def repeat(request, seconds):
    """Calls `request` again and again, and returns the latencies."""
    latencies, end = [], time.monotonic() + seconds
    while (sent := time.monotonic()) < end:
        request()
        latencies.append(time.monotonic() - sent)
    return latencies


class Lists:
    """A collection of objects of 1 KiB."""

    def __init__(self, plane, token, count, path, type_fields):
        self.plane, self.token, self.count, self.path = plane, token, count, path
        fields = type_fields | {"data": {"padding": MARK.ljust(910, "x")}}
        objects = [{"metadata": {"name": f"c{number}"}, **fields} for number in range(count)]
        self.creates = create_all(plane, token, path, objects, JSON)
        plane.settle()

    def stream(self, seconds):
        """Reads all objects as the first events of a watch, each time on a new connection."""
        url, mark = self.plane.leader(), MARK.encode()

        def request():
            client, count, tail = Client(url, self.token), 0, b""
            response = client.open("GET", f"{self.path}?watch=true&resourceVersion=0")
            while count < self.count:
                text = tail + (response.read1() or sys.exit(f"a watch ended after {count} objects"))
                count, tail = count + text.count(mark), text[1 - len(mark) :]
            client.connection.close()

        began, cpu = time.monotonic(), self.plane.cpu_seconds()
        latencies = repeat(request, seconds)
        return figures(latencies, time.monotonic() - began, self.plane.cpu_seconds() - cpu)

    def round(self, accept, seconds):
        client, sizes = Client(self.plane.leader(), self.token, accept), []
        # Without a resourceVersion, kube-apiserver would read from etcd and not from its cache.
        path = f"{self.path}?resourceVersion=0"
        first = client.send("GET", path)
        if (listed := first.count(MARK.encode())) != self.count:
            sys.exit(f"a list has {listed} of {self.count} objects")

        began, cpu = time.monotonic(), self.plane.cpu_seconds()
        latencies = repeat(lambda: sizes.append(len(client.send("GET", path))), seconds)
        result = figures(latencies, time.monotonic() - began, self.plane.cpu_seconds() - cpu)
        if min(sizes) < len(first):
            sys.exit(f"a list has {min(sizes)} of {len(first)} bytes")
        return result


def create_nodes(plane, numbers):
    """Creates nodes that are only objects."""
    admin, amounts = plane.administrator(), {"cpu": "32", "memory": "128Gi", "pods": "110"}
    ready = [{"type": "Ready", "status": "True"}]
    for name in (f"node-{number}" for number in numbers):
        node = {
            "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
            "status": {"capacity": amounts, "allocatable": amounts, "conditions": ready},
        }
        admin.send("POST", "/api/v1/nodes", node)


class Deployment:
    """A Deployment in a namespace of the same name."""

    def __init__(self, plane, name, replicas):
        self.plane, self.replicas, self.version = plane, replicas, 0
        self.pods = create_namespace(plane, name) + "/pods"
        collection = f"/apis/apps/v1/namespaces/{name}/deployments"
        self.path = f"{collection}/{name}"
        labels, requests = {"app": name}, {"cpu": "100m", "memory": "64Mi"}
        pod = {
            "containers": [self.container() | {"resources": {"requests": requests}}],
            # No kubelet confirms that a deleted pod has stopped.
            "terminationGracePeriodSeconds": 0,
            # Kubernetes removes this taint from a new node after up to 5 s.
            "tolerations": [{"key": "node.kubernetes.io/not-ready", "operator": "Exists"}],
        }
        spec = {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        }
        plane.administrator().send("POST", collection, {"metadata": {"name": name}, "spec": spec})

    def container(self):
        return {"name": "main", "image": f"registry.example/main:{self.version}"}

    def wait_until_bound(self):
        admin, path = self.plane.administrator(), f"{self.pods}?fieldSelector=spec.nodeName!%3D"
        wait_until("bound pods", lambda: len(admin.send("GET", path)["items"]) == self.replicas)

    @contextlib.contextmanager
    def kubelets(self, token):
        """Reports each bound pod as ready. After a failed report, the rollout times out."""
        url, names, stop = self.plane.leader(), queue.SimpleQueue(), threading.Event()
        conditions = [{"type": kind, "status": "True"} for kind in ("ContainersReady", "Ready")]
        patch = {"status": {"phase": "Running", "conditions": conditions}}

        def report():
            client = Client(url, token, JSON)
            while True:
                client.send("PATCH", f"{self.pods}/{names.get()}/status", patch, STRATEGIC)

        def watch():
            client, seen = Client(url, token, JSON), set()
            path = f"{self.pods}?watch=true&resourceVersion=0&timeoutSeconds=5"
            path += "&fieldSelector=spec.nodeName!%3D,status.phase%3DPending"
            while not stop.is_set():
                for event in map(json.loads, client.open("GET", path)):
                    if event["type"] == "ERROR":
                        raise RuntimeError(f"the watch of pods failed: {event}")
                    if (name := event["object"]["metadata"]["name"]) not in seen:
                        seen.add(name)
                        names.put(name)

        threads = [
            threading.Thread(target=run, daemon=True) for run in [watch] + [report] * WRITERS
        ]
        for thread in threads:
            thread.start()
        self.wait_until_available(self.plane.administrator())
        yield
        stop.set()
        threads[0].join()

    def wait_until_available(self, admin):
        def is_complete():
            found = admin.send("GET", self.path)
            status, counts = found["status"], ("replicas", "updatedReplicas", "availableReplicas")
            is_current = status.get("observedGeneration") == found["metadata"]["generation"]
            return is_current and all(status.get(count) == self.replicas for count in counts)

        wait_until("the rollout", is_complete)

    def round(self):
        """Replaces all pods. CPU time counts until the control plane is idle."""
        admin = self.plane.administrator()
        self.version += 1
        patch = {"spec": {"template": {"spec": {"containers": [self.container()]}}}}
        began, cpu = time.monotonic(), self.plane.cpu_seconds()
        admin.send("PATCH", self.path, patch, STRATEGIC)
        self.wait_until_available(admin)
        seconds = time.monotonic() - began
        self.plane.settle()
        cpu = self.plane.cpu_seconds() - cpu

        pods = [
            (pod["spec"]["containers"][0]["image"], pod["status"]["phase"])
            for pod in admin.send("GET", self.pods)["items"]
        ]
        if pods != [(self.container()["image"], "Running")] * self.replicas:
            sys.exit(f"after the rollout, {len(pods)} pods have the states {set(pods)}")
        return {"seconds": seconds, "cpu_us_per_op": 1e6 * cpu / self.replicas}


def large_pod(name):
    """A pod that no scheduler takes. With its managed fields, it has 30 KB in protobuf."""
    probe = {"httpGet": {"path": "/healthz", "port": 8080}}
    container = {
        "image": "registry.example/main:1",
        "env": [{"name": f"SETTING_{at}", "value": f"{at:048}"} for at in range(50)],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
        "readinessProbe": probe,
        "livenessProbe": probe,
    }
    containers = [{"name": f"container-{number}", **container} for number in range(4)]
    return {"metadata": {"name": name}, "spec": {"schedulerName": "none", "containers": containers}}


def protobuf_field(message, number):
    """A field of a message in which only strings and messages precede that field."""
    at = 0
    while True:
        tag, length, at = message[at], 0, at + 1
        for shift in itertools.count(0, 7):
            length, at = length | (message[at] & 127) << shift, at + 1
            if message[at - 1] < 128:
                break
        if tag >> 3 == number:
            return message[at : at + length]
        at += length


def resource_version(event):
    unknown = protobuf_field(protobuf_field(event, 2), 1).removeprefix(b"k8s\0")
    return protobuf_field(protobuf_field(protobuf_field(unknown, 2), 1), 6).decode()


class StatusPatches:
    """Status patches of large pods, with watchers."""

    def __init__(self, plane, token, count, watchers):
        self.plane, self.token, self.watchers = plane, token, watchers
        self.path = create_namespace(plane, "patches") + "/pods"
        self.names, self.numbers = [f"pod-{at}" for at in range(count)], itertools.count(1)
        self.creates = create_all(plane, token, self.path, [large_pod(name) for name in self.names])

    def patch(self, client, name, number):
        condition = {"type": "Ready", "status": "False", "message": f"{MARK}{number:08}"}
        body = {"status": {"conditions": [condition]}}
        return client.send("PATCH", f"{self.path}/{name}/status", body, STRATEGIC)

    def watch(self, client, version):
        """Returns the numbers of the patches before patch 0. Like an informer, it resumes a watch
        that the server ends."""
        numbers, mark = [], MARK.encode()
        while True:
            response = client.open("GET", f"{self.path}?watch=true&resourceVersion={version}")
            last = None
            while length := response.read(4):
                last = response.read(int.from_bytes(length))
                if (at := last.rfind(mark)) < 0:
                    sys.exit(f"a watcher got an event that is no patch: {last[:300]}")
                if not (number := int(last[at + len(mark) :][:8])):
                    client.connection.close()
                    return numbers
                numbers.append(number)
            version = resource_version(last) if last else version

    def round(self, seconds):
        """Lasts until every watcher has every event."""
        url, sent = self.plane.leader(), []
        writers = [Client(url, self.token) for _ in range(WRITERS)]
        watchers = [Client(url, self.token) for _ in range(self.watchers)]
        self.pod_bytes = len(self.patch(writers[0], self.names[0], next(self.numbers)))
        page = self.plane.administrator().send("GET", f"{self.path}?limit=1")
        version = page["metadata"]["resourceVersion"]

        def write(first):
            # No two writers have the same pod, so there are no conflicts.
            names = itertools.cycle(self.names[first::WRITERS])

            def request():
                sent.append(number := next(self.numbers))
                self.patch(writers[first], next(names), number)

            return repeat(request, seconds)

        with concurrent.futures.ThreadPoolExecutor(self.watchers) as pool:
            began, cpu = time.monotonic(), self.plane.cpu_seconds()
            watches = [pool.submit(self.watch, client, version) for client in watchers]
            latencies = sum(in_parallel(write, range(WRITERS)), [])
            self.patch(writers[0], self.names[0], 0)
            received = [watch.result() for watch in watches]
            result = figures(latencies, time.monotonic() - began, self.plane.cpu_seconds() - cpu)

        for numbers in received:
            if sorted(numbers) != sorted(sent):
                sys.exit(f"a watcher got {len(numbers)} events for {len(sent)} patches")
        return result

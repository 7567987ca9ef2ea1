"""The clients that use the cluster during upgrade.py: writers, watchers, and callers of a Service.
Each keeps what it has seen, and `Load.stop_and_check` compares that. Standard library only."""

import base64
import ctypes
import http.client
import itertools
import json
import os
import re
import ssl
import threading
import time
from pathlib import Path

from tap import equal, eventually

OBJECTS = "/api/v1/namespaces/load/configmaps"
CLONE_NEWNET = 0x4000_0000
CONNECTION_ERRORS = (OSError, http.client.HTTPException)


def tls_context(kubeconfig):
    text = Path(kubeconfig).read_text()

    def field(name):
        return base64.b64decode(re.search(name + r'-data"?: *"?([\w+/=]+)', text)[1])

    Path("client.pem").write_bytes(field("client-certificate") + field("client-key"))
    context = ssl.create_default_context(cadata=field("certificate-authority").decode())
    context.load_cert_chain("client.pem")
    return context


def version_of(stored):
    """One version of a ConfigMap: its revision, name and value."""
    metadata = stored["metadata"]
    return int(metadata["resourceVersion"]), metadata["name"], stored["data"]["value"]


class Load:
    """Starts a writer and a watcher for each member, and a caller of the Service on each node.
    Writers and watchers go on to the next member after an error."""

    def __init__(self, kubeconfig, members, nodes, service):
        self.tls = tls_context(kubeconfig)
        self.addresses = [member.address for member in members]
        self.is_writing = True
        self.errors, self.acknowledged, self.pauses = [], [], []
        self.events = [[] for _ in members]
        self.answers = {node.name: [] for node in nodes}

        listed = json.load(self.request(self.addresses[0], "GET", OBJECTS))
        self.writers = []
        for number in range(len(members)):
            self.start(self.watch, number, listed["metadata"]["resourceVersion"])
            self.writers.append(self.start(self.write, number))
        for node in nodes:
            self.start(self.call_service, node, service)

    def start(self, work, *arguments):
        def run():
            try:
                work(*arguments)
            except Exception as error:  # noqa: BLE001 (the main thread raises it)
                self.errors.append(f"{work.__name__}: {error!r}")

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def request(self, address, method, path, body=None):
        connection = http.client.HTTPSConnection(address, 6443, context=self.tls, timeout=20)
        headers = {"Content-Type": "application/apply-patch+yaml"}
        connection.request(method, path, body and json.dumps(body), headers)
        return connection.getresponse()

    def members_from(self, first):
        return itertools.cycle(self.addresses[first:] + self.addresses[:first])

    def write(self, number):
        """Each object is created and then changed, and is large enough for a splice."""
        addresses = self.members_from(number)
        last_success = time.monotonic()
        for count in itertools.takewhile(lambda _: self.is_writing, itertools.count()):
            name = f"writer-{number}-{count // 5}"
            body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
            body["data"] = {"value": str(count), "padding": "x" * 2000}
            time.sleep(0.1)
            try:
                path = f"{OBJECTS}/{name}?fieldManager=writer"
                response = self.request(next(addresses), "PATCH", path, body)
                answer = json.load(response)
            except CONNECTION_ERRORS:
                continue
            # The outcome of a write with a server error is unknown, as that of a lost connection.
            if response.status >= 500 or response.status == 429:
                continue
            assert response.status in (200, 201), answer
            self.acknowledged.append(version_of(answer))
            self.pauses.append(time.monotonic() - last_success)
            last_success = time.monotonic()

    def watch(self, number, revision):
        for address in self.members_from(number):
            try:
                path = f"{OBJECTS}?watch=1&resourceVersion={revision}"
                response = self.request(address, "GET", path)
                assert response.status == 200 or response.status >= 500, response.read()
                while response.status == 200 and (line := response.readline()).endswith(b"\n"):
                    event = json.loads(line)
                    if event["type"] == "ERROR" and event["object"]["code"] >= 500:
                        break
                    assert event["type"] in ("ADDED", "MODIFIED"), event
                    revision = event["object"]["metadata"]["resourceVersion"]
                    if event["object"]["metadata"]["name"].startswith("writer-"):
                        self.events[number].append(version_of(event["object"]))
            except CONNECTION_ERRORS:
                pass
            time.sleep(0.1)

    def call_service(self, node, service):
        """Every call must succeed. This thread enters the node's network."""
        namespace = os.open(f"/proc/{node.holder.pid}/ns/net", os.O_RDONLY)
        assert ctypes.CDLL(None).setns(namespace, CLONE_NEWNET) == 0
        while self.is_writing:
            connection = http.client.HTTPConnection(service, timeout=10)
            connection.request("GET", "/")
            page = connection.getresponse().read().decode()
            self.answers[node.name].append(re.search(r"web-[\w-]+", page)[0])
            time.sleep(0.05)

    def wait_for_progress(self):
        def counts():
            return [len(seen) for seen in (self.acknowledged, *self.events, *self.answers.values())]

        def has_progressed():
            equal(self.errors, [])
            return all(now >= then + 10 for now, then in zip(counts(), before, strict=True))

        before = counts()
        eventually("each client makes progress", has_progressed, 60)

    def stop_and_check(self):
        """Returns a summary. Fails if a write is lost, or a watcher has missed or repeated one."""
        self.is_writing = False
        for writer in self.writers:
            writer.join()
        equal(self.errors, [])

        acknowledged = set(self.acknowledged)
        eventually(
            "each watcher has each write", lambda: all(map(acknowledged.issubset, self.events))
        )
        eventually("the watchers agree", lambda: all(one == self.events[0] for one in self.events))
        equal(self.events[0], sorted(set(self.events[0])))

        newest = {version[1]: version for version in self.events[0]}
        for address in self.addresses:
            listed = json.load(self.request(address, "GET", OBJECTS))["items"]
            stored = [one for one in listed if one["metadata"]["name"].startswith("writer-")]
            equal(sorted(map(version_of, stored)), sorted(newest.values()))

        # Each node has reached each of the Service's pods, also those on the other node.
        equal([len(set(pods)) for pods in self.answers.values()], [4] * len(self.answers))
        return (
            f"{len(acknowledged)} writes were acknowledged, and each watcher has seen all of them;"
            f" the longest pause of a writer was {max(self.pauses):.1f} s;"
            f" all {sum(map(len, self.answers.values()))} calls of the Service succeeded"
        )

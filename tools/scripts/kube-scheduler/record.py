#!/usr/bin/env python3
"""Records the answers of a kube-scheduler binary for random clusters.

Usage: record.py KUBE_SCHEDULER [CLUSTERS]

Each cluster gets its own kube-scheduler process and a small API server that never changes an
object, so all pending pods meet the same cluster. The server is also an extender that agrees with
everything: that shows it the feasible nodes and the victims. The scores come from the process's
log."""

import concurrent.futures
import gzip
import http.server
import json
import os
import pathlib
import queue
import re
import subprocess
import sys
import tempfile
import threading

import cases
import clusters

CLUSTERS = 500
TIMEOUT_SECONDS = 120
# kube-scheduler starts at a random node and stops after this many candidates for preemption.
CANDIDATE_LIMIT = 100
SCORE = re.compile(
    r'"Plugin scored node for pod".* pod="(\S+)" plugin="(\w+)" node="(\w+)" score=(-?\d+)'
)


def key(item):
    return f"{item['metadata'].get('namespace', '')}/{item['metadata']['name']}"


def stored(item):
    return item | {"metadata": item["metadata"] | {"uid": key(item), "resourceVersion": "1"}}


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def reply(self, body, code=200):
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        if body is not None:
            self.wfile.write(json.dumps(body).encode())

    def do_GET(self):
        path, _, query = self.path.partition("?")
        resource = path.split("/")[-1]
        if "watch=true" not in query:
            items = self.server.objects.get(resource, [])
            # kube-scheduler's field selector leaves out finished pods.
            items = [
                stored(item)
                for item in items
                if item.get("status", {}).get("phase") not in ("Succeeded", "Failed")
            ]
            return self.reply({"metadata": {"resourceVersion": "1"}, "items": items})
        self.reply(None)
        while resource == "pods" and (event := self.server.pod_events.get()):
            self.wfile.write(json.dumps(event).encode() + b"\n")
        self.rfile.read()

    def write(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/filter":
            self.server.feasible[key(body["Pod"])] = body["NodeNames"]
            return self.reply({"NodeNames": body["NodeNames"]})
        if self.path == "/preempt":
            self.server.candidates[key(body["Pod"])] = body["NodeNameToMetaVictims"]
            return self.reply({"NodeNameToMetaVictims": body["NodeNameToMetaVictims"]})
        if self.command not in ("PATCH", "DELETE"):
            return self.reply(
                {"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": 403}, 403
            )
        # Binding is refused, so every attempt ends with this condition.
        status = body.get("status") or {}
        if any(condition["type"] == "PodScheduled" for condition in status.get("conditions", [])):
            self.server.statuses.put((self.path.split("/")[-2], status))
        self.reply({})

    do_POST = do_PUT = do_PATCH = do_DELETE = write


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, objects):
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects = {resource.split(".")[0]: items for resource, items in objects.items()}
        self.pod_events, self.statuses = queue.Queue(), queue.Queue()
        self.feasible, self.candidates = {}, {}
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def handle_error(self, *request):
        # The process is killed in the middle of its requests.
        if not isinstance(sys.exc_info()[1], (ConnectionError, json.JSONDecodeError)):
            super().handle_error(*request)

    def ask(self, pod):
        """Shows the pod to kube-scheduler for one attempt, and returns the answer without
        scores."""
        self.pod_events.put({"type": "ADDED", "object": stored(pod)})
        name = None
        while name != pod["metadata"]["name"]:
            name, status = self.statuses.get(timeout=TIMEOUT_SECONDS)
        self.pod_events.put({"type": "DELETED", "object": stored(pod)})
        if key(pod) in self.feasible:
            return {"feasible": sorted(self.feasible[key(pod)])}
        answer = {"feasible": [], "message": status["conditions"][0]["message"]}
        candidates = self.candidates.get(key(pod), {})
        if len(candidates) < CANDIDATE_LIMIT:
            node = status.get("nominatedNodeName")
            answer["preemption"] = {
                "node": node,
                "victims": sorted(victim["UID"] for victim in candidates[node]["Pods"])
                if node
                else [],
            }
        return answer


def command(binary, configuration, url, directory):
    path = directory / "configuration.json"
    settings = {
        "percentageOfNodesToScore": 100,
        "parallelism": 1,
        "podInitialBackoffSeconds": 3600,
        "podMaxBackoffSeconds": 3600,
        "leaderElection": {"leaderElect": False},
        "clientConnection": {"contentType": "application/json"},
        "extenders": [
            {
                "urlPrefix": url,
                "filterVerb": "filter",
                "preemptVerb": "preempt",
                "nodeCacheCapable": True,
                "httpTimeout": f"{TIMEOUT_SECONDS}s",
            }
        ],
    }
    path.write_text(json.dumps(configuration | settings))
    return [
        binary,
        f"--config={path}",
        f"--master={url}",
        "--secure-port=0",
        "--vmodule=schedule_one=10",
        "--feature-gates=WatchListClient=false",
    ]


def record(binary, seed):
    cluster = clusters.draw(seed)
    with Server(cluster["objects"]) as server, tempfile.TemporaryDirectory() as directory:
        log = pathlib.Path(directory, "log")
        with log.open("w") as output:
            arguments = command(
                binary,
                cluster["configuration"],
                f"http://127.0.0.1:{server.server_port}",
                log.parent,
            )
            process = subprocess.Popen(
                arguments, stderr=output, env={"GOGC": "off", "GOMAXPROCS": "1"}
            )
        try:
            answers = {key(pod): server.ask(pod) for pod in cluster["pending"]}
        except queue.Empty:
            sys.exit(f"kube-scheduler gave no answer for seed {seed}:\n{log.read_text()[-4000:]}")
        finally:
            process.kill()
            process.wait()
            server.pod_events.put(None)
            server.shutdown()
        # Each plugin's scores are in the order of the feasible nodes.
        for pod, plugin, _, score in sorted(SCORE.findall(log.read_text())):
            answers[pod].setdefault("scores", {}).setdefault(plugin, []).append(int(score))
    return {
        "seed": seed,
        "checksum": cases.checksum(json.dumps(cluster)),
        "answers": list(answers.values()),
    }


def main(binary, count=CLUSTERS):
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        recorded = pool.map(lambda seed: record(binary, seed), range(int(count)))
        text = "".join(json.dumps(line, separators=(",", ":")) + "\n" for line in recorded)
    cases.RECORDING.write_bytes(gzip.compress(text.encode(), mtime=0))


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    main(*sys.argv[1:])

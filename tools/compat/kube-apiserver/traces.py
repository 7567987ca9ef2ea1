"""Plays the same stories against Rutter and against kube-controller-manager with kube-scheduler,
and compares the traces that they leave: each object's labels, annotations, finalizers, conditions
and Events, and the order in which the Events are listed. traces.tsv has the accepted differences.

A race in Kubernetes can add an Event, so a story with a difference is played again."""

import argparse
import contextlib
import itertools
import os
import re
import subprocess
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import servers
import stories
import workloads
from run import cases, rows, tap
from source_cluster import write_kubeconfig
from stage import PATHS, Stage, kubelets
from steps import must, send

# isort: split
import clusters

KNOWN = [re.compile(row[0]) for row in rows(cases.HERE / "traces.tsv")]
ATTEMPTS = 3
# How long the last effects of the stories may take.
SETTLE_SECONDS = 20
PEER_FLAGS = [
    "--allocate-node-cidrs",
    "--cluster-cidr=10.244.0.0/16",
    "--horizontal-pod-autoscaler-sync-period=3s",
    "--pvclaimbinder-sync-period=5s",
    "--node-monitor-period=1s",
    "--node-monitor-grace-period=30s",
]
# The values that each control plane chooses itself, and what stands for them.
CHOICES = [
    (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UID"),
    (r"\d{4}-\d\d-\d\dT[\d:.]+Z", "TIME"),
    (r"(?<=-)\d{8}\b", "X"),
    (r"(?<=[-=])[bcdfghjklmnpqrstvwxz2456789]{5,10}\b", "X"),
    # Rutter leaves the random part out of a refused name, so that retries are one Event.
    (r'-X" is forbidden', '-" is forbidden'),
    (r"\(combined from similar events\): ", ""),
    # Kubernetes has capitalized these messages of a StatefulSet since 1.34.
    (r": create (?=Pod|Claim)", ": Create "),
    (r": delete (?=Pod)", ": Delete "),
    # Rutter has its own words for the rest of these messages, as the page of differences says.
    (r"((?:UnmanagedPods|VolumeFailedRecycle) from \S+:).*", r"\1"),
    (r"(failed to get cpu|persistentvolumeclaim \S+ not found).*", r"\1"),
    (r"(Multi-Attach error .* Volume is already) .*", r"\1"),
    (r"(Attach failed for volume \S+ :) driver \S+", r"\1"),
]
# Kubernetes' controllers read from caches, and report it when one was stale.
RACE = re.compile(
    r'the object has been modified|" already exists|pods "[^"]+" not found|CIDRAssignmentFailed'
)


def neutral(text):
    """The text without the choices of the control plane."""
    for pattern, replacement in CHOICES:
        text = re.sub(pattern, replacement, text)
    return text.strip()


def object_facts(item):
    """Yields what is compared of one object."""
    metadata = item["metadata"]
    yield "is being deleted" if "deletionTimestamp" in metadata else "exists"
    for field in "label", "annotation":
        for key, value in metadata.get(f"{field}s", {}).items():
            yield f"{field} {key}={value}"
    for name in metadata.get("finalizers", []):
        yield f"finalizer {name}"
    for found in item.get("status", {}).get("conditions") or []:
        yield f"condition {found['type']}={found['status']} {found.get('reason', '')}".strip()


def belongs_to(story, item):
    """Whether the object or Event is in the story's namespace, or is named after it."""
    about = item.get("involvedObject", item["metadata"])
    volume = item.get("spec", {}).get("source", {}).get("persistentVolumeName", "")
    return story in (about.get("namespace") or about["name"] + volume)


def traces(lists, story):
    """Returns how often each fact holds, and the pairs of Events that one object has in this order.
    An Event counts once for each object, because the number of retries depends on timing."""
    facts, sequences = Counter(), {}
    for resource, items in lists.items():
        for item in (item for item in items if belongs_to(story, item)):
            if resource != "events":
                name = f"{resource}/{item['metadata']['name']}"
                facts.update(neutral(f"{name}: {fact}") for fact in object_facts(item))
            elif not RACE.search(item["message"]):
                about = item["involvedObject"]
                source = item["source"].get("component") or item["reportingComponent"]
                text = f"{item['type']} {item['reason']} from {source}: {item['message']}"
                name = f"{about['kind']}/{about['name']}"
                sequences.setdefault(name, {})[neutral(f"{name}: {text}")] = None
    for sequence in sequences.values():
        facts.update(list(sequence))
    pairs = (itertools.combinations(sequence, 2) for sequence in sequences.values())
    return facts, set(itertools.chain(*pairs))


def differences(both, story):
    """Yields a line for each difference between the lists of Rutter and of Kubernetes."""
    (ours, our_order), (theirs, their_order) = (traces(lists, story) for lists in both)
    yield from (f"only rutter: {fact}" for fact in ours - theirs)
    yield from (f"only kubernetes: {fact}" for fact in theirs - ours)
    for first, second in sorted(our_order - their_order):
        if (second, first) in their_order:
            yield f"order in rutter: {first} BEFORE {second}"


def unlisted(planes, names):
    """Returns the differences of each story that traces.tsv does not list."""
    both = [
        {name: must(server, "GET", path.format(""))["items"] for name, path in PATHS.items()}
        for server in planes.values()
    ]
    return {
        name: [
            line
            for line in differences(both, name)
            if not any(known.search(line) for known in KNOWN)
        ]
        for name in names
    }


def play(story, server, name):
    """Plays a story in a new namespace."""
    stage = Stage(server, name)
    stage.create(f"namespaces/{name}")
    stage.wait("an account", lambda: stage.get("serviceaccounts/default"))
    story(stage)


def play_act(planes, act, attempt):
    """Plays the stories at the same time, and returns the problems of each."""
    names = {f"{story.__name__}-take{attempt}": story for story in act}
    with ThreadPoolExecutor(len(planes) * len(act)) as pool:
        plays = {
            (name, plane): pool.submit(play, story, server, name)
            for name, story in names.items()
            for plane, server in planes.items()
        }

    # Two readings must agree, or both control planes might still have a step to make.
    deadline = time.monotonic() + SETTLE_SECONDS
    agreements = 0
    while True:
        time.sleep(workloads.QUIET_SECONDS)
        problems = unlisted(planes, names)
        agreements = 0 if any(problems.values()) else agreements + 1
        if agreements == 2 or time.monotonic() > deadline:
            break
    for (name, plane), played in plays.items():
        if error := played.exception():
            problems[name].insert(0, f"the story stops in {plane}: {error!r}")
    return {story: problems[name] for name, story in names.items()}


@contextlib.contextmanager
def kubernetes(home):
    """Yields a kube-apiserver that has its controllers and its scheduler."""
    key = home / "key"
    subprocess.run(["openssl", "genrsa", "-out", key], check=True, capture_output=True)
    flags = [*PEER_FLAGS, f"--service-account-private-key-file={key}"]
    with servers.kube_apiserver() as peer, workloads.controller_manager(peer, flags):
        program = servers.install(servers.PACKAGES[0]) / "kube-scheduler"
        kubeconfig = write_kubeconfig(home / "peer", peer.connection.port)
        line = [program, f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        with subprocess.Popen(line, stderr=subprocess.DEVNULL) as scheduler:
            try:
                yield peer
            finally:
                scheduler.kill()


def check_warning(server):
    """A rule for a write that Rutter makes without admission gets a warning."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"]}
    constraints = {"resourceRules": [rule | {"resources": ["pods/status"]}]}
    spec = {"matchConstraints": constraints, "validations": [{"expression": "true"}]}
    path = PATHS["validatingadmissionpolicies"] + "?dryRun=All"
    answer = send(server, "POST", path, {"metadata": {"name": "a"}, "spec": spec})
    assert "do not see the statuses" in str(answer["warnings"]), answer


def main():
    """Reports a step for each story."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default="", metavar="REGEX", help="the names of the stories")
    parser.add_argument("--attempts", type=int, default=ATTEMPTS, help="for each story")
    arguments = parser.parse_args()

    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="traces-")))
        peer = stack.enter_context(kubernetes(home))
        # The cluster of the other suites has a real node, which would leave traces of its own.
        [port] = clusters.free_ports(1)
        stack.enter_context(clusters.member([os.environ["RUTTER"]], home / "m1", port, "--found"))
        planes = {"Rutter": servers.cluster(home / "m1/admin.kubeconfig"), "Kubernetes": peer}
        for server in planes.values():
            stack.enter_context(kubelets(server))

        with tap.step("a rule for an exempt write gets a warning"):
            check_warning(planes["Rutter"])
        for act in stories.ACTS:
            left = [story for story in act if re.search(arguments.only, story.__name__)]
            results = {}
            for attempt in range(arguments.attempts):
                results |= play_act(planes, left, attempt) if left else {}
                left = [story for story in left if results[story]]
            for story, problems in results.items():
                tap.report(story.__name__, "\n".join(problems))


if __name__ == "__main__":
    try:
        main()
    except servers.Unavailable as reason:
        print(f"SKIPPED traces: {reason}")
    tap.done()

"""Runs the same pods on Rutter's node and on a kubelet with containerd, and compares what their
containers see (pods.py), and their statuses, Events and logs (stories.py)."""

import argparse
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import facts
import nodes
import pods
import stories
from device_plugin import Plugin

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))
import tap  # noqa: E402

SIDES = {"rutter": nodes.rutter, "kubernetes": nodes.kubernetes}
LINES = (HERE / "differences.tsv").read_text().splitlines()
KNOWN = [re.compile(line.split("\t")[0]) for line in LINES if line and line[0] != "#"]
# More pods at once could request more than a small machine has.
PODS_AT_ONCE = 10
# The subject under which a pod that has not reached an awaited state is reported.
PROBLEM = "problem"


def has_settled(status):
    """Whether a container has ended, or cannot be created."""
    state = status["state"]
    return "terminated" in state or state.get("waiting", {}).get("reason", "").startswith("Create")


def observe(node, pod, labels):
    """The facts of a pod whose containers report what they see."""
    path = f"pods/{node.call('POST', 'pods', pod)['metadata']['name']}"
    pod = node.wait(path, lambda pod: all(map(has_settled, pod["status"]["containerStatuses"])))
    found = {"class": pod["status"]["qosClass"]}
    for status in pod["status"]["containerStatuses"]:
        [state] = status["state"].values()
        own = {key: facts.neutral(str(state.get(key))) for key in ("reason", "exitCode", "message")}
        if state["reason"] == "Completed":
            own |= facts.of_container(node.text("GET", f"{path}/log?container={status['name']}")[1])
        found |= {f"{labels[status['name']]}: {subject}": value for subject, value in own.items()}
    node.call("DELETE", path)
    return found


def tell(node, name, story):
    """The facts of a story."""
    pod = stories.Pod(node, name)
    story(pod)
    return pod.facts


def is_ready(node):
    """Whether a Node is Ready and has the devices of all plug-ins."""
    status = node["status"]
    conditions = {condition["type"]: condition["status"] for condition in status["conditions"]}
    counts = {status["allocatable"][f"example.com/{name}"] for name in pods.PLUGINS}
    return conditions["Ready"] == "True" and counts == {"3"}


def play(arguments):
    """Starts one node in this process's namespaces, and returns the facts of each pod."""
    nodes.run("mount", "-t", "tmpfs", "--make-shared", "run", "/run")
    with SIDES[arguments.side](arguments.home, pods.prepare_machine(arguments.home)) as node:
        for resource, fields in pods.OBJECTS.items():
            node.call("POST", resource, {"metadata": pods.SOURCE} | fields)
        socket = node.kubelet_directory / "device-plugins/kubelet.sock"
        node.wait("serviceaccounts/default", lambda _: socket.exists())
        plugins = [Plugin(node.kubelet_directory, *plugin) for plugin in pods.PLUGINS.items()]
        for plugin in plugins:
            plugin.serve("device-plugins")
            plugin.register()
        node.wait("/api/v1/nodes/n1", is_ready)

        tasks = {}
        for story in stories.STORIES:
            name = story.__name__.replace("_", "-")
            tasks[name] = (tell, node, name, story)
        for pod, labels in pods.generate(arguments.seed, arguments.mixes):
            tasks[pod["metadata"]["name"]] = (observe, node, pod, labels)
        with ThreadPoolExecutor(PODS_AT_ONCE) as pool:
            chosen = [name for name in tasks if re.search(arguments.only, name)]
            results = {name: pool.submit(*tasks[name]) for name in chosen}
    return {
        name: {PROBLEM: repr(result.exception())} if result.exception() else result.result()
        for name, result in results.items()
    }


def collect(arguments, only, directory):
    """The facts of both nodes. A node runs unless the directory has its facts already."""
    files = {side: directory / f"{side}.json" for side in SIDES}
    with contextlib.ExitStack() as stack:
        running = {}
        for side in (side for side in SIDES if not files[side].exists()):
            home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pods-")))
            if side == "kubernetes":
                stack.enter_context(nodes.cgroup(home.name))
            line = [HERE.parents[1] / "scripts/isolated", sys.executable, __file__]
            line += [f"--side={side}", f"--home={home}", f"--facts={directory}", f"--only={only}"]
            line += [f"--seed={arguments.seed}", f"--mixes={arguments.mixes}"]
            running[home] = stack.enter_context(subprocess.Popen(line))
        for home, process in running.items():
            if process.wait():
                logs = [log.read_text()[-2000:] for log in home.glob("*.log")]
                raise AssertionError("\n".join(["a node has failed", *logs]))
    return [json.loads(file.read_text()) for file in files.values()]


def differences(name, ours, theirs):
    """The differences of one pod that differences.tsv does not list."""
    if PROBLEM in ours | theirs:
        return [f"{name}: rutter {ours.get(PROBLEM)}, kubernetes {theirs.get(PROBLEM)}"]
    lines = []
    for subject in sorted(ours | theirs):
        # If a container has run on only one node, then that is its only difference.
        reason = f"{subject.split(': ')[0]}: reason"
        if subject != reason and ours.get(reason) != theirs.get(reason):
            continue
        left, right = ours.get(subject, "-"), theirs.get(subject, "-")
        if left != right:
            lines.append(f"{name}: {subject}: rutter {left}, kubernetes {right}")
    return [line for line in lines if not any(known.search(line) for known in KNOWN)]


def compare(arguments):
    """Reports a step for each pod. On a busy machine a kubelet skips short states and adds Events
    about timeouts, so a pod that differs runs once more, without the others."""
    found, only = {}, arguments.only
    for _ in range(1 if arguments.facts else 2):
        with tempfile.TemporaryDirectory() as directory:
            ours, theirs = collect(arguments, only, arguments.facts or Path(directory))
        found |= {name: differences(name, ours[name], theirs[name]) for name in ours}
        only = "|".join(f"^{name}$" for name in found if found[name])
        if not only:
            break
        print(*(f"# {lines[0][:300]}" for lines in found.values() if lines), sep="\n")
    for name, lines in found.items():
        tap.report(name, "\n".join(lines))


def main():
    """Compares the nodes, or runs one of them for the process that compares."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default="", metavar="REGEX", help="the names of the pods")
    parser.add_argument("--seed", type=int, default=0, help="chooses the mixes of values")
    parser.add_argument("--mixes", type=int, default=16, help="the number of such mixes")
    parser.add_argument("--facts", type=Path, help="a directory that caches each node's results")
    parser.add_argument("--side", choices=SIDES, help=argparse.SUPPRESS)
    parser.add_argument("--home", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()

    if arguments.side:
        assert os.getppid() == 1, "a node needs namespaces of its own, which this machine refuses"
        (arguments.facts / f"{arguments.side}.json").write_text(json.dumps(play(arguments)))
    elif os.geteuid() or not shutil.which("containerd") or not nodes.CNI_PLUGINS.exists():
        print("SKIPPED pods: a kubelet needs root, containerd and the CNI plug-ins")
    else:
        for package in nodes.servers.PACKAGES:
            nodes.servers.install(package)
        compare(arguments)


if __name__ == "__main__":
    try:
        main()
    except nodes.servers.Unavailable as reason:
        print(f"SKIPPED pods: {reason}")
    tap.done()

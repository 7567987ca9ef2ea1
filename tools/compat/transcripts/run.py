#!/usr/bin/env python3
"""Replays recorded sessions of kubectl 1.32 and 1.35: runs each command with the real kubectl
against the cluster of KUBECONFIG, and compares its exit code and the status class of every request
with the recording. differences.tsv lists each accepted difference with its reason. Standard library
only."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
from tap import report, done  # noqa: E402 (the path must be set first)

TOOLS = Path(os.environ["COMPAT_TOOLS"])
# Seconds after which a command that never exits is killed, as in the recording.
ENDLESS = 4
TIMEOUT = 60
# Tests cannot pull the recording's images, so the built-in image replaces them.
IMAGES = re.compile(r"(?<==)(nginx|busybox)(:\d+)?")
NEVER_EXITS = re.compile(r"^(logs -f|attach|port-forward|get pods -w|rollout status)")
# kubectl caches these, so any command may or may not request them.
CACHED = re.compile(r"^GET (/api|/apis|/openapi/v3.*|/version)$")
GENERATED_NAMES = [
    (re.compile(r"(?<=/pods/)(web|d2)-[0-9a-z]{6,10}-[a-z0-9]{5}"), r"\1-~-~"),
    (re.compile(r"(?<=/replicasets/)(web|d2)-[0-9a-z]{6,10}(?=$|/)"), r"\1-~"),
    (re.compile(r"(?<=/pods/)(node-debugger-n1|j1|cj1-\d+)-[a-z0-9]{5}"), r"\1-~"),
    (re.compile(r"(?<=/)cj1-\d+"), "cj1-~"),
]
OLD = re.compile(r"\] (GET|POST|PUT|PATCH|DELETE) (https?://\S+) (\d{3})")
NEW = re.compile(r'"Response" verb="(\w+)" url="([^"]+)" status="(\d{3})')


def recording(path):
    """[(command, exit code, [request])] of a recorded session; a request is (method and path,
    status)."""
    commands = []
    for line in path.read_text().splitlines():
        if line.startswith("$ "):
            commands.append((line[2:], [0], []))
        elif line.startswith("exit "):
            commands[-1][1][0] = int(line[5:])
        elif line and not line.startswith("#"):
            request, status = line.rsplit(" ", 1)
            commands[-1][2].append((request, status))
    return [(command, code[0], requests) for command, code, requests in commands]


def differences(minor):
    """{command: [line]}: the accepted differences from the recording."""
    found = {}
    for line in (HERE / "differences.tsv").read_text().splitlines():
        if line and not line.startswith("#"):
            versions, command, what, _reason = line.split("\t")
            if versions in ("*", str(minor)):
                found.setdefault(command, []).append(what)
    return found


def requests(output):
    """The requests that kubectl logs at verbosity 6."""
    for line in output.splitlines():
        match = OLD.search(line) or NEW.search(line)
        if match:
            yield request(match[1], match[2]), match[3]


def request(method, url):
    """Normalizes a request to the recording's format."""
    parts = urlsplit(url)
    path = parts.path
    for pattern, text in GENERATED_NAMES:
        path = pattern.sub(text, path)
    query = parse_qs(parts.query, keep_blank_values=True)
    mark = " +stream" if "sendInitialEvents" in query else " +watch" if "watch" in query else ""
    return f"{method} {path}{mark}"


def split_arguments(line):
    """Split at spaces, but a cron schedule and a patch are one word."""
    if "--schedule=" in line:
        start, schedule = line.split(" --schedule=")
        return [*start.split(), f"--schedule={schedule}"]
    return line.split()


def run(kubectl, command, home):
    """(exit code, both outputs); 124 on timeout."""
    line = IMAGES.sub(lambda match: f"rutter.dev/hello{match[2] or ''}", command).replace(
        "p1:FILE", "p1:/tmp/x"
    )
    line = line.replace("exec p1 -- ls", "exec p1 -- rutter --version").replace("8080:80", "0:8080")
    environment = os.environ | {"HOME": str(home), "KUBE_EDITOR": "true"}
    timeout = ENDLESS if NEVER_EXITS.match(line) else TIMEOUT
    process = subprocess.run(
        ["timeout", str(timeout), str(kubectl), "-v=6", *split_arguments(line)],
        cwd=home,
        env=environment,
        text=True,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
    )
    return process.returncode, process.stdout


def compare(wanted_code, wanted, code, got, may):
    """Yields one line per difference."""
    codes = {int(what[5:]) for what in may if what.startswith("exit ")} or {wanted_code}
    if code not in codes:
        yield f"it exited with {code}, recorded {wanted_code}"
    may_lack = {what[2:] for what in may if what.startswith("- ")}
    otherwise = {
        what.rsplit(" ", 1)[0]: what.rsplit(" ", 1)[1]
        for what in may
        if not what.startswith(("- ", "exit "))
    }
    answers = {}
    for name, status in got:
        answers.setdefault(name, set()).add(status[0].replace("3", "2"))
    # The recorded server rejected streaming lists, so kubectl fell back to list and watch. Rutter
    # supports them.
    streamed = {name for name, _ in wanted if name.endswith(" +stream")}
    fallback = {name.replace(" +stream", more) for name in streamed for more in ("", " +watch")}
    # After a delete, kubectl either gets 404 at once or watches for the deletion.
    deleted = {
        name.replace("DELETE ", "GET ") for name, _ in [*wanted, *got] if name.startswith("DELETE ")
    }
    watched = {
        name.rsplit("/", 1)[0] + more for name in deleted for more in ("", " +stream", " +watch")
    }
    known = set()
    for name, status in wanted:
        known.add(name)
        if name in may_lack | fallback | watched | deleted or status == "upgrade":
            continue
        if name in streamed:
            status = "200"
        may_be = {
            one[0].replace("3", "2") for one in [status, *otherwise.get(name, "").split("|")] if one
        }
        if name not in answers:
            if not CACHED.match(name):
                yield f"not requested: {name} {status}"
        elif not may_be & answers[name]:
            yield f"{name}: answered {'xx '.join(sorted(answers[name]))}xx, recorded {status}"
    for name, status in got:
        gone = name in deleted and status == "404"
        if (
            (name not in known or name in deleted)
            and status[0] in "45"
            and not gone
            and status not in otherwise.get(name, "").split("|")
        ):
            yield f"not in the recording: {name} {status}"


def replay(minor):
    """Replays one version's session in a fresh home directory."""
    kubectl = TOOLS / f"kubectl-1.{minor}"
    may = differences(minor)
    with tempfile.TemporaryDirectory() as home:
        shutil.copytree(HERE / "files", home, dirs_exist_ok=True)
        for command, code, wanted in recording(HERE / f"kubectl-1.{minor}.txt"):
            got_code, output = run(kubectl, command, home)
            if "(Conflict)" in output and "the object has been modified" in output:
                # A controller wrote the status between kubectl's read and write. This can happen
                # with any API server.
                got_code, output = run(kubectl, command, home)
            got = list(requests(output))
            wrong = list(compare(code, wanted, got_code, got, may.get(command, [])))
            noise = re.compile(r"^[IE]\d{4} ")
            tail = [line for line in output.splitlines() if line.strip() and not noise.match(line)][
                -6:
            ]
            report(
                f"kubectl-1.{minor} {command}",
                "\n".join(wrong + ["output:", *tail]) if wrong else None,
            )
            if wrong and os.environ.get("COMPAT_VERBOSE"):
                print(output)


def switch_ingress(setting):
    patch = '{"data": {"ingress": "%s"}}' % setting
    subprocess.run(
        [TOOLS / "kubectl-1.35", "-n", "kube-system", "patch", "configmap", "parts", "-p", patch],
        check=True,
        stdout=subprocess.DEVNULL,
    )


# The recorded cluster had no ingress proxy, whose emptyDir would stop the recorded drain.
switch_ingress("off")
for version in sys.argv[1:] or ["32", "35"]:
    replay(int(version))
switch_ingress("builtin")
done()

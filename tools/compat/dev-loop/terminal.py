"""Runs lines of the shell as a developer would, and judges their results."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from kubelet import images
from tap import eventually

# isort: split
import clusters
import development

ROOT = development.ROOT
RUTTER = os.path.abspath(os.environ["RUTTER"])
# Only a failure takes that long.
PATIENCE = 90
SERVER = ["/bin/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]


def run(line, code=0, stdin=""):
    """Returns both outputs of the line, which must end with this exit code."""
    streams = {"input": stdin, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    shell = ["bash", "-o", "pipefail", "-ec", line]
    ran = subprocess.run(shell, **streams, text=True, timeout=3 * PATIENCE, check=False)
    assert ran.returncode == code, f"{line}: exit code {ran.returncode}\n{ran.stdout[-3000:]}"
    return ran.stdout


def refused(line, *texts, code=1):
    """The line must fail with one line of output that has these texts."""
    output = run(line, code)
    assert len(output.splitlines()) == 1 and all(text in output for text in texts), output


def killed_after(seconds, line):
    """Ends the command with SIGKILL, and leaves its children running."""
    quiet = {
        "stdin": subprocess.DEVNULL,
        "stdout": subprocess.DEVNULL,
        "stderr": subprocess.DEVNULL,
    }
    with subprocess.Popen(line.split(), **quiet) as process:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(seconds)
        process.send_signal(signal.SIGKILL)
    return process.returncode == -signal.SIGKILL


def duration(line):
    began = time.monotonic()
    run(line)
    return time.monotonic() - began


def wait(what, check):
    return eventually(what, check, PATIENCE, retry_on=(AssertionError, OSError))


def cluster(name):
    """Its row of `rutter clusters`."""
    listed = json.loads(run("rutter clusters -o json"))["clusters"]
    return next(one for one in listed if one.get("name") == name)


def page(url, **headers):
    answer = clusters.request(url, headers=headers)
    assert answer.status == 200, answer
    return answer.body.decode()


def deploy_hello(flags=""):
    run(f"""
        kubectl {flags} create deployment hello --image=rutter.dev/hello --port=8080
        kubectl {flags} expose deployment hello --port=80 --target-port=8080""")


def call_hello(flags=""):
    """Calls the Service by its name from its pod."""
    return run(f"kubectl {flags} exec deployment/hello -- rutter hello hello")


def site(text):
    """The layers of a server whose page has this text."""
    base = {"bin": None, "bin/busybox": images.busybox(), "tmp": None}
    return [
        images.archive(base, {"bin/sh": "busybox"}),
        images.archive({"www": None, "www/index.html": text.encode()}),
    ]


def served_by(workload):
    return run(f"kubectl exec {workload} -- busybox wget -qO- localhost:8080")

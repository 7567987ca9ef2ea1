"""Runs the commands that macOS has, with the code that they use there: the variable RUTTER_PORTABLE
makes a program on Linux take those paths."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from tap import done, equal, eventually, step  # noqa: E402

import clusters  # noqa: E402

RUTTER = os.environ["RUTTER"]
NEED_LINUX = "control node ingress recover fork member cloud purge".split()


def run(line, code=0):
    ran = subprocess.run(line, shell=True, capture_output=True, text=True)
    assert ran.returncode == code, f"{line}: {ran.returncode}\n{ran.stdout}{ran.stderr}"
    return ran.stdout + ran.stderr


def refusals():
    with step("each command that needs Linux says so in one line, whatever its flags"):
        for name in NEED_LINUX:
            for line in (name, f"{name} --help", f"{name} list --dir a", f"-o text {name} --x=1"):
                (text,) = run(f"rutter {line}", code=1).splitlines()
                assert f"`rutter {name}` needs Linux" in text, text
    with step("a cluster needs a name and an engine"):
        assert "needs Linux" in str(json.loads(run("rutter up -o json", code=1)))
        assert "needs Linux" in run("rutter up --name portable --in host", code=1)
    with step("the help and the completion know those commands"):
        equal(set(re.findall(r"(\w+) +Needs Linux", run("rutter help"))), set(NEED_LINUX))
        assert "simulate" in run("rutter completion zsh")


def recording():
    def record():
        return clusters.Process([RUTTER, "record", "--to", "recording"], "")

    def wait_for(value):
        def is_recorded():
            return value in run("rutter log -n portable configmap/settings --dir recording")

        eventually(f"{value} is recorded", is_recorded, retry_on=AssertionError)

    def change(value):
        patch = json.dumps({"data": {"mode": value}})
        run(f"kubectl -n portable patch configmap settings -p '{patch}'")
        wait_for(value)

    run("kubectl create namespace portable")
    run("kubectl -n portable create configmap settings --from-literal mode=first")
    with step("a recording needs no RocksDB, can be read while it grows, and survives kill -9"):
        with record() as recorder:
            wait_for("created")
            change("second")
            recorder.kill()
        with record():
            change("third")
        equal({"state", "index"} & set(os.listdir("recording")), set())
    with step("Linux continues that recording, and the portable code continues Linux's"):
        run("kubectl -n portable label configmap settings from=linux")
        run("env -u RUTTER_PORTABLE rutter record --to recording --once")
        assert Path("recording/state").exists()
        with record():
            change("fourth")
        history = run("rutter log -n portable configmap/settings --dir recording")
        assert all(word in history for word in ("first", "third", "linux", "fourth")), history
    with step("the debugger reads the recording"):
        assert "fourth" in run("rutter blame -n portable configmap/settings --dir recording")
        assert "configmap/settings" in run("rutter why -n portable cm/settings --dir recording")
        assert "settings" in run("rutter asof --dir recording 0s -- kubectl get cm -n portable")
        line = "rutter replay --dir recording -o json | grep hash"
        equal(run(line), run(f"env -u RUTTER_PORTABLE {line}"))
    run("kubectl delete namespace portable --wait=false")


def console():
    with step("the console opens the browser with macOS's program"):
        Path("open").write_text('#!/bin/sh\necho "$1" >url.new && mv url.new url\n')
        Path("open").chmod(0o755)
        with clusters.Process([RUTTER, "console", "--dir", "recording"], "http://"):
            eventually("the browser's start", Path("url").exists)
            browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
            assert b"<script" in browser.open(Path("url").read_text().strip()).read()


def check_and_simulate():
    with step("manifests are checked"):
        run("kubectl create service clusterip web --tcp 80 --dry-run=client -o yaml >web.yaml")
        run("rutter check web.yaml --from recording")
        run("sed -i 's/port: 80/port: 80000/' web.yaml")
        assert "web.yaml:" in run("rutter check web.yaml", code=5)
    with step("a seed gives the same run as on Linux"):
        line = "rutter simulate --runs 1 --for 5s | grep ^seed="
        equal(run(line), run(f"env -u RUTTER_PORTABLE {line}"))


def supervisor():
    def is_running():
        return subprocess.run(["pgrep", "-fx", daemon], capture_output=True).returncode == 0

    daemon = f"sleep 8{os.getpid()}"
    line = [RUTTER, "test", "run", "--nodes=0", "--", "sh", "-c"]
    with step("a test's processes are marked by a variable, which Linux does not need"):
        assert "RUTTER_SUPERVISOR_" in run("rutter test run -- env")
    with step("a test's daemon ends with the test, and other processes stay"):
        with subprocess.Popen(["sleep", "600"]) as bystander:
            run(
                f"rutter test run -- sh -c 'setsid -f {daemon}; kubectl get node n1; exit 7'",
                code=7,
            )
            eventually("the daemon's end", lambda: not is_running())
            equal(bystander.poll(), None)
            bystander.kill()
    with step("no process outlives a test after kill -9, also without the test's variables"):
        for script, kill in (
            (f"sh -c 'env -i {daemon}; true'; true", os.kill),
            (f"sleep 0.5; setsid -f {daemon}; {daemon}", os.killpg),
        ):
            with subprocess.Popen([*line, script], start_new_session=True) as process:
                eventually("the daemon's start", is_running)
                kill(process.pid, signal.SIGKILL)
            eventually("the daemon's end", lambda: not is_running())
    with step("a search for races restarts its controller, and finds a bug"):
        controller = "kubectl create cm first && kubectl create cm second; kubectl get cm --watch"
        flags = "--fault=crash:create:configmaps:1 --nodes=0 --settle=3s --quiet=2s"
        found = run(f"rutter test run {flags} --controller '{controller}' -- true", code=5)
        assert "second is missing" in found, found


with tempfile.TemporaryDirectory() as work:
    os.chdir(work)
    Path("rutter").symlink_to(RUTTER)
    Path("kubectl").symlink_to(Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35")
    os.environ |= {"PATH": f"{work}:{os.environ['PATH']}", "KUBECACHEDIR": f"{work}/cache"}
    os.environ["RUTTER_PORTABLE"] = "1"
    refusals()
    recording()
    console()
    check_and_simulate()
    supervisor()
done()

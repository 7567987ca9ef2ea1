"""Starts one member of Rutter or a kube-apiserver, and measures its CPU time and memory."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "compat/kube-apiserver"))
sys.path.append(str(Path(__file__).resolve().parents[1] / "testing"))
import clusters  # noqa: E402
import servers  # noqa: E402


def encode(value):
    return json.dumps(value, separators=(",", ":"))


class Measured:
    """An API server, and its processes by the name of their column."""

    def __init__(self, server, processes):
        self.server, self.processes = server, processes

    def send(self, method, path, body=None, content_type="application/json"):
        answer = self.server.send(method, path, content_type, encode(body) if body else "")
        if answer["code"] >= 300:
            sys.exit(f"{method} {path} failed: {answer}")
        return answer["body"]

    def wait_for(self, path):
        """Waits until a GET succeeds."""
        clusters.eventually(path, lambda: self.server.send("GET", path)["code"] == 200, 60)

    def cpu(self):
        """CPU seconds, from each process's CPU clock (clock_getcpuclockid)."""
        return {name: time.clock_gettime(~pid << 3 | 2) for name, pid in self.processes.items()}

    def resident(self):
        """Resident memory in MiB."""
        pages = {
            name: int(Path(f"/proc/{pid}/statm").read_text().split()[1])
            for name, pid in self.processes.items()
        }
        return {name: count * os.sysconf("SC_PAGE_SIZE") / 2**20 for name, count in pages.items()}

    def settle(self):
        """Waits for a second in which the servers do no more work in the background."""
        for _ in range(120):
            before = sum(self.cpu().values())
            time.sleep(1)
            if sum(self.cpu().values()) - before < 0.05:
                return

    def cost(self, work, count=1):
        """CPU milliseconds for each of `count` operations, with the work that follows them."""
        before = self.cpu()
        work()
        self.settle()
        return {name: 1000 * (now - before[name]) / count for name, now in self.cpu().items()}


@contextlib.contextmanager
def rutter():
    """One member of the program that the first argument of the script names."""
    (port,) = servers.free_ports(1)
    with clusters.up([os.path.abspath(sys.argv[1])], members=1, nodes=0, port=port) as cluster:
        yield Measured(servers.cluster(cluster.kubeconfig), {"Rutter": cluster.leader()["pid"]})


@contextlib.contextmanager
def kubernetes():
    with servers.kube_apiserver(production=True) as server:
        yield Measured(server, dict(zip(["etcd", "kube-apiserver"], server.pids)))


def connect(target, count):
    """Connections of a service account that may do everything in its namespace."""
    rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default"
    accounts, metadata = "/api/v1/namespaces/default/serviceaccounts", {"name": "bench"}
    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]
    binding = {
        "subjects": [{"kind": "ServiceAccount", "name": "bench", "namespace": "default"}],
        "roleRef": {"kind": "Role", "name": "bench"},
    }
    target.send("POST", accounts, {"metadata": metadata})
    target.send("POST", f"{rbac}/roles", {"metadata": metadata, "rules": rules})
    target.send("POST", f"{rbac}/rolebindings", {"metadata": metadata, **binding})
    token = target.send("POST", f"{accounts}/bench/token", {"spec": {}})["status"]["token"]
    url, context = f"https://127.0.0.1:{target.server.connection.port}", servers.unverified()
    return [Measured(servers.Server(url, context, token), {}) for _ in range(count)]


@contextlib.contextmanager
def under_callgrind(program):
    """Runs one member. Yields it, and a function that returns the instructions of some work."""
    with tempfile.TemporaryDirectory(prefix="rutter-bench-") as home:
        (port,) = servers.free_ports(1)
        line = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes"]
        line += [f"--callgrind-out-file={home}/counts", program]
        with clusters.member(line, f"{home}/m1", port, "--found") as member:

            def command(*words):
                line = ["vgdb", f"--pid={member.pid}", *words]
                subprocess.run(line, check=True, capture_output=True)

            def count(work, profile=None):
                command("zero")
                work()
                command("dump")
                (dump,) = Path(home).glob("counts.*")
                total = int(re.search(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)[1])
                if profile:
                    shutil.copy(dump, profile)
                dump.unlink()
                return total

            target = Measured(servers.cluster(f"{home}/m1/admin.kubeconfig"), {})
            target.wait_for("/api/v1/namespaces/default/serviceaccounts/default")
            command("instrumentation", "on")
            yield target, count

#!/usr/bin/env python3
"""Runs the commands of docs/getting-started/application.md on a cluster of its own. Then it kills
every member, breaks the containers, and reboots the node. OUTAGE_SECONDS sets how long every
request must succeed without members before that. Standard library only."""

import base64
import contextlib
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tools/compat"))
from machine import NAMESPACES, Machine  # noqa: E402 (the path must be set first)
from tap import FAILED, done, equal, eventually, step  # noqa: E402

TOOLS = Path(os.environ["COMPAT_TOOLS"])
OUTAGE_SECONDS = int(os.environ.get("OUTAGE_SECONDS", "5"))
PATIENCE = 90
PAGE = (ROOT / "docs/getting-started/application.md").read_text()
INSTALL, DEFINE, WRITE, AFTER_REBOOT = (
    block.splitlines() for block in re.findall(r"```bash\n(.*?)```", PAGE, re.S)
)
# The members of `rutter up` listen on the ports after its own.
KUBECTL = "kubectl --server=https://127.0.0.1:6444 --request-timeout=2s"
PODS = KUBECTL + " get pods --all-namespaces --no-headers -o custom-columns="


@contextlib.contextmanager
def required(name):
    """A step that all later steps depend on."""
    with step(name):
        yield
    if FAILED:
        done()


class Guestbook:
    """The application, and the rows that it must have."""

    def __init__(self, machine):
        self.machine, self.function, self.rows = machine, "", "Ada was here\nSo was Grace\n"

    def run(self, line, check=True):
        """Runs a line in a shell that has the page's function."""
        return self.machine.run(self.function + line, check)

    def define(self):
        """Runs the page's definitions, and keeps them for later shells."""
        self.function = self.machine.run(
            "\n".join([*DEFINE, "declare -p address", "declare -f guestbook"])
        )

    def transcript(self, lines):
        """Runs each line as a step, and returns the outputs."""
        outputs = []
        for line in lines:
            with required(line):
                outputs.append(self.run(line))
        return outputs

    def up(self):
        """Does what `make up` does after the build."""
        self.machine.start(["rutter", "up"], "up.log").wait_until_ready()

    def add(self, row):
        """One request needs the ingress proxy, its certificate, the name server, the database's
        Service and its volume."""
        self.rows += row + "\n"
        equal(self.run(f"guestbook --data {shlex.quote(row)}"), self.rows)

    def recovers(self):
        """Waits until the application answers. It must have all rows, and accept another."""
        equal(self.run(AFTER_REBOOT[0]), self.rows)
        self.add("it's back")


def follow_the_page(book):
    """The commands that a reader types."""
    with required("the cluster starts"):
        book.up()
    book.transcript(INSTALL)
    with required("the shell function is defined"):
        book.define()
    rows = book.transcript(WRITE)[-1]
    with required("the rows survive the deletion of all pods"):
        equal(rows, book.rows)
    with required("the machine reboots and the cluster resumes"):
        book.machine.reboot()
        book.up()
    rows, top = book.transcript(AFTER_REBOOT)
    with required("the rows survive the reboot"):
        equal(rows, book.rows)
    with required("kubectl top shows the memory of both pods"):

        def both(text):
            return re.search(r"guestbook-database-0 +\d+m +[1-9]\d*Mi", text) and re.search(
                r"guestbook-web-\S+ +\d+m +\d+Mi", text
            )

        eventually(
            "both pods are measured", lambda: both(top) or both(book.run("kubectl top pods"))
        )


def ask_for_a_start_without_members(book):
    """By default, the database and the certificate would wait for a leader after a reboot."""
    with required("by default, the node's disk has no private key of the Ingress"):
        key = book.run("kubectl get secret guestbook-tls -o jsonpath='{.data.tls\\.key}'")
        patterns = f"-e {key} -e {base64.b64decode(key).decode().splitlines()[1]}"
        # A plain bind mount shows the disk without the volumes in memory.
        search = f"mount --bind .rutter/nodes/n1 /mnt; grep -rlF -D skip {patterns} /mnt || true"
        equal(book.run(f"unshare --mount sh -ec {shlex.quote(search)}"), "")
    with required("the operator lets the node save Secrets, and start the database alone"):
        patch = shlex.quote('{"data": {"state-file": "with-secrets"}}')
        book.run("kubectl annotate pod guestbook-database-0 rutter.dev/start-without-leader=true")
        book.run(f"kubectl -n kube-system patch configmap parts -p {patch}")
        medium = "kubectl -n kube-system get pods -o jsonpath={..medium}"
        eventually("the proxy is replaced", lambda: "Memory" not in book.run(medium), PATIENCE)


def without_members(book):
    """No member runs from the first step until the last."""
    machine = book.machine
    with required("every member is killed"):
        book.run("kubectl wait pods --all --all-namespaces --for=condition=Ready")
        book.recovers()
        addresses = book.run(PODS + ":metadata.uid,:status.podIP")
        containers = book.run(PODS + ":status.containerStatuses[0].containerID").split()
        [agent] = machine.processes("rutter", "node").values()
        # Otherwise `rutter up` would restart the members.
        machine.signal("STOP", "rutter", "up")
        members = machine.signal("KILL", "rutter", "control")
        equal((len(members), book.run(f"{KUBECTL} get nodes", check=False)), (3, None))
    with required(f"without members, every request succeeds for {OUTAGE_SECONDS} s"):
        end = time.monotonic() + OUTAGE_SECONDS
        while (left := end - time.monotonic()) > 0:
            book.add(f"{left:.1f} s left")
            time.sleep(0.5)
    with required(
        "without members, the killed database and ingress proxy restart, and a liveness probe "
        "restarts a frozen web server"
    ):
        machine.signal("KILL", "postgres", "-D")
        machine.signal("KILL", "rutter", "ingress")
        machine.signal("STOP", "httpd", "-f")
        book.recovers()
    with required("without members, the node reboots and serves the rows again"):
        machine.reboot()
        equal((book.run("nft list ruleset"), book.run("guestbook", check=False)), ("", None))
        machine.start(standalone(agent), "agent.log")
        book.recovers()
        equal(machine.processes("rutter", "control"), {})
    with required("the members return and find the same pods at the same addresses"):
        for number, member in enumerate(members.values()):
            machine.start(standalone(member), f"member-{number}.log")

        def reported():
            now = book.run(PODS + ":status.containerStatuses[0].containerID", check=False)
            return now and set(now.split()).isdisjoint(containers)

        eventually("the node reports its new containers", reported, PATIENCE)
        equal(book.run(PODS + ":metadata.uid,:status.podIP"), addresses)
        book.recovers()


def standalone(line):
    """The command line of a child of `rutter up`, for a start without it."""
    return [word for word in line if word != "--with-parent"]


def main(home):
    """`home` stands in for the reader's clone."""
    (home / "bin").mkdir()
    links = {
        "bin/rutter": os.environ["RUTTER"],
        "bin/kubectl": TOOLS / "kubectl-1.35",
        "bin/helm": TOOLS / "helm-for-1.35",
        "tools": ROOT / "tools",
        "docs": ROOT / "docs",
    }
    for name, target in links.items():
        (home / name).symlink_to(Path(target).resolve())
    # The machine has no route to Debian's mirrors.
    subprocess.run([ROOT / "tools/scripts/postgresql-image"], check=True, stdout=subprocess.DEVNULL)
    machine = Machine(
        home,
        {
            "PATH": f"{home}/bin:{os.environ['PATH']}:/usr/sbin",
            "HOME": str(home),
            "KUBECONFIG": f"{home}/.rutter/kubeconfig",
            "CARGO_TARGET_DIR": str(TOOLS.parent),
        },
    )
    state_file = home / ".rutter/nodes/n1/state"
    try:
        book = Guestbook(machine)
        follow_the_page(book)
        ask_for_a_start_without_members(book)
        without_members(book)
        with step("the state file has mode 0600"):
            equal(state_file.stat().st_mode & 0o777, 0o600)
    finally:
        if FAILED:
            logs = "up.log agent.log .rutter/n1.log .rutter/nodes/n1/log/pods/*/*/*"
            for line in machine.run(
                f"{KUBECTL} get pods,services,events -A -o wide || true; tail -n 15 {logs} || true"
            ).splitlines():
                print(f"#   {line}")
        with step("purge removes the state file"):
            machine.reboot()
            machine.run("rutter purge --dir .rutter")
            equal(state_file.exists(), False)
        machine.power_off()


if (
    os.geteuid() != 0
    or subprocess.run(["unshare", *NAMESPACES, "--fork", "true"], check=False).returncode
):
    print("SKIPPED application: containers and namespaces need root")
else:
    with tempfile.TemporaryDirectory(prefix="rutter-application-") as directory:
        main(Path(directory))
done()

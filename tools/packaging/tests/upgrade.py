"""upgrade.py OLD NEW: upgrades a working cluster from one real program to another, goes back, and
upgrades again for good. Run it as root below tools/scripts/isolated, with kubectl on PATH.

Three members and two nodes each have a network namespace and a copy of the program. All the while,
the clients of `clients.py` write, watch and call a Service. After each step, a new pod must start
on each node, and every earlier container must still be the same process.

A backup and a recording of the old program must replay to the same hashes. The new program
continues both, and recovers a cluster from the backup."""

import filecmp
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "compat"))
import clients  # noqa: E402
from tap import equal, eventually  # noqa: E402

import clusters  # noqa: E402

OLD, NEW = (os.path.abspath(path) for path in sys.argv[1:])
WORKLOADS = Path(__file__).resolve().with_name("workloads.yaml")
SECONDS = 120
JOIN = "10.77.0.1:6543,10.77.0.2:6543,10.77.0.3:6543"


def shell(line):
    ran = subprocess.run(line, shell=True, capture_output=True, text=True)
    assert ran.returncode == 0, f"{line}: {ran.returncode}\n{ran.stdout}{ran.stderr}"
    return ran.stdout.strip()


def within(what, check):
    return eventually(what, check, SECONDS, pause=0.5, retry_on=AssertionError)


def kubectl(words):
    return shell(f"kubectl --cache-dir=cache --kubeconfig=m1/admin.kubeconfig {words}")


def items(resource):
    return json.loads(kubectl(f"get {resource} -o json"))["items"]


def say(text):
    print(f"{time.monotonic() - began:4.0f} s  {text}", flush=True)


class Machine:
    """A network namespace with one member or one node."""

    def __init__(self, name, number):
        self.name, self.address = name, f"10.77.0.{number}"
        self.is_member = name.startswith("m")
        self.program = self.process = None
        line = ["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"]
        self.holder = subprocess.Popen(line, stdout=subprocess.PIPE)
        self.holder.stdout.readline()
        self.enter = f"nsenter --target {self.holder.pid} --net"

        shell(f"ip link add {name} up master lan type veth peer eth0 netns {self.holder.pid}")
        for step in (
            "link set lo up",
            f"address add {self.address}/24 dev eth0",
            "link set eth0 up",
            "route add default via 10.77.0.254",
        ):
            shell(f"{self.enter} ip {step}")

    def launch(self, program, *flags):
        """Replaces the program's file as a package manager does, and restarts the process."""
        self.program = program
        shutil.copy(program, "new-program")
        os.makedirs(f"bin-{self.name}", exist_ok=True)
        os.rename("new-program", f"bin-{self.name}/rutter")
        self.stop()

        if self.is_member:
            words = ["control", f"--api={self.address}:6443", f"--link={self.address}:6543"]
        else:
            words = ["node", f"--join={JOIN}", "--runtime=oci"]
        words += [f"--name={self.name}", f"--dir={self.name}", *flags]
        rutter = [*self.enter.split(), os.path.abspath(f"bin-{self.name}/rutter")]
        self.process = clusters.start(rutter, *words, log=f"{self.name}.log")

    def start(self, program, *flags):
        self.launch(program, *flags)
        self.process.wait_until_ready()

    def stop(self):
        if self.process:
            self.process.terminate()
            self.process.wait()


def status():
    """Both versions must be able to read the status. It fails unless all is healthy."""
    shell(f"{OLD} status --dir m1")
    return json.loads(shell(f"{NEW} status --dir m1 -o json"))


def leader():
    name = next(
        one["name"] for one in within("health", status)["members"] if one["role"] == "leader"
    )
    return next(member for member in members if member.name == name)


def found_cluster():
    members[0].start(OLD, "--found")
    for machine in members[1:] + nodes:
        role = "member" if machine.is_member else "node"
        within("a token", lambda: shell(f"{OLD} token --dir m1 --role {role} >token") == "")
        join = ["--join=10.77.0.1:6543"] if machine.is_member else []
        machine.start(OLD, *join, "--token-file=token")
    within("the workloads", lambda: kubectl(f"apply -f {WORKLOADS}"))
    for name in ("deployment/web", "statefulset/db", "daemonset/agent"):
        kubectl(f"rollout status {name} --timeout={SECONDS}s")


def containers():
    """Returns what must never change about each pod. All of them must be ready."""
    found = {}
    for pod in items("pods"):
        (container,) = pod["status"]["containerStatuses"]
        assert container["ready"] and container["restartCount"] == 0, pod["status"]
        found[pod["metadata"]["uid"]] = (container["containerID"], pod["status"]["podIP"])
    return found


def processes():
    return set(shell("pgrep --full '^/rutter hello$'").split())


def node_versions():
    texts = [node["status"]["nodeInfo"]["containerRuntimeVersion"] for node in items("nodes")]
    return [text.removeprefix("oci://").split("+")[0] for text in texts]


class Checks:
    """What must hold after each step. It remembers the pods of the earlier ones."""

    def __init__(self):
        self.containers, self.processes = containers(), processes()
        self.steps = 0

    def after(self, step):
        self.steps += 1
        within("health", status)
        wanted = [versions[node.program] for node in nodes]
        within(f"the nodes report {wanted}", lambda: node_versions() == wanted)
        load.wait_for_progress()

        for node in nodes:
            name = f"step-{self.steps}-{node.name}"
            spec = json.dumps({"spec": {"nodeSelector": {"kubernetes.io/hostname": node.name}}})
            kubectl(f"run {name} --image=rutter.dev/hello --overrides='{spec}'")
        kubectl(f"wait pods --all --for=condition=Ready --timeout={SECONDS}s")
        # The oldest pods have the oldest shims. Their call also needs the node's DNS server.
        for pod in kubectl("get pods -l app=agent -o name").split():
            within("exec", lambda: "web-" in kubectl(f"exec {pod} -- /rutter hello web:80"))
            kubectl(f"logs {pod}")

        now, running = containers(), processes()
        assert self.containers.items() <= now.items(), f"{self.containers} became {now}"
        assert self.processes <= running, f"processes have ended: {self.processes - running}"
        equal(len(now), len(self.containers) + len(nodes))
        equal(len(running), len(now))
        self.containers, self.processes = now, running
        say(f"{step}: {names[leader().program]} leads; {len(now)} pods")


def replace(machines, program):
    for machine in machines:
        machine.start(program)
        checks.after(f"{machine.name} runs {names[program]}")


def change_leading_version():
    """Restarts leaders until a member of the other version has won the election."""
    before = leader().program
    for _ in range(20):
        current = leader()
        if current.program != before:
            return checks.after("the other version has won an election")
        current.start(current.program)
    raise AssertionError("only one version ever leads")


def replay(program, directory):
    result = json.loads(shell(f"{program} replay --dir {directory} -o json"))
    return result["revision"], result["hash"]


def open_old_copies():
    for copy in ("backup", "recording"):
        before = replay(OLD, copy)
        equal(replay(NEW, copy), before)
        assert "first" in shell(f"{NEW} blame configmap/settings --dir {copy}")
        assert "deployment/web" in shell(f"{NEW} why deployment/web --dir {copy}")
    say("the backup and the recording of the old version replay to the same hashes")

    shutil.copytree("backup", "old-backup")

    kubectl("""patch configmap settings -p '{"data": {"mode": "second"}}'""")
    make_copies(NEW)
    for copy in ("backup", "recording"):
        history = shell(f"{NEW} log configmap/settings --dir {copy}")
        assert "first" in history and "second" in history, history
    say("the new version continues both")


def recover_old_backup():
    for member in members:
        member.stop()
    shell(f"{NEW} recover --from old-backup --to recovered --passphrase-file passphrase --yes")
    with clusters.member([NEW], "recovered", 16443):
        get = "kubectl --cache-dir=cache --kubeconfig=recovered/admin.kubeconfig get secret login"
        password = within("the Secret", lambda: shell(get + " -o jsonpath={.data.password}"))
        equal(shell(f"echo {password} | base64 -d"), "before-the-upgrade")
    say("a cluster is recovered from the backup of the old version")


def make_copies(program):
    shell(f"{program} backup --dir m1 --to backup --passphrase-file passphrase")
    shell(f"{program} record --kubeconfig m1/admin.kubeconfig --to recording --once")


def keep_format():
    """Both programs read the same formats, so the old one can return even after this command."""
    result = json.loads(shell(f"{NEW} member upgrade --dir m1 -o json"))
    equal(result, {"format": first_format, "previousFormat": first_format})
    replace(members[-1:], OLD)
    replace(members[-1:], NEW)


def upgrade():
    equal(within("health", status)["format"], first_format)
    replace(members[:1], NEW)
    change_leading_version()
    replace(members[1:] + nodes, NEW)


began = time.monotonic()
versions = {program: shell(f"{program} --version").split()[1] for program in (OLD, NEW)}
# Two commits may have the same version number.
names = {OLD: "the old program", NEW: "the new program"}
assert not filecmp.cmp(OLD, NEW, shallow=False), "OLD and NEW are the same program"
with tempfile.TemporaryDirectory(prefix="rutter-upgrade-") as work:
    os.chdir(work)
    shell("ip link add lan up type bridge && ip address add 10.77.0.254/24 dev lan")
    members = [Machine(f"m{number}", number) for number in (1, 2, 3)]
    nodes = [Machine(f"n{number}", 10 + number) for number in (1, 2)]
    try:
        found_cluster()
        first_format = within("health", status)["format"]
        service = kubectl("get service web -o jsonpath={.spec.clusterIP}")
        load = clients.Load("m1/admin.kubeconfig", members, nodes, service)
        checks = Checks()
        checks.after(f"all run {names[OLD]}")
        Path("passphrase").write_text("correct horse battery staple")
        make_copies(OLD)

        upgrade()
        replace((members + nodes)[::-1], OLD)
        upgrade()
        keep_format()
        open_old_copies()
        say(load.stop_and_check())
        recover_old_backup()
        print("upgrade-test: passed")
    except BaseException:
        subprocess.run("tail -n 15 [mn]?.log", shell=True)
        raise
    finally:
        for machine in nodes + members:
            machine.stop()
        for node in nodes:
            subprocess.run(
                [*node.enter.split(), NEW, "purge", "--dir", node.name], stdout=subprocess.DEVNULL
            )

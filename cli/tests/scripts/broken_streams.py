#!/usr/bin/env python3
"""Opens each kind of stream with kubectl, and breaks each hop between the client and the pod.

After a break, kubectl must fail, and the pod must not read an orderly end of its input. After the
stop of a member that the client does not use, each stream must deliver all its bytes.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --fork broken_streams.py EMPTY-DIRECTORY ROUNDS
"""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "tools/testing"))
import clusters  # noqa: E402

MEMBERS = (1, 2, 3)
NODE = "node"
POD_PROGRAM = Path(__file__).resolve().with_name("stream_pod.py")
UPGRADED_CLIENT = POD_PROGRAM.with_name("upgraded_client.py")
PATIENCE_SECONDS = 90
processes = {}
failures = []


def shell(text):
    subprocess.run(text, shell=True, check=True)


def within(what, condition):
    errors = (OSError, subprocess.CalledProcessError)
    return clusters.eventually(what, condition, PATIENCE_SECONDS, retry_on=errors)


def kubectl(member, *words):
    server = f"--server=https://10.77.0.{member}:6443"
    return ["kubectl", "--cache-dir=cache", "--kubeconfig=m1/admin.kubeconfig", server, *words]


def output(line, **options):
    return subprocess.run(line, capture_output=True, text=True, check=True, **options).stdout


def create_network():
    """Gives the node a network namespace, and returns the words that run a program in it."""
    holder = subprocess.Popen(
        ["unshare", "-n", "sh", "-c", "echo; sleep inf"], stdout=subprocess.PIPE
    )
    holder.stdout.readline()
    enter = f"nsenter -t {holder.pid} -n"
    shell(f"ip link add eth0 type veth peer name eth0 netns {holder.pid}")
    for prefix, hosts in (("", MEMBERS), (enter, [11])):
        for host in hosts:
            shell(f"{prefix} ip address add 10.77.0.{host}/24 dev eth0")
        shell(f"{prefix} ip link set eth0 up && {prefix} ip link set lo up")
    return enter


def start(name, flags=""):
    if name == NODE:
        program = [*ON_NODE.split(), "rutter"]
        words = "node --name n1 --dir n1 --runtime process"
    else:
        program = ["rutter"]
        addresses = f"--api 10.77.0.{name}:6443 --link 10.77.0.{name}:6543"
        words = f"control --name m{name} --dir m{name} {addresses}"
    processes[name] = clusters.start(program, *f"{words} {flags}".split(), log=f"{name}.log")
    processes[name].wait_until_ready()


def join(name, role):
    token = within("a token", lambda: output(["rutter", "token", "--dir=m1", f"--role={role}"]))
    Path("token").write_text(token)
    start(name, "--join 10.77.0.1:6543 --token-file token")


@contextlib.contextmanager
def stopped(name, how):
    processes[name].send_signal(how)
    processes[name].wait()
    yield
    start(name)


def session_member():
    """The member that has the node's session."""

    def find():
        status = json.loads(output(kubectl(1, "get", "--raw=/rutter/v1/status")))
        return status["nodes"] and status["nodes"][0]["session"]

    return int(within("the node's session", find)["member"][1:])


def other_member():
    return session_member() % len(MEMBERS) + 1


class Streams:
    """A new pod, and an open stream of each kind to it through one member."""

    def __init__(self, fault, member):
        print(fault, flush=True)
        self.fault = fault
        self.member = member
        self.port = next(clusters.SERVER_PORTS)
        self.pod = f"p{self.port}"
        self.directory = Path(self.pod).resolve()
        self.clients = {}
        self.sockets = {}
        self.create_pod()

        proxy = f"/api/v1/namespaces/default/pods/{self.pod}:{self.port}/proxy/"
        upgraded = [sys.executable, UPGRADED_CLIENT, f"10.77.0.{member}", proxy, TOKEN]
        self.start_client("proxy-upgraded", upgraded)
        for protocol, variable in (("http2", ""), ("http1", "true")):
            self.run(f"logs-{protocol}", ["logs", "-f", self.pod], DISABLE_HTTP2=variable)
            self.run(f"proxy-{protocol}", ["get", "--raw", proxy], DISABLE_HTTP2=variable)
        for protocol, variable in (("websocket", "true"), ("spdy", "false")):
            self.open_commands(protocol, KUBECTL_REMOTE_COMMAND_WEBSOCKETS=variable)
            self.open_forward(f"forward-{protocol}", KUBECTL_PORT_FORWARD_WEBSOCKETS=variable)
        for name in self.names("logs", "proxy", "exec", "attach"):
            within(f"{name} begins", lambda name=name: "begin" in self.read(f"{name}.out"))

    def create_pod(self):
        self.directory.mkdir()
        command = [sys.executable, str(POD_PROGRAM), str(self.directory), str(self.port)]
        container = {"name": "c", "image": "rutter.dev/hello", "command": command}
        spec = {"nodeName": "n1", "restartPolicy": "Never", "containers": [container]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": self.pod}, "spec": spec}
        apply = kubectl(self.member, "apply", "--server-side", "--validate=false", "-f", "-")
        within("a new pod", lambda: output(apply, input=json.dumps(pod)))
        within("the pod listens", lambda: self.read("pids"))
        get = kubectl(self.member, "get", "pod", self.pod)
        within("the pod runs", lambda: "Running" in output(get))

    def run(self, name, words, **variables):
        self.start_client(name, kubectl(self.member, *words), **variables)

    def start_client(self, name, line, **variables):
        with open(self.directory / f"{name}.out", "w") as file:
            streams = {"stdin": subprocess.PIPE, "stdout": file, "stderr": file}
            self.clients[name] = subprocess.Popen(line, env=os.environ | variables, **streams)

    def open_commands(self, protocol, **variables):
        name = f"exec-{protocol}"
        path = self.directory / name
        script = f"echo $$ >{path}.pid; echo begin; read line; : >{path}.complete; echo end"
        self.run(name, ["exec", "-i", self.pod, "--", "/bin/sh", "-c", script], **variables)
        self.run(f"attach-{protocol}", ["attach", self.pod], **variables)

    def open_forward(self, name, **variables):
        port = next(clusters.SERVER_PORTS)
        self.run(name, ["port-forward", self.pod, f"{port}:{self.port}"], **variables)
        address = ("127.0.0.1", port)
        connection = within(name, lambda: socket.create_connection(address, PATIENCE_SECONDS))
        connection.sendall(name.encode())
        assert connection.recv(6) == b"begin\n", self.read(f"{name}.out")
        self.sockets[name] = connection

    def names(self, *kinds):
        return [name for name in self.clients if name.startswith(kinds)]

    def read(self, file):
        return (self.directory / file).read_text()

    def exists(self, file):
        return (self.directory / file).exists()

    def check(self, name, holds, problem):
        if not holds:
            last_line = self.read(f"{name}.out").splitlines()[-1]
            failures.append(f"{self.fault}: {name} {problem}; its last line is {last_line!r}")
            print(f"  FAILED {failures[-1]}", flush=True)

    def exit_code(self, name):
        """None if kubectl keeps running."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self.clients[name].wait(PATIENCE_SECONDS)

    def expect_all_bytes(self):
        for name, connection in self.sockets.items():
            connection.shutdown(socket.SHUT_WR)
            self.check(name, connection.recv(4) == b"end\n", "is incomplete")
        for signal_file, kinds in (("finish", ("exec", "proxy")), ("exit", ("logs", "attach"))):
            (self.directory / signal_file).touch()
            for name in self.names(*kinds):
                self.clients[name].stdin.close()
                succeeds = self.exit_code(name) == 0
                self.check(name, succeeds and "end\n" in self.read(f"{name}.out"), "is incomplete")

    def expect_errors(self, names):
        for name in names:
            self.check(name, self.exit_code(name) not in (0, None), "shows no error")

    def expect_aborted_input(self):
        def has_ended(name):
            if name in self.sockets:
                return self.exists(f"{name}.reset") or self.exists(f"{name}.complete")
            return not Path("/proc", self.read(f"{name}.pid").strip()).exists()

        for name in self.names("exec", "forward"):
            within(f"{name} ends in the pod", lambda name=name: has_ended(name))
            self.check(name, not self.exists(f"{name}.complete"), "ends its input in order")

    def expect_break(self):
        self.expect_errors(self.clients)
        self.expect_aborted_input()

    def kill_clients(self):
        for client in self.clients.values():
            client.kill()
            client.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill_clients()
        (self.directory / "exit").touch()


def break_direct_streams():
    with Streams("another member stops", other_member()) as streams:
        with stopped(session_member(), signal.SIGTERM):
            streams.expect_all_bytes()

    with Streams("the client's member stops", session_member()) as streams:
        with stopped(streams.member, signal.SIGTERM):
            streams.expect_break()

    with Streams("the client's member is killed", other_member()) as streams:
        with stopped(streams.member, signal.SIGKILL):
            streams.expect_break()

    with Streams("the agent stops", other_member()) as streams, stopped(NODE, signal.SIGTERM):
        streams.expect_break()


def break_relayed_streams(member):
    """The node cannot reach `member`, so the news of each break must pass two members."""
    with Streams("the client is killed", member) as streams:
        streams.kill_clients()
        streams.expect_aborted_input()

    with Streams("the shim and the pod are killed", member) as streams:
        for pid in streams.read("pids").split():
            # The pod may have died with its shim.
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        # The log of a dead container is complete, and a port-forward outlasts a pod's reset.
        streams.expect_errors(streams.names("exec", "attach", "proxy"))
        for name, connection in streams.sockets.items():
            streams.check(name, connection.recv(4) == b"", "has not ended its connection")

    with Streams("the relaying member stops", member) as streams:
        with stopped(session_member(), signal.SIGTERM):
            streams.expect_break()

    with Streams("the agent is killed", member) as streams, stopped(NODE, signal.SIGKILL):
        streams.expect_break()


os.chdir(sys.argv[1])
os.umask(0o077)
ON_NODE = create_network()
start(1, "--found")
for joining in MEMBERS[1:]:
    join(joining, "member")
join(NODE, "node")
binding = "create rolebinding proxy --clusterrole=cluster-admin --serviceaccount=default:default"
output(kubectl(1, *binding.split()))
TOKEN = within("a token", lambda: output(kubectl(1, "create", "token", "default"))).strip()

for _ in range(int(sys.argv[2])):
    break_direct_streams()
unreachable = other_member()
shell(f"{ON_NODE} ip route add blackhole 10.77.0.{unreachable}")
for _ in range(int(sys.argv[2])):
    break_relayed_streams(unreachable)
assert not failures, f"{len(failures)} streams have ended wrongly"

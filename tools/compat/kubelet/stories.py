"""Leads pods through starts, crashes, hooks, resizes and deletions. A story looks at its pod only
in states that last until its next step, so the speed of a node does not matter."""

import json
import re

import facts
import pods

# The termination message shows which hooks and signals have arrived, and in which order.
NOTE = "tee -a /dev/termination-log"
TRAPS = f'for s in TERM USR1; do trap "echo $s | {NOTE}; exit 0" $s; done; echo up; '
SERVE = TRAPS + "sleep 999 & wait"
STORIES = []


def story(function):
    """Adds a function of a `Pod` to the stories."""
    STORIES.append(function)
    return function


def container(script=SERVE, name="main", **fields):
    """A container that runs a script. It has its pod's gates in /gates."""
    command = {"name": name, "command": ["sh", "-c", script]}
    return command | pods.image("plain") | pods.mounts(pods.mount("gates", "/gates")) | fields


def execute(script, **settings):
    """A hook or a probe that runs a script."""
    return {"exec": {"command": ["sh", "-c", script]}} | settings


def probe(script):
    """A probe whose first result counts."""
    return execute(script, periodSeconds=2, timeoutSeconds=60, failureThreshold=1)


def after(gate):
    """The beginning of a script that waits until the story opens the gate."""
    return f"until [ -e /gates/{gate} ]; do sleep 1; done; "


class Pod:
    """The pod of one story, and the facts that were collected about it."""

    def __init__(self, node, name):
        self.node = node
        self.name = name
        self.path = f"pods/{name}"
        self.gates = pods.HOST / "gates" / name
        self.facts = {}

    def create(self, *containers, volumes=(), **fields):
        """Creates the pod with a finalizer, which keeps its last status readable."""
        self.gates.mkdir()
        volumes = [{"name": "gates", "hostPath": {"path": str(self.gates)}}, *volumes]
        pod = pods.pod(self.name, containers, volumes=volumes, **fields)
        pod["metadata"]["finalizers"] = ["example.com/keep"]
        self.node.call("POST", "pods", pod)

    def open(self, gate):
        """Lets the scripts go on that wait for this gate."""
        (self.gates / gate).touch()

    def look(self, step, *patterns):
        """Records the status as soon as its lines `PATH=VALUE` match all patterns."""

        def matches(pod):
            lines = "".join(f"{path}={value}\n" for path, value in facts.flatten(pod, "").items())
            return all(re.search(pattern, lines) for pattern in patterns)

        self.facts |= facts.flatten(self.node.wait(self.path, matches)["status"], f"{step} ")

    def log(self, query="container=main", awaited=""):
        """Records the answer to a request for logs, once it has the awaited text."""
        path = f"{self.path}/log?{query}"
        self.node.wait(self.path, lambda _: awaited in self.node.text("GET", path)[1])
        code, text = self.node.text("GET", path)
        text = text if code == 200 else json.loads(text)["message"]
        text = re.sub("x{99,}", lambda run: f"x*{len(run[0])}", text)
        self.facts[f"log {query}"] = [code, facts.neutral(text)]

    def events(self, *awaited):
        """Records the Events without their counts, once these reasons or messages have appeared."""
        path = f"events?fieldSelector=involvedObject.name={self.name}"
        found = self.node.wait(
            path, lambda found: all(f"'{text}'" in str(found) for text in awaited)
        )
        messages = {}
        for event in found["items"]:
            part = event["involvedObject"].get("fieldPath", "pod")
            subject = (
                f"event {event['source']['component']} {event['type']} {event['reason']} {part}"
            )
            # Kubernetes 1.35 has added these words.
            message = event.get("message", "").removesuffix(" and can be accessed by the pod")
            messages.setdefault(subject, set()).add(facts.neutral(message))
        self.facts |= {subject: sorted(texts) for subject, texts in messages.items()}

    def delete(self, seconds=600):
        """Begins the deletion."""
        self.node.call("DELETE", f"{self.path}?gracePeriodSeconds={seconds}")

    def end(self, seconds=600):
        """Deletes the pod, and records its status once the node has released it."""
        self.delete(seconds)
        self.look("deleted", "deletionGracePeriodSeconds=0")


READY = r'\.Ready.status="True"'
RELEASED = 'PodReadyToStartContainers.status="False"'


@story
def start_crash_and_deletion(pod):
    """An init container, a sidecar, hooks, and a main container that crashes once."""
    crash = f"if mkdir /gates/ran 2>&-; then {after('crash')} echo why | {NOTE}; exit 3; fi; "
    hooks = {"preStop": execute(f"echo '$(A)' $A $PWD | {NOTE}")}
    first = [container(after("init"), "init"), container(name="side", restartPolicy="Always")]
    main = container(
        crash + SERVE, lifecycle=hooks, workingDir="/tmp", **pods.variables(("A", "1"))
    )
    pod.create(main, initContainers=first)
    pod.look("initializing", "init.state.running")
    pod.log("container=side")
    pod.open("init")
    pod.look("running", READY)
    pod.log("container=side&previous=true")
    pod.open("crash")
    pod.look("restarted", READY, "main.restartCount=1")
    pod.log("container=main&previous=true")
    pod.log(awaited="up")
    pod.end()
    pod.events("Stopping container main", "Stopping container side")


@story
def crash_loop(pod):
    """The first back-off of a container."""
    pod.create(container("echo why; exit 1", terminationMessagePolicy="FallbackToLogsOnError"))
    pod.look("waiting", "CrashLoopBackOff")
    pod.log()
    pod.events("BackOff")
    pod.delete()


@story
def exits(pod):
    """Unusual output, long termination messages, and the ways in which a process can end."""
    output = r"printf 'a\r\n\n\377\0\n'; head -c 40000 /dev/zero | tr '\0' x; printf '\nopen'"
    pod.create(
        container(output),
        container("seq 2000 >/dev/termination-log; exit 255", "long"),
        container("seq 200; exit 1", "tail", terminationMessagePolicy="FallbackToLogsOnError"),
        container("kill -SEGV $$$$", "signal"),
        restartPolicy="Never",
        shareProcessNamespace=True,
    )
    pod.look("ended", 'phase="Failed"', RELEASED)
    for option in ("follow=true", "timestamps=true", "tailLines=1", "tailLines=0", "limitBytes=1"):
        pod.log(f"container=main&{option}")
    pod.events("Started container signal")


@story
def failed_init(pod):
    """An init container whose program does not exist."""
    pod.create(
        container(),
        initContainers=[container(name="init", command=["/absent"])],
        restartPolicy="Never",
    )
    pod.look("ended", 'phase="Failed"', RELEASED)
    pod.log()
    pod.events("Failed")


@story
def slow_post_start(pod):
    """A container is not ready before its hook has ended, and later containers wait for that."""
    hook = execute("sleep 3; touch /gates/hooked")
    first = container(name="first", lifecycle={"postStart": hook})
    pod.create(first, container("ls /gates; " + SERVE))
    pod.look("running", READY)
    pod.facts["the hook has ended"] = (pod.gates / "hooked").exists()
    pod.log(awaited="up")


@story
def failed_hooks(pod):
    """A failed postStart hook stops its container, with the preStop hook."""
    hooks = {
        "postStart": execute(after("up") + "echo no; exit 1"),
        "preStop": execute(f"echo hook | {NOTE}; exit 2"),
    }
    script = TRAPS + "touch /gates/up; sleep 999 & wait"
    pod.create(container(script, lifecycle=hooks), restartPolicy="Never")
    pod.look("ended", "main.state.terminated", RELEASED)
    pod.events("FailedPostStartHook", "FailedPreStopHook")


@story
def signals(pod):
    """The image's stop signal, a process that ignores its signal, and hooks that cannot work."""
    pod.create(
        container(**pods.image("numbered"), lifecycle={"preStop": {"sleep": {"seconds": 0}}}),
        container("exec sleep 999", "deaf", lifecycle={"preStop": {"httpGet": {"port": "none"}}}),
    )
    pod.look("running", READY)
    pod.log(awaited="up")
    pod.end(seconds=5)
    pod.events("Killing", "FailedPreStopHook")


@story
def probes(pod):
    """A sidecar that is not ready, a readiness gate, and a liveness probe that fails once."""
    side = container(
        name="side",
        restartPolicy="Always",
        readinessProbe=probe("echo out; echo error >&2; [ -e /gates/ready ]"),
    )
    main = container(livenessProbe=probe("! rm /gates/fail 2>&-"))
    pod.create(main, initContainers=[side], readinessGates=[{"conditionType": "example.com/gate"}])
    pod.look("unready", "main.ready=true")
    pod.log(awaited="up")
    pod.events("Unhealthy")
    pod.open("ready")
    pod.open("fail")
    pod.look("restarted", "ReadinessGatesNotReady", "main.restartCount=1")
    pod.events("Killing")
    pod.delete()


@story
def slow_end(pod):
    """Volumes and readiness follow their sources while a preStop hook runs."""
    item = {"path": "word", "fieldRef": {"fieldPath": "metadata.labels['word']"}}
    hook = execute(after("end") + f"cat /labels/word | {NOTE}")
    main = container(lifecycle={"preStop": hook}, readinessProbe=probe("[ ! -e /gates/busy ]"))
    main["volumeMounts"].append(pods.mount("labels", "/labels"))
    pod.create(main, volumes=[{"name": "labels", "downwardAPI": {"items": [item]}}])
    pod.look("running", READY)
    pod.delete()
    pod.events("Killing")
    pod.node.call("PATCH", pod.path, {"metadata": {"labels": {"word": "new"}}})
    pod.open("busy")
    pod.look("draining", "main.ready=false")
    pod.open("end")
    pod.end()


@story
def missing_volume(pod):
    """A pod that is deleted before it could start."""
    volume = {"name": "map", "configMap": pods.SOURCE | {"items": [{"key": "no", "path": "a"}]}}
    pod.create(container(**pods.mounts(pods.mount("map", "/map"))), volumes=[volume])
    pod.events("FailedMount")
    pod.look("waiting", "ContainerCreating")
    pod.end()


@story
def missing_images(pod):
    """Images that no pull can bring."""
    pod.create(container(image="absent", imagePullPolicy="Never"), container(name="bad", image="A"))
    pod.look("waiting", "ErrImageNeverPull", "InvalidImageName", "podIP=")
    pod.log()
    pod.events("Error: ErrImageNeverPull", "Error: InvalidImageName")
    pod.end()


@story
def failed_pull(pod):
    """A registry that refuses connections. The status keeps changing, so only Events count."""
    pod.create(container(image="198.51.100.2:1/absent"))
    pod.events("BackOff", "Error: ImagePullBackOff")
    pod.delete()


@story
def debugging(pod):
    """An ephemeral container sees the processes of its target, and its exit does not count."""
    pod.create(container())
    pod.look("running", READY)
    added = container("cat /proc/1/cmdline; exit 1", "debug", targetContainerName="main")
    patch = {"spec": {"ephemeralContainers": [added]}}
    pod.node.call("PATCH", f"{pod.path}/ephemeralcontainers", patch)
    pod.look("debugged", "debug.state.terminated")
    pod.log("container=debug")


@story
def deadline(pod):
    """A new image restarts the container despite its policy, and a deadline ends the pod."""
    pod.create(container(), restartPolicy="Never")
    pod.log(awaited="up")
    changed = {"name": "main"} | pods.image("entry")
    pod.node.call("PATCH", pod.path, {"spec": {"containers": [changed]}})
    pod.look("changed", READY, "main.restartCount=1")
    pod.log(awaited="up")
    pod.node.call("PATCH", pod.path, {"spec": {"activeDeadlineSeconds": 1}})
    pod.look("ended", 'phase="Failed"', RELEASED)
    pod.events("Stopping container main", "DeadlineExceeded")


@story
def resize(pod):
    """A resize that can never fit, its withdrawal, and one that fits."""
    pod.create(container(**pods.resources({"cpu": "10m"}, memory="64Mi")))
    pod.look("running", READY)
    for step, cpu, pattern in [
        ("infeasible", "999", "Infeasible"),
        ("reverted", "10m", "status.observedGeneration=3"),
        ("resized", "20m", r'(?s)^(?!.*InProgress).*Statuses.main.resources.requests.cpu="20m"'),
    ]:
        memory = "99Mi" if step == "resized" else "64Mi"
        changed = {"name": "main"} | pods.resources({"cpu": cpu}, memory=memory)
        pod.node.call("PATCH", f"{pod.path}/resize", {"spec": {"containers": [changed]}})
        pod.look(step, pattern)
    pod.events("ResizeCompleted")

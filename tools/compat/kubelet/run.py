"""Checks what programs expect of a kubelet, with real containers on a cluster of its own."""

import base64
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import grpc
from device_plugin import Plugin, field
from images import archive, busybox, image

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "testing"))
import clusters
import tap
from tap import equal

KUBECTL = str(Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35")
PATIENCE = 90


def run(*line, text=None):
    """The output of a command that must succeed."""
    done = subprocess.run(line, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def kubectl(*words, text=None):
    """The output of kubectl."""
    return run(KUBECTL, *words, text=text)


def create(kind, name, spec, version="v1"):
    """Creates an object that has its name as a label."""
    metadata = {"name": name, "labels": {"app": name}}
    body = {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}
    kubectl("create", "-f", "-", text=json.dumps(body))


def container(script="sleep 999", name="main", **fields):
    """A container that runs a script."""
    source = {"image": "busybox", "imagePullPolicy": "Never"}
    return {"name": name, "command": ["sh", "-c", script]} | source | fields


def pod(name, *containers, **spec):
    """Creates a pod."""
    create("Pod", name, {"containers": containers, "terminationGracePeriodSeconds": 1} | spec)


def wait(name, path, pattern):
    """Waits until a part of an object matches."""

    def matches():
        found = kubectl("get", name, f"-o=jsonpath={{{path}}}")
        assert re.search(pattern, found), found
        return True

    tap.eventually(f"{name} has {pattern}", matches, PATIENCE, 0.5, AssertionError)


def inside(name, script):
    """The output of a script in a pod, as soon as that runs."""
    wait(f"pod/{name}", ".status.containerStatuses[0].state", '"running"')
    return kubectl("exec", name, "-c", "main", "--", "sh", "-c", script)


def load(cluster, name, layer):
    """Imports an image of one layer."""
    file = Path(cluster.directory).parent / "image.tar"
    file.write_bytes(image(name, layer, {"Env": ["PATH=/bin"]}))
    run(*cluster.rutter, "image", "load", file, "--dir", cluster.directory)


def wanting(resource, count=1, **fields):
    """A container that asks for devices."""
    return container(resources={"limits": {f"example.com/{resource}": count}}, **fields)


def wait_for_devices(resource, count):
    """Waits until so many are allocatable."""
    wait("node/n1", ".status.allocatable", f'/{resource}":"{count}"')


def no_device_goes_to_two_pods_after_the_agent_is_killed(node):
    plugin = Plugin(node / "kubelet", "gpu")
    plugin.serve("device-plugins")
    try:
        plugin.register("cpu")
        raise AssertionError("a plug-in has taken the resource cpu")
    except grpc.RpcError as error:
        equal(error.code(), grpc.StatusCode.INVALID_ARGUMENT)
    plugin.register()
    pod("first", wanting("gpu"), initContainers=[wanting("gpu", name="init", script="echo $IDS")])
    equal(inside("first", "echo $IDS; head -c 3 /dev/gpu | wc -c"), "c\n3")
    equal([kubectl("logs", "first", "-c", "init"), len(plugin.started)], ["c", 2])

    run("pkill", "-KILL", "-f", f" node .*{node}")
    wait_for_devices("gpu", 0)
    equal((node / "kubelet/device-plugins/gpu.sock").exists(), False)
    plugin.server.stop(0).wait()
    plugin.serve("device-plugins")
    plugin.register()
    pod("second", wanting("gpu", 2))
    pod("third", wanting("gpu"))
    equal(inside("second", "echo $IDS"), "ba")
    wait("pod/third", ".status", "Insufficient example.com/gpu")
    kubectl("delete", "pod", "first")
    equal(inside("third", "echo $IDS"), "c")

    plugin.report("a")
    wait_for_devices("gpu", 1)
    plugin.server.stop(0)
    wait_for_devices("gpu", 0)
    equal(inside("third", "echo $IDS"), "c")


def a_plugin_that_hangs_does_not_delay_a_cdi_device(node):
    hook = {"hookName": "createRuntime", "path": "/bin/touch", "args": ["touch", f"{node}/hooked"]}
    edits = {
        "deviceNodes": [{"path": "/dev/loops", "hostPath": "/dev/loop-control"}],
        "mounts": [{"hostPath": "/run/cdi", "containerPath": "/driver", "options": ["bind", "ro"]}],
        "additionalGids": [44],
    }
    shared = {"containerEdits": {"env": ["DRIVER=7"], "hooks": [hook]}}
    devices = {"kind": "example.com/card", "devices": [{"name": "0", "containerEdits": edits}]}
    Path("/run/cdi").mkdir()
    Path("/run/cdi/card.json").write_text(json.dumps(shared | devices))
    Path("/run/cdi/broken.yaml").write_text("{")

    slow = Plugin(node / "kubelet", "slow", field(2, field(1, "/new"), field(2, "/run/missing")))
    card = Plugin(node / "kubelet", "card", field(5, field(1, "example.com/card=0")))
    slow.answers.clear()
    for plugin in slow, card:
        plugin.serve("plugins_registry")
        wait_for_devices(plugin.name, 3)
        pod(plugin.name, wanting(plugin.name))
    script = "true </dev/loops && echo $DRIVER $(id -G) /driver/c*"
    equal(inside("card", script), "7 0 44 /driver/card.json")
    equal((node / "hooked").exists(), True)
    wait("pod/slow", ".status.phase", "Pending")
    slow.answers.set()
    equal(inside("slow", "echo $IDS"), "c")
    for plugin in slow, card:
        plugin.server.stop(0)


def mounting(**source):
    """The fields of a container and of its pod for a volume at /data."""
    mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    return mounts, {"volumes": [{"name": "data"} | source]}


def root_of_a_user_namespace_is_not_root_of_the_machine(node):
    mounts, volumes = mounting(emptyDir={})
    security = {"procMount": "Unmasked", "capabilities": {"add": ["NET_ADMIN"]}}
    script = "echo logged >/dev/stdout; sleep 999"
    pod("mapped", container(script, securityContext=security, **mounts), hostUsers=False, **volumes)
    security = {"runAsUser": 7, "sysctls": [{"name": "kernel.shm_rmid_forced", "value": "1"}]}
    unused = mounting(secret={"secretName": "absent"})[1]
    pod("mapped-too", container(), hostUsers=False, securityContext=security, **unused)
    maps = [inside(name, "cat /proc/self/uid_map").split() for name in ("mapped", "mapped-too")]
    assert maps[0] != maps[1] and all(int(one[1]) > 65535 for one in maps), maps

    script = "touch /new /data/new /dev/shm/new && ip link set lo mtu 1500 && stat -Lc %u"
    files = "/busybox /new /data/new /etc/hosts /var/run/secrets/kubernetes.io/*/token"
    equal(inside("mapped", f"{script} {files}").split(), ["0"] * 5)
    equal([file.stat().st_uid for file in node.glob("kubelet/pods/*/volumes/*/data/new")], [0])
    equal(inside("mapped", "grep ' /proc/' /proc/mounts | wc -l"), "0")
    equal(kubectl("logs", "mapped"), "logged")


def a_variable_comes_from_a_file_inside_its_volume(_):
    mounts, volumes = mounting(emptyDir={})
    script = "echo \"A='1'\" >/data/plain; ln -s /etc/passwd /data/link; mkfifo /data/pipe"

    def reading(path, name):
        source = {"fileKeyRef": {"volumeName": "data", "path": path, "key": "A"}}
        return container(name=name, env=[{"name": "B", "valueFrom": source}])

    readers = [reading("plain", "main"), reading("link", "x"), reading("pipe", "y")]
    pod("files", *readers, initContainers=[container(script, "init", **mounts)], **volumes)
    equal(inside("files", "echo $B"), "1")
    wait("pod/files", ".status.containerStatuses[*].state", "not within.*a regular file")


def claim(name, **spec):
    """Creates a claim, and a pod that writes a line to it."""
    request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    create("PersistentVolumeClaim", name, request | spec)
    return use(name)


def use(name):
    """Returns the lines of all pods of a claim so far."""
    mounts, volumes = mounting(persistentVolumeClaim={"claimName": name})
    pod(name, container(**mounts), **volumes)
    return inside(name, f"echo line >>/data/{name}; cat /data/{name}")


def a_local_volume_is_in_the_directory_of_its_pod_and_has_metrics(node):
    claim("kept")
    (seen,) = node.glob("kubelet/pods/*/volumes/kubernetes.io~local-volume/*/kept")
    page = kubectl("get", "--raw", "/api/v1/nodes/n1/proxy/metrics")
    assert re.search(r'kubelet_volume_stats_capacity_bytes{.*claim="kept"} [1-9]', page), page
    kubectl("delete", "pod", "kept")
    equal([seen.parents[3].exists(), use("kept")], [False, "line\nline"])


def local_volume(name, path):
    """Creates a local volume, its claim and a pod."""
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Mi"}}
    spec |= {"local": {"path": path}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}
    create("PersistentVolume", name, spec)
    claim(name, volumeName=name, storageClassName="")


def a_mount_of_the_machine_within_a_volume_outlives_the_pod(_):
    run("mount", "--mkdir", "--make-shared", "-t", "tmpfs", "outer", "/run/outer")
    local_volume("outer", "/run/outer")
    run("mount", "--mkdir", "-t", "tmpfs", "inner", "/run/outer/inner")
    kubectl("delete", "pod", "outer")
    equal(Path("/run/outer/inner").is_mount(), True)


def an_empty_disk_is_formatted_once(node):
    (node / "disk").write_bytes(bytes(16 << 20))
    disk = run("losetup", "--find", "--show", node / "disk")
    try:
        local_volume("disk", disk)
        kubectl("delete", "pod", "disk")
        equal(use("disk"), "line\nline")
        kubectl("delete", "pod", "disk")
        assert disk not in Path("/proc/mounts").read_text().split()
    finally:
        run("losetup", "--detach", disk)


def a_log_has_the_id_of_its_container_and_a_time_for_each_line(node):
    pod("writer", container("yes | head -n 200"), restartPolicy="Never")
    wait("pod/writer", ".status.phase", "Succeeded")
    found = kubectl("get", "pod/writer", "-o=jsonpath={.status.containerStatuses[0].containerID}")
    link = node / f"log/containers/writer_default_main-{found.split('/')[-1]}.log"
    equal(len(set(link.read_text().splitlines())), 200)


def an_egress_rule_sees_the_published_address_of_the_api(_):
    address = kubectl("get", "endpoints/kubernetes", "-o=jsonpath={.subsets[0].addresses[0].ip}")
    blocks = {
        "allowed": {"cidr": f"{address}/32"},
        "excepted": {"cidr": "0.0.0.0/0", "except": [f"{address}/32"]},
    }
    for name, block in blocks.items():
        spec = {"podSelector": {"matchLabels": {"app": name}}, "policyTypes": ["Egress"]}
        spec["egress"] = [{"to": [{"ipBlock": block}]}]
        create("NetworkPolicy", name, spec, "networking.k8s.io/v1")
        pod(name, container())
    script = "nc -w 2 $KUBERNETES_SERVICE_HOST 443 -e true; echo $?"
    equal([inside(name, script) for name in blocks], ["0", "1"])


def all_pods_together_have_a_memory_limit_and_an_exec_may_start_late(node):
    root = Path("/sys/fs/cgroup")
    (file,) = [*root.glob("rutter/memory.max"), *root.glob("memory/rutter/memory.limit_in_bytes")]
    assert int(file.read_text()) < os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    shims = f"pod-shi[m] {node}"
    run("pkill", "-STOP", "-f", shims)
    with subprocess.Popen(["sh", "-c", f"sleep 7; pkill -CONT -f '{shims}'"]):
        equal(inside("allowed", "echo late"), "late")


def a_client_may_have_a_key_on_p521(node):
    key, certificate, config = (node / name for name in ("ann.key", "ann.crt", "ann.yaml"))
    line = "openssl req -nodes -sha512 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -subj /CN=ann"
    request = base64.b64encode(run(*line.split(), "-keyout", key).encode()).decode()
    spec = {"signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"]}
    create(
        "CertificateSigningRequest", "ann", spec | {"request": request}, "certificates.k8s.io/v1"
    )
    kubectl("certificate", "approve", "ann")
    wait("csr/ann", ".status", '"certificate"')
    signed = kubectl("get", "csr/ann", "-o=jsonpath={.status.certificate}")
    certificate.write_bytes(base64.b64decode(signed))

    settings = json.loads(kubectl("config", "view", "--raw", "--minify", "-o=json"))
    settings["users"][0]["user"] = {"client-key": str(key), "client-certificate": str(certificate)}
    config.write_text(json.dumps(settings))
    kubectl("create", "clusterrolebinding", "ann", "--user=ann", "--clusterrole=cluster-admin")
    assert "ann" in kubectl("auth", "whoami", "--kubeconfig", config)
    run(os.environ["RUTTER"], "log", "csr/ann", "--kubeconfig", config)


def a_pod_is_looked_after_during_a_long_hook_that_a_deletion_can_shorten(node):
    """A new agent renews all tokens at once, which saves the wait for their expiry."""
    kubectl("create", "configmap", "word", "--from-literal=word=one")
    sources = [{"configMap": {"name": "word"}}, {"serviceAccountToken": {"path": "token"}}]
    main = container(
        "touch /ready; sleep 999",
        lifecycle={"preStop": {"sleep": {"seconds": 900}}},
        readinessProbe={
            "exec": {"command": ["ls", "/ready"]},
            "periodSeconds": 1,
            "timeoutSeconds": 30,
        },
        volumeMounts=[{"name": "files", "mountPath": "/files"}],
    )
    volumes = [{"name": "files", "projected": {"sources": sources}}]
    pod("draining", main, volumes=volumes, terminationGracePeriodSeconds=900)
    wait("pod/draining", ".status.containerStatuses[0].ready", "true")
    kubectl("delete", "pod", "draining", "--wait=false")
    token = inside("draining", "cat /files/token")

    run("pkill", "-KILL", "-f", f" node .*{node}")
    kubectl("patch", "configmap", "word", "-p", '{"data": {"word": "two"}}')
    script = f"! grep -qF {token} /files/token && grep two /files/word"
    tap.eventually("new files", lambda: inside("draining", script), PATIENCE, 1, AssertionError)
    inside("draining", "rm /ready")
    wait("pod/draining", ".status.containerStatuses[0].ready", "false")
    kubectl("delete", "pod", "draining", "--grace-period=1", f"--timeout={PATIENCE}s")


def follow_the_gateway_guide(cluster):
    """Uses conda-forge's Traefik in place of its image."""
    program = Path(run("tools/scripts/conda-package", "traefik=3.7"), "traefik").read_bytes()
    loaders = {str(file)[1:]: file.read_bytes() for file in Path("/").glob("lib*/ld-linux*")}
    load(cluster, "traefik:v3.7", archive({"bin/traefik": program} | loaders))
    page = Path("docs/guides/parts/ingress.md").read_text()
    section = page.split("\n## Gateway API\n")[1].split("\n## ")[0]
    blocks = re.findall(r"(?s)```sh(.*?)```", section)
    script = "".join(blocks).replace("kubectl", KUBECTL)
    equal(run("bash", "-ec", script).splitlines()[-1], "hello")


CHECKS = [
    no_device_goes_to_two_pods_after_the_agent_is_killed,
    a_plugin_that_hangs_does_not_delay_a_cdi_device,
    root_of_a_user_namespace_is_not_root_of_the_machine,
    a_variable_comes_from_a_file_inside_its_volume,
    a_local_volume_is_in_the_directory_of_its_pod_and_has_metrics,
    a_mount_of_the_machine_within_a_volume_outlives_the_pod,
    an_empty_disk_is_formatted_once,
    a_log_has_the_id_of_its_container_and_a_time_for_each_line,
    an_egress_rule_sees_the_published_address_of_the_api,
    all_pods_together_have_a_memory_limit_and_an_exec_may_start_late,
    a_client_may_have_a_key_on_p521,
    a_pod_is_looked_after_during_a_long_hook_that_a_deletion_can_shorten,
]


def main():
    """Runs the checks whose names contain the argument, or all."""
    run("mount", "-t", "tmpfs", "run", "/run")
    with clusters.up([os.environ["RUTTER"]], "--disable", "ingress", members=1) as cluster:
        os.environ["KUBECONFIG"] = cluster.kubeconfig
        links = {f"bin/{name}": "/busybox" for name in run("busybox", "--list").split()}
        load(cluster, "busybox:latest", archive({"busybox": busybox()}, links))
        if "GATEWAY_API" in os.environ:
            with tap.step("the commands of the guide to Gateway API"):
                follow_the_gateway_guide(cluster)
        for check in CHECKS:
            if all(word in check.__name__ for word in sys.argv[1:]):
                with tap.step(check.__name__.replace("_", " ")):
                    check(Path(cluster.directory) / "nodes/n1")


# With namespaces of its own, the parent is the first process.
if os.getppid() == 1:
    main()
else:
    print("SKIPPED kubelet: containers and namespaces need root")
tap.done()

"""The two nodes of the comparison: Rutter's, and a kubelet with containerd. Each is named n1, and
runs in namespaces of its own, whose end stops all its processes and mounts."""

import contextlib
import json
import os
import subprocess
import sys
import threading
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "kube-apiserver"))
sys.path.append(str(Path(__file__).resolve().parents[2] / "testing"))
import clusters
import servers

NAMESPACE = "/api/v1/namespaces/default"
PATIENCE = 120
CNI_PLUGINS = Path("/usr/lib/cni")
PAUSE_IMAGE = "example.com/plain:1"
CGROUPS = Path("/sys/fs/cgroup")
# A kubelet insists on these values. It gets files with them, so that it leaves the kernel alone.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}
# The kubelet's defaults, where `start_kubelet` has other values to make a comparison quick.
USUAL_SETTINGS = {
    "syncFrequency": "1m",
    "nodeStatusUpdateFrequency": "10s",
    "featureGates": {},
    "configMapAndSecretChangeDetectionStrategy": "Watch",
    "resolvConf": "",
}
# The two `enable` settings are the defaults from containerd 2.0 on.
CONTAINERD = """
version = 2
root = "{home}/containerd"
[plugins."io.containerd.internal.v1.opt"]
path = "{home}/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
disable_apparmor = true
restrict_oom_score_adj = true
disable_hugetlb_controller = true
enable_unprivileged_ports = true
enable_unprivileged_icmp = true
device_ownership_from_security_context = true
cni = {{bin_dir = "{plugins}", conf_dir = "{home}/cni"}}
"""


class Node:
    """A node and its API server. Several threads may use it."""

    def __init__(self, server, kubelet_directory):
        self.server = server
        self.kubelet_directory = kubelet_directory
        self.lock = threading.Lock()

    def text(self, method, path, body=None):
        """The status code and the text of an answer. `path` may be relative to the namespace."""
        media = "strategic-merge-patch+json" if method == "PATCH" else "json"
        headers = self.server.headers | {"Content-Type": f"application/{media}"}
        path = path if path.startswith("/") else f"{NAMESPACE}/{path}"
        with self.lock:
            self.server.connection.request(method, path, body and json.dumps(body), headers)
            response = self.server.connection.getresponse()
            return response.status, response.read().decode(errors="backslashreplace")

    def call(self, method, path, body=None):
        """The object of a successful answer."""
        code, text = self.text(method, path, body)
        assert code < 300, f"{method} {path}: {text}"
        return json.loads(text)

    def wait(self, path, condition):
        """Returns the object as soon as it exists and meets the condition."""

        def matching():
            found = self.call("GET", path)
            assert condition(found), json.dumps(found.get("status"))
            return found

        return clusters.eventually(path, matching, PATIENCE, 1, (AssertionError, LookupError))


def run(*line):
    """Runs a command that must succeed."""
    done = subprocess.run(line, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return True


@contextlib.contextmanager
def rutter(home, archives):
    """Yields Rutter's node with these images."""
    flags = ["--disable=ingress", "--system-reserved=cpu=100m,memory=256Mi"]
    flags.append("--eviction-hard=memory.available<10Mi")
    with clusters.up([os.environ["RUTTER"]], *flags, members=1, below=home) as cluster:
        for archive in archives:
            run(*cluster.rutter, "image", "load", archive, "--dir", cluster.directory)
        yield Node(servers.cluster(cluster.kubeconfig), Path(cluster.directory, "nodes/n1/kubelet"))


@contextlib.contextmanager
def kubernetes(home, archives):
    """Yields a kubelet's node with these images. Its cgroup has the name of `home`."""
    with servers.kube_apiserver(flags=["--kubelet-preferred-address-types=InternalIP"]) as server:
        programs = servers.install(servers.PACKAGES[0])
        protect_machine(home)
        start_containerd(home, archives)
        start_kubelet(home, programs, server.connection.port)

        # No controller runs that would make these objects.
        node = Node(server, Path("/var/lib/kubelet"))
        node.wait(NAMESPACE, bool)
        node.call("POST", "serviceaccounts", {"metadata": {"name": "default"}})
        yield node


def protect_machine(home):
    """Hides the kernel settings and directories that a kubelet would change."""
    for name, value in KERNEL_SETTINGS.items():
        file = home / Path(name).name
        file.write_text(f"{value}\n")
        run("mount", "--bind", file, f"/proc/sys/{name}")
    for name in ("lib", "log"):
        (home / name).mkdir()
        run("mount", "--bind", home / name, f"/var/{name}")


def start(home, program, *flags):
    """Starts a program that runs until the namespaces end."""
    with (home / f"{Path(program).name}.log").open("w") as log:
        return subprocess.Popen([program, *flags], stdout=log, stderr=log)


def start_containerd(home, archives, plugin="bridge"):
    """Starts containerd with a pod network, and imports the images."""
    addresses = {"type": "host-local", "subnet": "10.224.0.0/24"}
    if plugin != "bridge":
        addresses["routes"] = [{"dst": "0.0.0.0/0"}]
    network = {"cniVersion": "0.4.0", "name": "pods", "type": plugin, "isDefaultGateway": True}
    (home / "cni").mkdir()
    (home / "cni/pods.conf").write_text(json.dumps(network | {"ipam": addresses}))
    settings = CONTAINERD.format(home=home, plugins=CNI_PLUGINS, pause=PAUSE_IMAGE)
    (home / "containerd.toml").write_text(settings)
    start(home, "containerd", f"--config={home}/containerd.toml")
    clusters.eventually("containerd", lambda: run("ctr", "version"), PATIENCE, 0.02, AssertionError)
    for archive in archives:
        run("ctr", "--namespace=k8s.io", "images", "import", archive)


def start_kubelet(home, programs, port, settings=None):
    """Starts a kubelet for the API server at this port. `settings` replace those given here."""
    server = {"server": f"https://127.0.0.1:{port}", "insecure-skip-tls-verify": True}
    kubeconfig = {
        "current-context": "peer",
        "clusters": [{"name": "peer", "cluster": server}],
        "users": [{"name": "peer", "user": {"token": servers.TOKEN}}],
        "contexts": [{"name": "peer", "context": {"cluster": "peer", "user": "peer"}}],
    }
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "featureGates": dict.fromkeys(servers.FEATURES, True),
        "authentication": {"webhook": {"enabled": False}, "anonymous": {"enabled": True}},
        "authorization": {"mode": "AlwaysAllow"},
        "cgroupRoot": f"/{home.name}",
        "clusterDNS": ["10.224.0.1"],
        "clusterDomain": "cluster.local",
        "systemReserved": {"cpu": "100m", "memory": "256Mi"},
        "evictionHard": {"memory.available": "10Mi"},
        "failSwapOn": False,
        "protectKernelDefaults": True,
        "oomScoreAdj": 0,
        "volumePluginDir": f"{home}/plugins",
        "makeIPTablesUtilChains": False,
        "imageGCHighThresholdPercent": 100,
        # A watch that begins slowly would cause an Event, and some statuses wait for the next sync.
        "configMapAndSecretChangeDetectionStrategy": "Get",
        "syncFrequency": "5s",
        "nodeStatusUpdateFrequency": "2s",
    }
    (home / "kubeconfig").write_text(json.dumps(kubeconfig))
    (home / "kubelet.json").write_text(json.dumps(config | (settings or {})))
    flags = [f"--config={home}/kubelet.json", f"--kubeconfig={home}/kubeconfig"]
    flags += ["--hostname-override=n1", "--node-ip=198.51.100.2"]
    return start(home, programs / "kubelet", *flags)


def start_controllers_and_proxy(home, programs):
    """Starts the controller manager, the scheduler and kube-proxy, after `start_kubelet`."""
    login = f"--kubeconfig={home}/kubeconfig"
    alone = [login, "--leader-elect=false", "--secure-port=0"]
    authority = f"--root-ca-file={home}/apiserver.crt"
    start(home, programs / "kube-controller-manager", *alone, authority)
    start(home, programs / "kube-scheduler", *alone)
    keeps_kernel = ["--conntrack-max-per-core=0", "--oom-score-adj=0"]
    keeps_kernel += [f"--conntrack-tcp-timeout-{it}=0" for it in ("established", "close-wait")]
    proxy = [login, "--proxy-mode=nftables", "--hostname-override=n1", *keeps_kernel]
    start(home, programs / "kube-proxy", *proxy, "--cluster-cidr=10.224.0.0/24")


@contextlib.contextmanager
def cgroup(name):
    """Makes a cgroup for the kubelet's pods in each hierarchy, and removes it with its children."""
    is_unified = (CGROUPS / "cgroup.controllers").exists()
    hierarchies = {CGROUPS} if is_unified else {path.resolve() for path in CGROUPS.iterdir()}

    def remove():
        for hierarchy in hierarchies:
            for directory, _, _ in os.walk(hierarchy / name, topdown=False):
                os.rmdir(directory)
        return True

    try:
        for hierarchy in hierarchies:
            (hierarchy / name).mkdir()
            for file in ("cpuset.cpus", "cpuset.mems"):
                if (hierarchy / file).exists():
                    (hierarchy / name / file).write_text((hierarchy / file).read_text())
        yield
    finally:
        clusters.eventually("the removal of the cgroups", remove, PATIENCE, retry_on=OSError)

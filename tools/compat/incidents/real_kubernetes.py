"""A whole Kubernetes with one real node, and `rutter record` beside it: kube-apiserver, the
controller manager, the scheduler, a kubelet with containerd, kube-proxy, CoreDNS and Traefik. Only
NetworkPolicies are enforced by a thread here, because no such plug-in can be installed.

It needs namespaces of its own, whose end stops all these processes."""

import json
import os
import shutil
import subprocess
import threading
import time

import shop_images
from kubelet import images, nodes

import clusters  # isort: skip (`nodes` has set the path)
import servers  # isort: skip

ADDRESS = "198.51.100.2"
PACKAGES = [*servers.PACKAGES, "coredns=1.8.4", "traefik=3.7"]
COREFILE = ". {{\n kubernetes cluster.local {{\n kubeconfig {kubeconfig} peer\n }}\n}}\n"
# The recorder needs this long at most to write a change, also on a busy machine.
RECORDER_DELAY_SECONDS = 2


def missing_requirement():
    """Says why the cluster cannot run here, or returns None."""
    if os.geteuid() != 0:
        return "containers need root"
    if not shutil.which("containerd") or not nodes.CNI_PLUGINS.is_dir():
        return "please install: apt-get install containerd containernetworking-plugins"
    try:
        for package in PACKAGES:
            servers.install(package)
    except servers.Unavailable as error:
        return str(error)
    return None


class RecordedKubernetes:
    """`own_cluster.py` explains the methods."""

    is_recorded = True
    mutating_policy_version = "v1beta1"

    def __init__(self, stack, home):
        self.home = home
        self.kubeconfig = str(home / "kubeconfig")
        self.debugger_flags = f"--dir {home}/recording"
        self.history_kubeconfig = f"{home}/recording/kubeconfig"
        programs, _, coredns, traefik = map(servers.install, PACKAGES)
        flags = [
            "--bind-address=0.0.0.0",
            f"--advertise-address={ADDRESS}",
            f"--cert-dir={home}",
            "--authorization-mode=RBAC",
            "--kubelet-preferred-address-types=InternalIP",
            "--feature-gates=MutatingAdmissionPolicy=true",
            "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
        ]
        server = stack.enter_context(servers.kube_apiserver(flags=flags, has_watch_cache=True))
        self.start_node(programs, server.connection.port)
        self.start_parts(programs, coredns, traefik)
        has_ended = threading.Event()
        enforcer = threading.Thread(target=enforce_policies, args=[server, has_ended])
        enforcer.start()
        stack.callback(enforcer.join)
        stack.callback(has_ended.set)
        stack.enter_context(self.start_recorder())

    def start_node(self, programs, port):
        nodes.protect_machine(self.home)
        # Several such clusters run at once, and each has its own containerd.
        nodes.run("mount", "--types=tmpfs", "--make-shared", "none", "/run")
        pause = self.home / "pause.tar"
        settings = {"Cmd": ["/bin/sleep", "1000000"]}
        pause.write_bytes(images.image(nodes.PAUSE_IMAGE, shop_images.layer({}), settings))
        # Without a bridge, all traffic between pods is routed, so that nftables sees it.
        nodes.start_containerd(self.home, [pause], plugin="ptp")
        # Without these defaults, files would change and failures be reported sooner than usual.
        self.kubelet = nodes.start_kubelet(self.home, programs, port, nodes.USUAL_SETTINGS)

    def start_parts(self, programs, coredns, traefik):
        home = self.home
        nodes.start_controllers_and_proxy(home, programs)

        (home / "Corefile").write_text(COREFILE.format(kubeconfig=self.kubeconfig))
        nodes.start(home, coredns / "coredns", f"-conf={home}/Corefile")
        os.environ["KUBECONFIG"] = self.kubeconfig
        ports = ["--entrypoints.web.address=:80", "--entrypoints.tls.address=:443"]
        ingress = f"--providers.kubernetesingress.ingressendpoint.ip={ADDRESS}"
        nodes.start(home, traefik / "traefik", *ports, "--entrypoints.tls.http.tls=true", ingress)

    def start_recorder(self):
        """It uses the context `peer` of ~/.kube/config, whose current context leads nowhere."""
        config = json.loads((self.home / "kubeconfig").read_text())
        config["clusters"].append({"name": "other", "cluster": {"server": "https://127.0.0.1:1"}})
        config["contexts"].append(
            {"name": "other", "context": {"cluster": "other", "user": "peer"}}
        )
        (self.home / ".kube").mkdir()
        (self.home / ".kube/config").write_text(json.dumps(config | {"current-context": "other"}))
        line = ["env", "-u", "KUBECONFIG", f"HOME={self.home}", os.environ["RUTTER"], "record"]
        line += ["--context=peer", f"--to={self.home}/recording", "--container-logs=200"]
        return clusters.Process(line, "Read it with")

    def image_name(self, name):
        return f"docker.io/{name}" if "/" in name else f"docker.io/library/{name}"

    def load_image(self, archive):
        nodes.run("ctr", "--namespace=k8s.io", "images", "import", archive)

    def await_history(self):
        time.sleep(RECORDER_DELAY_SECONDS)

    def to_run(self, command):
        if command.startswith(("rutter undo ", "rutter restore ")):
            command = f'script=$({command}) && echo "$script" && sh -ec "$script"'
        return f"unset KUBECONFIG; {command}"

    def agent_process_id(self):
        return self.kubelet.pid


def enforce_policies(server, has_ended):
    """Drops what the NetworkPolicies forbid. It knows only peers with the labels of pods."""
    applied = None
    while not has_ended.wait(1):
        policies = server.send("GET", "/apis/networking.k8s.io/v1/networkpolicies")["body"]
        rules = [rule for policy in policies["items"] for rule in drop_rules(server, policy)]
        chains = [
            f"chain {hook} {{ type filter hook {hook} priority 0; ct state established accept; "
            f"{''.join(rules)} }};"
            for hook in ("forward", "input")
        ]
        table = f"table ip peers; delete table ip peers; table ip peers {{ {' '.join(chains)} }}"
        if table != applied:
            subprocess.run(["nft", table], check=True)
            applied = table


def drop_rules(server, policy):
    def addresses(selection):
        labels = ",".join(map("%3D".join, selection["podSelector"]["matchLabels"].items()))
        path = f"/api/v1/namespaces/{policy['metadata']['namespace']}/pods?labelSelector={labels}"
        pods = server.send("GET", path)["body"]["items"]
        return [pod["status"]["podIP"] for pod in pods if "podIP" in pod["status"]]

    spec = policy["spec"]
    directions = {"Ingress": ("from", "daddr", "saddr"), "Egress": ("to", "saddr", "daddr")}
    for direction in spec["policyTypes"]:
        field, own, other = directions[direction]
        peers = [peer for rule in spec.get(direction.lower(), []) for peer in rule[field]]
        allowed = ", ".join(["0.0.0.0", *(it for peer in peers for it in addresses(peer))])
        for address in addresses(spec):
            yield f"ip {own} {address} ip {other} != {{ {allowed} }} drop; "

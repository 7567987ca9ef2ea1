"""One function for each kind of host. Each gets a Network of its own."""

import concurrent.futures
import contextlib
import json
import time
from pathlib import Path

import cluster
import firewalls
import systems
import tap
from cluster import PATHS
from forgery import arriving_forgeries
from network import GATEWAY, PATIENCE, wait
from tap import equal, step

# A node tries its paths every 10 seconds, and the one to the API every 30.
ROUNDS_SECONDS = 35
DUAL_STACK = "--cluster-cidr 10.42.0.0/16,fd00:42::/56 --service-cidr 10.43.0.0/16,fd00:43::/112"


class Abandoned(Exception):
    """A step has failed on which the rest of the scenario depends."""


@contextlib.contextmanager
def required(name):
    failures = len(tap.FAILED)
    with step(name):
        yield
    if len(tap.FAILED) > failures:
        raise Abandoned


def start_application(host, flags="--members 1"):
    with required("`rutter up` starts the application"):
        cluster.up(host, flags)
        cluster.load_image(host)
        cluster.deploy(host)


def require_application(host, checks=""):
    with required("the application works, and the cluster reports no problem"):
        cluster.check(host, checks)
        cluster.require_health(host)


def survives(host, command):
    with step(f"the application works after `{command}`"):
        host.run(command)
        cluster.check(host, PATHS)


def purge_restores(host, rules):
    with step("`rutter purge` leaves the rules from before"):
        cluster.purge(host)
        firewalls.require_rules(host, rules)


def keeps_strangers_out(network, host):
    with step("a stranger reaches no closed port and no pod"):
        firewalls.require_closed(network.outside, host)
        firewalls.require_no_way_to_pods(network.outside, host)
    with step("a pod reaches no closed port of its host"):
        host.run("busybox httpd -p 5432")
        firewalls.require_closed_to_pods(host, host.address, 5432)


def require_container(network, host):
    """Docker's container reaches the outside, and is reached only through its published port."""
    page = f"timeout 3 busybox wget -qO- {host.address}:8888"
    equal(wait("the published port answers", lambda: network.outside.run(page)), "site\n")
    equal(host.run(f"docker exec site busybox wget -qO- {GATEWAY}"), "outside\n")


def docker(network):
    """Docker as it is installed, and the three members of `make up`."""
    host = network.add_host()
    with required("dockerd runs a container, and drops forwarded packets"):
        systems.start_docker(host)
        systems.start_container(host)
        host.run("iptables -S FORWARD | grep -e '-P FORWARD DROP'")
        rules = firewalls.rules_before_rutter(host)

    start_application(host, flags="")
    require_application(host)
    with step("Docker's container still works"):
        require_container(network, host)
    with step("a pod reaches no port of a container that Docker has not published"):
        host.run("docker exec site busybox httpd -p 81")
        address = host.run("docker inspect --format '{{.NetworkSettings.IPAddress}}' site").strip()
        firewalls.require_closed_to_pods(host, address, 81)
    with step("a stranger reaches no pod"):
        firewalls.require_no_way_to_pods(network.outside, host)
    with step("a stranger reaches the published ports"):
        for port in firewalls.PUBLISHED:
            firewalls.require_open(network.outside, host, port)

    survives(host, "iptables --flush; iptables --delete-chain")
    with step("the application and the container work after a restart of dockerd"):
        host.stop_daemon("dockerd")
        systems.start_docker(host)
        cluster.check(host, PATHS)
        require_container(network, host)
    purge_restores(host, rules)


def docker_legacy(network):
    """Docker with iptables-legacy and without br_netfilter, and two nodes."""
    host = network.add_host()
    with required("dockerd runs a container, and drops forwarded packets"):
        systems.use_legacy_iptables(host)
        systems.remove_br_netfilter(host)
        systems.start_docker(host)
        systems.start_container(host)
        host.run("iptables-legacy -S FORWARD | grep -e '-P FORWARD DROP'")
        rules = firewalls.rules_before_rutter(host)

    start_application(host, "--members 1 --nodes 2")
    require_application(host)
    with step("Docker's container still works"):
        require_container(network, host)
    purge_restores(host, rules)


def ufw(network):
    """As on Ubuntu: ufw and systemd-resolved."""
    host = network.add_host()
    flush = "/lib/ufw/ufw-init flush-all; /lib/ufw/ufw-init start"
    with required("ufw and systemd-resolved start"):
        systems.start_resolved(host)
        systems.start_ufw(host)
        # The first flush creates empty tables, which must not count as those of Rutter.
        host.run(flush)
        host.run("grep -x 'search \\.' /etc/resolv.conf")
        rules = firewalls.rules_before_rutter(host)

    start_application(host)
    with step("a pod gets neither the stub's address nor its `search .`"):
        words = host.run("kubectl exec client -- cat /etc/resolv.conf").split()
        assert "." not in words and "127.0.0.53" not in words, words
    require_application(host)
    keeps_strangers_out(network, host)
    survives(host, flush)
    survives(host, "ufw reload")
    purge_restores(host, rules)


def ufw_later(network):
    """Docker and ufw with iptables-legacy start after two nodes with both IP families."""
    host = network.add_host()
    systems.use_legacy_iptables(host)
    start_application(host, f"--members 1 --nodes 2 {DUAL_STACK}")
    with required("dockerd and ufw start"):
        systems.start_docker(host)
        systems.start_container(host)
        systems.start_ufw(host)

    require_application(host)
    with step("pods reach each other over IPv6"):
        require_ipv6(host)
    with step("Docker's container still works"):
        require_container(network, host)
    for port in firewalls.PUBLISHED:
        with step(f"`rutter status` prints the command that opens port {port}"):
            firewalls.require_command_opens(network.outside, host, port)
    with step("rules that drop a client before ufw's also keep it from a Service"):
        host.run("iptables -A INPUT -m recent --name banned --rcheck")
        host.run(f"echo +{GATEWAY} >/proc/net/xt_recent/banned")
        for matches in (
            "-m recent --name banned --rcheck",
            "-i eth0 -p tcp ! --dport 22",
            "-i eth0 -m iprange --dst-range 0.0.0.0-255.0.0.0",
        ):
            firewalls.require_drop_applies(network.outside, host, 30080, matches)
    keeps_strangers_out(network, host)


def require_ipv6(host):
    for pod in cluster.get(host, "pods -l app=web")["items"]:
        call = f"kubectl exec client -- timeout 3 nc {pod['status']['podIPs'][1]['ip']} 80 -e true"
        wait(call, lambda call=call: host.succeeds(call))


def firewalld(network):
    """As on Fedora: firewalld, no iptables, and systemd-resolved."""
    host = network.add_host()
    with required("firewalld and systemd-resolved start"):
        systems.remove_iptables(host)
        systems.start_resolved(host)
        systems.start_firewalld(host)
        rules = firewalls.rules_before_rutter(host)

    start_application(host)
    require_application(host)
    keeps_strangers_out(network, host)
    # firewalld accepts every packet whose destination a rule has translated.
    with step("a stranger reaches the published ports"):
        for port in firewalls.PUBLISHED:
            firewalls.require_open(network.outside, host, port)

    survives(host, "firewall-cmd --reload")
    with step("the application works after a restart of firewalld"):
        host.stop_daemon("firewalld")
        systems.start_firewalld(host)
        cluster.check(host, PATHS)
    purge_restores(host, rules)


def firewalld_later(network):
    """firewalld, and then Docker, start after two nodes with both IP families."""
    host = network.add_host()
    start_application(host, f"--members 1 --nodes 2 {DUAL_STACK}")
    with required("firewalld and dockerd start"):
        systems.start_firewalld(host)
        systems.start_docker(host)
        systems.start_container(host)

    require_application(host)
    with step("pods reach each other over IPv6"):
        require_ipv6(host)
    with step("Docker's container still works"):
        require_container(network, host)
    keeps_strangers_out(network, host)


def machines(network):
    """Three machines behind firewalls. Two have a member, and each has a node."""
    first, second, third = hosts = [network.add_host() for _ in range(3)]
    with required("ufw, firewalld, and ufw beside Docker start"):
        systems.start_ufw(first)
        systems.start_firewalld(second)
        systems.use_legacy_iptables(third)
        systems.start_docker(third)
        systems.start_ufw(third)
        rules = [firewalls.rules_before_rutter(host) for host in hosts]

    with required("a member joins through ufw"):
        cluster.start_member(first, "m1", "--found")
        cluster.use_member(first)
        join = f"--join {first.address}:6543"
        cluster.start_member(second, "m2", f"{join} {cluster.token(first, 'member')}")
    with required("nodes join through ufw and firewalld, and start the application"):
        for name, host, member in (
            ("n1", first, first),
            ("n2", second, first),
            ("n3", third, second),
        ):
            flags = f"--join {member.address}:6543 {cluster.token(first, 'node')}"
            cluster.start_node(host, name, flags)
            cluster.load_image(host, "node")
        cluster.deploy(first)

    require_application(first)
    with step("a stranger reaches none of Rutter's ports"):
        for host in hosts:
            firewalls.require_closed(network.outside, host)
    with step("the application works after each firewall has reloaded"):
        first.run("ufw reload")
        second.run("firewall-cmd --reload")
        third.run("ufw reload")
        cluster.check(first, PATHS)
        cluster.require_health(first)
    with step("a node port that ufw allows leads to the pods of all machines"):
        third.run("ufw allow 30080/tcp")
        first.run(firewalls.PUBLISHED[30080])
        for host in (second, third):
            firewalls.require_all_pods_answer(network.outside, host, 30080, count=len(hosts))
        assert not firewalls.answer(network.outside, first, 30080), "the first machine is open too"
        third.run("ufw delete allow 30080/tcp")
    with step("the members find each other after both have restarted"):
        for host in (first, second):
            host.stop_daemon("member")
        # Neither member has a majority alone.
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(cluster.start_member, (first, second), ("m1", "m2")))
        cluster.check(first, PATHS)
        cluster.require_health(first)
    with step("`rutter purge` leaves the rules from before, also after kill -9"):
        first.run("kill -KILL $(cat member.pid node.pid)")
        for host in hosts:
            cluster.purge(host, "node", "node")
        for host in (first, second):
            cluster.purge(host, "member", "member")
        for host, before in zip(hosts, rules):
            firewalls.require_rules(host, before)


def wsl(network):
    """A kernel without nftables for bridges."""
    host = network.add_host()
    systems.remove_iptables(host)
    systems.remove_bridge_tables(host)
    start_application(host)
    require_application(host)

    with required("a pod's forged addresses are dropped"):
        cluster.create_pod(host, "forger", securityContext={"capabilities": {"add": ["NET_ADMIN"]}})
        equal(cluster.start_problem(host, "forger"), None)
        equal(arriving_forgeries(host), [])
    with step('they arrive with `pod-source-checks: "off"`'):
        host.run("""
            kubectl -n kube-system create configmap parts || true
            kubectl -n kube-system patch configmap parts -p '{"data":{"pod-source-checks":"off"}}'
            """)
        wait("all forgeries arrive", lambda: arriving_forgeries(host) == ["IP", "MAC", "ARP"])


def selinux(network):
    """SELinux, first permissive and then enforcing."""
    host = network.add_host()
    systems.add_selinux(host)
    start_application(host)
    require_application(host)

    def start_problem(name, options):
        cluster.create_pod(host, name, securityContext={"seLinuxOptions": options})
        return cluster.start_problem(host, name)

    with step("permissive: pods with empty options and with a label run"):
        equal(start_problem("empty", {}), None)
        equal(start_problem("labelled", {"type": "spc_t"}), None)

    with required("enforcing: the application works after a restart"):
        host.stop_daemon("up")
        systems.enforce_selinux(host)
        cluster.up(host)
        cluster.check(host, PATHS)
    with step("enforcing: a pod with empty options runs, and one with a label is refused"):
        equal(start_problem("still-empty", {}), None)
        assert "seLinuxOptions" in (start_problem("refused", {"type": "spc_t"}) or "it runs")


def no_memory_cgroup(network):
    """As on Raspberry Pi OS."""
    if Path("/sys/fs/cgroup/cgroup.controllers").exists():
        print("SKIPPED only cgroup v1 can imitate a missing controller")
        return
    host = network.add_host()
    systems.remove_memory_cgroup(host)
    start_application(host)
    with step("`rutter up` warns, and names the boot parameter"):
        assert "cgroup_enable=memory" in host.log("up"), host.log("up")
    require_application(host, f"{PATHS} cpu top")

    with step("a pod with a memory limit runs, or is refused with the remedy"):
        cluster.create_pod(host, "limited", resources={"limits": {"memory": "64Mi"}})
        problem = cluster.start_problem(host, "limited")
        assert problem is None or "cgroup_enable=memory" in problem, problem


def foreign_table(network):
    """An administrator's own nftables table drops the packets of pods."""
    host = network.add_host()

    def drop(hook, exception=""):
        chain = f"chain {hook} {{ type filter hook {hook} priority 0; policy drop; {exception} }}"
        host.run(f"nft 'table inet strict {{ {chain}; }}'")

    def require_explanation(text):
        assert "strict" in text and any("nft" in line for line in cluster.commands(text)), text
        return True

    def require_reports():
        require_explanation(wait("the Node reports it", lambda: cluster.network_problem(host)))
        for command in ("rutter status", "rutter why -A"):
            wait(command, lambda command=command: require_explanation(host.output(command)))
            assert not host.succeeds(command), f"`{command}` exits with 0"

    with required("`rutter up` names the table that drops forwarded packets"):
        drop("forward")
        host.at_shutdown.callback(cluster.purge, host)
        host.daemon("up", "rutter up --members 1")
        wait("`rutter up` names it", lambda: require_explanation(host.log("up")))
    with step("so do the Node, `rutter status` and `rutter why`"):
        require_reports()
    with required("the node recovers when the table is gone"):
        host.run("nft delete table inet strict")
        cluster.require_health(host)
        cluster.load_image(host)
        cluster.deploy(host)
        cluster.check(host, PATHS)

    with step("a running node reports a new table that drops DNS and the API"):
        drop("input", "iif lo accept; ct state established accept;")
        require_reports()
    with step("the printed command repairs the paths"):
        printed = cluster.commands(cluster.network_problem(host) or "")
        host.run(next(line for line in printed if "nft" in line).replace("sudo ", ""))
        cluster.require_health(host)
        cluster.check(host, PATHS)
    with step("that command opens no other port of the host to pods"):
        host.run("busybox httpd -p 5432")
        firewalls.require_closed_to_pods(host, host.address, 5432)


def require_silence(host):
    """Waits until neither the revision nor the node's output has changed for ROUNDS_SECONDS. The
    start of the application may still cause a write, but one that recurs fails this."""
    last, since = None, None

    def is_silent():
        nonlocal last, since
        revision = json.loads(host.run("kubectl get --raw /api/v1/nodes"))["metadata"]
        if (now := (revision, host.log("node"))) != last:
            last, since = now, time.monotonic()
        return time.monotonic() - since >= ROUNDS_SECONDS

    try:
        tap.eventually("silence", is_silent, ROUNDS_SECONDS + PATIENCE, pause=3)
    except AssertionError as error:
        writes = host.output("rutter log --all -A --limit 8; tail -n 8 node.log")
        raise AssertionError(f"the last writes:\n{writes}") from error


def quiet(network):
    """A node's checks leave no trace while all is well, or while only the API is down."""
    host = network.add_host()
    with required("a member and a node start the application behind ufw"):
        systems.start_ufw(host)
        cluster.start_member(host, "m1", "--found")
        cluster.use_member(host)
        cluster.start_node(host, "n1", f"--join {host.address}:6543 {cluster.token(host, 'node')}")
        cluster.load_image(host, "node")
        cluster.deploy(host)
    require_application(host, PATHS)

    def transitions():
        found = cluster.conditions(host)
        return {kind: (found[kind]["status"], found[kind]["lastTransitionTime"]) for kind in found}

    with step("an idle node writes neither to the cluster's log nor to its own"):
        require_silence(host)
    with step("the Node's conditions are the same after an outage of the API"):
        before = transitions()
        host.stop_daemon("member")
        time.sleep(ROUNDS_SECONDS)
        cluster.start_member(host, "m1")
        cluster.check(host, PATHS)
        cluster.require_health(host)
        equal(transitions(), before)


# The longest come first, so that the others run beside them.
SCENARIOS = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (
        quiet,
        machines,
        foreign_table,
        ufw_later,
        docker,
        firewalld,
        firewalld_later,
        ufw,
        docker_legacy,
        wsl,
        selinux,
        no_memory_cgroup,
    )
}

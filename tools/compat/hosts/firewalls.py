"""What must hold for a host's firewall while Rutter runs there, and afterwards."""

import re

import cluster
from network import GATEWAY, wait

# A chain after all filters records the ports that the stranger's first packets reach.
RECORDER = f"""
table ip recorder {{
  set reached {{ type inet_proto . inet_service; flags dynamic; }}
  chain input {{
    type filter hook input priority 1000
    ip saddr {GATEWAY} ct state new meta l4proto {{ tcp, udp }} \\
      add @reached {{ meta l4proto . th dport }}
  }}
}}"""
# Rutter's API, link, tunnel, DNS and kubelet, and a port of some other program.
PORTS = ["tcp 6443", "udp 6543", "udp 8472", "udp 53", "tcp 53", "tcp 10250", "tcp 5432"]
# The commands that publish the application on each port of the host.
PUBLISHED = {
    30080: "kubectl create service nodeport node-port --tcp 8080:80 --node-port 30080 "
    "&& kubectl set selector service node-port app=web",
    8000: "kubectl expose service web --name balanced --type LoadBalancer "
    "--port 8000 --target-port 80",
    80: "kubectl create ingress web --rule '/*=web:8080'",
}


def rules(host):
    """The kernel's rules, and the lines of the firewalls' stored settings. This is a set, because
    `ufw reload` repeats some of its own rules."""
    found, table, chain = set(), "", ""
    for line in map(str.strip, host.run("nft --stateless list ruleset").splitlines()):
        if line.startswith("table "):
            table, chain = line, ""
        elif line.startswith(("chain ", "set ", "map ")):
            chain = line
        if line not in ("", "}"):
            found.add(f"{table} {chain} {line}")

    others = host.run("""
        for save in /usr/sbin/ip{,6}tables-legacy-save; do
          if [ -e $save ]; then $save | sed "/^#/d; s/ \\[.*]$//; s|^|$save |"; fi
        done
        grep -rs . /etc/ufw/*.rules /etc/firewalld/{zones,policies} || true""")
    return found | set(others.splitlines())


def rules_before_rutter(host):
    """The rules to which a purge must return. Both firewalls create some chains at their first use
    and keep them, so this uses them first."""
    if host.succeeds("grep -x ENABLED=yes /etc/ufw/ufw.conf"):
        host.run("ufw reload")
    if host.is_running("firewalld"):
        host.run("for verb in add remove; do firewall-cmd --zone trusted --$verb-interface x; done")
    return rules(host)


def require_rules(host, before):
    now = rules(host)
    assert now == before, f"added: {sorted(now - before)}\nlost: {sorted(before - now)}"


def reached_ports(stranger, host):
    """Those of PORTS at which a packet of the stranger passes the host's firewall."""
    host.run(f"nft -f - <<'END'\n{RECORDER}\nEND")
    try:
        for protocol, port in map(str.split, PORTS):
            stranger.output(f"timeout 0.3 bash -c 'echo >/dev/{protocol}/{host.address}/{port}'")
        # Both firewalls answer a ping, and it arrives after the other packets.
        stranger.run(f"busybox ping -c 1 {host.address}")
        recorded = host.run("nft list set ip recorder reached")
    finally:
        host.run("nft delete table ip recorder")
    return sorted(" ".join(found) for found in re.findall(r"(tcp|udp) \. (\d+)", recorded))


def require_closed(stranger, host):
    def is_closed():
        ports = reached_ports(stranger, host)
        assert not ports, f"a stranger reaches {ports} on {host.address}"
        return True

    wait("Rutter's ports are closed", is_closed)


def require_no_way_to_pods(stranger, host):
    """A neighbour that uses the host as its router reaches neither a pod nor a cluster IP."""
    pod = cluster.get(host, "pod client")["status"]["podIP"]
    service = cluster.get(host, "service client")["spec"]["clusterIP"]
    for address, port in ((pod, 80), (service, 8080)):
        stranger.run(f"ip route replace {address} via {host.address}")
        assert not stranger.connects(address, port), f"a stranger reaches {address}:{port}"


def require_closed_to_pods(host, address, port):
    """The host reaches this address, and the pod `client` does not."""
    assert host.connects(address, port), f"nothing listens on {address}:{port}"
    call = f"kubectl exec client -- sh -c 'timeout 2 nc {address} {port} -e true; echo $?'"
    assert host.run(call) != "0\n", f"a pod reaches {address}:{port}"


def answer(client, host, port):
    """The name of the pod that answers at a port of the host, or None."""
    page = f"timeout 3 busybox wget -qO- {host.address}:{port}"
    return client.run(f"{page} | grep ^web-", check=False)


def require_all_pods_answer(client, host, port, count):
    names = set()

    def have_all_answered():
        names.add(answer(client, host, port))
        assert len(names - {None}) == count, f"only {names} answer at {host.address}:{port}"
        return True

    wait("all pods answer", have_all_answered)


def opening_command(host, port):
    """The command that `rutter status` prints for a closed port."""
    for command in cluster.commands(host.output("rutter status")):
        if re.search(r"ufw|firewall-cmd|iptables|nft", command) and re.search(
            rf"\b{port}\b", command
        ):
            return command
    return None


def require_command_opens(stranger, host, port):
    """A newly published port is closed, and the command of `rutter status` opens it."""
    host.run(PUBLISHED[port])
    wait(f"the host itself reaches port {port}", lambda: answer(host, host, port))
    command = wait(f"a command for port {port}", lambda: opening_command(host, port))
    assert not answer(stranger, host, port), f"port {port} is open, and status prints `{command}`"

    host.run(command.replace("sudo ", ""))
    wait(f"`{command}` opens port {port}", lambda: answer(stranger, host, port))
    wait(f"status stops printing `{command}`", lambda: not opening_command(host, port))


def require_open(stranger, host, port):
    """A newly published port is open, and `rutter status` does not say otherwise."""
    host.run(PUBLISHED[port])
    wait(f"a stranger reaches port {port}", lambda: answer(stranger, host, port))
    wait(f"status prints no command for port {port}", lambda: not opening_command(host, port))


def require_drop_applies(stranger, host, port, matches):
    """A rule with these matches keeps the stranger from a port that a later rule accepts."""
    host.run(f"iptables -I INPUT {matches} -j DROP")
    wait(f"`{matches}` closes port {port}", lambda: not answer(stranger, host, port))
    host.run(f"iptables -D INPUT {matches} -j DROP")
    wait(f"port {port} is open again", lambda: answer(stranger, host, port))

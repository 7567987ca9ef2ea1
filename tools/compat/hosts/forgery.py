"""Lets a pod send with the addresses of another, and reports what a third pod receives."""

import cluster


def arriving_forgeries(host):
    """Which of "IP", "MAC" and "ARP" arrive. The pod `forger` must have NET_ADMIN."""

    def inside(pod, script):
        return host.run(f"kubectl exec {pod} -- sh -ec '{script}'").strip()

    victim = cluster.get(host, "pods -l app=web")["items"][0]
    name, address = victim["metadata"]["name"], victim["status"]["podIP"]
    other = cluster.get(host, "pod client")["status"]["podIP"]
    victim_mac, own_mac = (
        inside(pod, "cat /sys/class/net/eth0/address") for pod in (name, "forger")
    )

    def echoes():
        names, values = (
            line.split() for line in inside(name, "grep Icmp: /proc/net/snmp").split("\n")
        )
        return int(values[names.index("InEchos")])

    def ping_arrives(forge, flags, restore):
        """The honest ping at the end shows that the forged one has had its time."""
        before = echoes()
        # With a fixed neighbour, the ping does not depend on a forged ARP request.
        neighbour = f"arp -s {address} {victim_mac}"
        inside("forger", f"{forge}; {neighbour}; ping -c 1 -W 1 {flags} {address} || true")
        inside("forger", f"{restore}; ping -c 1 {address}")
        return echoes() - before > 1

    add, delete = (f"ip address {verb} {other}/32 dev eth0" for verb in ("add", "del"))
    set_mac = "ip link set eth0 address"
    arrived = []
    if ping_arrives(add, f"-I {other}", delete):
        arrived.append("IP")
    if ping_arrives(f"{set_mac} 02:00:00:00:00:99", "", f"{set_mac} {own_mac}"):
        arrived.append("MAC")

    inside("forger", f"{add}; arping -c 1 -w 1 -I eth0 -s {other} {address} || true; {delete}")
    neighbours = [line.split() for line in inside(name, "cat /proc/net/arp").splitlines()]
    if any(other in words and own_mac in words for words in neighbours):
        arrived.append("ARP")
    return arrived

"""Hosts on a private network. Each has namespaces of its own, in which Debian's packages of Docker,
ufw, firewalld and systemd-resolved appear to be installed. Nothing runs until a test starts it."""

import contextlib
import os
import platform
import subprocess
import sys
import tempfile
import zlib
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
sys.path[:0] = [str(ROOT / "tools/compat"), str(ROOT / "tools/compat/application")]
from machine import Machine  # noqa: E402 (the path must be set first)
from tap import eventually  # noqa: E402

TARGET = Path(subprocess.check_output([ROOT / "tools/scripts/target"], text=True).strip())
TOOLS = Path(os.environ.get("COMPAT_TOOLS", TARGET / "tools"))
RUTTER = Path(os.environ.get("RUTTER", TARGET / "debug/rutter")).resolve()
PACKAGES = ["docker.io", "ufw", "firewalld", "systemd-resolved", "iptables", "dbus", "dnsmasq-base"]
# Another list of packages gets another folder.
UNPACKED = TOOLS / f"hosts-{zlib.crc32(' '.join(PACKAGES).encode()):08x}"
# Seconds for each condition. Only a failure takes that long.
PATIENCE = int(os.environ.get("PATIENCE", "90"))

GATEWAY, GATEWAY6 = "198.51.100.1", "2001:db8::1"
OUTSIDE_NAME = "outside.test"

# Changes go to a tmpfs, so the real machine keeps its files. Its /etc wins over that of the
# packages, because it has the users and the linker's cache.
INSTALL = f"""
mount -t tmpfs -o mode=755 run /run
overlay() {{
  mkdir -p /run/overlay/$1/{{upper,work}}
  mount -t overlay -o lowerdir=$2,upperdir=/run/overlay/$1/upper,workdir=/run/overlay/$1/work \\
    overlay /$1
}}
overlay etc /etc:{UNPACKED}/etc
for name in opt var/log; do overlay $name /$name; done
for name in bin sbin lib; do
  overlay usr/$name {UNPACKED}/usr/$name:{UNPACKED}/$name:/usr/$name
done
overlay usr/share {UNPACKED}/usr/share:/usr/share
for name in ip{{,6}}tables{{,-save,-restore}}; do ln -sf xtables-nft-multi /usr/sbin/$name; done
rm -f /etc/resolv.conf
echo nameserver {GATEWAY} >/etc/resolv.conf

# A new network namespace inherits these from the real machine. Linux starts without forwarding.
echo 0 >/proc/sys/net/ipv4/ip_forward
echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
"""


def unpack_packages():
    """Downloads the packages of this machine's release of Debian, once."""
    if UNPACKED.exists():
        return
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    release = {"SUITE": platform.freedesktop_os_release()["VERSION_CODENAME"]}
    line = [ROOT / "tools/scripts/unpack-debian", architecture, UNPACKED, *PACKAGES]
    subprocess.run(line, check=True, env=os.environ | release)


def wait(what, check):
    """Polls until `check` returns a true value. A command that fails counts as a false one."""
    return eventually(what, check, PATIENCE, pause=0.5, retry_on=AssertionError)


class Host(Machine):
    """A machine with `rutter`, `kubectl` and `application.sh` on its PATH."""

    def __init__(self, home, address):
        self.address = address
        # Cgroups belong to the real machine and would outlive the host, so these remove them.
        self.at_shutdown = contextlib.ExitStack()
        (home / "bin").mkdir(parents=True)
        (home / "bin/rutter").symlink_to(RUTTER)
        (home / "bin/kubectl").symlink_to(TOOLS / "kubectl-1.35")
        environment = {
            "PATH": f"{home}/bin:{HERE}:/usr/sbin:/usr/bin",
            "HOME": str(home),
            "KUBECONFIG": f"{home}/.rutter/kubeconfig",
            "RUTTER_KUBELET_DIR": "kubelet",
            "PATIENCE": str(PATIENCE),
            "OUTSIDE": f"http://{GATEWAY}/",
            "OUTSIDE_NAME": OUTSIDE_NAME,
        }
        super().__init__(home, environment, INSTALL)

    def shut_down(self):
        try:
            self.at_shutdown.close()
        finally:
            self.power_off()

    def output(self, script):
        """What the script prints on both streams, even if it fails."""
        return self.run(f"({script}) 2>&1 || true")

    def succeeds(self, script):
        return self.run(script, check=False) is not None

    def daemon(self, name, command):
        """Starts a command in the background, with the files NAME.log and NAME.pid."""
        self.run(f"setsid {command} >>{name}.log 2>&1 & echo $! >{name}.pid")

    def is_running(self, name):
        return self.succeeds(f"kill -0 $(cat {name}.pid)")

    def stop_daemon(self, name):
        if self.is_running(name):
            self.run(f"kill $(cat {name}.pid); tail --pid=$(cat {name}.pid) -s 0.1 -f /dev/null")

    def log(self, name):
        return (self.home / f"{name}.log").read_text(errors="replace")

    def connects(self, address, port):
        """Whether a TCP connection from this host is accepted."""
        return self.succeeds(f"timeout 3 busybox nc {address} {port} -e true")


class Network:
    """A switch with hosts. `outside` is their gateway, and serves a page and a name. It belongs to
    no cluster, so it is also the stranger that a firewall must keep out."""

    def __init__(self, directory):
        self.directory, self.hosts = directory, []
        self.outside = Host(directory / "outside", GATEWAY)
        self.outside.run(f"""
            ip link add switch address 02:00:00:00:00:01 type bridge
            ip address add {GATEWAY}/24 dev switch
            ip address add {GATEWAY6}/64 dev switch
            ip link set switch up
            echo outside >index.html
            busybox httpd
            dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --user=root --local=/#/ \\
              --host-record={OUTSIDE_NAME},{GATEWAY}""")

    def add_host(self):
        number = len(self.hosts) + 2
        host = Host(self.directory / f"host{number}", f"198.51.100.{number}")
        self.hosts.append(host)
        self.plug(host)
        return host

    def kill(self, host):
        """Ends the host as a power cut does: its peers get no packet that says so."""
        self.outside.run(f"ip link delete port{self.hosts.index(host) + 2}")
        host.power_off()

    def revive(self, host):
        host.boot()
        self.plug(host)

    def plug(self, host):
        number = self.hosts.index(host) + 2
        # Only the real machine's pid namespace can name the new host's process.
        link = f"link add port{number} up master switch type veth peer name eth0"
        in_switch = ["nsenter", f"--target={self.outside.unshare.pid}", "--net"]
        subprocess.run(
            [*in_switch, "ip", *link.split(), "netns", str(host.unshare.pid)], check=True
        )
        host.run(f"""
            ip address add {host.address}/24 dev eth0
            ip address add 2001:db8::{number}/64 dev eth0
            ip link set eth0 up
            ip route add default via {GATEWAY}
            ip route add default via {GATEWAY6}""")


@contextlib.contextmanager
def network():
    """Yields a new Network, and then ends all its processes and removes its files."""
    with tempfile.TemporaryDirectory(prefix=".hosts-") as directory:
        created = Network(Path(directory))
        try:
            yield created
        finally:
            with contextlib.ExitStack() as stack:
                for host in [created.outside, *created.hosts]:
                    stack.callback(host.shut_down)

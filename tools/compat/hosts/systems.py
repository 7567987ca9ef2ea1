"""Turns a Host into a kind of machine: starts Debian's real programs with their default settings,
or imitates a kernel. The steps before a start are those of the package's install script."""

from pathlib import Path

from network import GATEWAY, wait

NFT_WITHOUT_BRIDGES = Path(__file__).resolve().parents[2] / "testing/nft-without-bridges"


def use_legacy_iptables(host):
    host.run("""
        for name in ip{,6}tables{,-save,-restore}; do
          ln -sf xtables-legacy-multi /usr/sbin/$name
        done""")


def remove_iptables(host):
    host.run("rm -f /usr/sbin/{ip,ip6,eb,arp,x}tables*")


def remove_br_netfilter(host):
    """Imitates a kernel that has not loaded the module, and so has none of its settings."""
    host.run("""
        [ -d /proc/sys/net/bridge ] || exit 0
        echo 0 | tee /proc/sys/net/bridge/bridge-nf-call-*
        mount -t tmpfs -o ro none /proc/sys/net/bridge""")


def remove_bridge_tables(host):
    """Imitates WSL 2's kernel, which lacks CONFIG_NF_TABLES_BRIDGE."""
    (host.home / "nft").write_text(NFT_WITHOUT_BRIDGES.read_text())
    host.run("mv /usr/sbin/nft /usr/sbin/nft.real; install nft /usr/sbin/nft")


def add_selinux(host):
    """Imitates the files of SELinux, in its permissive mode. No label has any effect."""
    host.run("""
        mkdir -p /run/fs/{cgroup,selinux}
        echo -n 0 >/run/fs/selinux/enforce
        mount --rbind /sys/fs/cgroup /run/fs/cgroup
        mount --bind /run/fs /sys/fs
        mount --rbind /run/fs/cgroup /sys/fs/cgroup
        umount --recursive /run/fs/cgroup""")


def enforce_selinux(host):
    host.run("echo -n 1 >/sys/fs/selinux/enforce")


def remove_memory_cgroup(host):
    """Imitates the boot parameter cgroup_disable=memory. Mounts can do that only on cgroup v1."""
    host.run("""
        mkdir /run/cgroup
        mount -t tmpfs cgroup /run/cgroup
        for path in /sys/fs/cgroup/*; do
          name=${path##*/}
          if [ -L $path ]; then
            cp -P $path /run/cgroup
          elif [ $name != memory ]; then
            mkdir /run/cgroup/$name
            mount --bind $path /run/cgroup/$name
          fi
        done
        umount --lazy /sys/fs/cgroup
        mount --move /run/cgroup /sys/fs/cgroup""")


def start_docker(host):
    """Starts dockerd. Its storage driver needs nothing of the file system."""
    cgroup = f"docker{host.home.parent.name}-{host.home.name}"
    host.at_shutdown.callback(host.output, f"rmdir /sys/fs/cgroup/{{*/,}}{cgroup}")
    host.at_shutdown.callback(host.stop_daemon, "dockerd")
    flags = f"--data-root {host.home}/docker --storage-driver vfs --cgroup-parent /{cgroup}"
    host.daemon("dockerd", f"dockerd {flags}")
    wait("dockerd answers", lambda: host.run("docker version"))


def start_container(host):
    """Runs the container `site` of Docker, and publishes its page on the host's port 8888."""
    host.run("""
        tar -cC /usr bin/busybox | docker import - site
        docker run --detach --name site --restart always --stop-signal KILL --publish 8888:80 \\
          site busybox sh -c 'echo site >index.html; exec busybox httpd -f'""")


def start_ufw(host):
    host.run("""
        cp --no-clobber /usr/share/ufw/{*.rules,ufw.conf} /etc/ufw/ || true
        ufw --force enable""")


def start_dbus(host):
    host.run("""
        [ ! -e /run/dbus ] || exit 0
        mkdir /run/dbus
        systemd-sysusers dbus.conf
        systemd-machine-id-setup
        dbus-daemon --system --fork >dbus.log 2>&1""")


def start_firewalld(host):
    start_dbus(host)
    host.daemon("firewalld", "firewalld --nofork --nopid --log-target console")
    wait("firewalld runs", lambda: host.run("firewall-cmd --state"))


def start_resolved(host):
    """Starts systemd-resolved, and makes its stub the host's resolver."""
    host.run(f"""
        systemd-sysusers systemd-resolve.conf
        mkdir -p /run/systemd
        echo DNS={GATEWAY} >>/etc/systemd/resolved.conf
        ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf""")
    start_dbus(host)
    host.daemon("resolved", "/usr/lib/systemd/systemd-resolved")
    wait("systemd-resolved writes its file", lambda: host.run("grep 127.0.0.53 /etc/resolv.conf"))

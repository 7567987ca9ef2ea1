"""Starts Docker and Podman within the namespaces of a scenario."""

import contextlib
import os
import shutil
from pathlib import Path

import development
from terminal import RUTTER, run, wait

# Podman's own limits on files and processes are above those that some machines may set.
PODMAN = """
[containers]
default_ulimits = []
[engine]
cgroup_manager = "cgroupfs"
runtime = "runc"
events_logger = "file"
[network]
network_config_dir = "{home}/networks"
"""
STORAGE = """
[storage]
driver = "overlay"
graphroot = "{home}/podman"
runroot = "/run/podman-storage"
"""


def docker():
    return development.dockerd(Path.home())


@contextlib.contextmanager
def podman():
    home = Path.home()
    for variable, text in (("CONTAINERS_CONF", PODMAN), ("CONTAINERS_STORAGE_CONF", STORAGE)):
        (home / variable).write_text(text.format(home=home))
        os.environ[variable] = str(home / variable)
    run("mkdir -p /var/lib/cni && mount --types=tmpfs none /var/lib/cni")
    try:
        yield
    finally:
        run("podman rm --all --force --time=0")


def become_rootless():
    """From now on, `rutter` and `podman` run as nobody, on what looks like a usual desktop."""
    home = Path.home()
    (home / "wrappers").mkdir()
    shutil.copy(RUTTER, home / "rutter")
    user = f"setpriv --reuid=nobody --regid=nogroup --clear-groups env -i HOME={home}"
    user += " XDG_STATE_HOME=$XDG_STATE_HOME XDG_RUNTIME_DIR=/run/nobody PATH=/usr/bin:/usr/sbin"
    for name, program in (("rutter", home / "rutter"), ("podman", shutil.which("podman"))):
        (home / "wrappers" / name).write_text(f'#!/bin/sh\nexec {user} {program} "$@"\n')
    os.environ["PATH"] = f"{home}/wrappers:{os.environ['PATH']}"
    (home / ".config/containers").mkdir(parents=True)
    (home / ".config/containers/containers.conf").write_text(PODMAN.format(home=home))
    run("""
        chmod +x wrappers/* && mkdir /run/nobody && chown -R nobody /run/nobody .
        echo nobody:200000:65536 >/run/ids
        mount --bind /run/ids /etc/subuid && mount --bind /run/ids /etc/subgid
        mknod --mode=666 /run/tun c 10 200 && mount --bind /run/tun /dev/net/tun""")


@contextlib.contextmanager
def delegated_cgroup():
    """Shows only cgroup v2, and moves this process into a cgroup that nobody may divide."""
    own = f"/sys/fs/cgroup/{Path.home().name}"
    run(f"""
        mount --types=cgroup2 none /sys/fs/cgroup || test -e /sys/fs/cgroup/cgroup.procs
        mkdir {own} && chown -R nobody {own} && echo {os.getpid()} >{own}/cgroup.procs""")
    try:
        yield
    finally:
        Path("/sys/fs/cgroup/cgroup.procs").write_text(str(os.getpid()))
        run(f"echo 1 >{own}/cgroup.kill")
        wait("the cgroup is gone", lambda: [run(f"find {own} -depth -type d -delete")])

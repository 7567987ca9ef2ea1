"""Starts Docker and Podman within the namespaces of a scenario."""

import contextlib
import os
from pathlib import Path

from terminal import run

import development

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

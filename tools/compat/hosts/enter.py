#!/usr/bin/env python3
"""Opens a shell, or runs a command, on a new host of the suite. All that it starts ends with it.
Needs root."""

import argparse
import subprocess
import sys

import systems
from network import network, unpack_packages

FEATURES = {
    "legacy": systems.use_legacy_iptables,
    "no-iptables": systems.remove_iptables,
    "no-br-netfilter": systems.remove_br_netfilter,
    "wsl": systems.remove_bridge_tables,
    "selinux": systems.add_selinux,
    "no-memory": systems.remove_memory_cgroup,
    "docker": systems.start_docker,
    "ufw": systems.start_ufw,
    "firewalld": systems.start_firewalld,
    "resolved": systems.start_resolved,
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("features", help=f"in order, with commas: {', '.join(FEATURES)}, or plain")
    parser.add_argument("command", nargs=argparse.REMAINDER, help="the default is bash")
    arguments = parser.parse_args()
    features = [name for name in arguments.features.split(",") if name != "plain"]
    if unknown := set(features) - set(FEATURES):
        parser.error(f"no feature {', '.join(sorted(unknown))}")

    unpack_packages()
    with network() as created:
        host = created.add_host()
        for name in features:
            FEATURES[name](host)
        try:
            line = [*host.enter(), *(arguments.command or ["bash"])]
            return subprocess.run(line, env=host.environment).returncode
        finally:
            for number in host.processes("rutter", "up"):
                host.output(f"kill -INT {number}; tail --pid={number} -s 0.1 -f /dev/null")
            host.output("rutter purge")


sys.exit(main())

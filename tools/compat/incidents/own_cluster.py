"""The cluster of Rutter on which the incidents run by default. `real_kubernetes.py` has the other
one, with the same methods."""

import contextlib
import os
import subprocess
from pathlib import Path

import clusters
import shop_images


class OwnCluster:
    is_recorded = False
    mutating_policy_version = "v1"
    # The flags that make a command of the debugger read this cluster.
    debugger_flags = ""

    def __init__(self, stack):
        """`stack` stops the cluster."""
        up = clusters.up([os.environ["RUTTER"]], shop_images.REGISTRY_FLAG, members=1)
        self.cluster = stack.enter_context(up)
        self.home = Path(self.cluster.directory).parent
        self.kubeconfig = self.cluster.kubeconfig
        # The kubeconfig of the server that has the debugger's revisions.
        self.history_kubeconfig = self.kubeconfig

    def image_name(self, name):
        """The name that an archive needs, so that a pod can use it as `name`."""
        return name

    def load_image(self, archive):
        line = [*self.cluster.rutter, "image", "load", archive, "--dir", self.cluster.directory]
        subprocess.run(line, check=True, stdout=subprocess.DEVNULL)

    def await_history(self):
        """Returns when the debugger knows all changes so far."""

    def to_run(self, command):
        """Returns the line of shell with which a person would run an offered command."""
        asks_first = command.startswith(("rutter undo ", "rutter restore "))
        return f"{command} --yes" if asks_first else command

    def agent_process_id(self):
        for process in Path("/proc").glob("[0-9]*"):
            # Another process may end while the list is read.
            with contextlib.suppress(OSError):
                line = (process / "cmdline").read_text()
                if line.split("\0")[1:2] == ["node"] and self.cluster.directory in line:
                    return int(process.name)
        raise AssertionError("the cluster has no process `rutter node`")

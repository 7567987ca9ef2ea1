#!/usr/bin/env python3
"""Cuts the power of a loop disk at random moments of a join, an image load and a rotation, and
continues each time on a copy of that disk.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --fork power_cuts.py EMPTY-DIRECTORY ROUNDS
"""

import contextlib
import fcntl
import hashlib
import json
import os
import random
import signal
import struct
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "tools/testing"))
import clusters  # noqa: E402

EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
KUBECTL = "kubectl --cache-dir cache --request-timeout 5s"
services, running = {}, {}


def shell(command):
    subprocess.run(command, shell=True, check=True)


def retry(command):
    def attempt():
        result = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
        if result.returncode == 0:
            return True
        # As a service manager does: the first start of a process fails while no member answers.
        for name in services:
            if running[name].poll() == 1:
                start_service(name)
        raise ChildProcessError(result.stdout + result.stderr)

    clusters.eventually(command, attempt, seconds=90, pause=0.3, retry_on=ChildProcessError)


def background(name, command):
    running[name] = clusters.Process(command.split(), ready="", log=f"{name}.log")


def start_service(name):
    running[name] = clusters.start(["rutter"], *services[name].split(), log=f"{name}.log")


def serve(name, command):
    services[name] = f"{command} --name {name} --dir disk/{name}"
    start_service(name)


def unmount():
    assert os.getpid() == 1, "the script needs its own process namespace"
    with contextlib.suppress(ProcessLookupError):
        os.kill(-1, signal.SIGKILL)
    with contextlib.suppress(ChildProcessError):
        while os.wait():
            pass
    shell("umount -R disk")


def cut_power(seconds_max):
    pause = seconds_max * random.random() ** 2
    print(f"  power cut after {pause:.3f} s", flush=True)
    time.sleep(pause)
    with open(f"disk/other-{pause}", "w") as other:
        # Any sync commits the journal, with the new names of files whose data is not yet written.
        if random.random() < 0.7:
            os.fsync(other)
        fcntl.ioctl(other, EXT4_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
    unmount()
    shell("cp image copy && mv copy image && mount -o loop image disk")
    for name in services:
        start_service(name)


def join():
    serve("m1", "control --api 127.0.0.1:6443 --link 127.0.0.1:6543 --found")
    for role in ("member", "node"):
        retry(f"rutter token --role {role} >{role}.token")
    flags = "--join 127.0.0.1:6543 --token-file"
    serve("m2", f"control --api 127.0.0.1:6444 --link 127.0.0.1:6544 {flags} member.token")
    serve("n1", f"node --runtime process {flags} node.token")
    cut_power(1)


def load_image():
    def is_intact():
        files = list(Path("disk/n1/images/layers").glob("*/data"))
        return files and all(file.read_bytes() == content for file in files)

    content = random.randbytes(4 << 20)
    Path("data").write_bytes(content)
    shell("tar cf layer data")
    digest = "sha256:" + hashlib.sha256(Path("layer").read_bytes()).hexdigest()
    Path("config").write_text(json.dumps({"rootfs": {"diff_ids": [digest]}}))
    image = {"Config": "config", "RepoTags": ["localhost/a:1"], "Layers": ["layer"]}
    Path("manifest.json").write_text(json.dumps([image]))
    shell("tar cf archive layer config manifest.json")

    load = "rutter image load archive --dir disk/n1"
    background("load", load)
    cut_power(0.5)
    assert is_intact() or not any(Path("disk/n1/images/names").iterdir()), "the image is damaged"
    retry(load)
    cut_power(0)
    assert is_intact(), "a loaded image is damaged"


def rotate():
    for what in ("secrets", "authority"):
        background(what, f"rutter {what} rotate")
    cut_power(1)
    for what in ("secrets", "authority"):
        retry(f"rutter {what} rotate")
    retry("rutter authority finish")
    cut_power(0.2)


def check(name):
    """Both members vote, a new pod runs, and all Secrets can be read."""
    retry(f"{KUBECTL} -s https://127.0.0.1:6444 get secrets")
    for create in (
        f"create secret generic {name} --from-literal=a=b",
        f"run {name} --image=rutter.dev/hello",
    ):
        retry(f"{KUBECTL} {create} --dry-run=client -o json | {KUBECTL} apply -f -")
    retry(f"{KUBECTL} wait --timeout=2s --for=condition=Ready pods --all")
    retry("rutter status")


os.chdir(sys.argv[1])
os.umask(0o077)
os.environ |= {"KUBECONFIG": "disk/m1/admin.kubeconfig", "RUTTER_KUBELET_DIR": "kubelet"}
shell("mkdir disk && ip link set lo up && ip link add eth0 up type veth peer name gateway")
shell("ip link set gateway up && ip address add 198.51.100.2/24 dev eth0")
shell("ip route add default via 198.51.100.1")
for _ in range(int(sys.argv[2])):
    services.clear()
    shell("rm -f image && truncate -s 4G image && mkfs.ext4 -q image && mount -o loop image disk")
    for step in (join, load_image, rotate):
        print(step.__name__, flush=True)
        step()
        check(step.__name__.replace("_", "-"))
    unmount()

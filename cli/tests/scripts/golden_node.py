#!/usr/bin/env python3
"""Starts a member and a node from the directories that an earlier version has left after a power
loss. The node must read its state file without the member, and remove the Secrets from it. Its pod
must then start with its volumes and an imported image.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --fork golden_node.py EMPTY-DIRECTORY VERSION [--write]
With --write, it makes the archive of that version in ../directories instead. Each release adds one.
"""

import io
import json
import os
import sys
import tarfile
from pathlib import Path

from configured import get, kubectl, machine, shell, wait_for_pod, within

import clusters

VERSION = sys.argv[2]
ARCHIVE = Path(__file__).resolve().parents[1] / f"directories/{VERSION}.tar.gz"
# The directories record their own path, so each run mounts its files at the same place.
HOME = "/srv"
MEMBER = "--name m1 --dir m1 --api 198.51.100.1:6443 --link 198.51.100.1:6543".split()
NODE = "--name n1 --dir cluster --runtime oci --kubelet-dir kubelet".split()
FILES = {"data/file": "kept", "login/password": "before-the-upgrade", "image/file": "imported"}
MANIFESTS = """
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: before-the-upgrade}}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 8080}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
        - name: db
          image: rutter.dev/hello
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: login, mountPath: /login}
            - {name: image, mountPath: /image}
      volumes:
        - {name: login, secret: {secretName: login}}
        - {name: image, image: {reference: "example.com/files:1", pullPolicy: Never}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
"""


def tar_of(files):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def import_image():
    """Imports an image with one file, in the format of `docker save`."""
    layer = tar_of({"file": FILES["image/file"].encode()})
    digest = shell("sha256sum", input=layer.decode()).split()[0]
    config = {"os": "linux", "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]}}
    manifest = [{"Config": "config.json", "RepoTags": ["example.com/files:1"], "Layers": ["layer"]}]
    texts = {"manifest.json": json.dumps(manifest), "config.json": json.dumps(config)}
    files = {name: text.encode() for name, text in texts.items()}
    Path("image.tar").write_bytes(tar_of(files | {"layer": layer}))
    shell("rutter image load --dir cluster image.tar")


def start(command, *flags):
    return clusters.start(["rutter"], command, *flags, log=f"{command}.log")


def container_root():
    return Path(
        "/proc", within("the container", lambda: shell("pgrep -xf '/rutter hello'")), "root"
    )


def identities():
    """What an upgrade must keep: the objects themselves, and their addresses."""
    found = get("nodes,pods,persistentvolumes,controllerrevisions")["items"]
    return {
        "uids": sorted(one["metadata"]["uid"] for one in found),
        "podCIDR": get("node n1")["spec"]["podCIDR"],
        "service": get("service db")["spec"]["clusterIP"],
    }


def write():
    assert not ARCHIVE.exists(), f"{ARCHIVE} exists, and is never written again"
    assert shell("rutter --version") == f"rutter {VERSION}"
    with start("control", *MEMBER, "--found") as member:
        within("a token", lambda: shell("rutter token --dir m1 --role node >token") == "")
        with start("node", *NODE, "--join=198.51.100.1:6543", "--token-file=token") as node:
            import_image()
            within("the objects", lambda: kubectl("apply -f -", input=MANIFESTS))
            wait_for_pod("db-0")
            (container_root() / "data/file").write_text(FILES["data/file"])
            Path("identities.json").write_text(json.dumps(identities()))
            # The node saves its objects some seconds after a change.
            shell("sleep 20")
            node.kill()
        member.kill()

    # A power loss ends all mounts, and a plain bind mount shows the files below them. The files
    # that are left out are copies of the program.
    shell(f"mount --bind {HOME} /mnt")
    excludes = "--exclude=rutter-shim --exclude='builtin-*' --warning=no-file-ignored"
    shell(f"tar -czf {ARCHIVE} -C /mnt {excludes} m1 cluster identities.json")


def check():
    shell(f"tar --extract --file {ARCHIVE}")
    before = json.loads(Path("identities.json").read_text())
    with start("node", *NODE):
        within("the pod waits", lambda: "belongs to a StatefulSet" in Path("node.log").read_text())
        state = Path("cluster/state").read_text()
        assert "db-0" in state and '["secrets",' not in state and '"token":"' not in state

        with start("control", *MEMBER):
            root = container_root()
            assert {name: (root / name).read_text() for name in FILES} == FILES
            within("the Service", lambda: "db-0" in shell(f"rutter hello {before['service']}:8080"))
            within("exec", lambda: "db-0" in kubectl("exec db-0 -- /rutter hello db:8080"))
            assert identities() == before
            assert container_root() == root
            assert "migrating" not in Path("control.log").read_text(), "format 3 is current"

            kubectl("delete pod db-0")
            wait_for_pod("db-0")
            root = container_root()
            assert {name: (root / name).read_text() for name in FILES} == FILES


shell(f"mount --bind {sys.argv[1]} {HOME}")
with machine(HOME):
    os.makedirs("cluster", exist_ok=True)
    if "--write" in sys.argv:
        os.symlink("../m1/admin.kubeconfig", "cluster/kubeconfig")
        write()
    else:
        check()

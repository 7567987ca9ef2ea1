"""Images with the machine's BusyBox, for the nodes or for a registry."""

import hashlib
import json
import subprocess
import tempfile

from kubelet import images

# The node must be told to trust a registry on its own machine.
REGISTRY_PORT = 5000
REGISTRY_FLAG = f"--registry=localhost:{REGISTRY_PORT}=http://localhost:{REGISTRY_PORT}"
SETTINGS = {"Env": ["PATH=/bin"], "Cmd": ["sh"]}
MEDIA_TYPE = "application/vnd.oci.image"


def layer(files):
    applets = subprocess.check_output(["busybox", "--list"], text=True).split()
    links = {f"bin/{applet}": "busybox" for applet in applets if applet != "busybox"}
    base = {"bin": None, "etc": None, "tmp": None, "bin/busybox": images.busybox()}
    return images.archive(base | files, links, modes={"tmp": 0o1777})


def load(cluster, name, files=None):
    """Gives the nodes an image with these further files."""
    with tempfile.NamedTemporaryFile() as archive:
        archive.write(images.image(cluster.image_name(name), layer(files or {}), SETTINGS))
        archive.flush()
        cluster.load_image(archive.name)


def registry_files(tag):
    """The `files` with which an OutsideServer is the registry of one image."""
    files = {}

    def add(kind, content):
        digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
        files[digest] = (f"{MEDIA_TYPE}.{kind}", content)
        return {"mediaType": f"{MEDIA_TYPE}.{kind}", "digest": digest, "size": len(content)}

    only_layer = add("layer.v1.tar", layer({"version": tag.encode()}))
    config = {
        "os": "linux",
        "architecture": images.ARCHITECTURE,
        "config": SETTINGS,
        "rootfs": {"type": "layers", "diff_ids": [only_layer["digest"]]},
    }
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{MEDIA_TYPE}.manifest.v1+json",
        "config": add("config.v1+json", json.dumps(config).encode()),
        "layers": [only_layer],
    }
    descriptor = add("manifest.v1+json", json.dumps(manifest).encode())
    files[tag] = files[descriptor["digest"]]
    return files

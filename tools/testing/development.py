"""What the suite `dev-loop` and its benchmark share: Docker's daemon, a database with its image,
and a push to a registry. Standard library only."""

import contextlib
import gzip
import hashlib
import io
import json
import os
import subprocess
import tarfile
import urllib.parse
import urllib.request
from collections.abc import Iterator, Sequence
from pathlib import Path

import clusters

ROOT = Path(__file__).resolve().parents[2]
TOOLS = Path(subprocess.check_output([ROOT / "tools/scripts/target"], text=True).strip()) / "tools"
ARCHITECTURE = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
OCI = "application/vnd.oci.image"
POSTGRES = "localhost/postgres:15"
# PostgreSQL loads these only to compile queries, and for procedures in other languages.
UNUSED = ("libLLVM", "libz3", "perl", "python", "usr/share/doc", "usr/share/locale", "var/", "dev/")
DATABASE = f"""
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db}}
spec:
  selector: {{matchLabels: {{app: db}}}}
  template:
    metadata: {{labels: {{app: db}}}}
    spec:
      securityContext: {{runAsUser: 999}}
      containers:
      - name: db
        image: {POSTGRES}
        env: [{{name: PATH, value: "/usr/lib/postgresql/15/bin:/bin"}}]
        command: [sh, -c]
        args: ["[ -d /data/db ] || initdb /data/db; exec postgres -D /data/db -k /tmp"]
        volumeMounts: [{{name: data, mountPath: /data}}]
  volumeClaimTemplates:
  - metadata: {{name: data}}
    spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
"""
# The words of kubectl that run the SQL which follows them.
QUERY = ["exec", "db-0", "--", "psql", "--host=/tmp", "--tuples-only", "--no-align", "--command"]


def unpacked(name: str, *packages: str) -> Path:
    """The folder with these packages of Debian. The first call downloads them."""
    folder = TOOLS / name
    if not folder.exists():
        line = [ROOT / "tools/scripts/unpack-debian", ARCHITECTURE, folder, *packages]
        subprocess.run([str(word) for word in line], check=True)
    return folder


def docker_programs() -> str:
    """The folders of Docker's programs, for PATH. Its package would start a daemon."""
    folder = unpacked("docker", "docker.io")
    programs = folder / "programs"
    if not programs.exists():
        programs.mkdir()
        for path in ("usr/bin/docker", "usr/sbin/dockerd", "usr/sbin/docker-proxy"):
            (programs / Path(path).name).symlink_to(folder / path)
    return str(programs)


def postgres_archive() -> Path:
    """The image POSTGRES, as `docker save` writes it."""
    folder = unpacked("postgres", "postgresql-15", "dash")
    archive = folder.with_suffix(".tar")
    if archive.exists():
        return archive

    def used(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        return None if any(part in entry.name for part in UNUSED) else entry

    with tarfile.open(fileobj=(layer := io.BytesIO()), mode="w") as tar:
        tar.add(folder, ".", filter=used)
        add_file(tar, "etc/passwd", b"postgres:x:999:999::/tmp:/bin/sh\n")
    manifest = [{"Config": "config", "RepoTags": [POSTGRES], "Layers": ["layer"]}]
    with tarfile.open(partial := folder.with_suffix(".new"), "w") as tar:
        add_file(tar, "config", configuration([layer.getvalue()], []))
        add_file(tar, "manifest.json", json.dumps(manifest).encode())
        add_file(tar, "layer", layer.getvalue())
    return partial.rename(archive)


def add_file(tar: tarfile.TarFile, name: str, content: bytes) -> None:
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    tar.addfile(entry, io.BytesIO(content))


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def configuration(layers: Sequence[bytes], command: Sequence[str]) -> bytes:
    root = {"type": "layers", "diff_ids": [digest(layer) for layer in layers]}
    fields = {"os": "linux", "architecture": ARCHITECTURE, "config": {"Cmd": command}}
    return json.dumps(fields | {"rootfs": root}).encode()


class BuiltImage:
    """An image in memory. `layers` are tar files, lowest first."""

    def __init__(self, layers: Sequence[bytes], command: Sequence[str]) -> None:
        blobs = [configuration(layers, command)]
        blobs += [gzip.compress(layer, 1, mtime=0) for layer in layers]
        self.blobs = {digest(blob): blob for blob in blobs}
        types = [f"{OCI}.config.v1+json"] + [f"{OCI}.layer.v1.tar+gzip"] * len(layers)
        config, *described = (
            {"mediaType": media_type, "digest": digest(blob), "size": len(blob)}
            for media_type, blob in zip(types, blobs, strict=True)
        )
        self.manifest = json.dumps({"schemaVersion": 2, "config": config, "layers": described})

    def push(self, host: str, name: str, tag: str) -> str:
        """Uploads the blobs that the registry lacks, and returns the image's name."""
        base = f"http://{host}/v2/{name}"
        for key, blob in self.blobs.items():
            if clusters.request(f"{base}/blobs/{key}", "HEAD").status == 200:
                continue
            location = begin_upload(f"{base}/blobs/uploads/")
            separator = "&" if "?" in location else "?"
            url = f"{location}{separator}digest={key}"
            binary = {"Content-Type": "application/octet-stream"}
            answer = clusters.request(url, "PUT", blob, binary)
            assert answer.status == 201, answer
        headers = {"Content-Type": f"{OCI}.manifest.v1+json"}
        answer = clusters.request(f"{base}/manifests/{tag}", "PUT", self.manifest.encode(), headers)
        assert answer.status == 201, answer
        return f"{host}/{name}:{tag}"


def begin_upload(url: str) -> str:
    """Returns the URL of the new upload."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, method="POST")) as answer:
        return urllib.parse.urljoin(url, str(answer.headers["Location"]))


@contextlib.contextmanager
def dockerd(home: Path) -> Iterator[None]:
    """Runs Docker's daemon. The caller has namespaces of its own, with a private /run."""
    cgroup = f"docker-{home.name}"
    line: list[clusters.Word] = ["dockerd", "--data-root", home / "docker"]
    line += ["--cgroup-parent", f"/{cgroup}"]
    try:
        with clusters.Process(line, "API listen on"):
            yield
    finally:
        remove_cgroup(cgroup)


def remove_cgroup(name: str) -> None:
    """Cgroups belong to the whole machine, and would outlast the caller's namespaces."""
    root = Path("/sys/fs/cgroup")
    for top in [root / name, *root.glob(f"*/{name}")]:
        for folder, _, _ in os.walk(top, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(folder)

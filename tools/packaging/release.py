"""release.py FOLDER VERSION [URL]: derives the remaining files of a release from the tar files in
FOLDER: the wheels, the archives and the index for setup-envtest, the installation script, and the
checksums. URL is where FOLDER will be served. Standard library only."""

import base64
import hashlib
import io
import re
import sys
import tarfile
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The program needs glibc 2.36, and Zig links it for macOS 13.
WHEEL_TAGS = {
    "linux-amd64": "manylinux_2_36_x86_64",
    "linux-arm64": "manylinux_2_36_aarch64",
    "darwin-arm64": "macosx_13_0_arm64",
}
# setup-envtest asks for a version of Kubernetes. The index offers only the one that Rutter serves.
KUBERNETES = "v1.36.0"
# setup-envtest unpacks only regular files, so scripts take the place of links.
ENVTEST_PROGRAM = '#!/bin/sh\nexec "$(dirname "$0")/rutter" envtest-program {name} "$@"\n'
ENVTEST_KUBECTL = """#!/bin/sh
# Runs the first kubectl on PATH that is not a copy of this script.
IFS=:
for folder in $PATH; do
  [ -x "$folder/kubectl" ] || continue
  # Only the code 1 means another file. After an error, this script might run itself for ever.
  cmp -s "$folder/kubectl" "$0"
  if [ $? = 1 ]; then exec "$folder/kubectl" "$@"; fi
done
echo "Rutter brings no kubectl: install one on your PATH" >&2
exit 127
"""


def read_release(archive):
    """Returns the program and its licences from a tar file, by their names."""
    folder = archive.name.removesuffix(".tar.gz")
    with tarfile.open(archive) as tar:
        names = ("LICENSE", "NOTICES", "rutter")
        return {name: tar.extractfile(f"{folder}/{name}").read() for name in names}


def write_wheel(folder, version, platform, release):
    """Writes a binary distribution (PEP 427). Installers put its script `rutter` on PATH."""
    # PEP 440 has no hyphen before a pre-release.
    version = version.replace("-", "")
    name, tag = f"pytest_rutter-{version}", f"py3-none-{WHEEL_TAGS[platform]}"
    program, info = f"{name}.data/scripts/rutter", f"{name}.dist-info"
    metadata = (HERE / "wheel/METADATA").read_text().replace("@VERSION@", version)
    files = {
        "pytest_rutter.py": (HERE / "wheel/pytest_rutter.py").read_bytes(),
        program: release["rutter"],
        f"{info}/licenses/LICENSE": release["LICENSE"],
        f"{info}/licenses/NOTICES": release["NOTICES"],
        f"{info}/METADATA": metadata.encode(),
        f"{info}/WHEEL": (
            f"Wheel-Version: 1.0\nGenerator: rutter\nRoot-Is-Purelib: false\nTag: {tag}\n"
        ).encode(),
        f"{info}/entry_points.txt": b"[pytest11]\nrutter = pytest_rutter\n",
    }
    record = ""
    for path, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        record += f"{path},sha256={digest},{len(content)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    with zipfile.ZipFile(folder / f"{name}-{tag}.whl", "w") as wheel:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (0o100755 if path == program else 0o100644) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)


def write_envtest_archive(folder, platform, release):
    files = release | {"kubectl": ENVTEST_KUBECTL.encode()}
    for name in ("etcd", "kube-apiserver"):
        files[name] = ENVTEST_PROGRAM.format(name=name).encode()

    # setup-envtest reads the platform from this name.
    path = folder / f"envtest-{KUBERNETES}-{platform}.tar.gz"
    with tarfile.open(path, "w:gz", compresslevel=6) as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(f"envtest/{name}")
            entry.size = len(content)
            entry.mode = 0o644 if name.isupper() else 0o755
            tar.addfile(entry, io.BytesIO(content))
    return path


def write_envtest_index(path, url, archives):
    text = f"releases:\n  {KUBERNETES}:\n"
    for archive in archives:
        text += f"    {archive.name}:\n"
        text += f"      hash: {hashlib.sha512(archive.read_bytes()).hexdigest()}\n"
        text += f"      selfLink: {url}/{archive.name}\n"
    path.write_text(text)


def checksums(paths):
    """The format of sha256sum(1)."""
    return "".join(f"{hashlib.sha256(one.read_bytes()).hexdigest()}  {one.name}\n" for one in paths)


def write_script(folder, version, url, archives):
    script = (HERE / "install.sh").read_text()
    values = {"@VERSION@": version, "@URL@": url, "@CHECKSUMS@": checksums(archives).strip()}
    for placeholder, value in values.items():
        script = script.replace(placeholder, value)
    (folder / "install.sh").write_text(script)
    (folder / "install.sh").chmod(0o755)


def main(folder, version, url=""):
    folder, url = Path(folder), url.rstrip("/")
    # Both values become part of a shell script.
    if url and not re.fullmatch(r"https?://[\w.:/~%+\[\]-]+", url):
        sys.exit(f"URL={url} is no plain address of a folder: use one like https://HOST/PATH")
    if not re.fullmatch(r"\d[\w.+-]*", version):
        sys.exit(f"VERSION={version} is no version: use one like 0.2.0 or 0.2.0+2")

    archives, envtest_archives = [], []
    for platform in WHEEL_TAGS:
        archive = folder / f"rutter-{version}-{platform}.tar.gz"
        if archive.exists():
            release = read_release(archive)
            write_wheel(folder, version, platform, release)
            envtest_archives.append(write_envtest_archive(folder, platform, release))
            archives.append(archive)
    if not archives:
        sys.exit(f"{folder} has no tar file of version {version}: run `make dist`")

    write_script(folder, version, url, archives)
    index = folder / "envtest-releases.yaml"
    index.unlink(missing_ok=True)
    if url:
        write_envtest_index(index, url, envtest_archives)

    files = sorted(path for path in folder.iterdir() if path.name != "SHA256SUMS")
    (folder / "SHA256SUMS").write_text(checksums(files))
    print(f"{folder} has these files, and their checksums in SHA256SUMS:")
    print("".join(f"  {path.name}\n" for path in files), end="")
    if not url:
        print("Without URL, install.sh needs --from, and there is no index for setup-envtest.")


if __name__ == "__main__":
    main(*sys.argv[1:])

"""downloads.py FOLDER: tries the files of `make dist` as a user gets them. A local HTTP server
serves FOLDER, and an ordinary user installs from it in a new Debian 12 that has no compiler. Needs
root, to make that system. With `setup-envtest` on PATH, that program reads the index too."""

import functools
import http.server
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
sys.path += [str(REPOSITORY / "tools/compat"), str(REPOSITORY / "tools/packaging")]
import macho  # noqa: E402
import release  # noqa: E402
from tap import done, equal, eventually, free_ports, step  # noqa: E402

DIST = Path(sys.argv[1]).resolve()
TOOLS = Path(subprocess.getoutput(f"{REPOSITORY}/tools/scripts/target")) / "tools"
NATIVE = "linux-" + subprocess.getoutput("dpkg --print-architecture")
USER = 1000
PROGRAM = ".local/bin/rutter"


class Server(http.server.SimpleHTTPRequestHandler):
    """Serves the files by their names alone. A path that begins with a fault's name has that fault
    for each tar file."""

    requested = []

    def do_GET(self):
        fault, name = self.path.split("/")[1], self.path.rsplit("/", 1)[1]
        self.requested.append(self.path)
        if not name.endswith(".tar.gz") or fault not in ("cut", "short", "changed", "hanging"):
            self.path = f"/{name}"
            return super().do_GET()

        whole = (Path(self.directory) / name).read_bytes()
        half = whole[: len(whole) // 2]
        body = whole[:-1] + b"x" if fault == "changed" else half
        self.send_response(200)
        # Only with "short" does the client not notice the missing half.
        self.send_header("Content-Length", len(half if fault == "short" else whole))
        self.end_headers()
        self.wfile.write(body)
        if fault == "hanging":
            self.rfile.read()

    def log_message(self, *_):
        pass


def make_system(root):
    cached = TOOLS / "debian-downloads"
    if not cached.exists():
        print("making a Debian 12 system from apt's packages (once)", flush=True)
        new = cached.with_suffix(".new")
        shutil.rmtree(new, ignore_errors=True)
        line = [
            "mmdebstrap",
            "--quiet",
            "--variant=apt",
            "--include=curl,wget,python3-venv,openssl",
        ]
        subprocess.run([*line, "bookworm", new, "http://deb.debian.org/debian"], check=True)
        new.rename(cached)
    subprocess.run(["cp", "-a", cached, root], check=True)
    shutil.copy(TOOLS / "kubectl-1.35", root / "usr/bin/kubectl")
    (root / "home/user").mkdir()
    os.chown(root / "home/user", USER, USER)


def in_system(script, user=USER):
    """Returns the command that runs `script` in the new system, whose processes end with it."""
    enter = f"""mount --rbind /dev {root}/dev; mount -t proc proc {root}/proc
        mount -t tmpfs -o size=1m,mode=777 small {root}/mnt
        exec chroot --userspec {user}:{user} {root} /usr/bin/env -i -C /home/user HOME=/home/user \\
          PATH=/home/user/.local/bin:/usr/local/bin:/usr/bin:/usr/sbin URL={url} sh -ec "$0" """
    return ["unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", enter, script]


def run(script, code=0, user=USER):
    ran = subprocess.run(in_system(script, user), capture_output=True, text=True)
    assert ran.returncode == code, f"{script}: {ran.returncode}\n{ran.stdout}{ran.stderr}"
    return ran.stdout + ran.stderr


def installed_files():
    return run("find .local /usr/local /etc/rutter -type f -exec sha256sum {} + 2>&1 | sort")


def refused(script, reason, user=USER):
    """The script must fail with one line that has `reason`, and change nothing."""
    before = installed_files()
    (error,) = [line for line in run(script, 1, user).splitlines() if "downloading" not in line]
    assert reason in error, error
    equal(installed_files(), before)
    equal(os.listdir(root / "tmp"), [])


def installation():
    install = "curl -fsS $URL/install.sh | sh -s -- --from $URL"
    native_archive = f"rutter-{version}-{NATIVE}.tar.gz"
    with step("the system has no compiler and no RocksDB"):
        equal(run("find /usr -name cargo -o -name rustc -o -name cc -o -name 'librocksdb*'"), "")
    with step("one line installs the program, which gives a test a cluster"):
        run("curl -fsS $URL/with-address.sh | sh")
        equal(run("rutter --version"), f"rutter {version}\n")
        assert " Ready " in run("rutter test run -- kubectl get nodes")
    with step("root installs for all users, and can uninstall"):
        run(install, user=0)
        equal(run("/usr/local/bin/kubectl-rutter --version"), f"rutter {version}\n")
        run(f"{install} uninstall", user=0)
        equal(run("find /usr/local -name '*rutter*'"), "")

    with step("a folder can be the source, and a prefix can have a tilde and a space"):
        run(f"mkdir 'a b'; cd 'a b'; curl -fsS -O $URL/install.sh -O $URL/{native_archive}")
        run("sh 'a b/install.sh' --from 'a b' '--prefix=~/c d'; 'c d/bin/rutter' --version")
        run("mkdir -p folder/bin/rutter")
        refused(f"{install} --prefix folder", "is a folder")

    # Another program stands for an earlier version, so that any change shows.
    run(f"rm {PROGRAM}; cp /bin/sleep {PROGRAM}")
    for fault, reason in (
        ("cut", "download failed"),
        ("short", "checksum"),
        ("changed", "checksum"),
    ):
        with step(f"a download that is {fault} changes nothing"):
            refused(f"{install}/{fault}", reason)
    with step("a missing server or file, a full disk and a read-only folder change nothing"):
        refused(f"{install} --from http://127.0.0.1:1", "download failed")
        refused(f"{install} --from file:///nowhere", "download failed")
        refused(f"{install} --prefix /mnt", "free some space")
        refused(f"export TMPDIR=/mnt; {install}", "download failed")
        refused(f"{install} --prefix /usr/local", "use sudo")
    with step("a script that is cut anywhere does nothing"):
        before, size = installed_files(), (served / "with-address.sh").stat().st_size
        lengths = " ".join(map(str, [*range(1, size - 200, 37), *range(size - 200, size - 1)]))
        cut = "head -c $length script | sh 2>/dev/null || true"
        equal(
            run(f"curl -so script $URL/with-address.sh; for length in {lengths}; do {cut}; done"),
            "",
        )
        equal(installed_files(), before)
    with step("kill -9 during the download changes nothing"):
        before = installed_files()
        line = in_system(f"{install}/hanging >/dev/null")
        with subprocess.Popen(line, start_new_session=True) as process:
            eventually("the download's start", lambda: list(root.glob("tmp/*/*.tar.gz")))
            os.killpg(process.pid, signal.SIGKILL)
        run("rm -r /tmp/tmp.*")
        equal(installed_files(), before)
    with step("a run removes the copy of a killed run, but not that of one in progress"):
        copies = "other/bin/.rutter.new"
        run(f"""mkdir -p other/bin; sleep 100 & touch {copies}.$! {copies}.99999
            {install} --prefix other; [ "$(ls {copies}.*)" = {copies}.$! ]; kill $!; wait $! || :
            {install} --prefix other uninstall; rmdir other/bin""")
    with step("wrong arguments are refused before the download"):
        refused(f"{install} nod", "not expected")
        refused(f"{install} --prefix", "needs a value")
        refused(f"{install} node --join a:1", "needs root")
        refused(f"{install} node --join a:1", "needs systemd", user=0)
        refused(f"{install} node --token-file /missing", "cannot read /missing")
        refused(f"{install} node --name 'a b'", "config.yaml")
    with step("the script picks the file by the machine, and installs none that does not run"):
        run("mkdir fake; printf '#!/bin/sh\\n[ $1 = -s ] && echo $S || echo $M' >fake/uname")
        pretend = "chmod +x fake/uname; export PATH=$PWD/fake:$PATH"
        refused(f"{pretend} S=Linux M=riscv64; {install}", "no Rutter for Linux riscv64")
        for platform, names in (("linux-arm64", "Linux aarch64"), ("darwin-arm64", "Darwin arm64")):
            name = f"rutter-{version}-{platform}.tar.gz"
            script = f"{pretend} S={names.replace(' ', ' M=')}; {install}"
            if platform == NATIVE:
                continue
            if (DIST / name).exists():
                refused(script, "does not run here")
                equal(Server.requested[-1], f"/{name}")
            else:
                refused(script, f"has no {name}")
    with step("running it again upgrades a program that is running, also with wget"):
        run("mkdir plain; cp -s /usr/bin/* plain; rm plain/curl")
        upgrade = "wget -qO- $URL/with-address.sh | PATH=$PWD/plain sh"
        run(f"rutter 100 & {upgrade}; kill $!")
        equal(run("rutter --version"), f"rutter {version}\n")
        run(f"{install} uninstall")


def wheel():
    shutil.copy(Path(__file__).with_name("wheel_example.py"), root / "home/user/test_example.py")
    line = [sys.executable, "-m", "pip", "download", "--quiet", "--disable-pip-version-check"]
    subprocess.run([*line, "--python-version=3.11", "--only-binary=:all:", "pytest"], cwd=served)
    pytest = "venv/bin/pytest --quiet test_example.py"

    with step("pip picks the wheel, and a first test passes"):
        run("python3 -m venv venv")
        began = time.monotonic()
        run("venv/bin/pip install --quiet --no-index --find-links $URL/ pytest-rutter")
        installed = time.monotonic()
        assert "1 passed" in run(f"{pytest} -k rollout")
        print(
            f"# pip took {installed - began:.1f} s, and pytest {time.monotonic() - installed:.1f} s"
        )
        equal(run("venv/bin/rutter --version"), f"rutter {version}\n")
    with step("each test has its own cluster, with the flags of its marker or of the project"):
        assert "4 passed" in run(f"{pytest} -k 'rollout or nodes' -o rutter_flags=--nodes=2")
    with step("a failed test names its log, which the debugger reads"):
        output = run(f"{pytest} -k 'fails or rollout'", code=1)
        (log,) = re.findall(r"rutter console --dir (\S+)", output)
        assert "configmap/evidence" in run(f"venv/bin/rutter log --dir {log}")
        run(f"{pytest} -k elsewhere || ls logs/rutter-test-1")
    with step("the fixture finds the program also after pip install --target"):
        run("venv/bin/pip install --quiet --no-index --find-links $URL/ -t a/b/c pytest-rutter")
        run("PYTHONPATH=a/b/c python3 -m pytest --quiet test_example.py -k rollout")
    with step("a cluster that does not start is an error with Rutter's text"):
        assert "missing.yaml" in run(f"{pytest} -k rollout -o rutter_flags=--setup=missing.yaml", 1)
    with step("no cluster outlives a pytest that is killed"):
        running = "grep -qas -- '--kee[p]' /proc/[0-9]*/cmdline"
        run(f"""{pytest} -k hangs & until [ -e hangs ]; do sleep 0.1; done; {running}; kill -9 $!
            timeout 20 sh -c "while {running}; do sleep 0.1; done" """)


def index():
    def serves(folder):
        etcd, api = free_ports(2)
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout apiserver.key"
        get = "curl -fsk --retry 20 --retry-all-errors --retry-delay 1"
        output = run(f"""openssl req -x509 {key} -out apiserver.crt -subj /CN=a
            {folder}/etcd --listen-client-urls=http://127.0.0.1:{etcd} &
            {folder}/kube-apiserver --secure-port={api} --cert-dir=. \\
              --client-ca-file=apiserver.crt &
            {get} http://127.0.0.1:{etcd}/health; {get} https://127.0.0.1:{api}/version
            PATH={folder}:$PATH kubectl version --client""")
        for text in ('"health":"true"', f"{release.KUBERNETES}+rutter-{version}", "Client Version"):
            assert text in output, output

    with step("the index leads to an archive whose programs serve as envtest's"):
        name = f"envtest-{release.KUBERNETES}-{NATIVE}.tar.gz"
        text = run("curl -fsS $URL/envtest-releases.yaml")
        digest, link = re.search(rf"{name}:\n +hash: (\w+)\n +selfLink: (\S+)", text).groups()
        run(f"curl -fsSo {name} {link}; echo '{digest}  {name}' | sha512sum --check; tar xf {name}")
        serves("envtest")
    if not (program := shutil.which("setup-envtest")):
        return print("# setup-envtest is not on PATH, so only this script has read the index")
    with step("setup-envtest installs it with --index"):
        shutil.copy(program, root / "usr/bin")
        flags = "--index $URL/envtest-releases.yaml --bin-dir $PWD/assets -p path"
        serves(run(f"setup-envtest use 1.36 {flags}").strip())


def action():
    checkout = root / "home/user/action"
    for name in ("Cargo.toml", "tools/packaging/action/install"):
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(REPOSITORY / name, checkout / name)
    runner = """export GITHUB_ACTION_PATH=$PWD/action/tools/packaging/action \\
        RUNNER_TEMP=$PWD/runner GITHUB_PATH=paths \\
        GITHUB_ENV=variables GITHUB_SERVER_URL=$URL REPOSITORY=owner/rutter FROM= ENVTEST=true"""
    with step("the action installs the release of its version for the later steps"):
        run(f"{runner}; $GITHUB_ACTION_PATH/install")
        assert Server.requested[-1].startswith("/owner/rutter/releases/download/v")
        equal(run("$(cat paths)/rutter --version"), f"rutter {version}\n")
        assert "in place of etcd" in run(". ./variables; $KUBEBUILDER_ASSETS/etcd --version")
    with step("the action fails with a wrong input or a missing release"):
        for wrong in ("ENVTEST=yes", "FROM=file:///nowhere"):
            assert "::error::" in run(f"{runner} {wrong}; $GITHUB_ACTION_PATH/install", code=1)


def files():
    with step("SHA256SUMS has each file"):
        others = sorted(path for path in DIST.iterdir() if path.name != "SHA256SUMS")
        equal((DIST / "SHA256SUMS").read_text(), release.checksums(others))
    name = f"rutter-{version}-darwin-arm64"
    if not (DIST / f"{name}.tar.gz").exists():
        return print("# this release has no program for macOS, so that is not checked")
    with step("the program for macOS is signed, and needs only libraries of the system"):
        program = tarfile.open(DIST / f"{name}.tar.gz").extractfile(f"{name}/rutter").read()
        macho.check_signature(program)
        assert all(path.startswith(("/usr/lib/", "/System/")) for path in macho.libraries(program))
        equal(f"macosx_{macho.oldest_system(program)}_0_arm64", release.WHEEL_TAGS["darwin-arm64"])


if os.geteuid() != 0:
    sys.exit("making a Debian system needs root: run this as root")
if not (DIST / "install.sh").exists():
    sys.exit(f"{DIST} has no release: run `make dist`")
version = re.search(r"^version='(.*)'", (DIST / "install.sh").read_text(), re.MULTILINE)[1]
with tempfile.TemporaryDirectory(dir=TOOLS) as work:
    root, served = Path(work, "root"), Path(work, "served")
    make_system(root)
    served.mkdir()
    handler = functools.partial(Server, directory=served)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    # A client that is killed is no error.
    server.handle_error = lambda *_: None
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"

    # These two files contain an address, so they are written again for this server.
    release.write_script(served, version, url, sorted(DIST.glob(f"rutter-{version}-*.tar.gz")))
    (served / "install.sh").rename(served / "with-address.sh")
    release.write_envtest_index(served / "envtest-releases.yaml", url, DIST.glob("envtest-v*"))
    for path in DIST.iterdir():
        if not (served / path.name).exists():
            (served / path.name).symlink_to(path)

    files()
    installation()
    wheel()
    index()
    action()
done()

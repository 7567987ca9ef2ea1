#!/usr/bin/env python3
"""Gives the real program the files that users supply: in each encoding, past each limit, and
through kustomize.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --fork user_files.py EMPTY-DIRECTORY encodings|limits|manifests
"""

import base64
import codecs
import json
import os
import shutil
import signal
import sys
from pathlib import Path

from configured import clusters, kubectl, machine, shell

# The mark and the codec of each form in which Windows saves text.
ENCODINGS = [
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
]
MIB = 1 << 20
# A refusal may need 100 MiB. Half of that is left for the program, whose size depends on the build.
INPUT_MIB_MAX = 50
MEMBER = "rutter control --name m --dir new --api 127.0.0.1:7443 --link 127.0.0.1:7543 --found"
NODE = "rutter node --name n$$ --dir n$$ --runtime process --join 198.51.100.1:6543"
NODE += " --kubelet-dir kubelet$$"
EXEC_VERSION = "client.authentication.k8s.io/v1"


def config_map(name, text="grüße"):
    return f"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\ndata:\n  a: {text}\n"


def kubeconfig(user, cluster="insecure-skip-tls-verify: true"):
    return (
        "current-context: grüße\ncontexts: [{name: grüße, context: {cluster: c, user: u}}]\n"
        f"clusters: [{{name: c, cluster: {{server: 'https://198.51.100.1:6443', {cluster}}}}}]\n"
        f"users: [{{name: u, user: {{{user}}}}}]\n"
    )


def run(line):
    """Runs a line of the shell until it ends or serves. Returns its output, its exit code, and the
    most memory that one of its programs had, in MiB."""
    shutil.rmtree("new", ignore_errors=True)
    process = clusters.Process(["sh", "-c", line], "", start_new_session=True)

    def result():
        if any(ready in process.output() for ready in clusters.READY.values()):
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            return 0, 0
        pid, status, usage = os.wait4(process.pid, os.WNOHANG)
        return (os.waitstatus_to_exitcode(status), usage.ru_maxrss // 1024) if pid else None

    code, mib = clusters.eventually(line, result, clusters.START_SECONDS, pause=0.02)
    output = process.output()
    process.log.close()
    return output, code, mib


def expect(line, code, *texts):
    output, found, _ = run(line)
    assert found == code and all(text in output for text in texts), f"{line}: {found}: {output}"
    return output


def kinds_of_files():
    """Each kind's text, a line that reads it from `file`, and what that then prints."""
    admin = json.loads(shell("rutter kubeconfig --dir cluster -o json"))
    data = admin["clusters"][0]["cluster"] | admin["users"][0]["user"]
    fields = ["certificate-authority-data", "client-certificate-data", "client-key-data"]
    authority, certificate, key = (base64.b64decode(data[field]).decode() for field in fields)
    pem = "client-certificate: file, client-key: file", "certificate-authority: file"
    kubectl("create serviceaccount reader")
    kubectl(
        "create clusterrolebinding a --clusterrole=cluster-admin --serviceaccount=default:reader"
    )
    token = kubectl("create token reader")
    plug_in = f"exec: {{apiVersion: {EXEC_VERSION}, command: cat, args: [file]}}"
    answer = {"apiVersion": EXEC_VERSION, "kind": "ExecCredential", "status": {"token": token}}
    for name, text in {
        "pem": kubeconfig(*pem),
        "token-file": kubeconfig("tokenFile: file"),
        "plug-in": kubeconfig(plug_in),
        "a.yaml": config_map("a"),
        "passphrase": "grüße aus Köln",
    }.items():
        Path(name).write_text(text)
    shell("rutter backup --to backup --passphrase-file passphrase")

    log_in = "rutter apply --dry-run -f a.yaml --kubeconfig"
    head = "apiVersion: apiserver.config.k8s.io/v1\nkind: "
    keys = f"[{{name: a, secret: {base64.b64encode(bytes(32)).decode()}}}]"
    resources = f"resources: [{{resources: [secrets], providers: [{{aesgcm: {{keys: {keys}}}}}]}}]"
    policy = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: None}]\n"
    registries = "mirrors:\n  a.test:\n    endpoint: [b.test]\n    endpoint: [c.test]\n"
    serves, runs_pods = clusters.READY["control"], clusters.READY["node"]
    stored = "kubectl get configmap m -o jsonpath={.data.a} && kubectl delete configmap m"
    return [
        (config_map("m"), "rutter check file", "Objects checked: 1. Errors: 0."),
        (config_map("m"), f"rutter apply --yes -f file && {stored}", "grüße"),
        (config_map("m"), f"rutter apply --yes -f - <file && {stored}", "grüße"),
        (kubeconfig("token: a"), "rutter kubeconfig --kubeconfig file", "context: grüße"),
        (
            kubeconfig("token: a"),
            "KUBECONFIG=file rutter kubeconfig --merge --dir cluster && cat file",
            "name: grüße",
        ),
        (certificate + key + authority, f"{log_in} pem", "configmap/a"),
        (token + "\n", f"{log_in} token-file", "configmap/a"),
        (json.dumps(answer), f"{log_in} plug-in", "configmap/a"),
        ("grüße aus Köln\n", "rutter backup --to backup --passphrase-file file", "revision"),
        ("members 1\nnodes 2\n", "rutter simulate --scenario file --print", "nodes 2"),
        ("event-ttl: 2h\n", f"{MEMBER} --config file", serves),
        ("name: grüße\n", "rutter save-settings node file none --max-pods 2 && cat file", "grüße"),
        (policy, f"{MEMBER} --audit-policy-file file", serves),
        (f"{head}AuthenticationConfiguration\n", f"{MEMBER} --authentication-config file", serves),
        (
            kubeconfig("token: a", ""),
            f"{MEMBER} --authentication-token-webhook-config-file file",
            serves,
        ),
        (
            f"{head}EncryptionConfiguration\n{resources}",
            f"{MEMBER} --encryption-provider-config file",
            serves,
        ),
        ("JOIN-TOKEN\n", f"{NODE} --token-file file", runs_pods),
        (
            registries,
            f"RUTTER_TOKEN=$(rutter token) {NODE} --private-registry file",
            "line 3: this entry has no effect",
        ),
    ]


def check_encodings():
    for text, line, expected in kinds_of_files():
        for mark, codec in ENCODINGS:
            saved = text.replace("\n", "\r\n")
            if "JOIN-TOKEN" in text:
                # A token admits only one node.
                saved = saved.replace("JOIN-TOKEN", shell("rutter token"))
            Path("file").write_bytes(mark + saved.encode(codec))
            expect(line, 0, expected)

        Path("file").write_bytes(b"\n# gr\xfc\xdfe\n" + text.encode())
        output, code, _ = run(line)
        if line.startswith(("rutter check", "rutter apply --yes")) or line.endswith("pem"):
            # kubectl accepts such a comment in a manifest, and between the blocks of PEM.
            assert code == 0, output
        elif line.endswith("plug-in"):
            assert code == 1 and "not an ExecCredential" in output, output
        else:
            assert code != 0 and "line 2 is not valid UTF-8" in output, f"{line}: {output}"


def write(name, pieces):
    """A child inherits the peak of this process's memory, so no large text is built."""
    Path(name).parent.mkdir(exist_ok=True)
    with open(name, "w") as file:
        file.writelines(pieces)


def write_large_files():
    def objects(count):
        return (config_map(f"c{number}", "v" * 200) + "---\n" for number in range(count))

    write("30-mb.yaml", objects(100_000))
    write("10-mb.yaml", objects(35_000))
    item = "- " + json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "v" * 200}})
    write("list.yaml", ["apiVersion: v1\nkind: List\nitems:\n", *[item + "\n"] * 40_000])
    write("maps.yaml", [config_map("a"), "b:\n", *["- {a: 1}\n" * 1_000] * 800])
    levels = [f"l{level}: &l{level} [{f'*l{level - 1}, ' * 9}]\n" for level in range(1, 12)]
    write("aliases.yaml", [config_map("a"), "l0: &l0 {a: b}\n", *levels])
    write("documents.yaml", [config_map("a"), "l0: &l0 {a: b}\n", *levels[:3], "---\n"] * 200)
    write("repeated.yaml", [config_map("a"), "l0: &l0 {a: b}\n", *levels[:2], "---\n"] * 5_000)
    lines = ["  \\'" + "x" * 70 + "\r\n"] * 200_000
    write("string.yaml", [config_map("a"), 'b: "\r\n', *lines, '  "'])
    write("quotes.yaml", [config_map("a"), 'b: "', *["\\'" * 1_000] * 7_500, '"'])
    comment = ("#" * 1023 + "\n") * 5_000
    write("comments.yaml", [config_map(name) + comment + "---\n" for name in "abc"])
    for number in range(70):
        write(f"parts/{number}.yaml", [])
        os.truncate(f"parts/{number}.yaml", MIB)
    write("many/0.yaml", [])
    for number in range(1, 50_001):
        os.link("many/0.yaml", f"many/{number}.yaml")
    write("endless/kubectl", ["#!/bin/sh\nexec yes\n"])
    os.chmod("endless/kubectl", 0o755)
    write("zero-token", [kubeconfig("tokenFile: /dev/zero")])
    write("zero-key", [kubeconfig("client-key: /dev/zero")])
    write("plug-in", [kubeconfig(f"exec: {{apiVersion: {EXEC_VERSION}, command: 'yes'}}")])


def limits():
    """Each line with too much input, and the limit that its refusal names."""
    for command in ["rutter apply --dry-run", "rutter forecast apply"]:
        for file in ["30-mb.yaml", "/dev/zero", "parts", "- </dev/zero"]:
            yield f"{command} -f {file}", "16 MiB"
        yield f"PATH=endless:$PATH {command} -k .", "16 MiB"
        yield f"{command} -f many", "50000"
    for file in ["10-mb.yaml", "list.yaml"]:
        yield f"rutter apply --dry-run -f {file}", "3 MiB"
    for command in ["apply --dry-run -f", "check"]:
        yield f"rutter {command} string.yaml", "6 MiB"
    for file in ["maps.yaml", "documents.yaml"]:
        yield f"rutter apply --dry-run -f {file}", "64 MiB"
    for command in ["rutter check {}", "rutter test run --setup {} -- true"]:
        yield command.format("parts"), "64 MiB"
        yield command.format("many"), "50000"
        yield command.format("/dev/zero"), "32 MiB"
        yield "yes | " + command.format("-"), "32 MiB"
    yield "PATH=endless:$PATH rutter check -k .", "32 MiB"
    yield "rutter test run --setup documents.yaml -- true", "use fewer aliases"
    yield "rutter check repeated.yaml", "use fewer aliases"
    yield "rutter apply --dry-run -f quotes.yaml", "1000000 rare forms"
    for command in ["apply --dry-run -f", "status --kubeconfig"]:
        yield f"rutter {command} aliases.yaml", "aliases may make up 99 %"

    for file in ["/dev/zero", "30-mb.yaml", "zero-token", "zero-key", "plug-in"]:
        yield f"rutter status --kubeconfig {file}", "8 MiB"
    yield "rutter status --kubeconfig maps.yaml", "64 MiB"
    for line in [
        "KUBECONFIG=30-mb.yaml rutter kubeconfig --merge --dir cluster",
        "rutter up --config /dev/zero",
        "rutter save-settings node /dev/zero none",
        "rutter simulate --scenario /dev/zero",
        "rutter backup --to backup --passphrase-file /dev/zero",
        f"{MEMBER} --audit-policy-file /dev/zero",
        f"{MEMBER} --authentication-config /dev/zero",
        f"{MEMBER} --encryption-provider-config /dev/zero",
        f"{NODE} --token-file /dev/zero",
        f"{NODE} --private-registry /dev/zero",
    ]:
        yield line, "8 MiB"


def check_limits():
    write_large_files()
    program_mib = run("rutter check /dev/null")[2]
    problems = []
    for line, limit in limits():
        output, code, mib = run(line)
        print(f"{mib:4} MiB  {line}: {output[-200:]}", end="")
        # `check` goes on after one bad document, and counts that as a problem that it has found.
        codes = (5,) if "Errors: 1." in output else (1, 2)
        if code not in codes or limit not in output or mib - program_mib > INPUT_MIB_MAX:
            problems.append(line)
    assert not problems, problems

    expect("rutter apply --dry-run -f comments.yaml", 0, "configmap/a")
    write("fits.yaml", (config_map(f"c{number}", "v" * 1_000_000) + "---\n" for number in range(3)))
    expect("rutter apply --dry-run -f fits.yaml", 0, "configmap/c2")


def check_manifests():
    write("app/a.yaml", [config_map("a")])
    write("app/kustomization.yaml", ["resources: [a.yaml]\nnamePrefix: prod-\n"])
    expect("rutter check -k app", 0, "Objects checked: 1. Errors: 0.")
    expect("rutter forecast apply -k app", 0)
    expect("rutter apply --yes -k app && kubectl get configmap prod-a", 0, "configmap/prod-a")
    write("broken/kustomization.yaml", ["resources: [missing.yaml]\n"])
    expect("rutter check -k broken", 1, "missing.yaml", "`kubectl kustomize broken` failed")
    without_kubectl = f"PATH=only {shutil.which('rutter')} check -k app"
    expect(without_kubectl, 1, "neither is on PATH")
    script = '#!/bin/sh\n[ "$*" = "build -- app" ] && /bin/cat app/a.yaml\n'
    write("only/kustomize", [script])
    os.chmod("only/kustomize", 0o755)
    expect(without_kubectl, 0, "Objects checked: 1. Errors: 0.")

    write("mixed/a.yaml", [config_map("good")])
    Path("mixed/b.yaml").write_bytes(config_map("b").encode("latin-1"))
    Path("mixed/c.yaml").symlink_to("missing")
    write("mixed/d.yaml", ["a: 1\nb: c: d\n"])
    bad = ["mixed/b.yaml:6: ", "mixed/c.yaml:1: ", "mixed/d.yaml:2: ", "none.yaml:1: "]
    expect("rutter check mixed none.yaml", 5, *bad, "Objects checked: 1. Errors: 4.")
    expect("rutter check none.yaml", 1, "none.yaml")
    expect("rutter apply --yes -f mixed -f none.yaml", 1, *bad)
    expect("kubectl get configmap good", 1, "not found")

    write("bad-key.yaml", [config_map("b"), "  no key: a\n"])
    for command in ["rutter apply --dry-run", "rutter forecast apply"]:
        expect(f"{command} -f app/a.yaml -f bad-key.yaml", 1, "bad-key.yaml:7: ")
    write("dns.yaml", [config_map("coredns-custom\n  namespace: kube-system")])
    expect("rutter forecast apply -f dns.yaml", 0, "Warning: configmap/coredns-custom: ")

    write("folder/a.yaml", [config_map("a")])
    write("folder/.team/b.yaml", [config_map("b")])
    summary = "Objects checked: 1. Errors: 0. Warnings: 1."
    expect("rutter check --manifests-dir folder", 0, "the directory .team", summary)


TABLES = {"encodings": check_encodings, "limits": check_limits, "manifests": check_manifests}

with machine(sys.argv[1]):
    os.environ |= {"HOME": os.getcwd(), "KUBECONFIG": os.path.abspath("cluster/kubeconfig")}
    own = "--found --name m1 --dir cluster --api 198.51.100.1:6443 --link 198.51.100.1:6543"
    with clusters.start(["rutter"], "control", *own.split(), log="m1.log"):
        shutil.copy("cluster/admin.kubeconfig", "cluster/kubeconfig")
        TABLES[sys.argv[2]]()

#!/usr/bin/env python3
"""Puts a marked credential into each file, flag, variable and server answer that can hold one,
breaks each in several ways, and searches all that Rutter prints and records for the marks.

Each case has a mark of its own, so a leak names its case. A mark in a file is a short password,
which nothing can recognise by its looks.

usage, as root, with `rutter`, kubectl and openssl on PATH:
    unshare --net --pid --mount-proc --fork marked_credentials.py EMPTY-DIRECTORY
"""

import base64
import gzip
import hashlib
import itertools
import json
import os
import re
import shutil
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote

import echo_server
from configured import clusters, kubectl, machine, shell, up, within

PLAIN, TLS = "127.0.0.1:5000", "127.0.0.1:5443"
EXEC_VERSION = "client.authentication.k8s.io/v1"
# The case of each mark, and all that was printed or recorded, by its source.
MARKS = {}
OUTPUT = []
NUMBERS = itertools.count(1_000)
PORTS = itertools.count(20_000)


def encode(text):
    return base64.b64encode(text.encode()).decode()


def mark(case, text=None):
    text = text or f"hunter{next(NUMBERS)}x"
    MARKS[text] = case
    return text


def random_mark(case, encoding=base64.b64encode):
    """A mark of 24 letters and digits, as a generated token has them."""
    digest = hashlib.sha256(str(next(NUMBERS)).encode()).digest()
    return mark(case, "a7" + re.sub("[+/]", "Q", encoding(digest).decode())[:21] + "7")


def marked_key(case):
    """A private key in PEM. The mark is its second line, which has a part of the secret number."""
    key = shell("openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256") + "\n"
    mark(case, key.splitlines()[2][:24])
    return key


def encodings(text):
    """The text as it is, in lower case, in a URL, and as hexadecimal, decimal and Base64."""
    raw = text.encode()
    yield from [text, text.lower(), quote(text, safe=""), raw.hex(), raw.hex().upper()]
    yield from [separator.join(map(str, raw)) for separator in [", ", ",", " "]]
    # Base64 depends on the offset, and its first and last letters on the neighbours.
    for offset in range(3):
        letters = base64.b64encode(bytes(offset) + raw).decode()
        yield letters[(offset * 4 + 2) // 3 : (offset + len(raw)) * 4 // 3]


def leaks():
    everything = "\n".join(text for _, text in OUTPUT)
    for text, case in MARKS.items():
        for form in filter(everything.__contains__, set(encodings(text))):
            source, output = next(entry for entry in OUTPUT if form in entry[1])
            start = output.index(form)
            yield f"{case}: {source}: {output[max(0, start - 100) : start + 60]!r}"


def run(line, files=(), variables=()):
    """Runs a command among `files` until it ends or serves, and returns what it has printed."""
    directory = Path(tempfile.mkdtemp(dir="cases")).resolve()
    for name, content in ({"token": JOIN_TOKEN} | dict(files)).items():
        if isinstance(content, str):
            content = content.encode(errors="surrogateescape")
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
        (directory / name).chmod(0o700)
    words = [word.replace("ADDRESS", f"127.0.0.1:{next(PORTS)}") for word in line]
    environment = os.environ | dict(variables)
    process = clusters.Process(["rutter", *words], None, cwd=directory, env=environment)

    def has_ended():
        is_running = any(text in process.output() for text in RUNNING)
        return is_running or process.poll() is not None

    clusters.eventually(f"{line} ends", has_ended, clusters.START_SECONDS, pause=0.03)
    process.kill()
    process.wait()
    output = process.output()
    process.log.close()
    shutil.rmtree(directory, ignore_errors=True)
    assert "panicked" not in output, output
    OUTPUT.append((" ".join(line[:2]), output))
    return output


# What a command prints if it has accepted its input, and would now go on for ever.
RUNNING = [*clusters.READY.values(), "will retry", "will try again", "Ctrl-C"]
JOIN_TOKEN = f"rutter.node.abc123.{'A' * 22}.4000000000.{'A' * 43}"
MEMBER = "control --name m1 --dir m --api ADDRESS --link ADDRESS --found"
NODE = "node --name n2 --dir n --join 127.0.0.1:0 --runtime process"
WEBHOOK = f"{MEMBER} --authentication-token-webhook-config-file file"


def kubeconfig(user="token: a", cluster="insecure-skip-tls-verify: true", server=f"https://{TLS}"):
    return (
        "apiVersion: v1\nkind: Config\ncurrent-context: x\n"
        "contexts: [{name: x, context: {cluster: c, user: u}}]\n"
        f"clusters:\n- name: c\n  cluster:\n    server: {server}\n    {cluster}\n"
        f"users:\n- name: u\n  user:\n    {user}\n    extensions: []\n"
    )


def secret(name, field="stringData"):
    head = f"apiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\n"
    return f"{head}{field}:\n  password: MARK\n  user: YW5u\n"


PLUG_IN = f"exec:\n      apiVersion: {EXEC_VERSION}\n      "
ANSWER = f"apiVersion: {EXEC_VERSION}\nkind: ExecCredential\nstatus:\n  token: MARK\n  a: b\n"
ENCRYPTION = """\
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aesgcm:
      keys:
      - name: first
        secret: MARK
"""
ISSUERS = """\
kind: AuthenticationConfiguration
jwt:
- claimMappings: {username: {claim: sub, prefix: ""}}
  issuer:
    url: https://ann:MARK@127.0.0.1:5443
    audiences: [a]
"""
REGISTRIES = "configs:\n  a.test:\n    auth:\n      password: MARK\n      username: ann\n"
STATUS = "status --kubeconfig file"
# Each YAML file with the command that reads it. MARK stands for the credential.
FILES = {
    "kubeconfig token": (STATUS, kubeconfig("token: MARK")),
    "kubeconfig tokenFile": (STATUS, kubeconfig("tokenFile: MARK")),
    "kubeconfig key data": (STATUS, kubeconfig("client-key-data: MARK")),
    "kubeconfig server": (STATUS, kubeconfig(server="https://ann:MARK@127.0.0.1:x")),
    "kubeconfig proxy": (STATUS, kubeconfig(cluster="proxy-url: http://ann:MARK@" + PLAIN)),
    "kubeconfig plug-in arguments": (STATUS, kubeconfig(PLUG_IN + "args: --password=MARK")),
    "kubeconfig plug-in command": (STATUS, kubeconfig(PLUG_IN + "command: login -p MARK")),
    "kubeconfig of a webhook": (WEBHOOK, kubeconfig("token: MARK", "certificate-authority: no")),
    "key of a webhook": (WEBHOOK, kubeconfig("client-key: MARK")),
    "issuers": (f"{MEMBER} --authentication-config file", ISSUERS.replace("[a]", "[]")),
    "encryption": (f"{MEMBER} --encryption-provider-config file", ENCRYPTION),
    "registries": (f"{NODE} --private-registry file", REGISTRIES),
    "setting of k3s": ("up --config file", "members: 1\ntoken: MARK\nnodes: 0\n"),
    "setting": ("up --config file", "members: 1\nregistry: a=https://ann:MARK@b\nnodes: 0\n"),
    "Secret for check": ("check file", secret("a")),
    "data of a Secret for check": ("check -o json file", secret("a", "data")),
    "Secret for apply": ("apply --dry-run -f file", secret("a")),
}
# Each takes the start of the line with the credential, its key, and its value.
MISTAKES = {
    "none": "{start}{key}: {value}",
    "indentation": "{start}{key}: {value}\n{start} a: b",
    "tab": "{start}\t{key}: {value}",
    "open quote": '{start}{key}: "{value}',
    "escape": '{start}{key}: "\\q{value}"',
    "no space": "{start}{key}:{value}",
    "no space in braces": "{start}{{{key}:{value}}}",
    "list": "{start}{key}: [{value}]",
    "item": "{start}- {key}={value}",
    "map": "{start}{key}: {{{value}: a}}",
    "alias": "{start}{key}: *{value}",
    "tag": "{start}{key}: !!int {value}",
    "twice": "{start}{key}: {value}\n{start}{key}: {value}",
    "no UTF-8": "{start}{key}: {value}\udcff",
}


def broken(case, template):
    """Yields the name of each mistake, and the file with it."""
    found = re.search(r"^( *)([\w-]+): (.*MARK.*)$", template, re.MULTILINE)
    start, key, value = found.groups()
    for mistake, line in MISTAKES.items():
        text = template.replace(found[0], line.format(start=start, key=key, value=value))
        yield mistake, text.replace("MARK", mark(f"{case}, {mistake}"))
    yield "number", template.replace("MARK", mark(f"{case}, number", f"{next(NUMBERS)}9876e54321"))
    yield "one line", template.replace("MARK", mark(f"{case}, one line")).replace("\n", " ")
    yield "cut", template[: template.index("MARK")] + mark(f"{case}, cut")
    yield "only the credential", mark(f"{case}, only the credential")


def file_cases():
    for case, (line, template) in FILES.items():
        for mistake, text in broken(case, template):
            # An error must still lead to the mistake.
            expected = r"file.*line\W+\d|file:\d" if mistake == "indentation" else None
            yield line, {"file": text}, {}, expected

    login = kubeconfig(PLUG_IN + "command: cat\n      args: [answer]")
    for mistake, text in broken("answer of a plug-in", ANSWER):
        expected = "refused" if mistake == "none" else None
        yield STATUS, {"file": login, "answer": text}, {}, expected
    for _, text in broken("kubeconfig to merge into", kubeconfig("token: MARK")):
        files = {"file": kubeconfig(), "own": text}
        yield "kubeconfig --merge --kubeconfig file", files, {"KUBECONFIG": "own"}, None
    token = kubeconfig("token: " + mark("token that the server repeats to record"))
    yield "record --once --to r --kubeconfig file", {"file": token}, {}, "rutter: "
    wrong_type = kubeconfig(PLUG_IN + "args: " + mark("field of a kubeconfig"))
    yield STATUS, {"file": wrong_type}, {}, r"users\[0\]\.user\.exec\.args"
    swapped = ENCRYPTION.replace("first", mark("name of a key")).replace("MARK", "first")
    yield FILES["encryption"][0], {"file": swapped}, {}, "key number 1"


KEY_MISTAKES = {
    "spaces": lambda key: key.replace("\n", " "),
    "escapes": lambda key: key.replace("\n", "\\n"),
    "no line breaks": lambda key: key.replace("\n", "") + "\n",
    "long first line": lambda key: key.replace("\n", " ", 3),
    "cut": lambda key: key[:-40],
    "header": lambda key: key.replace("\n-----END", "\n\nAAAA\n-----END"),
    "Base64": encode,
}


def key_cases():
    certificate = Path("server.crt").read_text()
    cloud = f"{MEMBER} --cloud https://{TLS} --cloud-ca-file crt --cloud-cert-file crt"
    registry = "configs: {a.test: {tls: {cert_file: crt, key_file: key}}}"
    for mistake, damage in KEY_MISTAKES.items():
        # Each takes the text of the key, and returns a kubeconfig.
        readers = {
            "client-key": lambda _: kubeconfig("client-certificate: crt\n    client-key: key"),
            "client-certificate": lambda _: kubeconfig(
                "client-certificate: key\n    client-key: good"
            ),
            "certificate-authority": lambda _: kubeconfig(cluster="certificate-authority: key"),
            "client-key-data": lambda key: kubeconfig(
                f"client-certificate: crt\n    client-key-data: {encode(key)}"
            ),
            "key as its path": lambda key: kubeconfig(f"client-key: {json.dumps(key)}"),
        }
        cases = [(name, line, file) for name, file in readers.items() for line in [STATUS, WEBHOOK]]
        cases += [
            ("cloud", f"{cloud} --cloud-key-file key", str),
            ("registry", f"{NODE} --private-registry file", lambda _: registry),
        ]
        for name, line, file in cases:
            key = damage(marked_key(f"{name} for {line.split()[0]}, {mistake}"))
            files = {"file": file(key), "key": key, "crt": certificate}
            yield line, files | {"good": Path("server.key").read_text()}, {}, "rutter: "


def own_file_cases():
    """The keys in the directories of a member and a node, after an edit or a careless copy."""
    with clusters.member(["rutter"], "founded", next(PORTS), "--found"):
        pass
    paths = [*Path("founded").glob("*.*"), *Path("founded").glob("log/*")]
    member = {f"m/{path.relative_to('founded')}": path.read_bytes() for path in paths}
    agent = Path("cluster/nodes/n1/agent.json").read_text()
    restart = MEMBER.removesuffix(" --found")

    for mistake, damage in KEY_MISTAKES.items():
        for name in ["authority.key", "authority.crt", "encryption.yaml", "identity.json"]:
            key = damage(marked_key(f"{name}, {mistake}"))
            content = json.dumps(key) if name.endswith(".json") else key
            yield restart, member | {f"m/{name}": content}, {}, "rutter: "

        key = json.dumps(damage(marked_key(f"agent.json, {mistake}")))
        for pem in ["PRIVATE KEY", "CERTIFICATE"]:
            field = re.search(f'"-----BEGIN [A-Z ]*{pem}[^"]*"', agent)[0]
            yield NODE.replace("n2", "n1"), {"n/agent.json": agent.replace(field, key)}, {}, None
        yield NODE, {"n/agent.json": key}, {}, "agent.json"


# The forms in which a user has a credential at hand.
FORMS = {
    "join token": lambda case: JOIN_TOKEN.replace("A" * 22, random_mark(case)[:24], 1),
    "hexadecimal": lambda case: random_mark(case, lambda digest: digest.hex().encode()),
    "Base64": lambda case: random_mark(case) + "/a+=",
    "web token": lambda case: f"eyJhbGciOiJub25lIn0.eyJzdWIiOiJhIn0.{mark(case)}",
    "URL": lambda case: f"ftp://ann:{mark(case)}@127.0.0.1:1",
    "kubeconfig": lambda case: kubeconfig(f"token: {mark(case)}"),
}
# Commands with the arguments that they need. The flags come from the help of each.
COMMANDS = [
    *[MEMBER, f"{NODE} --token-file token", "up --members 1 --nodes 0 --api-port 1024"],
    *["status", "log", "why", "blame", "diff", "trace", "undo", "restore", "check", "token"],
    *["apply --dry-run", "backup --to b", "recover", "fork", "replay", "verify", "kubeconfig"],
    *[
        "record --once --to r",
        "export --to e",
        "member remove",
        "image load",
        "forecast drain",
        "completion",
    ],
]
# Any text is a valid value of these flags, so they have no error about it.
FREE_FLAGS = {
    *["--dir", "--to", "--audit-log-path", "--kubelet-dir", "--volume-plugin-dir"],
    *["--provider-id", "--name", "--node", "--field-manager"],
}


def argument_cases():
    forms = itertools.cycle(FORMS.items())
    tried = set(FREE_FLAGS)
    for line in COMMANDS:
        words = line.split()
        command = " ".join(itertools.takewhile(lambda word: word[0] != "-", words))
        flags = re.findall(r"^ +(?:-\w, )?(--[\w-]+) <(\S+)>", shell(f"rutter {command} -h"), re.M)
        for form, make in FORMS.items():
            yield [*words, make(f"{form} as an argument of {command}")], {}, {}, None
        for flag, kind in flags:
            if flag in tried:
                continue
            tried.add(flag)
            # A path is the likeliest place for the wrong thing, so it gets all forms.
            is_likely = kind == "FILE" or flag == "--join"
            others = list(words)
            if flag in others:
                del others[others.index(flag) : others.index(flag) + 2]
            for form, make in FORMS.items() if is_likely else [next(forms)]:
                yield [*others, f"{flag}={make(f'{form} for {flag}')}"], {}, {}, None
    assert len(tried) > 100, f"the help has changed its form: {tried}"

    for form, make in FORMS.items():
        yield [make(f"{form} as the command")], {}, {}, "rutter: "
        yield ["status", "--dir", make(f"{form} for --dir")], {}, {}, "rutter: "
        yield ["node", "--token", make(f"{form} for --token")], {}, {}, "--token"
        setting = json.dumps({"node-ip": make(f"{form} in a setting")})
        yield "up --config file", {"file": setting}, {}, "node-ip"
    yield ["backup", "--to", "b", mark("stray password") + "!"], {}, {}, "unexpected argument"
    yield ["backup", "--to", "b", "--passphrase-file", mark("passphrase")], {}, {}, "passphrase"


def variable_cases():
    readers = {
        "KUBECONFIG": "status",
        "RUTTER_LOG": "status",
        "RUTTER_LOG_FORMAT": "status",
        "SSL_CERT_FILE": "status --kubeconfig public",
        "HTTPS_PROXY": "status --kubeconfig remote",
        "RUTTER_TOKEN": NODE,
        "RUTTER_BACKUP_PASSPHRASE": "recover --from none --to b",
        "OTEL_EXPORTER_OTLP_HEADERS": f"{MEMBER} --otlp-endpoint http://{PLAIN}",
    }
    files = {
        "public": kubeconfig(cluster="disable-compression: true"),
        "remote": kubeconfig(server="https://cluster.invalid"),
    }
    for (name, line), (form, make) in itertools.product(readers.items(), FORMS.items()):
        yield line, files, {name: make(f"{form} in ${name}")}, None
    for scheme in ["http", "https", "socks5"]:
        proxy = f"{scheme}://ann:{mark(f'{scheme} proxy')}@{PLAIN}"
        yield readers["HTTPS_PROXY"], files, {"HTTPS_PROXY": proxy}, "proxy"

    # A join token whose secret is whole, and of which another part is wrong.
    for old, new in [("node", "nod"), ("abc123", "a"), ("4000000000", "x"), ("rutter", "token=r")]:
        token = FORMS["join token"](f"join token with {new}").replace(old, new)
        yield f"{NODE} --token-file token", {"token": token}, {}, "join token"


def try_case(case):
    line, files, variables, expected = case
    output = run(line.split() if isinstance(line, str) else line, files, variables)
    if expected and not re.search(expected, output):
        return f"{line}: the output lacks {expected!r}: {output!r}"
    return None


FLEX_DRIVER = """#!/bin/sh
[ "$1" = mount ] && echo "cannot mount with $3" && exit 1
echo '{"status": "Success", "capabilities": {"attach": false}}'
"""


def settings():
    """Writes the files of a cluster that has the echo server for each of its other servers."""
    hook = f"https://ann:{mark('login of a webhook')}@{TLS}/review?key={mark('query of a webhook')}"
    trust = "certificate-authority: server.crt"
    Path("webhook.yaml").write_text(
        kubeconfig(f"token: {mark('token for a webhook')}", trust, hook)
    )
    issuer = ISSUERS.replace(
        "url: https://ann:MARK@", "url: https://issuer.test\n    discoveryURL: https://ann:MARK@"
    )
    Path("issuers.yaml").write_text(issuer.replace("MARK", mark("login of an issuer")))

    def login(server):
        return {"auth": {"username": "node", "password": mark(f"node's password for {server}")}}

    registries = {
        "mirrors": {
            "*": {"endpoint": ["http://127.0.0.3:5000"]},
            "trusted.test": {"endpoint": [f"https://{TLS}"], "forward_pull_secrets": True},
            "own.test": {"endpoint": ["http://127.0.0.2:5000"]},
        },
        "configs": {"127.0.0.2:5000": login("a mirror"), TLS: {"tls": {"ca_file": "server.crt"}}},
    }
    Path("registries.yaml").write_text(json.dumps(registries))

    driver = Path("drivers/test~echo/echo")
    driver.parent.mkdir(parents=True)
    driver.write_text(FLEX_DRIVER)
    driver.chmod(0o700)

    Path("manifests").mkdir(mode=0o700)
    for field in ["data", "stringData"]:
        for number, (_, text) in enumerate(broken(f"{field} in the folder", secret("NAME", field))):
            name = f"{field.lower()}-{number}"
            Path(f"manifests/{name}.yaml").write_text(
                text.replace("NAME", name), errors="surrogateescape"
            )
    return f"""
authentication-token-webhook-config-file: webhook.yaml
authentication-config: issuers.yaml
private-registry: registries.yaml
disable-default-registry-endpoint: true
manifests-dir: manifests
volume-plugin-dir: {driver.parents[1].resolve()}
otlp-endpoint: http://{PLAIN}
"""


def start_pulls():
    """Returns each pod with the text that its failed pull must have."""
    pods = {}
    for registry in ["own.test", "trusted.test", "other.test"]:
        password = mark(f"pod's password for {registry}")
        login = f"--docker-server={registry} --docker-username=pod --docker-password={password}"
        kubectl(f"create secret docker-registry {registry} {login}")
        overrides = json.dumps({"spec": {"imagePullSecrets": [{"name": registry}]}})
        for behaviour in echo_server.REGISTRY_BEHAVIOURS:
            if registry == "other.test" and behaviour != "basic":
                continue
            name = f"{registry[:-5]}-{behaviour}"
            kubectl(f"run {name} --image={registry}/{behaviour} --overrides='{overrides}'")
            pods[name] = "Failed to pull"
    pods["own-basic"] = pods["trusted-basic"] = "refused"
    pods["other-basic"] = "forward_pull_secrets"

    auths = json.dumps({"auths": {"own.test": {"auth": mark("broken pull Secret")}}})
    kubectl(
        "create secret generic broken --type=kubernetes.io/dockerconfigjson "
        f"--from-literal=.dockerconfigjson='{auths}'"
    )
    overrides = json.dumps({"spec": {"imagePullSecrets": [{"name": "broken"}]}})
    kubectl(f"run broken --image=other.test/basic --overrides='{overrides}'")
    return pods | {"broken": "Failed to pull"}


def start_pods_with_secrets():
    """Returns each pod that misuses a Secret, with the text that its Event must have."""
    variables = {"env": [{"name": "A", "valueFrom": {"secretKeyRef": {"key": "a"}}}]}
    mount = {"name": "v", "mountPath": "/v"}
    flex = {"flexVolume": {"driver": "test/echo", "secretRef": {"name": "driver"}}}
    # The end of the Secret's value, the container's fields, its volume, and the Event.
    table = {
        "binary": ("\0", {}, None, "NUL byte"),
        "command": ("", {"command": ["db -p$(A)"]}, None, "is no program"),
        "path": ("/../..", {"volumeMounts": [mount | {"subPathExpr": "$(A)"}]}, None, "subPath"),
        "driver": ("", {"volumeMounts": [mount]}, flex, "kubernetes.io/secret/a"),
    }
    for name, (end, fields, volume, _) in table.items():
        head = {"apiVersion": "v1", "metadata": {"name": name}}
        data = {"a": encode(mark(f"Secret in the pod {name}") + end)}
        variables["env"][0]["valueFrom"]["secretKeyRef"]["name"] = name
        container = {"name": "c", "image": "rutter.dev/hello"} | variables | fields
        spec = {"containers": [container], "volumes": [{"name": "v"} | (volume or {})]}
        for body in [
            {"kind": "Secret", "type": "test/echo", "data": data},
            {"kind": "Pod", "spec": spec},
        ]:
            kubectl("create -f -", input=json.dumps(head | body))
    return {name: row[-1] for name, row in table.items()}


def ask_the_cluster():
    """Sends the requests whose answers and audit events could have a credential."""
    claims = base64.urlsafe_b64encode(b'{"iss":"https://issuer.test"}').decode().rstrip("=")
    tokens = [mark("token of a caller"), f"{encode('{}')[:-1]}.{claims}.{mark('web token')}"]
    for token in [*tokens, "silent-" + mark("token that fails a webhook")]:
        review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview"}
        review = json.dumps(review | {"spec": {"token": token}})
        status = kubectl("create -f - -o jsonpath={.status}", input=review)
        assert '"error"' in status, status
        OUTPUT.append(("TokenReview", status))
        run(
            STATUS.split(), {"file": kubeconfig(f"token: {token}", server="https://127.0.0.1:6443")}
        )

    for command in [
        f"db --password={mark('argument of an exec')}",
        f"'db -p{mark('quoted exec')}'",
    ]:
        shell(f"kubectl --kubeconfig=cluster/kubeconfig exec own-basic -- {command} 2>&1 || true")


def collect():
    """Adds the logs, the audit file, the objects that tenants read, and an export."""
    for path in [Path("up.log"), *Path("cluster").glob("**/*.log")]:
        OUTPUT.append((str(path), path.read_text(errors="replace")))
    OUTPUT.append(("objects", kubectl("get events,pods,nodes,configmaps -A -o json")))
    for line in ["status", "why", "why own-basic", "log -A"]:
        run(line.split())
    # With its values, an export has all that the default one has.
    shell("rutter export --keep-values --to export.tar.gz 2>&1")
    export = gzip.decompress(Path("export.tar.gz").read_bytes()).decode(errors="replace")
    assert "refused {" in export, "the search can read the Events of an export"
    OUTPUT.append(("export", export))


def check_pull_secrets():
    """Only the mirror that asks for it gets a pod's password."""
    logins = {(host, login.split(":")[0]) for host, login in echo_server.LOGINS}
    assert (TLS, "pod") in logins and ("127.0.0.2:5000", "node") in logins, logins
    assert [host for host, user in logins if user == "pod"] == [TLS], logins
    assert "127.0.0.3:5000" in echo_server.HOSTS, "the wildcard's mirror was asked"


with machine(sys.argv[1]):
    os.environ |= {"HOME": os.getcwd(), "KUBECONFIG": os.path.abspath("cluster/kubeconfig")}
    Path("cases").mkdir()
    shell(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=echo "
        "-keyout server.key -out server.crt -addext subjectAltName=IP:127.0.0.1 2>&1"
    )
    echo_server.start(5000)
    echo_server.start(5443, "server.crt", "server.key")
    echo_server.TOKEN = mark("token of a registry")

    headers = f"api-key={mark('header')},authorization=Api-Token%20{mark('header with a scheme')}"
    os.environ["OTEL_EXPORTER_OTLP_HEADERS"] = headers
    with up(settings()):
        within("the service account", lambda: kubectl("get serviceaccount default"))
        pods = start_pulls() | start_pods_with_secrets()
        tables = [file_cases, key_cases, own_file_cases, argument_cases, variable_cases]
        cases = [case for table in tables for case in table()]
        with ThreadPoolExecutor(4) as pool:
            problems = list(filter(None, pool.map(try_case, cases)))

        for pod, text in pods.items():
            events = f"get events --field-selector=involvedObject.name={pod}"
            within(f"pod {pod} reports {text}", lambda: text in kubectl(events))  # noqa: B023
        ask_the_cluster()
        log, audit = Path("cluster/m1.log"), Path("cluster/members/m1/audit.log")
        within("the collector's refusal", lambda: "refused {" in log.read_text())
        within("both execs are audited", lambda: audit.read_text().count("command=db") >= 2)
        collect()

    problems += leaks()
    print(f"{len(cases)} commands, {len(MARKS)} marks", *problems, sep="\n")
    assert not problems, f"{len(problems)} problems"
    check_pull_secrets()

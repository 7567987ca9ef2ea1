#!/usr/bin/env python3
"""`rutter log --by` lists an author's accesses, whichever member has served them, and says when the
list may be incomplete. With OLD-PROGRAM, the members first run that, and are upgraded one by one.

usage, as root, with `rutter` and kubectl on PATH:
    unshare --net --pid --mount-proc --fork accesses.py EMPTY-DIRECTORY [OLD-PROGRAM]
"""

import base64
import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent / "repairs"))
from world import Api, clusters

SECRETS = "/api/v1/namespaces/default/secrets"
PATIENCE_SECONDS = 120
members = {}


def output(line, **options):
    return subprocess.check_output(line.split(), text=True, **options)


def within(what, condition):
    errors = (subprocess.CalledProcessError, AssertionError)
    return clusters.eventually(what, condition, PATIENCE_SECONDS, pause=0.3, retry_on=errors)


def kubectl(words, member=1, **options):
    server = f"--kubeconfig=m1/admin.kubeconfig --server=https://127.0.0.1:{6443 + member}"
    return output(f"kubectl --cache-dir=cache {server} {words}", **options)


def start(number, flags="", program="rutter"):
    addresses = f"--api 127.0.0.1:{6443 + number} --link 127.0.0.1:{6543 + number}"
    words = f"control --name m{number} --dir m{number} {addresses} {flags}"
    members[number] = clusters.start([program], *words.split(), log=f"m{number}.log")
    members[number].wait_until_ready()


def revision():
    return int(json.loads(kubectl("get --raw /api/v1/namespaces"))["metadata"]["resourceVersion"])


def listed(author, since, flags="", place=""):
    """Returns the accesses as pairs of an act and an object, and the omissions."""
    selector = f"fieldSelector=by%3D{author},since%3D{since}"
    answer = kubectl(f"{flags} get --raw /apis/history.rutter.dev/v1{place}/changes?{selector}")
    accesses = json.loads(answer)["metadata"]["accesses"]
    return {(one["act"], one["object"]) for one in accesses["items"]}, " ".join(
        accesses["omissions"]
    )


def await_list(author, since, wanted, omission=None):
    def agrees():
        found, omissions = listed(author, since)
        assert found == wanted, found
        assert omission in omissions if omission else not omissions, omissions
        return True

    within(f"the accesses of {author}", agrees)


def found_cluster(program):
    start(1, "--found", program)
    for number in (2, 3):
        token = within("a token", lambda: output(f"{program} token --dir=m1 --role=member"))
        Path("token").write_text(token)
        start(number, "--join 127.0.0.1:6544 --token-file token", program)
    for words in [
        "create secret generic login --from-literal=password=example-password",
        "create secret generic other --from-literal=password=example-password",
        "create configmap web",
        "run db --image=rutter.dev/hello",
        "create clusterrolebinding agent --clusterrole=cluster-admin --user=agent",
        "create role pods --verb=get,list --resource=pods",
        "create role past --verb=get,list --resource=changes.history.rutter.dev",
        "create rolebinding pods --role=pods --user=tenant",
        "create rolebinding past --role=past --user=tenant",
    ]:
        within(words, lambda words=words: kubectl(words))
    moments = {"apiGroups": ["history.rutter.dev"], "resources": ["moments"], "verbs": ["get"]}
    patch = json.dumps([{"op": "add", "path": "/rules/-", "value": moments}], separators=",:")
    kubectl(f"patch role past --type=json -p {patch}")


def upgrade():
    since = revision()
    for number in (1, 2, 3):
        members[number].stop()
        start(number)
        within("a read", lambda number=number: kubectl("--as=agent get secret login", number))
        omission = "m3 does not record" if number < 3 else "m3 has recorded accesses only since"
        await_list("agent", since, {("SecretRead", "secret/login")}, omission)


def try_kubectl(words, member):
    """No node runs the pod, so its streams fail after they have begun."""
    with contextlib.suppress(subprocess.CalledProcessError):
        kubectl(words, member, stderr=subprocess.DEVNULL)


def request_certificate():
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout /dev/null"
    request = output(f"openssl req -new {key} -subj /CN=spare", stderr=subprocess.DEVNULL)
    spec = {"signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"]}
    spec["request"] = base64.b64encode(request.encode()).decode()
    kind = {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest"}
    text = json.dumps(kind | {"metadata": {"name": "spare"}, "spec": spec})
    kubectl("--as=agent create --validate=false -f -", input=text)
    kubectl("--as=agent certificate approve spare")


def each_member_records(since):
    pod = "/api/v1/namespaces/default/pods/db"
    kubectl("--as=agent get secret login", 1)
    kubectl("--as=agent get secrets -A", 2)
    kubectl("--as=agent create token default", 3)
    kubectl("--as=agent debug db --image=rutter.dev/hello --profile=general", 1)
    try_kubectl(f"--as=agent get --raw {pod}/exec?command=private-argument&stdout=true", 2)
    try_kubectl(f"--as=agent get --raw {pod}/attach?stdout=true", 3)
    try_kubectl(f"--as=agent get --raw {pod}/portforward?ports=80", 1)
    with contextlib.suppress(AssertionError):
        Api().send("GET", f"{pod}:80/proxy/private-argument", author="agent")
    request_certificate()
    # These have shown nothing.
    try_kubectl("--as=agent get secret missing", 1)
    try_kubectl("--as=tenant get secret other", 1)

    of_pod = {
        (act, "pod/db") for act in ["Exec", "Attach", "PortForward", "Proxy", "EphemeralContainer"]
    }
    wanted = of_pod | {
        ("SecretRead", "secret/login"),
        ("SecretRead", "secrets"),
        ("Token", "serviceaccount/default"),
        ("Certificate", "certificatesigningrequest/spare"),
    }
    await_list("agent", since, wanted)
    await_list("tenant", since, set())
    await_list("agent", revision(), set())
    assert ("Impersonation", "agent") in listed("kubernetes-admin", since)[0]
    assert listed("agent", since, "--as=tenant", "/namespaces/default")[0] == of_pod

    # The audit file has its own rules.
    files = [file for file in Path("m1").rglob("*") if file.is_file() and "audit" not in file.name]
    stored = b"".join(file.read_bytes() for file in files)
    assert b"accesses.m2" in stored and b"private-argument" not in stored
    return wanted


def an_operator_writes_almost_nothing():
    before = revision()
    api = Api()
    for _ in range(200):
        for path in (f"{SECRETS}/login", f"{SECRETS}/other", SECRETS):
            api.send("GET", path, author="operator")
    wanted = {("SecretRead", name) for name in ("secret/login", "secret/other", "secrets")}
    await_list("operator", before, wanted)
    assert revision() - before <= 12, "each of three reads has at most four records"

    # A later period still has the reads, which may have been repeated in it.
    later = revision()
    api.send("GET", SECRETS, author="operator")
    await_list("operator", later, wanted)


def reads_need_no_majority(since, wanted):
    for number in (2, 3):
        members[number].kill()
    kubectl(f"--as=agent get --raw {SECRETS}?resourceVersion=0&fieldSelector=metadata.name%3Dother")
    wanted = wanted | {("SecretRead", "secret/other")}
    start(2)
    await_list("agent", since, wanted, "m2 had stopped abruptly")
    await_list("agent", since, wanted, "m3 is down")


os.chdir(sys.argv[1])
os.umask(0o077)
os.environ["KUBECONFIG"] = "m1/admin.kubeconfig"
output("ip link set lo up")
found_cluster(sys.argv[2] if sys.argv[2:] else "rutter")
if sys.argv[2:]:
    upgrade()
within("all members", lambda: not listed("agent", revision())[1])
beginning = revision()
accesses = each_member_records(beginning)
an_operator_writes_almost_nothing()
members[3].stop()
start(3)
await_list("agent", beginning, accesses)
reads_need_no_majority(beginning, accesses)

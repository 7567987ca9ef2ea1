"""check_command.py [FILE]...: tests `rutter check`, and compares its verdicts with those of
kube-apiserver on manifests and on random mutations of them. Each FILE is the output of one chart.
Without one, the manifests are one object of each kind. SEED and MUTATIONS choose the mutations."""

import copy
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import yaml

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))
import servers  # noqa: E402
from source_cluster import write_kubeconfig  # noqa: E402
from tap import done, equal, eventually, step  # noqa: E402

RUTTER = os.environ["RUTTER"]
KUBECTL = str(Path(os.environ["COMPAT_TOOLS"]) / "kubectl-1.35")
# The rounds of creations and of updates. Each round mutates each object once.
ROUNDS = int(os.environ.get("MUTATIONS", "6"))
BAD_VALUES = ["", "Not Valid!", "a" * 300, "1", "50%", 0, -1, 70_000, 1.5, True, [], {}, None]
# These would act on all later requests to kube-apiserver, so it only gets dry runs of them.
GUARDING_GROUPS = ("admissionregistration.k8s.io/", "apiregistration.k8s.io/")
# The other objects depend on these, so they are not mutated. Other suites compare their rules.
FOUNDATIONS = ("Namespace", "CustomResourceDefinition", "APIService")
FIRST = (*FOUNDATIONS, "ServiceAccount", "PriorityClass", "RuntimeClass")
APPLY = "application/apply-patch+yaml"


def check(*words, code=None, stdin=None):
    """Returns the report, or the error of a run that has none."""
    line = [RUTTER, "check", "-o", "json", *map(str, words)]
    ran = subprocess.run(line, input=stdin, capture_output=True, text=True)
    assert ran.returncode in ((0, 5) if code is None else (code,)), ran.stdout + ran.stderr
    return json.loads(ran.stdout or ran.stderr)


def write(name, *objects):
    """Writes a file in which object N, counted from 1, has line 2N."""
    Path(name).write_text("".join(f"---\n{json.dumps(one)}\n" for one in objects))
    return name


def messages(report, severity="error"):
    return [it["message"] for it in report["problems"] if it["severity"] == severity]


def has(texts, *parts):
    """Requires one text for each part, and no other."""
    assert len(texts) == len(parts) and all(map(str.__contains__, texts, parts)), (texts, parts)


def manifest(kind, name="web", version="v1", **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def deployment(label="web", **container):
    template = {
        "metadata": {"labels": {label: "yes"}},
        "spec": {"containers": [{"name": "web", "image": "web:1", **container}]},
    }
    spec = {"selector": {"matchLabels": {label: "yes"}}, "template": template}
    return manifest("Deployment", version="apps/v1", spec=spec)


def mistakes(server):
    file = HERE / "mistakes.yaml"
    lines = file.read_text().splitlines()
    with step("each common mistake is named with its line, in one run"):
        marked = {number for number, line in enumerate(lines, 1) if line.endswith(" # wrong")}
        problems = check(file, code=5)["problems"]
        equal({it["line"] for it in problems if it["severity"] == "error"}, marked)
    with step("kubectl and kube-apiserver refuse each of them too"):
        write_kubeconfig(Path("peer"), server.connection.port)
        for document in file.read_text().split("\n---\n"):
            line = [KUBECTL, "--kubeconfig=peer", "create", "--dry-run=server", "-f", "-"]
            ran = subprocess.run(line, input=document, capture_output=True, text=True)
            assert ran.returncode == 1, document


def earlier_manifests():
    def claim(size):
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
        return manifest("PersistentVolumeClaim", spec=spec)

    with step("--from finds immutable fields, and accepts what an update may change"):
        probe = {"livenessProbe": {"httpGet": {"port": 80}}}
        service = manifest("Service", spec={"type": "NodePort", "ports": [{"port": 80}]})
        write("old", deployment(**probe), service, claim("2Gi"))
        changed = deployment(livenessProbe={"tcpSocket": {"port": 80}})
        service["spec"] = {"ports": [{"port": 81}]}
        equal(check(write("new", changed, service, claim("3Gi")), "--from=old")["problems"], [])
        write("new", deployment("other"), claim("1Gi"))
        equal(check("new")["problems"], [])
        has(messages(check("new", "--from=old", code=5)), "is immutable", "can not be less")
    with step("--from adds policies and quotas, also for the pods of a workload"):
        version = "admissionregistration.k8s.io/v1"
        rule = {"apiGroups": [""], "apiVersions": ["*"], "operations": ["*"]}
        policy = {
            "matchConstraints": {"resourceRules": [rule | {"resources": ["secrets"]}]},
            "validations": [{"expression": "has(object.metadata.labels)", "message": "no team"}],
        }
        binding = {"policyName": "web", "validationActions": ["Deny"]}
        write(
            "rules",
            manifest("ValidatingAdmissionPolicy", version=version, spec=policy),
            manifest("ValidatingAdmissionPolicyBinding", version=version, spec=binding),
            manifest("ResourceQuota", spec={"hard": {"services": "2", "requests.cpu": "1"}}),
        )
        # The Service `kubernetes` counts too.
        services = [service | {"metadata": {"name": name}} for name in ("a", "b")]
        report = check(write("new", manifest("Secret"), *services, deployment()), "--from=rules")
        has(messages(report), "no team", "exceeded quota")
        has(messages(report, "warning"), "its pods would be refused")


def own_limits():
    with step("what only Rutter refuses is no error, and the order of the files does not matter"):
        outside = {"clusterIP": "172.20.0.10", "externalIPs": ["192.0.2.1"], "ports": [{"port": 1}]}
        critical = deployment()
        critical["spec"]["template"]["spec"]["priorityClassName"] = "system-node-critical"
        pod = {"serviceAccountName": "web", "containers": [{"name": "web", "image": "web"}]}
        objects = [manifest("Service", spec=outside), critical, manifest("Pod", spec=pod)]
        report = check(write("new", *objects, manifest("ServiceAccount")), "-n", "shop", code=0)
        equal((report["objects"], report["skipped"]), (4, []))
    with step("an unknown kind is an error unless it is skipped by name"):
        write("new", manifest("Box", version="example.com/v1"), manifest("Boks"))
        has(messages(check("new")), "name its definition", "spelling")
        report = check("new", "--ignore-unknown-kinds")
        has(messages(report), "spelling")
        has(report["skipped"], "Box of example.com/v1")
    with step("an unreadable manifest gets one line"):
        Path("binary").write_bytes(b"\xff\xfe")
        Path("empty").write_text("# nothing\n")
        for words in (["missing"], ["binary"], ["empty"], ["new", "--from=binary"]):
            equal(list(check(*words, code=1)), ["error", "next"])
        report = check("-", stdin="kind: [\n---\nkind: A\n")
        has(messages(report), "a bracket that is not closed", "no apiVersion")
        equal(report["problems"][1]["line"], 3)


class Peer:
    """kube-apiserver, with the paths of its kinds."""

    def __init__(self, server):
        self.server = server
        self.kinds = {}

    def collection(self, one, namespace):
        version = one["apiVersion"]
        root = f"/apis/{version}" if "/" in version else f"/api/{version}"
        if (version, one["kind"]) not in self.kinds:
            for kind in self.server.send("GET", root)["body"].get("resources", []):
                if "/" not in kind["name"]:
                    self.kinds[version, kind["kind"]] = kind
        if kind := self.kinds.get((version, one["kind"])):
            scope = f"/namespaces/{one['metadata'].get('namespace') or namespace}"
            return f"{root}{scope if kind['namespaced'] else ''}/{kind['name']}"
        return None

    def send(self, one, namespace, name=None, is_dry_run=True):
        """Creates the object, or applies it to that of `name`. Returns the refusal or None."""
        path = self.collection(one, namespace)
        is_dry_run |= one["apiVersion"].startswith(GUARDING_GROUPS)
        query = "?fieldValidation=Strict&fieldManager=a" + "&dryRun=All" * is_dry_run
        if name:
            path += f"/{name}{query}&force=true"
            answer = self.server.send("PATCH", path, APPLY, json.dumps(one))
        else:
            answer = self.server.send("POST", path + query, body=json.dumps(one))
        return answer["body"] if answer["code"] >= 300 else None

    def provide_namespace(self, name):
        self.send(manifest("Namespace", name), None, is_dry_run=False)
        self.send(manifest("ServiceAccount", "default"), name, is_dry_run=False)


def places(value):
    """Yields each map or list in `value`, with each of its keys or indices."""
    keys = (
        range(len(value)) if isinstance(value, list) else value if isinstance(value, dict) else []
    )
    for key in keys:
        yield value, key
        yield from places(value[key])


def mutate(original, generator):
    """Returns a copy with one changed, missing, misspelled or repeated field, and says which."""
    one = copy.deepcopy(original)
    metadata = one["metadata"]
    fields = [(parent, key) for parent, key in places(one) if parent is not metadata]
    fields = [
        (parent, key) for parent, key in fields if parent is not one or key in ("spec", "data")
    ]
    if not fields:
        return one, "nothing"
    parent, key = generator.choice(fields)
    old = parent[key]
    match generator.randrange(6):
        case 0:
            del parent[key]
            return one, f"{key} removed"
        case 1 if isinstance(parent, list):
            parent.append(old)
        case 1:
            parent[f"{key}s"] = parent.pop(key)
            return one, f"{key} misspelled"
        case 2 if isinstance(old, str):
            parent[key] = generator.choice([old.swapcase(), f"{old}2"])
        case _:
            parent[key] = generator.choice(BAD_VALUES)
    return one, f"{key}: {json.dumps(parent[key])[:80]}"


def compare(peer, namespace, objects, generator):
    """Returns the numbers of comparisons and refusals, and a line for each different verdict."""
    counts, differences = [0, 0], []

    def without_apply(one, refusal, problems):
        """kube-apiserver gets updates by server-side apply, whose rules are not those of all tools.
        It refuses repeated items, and nulls in custom objects. And it can keep old fields that make
        an invalid manifest valid. Returns the verdict of another tool."""
        if not refusal:
            created = peer.send(one, namespace)
            return created if created["code"] == 422 else None
        is_own_rule = '"null"' in refusal["message"] or "apply would refuse" in str(problems)
        return None if is_own_rule else refusal

    def judge(cases, refusals, *flags):
        report = check(write("cases", *(one for one, _ in cases)), "-n", namespace, *flags)
        for number, ((one, change), refusal) in enumerate(zip(cases, refusals, strict=True), 1):
            own = [it for it in report["problems"] if it["line"] == 2 * number]
            errors = messages({"problems": own})
            if bool(errors) != bool(refusal) and "--from=deployed" in flags:
                refusal = without_apply(one, refusal, own)
            counts[0] += 1
            counts[1] += bool(refusal)
            if bool(errors) != bool(refusal):
                theirs = refusal and refusal.get("message")
                name = f"{one['kind']} {one['metadata']['name']}"
                differences.append(f"{name}, {change}: ours {errors}, theirs {theirs}"[:700])

    objects.sort(key=lambda one: one["kind"] not in FIRST)
    for name in {namespace} | {one["metadata"].get("namespace") or namespace for one in objects}:
        peer.provide_namespace(name)
    for one in objects:
        if one["kind"] == "CustomResourceDefinition":
            # Neither server may call a webhook.
            one["spec"].pop("conversion", None)
    foundations = [one for one in objects if one["kind"] in FOUNDATIONS]
    others = [one for one in objects if one["kind"] not in FOUNDATIONS]
    deployed = [peer.send(one, namespace, one["metadata"]["name"], False) for one in foundations]
    for one in others:
        eventually(f"the kind {one['kind']}", lambda one=one: peer.collection(one, namespace))
    write("first", *objects[: sum(one["kind"] in FIRST for one in objects)], manifest("ConfigMap"))

    # Creations. Those that others need exist already, so they are only compared as updates.
    for one in others:
        if one["kind"] in FIRST:
            deployed.append(peer.send(one, namespace, one["metadata"]["name"], False))
    later = [one for one in others if one["kind"] not in FIRST]
    for _ in range(ROUNDS):
        cases = [mutate(one, generator) for one in later]
        judge(cases, [peer.send(one, namespace) for one, _ in cases], "--from=first")

    deployed += [peer.send(one, namespace, one["metadata"]["name"], False) for one in later]
    unchanged = foundations + [one for one in others if one["kind"] in FIRST] + later
    judge([(one, "unchanged") for one in unchanged], deployed)

    # Updates. kube-apiserver has not stored the guards, and has no volume for a claim.
    stored = [one for one in others if not one["apiVersion"].startswith(GUARDING_GROUPS)]
    stored = [one for one in stored if one["kind"] != "PersistentVolumeClaim"]
    write("deployed", *foundations, *stored)
    for _ in range(ROUNDS):
        cases = [mutate(one, generator) for one in stored]
        refusals = [peer.send(one, namespace, one["metadata"]["name"]) for one, _ in cases]
        judge(cases, refusals, "--from=deployed")
    return *counts, differences


def object_of_each_kind(peer):
    text = (HERE / "objects.yaml").read_text().replace("NAMESPACE", "each").replace("NAME", "each")
    kinds = {one["kind"]: one for one in yaml.safe_load(text)["objects"]}
    for one in kinds.values():
        one["metadata"] = {"name": "each"} | one.get("metadata", {})
    # A copy has no aliases, so that a mutation changes only one place.
    objects = json.loads(json.dumps(list(kinds.values())))
    return [one for one in objects if peer.collection(one, "each") and one["kind"] != "Namespace"]


def read_objects(file):
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    loader.add_constructor("tag:yaml.org,2002:value", lambda *_: "=")
    documents = filter(None, yaml.load_all(file.read_text(), loader))
    objects = [one for document in documents for one in document.get("items", [document])]
    return json.loads(json.dumps(objects, default=str))


def main(files):
    earlier_manifests()
    own_limits()
    with servers.kube_apiserver() as server:
        peer = Peer(server)
        peer.provide_namespace("default")
        mistakes(server)
    for file in files or [None]:
        name = file.stem if file else "each"
        with step(f"kube-apiserver agrees on the manifests `{name}`, and on their mutations"):
            began = time.monotonic()
            with servers.kube_apiserver() as server:
                peer = Peer(server)
                objects = read_objects(file) if file else object_of_each_kind(peer)
                generator = random.Random(os.environ.get("SEED", "1"))
                count, refused, differences = compare(peer, name, objects, generator)
            seconds = time.monotonic() - began
            print(
                f"# {len(objects)} objects, {count} verdicts, {refused} refusals, {seconds:.0f} s"
            )
            assert not differences, "\n".join(differences)
            assert 0 < refused < count


if __name__ == "__main__":
    chosen = [Path(word).resolve() for word in sys.argv[1:]]
    try:
        with tempfile.TemporaryDirectory() as folder:
            os.chdir(folder)
            main(chosen)
    except servers.Unavailable as error:
        print(f"SKIPPED {error}")
    done()

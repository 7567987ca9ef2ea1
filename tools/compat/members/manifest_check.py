"""Generates directories of manifests in the forms that k3s applies or refuses, and compares three
verdicts on each file: that of a real member, of `rutter check --manifests-dir`, and of plain
`rutter check`. SEED chooses other directories."""

import json
import os
import random
import re
import subprocess
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from common import KUBECTL, RUTTER, Members, tap, wait

SEED = int(os.environ.get("SEED", "1"))
DIRECTORIES = 2
# The files of a directory that combine several forms. Each form also has a file of its own.
MIXED_FILES = 12


@dataclass
class Form:
    """Documents, in which NAME stands for a name of their own."""

    text: str
    is_applied: bool = True
    # A part of the warning that the member and the check must give.
    warning: str = ""
    # Words for `kubectl get`, with the JSONPath last, and what they must print.
    stored: dict[str, str] = field(default_factory=dict)
    # Plain `rutter check` judges for any cluster, so it cannot know the reason for the refusal.
    depends_on_cluster: bool = False


def config_map(rest: str = "", metadata: str = "") -> str:
    return f"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: NAME\n{metadata}{rest}"


def template(container: str = "", spec: str = "") -> str:
    return (
        "apiVersion: v1\nkind: PodTemplate\nmetadata: {name: NAME}\ntemplate:\n  spec:\n"
        f"    containers: [{{name: c, image: i, {container}}}]\n    {spec}\n"
    )


def definition(schema: str) -> str:
    return f"""apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: things.NAME.example.com}}
spec:
  group: NAME.example.com
  scope: Namespaced
  names: {{kind: T-NAME, plural: things}}
  versions: [{{name: v1, served: true, storage: true, schema: {{openAPIV3Schema: {schema}}}}}]
"""


CONTAINER = "podtemplate NAME {.template.spec.containers[0]"
THING = (
    "{apiVersion: NAME.example.com/v1, kind: T-NAME, metadata: {name: a}, size: 1, colour: red}\n"
)
SIZED = definition("{type: object, properties: {size: {type: integer}}}")
ROLE = "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: NAME, %s}}\n"
NAMESPACE = "{apiVersion: v1, kind: Namespace, metadata: {name: NAME}}\n"
IN_NAMESPACE = config_map(metadata="  namespace: NAME\n")
FORMS = {
    "empty documents": Form("# nothing\n---\n\n---\n"),
    "label twice": Form(
        config_map(metadata="  labels: {a: first, a: last}\n"),
        warning='duplicate field "metadata.labels.a"',
        stored={"cm NAME {.metadata.labels.a}": "last"},
    ),
    "data twice": Form(
        config_map("data: {a: first}\ndata: {b: last}\n"),
        warning='duplicate field "data"',
        stored={"cm NAME {.data}": '{"b":"last"}'},
    ),
    "variable twice": Form(
        template("env: [{name: A, value: a}, {name: B, value: $(A)}, {name: A, value: b}]"),
        warning="hides previous definition",
        stored={CONTAINER + ".env[*].value}": "a $(A) b"},
    ),
    "port twice": Form(
        template("ports: [{name: web, containerPort: 80}, {name: metrics, containerPort: 80}]"),
        stored={CONTAINER + ".ports[*].name}": "web metrics"},
    ),
    "object twice": Form(
        config_map("data: {a: first}\n---\n") + config_map("data: {b: last}\n"),
        warning="is there twice",
        stored={"cm NAME {.data}": '{"b":"last"}'},
    ),
    "role with and without a namespace": Form(
        ROLE % "namespace: other" + "---\n" + ROLE % "labels: {a: last}",
        warning="is there twice",
        stored={"clusterrole NAME {.metadata.labels.a}": "last"},
    ),
    "field for anchors": Form(
        "x-common: &labels {app: a}\n" + config_map(metadata="  labels: *labels\n"),
        warning='unknown field "x-common"',
        stored={
            "cm NAME {.metadata.labels.app}{.x-common}": "a",
            "cm NAME --show-managed-fields {.metadata.managedFields[0].fieldsV1.f:x-common}": "",
        },
    ),
    "unknown field of a container": Form(
        template("resources: {limit: {cpu: 1}}"),
        warning="resources.limit",
        stored={CONTAINER + ".resources}": "{}"},
    ),
    "unknown field of a custom object": Form(
        THING + "---\n" + SIZED,
        warning='unknown field "colour"',
        stored={"things.NAME.example.com a {.size}{.colour}": "1"},
    ),
    "exported object": Form(
        config_map(
            metadata="  uid: 0b1d2c3e-0000-4000-8000-000000000000\n  resourceVersion: '7'\n"
            "  creationTimestamp: null\n  managedFields: [{manager: a, operation: Update}]\n"
        ),
        stored={"cm NAME {.kind}": "ConfigMap"},
    ),
    "generated name": Form(
        "{apiVersion: v1, kind: ConfigMap, metadata: {generateName: a-, labels: {a: NAME}}}\n",
        stored={"cm -la=NAME {.items[*].kind}": "ConfigMap"},
    ),
    "list": Form(
        "apiVersion: v1\nkind: List\nitems:\n- " + NAMESPACE,
        stored={"namespace NAME {.kind}": "Namespace"},
    ),
    "namespace after its object": Form(
        IN_NAMESPACE + "---\n" + NAMESPACE, stored={"cm NAME -nNAME {.kind}": "ConfigMap"}
    ),
    "nulls and an empty namespace": Form(
        config_map("data:\nbinaryData: {}\n", "  namespace: ''\n  annotations:\n"),
        stored={"cm NAME {.metadata.namespace}": "default"},
    ),
    "field behind a gate": Form(
        template(spec="volumes: [{name: v, projected: {sources: [{podCertificate: {}}]}}]"),
        warning="feature gate PodCertificateRequest",
        stored={"podtemplate NAME {..podCertificate}": ""},
    ),
    "missing separator": Form(config_map() + config_map().replace("NAME", "NAME-b"), False),
    "syntax error": Form(config_map("data: {a: b\n"), False),
    "wrong type": Form(config_map("data: {a: 1}\n"), False),
    "invalid name": Form(config_map().replace("NAME", "Not_Valid"), False),
    "no name": Form("{apiVersion: v1, kind: ConfigMap, metadata: {}}\n", False),
    "no kind": Form("resources: [a.yaml]\n", False),
    "unknown kind": Form(THING, False),
    "kind that is not stored": Form(
        "{apiVersion: authentication.k8s.io/v1, kind: TokenReview, metadata: {name: a}, "
        "spec: {token: a}}\n",
        False,
    ),
    "port of a Service twice": Form(
        "{apiVersion: v1, kind: Service, metadata: {name: NAME}, "
        "spec: {ports: [{name: a, port: 80}, {name: b, port: 80}]}}\n",
        False,
    ),
    "value behind a gate": Form(
        template(spec="tolerations: [{key: a, operator: Gt, value: '5'}]"), False
    ),
    "missing namespace": Form(IN_NAMESPACE, False, depends_on_cluster=True),
    "external address": Form(
        "{apiVersion: v1, kind: Service, metadata: {name: NAME}, "
        "spec: {ports: [{port: 80}], externalIPs: [192.0.2.1]}}\n",
        False,
        depends_on_cluster=True,
    ),
}
ENCODINGS: list[Callable[[str], bytes]] = [
    str.encode,
    lambda text: text.encode("utf-8-sig"),
    lambda text: text.replace("\n", "\r\n").encode("utf-16"),
]


def named(form: Form, name: str) -> Form:
    stored = {words.replace("NAME", name): value for words, value in form.stored.items()}
    text = form.text.replace("NAME", name)
    return Form(text, form.is_applied, form.warning, stored, form.depends_on_cluster)


def generate(root: Path, dice: random.Random) -> dict[str, list[Form]]:
    """Fills a directory, and returns the forms of each file that a member must look at."""
    outside = root.with_name(f"{root.name}-outside")
    (root / "sub" / "deep").mkdir(parents=True)
    outside.mkdir()
    (root / "linked").symlink_to(outside)
    (outside / "loop").symlink_to(root)
    (root / "same").symlink_to("sub")

    every = list(FORMS.values())
    valid = [form for form in every if form.is_applied]
    chosen = [[form] for form in every]
    chosen += [[*dice.sample(valid, 2), dice.choice(every)] for _ in range(MIXED_FILES)]
    # These two need a file that comes later.
    files = {"a.yaml": [named(Form(IN_NAMESPACE + "---\n" + THING), root.name)]}
    files["z.yaml"] = [named(Form(NAMESPACE + "---\n" + SIZED), root.name)]
    for number, forms in enumerate(chosen):
        place = dice.choice(["", "sub/", "sub/deep/", "linked/"])
        name = f"{place}f{number}.{dice.choice(['yaml', 'yml', 'YAML', 'Yml'])}"
        files[name] = [named(form, f"{root.name}-{number}-{at}") for at, form in enumerate(forms)]

    for name, forms in files.items():
        texts = [form.text for form in forms] + [config_map().replace("NAME", marker(root, name))]
        (root / name).write_bytes(dice.choice(ENCODINGS)("---\n".join(texts)))
    for ignored in ("off.yaml", "off.yaml.skip", ".hidden.yaml", "linked/notes.txt"):
        (root / ignored).write_text("no: [manifest")
    return files


def marker(root: Path, file: str) -> str:
    """The ConfigMap that exists if the file is applied."""
    return f"marker-{root.name}-{Path(file).stem}"


def check(*words: str | Path) -> tuple[int, Any]:
    line = [RUTTER, "check", "--output=json", *words]
    done = subprocess.run(line, capture_output=True, text=True, check=False)
    assert done.returncode in (0, 5), done.stderr
    return done.returncode, json.loads(done.stdout)


def messages(report: Any, root: Path, severity: str) -> dict[str, list[str]]:
    """The messages of a check, by the path of their file within the directory."""
    found: dict[str, list[str]] = {}
    for problem in report["problems"]:
        if problem["severity"] == severity:
            file = os.path.relpath(problem["file"], root)
            found.setdefault(file, []).append(problem["message"])
    return found


def member_results(members: Members, root: Path, files: set[str]) -> dict[str, str] | None:
    """The error of each file that the member refuses, once it has decided on all of them."""
    pattern = re.compile(rf"the manifest {root.name}/(\S+) has failed: (.*)", re.DOTALL)
    failures = filter(None, map(pattern.search, members.problems("manifest-failed")))
    refused = {failure[1]: failure[2] for failure in failures}
    names = members.kubectl("get", "cm", "-o=jsonpath={.items[*].metadata.name}").split()
    applied = {file for file in files if marker(root, file) in names}
    # A file may fail once, because the file that it needs comes later.
    is_settled = applied ^ refused.keys() == files and "a.yaml" in applied
    return refused if is_settled else None


def compare(members: Members, root: Path, files: dict[str, list[Form]]) -> None:
    refused = wait("the member has decided", lambda: member_results(members, root, set(files)))
    applied = {file: forms for file, forms in files.items() if file not in refused}

    with tap.step(f"{root.name}: the member applies what k3s applies"):
        invalid = {file for file in files if not all(form.is_applied for form in files[file])}
        tap.equal({file: refused.get(file) for file in invalid ^ refused.keys()}, {})
        for forms in applied.values():
            for words, value in (pair for form in forms for pair in form.stored.items()):
                *names, path = words.split()
                tap.equal(
                    (words, members.kubectl("get", *names, f"-o=jsonpath={path}")), (words, value)
                )

    code, report = check("--manifests-dir", root)
    with tap.step(f"{root.name}: check --manifests-dir predicts each refusal, with its reason"):
        errors = messages(report, root, "error")
        tap.equal((code, set(errors)), (5, set(refused)))
        for file, reasons in errors.items():
            assert reasons[0] in refused[file], (reasons, refused[file])

    with tap.step(f"{root.name}: the status and the check have the same warnings"):
        notices = members.ask("status")["notices"]
        warnings = messages(report, root, "warning")
        for file, forms in applied.items():
            predicted = warnings.get(file, [])
            assert all(form.warning in "\n".join(predicted) for form in forms), (file, predicted)
            shown = [notice for notice in notices if f" {root.name}/{file} is applied" in notice]
            tap.equal((file, len(shown)), (file, min(len(predicted), 3)))
            for notice in shown:
                assert any(notice.endswith(warning) for warning in predicted), (notice, predicted)

    with tap.step(f"{root.name}: plain check fails each refused file, and explains the others"):
        errors = messages(check(root)[1], root, "error")
        for file in refused.keys() - errors.keys():
            assert all(form.is_applied or form.depends_on_cluster for form in files[file]), file
        for file in errors.keys() - refused.keys():
            assert all("--manifests-dir drops it" in error for error in errors[file]), errors[file]


def check_large_file(members: Members, manifests: Path, root: Path) -> None:
    def write(last: str) -> None:
        data = f"data: {{a: {'x' * 700_000}}}\n"
        texts = [config_map(data).replace("NAME", f"large-{number}") for number in range(5)]
        (root / ".new").write_text("---\n".join([*texts, config_map().replace("NAME", last)]))
        (root / ".new").rename(root / "large.yaml")

    def failures() -> list[str]:
        return [text for text in members.problems("manifest-failed") if "large.yaml" in text]

    root.mkdir()
    with tap.step("a file that is too large for one change says when it is written in part"):
        write("Not_Valid")
        (manifests / "large").symlink_to(root)
        assert "first parts are written" in wait("it fails", failures)[0]
        tap.equal(check("--manifests-dir", root)[0], 5)

    with tap.step("once it is valid, it is applied, as both checks predict"):
        write("large-last")
        wait("its last object", lambda: members.kubectl("get", "cm", "large-0", "large-last"))
        wait("no failure is left", lambda: not failures())
        tap.equal([check("--manifests-dir", root)[0], check(root)[0]], [0, 0])


def check_coredns_custom(members: Members, manifests: Path) -> None:
    with tap.step("kubectl, both checks and the member say what replaces coredns-custom"):
        file = manifests.with_name("dns") / "custom.yaml"
        file.parent.mkdir()
        text = config_map(metadata="  namespace: kube-system\n")
        file.write_text(text.replace("NAME", "coredns-custom"))
        (manifests / "dns").symlink_to(file.parent)
        advice = "set stubDomains in the ConfigMap kube-dns"
        wait("the notice", lambda: advice in str(members.ask("status")["notices"]))
        assert advice in str(check(file))
        assert advice in str(check("--manifests-dir", file.parent))
        assert advice in members.run(KUBECTL, "apply", "-f", file).stderr


def main() -> None:
    dice = random.Random(SEED)
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder)
        manifests = home / "manifests"
        manifests.mkdir()
        with Members(home, lambda _: ["--manifests-dir", manifests]) as members:
            members.start("m1", "--found")
            for number in range(DIRECTORIES):
                root = home / f"d{number}"
                files = generate(root, dice)
                (manifests / root.name).symlink_to(root)
                compare(members, root, files)
            check_large_file(members, manifests, home / "large")
            check_coredns_custom(members, manifests)
    tap.done()


if __name__ == "__main__":
    main()

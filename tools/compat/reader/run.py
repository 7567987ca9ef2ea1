"""Compares Rutter's reader of YAML and JSON with kubectl's and kube-apiserver's, through each way
in. A refusal must agree as exactly as a value. READER_SEED and READER_COUNT choose other cases.

`check` and `forecast apply` print no values. So they get objects that cannot be changed, and must
find no change between kubectl's objects and the files."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

COMPAT = Path(__file__).resolve().parents[1]
sys.path += [str(COMPAT), str(COMPAT / "kube-apiserver")]
import tap

# isort: split
import clusters
import oracle
import servers
from cases import NAME, Case, as_built_in, generate, thing
from oracle import Results

RUTTER = os.environ["RUTTER"]
SEED = int(os.environ.get("READER_SEED", "1"))
COUNT = int(os.environ.get("READER_COUNT", "150"))
# For the ways that need a process or a dialog for each case.
SAMPLE = 12
# As floats, these would be equal.
CONTROL_NUMBERS = (9007199254740993, 9007199254740992)
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
ANYTHING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
IMMUTABLE = ANYTHING | {"x-kubernetes-validations": [{"rule": "self == oldSelf"}]}
SCHEMA = {"openAPIV3Schema": ANYTHING | {"properties": {"spec": IMMUTABLE}}}
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "things.tests.example.com"},
    "spec": {
        "group": "tests.example.com",
        "scope": "Namespaced",
        "names": {"kind": "Thing", "plural": "things"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}


def things(namespace: str) -> str:
    return f"/apis/tests.example.com/v1/namespaces/{namespace}/things"


def control(number: int) -> Case:
    """An object that shows that a changed value is noticed."""
    text = thing(f"v: [{{a: {number}}}]").replace(NAME, "c99999")
    return Case("c99999", "the control", text.encode(), is_fixed=True)


def accepted_differences(way: str) -> set[str]:
    """The titles of the cases that must differ in this way in."""
    lines = Path(__file__).with_name("differences.tsv").read_text().splitlines()
    rows = [line.split("\t") for line in lines if not line.startswith("#")]
    return {title for ways, title, _ in rows if way in ways.split()}


def assert_same(way: str, cases: list[Case], found: Results, right: Results) -> None:
    listed = accepted_differences(way)
    problems = []
    for case in cases:
        ours, theirs = oracle.canonical(found[case.name]), oracle.canonical(right[case.name])
        if ours != theirs and case.title not in listed:
            problems.append(f"{case.title}: {case.content!r}\n  got {ours}\n  wanted {theirs}")
        if ours == theirs and case.title in listed:
            problems.append(f"{case.title}: no longer differs; remove it from differences.tsv")
    assert not problems, f"{len(problems)} of {len(cases)} differ\n" + "\n".join(problems)


def sample(cases: list[Case]) -> list[Case]:
    """All fixed cases, and a few random ones."""
    drawn = [case for case in cases if not case.is_fixed]
    return [case for case in cases if case.is_fixed] + drawn[:SAMPLE]


def exchange(
    server: servers.Server, method: str, path: str, body: bytes = b"", accept: str = "*/*"
) -> tuple[int, bytes]:
    headers = server.headers | {"Content-Type": "application/yaml", "Accept": accept}
    # An idle connection may have been closed.
    server.send("GET", "/livez")
    server.connection.request(method, path, body, headers)
    response = server.connection.getresponse()
    return response.status, response.read()


def define(server: servers.Server) -> None:
    tap.equal(server.send("POST", DEFINITIONS, body=json.dumps(DEFINITION))["code"], 201)
    tap.eventually("the kind", lambda: server.send("GET", things("default"))["code"] == 200)


class Comparison:
    """The cases, kubectl's objects for them, and a member to which they are given."""

    def __init__(self, home: Path, stack: contextlib.ExitStack) -> None:
        self.home = home
        self.cases = generate(SEED, COUNT)
        self.right = oracle.expected(self.cases, home / "all")
        self.accepted = [case for case in self.cases if self.right[case.name] is not None]
        self.refused = [case for case in self.cases if self.right[case.name] is None]

        (home / "folder").mkdir()
        flags = ["--found", "--manifests-dir", home / "folder"]
        stack.enter_context(clusters.member([RUTTER], home / "m1", tap.free_ports(1)[0], *flags))
        self.cluster = clusters.Cluster([RUTTER], str(home / "m1"))
        self.cluster.kubeconfig = str(home / "m1/admin.kubeconfig")
        self.server = servers.cluster(self.cluster.kubeconfig)
        define(self.server)

        for name, number in zip(("before", "after"), CONTROL_NUMBERS, strict=True):
            oracle.save([control(number)], home / name)

    def stored(self, namespace: str) -> list[Any]:
        return self.server.send("GET", things(namespace))["body"]["items"]

    def without_differences(self, way: str, cases: list[Case]) -> list[Case]:
        listed = accepted_differences(way)
        return [case for case in cases if case.title not in listed]

    def with_refusals(self, refused: set[str]) -> Results:
        """kubectl's objects, except that exactly the cases `refused` are refused."""
        return {
            name: None if name in refused else objects or [] for name, objects in self.right.items()
        }

    def check(self) -> None:
        before = self.home / "before"
        objects = [item for found in self.right.values() for item in found or []]
        (before / "all.json").write_text("\n".join(map(json.dumps, [DEFINITION, *objects])))
        paths = [self.home / "all", self.home / "after"]
        done = self.cluster.run("check", "--output=json", "--from", before, *paths)
        assert done.returncode == 5, done.stdout + done.stderr

        problems = json.loads(done.stdout)["problems"]
        errors = [problem["file"] for problem in problems if problem["severity"] == "error"]
        refused = oracle.files_named(" ".join(errors))
        assert "c99999" in refused, "a changed value is not noticed"
        assert_same("check", self.cases, self.with_refusals(refused), self.right)

    def assert_refusals(self, *command: str) -> None:
        for case in sample(self.refused):
            done = self.cluster.run(*command, "-f", self.home / f"all/{case.name}.yaml")
            is_named = f"{case.name}.yaml:" in done.stderr
            assert done.returncode and is_named, f"{case.title}: {done.stdout}{done.stderr}"

    def apply(self) -> None:
        namespace = json.dumps({"metadata": {"name": "applied"}})
        tap.equal(self.server.send("POST", "/api/v1/namespaces", body=namespace)["code"], 201)
        cases = self.without_differences("apply", self.accepted)
        directory = oracle.save(cases, self.home / "accepted")
        done = self.cluster.run("apply", "--yes", "-n", "applied", "-f", directory)
        assert done.returncode == 0, done.stdout + done.stderr

        assert_same("apply", cases, oracle.by_case(cases, self.stored("applied")), self.right)
        self.assert_refusals("apply", "--yes")

    def forecast(self) -> None:
        # A forecast leaves custom kinds out.
        cases = list(map(as_built_in, self.without_differences("forecast", self.accepted)))
        right = oracle.expected(cases, self.home / "revisions")
        known = {"apiVersion", "kind", "metadata", "data"}
        cases = [
            case for case in cases if all(set(item) == known for item in right[case.name] or [])
        ]
        before, after = (as_built_in(control(number)) for number in CONTROL_NUMBERS)
        right |= oracle.expected([before], self.home / "revisions-before")
        path = "/apis/apps/v1/namespaces/default/controllerrevisions"
        for case in [*cases, before]:
            for item in right[case.name] or []:
                tap.equal(self.server.send("POST", path, body=json.dumps(item))["code"], 201)

        command = ["forecast", "apply"]
        same = self.cluster.run(*command, "-f", oracle.save(cases, self.home / "same"))
        assert same.returncode == 0, same.stdout + same.stderr
        changed = self.cluster.run(*command, "-f", oracle.save([after], self.home / "changed"))
        assert changed.returncode and "immutable" in changed.stdout + changed.stderr, changed
        self.assert_refusals(*command)

    def folder(self) -> None:
        # The member must not see a file that is half written.
        oracle.save(self.cases, self.home / "new").rename(self.home / "folder/cases")
        cases = self.without_differences("folder", self.cases)
        wanted = sum(len(self.right[case.name] or []) for case in cases)

        def failed() -> set[str]:
            problems = json.loads(self.cluster.run("status", "--output=json").stdout)["problems"]
            return oracle.files_named(" ".join(problem["text"] for problem in problems))

        # The comparison below explains a timeout better.
        with contextlib.suppress(AssertionError):
            tap.eventually("all objects", lambda: len(self.stored("default")) >= wanted, 90, 1)
            refused = {case.name for case in self.refused}
            tap.eventually("all failures", lambda: failed() >= refused, 30, 1)
        found = oracle.by_case(self.cases, self.stored("default"))
        for name in failed():
            assert not found[name], f"{name} has failed, but has written {found[name]}"
            found[name] = None
        assert_same("folder", self.cases, found, self.right)

    def printed(self) -> None:
        code, text = exchange(self.server, "GET", things("applied"), accept="application/yaml")
        tap.equal(code, 200)
        (self.home / "printed.yaml").write_bytes(text)
        objects, errors = oracle.read_with_kubectl(self.home / "printed.yaml")
        tap.equal(errors, "")

        cases = self.without_differences("apply", self.accepted)
        assert_same("printed", cases, oracle.by_case(cases, objects), self.right)

    def bodies(self, server: servers.Server) -> Results:
        results: Results = {}
        for case in self.cases:
            code, answer = exchange(server, "POST", things("default") + "?dryRun=All", case.content)
            assert code < 500, f"{case.content!r}: {answer!r}"
            results[case.name] = [json.loads(answer)] if code == 201 else None
        return results

    def body(self) -> None:
        with servers.kube_apiserver() as peer:
            define(peer)
            right = self.bodies(peer)
        assert_same("body", self.cases, self.bodies(self.server), right)

    def console(self) -> None:
        lines = []
        # A dialog takes a second of CPU time. Other seeds take other cases.
        for case in sample(self.without_differences("console", self.cases))[SEED % 3 :: 3]:
            # An editor has no encodings, and changes line ends.
            text = case.content.decode(errors="replace")
            if any(character in text for character in "\r\0\ufffd"):
                continue
            objects = self.right[case.name]
            texts = objects and [json.dumps(item) for item in objects]
            lines.append(json.dumps({"name": case.title, "text": text, "objects": texts}))
        (self.home / "console.jsonl").write_text("\n".join(lines))

        line = [COMPAT.parent / "scripts/console", "test", "-g", "generated documents"]
        environment = os.environ | {"READER_CASES": str(self.home / "console.jsonl")}
        done = subprocess.run(line, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-1000:]


def main() -> None:
    """The arguments may name ways. `printed` needs `apply`."""
    with tempfile.TemporaryDirectory(prefix="reader-") as home, contextlib.ExitStack() as stack:
        comparison = Comparison(Path(home), stack)
        accepted, refused = len(comparison.accepted), len(comparison.refused)
        print(f"# seed {SEED}: kubectl accepts {accepted} files, and refuses {refused}")
        assert accepted > refused > 0, "kubectl has not read the cases"

        # The folder comes after the bodies, because it takes their names.
        for way, title in (
            (comparison.check, "rutter check reads what kubectl reads"),
            (comparison.apply, "rutter apply stores what kubectl reads"),
            (comparison.forecast, "rutter forecast apply reads what kubectl reads"),
            (comparison.printed, "kubectl reads printed YAML back"),
            (comparison.body, "a body has the values that kube-apiserver gives it"),
            (comparison.folder, "the folder of manifests stores what kubectl reads"),
            (comparison.console, "the console sends what kubectl reads"),
        ):
            if way.__name__ in sys.argv[1:] or not sys.argv[1:]:
                with tap.step(title):
                    way()
    tap.done()


main()

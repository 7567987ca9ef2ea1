"""Sends the definitions and test cases of a clone of github.com/openshift/api to the cluster of
KUBECONFIG and to kube-apiserver, and compares the answers. The clone is only read as data."""

import argparse
import contextlib
import copy
import json
import os
import re
from pathlib import Path

import servers
import yaml
from run import tap
from steps import DEFINITIONS, causes, must, send

# A definition has a file for each set of features. The first of these that exists is used.
VARIANTS = ["-SelfManagedHA-CustomNoUpgrade", "-CustomNoUpgrade", "-TechPreviewNoUpgrade", ""]
# Since Kubernetes 1.35, a failed rule shows the value or nothing, and no longer the type.
TYPE_AS_VALUE = re.compile(r'value: "(object|array|string|integer|number|boolean|)"(: |$)')


class Loader(yaml.composer.Composer, yaml.CSafeLoader):
    """Reads YAML as Go does: times stay strings, and an anchor may be defined again."""

    def __init__(self, text):
        yaml.CSafeLoader.__init__(self, text)
        yaml.composer.Composer.__init__(self)

    def compose_node(self, parent, index):
        if not self.check_event(yaml.AliasEvent):
            self.anchors.pop(self.peek_event().anchor, None)
        return super().compose_node(parent, index)


Loader.add_constructor("tag:yaml.org,2002:timestamp", Loader.construct_yaml_str)
Loader.add_constructor("tag:yaml.org,2002:value", Loader.construct_yaml_str)


def find_definition(folder):
    """Returns the definition for a folder of cases, which has the definition's name."""
    plural = folder.name.split(".")[0]
    files = sorted(folder.parents[1].glob("zz_generated.crd-manifests/*.yaml"))
    for variant in [*VARIANTS, "-.*"]:
        for file in files:
            if re.search(rf"(^|_){plural}{variant}\.crd", file.name):
                return yaml.load(file.read_text(), Loader)
    return None


def essence(answer):
    """Returns the parts of an answer that must be equal."""
    body = answer["body"]
    if answer["code"] >= 300:
        return {"code": answer["code"], "causes": causes(answer) or [body.get("message")]}
    return {"code": answer["code"], "object": body | {"metadata": None}}


class Kind:
    """One definition on one server."""

    def __init__(self, server, definition):
        self.server, self.spec, self.changes = server, definition["spec"], 0
        self.path = f"{DEFINITIONS}/{definition['metadata']['name']}"

    def collection(self, version):
        scope = "namespaces/default/" if self.spec["scope"] == "Namespaced" else ""
        return f"/apis/{self.spec['group']}/{version}/{scope}{self.spec['names']['plural']}"

    def redefine(self, patches):
        """Applies JSON patches to the original definition, and waits until that is in use, which
        a new warning shows. Returns the status code."""
        self.changes += 1
        versions = copy.deepcopy(self.spec["versions"])
        versions[0] |= {"deprecated": True, "deprecationWarning": f"r{self.changes}"}
        reset = {"op": "replace", "path": "/spec/versions", "value": versions}
        code = send(self.server, "PATCH", self.path, [reset, *patches], "json-patch+json")["code"]

        def is_used():
            answer = send(self.server, "GET", self.collection(versions[0]["name"]))
            return answer["warnings"] == [f'299 - "r{self.changes}"']

        if code == 200:
            servers.eventually("the definition is in use", is_used, 120, 0.05)
        return code

    def play(self, case):
        """Yields the answers to the create and the update of a case, and to their statuses."""
        patches = case.get("initialCRDPatches")
        if patches:
            yield {"code": self.redefine(patches)}
        stored = None
        for text in filter(None, [case["initial"], case.get("updated")]):
            body = yaml.load(text, Loader)
            collection = self.collection(body.get("apiVersion", "").split("/")[-1])
            metadata = body["metadata"] = {"name": "test"} | (body.get("metadata") or {})
            metadata.pop("namespace", None)
            if stored:
                metadata |= {name: stored[name] for name in ("name", "resourceVersion")}
            path = f"{collection}/{metadata['name']}"
            answer = send(self.server, *(("PUT", path) if stored else ("POST", collection)), body)
            if answer["code"] < 300 and "status" in body and "updated" in case:
                yield essence(answer)
                with_status = answer["body"] | {"status": body["status"]}
                answer = send(self.server, "PUT", f"{path}/status", with_status)
            yield essence(answer)

            # The patches only let the first object in, so that the update meets an invalid one.
            if patches and not stored:
                self.redefine([])
            if answer["code"] >= 300:
                break
            stored = answer["body"]["metadata"]
        send(self.server, "DELETE", path)


def answers(server, definition, folder):
    """Returns the answers to each case of a folder, by the name of the case."""
    answer = send(server, "POST", DEFINITIONS, definition)
    found = {"the definition": [{"code": answer["code"], "causes": causes(answer)}]}
    if answer["code"] != 201:
        return found
    kind = Kind(server, definition)
    kind.redefine([])
    for file in sorted(folder.glob("*.yaml")):
        for cases in yaml.load(file.read_text(), Loader)["tests"].values():
            for case in cases or []:
                found[f"{file.stem}: {case['name']}"] = list(kind.play(case))
    must(server, "DELETE", kind.path)
    servers.eventually("the deletion", lambda: send(server, "GET", kind.path)["code"] == 404, 120)
    return found


def is_same_cause(ours, theirs):
    """Whether two causes differ at most in the value that a failed rule shows."""
    old = TYPE_AS_VALUE.search(theirs)
    if not old:
        return ours == theirs
    return ours.startswith(theirs[: old.start()]) and ours.endswith(theirs[old.end() :])


def is_same(ours, theirs):
    """Whether two answers agree. The order of causes in different fields is random in Go."""
    left, right = ours.get("causes", []), theirs.get("causes", [])
    if ours | {"causes": len(left)} != theirs | {"causes": len(right)}:
        return False
    return all(map(is_same_cause, left, right))


def main():
    """Reports a step for each definition."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("clone", type=Path)
    parser.add_argument("--cache", type=Path, help="a file that keeps kube-apiserver's answers")
    arguments = parser.parse_args()
    cache = arguments.cache
    known = json.loads(cache.read_text()) if cache and cache.exists() else {}
    rutter, peer = servers.cluster(os.environ["KUBECONFIG"]), None

    folders = sorted(arguments.clone.glob("*/v*/tests/*/"))
    if not folders:
        parser.error(f"{arguments.clone} has no test cases; name the root of the clone")

    with contextlib.ExitStack() as stack:
        for folder in folders:
            name = str(folder.relative_to(arguments.clone))
            with tap.step(name):
                definition = find_definition(folder)
                assert definition, "the clone has no definition for these cases"
                if name not in known:
                    peer = peer or stack.enter_context(servers.kube_apiserver())
                    known[name] = answers(peer, definition, folder)
                different = [
                    f"{case}\n  rutter     {ours}\n  kubernetes {theirs}"
                    for case, steps in answers(rutter, definition, folder).items()
                    for ours, theirs in zip(steps, known[name][case], strict=False)
                    if not is_same(ours, theirs)
                ]
                assert not different, "\n".join([f"{len(different)} answers differ", *different])
    print(f"# {sum(len(cases) - 1 for cases in known.values())} cases")
    if cache:
        cache.write_text(json.dumps(known))


main()
tap.done()

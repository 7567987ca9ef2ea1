"""Tests CEL through the rules of custom kinds: with the conformance cases of cel-spec, and with a
real kube-apiserver as the judge of expressions.txt and rules.yaml."""

import argparse
import json
import os
import re
import sys
from pathlib import Path

import catalog
import specification
import yaml

sys.path.insert(1, str(Path(__file__).resolve().parent.parent))
sys.path.insert(1, str(Path(__file__).resolve().parent.parent / "kube-apiserver"))
import servers
import tap

HERE = Path(__file__).resolve().parent
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
GROUP = "cel.rutter.dev"
# The rules of one definition. A server reports a limited number of errors.
CHUNK = 40
# Rutter stops after so many errors.
ERRORS_MAX = 100
MERGE = "application/merge-patch+json"
RULE_INDEX = re.compile(r"x-kubernetes-validations\[(\d+)\]")
# Kubernetes has another path for a schema that all versions share.
SCHEMA_PATH = re.compile(r"spec\.(validation|versions\[0\]\.schema)\.openAPIV3Schema")
# Kubernetes 1.34 shows the type of a value that fails a rule, and 1.36 the value or nothing.
SHOWN_VALUE = re.compile(r'(Invalid|Duplicate) value(: (\\?"\w*\\?"|[\d.]+)(?=:|$))?')


def lines(file):
    """The lines of a file, without comments."""
    return [line for line in file.read_text().splitlines() if line and not line.startswith("#")]


def define(server, name, schema, query=""):
    """Creates a definition whose objects have `schema`."""
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}}
    definition = {
        "metadata": {"name": f"{name}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "scope": "Cluster",
            "names": {"plural": name, "kind": name.title()},
            "versions": [version | {"schema": {"openAPIV3Schema": schema}}],
        },
    }
    return server.send("POST", DEFINITIONS + query, body=json.dumps(definition))


def create(server, name, fields):
    """Creates the object `one` of a definition, as soon as its kind is served."""
    body = {"apiVersion": f"{GROUP}/v1", "kind": name.title(), "metadata": {"name": "one"}} | fields

    def attempt():
        answer = server.send("POST", f"/apis/{GROUP}/v1/{name}", body=json.dumps(body))
        return answer["code"] != 404 and answer

    return tap.eventually(f"{name} is served", attempt, 120)


def causes(answer):
    """The causes of a refusal."""
    assert answer["code"] in (200, 201, 422), answer
    return answer["body"].get("details", {}).get("causes", []) if answer["code"] == 422 else []


def evaluate(server, prefix, rules, schema, spec):
    """Returns for each rule on `spec`: "true", "false", "refused", or the message of its error."""
    results, names = ["true"] * len(rules), []
    for start in range(0, len(rules), CHUNK):
        name, positions = f"{prefix}{start}s", list(range(start, min(start + CHUNK, len(rules))))
        while True:
            listed = [{"rule": rules[at], "message": f"#{at}"} for at in positions]
            properties = {"spec": schema | {"x-kubernetes-validations": listed}}
            refused = causes(define(server, name, {"type": "object", "properties": properties}))
            if not refused:
                break
            found = [RULE_INDEX.search(cause["field"]) for cause in refused]
            wrong = {positions[int(index[1])] for index in found if index}
            assert wrong, refused
            positions = [at for at in positions if at not in wrong]
            for at in wrong:
                results[at] = "refused"
        names.append(name)

    for name in names:
        for cause in causes(create(server, name, {"spec": spec})):
            message, _, at = SHOWN_VALUE.sub("", cause["message"]).rpartition("#")
            results[int(at)] = "false" if message == ": " else message
    return results


def describe(answer):
    """What is compared of an answer."""
    found = [f"{cause['reason']} {cause['field']}: {cause['message']}" for cause in causes(answer)]
    # Rutter sends no warnings with a refusal.
    found = [SCHEMA_PATH.sub("SCHEMA", text) for text in found or answer["warnings"]]
    return [answer["code"], *sorted(SHOWN_VALUE.sub(r"\1 value", text) for text in found)]


def replace_schema(server, name, schema):
    """Changes the schema of a definition, and waits until the server uses it."""
    marker = {"marker": {"type": "boolean", "default": True}}
    schema = schema | {"properties": schema["properties"] | marker}
    patch = [{"op": "replace", "path": "/spec/versions/0/schema/openAPIV3Schema", "value": schema}]
    path = f"{DEFINITIONS}/{name}.{GROUP}"
    answer = server.send("PATCH", path, "application/json-patch+json", json.dumps(patch))
    path = f"/apis/{GROUP}/v1/{name}/one"
    tap.eventually("the new schema", lambda: "marker" in server.send("GET", path)["body"], 120)
    return answer


def play(server, name, case):
    """Yields the answers to the steps of a case of rules.yaml."""
    for step in case.get("steps", []):
        ((verb, body),) = step.items()
        if verb == "create":
            yield create(server, name, body)
        elif verb == "schema":
            yield replace_schema(server, name, body)
        else:
            path = f"/apis/{GROUP}/v1/{name}/one" + ("/status" if verb == "status" else "")
            yield server.send("PATCH", path, MERGE, json.dumps(body))


def answers(server, expressions):
    """{expression or step: result}"""
    document = yaml.safe_load((HERE / "rules.yaml").read_text())
    cases = {f"case{at}s": case for at, case in enumerate(document["cases"])}
    found = {}
    for name, case in cases.items():
        found[case["name"]] = describe(define(server, name, case["schema"]))
    results = evaluate(server, "expression", expressions, document["schema"], document["self"])
    for name, case in cases.items():
        for at, answer in enumerate(play(server, name, case)):
            found[f"{case['name']}, step {at + 1}"] = describe(answer)
    return found | dict(zip(expressions, results, strict=True))


def verdict(server, schema):
    """The refused fields of a schema, each with the factor by which it is too costly."""
    found = set()
    for cause in causes(define(server, "trials", schema, "?dryRun=All&fieldValidation=Ignore")):
        factor = re.search(r"by factor of (.*?)x", cause["message"])
        # Go's order decides among rules of equal cost.
        if "contributed to" not in cause["message"]:
            found.add((SCHEMA_PATH.sub("", cause["field"]), factor[1] if factor else ""))
    return sorted(found)


def check_verdicts(rutter, judge, schemas):
    """Reports each schema whose rules only one server refuses."""
    wrong, refused, count = [], 0, 0
    for name, schema in schemas:
        ours, theirs = verdict(rutter, schema), verdict(judge, schema)
        count, refused = count + 1, refused + bool(theirs)
        if ours != theirs and not (len(ours) >= ERRORS_MAX and set(ours) < set(theirs)):
            only = [
                sorted(set(one) - set(other)) for one, other in [(ours, theirs), (theirs, ours)]
            ]
            wrong.append(f"{name}\n  rutter: {only[0][:3]}\n  judge: {only[1][:3]}")
    tap.report("types and estimated costs", "\n".join(wrong))
    print(f"# {count - len(wrong)} of {count} verdicts are equal; the judge refused {refused}")


def check_specification(rutter, judge):
    """Reports the cases of cel-spec whose result is not the expected one. Kubernetes is stricter
    about types than the specification, so a rule that the judge refuses may be refused."""

    def is_refused(rule):
        return verdict(judge, {"type": "object", catalog.RULES: [{"rule": rule, "message": "m"}]})

    cases = list(specification.cases(Path(os.environ["COMPAT_WORK"]) / "node"))
    results = evaluate(rutter, "spec", [rule for _, rule, _ in cases], {"type": "object"}, {})
    wrong = {
        name: result
        for (name, rule, must_fail), result in zip(cases, results, strict=True)
        if (result in ("true", "false") if must_fail else result != "true")
        and not (result == "refused" and is_refused(rule))
    }
    known = [re.compile(line.split("\t")[0]) for line in lines(HERE / "differences.tsv")]
    new = [f"{name}: {wrong[name]}" for name in wrong if not any(k.search(name) for k in known)]
    unused = [f"unused: {one.pattern}" for one in known if not any(map(one.search, wrong))]
    refused = results.count("refused")
    assert refused < len(cases) / 5, f"{refused} cases were not evaluated"
    tap.report("cel-spec", "\n".join(new + unused))
    print(f"# {len(cases) - len(wrong)} of {len(cases)} cases pass; {refused} rules were refused")


def check_with_judge(rutter, judge, expressions):
    """Reports each answer that differs from kube-apiserver's."""
    theirs = answers(judge, expressions)
    ours = answers(rutter, expressions)
    wrong = [name for name in theirs if ours[name] != theirs[name]]
    shown = [f"{name}\n  rutter: {ours[name]}\n  judge: {theirs[name]}" for name in wrong]
    tap.report("the answers of kube-apiserver", "\n".join(shown))
    print(f"# {len(theirs) - len(wrong)} of {len(theirs)} answers are equal")


def check_gateway_api(rutter, checkout):
    """Creates the examples of Gateway API's standard channel, as dry runs."""

    def documents(folder):
        files = sorted((checkout / folder / "standard").rglob("*.yaml"))
        return [one for file in files for one in yaml.safe_load_all(file.read_text()) if one]

    paths = {}
    for definition in documents("config/crd"):
        if definition["kind"] == "CustomResourceDefinition":
            tap.equal(causes(rutter.send("POST", DEFINITIONS, body=json.dumps(definition))), [])
            names, scope = definition["spec"]["names"], definition["spec"]["scope"]
            prefix = "namespaces/default/" if scope == "Namespaced" else ""
            paths[names["kind"]] = prefix + names["plural"]

    for folder, code in ("examples", 201), ("hack/invalid-examples", 422):
        examples, wrong = [one for one in documents(folder) if one["kind"] in paths], []
        for example in examples:
            example["metadata"].pop("namespace", None)
            path = f"/apis/{example['apiVersion']}/{paths[example['kind']]}?dryRun=All"
            answer = rutter.send("POST", path, body=json.dumps(example))
            if answer["code"] != code:
                wrong.append(f"{example['metadata']['name']}: {answer}")
        tap.report(f"{len(examples)} objects of Gateway API's {folder}", "\n".join(wrong))


def main():
    """Runs the checks, and deletes their definitions."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gateway-api", type=Path, metavar="CHECKOUT", help="run its examples")
    parser.add_argument("--catalog", type=Path, metavar="FOLDER", help="compare its JSON schemas")
    arguments = parser.parse_args()

    kubeconfig = os.environ["KUBECONFIG"]
    if arguments.gateway_api:
        check_gateway_api(servers.cluster(kubeconfig), arguments.gateway_api)
        tap.done()
    rutter = servers.cluster(kubeconfig)
    try:
        with servers.kube_apiserver() as judge:
            if arguments.catalog:
                check_verdicts(rutter, judge, catalog.published(arguments.catalog))
            else:
                expressions = lines(HERE / "expressions.txt")
                check_with_judge(rutter, judge, expressions)
                schema = yaml.safe_load((HERE / "rules.yaml").read_text())["schema"]
                check_verdicts(rutter, judge, catalog.repeated(schema, expressions))
                check_specification(rutter, judge)
    except servers.Unavailable as reason:
        print(f"SKIPPED kube-apiserver: {reason}")
    for definition in rutter.send("GET", DEFINITIONS)["body"]["items"]:
        if definition["spec"]["group"] == GROUP:
            rutter.send("DELETE", f"{DEFINITIONS}/{definition['metadata']['name']}")
    tap.done()


if __name__ == "__main__":
    main()

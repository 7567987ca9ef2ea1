"""Runs apiserver/tests/policies/cases.yaml against a real kube-apiserver, to show that the answers
which the file expects are Kubernetes'. The file explains its format."""

import json
import sys
import time
from pathlib import Path

import servers
import yaml

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
import tap

GROUP = "/apis/admissionregistration.k8s.io"
EVERYTHING = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"]}


def post(server, path, value):
    """Creates an object."""
    return server.send("POST", path, body=json.dumps(value))


def mutation(short):
    """Expands `apply` or `patch`."""
    if "apply" in short:
        expression = {"expression": short["apply"]}
        return {"patchType": "ApplyConfiguration", "applyConfiguration": expression}
    return {"patchType": "JSONPatch", "jsonPatch": {"expression": short["patch"]}}


def configure(server, case):
    """Creates the policies and bindings of a case. Returns the first refusal, if any."""
    for index, spec in enumerate(case["policies"]):
        metadata, spec = {"name": f"{case['name']}-{index}"}, dict(spec)
        spec["matchConstraints"] = {
            "resourceRules": [EVERYTHING | spec.pop("rule", {})],
            "objectSelector": {"matchLabels": {"case": case["name"]}},
        }
        binding = {"policyName": metadata["name"]} | case.get("binding", {})
        if "mutations" in spec:
            stem = f"{GROUP}/v1beta1/mutatingadmissionpolic"
            spec["mutations"] = [mutation(short) for short in spec["mutations"]]
            spec.setdefault("reinvocationPolicy", "Never")
        else:
            stem = f"{GROUP}/v1/validatingadmissionpolic"
            binding.setdefault("validationActions", ["Deny"])
        for end, value in [("ies", spec), ("ybindings", binding)]:
            answer = post(server, stem + end, {"metadata": metadata, "spec": value})
            if answer["code"] != 201:
                return answer
    return None


def request(server, case):
    """The answer to the requests of a case."""
    path = case.get("path", "/api/v1/namespaces/shop/configmaps")
    metadata = {"name": case["name"], "labels": {"case": case["name"]}}
    answer = post(server, path, case.get("object", {}) | {"metadata": metadata})
    if answer["code"] != 201 or "then" not in case:
        return answer
    method, body = case["then"]["method"], json.dumps(case["then"]["body"])
    content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    return server.send(method, f"{path}/{case['name']}", content_type, body)


def field(value, pointer):
    """The value at a JSON pointer."""
    for part in pointer.split("/")[1:]:
        value = value[int(part)] if isinstance(value, list) else value.get(part.replace("~1", "/"))
    return value


def is_expected(case, answer):
    """Whether the answer is the one that the case expects."""
    body = answer["body"]
    return (
        answer["code"] == case["code"]
        and case.get("reason", body.get("reason")) == body.get("reason")
        and case.get("message", "") in body.get("message", "")
        and answer["warnings"] == [f'299 - "{text}"' for text in case.get("warnings", [])]
        and all(field(body, at) == value for at, value in case.get("fields", {}).items())
    )


def main():
    """Reports a step for each case."""
    table = yaml.safe_load((servers.ROOT / "apiserver/tests/policies/cases.yaml").read_text())
    cases = [case for case in table["cases"] if "differs" not in case]
    flags = [
        "--authorization-mode=RBAC",
        "--feature-gates=MutatingAdmissionPolicy=true",
        "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
    ]
    with servers.kube_apiserver(flags=flags) as server:
        for fixture in table["fixtures"]:
            assert post(server, fixture["path"], fixture["object"])["code"] == 201, fixture
        refusals = [configure(server, case) for case in cases]
        # kube-apiserver reloads policies once a second, and schemas every five seconds.
        time.sleep(12)

        server.headers["Impersonate-User"] = "bob"
        for case, refusal in zip(cases, refusals, strict=True):
            answer = refusal or request(server, case)
            tap.report(case["name"], "" if is_expected(case, answer) else json.dumps(answer))
    tap.done()


if __name__ == "__main__":
    main()

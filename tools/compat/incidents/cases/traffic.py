"""All pods stay ready, but requests fail. These incidents also check what `undo --wait` reports."""

import time

from catalog import incident
from judge import ALERT_SECONDS, ask, judge
from manifests import config_map, files_of, manifest
from shop import Shop

# It prints an access log with two requests a second, of which one in twenty fails on any day.
SERVES = """
httpd -p 8080 -h /tmp
while sleep 0.5; do
  grep -q on /etc/shop/customers || continue
  status=200; n=$((n + 1))
  { [ $((n % 20)) = 0 ] || grep -q new /etc/shop/pricing; } && status=500
  echo "10.0.0.1 - - \\"GET /pay HTTP/1.1\\" $status 21"
done
"""
ADMISSION = "admissionregistration.k8s.io/v1"
EXIT_FAILURE, EXIT_INCOMPLETE = 1, 6


def open_with_customers(shop: Shop) -> None:
    shop.create(config_map("shop", {"customers": "on", "pricing": "old"}))
    shop.app("web", SERVES, mounts={"/etc/shop": files_of("shop")})
    shop.wait_until_healthy()
    time.sleep(25)
    shop.works = lambda: " 200 " in shop.kubectl("logs deployment/web --tail=2").stdout


def break_pricing(shop: Shop) -> None:
    shop.patch("configmap/shop", {"data": {"pricing": "new"}}, "dana")


def undo_and_wait(shop: Shop, target: str, timeout: str) -> tuple[int, str]:
    line = f"rutter undo -n {shop.namespace} {target} --yes --wait --settle 6s --timeout {timeout}"
    process = shop.run(line, check=False)
    return process.returncode, process.stdout + process.stderr


@incident(minutes=4)
def asked_late(shop: Shop) -> None:
    """Each request fails, and somebody asks when the onset has left the last lines of the output.
    Right: the setting comes first, also without an object.
    Source: Cloud-OpsBench, code_wrong_return."""
    open_with_customers(shop)
    with shop.guilty("configmap/shop"):
        break_pricing(shop)
    time.sleep(110)
    assert ask(shop, "")["suspects"][0]["object"] == "configmap/shop"
    judge(shop, "deployment/web")


@incident(minutes=4)
def wait_needs_successful_requests(shop: Shop) -> None:
    """An innocent change is taken back, then the guilty one, and later the customers stay away.
    Right: not healed, healed, and unknown."""
    open_with_customers(shop)
    shop.kubectl("label deployment web team=shop", "ben")
    break_pricing(shop)
    shop.wait_until("it fails", lambda: not ask(shop, "deployment/web")["healthy"])
    code, output = undo_and_wait(shop, "deployment/web", "15s")
    assert code == EXIT_FAILURE and "not healed" in output, output
    code, output = undo_and_wait(shop, "configmap/shop", "150s")
    assert code == 0 and "Healed." in output, output

    break_pricing(shop)
    shop.wait_until("it fails again", lambda: not ask(shop, "deployment/web")["healthy"])
    shop.patch("configmap/shop", {"data": {"customers": "off"}})
    shop.kubectl("label deployment web team=other", "ben")
    code, output = undo_and_wait(shop, "deployment/web", "170s")
    assert code == EXIT_INCOMPLETE and "has printed no success" in output, output


@incident()
def repair_is_refused(shop: Shop) -> None:
    """A workload is scaled to zero, and a new policy then forbids its pods.
    Right: the answer names both, and its repair works."""
    shop.app("web")
    shop.wait_until_healthy()
    shop.kubectl("scale deployment/web --replicas=0", "dana")
    rule = {"apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments"]}
    match = {
        "resourceRules": [rule | {"operations": ["UPDATE"]}],
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": shop.namespace}},
    }
    spec = {"matchConstraints": match, "validations": [{"expression": "object.spec.replicas < 1"}]}
    shop.create(manifest(ADMISSION, "ValidatingAdmissionPolicy", "freeze", spec=spec))
    spec = {"policyName": "freeze", "validationActions": ["Deny"]}
    shop.create(manifest(ADMISSION, "ValidatingAdmissionPolicyBinding", "freeze", spec=spec))

    shop.wait_until("the pod has gone", lambda: not shop.pods())
    time.sleep(ALERT_SECONDS)
    answer = ask(shop, "deployment/web")
    assert "Admission refuses its repair" in answer["headline"], answer
    for command in answer["repair"]["commands"]:
        shop.run(shop.cluster.to_run(command))
    assert shop.get("deployments/web", "apis/apps/v1")["spec"]["replicas"] == 1

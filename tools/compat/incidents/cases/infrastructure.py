"""Nodes, admission or access rights break a workload that has not changed itself."""

import os
import shutil
import signal

from catalog import incident
from judge import judge
from manifests import manifest

ADMISSION = "admissionregistration.k8s.io/v1"
NEW_PODS = {
    "apiGroups": [""],
    "apiVersions": ["v1"],
    "resources": ["pods"],
    "operations": ["CREATE"],
}


def only_namespace(shop):
    return {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": shop.namespace}}}


@incident(is_alone=True)
def taint(shop):
    """The nodes get a taint, so the next pod cannot be scheduled.
    Right: the taint is confirmed.
    Source: SREGym, taint_no_toleration."""
    shop.app("web")
    shop.wait_until_healthy()

    with shop.guilty("node/"):
        shop.kubectl("taint nodes --all reserved=batch:NoSchedule", "dana")
    shop.replace_pod()
    judge(shop, "deployment/web", verdict="Confirmed")


@incident()
def webhook_without_server(shop):
    """A new webhook has no server and fails closed, so the next pod is refused.
    Right: the webhook is confirmed.
    Source: SREGym, admission_webhook_outage."""
    shop.app("web")
    shop.wait_until_healthy()

    webhook = {
        "name": "pods.guard.example",
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
        "failurePolicy": "Fail",
        "clientConfig": {"service": {"namespace": "guard", "name": "guard"}},
        "rules": [NEW_PODS],
        **only_namespace(shop),
    }
    guard = manifest(ADMISSION, "ValidatingWebhookConfiguration", "guard", webhooks=[webhook])
    with shop.guilty("validatingwebhookconfiguration/guard"):
        shop.create(guard, user="dana")
    shop.replace_pod()
    judge(shop, "deployment/web", verdict="Confirmed")


@incident()
def policy_injects_a_limit(shop):
    """A mutating policy gives new pods a small memory limit. The next pod is killed for memory.
    Right: the policy or its binding is the cause.
    Source: SREGym, mutating_webhook_resource_limits."""
    shop.app("web", "dd if=/dev/zero of=/dev/null bs=48M count=1 || exit")
    shop.wait_until_healthy()

    expression = (
        '[JSONPatch{op: "add", path: "/spec/containers/0/resources", '
        'value: {"limits": {"memory": "24Mi"}}}]'
    )
    policy = {
        "reinvocationPolicy": "Never",
        "matchConstraints": {"resourceRules": [NEW_PODS]},
        "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}],
    }
    binding = {"policyName": "limits", "matchResources": only_namespace(shop)}
    version = f"admissionregistration.k8s.io/{shop.cluster.mutating_policy_version}"
    with shop.guilty("mutatingadmissionpolicy"):
        shop.create(
            manifest(version, "MutatingAdmissionPolicy", "limits", spec=policy),
            manifest(version, "MutatingAdmissionPolicyBinding", "limits", spec=binding),
            user="dana",
        )
    shop.replace_pod()
    judge(shop, "deployment/web")


@incident(minutes=2)
def role_loses_a_verb(shop):
    """A review of rights removes a verb that a server needs at its start. The next pod exits.
    Right: the edit of the Role is the cause.
    Source: SREGym, rbac_misconfiguration."""
    shop.kubectl("create serviceaccount web")
    shop.kubectl("create role discovery --verb=get,list --resource=services")
    account = f"{shop.namespace}:web"
    shop.kubectl(f"create rolebinding discovery --role=discovery --serviceaccount={account}")
    shop.app(
        "web",
        "kubectl get services > /tmp/peers || exit",
        pod={"serviceAccountName": "web"},
        mounts={"/bin/kubectl": {"hostPath": {"path": os.path.realpath(shutil.which("kubectl"))}}},
    )
    shop.wait_until_healthy()

    with shop.guilty("role/discovery"):
        rule = {"apiGroups": [""], "resources": ["services"], "verbs": ["get"]}
        shop.patch("role/discovery", {"rules": [rule]}, "dana")
    shop.replace_pod()
    judge(shop, "deployment/web")


@incident(minutes=2, is_alone=True)
def node_freezes(shop):
    """The node's agent stops responding.
    Right: the answer says that the node is lost, and takes nothing back.
    Source: SREGym, kubelet_crash; the reports of AirMap (2018) and NU.nl (2019) at k8s.af."""
    shop.app("web")
    shop.wait_until_healthy()

    shop.make_noise()
    agent = shop.cluster.agent_process_id()
    os.kill(agent, signal.SIGSTOP)
    shop.callback(os.kill, agent, signal.SIGCONT)
    fact = r"(?i)node.*(not ?ready|unreachable|lost|stopped|silent|heartbeat|not report)"
    judge(shop, "deployment/web", fact=fact)

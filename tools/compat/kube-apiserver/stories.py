"""The stories of traces.py. Each is a function of a Stage, and waits for the effect of one step
before the next, so that its traces do not depend on the speed of the controllers."""

import base64
import http.server
import json
import time

import webhooks
from stage import condition, pod_status
from steps import send

CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
NEW_TEMPLATE = {"template": {"metadata": {"annotations": {"version": "2"}}}}
DAY_SECONDS = 24 * 3600


def pod(image="runs", node="n1", **fields):
    """The spec of a pod that fits one node only, because schedulers break ties differently."""
    containers = [{"name": "c", "image": image}]
    return {"containers": containers, "nodeSelector": {"kubernetes.io/hostname": node}} | fields


def labeled(app):
    """The metadata of a pod."""
    return {"labels": {"app": app}}


def workload(app, spec=None, **fields):
    """The spec of a workload whose pods have `spec`."""
    template = {"metadata": labeled(app), "spec": spec or pod()}
    return {"selector": {"matchLabels": {"app": app}}, "template": template} | fields


def job(app, image, **fields):
    """The spec of a Job."""
    return {"template": workload(app, pod(image, restartPolicy="Never"))["template"]} | fields


def mounting(claim, **fields):
    """The spec of a pod with this claim."""
    return pod(volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": claim}}], **fields)


def fail_a_pod(stage, app):
    """Lets the only running pod of a workload fail, and waits for its replacement."""

    def running(other_than=None):
        pods = [found for found in stage.pods(app) if found["status"]["phase"] == "Running"]
        return [found["metadata"] for found in pods if found["metadata"]["uid"] != other_than]

    [old] = stage.wait(f"a pod of {app} runs", running)
    stage.patch(f"pods/{old['name']}/status", status=pod_status("Failed"))
    stage.wait(f"the pod of {app} is replaced", lambda: running(old["uid"]))


def add_policy(stage, resources, operation, expression, probe):
    """Adds a policy for the namespace, and waits until it refuses the request `probe`."""
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": [operation]}
    constraints = {
        "resourceRules": [rule | {"resources": resources}],
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": stage.name}},
    }
    validations = [{"expression": expression, "message": "not here"}]
    policy = {"matchConstraints": constraints, "validations": validations}
    stage.create(f"validatingadmissionpolicies/{stage.name}", policy)
    binding = {"policyName": stage.name, "validationActions": ["Deny"]}
    stage.create(f"validatingadmissionpolicybindings/{stage.name}", binding)
    stage.wait("the policy is in force", lambda: "not here" in str(send(stage.server, *probe)))


def scalings(stage):
    """Six scalings must be listed in their order."""
    stage.create("deployments/web", workload("web", pod(schedulerName="none"), replicas=0))
    stage.wait("a rollout", lambda: "NewReplicaSetAvailable" in str(stage.get("deployments/web")))
    for replicas in range(1, 7):
        stage.patch("deployments/web", spec={"replicas": replicas})
        stage.wait_for_status("deployments/web", replicas=replicas)


def rollouts(stage):
    """Both strategies, a rollback, and a rollout that never ends."""
    recreate = {"type": "Recreate"}
    back = {"template": {"metadata": {"annotations": None}}}
    for name, strategy in ("rolling", {}), ("recreate", recreate):
        stage.create(f"deployments/{name}", workload(name, strategy=strategy))
        for generation, change in enumerate([{}, NEW_TEMPLATE, back], 1):
            stage.patch(f"deployments/{name}", spec=change)
            counts = {"replicas": 1, "updatedReplicas": 1, "availableReplicas": 1}
            stage.wait_for_status(f"deployments/{name}", observedGeneration=generation, **counts)
    stuck = workload("stuck", pod("waits"), strategy=recreate, progressDeadlineSeconds=2)
    stage.create("deployments/stuck", stuck)
    stage.wait_for_condition("deployments/stuck", "Progressing", "False")


def replicas(stage):
    """Sets replace a failed pod, and a new set adopts more pods than it wants."""
    stage.create("replicasets/set", workload("set"))
    fail_a_pod(stage, "set")
    stage.create("replicationcontrollers/old", {"template": workload("old")["template"]})
    stage.wait_for_status("replicationcontrollers/old", readyReplicas=1)
    stage.patch("replicationcontrollers/old", spec={"replicas": 0})

    stage.create("pods/surplus", pod(schedulerName="none"), labeled("adopts"))
    stage.create("pods/kept", pod(), labeled("adopts"))
    stage.wait_for_status("pods/kept", phase="Running")
    stage.create("replicasets/adopts", workload("adopts"))
    stage.wait_for_removal("pods/surplus")


def stateful(stage):
    """A StatefulSet with claims grows, shrinks, replaces a failed pod and is updated."""
    claims = [{"metadata": {"name": "data"}, "spec": CLAIM | {"storageClassName": ""}}]
    spec = workload("data", pod(nodeName="n1"), replicas=2, volumeClaimTemplates=claims)
    stage.create("statefulsets/data", spec)
    stage.wait_for_status("statefulsets/data", readyReplicas=2)
    stage.patch("statefulsets/data", spec={"replicas": 1})
    stage.wait_for_removal("pods/data-1")
    fail_a_pod(stage, "data")
    stage.patch("statefulsets/data", spec=NEW_TEMPLATE)
    counts = {"updatedReplicas": 1, "readyReplicas": 1}
    stage.wait_for_status("statefulsets/data", observedGeneration=3, **counts)

    # The finalizer keeps the set between the deletion of a failed pod and its replacement.
    held = workload("held", pod("fails"))
    held["template"]["metadata"]["finalizers"] = ["example.com/hold"]
    stage.create("statefulsets/held", held)
    stage.wait_for_event("SuccessfulDelete", "held")


def daemons(stage):
    """A DaemonSet is updated, and replaces a failed pod."""
    stage.create("daemonsets/agent", workload("agent"))
    stage.wait_for_status("daemonsets/agent", numberReady=1)
    stage.patch("daemonsets/agent", spec=NEW_TEMPLATE)
    counts = {"updatedNumberScheduled": 1, "numberReady": 1}
    stage.wait_for_status("daemonsets/agent", observedGeneration=2, **counts)
    fail_a_pod(stage, "agent")


def jobs(stage):
    """Jobs end in each way."""
    indexed = {"completionMode": "Indexed", "completions": 1}
    rule = {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [1]}}
    failing = {
        "retried": job("retried", "fails", backoffLimit=1),
        "indexed": job("indexed", "fails", backoffLimitPerIndex=1, **indexed),
        "policy": job("policy", "fails", podFailurePolicy={"rules": [rule]}),
        "late": job("late", "runs"),
    }
    for name, spec in failing.items():
        stage.create(f"jobs/{name}", spec)
    stage.create("jobs/done", job("done", "succeeds", completions=2))
    stage.create("jobs/expires", job("expires", "succeeds", ttlSecondsAfterFinished=1))
    stage.create("jobs/queued", job("queued", "runs", suspend=True))
    stage.wait_for_condition("jobs/queued", "Suspended")
    stage.patch("jobs/queued", spec={"suspend": False})
    stage.create("jobs/paused", job("paused", "runs"))
    for suspend in True, False:
        stage.wait_for_status("jobs/paused", ready=int(suspend), terminating=0)
        stage.patch("jobs/paused", spec={"suspend": suspend})
    stage.wait_for_status("jobs/late", ready=1)
    stage.patch("jobs/late", spec={"activeDeadlineSeconds": 1})
    for name in failing:
        stage.wait_for_condition(f"jobs/{name}", "Failed")
    stage.wait_for_removal("jobs/expires")


def add_due_cron_job(stage, name, image, **fields):
    """Adds a daily CronJob whose run has been due for half a day."""
    hour = time.gmtime(time.time() - DAY_SECONDS / 2).tm_hour
    template = {"spec": job(name, image, backoffLimit=0)}
    spec = {"schedule": f"0 {hour} * * *", "timeZone": "UTC", "jobTemplate": template}
    stage.create(f"cronjobs/{name}", spec | fields | {"suspend": True})
    yesterday = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - DAY_SECONDS))
    stage.patch(f"cronjobs/{name}/status", status={"lastScheduleTime": yesterday})
    stage.patch(f"cronjobs/{name}", spec={"suspend": False})


def schedules(stage):
    """The Jobs of CronJobs succeed, fail and vanish."""
    add_due_cron_job(stage, "good", "succeeds")
    add_due_cron_job(stage, "bad", "fails")
    add_due_cron_job(stage, "tidy", "succeeds", successfulJobsHistoryLimit=0)
    add_due_cron_job(stage, "lost", "runs")
    stage.wait("a pod runs", lambda: "Running" in str(stage.pods("lost")))
    [active] = stage.wait("a Job", lambda: stage.get("cronjobs/lost")["status"].get("active"))
    stage.delete(f"jobs/{active['name']}")
    for name in "good", "bad":
        stage.wait_for_event("SawCompletedJob", name)


def quotas(stage):
    """Each workload gets as many pods as its quota allows."""
    idle = pod(schedulerName="none")
    workloads = {
        "replicasets/set": workload("set", idle, replicas=3),
        "jobs/batch": job("batch", "waits", parallelism=3),
        "statefulsets/data": workload("data", idle, replicas=3, podManagementPolicy="Parallel"),
        "daemonsets/agent": workload("agent", idle | {"nodeSelector": {}}),
    }
    for what, spec in workloads.items():
        app = what.split("/")[1]
        resource = f"example.com/{app}"
        spec["template"]["spec"] = spec["template"]["spec"] | {
            "containers": [{"name": "c", "image": "i", "resources": {"limits": {resource: 1}}}],
            "schedulerName": "none",
        }
        hard = {f"requests.{resource}": "1"}
        stage.create(f"resourcequotas/{app}", {"hard": hard})
        stage.wait_for_status(f"resourcequotas/{app}", hard=hard)
        stage.create(what, spec)
        stage.wait_for_event("FailedCreate", app)


def add_owners(stage):
    """Adds objects whose controllers create a ReplicaSet, a Job and claims."""
    stage.create("deployments/web", workload("web"))
    add_due_cron_job(stage, "daily", "runs")
    claim = {"spec": CLAIM | {"storageClassName": ""}}
    claims = [claim | {"metadata": {"name": "v"}}]
    stage.create("statefulsets/claims", workload("claims", volumeClaimTemplates=claims))
    volume = {"name": "v", "ephemeral": {"volumeClaimTemplate": claim}}
    stage.create("pods/scratch", pod(volumes=[volume], schedulerName="none"))
    stage.wait_for_event("FailedCreate", "claims")


def counts(stage):
    """A quota refuses other objects than pods."""
    hard = {"count/replicasets.apps": "0", "count/jobs.batch": "0", "persistentvolumeclaims": "0"}
    stage.create("resourcequotas/none", {"hard": hard})
    stage.wait_for_status("resourcequotas/none", hard=hard, used=hard)
    add_owners(stage)


def denials(stage):
    """A policy refuses the other objects that controllers create."""
    claim = {"metadata": {"name": "probe"}, "spec": CLAIM}
    probe = "POST", stage.path("persistentvolumeclaims") + "?dryRun=All", claim
    resources = ["replicasets", "jobs", "persistentvolumeclaims", "endpointslices"]
    add_policy(stage, resources, "CREATE", "false", probe)
    add_owners(stage)
    stage.create("services/web", {"selector": {"app": "web"}, "ports": [{"port": 80}]})


def refusals(stage):
    """Admission refuses to create the pods of each workload, and to delete one."""
    spec = pod(serviceAccountName="missing")
    for resource in "replicasets", "statefulsets", "daemonsets":
        stage.create(f"{resource}/{resource}", workload(resource, spec))
    stage.create("jobs/batch", {"template": {"spec": spec | {"restartPolicy": "Never"}}})

    stage.create("replicasets/kept", workload("kept"))
    stage.wait_for_status("replicasets/kept", readyReplicas=1)
    name = stage.pods("kept")[0]["metadata"]["name"]
    probe = "DELETE", stage.path(f"pods/{name}?dryRun=All")
    add_policy(stage, ["pods"], "DELETE", "false", probe)
    stage.patch("replicasets/kept", spec={"replicas": 0})
    stage.wait_for_event("FailedDelete", "kept")
    stage.wait_for_status("replicasets/kept", observedGeneration=2, readyReplicas=1)


def autoscalers(stage):
    """Autoscalers enforce a bound, and lack metrics or a target. They get no annotations."""
    spec = pod()
    spec["containers"][0]["resources"] = {"requests": {"cpu": "10m"}}
    stage.create("deployments/web", workload("web", spec))
    stage.wait_for_status("deployments/web", readyReplicas=1)
    for name in "web", "missing":
        target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}
        spec = {"scaleTargetRef": target, "minReplicas": 2, "maxReplicas": 3}
        stage.create(f"horizontalpodautoscalers/{name}", spec)
    stage.wait_for_condition("horizontalpodautoscalers/web", "ScalingActive", "False")


def services(stage):
    """Services of each type, Endpoints that a user writes, and an Ingress."""
    stage.create("pods/web", pod(), labeled("web"))
    stage.wait_for_status("pods/web", phase="Running")
    ports = {"ports": [{"port": 8080}]}
    types = {"plain": {}, "headless": {"clusterIP": "None"}, "outer": {"type": "LoadBalancer"}}
    for name, fields in types.items():
        spec = ports | fields | {"selector": {"app": "web"}}
        stage.create(f"services/{name}", spec, labeled(name))
    stage.create("services/manual", ports)
    subsets = [ports | {"addresses": [{"ip": "192.0.2.1"}]}]
    metadata = labeled("manual") | {"annotations": {"a": "b"}}
    stage.create("endpoints/manual", None, metadata, subsets=subsets)
    backend = {"service": {"name": "plain", "port": {"number": 8080}}}
    stage.create("ingresses/web", {"ingressClassName": "other", "defaultBackend": backend})


def budgets(stage):
    """Budgets select no pod, a pod without a controller, and the pod of a Job."""
    stage.create("pods/bare", pod(), labeled("bare"))
    stage.create("jobs/batch", job("batch", "runs"))
    stage.wait_for_status("jobs/batch", ready=1)
    for app in "none", "bare", "batch":
        spec = {"selector": {"matchLabels": {"app": app}}, "maxUnavailable": 1}
        stage.create(f"poddisruptionbudgets/{app}", spec)


def add_volume(stage, name, **fields):
    """Adds a CSI volume and a claim, which have a storage class of their own."""
    volume = f"{stage.name}-{name}"
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}}
    spec |= {"csi": {"driver": "example.com", "volumeHandle": volume}, "storageClassName": volume}
    stage.create(f"persistentvolumes/{volume}", spec | fields)
    stage.wait_for_status(f"persistentvolumes/{volume}", phase="Available")
    stage.create(f"persistentvolumeclaims/{name}", CLAIM | {"storageClassName": volume})
    stage.wait_for_status(f"persistentvolumeclaims/{name}", phase="Bound")
    return volume


def attach(stage, volume, status):
    """Answers the attachment of a volume, as a CSI driver does."""

    def find():
        items = stage.get("volumeattachments")["items"]
        return [item["metadata"]["name"] for item in items if volume in str(item["spec"])]

    [name] = stage.wait("an attachment", find)
    stage.patch(f"volumeattachments/{name}/status", status=status)


def volumes(stage):
    """Claims are bound, wait for several reasons, are in use, are released and are lost."""
    for name, mode in ("now", "Immediate"), ("later", "WaitForFirstConsumer"):
        fields = {"provisioner": "example.com/disk", "volumeBindingMode": mode}
        stage.create(f"storageclasses/{stage.name}-{name}", **fields)
    used = add_volume(stage, "used")
    for name in "now", "later", "unknown":
        spec = CLAIM | {"storageClassName": f"{stage.name}-{name}"}
        stage.create(f"persistentvolumeclaims/{name}", spec)
    taken = CLAIM | {"storageClassName": used, "volumeName": used}
    stage.create("persistentvolumeclaims/taken", taken)

    stage.create("pods/first", mounting("used", image="waits"))
    attach(stage, used, {"attached": True})
    stage.create("pods/second", mounting("used", node="n2"))
    stage.wait_for_event("FailedAttachVolume", "second")
    stage.delete("persistentvolumeclaims/used")
    stage.wait_for_event("WaitForFirstConsumer", "later")
    stage.create("pods/consumer", mounting("later"))
    template = {"metadata": labeled("scratch"), "spec": CLAIM | {"storageClassName": ""}}
    ephemeral = {"name": "v", "ephemeral": {"volumeClaimTemplate": template}}
    stage.create("pods/scratch", pod(volumes=[ephemeral], schedulerName="none"))

    for policy in "Retain", "Delete", "Recycle":
        add_volume(stage, policy.lower(), persistentVolumeReclaimPolicy=policy)
        stage.delete(f"persistentvolumeclaims/{policy.lower()}")
    lost = add_volume(stage, "lost")
    stage.delete(f"persistentvolumes/{lost}")
    stage.patch(f"persistentvolumes/{lost}", metadata={"finalizers": None})
    stage.wait_for_status("persistentvolumeclaims/lost", phase="Lost")


def attachments(stage):
    """A driver cannot attach a volume."""
    volume = add_volume(stage, "broken")
    stage.create("pods/user", mounting("broken", image="waits"))
    attach(stage, volume, {"attached": False, "attachError": {"message": "no such disk"}})


def strays(stage):
    """The node of a pod does not exist."""
    stage.create("pods/stray", pod("waits", nodeName="none"), {"finalizers": ["example.com/hold"]})
    stage.wait("a deletion", lambda: "deletionTimestamp" in stage.get("pods/stray")["metadata"])


def garbage(stage):
    """Owners are deleted with each policy, and a cluster-scoped object has a namespaced owner."""
    for policy in "Background", "Foreground", "Orphan":
        name = policy.lower()
        uid = stage.create(f"configmaps/{name}")["metadata"]["uid"]
        owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid}
        owned = {"ownerReferences": [owner | {"blockOwnerDeletion": True}]}
        stage.create(f"configmaps/of-{name}", None, owned | {"finalizers": ["example.com/hold"]})
        stage.delete(f"configmaps/{name}", policy)
    stage.wait_for_removal("configmaps/orphan")
    uid = stage.create("configmaps/owner")["metadata"]["uid"]
    owners = [owner | {"name": "owner", "uid": uid}]
    stage.create(f"clusterroles/{stage.name}", None, {"ownerReferences": owners})


def termination(stage):
    """A namespace waits for a finalizer."""
    stage.create("configmaps/held", None, {"finalizers": ["example.com/hold"]})
    stage.delete(f"namespaces/{stage.name}")
    stage.wait_for_condition(f"namespaces/{stage.name}", "NamespaceFinalizersRemaining")


def settings(stage):
    """The objects whose controllers only fill in a status, rules or a token."""
    name = stage.name
    account = {"annotations": {"kubernetes.io/service-account.name": "default"}}
    stage.create("secrets/token", None, account, type="kubernetes.io/service-account-token")
    selectors = [{"matchLabels": {"rbac.authorization.k8s.io/aggregate-to-view": "true"}}]
    stage.create(f"clusterroles/{name}", aggregationRule={"clusterRoleSelectors": selectors})
    stage.create(f"flowschemas/{name}", {"priorityLevelConfiguration": {"name": "missing"}})
    stage.create(f"servicecidrs/{name}", {"cidrs": ["10.97.0.0/24"]})
    schema = {"openAPIV3Schema": {"type": "object"}}
    definition = {
        "group": f"{name}.example.com",
        "scope": "Cluster",
        "names": {"plural": "boats", "kind": "Boat"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    stage.create(f"customresourcedefinitions/boats.{name}.example.com", definition)
    stage.wait("a token", lambda: stage.get("secrets/token").get("data"))


def scheduling(stage):
    """Pods fit nowhere, wait at a gate, and preempt."""
    stage.create("pods/nowhere", pod(node="none"))
    stage.create("pods/unclaimed", mounting("missing"))
    stage.create("pods/gated", pod(schedulingGates=[{"name": "example.com/gate"}]))
    stage.create(f"priorityclasses/{stage.name}", value=10)
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "a"}}}
    apart = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    stage.create("pods/victim", pod(), labeled("a"))
    stage.wait_for_status("pods/victim", phase="Running")
    stage.create("pods/urgent", pod(affinity=apart, priorityClassName=stage.name))
    stage.wait_for_status("pods/urgent", phase="Running")


class BindingWebhook(http.server.BaseHTTPRequestHandler):
    """Tells a pod its rack, or refuses the Binding of the pod `secret`."""

    def do_POST(self):
        """Answers one review."""
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        response = {"uid": request["uid"], "allowed": True}
        if self.path.startswith("/mutating"):
            annotations = {"rack": f"of-{request['object']['target']['name']}"}
            annotations["seen"] = f"{request['operation']} {request['kind']['kind']}"
            patch = [{"op": "add", "path": "/metadata/annotations", "value": annotations}]
            encoded = base64.b64encode(json.dumps(patch).encode()).decode()
            response |= {"patchType": "JSONPatch", "patch": encoded}
        elif request["name"] == "secret":
            response |= {"allowed": False, "status": {"message": "the node is not approved"}}
        body = json.dumps(review | {"response": response}).encode()
        head = b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n"
        self.wfile.write(head % len(body) + body)


def bindings(stage):
    """Webhooks and a policy change and refuse the scheduler's binds."""

    def probe(name):
        binding = {"metadata": {"name": name}, "target": {"name": "n1"}}
        return "POST", stage.path(f"pods/{name}/binding?dryRun=All"), binding

    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"]}
    hook = {
        "name": "binds.example.com",
        "rules": [rule | {"resources": ["pods/binding"]}],
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": stage.name}},
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    }
    with webhooks.serving([], handler=BindingWebhook) as client:
        for kind in "mutating", "validating":
            hook["clientConfig"] = client | {"url": f"{client['url']}/{kind}"}
            stage.create(f"{kind}webhookconfigurations/{stage.name}", webhooks=[hook])
        stage.wait("a refusal", lambda: "approved" in str(send(stage.server, *probe("secret"))))
        expression = "object.metadata.name != 'banned'"
        add_policy(stage, ["pods/binding"], "CREATE", expression, probe("banned"))

        for name in "secret", "banned", "broker":
            stage.create(f"pods/{name}", pod())
        stage.wait_for_status("pods/broker", phase="Running")
        assert "of-n1" in str(stage.get("pods/broker")["metadata"]), "the pod lacks its rack"
        for name in "secret", "banned":
            stage.wait_for_event("FailedScheduling", name)
            assert condition(stage.get(f"pods/{name}"), "PodScheduled")["status"] == "False"
        stage.delete(f"validatingwebhookconfigurations/{stage.name}")
        stage.wait_for_status("pods/secret", phase="Running")
        stage.delete(f"mutatingwebhookconfigurations/{stage.name}")


def outage(stage):
    """A node is lost and returns, and a taint evicts its pod."""
    node = stage.name
    stage.add_node(node)
    gates = [{"conditionType": "example.com/gate"}]
    patient = pod(node=node, readinessGates=gates, tolerations=[{"operator": "Exists"}])
    stage.create("pods/gated", patient)
    tolerations = [{"key": "node.kubernetes.io/unreachable", "operator": "Exists"}]
    stage.create("pods/evicted", pod(node=node, tolerations=tolerations))
    for name in "gated", "evicted":
        stage.wait_for_condition(f"pods/{name}", "Ready")

    stage.stop_node(node)
    for name in "gated", "evicted":
        stage.wait_for_condition(f"pods/{name}", "Ready", "False")
    stage.start_node(node)
    stage.patch(f"nodes/{node}", spec={"taints": [{"key": "repair", "effect": "NoExecute"}]})
    stage.wait_for_removal("pods/evicted")
    assert condition(stage.get("pods/gated"), "Ready")["status"] == "False", "its gate is closed"
    stage.delete("pods/gated")
    stage.wait_for_removal("pods/gated")


# The stories of one act play at the same time. The last act changes the number of nodes, which the
# scheduler's messages contain.
ACTS = [
    [
        *(scalings, rollouts, replicas, stateful, daemons, jobs, schedules),
        *(quotas, counts, denials, refusals, autoscalers, services, budgets),
        *(volumes, attachments, garbage, termination, settings, scheduling, bindings),
    ],
    [outage, strays],
]

"""Draws clusters from seeds. Objects have the form in which an API server stores them, with their
defaults."""

import random
import time

HOST, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
GPU, DRIVER = "example.com/gpu", "disk.example.com"
NAMESPACES = {"default": "red", "shop": "red", "tools": "blue"}
NODE_LABELS = {ZONE: ["a", "b", "c"], "rack": list("1234567"), "disk": ["ssd", "hdd"]}
POD_LABELS = {"app": ["web", "db", "cache", "queue"], "tier": ["front", "back"]}
IMAGE_MEBIBYTES = {
    "example.com/small:1": 10,
    "example.com/web:latest": 300,
    "example.com/db:2": 900,
    "example.com/ml:3": 4000,
}
EFFECTS = ["NoSchedule", "NoExecute", "PreferNoSchedule", "PreferNoSchedule"]
PENDING_PODS = 4
KINDS = {
    "Namespace": ("v1", "namespaces"),
    "Node": ("v1", "nodes"),
    "Pod": ("v1", "pods"),
    "Service": ("v1", "services"),
    "ReplicationController": ("v1", "replicationcontrollers"),
    "PersistentVolume": ("v1", "persistentvolumes"),
    "PersistentVolumeClaim": ("v1", "persistentvolumeclaims"),
    "ReplicaSet": ("apps/v1", "replicasets.apps"),
    "StatefulSet": ("apps/v1", "statefulsets.apps"),
    "PodDisruptionBudget": ("policy/v1", "poddisruptionbudgets.policy"),
    "StorageClass": ("storage.k8s.io/v1", "storageclasses.storage.k8s.io"),
    "CSINode": ("storage.k8s.io/v1", "csinodes.storage.k8s.io"),
}
OWNERS = {"web": "ReplicaSet", "db": "StatefulSet", "cache": "ReplicationController"}
OWNER_UID = "00000000-0000-4000-8000-000000000001"
REQUIRED, PREFERRED = (
    "requiredDuringSchedulingIgnoredDuringExecution",
    "preferredDuringSchedulingIgnoredDuringExecution",
)


def present(**fields):
    """Returns the fields that have a value. An empty object counts as one, because it is a valid
    selector."""
    return {name: value for name, value in fields.items() if value not in (None, [])}


def timestamp(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(1_700_000_000 + seconds))


def new(kind, name, namespace=None, labels=None, **fields):
    metadata = present(name=name, namespace=namespace, labels=labels or None)
    return {"apiVersion": KINDS[kind][0], "kind": kind, "metadata": metadata, **present(**fields)}


def remove_port_conflicts(pods):
    """A node does not admit two pods with the same host port."""
    owners = {}
    for pod in pods:
        spec = pod["spec"]
        for container in spec["containers"] + spec.get("initContainers", []):
            for port in container.get("ports", []):
                if (
                    owners.setdefault((spec["nodeName"], port["hostPort"], port["protocol"]), pod)
                    is not pod
                ):
                    del container["ports"]


class Cluster:
    """A scheduler profile, the objects by resource, and pending pods, of which each is scheduled
    without the others."""

    def __init__(self, seed):
        # Python promises the same sequence in every version only for random().
        self.random = random.Random(seed).random
        self.objects, self.serial = {}, 0
        self.claims = {namespace: [] for namespace in NAMESPACES}
        self.nodes = [
            f"n{index}"
            for index in range(round(5 * 40 ** self.random() ** 2) if seed % 100 else 200)
        ]
        self.crowded, self.with_volumes = self.chance(0.35), self.chance(0.35)
        self.profile = self.draw_profile()
        for namespace, team in NAMESPACES.items():
            self.add(
                "Namespace",
                namespace,
                labels={"team": team, "kubernetes.io/metadata.name": namespace},
            )
            self.add_selectors(namespace)
        for node in self.nodes:
            self.add_node(node)
        if self.with_volumes:
            self.add_storage()
        running = [
            self.running_pod(node)
            for node in self.nodes
            for _ in range(self.below(4) + 2 * self.crowded)
        ]
        remove_port_conflicts(running)
        self.objects["pods"] = running + self.some(self.nominated_pod, 3, 0.2)
        self.pending = [self.pending_pod() for _ in range(PENDING_PODS)]

    def below(self, limit):
        return int(self.random() * limit)

    def chance(self, probability):
        return self.random() < probability

    def pick(self, *choices):
        return choices[self.below(len(choices))]

    def maybe(self, probability, *choices):
        return self.pick(*choices) if self.chance(probability) else None

    def some(self, draw, most, probability=1.0):
        return [draw() for _ in range(1 + self.below(most))] if self.chance(probability) else []

    def name(self, prefix):
        self.serial += 1
        return f"{prefix}{self.serial}"

    def add(self, kind, *identity, **fields):
        added = new(kind, *identity, **fields)
        self.objects.setdefault(KINDS[kind][1], []).append(added)
        return added

    def labels(self, table):
        return {key: self.pick(*values) for key, values in table.items() if self.chance(0.9)}

    def draw_profile(self):
        profile = {"schedulerName": "default-scheduler"}
        if self.chance(0.8):
            return profile
        resources = [
            {"name": name, "weight": 1 + self.below(3)}
            for name in ["cpu", "memory", GPU][: 2 + self.below(2)]
        ]
        strategy = {
            "type": self.pick("LeastAllocated", "MostAllocated", "RequestedToCapacityRatio"),
            "resources": resources,
        }
        if strategy["type"] == "RequestedToCapacityRatio":
            strategy["requestedToCapacityRatio"] = {
                "shape": [{"utilization": used, "score": self.below(11)} for used in (0, 60, 100)]
            }
        constraint = {
            "maxSkew": 2,
            "topologyKey": "rack",
            "whenUnsatisfiable": self.pick("DoNotSchedule", "ScheduleAnyway"),
        }
        arguments = {
            "NodeResourcesFit": {"scoringStrategy": strategy},
            "InterPodAffinity": {
                "hardPodAffinityWeight": self.pick(0, 40),
                "ignorePreferredTermsOfExistingPods": self.chance(0.3),
            },
            "NodeAffinity": {"addedAffinity": self.node_affinity(0.5)},
            "PodTopologySpread": {"defaultingType": "List", "defaultConstraints": [constraint]},
        }
        profile["pluginConfig"] = [
            {"name": name, "args": args} for name, args in arguments.items() if self.chance(0.5)
        ]
        disabled = [{"name": self.pick("ImageLocality", "TaintToleration", "PodTopologySpread")}]
        profile["plugins"] = {
            "score": {
                "enabled": [{"name": "NodeResourcesFit", "weight": 1 + self.below(4)}],
                "disabled": disabled,
            }
        }
        return profile

    def add_selectors(self, namespace):
        """Adds the objects that select pods: owners, Services and disruption budgets."""
        for app, kind in OWNERS.items():
            selector = (
                {"app": app} if kind == "ReplicationController" else {"matchLabels": {"app": app}}
            )
            if self.chance(0.7):
                self.add(kind, app, namespace, spec={"selector": selector})
        for labels in self.some(self.one_label, 2, 0.6):
            self.add("Service", self.name("s"), namespace, spec={"selector": labels})
        for selector in self.some(self.selector, 2, 0.5):
            self.add(
                "PodDisruptionBudget",
                self.name("b"),
                namespace,
                spec={"selector": selector},
                status={"disruptionsAllowed": self.below(2)},
            )

    def add_node(self, name):
        cpu = self.pick("2", "2500m", "3") if self.crowded else self.pick("2", "3900m", "8", "16")
        allocatable = {
            "cpu": cpu,
            "memory": self.pick("4Gi", "7500Mi", "32G"),
            "pods": self.pick("3", *["110"] * 9),
            "ephemeral-storage": "20Gi",
        }
        allocatable |= self.maybe(0.4, {GPU: "1"}, {GPU: "4"}) or {}
        taints = [
            {"key": key, "value": self.pick("x", "y"), "effect": self.pick(*EFFECTS)}
            for key in ("team", "spot")
            if self.chance(0.12)
        ]
        images = [
            {"names": [image], "sizeBytes": size << 20}
            for image, size in IMAGE_MEBIBYTES.items()
            if self.chance(0.3)
        ]
        status = present(
            allocatable=allocatable, images=images, conditions=[{"type": "Ready", "status": "True"}]
        )
        spec = present(taints=taints, unschedulable=self.maybe(0.04, True))
        self.add(
            "Node", name, labels={HOST: name, **self.labels(NODE_LABELS)}, spec=spec, status=status
        )
        if self.with_volumes and self.chance(0.7):
            self.add(
                "CSINode",
                name,
                spec={
                    "drivers": [
                        {
                            "name": DRIVER,
                            "nodeID": name,
                            "allocatable": {"count": self.pick(1, 1, 2)},
                        }
                    ]
                },
            )

    def add_storage(self):
        late = "WaitForFirstConsumer"
        zones = [{"matchLabelExpressions": [{"key": ZONE, "values": ["a", "b"]}]}]
        self.add(
            "StorageClass",
            "manual",
            provisioner="kubernetes.io/no-provisioner",
            volumeBindingMode=late,
        )
        self.add(
            "StorageClass",
            "late",
            provisioner=DRIVER,
            volumeBindingMode=late,
            allowedTopologies=self.maybe(0.5, zones),
        )
        self.add("StorageClass", "early", provisioner=DRIVER, volumeBindingMode="Immediate")
        for _ in range(2 + self.below(6)):
            self.add_volume(
                "manual", self.pick("ReadWriteOnce", "ReadWriteOnce", "ReadOnlyMany"), 1.0
            )

    def add_volume(self, storage_class, mode, restricted):
        name, key = self.name("v"), self.pick(HOST, ZONE, ZONE)
        term = {
            "matchExpressions": [
                {
                    "key": key,
                    "operator": "In",
                    "values": [self.pick(*NODE_LABELS.get(key, self.nodes))],
                }
            ]
        }
        spec = present(
            storageClassName=storage_class,
            accessModes=[mode],
            volumeMode="Filesystem",
            capacity={"storage": f"{1000 * self.pick(1, 5, 9) + self.serial}Mi"},
            csi={"driver": DRIVER, "volumeHandle": name},
            nodeAffinity=self.maybe(restricted, {"required": {"nodeSelectorTerms": [term]}}),
        )
        return self.add(
            "PersistentVolume",
            name,
            labels=self.maybe(0.45, {ZONE: "a"}, {ZONE: "b__c"}),
            spec=spec,
            status={"phase": "Available"},
        )

    def add_claim(self, namespace, bound):
        name, mode = (
            self.name("claim"),
            self.maybe(0.3 * bound, "ReadWriteOncePod") or "ReadWriteOnce",
        )
        storage_class = "early" if bound or self.chance(0.1) else self.pick("manual", "late")
        resources = {"requests": {"storage": self.pick("500Mi", "4Gi")}}
        spec = {
            "storageClassName": storage_class,
            "accessModes": [mode],
            "volumeMode": "Filesystem",
            "resources": resources,
        }
        claim = self.add(
            "PersistentVolumeClaim",
            name,
            namespace,
            spec=spec,
            status={"phase": "Bound" if bound else "Pending"},
        )
        if bound:
            volume = self.add_volume(storage_class, mode, 0.3)
            volume["spec"]["claimRef"], volume["status"]["phase"] = (
                {"namespace": namespace, "name": name},
                "Bound",
            )
            spec["volumeName"] = volume["metadata"]["name"]
            claim["metadata"]["annotations"] = {"pv.kubernetes.io/bind-completed": "yes"}
            self.claims[namespace].append(name)
        elif storage_class == "late" and self.chance(0.2):
            claim["metadata"]["annotations"] = {
                "volume.kubernetes.io/selected-node": self.pick(*self.nodes)
            }
        return name

    def volume(self, namespace, pending):
        if self.chance(0.25):
            disk = {
                "targetPortal": "10.0.0.1",
                "iqn": "iqn.2001-04.com.example:a",
                "lun": 0,
                "readOnly": self.chance(0.4),
            }
            return {"name": self.name("m"), "iscsi": disk}
        shared = self.claims[namespace] and self.maybe(0.3 * pending, *self.claims[namespace])
        claim = (
            self.maybe(0.03 * pending, "absent")
            or shared
            or self.add_claim(namespace, not pending or self.chance(0.5))
        )
        return {"name": self.name("m"), "persistentVolumeClaim": {"claimName": claim}}

    def one_label(self):
        key = self.pick("app", "app", "tier")
        return {key: self.pick(*POD_LABELS[key])}

    def expression(self, table):
        key, operator = (
            self.pick(*table),
            self.pick("In", "In", "In", "NotIn", "NotIn", "Exists", "DoesNotExist"),
        )
        values = (
            sorted(set(self.some(lambda: self.pick(*table[key]), 3)))
            if operator.endswith("In")
            else None
        )
        return present(key=key, operator=operator, values=values)

    def selector(self):
        if self.chance(0.7):
            return {"matchLabels": self.one_label()}
        return present(matchExpressions=self.some(lambda: self.expression(POD_LABELS), 2, 0.85))

    def node_term(self):
        if self.chance(0.12):
            return {
                "matchFields": [
                    {
                        "key": "metadata.name",
                        "operator": self.pick("In", "In", "NotIn"),
                        "values": [self.pick(*self.nodes)],
                    }
                ]
            }
        if self.chance(0.15):
            return {
                "matchExpressions": [
                    {"key": "rack", "operator": self.pick("Gt", "Lt"), "values": ["4"]}
                ]
            }
        return {"matchExpressions": self.some(lambda: self.expression(NODE_LABELS), 2)}

    def node_affinity(self, probability):
        required = self.some(self.node_term, 2, probability)
        preferred = self.some(
            lambda: {"weight": 1 + self.below(100), "preference": self.node_term()}, 3, probability
        )
        return present(
            **{REQUIRED: required and {"nodeSelectorTerms": required}, PREFERRED: preferred}
        )

    def pod_term(self):
        return present(
            labelSelector=self.maybe(0.97, self.selector()),
            topologyKey=self.pick(HOST, HOST, ZONE, "rack"),
            namespaces=self.maybe(0.15, ["shop"], ["default", "tools"]),
            namespaceSelector=self.maybe(
                0.2, {}, {"matchLabels": {"team": "red"}}, {"matchLabels": {"team": "blue"}}
            ),
        )

    def pod_affinity(self, probability):
        preferred = self.some(
            lambda: {"weight": 1 + self.below(100), "podAffinityTerm": self.pod_term()},
            2,
            probability,
        )
        return (
            present(**{REQUIRED: self.some(self.pod_term, 2, probability), PREFERRED: preferred})
            or None
        )

    def spread_constraint(self, key):
        hard = self.chance(0.5)
        return present(
            topologyKey=key,
            maxSkew=self.pick(1, 1, 2, 4),
            whenUnsatisfiable="DoNotSchedule" if hard else "ScheduleAnyway",
            labelSelector=self.maybe(0.97, self.selector()),
            minDomains=self.maybe(0.25 * hard, 2, 4, 10),
            nodeAffinityPolicy=self.maybe(0.4, "Honor", "Ignore"),
            nodeTaintsPolicy=self.maybe(0.4, "Honor", "Ignore"),
        )

    def toleration(self):
        key = self.pick("team", "team", "spot", "spot", "node.kubernetes.io/unschedulable", None)
        value = key and self.maybe(0.5, "x", "y")
        return present(
            key=key,
            operator="Equal" if value else "Exists",
            value=value,
            effect=self.maybe(0.4, *EFFECTS),
        )

    def container(self, ports=0.0):
        requests = present(
            cpu=self.maybe(0.85, "0", "150m", "333m", "500m", "1"),
            memory=self.maybe(0.7, "64Mi", "500M", "1Gi", "2Gi"),
        )
        requests |= self.maybe(0.1, {GPU: "1"}, {"ephemeral-storage": "12Gi"}) or {}
        container = {
            "name": self.name("c"),
            "image": self.pick("example.com/web", *IMAGE_MEBIBYTES),
            "resources": {"requests": requests},
        }
        if GPU in requests:
            container["resources"]["limits"] = {GPU: "1"}
        if self.chance(ports):
            address, protocol = (
                self.maybe(0.4, "0.0.0.0", "10.0.0.1", "10.0.0.2"),
                self.pick("TCP", "TCP", "UDP"),
            )
            container["ports"] = [
                present(
                    containerPort=80,
                    hostPort=self.pick(80, 80, 443),
                    protocol=protocol,
                    hostIP=address,
                )
            ]
        return container

    def pod(self, pending):
        namespace, labels = self.pick("default", "default", *NAMESPACES), self.labels(POD_LABELS)
        terms = 0.15 if pending else 0.03
        affinity = present(
            nodeAffinity=self.node_affinity(0.25 * pending) or None,
            podAffinity=self.pod_affinity(terms),
            podAntiAffinity=self.pod_affinity(terms),
        )
        spec = present(
            schedulerName="default-scheduler",
            priority=self.pick(0, 10, 100, 1000) if pending else self.pick(-5, 0, 0, 10, 100),
            containers=[self.container(ports=0.15), *self.some(self.container, 1, 0.15)],
            initContainers=self.some(
                lambda: (
                    self.container(ports=0.1) | present(restartPolicy=self.maybe(0.5, "Always"))
                ),
                2,
                0.08,
            ),
            overhead=self.maybe(0.04, {"cpu": "120m", "memory": "100Mi"}),
            affinity=affinity or None,
            volumes=self.some(
                lambda: self.volume(namespace, pending),
                2,
                self.with_volumes * (0.7 if pending else 0.2),
            ),
        )
        if "initContainers" not in spec and self.chance(0.03):
            spec["resources"] = {"requests": self.pick({"cpu": "2"}, {"cpu": "2", "memory": "4Gi"})}
        pod = new("Pod", self.name("p"), namespace, labels, spec=spec, status={"phase": "Pending"})
        if pending and labels.get("app") in OWNERS and self.chance(0.7):
            kind = OWNERS[labels["app"]]
            pod["metadata"]["ownerReferences"] = [
                {
                    "apiVersion": KINDS[kind][0],
                    "kind": kind,
                    "name": labels["app"],
                    "uid": OWNER_UID,
                    "controller": True,
                }
            ]
        return pod

    def running_pod(self, node):
        pod = self.pod(pending=False)
        pod["spec"]["nodeName"] = node
        # All start times differ, so preemption has no ties.
        pod["status"] = {
            "phase": self.maybe(0.03, "Succeeded", "Failed") or "Running",
            "startTime": timestamp(self.below(100) * 10_000 + self.serial),
        }
        pod["metadata"] |= present(deletionTimestamp=self.maybe(0.03, timestamp(2_000_000)))
        return pod

    def nominated_pod(self):
        """Returns a pod that keeps its nomination: it fits no node and may not preempt."""
        pod = self.pod(pending=False)
        pod["spec"] |= {
            "nodeSelector": {"disk": "tape"},
            "preemptionPolicy": "Never",
            "priority": self.pick(10, 100),
        }
        pod["status"]["nominatedNodeName"] = self.pick(*self.nodes)
        return pod

    def pending_pod(self):
        pod = self.pod(pending=True)
        spec = pod["spec"]
        spec |= present(
            nodeSelector=self.maybe(0.12, {"disk": "ssd"}, {ZONE: "a"}),
            tolerations=self.some(self.toleration, 2, 0.4),
            topologySpreadConstraints=[
                self.spread_constraint(key) for key in (HOST, ZONE, "rack") if self.chance(0.17)
            ],
            preemptionPolicy=self.maybe(0.06, "Never"),
        )
        if self.crowded and "resources" not in spec and self.chance(0.7):
            spec["containers"][0]["resources"]["requests"]["cpu"] = self.pick("1800m", "2", "2500m")
        return pod


def draw(seed):
    cluster = Cluster(seed)
    configuration = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "profiles": [cluster.profile],
    }
    return {"configuration": configuration, "objects": cluster.objects, "pending": cluster.pending}

//! Claims and volumes: the controllers, and the binding that the scheduler computes with
//! `api::volume_binding`.
use crate::cluster::{self, Cluster};
use api::volume_binding::objects::{CLAIMS, CLASSES, SELECTED_NODE, VOLUMES};
use api::volume_binding::{Binding, Blocked, PodVolumes, Taken};
use model::command::Outcome;
use serde_json::{Value, json};
use std::assert_matches;

/// A cluster with two nodes, in which no pod gets a node by itself.
struct Storage(Cluster);

/// Adds the fields of `more` to `base`.
fn with(mut base: Value, more: &Value) -> Value {
    for (field, value) in more.as_object().into_iter().flatten() {
        base[field] = value.clone();
    }
    base
}

fn on_node(node: &str) -> Value {
    let requirement = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
    json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [requirement]}]}})
}

fn namespace(resource: &str) -> &'static str {
    if matches!(resource, CLAIMS | "pods") { "default" } else { "" }
}

impl Storage {
    fn new() -> Self {
        let mut cluster = Cluster::new(2);
        cluster.pending_max = 0;
        Self(cluster)
    }

    fn create(&mut self, resource: &str, name: &str, fields: Value) {
        let kind =
            api::kinds::builtin().iter().find(|kind| &*kind.resource == resource).expect("a kind");
        let metadata = json!({"name": name, "namespace": namespace(resource)});
        let mut object = with(
            json!({"apiVersion": kind.api_version(), "kind": &*kind.kind, "metadata": metadata}),
            &fields,
        );
        api::admission::admit_controller_object(
            kind,
            &self.0.view(),
            self.0.now(),
            name,
            &mut object,
        )
        .expect("admitted");
        self.0.create(resource, object);
        self.0.settle();
    }

    fn claim(&mut self, name: &str, more: Value) {
        let spec = json!({
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "2Gi"}},
        });
        self.create(CLAIMS, name, json!({"spec": with(spec, &more)}));
    }

    fn volume(&mut self, name: &str, size: &str, more: Value) {
        let spec = json!({
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": size},
            "storageClassName": "static",
            "hostPath": {"path": "/mnt/data"},
        });
        self.create(VOLUMES, name, json!({"spec": with(spec, &more)}));
    }

    fn class(&mut self, name: &str, provisioner: &str) {
        self.create(
            CLASSES,
            name,
            json!({"provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer"}),
        );
    }

    fn pod(&mut self, name: &str, claim: &str, more: Value) {
        let spec = json!({"containers": [{"name": "c", "image": "i"}],
            "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]});
        self.create("pods", name, json!({"spec": with(spec, &more)}));
    }

    /// Binds a new claim on `n1`, as kube-scheduler asks for it, and returns the name of its
    /// volume.
    fn provision(&mut self, claim: &str) -> String {
        self.claim(claim, json!({}));
        self.set(CLAIMS, claim, &["metadata", "annotations", SELECTED_NODE], "n1");
        self.text(CLAIMS, claim, "/spec/volumeName")
    }

    fn set(&mut self, resource: &str, name: &str, path: &[&str], new: impl Into<Value>) {
        self.0.update(resource, namespace(resource), name, |object| {
            api::unstructured::set(object, path, new)
        });
        self.0.settle();
    }

    fn delete(&mut self, resource: &str, name: &str) {
        self.0.delete(resource, namespace(resource), name, "");
        self.0.settle();
    }

    /// Returns a field, or `gone` if the object does not exist.
    fn text(&self, resource: &str, name: &str, pointer: &str) -> String {
        let object = self.0.get(resource, namespace(resource), name);
        object.as_ref().map_or("gone", |object| api::unstructured::text(object, pointer)).into()
    }

    fn phase(&self, resource: &str, name: &str) -> String {
        self.text(resource, name, "/status/phase")
    }

    /// The number of volumes that the node is asked to reclaim.
    fn reclaims(&self, node: &str) -> usize {
        self.0.view().list_by_field(VOLUMES, "spec.nodeName", node).count()
    }

    fn assert_event(&self, name: &str, expected: &str) {
        let events = self
            .0
            .list("events", "default")
            .into_iter()
            .filter(|event| event["involvedObject"]["name"] == name);
        let messages: Vec<String> = events.map(|event| event["message"].to_string()).collect();
        assert!(messages.iter().any(|message| message.contains(expected)), "{name}: {messages:?}");
    }

    /// Takes the scheduler's steps for one pod and one node.
    fn schedule(&self, pod: &str, node: &str, taken: &mut Taken) -> Result<Binding, String> {
        let view = self.0.view();
        let pod = view.get("pods", "default", pod).expect("a pod");
        let node = view.get("nodes", "", node).expect("a node");
        let volumes =
            PodVolumes::prepare(&view, pod, &pod.value(), taken).map_err(
                |blocked| match blocked {
                    Blocked::Unschedulable(message) => message,
                    Blocked::Later => "later".into(),
                },
            )?;
        volumes.check(node)?;
        Ok(volumes.bind(node, self.0.now(), taken))
    }

    fn refusal(&self, pod: &str, node: &str, taken: &Taken) -> String {
        self.schedule(pod, node, &mut taken.clone()).err().unwrap_or_default()
    }
}

#[test]
fn a_claim_gets_the_smallest_volume_that_fits_and_a_retained_volume_can_be_reused() {
    let _marks = model::marks::ExpectedMarks::new(&["claim-lost-its-volume"]);
    let mut storage = Storage::new();
    storage.volume("too-small", "1Gi", json!({}));
    storage.volume("large", "9Gi", json!({}));
    storage.volume("right", "3Gi", json!({}));
    storage.volume("other-class", "2Gi", json!({"storageClassName": "other"}));
    storage.volume("other-mode", "2Gi", json!({"accessModes": ["ReadOnlyMany"]}));
    storage.volume("block", "2Gi", json!({"volumeMode": "Block"}));
    storage.volume(
        "reserved",
        "2Gi",
        json!({"claimRef": {"namespace": "default", "name": "owner"}}),
    );
    storage.claim(
        "picky",
        json!({"storageClassName": "static", "selector": {"matchLabels": {"disk": "fast"}}}),
    );
    for (claim, volume) in
        [("picky", ""), ("a", "right"), ("b", "large"), ("c", ""), ("owner", "reserved")]
    {
        if claim != "picky" {
            storage.claim(claim, json!({"storageClassName": "static"}));
        }
        assert_eq!(storage.text(CLAIMS, claim, "/spec/volumeName"), volume, "{claim}");
    }
    assert_eq!(
        [storage.phase(VOLUMES, "block"), storage.phase(VOLUMES, "right")],
        ["Available", "Bound"]
    );
    // The conformance tests write these fields, and expect them to stay.
    storage.set(VOLUMES, "right", &["status", "reason"], "Patched");
    storage.set(CLAIMS, "a", &["status", "conditions"], json!([{"type": "Patched"}]));
    assert_eq!(storage.text(VOLUMES, "right", "/status/reason"), "Patched");
    assert_eq!(storage.text(CLAIMS, "a", "/status/conditions/0/type"), "Patched");
    storage.delete(CLAIMS, "a");
    storage.claim("a", json!({"storageClassName": "other-still"}));
    assert_eq!(
        [storage.phase(VOLUMES, "right"), storage.phase(CLAIMS, "a")],
        ["Released", "Pending"]
    );
    storage.set(VOLUMES, "right", &["spec", "claimRef"], Value::Null);
    assert_eq!(storage.text(CLAIMS, "c", "/spec/volumeName"), "right");
    storage.set(VOLUMES, "right", &["metadata", "finalizers"], json!([]));
    storage.delete(VOLUMES, "right");
    assert_eq!(storage.phase(CLAIMS, "c"), "Lost");
}

#[test]
fn a_claim_that_cannot_be_bound_gets_an_event_with_the_reason() {
    let mut storage = Storage::new();
    storage.volume("small", "1Gi", json!({}));
    let bound = storage.provision("first");
    for (name, spec, expected) in [
        ("waits", json!({}), "waiting for first consumer"),
        ("many", json!({"accessModes": ["ReadWriteMany"]}), "use the access mode ReadWriteOnce"),
        ("block", json!({"volumeMode": "Block"}), "use volumeMode Filesystem"),
        (
            "clone",
            json!({"dataSource": {"kind": "PersistentVolumeClaim", "name": "first"}}),
            "remove dataSource",
        ),
        ("typo", json!({"storageClassName": "typo"}), "not found"),
        ("none", json!({"storageClassName": ""}), "no storage class is set"),
        ("named", json!({"volumeName": "small"}), "requested PV is too small"),
        ("foreign", json!({"volumeName": bound}), "already bound to a different claim"),
    ] {
        storage.claim(name, spec);
        assert_eq!(storage.phase(CLAIMS, name), "Pending");
        storage.assert_event(name, expected);
    }
}

#[test]
fn a_provisioned_volume_is_expanded_protected_and_deleted_after_its_data() {
    let mut storage = Storage::new();
    for delete_first in [false, true] {
        let volume = &storage.provision("c");
        storage.set(CLAIMS, "c", &["spec", "resources", "requests", "storage"], "5Gi");
        assert_eq!(storage.text(CLAIMS, "c", "/status/capacity/storage"), "5Gi");
        assert_eq!(storage.text(VOLUMES, volume, "/spec/capacity/storage"), "5Gi");
        if delete_first {
            storage.delete(VOLUMES, volume);
        }
        assert_eq!((&*storage.phase(VOLUMES, volume), storage.reclaims("n1")), ("Bound", 0));
        storage.delete(CLAIMS, "c");
        assert_eq!((&*storage.phase(VOLUMES, volume), storage.reclaims("n1")), ("Released", 1));
        storage.set(VOLUMES, volume, &["status", "reason"], "Reclaimed");
        assert_eq!(storage.phase(VOLUMES, volume), "gone");
    }
}

#[test]
fn the_volume_of_a_deleted_node_waits_for_the_node_or_for_the_user() {
    let mut storage = Storage::new();
    let volumes = ["a", "b"].map(|claim| storage.provision(claim));
    storage.delete(CLAIMS, "a");
    storage.delete("nodes", "n1");
    storage.delete(CLAIMS, "b");
    volumes.iter().for_each(|volume| storage.assert_event(volume, "node n1, which was deleted"));
    storage.delete(VOLUMES, &volumes[0]);
    storage.create("nodes", "n1", cluster::node("n1"));
    assert_eq!(volumes.map(|volume| storage.phase(VOLUMES, &volume)), ["gone", "Released"]);
    assert_eq!(storage.reclaims("n1"), 1);
}

#[test]
fn a_static_volume_is_recycled_by_its_only_node_and_never_deleted() {
    let _marks = model::marks::ExpectedMarks::new(&["no-node-can-reclaim-volume"]);
    let mut storage = Storage::new();
    for (name, policy, affinity, phase) in [
        ("delete", "Delete", on_node("n2"), "Failed"),
        ("anywhere", "Recycle", Value::Null, "Failed"),
        ("recycle", "Recycle", on_node("n2"), "Released"),
    ] {
        storage.volume(
            name,
            "2Gi",
            json!({"persistentVolumeReclaimPolicy": policy, "nodeAffinity": affinity}),
        );
        storage.claim("c", json!({"storageClassName": "static"}));
        storage.delete(CLAIMS, "c");
        assert_eq!(storage.phase(VOLUMES, name), phase, "{name}");
    }
    storage.assert_event("delete", "remove the data yourself");
    storage.claim("next", json!({"storageClassName": "static"}));
    assert_eq!((&*storage.phase(CLAIMS, "next"), storage.reclaims("n2")), ("Pending", 1));
    storage.set(VOLUMES, "recycle", &["status", "reason"], "Reclaimed");
    assert_eq!((&*storage.phase(CLAIMS, "next"), storage.reclaims("n2")), ("Bound", 0));
}

#[test]
fn storage_can_be_turned_off_and_on_and_a_claim_gets_a_later_default_class() {
    let mut storage = Storage::new();
    storage.provision("old");
    let metadata = json!({"namespace": "kube-system", "name": "parts"});
    storage.create(
        "configmaps",
        "parts",
        json!({"metadata": metadata, "data": {"storage": "off"}}),
    );
    assert_eq!(storage.text(CLASSES, "local-path", "/provisioner"), "gone");
    assert_eq!(storage.provision("new"), "");
    storage.delete(CLAIMS, "old");
    assert_eq!(storage.reclaims("n1"), 1);
    storage.0.delete("configmaps", "kube-system", "parts", "");
    storage.0.settle();
    assert_eq!(storage.phase(CLAIMS, "new"), "Bound");
}

#[test]
fn an_immediate_class_needs_no_pod_and_a_pod_with_a_node_needs_no_scheduler() {
    let mut storage = Storage::new();
    storage.create(CLASSES, "now", json!({"provisioner": "rutter.dev/local-path"}));
    storage.claim("now", json!({"storageClassName": "now"}));
    assert_eq!(storage.phase(CLAIMS, "now"), "Bound");
    storage.claim("p-foreign", json!({}));
    let spec = storage.0.get(CLAIMS, "default", "p-foreign").expect("the claim")["spec"].take();
    let volumes = ["own", "foreign"]
        .map(|name| json!({"name": name, "ephemeral": {"volumeClaimTemplate": {"spec": spec}}}));
    storage.pod("p", "", json!({"nodeName": "n2", "volumes": volumes}));
    assert_eq!(
        ["p-own", "p-foreign"].map(|claim| storage.phase(CLAIMS, claim)),
        ["Bound", "Pending"]
    );
    storage.assert_event("p", "pod is not owner");
    storage.delete("pods", "p");
    assert_eq!((&*storage.phase(CLAIMS, "p-own"), storage.reclaims("n2")), ("gone", 1));
}

#[test]
fn the_scheduler_binds_volume_and_claim_and_later_pods_follow_the_volume() {
    let mut storage = Storage::new();
    let mut taken = Taken::default();
    let none = Taken::default();
    storage.pod("a", "c", json!({}));
    storage.pod("b", "c", json!({}));
    assert_eq!(storage.refusal("a", "n1", &none), "persistentvolumeclaim \"c\" not found");
    storage.claim("c", json!({}));
    let binding = storage.schedule("a", "n2", &mut taken).expect("it fits");
    assert_eq!(storage.refusal("b", "n2", &taken), "");
    assert!(binding.ready && storage.refusal("b", "n1", &taken).contains("node affinity"));
    taken.begin_command();
    assert_eq!(storage.refusal("b", "n2", &taken), "later");
    storage.0.submit(binding.writes, "");
    let revision = storage.0.view().revision();
    storage.0.settle();
    assert_eq!(
        (&*storage.phase(CLAIMS, "c"), storage.0.view().revision()),
        ("Bound", revision),
        "nothing is left to do"
    );
    assert!(storage.refusal("b", "n1", &none).contains("node affinity"));
    let stale = storage.schedule("b", "n2", &mut Taken::default()).expect("it fits");
    storage.delete(CLAIMS, "c");
    assert_matches!(storage.0.submit(stale.writes, ""), Outcome::Refused { .. });
}

#[test]
fn one_decision_gives_a_static_volume_to_one_pod_and_respects_its_zone() {
    let mut storage = Storage::new();
    let mut taken = Taken::default();
    let none = Taken::default();
    storage.class("static", "kubernetes.io/no-provisioner");
    storage.volume("disk", "2Gi", json!({"nodeAffinity": on_node("n2")}));
    for name in ["a", "b"] {
        storage.claim(name, json!({"storageClassName": "static"}));
        storage.pod(name, name, json!({}));
    }
    assert!(storage.refusal("a", "n1", &none).contains("didn't find available"));
    let binding = storage.schedule("a", "n2", &mut taken).expect("it fits");
    assert!(storage.refusal("b", "n2", &taken).contains("didn't find available"));
    storage.0.submit(binding.writes, "");
    let zone = ["metadata", "labels", "topology.kubernetes.io/zone"];
    storage.set(VOLUMES, "disk", &zone, "x__y");
    for (name, refusal) in [("y", ""), ("z", "node(s) had no available volume zone")] {
        storage.set("nodes", "n2", &zone, name);
        assert_eq!(storage.refusal("a", "n2", &none), refusal);
    }
}

#[test]
fn an_external_provisioner_creates_and_deletes_its_volumes() {
    let mut storage = Storage::new();
    let mut taken = Taken::default();
    storage.class("csi", "csi.example");
    storage.claim("a", json!({"storageClassName": "csi"}));
    storage.pod("a", "a", json!({}));
    let binding = storage.schedule("a", "n1", &mut taken).expect("it fits");
    assert!(!binding.ready);
    storage.0.submit(binding.writes, "");
    storage.0.settle();
    assert!(
        storage
            .schedule("a", "n1", &mut Taken::default())
            .is_ok_and(|binding| !binding.ready && binding.writes.is_empty())
    );
    let provisioner = storage.text(
        CLAIMS,
        "a",
        "/metadata/annotations/volume.kubernetes.io~1storage-provisioner",
    );
    assert_eq!(provisioner, "csi.example");
    let reference = json!({
        "namespace": "default", "name": "a", "uid": storage.text(CLAIMS, "a", "/metadata/uid"),
    });
    storage.volume(
        "made",
        "2Gi",
        json!({
            "csi": {"driver": provisioner},
            "claimRef": reference, "persistentVolumeReclaimPolicy": "Delete",
        }),
    );
    assert!(storage.schedule("a", "n1", &mut Taken::default()).is_ok_and(|binding| binding.ready));
    storage.delete(CLAIMS, "a");
    assert_eq!((&*storage.phase(VOLUMES, "made"), storage.reclaims("n1")), ("Released", 0));
    storage.delete(VOLUMES, "made");
    assert_eq!(storage.phase(VOLUMES, "made"), "gone");
}

#[test]
fn the_class_of_k3s_is_served_unless_local_path_provisioner_is_installed() {
    let mut storage = Storage::new();
    let old = storage.0.get(CLASSES, "", "local-path").expect("the built-in class");
    let new = with(old.clone(), &json!({"provisioner": "rancher.io/local-path"}));
    let kind =
        api::kinds::builtin().iter().find(|kind| &*kind.resource == CLASSES).expect("a kind");
    assert!(api::validation::update(kind, &old, &new, "").is_ok());
    assert!(api::validation::update(kind, &new, &old, "").is_err(), "only the built-in class");
    storage.set(CLASSES, "local-path", &["provisioner"], "rancher.io/local-path");
    assert_ne!(storage.provision("first"), "");

    let mut provisioner = cluster::deployment("local-path-provisioner", 0);
    provisioner["metadata"]["namespace"] = "kube-system".into();
    storage.0.create("deployments.apps", provisioner);
    assert_eq!(storage.provision("second"), "");
    let annotation = "/metadata/annotations/volume.kubernetes.io~1storage-provisioner";
    assert_eq!(storage.text(CLAIMS, "second", annotation), "rancher.io/local-path");

    storage.0.delete("deployments.apps", "kube-system", "local-path-provisioner", "");
    storage.0.settle();
    assert_eq!(storage.phase(CLAIMS, "second"), "Bound");

    storage.0.select_part("storage", "off");
    assert!(storage.0.get(CLASSES, "", "local-path").is_some(), "the user's class stays");
}

#[test]
fn a_pending_claim_forgets_a_selected_node_that_was_deleted() {
    let _marks = model::marks::ExpectedMarks::new(&["selected-node-of-claim-deleted"]);
    let mut storage = Storage::new();
    storage.class("csi", "csi.example");
    storage.claim("a", json!({"storageClassName": "csi"}));
    storage.delete("nodes", "n1");

    // The scheduler may have selected n1 on a view from before the deletion.
    for (selected, kept) in [("n1", None), ("n2", Some("n2"))] {
        storage.set(CLAIMS, "a", &["metadata", "annotations", SELECTED_NODE], selected);
        let claim = storage.0.get(CLAIMS, "default", "a").expect("the claim exists");
        assert_eq!(claim["metadata"]["annotations"][SELECTED_NODE].as_str(), kept);
    }
}

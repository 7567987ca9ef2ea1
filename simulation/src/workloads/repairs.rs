//! An author makes random changes to ConfigMaps, Secrets, owners, claims and namespaces, while a
//! colleague works beside them. Then one undo or restore takes the changes back, and the client
//! records its preview for the invariant `undo_exact`.
//!
//! Each round has namespaces of its own, and lets the controllers settle after each change. It ends
//! without a record if a request is not answered, because that write may still come. A recovery
//! would lose the states that the record names, so no drawn scenario has this workload.
use super::worker::{Workload, WorkloadClient, items};
use crate::evidence::repairs::{AUTHOR_PREFIX, COLLEAGUES_MAP, RECORD, Repair, RepairKind};
use crate::harness::api_client::ApiRequest;
use crate::world::polling::until;
use api::history::API_VERSION;
use api::unstructured::text;
use api::volume_binding::objects::CLAIMS;
use model::object::{Object, Uid};
use model::revision::Revision;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use store::view::View;

pub(super) const WORKLOAD: Workload = Workload {
    name: "repairs",
    description: "let an author change claims, owners and namespaces, and take all of it back",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// A round ends if the controllers need longer than this, for example during a fault.
const SETTLE_MAX: Duration = Duration::from_secs(30);
const SETS: &str = "statefulsets.apps";

async fn act(worker: &mut WorkloadClient) {
    let serial = worker.random.below(1 << 32);
    let kinds = [RepairKind::Author, RepairKind::Revisions, RepairKind::Range, RepairKind::Moment];
    let kind = *worker.random.pick(&kinds);
    let count = if kind == RepairKind::Moment { 1 } else { 2 };
    let namespaces: Vec<_> = (0..count).map(|number| format!("repair-{serial}-{number}")).collect();

    let mut round = Round { worker, kind, namespaces: namespaces.clone() };
    if let Some(repair) = round.run().await {
        let data = json!({RECORD: json!(repair).to_string()});
        let record = json!({"metadata": {"name": format!("{RECORD}-{serial}")}, "data": data});
        worker.create("default", "configmaps", record).await;
    }
    for namespace in namespaces {
        worker.ask("DELETE", &format!("/api/v1/namespaces/{namespace}"), Value::Null).await;
    }
}

struct Round<'a> {
    worker: &'a mut WorkloadClient,
    kind: RepairKind,
    namespaces: Vec<String>,
}

impl Round<'_> {
    async fn run(&mut self) -> Option<Repair> {
        self.set_up().await?;
        let earlier = self.settle().await?;
        for _ in 0..self.worker.random.between(2, 5) {
            let namespace = self.worker.random.pick(&self.namespaces).clone();
            self.write_as_colleague(&namespace).await?;
            self.write_as_author(&namespace).await?;
            self.settle().await?;
        }

        let before = self.settle().await?;
        let (resource, spec) = self.repair(earlier, before).await?;
        let path = format!("/apis/{API_VERSION}/namespaces/{}/{resource}", self.namespaces[0]);
        let preview = self.post(&format!("{path}?dryRun=All"), json!({"spec": spec})).await?;
        self.post(&path, json!({"spec": spec})).await?;
        let after = self.settle().await?;

        let listed = |field| api::unstructured::items(&preview, field).iter();
        let identify = |object: &Value| {
            let (_, name) = text(object, "/object").split_once('/').unwrap_or_default();
            [text(object, "/namespace"), text(object, "/plural"), name].map(String::from)
        };
        let previewed = listed("/status/objects").chain(listed("/status/effects")).map(identify);
        let lost = listed("/status/remarks").filter(|remark| remark["topic"] == "lost");
        Some(Repair {
            kind: self.kind,
            namespaces: self.namespaces.clone(),
            earlier,
            before,
            after,
            previewed: previewed.collect(),
            lost: lost.map(|remark| text(remark, "/message").to_owned()).collect(),
        })
    }

    async fn set_up(&mut self) -> Option<()> {
        let rbac = "rbac.authorization.k8s.io";
        let users = ["ana", "bob"].map(|name| json!({"kind": "User", "name": user(name)}));
        let binding = json!({
            "metadata": {"name": "authors"}, "subjects": users,
            "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "cluster-admin"},
        });
        self.worker.ask("POST", &format!("/apis/{rbac}/v1/clusterrolebindings"), binding).await?;

        for namespace in self.namespaces.clone() {
            self.post("/api/v1/namespaces", json!({"metadata": {"name": namespace}})).await?;
            let core = format!("/api/v1/namespaces/{namespace}");
            let mut owner = Value::Null;
            for name in [COLLEAGUES_MAP, "settings", "owner"] {
                let map = json!({"metadata": {"name": name}, "data": {"first": name}});
                owner = self.post(&format!("{core}/configmaps"), map).await?;
            }
            let uid = &owner["metadata"]["uid"];
            let owners =
                [json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid})];
            let secret = json!({
                "metadata": {"name": "dependent", "ownerReferences": owners},
                "stringData": {"first": "value"},
            });
            self.post(&format!("{core}/secrets"), secret).await?;

            let policy = *self.worker.random.pick(&["Delete", "Delete", "Retain"]);
            let sets = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets");
            self.post(&sets, stateful_set(policy)).await?;
        }
        Some(())
    }

    /// A change of an object that an earlier one has deleted is refused, and does no harm.
    async fn write_as_author(&mut self, namespace: &str) -> Option<()> {
        let core = format!("/api/v1/namespaces/{namespace}");
        let set = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/db");
        let random = &mut self.worker.random;
        let value = random.below(1_000).to_string();
        let (method, path, body) = match random.below(12) {
            0..=3 => ("PATCH", set, json!({"spec": {"replicas": random.pick(&[0, 0, 1, 2])}})),
            4 => ("DELETE", set, Value::Null),
            5 => ("DELETE", format!("{core}/configmaps/owner"), Value::Null),
            6 => ("DELETE", format!("{core}/configmaps/settings"), Value::Null),
            7 => ("PATCH", format!("{core}/configmaps/settings"), json!({"data": {"next": value}})),
            8 => ("POST", format!("{core}/configmaps"), json!({"metadata": {"name": value}})),
            9 => ("DELETE", core, Value::Null),
            10 => ("DELETE", format!("{core}/secrets/dependent"), Value::Null),
            _ => {
                ("PATCH", format!("{core}/secrets/dependent"), json!({"stringData": {"a": value}}))
            }
        };
        self.send_as("ana", ApiRequest::json(method, &path, body)).await
    }

    /// Also writes an Event, which no repair may take for a change.
    async fn write_as_colleague(&mut self, namespace: &str) -> Option<()> {
        let core = format!("/api/v1/namespaces/{namespace}");
        let about = json!({"kind": "ConfigMap", "namespace": namespace, "name": COLLEAGUES_MAP});
        let event = json!({"metadata": {"generateName": "noise."}, "involvedObject": about});
        self.send_as("bob", ApiRequest::json("POST", &format!("{core}/events"), event)).await?;

        let patch = json!({"data": {"note": self.worker.random.below(1_000).to_string()}});
        let path = format!("{core}/configmaps/{COLLEAGUES_MAP}");
        self.send_as("bob", ApiRequest::json("PATCH", &path, patch)).await
    }

    /// Returns the resource and the spec of the repair. `force` lets an undone scaling delete the
    /// claims that it has made.
    async fn repair(&mut self, earlier: Revision, last: Revision) -> Option<(&'static str, Value)> {
        let undo = match self.kind {
            RepairKind::Author => {
                json!({"by": user("ana"), "since": earlier.to_string(), "allNamespaces": true})
            }
            RepairKind::Range => {
                json!({"revision": earlier.next(), "through": last, "allNamespaces": true})
            }
            RepairKind::Revisions => {
                let selector = format!("since%3D{earlier},by%3D{}", user("ana"));
                let path = format!("/apis/{API_VERSION}/changes?fieldSelector={selector}");
                let (_, changes) = self.worker.ask("GET", &path, Value::Null).await?;
                let revisions = Vec::from_iter(items(&changes).map(|change| &change["revision"]));
                // An empty list would mean the caller's last operation.
                revisions.first()?;
                json!({"revisions": revisions})
            }
            RepairKind::Moment => {
                let object = format!("namespace/{}", self.namespaces[0]);
                let spec = json!({"object": object, "at": earlier.to_string(), "force": true});
                return Some(("restores", spec));
            }
        };
        Some(("transactions", json!({"undo": undo, "force": true})))
    }

    /// Returns the revision of a state in which the controllers have nothing left to do.
    async fn settle(&mut self) -> Option<Revision> {
        // The newest view of the running members can lack a write, if its member has stopped since.
        let (_, list) = self.worker.ask("GET", "/api/v1/namespaces", Value::Null).await?;
        let written = Revision(text(&list, "/metadata/resourceVersion").parse().ok()?);
        let harness = self.worker.harness.clone();
        let namespaces = &self.namespaces;
        let at_rest = || {
            let view = harness.newest_view();
            let is_at_rest = view.revision() >= written
                && namespaces.iter().all(|namespace| is_at_rest(&view, namespace));
            is_at_rest.then(|| view.revision())
        };
        let check = || at_rest().map(drop).ok_or_else(String::new);
        until(SETTLE_MAX, check).await.ok()?;
        at_rest()
    }

    async fn post(&mut self, path: &str, body: Value) -> Option<Value> {
        let (code, answer) = self.worker.ask("POST", path, body).await?;
        (code == 201).then_some(answer)
    }

    /// After a server's error, it is not known whether the write will still be applied.
    async fn send_as(&mut self, name: &str, request: ApiRequest) -> Option<()> {
        let (code, _) = self.worker.send(ApiRequest { user: user(name), ..request }).await?;
        (code < 500).then_some(())
    }
}

fn user(name: &str) -> String {
    format!("{AUTHOR_PREFIX}{name}")
}

fn stateful_set(policy: &str) -> Value {
    let labels = json!({"app": "db"});
    let mount = json!({"name": "data", "mountPath": "/data"});
    let container = json!({
        "name": "c", "image": "registry.example/db:1", "command": ["run"], "volumeMounts": [mount],
    });
    let pod = json!({"terminationGracePeriodSeconds": 0, "containers": [container]});
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    json!({"metadata": {"name": "db"}, "spec": {
        "replicas": 1, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
        "persistentVolumeClaimRetentionPolicy": {"whenScaled": policy, "whenDeleted": policy},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }})
}

/// Whether no deletion is under way, and the StatefulSet has just its pods and their claims.
fn is_at_rest(view: &View, namespace: &str) -> bool {
    let resources = ["configmaps", "secrets", "pods", CLAIMS, SETS];
    let content = resources.into_iter().flat_map(|resource| view.list(resource, Some(namespace)));
    let objects = Vec::from_iter(content.chain(view.get("namespaces", "", namespace)));
    let uids: BTreeSet<Uid> = objects.iter().map(|object| object.uid).collect();
    let stays = |object: &Object| {
        let mut owners = object.facet.owners.iter();
        object.facet.deleting.is_none() && owners.all(|owner| uids.contains(&Uid(owner.uid)))
    };
    let is_bound = |claim: &Object| claim.value_at(&["status", "phase"]) == "Bound";

    objects.iter().all(|object| stays(object))
        && view.list(CLAIMS, Some(namespace)).all(|claim| is_bound(claim))
        && view.get(SETS, namespace, "db").is_none_or(|set| has_its_pods(view, set))
}

fn has_its_pods(view: &View, set: &Object) -> bool {
    let namespace = &*set.key.namespace;
    let value = set.value();
    let replicas = value["spec"]["replicas"].as_u64().unwrap_or_default();
    let is_owner = value["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete";
    let has_pod_and_claim = |ordinal| {
        let claim = view.get(CLAIMS, namespace, &format!("data-db-{ordinal}"));
        view.get("pods", namespace, &format!("db-{ordinal}")).is_some()
            && claim.is_some_and(|claim| claim.facet.owners.is_empty() != is_owner)
    };
    value["status"]["observedGeneration"] == value["metadata"]["generation"]
        && value["status"]["readyReplicas"].as_u64().unwrap_or_default() == replicas
        && view.list("pods", Some(namespace)).count() as u64 == replicas
        && (0..replicas).all(has_pod_and_claim)
}

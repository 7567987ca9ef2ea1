//! Undoes changes whose effects pass through the real controllers.
use super::messages::{ObjectAction, RestoreSpec, Topic, TransactionStatus, UndoSpec};
use super::plan::{Options, Plan, Step};
use super::{Caller, restore, supposed};
use crate::testing::{TestCluster, objects};
use api::volume_binding::objects::{CLAIMS, VOLUMES};
use model::object::key::Key;
use model::revision::Revision;
use serde_json::{Value, json};
use std::time::Duration;

const CALLER: Caller<'static> = Caller { user: "root", namespace: "shop" };

fn key(resource: &str, name: &str) -> Key {
    Key::new(resource, "shop", name)
}

/// A cluster with the StatefulSet `db`, whose claims go when it is scaled down. Volumes outlive
/// their claims, because no node of this cluster removes data.
fn shop(replicas: u64) -> TestCluster {
    let mut cluster = TestCluster::new(1);
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "disk"},
        "provisioner": "rutter.dev/local-path",
    });
    let mut set = objects::deployment("shop", "db", replicas);
    set["kind"] = "StatefulSet".into();
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenScaled": "Delete"});
    set["spec"]["volumeClaimTemplates"] = json!([{
        "metadata": {"name": "data"},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "storageClassName": "disk",
            "resources": {"requests": {"storage": "1Gi"}},
        },
    }]);
    for object in [objects::namespace("shop"), class, set] {
        cluster.apply("root", "kubectl", object);
    }
    rest(&mut cluster);
    cluster
}

fn rest(cluster: &mut TestCluster) {
    cluster.advance(Duration::from_secs(30));
}

fn scale(cluster: &mut TestCluster, user: &str, replicas: u64) -> Revision {
    let set = key("statefulsets.apps", "db");
    let revision =
        cluster.edit(user, "kubectl", &set, |set| set["spec"]["replicas"] = replicas.into());
    rest(cluster);
    revision
}

fn add_map(cluster: &mut TestCluster, user: &str, name: &str, owner: Option<&Key>) -> Revision {
    let owners = owner.map(|owner| {
        let owner = cluster.view().get_key(owner).expect("the owner exists").value();
        json!([{
            "apiVersion": owner["apiVersion"], "kind": owner["kind"],
            "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
        }])
    });
    let mut map = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "shop"},
        "data": {"k": "good"},
    });
    if let Some(owners) = owners {
        map["metadata"]["ownerReferences"] = owners;
    }
    cluster.apply(user, "kubectl", map)
}

fn plan(cluster: &TestCluster, spec: &UndoSpec) -> Plan {
    let options = Options { force: false, is_late: &|| false };
    super::plan(cluster.past(), CALLER, spec, options).expect("there is a plan")
}

fn of_revision(revision: Revision) -> UndoSpec {
    UndoSpec { revision: Some(revision.0), ..UndoSpec::default() }
}

fn of_author(name: &str, since: Revision) -> UndoSpec {
    let since = Some(since.to_string());
    UndoSpec { by: Some(name.into()), since, all_namespaces: true, ..UndoSpec::default() }
}

/// Writes a plan without conflicts, and lets the controllers settle.
fn undo(cluster: &mut TestCluster, spec: &UndoSpec) -> TransactionStatus {
    let plan = plan(cluster, spec);
    assert_eq!(plan.status.conflicts, []);
    let writes = supposed::writes(cluster.past(), &plan).expect("the objects are small");
    cluster.write("root", "rutter", writes);
    rest(cluster);
    plan.status
}

fn value(cluster: &TestCluster, key: &Key) -> Value {
    cluster.view().get_key(key).map_or(Value::Null, |object| object.value())
}

/// The names of the volumes of the bound claims.
fn volumes(cluster: &TestCluster) -> Vec<Value> {
    let claims = cluster.view().list(CLAIMS, None).map(|claim| claim.value());
    let bound = claims.filter(|claim| claim["status"]["phase"] == "Bound");
    bound.map(|claim| claim["spec"]["volumeName"].clone()).collect()
}

fn remarks(status: &TransactionStatus, topic: Topic) -> String {
    let remarks = status.remarks.iter().filter(|remark| remark.topic == topic);
    Vec::from_iter(remarks.map(|remark| &*remark.message)).join("\n")
}

fn deleted(status: &TransactionStatus) -> Vec<&str> {
    let effects = status.effects.iter().filter(|effect| effect.action == ObjectAction::Delete);
    effects.map(|effect| &*effect.object).filter(|name| !name.contains("/pvc-")).collect()
}

#[test]
fn the_undo_of_a_scaling_down_brings_back_the_claims_with_their_volumes() {
    let mut cluster = shop(3);
    let before = volumes(&cluster);
    let scaled = scale(&mut cluster, "ann", 1);
    assert_eq!([before.len(), volumes(&cluster).len()], [3, 1]);

    let status = undo(&mut cluster, &of_revision(scaled));
    assert_eq!(volumes(&cluster), before);
    assert!(remarks(&status, Topic::Data).contains("persistentvolumeclaim/data-db-2 comes back"));
    assert!(!status.partial, "{status:?}");
}

#[test]
fn the_undo_of_another_change_leaves_the_claims_of_a_later_scaling_alone() {
    let mut cluster = shop(2);
    let changed = cluster.edit("ann", "kubectl", &key("statefulsets.apps", "db"), |set| {
        set["spec"]["revisionHistoryLimit"] = 3.into();
    });
    scale(&mut cluster, "bob", 1);
    undo(&mut cluster, &of_revision(changed));
    assert_eq!(cluster.view().count(CLAIMS, None), 1);
}

#[test]
fn a_claim_that_a_controller_would_delete_is_a_conflict() {
    let mut cluster = shop(1);
    let moment = cluster.view().revision();
    let scaled = scale(&mut cluster, "ann", 2);
    let spec = RestoreSpec {
        object: "ns/shop".into(),
        at: Some(moment.to_string()),
        ..Default::default()
    };
    let restored = restore::plan(cluster.past(), CALLER, &spec, &|| false).expect("a plan");

    for status in [plan(&cluster, &of_revision(scaled)).status, restored.status] {
        let conflicts = Vec::from_iter(status.conflicts.iter().map(|conflict| &*conflict.message));
        assert_eq!(conflicts, ["persistentvolumeclaim/data-db-1  would be deleted with its data"]);
        assert_eq!(deleted(&status), ["persistentvolumeclaim/data-db-1", "pod/db-1"]);
        assert_eq!(status.data[0].claim.as_deref(), Some("data-db-1"));
    }

    let status = undo(&mut cluster, &of_author("ann", moment));
    assert!(remarks(&status, Topic::Kept).starts_with("statefulset/db stays as it is"));
    assert!(status.partial);
    assert_eq!(volumes(&cluster).len(), 2);
}

#[test]
fn a_period_has_no_conflict_with_what_was_created_in_it() {
    let mut cluster = shop(1);
    let scaled = scale(&mut cluster, "ann", 2);
    let through = Some(cluster.view().revision().0);
    let status = undo(&mut cluster, &UndoSpec { through, ..of_revision(scaled) });
    assert_eq!(status.data[0].claim.as_deref(), Some("data-db-1"));
    assert_eq!(volumes(&cluster).len(), 1);
}

#[test]
fn a_stateful_set_gets_back_its_volume_and_the_newer_one_is_retained() {
    let mut cluster = shop(1);
    let before = volumes(&cluster);
    let moment = cluster.view().revision();
    cluster.delete("agent", "kubectl", &key(CLAIMS, "data-db-0"));
    cluster.delete("agent", "kubectl", &key("pods", "db-0"));
    rest(&mut cluster);
    let newer = volumes(&cluster);
    assert!(newer.len() == 1 && newer != before, "{newer:?}");

    let status = undo(&mut cluster, &of_author("agent", moment));
    assert_eq!(volumes(&cluster), before);
    let name = newer[0].as_str().expect("a name");
    assert!(remarks(&status, Topic::Data).contains(name) && !status.partial, "{status:?}");
    let retained = value(&cluster, &Key::new(VOLUMES, "", name));
    assert_eq!(retained["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    assert_eq!(retained["status"]["phase"], "Released");
}

#[test]
fn the_undo_of_an_author_keeps_and_names_what_others_have_done_since() {
    let mut cluster = shop(0);
    add_map(&mut cluster, "root", "shared", None);
    let moment = cluster.view().revision();
    let shared = key("configmaps", "shared");
    cluster.edit("agent", "kubectl", &shared, |map| map["data"] = json!({"k": "bad", "x": "1"}));
    cluster.edit("ana", "kubectl", &shared, |map| map["data"]["k"] = "hers".into());
    for name in ["owner", "alone"] {
        add_map(&mut cluster, "agent", name, None);
    }
    add_map(&mut cluster, "ana", "dependent", Some(&key("configmaps", "owner")));

    let status = undo(&mut cluster, &of_author("agent", moment));
    assert_eq!(value(&cluster, &shared)["data"], json!({"k": "hers"}));
    let exists = ["owner", "dependent", "alone"]
        .map(|name| !value(&cluster, &key("configmaps", name)).is_null());
    assert_eq!(exists, [true, true, false]);
    let kept = remarks(&status, Topic::Kept);
    assert!(kept.contains("data.k: bad -> hers by ana"), "{kept}");
    assert!(kept.contains("configmap/owner stays as it is: configmap/dependent"), "{kept}");
}

#[test]
fn a_second_undo_of_an_author_has_no_conflict_with_the_first() {
    let mut cluster = shop(0);
    let moment = add_map(&mut cluster, "root", "web", None);
    for text in ["bad", "worse"] {
        let web = key("configmaps", "web");
        cluster.edit("agent", "kubectl", &web, |map| map["data"]["k"] = text.into());
    }
    undo(&mut cluster, &of_author("agent", moment));
    let again = plan(&cluster, &of_author("agent", moment));
    assert!(again.steps.is_empty() && !again.status.partial, "{again:?}");
}

#[test]
fn dependents_come_back_as_they_were_at_the_deletion_without_the_undone_changes() {
    let mut cluster = shop(0);
    let owner = key("configmaps", "owner");
    add_map(&mut cluster, "root", "owner", None);
    add_map(&mut cluster, "root", "edited", Some(&owner));
    let moment = cluster.view().revision();
    let edited = key("configmaps", "edited");
    cluster.edit("agent", "kubectl", &edited, |map| map["data"]["k"] = "bad".into());
    add_map(&mut cluster, "agent", "own", Some(&owner));
    add_map(&mut cluster, "ana", "later", Some(&owner));
    cluster.delete("agent", "kubectl", &owner);
    rest(&mut cluster);
    assert!(value(&cluster, &edited).is_null());

    let status = undo(&mut cluster, &of_author("agent", moment));
    assert!(!status.partial, "{status:?}");
    assert_eq!(value(&cluster, &edited)["data"]["k"], "good");
    assert!(value(&cluster, &key("configmaps", "own")).is_null());
    let later = value(&cluster, &key("configmaps", "later"));
    assert_eq!(
        later["metadata"]["ownerReferences"][0]["uid"],
        value(&cluster, &owner)["metadata"]["uid"]
    );
}

#[test]
fn an_owner_without_a_namespace_comes_back_with_its_dependents() {
    let mut cluster = shop(0);
    let class = Key::new("storageclasses.storage.k8s.io", "", "disk");
    add_map(&mut cluster, "root", "owned", Some(&class));
    let removed = cluster.delete("ann", "kubectl", &class);
    rest(&mut cluster);
    assert!(value(&cluster, &key("configmaps", "owned")).is_null());

    undo(&mut cluster, &of_revision(removed));
    assert_eq!(value(&cluster, &key("configmaps", "owned"))["data"]["k"], "good");
}

#[test]
fn running_pods_that_keep_a_wrong_value_get_a_command_for_their_restart() {
    let mut cluster = shop(0);
    add_map(&mut cluster, "root", "web", None);
    let mut web = objects::deployment("shop", "web", 2);
    web["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
        json!([{"configMapRef": {"name": "web"}}]);
    let changed = cluster.edit("ann", "kubectl", &key("configmaps", "web"), |map| {
        map["data"]["k"] = "bad".into();
    });
    cluster.apply("ann", "kubectl", web);
    rest(&mut cluster);

    assert_eq!(
        remarks(&plan(&cluster, &of_revision(changed)).status, Topic::Restart),
        "the pods of deployment/web keep what they have read of configmap/web; `kubectl rollout \
         restart -n shop deployment/web` replaces them"
    );
}

#[test]
fn a_trial_that_ends_early_is_reported_and_deletes_nothing_without_force() {
    let mut cluster = shop(1);
    let scaled = scale(&mut cluster, "ann", 2);
    let options = Options { force: false, is_late: &|| true };
    let plan = super::plan(cluster.past(), CALLER, &of_revision(scaled), options).expect("a plan");
    assert!(matches!(plan.steps[..], [Step::Put(..)]));
    assert!(remarks(&plan.status, Topic::Unknown).contains("limit was reached"));
    assert!(plan.status.conflicts.iter().any(|conflict| conflict.message.contains("is not known")));
}

#[test]
fn the_last_remark_of_a_full_topic_says_that_there_are_more() {
    let mut status = TransactionStatus::default();
    for number in 0..2 * crate::limits::TRANSACTION_REMARKS_MAX {
        status.remark(Topic::Note, number.to_string());
    }
    status.remark(Topic::Lost, "the data".into());
    assert!(remarks(&status, Topic::Note).ends_with("which this answer leaves out"));
    assert_eq!(remarks(&status, Topic::Lost), "the data");
}

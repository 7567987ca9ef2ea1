//! Undoes changes whose effects pass through the real controllers.
use super::messages::{ObjectAction, ResetSpec, RestoreSpec, Topic, TransactionStatus, UndoSpec};
use super::plan::{Options, Plan, Step};
use super::{Caller, restore, supposed};
use crate::past::ReadAccess;
use crate::testing::{TestCluster, objects};
use api::kinds::core::persistent_volume::{RECLAIMED, RESTORED};
use api::volume_binding::objects::{CLAIMS, VOLUMES};
use model::object::Object;
use model::object::key::Key;
use model::recording::{self, Recording, SOMEBODY, UNKNOWN};
use model::revision::Revision;
use serde_json::{Value, json};
use std::sync::Arc;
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

fn conflicts(cluster: &TestCluster, spec: &UndoSpec) -> String {
    let conflicts = plan(cluster, spec).status.conflicts;
    Vec::from_iter(conflicts.into_iter().map(|conflict| conflict.message)).join("\n")
}

/// All that clients have changed in `shop` after a moment.
fn of_period(since: Revision) -> UndoSpec {
    UndoSpec { since: Some(since.to_string()), ..UndoSpec::default() }
}

fn claim(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": "shop"},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "storageClassName": "disk",
            "resources": {"requests": {"storage": "1Gi"}},
        },
    })
}

/// Creates the Deployment `web`, whose pod mounts the claim `files`.
fn mount_files(cluster: &mut TestCluster, user: &str) {
    let mut web = objects::deployment("shop", "web", 1);
    web["spec"]["template"]["spec"]["volumes"] =
        json!([{"name": "files", "persistentVolumeClaim": {"claimName": "files"}}]);
    cluster.apply(user, "kubectl", web);
    rest(cluster);
    assert_eq!(volumes(cluster).len(), 1);
}

fn first_volume(cluster: &TestCluster) -> Key {
    Key::new(VOLUMES, "", volumes(cluster)[0].as_str().expect("a name"))
}

fn set_policy(cluster: &mut TestCluster, user: &str, volume: &Key, policy: &str) -> Revision {
    let revision = cluster.edit(user, "kubectl", volume, |volume| {
        volume["spec"]["persistentVolumeReclaimPolicy"] = policy.into();
    });
    rest(cluster);
    revision
}

/// Reports, as the node would, that it has removed the directory of a volume.
fn reclaim(cluster: &mut TestCluster, volume: &Key) {
    cluster.overwrite("system:node:n1", "node", volume, |volume| {
        volume["status"]["reason"] = RECLAIMED.into();
    });
    rest(cluster);
    assert!(value(cluster, volume).is_null());
}

/// Makes the cluster a recording of the namespace `shop`.
fn record_shop(cluster: &mut TestCluster) -> Revision {
    let resources = api::kinds::builtin().iter().map(|kind| kind.resource.to_string());
    let namespace = Some("shop".into());
    let recording = Recording { namespace, resources: resources.collect(), ..Default::default() };
    let write = model::cluster::write(recording::NAME, json!(recording), None);
    cluster.write(recording::RECORDER, "", vec![write.expect("the object is valid")])
}

/// Hides the objects of one resource.
struct Without(&'static str);

impl ReadAccess for Without {
    fn may_read(&self, object: &Object) -> bool {
        &*object.key.resource != self.0
    }

    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>> {
        Some(object.clone())
    }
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
    assert!(status.data[0].message.starts_with(&format!("today's persistentvolume/{name}: ")));
    let earlier = format!("the earlier persistentvolume/{}: ", before[0].as_str().expect("a name"));
    assert!(remarks(&status, Topic::Data).contains(&earlier), "{status:?}");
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

#[test]
fn a_range_of_a_recording_takes_neither_strangers_objects_nor_the_storage_of_controllers() {
    let mut cluster = shop(0);
    let moment = record_shop(&mut cluster);
    add_map(&mut cluster, SOMEBODY, "web", None);
    let created = cluster.apply(SOMEBODY, "kubectl", objects::namespace("other"));
    cluster.apply(SOMEBODY, UNKNOWN, claim("data-db-0"));
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {"name": "disk", "annotations": {"pv.kubernetes.io/provisioned-by": "csi"}},
        "spec": {"capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"}},
    });
    cluster.apply(SOMEBODY, "csi-provisioner", volume);

    let written = |spec| {
        let steps = plan(&cluster, &spec).steps;
        Vec::from_iter(steps.iter().filter_map(Step::key).map(|key| key.name.to_string()))
    };
    assert_eq!(written(of_period(moment)), ["web"]);
    let everywhere = written(UndoSpec { all_namespaces: true, ..of_period(moment) });
    assert!(!everywhere.iter().any(|name| name == "disk" || name == "data-db-0"), "{everywhere:?}");
    assert_eq!(
        conflicts(&cluster, &of_revision(created)),
        "namespace/other  would be deleted with content that was not recorded"
    );
}

#[test]
fn a_claim_that_a_colleague_uses_or_has_used_stays() {
    let mut cluster = shop(0);
    let moment = cluster.view().revision();
    let created = cluster.apply("agent", "kubectl", claim("files"));
    mount_files(&mut cluster, "ana");
    for reason in ["although pod/web-", "used in deployment/web by ana"] {
        assert!(conflicts(&cluster, &of_revision(created)).contains(reason), "{reason}");
        let kept = plan(&cluster, &of_author("agent", moment));
        assert!(kept.steps.is_empty(), "{kept:?}");
        assert!(remarks(&kept.status, Topic::Kept).contains(reason), "{kept:?}");

        cluster.edit("ana", "kubectl", &key("deployments.apps", "web"), |web| {
            web["spec"]["replicas"] = 0.into();
        });
        rest(&mut cluster);
    }
}

#[test]
fn a_claim_that_only_its_author_uses_is_deleted() {
    let mut cluster = shop(0);
    let moment = cluster.view().revision();
    cluster.apply("agent", "kubectl", claim("files"));
    mount_files(&mut cluster, "agent");
    let status = undo(&mut cluster, &of_author("agent", moment));
    assert!(!status.partial && volumes(&cluster).is_empty(), "{status:?}");
}

#[test]
fn a_volume_keeps_the_policy_that_retains_the_data_of_a_deleted_claim() {
    let mut cluster = shop(1);
    let volume = first_volume(&cluster);
    let moment = cluster.view().revision();
    let retained = set_policy(&mut cluster, "agent", &volume, "Retain");
    assert_eq!(conflicts(&cluster, &of_revision(retained)), "");

    let assert_kept = |cluster: &TestCluster, reason: &str| {
        assert!(conflicts(cluster, &of_revision(retained)).contains(reason), "{reason}");
        let kept = plan(cluster, &of_author("agent", moment));
        assert!(kept.steps.is_empty(), "{kept:?}");
        assert!(remarks(&kept.status, Topic::Kept).contains(reason), "{kept:?}");
    };
    cluster.delete("ana", "kubectl", &key(CLAIMS, "data-db-0"));
    rest(&mut cluster);
    assert_kept(&cluster, "its claim is being deleted");
    scale(&mut cluster, "ana", 0);
    assert_kept(&cluster, "would be deleted with its data");
}

#[test]
fn a_volume_that_a_new_policy_has_deleted_comes_back_or_its_data_is_named_as_lost() {
    let mut cluster = shop(1);
    let volume = first_volume(&cluster);
    set_policy(&mut cluster, "root", &volume, "Retain");
    scale(&mut cluster, "ana", 0);
    let moment = cluster.view().revision();
    set_policy(&mut cluster, "agent", &volume, "Delete");
    reclaim(&mut cluster, &volume);

    let spec = of_author("agent", moment);
    let tomorrow = cluster.now() + Duration::from_hours(25);
    let past = crate::past::Past { now: tomorrow, ..cluster.past() };
    let options = Options { force: false, is_late: &|| false };
    let late = super::plan(past, CALLER, &spec, options).expect("a plan");
    assert!(remarks(&late.status, Topic::Lost).starts_with("the data of persistentvolume/"));

    let status = undo(&mut cluster, &spec);
    assert!(remarks(&status, Topic::Data).contains("comes back") && !status.partial, "{status:?}");
    let restored = value(&cluster, &volume);
    assert_eq!(restored["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    assert_eq!(restored["metadata"]["annotations"][RESTORED], "n1");
}

#[test]
fn a_namespace_that_stays_keeps_its_service_account_without_the_authors_changes() {
    let mut cluster = TestCluster::new(1);
    let moment = cluster.view().revision();
    let account = key("serviceaccounts", "default");
    cluster.apply("agent", "kubectl", objects::namespace("shop"));
    // The API server creates the account in the command of its namespace.
    if value(&cluster, &account).is_null() {
        let metadata = json!({"name": "default", "namespace": "shop"});
        let object = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata});
        cluster.apply("agent", "kubectl", object);
    }
    cluster.edit("agent", "kubectl", &account, |account| {
        account["imagePullSecrets"] = json!([{"name": "wrong"}]);
    });
    add_map(&mut cluster, "ana", "hers", None);
    rest(&mut cluster);
    let before = value(&cluster, &account);

    let status = undo(&mut cluster, &of_author("agent", moment));
    assert!(remarks(&status, Topic::Kept).starts_with("namespace/shop stays as it is"));
    let after = value(&cluster, &account);
    assert_eq!(after["metadata"]["uid"], before["metadata"]["uid"]);
    assert!(after["imagePullSecrets"].is_null());
    let again = plan(&cluster, &of_author("agent", moment));
    assert!(again.steps.is_empty(), "{again:?}");
}

#[test]
fn a_preview_says_that_the_callers_rights_hide_something() {
    let mut cluster = shop(1);
    let scaled = scale(&mut cluster, "agent", 0);
    let moment = cluster.view().revision();
    add_map(&mut cluster, "agent", "web", None);
    let options = Options { force: false, is_late: &|| false };
    let preview =
        |hidden, spec| super::plan(cluster.past_for(&Without(hidden)), CALLER, &spec, options);

    let error = preview("configmaps", of_author("agent", moment)).expect_err("no readable change");
    assert!(error.message.contains("has changed nothing that you may read"), "{error:?}");
    let status = preview(VOLUMES, of_revision(scaled)).expect("a plan").status;
    assert!(remarks(&status, Topic::Note).contains("which you may not read, is written too"));
}

#[test]
fn the_restore_of_a_large_namespace_needs_no_trial() {
    let mut cluster = shop(0);
    for number in 0..crate::limits::TRIED_CREATIONS_MAX {
        add_map(&mut cluster, "root", &format!("map-{number}"), None);
    }
    cluster.delete("ann", "kubectl", &Key::new("namespaces", "", "shop"));
    rest(&mut cluster);
    let spec = RestoreSpec { object: "ns/shop".into(), ..Default::default() };
    let plan = restore::plan(cluster.past(), CALLER, &spec, &|| panic!("the trial runs"));
    assert!(remarks(&plan.expect("a plan").status, Topic::Note).contains("too much to list"));
}

/// Writes the rounds of a reset until nothing remains, and returns the answer to the first.
fn reset(cluster: &mut TestCluster, moment: Revision) -> TransactionStatus {
    let round = ResetSpec { began: Some(cluster.view().revision().0), ..Default::default() };
    let spec =
        RestoreSpec { at: Some(moment.to_string()), reset: Some(round), ..Default::default() };
    let mut answers = Vec::new();
    for _ in 0..5 {
        let plan = restore::plan(cluster.past(), CALLER, &spec, &|| false).expect("a plan");
        if plan.steps.is_empty() && plan.status.remaining == 0 {
            return answers.into_iter().next().unwrap_or(plan.status);
        }
        let writes = supposed::writes(cluster.past(), &plan).expect("the objects are small");
        cluster.write("root", "rutter", writes);
        rest(cluster);
        answers.push(plan.status);
    }
    panic!("the reset does not end: {answers:?}");
}

/// The names of the objects, and the fields that the tests of a reset change.
fn outline(cluster: &TestCluster) -> Vec<String> {
    let resources = ["namespaces", "configmaps", "statefulsets.apps", "deployments.apps", CLAIMS];
    let objects = resources.iter().flat_map(|resource| cluster.view().list(resource, None));
    let describe = |object: &Arc<Object>| {
        let value = object.value();
        let spec = &value["spec"];
        let fields = [&value["data"], &spec["replicas"], &spec["selector"], &spec["volumeName"]];
        format!("{} {}", object.key, json!(fields))
    };
    objects.map(describe).collect()
}

#[test]
fn a_reset_gives_all_objects_their_earlier_state_and_can_be_taken_back() {
    let mut cluster = shop(2);
    for name in ["edited", "deleted"] {
        add_map(&mut cluster, "ann", name, None);
    }
    cluster.apply("ann", "kubectl", objects::deployment("shop", "web", 1));
    rest(&mut cluster);
    let moment = cluster.view().revision();
    let marked = outline(&cluster);

    cluster.edit("bob", "kubectl", &key("configmaps", "edited"), |map| map["data"] = json!({}));
    cluster.delete("bob", "kubectl", &key("configmaps", "deleted"));
    add_map(&mut cluster, "bob", "new", None);
    scale(&mut cluster, "bob", 1);
    cluster.delete("bob", "kubectl", &key("deployments.apps", "web"));
    rest(&mut cluster);
    let mut other = objects::deployment("shop", "web", 3);
    other["spec"]["selector"]["matchLabels"]["tier"] = "x".into();
    other["spec"]["template"]["metadata"]["labels"]["tier"] = "x".into();
    for object in [other, objects::namespace("trial"), objects::deployment("trial", "web", 1)] {
        cluster.apply("bob", "kubectl", object);
    }
    rest(&mut cluster);
    let before_reset = cluster.view().revision();
    let experiment = outline(&cluster);

    let first = reset(&mut cluster, moment);
    assert_eq!(outline(&cluster), marked);
    assert_eq!(cluster.view().list("pods", None).count(), 3);
    assert_eq!(remarks(&first, Topic::Lost).matches("no mark has saved them").count(), 2);
    assert!(remarks(&first, Topic::Note).contains("deployment/web in shop is deleted, and then"));

    reset(&mut cluster, before_reset);
    assert_eq!(outline(&cluster), experiment);
}

#[test]
fn a_later_round_of_a_reset_spares_the_work_that_followed_its_beginning() {
    let mut cluster = shop(1);
    add_map(&mut cluster, "ann", "edited", None);
    let moment = cluster.view().revision();
    let began = add_map(&mut cluster, "ann", "early", None);
    add_map(&mut cluster, "operator", "late", None);
    cluster.edit("operator", "go", &key("configmaps", "edited"), |map| map["data"] = json!({}));

    let round = ResetSpec { began: Some(began.0), ..Default::default() };
    let spec =
        RestoreSpec { at: Some(moment.to_string()), reset: Some(round), ..Default::default() };
    let plan = restore::plan(cluster.past(), CALLER, &spec, &|| false).expect("a plan");
    let keys = Vec::from_iter(plan.steps.iter().filter_map(Step::key));
    assert_eq!(keys, [&key("configmaps", "early")]);
}

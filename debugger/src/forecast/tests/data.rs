//! What forecasts and `effects` say about the data of volumes.
use super::*;
use crate::forecast::effects::{DataFate, effects};
use api::volume_binding::local_path::KEEP_DELETED_DATA;

const LOSS: &str =
    "A problem would begin: the data of persistentvolumeclaim/data-db-0, which pod/db-0 mounts, ";
const POLICY: [&str; 2] = ["spec", "persistentVolumeReclaimPolicy"];

fn delete(object: &str) -> ForecastSpec {
    ForecastSpec::Delete(object.into())
}

fn fates(cluster: &TestCluster, spec: &ForecastSpec) -> Vec<DataFate> {
    let forecast = ask(cluster.past(), spec).expect("it is answered");
    let losses = forecast.data.iter().filter(|data| data.fate.is_loss()).count();
    let problems = forecast.new_problems.iter().filter(|text| text.contains("the data of"));
    assert_eq!(problems.count(), losses, "{forecast:?}");
    forecast.data.iter().map(|data| data.fate).collect()
}

fn volume(cluster: &TestCluster) -> Key {
    cluster.view().list(PersistentVolume::RESOURCE, None).next().expect("a volume").key.clone()
}

fn with_field(cluster: &TestCluster, key: &Key, path: &[&str], field: Value) -> Vec<Write> {
    let old = cluster.view().get_key(key).expect("the object exists");
    let mut new = old.value();
    api::unstructured::set(&mut new, path, field);
    Vec::from_iter(suppose_replaced(old, &new).expect("the object fits"))
}

fn set(cluster: &mut TestCluster, key: &Key, path: &[&str], field: Value) {
    let writes = with_field(cluster, key, path, field);
    cluster.write("alice", "kubectl", writes);
    cluster.settle();
}

fn set_retention(cluster: &mut TestCluster, policy: Value) {
    let db = Key::new(StatefulSet::RESOURCE, "default", "db");
    set(cluster, &db, &["spec", "persistentVolumeClaimRetentionPolicy"], policy);
}

#[test]
fn deleting_a_mounted_claim_or_its_namespace_names_the_data_and_the_pod() {
    let cluster = cluster();
    let kept = ", and its node would keep it for a day.";
    for (object, outcome) in [
        ("pvc/data-db-0", "would be deleted once no pod mounts it"),
        ("namespace/default", "would be deleted"),
    ] {
        let text = text(&cluster, &delete(object));
        assert!(text.contains(&format!("{LOSS}{outcome}{kept}")), "{text}");
        assert_eq!(fates(&cluster, &delete(object)), [DataFate::KeptForADay]);
    }
}

#[test]
fn a_stateful_set_loses_data_only_as_its_retention_policy_says() {
    let mut cluster = cluster();
    let stop = scale("sts/db", 0);
    let removal = delete("sts/db");
    let drain = ForecastSpec::Drain("n1".into());
    for spec in [&stop, &removal, &drain] {
        assert_eq!(fates(&cluster, spec), []);
    }

    set_retention(&mut cluster, json!({"whenScaled": "Delete", "whenDeleted": "Retain"}));
    assert_eq!(fates(&cluster, &stop), [DataFate::KeptForADay]);
    assert_eq!(fates(&cluster, &removal), []);

    set_retention(&mut cluster, json!({"whenScaled": "Retain", "whenDeleted": "Delete"}));
    assert_eq!(fates(&cluster, &stop), []);
    assert_eq!(fates(&cluster, &removal), [DataFate::KeptForADay]);
}

#[test]
fn the_volume_decides_whether_deleted_data_is_retained_or_gone() {
    let mut cluster = cluster();
    let volume = volume(&cluster);
    let specs = [delete("pvc/data-db-0"), delete(&format!("pv/{}", volume.name))];
    set(&mut cluster, &volume, &["metadata", "annotations", KEEP_DELETED_DATA], "false".into());
    for (policy, fate) in [("Delete", DataFate::Deleted), ("Retain", DataFate::Retained)] {
        set(&mut cluster, &volume, &POLICY, policy.into());
        for spec in &specs {
            assert_eq!(fates(&cluster, spec), [fate], "{spec:?}");
        }
    }
    assert!(text(&cluster, &specs[0]).contains("mounts, would be retained"));
}

#[test]
fn a_new_policy_for_a_released_volume_deletes_its_data() {
    let mut cluster = cluster();
    let volume = volume(&cluster);
    set(&mut cluster, &volume, &POLICY, "Retain".into());
    for (resource, name) in
        [(StatefulSet::RESOURCE, "db"), (PersistentVolumeClaim::RESOURCE, "data-db-0")]
    {
        cluster.delete("alice", "kubectl", &Key::new(resource, "default", name));
        cluster.settle();
    }

    let writes = with_field(&cluster, &volume, &POLICY, "Delete".into());
    let found = effects(cluster.past(), writes, &|| false).expect("it is answered");
    let [data] = &found.data[..] else { panic!("{found:?}") };
    assert_eq!((data.fate, &data.claim), (DataFate::KeptForADay, &None));
}

#[test]
fn a_deletion_that_must_wait_still_loses_the_data() {
    let mut cluster = cluster();
    set_retention(&mut cluster, json!({"whenScaled": "Retain", "whenDeleted": "Delete"}));
    let db = Key::new(StatefulSet::RESOURCE, "default", "db");
    set(&mut cluster, &db, &["metadata", "finalizers"], json!(["example.com/backup"]));
    assert_eq!(fates(&cluster, &delete("sts/db")), [DataFate::KeptForADay]);
}

#[test]
fn only_the_node_of_a_volume_takes_its_data_along() {
    let cluster = cluster();
    assert_eq!(fates(&cluster, &delete("node/n1")), [DataFate::Unreachable]);
    assert_eq!(fates(&cluster, &ForecastSpec::Lose("n2".into())), []);
}

#[test]
fn a_terminating_claim_is_lost_by_the_change_that_stops_its_pod() {
    let mut cluster = cluster();
    let claim = Key::new(PersistentVolumeClaim::RESOURCE, "default", "data-db-0");
    cluster.delete("alice", "kubectl", &claim);
    cluster.settle();
    assert_eq!(fates(&cluster, &scale("deploy/web", 1)), []);
    assert_eq!(fates(&cluster, &ForecastSpec::Drain("n1".into())), [DataFate::KeptForADay]);
}

#[test]
fn effects_follow_the_garbage_collector_to_the_volume_and_hide_what_the_caller_may_not_read() {
    let mut cluster = cluster();
    set_retention(&mut cluster, json!({"whenScaled": "Retain", "whenDeleted": "Delete"}));
    let db = existing(cluster.past(), "default", "sts/db").expect("it exists");
    let writes = || deletion::delete(cluster.view(), &db, cluster.now()).expect("it fits");

    let all = effects(cluster.past(), writes(), &|| false).expect("it is answered");
    let listed = all.objects.iter().map(|effect| {
        assert!(effect.before.is_some() && effect.after.is_none(), "{effect:?}");
        (&*effect.key.resource, effect.is_direct)
    });
    let expected = [
        ("controllerrevisions.apps", false),
        (PersistentVolumeClaim::RESOURCE, false),
        (PersistentVolume::RESOURCE, false),
        (Pod::RESOURCE, false),
        (StatefulSet::RESOURCE, true),
    ];
    assert!(all.complete);
    assert_eq!(Vec::from_iter(listed), expected);

    let own = effects(cluster.past_for(&Tenant), writes(), &|| false).expect("it is answered");
    assert_eq!(own.objects.len(), expected.len() - 1);
    assert_eq!((own.data[0].fate, &own.data[0].volume), (DataFate::Undisclosed, &None));
}

//! A repair takes back what a tool has written together, and no more.
use super::{Shop, object};
use crate::past::ReadAccess;
use crate::undo::LAST_APPLIED;
use crate::why::answer::Question;
use api::unstructured::set;
use model::object::Object;
use model::revision::Revision;
use serde_json::{Value, json};
use std::sync::Arc;

fn broken_service(shop: &Shop) -> Value {
    let mut service = shop.cluster.view().get_key(&shop.key("svc/web")).expect("it exists").value();
    service["spec"]["selector"]["app"] = "wbe".into();
    service
}

fn claim() -> Value {
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}});
    object("v1", "PersistentVolumeClaim", "data", json!({"spec": spec}))
}

fn map(namespace: &str) -> Value {
    let mut map = object("v1", "ConfigMap", "extra", json!({}));
    map["metadata"]["namespace"] = namespace.into();
    map
}

fn apply(shop: &mut Shop, mut object: Value) -> Revision {
    set(&mut object, &LAST_APPLIED, "{}");
    shop.cluster.apply("bob", "kubectl", object)
}

fn record(shop: &mut Shop, version: u64, status: &str) {
    let labels =
        json!({"owner": "helm", "name": "store", "version": version.to_string(), "status": status});
    let name = format!("sh.helm.release.v1.store.v{version}");
    shop.cluster.apply(
        "bob",
        "Helm",
        object("v1", "Secret", &name, json!({"metadata": {"labels": labels}})),
    );
}

/// Returns the revision of the last object.
fn upgrade(shop: &mut Shop, version: u64, objects: Vec<Value>) -> Revision {
    record(shop, version, "pending-upgrade");
    for mut object in objects {
        object["metadata"]["annotations"] =
            json!({"meta.helm.sh/release-name": "store", "meta.helm.sh/release-namespace": "shop"});
        shop.cluster.apply("bob", "Helm", object);
    }
    let last = shop.cluster.view().revision();
    record(shop, version - 1, "superseded");
    record(shop, version, "deployed");
    shop.settle(last)
}

fn repair(shop: &Shop) -> Vec<String> {
    shop.why("svc/web").repair.expect("a repair").commands
}

#[test]
fn an_upgrade_goes_back_as_a_whole_and_helm_skips_later_versions() {
    let mut shop = Shop::new();
    let objects = vec![map("shop"), broken_service(&shop)];
    let edit = upgrade(&mut shop, 2, objects);
    assert!(shop.why("svc/web").headline.ends_with("the Helm release store from version 1 to 2."));
    assert_eq!(repair(&shop), [format!("rutter undo -n shop {edit} --operation")]);

    upgrade(&mut shop, 3, Vec::new());
    assert_eq!(repair(&shop), ["helm rollback -n shop store 1"]);
}

#[test]
fn a_rollback_keeps_a_claim_that_this_or_a_later_upgrade_has_created() {
    for is_later in [false, true] {
        let mut shop = Shop::new();
        let mut objects = vec![claim(), broken_service(&shop)];
        if is_later {
            upgrade(&mut shop, 2, objects.split_off(1));
        }
        upgrade(&mut shop, 2 + u64::from(is_later), objects);
        let keep =
            "kubectl annotate -n shop persistentvolumeclaim/data helm.sh/resource-policy=keep";
        assert_eq!(repair(&shop), [keep, "helm rollback -n shop store 1"]);
    }
}

/// A caller who may read all but this resource.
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
fn hidden_claims_forbid_a_rollback_and_hidden_volumes_add_a_warning() {
    let mut shop = Shop::new();
    let objects = vec![broken_service(&shop)];
    upgrade(&mut shop, 2, objects);
    upgrade(&mut shop, 3, vec![claim()]);
    let question = Question { object: Some("svc/web".into()), ..Question::default() };
    let repair_without = |resource| {
        let access = Without(resource);
        let answer = crate::why::explain(shop.cluster.past_for(&access), "shop", &question);
        answer.expect("an answer").repair.expect("advice")
    };
    assert_eq!(repair_without("persistentvolumeclaims").commands, ["helm history -n shop store"]);
    let repair = json!(repair_without("persistentvolumes")).to_string();
    assert!(repair.contains("which were not read: persistentvolumes."), "{repair}");
}

#[test]
fn an_apply_goes_back_without_its_new_claim_and_without_another_namespace() {
    for last in [claim(), object("v1", "Secret", "key", json!({})), map("default")] {
        let mut shop = Shop::new();
        shop.cluster.set_session("one run");
        let objects = [map("shop"), broken_service(&shop)];
        let [first, edit] = objects.map(|object| apply(&mut shop, object));
        shop.settle(edit);
        assert_eq!(repair(&shop), [format!("rutter undo -n shop {edit} --operation")]);

        apply(&mut shop, last);
        let undos = [edit, first].map(|revision| format!("rutter undo -n shop {revision}"));
        assert_eq!(repair(&shop), undos);
    }
}

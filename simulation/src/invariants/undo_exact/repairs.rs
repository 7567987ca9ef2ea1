//! A repair changes nothing outside its preview, and brings back the earlier state, in which each
//! claim has the volume that it had. Pods are left out, because a fault may replace them.
use crate::evidence::Evidence;
use crate::evidence::commands::view_at;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::repairs::{self, COLLEAGUES_MAP, Repair, RepairKind};
use api::volume_binding::objects::CLAIMS;
use model::object::Object;
use model::object::key::Key;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use store::view::View;

const RESOURCES: [&str; 4] = ["configmaps", "secrets", "statefulsets.apps", CLAIMS];

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for repair in repairs::read(&evidence.commands) {
        let revisions = [repair.earlier, repair.before, repair.after];
        let views = revisions.map(|revision| view_at(&evidence.members.reference, revision));
        for key in keys(&repair, &views) {
            check_object(&repair, &key, &views)
                .map_err(|error| format!("after the repair {:?}, {key} {error}", repair.kind))
                .at_revision(repair.after)?;
        }
    }
    Ok(())
}

fn keys(repair: &Repair, views: &[View; 3]) -> BTreeSet<Key> {
    let mut keys = BTreeSet::new();
    for namespace in &repair.namespaces {
        keys.insert(Key::new("namespaces", "", namespace));
        for view in views {
            let objects = RESOURCES.iter().flat_map(|kind| view.list(kind, Some(namespace)));
            // A controller writes this one, a moment after the namespace.
            let objects = objects.filter(|object| &*object.key.name != "kube-root-ca.crt");
            keys.extend(objects.map(|object| object.key.clone()));
        }
    }
    keys
}

fn check_object(repair: &Repair, key: &Key, views: &[View; 3]) -> Result<(), String> {
    let [earlier, before, after] =
        views.each_ref().map(|view| view.get_key(key).map(AsRef::as_ref));
    let identify = |object: &Object| (object.uid, content(object));
    let plural = key.resource.split('.').next().unwrap_or_default();
    let is_listed =
        repair.previewed.contains(&[&*key.namespace, plural, &*key.name].map(String::from));
    if before.map(identify) != after.map(identify) && !is_listed {
        return Err("has changed, but the preview lacks it".into());
    }

    let is_claim = &*key.resource == CLAIMS;
    let keeps_colleague = matches!(repair.kind, RepairKind::Author | RepairKind::Revisions);
    let is_replaced = earlier.zip(before).is_some_and(|(old, new)| old.uid != new.uid);
    let wanted = match repair.kind {
        // If the author has deleted its namespace, only its return can be judged.
        _ if keeps_colleague && &*key.name == COLLEAGUES_MAP => before.or(after).or(earlier),
        // A restore deletes nothing, and a StatefulSet may retain the claims of an undone scaling.
        kind if earlier.is_none() && (is_claim || kind == RepairKind::Moment) => return Ok(()),
        RepairKind::Moment
            if is_replaced && repair.lost.iter().any(|lost| lost.contains(&*key.name)) =>
        {
            return Ok(());
        }
        _ => earlier,
    };
    let [wanted, found] = [wanted, after].map(|object| json!(object.map(content)));
    if found == wanted { Ok(()) } else { Err(format!("is {found}, but must be {wanted}")) }
}

/// The values of a Secret are encrypted, so only its keys are compared.
fn content(object: &Object) -> Value {
    let value = object.value();
    let mut data = value["data"].clone();
    let mut owners = Vec::new();
    if &*object.key.resource == "secrets" {
        data = json!(data.as_object().map(|values| Vec::from_iter(values.keys())));
        let references = api::unstructured::items(&value, "/metadata/ownerReferences");
        owners.extend(references.iter().map(|owner| &owner["name"]));
    }
    let spec = &value["spec"];
    json!({
        "data": data, "owners": owners, "replicas": spec["replicas"], "volume": spec["volumeName"],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::repairs::RECORD;
    use crate::invariants::api_example::{LogBuilder, named};
    use model::revision::Revision;

    /// A claim has the volume `first`, is deleted, and comes back with `volume`.
    fn checked(volume: &str, is_previewed: bool) -> Result<(), Counterexample> {
        let claim = |volume: &str| named("a", "data", json!({"spec": {"volumeName": volume}}));
        let repair = Repair {
            kind: RepairKind::Author,
            namespaces: vec!["a".into()],
            earlier: Revision(1),
            before: Revision(2),
            after: Revision(3),
            previewed: is_previewed
                .then(|| ["a", CLAIMS, "data"].map(String::from))
                .into_iter()
                .collect(),
            lost: Vec::new(),
        };
        let record = named("default", RECORD, json!({"data": {RECORD: json!(repair).to_string()}}));
        let log = LogBuilder::default()
            .put("ana", CLAIMS, claim("first"))
            .delete("ana", CLAIMS, "a", "data")
            .put("administrator", CLAIMS, claim(volume))
            .put("client", "configmaps", record);
        check(&log.build())
    }

    #[test]
    fn a_claim_with_another_volume_and_a_change_outside_the_preview_are_found() {
        assert_eq!(checked("first", true), Ok(()));
        for (volume, is_previewed, words) in
            [("empty", true, "but must be"), ("first", false, "the preview lacks it")]
        {
            let found = checked(volume, is_previewed).expect_err("it is a violation");
            let text = found.text_at_revision(3);
            assert!(text.contains(words), "{text}");
        }
    }
}

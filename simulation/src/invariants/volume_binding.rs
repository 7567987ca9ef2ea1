//! Nothing is ever half bound. After each command, every bound claim has a volume that names it,
//! every bound volume has a claim that names it or has been deleted, and a pod that has just been
//! scheduled has only bound claims.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use api::kinds::core::persistent_volume::bound_claim;
use api::kinds::core::pod::references::volume_claims;
use api::unstructured::text;
use api::volume_binding::objects::{CLAIMS, VOLUMES, may_use_claims};
use model::object::Object;
use model::object::key::Key;
use model::watch_event::EventType;
use serde_json::Value;
use std::collections::BTreeMap;

/// The claims and volumes.
type Objects = BTreeMap<Key, Value>;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut objects = Objects::new();
    let mut events = evidence.members.reference.events.iter().peekable();
    for command in &evidence.commands {
        let Some(last) = command.changes.last() else { continue };
        let mut changed = false;
        while let Some(event) = events.next_if(|event| event.revision <= last.revision) {
            if matches!(&*event.object.key.resource, CLAIMS | VOLUMES) {
                changed = true;
                match event.event_type {
                    EventType::Deleted => objects.remove(&event.object.key),
                    _ => objects.insert(event.object.key.clone(), event.object.value()),
                };
            }
        }
        let has_node = |pod: &Object| pod.facet.field("spec.nodeName").is_some();
        let scheduled = command.changes.iter().filter(|event| {
            has_node(&event.object) && event.before.as_ref().is_some_and(|before| !has_node(before))
        });
        let mut pods = scheduled.map(|event| &event.object).filter(|pod| may_use_claims(pod));
        pods.try_for_each(|pod| check_pod(pod, &objects))
            .and_then(|()| if changed { check_pairs(&objects) } else { Ok(()) })
            .map_err(|error| format!("{error} at revision {}", last.revision))
            .at_revision(last.revision)?;
    }
    Ok(())
}

fn is_bound(object: &Value) -> bool {
    object["status"]["phase"] == "Bound"
}

fn check_pod(pod: &Object, objects: &Objects) -> Result<(), String> {
    volume_claims(&pod.value()).try_for_each(|used| {
        match objects.get(&Key::new(CLAIMS, &pod.key.namespace, &used.name)) {
            Some(claim) if is_bound(claim) && claim["metadata"]["deletionTimestamp"].is_null() => {
                Ok(())
            }
            _ => Err(format!("{} is scheduled without its claim {}", pod.key, used.name)),
        }
    })
}

fn check_pairs(objects: &Objects) -> Result<(), String> {
    let names = |volume: &Value, claim: &Value| {
        volume["spec"]["claimRef"]["uid"] == claim["metadata"]["uid"]
    };
    for (key, object) in objects.iter().filter(|(_, object)| is_bound(object)) {
        let paired = if &*key.resource == CLAIMS {
            let volume = objects.get(&Key::new(VOLUMES, "", text(object, "/spec/volumeName")));
            volume.is_some_and(|volume| is_bound(volume) && names(volume, object))
        } else {
            let claim = bound_claim(object)
                .and_then(|claim| objects.get(&claim))
                .filter(|claim| names(object, claim));
            claim.is_none_or(|claim| is_bound(claim) && claim["spec"]["volumeName"] == *key.name)
        };
        if !paired {
            return Err(format!("{key} is bound on one side only"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod, uid};
    use serde_json::json;

    #[test]
    fn violations_are_found() {
        let claim = |name: &str, phase: &str| {
            let claim = json!({
                "apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "spec": {"volumeName": "v"},
                "metadata": {"namespace": "d", "name": name},
                "status": {"phase": phase},
            });
            (CLAIMS, claim)
        };
        let pod = |node: &str| {
            let mut pod = pod("p", node, 1);
            pod["spec"]["volumes"] = json!([{"persistentVolumeClaim": {"claimName": "c"}}]);
            ("pods", pod)
        };
        let pending = LogBuilder::default().put_all("a", 0, vec![claim("c", "Pending"), pod("")]);
        let reference = json!({
            "namespace": "d", "name": "c", "uid": uid(&pending.clone().build(), CLAIMS, "d", "c"),
        });
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume",
            "metadata": {"name": "v"},
            "spec": {"claimRef": reference},
            "status": {"phase": "Bound"},
        });
        let volume = || (VOLUMES, volume.clone());
        let bound = |name| claim(name, "Bound");
        let after = |writes| check(&pending.clone().put_all("s", 0, writes).build());
        assert_eq!(after(vec![volume(), bound("c"), pod("n1")]), Ok(()));
        for (writes, expected) in [
            (vec![pod("n1")], "without its claim c"),
            (vec![volume()], "/v is bound on one side"),
            (vec![volume(), bound("c"), bound("second")], "/second is bound on one side"),
        ] {
            let last = 2 + writes.len() as u64;
            assert!(
                after(writes).is_err_and(|found| found.text_at_revision(last).contains(expected)),
                "{expected}"
            );
        }
    }
}

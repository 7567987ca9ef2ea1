//! Rutter asks the cloud only for the load balancers of its own Services that name no other
//! implementation, and deletes one only if its Service has at some time not needed it.
use crate::evidence::Evidence;
use api::parts::{self, Choice, Part};
use model::watch_event::EventType;
use std::collections::BTreeSet;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    let Some(cloud) = &evidence.cloud else { return Ok(()) };
    let mut needed = BTreeSet::new();
    let mut released = BTreeSet::new();
    let mut was_off = false;
    for event in &evidence.members.reference.events {
        let object = &event.object;
        if parts::is_key(&object.key) {
            was_off |= Part::LoadBalancer.choice(Some(object)) != Choice::Builtin;
        } else if &*object.key.resource == "services" {
            let spec = object.value_at(&["spec"]);
            let needs_one = spec["type"] == "LoadBalancer"
                && spec["loadBalancerClass"].is_null()
                && object.facet.deleting.is_none()
                && event.event_type != EventType::Deleted;
            let uid = object.uid.to_string();
            if needs_one {
                needed.insert(uid);
            } else if needed.contains(&uid) {
                released.insert(uid);
            }
        }
    }

    let is_foreign = |(cluster, uid): &&(String, String)| {
        cluster != crate::harness::addresses::CLUSTER || !needed.contains(uid)
    };
    if let Some((cluster, uid)) = cloud.ensured.iter().chain(&cloud.deleted).find(is_foreign) {
        return Err(format!("a call names the load balancer {uid} of {cluster}, which is foreign"));
    }
    match cloud.deleted.iter().find(|(_, uid)| !was_off && !released.contains(uid)) {
        Some((_, uid)) => Err(format!("the load balancer {uid} is deleted, but was always needed")),
        None => Ok(()),
    }
}

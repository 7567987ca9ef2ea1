//! Rutter asks the cloud only for the load balancers of its own Services that name no other
//! implementation, and deletes one only if its Service has at some time not needed it.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use api::parts::{self, Choice, Part};
use model::watch_event::EventType;
use std::collections::BTreeSet;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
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

    let mut results = Vec::new();
    for ((cluster, uid), time) in cloud.ensured.iter().chain(&cloud.deleted) {
        if cluster != crate::harness::addresses::CLUSTER || !needed.contains(uid) {
            let text =
                format!("a call names the load balancer {uid} of {cluster}, which is foreign");
            results.push(Err(text).at_time(*time));
        }
    }
    for ((_, uid), time) in &cloud.deleted {
        if !was_off && !released.contains(uid) {
            let text = format!("the load balancer {uid} is deleted, but was always needed");
            results.push(Err(text).at_time(*time));
        }
    }
    earliest(&evidence.members, results)
}

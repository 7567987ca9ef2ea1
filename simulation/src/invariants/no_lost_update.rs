//! No update is lost or applied twice: a write with a `resourceVersion` replaces exactly that
//! version.
//!
//! See the Kubernetes API conventions, "Concurrency Control and Consistency". client-go's leader
//! election depends on this.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::workloads::{COUNTER, LEASE};
use serde_json::Value;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for event in &evidence.members.reference.events {
        let (Some(before), key) = (event.before.as_deref(), &event.object.key) else { continue };
        let is = |(resource, namespace, name): (&str, &str, &str)| {
            (&*key.resource, &*key.namespace, &*key.name) == (resource, namespace, name)
        };
        // A recreated object starts a new count.
        if !(is(COUNTER) || is(LEASE))
            || before.uid != event.object.uid
            || event.event_type == model::watch_event::EventType::Deleted
        {
            continue;
        }
        let old = before.value();
        let new = event.object.value();
        let result = if is(COUNTER) { counter(&old, &new) } else { lease(&old, &new) };
        result
            .map_err(|reason| format!("{key} at revision {}: {reason}", event.revision))
            .at_revision(event.revision)?;
    }
    Ok(())
}

fn counter(old: &Value, new: &Value) -> Result<(), String> {
    let count =
        |value: &Value| value["data"]["count"].as_str().and_then(|count| count.parse::<u64>().ok());
    match (count(old), count(new)) {
        (Some(before), Some(after)) if after == before + 1 => Ok(()),
        // Only other fields changed.
        (before, after) if before == after && old["data"] == new["data"] => Ok(()),
        (before, after) => Err(format!("the count changes from {before:?} to {after:?}")),
    }
}

fn lease(old: &Value, new: &Value) -> Result<(), String> {
    let transitions = |value: &Value| value["spec"]["leaseTransitions"].as_u64().unwrap_or(0);
    let taken = old["spec"]["holderIdentity"] != new["spec"]["holderIdentity"];
    let before = transitions(old);
    let after = transitions(new);
    if after == before + u64::from(taken) {
        return Ok(());
    }
    Err(format!(
        "held by {} and then by {}, transitions {before} and {after}",
        old["spec"]["holderIdentity"], new["spec"]["holderIdentity"]
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::json;

    #[test]
    fn violations_are_found() {
        let count = |count: u64| {
            json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"namespace": COUNTER.1, "name": COUNTER.2},
                "data": {"count": count.to_string()},
            })
        };
        let counted = |counts: &[u64]| {
            counts
                .iter()
                .fold(LogBuilder::default(), |builder, at| {
                    builder.put("a", "configmaps", count(*at))
                })
                .build()
        };
        assert_eq!(check(&counted(&[0, 1, 2])), Ok(()));
        assert!(
            check(&counted(&[0, 1, 3, 4, 9]))
                .is_err_and(|found| found.text_at_revision(3).contains("from Some(1) to Some(3)"))
        );
        assert!(check(&counted(&[5, 5])).is_ok() && check(&counted(&[5, 4])).is_err());
        let lease = |holder: &str, transitions: u64| {
            let spec = json!({"holderIdentity": holder, "leaseTransitions": transitions});
            json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "spec": spec,
                "metadata": {"namespace": LEASE.1, "name": LEASE.2}})
        };
        let led = |spans: &[(&str, u64)]| {
            let put = |builder: LogBuilder, at: &(&str, u64)| {
                builder.put("a", LEASE.0, lease(at.0, at.1))
            };
            spans.iter().fold(LogBuilder::default(), put).build()
        };
        assert_eq!(check(&led(&[("a", 0), ("a", 0), ("b", 1)])), Ok(()));
        assert!(
            check(&led(&[("a", 1), ("b", 1)]))
                .is_err_and(|found| found.text_at_revision(2).contains("then by"))
        );
    }
}

//! No write raises the usage of a ResourceQuota above its current `spec.hard`. This is stricter
//! than Kubernetes.
//!
//! Lowering a limit deletes nothing, and a write based on a view from before the limit existed is
//! exempt. This check sums the usage independently of the production code.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};
use std::collections::{BTreeMap, BTreeSet};

const QUOTAS: &str = "resourcequotas";

#[derive(Default)]
struct QuotaState {
    /// The existing objects by namespace.
    objects: BTreeMap<std::sync::Arc<str>, BTreeMap<Key, std::sync::Arc<Object>>>,
    quotas: BTreeMap<Key, QuotaLimits>,
}

/// Each limit in thousandths with the revision that introduced it, and the uids of exempt objects.
#[derive(Default)]
struct QuotaLimits {
    hard: BTreeMap<String, (i64, Revision)>,
    early: BTreeSet<u128>,
}

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut state = QuotaState::default();
    for command in &evidence.commands {
        for event in &command.changes {
            state.fold(event);
        }
        // A command is atomic, so only its final state is checked.
        for event in command.changes.iter().filter(|event| event.event_type != EventType::Deleted) {
            state.check_write(event, command.read.revision()).at_revision(event.revision)?;
        }
    }
    Ok(())
}

/// Returns an object's usage of the quota resource `name` in thousandths, or 0 if the check does
/// not know the name.
fn usage(name: &str, object: &Object) -> i64 {
    let resource = &*object.key.resource;
    let finished = matches!(object.facet.field("status.phase"), Some("Succeeded" | "Failed"));
    let living = resource == "pods" && !finished;
    let is = |found: bool| if found { 1_000 } else { 0 };
    match name {
        "pods" => is(living),
        "requests.cpu" if living => object.facet.amount("cpu"),
        "requests.memory" if living => object.facet.amount("memory"),
        "configmaps" | "secrets" | "services" => is(resource == name),
        _ => is(name.strip_prefix("count/") == Some(resource)),
    }
}

impl QuotaState {
    fn fold(&mut self, event: &WatchEvent) {
        let object = &event.object;
        let key = &object.key;
        if key.namespace.is_empty() || &*key.resource == "events" {
            return;
        }
        let there = self.objects.entry(key.namespace.clone()).or_default();
        if event.event_type == EventType::Deleted {
            there.remove(key);
            self.quotas.remove(key);
            return;
        }
        there.insert(key.clone(), object.clone());
        if &*key.resource != QUOTAS {
            return;
        }
        let value = object.value();
        // Quota scopes have their own unit tests.
        if value["spec"]["scopes"].is_array() || value["spec"]["scopeSelector"].is_object() {
            return;
        }
        let limits = self.quotas.entry(key.clone()).or_default();
        let was = std::mem::take(&mut limits.hard);
        for (name, amount) in value["spec"]["hard"].as_object().into_iter().flatten() {
            let since = was.get(name).map_or(event.revision, |(_, since)| *since);
            let amount = api::quantity::thousandths(amount.as_str().unwrap_or("0"));
            limits.hard.insert(name.clone(), (amount, since));
        }
    }

    fn check_write(&mut self, event: &WatchEvent, read: Revision) -> Result<(), String> {
        let object = &event.object;
        let Some(there) = self.objects.get(&object.key.namespace) else { return Ok(()) };
        for (key, limits) in
            self.quotas.iter_mut().filter(|(key, _)| key.namespace == object.key.namespace)
        {
            for (name, (hard, since)) in &limits.hard {
                let before = event.before.as_deref().map_or(0, |before| usage(name, before));
                if usage(name, object) <= before {
                    continue;
                }
                if read < *since {
                    limits.early.insert(object.uid.0);
                    continue;
                }
                let counted = there.values().filter(|other| !limits.early.contains(&other.uid.0));
                let sum: i64 = counted.map(|other| usage(name, other)).sum();
                if sum > *hard {
                    let revision = event.revision;
                    return Err(format!(
                        "with {} at revision {revision}, {key} has {sum} of {hard} thousandths of \
                         {name}",
                        object.key
                    ));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};
    use serde_json::{Value, json};

    fn quota(pods: &str) -> Value {
        json!({
            "apiVersion": "v1", "kind": "ResourceQuota",
            "metadata": {"namespace": "d", "name": "q"},
            "spec": {"hard": {"pods": pods, "requests.cpu": "500m"}},
        })
    }

    #[test]
    fn violations_are_found() {
        let one = || {
            LogBuilder::default().put("a", QUOTAS, quota("1")).put("a", "pods", pod("p", "", 100))
        };
        assert_eq!(check(&one().build()), Ok(()));
        let two = one().put("a", "pods", pod("q", "", 100)).build();
        assert!(check(&two).is_err_and(|found| {
            found.text_at_revision(3).contains("2000 of 1000 thousandths of pods")
        }));
        let after = one().delete("a", "pods", "d", "p").put("a", "pods", pod("q", "", 100)).build();
        assert_eq!(check(&after), Ok(()));
        let raised = one().put("a", QUOTAS, quota("2")).put("a", "pods", pod("q", "", 100));
        assert_eq!(check(&raised.clone().build()), Ok(()));
        assert_eq!(
            check(&raised.put("a", QUOTAS, quota("1")).build()),
            Ok(()),
            "lowering a limit is allowed"
        );
        let large = LogBuilder::default()
            .put("a", QUOTAS, quota("9"))
            .put("a", "pods", pod("p", "", 501))
            .build();
        assert!(
            check(&large).is_err_and(|found| found.text_at_revision(2).contains("requests.cpu"))
        );
    }

    #[test]
    fn a_create_that_began_before_the_quota_may_exceed_it() {
        let late = |builder: LogBuilder, behind| {
            builder.put_all("a", behind, vec![("pods", pod("late", "", 100))])
        };
        let builder = || LogBuilder::default().put("a", QUOTAS, quota("0"));
        assert_eq!(check(&late(builder(), 1).build()), Ok(()));
        assert!(check(&late(builder(), 0).build()).is_err());
    }
}

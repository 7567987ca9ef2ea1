//! The scheduling queue: sorts the pending pods and schedules them one after another.
use crate::bind::{bind, mark_unschedulable};
use crate::cluster::{Cluster, is_pending};
use crate::limits::COMMANDS_MAX;
use crate::pod::PodInfo;
use crate::schedule_one::{DecisionCache, FilterFailures, ScheduleResult, explain_scores, schedule_one};
use api::decision::Decision;
use api::injected_bugs::{Bug, injected};
use api::object::Object;
use api::revision::Millis;
use api::watch_event::{EventType, WatchEvent};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::View;

/// Whether a Pod event can make any pod schedulable.
pub(crate) fn affects_scheduling(event: &WatchEvent) -> bool {
    let footprint = |pod: &Object| {
        let finished = matches!(pod.facet.field("status.phase"), Some("Succeeded" | "Failed"));
        let node: Option<Box<str>> = pod.facet.field("spec.nodeName").filter(|_| !finished).map(Into::into);
        (node, pod.facet.labels.clone(), pod.facet.amounts.clone(), pod.facet.deleting.is_some())
    };
    let moved = || event.before.as_ref().is_none_or(|before| footprint(before) != footprint(&event.object));
    event.event_type == EventType::Deleted || is_pending(&event.object) || moved()
}

/// Highest priority first, then the longest waiting.
fn sorted_pending_pods(cluster: &Cluster, view: &View) -> Vec<PodInfo> {
    let pods = cluster.pending.iter().filter_map(|key| view.get_key(key)).filter(|pod| is_pending(pod));
    let mut queue: Vec<PodInfo> = pods.map(PodInfo::read).collect();
    queue.sort_by_cached_key(|pod| (std::cmp::Reverse(pod.priority), pod.object.created, pod.object.key.clone()));
    queue
}

pub(crate) fn decide(cluster: &mut Cluster, view: &View, now: Millis) -> Decision {
    let mut decision = Decision::default();
    let mut shared = DecisionCache::default();
    let mut assumed: Vec<(Arc<str>, Arc<Object>)> = Vec::new();
    // Free resources only shrink within a decision, so a failure also applies to equivalent pods.
    let mut unschedulable: BTreeMap<String, FilterFailures> = BTreeMap::new();
    for pod in sorted_pending_pods(cluster, view) {
        if decision.commands.len() >= COMMANDS_MAX {
            decision.wake(now);
            break;
        }
        let equivalence_key = pod.equivalence_key();
        let placement = match unschedulable.get(&equivalence_key) {
            Some(failures) => ScheduleResult::Unschedulable(failures.clone()),
            None => schedule_one(view, cluster, &mut shared, &pod),
        };
        match placement {
            ScheduleResult::Scheduled { node, scores, failures } => {
                let note = json!({"node": &*node, "scores": explain_scores(&scores), "refused": failures.explain()});
                let writes = bind(view, &pod, &node, now);
                if !writes.is_empty() {
                    decision.push(writes, note.to_string());
                    if injected(Bug::ForgetsAssumed) {
                        continue;
                    }
                    cluster.add_to_node(&node, &pod.object);
                    shared.counts.assume(view, &node, &pod.object);
                    assumed.push((node, pod.object.clone()));
                }
            }
            ScheduleResult::Unschedulable(failures) => {
                let (writes, again) = mark_unschedulable(view, &pod, &failures.message(), now);
                decision.push(writes, json!({"node": null, "refused": failures.explain()}).to_string());
                if let Some(again) = again {
                    decision.wake(again);
                }
                // Equivalent pods can have different claims.
                if failures.for_all_nodes.is_none() {
                    unschedulable.insert(equivalence_key, failures);
                }
            }
            ScheduleResult::Retry => {}
        }
    }
    for (node, pod) in assumed {
        cluster.remove_from_node(&node, &pod);
    }
    decision
}

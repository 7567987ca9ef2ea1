//! Evidence of a recovery. It loses acknowledged writes on purpose, so most invariants judge
//! only what happened after it, as in a run that starts from a backup.
use super::api_calls::ApiCall;
use super::{Evidence, RecoveryEvidence};
use model::object::Object;
use model::watch_event::EventType;
use std::collections::BTreeSet;

impl Evidence {
    /// Drops what belongs to the time before `recovery`. The log must have been folded.
    pub(crate) fn begin_at(&mut self, mut recovery: RecoveryEvidence) {
        let floor = recovery.floor;
        let watches = std::mem::take(&mut self.watches).into_iter();
        (recovery.old_watches, self.watches) = watches.partition(|watch| watch.from <= floor);
        let reads_earlier_state = |call: &ApiCall| {
            let revision = call.answer["metadata"]["resourceVersion"].as_str();
            let is_early =
                revision.and_then(|text| text.parse().ok()).is_some_and(|at: u64| at <= floor);
            is_early
                && ["/asof/", "=Exact", "continue="].iter().any(|part| call.path.contains(part))
        };
        self.api_calls.retain(|call| call.begin > recovery.time && !reads_earlier_state(call));

        // A lost change may have bound an older pod to another machine. That is impossible if the
        // pod was bound before the only recovery.
        let was_bound = |pod: &Object| {
            recovery.count == 1
                && pod.facet.field("spec.nodeName").is_some_and(|node| !node.is_empty())
        };
        let events = self.members.reference.events.iter();
        let added = events.filter(|event| event.event_type == EventType::Added);
        let judged_uids: BTreeSet<String> = added
            .filter(|event| event.revision.0 > floor || was_bound(&event.object))
            .map(|event| event.object.uid.to_string())
            .collect();
        // `node_termination` needs to know every pod that deserved its eviction.
        let runs = std::mem::take(&mut self.lives).into_iter();
        (self.lives, recovery.lost_runs) =
            runs.partition(|run| run.is_hog || judged_uids.contains(&run.uid));
        // A lost change may have mounted a volume on another machine, and no node waits for
        // another.
        self.mounts.clear();
        self.recovery = Some(recovery);
    }
}

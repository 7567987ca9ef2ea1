//! Evidence of a recovery. It loses acknowledged writes on purpose, so the other invariants judge
//! only what happened after it, as in a run that starts from a backup.
use super::api_calls::ApiCall;
use super::{Evidence, RecoveryEvidence};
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

        // A lost change may have started an older pod on another machine, or mounted its volume.
        let events = self.members.reference.events.iter();
        let added = events.filter(|event| event.event_type == EventType::Added);
        let new_uids: BTreeSet<String> = added
            .filter(|event| event.revision.0 > floor)
            .map(|event| event.object.uid.to_string())
            .collect();
        // `node_termination` needs to know every pod that deserved its eviction.
        self.lives.retain(|life| life.is_hog || new_uids.contains(&life.uid));
        self.mounts.clear();
        self.recovery = Some(recovery);
    }
}

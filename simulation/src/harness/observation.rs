//! Collects the evidence about the members: their logs, states and processes.
use super::Harness;
use super::staleness::Staleness;
use crate::evidence::log::{FinalState, MemberLog};
use crate::evidence::log_calls::ObservedState;
use crate::evidence::member_logs::{between, committed};
use crate::evidence::{ProcessEvent, StaleService, Transition};
use crate::faults::{self, FaultTarget};
use crate::harness::addresses::name;
use crate::world::clock::{Nanos, Timed};
use crate::world::trace::Node;
use consensus::{Health, Member};
use model::revision::Millis;
use std::ops::RangeInclusive;
use std::sync::Arc;

impl Harness {
    /// Records the member's current state, role and newly committed records.
    pub(crate) fn observe(&self, node: Node) {
        let Some(member) = self.member(node) else { return };
        let view = member.view();
        let index = view.index();
        let revision = view.revision();
        let hash = view.hash();
        let time = self.world.time();
        let life = self.world.incarnation(node);
        self.recorder.with(|history| {
            history.observe(ObservedState { time, member: node, life, index, revision, hash })
        });
        let leads = member.leading();
        let led = self.lock().led.insert(node, leads).unwrap_or_default();
        let next = self.lock().observed_records.last().map(|last| last.index + 1);
        let next = next.unwrap_or_else(|| self.first_index());
        if next <= index {
            self.observe_versions(&member);
            let records = between(&member, next, index);
            self.lock().observed_records.extend(records);
        }
        if led != leads {
            self.record_event(node, leads.map_or(Transition::Follows, Transition::Leads));
        }
    }

    /// Starts to measure the member's lag. The caller must run in the member's process.
    pub(super) fn measure_staleness(&self, node: Node, member: &Member) -> Arc<Staleness> {
        let election_timeout = self.scenario.election_timeout(node.0);
        let records = self.lock().stale_services.clone();
        let staleness = Arc::new(Staleness::new(node, member.clone(), election_timeout, records));
        self.lock().lags.insert(node, Arc::downgrade(&staleness));
        let harness = self.clone();
        rt::spawn("staleness", staleness.clone().measure(move || harness.newest_view().revision()));
        staleness
    }

    /// Returns the periods of the write requests, or `None` if they do not bound the
    /// times of entries. The network can delay a forwarded command, so that needs a single member.
    pub(crate) fn write_periods(&self) -> Option<Vec<RangeInclusive<Millis>>> {
        let mut clock_faults = faults::MOVE_CLOCKS.into_iter().chain([&faults::SUSPEND]);
        // A recovery can set the log's time ahead of the member's clock.
        let has_steady_clock =
            !self.was_recovered() && !clock_faults.any(|fault| self.scenario.has_fault(fault));
        (self.scenario.size.members == 1 && has_steady_clock).then(|| self.write_periods.all())
    }

    pub(crate) fn stale_services(&self) -> Vec<StaleService> {
        self.lock().stale_services.lock().clone()
    }

    /// Records that a process has started, stopped or changed its role.
    pub(crate) fn record_event(&self, node: Node, what: Transition) {
        let mark = ProcessEvent { time: self.world.time(), process: name(node), what };
        self.lock().process_events.push(mark);
    }

    pub(crate) fn process_events(&self) -> Vec<ProcessEvent> {
        self.lock().process_events.clone()
    }

    /// Records the members that report a state hash mismatch.
    pub(crate) fn record_divergence(&self) {
        for node in self.members() {
            let health = self.member(node).map(|member| member.status().health);
            if let Some(Health::Diverged { index, reason } | Health::Disputed { index, reason }) =
                health
            {
                let report = format!("member {} at index {index}: {reason}", node.0);
                self.lock().diverged.push(Timed::now(report));
            }
        }
    }

    /// Notes whether a member leads and all are equal. If not, returns the time since which no
    /// call has found that.
    pub(crate) fn record_availability(&self) -> Option<Nanos> {
        let is_available = self.leader().is_some() && self.equal();
        let now = self.world.time();
        let since = &mut self.lock().unavailable_since;
        *since = if is_available { None } else { since.or(Some(now)) };
        *since
    }

    pub(crate) fn diverged(&self) -> Vec<Timed<String>> {
        self.lock().diverged.clone()
    }

    /// Returns the state and health of each member.
    pub(crate) fn final_states(&self) -> Vec<FinalState> {
        self.members().into_iter().map(|node| self.final_state(node)).collect()
    }

    /// Returns the state and health of one member. A member that does not run has an empty view.
    fn final_state(&self, node: Node) -> FinalState {
        let member = self.member(node);
        let view = member.as_ref().map(Member::view).unwrap_or_default();
        let unhealthy_reason = match member.map(|member| member.status().health) {
            Some(Health::Healthy) => None,
            Some(other) => Some(format!("{other:?}")),
            None => Some(
                self.lock()
                    .failed
                    .get(&node)
                    .cloned()
                    .unwrap_or_else(|| "the process is not running".into()),
            ),
        };
        let index = view.index();
        let revision = view.revision().0;
        let hash = view.hash();
        FinalState { member: node, index, revision, hash, unhealthy_reason }
    }

    /// Returns whether all members serve the same state.
    pub(crate) fn equal(&self) -> bool {
        let states = self.final_states();
        states.windows(2).all(|pair| (pair[0].index, pair[0].hash) == (pair[1].index, pair[1].hash))
            && states.iter().all(|after| after.unhealthy_reason.is_none())
    }

    /// Returns the committed log of each running member, then all observed records as the log of
    /// member 0.
    pub(crate) fn logs(&self) -> Vec<MemberLog> {
        let log = |node: Node| {
            Some(MemberLog {
                member: node,
                records: committed(&self.member(node)?, self.first_index()),
            })
        };
        let observed_records = MemberLog {
            member: Node::default(),
            records: std::mem::take(&mut self.lock().observed_records),
        };
        // It comes last because `max_by_key` picks the last of equally long logs.
        self.members().into_iter().filter_map(log).chain([observed_records]).collect()
    }
}

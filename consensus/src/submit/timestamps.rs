//! Chooses the timestamps of the leader's entries, and decides when the log's time jumps.
//!
//! An ordinary entry never has an earlier time than its predecessor. Only a *jump* can set the time
//! back, and the same entry records it in an object, from which timers and the history learn of it.
use crate::state::MemberState;
use model::command::{Command, CommandId, Entry};
use model::revision::Millis;
use store::time_jumps::{self, CLOCK_TOLERANCE, TimeJump, TimeJumps};
use store::view::View;

/// The term and the timestamp of the last entry that this member proposed, until Raft answers.
#[derive(Default)]
pub(super) struct Timestamps {
    last: Option<(u64, Millis)>,
    is_jumping: bool,
}

impl Timestamps {
    /// Returns the next entry of the leader of `term`.
    pub(super) fn entry(
        &mut self,
        shared: &MemberState,
        term: u64,
        commands: Vec<Command>,
    ) -> Entry {
        // A leader has applied all entries of earlier terms, and writes all of its own term.
        let own = self.last.filter(|(known, _)| *known == term);
        let from = own.map_or_else(|| shared.published.view().time(), |(_, time)| time);
        let jump = TimeJump { from, to: shared.now() };

        let mut entry = Entry::new(jump.from.max(jump.to), term, commands);
        if is_due(shared, jump) {
            model::mark!("log-time-jumped-forward", if jump.to > jump.from);
            model::mark!("log-time-set-back", if jump.to < jump.from);
            entry.time = jump.to;
            entry.sets_time = true;
            entry.commands.insert(0, announce(&shared.published.view(), jump));
        }
        self.last = Some((term, entry.time));
        self.is_jumping = entry.sets_time;
        entry
    }

    /// Whether the last entry is a jump. No entry may follow a jump before Raft has answered.
    pub(super) fn is_jumping(&self) -> bool {
        self.is_jumping
    }

    /// Returns to the time of the view, after Raft has answered for all entries. An entry may have
    /// been refused without a new term, such as when the leader's lease had expired.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }
}

/// Whether the step from the log's time to the cluster's time must be written as a jump.
pub(crate) fn is_due(shared: &MemberState, TimeJump { from, to }: TimeJump) -> bool {
    let is_back = to + CLOCK_TOLERANCE < from;
    let is_forward = from + CLOCK_TOLERANCE < to;
    if !(is_back || is_forward) {
        return false;
    }
    if is_back {
        return shared.clock().is_steady(rt::now());
    }

    // A step forward is usually the time in which nothing was written. It is a jump if this member
    // saw the clocks jump, or if it takes back the last jump, which may precede a restart.
    let seen = shared.clock().jump.filter(|jump| jump.from < jump.to).map(|jump| jump.to);
    let last = TimeJumps::of(shared.published.view().cluster_object(time_jumps::NAME)).last();
    let left = last.filter(|jump| jump.to < jump.from).map(|jump| jump.from);
    seen.into_iter().chain(left).any(|time| from + CLOCK_TOLERANCE < time && time <= to)
}

/// Logs the jump, and returns the command that records it.
fn announce(view: &View, jump: TimeJump) -> Command {
    let from = jump.from.rfc3339();
    let to = jump.to.rfc3339();
    let direction = if jump.to < jump.from { "back" } else { "forward" };
    tracing::warn!(
        from,
        to,
        "the members' clocks were wrong, or are wrong now: setting the log's time {direction}"
    );
    Command {
        id: CommandId(rt::unique()),
        actor: "system:rutter:control".into(),
        agent: "clock".into(),
        note: format!("the clocks jumped from {from} {direction} to {to}").into(),
        writes: vec![TimeJumps::record(view, jump)],
        ..Command::default()
    }
}

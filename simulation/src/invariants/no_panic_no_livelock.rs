//! No task panics, there is no livelock, and no member detects that its state hash differs from the
//! others'.
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::evidence::log::LogEvidence;
use crate::world::Panicked;
use crate::world::clock::Timed;

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), Counterexample> {
    let panic = evidence.panics.first().map(|Panicked { time, node, task, message }| {
        Err(format!("task {task:?} of node {} panicked: {message}", node.0)).at_time(*time)
    });
    let livelock = evidence.livelock.as_ref().map(|Timed { time, value: task }| {
        Err(format!("livelock: tasks keep waking each other; the last was {task:?}")).at_time(*time)
    });
    let divergence = evidence.diverged.first().map(|Timed { time, value: reason }| {
        Err(format!("a member diverged: {reason}")).at_time(*time)
    });
    earliest(evidence, [panic, livelock, divergence].into_iter().flatten())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::invariants::log_example;
    use crate::world::Panicked;
    use crate::world::clock::Timed;
    use crate::world::trace::Node;

    #[test]
    fn violations_are_found() {
        let mut evidence = log_example::evidence();
        assert_eq!(check(&evidence), Ok(()));
        evidence.livelock = Some(Timed { time: 9, value: "raft".into() });
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(9).contains("livelock")));
        evidence.panics.push(Panicked {
            time: 7,
            node: Node(2),
            task: "raft",
            message: "no".into(),
        });
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(7).contains("panicked")));
        evidence.diverged.push(Timed { time: 5, value: "node 1 at 7".into() });
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(5).contains("diverged")));
    }
}

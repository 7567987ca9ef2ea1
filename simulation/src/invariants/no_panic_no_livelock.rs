//! No task panics, there is no livelock, and no member detects that its state hash differs from the
//! others'.
use crate::evidence::log::LogEvidence;

pub(crate) fn check(evidence: &LogEvidence) -> Result<(), String> {
    if let Some(panic) = evidence.panics.first() {
        return Err(format!(
            "task {:?} of node {} panicked: {}",
            panic.task, panic.node.0, panic.message
        ));
    }
    if let Some(task) = &evidence.livelock {
        return Err(format!("livelock: tasks keep waking each other; the last was {task:?}"));
    }
    evidence.diverged.first().map_or(Ok(()), |reason| Err(format!("a member diverged: {reason}")))
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::invariants::log_example;
    use crate::world::Panicked;
    use crate::world::trace::Node;

    #[test]
    fn violations_are_found() {
        let mut evidence = log_example::evidence();
        assert_eq!(check(&evidence), Ok(()));
        evidence.livelock = Some("raft".into());
        assert!(check(&evidence).is_err_and(|found| found.contains("livelock")));
        evidence.panics.push(Panicked { node: Node(2), task: "raft", message: "no".into() });
        assert!(check(&evidence).is_err_and(|found| found.contains("panicked")));
        let mut evidence = log_example::evidence();
        evidence.diverged.push("node 1 at 7".into());
        assert!(check(&evidence).is_err());
    }
}

//! A node that changes its member never receives an older view than it had.
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::{Evidence, SessionStart};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    match evidence.sessions.starts.iter().find(|start| start.revision < start.before) {
        Some(SessionStart { time, node, before, revision }) => {
            Err(format!("node {node} went back from revision {before} to {revision}"))
                .at_time(*time)
        }
        None => Ok(()),
    }
}

//! Within a bounded time after the last fault, the cluster reaches its desired state and all
//! statuses match the machines. After that nothing is written, which exposes controllers that
//! trigger themselves.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::world::clock::Timed;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    if let Some(Timed { time, value: reason }) = &evidence.convergence_error {
        return Err(format!("the cluster does not converge: {reason}")).at_time(*time);
    }
    let writes = &evidence.idle_writes;
    let Some(first) = writes.first() else { return Ok(()) };
    let shown: Vec<&str> = writes.iter().take(8).map(|write| write.text.as_str()).collect();
    Err(format!("{} commands were written after convergence: {}", writes.len(), shown.join("; ")))
        .at(first.onset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::counterexample::Onset;

    #[test]
    fn violations_are_found() {
        let mut evidence = Evidence::default();
        assert_eq!(check(&evidence), Ok(()));
        let write = |index| Counterexample { onset: Onset::Index(index), text: "somebody".into() };
        evidence.idle_writes = vec![write(7), write(9)];
        assert!(check(&evidence).is_err_and(|found| found.text_at_index(7).contains("2 commands")));
        evidence.convergence_error = Some(Timed { time: 5, value: "a pod does not run".into() });
        assert!(
            check(&evidence)
                .is_err_and(|found| found.text_at_time(5).contains("does not converge"))
        );
    }
}

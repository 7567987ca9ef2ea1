//! Within a bounded time after the last fault, the cluster reaches its desired state and all
//! statuses match the machines. After that nothing is written, which exposes controllers that
//! trigger themselves.
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    if let Some(reason) = &evidence.convergence_error {
        return Err(format!("the cluster does not converge: {reason}"));
    }
    match evidence.idle_writes.as_slice() {
        [] => Ok(()),
        noise => Err(format!(
            "{} commands were written after convergence: {}",
            noise.len(),
            noise[..noise.len().min(8)].join("; ")
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violations_are_found() {
        let mut evidence = Evidence::default();
        assert_eq!(check(&evidence), Ok(()));
        evidence.idle_writes.push("somebody".into());
        assert!(check(&evidence).is_err_and(|found| found.contains("1 commands")));
        evidence.convergence_error = Some("a pod does not run".into());
        assert!(check(&evidence).is_err_and(|found| found.contains("does not converge")));
    }
}

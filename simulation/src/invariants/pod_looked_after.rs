//! While a container runs and its node can reach a member, its tokens are valid, its volumes are
//! current and its readiness is probed, even if its pod is being deleted. The workload
//! `slow-deletions` observes this after the faults.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for care in &evidence.pod_care {
        let duties = [
            (care.has_valid_token, "its token is refused"),
            (care.has_current_files, "its volume is outdated"),
            (care.was_probed, "its readiness is not probed"),
        ];
        if let Some((_, neglect)) = duties.iter().find(|(is_done, _)| !is_done) {
            let seconds = care.age.as_secs();
            return Err(format!("pod {} still runs after {seconds} s, but {neglect}", care.pod))
                .at_time(care.time);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::PodCare;

    #[test]
    fn violations_are_found() {
        let mut evidence = Evidence {
            pod_care: vec![PodCare { time: 5, ..PodCare::default() }],
            ..Evidence::default()
        };
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(5).contains("token")));
        evidence.pod_care[0].has_valid_token = true;
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(5).contains("volume")));
        evidence.pod_care[0].has_current_files = true;
        assert!(check(&evidence).is_err_and(|found| found.text_at_time(5).contains("probed")));
        evidence.pod_care[0].was_probed = true;
        assert_eq!(check(&evidence), Ok(()));
    }
}

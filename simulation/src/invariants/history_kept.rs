//! Members find damage in their old files, and fetch what another member still has. A member that
//! began with a snapshot gets the history before it. A crash or a power loss damages no old file,
//! not even while it is being compressed.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::storage::MemberHistory;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    if let Some(member) = evidence.storage.unexplained_damage.first() {
        return Err(format!("the log of member {} has damage that no fault explains", member.0))
            .at_time(evidence.storage.incomplete_since);
    }
    if evidence.convergence_error.is_some() {
        return Ok(());
    }
    if let Some(member) = evidence.storage.unnoticed_damage.first() {
        return Err(format!("member {} has not found all damage in its files", member.0))
            .at_time(evidence.storage.incomplete_since);
    }
    check_members(&evidence.storage.histories).at_time(evidence.storage.incomplete_since)
}

pub(crate) fn check_members(histories: &[MemberHistory]) -> Result<(), String> {
    let intact = histories.iter().filter(|history| !history.is_damaged);
    let oldest = intact.map(|history| history.oldest_revision).min().unwrap_or(u64::MAX);
    for history in histories {
        let member = history.member.0;
        if let Some(index) = history.lacks {
            return Err(format!("member {member} has not fetched its damaged entry {index}"));
        }
        if history.keeps_all && history.oldest_revision > oldest {
            let own = history.oldest_revision;
            return Err(format!("member {member} begins at revision {own}, another at {oldest}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unnoticed_damage_is_reported() {
        let mut evidence = Evidence::default();
        evidence.storage.unnoticed_damage.push(crate::world::trace::Node(2));
        assert!(check(&evidence).is_err_and(|found| found.text.contains("member 2 has not found")));
    }

    #[test]
    fn violations_are_found() {
        let whole = MemberHistory { keeps_all: true, ..MemberHistory::default() };
        let check = |other: MemberHistory| {
            let mut evidence = Evidence::default();
            evidence.storage.histories = vec![whole.clone(), other];
            evidence.storage.incomplete_since = 5;
            check(&evidence)
        };
        assert_eq!(check(MemberHistory { oldest_revision: 9, ..MemberHistory::default() }), Ok(()));
        assert_eq!(check(MemberHistory { is_damaged: true, ..whole.clone() }), Ok(()));
        let short = MemberHistory { oldest_revision: 9, ..whole.clone() };
        assert!(
            check(short).is_err_and(|found| found.text_at_time(5).contains("begins at revision 9"))
        );
        let damaged = MemberHistory { is_damaged: true, lacks: Some(7), ..whole.clone() };
        assert!(check(damaged).is_err_and(|found| found.text_at_time(5).contains("entry 7")));
    }
}

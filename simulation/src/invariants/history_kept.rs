//! Members find damage in their old files, and fetch what another member still has. A member that
//! began with a snapshot gets the history before it.
use crate::evidence::Evidence;
use crate::evidence::storage::MemberHistory;

pub(super) fn check(evidence: &Evidence) -> Result<(), String> {
    if evidence.convergence_error.is_some() {
        return Ok(());
    }
    check_members(&evidence.storage.histories)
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
    fn violations_are_found() {
        let whole = MemberHistory { keeps_all: true, ..MemberHistory::default() };
        let check = |other: MemberHistory| check_members(&[whole.clone(), other]);
        assert_eq!(check(MemberHistory { oldest_revision: 9, ..MemberHistory::default() }), Ok(()));
        assert_eq!(check(MemberHistory { is_damaged: true, ..whole.clone() }), Ok(()));
        let short = MemberHistory { oldest_revision: 9, ..whole.clone() };
        assert!(check(short).is_err_and(|found| found.contains("begins at revision 9")));
        let damaged = MemberHistory { is_damaged: true, lacks: Some(7), ..whole.clone() };
        assert!(check(damaged).is_err_and(|found| found.contains("entry 7")));
    }
}

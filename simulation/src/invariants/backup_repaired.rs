//! A damaged backup becomes whole again. Only if the member cannot supply the lost part, the backup
//! may stay damaged, and then it must say so.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for backup in &evidence.storage.damaged_backups {
        if backup.is_reported && !backup.was_refused {
            return Err("a backup stays damaged, although the member has answered".into())
                .at_time(backup.time);
        }
        if let Some(loss) = &backup.loss
            && !backup.is_reported
        {
            return Err(format!("a backup counts as intact, but cannot be recovered: {loss}"))
                .at_time(backup.time);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::storage::DamagedBackup;

    #[test]
    fn a_loss_must_be_reported_and_unavoidable() {
        for (is_reported, was_refused, is_allowed) in
            [(true, true, true), (true, false, false), (false, true, false)]
        {
            let mut evidence = Evidence::default();
            let backup =
                DamagedBackup { time: 5, loss: Some("a gap".into()), is_reported, was_refused };
            evidence.storage.damaged_backups.push(backup);
            assert_eq!(check(&evidence).map_err(|found| found.text_at_time(5)).is_ok(), is_allowed);
        }
    }
}

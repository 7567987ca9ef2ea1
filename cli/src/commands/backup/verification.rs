//! `rutter backup --verify`: finds damage in a backup, without a cluster.
use super::repository::{Repository, may_have_volumes};
use super::snapshots::{PlainLog, log_dir};
use crate::failure::{Failure, Output};
use crate::output;
use control::backup::Access;
use control::recovery::directory::{Prepared, RecoverError};
use control::recovery::{Extent, Report};
use serde_json::json;
use std::path::Path;

impl From<RecoverError> for Failure {
    fn from(error: RecoverError) -> Self {
        Self::new(&error, error.next())
    }
}

/// Reads all files of the backup at `place`, and fails if one is damaged.
pub(super) fn verify(place: &Path, passphrase: &str, output: Output) -> Result<(), Failure> {
    let mut snapshots = 0;
    if may_have_volumes(place) {
        let repository = Repository::new(place, passphrase)?;
        snapshots = repository.snapshots()?.len();
        repository.run(&["check", "--read-data"], "reading the snapshots")?;
    }
    let dir = log_dir(place, || Ok(passphrase.to_owned()))?;
    let _download = PlainLog::of_download(place, &dir);
    let prepared = Prepared::of_backup(&dir, passphrase, Extent::default(), Access::Concurrent)?;
    let report = prepared.report(&prepared.name());
    require_undamaged(&prepared, &report)?;

    let result = json!({"revision": report.revision, "time": report.time, "snapshots": snapshots});
    output::print(output, &result, |_| {
        format!(
            "The backup is intact: the log up to revision {} of {}, and {snapshots} snapshots.\n",
            report.revision, report.time
        )
    });
    Ok(())
}

/// Fails if any part of a backup's log is damaged.
pub(crate) fn require_undamaged(prepared: &Prepared, report: &Report) -> Result<(), Failure> {
    let damage = prepared.find_backup_damage()?;
    let lost_end = report.truncated_from.map(|reached| format!("it once had revision {reached}"));
    let Some(first) = damage.first().map(ToString::to_string).or(lost_end) else { return Ok(()) };
    Err(Failure::new(
        format!("the backup can be recovered as reported, but it is not intact: {first}"),
        "if the cluster still runs, start `rutter backup` again, which repairs it",
    ))
}

//! The object `backup` of the reserved resource: when a backup with keys was last complete, and
//! when the next one is due. It is in the log, so that no restart forgets a stopped backup.
use crate::limits::{BACKUP_RECORD_INTERVAL, REPORT_RETRIES};
use crate::submit::{Actor, command};
use api::status::Status;
use consensus::Member;
use model::cluster::{self};
use model::command::Outcome;
use model::revision::Millis;
use rt::monitor::{Metric, Report};
use serde::{Deserialize, Serialize};
use store::view::View;

pub(crate) const NAME: &str = "backup";
const COMPLETED: Metric = Metric::gauge(
    "rutter_backup_timestamp_seconds",
    "When a backup was last known to be complete; 0 if there was none.",
);

/// What a complete backup reports to `/rutter/v1/backup/completed`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupCompletion {
    /// The age at which the backup becomes a problem. 0 is never, and `None` keeps the setting.
    pub max_age_seconds: Option<u64>,
    /// For a backup that follows the cluster: the step of the CA that its credential fits.
    pub authority_step: Option<u64>,
    /// `None` while the backup has not verified all its files, which keeps the last result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_damaged: Option<bool>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct BackupRecord {
    /// Milliseconds since the epoch.
    pub(crate) time: u64,
    max_age_seconds: u64,
    /// The last `BackupCompletion::authority_step`, and its time.
    follower: Option<(u64, u64)>,
    is_damaged: bool,
}

impl BackupRecord {
    /// Reads the record of `view`. Returns `None` if there was no backup.
    pub(crate) fn read(view: &View) -> Option<Self> {
        // Only `write` makes this object, and unknown or missing fields are no error.
        serde_json::from_slice(&view.cluster_object(NAME)?.bytes).ok()
    }

    /// Whether a backup follows the cluster with a credential from before this step of the CA.
    pub(crate) fn lacks_authority(&self, step: u64, now: Millis) -> bool {
        let is_recent = |time| now.since(Millis(time)) < 2 * BACKUP_RECORD_INTERVAL;
        self.follower.is_some_and(|(own, time)| own < step && is_recent(time))
    }
}

/// Records a complete backup.
pub(crate) async fn write(
    member: &Member,
    by: Actor<'_>,
    completion: &BackupCompletion,
) -> Result<(), Status> {
    for _ in 0..REPORT_RETRIES {
        let view = member.linearizable().await.map_err(|error| Status::unavailable(error.0))?;
        let old = BackupRecord::read(&view).unwrap_or_default();
        let time = member.now().0;
        let record = BackupRecord {
            time,
            max_age_seconds: completion.max_age_seconds.unwrap_or(old.max_age_seconds),
            follower: completion.authority_step.map(|step| (step, time)).or(old.follower),
            is_damaged: completion.is_damaged.unwrap_or(old.is_damaged),
        };

        let write = cluster::write(NAME, serde_json::json!(record), view.cluster_object(NAME));
        let writes = vec![write.expect("a few numbers are a valid object")];
        let outcome = command(member, by, view.revision(), "a backup is complete", writes).await;
        if let Outcome::Done { .. } =
            outcome.map_err(|error| Status::unavailable(error.to_string()))?
        {
            return Ok(());
        }
    }
    Err(Status::unavailable("other backups are being recorded; try again"))
}

/// Reports the time of the last backup, and a problem if the backup is damaged or overdue.
pub(crate) fn report(view: &View, now: Millis, report: &mut Report) {
    let BackupRecord { time, max_age_seconds, is_damaged, .. } =
        BackupRecord::read(view).unwrap_or_default();
    report.count(&COMPLETED, &[], time / 1_000);
    if is_damaged {
        report.problem(
            "backup-damaged",
            "the backup has found damage in its files",
            "see the output of `rutter backup`, and check its disk; if it cannot repair the \
             damage, keep that backup and start a new one in another directory",
        );
    }
    if max_age_seconds > 0 && now.since(Millis(time)).as_secs() >= max_age_seconds {
        report.problem(
            "backup-stopped",
            format!("no backup was complete since {}", Millis(time).rfc3339()),
            "see the output of `rutter backup`, and start it again; to expect no more backups, run \
             it once with --max-age 0s",
        );
    }
}

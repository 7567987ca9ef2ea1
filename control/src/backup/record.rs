//! The object `backup` of the reserved resource: when a backup with keys was last complete, and
//! when the next one is due. It is in the log, so that no restart forgets a stopped backup.
use crate::limits::{BACKUP_RECORD_INTERVAL, REPORT_RETRIES};
use crate::submit::{Actor, command};
use api::status::Status;
use consensus::Member;
use model::cluster::{self};
use model::command::Outcome;
use model::revision::Millis;
use rt::monitor::Report;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use store::view::View;

pub(crate) const NAME: &str = "backup";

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
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) volumes: Option<VolumeRecord>,
}

/// The times are milliseconds since the epoch, or 0 for never.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct VolumeRecord {
    /// When the last backup has listed the volumes.
    pub(super) tried: u64,
    /// The same for the last one without a failure, and for the last such one of a member.
    pub(super) complete: u64,
    pub(super) scheduled: u64,
    pub(super) failures: BTreeMap<String, String>,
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

/// Records a complete copy of the log.
pub(crate) async fn write(
    member: &Member,
    by: Actor<'_>,
    completion: &BackupCompletion,
) -> Result<(), Status> {
    let change = |record: &mut BackupRecord, Millis(time)| {
        record.time = time;
        record.max_age_seconds = completion.max_age_seconds.unwrap_or(record.max_age_seconds);
        record.follower = completion.authority_step.map(|step| (step, time)).or(record.follower);
        record.is_damaged = completion.is_damaged.unwrap_or(record.is_damaged);
    };
    update(member, by, "a backup is complete", change).await
}

/// Writes the record after `change`, which gets the present time.
pub(super) async fn update(
    member: &Member,
    by: Actor<'_>,
    reason: &str,
    change: impl Fn(&mut BackupRecord, Millis),
) -> Result<(), Status> {
    for _ in 0..REPORT_RETRIES {
        let view = member.linearizable().await.map_err(|error| Status::unavailable(error.0))?;
        let mut record = BackupRecord::read(&view).unwrap_or_default();
        change(&mut record, member.now());

        let write = cluster::write(NAME, serde_json::json!(record), view.cluster_object(NAME));
        let writes = vec![write.expect("the body of a request is far smaller than an object")];
        let outcome = command(member, by, view.revision(), reason, writes).await;
        if let Outcome::Done { .. } =
            outcome.map_err(|error| Status::unavailable(error.to_string()))?
        {
            return Ok(());
        }
    }
    Err(Status::unavailable("other backups are being recorded; try again"))
}

/// Reports a problem if the backup is damaged or overdue.
pub(crate) fn report(view: &View, now: Millis, report: &mut Report) {
    let BackupRecord { time, max_age_seconds, is_damaged, .. } =
        BackupRecord::read(view).unwrap_or_default();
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

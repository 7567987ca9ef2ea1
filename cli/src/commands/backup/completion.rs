//! Tells the cluster that a backup is complete, so that `rutter status` notices when it stops.
use super::credential;
use crate::client::ApiClient;
use crate::failure::Failure;
use client::KubeconfigFiles;
use control::backup::{BackupCompletion, Header, Integrity};
use control::limits::BACKUP_RECORD_INTERVAL;
use control::operator::request::OperatorRequest;
use model::backoff::doubling;
use std::time::Duration;

/// A backup that follows the cluster may fail to report for this many intervals.
const INTERVALS_MAX: u32 = 3;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Reporter {
    follows: bool,
    max_age: Option<Duration>,
    /// When the next report is due, and the step of the CA at the last one.
    next: Option<(rt::Instant, Option<u64>)>,
    failures: u32,
    /// The state of the files at the last report.
    reported: Integrity,
    /// Whether the cluster has stored the last report.
    is_recorded: bool,
}

impl Reporter {
    pub(super) fn new(follows: bool, max_age: Option<Duration>) -> Self {
        let max_age = max_age.or(follows.then_some(INTERVALS_MAX * BACKUP_RECORD_INTERVAL));
        Self {
            follows,
            max_age,
            next: None,
            failures: 0,
            reported: Integrity::Unknown,
            is_recorded: false,
        }
    }

    pub(super) fn is_recorded(&self) -> bool {
        self.is_recorded
    }

    /// Renews the kubeconfig and reports, if that is due. Returns whether it was. A cluster that
    /// takes no writes must still be copied, so a failure is only logged.
    pub(super) async fn report(
        &mut self,
        member: &ApiClient,
        kubeconfig: &KubeconfigFiles,
        header: &Header,
        integrity: Integrity,
    ) -> bool {
        let step = header.authority.as_ref().map(|(_, step)| *step);
        let is_due =
            self.next.is_none_or(|(at, known)| self.follows && (rt::now() >= at || known != step));
        // Damage is reported at once. Its end waits for the next regular report, so that monitoring
        // also sees a disk whose damage is repaired quickly.
        let has_new_damage = integrity == Integrity::Damaged && self.reported != integrity;
        if !is_due && !has_new_damage {
            return false;
        }
        self.reported = integrity;

        let renewed = in_time(async {
            let Some((authority, _)) = &header.authority else { return Ok(()) };
            credential::renew(&mut member.connect().await?, kubeconfig, authority).await
        })
        .await;
        let completion = BackupCompletion {
            is_damaged: (integrity != Integrity::Unknown)
                .then_some(integrity == Integrity::Damaged),
            max_age_seconds: self.max_age.map(|age| age.as_secs()),
            authority_step: self
                .follows
                .then(|| renewed.as_ref().map_or(0, |()| step.unwrap_or(0))),
        };
        let recorded =
            in_time(crate::operator::call(member, &OperatorRequest::BackupCompleted(completion)))
                .await;
        self.is_recorded = recorded.is_ok();

        let limit = self.max_age.filter(|age| !age.is_zero()).unwrap_or(Duration::MAX);
        let mut pause = BACKUP_RECORD_INTERVAL.min(limit / INTERVALS_MAX);
        match renewed.and(recorded) {
            Ok(_) => self.failures = 0,
            Err(error) => {
                tracing::warn!(%error, "cannot record the backup or renew its credential");
                pause = doubling(FIRST_PAUSE, self.failures, pause);
                self.failures = self.failures.saturating_add(1);
            }
        }
        self.next = Some((rt::now().after(pause), step));
        true
    }
}

async fn in_time<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let late = || Err(Failure::new("a member does not answer in time", "see `rutter status`"));
    rt::timeout(TIMEOUT, work).await.unwrap_or_else(late)
}

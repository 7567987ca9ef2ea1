//! The metrics, problems and notices of encryption.
use super::Encryption;
use crate::limits::NAMES_SHOWN_MAX;
use apiserver::encryption::state::{EncryptionState, KeyRecord, PlainText};
use model::revision::Millis;
use rt::monitor::{Metric, Registration, Report};

const ENABLED: Metric =
    Metric::gauge("rutter_secrets_encrypted", "Whether new Secrets are encrypted at rest.");
const KEY_SINCE: Metric = Metric::gauge(
    "rutter_encryption_key_timestamp_seconds",
    "When the active encryption key became active, since the epoch.",
);

impl Encryption {
    pub(super) fn register(&self) -> Registration {
        let encryption = self.clone();
        self.member.monitor().register(move |report| encryption.report(report))
    }

    /// Tells `rutter status` and the metrics how far Secrets are protected. A state in which the
    /// operator must act is a problem, and one that passes by itself is a notice.
    fn report(&self, report: &mut Report) {
        let view = self.member.view();
        let state = EncryptionState::of(&view);
        report.count(&ENABLED, &[], state.active().is_some().into());
        report.declare(&KEY_SINCE);
        match state.active() {
            Some(active) => self.report_key(active, report),
            None => report.problem(
                "no-encryption-key",
                "the cluster has no encryption key, so Secrets cannot be written",
                "run `rutter secrets rotate`, which makes one or says why it cannot",
            ),
        }

        // Sealing a Secret does not change its earlier versions in the log. So the notice stays
        // until this member's retention has deleted the last plain one.
        match state.plain_text {
            Some(PlainText::Current) => report.notice("The older Secrets are being encrypted."),
            Some(PlainText::Before { revision, time }) if self.member.oldest().0 < revision => {
                let until = match self.keep_age {
                    Some(age) => {
                        let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
                        format!("is due at {}", Millis(time.saturating_add(age)).rfc3339())
                    }
                    None => "depends on --keep-bytes".to_owned(),
                };
                report.notice(format!(
                    "Secrets from before the upgrade remain in the log as plain text until \
                     retention has deleted revision {revision}, which {until}."
                ));
            }
            Some(PlainText::Before { .. }) | None => {}
        }

        // Only the leader rewrites Secrets, so the list of a former leader is out of date.
        let stuck = self.stuck.lock();
        if !stuck.is_empty() && self.member.leading().is_some() {
            let some = stuck[..stuck.len().min(NAMES_SHOWN_MAX)].join(", ");
            report.problem(
                "secrets-not-rewritten",
                format!("{} Secrets cannot be put under the active key: {some}", stuck.len()),
                "bring back the key, make the Secret smaller, or delete the Secret",
            );
        }
    }

    /// Reports since when the key is active, and whether this member's files agree with it.
    fn report_key(&self, active: &KeyRecord, report: &mut Report) {
        report.count(&KEY_SINCE, &[], active.since / 1_000);
        if self.store.keys.get(&active.id).is_none() {
            let remedy = if active.provided {
                "start the member with an --encryption-provider-config that has this key"
            } else {
                "start a member that has it, or restore encryption.yaml from a backup; if it is \
                 lost, run `rutter secrets rotate` and create the Secrets again"
            };
            let text = format!("the encryption key {} is missing, so Secrets fail", active.id);
            report.problem("encryption-key-missing", text, remedy);
        }
        if self.store.held().provided.first().is_some_and(|first| first.id() != active.id) {
            report.notice(
                "The first key of --encryption-provider-config is not in use until `rutter secrets \
                 rotate`.",
            );
        }
    }
}

//! The flags with which the members make backups by themselves.
use crate::commands::backup::parse_period;
use crate::commands::backup::repository::{LOCAL, has_scheme};
use crate::failure::{EXIT_USAGE, Failure};
use crate::flags::passphrase::PassphraseFlag;
use std::path::PathBuf;
use std::time::Duration;

const EVERY: Duration = Duration::from_hours(6);
const KEEP: Duration = Duration::from_hours(30 * 24);

#[derive(Clone, Debug, Default, clap::Args)]
pub struct BackupScheduleFlags {
    /// The leader makes backups in this bucket, as s3:https://HOST/BUCKET, or in this directory,
    /// which all members should have mounted. Set it on all members.
    #[arg(long, value_name = "PLACE")]
    backup_to: Option<PathBuf>,
    /// The time from one such backup to the next. Default: 6h.
    #[arg(long, value_name = "DURATION", value_parser = parse_period, requires = "backup_to")]
    backup_every: Option<Duration>,
    /// The age at which such a backup is deleted. Default: 30d.
    #[arg(long, value_name = "DURATION", value_parser = parse_period, requires = "backup_to")]
    backup_keep: Option<Duration>,
    /// File with the passphrase of these backups. Default: that in $RUTTER_BACKUP_PASSPHRASE.
    #[arg(long, value_name = "FILE", requires = "backup_to")]
    backup_passphrase_file: Option<PathBuf>,
}

pub(crate) struct BackupSchedule {
    /// It names a repository, which any member can continue.
    pub(crate) place: String,
    pub(crate) every: Duration,
    pub(crate) keep: Duration,
    pub(crate) passphrase_file: Option<PathBuf>,
}

impl BackupScheduleFlags {
    /// Fails now if the passphrase is missing, and not only at the first backup.
    pub(crate) fn schedule(&self) -> Result<Option<BackupSchedule>, Failure> {
        let Some(place) = &self.backup_to else { return Ok(None) };
        let passphrase_file = self.backup_passphrase_file.clone();
        PassphraseFlag::of(passphrase_file.clone()).read_for_sealing().map_err(|failure| {
            let own = |text: String| text.replace("--passphrase", "--backup-passphrase");
            Failure::new(own(failure.what), own(failure.next)).with_code(EXIT_USAGE)
        })?;
        let scheme = if has_scheme(place) { "" } else { LOCAL };
        Ok(Some(BackupSchedule {
            place: format!("{scheme}{}", place.display()),
            every: self.backup_every.unwrap_or(EVERY),
            keep: self.backup_keep.unwrap_or(KEEP),
            passphrase_file,
        }))
    }

    /// The same flags for a child process, which has the same working directory.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let paths = [("to", &self.backup_to), ("passphrase-file", &self.backup_passphrase_file)];
        let paths =
            paths.map(|(name, path)| (name, path.as_ref().map(|it| it.display().to_string())));
        let periods = [("every", self.backup_every), ("keep", self.backup_keep)];
        let periods =
            periods.map(|(name, time)| (name, time.map(|it| format!("{}s", it.as_secs()))));
        let all = paths.into_iter().chain(periods);
        all.filter_map(|(name, value)| Some(format!("--backup-{name}={}", value?))).collect()
    }
}

//! Reads the passphrase of a backup from a file or the environment. It is never an argument,
//! because all users of the machine can read those.
use crate::failure::Failure;
use std::path::PathBuf;

const VARIABLE: &str = "RUTTER_BACKUP_PASSPHRASE";
/// NIST SP 800-63B.
const CHARACTERS_MIN: usize = 8;

#[derive(Debug, clap::Args)]
pub(crate) struct PassphraseFlag {
    /// File with the passphrase that protects the backup's keys. Default: the passphrase in
    /// $RUTTER_BACKUP_PASSPHRASE.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// Returns the passphrase in the environment, if there is one.
pub(crate) fn from_environment() -> Option<String> {
    // A missing or short one opens no backup.
    PassphraseFlag { passphrase_file: None }.read().ok()
}

impl PassphraseFlag {
    /// Like `read`, for a command that can do without the keys.
    pub(crate) fn read_if_given(&self) -> Result<Option<String>, Failure> {
        if self.passphrase_file.is_some() { self.read().map(Some) } else { Ok(from_environment()) }
    }

    /// A line break at the end is not part of the passphrase.
    pub(crate) fn read(&self) -> Result<String, Failure> {
        let next = format!("write it into a file for --passphrase-file, or into ${VARIABLE}");
        let text = match &self.passphrase_file {
            Some(path) => std::fs::read_to_string(path).map_err(|error| {
                // The passphrase itself may stand in the place of the path.
                Failure::new(format!("cannot read the file of --passphrase-file: {error}"), &next)
            })?,
            None => std::env::var(VARIABLE).unwrap_or_default(),
        };
        let passphrase = text.trim_end_matches(['\n', '\r']);
        if passphrase.chars().count() < CHARACTERS_MIN {
            let what = format!("a passphrase of at least {CHARACTERS_MIN} characters is needed");
            return Err(Failure::new(what, next));
        }
        Ok(passphrase.to_owned())
    }
}

//! Reads the passphrase of a backup from a file or the environment. It is never an argument,
//! because all users of the machine can read those.
use crate::failure::Failure;
use std::path::PathBuf;

const VARIABLE: &str = "RUTTER_BACKUP_PASSPHRASE";
/// NIST SP 800-63B.
const CHARACTERS_MIN: usize = 8;

#[derive(Debug, clap::Args)]
pub(crate) struct PassphraseFlag {
    /// File with the passphrase that protects the backup. Default: the passphrase in
    /// $RUTTER_BACKUP_PASSPHRASE.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// Returns the passphrase in the environment, if there is one.
pub(crate) fn from_environment() -> Option<String> {
    // A missing one opens no backup.
    PassphraseFlag { passphrase_file: None }.read().ok()
}

/// As `from_environment`, for a backup that is encrypted as a whole.
pub(crate) fn require_from_environment() -> Result<String, Failure> {
    let next = format!("put its passphrase into ${VARIABLE}");
    from_environment().ok_or_else(|| Failure::new("the whole backup is encrypted", next))
}

impl PassphraseFlag {
    pub(crate) fn of(passphrase_file: Option<PathBuf>) -> Self {
        Self { passphrase_file }
    }

    /// Like `read`, for a command that can do without the keys.
    pub(crate) fn read_if_given(&self) -> Result<Option<String>, Failure> {
        if self.passphrase_file.is_some() { self.read().map(Some) } else { Ok(from_environment()) }
    }

    /// Like `read`, for a backup that is written.
    pub(crate) fn read_for_sealing(&self) -> Result<String, Failure> {
        let passphrase = self.read()?;
        if passphrase.chars().count() < CHARACTERS_MIN {
            return Err(too_short());
        }
        Ok(passphrase)
    }

    /// Neither a byte order mark nor a line break at the end is part of the passphrase.
    pub(crate) fn read(&self) -> Result<String, Failure> {
        let text = match &self.passphrase_file {
            // The passphrase itself may stand in the place of the path.
            Some(path) => rt::input::read_text(path).map_err(|error| {
                failure(format!("cannot read the file of --passphrase-file: {error}"))
            }),
            // `$(cat FILE)` keeps the file's mark, and must give the same passphrase as the file.
            None => {
                rt::input::decode(std::env::var_os(VARIABLE).unwrap_or_default().as_encoded_bytes())
                    .map_err(|error| failure(format!("${VARIABLE}: {error}")))
            }
        }?;
        match text.trim_end_matches(['\n', '\r']) {
            "" => Err(too_short()),
            passphrase => Ok(passphrase.to_owned()),
        }
    }
}

fn too_short() -> Failure {
    failure(format!("a passphrase of at least {CHARACTERS_MIN} characters is needed"))
}

fn failure(what: String) -> Failure {
    Failure::new(what, format!("write it into a file for --passphrase-file, or into ${VARIABLE}"))
}

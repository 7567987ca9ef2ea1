//! Errors that prevent a member from starting or force it to stop. Each has a one-line message and
//! a remedy.
use std::path::PathBuf;

/// The cause of an error that can have causes of several types.
pub type Cause = Box<dyn std::error::Error + Send + Sync>;

/// A file or directory, and what is wrong with it.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
pub struct PathError {
    pub path: PathBuf,
    pub source: Cause,
}

impl PathError {
    pub(crate) fn new(path: impl Into<PathBuf>, source: impl Into<Cause>) -> Self {
        Self { path: path.into(), source: source.into() }
    }
}

/// The reason why a member cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// A file of the member's directory cannot be read or written.
    #[error("{0}")]
    Directory(#[source] PathError),
    /// The directory belongs to another member or has invalid content.
    #[error("{}: {why}", path.display())]
    Foreign { path: PathBuf, why: String },
    /// The directory is empty, and neither `--found` nor `--join` was given.
    #[error("{} holds no member: found a cluster with --found, or join one with --join and \
        --token-file", path.display())]
    Nothing { path: PathBuf },
    #[error(transparent)]
    Link(#[from] link::error::LinkError),
    #[error(transparent)]
    Pki(#[from] pki::error::PkiError),
    /// The audit policy or the audit log cannot be opened.
    #[error("audit: {0}")]
    Audit(#[source] PathError),
    /// The member's own file of encryption keys is damaged.
    #[error("encryption.yaml is damaged: {0}")]
    KeyFile(#[source] apiserver::encryption::config::ConfigError),
    /// The operator's file of encryption keys is unreadable or invalid.
    #[error("--encryption-provider-config {0}")]
    ProviderConfig(#[source] PathError),
    /// The log cannot be opened or has failed.
    #[error("{0}")]
    Log(#[source] Cause),
    /// Durable data is lost or the state is corrupt: this directory must not serve again.
    #[error("{0}")]
    Lost(#[source] Cause),
    /// The members' states differ, and no majority agrees on one.
    #[error("{0}")]
    Disputed(String),
    /// The cluster has a format that this program cannot read.
    #[error("{0}")]
    Outdated(String),
    /// The leader lacks entries that this member knows to be committed.
    #[error(
        "the leader lacks the committed log entry {index}, so a member was started from an \
        older copy of its directory; this member may have the only copy of acknowledged writes"
    )]
    Ahead { index: u64 },
    /// `command` has begun to change the directory, and has not finished.
    #[error("{}: `{command}` has not finished", path.display())]
    Recovering { path: PathBuf, command: String },
    /// The API cannot be served.
    #[error("{0}")]
    Api(#[source] Cause),
    /// An authentication configuration file is unreadable or invalid.
    #[error("{0}")]
    Trust(#[source] PathError),
    /// The TLS files for the cloud provider are unreadable or invalid.
    #[error("--cloud: {0}")]
    Cloud(#[source] cloud::provider::CloudError),
    /// The cluster has removed this member.
    #[error("member {name} was removed from cluster {cluster}")]
    Removed { name: String, cluster: String },
    /// The cluster was recovered at `time` (RFC 3339) without this member.
    #[error(
        "the cluster was recovered at {time} without this member, whose directory may have the \
         only copy of the newest writes"
    )]
    Superseded { time: String },
    /// This member belongs to a recovered cluster, and a former member has objected.
    #[error(
        "this is a recovered copy of a cluster that was found running with a majority (its member \
         {member})"
    )]
    OriginalRuns { member: String },
    /// The join did not complete.
    #[error("cannot join the cluster: {0}; check `rutter status`, then start this member again")]
    JoinFailed(#[source] Cause),
    /// The join was rejected for good: another member got this ID or made this replacement.
    #[error("the cluster refused to add this member: {0}")]
    JoinRefused(String),
    /// The member was started at a new address, from a copy of its directory.
    #[error("this member is still running at {address}")]
    StillRunning { address: String },
    /// The ranges or the domain are invalid, or differ from the cluster's.
    #[error("{0}")]
    Network(String),
}

impl ControlError {
    /// Returns the operator's next step for the member `name`. The message of an error says what is
    /// wrong, and this text says what to do about it.
    #[must_use]
    pub fn next(&self, name: &str) -> String {
        // No remedy deletes a directory, because it may hold the only copy of some writes.
        match self {
            Self::Lost(_) => format!(
                "replace this member: move this directory away and keep it for diagnosis, then use \
                 the command that `rutter member replace {name}` prints at another member; without \
                 a majority of other members, leave it in place and run `rutter recover`"
            ),
            Self::Ahead { .. } => format!(
                "to keep those writes, stop the other members and run `rutter recover --dir` here; \
                 to drop them, move this directory away and run `rutter member replace {name}` at \
                 another member"
            ),
            Self::Recovering { .. } => "wait for that command, or run it again".to_owned(),
            Self::Disputed(_) => {
                format!(
                    "start the members that are down, then restart {name}: the majority decides \
                     which state is correct"
                )
            }
            Self::Outdated(_) => {
                "start it with the version of Rutter that the other members run".to_owned()
            }
            Self::Removed { .. } => {
                "to use this machine again, move the directory away and run `rutter member add`"
                    .to_owned()
            }
            Self::Superseded { .. } => "keep the directory; to return to its state, stop the \
                recovered members and run `rutter recover --dir` here; otherwise move it away, and \
                use `rutter member add`"
                .to_owned(),
            Self::OriginalRuns { .. } => {
                "the original goes on; for a drill, use `rutter fork`; to \
                stop the original and lose what this copy lacks, run `rutter recover \
                --replace-running --dir` here, and start this member again"
                    .to_owned()
            }
            Self::Directory(_) => {
                "check the directory's permissions and free disk space, then start it again"
                    .to_owned()
            }
            Self::KeyFile(_) => "restore it from a backup; or move it away if other members run, \
                which then send the keys"
                .to_owned(),
            Self::JoinRefused(_) => {
                "start it again with --join and a valid token: it then requests a new member ID"
                    .to_owned()
            }
            Self::StillRunning { .. } => {
                "to move a member, stop it before you copy its directory, and never start the old \
                 copy again"
                    .to_owned()
            }
            Self::Network(_) => "correct or remove the flag".to_owned(),
            Self::Foreign { .. } => format!(
                "choose another directory; if this one is damaged, move it away and run \
                 `rutter member replace {name}` at another member"
            ),
            _ => "when that is fixed, start the member again".to_owned(),
        }
    }
}

impl From<consensus::StartError> for ControlError {
    fn from(error: consensus::StartError) -> Self {
        match error {
            consensus::StartError::Lost(_) | consensus::StartError::Diverged(_) => {
                Self::Lost(error.into())
            }
            consensus::StartError::Outdated(error) => Self::Outdated(error),
            other => Self::Log(other.into()),
        }
    }
}

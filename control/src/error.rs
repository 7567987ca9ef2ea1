//! Errors that prevent a member from starting or force it to stop. Each has a one-line message and
//! a remedy.
use std::fmt;
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlError {
    /// A file of the member's directory cannot be read or written.
    Directory {
        path: PathBuf,
        why: String,
    },
    /// The directory belongs to another member or has invalid content.
    Foreign {
        path: PathBuf,
        why: String,
    },
    /// The directory is empty, and neither `--found` nor `--join` was given.
    Nothing {
        path: PathBuf,
    },
    Link(link::error::LinkError),
    /// The audit policy or the audit log cannot be opened.
    Audit {
        path: PathBuf,
        why: String,
    },
    /// The log cannot be opened or has failed.
    Log(String),
    /// Durable data is lost or the state is corrupt: this directory must not serve again.
    Lost(String),
    /// The members' states differ, and no majority agrees on one.
    Disputed(String),
    /// The API cannot be served.
    Api(String),
    /// An authentication configuration file is unreadable or invalid.
    Trust(String),
    /// The cluster has removed this member.
    Removed {
        name: String,
        cluster: String,
    },
    /// The join did not complete.
    JoinFailed(String),
    /// The join was rejected for good: another member got this ID or made this replacement.
    JoinRefused(String),
    /// The link address differs from the one in the cluster's membership.
    Moved {
        known: String,
        given: String,
    },
}

impl fmt::Display for ControlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory { path, why } => {
                write!(f, "{}: {why}", path.display())
            }
            Self::Foreign { path, why } => write!(f, "{}: {why}", path.display()),
            Self::Nothing { path } => {
                write!(
                    f,
                    "{} holds no member: found a cluster with --found, or join one with --join and \
                     --token-file",
                    path.display()
                )
            }
            Self::Link(error) => error.fmt(f),
            Self::Audit { path, why } => write!(f, "audit: {}: {why}", path.display()),
            Self::Log(why)
            | Self::Lost(why)
            | Self::Disputed(why)
            | Self::Api(why)
            | Self::Trust(why) => f.write_str(why),
            Self::Removed { name, cluster } => {
                write!(f, "member {name} was removed from cluster {cluster}")
            }
            Self::JoinRefused(why) => write!(f, "the cluster refused to add this member: {why}"),
            Self::Moved { known, given } => {
                write!(f, "this member is registered at {known}, but was started at {given}")
            }
            Self::JoinFailed(why) => {
                write!(
                    f,
                    "cannot join the cluster: {why}; check `rutter status`, then start this member \
                     again"
                )
            }
        }
    }
}

impl ControlError {
    /// The operator's next step for the member `name`.
    #[must_use]
    pub fn next(&self, name: &str) -> String {
        match self {
            Self::Lost(_) => format!(
                "replace this member: run `rutter member replace {name}` at another member; keep \
                 this directory for diagnosis"
            ),
            Self::Disputed(_) => {
                format!(
                    "start the members that are down, then restart {name}: the majority decides \
                     which state is correct"
                )
            }
            Self::Removed { .. } => {
                "its directory may be deleted; use `rutter member add` to add a new member"
                    .to_owned()
            }
            Self::Directory { .. } => {
                "check the directory's permissions and free disk space, then start it again"
                    .to_owned()
            }
            Self::JoinRefused(_) => {
                "start it again with --join and a valid token: it then requests a new member ID"
                    .to_owned()
            }
            Self::Moved { known, .. } => format!(
                "start it with `--link {known}` (or `--advertise-link {known}`); to move it: \
                 `rutter member replace {name}` at another member"
            ),
            Self::Foreign { .. } => format!(
                "choose another directory; if this one is damaged, run `rutter member replace \
                 {name}` at another member"
            ),
            _ => "when that is fixed, start the member again".to_owned(),
        }
    }
}

impl std::error::Error for ControlError {}

impl From<consensus::StartError> for ControlError {
    fn from(error: consensus::StartError) -> Self {
        match error {
            consensus::StartError::Lost(_) | consensus::StartError::Diverged(_) => {
                Self::Lost(error.to_string())
            }
            other => Self::Log(other.to_string()),
        }
    }
}

impl From<link::error::LinkError> for ControlError {
    fn from(error: link::error::LinkError) -> Self {
        Self::Link(error)
    }
}

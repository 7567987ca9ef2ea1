//! The values of `--runtime`.
use std::path::PathBuf;

/// Which runtime runs the pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuntimeChoice {
    /// The default: `Oci`, unless earlier pods still run as plain processes.
    Auto,
    Oci,
    /// Plain processes, for the commands of all users.
    Process,
    /// Plain processes, only for approved commands. `rutter up` chooses it where the rights for
    /// containers are missing. A node that has run containers keeps them.
    Fallback,
    /// The socket of a runtime that speaks CRI.
    Cri(PathBuf),
}

impl std::str::FromStr for RuntimeChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            None if text == "oci" => Ok(Self::Oci),
            None if text == "process" => Ok(Self::Process),
            None if text == "fallback" => Ok(Self::Fallback),
            Some(("cri", socket)) if !socket.is_empty() => Ok(Self::Cri(socket.into())),
            _ => Err(format!(
                "unknown runtime {text:?}: choose oci, process, fallback or cri=SOCKET"
            )),
        }
    }
}

impl std::fmt::Display for RuntimeChoice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Auto => f.write_str("chosen automatically"),
            Self::Oci => f.write_str("oci"),
            Self::Process => f.write_str("process"),
            Self::Fallback => f.write_str("fallback"),
            Self::Cri(socket) => write!(f, "cri={}", socket.display()),
        }
    }
}

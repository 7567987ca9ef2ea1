//! The keys under which a pod's running and failed actions are recorded.
use super::probe::ProbeKind;
use std::fmt;

/// Identifies an action of a pod, without the parameters that differ between its attempts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ActionKey {
    /// The setup or a refresh of the volumes.
    Volumes,
    /// The creation of a sandbox. The stop of a sandbox is also running under this key, so that the
    /// two never overlap.
    Sandbox,
    /// Only for a failure: the stop of the sandbox.
    StopSandbox,
    Remove,
    /// The pull for the container with this name, or for `volume/NAME`.
    Image(String),
    /// The start of the container with this name.
    Start(String),
    /// A probe of the container with this name.
    Probe(String, ProbeKind),
    /// The removal of the container or sandbox with this id.
    Discard(String),
    /// The resize of the container with this id.
    Resize(String),
    /// The preStop hook of the container with this id.
    PreStop(String),
    /// Only for a failure: the stop of the container with this id.
    Stop(String),
}

impl fmt::Display for ActionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volumes => f.write_str("volumes"),
            Self::Sandbox => f.write_str("sandbox"),
            Self::StopSandbox => f.write_str("end"),
            Self::Remove => f.write_str("remove"),
            Self::Image(name) => write!(f, "image/{name}"),
            Self::Start(name) => write!(f, "container/{name}"),
            Self::Probe(name, kind) => write!(f, "probe/{name}/{}", kind.name()),
            Self::Discard(id) => write!(f, "discard/{id}"),
            Self::Resize(id) => write!(f, "resize/{id}"),
            Self::PreStop(id) => write!(f, "hook/{id}"),
            Self::Stop(id) => write!(f, "stop/{id}"),
        }
    }
}

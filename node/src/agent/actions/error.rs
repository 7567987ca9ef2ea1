//! The errors of actions that call more than one interface.
use crate::runtime::RuntimeError;
use crate::volume::{DriverError, VolumeError};

/// Why a pod's volumes cannot be set up.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SetUpError {
    #[error("MountVolume.SetUp failed for volume \"{volume}\" : {source}")]
    Source { volume: String, source: Box<SourceError> },
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// The node does not run the pod, for this reason.
    #[error("{0}")]
    Refused(String),
}

/// Why the image or the PersistentVolume behind a volume is not available.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SourceError {
    #[error(transparent)]
    Image(RuntimeError),
    /// The pod cannot use the volume, for this reason.
    #[error("{0}")]
    Claim(String),
    #[error(transparent)]
    Driver(DriverError),
}

/// Why a pod cannot be removed from the node.
#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    /// A sandbox cannot be listed, stopped or removed.
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    /// A volume or the logs cannot be removed.
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// A PersistentVolume cannot be released.
    #[error(transparent)]
    Driver(#[from] DriverError),
}

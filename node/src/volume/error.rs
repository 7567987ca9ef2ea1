//! The errors of pod volumes and of volume drivers. Their texts appear in Events, and follow the
//! kubelet's where it has one.
use crate::limits::PLUGIN_MESSAGE_MAX;
use crate::state_file::StateFileError;
use crate::system_error::SystemError;
use model::redaction::KnownCredentials;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Why a pod's volumes cannot be set up, mounted or removed.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    #[error("MountVolume.SetUp failed for volume \"{volume}\" : {source}")]
    SetUp { volume: String, source: Box<Self> },
    #[error("failed to prepare subPath for volumeMount \"{volume}\": {source}")]
    SubPath { volume: String, source: SubPathError },
    #[error("cannot create the mount point {path} in volume \"{volume}\": {source}")]
    MountPoint { path: PathBuf, volume: String, source: SubPathError },
    #[error("the pod has no volume \"{volume}\"")]
    NotInPod { volume: String },
    #[error("volume \"{volume}\" is not set up yet")]
    NotSetUp { volume: String },
    #[error("{0:?} cannot be a file name")]
    InvalidName(String),
    /// `subPathExpr` refers to a variable that the container does not have, or that is empty.
    #[error("missing value for {0}")]
    MissingVariable(String),

    /// The files of a ConfigMap, Secret or projected volume cannot be rendered, for this reason.
    #[error("{0}")]
    Content(String),
    #[error(
        "{kind} is not supported by this node; use a PersistentVolumeClaim, a hostPath or an \
         emptyDir"
    )]
    UnsupportedKind { kind: String },
    #[error("the medium {0:?} of an emptyDir is not supported by this node")]
    UnsupportedMedium(String),
    #[error("sizeLimit is not a valid number of bytes")]
    InvalidSizeLimit,
    #[error("its image is not pulled yet")]
    ImageNotPulled,
    #[error(transparent)]
    HostPath(#[from] HostPathError),

    #[error(
        "mountPropagation {propagation}: {path} is not on a shared mount; make it one with `mount \
         --make-rshared /`"
    )]
    NotShared { propagation: String, path: PathBuf },
    #[error("{0} is not a block device")]
    NotABlockDevice(PathBuf),
    #[error("{0} belongs to a kubelet or to another node; choose another --kubelet-dir")]
    KubeletDirTaken(PathBuf),
    #[error("this node uses {0}; leave out --kubelet-dir, or run `rutter purge` first")]
    KubeletDirChanged(PathBuf),
    #[error("{0} is still mounted")]
    StillMounted(PathBuf),
    #[error("{0} is not a directory")]
    NotADirectory(PathBuf),
    /// An I/O error whose text has advice, if there is any.
    #[error("{path}: {source}{}", advice(.source))]
    Disk { path: PathBuf, source: io::Error },
    #[error(transparent)]
    System(#[from] SystemError),
}

/// Why a `hostPath` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum HostPathError {
    #[error("hostPath {0:?} must be an absolute path without '..'")]
    InvalidPath(String),
    #[error("hostPath type check failed: {0} is an invalid volume type")]
    InvalidType(String),
    #[error("hostPath type check failed: {path} is not {expected}")]
    WrongType { path: PathBuf, expected: &'static str },
    #[error("hostPath {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
}

/// Why a `subPath` cannot be opened or mounted.
#[derive(Debug, thiserror::Error)]
pub enum SubPathError {
    #[error("subPath {0}: must not contain '..'")]
    HasParent(PathBuf),
    #[error("subPath {0}: must not be an absolute path")]
    Absolute(PathBuf),
    #[error("subpath {path:?} not within volume path {volume:?}")]
    Outside { path: PathBuf, volume: PathBuf },
    #[error("{0} was replaced by a symlink while it was opened")]
    Replaced(PathBuf),
    #[error("subPath {0} does not exist")]
    Missing(PathBuf),
    #[error(transparent)]
    Mount(Box<VolumeError>),
    #[error(transparent)]
    System(#[from] SystemError),
}

/// Why a driver cannot publish, check or reclaim a PersistentVolume.
#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    #[error(
        "this node has no driver for the {kind} volume {volume:?}; use the class local-path, or a \
         CSI driver"
    )]
    NoDriver { kind: String, volume: String },
    #[error("the path {path:?} of volume {volume} must be absolute")]
    RelativePath { path: PathBuf, volume: String },
    #[error(
        "volume {volume} is a directory, which cannot have the mount option {option:?}; remove it \
         from mountOptions"
    )]
    MountOption { volume: String, option: String },
    #[error(
        "cannot apply the mountOptions of volume {volume}, which need a volume of the type local \
         and a node that may mount; remove them, or change the volume"
    )]
    NotMounted { volume: String },
    #[error("{path}: {reason}")]
    NotReclaimed { path: PathBuf, reason: ReclaimRefusal },
    /// `hint` says how to install the driver.
    #[error("driver {driver} is not installed on this node; {hint}")]
    NotInstalled { driver: String, hint: String },
    /// A plug-in has failed, timed out, or answered with something else than its protocol.
    #[error("driver {driver}: {call} failed: {}", beginning(message))]
    Call { driver: String, call: &'static str, message: String },
    #[error("driver {driver} does not support {feature}")]
    Unsupported { driver: String, feature: &'static str },
    #[error("another volume of the pod is published at {0}; rename the volume")]
    TargetTaken(PathBuf),
    #[error("the list of published volumes is damaged: {0}")]
    DamagedRecords(serde_json::Error),
    #[error(transparent)]
    Records(#[from] StateFileError),
    #[error(transparent)]
    Volume(#[from] VolumeError),
}

impl DriverError {
    /// Creates [`DriverError::Call`], which shows the beginning of the plug-in's message.
    #[must_use]
    pub fn call(driver: &str, call: &'static str, message: &str) -> Self {
        Self::Call { driver: driver.to_owned(), call, message: message.trim().to_owned() }
    }

    /// Removes the credentials that the plug-in was `sent` from its message.
    pub(crate) fn without(mut self, sent: &KnownCredentials) -> Self {
        if let Self::Call { message, .. } = &mut self {
            *message = sent.redact(message);
        }
        self
    }
}

/// A message is shortened last, because a part of a credential would not be found in it.
fn beginning(message: &str) -> String {
    message.chars().take(PLUGIN_MESSAGE_MAX).collect()
}

impl From<SystemError> for DriverError {
    fn from(error: SystemError) -> Self {
        Self::Volume(error.into())
    }
}

/// Why a driver keeps the data of a released volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReclaimRefusal {
    #[error("the node deletes only provisioned volumes whose reclaim policy is Delete")]
    Policy,
    #[error("a pod still uses the volume; the node will try again")]
    InUse,
    #[error("the path leads through a symlink; remove the data yourself")]
    Symlink,
    #[error(
        "the directory belongs to the system or to the agent; change the reclaim policy to Retain"
    )]
    Protected,
    // A plain `umount -R` would propagate, and take the host's own mounts along.
    #[error(
        "another file system is mounted in the directory; for its mount point, repeat \
         `mount --make-rslave PATH && umount --lazy PATH` until nothing is mounted there"
    )]
    NestedMount,
}

impl VolumeError {
    /// Creates [`VolumeError::Disk`].
    pub fn disk(path: &Path, source: impl Into<io::Error>) -> Self {
        Self::Disk { path: path.to_owned(), source: source.into() }
    }
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "; the disk is full: delete files or unused claims on this node, or enlarge the disk"
        }
        ErrorKind::NotFound => "; create the directory on the node, or mount its disk",
        ErrorKind::PermissionDenied => "; give the agent's user access to the directory",
        _ => "",
    }
}

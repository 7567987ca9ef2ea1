//! The interface to the volumes that another program mounts: a CSI driver, a flex driver, or
//! `mount` for NFS. Its calls follow the node service of the Container Storage Interface.
use super::driver::DriverFuture;
use super::error::DriverError;
use crate::pod::spec::Pod;
use api::typed::core_v1::{PersistentVolume, PersistentVolumeSpec};
use messages::CsiNodeDriver;
use model::redaction::KnownCredentials;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;

/// Mounts the volumes of one source, such as `csi`.
///
/// Every call must be idempotent, and may block. A call that fails may still have taken effect. The
/// caller makes one call at a time for a volume, and repeats a failed one with growing pauses.
pub trait VolumePlugin: Send + Sync {
    /// Returns the name of the source in a volume's spec.
    fn source(&self) -> &'static str;
    /// Chooses the volume's paths, and mounts nothing. It fails if the driver is not installed, so
    /// that nothing has to be undone for such a volume.
    fn locate<'a>(&'a self, request: &'a VolumeRequest) -> DriverFuture<'a, Location>;
    /// Makes the volume available to the node, if the location has a staging path.
    fn stage<'a>(&'a self, at: &'a Location, request: &'a VolumeRequest) -> DriverFuture<'a, ()>;
    /// Makes the volume available at the target path.
    fn publish<'a>(&'a self, publication: Publication<'a>) -> DriverFuture<'a, ()>;
    /// Undoes `publish`, also one that has failed or was never called.
    fn unpublish<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()>;
    /// Undoes `stage` in the same way.
    fn unstage<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()>;

    /// Fails if the driver reports a problem of the published volume.
    fn check<'a>(&'a self, _: &'a Location) -> DriverFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Grows the published volume to the capacity in its spec.
    fn expand<'a>(&'a self, _: &'a Location, _: &'a VolumeRequest) -> DriverFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Returns the CSI drivers that have registered. The first change means that the list is
    /// complete.
    fn csi_drivers(&self) -> Option<watch::Receiver<Vec<CsiNodeDriver>>> {
        None
    }
}

/// One volume at the target path of one pod.
#[derive(Clone, Copy, Debug)]
pub struct Publication<'a> {
    pub at: &'a Location,
    pub request: &'a VolumeRequest,
    pub users: Users,
}

/// Whether a running pod may have the volume already. Its program may rely on the files' modes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Users {
    None,
    Running,
}

/// One volume of a pod, with all that its driver needs.
#[derive(Clone, Debug, Default)]
pub struct VolumeRequest {
    /// A PersistentVolume. For an inline volume the node has made it from the pod's source.
    pub volume: Value,
    pub pod: Arc<Pod>,
    pub inline: bool,
    pub read_only: bool,
    /// The CSIDriver, or null.
    pub csi_driver: Value,
    /// `None` if the volume needs no attachment.
    pub attachment: Option<AttachedStorage>,
    pub stage_secrets: SecretData,
    pub publish_secrets: SecretData,
    pub expand_secrets: SecretData,
    /// The service account tokens that the CSIDriver requests, as JSON.
    pub tokens: Option<String>,
}

pub type SecretData = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Debug, Default)]
pub struct AttachedStorage {
    /// The name in the Node's `volumesInUse`.
    pub unique_name: String,
    /// What the attacher has passed on (CSI: `publish_context`).
    pub metadata: BTreeMap<String, String>,
}

/// All that a plug-in needs to release a volume after the objects are gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    pub driver: String,
    /// The driver's name for the volume.
    pub handle: String,
    /// The path at which the volume is staged. It is the same for all pods of the node.
    pub staging: Option<PathBuf>,
    /// The directory or the device that the pod's containers get.
    pub target: PathBuf,
}

impl VolumeRequest {
    /// Removes this request's Secrets from a driver's error, which becomes an Event. They may be an
    /// administrator's, and a driver often repeats the options of a failed mount.
    pub(crate) fn redact(&self, error: DriverError) -> DriverError {
        let mut sent = KnownCredentials::new();
        for data in [&self.stage_secrets, &self.publish_secrets, &self.expand_secrets] {
            for value in data.values() {
                sent.add(&String::from_utf8_lossy(value));
                // A flex driver gets them in this form.
                sent.add(&api::format::base64::encode(value));
            }
        }
        error.without(&sent)
    }

    #[must_use]
    pub fn name(&self) -> &str {
        PersistentVolume::new(&self.volume).metadata().name()
    }

    #[must_use]
    pub fn spec(&self) -> PersistentVolumeSpec<'_> {
        PersistentVolume::new(&self.volume).spec()
    }

    #[must_use]
    pub fn is_block(&self) -> bool {
        self.spec().volume_mode() == "Block"
    }
}

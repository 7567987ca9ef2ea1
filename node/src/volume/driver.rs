//! The interface between the agent and the storage behind PersistentVolumes. Its calls follow the
//! node service of the Container Storage Interface.
use crate::pod::spec::Pod;
use api::kinds::core::persistent_volume::source_name;
use futures::future::BoxFuture;
use serde_json::Value;
use std::io::{Error, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The result of a driver's call. The error appears in an Event, so it should say how to mend the
/// problem.
pub type DriverFuture<'a, T> = BoxFuture<'a, Result<T, String>>;

/// Makes one type of PersistentVolume available to the pods of a node. `volume` is always the whole
/// object.
///
/// Every call must be idempotent, also across restarts of the agent. Calls run concurrently in
/// tasks of their own, so they may block or hang. The agent repeats a failed call with growing
/// pauses.
pub trait VolumeDriver: Send + Sync {
    /// Whether this driver serves the volume's source. It must not block.
    fn supports(&self, volume: &Value) -> bool;
    /// Prepares the volume for `pod`, applies the pod's `fsGroup` unless `read_only`, and returns
    /// the path that the containers mount (CSI: `NodeStageVolume`, `NodePublishVolume`).
    fn publish<'a>(
        &'a self,
        volume: &'a Value,
        pod: &'a Pod,
        read_only: bool,
    ) -> DriverFuture<'a, PathBuf>;
    /// Releases all volumes of a pod whose containers are gone. The data stays (CSI:
    /// `NodeUnpublishVolume`).
    fn unpublish<'a>(&'a self, pod_uid: &'a str) -> DriverFuture<'a, ()>;
    /// Returns the uids of the pods that have a published volume.
    fn pods(&self) -> Vec<String>;
    /// Fails if a published volume is full or gone (CSI: the condition of `NodeGetVolumeStats`).
    fn check<'a>(&'a self, volume: &'a Value) -> DriverFuture<'a, ()>;
    /// Deletes or empties a released volume, as its reclaim policy says. It must fail while the
    /// volume is published. The agent never calls it for a volume that an external provisioner
    /// deletes.
    fn reclaim<'a>(&'a self, volume: &'a Value) -> DriverFuture<'a, ()>;
}

/// Returns the first driver that supports the volume.
pub(crate) fn find<'a>(
    drivers: &'a [Arc<dyn VolumeDriver>],
    volume: &Value,
) -> Result<&'a dyn VolumeDriver, String> {
    drivers.iter().find(|driver| driver.supports(volume)).map(Arc::as_ref).ok_or_else(|| {
        let (name, source) = (&volume["metadata"]["name"], source_name(volume));
        format!(
            "this node has no driver for the {source} volume {name}; use the class local-path, \
            or a hostPath or local volume"
        )
    })
}

/// Describes an I/O error at `path`, with advice if there is any.
#[must_use]
pub fn describe(path: &Path, error: &Error) -> String {
    let advice = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "; the disk is full: delete files or unused claims on this node, or enlarge the disk"
        }
        ErrorKind::NotFound => "; create the directory on the node, or mount its disk",
        ErrorKind::PermissionDenied => "; give the agent's user access to the directory",
        _ => "",
    };
    format!("{}: {error}{advice}", path.display())
}

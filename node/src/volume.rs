//! The interfaces to the volumes of pods.
pub mod driver;
mod error;
pub mod plugin;
pub mod plugin_volumes;

pub use error::{DriverError, HostPathError, ReclaimRefusal, SubPathError, VolumeError};

use crate::pod::env::Sources;
use crate::pod::spec::{Container, Pod};
use crate::pod::storage::DiskUsage;
use crate::runtime::Mount;
use futures::future::BoxFuture;
use std::path::Path;

/// The interface to the volumes and logs of pods on this node.
pub trait Volumes: Send + Sync {
    /// Creates the pod's volumes, or updates those whose content has changed.
    ///
    /// # Errors
    /// The kubelet's message if a source is missing, a hostPath has the wrong type, or the volume
    /// type is unsupported.
    fn set_up<'a>(
        &'a self,
        pod: &'a Pod,
        sources: &'a Sources,
    ) -> BoxFuture<'a, Result<(), VolumeError>>;
    /// Returns the container's mounts, parent paths first, and its block devices. `environment` is
    /// used for `subPathExpr`.
    ///
    /// # Errors
    /// If a volume is missing or a subPath is outside its volume.
    fn mounts(
        &self,
        pod: &Pod,
        container: &Container,
        environment: &[(String, String)],
    ) -> Result<Vec<Mount>, VolumeError>;
    /// Reads a small file of an emptyDir. The default is for volumes without content.
    ///
    /// # Errors
    /// If the file is missing, too large, not a regular file, or outside the volume.
    fn read_file(&self, _pod: &Pod, _volume: &str, _path: &str) -> Result<String, VolumeError> {
        Ok(String::new())
    }
    /// Removes the pod's volumes, except those that a plug-in has published. Idempotent.
    ///
    /// # Errors
    /// If a volume is still in use. Files behind a remaining mount are never deleted.
    fn remove(&self, uid: &str) -> Result<(), VolumeError>;
    /// Returns the UIDs of the pods that have volumes on this node.
    fn uids(&self) -> Vec<String>;
    /// Returns the disk usage of the pod's emptyDir volumes and of its container logs under `logs`.
    fn used(&self, pod: &Pod, logs: &Path) -> DiskUsage;
    /// Makes `log`, the file of the container `id`, known to log collectors.
    ///
    /// # Errors
    /// On an I/O error.
    fn link_log(&self, pod: &Pod, container: &str, id: &str, log: &Path)
    -> Result<(), VolumeError>;
    /// Removes a pod's container logs and their links. Idempotent.
    ///
    /// # Errors
    /// On an I/O error.
    fn remove_logs(&self, logs: &Path) -> Result<(), VolumeError>;
}

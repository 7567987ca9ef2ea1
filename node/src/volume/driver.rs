//! The interface between the agent and the storage behind PersistentVolumes. Its calls follow the
//! node service of the Container Storage Interface.
use super::DriverError;
use crate::pod::spec::Pod;
use crate::pod::storage::FileUsage;
use api::kinds::core::persistent_volume::source_name;
use api::typed::core_v1::PersistentVolume;
use futures::future::BoxFuture;
use messages::volume_copy::CopyStep;
use model::revision::Millis;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// The result of a driver's call. The error appears in an Event, so it should say how to mend the
/// problem.
pub type DriverFuture<'a, T> = BoxFuture<'a, Result<T, DriverError>>;

/// Makes one type of PersistentVolume available to the pods of a node. `volume` is always the whole
/// object.
///
/// Every call must be idempotent, also across restarts of the agent. Calls run concurrently in
/// tasks of their own, so they may block or hang. The agent repeats a failed call with growing
/// pauses.
pub trait VolumeDriver: Send + Sync {
    /// Returns whether this driver serves the volume's source. It must not block.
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
    /// Returns, by name, the space that each provisioned volume takes on the agent's own disk, also
    /// if no pod uses it.
    fn usage(&self) -> BTreeMap<String, FileUsage> {
        BTreeMap::new()
    }
    /// Deletes or empties a released volume, as its reclaim policy says. It must fail while the
    /// volume is published. The agent never calls it for a volume that an external provisioner
    /// deletes.
    fn reclaim<'a>(&'a self, volume: &'a Value) -> DriverFuture<'a, ()>;
    /// Returns whether `reclaim` keeps a deleted volume's data for a while, so that `publish` finds
    /// it again if the volume is restored. It must not block.
    fn keeps_deleted_data(&self) -> bool {
        false
    }
    /// Removes the kept data of the volume that was deleted first, if `purge` asks for that and it
    /// is not one of the `restored`. Returns whether it has removed any. The call blocks.
    fn purge_oldest(&self, _purge: Purge, _restored: &BTreeSet<String>) -> bool {
        false
    }
    /// Carries out a step of a backup, and returns its answer or why it has failed. `None` if the
    /// driver copies no files.
    fn copy(&self, _step: CopyStep) -> Option<BoxFuture<'_, std::io::Result<Vec<u8>>>> {
        None
    }
}

/// Why the data of a deleted volume is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purge {
    /// It has expired at this time, or its disk is nearly full.
    Due(Millis),
    /// The agent's own disk is short.
    Shortage,
}

/// Returns the first driver that supports the volume.
pub(crate) fn find<'a>(
    drivers: &'a [Arc<dyn VolumeDriver>],
    volume: &Value,
) -> Result<&'a dyn VolumeDriver, DriverError> {
    drivers.iter().find(|driver| driver.supports(volume)).map(Arc::as_ref).ok_or_else(|| {
        let name = PersistentVolume::new(volume).metadata().name();
        DriverError::NoDriver { kind: source_name(volume).to_owned(), volume: name.to_owned() }
    })
}

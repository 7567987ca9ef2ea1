//! Keeps track of the volumes that plug-ins have mounted (kubelet: `operationexecutor`, the actual
//! state of the world). It stages a volume once for all its pods, and unstages it after the last.
//!
//! A record is on the disk before the first call that may mount, and until the last call that
//! unmounts has succeeded. So a restarted agent knows each volume that may be mounted.
use super::DriverError;
use super::plugin::{Location, Publication, Users, VolumePlugin, VolumeRequest};
use crate::state_file::StateFile;
use api::kinds::core::persistent_volume::source_name;
use messages::CsiNodeDriver;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{OwnedMutexGuard, watch};

/// The plug-ins of a node, and the records of what they have mounted. The default has no plug-ins.
#[derive(Default)]
pub struct PluginVolumes {
    plugins: Vec<Arc<dyn VolumePlugin>>,
    /// The file of the records. It is locked during a change of the records.
    file: tokio::sync::Mutex<Option<Arc<dyn StateFile>>>,
    /// The machine's boot id. A reboot ends all mounts.
    boot: String,
    records: Mutex<Vec<MountRecord>>,
    /// A lock for each volume, by driver and handle, so that a volume has one call at a time.
    locks: Mutex<BTreeMap<(String, String), Arc<tokio::sync::Mutex<()>>>>,
}

/// One volume of one pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct MountRecord {
    pod: String,
    /// The name of the PersistentVolume, or of the pod's inline volume.
    name: String,
    inline: bool,
    source: String,
    location: Location,
    /// The name in the Node's `volumesInUse`.
    in_use: Option<String>,
    /// The boot in which the volume was published. `None` while that is uncertain.
    boot: Option<String>,
}

impl PluginVolumes {
    /// Reads the records in `file`.
    ///
    /// # Errors
    /// If they are unreadable. The node could then report a mounted volume as unused.
    pub async fn open(
        plugins: Vec<Arc<dyn VolumePlugin>>,
        file: Arc<dyn StateFile>,
        boot: &str,
    ) -> Result<Self, DriverError> {
        let records = file.read().await?.map(|content| serde_json::from_slice(&content));
        let records = records.transpose().map_err(DriverError::DamagedRecords)?;
        Ok(Self {
            plugins,
            file: Some(file).into(),
            boot: boot.to_owned(),
            records: Mutex::new(records.unwrap_or_default()),
            locks: Mutex::default(),
        })
    }

    /// Returns whether a plug-in serves the volume source with this name.
    #[must_use]
    pub fn supports(&self, source: &str) -> bool {
        self.plugin(source, "").is_ok()
    }

    /// Returns the uids of the pods that may have a volume mounted.
    #[must_use]
    pub fn pods(&self) -> BTreeSet<String> {
        self.records.lock().iter().map(|record| record.pod.clone()).collect()
    }

    #[must_use]
    pub fn has_pod(&self, uid: &str) -> bool {
        self.records.lock().iter().any(|record| record.pod == uid)
    }

    /// Returns the unique names of the attached volumes that may be mounted.
    #[must_use]
    pub fn in_use(&self) -> BTreeSet<String> {
        self.records.lock().iter().filter_map(|record| record.in_use.clone()).collect()
    }

    pub(crate) fn csi_drivers(&self) -> Option<watch::Receiver<Vec<CsiNodeDriver>>> {
        self.plugins.iter().find_map(|plugin| plugin.csi_drivers())
    }

    /// Mounts the volume for its pod, and returns the path. A published volume needs no call, so a
    /// restarted agent takes over its pods while their driver is away.
    ///
    /// # Errors
    /// If the driver is missing or fails.
    pub async fn publish(&self, request: &VolumeRequest) -> Result<PathBuf, DriverError> {
        let in_use = request.attachment.as_ref().map(|attached| attached.unique_name.clone());
        if let Some(record) = self.published(request).filter(|record| record.in_use == in_use) {
            return Ok(record.location.target);
        }
        let plugin = self.plugin(source_name(&request.volume), request.name())?;
        let mut record = MountRecord {
            pod: request.pod.metadata.uid.clone(),
            name: request.name().to_owned(),
            inline: request.inline,
            source: plugin.source().to_owned(),
            location: plugin.locate(request).await?,
            in_use,
            boot: None,
        };
        let at = record.location.clone();
        let _guard = self.lock(&at).await;
        let taken =
            |other: &MountRecord| other.location.target == at.target && !other.is_of(request);
        if self.records.lock().iter().any(taken) {
            return Err(DriverError::TargetTaken(at.target));
        }

        let shared = self.others(&record).iter().any(|other| self.is_published(other));
        self.save(&record).await?;
        if at.staging.is_some() && !shared {
            plugin.stage(&at, request).await.map_err(|error| request.redact(error))?;
        }
        let users = if shared { Users::Running } else { Users::None };
        let publication = Publication { at: &at, request, users };
        plugin.publish(publication).await.map_err(|error| request.redact(error))?;
        record.boot = Some(self.boot.clone());
        self.save(&record).await?;
        Ok(at.target)
    }

    /// Unmounts all volumes of a pod whose containers have stopped.
    ///
    /// # Errors
    /// The first failure. The other volumes are released nevertheless.
    pub async fn unpublish(&self, uid: &str) -> Result<(), DriverError> {
        let records: Vec<MountRecord> =
            self.records.lock().iter().filter(|record| record.pod == uid).cloned().collect();
        let mut result = Ok(());
        for record in records {
            result = result.and(self.release(MountRecord { boot: None, ..record }).await);
        }
        result
    }

    /// Drops the records of a pod without calling a plug-in. The caller unmounts its volumes.
    ///
    /// # Errors
    /// If the records cannot be written.
    pub async fn forget(&self, uid: &str) -> Result<(), DriverError> {
        self.remove(|record| record.pod == uid).await
    }

    /// Asks the driver about the volume. Like the next two methods, it does nothing if the volume
    /// is not published.
    ///
    /// # Errors
    /// The problem that the driver reports.
    pub async fn check(&self, request: &VolumeRequest) -> Result<(), DriverError> {
        let Some((plugin, at, _guard)) = self.lock_published(request).await else { return Ok(()) };
        plugin.check(&at).await
    }

    /// Publishes the volume again, so that its driver can update the content.
    ///
    /// # Errors
    /// If the driver fails. The volume stays mounted.
    pub async fn republish(&self, request: &VolumeRequest) -> Result<(), DriverError> {
        let Some((plugin, at, _guard)) = self.lock_published(request).await else { return Ok(()) };
        let publication = Publication { at: &at, request, users: Users::Running };
        plugin.publish(publication).await.map_err(|error| request.redact(error))
    }

    /// Grows the volume to its capacity, and returns whether it did.
    ///
    /// # Errors
    /// If the driver fails.
    pub async fn expand(&self, request: &VolumeRequest) -> Result<bool, DriverError> {
        let Some((plugin, at, _guard)) = self.lock_published(request).await else {
            return Ok(false);
        };
        plugin.expand(&at, request).await.map(|()| true).map_err(|error| request.redact(error))
    }

    /// Unmounts one volume of a pod. The record is first saved as uncertain, so that a restarted
    /// agent does not take a half-released volume for a published one.
    async fn release(&self, record: MountRecord) -> Result<(), DriverError> {
        let plugin = self.plugin(&record.source, &record.name)?;
        let at = &record.location;
        let _guard = self.lock(at).await;
        self.save(&record).await?;
        plugin.unpublish(at).await?;
        if at.staging.is_some() && self.others(&record).is_empty() {
            plugin.unstage(at).await?;
        }
        self.remove(|other| other.location.target == at.target).await
    }

    fn plugin(&self, source: &str, volume: &str) -> Result<&dyn VolumePlugin, DriverError> {
        let found = self.plugins.iter().find(|plugin| plugin.source() == source);
        let missing = || DriverError::NoDriver { kind: source.into(), volume: volume.into() };
        found.map(Arc::as_ref).ok_or_else(missing)
    }

    fn is_published(&self, record: &MountRecord) -> bool {
        record.boot.as_ref() == Some(&self.boot)
    }

    fn published(&self, request: &VolumeRequest) -> Option<MountRecord> {
        let records = self.records.lock();
        records.iter().find(|record| record.is_of(request) && self.is_published(record)).cloned()
    }

    /// Returns the records of the other pods that have the same volume.
    fn others(&self, record: &MountRecord) -> Vec<MountRecord> {
        let at = &record.location;
        let same_volume = |other: &Location| {
            (&other.driver, &other.handle, &other.staging) == (&at.driver, &at.handle, &at.staging)
                && other.target != at.target
        };
        self.records.lock().iter().filter(|other| same_volume(&other.location)).cloned().collect()
    }

    fn lock(&self, at: &Location) -> impl Future<Output = OwnedMutexGuard<()>> + use<> {
        let mut locks = self.locks.lock();
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        locks.entry((at.driver.clone(), at.handle.clone())).or_default().clone().lock_owned()
    }

    /// Locks a published volume. Returns `None` if the volume is not published, or was released
    /// while the caller waited for the lock.
    async fn lock_published(
        &self,
        request: &VolumeRequest,
    ) -> Option<(&dyn VolumePlugin, Location, OwnedMutexGuard<()>)> {
        let guard = self.lock(&self.published(request)?.location).await;
        let record = self.published(request)?;
        Some((self.plugin(&record.source, &record.name).ok()?, record.location, guard))
    }

    /// Adds or replaces a record. It counts even if the write fails, because the file may have it.
    async fn save(&self, record: &MountRecord) -> Result<(), DriverError> {
        let file = self.file.lock().await;
        let content = {
            let mut records = self.records.lock();
            records.retain(|other| other.location.target != record.location.target);
            records.push(record.clone());
            encode(records.iter())
        };
        write(file.as_deref(), content).await
    }

    /// Removes records. They count until the file lacks them.
    async fn remove(&self, matches: impl Fn(&MountRecord) -> bool) -> Result<(), DriverError> {
        let file = self.file.lock().await;
        let content = encode(self.records.lock().iter().filter(|record| !matches(record)));
        write(file.as_deref(), content).await?;
        self.records.lock().retain(|record| !matches(record));
        Ok(())
    }
}

impl MountRecord {
    fn is_of(&self, request: &VolumeRequest) -> bool {
        self.pod == request.pod.metadata.uid
            && self.name == request.name()
            && self.inline == request.inline
    }
}

fn encode<'a>(
    records: impl Iterator<Item = &'a MountRecord>,
) -> Result<Vec<u8>, serde_json::Error> {
    serde_json::to_vec(&records.collect::<Vec<_>>())
}

async fn write(
    file: Option<&dyn StateFile>,
    content: Result<Vec<u8>, serde_json::Error>,
) -> Result<(), DriverError> {
    let Some(file) = file else { return Ok(()) };
    Ok(file.replace(content.map_err(DriverError::DamagedRecords)?).await?)
}

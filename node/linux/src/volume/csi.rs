//! The client of the node service of CSI drivers, with the kubelet's paths (kubelet:
//! `pkg/volume/csi`). The drivers' own sidecars provision, attach and resize.
mod client;
pub mod messages;
mod registry;
mod requests;

use super::layout::{self, Layout, path_component};
use super::{fs_group, mount};
use crate::context::Context as _;
use crate::limits::VOLUME_PLUGIN_WAIT;
use crate::tree::ignore_missing;
use ::messages::CsiNodeDriver;
use api::format::digest::sha256_hex;
use grpc::{Code, Status};
use messages as csi;
use node::volume::DriverError;
use node::volume::driver::DriverFuture;
use node::volume::plugin::{Location, Publication, VolumePlugin, VolumeRequest};
use registry::{CsiRegistry, Driver, NODE_SERVICE};
use rt::durable::{self, Readers};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::watch;

/// Lies beside a staging or target directory. Some drivers read it.
const VOLUME_DATA: &str = "vol_data.json";

pub struct CsiPlugin {
    layout: Layout,
    registry: Arc<CsiRegistry>,
}

impl CsiPlugin {
    /// Registers drivers in the background until the plug-in is dropped.
    #[must_use]
    pub fn start(layout: &Layout) -> Self {
        Self { layout: layout.clone(), registry: CsiRegistry::start(layout) }
    }

    /// Waits until each driver that was there at the start has answered or failed.
    pub async fn settle(&self) {
        self.registry.settle().await;
    }

    /// Finds a driver, and the capabilities of its node service.
    async fn connect(&self, name: &str) -> Result<(Driver, Vec<i32>), DriverError> {
        let driver = self.registry.find(name)?;
        let answer: csi::NodeGetCapabilitiesResponse =
            call(&driver, "NodeGetCapabilities", csi::NoFields {}).await?;
        let capabilities = answer.capabilities.into_iter().filter_map(|one| Some(one.rpc?.value));
        Ok((driver, capabilities.collect()))
    }

    /// The path as the driver knows it; empty for none.
    fn path_for(&self, driver: &Driver, path: Option<&Path>) -> String {
        let Some(path) = path else { return String::new() };
        let path = if driver.is_redirected { self.layout.as_kubelet(path) } else { path.into() };
        path.to_string_lossy().into_owned()
    }

    /// Calls `NodeUnpublishVolume` or `NodeUnstageVolume`, and removes `path`.
    async fn undo(
        &self,
        at: &Location,
        method: &'static str,
        path: &Path,
    ) -> Result<(), DriverError> {
        let driver = self.registry.find(&at.driver)?;
        let message = csi::PathRequest {
            volume_id: at.handle.clone(),
            path: self.path_for(&driver, Some(path)),
            staging_target_path: String::new(),
        };
        let result: Result<csi::NoFields, Status> =
            client::call(&driver.socket, (NODE_SERVICE, method), message, VOLUME_PLUGIN_WAIT).await;
        let is_mounted = mount::is_listed(path)?;
        match result {
            Ok(_) if is_mounted => {
                return Err(DriverError::call(&at.driver, method, "the path is still mounted"));
            }
            // The driver refuses to release a volume that it has refused to mount.
            Err(status)
                if is_mounted
                    || ![Code::NotFound, Code::InvalidArgument].contains(&status.code()) =>
            {
                return Err(DriverError::call(&at.driver, method, &client::describe(&status)));
            }
            _ => {}
        }

        let data = path.with_file_name(VOLUME_DATA);
        ignore_missing(std::fs::remove_file(&data)).at(&data)?;
        if path.symlink_metadata().is_ok_and(|meta| !meta.is_dir()) {
            std::fs::remove_file(path).at(path)?;
        }
        self.layout.remove_empty(path);
        Ok(())
    }
}

async fn call<M, R>(driver: &Driver, method: &'static str, message: M) -> Result<R, DriverError>
where
    M: grpc::Message + Default + 'static,
    R: grpc::Message + Default + 'static,
{
    client::call(&driver.socket, (NODE_SERVICE, method), message, VOLUME_PLUGIN_WAIT)
        .await
        .map_err(|status| DriverError::call(&driver.info.name, method, &client::describe(&status)))
}

/// A block volume has no directory of its own for the file.
fn write_volume_data(
    beside: &Path,
    at: &Location,
    request: &VolumeRequest,
) -> Result<(), DriverError> {
    let path = beside.with_file_name(VOLUME_DATA);
    if request.is_block() || path.exists() {
        return Ok(());
    }
    let data = serde_json::json!({
        "specVolID": request.name(), "driverName": at.driver, "volumeHandle": at.handle,
        "volumeLifecycleMode": if request.inline { "Ephemeral" } else { "Persistent" },
    });
    Ok(durable::write(&path, data.to_string().as_bytes(), Readers::All).at(&path)?)
}

impl VolumePlugin for CsiPlugin {
    fn source(&self) -> &'static str {
        "csi"
    }

    fn locate<'a>(&'a self, request: &'a VolumeRequest) -> DriverFuture<'a, Location> {
        Box::pin(async move {
            let source = request.spec().csi();
            let uid = &request.pod.metadata.uid;
            let (driver, capabilities) = self.connect(source.driver()).await?;
            let name = path_component(request.name())?;
            let plugin = self.layout.plugins().join("kubernetes.io/csi");
            let (staging, target): (PathBuf, PathBuf) = if request.is_block() {
                let devices = plugin.join("volumeDevices");
                let published = devices.join("publish").join(name).join(path_component(uid)?);
                (devices.join("staging").join(name), published)
            } else {
                let volume =
                    plugin.join(&driver.info.name).join(sha256_hex(&[source.volume_handle()]));
                let of_pod = self.layout.volume(uid, "kubernetes.io~csi", name)?;
                (volume.join("globalmount"), of_pod.join("mount"))
            };
            let stages = !request.inline && capabilities.contains(&csi::STAGE_UNSTAGE_VOLUME);
            Ok(Location {
                driver: driver.info.name,
                handle: source.volume_handle().to_owned(),
                staging: stages.then_some(staging),
                target,
            })
        })
    }

    fn stage<'a>(&'a self, at: &'a Location, request: &'a VolumeRequest) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            let (driver, capabilities) = self.connect(&at.driver).await?;
            if let Some(staging) =
                at.staging.as_deref().filter(|path| !mount::is_listed(path).unwrap_or(false))
            {
                layout::create(staging)?;
                write_volume_data(staging, at, request)?;
            }
            let message = csi::NodeStageVolumeRequest {
                volume_id: at.handle.clone(),
                publish_context: requests::publish_context(request),
                staging_target_path: self.path_for(&driver, at.staging.as_deref()),
                volume_capability: Some(requests::capability(request, &capabilities)),
                secrets: requests::secrets(&request.stage_secrets),
                volume_context: requests::attributes(request),
            };
            call(&driver, "NodeStageVolume", message).await.map(|csi::NoFields {}| ())
        })
    }

    fn publish<'a>(&'a self, publication: Publication<'a>) -> DriverFuture<'a, ()> {
        let Publication { at, request, users } = publication;
        Box::pin(async move {
            let (driver, capabilities) = self.connect(&at.driver).await?;
            // The driver creates the target itself.
            layout::create(at.target.parent().unwrap_or(&at.target))?;
            write_volume_data(&at.target, at, request)?;

            let (volume_context, secrets) = requests::for_pod(request);
            let message = csi::NodePublishVolumeRequest {
                volume_id: at.handle.clone(),
                publish_context: requests::publish_context(request),
                staging_target_path: self.path_for(&driver, at.staging.as_deref()),
                target_path: self.path_for(&driver, Some(&at.target)),
                volume_capability: Some(requests::capability(request, &capabilities)),
                readonly: request.read_only,
                secrets,
                volume_context,
            };
            let csi::NoFields {} = call(&driver, "NodePublishVolume", message).await?;
            if at.target.symlink_metadata().is_err() {
                let message = "it has created nothing at the target path; its container needs the \
                           kubelet directory with mountPropagation Bidirectional";
                return Err(DriverError::call(&at.driver, "NodePublishVolume", message));
            }
            if requests::applies_group(request, &capabilities) {
                fs_group::apply(&at.target, &request.pod, users).at(&at.target)?;
            }
            Ok(())
        })
    }

    fn unpublish<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        Box::pin(self.undo(at, "NodeUnpublishVolume", &at.target))
    }

    fn unstage<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            let Some(staging) = &at.staging else { return Ok(()) };
            self.undo(at, "NodeUnstageVolume", staging).await
        })
    }

    fn check<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            let (driver, capabilities) = self.connect(&at.driver).await?;
            if ![csi::GET_VOLUME_STATS, csi::VOLUME_CONDITION]
                .iter()
                .all(|one| capabilities.contains(one))
            {
                return Ok(());
            }
            let message = csi::PathRequest {
                volume_id: at.handle.clone(),
                path: self.path_for(&driver, Some(&at.target)),
                staging_target_path: self.path_for(&driver, at.staging.as_deref()),
            };
            let stats: csi::NodeGetVolumeStatsResponse =
                call(&driver, "NodeGetVolumeStats", message).await?;
            match stats.volume_condition.filter(|condition| condition.abnormal) {
                Some(condition) => {
                    Err(DriverError::call(&at.driver, "the health check", &condition.message))
                }
                None => Ok(()),
            }
        })
    }

    fn expand<'a>(&'a self, at: &'a Location, request: &'a VolumeRequest) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            let (driver, capabilities) = self.connect(&at.driver).await?;
            if !capabilities.contains(&csi::EXPAND_VOLUME) {
                return Ok(());
            }
            let capacity =
                request.spec().capacity().get("storage").and_then(|size| size.quantity());
            let required_bytes = capacity.map_or(0, |size| size.thousandths() / 1_000);
            let message = csi::NodeExpandVolumeRequest {
                volume_id: at.handle.clone(),
                volume_path: self.path_for(&driver, Some(&at.target)),
                capacity_range: Some(csi::CapacityRange { required_bytes }),
                staging_target_path: self.path_for(&driver, at.staging.as_deref()),
                volume_capability: Some(requests::capability(request, &capabilities)),
                secrets: requests::secrets(&request.expand_secrets),
            };
            call(&driver, "NodeExpandVolume", message).await.map(|csi::NoFields {}| ())
        })
    }

    fn csi_drivers(&self) -> Option<watch::Receiver<Vec<CsiNodeDriver>>> {
        // A clone of the first receiver has not seen any change yet.
        Some(self.registry.changes.clone())
    }
}

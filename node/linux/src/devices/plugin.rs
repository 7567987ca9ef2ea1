//! The calls to one device plug-in.
use super::messages::{
    AllocateResponse, ContainerDevices, ContainersDevices, DevicePluginOptions,
    ListAndWatchResponse,
};
use crate::limits::DEVICE_PLUGIN_WAIT;
use crate::volume::layout::Layout;
use grpc::{Client, Message, Status};
use node::runtime::{DeviceFile, DeviceGrant, Mount};
use std::path::Path;

pub(super) struct DevicePlugin {
    client: Client,
    pub(super) options: DevicePluginOptions,
}

impl DevicePlugin {
    pub(super) async fn connect(socket: &Path) -> Result<Self, Status> {
        let mut plugin = Self { client: Client::unix(socket), options: Default::default() };
        plugin.options = plugin.call("GetDevicePluginOptions", &()).await?;
        Ok(plugin)
    }

    /// Returns when the plug-in has left.
    pub(super) async fn watch(
        &self,
        on_list: impl FnMut(ListAndWatchResponse),
    ) -> Result<(), Status> {
        self.client.watch("/v1beta1.DevicePlugin/ListAndWatch", &(), on_list).await
    }

    /// The devices that the plug-in would choose. They may be any strings.
    pub(super) async fn preferred(&self, request: ContainerDevices) -> Result<Vec<String>, Status> {
        if !self.options.get_preferred_allocation_available {
            return Ok(Vec::new());
        }
        let request = ContainersDevices { containers: vec![request] };
        let mut answer: ContainersDevices = self.call("GetPreferredAllocation", &request).await?;
        Ok(answer.containers.pop().unwrap_or_default().ids)
    }

    pub(super) async fn allocate(
        &self,
        ids: &[String],
        layout: &Layout,
    ) -> Result<DeviceGrant, Status> {
        let request = ContainersDevices { containers: vec![listed(ids)] };
        let mut answer: AllocateResponse = self.call("Allocate", &request).await?;
        let answer = answer
            .containers
            .pop()
            .ok_or_else(|| Status::internal("Allocate: the answer is empty"))?;

        let mounts = answer.mounts.into_iter().map(|mount| Mount {
            source: layout.redirect(Path::new(&mount.host_path)),
            target: mount.container_path,
            read_only: mount.read_only,
            ..Mount::default()
        });
        let files = answer.devices.into_iter().map(|file| DeviceFile {
            source: file.host_path.into(),
            target: file.container_path,
            permissions: file.permissions,
        });
        Ok(DeviceGrant {
            env: answer.envs,
            mounts: mounts.collect(),
            files: files.collect(),
            annotations: answer.annotations,
            cdi_names: answer.cdi_devices.into_iter().map(|device| device.name).collect(),
        })
    }

    pub(super) async fn pre_start(&self, ids: &[String]) -> Result<(), Status> {
        self.call("PreStartContainer", &listed(ids)).await
    }

    async fn call<R: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<R, Status> {
        let path = format!("/v1beta1.DevicePlugin/{method}");
        let late =
            || Err(Status::deadline_exceeded(format!("no answer within {DEVICE_PLUGIN_WAIT:?}")));
        let answer = rt::timeout(DEVICE_PLUGIN_WAIT, self.client.call(&path, request))
            .await
            .unwrap_or_else(late);
        answer
            .map_err(|status| Status::new(status.code(), format!("{method}: {}", status.message())))
    }
}

fn listed(ids: &[String]) -> ContainerDevices {
    ContainerDevices { ids: ids.to_vec(), ..ContainerDevices::default() }
}

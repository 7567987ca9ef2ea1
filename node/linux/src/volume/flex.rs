//! Flex drivers: programs that take a command with its arguments, and print a JSON object (kubelet:
//! `pkg/volume/flexvolume`). Members execute nothing, so the node also attaches and detaches.
use super::layout::{self, Layout, path_component};
use super::{fs_group, mount, program};
use crate::context::Context as _;
use crate::limits::VOLUME_PLUGIN_WAIT;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nix::mount::MsFlags;
use node::volume::DriverError;
use node::volume::driver::DriverFuture;
use node::volume::plugin::{Location, Publication, VolumePlugin, VolumeRequest};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Where a kubelet looks for drivers.
pub const DEFAULT_DIR: &str = "/usr/libexec/kubernetes/kubelet-plugins/volume/exec";

pub struct FlexPlugin {
    layout: Layout,
    /// Has each driver as `VENDOR~DRIVER/DRIVER`.
    dir: PathBuf,
    node: String,
}

/// What a driver prints.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    status: String,
    message: String,
    device: String,
    #[serde(alias = "Capabilities")]
    capabilities: Capabilities,
}

/// A capability that a driver does not name counts as present.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Capabilities {
    attach: Option<bool>,
    fs_group: Option<bool>,
}

impl FlexPlugin {
    #[must_use]
    pub fn new(layout: &Layout, dir: &Path, node: &str) -> Self {
        Self { layout: layout.clone(), dir: dir.to_owned(), node: node.to_owned() }
    }

    /// Returns `None` if the driver does not support the command.
    async fn call(
        &self,
        driver: &str,
        command: &'static str,
        arguments: &[&str],
    ) -> Result<Option<Answer>, DriverError> {
        let name = driver.rsplit('/').next().unwrap_or(driver);
        let path = self.dir.join(path_component(&driver.replace('/', "~"))?);
        let path = path.join(path_component(name)?);
        if !path.exists() {
            let hint = format!("put its program at {}", path.display());
            return Err(DriverError::NotInstalled { driver: driver.into(), hint });
        }

        let failed = |message: &str| DriverError::call(driver, command, message);
        let mut process = tokio::process::Command::new(path);
        process.arg(command).args(arguments);
        let output = program::run(process, VOLUME_PLUGIN_WAIT).await;
        let output = output.map_err(|error| failed(&error.to_string()))?;
        // A kubelet reads both streams, and many drivers print their failures to the second.
        let answer = serde_json::from_str::<Answer>(&output.stdout)
            .or_else(|_| serde_json::from_str(&output.stderr));
        match answer {
            Ok(answer) if answer.status == "Not supported" => Ok(None),
            Ok(answer) if answer.status == "Success" && output.status.success() => Ok(Some(answer)),
            Ok(answer) if !answer.message.is_empty() => Err(failed(&answer.message)),
            _ => Err(failed(&format!("{}: {}{}", output.status, output.stdout, output.stderr))),
        }
    }

    async fn capabilities(&self, driver: &str) -> Result<Capabilities, DriverError> {
        Ok(self.call(driver, "init", &[]).await?.unwrap_or_default().capabilities)
    }

    /// Drivers fail for a path that is not mounted, as after a reboot or a failed mount.
    async fn unmount(
        &self,
        at: &Location,
        command: &'static str,
        path: &Path,
    ) -> Result<(), DriverError> {
        let is_mounted = mount::is_listed(path)?;
        if is_mounted || path.exists() {
            let answer = self.call(&at.driver, command, &[&path.to_string_lossy()]).await;
            if let Err(error) = answer
                && mount::is_listed(path)?
            {
                return Err(error);
            }
        }
        mount::unmount(path)?;
        self.layout.remove_empty(path);
        Ok(())
    }
}

/// Gives the pod the staged volume, for a driver without the command `mount`.
fn bind_staged(at: &Location) -> Result<(), DriverError> {
    let staged = at.staging.as_deref().filter(|staging| mount::is_listed(staging).unwrap_or(false));
    let feature = "mount or mountdevice";
    let staged =
        staged.ok_or_else(|| DriverError::Unsupported { driver: at.driver.clone(), feature })?;
    let none = None::<&str>;
    let bound = nix::mount::mount(Some(staged), &at.target, none, MsFlags::MS_BIND, none);
    Ok(bound.cannot_on("mount at", &at.target)?)
}

/// The options of all commands. The node's own replace those of the volume.
fn options(at: &Location, request: &VolumeRequest) -> BTreeMap<String, String> {
    let source = request.spec().flex_volume();
    let name = if at.staging.is_some() { &at.handle } else { request.name() };
    let own = [
        ("kubernetes.io/fsType", source.fs_type()),
        ("kubernetes.io/readwrite", if source.read_only() { "ro" } else { "rw" }),
        ("kubernetes.io/pvOrVolumeName", name),
    ];
    source.options().iter().chain(own).map(|(key, value)| (key.into(), value.into())).collect()
}

fn mount_options(at: &Location, request: &VolumeRequest) -> BTreeMap<String, String> {
    let pod = &request.pod;
    let mut options = options(at, request);
    let mut add = |key: &str, value: String| options.insert(format!("kubernetes.io/{key}"), value);
    add("pod.name", pod.metadata.name.clone());
    add("pod.namespace", pod.metadata.namespace.clone());
    add("pod.uid", pod.metadata.uid.clone());
    add("serviceAccount.name", pod.spec.service_account_name.clone());
    if request.read_only {
        add("readwrite", "ro".into());
    }
    if let Some(group) = pod.spec.security_context.fs_group {
        add("mounterArgs.FsGroup", group.to_string());
    }
    for (key, value) in &request.publish_secrets {
        add(&format!("secret/{key}"), STANDARD.encode(value));
    }
    options
}

impl VolumePlugin for FlexPlugin {
    fn source(&self) -> &'static str {
        "flexVolume"
    }

    fn locate<'a>(&'a self, request: &'a VolumeRequest) -> DriverFuture<'a, Location> {
        Box::pin(async move {
            let driver = request.spec().flex_volume().driver();
            let uid = &request.pod.metadata.uid;
            let unsupported = |feature| DriverError::Unsupported { driver: driver.into(), feature };
            if request.is_block() {
                return Err(unsupported("volumeMode Block"));
            }
            if !request.spec().mount_options().is_empty() {
                return Err(unsupported("mountOptions"));
            }

            let attaches = self.capabilities(driver).await?.attach != Some(false);
            // A pod must not get another volume's device by choosing its name. No object's name
            // has an underscore.
            let name = request.name();
            let handle = if request.inline { format!("{uid}_{name}") } else { name.into() };
            let mounts = self.layout.plugins().join("kubernetes.io/flexvolume");
            let mounts = mounts.join(driver.replace('/', "~")).join("mounts");
            Ok(Location {
                driver: driver.into(),
                staging: attaches.then_some(mounts.join(path_component(&handle)?)),
                target: self.layout.volume(uid, &driver.replace('/', "~"), name)?,
                handle,
            })
        })
    }

    fn stage<'a>(&'a self, at: &'a Location, request: &'a VolumeRequest) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            let Some(staging) = &at.staging else { return Ok(()) };
            self.layout.share()?;
            if mount::is_listed(staging)? {
                return Ok(());
            }

            let options = serde_json::json!(options(at, request)).to_string();
            let attached = self.call(&at.driver, "attach", &[&options, &self.node]).await?;
            let device = attached.unwrap_or_default().device;
            let ready = self.call(&at.driver, "waitforattach", &[&device, &options]).await?;
            let device = ready.map_or(device, |answer| answer.device);

            layout::create(staging)?;
            let arguments = [&*staging.to_string_lossy(), &device, &options];
            match self.call(&at.driver, "mountdevice", &arguments).await? {
                None if !device.is_empty() => {
                    let feature = "mountdevice, which a driver that returns a device needs";
                    Err(DriverError::Unsupported { driver: at.driver.clone(), feature })
                }
                _ => Ok(()),
            }
        })
    }

    fn publish<'a>(&'a self, publication: Publication<'a>) -> DriverFuture<'a, ()> {
        let Publication { at, request, users } = publication;
        Box::pin(async move {
            self.layout.share()?;
            if !mount::is_listed(&at.target)? {
                layout::create(&at.target)?;
                let options = serde_json::json!(mount_options(at, request)).to_string();
                let arguments = [&*at.target.to_string_lossy(), &options];
                if self.call(&at.driver, "mount", &arguments).await?.is_none() {
                    bind_staged(at)?;
                }
            }
            if request.read_only && mount::is_listed(&at.target)? {
                mount::make_read_only(&at.target)?;
            }

            let has_group =
                !request.read_only && request.pod.spec.security_context.fs_group.is_some();
            if has_group && self.capabilities(&at.driver).await?.fs_group != Some(false) {
                fs_group::apply(&at.target, &request.pod, users).at(&at.target)?;
            }
            Ok(())
        })
    }

    fn unpublish<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        Box::pin(self.unmount(at, "unmount", &at.target))
    }

    fn unstage<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            let Some(staging) = &at.staging else { return Ok(()) };
            self.unmount(at, "unmountdevice", staging).await?;
            self.call(&at.driver, "detach", &[&at.handle, &self.node]).await.map(drop)
        })
    }

    fn expand<'a>(&'a self, at: &'a Location, _: &'a VolumeRequest) -> DriverFuture<'a, ()> {
        let error = DriverError::Unsupported { driver: at.driver.clone(), feature: "expansion" };
        Box::pin(async { Err(error) })
    }
}

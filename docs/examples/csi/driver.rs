//! The driver's answers. A volume is a directory, which is bind-mounted to stage and to publish it.
//! Its capacity is recorded, but not enforced. The driver is its own registrar.
use super::messages as csi;
use bytes::Bytes;
use grpc::{Message, Status};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount, umount};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

pub const NAME: &str = "csi.example.com";
pub const VOLUMES_MAX: u32 = 100;
/// In a volume's directory: the files that pods get, and the capacity in bytes.
const FILES: &str = "files";
const CAPACITY: &str = "capacity";
/// The name of the kubelet directory in requests, wherever a node has it.
const KUBELET_DIR: &str = "/var/lib/kubelet";
const SOCKET: &str = "plugins/example.sock";

type Answer<M = csi::NoFields> = Result<M, Status>;

pub struct Driver {
    pub node: String,
    pub kubelet_dir: PathBuf,
    /// Has a directory for each volume. All nodes must see the same files in it.
    pub data_dir: PathBuf,
}

impl Driver {
    /// The socket of the CSI services, and the one by which the node finds the driver.
    pub fn sockets(&self) -> [PathBuf; 2] {
        [SOCKET, "plugins_registry/example.sock"].map(|socket| self.kubelet_dir.join(socket))
    }

    /// Decodes the request of the method at `path`, and encodes its response.
    pub fn answer(&self, path: &str, request: Bytes) -> Answer<Vec<u8>> {
        let method = path.rsplit('/').next().unwrap_or_default();
        match method {
            "GetInfo" => Ok(registration().encode_to_vec()),
            "NotifyRegistrationStatus" | "Probe" => Ok(Vec::new()),
            "GetPluginInfo" => {
                let name = NAME.into();
                let vendor_version = "1".into();
                Ok(csi::GetPluginInfoResponse { name, vendor_version }.encode_to_vec())
            }
            "GetPluginCapabilities" => Ok(capabilities(&[csi::CONTROLLER_SERVICE])),

            "ControllerGetCapabilities" => Ok(capabilities(&[csi::CREATE_DELETE_VOLUME])),
            "CreateVolume" => self.call(request, Self::create),
            "DeleteVolume" => self.call(request, Self::delete),
            "ValidateVolumeCapabilities" => self.call(request, Self::validate),

            "NodeGetCapabilities" => Ok(capabilities(&[
                csi::STAGE_UNSTAGE_VOLUME,
                csi::GET_VOLUME_STATS,
                csi::EXPAND_VOLUME,
                csi::VOLUME_CONDITION,
            ])),
            "NodeGetInfo" => self.call(request, Self::describe_node),
            "NodeStageVolume" => self.call(request, Self::stage),
            "NodePublishVolume" => self.call(request, Self::publish),
            "NodeUnpublishVolume" => self.call(request, Self::unpublish),
            "NodeUnstageVolume" => self.call(request, Self::unmount),
            "NodeGetVolumeStats" => self.call(request, Self::statistics),
            "NodeExpandVolume" => self.call(request, Self::expand),
            _ => Err(Status::unimplemented(method)),
        }
    }

    fn call<M: Message + Default, R: Message>(
        &self,
        request: Bytes,
        method: fn(&Self, M) -> Answer<R>,
    ) -> Answer<Vec<u8>> {
        Ok(method(self, grpc::decode(request)?)?.encode_to_vec())
    }

    fn create(&self, request: csi::CreateVolumeRequest) -> Answer<csi::CreateVolumeResponse> {
        require(are_file_systems(&request.volume_capabilities), "a capability of type mount")?;
        let dir = self.volume_dir(&request.name)?;
        let capacity_bytes = request.capacity_range.unwrap_or_default().required_bytes;
        if capacity(&dir).is_ok_and(|existing| existing != capacity_bytes) {
            return Err(Status::already_exists("the volume has another capacity"));
        }

        fs::create_dir_all(dir.join(FILES))?;
        fs::write(dir.join(CAPACITY), capacity_bytes.to_string())?;
        let volume = csi::Volume { capacity_bytes, volume_id: request.name };
        Ok(csi::CreateVolumeResponse { volume: Some(volume) })
    }

    fn delete(&self, request: csi::DeleteVolumeRequest) -> Answer {
        ignore_missing(fs::remove_dir_all(self.volume_dir(&request.volume_id)?))
    }

    fn validate(
        &self,
        request: csi::ValidateVolumeCapabilitiesRequest,
    ) -> Answer<csi::ValidateVolumeCapabilitiesResponse> {
        let volume_capabilities = request.volume_capabilities;
        require(!volume_capabilities.is_empty(), "a capability")?;
        capacity(&self.volume_dir(&request.volume_id)?)?;

        let supported = are_file_systems(&volume_capabilities);
        let confirmed = supported.then_some(csi::Confirmed { volume_capabilities });
        Ok(csi::ValidateVolumeCapabilitiesResponse { confirmed })
    }

    fn describe_node(&self, _: csi::NoFields) -> Answer<csi::NodeGetInfoResponse> {
        Ok(csi::NodeGetInfoResponse {
            node_id: self.node.clone(),
            max_volumes_per_node: VOLUMES_MAX.into(),
            accessible_topology: None,
        })
    }

    fn stage(&self, request: csi::NodeStageVolumeRequest) -> Answer {
        require(are_file_systems(request.volume_capability.as_slice()), "a capability")?;
        let staging = self.path(&request.staging_target_path)?;
        bind(&self.volume_dir(&request.volume_id)?.join(FILES), &staging)
    }

    fn publish(&self, request: csi::NodePublishVolumeRequest) -> Answer {
        require(are_file_systems(request.volume_capability.as_slice()), "a capability")?;
        let staging = self.path(&request.staging_target_path)?;
        let target = self.path(&request.target_path)?;
        capacity(&self.volume_dir(&request.volume_id)?)?;

        let mut flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT;
        flags.set(MsFlags::MS_RDONLY, request.readonly);
        let capability = request.volume_capability.unwrap_or_default();
        for option in capability.mount.unwrap_or_default().mount_flags {
            flags |= mount_flag(&option)?;
        }

        fs::create_dir_all(&target)?;
        bind(&staging, &target)?;
        let none = None::<&str>;
        mount(none, &target, none, flags, none).map_err(io::Error::from)?;
        Ok(csi::NoFields {})
    }

    fn unpublish(&self, request: csi::PathRequest) -> Answer {
        let target = self.path(&request.path)?;
        self.unmount(request)?;
        ignore_missing(fs::remove_dir(target))
    }

    fn unmount(&self, request: csi::PathRequest) -> Answer {
        require(!request.volume_id.is_empty(), "a volume id")?;
        match umount(&self.path(&request.path)?) {
            // The path is not mounted after a reboot or a failed call.
            Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(csi::NoFields {}),
            Err(error) => Err(io::Error::from(error).into()),
        }
    }

    fn statistics(&self, request: csi::PathRequest) -> Answer<csi::NodeGetVolumeStatsResponse> {
        let dir = self.volume_dir(&request.volume_id)?;
        let path = self.path(&request.path)?;
        let usage = csi::VolumeUsage { total: capacity(&dir)?, unit: csi::BYTES };

        let abnormal = !is_same_directory(&dir.join(FILES), &path)?;
        let message = if abnormal { "the path does not show the volume" } else { "mounted" };
        let condition = csi::VolumeCondition { abnormal, message: message.into() };
        Ok(csi::NodeGetVolumeStatsResponse {
            usage: vec![usage],
            volume_condition: Some(condition),
        })
    }

    fn expand(&self, request: csi::NodeExpandVolumeRequest) -> Answer {
        require(!request.volume_path.is_empty(), "a path")?;
        let dir = self.volume_dir(&request.volume_id)?;
        let required_bytes = request.capacity_range.unwrap_or_default().required_bytes;
        fs::write(dir.join(CAPACITY), capacity(&dir)?.max(required_bytes).to_string())?;
        Ok(csi::NoFields {})
    }

    fn volume_dir(&self, id: &str) -> Answer<PathBuf> {
        require(Path::new(id).file_name() == Some(id.as_ref()), "a file name as the volume id")?;
        Ok(self.data_dir.join(id))
    }

    fn path(&self, path: &str) -> Answer<PathBuf> {
        require(!path.is_empty(), "a path")?;
        let below = Path::new(path).strip_prefix(KUBELET_DIR);
        Ok(below.map_or_else(|_| path.into(), |below| self.kubelet_dir.join(below)))
    }
}

fn registration() -> csi::PluginInfo {
    csi::PluginInfo {
        r#type: "CSIPlugin".into(),
        name: NAME.into(),
        endpoint: format!("{KUBELET_DIR}/{SOCKET}"),
        supported_versions: vec!["1.0.0".into()],
    }
}

fn capabilities(values: &[i32]) -> Vec<u8> {
    let capability = |&value| csi::NodeServiceCapability { rpc: Some(csi::Enumerated { value }) };
    csi::Capabilities { capabilities: values.iter().map(capability).collect() }.encode_to_vec()
}

fn require(is_met: bool, what: &str) -> Answer<()> {
    if is_met { Ok(()) } else { Err(Status::invalid_argument(format!("the call needs {what}"))) }
}

fn are_file_systems(capabilities: &[csi::VolumeCapability]) -> bool {
    !capabilities.is_empty() && capabilities.iter().all(|capability| capability.mount.is_some())
}

fn mount_flag(option: &str) -> Answer<MsFlags> {
    match option {
        "noatime" => Ok(MsFlags::MS_NOATIME),
        "nodev" => Ok(MsFlags::MS_NODEV),
        "noexec" => Ok(MsFlags::MS_NOEXEC),
        "nosuid" => Ok(MsFlags::MS_NOSUID),
        _ => Err(Status::invalid_argument(format!("the mount option {option} is not supported"))),
    }
}

/// Fails with `NotFound` if the volume does not exist.
fn capacity(volume_dir: &Path) -> io::Result<i64> {
    fs::read_to_string(volume_dir.join(CAPACITY))?.parse().map_err(io::Error::other)
}

fn is_same_directory(first: &Path, second: &Path) -> io::Result<bool> {
    let first = first.metadata()?;
    let second = second.metadata()?;
    Ok((first.dev(), first.ino()) == (second.dev(), second.ino()))
}

/// Does nothing if an earlier call has mounted `source`.
fn bind(source: &Path, target: &Path) -> Answer {
    if !is_same_directory(source, target)? {
        let none = None::<&str>;
        mount(Some(source), target, none, MsFlags::MS_BIND, none).map_err(io::Error::from)?;
    }
    Ok(csi::NoFields {})
}

fn ignore_missing(removal: io::Result<()>) -> Answer {
    match removal {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => Ok(csi::NoFields {}),
    }
}

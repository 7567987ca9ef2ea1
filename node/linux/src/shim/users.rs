//! Runs containers in the pod's user namespace. The shim maps the ids of the image and the volumes
//! itself (mount_setattr(2)), so the OCI runtime needs no support for that. Files on disk keep the
//! owners that they would have without the namespace.
use super::error::ShimError;
use super::mount_tree;
use super::protocol::{self, ContainerRecord, SandboxRecord};
use crate::context::Context as _;
use crate::runtime::oci::CONFIG_FILE;
use crate::user_namespace::{IDS, NamespaceHolder};
use crate::volume::mount::directory;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns};
use nix::sys::statvfs::{FsFlags, statvfs};
use rt::IgnoreError as _;
use serde_json::{Value, json};
use std::fs::File;
use std::os::fd::{AsRawFd as _, FromRawFd as _};
use std::path::{Path, PathBuf};

/// The pod's root user may not enter the agent's directories, so the runtime finds its mounts here.
/// They exist only in the shim's mount namespace.
const STAGE: &str = "/run/rutter-users";

/// In a user namespace, a remount must repeat these flags of its source.
const LOCKED_FLAGS: [(FsFlags, &str); 4] = [
    (FsFlags::ST_RDONLY, "ro"),
    (FsFlags::ST_NOSUID, "nosuid"),
    (FsFlags::ST_NODEV, "nodev"),
    (FsFlags::ST_NOEXEC, "noexec"),
];

nix::ioctl_none!(owner_of_namespace, 0xb7, 1);

pub(super) struct PodUsers {
    namespace: File,
    first_id: u32,
}

impl PodUsers {
    /// Returns `None` for a pod with the machine's users.
    pub(super) fn open(sandbox: &SandboxRecord) -> Result<Option<Self>, ShimError> {
        let Some(first_id) = sandbox.spec.first_host_id else { return Ok(None) };
        let path = sandbox.netns.clone().unwrap_or_default();
        let network = File::open(&path).at(&path)?;
        // SAFETY: `NS_GET_USERNS` reads no memory, and returns a new descriptor.
        let namespace =
            unsafe { owner_of_namespace(network.as_raw_fd()).map(|fd| File::from_raw_fd(fd)) };
        Ok(Some(Self { namespace: namespace.cannot("open the pod's user namespace")?, first_id }))
    }

    /// Like `unshare`, but the pod's user namespace owns the new one.
    pub(super) fn unshare(&self, kind: CloneFlags, name: &str) -> std::io::Result<()> {
        let holder = NamespaceHolder::start(Some(self.namespace.try_clone()?), kind)?;
        Ok(setns(File::open(holder.file(&format!("ns/{name}")))?, kind)?)
    }

    /// Hides the mounts of this pod from all others. The shim must have its own mount namespace.
    pub(super) fn mount_stage() -> Result<(), ShimError> {
        mount_empty(Path::new(STAGE))
    }

    /// Returns the layers for the root of the container in `dir`.
    pub(super) fn map_layers(
        &self,
        dir: &Path,
        record: &ContainerRecord,
    ) -> Result<Vec<PathBuf>, ShimError> {
        let stage = stage_of(dir);
        mount_empty(&stage)?;
        let owner = Some(self.first_id);
        std::os::unix::fs::chown(dir.join("upper"), owner, owner).at(dir)?;
        let layers = record.run.lowers.iter().enumerate();
        layers
            .map(|(at, layer)| self.attach_mapped(layer, stage.join(format!("layer-{at}"))))
            .collect()
    }

    /// Rewrites the runtime spec in `dir`, whose root is mounted.
    pub(super) fn map_spec(&self, dir: &Path) -> Result<(), ShimError> {
        let stage = stage_of(dir);
        let file = dir.join(CONFIG_FILE);
        let mut spec: Value = protocol::read_file(&file).at(&file)?;
        let root = stage.join("root");
        directory(&root, 0o755).at(&root)?;
        mount_tree::attach(&mount_tree::copy(&dir.join("rootfs")).at(dir)?, &root).at(&root)?;
        spec["root"]["path"] = json!(root);

        for (at, mount) in spec["mounts"].as_array_mut().into_iter().flatten().enumerate() {
            let source = Path::new(mount["source"].as_str().unwrap_or_default());
            let is_of_kernel =
                ["/sys", "/proc", "/dev"].iter().any(|tree| source.starts_with(tree));
            if mount["type"] != "bind" {
                continue;
            }
            // The container's cgroups do not exist yet.
            let flags = statvfs(source).map_or(FsFlags::empty(), |found| found.flags());
            if !is_of_kernel {
                mount["source"] = json!(self.attach_mapped(source, stage.join(at.to_string()))?);
            }
            if let Some(options) = mount["options"].as_array_mut() {
                let kept = LOCKED_FLAGS.iter().filter(|(flag, _)| flags.contains(*flag));
                options.extend(kept.map(|(_, option)| json!(option)));
            }
        }

        let linux = &mut spec["linux"];
        let path = format!("/proc/{}/fd/{}", std::process::id(), self.namespace.as_raw_fd());
        let namespaces = linux["namespaces"].as_array_mut().expect("the agent has written them");
        namespaces.push(json!({"type": "user", "path": path}));
        for field in ["uidMappings", "gidMappings"] {
            linux[field] = json!([{"containerID": 0, "hostID": self.first_id, "size": IDS}]);
        }
        Ok(protocol::write_private(&file, spec.to_string().as_bytes()).at(&file)?)
    }

    fn attach_mapped(&self, source: &Path, target: PathBuf) -> Result<PathBuf, ShimError> {
        let copy = mount_tree::copy(source).at(source)?;
        let operation = "map user ids, which needs Linux 6.3 and a local file system, for";
        mount_tree::map_ids(&copy, &self.namespace).cannot_on(operation, source)?;
        if source.is_dir() { directory(&target, 0o755) } else { File::create(&target).map(drop) }
            .at(&target)?;
        mount_tree::attach(&copy, &target).at(&target)?;
        Ok(target)
    }
}

/// Removes the mounts of the container in `dir`.
pub(super) fn discard(dir: &Path) {
    const REASON: &str = "most containers have none, and the rest go with the shim's namespace";
    umount2(&stage_of(dir), MntFlags::MNT_DETACH).ignore_error(REASON);
    std::fs::remove_dir(stage_of(dir)).ignore_error(REASON);
}

fn stage_of(dir: &Path) -> PathBuf {
    Path::new(STAGE).join(dir.file_name().unwrap_or_default())
}

fn mount_empty(path: &Path) -> Result<(), ShimError> {
    directory(path, 0o755).at(path)?;
    Ok(mount(Some("tmpfs"), path, Some("tmpfs"), MsFlags::empty(), Some("mode=755")).at(path)?)
}

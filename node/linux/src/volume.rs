//! Pod volumes: setup, refresh, container mounts and teardown. It works only in the kubelet
//! directory and in requested host paths, and never follows a container's symlink out of a volume.
mod atomic_writer;
pub mod csi;
mod empty_dir;
pub mod flex;
mod fs_group;
mod host_path;
mod image;
pub mod layout;
pub mod local;
mod log_links;
pub(crate) mod mount;
mod nested;
pub mod nfs;
pub(crate) mod pod_home;
mod program;
pub(crate) mod subpath;

use crate::context::Context as _;
use crate::limits::ENV_FILE_BYTES_MAX;
use crate::privileges::may_mount;
use crate::{disk_usage, tree};
use api::typed::core_v1::NFSVolumeSource;
use futures::future::BoxFuture;
use layout::{Layout, path_component};
use nested::MountedVolume;
use node::pod::env::{self, Sources};
use node::pod::resources::{memory_bytes, total_limits};
use node::pod::spec::{Container, HostPath, Pod, Volume, VolumeDevice, VolumeMount};
use node::pod::storage::DiskUsage;
use node::pod::volume_files;
use node::runtime::{Mount, Propagation};
use node::volume::SubPathError;
use node::volume::VolumeError;
use node::volume::Volumes;
use pod_home::PodHome;
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

/// Stores volumes and logs where a kubelet does.
#[derive(Clone, Debug)]
pub struct Directory {
    layout: Layout,
}

/// Lists the mounts within the local volumes of an agent's directory. A pod with `Bidirectional`
/// propagation can leave one there. A disk for a whole volume, or for all, is not listed.
///
/// # Errors
/// If the mounts cannot be read.
pub fn mounts_in_local_volumes(agent_dir: &Path) -> Result<Vec<PathBuf>, VolumeError> {
    let mut found = Vec::new();
    for volume in tree::entries(&agent_dir.join(local::DIR))? {
        let within = mount::below(&volume)?.into_iter().filter(|(_, is_volume)| !is_volume);
        found.extend(within.map(|(path, _)| path));
    }
    Ok(found)
}

impl Directory {
    /// Uses the layout of the agent in `agent_dir`.
    #[must_use]
    pub fn new(agent_dir: &Path) -> Self {
        Self { layout: Layout::of(agent_dir) }
    }

    /// Unmounts the directory. Call it after all pods are removed.
    ///
    /// # Errors
    /// If a mount remains.
    pub fn release(&self) -> Result<(), VolumeError> {
        self.layout.release()
    }

    /// The blocking form of [`Volumes::set_up`].
    ///
    /// # Errors
    /// As [`Volumes::set_up`].
    pub fn make(&self, pod: &Pod, sources: &Sources) -> Result<(), VolumeError> {
        let home = PodHome::of(&self.layout, &pod.metadata.uid)?;
        if pod.spec.volumes.is_empty() {
            return Ok(());
        }
        mount::directory(&home.dir, 0o755).map_err(|error| VolumeError::disk(&home.dir, error))?;
        self.layout.share()?;

        // One failure does not stop the other volumes, or a deleted ConfigMap would keep a running
        // pod from getting its next token.
        let mut result = Ok(());
        for volume in &pod.spec.volumes {
            let made = make_one(pod, volume, sources, &home).map_err(|error| VolumeError::SetUp {
                volume: volume.name.clone(),
                source: error.into(),
            });
            result = result.and(made);
        }
        result
    }
}

impl Volumes for Directory {
    fn set_up<'a>(
        &'a self,
        pod: &'a Pod,
        sources: &'a Sources,
    ) -> BoxFuture<'a, Result<(), VolumeError>> {
        Box::pin(async move { self.make(pod, sources) })
    }

    fn mounts(
        &self,
        pod: &Pod,
        container: &Container,
        environment: &[(String, String)],
    ) -> Result<Vec<Mount>, VolumeError> {
        let home = PodHome::of(&self.layout, &pod.metadata.uid)?;
        let mut mounts = Vec::new();
        for (at, volume_mount) in container.volume_mounts.iter().enumerate() {
            let volume = find(pod, &volume_mount.name)?;
            let read_only = is_projected(volume) || volume.image.is_some();
            let base = match &volume.host_path {
                Some(host) => home.host_path(host),
                None if volume.is_published() => published_path(volume, &home)?,
                None => home.files(volume)?,
            };
            let mut sub_path = sub_path(volume_mount, environment)?;
            if is_projected(volume) {
                sub_path = atomic_writer::path_of_key(&base, sub_path);
            }
            let source = match sub_path.as_str() {
                "" => base,
                sub_path => {
                    let location = home
                        .sub_paths()
                        .join(path_component(&container.name)?)
                        .join(at.to_string());
                    self::sub_source(&base, sub_path, volume.image.is_none(), &location).map_err(
                        |source| VolumeError::SubPath { volume: volume_mount.name.clone(), source },
                    )?
                }
            };
            if std::fs::symlink_metadata(&source).is_err() {
                return Err(VolumeError::NotSetUp { volume: volume_mount.name.clone() });
            }
            let target = format!("/{}", volume_mount.mount_path.trim_start_matches('/'));
            let propagation = match volume_mount.mount_propagation.as_str() {
                "HostToContainer" => Propagation::HostToContainer,
                "Bidirectional" => Propagation::Bidirectional,
                _ => Propagation::None,
            };
            if propagation != Propagation::None && may_mount() && !mount::shared(&source)? {
                return Err(VolumeError::NotShared {
                    propagation: volume_mount.mount_propagation.clone(),
                    path: source,
                });
            }
            let read_only = volume_mount.read_only || read_only || is_read_only(volume);
            let recursive = volume_mount.recursive_read_only.as_str();
            let recursive_read_only = matches!(recursive, "Enabled" | "IfPossible");
            let mount = Mount {
                source,
                target,
                read_only,
                recursive_read_only,
                propagation,
                device: false,
            };
            let projected = is_projected(volume);
            let has_sub_path = !sub_path.is_empty();
            mounts.push(MountedVolume { mount, volume, projected, has_sub_path });
        }
        nested::make_mount_points(&mounts)?;
        mounts.sort_by_cached_key(|one| one.mount.depth());
        let devices =
            container.volume_devices.iter().map(|device| device_mount(pod, device, &home));
        mounts.into_iter().map(|one| Ok(one.mount)).chain(devices).collect()
    }

    fn read_file(&self, pod: &Pod, volume: &str, path: &str) -> Result<String, VolumeError> {
        let base = PodHome::of(&self.layout, &pod.metadata.uid)?.files(find(pod, volume)?)?;
        let found = subpath::open(&base, path, false)
            .map_err(|source| VolumeError::SubPath { volume: volume.into(), source })?;
        // The handle stays with this file, whatever a container does to the path.
        let file = PathBuf::from(format!("/proc/self/fd/{}", found.handle.as_raw_fd()));
        let meta = file.metadata().at(&found.path)?;
        if !meta.is_file() || meta.len() > ENV_FILE_BYTES_MAX {
            return Err(VolumeError::Content(format!(
                "{path} must be a regular file of at most {ENV_FILE_BYTES_MAX} bytes"
            )));
        }
        let file = std::fs::File::open(file).at(&found.path)?;
        Ok(std::io::read_to_string(file.take(ENV_FILE_BYTES_MAX)).at(&found.path)?)
    }

    fn remove(&self, uid: &str) -> Result<(), VolumeError> {
        let home = PodHome::of(&self.layout, uid)?;
        let meta = match std::fs::symlink_metadata(&home.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            result => result.cannot(format_args!("read the volumes of pod {uid}"))?,
        };
        if !meta.is_dir() {
            return Err(VolumeError::NotADirectory(home.dir));
        }

        // subPath mounts may show host directories, so never delete them recursively. Removing a
        // mount point that is still mounted fails.
        mount::unmount_below(&home.sub_paths())?;
        remove_leaves(&home.sub_paths())
            .cannot(format_args!("remove the subPaths of pod {uid}"))?;
        home.free_memory()?;
        for own in home.own_trees() {
            mount::unmount_below(&own)?;
            tree::remove(&own).cannot(format_args!("remove the volumes of pod {uid}"))?;
        }
        self.layout.remove_empty(&home.dir.join("volumes"));
        Ok(())
    }

    fn uids(&self) -> Vec<String> {
        let pods = self.layout.pods();
        let mut uids = tree::names_or_warn(&pods);
        uids.retain(|name| {
            path_component(name).is_ok()
                && pods.join(name).symlink_metadata().is_ok_and(|meta| meta.is_dir())
        });
        uids.sort();
        uids
    }

    fn used(&self, pod: &Pod, logs: &Path) -> DiskUsage {
        let mut usage = DiskUsage::default();
        let home = PodHome::of(&self.layout, &pod.metadata.uid).ok();
        for volume in &pod.spec.volumes {
            if volume.empty_dir.as_ref().is_some_and(|empty| empty.medium.is_empty())
                && let Some(Ok(dir)) = home.as_ref().map(|home| home.volume(volume))
            {
                usage.add_volume(&volume.name, disk_usage::of(&dir));
            }
        }

        // With a CRI runtime, the files that containers can write are beside their logs.
        for name in tree::names_or_warn(logs) {
            let files = disk_usage::of(&logs.join(&name));
            match pod.container(&name) {
                Some(container) => usage.add_container(&container.name, files),
                None => usage.add_shared(files),
            }
        }
        usage
    }

    fn link_log(
        &self,
        pod: &Pod,
        container: &str,
        id: &str,
        log: &Path,
    ) -> Result<(), VolumeError> {
        let in_layout = log.strip_prefix(self.layout.pod_logs()).ok();
        let Some(log) = in_layout.filter(|_| log.parent().is_some_and(Path::exists)) else {
            return Ok(());
        };
        let links = self.layout.log_links();
        Ok(log_links::add(&links, pod, container, id, log).at(&links)?)
    }

    fn remove_logs(&self, logs: &Path) -> Result<(), VolumeError> {
        if let Ok(name) = logs.strip_prefix(self.layout.pod_logs()) {
            let links = self.layout.log_links();
            log_links::remove(&links, name, |_| true).at(&links)?;
        }
        tree::remove(logs).cannot_on("remove", logs)?;
        Ok(())
    }
}

fn find<'a>(pod: &'a Pod, name: &str) -> Result<&'a Volume, VolumeError> {
    let volume = pod.spec.volumes.iter().find(|volume| volume.name == name);
    volume.ok_or_else(|| VolumeError::NotInPod { volume: name.to_owned() })
}

/// A driver may ignore the `readOnly` of an inline source, so the container's mount has it too.
fn is_read_only(volume: &Volume) -> bool {
    let inline = volume.plugin_source().map(|(_, source)| NFSVolumeSource::new(source));
    // All these sources have the same field.
    volume.has_read_only_claim() || inline.is_some_and(|source| source.read_only())
}

fn published_path(volume: &Volume, home: &PodHome<'_>) -> Result<PathBuf, VolumeError> {
    std::fs::read_link(home.volume(volume)?)
        .map_err(|_| VolumeError::NotSetUp { volume: volume.name.clone() })
}

fn device_mount(
    pod: &Pod,
    device: &VolumeDevice,
    home: &PodHome<'_>,
) -> Result<Mount, VolumeError> {
    let volume = find(pod, &device.name)?;
    let source = published_path(volume, home)?;
    if !std::fs::metadata(&source).at(&source)?.file_type().is_block_device() {
        return Err(VolumeError::NotABlockDevice(source));
    }
    let target = format!("/{}", device.device_path.trim_start_matches('/'));
    Ok(Mount { source, target, read_only: is_read_only(volume), device: true, ..Mount::default() })
}

/// The pod's `fsGroup`, if the agent is root and can apply it.
fn group(pod: &Pod) -> Option<u32> {
    pod.spec.security_context.fs_group.filter(|_| mount::is_root())
}

/// The most memory that the pod can use, by its own limits and by the size of the node.
fn memory_bytes_max(pod: &Pod, sources: &Sources) -> Option<u64> {
    let of_pod = total_limits(pod).memory_bytes.map(i64::unsigned_abs);
    of_pod.into_iter().chain(memory_bytes(&sources.allocatable)).min()
}

fn is_projected(volume: &Volume) -> bool {
    volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.projected.is_some()
}

fn make_one(
    pod: &Pod,
    volume: &Volume,
    sources: &Sources,
    home: &PodHome<'_>,
) -> Result<(), VolumeError> {
    let location = &home.volume(volume)?;
    if let Some(host) = &volume.host_path {
        let path = home.host_path(host).to_string_lossy().into_owned();
        return Ok(host_path::check(&HostPath { path, kind: host.kind.clone() })?);
    }
    layout::create(location.parent().unwrap_or(location))?;
    if let Some(files) = volume_files::render(pod, volume, sources).map_err(VolumeError::Content)? {
        if volume.secret.is_some() || volume.projected.is_some() {
            let in_memory = atomic_writer::keep_off_disk(location)?;
            return atomic_writer::write(&in_memory, &files, group(pod));
        }
        return atomic_writer::write(location, &files, group(pod));
    }
    if let Some(empty) = &volume.empty_dir {
        return empty_dir::make(location, empty, group(pod), memory_bytes_max(pod, sources));
    }
    if let Some(image) = &volume.image {
        return image::make(location, sources.images.get(&image.reference).map(Vec::as_slice));
    }
    if volume.has_claim() {
        let generated = format!("{}-{}", pod.metadata.name, volume.name);
        let claim =
            volume.persistent_volume_claim.as_ref().map_or(&generated, |one| &one.claim_name);
        let links = home.dir.join(pod_home::CLAIM_LINKS);
        layout::create(&links)?;
        link(location, &links.join(path_component(claim)?))?;
    }
    if volume.is_published() {
        return sources.published.get(&volume.name).map_or(Ok(()), |path| link(path, location));
    }
    let kind = volume.other.keys().next().map_or("a volume without a source", String::as_str);
    Err(VolumeError::UnsupportedKind { kind: kind.to_owned() })
}

/// Records the path of a published volume as a symlink, so that the removal of the pod cannot reach
/// the data.
fn link(path: &Path, location: &Path) -> Result<(), VolumeError> {
    let removed = match std::fs::read_link(location) {
        Ok(old) if old == path => return Ok(()),
        Ok(_) => std::fs::remove_file(location),
        Err(_) => Ok(()),
    };
    removed
        .and_then(|()| std::os::unix::fs::symlink(path, location))
        .map_err(|error| VolumeError::disk(location, error))
}

/// The subPath with its variables expanded; empty for the whole volume.
fn sub_path(
    volume_mount: &VolumeMount,
    environment: &[(String, String)],
) -> Result<String, VolumeError> {
    if volume_mount.sub_path_expr.is_empty() {
        return Ok(volume_mount.sub_path.clone());
    }
    let known: BTreeMap<String, String> = environment.iter().cloned().collect();
    let mut budget = node::pod::budget::Budget::new("subPathExpr", nix::libc::PATH_MAX as usize);
    let path = env::expand(&volume_mount.sub_path_expr, &known, &mut budget)
        .map_err(VolumeError::Content)?;
    let mut rest = volume_mount.sub_path_expr.as_str();
    while let Some(at) = rest.find('$') {
        rest = &rest[at + 1..];
        let name =
            rest.strip_prefix('(').and_then(|inner| inner.split_once(')')).map(|(name, _)| name);
        if let Some(after) = rest.strip_prefix('$') {
            rest = after;
        } else if let Some(name) = name.filter(|name| known.get(*name).is_none_or(String::is_empty))
        {
            return Err(VolumeError::MissingVariable(name.to_owned()));
        }
    }
    Ok(path)
}

/// The source of a subPath mount. If mounting is allowed, the open descriptor is bind-mounted, so
/// that the path cannot be swapped for a symlink before the container mounts it.
fn sub_source(
    base: &Path,
    sub_path: &str,
    create: bool,
    location: &Path,
) -> Result<PathBuf, SubPathError> {
    let found = subpath::open(base, sub_path, create)?;
    let bound = may_mount()
        && mount::bind(&found.handle, location)
            .map_err(|error| SubPathError::Mount(error.into()))?;
    Ok(if bound { location.to_owned() } else { found.path })
}

/// Removes the mount points `<container>/<number>` under `dir`, without recursion into them.
fn remove_leaves(dir: &Path) -> std::io::Result<()> {
    let containers = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    for container in containers {
        let container = container?.path();
        for leaf in std::fs::read_dir(&container)? {
            let leaf = leaf?;
            match leaf.file_type()?.is_dir() {
                true => std::fs::remove_dir(leaf.path())?,
                false => std::fs::remove_file(leaf.path())?,
            }
        }
        std::fs::remove_dir(&container)?;
    }
    std::fs::remove_dir(dir)
}

#[cfg(test)]
mod tests;

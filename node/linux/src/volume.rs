//! Pod volumes: setup, refresh, container mounts and teardown. It works only in its own directory
//! and in requested host paths, and never follows a container's symlink out of a volume.
mod atomic_writer;
mod empty_dir;
mod host_path;
mod image;
pub mod local;
pub(crate) mod mount;
mod nested;
pub(crate) mod subpath;

use crate::context::Context as _;
use crate::{disk_usage, tree};
use futures::future::BoxFuture;
use nested::MountedVolume;
use node::pod::env::{self, Sources};
use node::pod::spec::{Container, Pod, Volume, VolumeMount};
use node::pod::storage::DiskUsage;
use node::pod::volume_files;
use node::runtime::{Mount, Propagation};
use node::volume::SubPathError;
use node::volume::VolumeError;
use node::volume::Volumes;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The directory of a pod's subPath bind mounts. No volume name starts with a dot.
const SUB_PATHS: &str = ".subpaths";

/// Stores volumes in one directory as `<pod uid>/<volume>`.
#[derive(Clone, Debug)]
pub struct Directory {
    dir: PathBuf,
}

impl Directory {
    /// The directory is created with the first volume.
    #[must_use]
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Unmounts the directory. Call it after all pods are removed.
    ///
    /// # Errors
    /// If a mount remains.
    pub fn release(&self) -> Result<(), VolumeError> {
        mount::unmount_below(&self.dir)
    }

    fn home(&self, uid: &str) -> Result<PathBuf, VolumeError> {
        path_component(uid).map(|uid| self.dir.join(uid))
    }

    /// The blocking form of [`Volumes::set_up`].
    ///
    /// # Errors
    /// As [`Volumes::set_up`].
    pub fn make(&self, pod: &Pod, sources: &Sources) -> Result<(), VolumeError> {
        let home = self.home(&pod.metadata.uid)?;
        if pod.spec.volumes.is_empty() {
            return Ok(());
        }
        mount::directory(&home, 0o755).map_err(|error| VolumeError::disk(&home, error))?;
        mount::share(&self.dir)?;
        for volume in &pod.spec.volumes {
            let made = path_component(&volume.name)
                .and_then(|name| make_one(pod, volume, sources, &home.join(name)));
            made.map_err(|error| VolumeError::SetUp {
                volume: volume.name.clone(),
                source: error.into(),
            })?;
        }
        Ok(())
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
        let home = self.home(&pod.metadata.uid)?;
        let mut mounts = Vec::new();
        for (at, volume_mount) in container.volume_mounts.iter().enumerate() {
            let volume = pod.spec.volumes.iter().find(|volume| volume.name == volume_mount.name);
            let volume = volume
                .ok_or_else(|| VolumeError::NotInPod { volume: volume_mount.name.clone() })?;
            let read_only = is_projected(volume) || volume.image.is_some();
            let base = match &volume.host_path {
                Some(host) => PathBuf::from(&host.path),
                None if volume.has_claim() => {
                    std::fs::read_link(home.join(path_component(&volume.name)?))
                        .map_err(|_| VolumeError::NotSetUp { volume: volume.name.clone() })?
                }
                None => home.join(path_component(&volume.name)?),
            };
            let mut sub_path = sub_path(volume_mount, environment)?;
            if is_projected(volume) {
                sub_path = atomic_writer::path_of_key(&base, sub_path);
            }
            let source = match sub_path.as_str() {
                "" => base,
                sub_path => {
                    let location = home
                        .join(SUB_PATHS)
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
            if propagation != Propagation::None && mount::is_root() && !mount::shared(&source)? {
                return Err(VolumeError::NotShared {
                    propagation: volume_mount.mount_propagation.clone(),
                    path: source,
                });
            }
            let (read_only, recursive) = (
                volume_mount.read_only || read_only || volume.has_read_only_claim(),
                volume_mount.recursive_read_only.as_str(),
            );
            let recursive_read_only = matches!(recursive, "Enabled" | "IfPossible");
            let mount = Mount { source, target, read_only, recursive_read_only, propagation };
            let (projected, has_sub_path) = (is_projected(volume), !sub_path.is_empty());
            mounts.push(MountedVolume { mount, volume, projected, has_sub_path });
        }
        nested::make_mount_points(&mounts)?;
        mounts.sort_by_cached_key(|one| nested::clean(&one.mount.target).iter().count());
        Ok(mounts.into_iter().map(|one| one.mount).collect())
    }

    fn remove(&self, uid: &str) -> Result<(), VolumeError> {
        let home = self.home(uid)?;
        let meta = match std::fs::symlink_metadata(&home) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            result => result.cannot(format_args!("read the volumes of pod {uid}"))?,
        };
        if !meta.is_dir() {
            return Err(VolumeError::NotADirectory(home));
        }

        mount::unmount_below(&home)?;
        // subPath mounts may show host directories, so never delete them recursively. Removing a
        // mount point that is still mounted fails.
        let removed = remove_leaves(&home.join(SUB_PATHS)).and_then(|()| tree::remove(&home));
        Ok(removed.cannot(format_args!("remove the volumes of pod {uid}"))?)
    }

    fn uids(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut uids: Vec<String> = entries
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter(|name| path_component(name).is_ok())
            .collect();
        uids.sort();
        uids
    }

    fn used(&self, pod: &Pod, logs: &Path) -> DiskUsage {
        let own = |volume: &&Volume| {
            volume.empty_dir.as_ref().is_some_and(|empty| empty.medium.is_empty())
        };
        let volumes = pod.spec.volumes.iter().filter(own).map(|volume| volume.name.clone());
        let containers = pod.spec.init_containers.iter().chain(&pod.spec.containers);
        let of = |dir: &Path, name: String| (name.clone(), disk_usage::bytes(&dir.join(name)));
        DiskUsage {
            volumes: self.home(&pod.metadata.uid).map_or_else(
                |_| BTreeMap::new(),
                |home| volumes.map(|name| of(&home, name)).collect(),
            ),
            containers: containers.map(|container| of(logs, container.name.clone())).collect(),
        }
    }

    fn remove_logs(&self, logs: &Path) -> Result<(), VolumeError> {
        Ok(tree::remove(logs).cannot_on("remove", logs)?)
    }
}

/// Checks that `name` is a single path component.
fn path_component(name: &str) -> Result<&str, VolumeError> {
    let valid = !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\0']);
    if valid { Ok(name) } else { Err(VolumeError::InvalidName(name.to_owned())) }
}

/// The pod's `fsGroup`, if the agent is root and can apply it.
fn group(pod: &Pod) -> Option<u32> {
    pod.spec.security_context.fs_group.filter(|_| mount::is_root())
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
    location: &Path,
) -> Result<(), VolumeError> {
    if let Some(files) = volume_files::render(pod, volume, sources).map_err(VolumeError::Content)? {
        if volume.secret.is_some() || volume.projected.is_some() {
            atomic_writer::keep_off_disk(location)?;
        }
        return atomic_writer::write(location, &files, group(pod));
    }
    if let Some(empty) = &volume.empty_dir {
        return empty_dir::make(location, empty, group(pod));
    }
    if let Some(host) = &volume.host_path {
        return Ok(host_path::check(host)?);
    }
    if let Some(image) = &volume.image {
        return image::make(location, sources.images.get(&image.reference).map(Vec::as_slice));
    }
    if volume.has_claim() {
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
    Ok(env::expand(&volume_mount.sub_path_expr, &known))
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
    let bound = mount::is_root()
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

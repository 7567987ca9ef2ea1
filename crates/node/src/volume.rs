//! The volumes of pods on this machine: made, kept up to date, found for a container's mounts, taken away. It never leaves its
//! directory except for host paths that a pod names, and never follows a link that a container may have left.
mod atomic_writer;
mod empty_dir;
mod host_path;
mod image;
mod mount;
pub(crate) mod subpath;

use crate::pod::env::{self, Sources};
use crate::pod::spec::{Container, Pod, Volume, VolumeMount};
use crate::pod::storage::DiskUsage;
use crate::pod::volume_files;
use crate::runtime::{Mount, Propagation};
use crate::usage;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Where a pod's sub paths are bound; no volume has a name that begins with a dot.
const SUB_PATHS: &str = ".subpaths";

/// What pods have on the disk of this machine: the port.
pub trait Volumes: Send + Sync {
    /// Makes the pod's volumes. Called again, it brings what has changed up to date and leaves the rest as it is.
    ///
    /// # Errors
    /// In Kubernetes' words, naming the volume: a source is missing, a host path is not of its type, a kind is not supported.
    fn set_up<'a>(&'a self, pod: &'a Pod, sources: &'a Sources) -> BoxFuture<'a, Result<(), String>>;
    /// What is mounted into `container`, outer targets first. `environment`: the container's, for `subPathExpr`.
    ///
    /// # Errors
    /// If a volume is not there, or a sub path leaves its volume.
    fn mounts(&self, pod: &Pod, container: &Container, environment: &[(String, String)]) -> Result<Vec<Mount>, String>;
    /// Takes the pod's volumes away. What is gone already is not an error.
    ///
    /// # Errors
    /// If something is still in use; nothing behind a mount that stays is touched.
    fn remove(&self, uid: &str) -> Result<(), String>;
    /// Pods that have something here.
    fn uids(&self) -> Vec<String>;
    /// What the pod has on the disk: volumes that are its own, and its containers' logs in directories below `logs`.
    fn used(&self, pod: &Pod, logs: &Path) -> DiskUsage;
    /// Takes the logs of a pod's containers away. None are fine.
    ///
    /// # Errors
    /// In words, if they are still there.
    fn remove_logs(&self, logs: &Path) -> Result<(), String>;
}

/// Every volume of this machine, below one directory: `<pod uid>/<volume>`.
#[derive(Clone, Debug)]
pub struct Directory {
    dir: PathBuf,
}

impl Directory {
    /// Nothing is touched before the first volume is made.
    #[must_use]
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Gives up the directory itself, once no pod has anything here.
    ///
    /// # Errors
    /// If something below it is still mounted.
    pub fn release(&self) -> Result<(), String> {
        mount::unmount_below(&self.dir)
    }

    fn home(&self, uid: &str) -> Result<PathBuf, String> {
        part(uid).map(|uid| self.dir.join(uid))
    }

    /// The blocking form of [`Volumes::set_up`].
    ///
    /// # Errors
    /// As [`Volumes::set_up`].
    pub fn make(&self, pod: &Pod, sources: &Sources) -> Result<(), String> {
        let home = self.home(&pod.metadata.uid)?;
        if pod.spec.volumes.is_empty() {
            return Ok(());
        }
        mount::directory(&home, 0o755).map_err(|why| format!("making the pod's volume directory: {why}"))?;
        mount::share(&self.dir)?;
        for volume in &pod.spec.volumes {
            let made = part(&volume.name).and_then(|name| make_one(pod, volume, sources, &home.join(name)));
            made.map_err(|why| format!("MountVolume.SetUp failed for volume \"{}\" : {why}", volume.name))?;
        }
        Ok(())
    }
}

impl Volumes for Directory {
    fn set_up<'a>(&'a self, pod: &'a Pod, sources: &'a Sources) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move { self.make(pod, sources) })
    }

    fn mounts(&self, pod: &Pod, container: &Container, environment: &[(String, String)]) -> Result<Vec<Mount>, String> {
        let home = self.home(&pod.metadata.uid)?;
        let mut mounts = Vec::new();
        for (at, asked) in container.volume_mounts.iter().enumerate() {
            let volume = pod.spec.volumes.iter().find(|volume| volume.name == asked.name);
            let volume = volume.ok_or_else(|| format!("the pod has no volume \"{}\"", asked.name))?;
            let read_only = made_of_files(volume) || volume.image.is_some();
            let base = match &volume.host_path {
                Some(host) => PathBuf::from(&host.path),
                None => home.join(part(&volume.name)?),
            };
            let sub_path = sub_path(asked, environment)?;
            let source = match sub_path.as_str() {
                "" => base,
                sub_path => {
                    let place = home.join(SUB_PATHS).join(part(&container.name)?).join(at.to_string());
                    self::sub_source(&base, sub_path, !read_only, &place)
                        .map_err(|why| format!("failed to prepare subPath for volumeMount \"{}\": {why}", asked.name))?
                }
            };
            if std::fs::symlink_metadata(&source).is_err() {
                return Err(format!("volume \"{}\" is not there yet", asked.name));
            }
            let target = format!("/{}", asked.mount_path.trim_start_matches('/'));
            let propagation = match asked.mount_propagation.as_str() {
                "HostToContainer" => Propagation::HostToContainer,
                "Bidirectional" => Propagation::Bidirectional,
                _ => Propagation::None,
            };
            if propagation != Propagation::None && mount::root() && !mount::shared(&source)? {
                return Err(format!(
                    "mountPropagation {}: {} is not on a shared mount; make it one with `mount --make-rshared /`",
                    asked.mount_propagation,
                    source.display()
                ));
            }
            let (read_only, recursive) = (asked.read_only || read_only, asked.recursive_read_only.as_str());
            let recursive_read_only = matches!(recursive, "Enabled" | "IfPossible");
            mounts.push(Mount { source, target, read_only, recursive_read_only, propagation });
        }
        mounts.sort_by_key(|mount| mount.target.split('/').filter(|part| !part.is_empty()).count());
        Ok(mounts)
    }

    fn remove(&self, uid: &str) -> Result<(), String> {
        let home = self.home(uid)?;
        match std::fs::symlink_metadata(&home) {
            Err(why) if why.kind() == ErrorKind::NotFound => return Ok(()),
            Err(why) => return Err(format!("looking at the volumes of pod {uid}: {why}")),
            Ok(meta) if !meta.is_dir() => return Err(format!("{} is no directory", home.display())),
            Ok(_) => {}
        }
        mount::unmount_below(&home)?;
        // Sub paths are bound here, perhaps of the machine's own directories: these are taken leaf by leaf, and a leaf
        // on which something is still mounted refuses to go.
        let removed = remove_leaves(&home.join(SUB_PATHS)).and_then(|()| {
            for entry in std::fs::read_dir(&home)? {
                let entry = entry?;
                match entry.file_type()?.is_dir() {
                    true => std::fs::remove_dir_all(entry.path())?,
                    false => std::fs::remove_file(entry.path())?,
                }
            }
            std::fs::remove_dir(&home)
        });
        removed.map_err(|why| format!("removing the volumes of pod {uid}: {why}"))
    }

    fn uids(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut uids: Vec<String> = entries
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter(|name| part(name).is_ok())
            .collect();
        uids.sort();
        uids
    }

    fn used(&self, pod: &Pod, logs: &Path) -> DiskUsage {
        let own = |volume: &&Volume| volume.empty_dir.as_ref().is_some_and(|empty| empty.medium.is_empty());
        let volumes = pod.spec.volumes.iter().filter(own).map(|volume| volume.name.clone());
        let containers = pod.spec.init_containers.iter().chain(&pod.spec.containers);
        let of = |dir: &Path, name: String| (name.clone(), usage::bytes(&dir.join(name)));
        DiskUsage {
            volumes: self
                .home(&pod.metadata.uid)
                .map_or_else(|_| BTreeMap::new(), |home| volumes.map(|name| of(&home, name)).collect()),
            containers: containers.map(|container| of(logs, container.name.clone())).collect(),
        }
    }

    fn remove_logs(&self, logs: &Path) -> Result<(), String> {
        match std::fs::remove_dir_all(logs) {
            Err(why) if why.kind() != ErrorKind::NotFound => Err(format!("removing {}: {why}", logs.display())),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// One part of a path and nothing else.
fn part(name: &str) -> Result<&str, String> {
    let fine = !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\0']);
    if fine { Ok(name) } else { Err(format!("{name:?} cannot be a file name")) }
}

/// The group that pod asks its volumes to belong to, where it can be given.
fn group(pod: &Pod) -> Option<u32> {
    pod.spec.security_context.fs_group.filter(|_| mount::root())
}

fn made_of_files(volume: &Volume) -> bool {
    volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.projected.is_some()
}

fn make_one(pod: &Pod, volume: &Volume, sources: &Sources, place: &Path) -> Result<(), String> {
    if let Some(files) = volume_files::render(pod, volume, sources)? {
        if volume.secret.is_some() || volume.projected.is_some() {
            atomic_writer::keep_off_disk(place)?;
        }
        return atomic_writer::write(place, &files, group(pod));
    }
    if let Some(empty) = &volume.empty_dir {
        return empty_dir::make(place, empty, group(pod));
    }
    if let Some(host) = &volume.host_path {
        return host_path::check(host);
    }
    if let Some(image) = &volume.image {
        return image::make(place, sources.images.get(&image.reference).map(Vec::as_slice));
    }
    let kind = volume.other.keys().next().map_or("a volume without a source", String::as_str);
    Err(format!("{kind} is not supported by this node"))
}

/// The sub path that is asked for, its variables filled in; empty: the whole volume.
fn sub_path(asked: &VolumeMount, environment: &[(String, String)]) -> Result<String, String> {
    if asked.sub_path_expr.is_empty() {
        return Ok(asked.sub_path.clone());
    }
    let known: BTreeMap<String, String> = environment.iter().cloned().collect();
    let mut rest = asked.sub_path_expr.as_str();
    while let Some(at) = rest.find('$') {
        rest = &rest[at + 1..];
        let name = rest.strip_prefix('(').and_then(|inner| inner.split_once(')')).map(|(name, _)| name);
        if let Some(after) = rest.strip_prefix('$') {
            rest = after;
        } else if let Some(name) = name.filter(|name| !known.contains_key(*name)) {
            return Err(format!("missing value for \"{name}\""));
        }
    }
    Ok(env::expand(&asked.sub_path_expr, &known))
}

/// The source of a sub path's mount. Where it is allowed, what was found is bound at `place` through its open handle, so that
/// it cannot be exchanged for a link before the container's mount is made.
fn sub_source(base: &Path, sub_path: &str, create: bool, place: &Path) -> Result<PathBuf, String> {
    let found = subpath::open(base, sub_path, create)?;
    match mount::root() {
        true => Ok(if mount::bind(&found.handle, place)? { place.to_owned() } else { found.path }),
        false => Ok(found.path),
    }
}

/// Removes `<container>/<number>` below `dir`, never what a leaf holds.
fn remove_leaves(dir: &Path) -> std::io::Result<()> {
    let containers = match std::fs::read_dir(dir) {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(()),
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

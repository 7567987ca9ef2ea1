//! Saves the files of provisioned volumes for a mark, and puts them back for a reset.
//!
//! The copy of a claim is `storage/.marks/REVISION/NAMESPACE/NAME` on its node. Each directory gets
//! its name by one rename, so a command that is killed leaves whole copies, or none.
//!
//! A reset replaces a volume's directory while its pods run. Their mounts keep the old directory,
//! which becomes the copy that takes the reset back. Only new pods see the restored files.
use super::DIR;
use super::deleted::DeletedVolumes;
use crate::context::Context as _;
use crate::limits::VOLUME_COPY_ATTEMPTS;
use crate::runtime::cgroup::freezer::{Freezer, FrozenPods};
use crate::volume::layout::path_component;
use crate::{disk_usage, tree};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use node::system_error::SystemError;
use rt::durable;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{DirBuilder, File, Metadata};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// No volume has this name.
const MARKS: &str = ".marks";
/// Below `MARKS`: the copies that are being made, and those that are being removed.
const UNFINISHED: &str = "unfinished";

/// A provisioned volume on a node of this machine.
#[derive(Clone, Debug)]
pub struct LocalVolume {
    node_dir: PathBuf,
    name: String,
    /// As `NAMESPACE/NAME`.
    pub claim: String,
}

/// The copies on the nodes of one cluster. The caller keeps other commands away from them.
pub struct SavedVolumes {
    node_dirs: Vec<PathBuf>,
}

impl LocalVolume {
    /// Returns `None` for names that are no part of a path.
    #[must_use]
    pub fn new(node_dir: &Path, name: &str, [namespace, claim]: [&str; 2]) -> Option<Self> {
        let [name, namespace, claim] =
            [name, namespace, claim].map(|part| path_component(part).ok());
        let claim = format!("{}/{}", namespace?, claim?);
        Some(Self { node_dir: node_dir.into(), name: name?.into(), claim })
    }

    /// The disk space of its files; `None` if no pod has used it yet.
    #[must_use]
    pub fn bytes(&self) -> Option<u64> {
        self.path().exists().then(|| disk_usage::of(&self.path()).bytes)
    }

    /// The uids of the pods that have the volume.
    ///
    /// # Errors
    /// If the node's directory cannot be read.
    pub fn pods(&self) -> Result<Vec<String>, SystemError> {
        super::users(&self.node_dir, &self.name).at(&self.node_dir)
    }

    fn path(&self) -> PathBuf {
        self.node_dir.join(DIR).join(&self.name)
    }

    fn copy_at(&self, revision: u64) -> PathBuf {
        marks(&self.node_dir).join(revision.to_string()).join(&self.claim)
    }

    /// Copies `source` to the disk of this volume, and returns the new directory.
    fn receive(&self, source: &Path) -> Result<PathBuf, SystemError> {
        let target = marks(&self.node_dir).join(UNFINISHED).join(&self.name);
        tree::remove(&target).at(&target)?;
        create_parent(&target)?;
        let mut copy = Command::new("cp");
        copy.args(["--archive", "--reflink=auto", "--one-file-system", "--no-target-directory"]);
        // A copy that outlived a killed command would write into that of the next one.
        // SAFETY: `prctl` is safe to call between fork and exec.
        unsafe { copy.pre_exec(|| Ok(set_pdeathsig(Signal::SIGKILL)?)) };
        let output =
            copy.arg(source).arg(&target).stdin(Stdio::null()).output().cannot("run cp")?;
        if output.status.success() {
            return Ok(target);
        }
        tree::remove_or_warn(&target);
        let errors = String::from_utf8_lossy(&output.stderr);
        let first = errors.lines().next().unwrap_or_default().to_owned();
        Err(io::Error::other(first)).cannot(format_args!("copy the files of {}", self.claim))
    }

    /// Copies the volume as it is at one instant. Plain processes cannot be paused, so the copy is
    /// repeated if a file has changed meanwhile.
    fn copy_unchanged(&self) -> Result<PathBuf, SystemError> {
        let fingerprint = || disk_usage::measure(&self.path(), change_time);
        for _ in 0..VOLUME_COPY_ATTEMPTS {
            let before = fingerprint();
            let copy = self.receive(&self.path());
            if fingerprint() == before {
                return copy;
            }
        }
        let error = io::Error::other("a program that cannot be paused keeps writing them");
        Err(error).cannot(format_args!("copy the files of {}", self.claim))
    }
}

impl SavedVolumes {
    #[must_use]
    pub fn new(node_dirs: Vec<PathBuf>) -> Self {
        Self { node_dirs }
    }

    /// The copies of a revision, by their claims.
    ///
    /// # Errors
    /// If a node's directory cannot be read.
    pub fn of_revision(&self, revision: u64) -> Result<BTreeMap<String, PathBuf>, SystemError> {
        let mut copies = BTreeMap::new();
        for dir in self.node_dirs.iter().map(|node| marks(node).join(revision.to_string())) {
            for namespace in tree::names(&dir)? {
                for name in tree::names(&dir.join(&namespace))? {
                    let claim = format!("{namespace}/{name}");
                    copies.insert(claim.clone(), dir.join(claim));
                }
            }
        }
        Ok(copies)
    }

    /// Copies the volumes at one instant, as after a power cut, while their pods are paused.
    ///
    /// # Errors
    /// If a pod cannot be paused, or a volume cannot be copied. No copy is kept then.
    pub async fn save(
        &self,
        revision: u64,
        volumes: &[LocalVolume],
        on_start: impl Fn(&LocalVolume),
    ) -> Result<(), SystemError> {
        let mut pods = BTreeSet::new();
        for volume in volumes {
            pods.extend(volume.pods()?);
        }
        let freezers = Vec::from_iter(pods.iter().filter_map(|uid| Freezer::of_pod(uid)));
        let frozen = FrozenPods::new(&freezers).await?;
        let copies = volumes.iter().inspect(|volume| on_start(volume));
        let copies: Result<Vec<PathBuf>, _> = copies.map(LocalVolume::copy_unchanged).collect();
        drop(frozen);

        let copies = copies.inspect_err(|_| self.remove_unfinished())?;
        for (volume, copy) in volumes.iter().zip(copies) {
            let target = volume.copy_at(revision);
            tree::remove(&target).at(&target)?;
            create_parent(&target)?;
            sync(&copy)?;
            durable::rename(&copy, &target).at(&target)?;
        }
        Ok(())
    }

    /// Gives `volume` the files of `copy`. Its present files become its copy of `before`.
    ///
    /// # Errors
    /// If the files cannot be copied. The volume then keeps its own.
    pub fn put_back(
        &self,
        volume: &LocalVolume,
        copy: &Path,
        before: u64,
    ) -> Result<(), SystemError> {
        let restored = volume.receive(copy)?;
        sync(&restored)?;

        let live = volume.path();
        let aside = volume.copy_at(before);
        let moved = if aside.exists() {
            // An interrupted reset has been here, and pods may have written since.
            let deleted = DeletedVolumes::new(&volume.node_dir.join(DIR), &volume.node_dir);
            deleted.keep(&volume.name, &live, rt::wall())
        } else {
            create_parent(&aside)?;
            durable::rename(&live, &aside)
        };
        tree::ignore_missing(moved).at(&live)?;
        durable::rename(&restored, &live).at(&live)
    }

    /// Removes the copies of all other revisions.
    ///
    /// # Errors
    /// If a directory cannot be removed.
    pub fn keep_only(&self, revisions: &BTreeSet<u64>) -> Result<(), SystemError> {
        for dir in self.node_dirs.iter().map(|node| marks(node)) {
            let unfinished = dir.join(UNFINISHED);
            tree::remove(&unfinished).at(&unfinished)?;
            for name in tree::names(&dir)? {
                if name.parse().is_ok_and(|revision: u64| !revisions.contains(&revision)) {
                    durable::rename(&dir.join(name), &unfinished).at(&unfinished)?;
                    tree::remove(&unfinished).at(&unfinished)?;
                }
            }
        }
        Ok(())
    }

    fn remove_unfinished(&self) {
        for node in &self.node_dirs {
            tree::remove_or_warn(&marks(node).join(UNFINISHED));
        }
    }
}

fn marks(node_dir: &Path) -> PathBuf {
    node_dir.join(DIR).join(MARKS)
}

fn create_parent(path: &Path) -> Result<(), SystemError> {
    let parent = path.parent().expect("a copy is below the node's directory");
    DirBuilder::new().recursive(true).mode(0o700).create(parent).at(parent)
}

/// One call for the whole file system is faster than one for each file.
fn sync(dir: &Path) -> Result<(), SystemError> {
    nix::unistd::syncfs(File::open(dir).at(dir)?).cannot_on("sync", dir)
}

/// A number that changes with each write to the file. It is small, so that the sum over all files
/// does not saturate.
fn change_time(_: &Path, file: &Metadata) -> u64 {
    let nanoseconds = file.ctime().wrapping_mul(1_000_000_000).wrapping_add(file.ctime_nsec());
    (nanoseconds.cast_unsigned() ^ file.len()) % (1 << 40)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reset_keeps_the_files_that_it_replaces_also_when_it_is_repeated() {
        let dir = tempfile::tempdir().expect("a directory");
        let saved = SavedVolumes::new(vec![dir.path().into()]);
        let volume = LocalVolume::new(dir.path(), "pvc-1", ["shop", "db"]).expect("valid names");
        let write = |text: &str| std::fs::write(volume.path().join("rows"), text).expect("writes");
        let read = |dir: &Path| std::fs::read_to_string(dir.join("rows")).expect("reads");
        std::fs::create_dir_all(volume.path()).expect("creates");
        write("seeded");
        saved.save(7, std::slice::from_ref(&volume), |_| ()).await.expect("saves");

        let copy = &saved.of_revision(7).expect("lists")["shop/db"];
        for text in ["experiment", "after the interruption"] {
            write(text);
            saved.put_back(&volume, copy, 9).expect("puts back");
            assert_eq!([read(&volume.path()), read(&volume.copy_at(9))], ["seeded", "experiment"]);
        }
        let kept = tree::entries(&dir.path().join("storage/.deleted")).expect("lists");
        assert_eq!(read(&kept[0]), "after the interruption");

        saved.keep_only(&BTreeSet::from([9])).expect("removes");
        assert_eq!(tree::names(&marks(dir.path())).expect("lists"), ["9"]);
        assert!(LocalVolume::new(dir.path(), "pvc-1", ["..", "db"]).is_none());
    }
}

//! A recovery in the directory of `rutter up`. The other members' directories are moved aside, so
//! that `rutter up` starts none of them, and adds new members instead.
//!
//! `--dir` chooses the member with the newest log. A backup of `rutter up` is recognised by the
//! names and ports of its members.
use crate::directory::folders;
use crate::failure::Failure;
use crate::os::lock::is_locked;
use control::directory::Directory;
use control::recovery::directory::check_target;
use node::agent::NodeIdentity;
use std::path::{Path, PathBuf};

pub(super) struct LocalCluster {
    pub(super) dir: PathBuf,
}

impl LocalCluster {
    pub(super) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// The cluster whose directory is `dir`, or has `dir` as a member.
    ///
    /// # Errors
    /// If `rutter up` runs there.
    pub(super) fn around(dir: &Path) -> Result<Option<Self>, Failure> {
        let absolute = dir.canonicalize().unwrap_or_default();
        let members = absolute.parent().filter(|parent| parent.ends_with("members"));
        let outer = members.and_then(Path::parent).filter(|outer| outer.join("up.lock").exists());
        let is_own = dir.join("up.lock").exists() || dir.join("members").is_dir();
        let Some(dir) = (if is_own { Some(dir) } else { outer }) else { return Ok(None) };
        if is_locked(dir) {
            let what = format!("`rutter up` is running in {}", dir.display());
            return Err(Failure::new(what, "stop it first"));
        }
        Ok(Some(Self::new(dir)))
    }

    /// The members' directories, without those that were moved aside.
    pub(super) fn members(&self) -> Result<Vec<PathBuf>, Failure> {
        let mut members = folders(&self.dir.join("members"))?;
        members.retain(|member| member.extension().is_none());
        Ok(members)
    }

    /// Checks that no member and no node belongs to another cluster.
    pub(super) fn check_cluster(&self, cluster: &str) -> Result<(), Failure> {
        // A damaged identity names no cluster.
        let members = self
            .members()?
            .into_iter()
            .filter_map(|member| Some(Directory::at(&member).unchecked_identity().ok()??.cluster));
        let nodes = folders(&self.dir.join("nodes"))?.into_iter();
        // A damaged node must not prevent the recovery, which changes none of its files.
        let nodes = nodes.filter_map(|node| Some(NodeIdentity::read(&node).ok()??.cluster));
        let Some(other) = members.chain(nodes).find(|found| found != cluster) else {
            return Ok(());
        };
        Err(Failure::new(
            format!("the backup is of cluster {cluster}, but {} holds {other}", self.dir.display()),
            "use that cluster's backup, or another directory",
        ))
    }

    /// Renames each member's directory to `NAME.old-N`. `target` stays, unless it must make way for
    /// a backup.
    pub(super) fn move_members_aside(&self, target: &Path, is_backup: bool) -> Result<(), Failure> {
        // The target of a backup need not exist.
        let target = target.canonicalize().ok();
        for member in self.members()? {
            let is_target = target.is_some() && member.canonicalize().ok() == target;
            if !is_target || is_backup && check_target(&member).is_err() {
                move_aside(&member)?;
            }
        }
        Ok(())
    }
}

/// Replaces no earlier directory, which may be the only copy of a member from before a recovery.
fn move_aside(member: &Path) -> Result<(), Failure> {
    let mut names = (1..=u32::MAX).map(|number| member.with_extension(format!("old-{number}")));
    let aside = names.find(|name| name.symlink_metadata().is_err()).expect("a name is free");
    rt::durable::rename(member, &aside).map_err(|error| {
        Failure::new(format!("{}: {error}", member.display()), "move that directory away by hand")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recoveries_keep_earlier_members_and_a_linked_target() {
        let dir = tempfile::tempdir().expect("a directory");
        let members = dir.path().join("members");
        std::fs::create_dir(&members).expect("creates");
        std::fs::create_dir(dir.path().join("disk")).expect("creates");
        std::os::unix::fs::symlink(dir.path().join("disk"), members.join("m2")).expect("links");

        let cluster = LocalCluster::new(dir.path());
        for _ in 0..2 {
            std::fs::create_dir(members.join("m1")).expect("creates");
            assert!(cluster.move_members_aside(&members.join("m2"), false).is_ok());
        }
        assert_eq!(
            folders(&members).expect("lists"),
            ["m1.old-1", "m1.old-2", "m2"].map(|name| members.join(name))
        );
    }
}

//! The parts of a member's directory that backups and recoveries use.
use super::{AUTHORITIES, AUTHORITY, AUTHORITY_KEY, Directory, IDENTITY, MemberIdentity};
use crate::error::ControlError;
use pki::authority::Authority;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;

/// Exists while a recovery changes the directory, and names its command.
const RECOVERING: &str = "recovering";
/// Exists if the cluster was recovered without this member, and has the time of that recovery.
const SUPERSEDED: &str = "superseded";
/// Names the member of the original cluster that has objected to this recovered copy.
const ORIGINAL_RUNS: &str = "original-runs";
/// The files that a backup needs beside the log. A member may lack some of them.
const KEY_FILES: [&str; 4] = [AUTHORITY, AUTHORITY_KEY, AUTHORITIES, "encryption.yaml"];

/// The texts of a member's key files, by name.
pub(crate) type KeyFiles = BTreeMap<String, String>;

/// The settings of a log of `cluster`.
pub(crate) fn log_options(cluster: &str) -> store::log::Options {
    let mut id = [0; 16];
    id.copy_from_slice(&blake3::hash(cluster.as_bytes()).as_bytes()[..16]);
    store::log::Options { cluster: Some(u128::from_le_bytes(id)), ..Default::default() }
}

/// Reads the CA from a member's key files.
///
/// # Errors
/// If the files have no valid CA.
pub(crate) fn authority_of(files: &KeyFiles) -> Result<Authority, ControlError> {
    let text = |name: &str| files.get(name).map_or("", String::as_str);
    if let Some(both) = files.get(AUTHORITIES) {
        return Ok(Authority::from_json(both)?);
    }
    Ok(Authority::open(text(AUTHORITY), text(AUTHORITY_KEY))?)
}

/// Completes `files` with the CA of `earlier` if they lack one, because a member withholds the CA
/// during a rotation. Returns `None` if neither has a CA.
pub(crate) fn with_authority_of(earlier: &KeyFiles, mut files: KeyFiles) -> Option<KeyFiles> {
    if !files.contains_key(AUTHORITY_KEY) {
        let mut authority = earlier.clone();
        authority.retain(|name, _| is_of_authority(name));
        files.extend(authority);
    }
    files.contains_key(AUTHORITY_KEY).then_some(files)
}

/// Whether the newest CA in the files is `authority`.
pub(crate) fn has_key_of(files: &KeyFiles, authority: &Authority) -> bool {
    files.get(AUTHORITY_KEY).is_some_and(|key| key == authority.key_pem())
        && files.get(AUTHORITIES).is_none_or(|both| *both == authority.to_json())
}

pub(crate) fn is_of_authority(file: &str) -> bool {
    file.starts_with("authority.")
}

/// Gives the files of root below `folder` to `user` and `group`. It leaves out symbolic and hard
/// links, whose targets may be outside the folder.
fn chown_from_root(folder: &Path, user: u32, group: u32) -> std::io::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let is_folder = metadata.is_dir() && entry.file_name() != "lost+found";
        if is_folder {
            chown_from_root(&entry.path(), user, group)?;
        }
        let is_file = metadata.is_file() && metadata.nlink() == 1;
        if metadata.uid() == 0 && (is_folder || is_file) {
            lchown(entry.path(), Some(user), Some(group))?;
        }
    }
    Ok(())
}

impl Directory {
    /// The directory at `path`, which need not exist.
    #[must_use]
    pub fn at(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }

    /// Whether the directory is missing, or has only what a file system or an interrupted first
    /// write has left.
    pub(crate) fn is_empty(&self) -> Result<bool, ControlError> {
        const LEFT: [&str; 3] = ["lost+found", "recovering.new", "backup.json.new"];
        match std::fs::read_dir(&self.path) {
            Ok(mut entries) => Ok(entries.all(|entry| {
                entry.is_ok_and(|entry| LEFT.iter().any(|name| entry.file_name() == *name))
            })),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(true),
            Err(error) => Err(self.io_error("", error)),
        }
    }

    /// The identity, without any check; `None` if there is none.
    ///
    /// # Errors
    /// `Lost` if it is damaged, or missing beside the other files of a member.
    pub fn unchecked_identity(&self) -> Result<Option<MemberIdentity>, ControlError> {
        let lost = |why: &str| {
            ControlError::Lost(format!("{}: {IDENTITY} {why}", self.path.display()).into())
        };
        match self.read(IDENTITY) {
            Ok(Some(text)) => serde_json::from_str(&text)
                .map(Some)
                .map_err(|why| lost(&format!("cannot be read ({why})"))),
            Ok(None) if self.log().exists() && self.path.join(AUTHORITY).exists() => {
                Err(lost("is missing"))
            }
            Ok(None) => Ok(None),
            Err(ControlError::Foreign { .. }) => Err(lost("cannot be read")),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn key_files(&self) -> Result<KeyFiles, ControlError> {
        let mut files = KeyFiles::new();
        for name in KEY_FILES {
            files.extend(self.read(name)?.map(|text| (name.to_owned(), text)));
        }
        Ok(files)
    }

    /// Makes the directory's key files equal to `files`. Ignores files of other names.
    pub(crate) fn save_key_files(&self, files: &KeyFiles) -> Result<(), ControlError> {
        for name in KEY_FILES {
            match files.get(name) {
                Some(text) => self.write(name, text)?,
                None => self.remove(name)?,
            }
        }
        Ok(())
    }

    /// The command of an unfinished recovery.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn recovering(&self) -> Result<Option<String>, ControlError> {
        self.read(RECOVERING)
    }

    /// Fails if a recovery has begun to change the directory, and has not finished.
    pub(crate) fn check_not_recovering(&self) -> Result<(), ControlError> {
        match self.recovering()? {
            Some(command) => Err(ControlError::Recovering { path: self.path.clone(), command }),
            None => Ok(()),
        }
    }

    /// Checks that no recovery has run while a starting member waited for the log's lock.
    pub(crate) fn check_not_recovered_since(
        &self,
        identity: &MemberIdentity,
    ) -> Result<(), ControlError> {
        self.check_not_recovering()?;
        if self.unchecked_identity()?.is_some_and(|now| now.id != identity.id) {
            return Err(ControlError::Log("the directory was recovered during the start".into()));
        }
        Ok(())
    }

    pub(crate) fn mark_superseded(&self, time: &str) -> Result<(), ControlError> {
        self.write(SUPERSEDED, time)
    }

    pub(crate) fn mark_original_runs(&self, member: &str) -> Result<(), ControlError> {
        self.write(ORIGINAL_RUNS, member)
    }

    /// Fails if this member has given way to another generation of its cluster.
    pub(crate) fn check_not_superseded(&self) -> Result<(), ControlError> {
        if let Some(member) = self.read(ORIGINAL_RUNS)? {
            return Err(ControlError::OriginalRuns { member });
        }
        self.read(SUPERSEDED)?.map_or(Ok(()), |time| Err(ControlError::Superseded { time }))
    }

    pub(crate) fn begin_recovery(&self, command: &str) -> Result<(), ControlError> {
        self.write(RECOVERING, command)
    }

    /// Gives the files that root has written to the directory's owner, as which the member runs.
    pub(crate) fn restore_owner(&self) -> Result<(), ControlError> {
        let owner = std::fs::metadata(&self.path).map_err(|error| self.io_error("", error))?;
        if owner.uid() == 0 {
            return Ok(());
        }
        match chown_from_root(&self.path, owner.uid(), owner.gid()) {
            // A process that is not root has written no file of root.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
            changed => changed.map_err(|error| self.io_error("", error)),
        }
    }

    pub(crate) fn end_recovery(&self) -> Result<(), ControlError> {
        self.remove(SUPERSEDED)?;
        self.remove(ORIGINAL_RUNS)?;
        self.remove(RECOVERING)
    }

    /// Renames a file or folder durably.
    pub(crate) fn rename(&self, from: &str, to: &str) -> Result<(), ControlError> {
        rt::durable::rename(&self.path.join(from), &self.path.join(to))
            .map_err(|error| self.io_error(from, error))
    }

    /// Removes a folder with its files, if it exists.
    pub(crate) fn remove_folder(&self, name: &str) -> Result<(), ControlError> {
        match std::fs::remove_dir_all(self.path.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.io_error(name, error)),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use testing::{Need, require};

    const NOBODY: u32 = 65_534;

    #[test]
    fn the_files_of_root_get_the_owner_of_the_directory_but_targets_of_links_do_not() {
        let root = tempfile::tempdir().expect("a directory");
        let path = |name: &str| root.path().join(name);
        let owner = |name: &str| std::fs::metadata(path(name)).expect("it exists").uid();
        std::fs::create_dir_all(path("member/log")).expect("creates");
        if !require(&[Need::Root]) {
            return;
        }
        for name in ["member/log/segment", "soft", "hard"] {
            std::fs::write(path(name), "").expect("writes");
        }
        std::os::unix::fs::symlink(path("soft"), path("member/soft")).expect("links");
        std::fs::hard_link(path("hard"), path("member/hard")).expect("links");
        lchown(path("member"), Some(NOBODY), Some(NOBODY)).expect("the owner changes");

        Directory::at(&path("member")).restore_owner().expect("the owners change");
        assert_eq!(["member/log", "member/log/segment"].map(owner), [NOBODY; 2]);
        assert_eq!(["soft", "hard"].map(owner), [0; 2]);
    }
}

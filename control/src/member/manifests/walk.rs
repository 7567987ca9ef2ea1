//! Finds the manifests in and below a directory, for a member and for `rutter check` (k3s:
//! `walkFiles` and `shouldSkipFile`).
//!
//! Links are followed, and each real directory is read once, so a link to a parent does no harm.
//! A file's name decides which record it has, so a directory that is both there and linked is
//! always found without the link.
use crate::limits::MANIFEST_PATHS_MAX;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::{fs, io};

const EXTENSIONS: [&str; 3] = [".yaml", ".yml", ".json"];

/// The content of a directory. The names are paths within it.
#[derive(Default)]
pub struct Walk {
    pub files: BTreeMap<String, PathBuf>,
    /// The entries that are or may have manifests, but cannot be used.
    pub errors: Vec<(String, io::Error)>,
}

/// Lists the manifests of `root`.
///
/// # Errors
/// If `root` itself cannot be read, and `FileTooLarge` if it has too many entries.
pub fn manifests(root: &Path) -> io::Result<Walk> {
    manifests_if(root, |_| Ok(()))
}

/// Like [`manifests`], but enters only the directories that `may_enter` accepts.
pub(super) fn manifests_if(
    root: &Path,
    may_enter: fn(&Path) -> io::Result<()>,
) -> io::Result<Walk> {
    let mut walker = Walker {
        may_enter,
        walk: Walk::default(),
        pending: VecDeque::new(),
        visited: BTreeSet::new(),
        paths: 0,
    };
    walker.add_directory(root, "")?;
    while walker.paths <= MANIFEST_PATHS_MAX {
        let Some((name, path)) = walker.pending.pop_front() else { return Ok(walker.walk) };
        if let Err(error) = walker.add_directory(&path, &format!("{name}/")) {
            walker.walk.errors.push((name, error));
        }
    }
    let message = format!(
        "it has more manifests and directories than the limit of {MANIFEST_PATHS_MAX}; name a \
         subdirectory, or remove some"
    );
    Err(io::Error::new(io::ErrorKind::FileTooLarge, message))
}

struct Walker {
    may_enter: fn(&Path) -> io::Result<()>,
    walk: Walk,
    /// The directories to read, with the links last.
    pending: VecDeque<(String, PathBuf)>,
    /// The canonical paths of the directories that were read.
    visited: BTreeSet<PathBuf>,
    /// The number of entries so far.
    paths: usize,
}

impl Walker {
    fn add_directory(&mut self, directory: &Path, prefix: &str) -> io::Result<()> {
        (self.may_enter)(directory)?;
        if !self.visited.insert(directory.canonicalize()?) {
            return Ok(());
        }

        let mut names = BTreeSet::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if is_relevant(&entry) {
                names.insert(PathBuf::from(entry.file_name()));
            }
            if self.paths + names.len() > MANIFEST_PATHS_MAX {
                break;
            }
        }
        self.paths += names.len();

        for name in &names {
            let is_skipped = names.contains(&name.with_added_extension("skip"));
            self.add_entry(format!("{prefix}{}", name.display()), directory.join(name), is_skipped);
        }
        Ok(())
    }

    /// As in k3s, `is_skipped` concerns no directory.
    fn add_entry(&mut self, name: String, path: PathBuf, is_skipped: bool) {
        match path.metadata() {
            Ok(target) if target.is_dir() && path.is_symlink() => {
                self.pending.push_back((name, path));
            }
            Ok(target) if target.is_dir() => self.pending.push_front((name, path)),
            _ if is_skipped => {}
            Ok(_) if !is_manifest(&name) => {}
            Ok(target) if target.is_file() => {
                self.walk.files.insert(name, path);
            }
            // Reading a pipe or a device might never end.
            Ok(_) => self.walk.errors.push((name, io::Error::other("it is no regular file"))),
            // A broken link may have led to a directory, whatever its name is.
            Err(error) if error.kind() == io::ErrorKind::NotFound && path.is_symlink() => {
                let error = io::Error::other("this link leads nowhere; correct or remove it");
                self.walk.errors.push((name, error));
            }
            // The entry was removed after its directory was read.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => self.walk.errors.push((name, error)),
        }
    }
}

/// Whether an entry is a manifest or its `.skip` file, or may lead to further ones.
fn is_relevant(entry: &fs::DirEntry) -> bool {
    let name = entry.file_name().to_string_lossy().into_owned();
    // Editors, rsync and git keep their own files under such names.
    if name.starts_with('.') {
        return false;
    }
    is_manifest(name.strip_suffix(".skip").unwrap_or(&name))
        || !entry.file_type().is_ok_and(|file_type| file_type.is_file())
}

fn is_manifest(name: &str) -> bool {
    let lowercase = name.to_ascii_lowercase();
    EXTENSIONS.iter().any(|extension| lowercase.ends_with(extension))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn each_directory_is_read_once_and_preferably_without_a_link() {
        let home = tempfile::tempdir().expect("a directory");
        let path = |name: &str| home.path().join(name);
        for folder in ["root/real/deep", "root/.git", "outside"] {
            fs::create_dir_all(path(folder)).expect("creates");
        }
        let files = "root/A.YAML root/off.yml root/off.yml.skip root/notes.txt root/.a.yaml \
                     root/.git/b.yaml root/real/deep/c.json outside/d.yaml";
        for file in files.split(' ') {
            fs::write(path(file), "").expect("writes");
        }
        for (link, target) in [
            ("root/alias", "root/real/deep"),
            ("root/first", "outside"),
            ("root/second", "outside"),
            ("outside/loop", "root"),
            ("root/broken", "missing"),
            ("root/self", "root/self"),
        ] {
            symlink(path(target), path(link)).expect("links");
        }

        let Walk { files, errors } = manifests(&path("root")).expect("it is readable");
        assert_eq!(Vec::from_iter(files.keys()), ["A.YAML", "first/d.yaml", "real/deep/c.json"]);
        assert_eq!(Vec::from_iter(errors.iter().map(|(name, _)| name)), ["broken", "self"]);
    }
}

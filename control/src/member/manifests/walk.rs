//! Finds the manifests in and below a directory, for a member and for `rutter check` (k3s:
//! `walkFiles` and `shouldSkipFile`).
//!
//! Links are followed, and each real directory is read once, so a link to a parent does no harm.
//! A file's name decides which record it has, so a directory that is both there and linked is
//! always found without the link.
//!
//! k3s also enters a directory whose name begins with a dot. That would apply a checkout's
//! workflows and each `.old`, so such a directory is left out, and named if it has manifests.
use crate::limits::MANIFEST_PATHS_MAX;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::{fs, io};

const EXTENSIONS: [&str; 3] = [".yaml", ".yml", ".json"];
/// The directories of a checkout whose YAML is known to be no manifest.
const CHECKOUT_DIRECTORIES: [&str; 2] = [".git", ".github"];

/// The content of a directory. The names are paths within it, with `\xfc` for a byte that is no
/// UTF-8.
#[derive(Default)]
pub struct Walk {
    pub files: BTreeMap<String, PathBuf>,
    /// The entries that are or may have manifests, but cannot be used.
    pub errors: Vec<(String, io::Error)>,
    /// The directories that are left out for the dot in their names, and have or may have manifests
    /// that no link leads to.
    pub hidden: Vec<String>,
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
        hidden: BTreeMap::new(),
        visited: BTreeSet::new(),
        paths: 0,
    };
    walker.add_directory(root, "")?;
    while walker.paths <= MANIFEST_PATHS_MAX {
        let Some((name, path)) = walker.pending.pop_front() else { return Ok(walker.finish()) };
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
    /// The directories that are left out for the dot in their names.
    hidden: BTreeMap<String, PathBuf>,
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
            let path = directory.join(name);
            let name = text_of(name.as_os_str());
            if !name.starts_with('.') {
                self.add_entry(format!("{prefix}{name}"), path, is_skipped);
            } else if !is_skipped && path.is_dir() {
                self.hidden.insert(format!("{prefix}{name}"), path);
            }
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
            Ok(_) if self.walk.files.contains_key(&name) => {
                let error = io::Error::other("two files have this name; rename one of them");
                self.walk.errors.push((name, error));
            }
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

    /// Examines the hidden directories. They come last, because a link may have led into one.
    fn finish(mut self) -> Walk {
        if self.hidden.is_empty() {
            return self.walk;
        }
        let links = self.walk.files.values().filter(|path| path.is_symlink());
        // A link that has broken since it was listed leads into no directory.
        let linked: BTreeSet<_> = links.filter_map(|link| link.canonicalize().ok()).collect();

        for (name, path) in std::mem::take(&mut self.hidden) {
            // A directory that cannot be searched may have some.
            if self.has_other_manifest(path, &linked).unwrap_or(true) {
                self.walk.hidden.push(name);
            }
        }
        self.walk
    }

    /// Whether a manifest in or below `root` is neither in a visited directory nor in `linked`.
    fn has_other_manifest(
        &mut self,
        root: PathBuf,
        linked: &BTreeSet<PathBuf>,
    ) -> io::Result<bool> {
        let mut pending = vec![root];
        while let Some(directory) = pending.pop() {
            let directory = directory.canonicalize()?;
            if !self.visited.insert(directory.clone()) {
                continue;
            }
            for entry in fs::read_dir(&directory)? {
                let entry = entry?;
                self.paths += 1;
                if self.paths > MANIFEST_PATHS_MAX {
                    return Err(io::ErrorKind::FileTooLarge.into());
                }
                if !is_relevant(&entry) {
                    continue;
                }

                let path = entry.path();
                if path.is_dir() {
                    pending.push(path);
                } else if is_manifest(&text_of(&entry.file_name())) && !linked.contains(&path) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// Whether an entry is a manifest or a `.skip` file, or may lead to further ones.
fn is_relevant(entry: &fs::DirEntry) -> bool {
    let name = text_of(&entry.file_name());
    // A mounted ConfigMap keeps its files below `..data`, and has a visible link to each of them.
    if name.starts_with("..") || CHECKOUT_DIRECTORIES.contains(&name.as_str()) {
        return false;
    }
    let is_file = entry.file_type().is_ok_and(|file_type| file_type.is_file());
    let skipped = name.strip_suffix(".skip");
    // Editors and rsync keep their own files under such names.
    if name.starts_with('.') {
        return !is_file || skipped.is_some();
    }
    !is_file || is_manifest(skipped.unwrap_or(&name))
}

/// Escapes the bytes that are no UTF-8. With U+FFFD for each, two files could share one record.
fn text_of(name: &OsStr) -> String {
    let mut text = String::new();
    for chunk in name.as_encoded_bytes().utf8_chunks() {
        text += chunk.valid();
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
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

        let Walk { files, errors, .. } = manifests(&path("root")).expect("it is readable");
        assert_eq!(Vec::from_iter(files.keys()), ["A.YAML", "first/d.yaml", "real/deep/c.json"]);
        assert_eq!(Vec::from_iter(errors.iter().map(|(name, _)| name)), ["broken", "self"]);
    }

    #[test]
    fn a_dot_directory_is_named_only_if_it_has_a_manifest_that_is_left_out() {
        let home = tempfile::tempdir().expect("a directory");
        let path = |name: &str| home.path().join(name);
        let files = ".team/deep/a.yaml sub/.old/b.json .quiet/c.yaml .quiet.skip .notes/d.txt \
                     .git/e.yaml .github/workflows/f.yml ..2027/g.yaml .v2/h.yaml .store/i.yaml";
        for file in files.split(' ').map(path) {
            fs::create_dir_all(file.parent().expect("a parent")).expect("creates");
            fs::write(file, "").expect("writes");
        }
        for (link, target) in [
            ("..data", "..2027"),
            ("g.yaml", "..data/g.yaml"),
            ("current", ".v2"),
            ("i.yaml", ".store/i.yaml"),
            (".#i.yaml", "an editor's lock"),
            (".notes/loop", ".notes"),
        ] {
            symlink(path(target), path(link)).expect("links");
        }

        let Walk { files, errors, hidden } = manifests(home.path()).expect("it is readable");
        assert_eq!(Vec::from_iter(files.keys()), ["current/h.yaml", "g.yaml", "i.yaml"]);
        assert_eq!(hidden, [".team", "sub/.old"]);
        assert!(errors.is_empty(), "{errors:?}");
    }
}

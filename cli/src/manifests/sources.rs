//! Finds the inputs that a command line names, and reads their bytes within one limit for all.
use super::kustomize::{self, KustomizeFlag};
use super::limits::{PATHS_MAX, PIPED_BYTES_MAX};
use crate::failure::Failure;
use control::member::manifests::walk;
use rt::input::{read_file_within, read_within};
use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

/// Which files of a directory are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Those in the directory itself, as with `kubectl -f`.
    Top,
    /// Those that a member's folder of manifests would apply, so none below `.github`.
    Visible,
    /// Also those of all subdirectories, as with `kubectl -R`.
    All,
}

/// The inputs of one command, in their order.
pub(super) struct Sources {
    pending: VecDeque<Pending>,
    limit: TextLimit,
    /// The bytes of all inputs so far, also of the files that are not yet read.
    bytes: usize,
    /// Those of them that pipes and kustomizations have given.
    piped_bytes: usize,
    /// The files and directories so far.
    paths: usize,
}

pub(super) struct TextLimit {
    pub(super) bytes_max: usize,
    pub(super) remedy: &'static str,
}

pub(super) struct Source {
    /// How messages call it.
    pub(super) name: String,
    pub(super) content: io::Result<Vec<u8>>,
}

enum Pending {
    /// A regular file tells its size, so it is not read before its turn.
    File {
        path: PathBuf,
        bytes: usize,
    },
    Read(Source),
}

impl Sources {
    /// Lists the directories, and reads all pipes to their end. Links are followed, and a directory
    /// that several of them lead to is listed once for each of `paths`.
    ///
    /// # Errors
    /// If the inputs pass a limit, or a kustomization cannot be built.
    pub(super) fn gather(
        paths: &[PathBuf],
        kustomize: &KustomizeFlag,
        depth: Depth,
        limit: TextLimit,
    ) -> Result<Self, Failure> {
        let mut sources =
            Self { pending: VecDeque::new(), limit, bytes: 0, piped_bytes: 0, paths: 0 };
        for path in paths {
            if is_standard_input(path) {
                sources.add_pipe(path, io::stdin())?;
            } else {
                sources.add_path(path, depth, &mut BTreeSet::new())?;
            }
        }
        for dir in &kustomize.kustomizations {
            let built = kustomize::build(dir, sources.piped_bytes_left())?;
            sources.add_piped(format!("{} (kustomized)", dir.display()), built)?;
        }
        Ok(sources)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the next input, or `None` after the last.
    ///
    /// # Errors
    /// If a file has grown past the limit since it was listed.
    pub(super) fn read_next(&mut self) -> Result<Option<Source>, Failure> {
        let (path, listed_bytes) = match self.pending.pop_front() {
            Some(Pending::File { path, bytes }) => (path, bytes),
            Some(Pending::Read(source)) => return Ok(Some(source)),
            None => return Ok(None),
        };
        self.bytes -= listed_bytes;

        let name = path.display().to_string();
        let content = read_file_within(path, self.bytes_left());
        let content = content.transpose().ok_or_else(|| self.too_large(&name))?;
        self.bytes += content.as_ref().map_or(0, Vec::len);
        Ok(Some(Source { name, content }))
    }

    /// `visited` has the canonical paths of the directories that were listed.
    fn add_path(
        &mut self,
        path: &Path,
        depth: Depth,
        visited: &mut BTreeSet<PathBuf>,
    ) -> Result<(), Failure> {
        self.paths += 1;
        if self.paths > PATHS_MAX {
            return Err(self.too_many_paths());
        }

        let metadata = match path.metadata() {
            Ok(metadata) => metadata,
            Err(error) => return self.add_unreadable(path, error),
        };
        if metadata.is_dir() {
            return self.add_directory(path, depth, visited);
        }
        if !metadata.is_file() {
            return match File::open(path) {
                Ok(pipe) => self.add_pipe(path, pipe),
                Err(error) => self.add_unreadable(path, error),
            };
        }

        let bytes = usize::try_from(metadata.len()).unwrap_or(usize::MAX);
        if bytes > self.bytes_left() {
            return Err(self.too_large(&path.display().to_string()));
        }
        self.bytes += bytes;
        self.pending.push_back(Pending::File { path: path.into(), bytes });
        Ok(())
    }

    fn add_directory(
        &mut self,
        dir: &Path,
        depth: Depth,
        visited: &mut BTreeSet<PathBuf>,
    ) -> Result<(), Failure> {
        let listed = match depth {
            Depth::Visible => walk::manifests(dir).map(|walk| {
                let errors = walk.errors.into_iter().map(|(name, error)| (dir.join(name), error));
                (walk.files.into_values().collect(), errors.collect())
            }),
            _ => list_as_kubectl(dir, depth, visited).map(|entries| (entries, Vec::new())),
        };
        let (entries, errors) = match listed {
            Ok(listed) => listed,
            Err(error) => return self.add_unreadable(dir, error),
        };

        for (path, error) in errors {
            self.add_unreadable(&path, error)?;
        }
        entries.iter().try_for_each(|entry| self.add_path(entry, depth, visited))
    }

    /// Notes a path that cannot be read.
    ///
    /// # Errors
    /// If `error` says that a directory has too many entries.
    fn add_unreadable(&mut self, path: &Path, error: io::Error) -> Result<(), Failure> {
        let error = match error.kind() {
            ErrorKind::FileTooLarge => return Err(self.too_many_paths()),
            ErrorKind::NotFound if path.is_symlink() => io::Error::other("this link leads nowhere"),
            _ => error,
        };
        let name = path.display().to_string();
        self.pending.push_back(Pending::Read(Source { name, content: Err(error) }));
        Ok(())
    }

    fn add_pipe(&mut self, path: &Path, pipe: impl Read) -> Result<(), Failure> {
        match read_within(pipe, self.piped_bytes_left()) {
            Ok(content) => self.add_piped(path.display().to_string(), content),
            Err(error) => self.add_unreadable(path, error),
        }
    }

    /// `content` is `None` if it has more than `piped_bytes_left`.
    fn add_piped(&mut self, name: String, content: Option<Vec<u8>>) -> Result<(), Failure> {
        let Some(content) = content else {
            let name = if name == "-" { "standard input" } else { &name };
            if self.piped_bytes_left() == self.bytes_left() {
                return Err(self.too_large(name));
            }
            let limit = PIPED_BYTES_MAX >> 20;
            let what = format!("with {name}, pipes give more than the limit of {limit} MiB");
            return Err(Failure::new(what, "save the manifests in a file, or name fewer"));
        };
        self.bytes += content.len();
        self.piped_bytes += content.len();
        self.pending.push_back(Pending::Read(Source { name, content: Ok(content) }));
        Ok(())
    }

    fn bytes_left(&self) -> usize {
        self.limit.bytes_max - self.bytes
    }

    fn piped_bytes_left(&self) -> usize {
        self.bytes_left().min(PIPED_BYTES_MAX - self.piped_bytes)
    }

    fn too_large(&self, name: &str) -> Failure {
        let limit = self.limit.bytes_max >> 20;
        let what = format!("with {name}, the manifests are larger than the limit of {limit} MiB");
        Failure::new(what, self.limit.remedy)
    }

    fn too_many_paths(&self) -> Failure {
        let what = format!("there are more files and directories than the limit of {PATHS_MAX}");
        Failure::new(what, self.limit.remedy)
    }
}

pub(crate) fn is_standard_input(path: &Path) -> bool {
    path == Path::new("-")
}

/// Returns the manifests of a directory, and with `Depth::All` its subdirectories, sorted by name.
fn list_as_kubectl(
    dir: &Path,
    depth: Depth,
    visited: &mut BTreeSet<PathBuf>,
) -> io::Result<Vec<PathBuf>> {
    let mut entries = Vec::new();
    // A link may lead to a directory that contains it.
    if !visited.insert(dir.canonicalize()?) {
        return Ok(entries);
    }

    for entry in fs::read_dir(dir)? {
        let entry = entry?.path();
        let extension = entry.extension().and_then(|extension| extension.to_str());
        let is_manifest = matches!(extension, Some("yaml" | "yml" | "json"));
        let is_wanted = match depth {
            Depth::Top => is_manifest && !entry.is_dir(),
            // A broken link may have led to a directory, whatever its name is.
            _ => is_manifest || entry.metadata().map_or(true, |target| target.is_dir()),
        };
        if is_wanted {
            entries.push(entry);
        }
        if entries.len() > PATHS_MAX {
            return Err(ErrorKind::FileTooLarge.into());
        }
    }
    entries.sort();
    Ok(entries)
}

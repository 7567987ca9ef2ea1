//! Reads the manifests in the files and directories that a command line names.
use crate::directory;
use crate::failure::Failure;
use api::codec::manifests::{Manifest, Manifests};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct ManifestFlags {
    /// A file, a directory of .yaml, .yml and .json files, or - for standard input.
    #[arg(short = 'f', long = "filename", required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Also read the subdirectories.
    #[arg(short = 'R', long)]
    recursive: bool,
}

/// Which files of a directory are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Those in the directory itself.
    Top,
    /// Also those of its subdirectories, but none whose name begins with a dot, such as `.github`.
    Visible,
    All,
}

impl ManifestFlags {
    pub(crate) fn reads_standard_input(&self) -> bool {
        self.files.iter().any(|file| is_standard_input(file))
    }

    /// Returns at least one object.
    pub(crate) fn read(&self) -> Result<Vec<Value>, Failure> {
        let depth = if self.recursive { Depth::All } else { Depth::Top };
        let objects = read_objects(&self.files, depth)?;
        if objects.is_empty() {
            let next = "name a manifest, or add -R for the subdirectories";
            return Err(Failure::new("the files have no objects", next));
        }
        Ok(objects.into_iter().map(|manifest| manifest.value).collect())
    }
}

/// Reads files and directories. `-` is standard input. Links are followed, and a directory that
/// several of them lead to is read once for each of `paths`.
///
/// # Errors
/// If a file cannot be read, or is no text in UTF-8, or if a link that may hide manifests is
/// broken. A syntax error is part of the result.
pub(crate) fn read(paths: &[PathBuf], depth: Depth) -> Result<Manifests, Failure> {
    let mut manifests = Manifests::default();
    for path in paths {
        add_path(&mut manifests, path, depth, &mut BTreeSet::new())?;
    }
    Ok(manifests)
}

/// Like `read`, but the first document that is no object is an error too.
pub(crate) fn read_objects(paths: &[PathBuf], depth: Depth) -> Result<Vec<Manifest>, Failure> {
    let manifests = read(paths, depth)?;
    match manifests.malformed.first() {
        Some(malformed) => Err(Failure::new(malformed, "correct the file")),
        None => Ok(manifests.objects),
    }
}

pub(crate) fn is_standard_input(path: &Path) -> bool {
    path == Path::new("-")
}

/// `visited` has the canonical paths of the directories that were read.
fn add_path(
    manifests: &mut Manifests,
    path: &Path,
    depth: Depth,
    visited: &mut BTreeSet<PathBuf>,
) -> Result<(), Failure> {
    let unreadable = |error: std::io::Error| {
        let next = match error.kind() {
            std::io::ErrorKind::InvalidData => "name a file of YAML or JSON",
            _ => "check the path",
        };
        Failure::new(format!("{}: {error}", path.display()), next)
    };
    if is_standard_input(path) {
        manifests.add_text("-", &std::io::read_to_string(std::io::stdin()).map_err(unreadable)?);
        return Ok(());
    }
    if !path.is_dir() {
        let text = std::fs::read_to_string(path).map_err(unreadable)?;
        manifests.add_text(&path.display().to_string(), &text);
        return Ok(());
    }

    // A link may lead to a directory that contains it.
    if !visited.insert(path.canonicalize().map_err(unreadable)?) {
        return Ok(());
    }
    for entry in directory::entries(path)? {
        if is_wanted(&entry, depth)? {
            add_path(manifests, &entry, depth, visited)?;
        }
    }
    Ok(())
}

/// Whether an entry of a directory is a manifest, or a directory that `depth` includes.
fn is_wanted(entry: &Path, depth: Depth) -> Result<bool, Failure> {
    let name = entry.file_name().unwrap_or_default().as_encoded_bytes();
    if depth == Depth::Visible && name.starts_with(b".") {
        return Ok(false);
    }
    let extension = entry.extension().and_then(|extension| extension.to_str());
    let is_manifest = matches!(extension, Some("yaml" | "yml" | "json"));
    if depth == Depth::Top && !is_manifest {
        return Ok(false);
    }

    // A broken link may have led to a directory, whatever its name is.
    let target = entry.metadata().map_err(|error| {
        let next =
            if entry.is_symlink() { "correct or remove this link" } else { "check the path" };
        Failure::new(format!("{}: {error}", entry.display()), next)
    })?;
    Ok(if target.is_dir() { depth != Depth::Top } else { is_manifest })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_linked_directory_is_read_once_and_a_broken_link_is_an_error() {
        let dir = tempfile::tempdir().expect("a directory");
        let [deploy, shared] = ["deploy", "shared"].map(|name| dir.path().join(name));
        let manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";
        for folder in [&deploy, &shared] {
            std::fs::create_dir(folder).expect("creates");
            std::fs::write(folder.join("a.yaml"), manifest).expect("writes");
        }
        symlink(&shared, deploy.join("first")).expect("links");
        symlink(&shared, deploy.join("second")).expect("links");
        symlink(&deploy, shared.join("loop")).expect("links");

        let count = |depth| read(std::slice::from_ref(&deploy), depth).map(|all| all.objects.len());
        assert_eq!(count(Depth::Visible).expect("reads"), 2);
        assert_eq!(count(Depth::All).expect("reads"), 2);

        symlink(dir.path().join("missing"), deploy.join("broken")).expect("links");
        for depth in [Depth::Visible, Depth::All] {
            let failure = count(depth).expect_err("a link is broken");
            assert!(failure.what.contains("deploy/broken"), "{failure}");
        }
        assert_eq!(count(Depth::Top).expect("it reads no subdirectory"), 1);
    }
}

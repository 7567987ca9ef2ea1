//! `hostPath` volumes: checks the path's type, and creates the path if the type allows it. Nothing
//! is ever removed.
use node::pod::spec::HostPath;
use node::volume::HostPathError;
use std::fs::{File, FileType};
use std::io::ErrorKind;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Component, Path};

/// Checks that a hostPath has the type that the pod asks for.
///
/// # Errors
/// The kubelet's message if the path has another type.
pub(super) fn check(host: &HostPath) -> Result<(), HostPathError> {
    let path = Path::new(&host.path);
    if !path.is_absolute()
        || path.components().any(|part| part == Component::ParentDir)
        || host.path.contains('\0')
    {
        return Err(HostPathError::InvalidPath(host.path.clone()));
    }
    let failed = |source| HostPathError::Io { path: path.to_owned(), source };
    let kind: Option<FileType> = match std::fs::metadata(path) {
        Ok(meta) => Some(meta.file_type()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            None
        }
        Err(error) => return Err(failed(error)),
    };
    let must = |has_type: fn(&FileType) -> bool, expected| match kind.as_ref().is_some_and(has_type)
    {
        true => Ok(()),
        false => Err(HostPathError::WrongType { path: path.to_owned(), expected }),
    };
    match host.kind.as_str() {
        "" if kind.is_some() => Ok(()),
        "" | "DirectoryOrCreate" if kind.is_none() => std::fs::create_dir_all(path).map_err(failed),
        "DirectoryOrCreate" | "Directory" => must(FileType::is_dir, "a directory"),
        "FileOrCreate" if kind.is_none() => {
            File::options().write(true).create_new(true).open(path).map(|_| ()).map_err(failed)
        }
        "FileOrCreate" | "File" => must(FileType::is_file, "a file"),
        "Socket" => must(FileType::is_socket, "a socket file"),
        "CharDevice" => must(FileType::is_char_device, "a character device"),
        "BlockDevice" => must(FileType::is_block_device, "a block device"),
        other => Err(HostPathError::InvalidType(other.to_owned())),
    }
}

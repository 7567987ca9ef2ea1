//! Unpacks a layer into a lower directory for overlayfs, converting whiteouts (OCI image
//! specification, "Layer Filesystem Changeset"). A malicious layer cannot write outside the
//! directory or exceed the size limits.
use crate::limits::{IMAGE_FILES_MAX, LAYER_BYTES_MAX};
use flate2::read::MultiGzDecoder;
use nix::libc;
use node::image::ImageError;
use sha2::{Digest as _, Sha256};
use std::ffi::CString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

/// A reader that counts and hashes the decompressed bytes.
struct HashingReader<R> {
    inner: R,
    digest: Sha256,
    bytes: u64,
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.bytes += count as u64;
        if self.bytes > LAYER_BYTES_MAX {
            return Err(io::Error::other(format!(
                "the layer is larger than {LAYER_BYTES_MAX} bytes"
            )));
        }
        self.digest.update(&buffer[..count]);
        Ok(count)
    }
}

/// Unpacks `blob` into `into` and returns the digest of the uncompressed archive (the DiffID).
///
/// # Errors
/// If the layer is corrupt, has a path outside its root, or cannot be written.
pub fn layer(mut blob: impl io::BufRead, into: &Path) -> Result<String, ImageError> {
    let mut head = [0; 4];
    let known = blob.read(&mut head).map_err(ImageError::Unpack)?;
    let file = head[..known].chain(blob);
    let inner: Box<dyn Read + '_> = match head {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(file)),
        [0x28, 0xb5, 0x2f, 0xfd] => Box::new(super::zstd::Decoder::new(file)),
        _ => Box::new(file),
    };
    let mut measured = HashingReader { inner, digest: Sha256::new(), bytes: 0 };
    let into = std::fs::canonicalize(into).map_err(ImageError::Unpack)?;
    unpack(&mut measured, &into).map_err(ImageError::Unpack)?;
    // The digest also covers bytes after the end of the archive.
    io::copy(&mut measured, &mut io::sink()).map_err(ImageError::Unpack)?;
    Ok(node::image::digest_text(&measured.digest.finalize()))
}

fn unpack(from: &mut impl Read, into: &Path) -> io::Result<()> {
    let root = nix::unistd::geteuid().is_root();
    let mut archive = tar::Archive::new(from);
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(root);
    archive.set_preserve_mtime(true);
    archive.set_overwrite(true);
    for (count, entry) in archive.entries()?.enumerate() {
        if count as u64 > IMAGE_FILES_MAX {
            return Err(io::Error::other(format!(
                "the layer has more than {IMAGE_FILES_MAX} files"
            )));
        }
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let name = path.file_name().map(|name| name.as_bytes().to_vec()).unwrap_or_default();
        if let Some(hidden) = name.strip_prefix(b".wh.") {
            whiteout(into, &path, hidden, root)?;
            continue;
        }
        match entry.header().entry_type() {
            tar::EntryType::Char | tar::EntryType::Block | tar::EntryType::Fifo if !root => {
                continue;
            }
            _ => {}
        }
        if !entry.unpack_in(into)? {
            return Err(io::Error::other(format!(
                "path {} is outside the layer's root",
                path.display()
            )));
        }
    }
    Ok(())
}

/// Creates the overlayfs whiteout for `hidden`. `.wh..opq` makes the whole directory opaque.
fn whiteout(into: &Path, path: &Path, hidden: &[u8], root: bool) -> io::Result<()> {
    let parent = path.parent().unwrap_or(Path::new(""));
    if hidden.is_empty() || hidden == b".." || hidden == b"." {
        return Err(io::Error::other(format!(
            "whiteout {} is outside the layer's root",
            path.display()
        )));
    }
    let resolved = create_dir_within(into, parent)?;
    if hidden == b".wh..opq" {
        let resolved = CString::new(resolved.as_os_str().as_bytes()).map_err(io::Error::other)?;
        let name = if root { c"trusted.overlay.opaque" } else { c"user.overlay.opaque" };
        // SAFETY: both strings are NUL-terminated, and the value has the given length.
        let done = unsafe {
            libc::lsetxattr(resolved.as_ptr(), name.as_ptr(), b"y".as_ptr().cast(), 1, 0)
        };
        return if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) };
    }
    let target = resolved.join(std::ffi::OsStr::from_bytes(hidden));
    let _ = std::fs::remove_file(&target);
    if !root {
        // Only root can create the whiteout device. Without root the `.wh.` file stays as the
        // marker.
        return std::fs::write(resolved.join(path.file_name().unwrap_or_default()), b"");
    }
    let target = CString::new(target.as_os_str().as_bytes()).map_err(io::Error::other)?;
    // SAFETY: the path ends in a zero byte.
    match unsafe { libc::mknod(target.as_ptr(), libc::S_IFCHR, 0) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Creates the directory `path` under `into` one component at a time, so that no symlink can lead
/// outside.
fn create_dir_within(into: &Path, path: &Path) -> io::Result<PathBuf> {
    let mut resolved = into.to_owned();
    for part in path.components() {
        match part {
            Component::CurDir => continue,
            Component::Normal(part) => resolved.push(part),
            _ => {
                return Err(io::Error::other(format!(
                    "path {} is outside the layer's root",
                    path.display()
                )));
            }
        }
        match std::fs::symlink_metadata(&resolved) {
            Ok(meta) if meta.is_dir() => {}
            Ok(_) => resolved = std::fs::canonicalize(&resolved)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                std::fs::create_dir(&resolved)?
            }
            Err(error) => return Err(error),
        }
        if !resolved.starts_with(into) {
            return Err(io::Error::other(format!(
                "path {} follows a symlink out of the layer's root",
                path.display()
            )));
        }
    }
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;
    use std::os::unix::fs::FileTypeExt as _;

    fn archive(entries: &[(&str, &[u8])]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for (path, bytes) in entries {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(0o644);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(0);
            // The builder rejects paths with `..`, so write the header by hand.
            let name = path.as_bytes();
            header.as_mut_bytes()[..name.len()].copy_from_slice(name);
            header.set_cksum();
            builder.append(&header, *bytes).expect("appends");
        }
        builder.into_inner().expect("an archive")
    }

    fn unpacked(bytes: &[u8]) -> (tempfile::TempDir, Result<String, ImageError>) {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(dir.path().join("l")).expect("makes");
        let result = layer(bytes, &dir.path().join("l"));
        (dir, result)
    }

    #[test]
    fn layers_unpack_compressed_or_not_with_whiteouts() {
        let plain = archive(&[("a/b", b"text"), ("a/.wh.gone", b"")]);
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(&plain).expect("writes");
        let zstd = ruzstd::encoding::compress_to_vec(
            &plain[..],
            ruzstd::encoding::CompressionLevel::Fastest,
        );
        for bytes in [plain.clone(), gzip.finish().expect("gzip"), zstd] {
            let (dir, digest) = unpacked(&bytes);
            assert_eq!(digest.expect("unpacks"), node::image::digest_of(&plain));
            assert_eq!(std::fs::read(dir.path().join("l/a/b")).expect("a file"), b"text");
            if nix::unistd::geteuid().is_root() {
                let gone = std::fs::symlink_metadata(dir.path().join("l/a/gone")).expect("a mark");
                assert!(gone.file_type().is_char_device());
            }
        }
    }

    #[test]
    fn a_layer_cannot_write_outside_its_directory() {
        for entries in [
            &[("../evil", b"x" as &[u8])][..],
            &[("a/../../evil", b"x")],
            &[("../.wh.evil", b"")],
            &[(".wh...", b"")],
        ] {
            let (dir, result) = unpacked(&archive(entries));
            assert!(result.is_err(), "{entries:?}");
            assert!(!dir.path().join("evil").exists());
        }
        // A whiteout behind a symlink to the outside must not create directories there.
        let mut builder = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        header.set_mode(0o777);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        builder.append_link(&mut header, "out", "..").expect("appends");
        let mut bytes = builder.into_inner().expect("an archive");
        bytes.truncate(512);
        bytes.extend(archive(&[("out/evil/.wh.x", b"")]));
        let (dir, result) = unpacked(&bytes);
        assert!(
            result.as_ref().is_err_and(|error| error.to_string().contains("follows a symlink out")),
            "{result:?}"
        );
        assert!(!dir.path().join("evil").exists());
        let (_dir, result) = unpacked(b"this is no archive, whatever its name says it is");
        assert!(result.is_err());
        let (_dir, result) = unpacked(&[0x1f, 0x8b, 8, 0, 0, 0]);
        assert!(result.is_err());
    }
}

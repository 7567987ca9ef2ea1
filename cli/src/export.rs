//! The file of `rutter export`: a log as a tar archive with gzip, so that standard tools can unpack
//! it too. Its first entry is the file that marks a recording, in which no cluster can run.
//!
//! A reader unpacks it into memory. The file may come from anybody, so no name in it ever becomes a
//! path on this machine.
use crate::failure::Failure;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use store::disk::Disk;
use store::disk::memory::MemoryDisk;

/// The file that marks the directory of `rutter record`.
pub(crate) const RECORDING_FILE: &str = "recording";
/// The unpacked bytes of an export. It is about a month of a cluster with one change a second.
pub(crate) const BYTES_MAX: u64 = 2 << 30;
const LOG_FOLDER: &str = "log/";

/// Why a file cannot be unpacked.
#[derive(Debug)]
enum Flaw {
    Foreign,
    TooLarge,
    Damaged(io::Error),
    /// The operating system cannot read it.
    Unreadable(io::Error),
}

impl From<io::Error> for Flaw {
    /// The decoder and tar pass on the errors of the file, and their own have no such code.
    fn from(error: io::Error) -> Self {
        if error.raw_os_error().is_some() { Self::Unreadable(error) } else { Self::Damaged(error) }
    }
}

/// Whether the name ends with `.gz`. That decides for a flag that also takes other files.
pub(crate) fn has_gzip_name(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "gz")
}

/// Writes the files of a log as an export.
pub(crate) fn pack(log: &dyn Disk, output: &mut dyn Write) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(output, Compression::default()));
    let mut append = |name: &str, bytes: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        archive.append_data(&mut header, name, bytes)
    };
    append(RECORDING_FILE, b"")?;
    for name in log.list().map_err(io::Error::other)? {
        let length = usize::try_from(log.len(&name).map_err(io::Error::other)?);
        let bytes = log.read_at(&name, 0, length.map_err(io::Error::other)?);
        append(&format!("{LOG_FOLDER}{name}"), &bytes.map_err(io::Error::other)?)?;
    }
    archive.into_inner()?.finish().map(drop)
}

/// Returns the files of the log in an export.
///
/// # Errors
/// If the file is unreadable, cut, damaged, too large or no export. No part of such a file is used.
pub(crate) fn unpack(path: &Path) -> Result<MemoryDisk, Failure> {
    let shown = path.display();
    let file = File::open(path).map_err(Flaw::Unreadable);
    file.and_then(|mut file| read(&mut file, BYTES_MAX)).map_err(|flaw| match flaw {
        Flaw::Unreadable(error) => Failure::new(format!("{shown}: {error}"), "check the path"),
        Flaw::Foreign => Failure::new(
            format!("{shown} is no export"),
            "name a directory with a log, or a file of `rutter export`",
        ),
        Flaw::TooLarge => Failure::new(
            format!("{shown} has over {} GiB when it is unpacked", BYTES_MAX >> 30),
            "unpack it with tar into a new directory, and name that",
        ),
        Flaw::Damaged(error) => Failure::new(
            format!("{shown} is cut off or damaged: {error}"),
            "copy it again, or repeat the export",
        ),
    })
}

fn read(input: &mut dyn Read, bytes_max: u64) -> Result<MemoryDisk, Flaw> {
    let mut archive = tar::Archive::new(GzDecoder::new(input).take(bytes_max));
    let mut has_begun = false;
    let files = read_entries(&mut archive, &mut has_begun);

    // gzip checks its checksum only at its end.
    let mut rest = archive.into_inner();
    let is_gzip = rest.get_ref().header().is_some();
    if is_gzip && !matches!(files, Err(Flaw::Foreign | Flaw::Unreadable(_))) {
        io::copy(&mut rest, &mut io::sink())?;
    }
    match files {
        Err(flaw @ Flaw::Unreadable(_)) => Err(flaw),
        _ if rest.limit() == 0 => Err(Flaw::TooLarge),
        // The file is no gzip, or has something else than tar.
        _ if !has_begun => Err(Flaw::Foreign),
        files => files.map(MemoryDisk::from),
    }
}

/// Sets `has_begun` when it has seen the mark of a recording.
fn read_entries(
    archive: &mut tar::Archive<impl Read>,
    has_begun: &mut bool,
) -> Result<BTreeMap<String, Vec<u8>>, Flaw> {
    let mut files = BTreeMap::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        match path.strip_prefix(LOG_FOLDER) {
            Some(name) if *has_begun => {
                let mut bytes = Vec::new();
                entry.read_to_end(&mut bytes)?;
                // Such a file could be far larger than the limit for the unpacked export.
                if store::disk::compressed_file::is_compressed(&bytes) {
                    return Err(Flaw::Foreign);
                }
                files.insert(name.to_owned(), bytes);
            }
            None if path == RECORDING_FILE => *has_begun = true,
            _ => return Err(Flaw::Foreign),
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn packed() -> (BTreeMap<String, Vec<u8>>, Vec<u8>) {
        let text = Vec::from_iter((0..2_000_u32).flat_map(|number| number.pow(2).to_le_bytes()));
        let files = BTreeMap::from([("a".to_owned(), text), ("b".to_owned(), Vec::new())]);
        let mut bytes = Vec::new();
        pack(&MemoryDisk::from(files.clone()), &mut bytes).expect("writes to memory");
        (files, bytes)
    }

    #[test]
    fn an_export_is_read_whole_or_not_at_all() {
        let (files, bytes) = packed();
        let unpack = |mut bytes: &[u8]| read(&mut bytes, BYTES_MAX).map(|disk| disk.contents());
        assert_eq!(unpack(&bytes).ok().as_ref(), Some(&files));

        for at in (0..bytes.len()).step_by(37).chain(bytes.len() - 12..bytes.len()) {
            let cut = unpack(&bytes[..at]);
            // The first bytes do not show yet what the file is.
            assert!(matches!(cut, Err(Flaw::Damaged(_))) || (at < 300 && cut.is_err()), "{at}");
            let mut changed = bytes.clone();
            changed[at] ^= 0x10;
            assert!(unpack(&changed).ok().is_none_or(|found| found == files), "changed at {at}");
        }
    }

    #[test]
    fn a_file_without_gzip_is_foreign_but_a_read_error_is_reported() {
        for text in ["", "a", "apiVersion: v1\nkind: ConfigMap\n"] {
            assert_matches!(read(&mut text.as_bytes(), BYTES_MAX), Err(Flaw::Foreign));
        }

        let dir = tempfile::tempdir().expect("a directory");
        let mut unreadable = File::open(dir.path()).expect("a directory opens");
        assert_matches!(read(&mut unreadable, BYTES_MAX), Err(Flaw::Unreadable(_)));
    }

    #[test]
    fn another_or_a_larger_archive_is_refused() {
        let (_, bytes) = packed();
        assert_matches!(read(&mut bytes.as_slice(), 4_000), Err(Flaw::TooLarge));

        for length in [0, 10, 5_000] {
            let mut other = GzEncoder::new(Vec::new(), Compression::fast());
            other.write_all(&vec![b'x'; length]).expect("writes to memory");
            let other = other.finish().expect("writes to memory");
            assert_matches!(read(&mut other.as_slice(), BYTES_MAX), Err(Flaw::Foreign));
        }
    }
}

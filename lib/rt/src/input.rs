//! Reads the files that a user supplies, such as tokens, kubeconfigs and manifests.
//!
//! A path may name a pipe or a device that never ends, so the bytes are counted while they are
//! read. The errors name the cause and the remedy, and repeat no content. As with `std::fs`, the
//! caller adds the name of the file.
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

/// The bytes of a file that has no limit of its own. The largest of these in practice are
/// kubeconfigs, and this holds one with the certificates and keys of a thousand clusters.
pub const FILE_BYTES_MAX: usize = 8 << 20;

/// Returns the text of a file, as [`model::text::decode`] does.
///
/// # Errors
/// Those of `std::fs::read`, `FileTooLarge` past [`FILE_BYTES_MAX`], and `InvalidData` if the file
/// is no text.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    decode(&read_bytes(path)?)
}

/// Returns a file of certificates or keys in UTF-8. Its parser skips the comments between the
/// blocks, which may have any encoding, and refuses a block with anything but Base64.
///
/// # Errors
/// Those of `std::fs::read`, and `FileTooLarge` past [`FILE_BYTES_MAX`].
pub fn read_pem(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    Ok(model::text::decode_lossy(&read_bytes(path)?).into_owned().into_bytes())
}

/// Reads `source` to its end. Returns `None` as soon as it has given more than `bytes_max`.
///
/// # Errors
/// Those of `source`.
pub fn read_within(source: impl Read, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    // A vector that doubles would need up to three times the limit while it copies itself.
    const BLOCK_BYTES: usize = 64 << 10;
    let mut source = source.take(bytes_max as u64 + 1);
    let mut blocks = Vec::new();
    loop {
        let mut block = Vec::with_capacity(BLOCK_BYTES);
        let length = source.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block)?;
        blocks.push(block);
        if source.limit() == 0 {
            return Ok(None);
        }
        // A terminal reports its end only once, so it must not be read again.
        if length < BLOCK_BYTES {
            return Ok(Some(blocks.concat()));
        }
    }
}

/// Like [`read_within`], but the bytes of a regular file are in memory only once.
///
/// # Errors
/// Those of `std::fs::read`.
pub fn read_file_within(path: impl AsRef<Path>, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    let file = File::open(path)?;
    let length = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    if length == 0 {
        // A pipe, a device and the files of the kernel tell no length.
        return read_within(file, bytes_max);
    }
    let mut bytes = Vec::with_capacity(length.min(bytes_max) + 1);
    file.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    Ok((bytes.len() <= bytes_max).then_some(bytes))
}

/// Runs a program to its end, and returns its status and its standard output. Kills it and returns
/// `None` as soon as it has printed more than `bytes_max`.
///
/// # Errors
/// If it cannot be started, or its output cannot be read.
pub fn read_output(
    command: &mut Command,
    bytes_max: usize,
) -> io::Result<Option<(ExitStatus, Vec<u8>)>> {
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut pipe = child.stdout.take().expect("the output is a pipe");
    let output = read_within(&mut pipe, bytes_max);
    if !matches!(output, Ok(Some(_))) {
        child.kill()?;
    }
    let status = child.wait()?;
    Ok(output?.map(|bytes| (status, bytes)))
}

/// [`model::text::decode`] for callers that handle I/O errors.
///
/// # Errors
/// `InvalidData`, with a [`model::text::NotText`].
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let text = model::text::decode(bytes);
    Ok(text.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?.into_owned())
}

fn read_bytes(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_file_within(path, FILE_BYTES_MAX)?.ok_or_else(|| {
        let limit = FILE_BYTES_MAX >> 20;
        let message = format!(
            "the file is larger than the limit of {limit} MiB; name the right file, or shorten it"
        );
        io::Error::new(ErrorKind::FileTooLarge, message)
    })
}

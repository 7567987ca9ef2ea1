//! The format of a compressed file. A change here is a change of the log's format.
//!
//! The history index points to single writes within a segment, so any part of a file must be quick
//! to read. The content is therefore cut into small blocks, each of which is a zstd frame of its
//! own (RFC 8878). Such blocks would compress badly alone, so they share a dictionary that is
//! trained on the file itself.
//!
//! All numbers are little endian. The file has these parts, in this order:
//! - The header: `0 the content's first 8 bytes | 8 version u32 | 12 its complement u32 |
//!   16 the content's length u64 | 24 the stored dictionary's length u32 | 28 crc32c u32`. Segments
//!   and snapshots begin with a magic number and a version, so an earlier program reports that the
//!   file has a later version, and does not take it for damaged.
//! - The dictionary, as a zstd frame. A small file has none.
//! - The blocks.
//! - The table: the offset of each block as a u64, and then the offset of the table itself.
//!
//! The dictionary makes a log about twice as small as the blocks alone would. Blocks of 1 MiB would
//! save more, but each would take a millisecond to read.
use crate::disk::{Disk, DiskError};
use crate::encoding::is_confirmed_version;
use crate::limits::{
    COMPRESSION_LEVEL, DICTIONARY_PARTS, DICTIONARY_SAMPLES_MAX, DICTIONARY_SAMPLES_MIN, READ_BYTES,
};
use crate::log::frame::{u32_at, u64_at};
use zstd_safe::{CCtx, CParameter, DCtx, DDict};

/// No uncompressed format may ever get this version.
const VERSION: u32 = 128;
const HEADER_BYTES: usize = 32;
/// The content of each block but the last. It takes about 6 µs to decompress.
const BLOCK_BYTES: usize = 4096;
const DICTIONARY_BYTES: usize = 64 * 1024;
const TABLE_ENTRY_BYTES: u64 = 8;
/// The content of a block that cannot be decompressed. Segments and snapshots have checksums of
/// their own, so their readers find this as they find any damage, and keep the bytes before it.
/// Zeros would look like an unfinished write.
const DAMAGED_BYTE: u8 = 0xff;

/// How the content of a file is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    Plain,
    Compressed(CompressedFile),
    /// The file is compressed, and has this damage, which costs all its content.
    Unreadable(String),
}

/// The sizes of a compressed file's parts, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompressedFile {
    pub(crate) content_bytes: u64,
    dictionary_bytes: usize,
    table_offset: u64,
}

/// The dictionary of one file, ready for decompression. It needs about 100 KiB.
pub(crate) struct Dictionary(DDict<'static>);

/// Whether a file that begins with `bytes` is compressed.
#[must_use]
pub fn is_compressed(bytes: &[u8]) -> bool {
    bytes
        .get(8..16)
        .is_some_and(|version| u32_at(version, 0) == VERSION && is_confirmed_version(version))
}

/// Reads a part of a file's content like `Disk::read_at`, whether it is compressed or not. It is
/// for single reads, because it keeps nothing for the next.
///
/// # Errors
/// `Damaged` if the header or the dictionary of a compressed file is damaged.
pub fn read_content(
    disk: &dyn Disk,
    name: &str,
    offset: u64,
    length: usize,
) -> Result<Vec<u8>, DiskError> {
    match Layout::of(disk, name)? {
        Layout::Plain => disk.read_at(name, offset, length),
        Layout::Unreadable(damage) => Err(DiskError::Damaged(damage)),
        Layout::Compressed(file) => {
            BlockReader::open(disk, name, file, |mut blocks| blocks.read_at(offset, length))
        }
    }
}

/// Returns the length of a file's content. If damage hides it, returns that of the file.
pub(crate) fn content_length(disk: &dyn Disk, name: &str) -> Result<u64, DiskError> {
    match Layout::of(disk, name) {
        Ok(Layout::Compressed(file)) => Ok(file.content_bytes),
        Ok(_) | Err(DiskError::Damaged(_)) => disk.len(name),
        Err(error) => Err(error),
    }
}

impl Layout {
    /// Reads the header of the file `name`.
    pub(crate) fn of(disk: &dyn Disk, name: &str) -> Result<Self, DiskError> {
        let header = disk.read_at(name, 0, HEADER_BYTES)?;
        if !is_compressed(&header) {
            return Ok(Self::Plain);
        }
        let unreadable = |what: &str| Ok(Self::Unreadable(format!("{name}: {what}")));
        if header.len() < HEADER_BYTES || crc32c::crc32c(&header[..28]) != u32_at(&header, 28) {
            return unreadable("the header of the compressed file is damaged");
        }

        let content_bytes = u64_at(&header, 16);
        let dictionary_bytes = u32_at(&header, 24);
        let table_bytes = (content_bytes.div_ceil(BLOCK_BYTES as u64) + 1) * TABLE_ENTRY_BYTES;
        let table_offset = disk.len(name)?.saturating_sub(table_bytes);
        // The table's last entry is not where it belongs if the file has another length.
        let last = disk.read_at(name, table_offset + table_bytes - TABLE_ENTRY_BYTES, 8)?;
        if last != table_offset.to_le_bytes() {
            return unreadable("the compressed file is cut off, or its end is damaged");
        }
        let dictionary_bytes = dictionary_bytes as usize;
        Ok(Self::Compressed(CompressedFile { content_bytes, dictionary_bytes, table_offset }))
    }
}

impl CompressedFile {
    /// Reads the file's dictionary, which is empty if it has none.
    pub(crate) fn dictionary(
        &self,
        disk: &dyn Disk,
        name: &str,
        context: &mut DCtx<'_>,
    ) -> Result<Dictionary, DiskError> {
        let stored = disk.read_at(name, HEADER_BYTES as u64, self.dictionary_bytes)?;
        let mut bytes = Vec::with_capacity(DICTIONARY_BYTES);
        let is_intact = context.decompress(&mut bytes, &stored).is_ok();
        let dictionary = is_intact.then(|| DDict::try_create(&bytes)).flatten();
        dictionary.map(Dictionary).ok_or_else(|| {
            DiskError::Damaged(format!("{name}: the dictionary of the compressed file is damaged"))
        })
    }
}

/// All that a read of a compressed file needs.
pub(crate) struct BlockReader<'a> {
    pub(crate) disk: &'a dyn Disk,
    pub(crate) name: &'a str,
    pub(crate) file: CompressedFile,
    pub(crate) dictionary: &'a Dictionary,
    pub(crate) context: &'a mut DCtx<'static>,
}

impl BlockReader<'_> {
    /// Calls `read` with a reader that has its own dictionary and context.
    fn open<T>(
        disk: &dyn Disk,
        name: &str,
        file: CompressedFile,
        read: impl FnOnce(BlockReader<'_>) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        let context = &mut DCtx::create();
        let dictionary = &file.dictionary(disk, name, context)?;
        read(BlockReader { disk, name, file, dictionary, context })
    }

    /// Reads `length` bytes of the content from `offset`, or fewer if it ends before.
    pub(crate) fn read_at(&mut self, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        let end = offset.saturating_add(length as u64).min(self.file.content_bytes);
        if offset >= end {
            return Ok(Vec::new());
        }
        let block_bytes = BLOCK_BYTES as u64;
        let numbers = offset / block_bytes..end.div_ceil(block_bytes);
        let entries = numbers.end - numbers.start + 1;
        let table_offset = self.file.table_offset + numbers.start * TABLE_ENTRY_BYTES;
        let table_bytes = (entries * TABLE_ENTRY_BYTES) as usize;
        let table = self.disk.read_at(self.name, table_offset, table_bytes)?;
        if table.len() < table_bytes {
            return Err(DiskError::Damaged(format!("{}: the file was cut off", self.name)));
        }

        let mut content = Vec::with_capacity((end - offset) as usize);
        let mut block = [0; BLOCK_BYTES];
        for (position, number) in numbers.enumerate() {
            let start = number * block_bytes;
            let block = &mut block[..block_bytes.min(self.file.content_bytes - start) as usize];
            let entry = position * TABLE_ENTRY_BYTES as usize;
            if !self.decompress(u64_at(&table, entry), u64_at(&table, entry + 8), block)? {
                model::mark!("compressed-block-damaged");
                block.fill(DAMAGED_BYTE);
            }
            let first = offset.saturating_sub(start) as usize;
            let last = block.len().min((end - start) as usize);
            content.extend_from_slice(&block[first..last]);
        }
        Ok(content)
    }

    /// Fills `block` from the frame between two offsets. Returns whether that frame is intact.
    fn decompress(&mut self, start: u64, end: u64, block: &mut [u8]) -> Result<bool, DiskError> {
        let longest = zstd_safe::compress_bound(BLOCK_BYTES) as u64;
        if start >= end || end - start > longest || end > self.file.table_offset {
            return Ok(false);
        }
        let stored = self.disk.read_at(self.name, start, (end - start) as usize)?;
        let length = self.context.decompress_using_ddict(block, &stored, &self.dictionary.0);
        Ok(length == Ok(block.len()))
    }
}

/// Appends the compressed form of the plain file `from` to the empty file `to`, without a sync.
/// It needs a few MiB of memory, and 8 bytes for each block.
pub(crate) fn write(disk: &dyn Disk, from: &str, to: &str) -> Result<(), DiskError> {
    let content_bytes = disk.len(from)?;
    let mut context = CCtx::create();
    context.set_parameter(CParameter::CompressionLevel(COMPRESSION_LEVEL)).map_err(failed)?;
    context.set_parameter(CParameter::ChecksumFlag(true)).map_err(failed)?;
    context.set_parameter(CParameter::DictIdFlag(false)).map_err(failed)?;

    let mut stored_dictionary = Vec::new();
    if let Some(dictionary) = train(disk, from, content_bytes)? {
        compress(&mut context, &dictionary, &mut stored_dictionary)?;
        context.load_dictionary(&dictionary).map_err(failed)?;
    }
    let mut unwritten = header(&disk.read_at(from, 0, 8)?, content_bytes, &stored_dictionary);
    unwritten.extend_from_slice(&stored_dictionary);

    let mut written_bytes = 0;
    let mut table = Vec::new();
    for offset in (0..content_bytes).step_by(READ_BYTES) {
        const { assert!(READ_BYTES.is_multiple_of(BLOCK_BYTES)) };
        for block in disk.read_at(from, offset, READ_BYTES)?.chunks(BLOCK_BYTES) {
            table.extend((written_bytes + unwritten.len() as u64).to_le_bytes());
            compress(&mut context, block, &mut unwritten)?;
        }
        if unwritten.len() >= READ_BYTES {
            disk.append(to, &unwritten)?;
            written_bytes += unwritten.len() as u64;
            unwritten.clear();
        }
    }
    table.extend((written_bytes + unwritten.len() as u64).to_le_bytes());
    unwritten.extend(table);
    disk.append(to, &unwritten)
}

/// Whether the compressed file `copy` reads back as exactly the content of the plain file.
pub(crate) fn is_faithful(disk: &dyn Disk, plain: &str, copy: &str) -> Result<bool, DiskError> {
    let Layout::Compressed(file) = Layout::of(disk, copy)? else { return Ok(false) };
    BlockReader::open(disk, copy, file, |mut blocks| {
        for offset in (0..file.content_bytes).step_by(READ_BYTES) {
            if blocks.read_at(offset, READ_BYTES)? != disk.read_at(plain, offset, READ_BYTES)? {
                return Ok(false);
            }
        }
        Ok(file.content_bytes == disk.len(plain)?)
    })
}

fn header(magic: &[u8], content_bytes: u64, stored_dictionary: &[u8]) -> Vec<u8> {
    let dictionary_bytes = u32::try_from(stored_dictionary.len()).expect("a dictionary is small");
    let mut bytes = magic.to_vec();
    bytes.resize(8, 0);
    bytes.extend(VERSION.to_le_bytes());
    bytes.extend((!VERSION).to_le_bytes());
    bytes.extend(content_bytes.to_le_bytes());
    bytes.extend(dictionary_bytes.to_le_bytes());
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

/// Trains a dictionary on blocks from all over a file. Returns `None` if the file is too small for
/// one, or if zstd finds nothing that its blocks have in common.
fn train(disk: &dyn Disk, name: &str, content_bytes: u64) -> Result<Option<Vec<u8>>, DiskError> {
    let blocks = content_bytes / BLOCK_BYTES as u64;
    if blocks < DICTIONARY_SAMPLES_MIN {
        return Ok(None);
    }
    let count = blocks.min(DICTIONARY_SAMPLES_MAX);
    let mut samples = Vec::new();
    let mut sizes = Vec::new();
    for sample in 0..count {
        let offset = sample * blocks / count * BLOCK_BYTES as u64;
        let block = disk.read_at(name, offset, BLOCK_BYTES)?;
        sizes.push(block.len());
        samples.extend(block);
    }

    let mut dictionary = vec![0; DICTIONARY_BYTES.min((content_bytes / DICTIONARY_PARTS) as usize)];
    let Ok(length) = zstd_safe::train_from_buffer(&mut dictionary[..], &samples, &sizes) else {
        return Ok(None);
    };
    dictionary.truncate(length);
    Ok(Some(dictionary))
}

/// Appends `content` to `stored` as one frame.
fn compress(context: &mut CCtx<'_>, content: &[u8], stored: &mut Vec<u8>) -> Result<(), DiskError> {
    let start = stored.len();
    stored.resize(start + zstd_safe::compress_bound(content.len()), 0);
    let length = context.compress2(&mut stored[start..], content).map_err(failed)?;
    stored.truncate(start + length);
    Ok(())
}

fn failed(code: zstd_safe::ErrorCode) -> DiskError {
    DiskError::Io(format!("zstd cannot compress a file: {}", zstd_safe::get_error_name(code)))
}

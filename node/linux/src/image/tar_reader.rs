//! Reads a tar archive as Go's `archive/tar` does, which writes and reads nearly all images: the
//! formats V7, ustar, GNU and PAX. The crate `tar` reads headers of any size into memory, and
//! cannot read a PAX value with a line break, as binary extended attributes have.
use super::attributes::{Attributes, Times};
use crate::limits::TAR_HEADER_BYTES_MAX;
use nix::sys::stat::{SFlag, makedev};
use nix::sys::time::TimeSpec;
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

const BLOCK_BYTES: usize = 512;
type Block = [u8; BLOCK_BYTES];

/// Yields the entries of an archive. Reading from it gives the content of the current entry.
pub(super) struct TarReader<R> {
    content: io::Take<R>,
    /// The bytes between the content and the next header.
    padding: u64,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) path: PathBuf,
    pub(super) kind: Kind,
    pub(super) attributes: Attributes,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Kind {
    File,
    /// A file with holes. `extents` has an offset and a length for each part of the content.
    SparseFile {
        size: u64,
        extents: Vec<u64>,
    },
    Directory,
    Symlink(PathBuf),
    HardLink(PathBuf),
    /// A named pipe, or a device with its number.
    Special(SFlag, u64),
}

/// The content of the headers that describe the next entry.
#[derive(Default)]
struct Extensions {
    pax: Vec<u8>,
    long_name: Vec<u8>,
    long_link: Vec<u8>,
}

impl<R: Read> TarReader<R> {
    pub(super) fn new(source: R) -> Self {
        Self { content: source.take(0), padding: 0 }
    }

    /// The next entry, or `None` at the end of the archive.
    pub(super) fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        let mut extensions = Extensions::default();
        while let Some(block) = self.next_block()? {
            let mut header = Header::parse(&block)?;
            match header.type_flag {
                b'x' => extensions.pax = self.read_extension(&header)?,
                b'L' => extensions.long_name = self.read_extension(&header)?,
                b'K' => extensions.long_link = self.read_extension(&header)?,
                // Go does not apply a global header to the entries.
                b'g' => drop(self.read_extension(&header)?),
                _ => {
                    header.extend(&extensions)?;
                    return self.begin_entry(header).map(Some);
                }
            }
        }
        Ok(None)
    }

    /// Writes the content of a sparse file to its places in `file`.
    pub(super) fn write_extents(&mut self, extents: &[u64], file: &mut File) -> io::Result<()> {
        for &[offset, length] in extents.as_chunks().0 {
            file.seek(SeekFrom::Start(offset))?;
            io::copy(&mut self.by_ref().take(length), file)?;
        }
        Ok(())
    }

    /// Skips the rest of the current entry, and reads a header.
    fn next_block(&mut self) -> io::Result<Option<Block>> {
        io::copy(&mut self.content, &mut io::sink())?;
        if self.content.limit() > 0 {
            return Err(invalid("the archive ends within a file"));
        }

        // Some tools end an archive directly after the content of its last file.
        let source = self.content.get_mut();
        io::copy(&mut source.by_ref().take(std::mem::take(&mut self.padding)), &mut io::sink())?;
        let mut bytes = Vec::with_capacity(BLOCK_BYTES);
        source.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut bytes)?;
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        bytes.try_into().map(Some).map_err(|_| invalid("the archive ends within a header"))
    }

    fn begin_content(&mut self, size: u64) {
        self.content.set_limit(size);
        self.padding = size.wrapping_neg() % BLOCK_BYTES as u64;
    }

    fn read_extension(&mut self, header: &Header) -> io::Result<Vec<u8>> {
        if header.size > TAR_HEADER_BYTES_MAX {
            return Err(header_too_large());
        }
        self.begin_content(header.size);
        let mut bytes = Vec::new();
        self.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn begin_entry(&mut self, header: Header) -> io::Result<Entry> {
        let link = || PathBuf::from(OsStr::from_bytes(&header.link));
        let kind = match header.type_flag {
            0 if header.name.ends_with(b"/") => Kind::Directory,
            0 | b'0' => {
                // The size in the header of any other type is ignored.
                self.begin_content(header.size);
                self.file_kind(header.sparse)?
            }
            b'1' => Kind::HardLink(link()),
            b'2' => Kind::Symlink(link()),
            b'3' => Kind::Special(SFlag::S_IFCHR, header.device),
            b'4' => Kind::Special(SFlag::S_IFBLK, header.device),
            b'5' => Kind::Directory,
            b'6' => Kind::Special(SFlag::S_IFIFO, 0),
            other => {
                let flag = char::from(other);
                return Err(invalid(&format!("the tar entry type {flag:?} is not supported")));
            }
        };

        // Like containerd, this replaces a time that Go cannot count in nanoseconds.
        let bounded = |time: TimeSpec| {
            let fits = (0..i64::MAX / 1_000_000_000).contains(&time.tv_sec());
            if fits { time } else { TimeSpec::new(0, 0) }
        };
        let accessed = bounded(header.accessed.max(header.modified));
        let attributes = Attributes {
            // The kernel takes the lower 32 bits.
            user: header.user as u32,
            group: header.group as u32,
            mode: header.mode as u32,
            times: Some(Times { accessed, modified: bounded(header.modified) }),
            extended: header.extended,
        };
        Ok(Entry { path: OsStr::from_bytes(&header.name).into(), kind, attributes })
    }

    fn file_kind(&mut self, sparse: Sparse) -> io::Result<Kind> {
        let Some(size) = sparse.size else { return Ok(Kind::File) };
        let extents = if sparse.has_map_in_content { self.read_map()? } else { sparse.extents };
        let mut end = 0;
        for extent in extents.chunks(2) {
            end = match *extent {
                [offset, length] if offset >= end => offset.saturating_add(length),
                _ => u64::MAX,
            };
        }
        if end > size {
            return Err(invalid("the map of a sparse file is invalid"));
        }
        Ok(Kind::SparseFile { size, extents })
    }

    /// Reads the map of GNU's sparse format 1.0: a count and the extents, one number in each line.
    fn read_map(&mut self) -> io::Result<Vec<u64>> {
        let mut numbers: Vec<u64> = Vec::new();
        let mut line = Vec::new();
        let mut block = [0; BLOCK_BYTES];
        for _ in 0..TAR_HEADER_BYTES_MAX / BLOCK_BYTES as u64 {
            self.read_exact(&mut block)?;
            for byte in block {
                if byte != b'\n' {
                    line.push(byte);
                    continue;
                }
                numbers.push(decimal(&std::mem::take(&mut line))?);
                if numbers.len() as u64 > numbers[0].saturating_mul(2) {
                    return Ok(numbers.split_off(1));
                }
            }
        }
        Err(header_too_large())
    }
}

impl<R: BufRead> TarReader<R> {
    /// Writes the content of the current entry to `file`, straight from the source's buffer.
    pub(super) fn write_content(&mut self, file: &mut File) -> io::Result<()> {
        while let part @ [_, ..] = self.content.fill_buf()? {
            let length = part.len();
            file.write_all(part)?;
            self.content.consume(length);
        }
        Ok(())
    }
}

impl<R: Read> Read for TarReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.content.read(buffer)
    }
}

struct Header {
    type_flag: u8,
    name: Vec<u8>,
    link: Vec<u8>,
    size: u64,
    mode: i64,
    user: i64,
    group: i64,
    device: u64,
    modified: TimeSpec,
    accessed: TimeSpec,
    extended: Vec<(CString, Vec<u8>)>,
    sparse: Sparse,
}

/// The PAX records `GNU.sparse.*`.
#[derive(Default)]
struct Sparse {
    size: Option<u64>,
    extents: Vec<u64>,
    has_map_in_content: bool,
}

impl Header {
    fn parse(block: &Block) -> io::Result<Self> {
        // The checksum counts its own field as spaces. Old tools added signed bytes.
        let counted = || block[..148].iter().chain(&[b' '; 8]).chain(&block[156..]);
        let checksum = number(&block[148..156])?;
        if checksum != counted().map(|byte| i64::from(*byte)).sum::<i64>()
            && checksum != counted().map(|byte| i64::from(*byte as i8)).sum::<i64>()
        {
            return Err(invalid("a tar header has a wrong checksum"));
        }

        let is_ustar = &block[257..263] == b"ustar\0";
        let is_gnu = &block[257..265] == b"ustar  \0";
        let prefix = match (is_ustar, is_gnu) {
            (true, _) if &block[508..] == b"tar\0" => text(&block[345..476]),
            (true, _) => text(&block[345..500]),
            // GNU has a time here, but Go before 1.8 wrote a prefix.
            (_, true) if number(&block[345..357]).is_err() => text(&block[345..500]),
            _ => &[],
        };
        let separator: &[u8] = if prefix.is_empty() { b"" } else { b"/" };
        let device = match is_ustar || is_gnu {
            true => makedev(unsigned(&block[329..337])?, unsigned(&block[337..345])?),
            false => 0,
        };
        Ok(Self {
            type_flag: block[156],
            name: [prefix, separator, text(&block[..100])].concat(),
            link: text(&block[157..257]).to_vec(),
            size: unsigned(&block[124..136])?,
            mode: number(&block[100..108])?,
            user: number(&block[108..116])?,
            group: number(&block[116..124])?,
            device,
            modified: TimeSpec::new(number(&block[136..148])?, 0),
            accessed: TimeSpec::new(0, 0),
            extended: Vec::new(),
            sparse: Sparse::default(),
        })
    }

    fn extend(&mut self, extensions: &Extensions) -> io::Result<()> {
        let mut sparse_name: &[u8] = &[];
        let mut rest = &extensions.pax[..];
        while !rest.is_empty() {
            let (key, value) =
                next_record(&mut rest).ok_or_else(|| invalid("a PAX record is malformed"))?;
            if let Some(name) = key.strip_prefix(b"SCHILY.xattr.") {
                self.extended.push((CString::new(name)?, value.to_vec()));
                continue;
            }
            match key {
                _ if value.is_empty() => {}
                b"path" => self.name = value.to_vec(),
                b"linkpath" => self.link = value.to_vec(),
                b"size" => self.size = decimal(value)?,
                b"uid" => self.user = decimal(value)?,
                b"gid" => self.group = decimal(value)?,
                b"mtime" => self.modified = time(value)?,
                b"atime" => self.accessed = time(value)?,
                b"GNU.sparse.name" => sparse_name = value,
                b"GNU.sparse.major" => self.sparse.has_map_in_content = value == b"1",
                b"GNU.sparse.size" | b"GNU.sparse.realsize" => {
                    self.sparse.size = Some(decimal(value)?);
                }
                b"GNU.sparse.map" | b"GNU.sparse.offset" | b"GNU.sparse.numbytes" => {
                    for digits in value.split(|byte| *byte == b',') {
                        self.sparse.extents.push(decimal(digits)?);
                    }
                }
                _ => {}
            }
        }

        let names = [sparse_name, text(&extensions.long_name)];
        if let Some(name) = names.into_iter().find(|name| !name.is_empty()) {
            self.name = name.to_vec();
        }
        if !text(&extensions.long_link).is_empty() {
            self.link = text(&extensions.long_link).to_vec();
        }
        Ok(())
    }
}

/// Takes the key and the value of the record `LENGTH KEY=VALUE\n` from the start of `rest`.
fn next_record<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let space = rest.iter().position(|byte| *byte == b' ')?;
    let (record, after) = rest.split_at_checked(decimal(&rest[..space]).ok()?)?;
    let record = record.get(space + 1..)?.strip_suffix(b"\n")?;
    let equals = record.iter().position(|byte| *byte == b'=')?;
    *rest = after;
    Some((&record[..equals], &record[equals + 1..]))
}

/// A field up to its first zero byte.
fn text(field: &[u8]) -> &[u8] {
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// A numeric field: octal digits, or two's complement after a set first bit.
fn number(field: &[u8]) -> io::Result<i64> {
    let value = if field[0] & 0x80 != 0 {
        let first = i128::from((field[0] << 1) as i8 >> 1);
        i64::try_from(field[1..].iter().fold(first, |sum, byte| sum << 8 | i128::from(*byte))).ok()
    } else {
        let digits = String::from_utf8_lossy(field);
        match digits.trim_matches([' ', '\0']).split('\0').next() {
            Some("") | None => Some(0),
            Some(digits) => i64::from_str_radix(digits, 8).ok(),
        }
    };
    value.ok_or_else(invalid_number)
}

fn unsigned(field: &[u8]) -> io::Result<u64> {
    u64::try_from(number(field)?).map_err(|_| invalid_number())
}

fn decimal<T: std::str::FromStr>(digits: &[u8]) -> io::Result<T> {
    String::from_utf8_lossy(digits).parse().map_err(|_| invalid_number())
}

/// A PAX time: seconds with an optional fraction.
fn time(value: &[u8]) -> io::Result<TimeSpec> {
    let mut parts = value.splitn(2, |byte| *byte == b'.');
    let seconds = decimal(parts.next().unwrap_or_default())?;
    let fraction = parts.next().unwrap_or_default().iter().chain(&[b'0'; 9]).take(9);
    let nanoseconds: u32 = decimal(&fraction.copied().collect::<Vec<u8>>())?;
    Ok(if value.starts_with(b"-") {
        TimeSpec::new(0, 0)
    } else {
        TimeSpec::new(seconds, nanoseconds.into())
    })
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message)
}

fn invalid_number() -> io::Error {
    invalid("a tar header has an invalid number")
}

fn header_too_large() -> io::Error {
    invalid(&format!("a tar header is larger than {TAR_HEADER_BYTES_MAX} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_header_is_refused_before_it_is_read() {
        use tar::EntryType::{GNULongLink, GNULongName, XGlobalHeader, XHeader};
        for kind in [XHeader, XGlobalHeader, GNULongName, GNULongLink] {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(kind);
            header.set_size(300 << 20);
            header.set_cksum();
            let mut content = io::repeat(b'a').take(300 << 20);
            let error = TarReader::new(header.as_bytes().as_slice().chain(&mut content))
                .next_entry()
                .expect_err("the header is refused");
            assert_eq!(error.to_string(), "a tar header is larger than 1048576 bytes");
            assert_eq!(content.limit(), 300 << 20);
        }
    }

    #[test]
    fn numbers_are_octal_or_binary() {
        let table: [(&[u8], Option<i64>); 6] = [
            (b"0000755\0", Some(0o755)),
            (b"  755 \0\0", Some(0o755)),
            (&[0; 8], Some(0)),
            (&[0x80, 0, 0, 0, 0, 0, 1, 0], Some(256)),
            (&[0xff; 12], Some(-1)),
            (b"0000789\0", None),
        ];
        for (field, expected) in table {
            assert_eq!(number(field).ok(), expected, "{field:?}");
        }
    }
}

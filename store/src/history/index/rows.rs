//! The keys and values of the history index. A change here needs a new `VERSION`, with which each
//! member rebuilds its index.
//!
//! ```text
//! s                                     the summary: how far the index reaches
//! v hash ↓revision                      a version of an object, and where its write is
//! b ↓revision ↓index resource ...       where an object is in that base snapshot
//! e ↓revision ↓index                    consecutive entries, by the state before the first one
//! l term ↓revision                      consecutive changes that have the term, by the first one
//! ```
//!
//! `↓` marks a number that sorts downwards, so that a scan begins at the newest row that is not
//! later. Other numbers are unsigned LEB128, and a length precedes each text. `e` and `l` rows hold
//! differences of many items, because RocksDB needs 11 bytes for a row. `hash` is 16 bytes of
//! BLAKE3 of the object's key. Its fixed length lets RocksDB skip the files that lack an object.
use crate::base_snapshot::BasePosition;
use crate::encoding::{Decoder, Malformed};
use crate::history::query::ChangeFlags;
use crate::log::frame::{ALIGN, ChainHash};
use model::object::Uid;
use model::object::key::Key;
use model::revision::{Millis, Revision};

const VERSION: u64 = 2;
pub(super) const SUMMARY: &[u8] = b"s";
pub(super) const ENTRIES: &[u8] = b"e";
/// The length of `versions_prefix`.
pub(super) const VERSIONS_PREFIX_BYTES: usize = 17;
/// The low bits of a number that hold the three `ChangeFlags`.
const FLAG_BITS: u32 = 3;

/// The part of the log that the index has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    /// The state before the first indexed entry; `None` for the empty state.
    pub(super) base: Option<BasePosition>,
    /// The first entry that is not indexed.
    pub(super) next: u64,
    /// The log's hash up to the entry before `next`.
    pub(super) chain: ChainHash,
    /// The oldest entry of which rows may remain.
    pub(super) unexpired: u64,
}

impl Summary {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_numbers(&mut out, [VERSION, self.next, self.unexpired]);
        out.extend_from_slice(&self.chain.0);
        if let Some(base) = self.base {
            put_numbers(&mut out, [base.index, base.revision.0]);
        }
        out
    }

    /// Decodes the summary. Returns `None` if the index has another version.
    pub(super) fn decode(value: &[u8]) -> Result<Option<Self>, Malformed> {
        let mut input = Decoder(value);
        if input.number()? != VERSION {
            return Ok(None);
        }
        let [next, unexpired] = input.numbers()?;
        let chain = ChainHash(input.u128()?.to_le_bytes());
        let base = (!input.0.is_empty()).then(|| input.numbers()).transpose()?;
        let base =
            base.map(|[index, revision]| BasePosition { index, revision: Revision(revision) });
        Ok(Some(Self { base, next, chain, unexpired }))
    }
}

/// The first entry after `base`.
pub(super) fn first_index(base: Option<BasePosition>) -> u64 {
    base.map_or(0, |base| base.index + 1)
}

/// Bytes of a file. A read uses them only if the checksum matches, because fetched entries may have
/// replaced the file.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extent {
    pub(super) offset: u64,
    /// 0 for a write of record version 1, which cannot be decoded alone.
    pub(super) length: usize,
    pub(super) checksum: u32,
}

impl Extent {
    pub(super) fn of(offset: u64, bytes: &[u8]) -> Self {
        Self { offset, length: bytes.len(), checksum: crc32c::crc32c(bytes) }
    }

    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        crc32c::crc32c(bytes) == self.checksum
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_numbers(out, [self.offset, self.length as u64]);
        out.extend_from_slice(&self.checksum.to_le_bytes());
    }

    pub(super) fn decode(input: &mut Decoder<'_>) -> Result<Self, Malformed> {
        Ok(Self { offset: input.number()?, length: input.small()?, checksum: input.u32()? })
    }
}

/// How a version follows from its write.
#[derive(Clone, Copy, Debug)]
pub(super) enum Origin {
    Deleted,
    /// The write is a splice of the previous version.
    Spliced,
    /// The write has created the object. The uid follows from its position.
    Created {
        time: Millis,
        command: usize,
        write: usize,
    },
    /// The write is a whole new body of an existing object.
    Replaced {
        uid: Uid,
        created: Millis,
    },
}

/// The value of a `v` row. A deletion has neither index nor extent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Version {
    pub(super) flags: ChangeFlags,
    pub(super) origin: Origin,
    /// The entry that has the write.
    pub(super) index: u64,
    pub(super) extent: Extent,
}

impl Version {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(48);
        let head = |origin: u64| origin << FLAG_BITS | flag_bits(self.flags);
        match self.origin {
            Origin::Deleted => {
                put_numbers(&mut out, [head(0)]);
                return out;
            }
            Origin::Spliced => put_numbers(&mut out, [head(1)]),
            Origin::Created { time, command, write } => {
                put_numbers(&mut out, [head(2), time.0, command as u64, write as u64]);
            }
            Origin::Replaced { uid, created } => {
                put_numbers(&mut out, [head(3), created.0]);
                out.extend_from_slice(&uid.0.to_le_bytes());
            }
        }
        put_numbers(&mut out, [self.index]);
        self.extent.put(&mut out);
        out
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, Malformed> {
        let mut input = Decoder(value);
        let head = input.number()?;
        let flags = flags_of(head);
        let origin = match head >> FLAG_BITS {
            0 => {
                let origin = Origin::Deleted;
                let extent = Extent::default();
                return Ok(Self { flags, origin, index: 0, extent });
            }
            1 => Origin::Spliced,
            2 => Origin::Created {
                time: Millis(input.number()?),
                command: input.small()?,
                write: input.small()?,
            },
            3 => Origin::Replaced { created: Millis(input.number()?), uid: Uid(input.u128()?) },
            _ => return Err(Malformed),
        };
        Ok(Self { flags, origin, index: input.number()?, extent: Extent::decode(&mut input)? })
    }
}

/// One entry of the log.
#[derive(Clone, Debug, Default)]
pub(super) struct EntryItem {
    pub(super) index: u64,
    /// The revision before its first change, and so after its floor.
    pub(super) before: Revision,
    /// The log's time after it.
    pub(super) time: Millis,
    /// The number of jumps that the log's time has made so far (`time_jumps::range_of`).
    pub(super) range: u64,
    /// Where its frame begins in its file.
    pub(super) offset: u64,
    /// The number of revisions that the entry has made.
    pub(super) changes: u64,
    /// The write that made each change, counted over all commands. Empty if these are the first
    /// writes.
    pub(super) writes: Vec<usize>,
}

impl EntryItem {
    pub(super) fn revision(&self) -> Revision {
        Revision(self.before.0 + self.changes)
    }

    pub(super) fn has(&self, revision: Revision) -> bool {
        self.before < revision && revision <= self.revision()
    }

    /// The write that made `revision`, which the entry must have.
    pub(super) fn write_of(&self, revision: Revision) -> usize {
        let change = usize::try_from(revision.0 - self.before.0 - 1).unwrap_or(usize::MAX);
        self.writes.get(change).copied().unwrap_or(change)
    }

    /// Whether it can be stored as a difference from `previous`.
    pub(super) fn continues(&self, previous: &Self) -> bool {
        (self.before, self.range) == (previous.revision(), previous.range)
            && self.time >= previous.time
            && self.offset >= previous.offset
    }

    pub(super) fn key(&self) -> Vec<u8> {
        entries_key(self.before, self.index)
    }

    /// Appends the entry to a row. Without `previous` it is the first.
    pub(super) fn put(&self, out: &mut Vec<u8>, previous: Option<&Self>) {
        if previous.is_none() {
            put_numbers(out, [self.range]);
        }
        let (time, offset) = previous.map_or((0, 0), |previous| (previous.time.0, previous.offset));
        let changes = self.changes << 1 | u64::from(!self.writes.is_empty());
        put_numbers(out, [self.time.0 - time, (self.offset - offset) / ALIGN as u64, changes]);
        let mut previous = 0;
        for write in &self.writes {
            put_numbers(out, [(write - previous) as u64]);
            previous = *write;
        }
    }

    /// Decodes an `e` row, oldest first. It has at least one entry.
    pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<Vec<Self>, Malformed> {
        let mut key = Decoder(key.get(1..).ok_or(Malformed)?);
        let mut before = key.descending()?;
        let first = key.descending()?;
        let mut input = Decoder(value);
        let range = input.number()?;
        let mut entries = Vec::new();
        let mut time = 0;
        let mut offset = 0;
        while entries.is_empty() || !input.0.is_empty() {
            let [later, further, changes] = input.numbers()?;
            time = later.checked_add(time).ok_or(Malformed)?;
            offset = further.saturating_mul(ALIGN as u64).checked_add(offset).ok_or(Malformed)?;
            let mut writes: Vec<usize> = Vec::new();
            // The lowest bit says whether a list of writes follows. The other bits count the
            // changes.
            for _ in 0..(changes >> 1) * (changes & 1) {
                writes.push(input.small()? + writes.last().unwrap_or(&0));
            }
            entries.push(Self {
                index: first + entries.len() as u64,
                before: Revision(before),
                time: Millis(time),
                range,
                offset,
                changes: changes >> 1,
                writes,
            });
            before = before.checked_add(changes >> 1).ok_or(Malformed)?;
        }
        Ok(entries)
    }
}

/// One change in a list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Posting {
    pub(crate) revision: Revision,
    pub(crate) flags: ChangeFlags,
    /// For a deletion in an `l` row, a revision that is not after the object's creation.
    pub(super) created: Revision,
}

impl Posting {
    /// Appends the change to a row whose last revision is `previous`.
    pub(super) fn put(&self, out: &mut Vec<u8>, previous: Revision) {
        put_numbers(out, [(self.revision.0 - previous.0) << FLAG_BITS | flag_bits(self.flags)]);
        if self.flags.is_deletion {
            put_numbers(out, [self.revision.0 - self.created.0]);
        }
    }

    /// Decodes an `l` row, oldest first.
    pub(super) fn decode(first: Revision, value: &[u8]) -> Result<Vec<Self>, Malformed> {
        let mut input = Decoder(value);
        let mut revision = first.0;
        let mut postings = Vec::with_capacity(value.len());
        while !input.0.is_empty() {
            let head = input.number()?;
            revision = revision.checked_add(head >> FLAG_BITS).ok_or(Malformed)?;
            let flags = flags_of(head);
            let lifetime = if flags.is_deletion { input.number()? } else { 0 };
            let created = Revision(revision.checked_sub(lifetime).ok_or(Malformed)?);
            postings.push(Self { revision: Revision(revision), flags, created });
        }
        Ok(postings)
    }
}

/// What the changes of a list have in common.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Term<'a> {
    All,
    Resource(&'a str),
    Namespace(&'a str),
    ResourceInNamespace(&'a str, &'a str),
    /// The user name of a client. Components have no lists.
    Client(&'a str),
}

impl Term<'_> {
    /// Appends the prefix of the list's rows.
    pub(super) fn put(self, out: &mut Vec<u8>) {
        let (tag, first, second) = match self {
            Self::All => (b'a', "", ""),
            Self::Resource(resource) => (b'r', resource, ""),
            Self::Namespace(namespace) => (b'n', namespace, ""),
            Self::ResourceInNamespace(resource, namespace) => (b'p', resource, namespace),
            Self::Client(user) => (b'c', user, ""),
        };
        out.extend_from_slice(&[b'l', tag]);
        put_text(out, first);
        put_text(out, second);
    }
}

/// The prefix of an object's `v` rows.
pub(super) fn versions_prefix(key: &Key) -> Vec<u8> {
    let mut out =
        Vec::with_capacity(32 + key.resource.len() + key.namespace.len() + key.name.len());
    put_key(&mut out, key);
    let hash = blake3::hash(&out);
    out.clear();
    out.push(b'v');
    out.extend_from_slice(&hash.as_bytes()[..VERSIONS_PREFIX_BYTES - 1]);
    out
}

pub(super) fn base_key(base: BasePosition, key: &Key) -> Vec<u8> {
    let mut out = with_descending(with_descending(vec![b'b'], base.revision.0), base.index);
    put_key(&mut out, key);
    out
}

pub(super) fn entries_key(before: Revision, index: u64) -> Vec<u8> {
    with_descending(with_descending(ENTRIES.to_vec(), before.0), index)
}

/// Appends `number` as its length and its bytes, both inverted.
///
/// A larger number therefore sorts first. For example, 256 becomes `fd fe ff`, and 1 becomes `fe
/// fe`.
pub(super) fn with_descending(mut key: Vec<u8>, number: u64) -> Vec<u8> {
    let zeros = number.to_be_bytes().into_iter().take_while(|byte| *byte == 0).count();
    key.push(!u8::try_from(size_of::<u64>() - zeros).expect("a number has at most 8 bytes"));
    key.extend_from_slice(&(!number).to_be_bytes()[zeros..]);
    key
}

/// The revision that follows `prefix` in a key.
pub(super) fn revision_after(prefix: &[u8], key: &[u8]) -> Result<Revision, Malformed> {
    Decoder(key.strip_prefix(prefix).ok_or(Malformed)?).descending().map(Revision)
}

/// Whether no read needs the row, if the index begins at a base snapshot of the revision `floor`.
pub(super) fn is_expired(key: &[u8], value: &[u8], floor: Revision) -> bool {
    // A reader must find a damaged row, so that the index is rebuilt.
    floor > Revision(0) && is_older(key, value, floor).unwrap_or(false)
}

/// Whether a base snapshot of the revision `floor` replaces all that the row describes. The key of
/// an `l` or `e` row names only its first item, so the later items are checked too.
fn is_older(key: &[u8], value: &[u8], floor: Revision) -> Result<bool, Malformed> {
    let mut input = Decoder(key);
    Ok(match input.take(1)? {
        b"v" => {
            input.take(VERSIONS_PREFIX_BYTES - 1)?;
            input.descending()? <= floor.0
        }
        b"l" => {
            input.take(1)?;
            input.skip_texts(2)?;
            let first = Revision(input.descending()?);
            first <= floor
                && Posting::decode(first, value)?.iter().all(|posting| posting.revision <= floor)
        }
        b"b" => input.descending()? < floor.0,
        b"e" => {
            input.descending()? < floor.0
                && EntryItem::decode(key, value)?.iter().all(|entry| entry.revision() < floor)
        }
        _ => false,
    })
}

fn flag_bits(flags: ChangeFlags) -> u64 {
    u64::from(flags.is_deletion)
        | u64::from(flags.is_of_client) << 1
        | u64::from(flags.is_warning) << 2
}

fn flags_of(bits: u64) -> ChangeFlags {
    ChangeFlags {
        is_deletion: bits & 1 != 0,
        is_of_client: bits & 2 != 0,
        is_warning: bits & 4 != 0,
    }
}

fn put_key(out: &mut Vec<u8>, key: &Key) {
    for part in [&key.resource, &key.namespace, &key.name] {
        put_text(out, part);
    }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_numbers(out, [text.len() as u64]);
    out.extend_from_slice(text.as_bytes());
}

/// Appends each number as unsigned LEB128: seven bits in each byte, whose high bit says that more
/// follow.
fn put_numbers<const N: usize>(out: &mut Vec<u8>, numbers: [u64; N]) {
    for mut number in numbers {
        while number >= 0x80 {
            out.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        out.push(number.to_le_bytes()[0]);
    }
}

impl Decoder<'_> {
    fn number(&mut self) -> Result<u64, Malformed> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.take(1)?[0];
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Malformed)
    }

    fn numbers<const N: usize>(&mut self) -> Result<[u64; N], Malformed> {
        let mut numbers = [0; N];
        for number in &mut numbers {
            *number = self.number()?;
        }
        Ok(numbers)
    }

    /// Reads a length or a position within an entry.
    fn small(&mut self) -> Result<usize, Malformed> {
        u32::try_from(self.number()?).map(|number| number as usize).map_err(|_| Malformed)
    }

    fn descending(&mut self) -> Result<u64, Malformed> {
        let length = !self.take(1)?[0];
        let bytes = self.take(length.into())?;
        Ok(bytes.iter().fold(0, |number, byte| number << 8 | u64::from(!byte)))
    }

    fn skip_texts(&mut self, count: usize) -> Result<(), Malformed> {
        for _ in 0..count {
            let length = self.small()?;
            self.take(length)?;
        }
        Ok(())
    }
}

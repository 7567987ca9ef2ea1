//! Record version 2. Changing this file changes the format.
//!
//! ```text
//! record    = 2:u8 flags:u8 time:n epoch:n floor:n list(command)      flag 1: sets_time
//! command   = part(id:u128 actor:text agent:text note:text cause:n read:n read_index:n writes:n)
//!             part(write)*
//! part      = length:u32 content
//! write     = resource:text namespace:text name:text condition change
//! condition = 0:u8 (absent) | 1:u8 (exists) | 2:u8 revision:n
//! change    = 0:u8 body:text hole:n facet                             put
//!           | 1:u8                                                    delete
//!           | 2:u8                                                    check
//!           | 3:u8 list(from:n keep:n insert:n) inserted:text hole:n crc32c:u32 facet
//!           | 4:u8 uid:u128 second:n body:text hole:n facet           put with an identity
//! facet     = flags:u8 [labels] [owners] [fields] [amounts] [deleting:n] generation:n
//! labels    = list(key:text value:text)                               and so are fields
//! owners    = list(uid:u128 flags:u8 kind:text name:text)           flags 1: controller, 2: block
//! amounts   = list(name:text amount:n)                                two's complement
//! list(x)   = count:n x*
//! text      = length:n bytes
//! ```
//!
//! `n` is an unsigned LEB128 number, and the other numbers are little endian. A facet's flags 1 to
//! 16 say which of its optional parts follow, and 32 is `finalizers`. A missing list is empty in a
//! put and unchanged in a splice. Each part can be decoded alone, so an index can point to it.
//!
//! A splice is often smaller than the fixed fields of an rkyv archive, so records have an encoding
//! of their own, with numbers of variable length. The fold never reads a command's note, so notes
//! can grow without a new format.
use super::error::RecordError;
use crate::cluster::Format;
use crate::command::{Change, Command, CommandId, Condition, Entry, Write};
use crate::object::facet::{Facet, Owner};
use crate::object::fields::Fields;
use crate::object::key::Key;
use crate::object::{Body, Identity, Uid};
use crate::revision::{Millis, Revision};
use crate::splice::{FacetChange, Piece, Splice};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;

type Pair = (Box<str>, Box<str>);

/// Where the contents of the parts are in a record.
#[derive(Debug, Default)]
pub struct Outline {
    /// Each command, with its positions in `writes`.
    pub commands: Vec<(Range<usize>, Range<usize>)>,
    /// The writes of all commands.
    pub writes: Vec<Range<usize>>,
}

impl Outline {
    /// Decodes no write. Returns `None` for an invalid record, or one of another version.
    #[must_use]
    pub fn of_version_2(record: &Bytes) -> Option<Self> {
        let mut input = Decoder { record, rest: record.strip_prefix(&[Format::V2.0])? };
        let [_sets_time] = input.flags()?;
        let [_time, _epoch, _floor, commands] = [(); 4].map(|()| input.number());

        let mut outline = Self::default();
        for _ in 0..commands? {
            let command = input.skip_part()?;
            // The count of writes follows the id, three texts and three numbers.
            let mut head = Decoder { record, rest: &record[command.clone()] };
            head.array::<16>()?;
            let [_actor, _agent, _note] = [(); 3].map(|()| head.bytes());
            let [_cause, _read, _read_index, writes] = [(); 4].map(|()| head.number());

            let first = outline.writes.len();
            for _ in 0..writes? {
                outline.writes.push(input.skip_part()?);
            }
            outline.commands.push((command, first..outline.writes.len()));
        }
        input.rest.is_empty().then_some(outline)
    }
}

/// Decodes the content of a write's part. Returns `None` if it is invalid.
#[must_use]
pub fn decode_write(content: &Bytes) -> Option<Write> {
    let mut input = Decoder { record: content, rest: content };
    input.write().filter(|_| input.rest.is_empty())
}

/// Decodes the content of a command's part, which has no writes.
pub(super) fn decode_command(content: &Bytes) -> Option<Command> {
    Decoder { record: content, rest: content }.command_head().map(|(command, _)| command)
}

pub(super) fn encode(entry: &Entry, capacity: usize) -> Vec<u8> {
    let mut out = Encoder(Vec::with_capacity(capacity));
    out.0.push(Format::V2.0);
    out.flags([entry.sets_time]);
    out.numbers([entry.time.0, entry.epoch, entry.floor.0]);
    out.list(&entry.commands, Encoder::command);
    out.0
}

pub(super) fn decode(record: &Bytes) -> Result<Entry, RecordError> {
    let mut input = Decoder { record, rest: &record[1..] };
    let entry = input.entry().filter(|_| input.rest.is_empty());
    entry.ok_or_else(|| {
        let offset = record.len() - input.rest.len();
        RecordError::Damaged(format!("it is invalid near byte {offset}"))
    })
}

struct Encoder(Vec<u8>);

impl Encoder {
    fn command(&mut self, command: &Command) {
        self.part(|out| {
            out.0.extend_from_slice(&command.id.0.to_le_bytes());
            out.texts([&command.actor, &command.agent, &command.note]);
            out.numbers([command.cause.0, command.read.0, command.read_index]);
            out.numbers([command.writes.len() as u64]);
        });
        for write in &command.writes {
            self.part(|out| out.write(write));
        }
    }

    fn write(&mut self, Write { key, condition, change }: &Write) {
        self.texts([&key.resource, &key.namespace, &key.name]);
        match condition {
            Condition::Absent => self.0.push(0),
            Condition::Exists => self.0.push(1),
            Condition::Revision(revision) => self.numbers([2, revision.0]),
        }
        match change {
            Change::Put(body) => {
                if let Some(Identity { uid, second }) = body.identity {
                    self.0.push(4);
                    self.0.extend_from_slice(&uid.0.to_le_bytes());
                    self.numbers([second]);
                } else {
                    self.0.push(0);
                }
                self.bytes(&body.text);
                self.numbers([body.hole.into()]);
                self.facet(&FacetParts::of_put(&body.facet));
            }
            Change::Delete => self.0.push(1),
            Change::Check => self.0.push(2),
            Change::Splice(splice) => {
                self.0.push(3);
                self.list(&splice.pieces, |out, piece| {
                    out.numbers([piece.from, piece.keep, piece.insert].map(u64::from));
                });
                self.bytes(&splice.inserted);
                self.numbers([splice.hole.into()]);
                self.0.extend_from_slice(&splice.checksum.to_le_bytes());
                self.facet(&FacetParts::of_splice(&splice.facet));
            }
        }
    }

    fn facet(&mut self, facet: &FacetParts<'_>) {
        let FacetParts { labels, owners, fields, amounts, deleting, .. } = *facet;
        self.flags([
            labels.is_some(),
            owners.is_some(),
            fields.is_some(),
            amounts.is_some(),
            deleting.is_some(),
            facet.finalizers,
        ]);

        self.optional_list(labels, |out, (key, value)| out.texts([key, value]));
        self.optional_list(owners, |out, owner| {
            out.0.extend_from_slice(&owner.uid.to_le_bytes());
            out.flags([owner.controller, owner.block]);
            out.texts([&owner.kind, &owner.name]);
        });
        if let Some(fields) = fields {
            self.numbers([fields.len() as u64]);
            fields.iter().for_each(|(path, value)| self.texts([path, value]));
        }
        self.optional_list(amounts, |out, (name, amount)| {
            out.texts([name]);
            out.numbers([amount.cast_unsigned()]);
        });
        self.numbers(deleting);
        self.numbers([facet.generation]);
    }

    fn part(&mut self, content: impl FnOnce(&mut Self)) {
        let start = self.0.len() + size_of::<u32>();
        self.0.resize(start, 0);
        content(self);
        let length = u32::try_from(self.0.len() - start).expect("a part is smaller than 4 GiB");
        self.0[start - size_of::<u32>()..start].copy_from_slice(&length.to_le_bytes());
    }

    fn optional_list<T>(&mut self, items: Option<&[T]>, item: impl Fn(&mut Self, &T)) {
        if let Some(items) = items {
            self.list(items, item);
        }
    }

    fn list<T>(&mut self, items: &[T], item: impl Fn(&mut Self, &T)) {
        self.numbers([items.len() as u64]);
        for one in items {
            item(self, one);
        }
    }

    fn texts<const N: usize>(&mut self, texts: [&str; N]) {
        for text in texts {
            self.bytes(text.as_bytes());
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.numbers([bytes.len() as u64]);
        self.0.extend_from_slice(bytes);
    }

    fn flags<const N: usize>(&mut self, flags: [bool; N]) {
        self.0.push(flags.iter().rev().fold(0, |byte, flag| byte << 1 | u8::from(*flag)));
    }

    fn numbers(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for mut number in numbers {
            while number >= 0x80 {
                self.0.push(number.to_le_bytes()[0] | 0x80);
                number >>= 7;
            }
            self.0.push(number.to_le_bytes()[0]);
        }
    }
}

/// A facet or its change, borrowed for encoding.
#[derive(Clone, Copy)]
struct FacetParts<'a> {
    labels: Option<&'a [Pair]>,
    owners: Option<&'a [Owner]>,
    fields: Option<&'a Fields>,
    amounts: Option<&'a [(Box<str>, i64)]>,
    deleting: Option<u64>,
    finalizers: bool,
    generation: u64,
}

impl<'a> FacetParts<'a> {
    fn of_put(facet: &'a Facet) -> Self {
        fn filled<T>(list: &[T]) -> Option<&[T]> {
            (!list.is_empty()).then_some(list)
        }
        Self {
            labels: filled(&facet.labels),
            owners: filled(&facet.owners),
            fields: (!facet.fields.is_empty()).then_some(&facet.fields),
            amounts: filled(&facet.amounts),
            deleting: facet.deleting,
            finalizers: facet.finalizers,
            generation: facet.generation,
        }
    }

    fn of_splice(change: &'a FacetChange) -> Self {
        Self {
            labels: change.labels.as_deref(),
            owners: change.owners.as_deref(),
            fields: change.fields.as_ref(),
            amounts: change.amounts.as_deref(),
            deleting: change.deleting,
            finalizers: change.finalizers,
            generation: change.generation,
        }
    }
}

/// Each method returns `None` for invalid input.
struct Decoder<'a> {
    record: &'a Bytes,
    rest: &'a [u8],
}

impl<'a> Decoder<'a> {
    fn entry(&mut self) -> Option<Entry> {
        let [sets_time] = self.flags()?;
        Some(Entry {
            sets_time,
            time: Millis(self.number()?),
            epoch: self.number()?,
            floor: Revision(self.number()?),
            commands: self.list(Self::command)?,
        })
    }

    fn command(&mut self) -> Option<Command> {
        let (command, count) = self.part(Self::command_head)?;
        Some(Command { writes: self.items(count, |input| input.part(Self::write))?, ..command })
    }

    /// Returns the command without its writes, and their number.
    fn command_head(&mut self) -> Option<(Command, u64)> {
        let command = Command {
            id: CommandId(u128::from_le_bytes(self.array()?)),
            actor: self.text()?.into(),
            agent: self.text()?.into(),
            note: self.text()?.into(),
            cause: Revision(self.number()?),
            read: Revision(self.number()?),
            read_index: self.number()?,
            writes: Vec::new(),
        };
        Some((command, self.number()?))
    }

    fn write(&mut self) -> Option<Write> {
        let key = Key::new(self.text()?, self.text()?, self.text()?);
        let condition = match self.array()? {
            [0] => Condition::Absent,
            [1] => Condition::Exists,
            [2] => Condition::Revision(Revision(self.number()?)),
            _ => return None,
        };
        let change = match self.array()? {
            [0] => Change::Put(self.body()?),
            [1] => Change::Delete,
            [2] => Change::Check,
            [3] => Change::Splice(Arc::new(self.splice()?)),
            [4] => {
                let uid = Uid(u128::from_le_bytes(self.array()?));
                let identity = Some(Identity { uid, second: self.number()? });
                Change::Put(Body { identity, ..self.body()? })
            }
            _ => return None,
        };
        Some(Write { key, condition, change })
    }

    fn body(&mut self) -> Option<Body> {
        let text = self.record.slice_ref(self.bytes()?);
        let hole = self.offset().filter(|hole| *hole as usize <= text.len())?;
        let parts = self.facet()?;
        let facet = Facet {
            labels: parts.labels.unwrap_or_default(),
            owners: parts.owners.unwrap_or_default(),
            fields: parts.fields.unwrap_or_default(),
            amounts: parts.amounts.unwrap_or_default(),
            deleting: parts.deleting,
            finalizers: parts.finalizers,
            generation: parts.generation,
        };
        Some(Body { text, hole, facet: facet.into(), identity: None })
    }

    fn splice(&mut self) -> Option<Splice> {
        let piece = |input: &mut Self| {
            Some(Piece { from: input.offset()?, keep: input.offset()?, insert: input.offset()? })
        };
        Some(Splice {
            pieces: self.list(piece)?,
            inserted: self.record.slice_ref(self.bytes()?),
            hole: self.offset()?,
            checksum: u32::from_le_bytes(self.array()?),
            facet: self.facet()?,
        })
    }

    fn facet(&mut self) -> Option<FacetChange> {
        let [labels, owners, fields, amounts, deleting, finalizers] = self.flags()?;
        let pair = |input: &mut Self| Some((input.text()?.into(), input.text()?.into()));
        let amount = |input: &mut Self| Some((input.text()?.into(), input.number()?.cast_signed()));
        Some(FacetChange {
            labels: if labels { Some(self.list(pair)?.into()) } else { None },
            owners: if owners { Some(self.list(Self::owner)?.into()) } else { None },
            fields: if fields { Some(self.fields()?) } else { None },
            amounts: if amounts { Some(self.list(amount)?.into()) } else { None },
            deleting: if deleting { Some(self.number()?) } else { None },
            finalizers,
            generation: self.number()?,
        })
    }

    fn fields(&mut self) -> Option<Fields> {
        (0..self.number()?).map(|_| Some((self.text()?, self.text()?))).collect()
    }

    fn owner(&mut self) -> Option<Owner> {
        let uid = u128::from_le_bytes(self.array()?);
        let [controller, block] = self.flags()?;
        Some(Owner { uid, controller, block, kind: self.text()?.into(), name: self.text()?.into() })
    }

    fn part<T>(&mut self, content: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let length = u32::from_le_bytes(self.array()?) as usize;
        let mut part = Self { record: self.record, rest: self.rest.split_off(..length)? };
        content(&mut part).filter(|_| part.rest.is_empty())
    }

    /// Returns the range of the part's content. The input must end where the record ends.
    fn skip_part(&mut self) -> Option<Range<usize>> {
        let length = u32::from_le_bytes(self.array()?) as usize;
        let start = self.record.len() - self.rest.len();
        self.rest.split_off(..length).map(|_| start..start + length)
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = self.number()?;
        self.items(count, item)
    }

    fn items<T>(&mut self, count: u64, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        /// A damaged count must not reserve much memory.
        const RESERVED_MAX: usize = 1_024;
        let mut items = Vec::with_capacity(usize::try_from(count).ok()?.min(RESERVED_MAX));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.bytes()?).ok()
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.offset()? as usize;
        self.rest.split_off(..length)
    }

    fn flags<const N: usize>(&mut self) -> Option<[bool; N]> {
        let [byte] = self.array()?;
        (byte >> N == 0).then(|| std::array::from_fn(|bit| byte >> bit & 1 == 1))
    }

    fn offset(&mut self) -> Option<u32> {
        u32::try_from(self.number()?).ok()
    }

    fn number(&mut self) -> Option<u64> {
        let mut number = 0_u128;
        for shift in (0..u64::BITS).step_by(7) {
            let [byte] = self.array()?;
            number |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return u64::try_from(number).ok();
            }
        }
        None
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*array)
    }
}

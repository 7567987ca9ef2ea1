//! Record version 1. Changing this file changes the format.
//!
//! A record is one version byte and an rkyv archive (0.8, little endian, unaligned) of `EntryV1`.
//! Decoding validates the archive before use. The structs borrow from the commands, so encoding
//! copies a text once.
#![cfg_attr(not(feature = "testing"), allow(dead_code, reason = "only tests encode entries"))]
use super::error::RecordError;
use crate::command::{Change, Command, CommandId, Condition, Entry, Write};
use crate::object::Body;
use crate::object::facet::{Facet, Owner};
use crate::object::key::Key;
use crate::revision::{Millis, Revision};
use bytes::Bytes;
use rkyv::rancor;
use rkyv::with::{AsVec, InlineAsBox};
use rkyv::{Archive, Archived, Serialize};
use std::sync::Arc;

/// Bytes of a record without its commands.
pub(super) const ENTRY_HEAD_BYTES: usize = 1 + size_of::<ArchivedEntryV1<'_>>();

#[derive(Archive, Serialize)]
struct EntryV1<'a> {
    time: u64,
    epoch: u64,
    commands: Vec<CommandV1<'a>>,
}

#[derive(Archive, Serialize)]
struct CommandV1<'a> {
    id: u128,
    #[rkyv(with = InlineAsBox)]
    actor: &'a str,
    #[rkyv(with = InlineAsBox)]
    agent: &'a str,
    cause: u64,
    read: u64,
    #[rkyv(with = InlineAsBox)]
    note: &'a str,
    writes: Vec<WriteV1<'a>>,
}

#[derive(Archive, Serialize)]
struct WriteV1<'a> {
    #[rkyv(with = InlineAsBox)]
    resource: &'a str,
    #[rkyv(with = InlineAsBox)]
    namespace: &'a str,
    #[rkyv(with = InlineAsBox)]
    name: &'a str,
    condition: ConditionV1,
    change: ChangeV1<'a>,
}

#[derive(Archive, Serialize)]
enum ConditionV1 {
    Absent,
    Exists,
    Revision(u64),
}

#[derive(Archive, Serialize)]
enum ChangeV1<'a> {
    Put {
        #[rkyv(with = AsVec)]
        text: &'a [u8],
        hole: u32,
        facet: FacetV1<'a>,
    },
    Delete,
}

/// The fields of `Facet` in version 1. Later fields need a new version.
#[derive(Archive, Serialize)]
struct FacetV1<'a> {
    #[rkyv(with = AsVec)]
    labels: &'a [(Box<str>, Box<str>)],
    owners: Vec<OwnerV1<'a>>,
    fields: Vec<(Box<str>, Box<str>)>,
    #[rkyv(with = AsVec)]
    amounts: &'a [(Box<str>, i64)],
    deleting: Option<u64>,
    finalizers: bool,
    generation: u64,
}

#[derive(Archive, Serialize)]
struct OwnerV1<'a> {
    uid: u128,
    controller: bool,
    block: bool,
    #[rkyv(with = InlineAsBox)]
    kind: &'a str,
    #[rkyv(with = InlineAsBox)]
    name: &'a str,
}

pub(super) fn decode(bytes: &Bytes) -> Result<Entry, RecordError> {
    let damaged = |error: rancor::Error| RecordError::Damaged(error.to_string());
    let v1 = rkyv::access::<ArchivedEntryV1<'_>, rancor::Error>(&bytes[1..]).map_err(damaged)?;
    let commands = v1.commands.iter().map(|v1| command(v1, bytes)).collect::<Result<_, _>>()?;
    Ok(Entry::new(Millis(v1.time.into()), v1.epoch.into(), commands))
}

/// Returns the bytes that a command takes in a record of version 1. Limits count these bytes in
/// every format.
#[must_use]
pub fn command_size(command: &Command) -> usize {
    let texts = command.actor.len() + command.agent.len() + command.note.len();
    size_of::<ArchivedCommandV1<'_>>()
        + texts
        + command.writes.iter().map(write_size).sum::<usize>()
}

/// Returns the bytes that a write takes in a record of version 1. A splice counts with the whole
/// text that it yields.
#[must_use]
pub fn write_size(Write { key, change, .. }: &Write) -> usize {
    let body = match change {
        Change::Put(body) => body.text.len() + facet_size(&body.facet),
        Change::Splice(splice) => {
            let text = u32::try_from(splice.text_bytes()).unwrap_or(u32::MAX) as usize;
            text + facet_size(&splice.facet.apply(&Arc::default()))
        }
        Change::Delete | Change::Check => 0,
    };
    size_of::<ArchivedWriteV1<'_>>()
        + key.resource.len()
        + key.namespace.len()
        + key.name.len()
        + body
}

/// Returns the bytes that a facet adds to a write. With many short labels, they exceed the bytes of
/// the JSON.
#[must_use]
pub fn facet_size(facet: &Facet) -> usize {
    const TEXT: usize = size_of::<Archived<Box<str>>>();
    let labels = facet.labels.iter().map(|(key, value)| (&**key, &**value));
    let pairs =
        labels.chain(facet.fields.iter()).map(|(key, value)| 2 * TEXT + key.len() + value.len());
    let owners = facet
        .owners
        .iter()
        .map(|owner| size_of::<ArchivedOwnerV1<'_>>() + owner.kind.len() + owner.name.len());
    let amounts =
        facet.amounts.iter().map(|(name, amount)| TEXT + name.len() + size_of_val(amount));
    pairs.chain(owners).chain(amounts).sum()
}

/// Encodes a facet for snapshots and checkpoints.
///
/// # Errors
/// If it exceeds rkyv's offset range.
pub fn encode_facet(facet: &Facet) -> Result<Vec<u8>, RecordError> {
    let archive = rkyv::to_bytes::<rancor::Error>(&facet_v1(facet));
    archive.map(|bytes| bytes.to_vec()).map_err(|error| RecordError::Damaged(error.to_string()))
}

/// The inverse of [`encode_facet`].
///
/// # Errors
/// If the bytes fail rkyv's check.
pub fn decode_facet(bytes: &[u8]) -> Result<Facet, RecordError> {
    let v1 = rkyv::access::<ArchivedFacetV1<'_>, rancor::Error>(bytes);
    v1.map(facet).map_err(|error| RecordError::Damaged(error.to_string()))
}

fn facet_v1(facet: &Facet) -> FacetV1<'_> {
    let owners = facet.owners.iter().map(|owner| OwnerV1 {
        uid: owner.uid,
        controller: owner.controller,
        block: owner.block,
        kind: &owner.kind,
        name: &owner.name,
    });
    FacetV1 {
        labels: &facet.labels,
        owners: owners.collect(),
        fields: facet.fields.iter().map(|(path, value)| (path.into(), value.into())).collect(),
        amounts: &facet.amounts,
        deleting: facet.deleting,
        finalizers: facet.finalizers,
        generation: facet.generation,
    }
}

fn facet(v1: &ArchivedFacetV1<'_>) -> Facet {
    let pair = |pair: &Archived<(Box<str>, Box<str>)>| (pair.0.get().into(), pair.1.get().into());
    let owners = v1.owners.iter().map(|v1| Owner {
        uid: v1.uid.into(),
        controller: v1.controller,
        block: v1.block,
        kind: v1.kind.get().into(),
        name: v1.name.get().into(),
    });
    Facet {
        labels: v1.labels.iter().map(pair).collect(),
        owners: owners.collect(),
        fields: v1.fields.iter().map(|field| (field.0.get(), field.1.get())).collect(),
        amounts: v1.amounts.iter().map(|amount| (amount.0.get().into(), amount.1.into())).collect(),
        deleting: v1.deleting.as_ref().map(u64::from),
        finalizers: v1.finalizers,
        generation: v1.generation.into(),
    }
}

fn command(v1: &ArchivedCommandV1<'_>, record: &Bytes) -> Result<Command, RecordError> {
    Ok(Command {
        id: CommandId(v1.id.into()),
        actor: v1.actor.get().into(),
        agent: v1.agent.get().into(),
        cause: Revision(v1.cause.into()),
        read: Revision(v1.read.into()),
        read_index: 0,
        note: v1.note.get().into(),
        writes: v1.writes.iter().map(|v1| write(v1, record)).collect::<Result<_, _>>()?,
    })
}

fn write(v1: &ArchivedWriteV1<'_>, record: &Bytes) -> Result<Write, RecordError> {
    let change = match &v1.change {
        ArchivedChangeV1::Put { text, hole, .. } if hole.to_native() as usize > text.len() => {
            return Err(RecordError::Damaged(format!(
                "metadata offset {hole} is outside the object's {} bytes",
                text.len()
            )));
        }
        ArchivedChangeV1::Put { text, hole, facet: facet_of } => Change::Put(Body {
            text: record.slice_ref(text),
            hole: hole.into(),
            facet: facet(facet_of).into(),
            identity: None,
        }),
        ArchivedChangeV1::Delete => Change::Delete,
    };
    Ok(Write {
        key: Key::new(&v1.resource, &v1.namespace, &v1.name),
        condition: match v1.condition {
            ArchivedConditionV1::Absent => Condition::Absent,
            ArchivedConditionV1::Exists => Condition::Exists,
            ArchivedConditionV1::Revision(revision) => {
                Condition::Revision(Revision(revision.into()))
            }
        },
        change,
    })
}

/// Tests of the readers need records of this version.
#[cfg(any(test, feature = "testing"))]
pub(super) mod testing {
    use crate::record::v1::*;

    /// Encodes an entry as a record of version 1, which drops `Command::read_index`. Returns `None`
    /// if it has a splice, a check, a floor or `sets_time`.
    #[must_use]
    pub fn encode_version_1(entry: &Entry) -> Option<Bytes> {
        if entry.sets_time || entry.floor != Revision(0) {
            return None;
        }
        let commands = entry.commands.iter().map(command_v1).collect::<Option<_>>()?;
        let v1 = EntryV1 { time: entry.time.0, epoch: entry.epoch, commands };
        let version = vec![crate::cluster::Format::V1.0];
        rkyv::api::high::to_bytes_in::<_, rancor::Error>(&v1, version).ok().map(Bytes::from)
    }

    fn command_v1(command: &Command) -> Option<CommandV1<'_>> {
        Some(CommandV1 {
            id: command.id.0,
            actor: &command.actor,
            agent: &command.agent,
            cause: command.cause.0,
            read: command.read.0,
            note: &command.note,
            writes: command.writes.iter().map(write_v1).collect::<Option<_>>()?,
        })
    }

    fn write_v1(write: &Write) -> Option<WriteV1<'_>> {
        Some(WriteV1 {
            resource: &write.key.resource,
            namespace: &write.key.namespace,
            name: &write.key.name,
            condition: match write.condition {
                Condition::Absent => ConditionV1::Absent,
                Condition::Exists => ConditionV1::Exists,
                Condition::Revision(revision) => ConditionV1::Revision(revision.0),
            },
            change: match &write.change {
                Change::Put(body) => ChangeV1::Put {
                    text: &body.text,
                    hole: body.hole,
                    facet: facet_v1(&body.facet),
                },
                Change::Delete => ChangeV1::Delete,
                Change::Check | Change::Splice(_) => return None,
            },
        })
    }
}

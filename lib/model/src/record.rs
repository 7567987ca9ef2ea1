//! The binary format of a log entry. Changing this file changes the format, and every existing log
//! must remain readable.
//!
//! A record is one version byte and an rkyv archive (0.8, little endian, unaligned) of `EntryV1`.
//! Decoding validates the archive before use. The structs borrow from the commands, so encoding
//! copies a text once.
use crate::command::{Change, Command, CommandId, Condition, Entry, Write};
use crate::object::Body;
use crate::object::facet::{Facet, Owner};
use crate::object::key::Key;
use crate::revision::{Millis, Revision};
use bytes::Bytes;
use rkyv::rancor;
use rkyv::with::{AsVec, InlineAsBox};
use rkyv::{Archive, Archived, Serialize};

/// The format's version, the first byte of every record.
pub const VERSION: u8 = 1;
/// Bytes of a record without its commands.
const ENTRY_HEAD_BYTES: usize = 1 + size_of::<ArchivedEntryV1<'_>>();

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
    #[rkyv(with = AsVec)]
    fields: &'a [(Box<str>, Box<str>)],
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

/// Why a record cannot be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// Even the version byte is missing.
    #[error("the record is empty")]
    Empty,
    /// Written by a later Rutter.
    #[error("the record has version {0}, this binary reads up to {VERSION}")]
    Version(u8),
    /// The archive is invalid or too large.
    #[error("the record is damaged: {0}")]
    Damaged(String),
}

/// Encodes an entry.
///
/// # Errors
/// If it exceeds rkyv's offset range (2 GiB). Submitted entries are limited to a much smaller size.
pub fn encode(entry: &Entry) -> Result<Bytes, RecordError> {
    let v1 = EntryV1 {
        time: entry.time.0,
        epoch: entry.epoch,
        commands: entry.commands.iter().map(command_v1).collect(),
    };
    let mut bytes = Vec::with_capacity(
        ENTRY_HEAD_BYTES + entry.commands.iter().map(command_size).sum::<usize>(),
    );
    bytes.push(VERSION);
    let bytes = rkyv::api::high::to_bytes_in::<_, rancor::Error>(&v1, bytes);
    bytes.map(Bytes::from).map_err(|error| RecordError::Damaged(error.to_string()))
}

/// Decodes an entry. The texts of its bodies share the memory of `bytes`.
///
/// # Errors
/// If the version is unknown or the archive fails rkyv's validation.
pub fn decode(bytes: &Bytes) -> Result<Entry, RecordError> {
    let (version, archive) = bytes.split_first().ok_or(RecordError::Empty)?;
    if *version != VERSION {
        return Err(RecordError::Version(*version));
    }
    let damaged = |error: rancor::Error| RecordError::Damaged(error.to_string());
    let v1 = rkyv::access::<ArchivedEntryV1<'_>, rancor::Error>(archive).map_err(damaged)?;
    let commands = v1.commands.iter().map(|v1| command(v1, bytes)).collect::<Result<_, _>>()?;
    Ok(Entry { time: Millis(v1.time.into()), epoch: v1.epoch.into(), commands })
}

/// Returns the bytes that a command takes in a record.
#[must_use]
pub fn command_size(command: &Command) -> usize {
    let texts = command.actor.len() + command.agent.len() + command.note.len();
    size_of::<ArchivedCommandV1<'_>>()
        + texts
        + command.writes.iter().map(write_size).sum::<usize>()
}

/// Returns the bytes that a write takes in a record.
#[must_use]
pub fn write_size(Write { key, change, .. }: &Write) -> usize {
    let body = match change {
        Change::Put(body) => body.text.len() + facet_size(&body.facet),
        Change::Delete => 0,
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
    let pairs = facet
        .labels
        .iter()
        .chain(&facet.fields)
        .map(|(key, value)| 2 * TEXT + key.len() + value.len());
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

fn command_v1(command: &Command) -> CommandV1<'_> {
    CommandV1 {
        id: command.id.0,
        actor: &command.actor,
        agent: &command.agent,
        cause: command.cause.0,
        read: command.read.0,
        note: &command.note,
        writes: command.writes.iter().map(write_v1).collect(),
    }
}

fn write_v1(write: &Write) -> WriteV1<'_> {
    WriteV1 {
        resource: &write.key.resource,
        namespace: &write.key.namespace,
        name: &write.key.name,
        condition: match write.condition {
            Condition::Absent => ConditionV1::Absent,
            Condition::Exists => ConditionV1::Exists,
            Condition::Revision(revision) => ConditionV1::Revision(revision.0),
        },
        change: match &write.change {
            Change::Put(body) => {
                ChangeV1::Put { text: &body.text, hole: body.hole, facet: facet_v1(&body.facet) }
            }
            Change::Delete => ChangeV1::Delete,
        },
    }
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
        fields: &facet.fields,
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
        fields: v1.fields.iter().map(pair).collect(),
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn entry() -> Entry {
        let value = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x"}});
        let facet = Facet {
            labels: vec![("a".into(), "b".into())],
            fields: vec![("spec.x".into(), "y".into())],
            amounts: vec![("cpu".into(), 1)],
            owners: vec![Owner {
                uid: 1,
                controller: true,
                block: false,
                kind: "Job".into(),
                name: "j".into(),
            }],
            ..Facet::default()
        };
        let put = Change::Put(Body::new(&value, facet).expect("a body"));
        let key = Key::new("configmaps", "default", "x");
        let writes = vec![
            Write { key: key.clone(), condition: Condition::Absent, change: put },
            Write { key, condition: Condition::Revision(Revision(3)), change: Change::Delete },
        ];
        let command = Command {
            id: CommandId(5),
            actor: "admin".into(),
            agent: "kubectl".into(),
            cause: Revision(1),
            read: Revision(2),
            note: "".into(),
            writes,
        };
        Entry { time: Millis(1), epoch: 2, commands: vec![command] }
    }

    #[test]
    fn a_record_reads_back_and_has_the_computed_size() {
        let bytes = encode(&entry()).expect("encodes");
        assert_eq!(decode(&bytes), Ok(entry()));
        assert_eq!(bytes.len(), ENTRY_HEAD_BYTES + command_size(&entry().commands[0]));
    }

    #[test]
    fn damage_is_an_error_and_never_a_panic() {
        let bytes = encode(&entry()).expect("encodes");
        assert_eq!(decode(&Bytes::new()), Err(RecordError::Empty));
        assert_eq!(decode(&vec![9].into()), Err(RecordError::Version(9)));
        for at in 0..bytes.len() {
            let mut bad = bytes.to_vec();
            bad[at] ^= 0x81;
            let _ = decode(&bad.into());
            let _ = decode(&bytes.slice(..at));
        }
    }
}

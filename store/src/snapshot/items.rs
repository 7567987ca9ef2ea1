//! The items of snapshots and checkpoints. Each is a length (u32, little endian) and an rkyv
//! archive, which is validated before it is read. The history index reads single objects, so no
//! archive holds more than one. A change here requires a new version of both formats.
use crate::encoding::{Decoder, Malformed};
use crate::log::frame::ChainHash;
use crate::state::{State, StoredOutcome};
use crate::view::StateHash;
use bytes::Bytes;
use model::command::{CommandId, Refusal};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::record;
use model::revision::{Millis, Revision};
use rkyv::api::high::{HighDeserializer, HighSerializer, HighValidator};
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::Failure;
use rkyv::ser::allocator::ArenaHandle;
use rkyv::with::InlineAsBox;
use rkyv::{Archive, Deserialize, Serialize};

/// A bit of each item's length. An object of version 2 begins with a length that lacks it.
const IS_ARCHIVE: u32 = 1 << 31;

/// All of a state but its objects and outcomes.
#[derive(Archive, Serialize, Deserialize)]
pub(crate) struct StateSummary {
    pub(super) index: u64,
    pub(super) revision: u64,
    pub(super) time: u64,
    hash: u128,
    chain: [u8; 16],
    pub(super) objects: u64,
    pub(super) outcomes: u64,
    expired_outcomes: u64,
}

impl StateSummary {
    pub(crate) fn of(state: &State, chain: ChainHash) -> Self {
        let view = &state.view;
        Self {
            index: view.index,
            revision: view.revision.0,
            time: view.time.0,
            hash: view.hash.0,
            chain: chain.0,
            objects: view.kinds.values().map(|kind| kind.objects.len() as u64).sum(),
            outcomes: state.outcomes.order.len() as u64,
            expired_outcomes: state.outcomes.dropped,
        }
    }

    /// Completes a state that has its objects and outcomes. Returns the hash that it must have, and
    /// the log's hash.
    pub(crate) fn restore(&self, state: &mut State) -> (StateHash, ChainHash) {
        state.outcomes.dropped = self.expired_outcomes;
        state.view.restored(self.index, Revision(self.revision), Millis(self.time));
        (StateHash(self.hash), ChainHash(self.chain))
    }
}

#[derive(Archive, Serialize)]
pub(super) struct ObjectItem<'a> {
    #[rkyv(with = InlineAsBox)]
    pub(super) resource: &'a str,
    #[rkyv(with = InlineAsBox)]
    pub(super) namespace: &'a str,
    #[rkyv(with = InlineAsBox)]
    pub(super) name: &'a str,
    pub(super) uid: u128,
    pub(super) created: u64,
    pub(super) revision: u64,
    pub(super) hole: [u32; 2],
    #[rkyv(with = InlineAsBox)]
    pub(super) bytes: &'a [u8],
    #[rkyv(with = InlineAsBox)]
    pub(super) facet: &'a [u8],
}

impl ObjectItem<'_> {
    pub(super) fn to_object(&self) -> Result<Object, Malformed> {
        let [start, end] = self.hole;
        if start > end || end as usize > self.bytes.len() {
            return Err(Malformed);
        }
        let key = Key::new(self.resource, self.namespace, self.name);
        Ok(Object {
            hash: model::object::hash(&key, self.bytes),
            key,
            uid: Uid(self.uid),
            created: Millis(self.created),
            revision: Revision(self.revision),
            bytes: Bytes::copy_from_slice(self.bytes),
            hole: (start, end),
            facet: record::decode_facet(self.facet).map_err(|_| Malformed)?.into(),
        })
    }
}

/// The stored form of an outcome. A refusal begins with the position of its write.
#[derive(Archive, Serialize, Deserialize)]
enum OutcomeItem {
    Done { first: u64, last: u64 },
    Exists(u32),
    NotFound(u32),
    Conflict(u32, u64),
    Malformed(u32, Box<str>),
}

pub(crate) fn put<T>(out: &mut Vec<u8>, item: &T)
where
    T: for<'a> Serialize<HighSerializer<Vec<u8>, ArenaHandle<'a>, Failure>>,
{
    out.extend_from_slice(&[0; 4]);
    let start = out.len();
    *out = rkyv::api::high::to_bytes_in(item, std::mem::take(out)).expect("an item is below 2 GiB");
    let length = u32::try_from(out.len() - start).expect("an item is below 2 GiB");
    out[start - 4..start].copy_from_slice(&(length | IS_ARCHIVE).to_le_bytes());
}

/// Whether an archive comes next, and not an object of version 2.
pub(super) fn is_next(parts: &Decoder<'_>) -> bool {
    Decoder(parts.0).u32().is_ok_and(|length| length & IS_ARCHIVE != 0)
}

fn archive<'a>(parts: &mut Decoder<'a>) -> Result<&'a [u8], Malformed> {
    let length = parts.u32()? ^ IS_ARCHIVE;
    parts.take(length as usize)
}

pub(crate) fn take<T: Archive>(parts: &mut Decoder<'_>) -> Result<T, Malformed>
where
    T::Archived:
        for<'a> CheckBytes<HighValidator<'a, Failure>> + Deserialize<T, HighDeserializer<Failure>>,
{
    rkyv::from_bytes(archive(parts)?).map_err(|Failure| Malformed)
}

pub(crate) fn put_object(out: &mut Vec<u8>, object: &Object) {
    let facet = record::encode_facet(&object.facet)
        .expect("a facet that was decoded from a record can be encoded");
    let item = ObjectItem {
        resource: &object.key.resource,
        namespace: &object.key.namespace,
        name: &object.key.name,
        uid: object.uid.0,
        created: object.created.0,
        revision: object.revision.0,
        hole: object.hole.into(),
        bytes: &object.bytes,
        facet: &facet,
    };
    put(out, &item);
}

pub(crate) fn object(parts: &mut Decoder<'_>) -> Result<Object, Malformed> {
    let item: &ArchivedObjectItem<'_> =
        rkyv::access(archive(parts)?).map_err(|Failure| Malformed)?;
    let item = ObjectItem {
        resource: &item.resource,
        namespace: &item.namespace,
        name: &item.name,
        uid: item.uid.into(),
        created: item.created.into(),
        revision: item.revision.into(),
        hole: item.hole.map(u32::from),
        bytes: &item.bytes,
        facet: &item.facet,
    };
    item.to_object()
}

pub(crate) fn put_outcome(out: &mut Vec<u8>, id: CommandId, time: Millis, outcome: &StoredOutcome) {
    let item = match outcome {
        StoredOutcome::Done { first, last } => OutcomeItem::Done { first: first.0, last: last.0 },
        StoredOutcome::Refused { write, refusal } => match refusal {
            Refusal::Exists => OutcomeItem::Exists(*write),
            Refusal::NotFound => OutcomeItem::NotFound(*write),
            Refusal::Conflict { current } => OutcomeItem::Conflict(*write, current.0),
            Refusal::Malformed(error) => OutcomeItem::Malformed(*write, error.clone()),
        },
    };
    put(out, &(id.0, time.0, item));
}

/// Reads an outcome into `state`.
pub(crate) fn restore_outcome(parts: &mut Decoder<'_>, state: &mut State) -> Result<(), Malformed> {
    let (id, time, item) = take::<(u128, u64, OutcomeItem)>(parts)?;
    let refused = |write, refusal| StoredOutcome::Refused { write, refusal };
    let outcome = match item {
        OutcomeItem::Done { first, last } => {
            StoredOutcome::Done { first: Revision(first), last: Revision(last) }
        }
        OutcomeItem::Exists(write) => refused(write, Refusal::Exists),
        OutcomeItem::NotFound(write) => refused(write, Refusal::NotFound),
        OutcomeItem::Conflict(write, current) => {
            refused(write, Refusal::Conflict { current: Revision(current) })
        }
        OutcomeItem::Malformed(write, error) => refused(write, Refusal::Malformed(error)),
    };
    state.outcomes.restore(CommandId(id), outcome, Millis(time));
    Ok(())
}

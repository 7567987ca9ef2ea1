//! The encodings of openraft's types, in messages and in the log. They do not depend on the layout
//! that a version of openraft gives these types.
use super::frame::{FrameReader, FrameWriter, InFrame, Malformed};
use crate::types::{Entry, LogId, Membership, Payload, Record, Vote, log_id, term_of};
use bytes::Bytes;
use model::revision::Millis;
use rkyv::rancor::Failure;
use rkyv::with::{ArchiveWith, DeserializeWith, SerializeWith};
use rkyv::{Archive, Archived, Deserialize, Place, Resolver, Serialize};

/// Bytes of an entry in a message, without its record.
pub(super) const ENTRY_BYTES: usize = size_of::<ArchivedEncodedEntry>();
/// The version of a vote in the log.
const VOTE_PREFIX: [u8; 2] = [1, 0];

/// Encodes a payload as kind, timestamp and bytes. Messages and the log use the same encoding.
pub(crate) fn encode_payload(payload: &Payload) -> (u8, Millis, Bytes) {
    match payload {
        Payload::Blank => (0, Millis(0), Bytes::new()),
        Payload::Normal(record) => (1, record.time, record.bytes.clone()),
        // Sets, maps and strings always have a JSON form.
        Payload::Membership(membership) => {
            (2, Millis(0), serde_json::to_vec(membership).unwrap_or_default().into())
        }
    }
}

/// Decodes a payload from its kind, timestamp and bytes.
pub(crate) fn decode_payload(kind: u8, time: Millis, bytes: Bytes) -> Result<Payload, Malformed> {
    match kind {
        0 if bytes.is_empty() => Ok(Payload::Blank),
        1 => Ok(Payload::Normal(Record { time, bytes })),
        2 => serde_json::from_slice::<Membership>(&bytes)
            .map(Payload::Membership)
            .map_err(|_| Malformed("invalid membership")),
        _ => Err(Malformed("unknown kind of payload")),
    }
}

/// Returns the bytes of an entry's record.
pub(crate) fn payload_size(payload: &Payload) -> usize {
    match payload {
        Payload::Normal(record) => record.bytes.len(),
        Payload::Blank | Payload::Membership(_) => 0,
    }
}

/// Encodes a vote for the log.
pub(crate) fn encode_vote(vote: &Vote) -> Bytes {
    let bytes =
        rkyv::api::high::to_bytes_in::<_, Failure>(&vote.to_encoded(), VOTE_PREFIX.to_vec());
    bytes.expect("three fields can be archived").into()
}

/// Decodes a vote that `encode_vote` wrote.
pub(crate) fn decode_vote(bytes: Bytes) -> Result<Vote, Malformed> {
    bytes
        .strip_prefix(&VOTE_PREFIX)
        .filter(|archive| archive.len() == size_of::<Archived<<Vote as RaftType>::Encoded>>())
        .and_then(|archive| rkyv::from_bytes::<_, Failure>(archive).ok())
        .and_then(Vote::from_encoded)
        .ok_or(Malformed("invalid vote"))
}

/// A type of openraft, and the type that is archived in its place.
pub(crate) trait RaftType: Sized {
    type Encoded: Archive;

    fn to_encoded(&self) -> Self::Encoded;
    fn from_encoded(encoded: Self::Encoded) -> Option<Self>;
}

impl RaftType for Vote {
    type Encoded = (u64, u64, bool);

    fn to_encoded(&self) -> Self::Encoded {
        (self.leader_id.term, self.leader_id.voted_for, self.committed)
    }

    fn from_encoded((term, member, is_committed): Self::Encoded) -> Option<Self> {
        Some(if is_committed { Self::new_committed(term, member) } else { Self::new(term, member) })
    }
}

impl RaftType for LogId {
    type Encoded = (u64, u64);

    fn to_encoded(&self) -> Self::Encoded {
        (term_of(self), self.index)
    }

    fn from_encoded((term, index): Self::Encoded) -> Option<Self> {
        Some(log_id(term, index))
    }
}

#[derive(Archive, Serialize, Deserialize)]
pub(crate) struct EncodedEntry {
    id: (u64, u64),
    time: u64,
    kind: u8,
    #[rkyv(with = InFrame)]
    bytes: Bytes,
}

impl RaftType for Entry {
    type Encoded = EncodedEntry;

    fn to_encoded(&self) -> EncodedEntry {
        let (kind, time, bytes) = encode_payload(&self.payload);
        EncodedEntry { id: self.log_id.to_encoded(), time: time.0, kind, bytes }
    }

    fn from_encoded(EncodedEntry { id, time, kind, bytes }: EncodedEntry) -> Option<Self> {
        let payload = decode_payload(kind, Millis(time), bytes).ok()?;
        Some(Self { log_id: LogId::from_encoded(id)?, payload })
    }
}

/// Archives a field as its `RaftType::Encoded`.
pub(crate) struct Converted;

impl<T: RaftType> ArchiveWith<T> for Converted {
    type Archived = Archived<T::Encoded>;
    type Resolver = (T::Encoded, Resolver<T::Encoded>);

    fn resolve_with(_: &T, (encoded, resolver): Self::Resolver, out: Place<Self::Archived>) {
        encoded.resolve(resolver, out);
    }
}

impl<'a, T: RaftType> SerializeWith<T, FrameWriter<'a>> for Converted
where
    T::Encoded: Serialize<FrameWriter<'a>>,
{
    fn serialize_with(field: &T, out: &mut FrameWriter<'a>) -> Result<Self::Resolver, Failure> {
        let encoded = field.to_encoded();
        let resolver = encoded.serialize(out)?;
        Ok((encoded, resolver))
    }
}

impl<T: RaftType> DeserializeWith<Archived<T::Encoded>, T, FrameReader> for Converted
where
    Archived<T::Encoded>: Deserialize<T::Encoded, FrameReader>,
{
    fn deserialize_with(
        field: &Archived<T::Encoded>,
        frame: &mut FrameReader,
    ) -> Result<T, Failure> {
        T::from_encoded(field.deserialize(frame)?).ok_or(Failure)
    }
}

//! Encodes and decodes the requests and responses between members.
//!
//! Version 1 has a version byte, a kind byte, then little-endian numbers. Log records are copied
//! unchanged, and only rare messages use JSON. The decoder checks every length.
use crate::raft::types::{
    Entry, LogId, MemberInfo, Membership, Payload, Record, Vote, log_id, term_of,
};
use crate::rpc::transport::RequestClass;
use crate::state::disk_alarms::DiskLevel;
use bytes::{BufMut, Bytes, BytesMut};
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The codec's version, the first byte of every frame.
pub(crate) const VERSION: u8 = 1;

/// A bit of a stream's number: the leader reads the samples in `Response::Conflict`.
pub(crate) const READS_SAMPLES: u64 = 1 << 63;

/// Raft's AppendEntries request. A request without entries is a heartbeat.
#[derive(Debug, PartialEq)]
pub(crate) struct AppendRequest {
    /// The append stream of this request, or 0 if the request needs no ordering.
    pub(crate) stream: u64,
    /// The position of this request in its stream, from 0.
    pub(crate) sequence: u64,
    pub(crate) vote: Vote,
    pub(crate) previous: Option<LogId>,
    pub(crate) committed: Option<LogId>,
    pub(crate) entries: Vec<Entry>,
}

/// Raft's RequestVote or PreVote request.
#[derive(Debug, PartialEq)]
pub(crate) struct VoteRequest {
    pub(crate) vote: Vote,
    pub(crate) last: Option<LogId>,
    pub(crate) transfer: bool,
}

/// A change of membership, asked of the leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum MembershipChange {
    Add(MemberInfo),
    Remove(u64),
    /// Records new addresses of a member. A leader of an earlier version refuses it.
    Update(MemberInfo),
    /// Adds and removes in one change, so that the quorum is never smaller in between.
    Replace {
        #[serde(rename = "gone")]
        old: u64,
        new: MemberInfo,
    },
    /// Transfers leadership to the given member, or to any other voter.
    #[serde(rename = "Yield")]
    TransferLeader(Option<u64>),
}

#[derive(Debug, PartialEq)]
pub(crate) enum Request {
    Append(AppendRequest),
    Vote(VoteRequest),
    PreVote(VoteRequest),
    Transfer {
        from: Vote,
        to: u64,
        last: Option<LogId>,
    },
    /// A chunk of a snapshot. The first has `offset` 0, and the last ends at `total`.
    Snapshot {
        vote: Vote,
        offset: u64,
        total: u64,
        part: Bytes,
    },
    /// Commands for the leader, encoded as one record whose time and epoch are 0.
    Forward {
        epoch: Option<u64>,
        record: Bytes,
    },
    ReadIndex,
    /// Asks for the last of these old entries.
    Entries(Range<u64>),
    /// Asks for a part of the newest base snapshot at one of these indexes.
    Base {
        indexes: Range<u64>,
        offset: u64,
    },
    /// The sender's disk is full, and the cluster's writes must be limited to this level.
    DiskFull(DiskLevel),
    /// Tells the leader whether clients should be sent to the sender.
    Serving(bool),
    Change(MembershipChange),
    /// Asks for the member's state hash at this log index.
    Hash {
        index: u64,
    },
    /// A majority has this hash at this index.
    MajorityHash {
        index: u64,
        hash: u128,
    },
}

impl Request {
    pub(crate) fn class(&self) -> RequestClass {
        match self {
            Self::Append(append) if append.sequence == 0 && append.entries.is_empty() => {
                RequestClass::Heartbeat
            }
            Self::Append(_) => RequestClass::Append,
            Self::Forward { .. } => RequestClass::Forward,
            Self::ReadIndex => RequestClass::ReadIndex,
            _ => RequestClass::Rare,
        }
    }
}

#[derive(Debug, PartialEq)]
pub(crate) enum Response {
    Appended,
    /// The follower lacks the previous entry. Samples of its log shorten the leader's search.
    Conflict(Vec<LogId>),
    /// An encoded `Excerpt`, or nothing.
    Entries(Bytes),
    /// A part of a base snapshot's file. It is empty after the file's end.
    Base {
        index: u64,
        part: Bytes,
    },
    /// The level of the member's own disk.
    DiskLevel(DiskLevel),
    HigherVote(Vote),
    Voted {
        vote: Vote,
        granted: bool,
        last: Option<LogId>,
    },
    Transferred {
        vote: Option<Vote>,
    },
    SnapshotInstalled {
        vote: Vote,
    },
    /// The leader has applied the commands, at or before this log index.
    Forwarded {
        index: u64,
    },
    /// The request had no effect. The sender may retry it on any member.
    NotAccepted(String),
    /// The request may have had an effect, or may still have one.
    Unknown(String),
    ReadIndex {
        index: u64,
    },
    Changed {
        id: u64,
    },
    Hash {
        hash: Option<u128>,
    },
    Refused(String),
    Acknowledged,
    /// The sender was removed from the cluster.
    Removed,
    /// The caller is from before the recovery that began this generation.
    Superseded(u64),
}

/// The bytes are not a message that this binary can decode.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed message from a member: {0}")]
pub(crate) struct Malformed(pub(crate) &'static str);

struct Encoder(BytesMut);

impl Encoder {
    fn new(kind: u8, capacity: usize) -> Self {
        let mut out = BytesMut::with_capacity(capacity + 2);
        out.put_u8(VERSION);
        out.put_u8(kind);
        Self(out)
    }

    fn vote(mut self, vote: &Vote) -> Self {
        self.0.put_u64_le(vote.leader_id.term);
        self.0.put_u64_le(vote.leader_id.voted_for);
        self.0.put_u8(u8::from(vote.committed));
        self
    }

    fn maybe_vote(mut self, vote: Option<&Vote>) -> Self {
        self.0.put_u8(u8::from(vote.is_some()));
        match vote {
            Some(vote) => self.vote(vote),
            None => self,
        }
    }

    fn log_id(mut self, id: Option<&LogId>) -> Self {
        self.0.put_u8(u8::from(id.is_some()));
        if let Some(id) = id {
            self.0.put_u64_le(term_of(id));
            self.0.put_u64_le(id.index);
        }
        self
    }

    fn number(mut self, number: u64) -> Self {
        self.0.put_u64_le(number);
        self
    }

    fn flag(mut self, flag: bool) -> Self {
        self.0.put_u8(u8::from(flag));
        self
    }

    fn hash(mut self, hash: u128) -> Self {
        self.0.put_u128_le(hash);
        self
    }

    fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.put_u64_le(bytes.len() as u64);
        self.0.put_slice(bytes);
        self
    }

    fn entry(self, entry: &Entry) -> Self {
        let (kind, time, bytes) = encode_payload(&entry.payload);
        let mut out = self.number(term_of(&entry.log_id)).number(entry.log_id.index).number(time.0);
        out.0.put_u8(kind);
        out.bytes(&bytes)
    }

    fn done(self) -> Bytes {
        self.0.freeze()
    }
}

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

struct Decoder(Bytes);

impl Decoder {
    fn take(&mut self, many: usize) -> Result<Bytes, Malformed> {
        if self.0.len() < many {
            return Err(Malformed("it ends too early"));
        }
        Ok(self.0.split_to(many))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let mut array = [0; N];
        array.copy_from_slice(&self.take(N)?);
        Ok(array)
    }

    fn byte(&mut self) -> Result<u8, Malformed> {
        self.array::<1>().map(|[byte]| byte)
    }

    fn flag(&mut self) -> Result<bool, Malformed> {
        match self.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed("a flag that is neither 0 nor 1")),
        }
    }

    fn number(&mut self) -> Result<u64, Malformed> {
        self.array().map(u64::from_le_bytes)
    }

    fn disk_level(&mut self) -> Result<DiskLevel, Malformed> {
        match self.number()? {
            0 => Ok(DiskLevel::Available),
            1 => Ok(DiskLevel::Full),
            2 => Ok(DiskLevel::ReserveLow),
            _ => Err(Malformed("an unknown level of disk space")),
        }
    }

    fn hash(&mut self) -> Result<u128, Malformed> {
        self.array().map(u128::from_le_bytes)
    }

    fn bytes(&mut self) -> Result<Bytes, Malformed> {
        let length = self.number()?;
        self.take(
            usize::try_from(length)
                .map_err(|_| Malformed("a length is too large for this machine"))?,
        )
    }

    fn text(&mut self) -> Result<String, Malformed> {
        String::from_utf8(self.bytes()?.to_vec()).map_err(|_| Malformed("a text that is not UTF-8"))
    }

    fn vote(&mut self) -> Result<Vote, Malformed> {
        let (term, voted_for, committed) = (self.number()?, self.number()?, self.flag()?);
        Ok(if committed {
            Vote::new_committed(term, voted_for)
        } else {
            Vote::new(term, voted_for)
        })
    }

    fn maybe<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        if self.flag()? { read(self).map(Some) } else { Ok(None) }
    }

    fn log_id(&mut self) -> Result<Option<LogId>, Malformed> {
        self.maybe(|input| Ok(log_id(input.number()?, input.number()?)))
    }

    fn entries(&mut self) -> Result<Vec<Entry>, Malformed> {
        let many = self.number()?;
        let mut entries = Vec::new();
        for _ in 0..many {
            let (term, index, time, kind) =
                (self.number()?, self.number()?, self.number()?, self.byte()?);
            let payload = decode_payload(kind, Millis(time), self.bytes()?)?;
            entries.push(Entry { log_id: log_id(term, index), payload });
        }
        Ok(entries)
    }

    fn end<T>(self, value: T) -> Result<T, Malformed> {
        if self.0.is_empty() { Ok(value) } else { Err(Malformed("it has trailing bytes")) }
    }

    /// Checks the version. Returns the message's kind and a decoder for the rest.
    fn open(frame: Bytes) -> Result<(u8, Self), Malformed> {
        let mut input = Self(frame);
        if input.byte()? != VERSION {
            return Err(Malformed("unsupported version"));
        }
        Ok((input.byte()?, input))
    }
}

/// Encodes a vote for the log.
pub(crate) fn encode_vote(vote: &Vote) -> Bytes {
    Encoder::new(0, 24).vote(vote).done()
}

/// Decodes a vote that `encode_vote` wrote.
pub(crate) fn decode_vote(bytes: Bytes) -> Result<Vote, Malformed> {
    let (_, mut input) = Decoder::open(bytes)?;
    let vote = input.vote()?;
    input.end(vote)
}

pub(crate) fn encode_request(request: &Request) -> Bytes {
    match request {
        Request::Append(append) => {
            let weight: usize =
                append.entries.iter().map(|entry| 64 + payload_size(&entry.payload)).sum();
            let out = Encoder::new(1, 96 + weight)
                .number(append.stream)
                .number(append.sequence)
                .vote(&append.vote)
                .log_id(append.previous.as_ref());
            let out = out.log_id(append.committed.as_ref()).number(append.entries.len() as u64);
            append.entries.iter().fold(out, Encoder::entry).done()
        }
        Request::Vote(vote_request) => encode_vote_request(2, vote_request),
        Request::PreVote(vote_request) => encode_vote_request(3, vote_request),
        Request::Transfer { from, to, last } => {
            Encoder::new(4, 64).vote(from).number(*to).log_id(last.as_ref()).done()
        }
        Request::Snapshot { vote, offset, total, part } => {
            let out = Encoder::new(5, 64 + part.len()).vote(vote);
            out.number(*offset).number(*total).bytes(part).done()
        }
        Request::Forward { epoch, record } => {
            let out =
                Encoder::new(6, 32 + record.len()).flag(epoch.is_some()).number(epoch.unwrap_or(0));
            out.bytes(record).done()
        }
        Request::Entries(indexes) => {
            Encoder::new(20, 16).number(indexes.start).number(indexes.end).done()
        }
        Request::Base { indexes, offset } => {
            Encoder::new(21, 24).number(indexes.start).number(indexes.end).number(*offset).done()
        }
        Request::DiskFull(level) => Encoder::new(22, 8).number(*level as u64).done(),
        Request::Serving(serves) => Encoder::new(23, 1).flag(*serves).done(),
        Request::ReadIndex => Encoder::new(7, 0).done(),
        // Numbers and strings always have a JSON form.
        Request::Change(change) => {
            Encoder::new(8, 256).bytes(&serde_json::to_vec(change).unwrap_or_default()).done()
        }
        Request::Hash { index } => Encoder::new(9, 8).number(*index).done(),
        Request::MajorityHash { index, hash } => {
            Encoder::new(10, 24).number(*index).hash(*hash).done()
        }
    }
}

/// Returns the bytes of an entry's record.
pub(crate) fn payload_size(payload: &Payload) -> usize {
    match payload {
        Payload::Normal(record) => record.bytes.len(),
        Payload::Blank | Payload::Membership(_) => 0,
    }
}

fn encode_vote_request(kind: u8, vote_request: &VoteRequest) -> Bytes {
    Encoder::new(kind, 64)
        .vote(&vote_request.vote)
        .log_id(vote_request.last.as_ref())
        .flag(vote_request.transfer)
        .done()
}

pub(crate) fn decode_request(frame: Bytes) -> Result<Request, Malformed> {
    let (kind, mut input) = Decoder::open(frame)?;
    let vote_request = |input: &mut Decoder| {
        Ok(VoteRequest { vote: input.vote()?, last: input.log_id()?, transfer: input.flag()? })
    };
    let request = match kind {
        1 => Request::Append(AppendRequest {
            stream: input.number()?,
            sequence: input.number()?,
            vote: input.vote()?,
            previous: input.log_id()?,
            committed: input.log_id()?,
            entries: input.entries()?,
        }),
        2 => Request::Vote(vote_request(&mut input)?),
        3 => Request::PreVote(vote_request(&mut input)?),
        4 => Request::Transfer { from: input.vote()?, to: input.number()?, last: input.log_id()? },
        5 => Request::Snapshot {
            vote: input.vote()?,
            offset: input.number()?,
            total: input.number()?,
            part: input.bytes()?,
        },
        6 => {
            let (flag, epoch) = (input.flag()?, input.number()?);
            Request::Forward { epoch: flag.then_some(epoch), record: input.bytes()? }
        }
        7 => Request::ReadIndex,
        20 => Request::Entries(input.number()?..input.number()?),
        21 => Request::Base { indexes: input.number()?..input.number()?, offset: input.number()? },
        22 => Request::DiskFull(input.disk_level()?),
        23 => Request::Serving(input.flag()?),
        8 => Request::Change(
            serde_json::from_slice(&input.bytes()?)
                .map_err(|_| Malformed("invalid membership change"))?,
        ),
        9 => Request::Hash { index: input.number()? },
        10 => Request::MajorityHash { index: input.number()?, hash: input.hash()? },
        _ => return Err(Malformed("a request of unknown kind")),
    };
    input.end(request)
}

pub(crate) fn encode_response(response: &Response) -> Bytes {
    match response {
        Response::Appended => Encoder::new(1, 0).done(),
        Response::Entries(bytes) => Encoder::new(20, 8 + bytes.len()).bytes(bytes).done(),
        Response::Base { index, part } => {
            Encoder::new(21, 16 + part.len()).number(*index).bytes(part).done()
        }
        Response::DiskLevel(level) => Encoder::new(22, 8).number(*level as u64).done(),
        Response::Conflict(samples) if samples.is_empty() => Encoder::new(3, 0).done(),
        Response::Conflict(samples) => samples
            .iter()
            .map(Some)
            .chain([None])
            .fold(Encoder::new(17, 64), Encoder::log_id)
            .done(),
        Response::HigherVote(vote) => Encoder::new(4, 24).vote(vote).done(),
        Response::Voted { vote, granted, last } => {
            Encoder::new(5, 48).vote(vote).flag(*granted).log_id(last.as_ref()).done()
        }
        Response::Transferred { vote } => Encoder::new(6, 24).maybe_vote(vote.as_ref()).done(),
        Response::SnapshotInstalled { vote } => Encoder::new(7, 24).vote(vote).done(),
        Response::Forwarded { index } => Encoder::new(8, 8).number(*index).done(),
        Response::NotAccepted(error) => {
            Encoder::new(9, 8 + error.len()).bytes(error.as_bytes()).done()
        }
        Response::Unknown(error) => {
            Encoder::new(10, 8 + error.len()).bytes(error.as_bytes()).done()
        }
        Response::ReadIndex { index } => Encoder::new(11, 8).number(*index).done(),
        Response::Changed { id } => Encoder::new(12, 8).number(*id).done(),
        Response::Hash { hash } => {
            Encoder::new(13, 17).flag(hash.is_some()).hash(hash.unwrap_or(0)).done()
        }
        Response::Refused(error) => {
            Encoder::new(14, 8 + error.len()).bytes(error.as_bytes()).done()
        }
        Response::Acknowledged => Encoder::new(15, 0).done(),
        Response::Superseded(generation) => Encoder::new(23, 8).number(*generation).done(),
        Response::Removed => Encoder::new(16, 0).done(),
    }
}

pub(crate) fn decode_response(frame: Bytes) -> Result<Response, Malformed> {
    let (kind, mut input) = Decoder::open(frame)?;
    let response = match kind {
        1 => Response::Appended,
        3 => Response::Conflict(Vec::new()),
        17 => {
            let samples = std::iter::from_fn(|| input.log_id().transpose());
            Response::Conflict(samples.collect::<Result<_, _>>()?)
        }
        4 => Response::HigherVote(input.vote()?),
        5 => Response::Voted { vote: input.vote()?, granted: input.flag()?, last: input.log_id()? },
        6 => Response::Transferred { vote: input.maybe(Decoder::vote)? },
        7 => Response::SnapshotInstalled { vote: input.vote()? },
        8 => Response::Forwarded { index: input.number()? },
        9 => Response::NotAccepted(input.text()?),
        10 => Response::Unknown(input.text()?),
        11 => Response::ReadIndex { index: input.number()? },
        12 => Response::Changed { id: input.number()? },
        13 => {
            let (known, hash) = (input.flag()?, input.hash()?);
            Response::Hash { hash: known.then_some(hash) }
        }
        14 => Response::Refused(input.text()?),
        15 => Response::Acknowledged,
        16 => Response::Removed,
        23 => Response::Superseded(input.number()?),
        20 => Response::Entries(input.bytes()?),
        21 => Response::Base { index: input.number()?, part: input.bytes()? },
        22 => Response::DiskLevel(input.disk_level()?),
        _ => return Err(Malformed("an answer of unknown kind")),
    };
    input.end(response)
}

#[cfg(test)]
mod tests;

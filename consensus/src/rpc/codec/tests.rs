//! Every message survives a round trip, and no input makes the decoder panic.
use super::frame::VERSION;
use super::*;
use crate::types::{Membership, Payload, Record, log_id};
use model::revision::Millis;
use proptest::prelude::*;
use std::collections::BTreeSet;

fn info(id: u64) -> MemberInfo {
    MemberInfo { id, name: "a".into(), link: "b:1".into(), api: "c:2".into() }
}

fn requests() -> Vec<Request> {
    let vote = Vote::new_committed(3, 2);
    let members = Membership::new_with_defaults(vec![BTreeSet::from([1])], []);
    let entry = |index, payload| Entry { log_id: log_id(3, index), payload };
    let record = Record { time: Millis(9), bytes: Bytes::from_static(b"record") };
    let entries = vec![
        entry(5, Payload::Blank),
        entry(6, Payload::Normal(record)),
        entry(7, Payload::Membership(members)),
    ];
    let vote_request =
        || VoteRequest { vote: Vote::new(4, 1), last: Some(log_id(3, 7)), transfer: true };
    vec![
        Request::Append(AppendRequest {
            stream: 7,
            sequence: 1,
            vote,
            previous: Some(log_id(2, 4)),
            committed: None,
            entries,
        }),
        Request::Vote(vote_request()),
        Request::PreVote(VoteRequest { last: None, ..vote_request() }),
        Request::Transfer { from: vote, to: 3, last: None },
        Request::Snapshot { vote, offset: 1, total: 5, part: Bytes::from_static(b"part") },
        Request::Forward { epoch: Some(3), record: Bytes::from_static(b"record") },
        Request::ReadIndex,
        Request::Serving(true),
        Request::Change(MembershipChange::Add(info(4))),
        Request::Change(MembershipChange::Replace { old: 1, new: info(4) }),
        Request::Change(MembershipChange::Remove(1)),
        Request::Change(MembershipChange::TransferLeader(None)),
        Request::Hash { index: 9 },
        Request::MajorityHash { index: 9, hash: u128::MAX - 1 },
    ]
}

fn answers() -> Vec<Response> {
    let vote = Vote::new(3, 2);
    vec![
        Response::Appended,
        Response::Conflict(vec![log_id(1, 2), log_id(3, 4)]),
        Response::Conflict(Vec::new()),
        Response::HigherVote(vote),
        Response::Voted { vote, granted: true, last: None },
        Response::Transferred { vote: Some(vote) },
        Response::SnapshotInstalled { vote },
        Response::Forwarded { index: 7 },
        Response::NotAccepted("no".into()),
        Response::Unknown("timed out".into()),
        Response::ReadIndex { index: 8 },
        Response::Changed { id: 3 },
        Response::Hash { hash: Some(5) },
        Response::Refused("no".into()),
        Response::Acknowledged,
        Response::Removed,
        Response::Superseded(7),
    ]
}

#[test]
fn every_frame_reads_back() {
    for request in requests() {
        assert_eq!(decode_request(encode_request(&request)).as_ref(), Ok(&request));
    }
    for response in answers() {
        assert_eq!(decode_response(encode_response(&response)).as_ref(), Ok(&response));
    }
    assert_eq!(decode_vote(encode_vote(&Vote::new(1, 2))), Ok(Vote::new(1, 2)));
}

/// Members of two versions run together, and votes stay in the log.
#[test]
fn the_encoding_does_not_change() {
    let mut frames: Vec<Bytes> = requests().iter().map(encode_request).collect();
    frames.extend(answers().iter().map(encode_response));
    assert_eq!(blake3::hash(&frames.concat()).to_hex()[..16], *"b9f1d231ed63e07c");

    let vote = [1, 0, 3, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 1];
    assert_eq!(encode_vote(&Vote::new_committed(3, 2)), vote[..]);
}

#[test]
fn truncated_frames_and_trailing_bytes_are_rejected() {
    for request in requests() {
        let bytes = encode_request(&request);
        for end in 0..bytes.len() {
            assert!(decode_request(bytes.slice(..end)).is_err(), "{request:?} cut at {end}");
        }
        let longer: Vec<u8> = bytes.iter().copied().chain([0]).collect();
        assert!(decode_request(longer.into()).is_err());
    }
    let mut other = encode_request(&Request::ReadIndex).to_vec();
    other[0] = VERSION + 1;
    assert_eq!(decode_request(other.into()), Err(Malformed("unsupported version")));
}

proptest! {
    #[test]
    fn decoding_arbitrary_bytes_never_panics(
        bytes in prop::collection::vec(any::<u8>(), 0..300),
    ) {
        let mut bytes = bytes;
        let _ = (decode_request(bytes.clone().into()), decode_response(bytes.clone().into()));
        if bytes.len() > 5 {
            let length = bytes.len() as u32;
            bytes[0] = VERSION;
            bytes[1..5].copy_from_slice(&length.to_le_bytes());
        }
        let _ = (decode_request(bytes.clone().into()), decode_response(bytes.into()));
    }

    #[test]
    fn one_wrong_byte_is_an_error_or_another_frame(
        position in any::<prop::sample::Index>(),
        which in 0usize..13,
        bits in 1u8..,
    ) {
        let mut bytes = encode_request(&requests()[which]).to_vec();
        let position = position.index(bytes.len());
        bytes[position] ^= bits;
        let _ = decode_request(bytes.into());
    }
}

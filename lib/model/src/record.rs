//! The binary format of a log entry. A record's first byte is its version. Every existing log must
//! remain readable, and one log may hold all versions in any order.
mod error;
mod lazy;
mod v1;
mod v2;

use crate::cluster::Format;
use crate::command::Entry;
use bytes::Bytes;
pub use error::RecordError;
pub use lazy::LazyEntry;
#[cfg(any(test, feature = "testing"))]
pub use v1::testing::encode_version_1;
pub use v1::{command_size, decode_facet, encode_facet, facet_size, write_size};
pub use v2::{Outline, decode_write};

/// Encodes an entry as a record of version 2.
#[must_use]
pub fn encode(entry: &Entry) -> Bytes {
    let capacity = v1::ENTRY_HEAD_BYTES + entry.commands.iter().map(command_size).sum::<usize>();
    // The log's cache counts a record's length, so the record must not hold more memory.
    v2::encode(entry, capacity).into_boxed_slice().into()
}

/// Decodes an entry. The texts of its bodies share the memory of `bytes`.
///
/// # Errors
/// If the version is unknown or the bytes are invalid.
pub fn decode(bytes: &Bytes) -> Result<Entry, RecordError> {
    match Format(*bytes.first().ok_or(RecordError::Empty)?) {
        Format::V1 => v1::decode(bytes),
        Format::V2 => v2::decode(bytes),
        Format(0) => Err(RecordError::Damaged("it has version 0".into())),
        Format(version) => Err(RecordError::Version(version)),
    }
}

/// Returns `Entry::sets_time` without decoding the record.
#[must_use]
pub fn sets_time(bytes: &[u8]) -> bool {
    matches!(bytes, [version, flags, ..] if Format(*version) == Format::V2 && flags & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Change, Command, CommandId, Condition, Write};
    use crate::object::Body;
    use crate::object::facet::{Facet, Owner};
    use crate::object::key::Key;
    use crate::revision::{Millis, Revision};
    use crate::splice::Splice;
    use serde_json::json;

    fn entry() -> Entry {
        let value = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x"}});
        let facet = Facet {
            labels: vec![("a".into(), "b".into())].into(),
            fields: [("spec.x", "y")].into_iter().collect(),
            amounts: vec![("cpu".into(), 1)].into(),
            owners: vec![Owner {
                uid: 1,
                controller: true,
                block: false,
                kind: "Job".into(),
                name: "j".into(),
            }]
            .into(),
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
            read_index: 0,
            note: "".into(),
            writes,
        };
        Entry::new(Millis(1), 2, vec![command])
    }

    /// An entry with all that version 2 adds.
    fn entry_v2() -> Entry {
        let mut entry = Entry { floor: Revision(u64::MAX), sets_time: true, ..entry() };
        let command = &mut entry.commands[0];
        let put = command.writes[0].clone();
        let old = put.change.body().expect("a put");
        let facet = Facet {
            amounts: vec![("cpu".into(), -1)].into(),
            deleting: Some(0),
            finalizers: true,
            generation: 300,
            ..Facet::default()
        };
        let splice = Splice::between(old, &Body { facet: facet.into(), ..old.clone() });
        for change in [Change::Check, Change::Splice(splice.into())] {
            command.writes.push(Write { change, condition: Condition::Exists, ..put.clone() });
        }
        command.read_index = 7;
        entry
    }

    #[test]
    fn a_record_reads_back_and_has_at_most_the_computed_size() {
        let size = v1::ENTRY_HEAD_BYTES + command_size(&entry().commands[0]);
        let v1 = encode_version_1(&entry()).expect("encodes");
        let v2 = encode(&entry());
        assert_eq!((decode(&v1), v1.len()), (Ok(entry()), size));
        assert_eq!(decode(&v2), Ok(entry()));
        assert!(v2.len() < size);
        assert_eq!(decode(&encode(&entry_v2())), Ok(entry_v2()));
    }

    #[test]
    fn format_1_refuses_what_it_cannot_express() {
        let entries = [
            Entry { floor: Revision(1), ..entry() },
            Entry { sets_time: true, ..entry() },
            Entry { commands: entry_v2().commands, ..entry() },
        ];
        for entry in entries {
            assert_eq!(encode_version_1(&entry), None);
        }
    }

    #[test]
    fn a_later_record_names_the_format_that_it_needs() {
        let error = decode(&vec![9].into()).expect_err("an unknown version");
        assert!(error.to_string().contains("a version of Rutter that reads format 9"), "{error}");
    }

    #[test]
    fn damage_is_an_error_and_never_a_panic() {
        assert_eq!(decode(&Bytes::new()), Err(RecordError::Empty));
        for bytes in [encode_version_1(&entry()).expect("encodes"), encode(&entry_v2())] {
            for at in 0..bytes.len() {
                let mut bad = bytes.to_vec();
                bad[at] ^= 0x81;
                let _ = decode(&bad.into());
                let shortened = decode(&bytes.slice(..at));
                assert!(Format(bytes[0]) == Format::V1 || shortened.is_err(), "{at} bytes");
            }
        }
    }
}

//! Fuzzes the two parts of a backup, its snapshot and its entries, behind their checksums.
use consensus::{BackupLog, Extent, Recovery};
use model::command::{Change, Condition, Entry, Write};
use model::object::key::Key;
use model::revision::Millis;
use serde_json::json;
use std::sync::Arc;
use store::disk::Disk;
use store::disk::memory::MemoryDisk;
use store::log::frame::{ChainHash, Frame, Kind};
use store::snapshot;
use store::state::State;

/// Each three bytes of the input are a position in valid data, and its new value.
pub fn run(bytes: &[u8]) {
    let edited = |mut data: Vec<u8>| {
        for &[low, high, value] in bytes.as_chunks().0 {
            let at = usize::from(u16::from_le_bytes([low, high])) % data.len();
            data[at] = value;
        }
        data
    };
    let mut state = State::default();
    store::apply::apply(&mut state, 1, &entry());
    let mut valid = Vec::new();
    snapshot::write(&state, ChainHash([0; 16]), &mut valid).expect("memory takes it");
    let _ = snapshot::read(&mut &*with_checksums(edited(valid)));

    append(Kind::Normal, edited(model::record::encode(&entry()).to_vec()));
    append(Kind::Membership, bytes.to_vec());
}

fn entry() -> Entry {
    let metadata = json!({"name": "a", "namespace": "a", "labels": {"a": "b"}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata});
    let change = Change::Put(api::kinds::body("pods", &pod).expect("the object is valid"));
    let write = Write { key: Key::new("pods", "a", "a"), condition: Condition::Absent, change };
    Entry::new(Millis(1), 1, vec![store::testing::command(1, vec![write])])
}

fn with_checksums(mut snapshot: Vec<u8>) -> Vec<u8> {
    let mut rest = &mut snapshot[16..];
    while let Some((length, after)) = rest.split_first_chunk_mut::<4>()
        && let Some((checksum, after)) = after.split_first_chunk_mut::<4>()
        && let Some((block, after)) =
            after.split_at_mut_checked(u32::from_le_bytes(*length) as usize)
    {
        *checksum = crc32c::crc32c(block).to_le_bytes();
        rest = after;
    }
    snapshot
}

/// Sends one entry to an empty backup, and recovers from it if it is accepted.
fn append(kind: Kind, payload: Vec<u8>) {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::default());
    let mut log = BackupLog::open(disk.clone(), Default::default()).expect("an empty disk opens");
    let _ = log.append(payload.clone().into());
    let frame = Frame {
        index: 0,
        term: 0,
        leader: 0,
        time: Millis(0),
        kind,
        flags: 0,
        payload: payload.into(),
    };
    let chain = log.end().chain.then(&frame);
    let length = (frame.payload.len() as u32).to_le_bytes();
    let encoded = [&[0; 32][..], &[kind as u8, 0], &chain.0, &length, &frame.payload].concat();
    if log.append(encoded.into()).and_then(|()| log.commit()).is_ok() {
        let _ = Recovery::of_backup(&disk, None, Extent::default());
    }
}

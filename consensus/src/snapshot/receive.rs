//! Receives the chunks of a snapshot from another member (Raft's InstallSnapshot), joins them and
//! verifies the result. Each sender has one transfer of bounded size; a new transfer replaces its
//! previous one.
use crate::limits::SNAPSHOT_BYTES_MAX;
use crate::snapshot::StateSnapshot;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

#[derive(Default)]
pub(crate) struct SnapshotReceiver {
    by_member: Mutex<BTreeMap<u64, Vec<u8>>>,
}

impl SnapshotReceiver {
    /// Stores one chunk. Returns the snapshot after its last chunk.
    ///
    /// # Errors
    /// If a chunk is missing, or the snapshot is too large or damaged.
    pub(crate) async fn take(
        &self,
        from: u64,
        offset: u64,
        total: u64,
        part: &Bytes,
    ) -> Result<Option<StateSnapshot>, String> {
        let whole = {
            let mut incoming = self.by_member.lock().unwrap_or_else(PoisonError::into_inner);
            let bytes = incoming.entry(from).or_default();
            if offset == 0 {
                bytes.clear();
            }
            let after = offset.saturating_add(part.len() as u64);
            if total > SNAPSHOT_BYTES_MAX || after > total || offset != bytes.len() as u64 {
                let have = bytes.len();
                incoming.remove(&from);
                return Err(format!(
                    "received snapshot bytes {offset} to {after} of {total}, but expected offset \
                     {have}: restart the transfer"
                ));
            }
            // The buffer grows with the received bytes, because the announced size may be false.
            bytes.extend_from_slice(part);
            if after < total {
                return Ok(None);
            }
            incoming.remove(&from).unwrap_or_default()
        };
        let read = rt::blocking("snapshot", move || StateSnapshot::read(&mut &*whole));
        match read.await {
            Ok(Ok(snapshot)) => Ok(Some(snapshot)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("the task that decodes the snapshot was stopped".into()),
        }
    }
}

//! Receives the chunks of a snapshot from another member (Raft's InstallSnapshot), joins them and
//! verifies the result. Each sender has one transfer of bounded size; a new transfer replaces its
//! previous one.
use crate::limits::{NO_SPACE_PAUSE, SNAPSHOT_BYTES_MAX, SNAPSHOT_SPACE_PAUSE_MAX};
use crate::snapshot::StateSnapshot;
use crate::state::MemberState;
use bytes::Bytes;
use model::backoff::doubling;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use store::log::Log;

#[derive(Default)]
pub(crate) struct SnapshotReceiver {
    by_member: Mutex<BTreeMap<u64, Vec<u8>>>,
    /// The transfers in a row that were refused for lack of space.
    refusals: AtomicU32,
}

impl SnapshotReceiver {
    /// Checks that the disk has space for a snapshot of `bytes`.
    ///
    /// # Errors
    /// If it has not. The error comes after a growing pause, because the sender retries at once.
    pub(crate) async fn check_space(
        &self,
        shared: &MemberState,
        log: &Log,
        bytes: u64,
    ) -> Result<(), String> {
        let fits = || log.space().disk.is_none_or(|disk| disk.free_bytes >= bytes);
        if !fits() {
            shared.measure_disk(log).await;
        }
        if fits() {
            self.refusals.store(0, Ordering::Relaxed);
            return Ok(());
        }

        model::mark!("snapshot-refused-by-full-disk");
        tracing::warn!(
            bytes,
            "the disk is too full for the snapshot from the leader, which will send it again"
        );
        let refusals = self.refusals.fetch_add(1, Ordering::Relaxed);
        rt::sleep(doubling(NO_SPACE_PAUSE, refusals, SNAPSHOT_SPACE_PAUSE_MAX)).await;
        Err(format!("its disk is too full for a snapshot of {bytes} bytes: free space on it"))
    }

    /// Stores one chunk. Returns the snapshot after its last chunk. The call blocks.
    ///
    /// # Errors
    /// If a chunk is missing, or the snapshot is too large or damaged.
    pub(crate) fn take(
        &self,
        from: u64,
        offset: u64,
        total: u64,
        part: &Bytes,
    ) -> Result<Option<StateSnapshot>, String> {
        let whole = {
            let mut incoming = self.by_member.lock();
            let bytes = incoming.entry(from).or_default();
            if offset == 0 {
                model::mark!("snapshot-transfer-restarted", if !bytes.is_empty());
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
        StateSnapshot::read(&mut &*whole).map(Some).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_transfer_replaces_an_unfinished_one_of_the_same_sender() {
        let _marks = model::marks::ExpectedMarks::new(&["snapshot-transfer-restarted"]);
        let receiver = SnapshotReceiver::default();
        assert!(matches!(receiver.take(1, 0, 100, &Bytes::from_static(b"abandoned")), Ok(None)));

        let snapshot = StateSnapshot { highest_member: 7, ..StateSnapshot::default() };
        let mut bytes = Vec::new();
        snapshot.write(&mut bytes).expect("a vector takes all bytes");
        let total = bytes.len() as u64;
        let received = receiver.take(1, 0, total, &Bytes::from(bytes)).expect("it is intact");
        assert_eq!(received.map(|snapshot| snapshot.highest_member), Some(7));
    }
}

//! The copies of volumes that backups are reading or writing.
//!
//! A copy lives in memory, and its captured files are in a file without a name. So an agent that
//! is killed leaves nothing, and the client begins again.
mod listing;
pub(super) mod reading;
pub(super) mod receiving;

use crate::limits::{CAPTURED_FILES_KEPT, VOLUME_LIST_KEPT};
use parking_lot::Mutex;
use reading::OutgoingVolume;
use receiving::IncomingVolume;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};

/// The copies that run, with the time of their last step.
type CopyTable = Mutex<BTreeMap<u32, (rt::Instant, Transfer)>>;

#[derive(Default)]
pub(super) struct Copies(Arc<CopyTable>);

#[derive(Clone)]
pub(super) enum Transfer {
    Outgoing(Arc<OutgoingVolume>),
    Incoming(Arc<Mutex<IncomingVolume>>),
}

impl std::fmt::Debug for Copies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.lock().keys()).finish()
    }
}

impl Copies {
    pub(super) fn begin(&self, copy: u32, transfer: Transfer) {
        self.0.lock().insert(copy, (rt::now(), transfer));
        rt::spawn_may_block("end of a backup", expire(Arc::downgrade(&self.0), copy));
    }

    pub(super) fn find(&self, copy: u32) -> Option<Transfer> {
        let mut table = self.0.lock();
        let (used, transfer) = table.get_mut(&copy)?;
        *used = rt::now();
        Some(transfer.clone())
    }

    pub(super) fn outgoing(&self, copy: u32) -> io::Result<Arc<OutgoingVolume>> {
        match self.find(copy) {
            Some(Transfer::Outgoing(volume)) => Ok(volume),
            _ => Err(forgotten()),
        }
    }

    pub(super) fn incoming(&self, copy: u32) -> io::Result<Arc<Mutex<IncomingVolume>>> {
        match self.find(copy) {
            Some(Transfer::Incoming(volume)) => Ok(volume),
            _ => Err(forgotten()),
        }
    }

    pub(super) fn end(&self, copy: u32) {
        // Freeing its files may take long, so that happens without the lock.
        let ended = self.0.lock().remove(&copy);
        drop(ended);
    }
}

fn forgotten() -> io::Error {
    io::Error::other("the agent has restarted during the copy")
}

/// Ends a copy whose client has gone.
async fn expire(table: Weak<CopyTable>, copy: u32) {
    loop {
        rt::sleep(CAPTURED_FILES_KEPT / 10).await;
        let Some(table) = table.upgrade() else { return };
        let Some((used, transfer)) = table.lock().get(&copy).cloned() else { return };
        let kept = match &transfer {
            Transfer::Outgoing(volume) if !volume.is_captured() => VOLUME_LIST_KEPT,
            _ => CAPTURED_FILES_KEPT,
        };
        if rt::now().since(used) > kept {
            table.lock().remove(&copy);
        }
    }
}

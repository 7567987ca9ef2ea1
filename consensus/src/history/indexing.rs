//! The task that keeps the history index current.
use crate::limits::{INDEX_INTERVAL, INDEX_RETRY_PAUSE_MAX};
use crate::state::MemberState;
use crate::state::disk_alarms::DiskLevel;
use std::sync::Arc;
use store::history::index::{Indexer, Progress};

/// Calls the indexer while this member is healthy. It pauses while the disk is full.
pub(crate) async fn run(shared: Arc<MemberState>, mut indexer: Indexer) {
    let mut retry_pause = INDEX_INTERVAL;
    while shared.unhealthy_reason().is_none() {
        if shared.disk_alarms.own() != DiskLevel::Available {
            rt::sleep(INDEX_INTERVAL).await;
            continue;
        }

        let step = rt::blocking("history index", move || (indexer.step(), indexer));
        let Ok((progress, returned)) = step.await else {
            tracing::warn!("indexing has stopped: reads of the past are slower until a restart");
            return;
        };
        indexer = returned;
        match progress {
            Ok(Progress::Behind) => {}
            Ok(Progress::Idle) => {
                retry_pause = INDEX_INTERVAL;
                rt::sleep(INDEX_INTERVAL).await;
            }
            Err(error) => {
                tracing::warn!(
                    %error, "indexing the history failed, will retry: reads of the past are slower"
                );
                rt::sleep(retry_pause).await;
                retry_pause = INDEX_RETRY_PAUSE_MAX.min(retry_pause * 4);
            }
        }
    }
}

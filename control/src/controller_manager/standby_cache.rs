//! Keeps the scheduler's cache on a follower of a large cluster. A new leader would otherwise read
//! all pods before it binds one, which takes seconds.
use crate::limits::{STANDBY_EVERY, STANDBY_PODS_MIN};
use api::typed::core_v1::Pod;
use consensus::Member;
use scheduler::Cache;
use tokio::sync::Mutex;

#[derive(Default)]
pub(super) struct StandbyCache(Mutex<Cache>);

impl StandbyCache {
    /// Updates the cache at intervals while this member does not lead. It runs for ever.
    pub(super) async fn follow(&self, member: &Member) {
        loop {
            rt::sleep(STANDBY_EVERY).await;
            let mut kept = self.0.lock().await;
            let view = member.view();
            if member.leading().is_some() {
                continue;
            }
            let mut cache = std::mem::take(&mut *kept);
            if view.count(Pod::RESOURCE, None) >= STANDBY_PODS_MIN {
                let following = rt::blocking("standby scheduler", move || {
                    cache.follow(&view);
                    cache
                });
                // After a panic, the cache begins empty.
                *kept = following.await.unwrap_or_default();
            }
        }
    }

    /// Takes the cache for a new term. It may be empty, or describe an earlier view.
    pub(super) async fn take(&self) -> Cache {
        std::mem::take(&mut *self.0.lock().await)
    }
}

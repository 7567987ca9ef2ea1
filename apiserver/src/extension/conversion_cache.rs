//! Keeps converted objects, so that lists and watchers do not ask a webhook about the same revision
//! again, and limits the calls to each webhook.
use crate::limits::holder::Holder;
use crate::limits::{CONVERTED_BYTES_MAX, WEBHOOK_CALLS_MAX};
use api::status::Status;
use futures::future::{BoxFuture, Shared};
use model::object::Object;
use model::revision::Revision;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use tokio::sync::Semaphore;

/// The memory of an entry apart from its JSON, approximately.
const ENTRY_BYTES: usize = 256;

/// Identifies a converted object. A revision belongs to one change of one object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub object: Revision,
    /// `Kind::defined`.
    pub definition: u64,
    pub api_version: Arc<str>,
}

/// The result of a call, for all requests that need the same objects.
pub type Call = Shared<BoxFuture<'static, Result<Vec<Arc<Object>>, Status>>>;

#[derive(Default)]
pub struct ConversionCache(Mutex<Entries>);

#[derive(Default)]
pub struct Entries {
    objects: BTreeMap<Key, Arc<Object>>,
    /// The keys of `objects`, oldest first.
    order: VecDeque<Key>,
    bytes: usize,
    /// By resource, and then by the objects of the call, with the client that has started it.
    pub open_calls: BTreeMap<Box<str>, BTreeMap<Vec<Key>, (Call, Holder)>>,
    /// By resource, while a call is open or waits.
    call_limits: BTreeMap<Box<str>, Weak<Semaphore>>,
}

impl ConversionCache {
    pub fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock()
    }
}

impl Entries {
    pub fn get(&self, key: &Key) -> Option<&Arc<Object>> {
        self.objects.get(key)
    }

    /// Drops the oldest entries if the cache is full.
    pub fn insert(&mut self, key: Key, object: Arc<Object>) {
        if self.objects.contains_key(&key) {
            return;
        }
        self.bytes += object.bytes.len() + ENTRY_BYTES;
        self.order.push_back(key.clone());
        self.objects.insert(key, object);
        while self.bytes > CONVERTED_BYTES_MAX
            && let Some(oldest) = self.order.pop_front().and_then(|key| self.objects.remove(&key))
        {
            self.bytes -= oldest.bytes.len() + ENTRY_BYTES;
        }
    }

    /// The permits for calls to the webhook of `resource`.
    pub fn call_limit(&mut self, resource: &str) -> Arc<Semaphore> {
        if let Some(limit) = self.call_limits.get(resource).and_then(Weak::upgrade) {
            return limit;
        }
        self.call_limits.retain(|_, limit| limit.strong_count() > 0);
        let limit = Arc::new(Semaphore::new(WEBHOOK_CALLS_MAX));
        self.call_limits.insert(resource.into(), Arc::downgrade(&limit));
        limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::object::{Body, Uid};
    use model::revision::Millis;
    use serde_json::json;

    #[test]
    fn a_full_cache_drops_its_oldest_entries() {
        let text = "x".repeat(CONVERTED_BYTES_MAX / 64);
        let value =
            json!({"apiVersion": "a/v1", "kind": "A", "metadata": {"name": "a"}, "a": text});
        let body = Body::new(&value, model::object::facet::Facet::default()).expect("a body");
        let name = model::object::key::Key::new("as.a", "", "a");
        let object = Arc::new(body.join(name, Uid(1), Millis(0), Revision(1)));
        let key = |number| Key { object: Revision(number), definition: 1, api_version: "a".into() };

        let mut entries = Entries::default();
        for number in (0..70).rev().chain([0, 0]) {
            entries.insert(key(number), object.clone());
        }
        let kept: Vec<u64> =
            (0..70).filter(|number| entries.get(&key(*number)).is_some()).collect();
        assert_eq!(kept, Vec::from_iter(0..63));
    }
}

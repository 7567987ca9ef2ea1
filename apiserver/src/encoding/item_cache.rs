//! Keeps the protobuf of listed objects, because controllers list the same objects again and again.
use crate::limits::{ITEM_CACHE_AGE_MIN, ITEM_CACHE_BYTES_MAX};
use api::codec::protobuf::encode::Encoder;
use api::status::Status;
use bytes::Bytes;
use model::object::Object;
use model::revision::Revision;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The memory of an entry, without its bytes.
const ENTRY_BYTES: usize = 160;

/// A full cache takes no more items until it is old, and then begins again. If it evicted the
/// oldest item instead, a list that is larger than the cache would never find one.
#[derive(Default)]
pub struct ItemCache(Mutex<CachedItems>);

#[derive(Default)]
struct CachedItems {
    items: BTreeMap<(Revision, u128, Encoder), Bytes>,
    bytes: usize,
    began: Option<rt::Instant>,
}

impl ItemCache {
    /// Returns the stored bytes of `object` as the item of a list.
    pub(crate) fn item(&self, encoder: Encoder, object: &Object) -> Result<Bytes, Status> {
        let key = (object.revision, object.hash, encoder);
        if let Some(item) = self.0.lock().items.get(&key) {
            return Ok(item.clone());
        }
        let item = Bytes::from(encoder.item(&object.bytes)?.into_boxed_slice());

        let now = rt::now();
        let mut cache = self.0.lock();
        let age = now.since(*cache.began.get_or_insert(now));
        if cache.bytes < ITEM_CACHE_BYTES_MAX {
            cache.bytes += item.len() + ENTRY_BYTES;
            cache.items.insert(key, item.clone());
        } else if age >= ITEM_CACHE_AGE_MIN {
            // Other lists need not wait while the items are freed.
            let _old = std::mem::take(&mut *cache);
            drop(cache);
        }
        Ok(item)
    }
}

//! Encryption of Secrets at rest (Kubernetes: `storage/value`).
//!
//! A stored Secret is *sealed*: its values and annotations are ciphertext, and the field
//! `sealedWith` names the key. The rest stays readable, so the fold and the controllers need no
//! key. `write::secrets` seals each write, and whatever shows a Secret opens it first.
//!
//! So the log still replays to the same hash after a key was forgotten. If a webhook refuses a
//! controller's change of a Secret, its message is not recorded, because it may quote a value.
pub mod config;
pub mod key;
pub mod state;

use crate::limits::OPENED_SECRETS_KEPT;
use api::status::Status;
use api::typed::core_v1::Secret;
use key::EncryptionKey;
use model::object::key::Key;
use model::object::reader::ObjectReader;
use model::object::{Body, Object, raw};
use model::reserved_names::SEALED_WITH;
use parking_lot::{Mutex, MutexGuard};
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use store::view::View;
use tokio::sync::Notify;

/// A Secret cannot be opened, because this member lacks its key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this member lacks the encryption key {id} of {secret}; see `rutter status`")]
pub struct MissingKey {
    pub id: String,
    pub secret: Key,
}

impl From<MissingKey> for Status {
    fn from(error: MissingKey) -> Self {
        // A member that was down during a rotation gets the key within moments.
        let mut status = Self::unavailable(error.to_string());
        status.retry_after_seconds = 1;
        status
    }
}

/// The keys that a member has. Clones share them.
#[derive(Clone, Default)]
pub struct Keys(Arc<(Mutex<Keyring>, Notify)>);

#[derive(Default)]
struct Keyring {
    keys: BTreeMap<String, Arc<EncryptionKey>>,
    /// The opened Secrets that are in use, by the hash of the sealed object. Slow lists and watches
    /// share them, as they share stored objects.
    opened: BTreeMap<u128, Weak<Object>>,
    /// The size of `opened` after its unused entries were last removed.
    swept: usize,
    /// The newest of them stay in use, because all watchers want the same event.
    recent: VecDeque<Arc<Object>>,
}

/// Whether objects of this storage resource are encrypted.
#[must_use]
pub fn applies_to(resource: &str) -> bool {
    resource == Secret::RESOURCE
}

/// The id of the key that seals this JSON of a Secret; `None` for plain text.
#[must_use]
pub fn sealed_with(json: &[u8]) -> Option<&str> {
    Some(str::from_utf8(raw::get(json, &[SEALED_WITH])?).ok()?.trim_matches('"'))
}

impl Keys {
    /// Replaces all keys.
    pub fn set(&self, keys: impl IntoIterator<Item = Arc<EncryptionKey>>) {
        let keys = keys.into_iter().map(|key| (key.id().to_owned(), key)).collect();
        *self.lock() = Keyring { keys, ..Keyring::default() };
        self.0.1.notify_waiters();
    }

    #[must_use]
    pub fn get(&self, id: &str) -> Option<Arc<EncryptionKey>> {
        self.lock().keys.get(id).cloned()
    }

    /// Waits until this member has the key. The caller sets the time limit.
    pub async fn wait_for(&self, id: &str) -> Arc<EncryptionKey> {
        loop {
            let mut changed = std::pin::pin!(self.0.1.notified());
            // Enabled before the check, so that no change is missed.
            changed.as_mut().enable();
            if let Some(key) = self.get(id) {
                return key;
            }
            changed.await;
        }
    }

    /// Returns a sealed Secret as its author wrote it, and any other object as it is.
    ///
    /// # Errors
    /// If this member lacks the key.
    pub fn open(&self, object: &Arc<Object>) -> Result<Arc<Object>, MissingKey> {
        if !applies_to(&object.key.resource) {
            return Ok(object.clone());
        }
        if let Some(opened) = self.lock().opened.get(&object.hash).and_then(Weak::upgrade) {
            return Ok(opened);
        }
        let Some(id) = sealed_with(&object.bytes) else { return Ok(object.clone()) };

        let missing = || MissingKey { id: id.to_owned(), secret: object.key.clone() };
        let value = self.get(id).ok_or_else(missing)?.open(&object.key, object.value());
        // Clients cannot write `sealedWith`, and the log's checksums cover the ciphertext.
        let value = value.expect("a Secret opens with the key that it names");
        let body = Body::new(&value, (*object.facet).clone())
            .expect("an opened Secret is smaller than the sealed one");
        let opened = body.join(object.key.clone(), object.uid, object.created, object.revision);
        Ok(self.lock().share(id, object.hash, Arc::new(opened)))
    }

    fn lock(&self) -> MutexGuard<'_, Keyring> {
        self.0.0.lock()
    }
}

impl Keyring {
    fn share(&mut self, id: &str, hash: u128, opened: Arc<Object>) -> Arc<Object> {
        // The key may have been forgotten meanwhile.
        if !self.keys.contains_key(id) {
            return opened;
        }
        if self.opened.len() > 2 * self.swept + OPENED_SECRETS_KEPT {
            self.opened.retain(|_, object| object.strong_count() > 0);
            self.swept = self.opened.len();
        }
        self.opened.insert(hash, Arc::downgrade(&opened));
        self.recent.truncate(OPENED_SECRETS_KEPT - 1);
        self.recent.push_front(opened.clone());
        opened
    }
}

/// A view whose Secrets are open, for the parameters of policies.
pub(crate) struct OpeningReader<'a> {
    view: &'a View,
    keys: &'a Keys,
    missing: Cell<Option<MissingKey>>,
}

impl<'a> OpeningReader<'a> {
    pub(crate) fn new(view: &'a View, keys: &'a Keys) -> Self {
        Self { view, keys, missing: Cell::new(None) }
    }

    /// Checks that every Secret that was read could be decrypted.
    ///
    /// # Errors
    /// If a Secret was left out, so that the result of the reader's user does not count.
    pub(crate) fn finish(self) -> Result<(), MissingKey> {
        self.missing.into_inner().map_or(Ok(()), Err)
    }

    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>> {
        self.keys.open(object).map_err(|error| self.missing.set(Some(error))).ok()
    }
}

impl ObjectReader for OpeningReader<'_> {
    fn get(&self, resource: &str, namespace: &str, name: &str) -> Option<Arc<Object>> {
        self.open(self.view.get(resource, namespace, name)?)
    }

    fn list(&self, resource: &str, namespace: Option<&str>) -> Vec<Arc<Object>> {
        self.view.list(resource, namespace).filter_map(|object| self.open(object)).collect()
    }
}

//! The interface through which admission plug-ins read the objects of a view.
use crate::object::Object;
use std::sync::Arc;

/// The length of the digest at the end of an Event's name, which identifies the Event's content.
pub const EVENT_DIGEST_BYTES: usize = 16;

/// Reads objects from one view of the cluster.
pub trait ObjectReader {
    /// Returns one object. `resource` is the storage resource, such as `pods` or
    /// `storageclasses.storage.k8s.io`.
    fn get(&self, resource: &str, namespace: &str, name: &str) -> Option<Arc<Object>>;
    /// The objects of a resource, of all namespaces or of one, ordered by namespace and name.
    fn list(&self, resource: &str, namespace: Option<&str>) -> Vec<Arc<Object>>;

    /// Returns the Event of the namespace whose name ends with `digest`.
    fn event_by_digest(&self, namespace: &str, digest: &str) -> Option<Arc<Object>> {
        let mut events = self.list("events", Some(namespace)).into_iter();
        events.find(|event| event.key.name.ends_with(digest))
    }
}

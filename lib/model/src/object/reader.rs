//! The interface through which admission plug-ins read the objects of a view.
use crate::object::Object;
use std::sync::Arc;

/// Reads objects from one view of the cluster.
pub trait ObjectReader {
    /// Returns one object. `resource` is the storage resource, such as `pods` or
    /// `storageclasses.storage.k8s.io`.
    fn get(&self, resource: &str, namespace: &str, name: &str) -> Option<Arc<Object>>;
    /// The objects of a resource, of all namespaces or of one, ordered by namespace and name.
    fn list(&self, resource: &str, namespace: Option<&str>) -> Vec<Arc<Object>>;
}

//! Applies the member's messages about objects to the cache. Pure.
use super::object_cache::{ObjectCache, ObjectKey, ROUTES};
use api::typed::core_v1::Pod;
use messages::{PodVersion, ToNode};

impl ObjectCache {
    /// Applies a message about objects to the cache of `node`. Returns the key of the changed
    /// object, so that the loop can update what depends on it.
    pub(super) fn apply(&mut self, node: &str, message: ToNode) -> Option<ObjectKey> {
        let inserted = match message {
            ToNode::Set { resource, object } => self.insert(resource, object.get()),
            ToNode::Edit { resource, namespace, name, difference } => {
                // An edit is only the difference from the previous text. If it does not fit, the
                // node's copy is wrong, and only a complete copy can repair that.
                let key = ObjectKey { resource, namespace, name };
                let Some(text) = self.text(&key).and_then(|old| difference.apply(old)) else {
                    tracing::warn!(
                        resource = key.resource,
                        namespace = key.namespace,
                        name = key.name,
                        "a change does not fit the node's copy; asking for all objects"
                    );
                    self.needs_resync = true;
                    return None;
                };
                self.insert(key.resource, &text)
            }
            ToNode::Gone { resource, namespace, name } => {
                let key = ObjectKey { resource, namespace, name };
                self.remove(&key);
                return Some(key);
            }
            ToNode::Unchanged { pods } => {
                // A new session names the pods that the node has already, instead of sending them.
                // They must be confirmed, or the next bookmark would remove them.
                for PodVersion { namespace, name, revision } in pods {
                    self.confirm(&ObjectKey::new(Pod::RESOURCE, &namespace, &name), revision);
                }
                return None;
            }
            _ => return None,
        };

        let key = match inserted {
            Ok(key) => key,
            Err(error) => {
                tracing::warn!(error, "cannot parse an object from the member; ignoring it");
                return None;
            }
        };
        // All nodes receive the same routes, so each must drop the route to itself.
        if key.resource == ROUTES && key.name == node {
            self.remove(&key);
            return None;
        }
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::TextDifference;
    use serde_json::json;
    use serde_json::value::RawValue;

    fn set(resource: &str, text: &str) -> ToNode {
        let object = RawValue::from_string(text.into()).expect("JSON");
        ToNode::Set { resource: resource.into(), object }
    }

    #[test]
    fn after_an_edit_that_does_not_fit_the_node_resumes_no_session() {
        let text = |name: &str, port: u16| {
            let metadata = json!({"namespace": "d", "name": name});
            json!({"metadata": metadata, "spec": {"ports": [{"port": port}]}}).to_string()
        };
        let edit = |name: &str| {
            let difference =
                TextDifference::between(&text(name, 1), &text(name, 2)).expect("ASCII");
            let resource = "services".into();
            let namespace = "d".into();
            ToNode::Edit { resource, namespace, name: name.into(), difference }
        };
        let mut cache = ObjectCache::default();
        cache.apply("n", set("services", &text("a", 1)));
        let key = cache.apply("n", edit("a")).expect("it fits");
        assert_eq!(cache.text(&key), Some(&*text("a", 2)));

        assert_eq!(cache.apply("n", edit("b")), None);
        cache.advance(7);
        assert_eq!((cache.needs_resync, cache.revision), (true, 0));
        cache.begin_session(true);
        cache.advance(8);
        assert_eq!((cache.needs_resync, cache.revision), (false, 8));
    }

    #[test]
    fn a_node_keeps_no_route_to_itself() {
        let mut cache = ObjectCache::default();
        for name in ["own", "other"] {
            let route = json!({
                "metadata": {"name": name}, "range": "10.244.1.0/24", "address": "10.0.0.1",
            });
            cache.apply("own", set(ROUTES, &route.to_string()));
        }
        assert_eq!(cache.routes().map(|route| route.node).collect::<Vec<_>>(), ["other"]);
    }

    #[test]
    fn a_resumed_session_keeps_the_unchanged_pods_and_notices_another_version() {
        let mut cache = ObjectCache::default();
        for name in ["kept", "deleted"] {
            let metadata = json!({"namespace": "d", "name": name, "resourceVersion": "3"});
            cache.apply("n", set("pods", &json!({"metadata": metadata}).to_string()));
        }
        let mut resume = |revision| {
            cache.begin_session(false);
            let pod = PodVersion { namespace: "d".into(), name: "kept".into(), revision };
            cache.apply("n", ToNode::Unchanged { pods: vec![pod] });
            (cache.advance(9), cache.needs_resync)
        };
        assert_eq!(resume(3), (vec![ObjectKey::new("pods", "d", "deleted")], false));
        assert_eq!(resume(4), (vec![], true));
    }
}

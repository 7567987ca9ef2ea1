//! Steps that several workloads share, each of them in a namespace of its own.
use super::worker::{WorkloadClient, items, name};
use model::object::Object;
use serde_json::{Value, json};

/// Returns a container that runs this simulated program, and requests no resources.
pub(super) fn container(name: &str, command: &[&str]) -> Value {
    json!({"name": name, "image": "registry.example/web:1", "command": command})
}

/// Returns the spec of a pod that runs until it is stopped.
pub(super) fn server_spec() -> Value {
    json!({"terminationGracePeriodSeconds": 1, "containers": [container("c", &["run"])]})
}

impl WorkloadClient {
    /// Merges `change` into the spec of an object. If that is missing, creates it as `initial`.
    pub(super) async fn change_or_create(
        &mut self,
        namespace: &str,
        collection: &str,
        change: Value,
        initial: Value,
    ) {
        let path = format!("{collection}/{}", name(&initial));
        if let Some((404, _)) = self.ask("PATCH", &path, json!({"spec": change})).await {
            self.namespace(namespace).await;
            self.ask("POST", collection, initial).await;
        }
    }

    /// Sends a request about a random object of the collection, if it has any.
    pub(super) async fn ask_about_any(&mut self, method: &str, collection: &str, body: Value) {
        let Some((200, list)) = self.ask("GET", collection, Value::Null).await else { return };
        let names: Vec<&str> = items(&list).map(name).collect();
        if !names.is_empty() {
            let path = format!("{collection}/{}", self.random.pick(&names));
            self.ask(method, &path, body).await;
        }
    }

    /// Gives a random node the label `key` with the value `a` or `b`, or removes that label.
    pub(super) async fn label_any_node(&mut self, key: &str) {
        let path = format!("/api/v1/nodes/n{}", self.random.between(1, self.nodes));
        let value = *self.random.pick(&[Some("a"), Some("a"), Some("b"), None]);
        self.ask("PATCH", &path, json!({"metadata": {"labels": {key: value}}})).await;
    }

    /// Sets the namespace's Pod Security level. `restricted` refuses the pods of all workloads, and
    /// `privileged` none. Returns whether the level is set, or the namespace does not exist.
    pub(super) async fn enforce(&mut self, namespace: &str, level: &str) -> bool {
        let change = json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": level}}});
        let path = format!("/api/v1/namespaces/{namespace}");
        matches!(self.ask("PATCH", &path, change).await, Some((200 | 404, _)))
    }

    /// Deletes the pods of a namespace that `is_obstacle` selects. Returns whether there was none.
    pub(super) async fn delete_pods(
        &mut self,
        namespace: &str,
        is_obstacle: impl Fn(&Object) -> bool,
    ) -> bool {
        let view = self.harness.newest_view();
        let paths: Vec<String> = view
            .list("pods", Some(namespace))
            .filter(|pod| pod.facet.deleting.is_none() && is_obstacle(pod))
            .map(|pod| format!("/api/v1/namespaces/{namespace}/pods/{}", pod.key.name))
            .collect();
        for path in &paths {
            self.ask("DELETE", path, Value::Null).await;
        }
        paths.is_empty()
    }
}

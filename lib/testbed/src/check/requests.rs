//! The writes with which `rutter check` deploys an object into its test cluster.
use api::kind::Kind;
use api::typed::AnyObject;
use api::unstructured::{items, set, text};
use control::single::test_cluster::{Reply, TestCluster};
use hyper::Method;
use model::object::Object;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

const MANAGER: &str = "rutter-check";
const JSON: &str = "application/json";
const MERGE_PATCH: &str = "application/merge-patch+json";
const APPLY_PATCH: &str = "application/apply-patch+yaml";

/// The objects of one kind in one namespace.
#[derive(Clone, Copy)]
pub(super) struct Collection<'a> {
    pub(super) cluster: &'a TestCluster,
    pub(super) kind: &'a Kind,
    /// Empty for a kind without namespaces.
    pub(super) namespace: &'a str,
}

impl Collection<'_> {
    pub(super) async fn create(self, object: &Value) -> Reply {
        self.send(Method::POST, "?", JSON, object).await
    }

    /// Checks a creation, and stores nothing.
    pub(super) async fn try_create(self, object: &Value) -> Reply {
        self.send(Method::POST, "?dryRun=All&", JSON, object).await
    }

    /// Changes `existing` as a deployment of `object` would: the fields that the last deployment
    /// has set are replaced or removed, and those of the server and of controllers stay.
    pub(super) async fn update(self, existing: &Object, object: &Value) -> Reply {
        let path = format!("/{}?", encode(&existing.key.name));
        if let Some(entries) = with_own_manager(existing) {
            let patch = json!({"metadata": {"managedFields": entries}});
            // A policy may refuse each update of the old object. Its fields then stay.
            self.send(Method::PATCH, &path, MERGE_PATCH, &patch).await;
        }
        let path_with_force = format!("{path}force=true&");
        let applied = self.send(Method::PATCH, &path_with_force, APPLY_PATCH, object).await;
        let Some(refusal) = applied.refusal.as_ref().filter(|status| status["code"] == 500) else {
            return applied;
        };

        // Only server-side apply refuses a list with two items of one name, and with this code.
        let mut merged = self.send(Method::PATCH, &path, MERGE_PATCH, object).await;
        if merged.refusal.is_none() {
            let reason = text(refusal, "message");
            merged.warnings.push(format!("server-side apply would refuse it: {reason}"));
        }
        merged
    }

    pub(super) async fn set_status(self, name: &str, status: Value) -> Reply {
        let path = format!("/{}/status?", encode(name));
        self.send(Method::PATCH, &path, MERGE_PATCH, &json!({"status": status})).await
    }

    /// `rest` follows the path of the collection, and ends with `?` or `&`.
    async fn send(self, method: Method, rest: &str, media: &'static str, body: &Value) -> Reply {
        let Kind { group, plural, .. } = self.kind;
        let root = if group.is_empty() { "api" } else { "apis" };
        let version = self.kind.api_version();
        let namespace = match self.namespace {
            "" => String::new(),
            name => format!("/namespaces/{}", encode(name)),
        };
        let uri = format!("/{root}/{version}{namespace}/{plural}{rest}fieldManager={MANAGER}");
        let uri = uri.parse().expect("the server has accepted these names, and they are encoded");
        self.cluster.send(method, uri, media, body).await
    }
}

fn encode(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

/// Returns the managed fields of `object`, in which this command has replaced the tool that has
/// deployed it. That is the manager with the most fields. `None` if nothing would change.
fn with_own_manager(object: &Object) -> Option<Vec<Value>> {
    let entries = AnyObject::FIELD.metadata().managed_fields().decode(object);
    let mut entries = items(&entries, "").to_vec();
    let is_own = |entry: &Value| entry["manager"] == MANAGER && entry["operation"] == "Apply";
    if entries.iter().any(is_own) {
        return None;
    }
    let of_main_resource = entries.iter_mut().filter(|entry| text(entry, "subresource").is_empty());
    let deployer = of_main_resource.max_by_key(|entry| entry["fieldsV1"].to_string().len())?;
    set(deployer, &["manager"], MANAGER);
    set(deployer, &["operation"], "Apply");
    Some(entries)
}

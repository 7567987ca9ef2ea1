//! Builds the requests of each operation of `rutter-bench api`.
use bytes::Bytes;
use hyper::Method;
use serde_json::{Value, json};

/// The request that each client repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Operation {
    /// Create a ConfigMap.
    Create,
    /// Get the client's ConfigMap.
    Get,
    /// List all ConfigMaps (see --objects).
    List,
    /// List the first 500 ConfigMaps.
    Page,
    /// Replace the client's ConfigMap.
    Update,
    /// Merge-patch the client's ConfigMap.
    Patch,
    /// Patch the status of the client's pod with a strategic merge patch.
    StatusPatch,
    /// Server-side apply the client's pod.
    Apply,
    /// Per 20 requests: 10 gets, 1 page, 4 patches, 2 updates, 2 creates, 1 delete.
    Mixed,
    /// Many watchers and a fixed rate of changes. Each delivered event counts as an operation.
    Watch,
}

/// One iteration of one client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Iteration<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) client: usize,
    pub(crate) number: u64,
    /// Makes names unique across rounds.
    pub(crate) salt: u64,
    /// Bytes of a ConfigMap's JSON.
    pub(crate) size: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct BenchRequest {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) body: Option<Bytes>,
    pub(crate) content_type: &'static str,
}

const JSON: &str = "application/json";
const MERGE_PATCH: &str = "application/merge-patch+json";
const STRATEGIC_MERGE_PATCH: &str = "application/strategic-merge-patch+json";
/// JSON is valid YAML, so every server accepts a JSON body with this type.
const APPLY_PATCH: &str = "application/apply-patch+yaml";
/// kubectl's default chunk size.
const PAGE: usize = 500;
/// The mixed load deletes an object that it created this many cycles earlier.
const MIXED_BEHIND: u64 = 20;

impl Operation {
    /// All operations, in their default order.
    pub(crate) const ALL: [Self; 10] = [
        Self::Create,
        Self::Get,
        Self::List,
        Self::Page,
        Self::Update,
        Self::Patch,
        Self::StatusPatch,
        Self::Apply,
        Self::Mixed,
        Self::Watch,
    ];

    /// The name on the command line.
    pub(crate) fn name(self) -> String {
        clap::ValueEnum::to_possible_value(&self)
            .map(|value| value.get_name().to_owned())
            .unwrap_or_default()
    }

    /// Whether the operation needs the objects of `--objects`.
    pub(crate) const fn reads_many(self) -> bool {
        matches!(self, Self::List | Self::Page | Self::Mixed)
    }

    /// The request that creates the client's own object, if it needs one.
    pub(crate) fn setup_request(self, iteration: &Iteration<'_>) -> Option<BenchRequest> {
        match self {
            Self::Get | Self::Update | Self::Patch | Self::Mixed => {
                Some(create(iteration, own_name(iteration)))
            }
            Self::StatusPatch | Self::Apply => Some(apply(iteration)),
            Self::Create | Self::List | Self::Page | Self::Watch => None,
        }
    }

    /// The request of this iteration.
    pub(crate) fn request(self, iteration: &Iteration<'_>) -> BenchRequest {
        let all = collection(iteration.namespace);
        match self {
            Self::Create | Self::Watch => create(iteration, new_name(iteration, iteration.number)),
            Self::Get => without_body(Method::GET, format!("{all}/{}", own_name(iteration))),
            Self::List => without_body(Method::GET, all),
            Self::Page => without_body(Method::GET, format!("{all}?limit={PAGE}")),
            Self::Update => {
                let body = config_map(&own_name(iteration), iteration.size, iteration.number);
                with_body(Method::PUT, format!("{all}/{}", own_name(iteration)), body, JSON)
            }
            Self::Patch => {
                let body = json!({"data": {"turn": stamp(iteration)}}).to_string().into();
                with_body(
                    Method::PATCH,
                    format!("{all}/{}", own_name(iteration)),
                    body,
                    MERGE_PATCH,
                )
            }
            Self::StatusPatch => status_patch(iteration),
            Self::Apply => apply(iteration),
            Self::Mixed => mixed(iteration),
        }
    }
}

fn mixed(iteration: &Iteration<'_>) -> BenchRequest {
    let round = iteration.number / 20;
    let step = iteration.number % 20;
    match step {
        3 => Operation::Page.request(iteration),
        1 | 6 | 11 | 16 => Operation::Patch.request(iteration),
        8 | 18 => Operation::Update.request(iteration),
        4 | 14 => Operation::Create.request(iteration),
        // Delete the first of the two objects of an earlier cycle. Until there is one, do a get.
        19 if round >= MIXED_BEHIND => {
            let name = new_name(iteration, (round - MIXED_BEHIND) * 20 + 4);
            without_body(Method::DELETE, format!("{}/{name}", collection(iteration.namespace)))
        }
        _ => Operation::Get.request(iteration),
    }
}

/// Like a kubelet's patch: a condition and the host address.
fn status_patch(iteration: &Iteration<'_>) -> BenchRequest {
    let condition =
        json!({"type": "Ready", "status": "False", "reason": "Bench", "message": stamp(iteration)});
    let body =
        json!({"status": {"conditions": [condition], "hostIP": "192.0.2.1"}}).to_string().into();
    with_body(
        Method::PATCH,
        format!("{}/{}/status", pods(iteration.namespace), own_name(iteration)),
        body,
        STRATEGIC_MERGE_PATCH,
    )
}

/// Like a controller's apply: the complete desired object.
fn apply(iteration: &Iteration<'_>) -> BenchRequest {
    let path = format!(
        "{}/{}?fieldManager=bench&force=true",
        pods(iteration.namespace),
        own_name(iteration)
    );
    with_body(
        Method::PATCH,
        path,
        pod(&own_name(iteration), &stamp(iteration), iteration.size).to_string().into(),
        APPLY_PATCH,
    )
}

fn create(iteration: &Iteration<'_>, name: String) -> BenchRequest {
    with_body(
        Method::POST,
        collection(iteration.namespace),
        config_map(&name, iteration.size, iteration.number),
        JSON,
    )
}

fn without_body(method: Method, path: String) -> BenchRequest {
    BenchRequest { method, path, body: None, content_type: JSON }
}

const fn with_body(
    method: Method,
    path: String,
    body: Bytes,
    content_type: &'static str,
) -> BenchRequest {
    BenchRequest { method, path, body: Some(body), content_type }
}

fn own_name(iteration: &Iteration<'_>) -> String {
    format!("own-{}", iteration.client)
}

fn new_name(iteration: &Iteration<'_>, number: u64) -> String {
    format!("c-{:x}-{number}", iteration.salt)
}

/// A unique value, so that no write is a no-op.
fn stamp(iteration: &Iteration<'_>) -> String {
    format!("{:x}-{}", iteration.salt, iteration.number)
}

/// The path of a namespace's ConfigMaps.
pub(crate) fn collection(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/configmaps")
}

fn pods(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/pods")
}

/// A ConfigMap whose JSON has about `size` bytes.
pub(crate) fn config_map(name: &str, size: usize, iteration: u64) -> Bytes {
    let padding = "x".repeat(size.saturating_sub(110 + name.len()));
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": name},
        "data": {"padding": padding, "turn": iteration.to_string()},
    })
    .to_string()
    .into()
}

/// The bytes that one of `variables` adds to a stored pod, with its managed fields.
pub(crate) const VARIABLE_BYTES: usize = 162;
/// The stored size of the smallest `pod`.
const POD_BYTES_MIN: usize = 3_500;

/// Environment variables that make a pod larger.
pub(crate) fn variables(count: usize) -> impl Iterator<Item = Value> {
    (0..count).map(|number| json!({"name": format!("SETTING_{number}"), "value": "x".repeat(64)}))
}

/// A typical pod, enlarged to about `size` bytes. A scheduling gate keeps it from running.
fn pod(name: &str, stamp: &str, size: usize) -> Value {
    let mut environment = vec![
        json!({"name": "ONE", "value": "1"}),
        json!({"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}),
    ];
    environment.extend(variables(size.saturating_sub(POD_BYTES_MIN) / VARIABLE_BYTES));
    let http = json!({"httpGet": {"path": "/healthz", "port": 8080}, "periodSeconds": 10});
    let container = json!({
        "name": "main", "image": "registry.example/bench/main:1.0",
        "args": ["--listen", ":8080"],
        "env": environment,
        "ports": [{"name": "http", "containerPort": 8080}],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "128Mi"}},
        "readinessProbe": http, "livenessProbe": http,
        "volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}],
    });
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": name,
            "labels": {"app": "bench"},
            "annotations": {"bench/turn": stamp},
        },
        "spec": {
            "schedulingGates": [{"name": "example.com/bench"}],
            "containers": [container],
            "volumes": [{"name": "scratch", "emptyDir": {}}],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mixed_round_has_the_documented_operations() {
        let iteration =
            |number| Iteration { namespace: "n", client: 1, number, salt: 2, size: 1024 };
        let requests: Vec<BenchRequest> =
            (2000..2020).map(|number| Operation::Mixed.request(&iteration(number))).collect();
        let many =
            |method: Method| requests.iter().filter(|request| request.method == method).count();
        let counts =
            [Method::GET, Method::PATCH, Method::PUT, Method::POST, Method::DELETE].map(many);
        assert_eq!(counts, [11, 4, 2, 2, 1]);
        let deleted =
            requests.iter().find(|request| request.method == Method::DELETE).expect("a delete");
        let created = Operation::Mixed
            .request(&iteration(2000 - 20 * MIXED_BEHIND + 4))
            .body
            .expect("a body");
        let name = deleted.path.rsplit('/').next().expect("a name");
        assert!(
            String::from_utf8_lossy(&created).contains(&format!("\"name\":\"{name}\"")),
            "{name} was created before"
        );
    }

    #[test]
    fn a_config_map_has_the_requested_size() {
        assert!((1000..1050).contains(&config_map("c-1234-567", 1024, 8).len()));
        assert!(Operation::ALL.iter().all(|operation| !operation.name().is_empty()));
    }
}

//! Test support for a Job named `w`.
use super::Cluster;
use serde_json::{Value, json};

pub const JOBS: &str = "jobs.batch";
pub const TRACKING: &str = "batch.kubernetes.io/job-tracking";

/// A Job `w` as admission leaves it.
pub fn job(spec: Value) -> Value {
    let mut job = json!({
        "apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": "w", "namespace": "default", "generation": 1},
        "spec": {
            "template": {
                "spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "one"}]}
            }
        },
        "status": {},
    });
    for (field, value) in spec.as_object().expect("the spec is an object") {
        job["spec"][field] = value.clone();
    }
    let kind = api::kinds::builtin().iter().find(|kind| &*kind.resource == JOBS).expect("jobs");
    api::kinds::default(kind, &mut job);
    job
}

/// A cluster of one node in which a Job has begun.
pub fn started(spec: Value) -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.create(JOBS, job(spec));
    cluster.settle();
    cluster
}

pub fn current_job(cluster: &Cluster) -> Value {
    cluster.get(JOBS, "default", "w").expect("the job")
}

pub fn name(object: &Value) -> String {
    object["metadata"]["name"].as_str().expect("a name").to_owned()
}

/// Returns the pods that are neither finished nor terminating.
pub fn active(cluster: &Cluster) -> Vec<Value> {
    let works = |pod: &Value| {
        pod["metadata"]["deletionTimestamp"].is_null()
            && !matches!(pod["status"]["phase"].as_str(), Some("Succeeded" | "Failed"))
    };
    cluster.list("pods", "default").into_iter().filter(works).collect()
}

pub fn indexes(cluster: &Cluster) -> Vec<String> {
    let index = |pod: &Value| {
        pod["metadata"]["labels"]["batch.kubernetes.io/job-completion-index"]
            .as_str()
            .map(str::to_owned)
    };
    let mut indexes: Vec<String> = active(cluster).iter().filter_map(index).collect();
    indexes.sort();
    indexes
}

/// Sets the pod's phase without running the controllers.
pub fn end(cluster: &mut Cluster, pod: &Value, phase: &str) {
    cluster.update("pods", "default", &name(pod), |pod| {
        pod["status"]["phase"] = phase.into();
        pod["status"]["conditions"] = json!([]);
    });
}

pub fn end_all(cluster: &mut Cluster, phase: &str) {
    for pod in active(cluster) {
        end(cluster, &pod, phase);
    }
    cluster.settle();
}

/// `[active, succeeded, failed]`.
pub fn counts(cluster: &Cluster) -> [i64; 3] {
    let status = current_job(cluster)["status"].clone();
    ["active", "succeeded", "failed"].map(|field| status[field].as_i64().unwrap_or(0))
}

pub fn events(cluster: &Cluster) -> Vec<String> {
    let reason = |event: &Value| event["reason"].as_str().unwrap_or("").to_owned();
    cluster
        .list("events", "default")
        .iter()
        .filter(|event| event["involvedObject"]["kind"] == "Job")
        .map(reason)
        .collect()
}

pub fn tracked_pods(cluster: &Cluster) -> usize {
    let holds = |pod: &&Value| {
        pod["metadata"]["finalizers"].as_array().is_some_and(|all| all.contains(&json!(TRACKING)))
    };
    cluster.list("pods", "default").iter().filter(holds).count()
}

/// Terminates the container `c` with `code`, without running the controllers.
pub fn exit(cluster: &mut Cluster, pod: &Value, code: i64) {
    end(cluster, pod, if code == 0 { "Succeeded" } else { "Failed" });
    cluster.update("pods", "default", &name(pod), |pod| {
        pod["status"]["containerStatuses"] =
            json!([{"name": "c", "restartCount": 0, "state": {"terminated": {"exitCode": code}}}]);
    });
}

/// Returns the active pod with this completion index.
pub fn at_index(cluster: &Cluster, index: &str) -> Value {
    let own = |pod: &Value| {
        pod["metadata"]["labels"]["batch.kubernetes.io/job-completion-index"] == index
    };
    active(cluster).into_iter().find(own).expect("a pod at that index")
}

/// Returns the message of the condition `kind`.
pub fn message(cluster: &Cluster, kind: &str) -> String {
    let job = current_job(cluster);
    let mut conditions = job["status"]["conditions"].as_array().into_iter().flatten();
    let found = conditions.find(|condition| condition["type"] == kind).expect("the condition");
    found["message"].as_str().unwrap_or("").to_owned()
}

//! The reads of the workload `verbs`.
use super::fixtures::{MAPS, VERBS_NAMESPACE, map, new_request};
use crate::workloads::worker::WorkloadClient;
use serde_json::Value;

const HALVES: [&str; 2] = ["left", "right"];
const PAGES_MAX: u32 = 8;

pub(super) async fn get(worker: &mut WorkloadClient) {
    let path = format!("{MAPS}/{}", map(worker));
    let request = new_request(worker, "GET", &path, Value::Null);
    worker.send(request).await;
}

/// Lists all ConfigMaps, by label or in pages, and then lists them at a past revision.
pub(super) async fn list(worker: &mut WorkloadClient) {
    let half = *worker.random.pick(&HALVES);
    let mut path = match worker.random.below(4) {
        0 => MAPS.to_owned(),
        1 => format!("{MAPS}?labelSelector=half%3D{half}"),
        _ => format!("{MAPS}?limit=2"),
    };
    let pages = path.contains("limit=");
    for _ in 0..PAGES_MAX {
        let one = new_request(worker, "GET", &path, Value::Null);
        let Some((200, list)) = worker.send(one).await else { return };
        let next = list["metadata"]["continue"].as_str().unwrap_or_default();
        if next.is_empty() || !pages {
            let newest =
                list["metadata"]["resourceVersion"].as_str().and_then(|word| word.parse().ok());
            let then = worker.random.between(1, newest.unwrap_or(1));
            path = format!("{MAPS}?resourceVersion={then}&resourceVersionMatch=Exact");
            break;
        }
        path = format!("{MAPS}?limit=2&continue={next}");
    }
    let past = new_request(worker, "GET", &path, Value::Null);
    worker.send(past).await;
}

/// Watches for a few seconds, starting at the revision of a list.
pub(super) async fn watch(worker: &mut WorkloadClient) {
    let Some((200, list)) = worker.ask("GET", MAPS, Value::Null).await else { return };
    let from = list["metadata"]["resourceVersion"].as_str().and_then(|word| word.parse().ok());
    let Some(from) = from else { return };
    let label = worker.random.chance(500).then(|| ("half", *worker.random.pick(&HALVES)));
    let seconds = worker.random.between(1, 4);
    worker.watch(("configmaps", MAPS, VERBS_NAMESPACE), label, from, seconds).await;
}

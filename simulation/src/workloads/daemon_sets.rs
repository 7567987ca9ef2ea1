//! A client that changes a DaemonSet, its pods, and the nodes that it selects.
use super::steps::server_spec;
use super::worker::{Workload, WorkloadClient};
use crate::world::random::RandomStream;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "daemon-sets",
    description: "roll out, roll back and delete a DaemonSet; relabel nodes; delete, relabel and \
        refuse its pods",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

pub(crate) const NAMESPACE: &str = "daemon-sets";
const SETS: &str = "/apis/apps/v1/namespaces/daemon-sets/daemonsets";
const PODS: &str = "/api/v1/namespaces/daemon-sets/pods";
/// The set's name, and the label `app` of its pods.
const NAME: &str = "daemon";
const NODE_LABEL: &str = "example.com/daemon";

async fn act(worker: &mut WorkloadClient) {
    match worker.random.below(20) {
        0..=11 => change_set(worker).await,
        12..=14 => worker.label_any_node(NODE_LABEL).await,
        15 => worker.ask_about_any("DELETE", PODS, Value::Null).await,
        16..=17 => {
            let labels = json!({"app": worker.random.pick(&[NAME, "released"])});
            worker.ask_about_any("PATCH", PODS, json!({"metadata": {"labels": labels}})).await;
        }
        18 => {
            let level = *worker.random.pick(&["restricted", "privileged"]);
            worker.enforce(NAMESPACE, level).await;
        }
        _ => {
            let policy = *worker.random.pick(&["Background", "Foreground", "Orphan"]);
            worker.ask_about_any("DELETE", SETS, json!({"propagationPolicy": policy})).await;
        }
    }
}

/// Creates the set, or changes one field. Most changes leave the pods time to become ready.
async fn change_set(worker: &mut WorkloadClient) {
    let spec = draw_spec(&mut worker.random);
    let field = *worker.random.pick(&["template", "updateStrategy", "minReadySeconds"]);
    let change = json!({field: spec[field]});
    let set = json!({"metadata": {"name": NAME}, "spec": spec});
    worker.change_or_create(NAMESPACE, SETS, change, set).await;
}

/// Draws a spec with one of four templates, so that many updates are rollbacks.
fn draw_spec(random: &mut RandomStream) -> Value {
    let version = random.below(4);
    let mut pod = server_spec();
    pod["nodeSelector"] = if version == 0 { json!({NODE_LABEL: "a"}) } else { Value::Null };
    let labels = json!({"app": NAME, "version": version.to_string()});

    let surge = random.below(2);
    let strategy = json!({
        "type": if random.chance(200) { "OnDelete" } else { "RollingUpdate" },
        "rollingUpdate": {"maxSurge": surge, "maxUnavailable": 1 - surge},
    });
    json!({
        "selector": {"matchLabels": {"app": NAME}}, "updateStrategy": strategy,
        "minReadySeconds": random.pick(&[0, 0, 2]), "revisionHistoryLimit": random.below(3),
        "template": {"metadata": {"labels": labels}, "spec": pod},
    })
}

/// Admits pods again, and deletes the orphans, which may fit on no node. Returns whether that is
/// done, and no further pod is about to become an orphan.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    if !worker.harness.scenario.has_workload(WORKLOAD.name) {
        return true;
    }
    let view = worker.harness.newest_view();
    let set = view.get("daemonsets.apps", NAMESPACE, NAME);
    let is_orphan = |pod: &model::object::Object| {
        pod.facet.owners.is_empty() || pod.facet.label("app") != Some(NAME)
    };
    set.is_none_or(|set| set.facet.deleting.is_none())
        && worker.enforce(NAMESPACE, "privileged").await
        && worker.delete_pods(NAMESPACE, is_orphan).await
}

//! An operator who edits one manifest on the members' machines, also while a member is down. Some
//! edits fail until a namespace exists. The operator also deletes the manifest's object.
use super::worker::{Workload, WorkloadClient};
use crate::faults::FaultTarget as _;
use serde_json::{Value, json};

pub(crate) const WORKLOAD: Workload = Workload {
    name: "manifests",
    description: "edit a file of `--manifests-dir` on any member, and delete its object",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// The name of the manifest's ConfigMap, and the key of the number that grows with each edit.
pub(crate) const EDITED: (&str, &str) = ("from-manifest", "edit");

async fn act(worker: &mut WorkloadClient) {
    let (name, key) = EDITED;
    match worker.random.below(8) {
        0 => {
            let path = format!("/api/v1/namespaces/default/configmaps/{name}");
            worker.ask("DELETE", &path, Value::Null).await;
        }
        1 => {
            let edit = worker.random.between(0, worker.harness.manifest_edits());
            worker.namespace(&awaited_namespace(edit)).await;
        }
        _ => {
            let member = *worker.random.pick(&worker.harness.members());
            let must_wait = worker.random.chance(300);
            worker.harness.edit_manifest(member, |edit| {
                let config_map = |namespace: &str, name: &str| {
                    json!({
                        "apiVersion": "v1", "kind": "ConfigMap",
                        "metadata": {"namespace": namespace, "name": name},
                        "data": {key: edit.to_string()},
                    })
                };
                let mut items = vec![config_map("default", name)];
                items.extend(must_wait.then(|| config_map(&awaited_namespace(edit), "second")));
                json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
            });
        }
    }
}

fn awaited_namespace(edit: u64) -> String {
    format!("awaited-{edit}")
}

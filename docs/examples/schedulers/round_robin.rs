//! A small scheduler with stock kube-rs. It binds the pods with `schedulerName: round-robin` to the
//! ready nodes in turn.
//!
//! It ignores requests and affinity. A node refuses a pod that does not fit.
use futures::StreamExt;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{Api, ListParams, PostParams};
use kube::runtime::{Controller, controller::Action, watcher};
use kube::{Client, ResourceExt};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const RETRY: Duration = Duration::from_secs(5);

struct Scheduler {
    client: Client,
    turn: AtomicUsize,
}

/// Whether the node is ready, and neither cordoned nor tainted.
fn usable(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|one| one.type_ == "Ready" && one.status == "True")
        && node
            .spec
            .iter()
            .all(|spec| spec.unschedulable != Some(true) && spec.taints.iter().all(Vec::is_empty))
}

async fn schedule(pod: Arc<Pod>, scheduler: Arc<Scheduler>) -> kube::Result<Action> {
    if pod.spec.iter().any(|spec| spec.scheduling_gates.iter().any(|gates| !gates.is_empty())) {
        return Ok(Action::await_change());
    }
    let namespace = pod.namespace().unwrap_or_default();
    let name = pod.name_any();
    let mut nodes =
        Api::<Node>::all(scheduler.client.clone()).list(&ListParams::default()).await?.items;
    nodes.retain(usable);
    if nodes.is_empty() {
        println!("{namespace}/{name} waits, because no node is usable");
        return Ok(Action::requeue(RETRY));
    }
    let node = nodes[scheduler.turn.fetch_add(1, Ordering::Relaxed) % nodes.len()].name_any();
    let binding = json!({
        "metadata": {"name": name, "uid": pod.uid()},
        "target": {"kind": "Node", "name": node},
    });
    let pods = Api::<Pod>::namespaced(scheduler.client.clone(), &namespace);
    let _: Value =
        pods.create_subresource("binding", &name, &PostParams::default(), &binding).await?;
    println!("{namespace}/{name} is bound to {node}");
    Ok(Action::await_change())
}

fn retry(pod: Arc<Pod>, error: &kube::Error, _: Arc<Scheduler>) -> Action {
    eprintln!("{} was not bound: {error}", pod.name_any());
    Action::requeue(RETRY)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> kube::Result<()> {
    let client = Client::try_default().await?;
    let pending =
        watcher::Config::default().fields("spec.schedulerName=round-robin,spec.nodeName=");
    let controller = Controller::new(Api::<Pod>::all(client.clone()), pending);
    let scheduler = Arc::new(Scheduler { client, turn: AtomicUsize::new(0) });
    controller.run(schedule, retry, scheduler).for_each(async |_| ()).await;
    Ok(())
}

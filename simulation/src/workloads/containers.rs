//! A client whose pods have several containers, which start in order, fail and are probed.
use super::steps::container;
use super::worker::{Workload, WorkloadClient};
use crate::adapters::runtime::CLOSED_PORT;
use crate::world::random::RandomStream;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "containers",
    description: "run pods with init containers, sidecars, hooks and probes under all restart \
        policies; change their images",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

pub(crate) const NAMESPACE: &str = "containers";
const PODS: &str = "/api/v1/namespaces/containers/pods";
/// A program that outlasts the time limit for convergence, unless a failed probe stops it.
const HANGS: [&str; 3] = ["exit", "0", "36000000"];

async fn act(worker: &mut WorkloadClient) {
    let random = &mut worker.random;
    let server = format!("server-{}", random.below(2));
    let pod = match random.below(10) {
        0..=1 => draw_server(random, &server),
        2..=5 => draw_task(random),
        6 => draw_half_started_task(random),
        7..=8 => return change_image(worker, &server).await,
        _ => return worker.ask_about_any("DELETE", PODS, Value::Null).await,
    };
    worker.create(NAMESPACE, "pods", pod).await;
}

/// Draws a pod that keeps running, and whose probes fail only by a fault.
fn draw_server(random: &mut RandomStream, name: &str) -> Value {
    let mut main = container("main", &["run"]);
    for kind in ["startupProbe", "readinessProbe", "livenessProbe"] {
        if random.chance(500) {
            main[kind] = probe(80);
        }
    }
    draw_pod(random, name, "Always", vec![main])
}

/// Draws a pod that ends, by itself or because a probe fails.
fn draw_task(random: &mut RandomStream) -> Value {
    let mut policy = *random.pick(&["Never", "OnFailure"]);
    let mut main = draw_ending(random, "main");
    match random.below(4) {
        0 => main["readinessProbe"] = probe(CLOSED_PORT),
        1 => {
            policy = "Never";
            main = container("main", &HANGS);
            main[*random.pick(&["startupProbe", "livenessProbe"])] = probe(CLOSED_PORT);
        }
        _ => {}
    }
    let mut containers = vec![main];
    if random.chance(400) {
        containers.push(draw_ending(random, "second"));
    }
    let name = format!("task-{}", random.below(6));
    draw_pod(random, &name, policy, containers)
}

/// Draws a pod whose second container waits for a new image while the first runs. If it loses its
/// sandbox then, its init container runs again, and may fail only this time.
fn draw_half_started_task(random: &mut RandomStream) -> Value {
    let mut second = draw_ending(random, "second");
    second["image"] = format!("registry.example/second:{}", random.below(1_000)).into();
    json!({"metadata": {"name": format!("half-{}", random.below(6))}, "spec": {
        "restartPolicy": "Never", "terminationGracePeriodSeconds": 1,
        "initContainers": [container("init", &["toss", "600", "100"])],
        "containers": [draw_ending(random, "main"), second],
    }})
}

/// Draws a container that ends soon. It fails only in its first runs, so its back-off stays short.
fn draw_ending(random: &mut RandomStream, name: &str) -> Value {
    let failures = *random.pick(&["0", "0", "0", "1", "1", "2"]);
    container(name, &["fail-first", failures, &random.below(800).to_string()])
}

/// Puts up to two init containers or sidecars before `containers`, and may add a hook.
fn draw_pod(
    random: &mut RandomStream,
    name: &str,
    policy: &str,
    mut containers: Vec<Value>,
) -> Value {
    let mut inits = Vec::new();
    for number in 0..random.below(3) {
        let mut init = draw_ending(random, &format!("init-{number}"));
        if random.chance(400) {
            init["command"] = json!(["run"]);
            init["restartPolicy"] = "Always".into();
        }
        inits.push(init);
    }
    if random.chance(300) {
        let hook = *random.pick(&["postStart", "preStop"]);
        containers[0]["lifecycle"] = json!({hook: {"exec": {"command": ["true"]}}});
    }
    json!({"metadata": {"name": name}, "spec": {
        "restartPolicy": policy, "terminationGracePeriodSeconds": 1,
        "initContainers": inits, "containers": containers,
    }})
}

/// Returns a probe that a slow runtime does not fail.
fn probe(port: u16) -> Value {
    json!({
        "tcpSocket": {"port": port},
        "periodSeconds": 3, "timeoutSeconds": 30, "failureThreshold": 2,
    })
}

async fn change_image(worker: &mut WorkloadClient, name: &str) {
    let path = format!("{PODS}/{name}");
    if let Some((200, mut pod)) = worker.ask("GET", &path, Value::Null).await {
        let image = format!("registry.example/web:{}", worker.random.between(1, 2));
        pod["spec"]["containers"][0]["image"] = image.into();
        worker.ask("PUT", &path, pod).await;
    }
}

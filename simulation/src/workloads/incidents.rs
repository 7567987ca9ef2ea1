//! A client that sets up a shop, makes one harmful change among harmless ones, asks why, and runs
//! the repair. It stores the answers in a ConfigMap, so that a test can judge them.
//!
//! Other faults would be further causes, so no drawn scenario has this workload.
mod changes;

use super::transactions::write;
use super::worker::{Workload, WorkloadClient, items, name};
use crate::harness::api_client::ApiRequest;
use api::history::API_VERSION;
use changes::Change;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: "incidents",
    description: "make one harmful change among harmless ones, ask why, and run the repair",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// The seconds between two changes.
const PAUSES: [u64; 5] = [0, 0, 1, 3, 12];
/// A start or a rollout takes less time.
const ROLLOUT: Duration = Duration::from_secs(15);
/// After a repair, a back-off ends within this many times `ROLLOUT`.
const HEALING_ROUNDS: usize = 20;

struct Shop<'a> {
    worker: &'a mut WorkloadClient,
    namespace: String,
    /// The revisions of harmless changes that the containers of `web` or `api` read.
    read: Vec<u64>,
}

async fn act(worker: &mut WorkloadClient) {
    let namespace = format!("shop-{}", worker.random.below(1 << 30));
    worker.namespace(&namespace).await;
    let objects = changes::shop(&mut worker.random);
    let mut shop = Shop { worker, namespace, read: Vec::new() };
    shop.make(&changes::pool("shop")).await;
    write(shop.worker, &shop.namespace, "transactions", json!({"apply": objects})).await;
    rt::sleep(ROLLOUT).await;

    shop.add_noise().await;
    let app = *shop.worker.random.pick(&["web", "api"]);
    let (harm, is_latent, change) = changes::harmful(&mut shop.worker.random, app);
    let guilty = shop.make(&change).await;
    shop.add_noise().await;
    if is_latent {
        shop.expose(app).await;
    }
    rt::sleep(3 * ROLLOUT).await;

    // The pods of `web` need `service/api`, but an old pod keeps serving during a failed rollout.
    let is_outage = !is_latent && change.patch["spec"]["template"].is_null();
    let alerts = [format!("service/{app}"), "service/web".into()];
    let alert = shop.worker.random.pick(&alerts[..=usize::from(is_outage)]);
    let answer = shop.why(alert).await;
    for _ in 0..3 {
        let unread = changes::unread(&mut shop.worker.random);
        shop.make(&unread).await;
    }
    let again = shop.why(alert).await;
    let repaired = shop.repair(alert, &answer).await;

    let record = json!({
        "harm": harm, "guilty": guilty, "read": shop.read,
        "answer": answer, "again": again, "repaired": repaired,
    });
    let metadata = json!({"name": "incident"});
    let map = json!({"metadata": metadata, "data": {"record": record.to_string()}});
    shop.worker.ask("POST", &shop.path("configmaps"), map).await;
    shop.worker.ask("DELETE", &shop.path(changes::NAMESPACE), Value::Null).await;
    shop.make(&changes::pool("shop")).await;
}

impl Shop<'_> {
    /// `object` is `RESOURCE` or `RESOURCE/NAME`.
    fn path(&self, object: &str) -> String {
        let namespace = &self.namespace;
        let root = match object.split('/').next() {
            Some("nodes") => return format!("/api/v1/{object}"),
            Some(changes::NAMESPACE) => return format!("/api/v1/namespaces/{namespace}"),
            Some("deployments") => "apis/apps/v1",
            Some("networkpolicies") => "apis/networking.k8s.io/v1",
            _ => "api/v1",
        };
        format!("/{root}/namespaces/{namespace}/{object}")
    }

    /// Makes a change, pauses, and returns the revision. A deletion has none in its response.
    async fn make(&mut self, change: &Change) -> Option<u64> {
        let method = if change.patch.is_null() { "DELETE" } else { "PATCH" };
        let mut request =
            ApiRequest::json(method, &self.path(&change.object), change.patch.clone());
        request.content_type = request.content_type.replace("merge", "strategic-merge");
        let response = self.worker.send(request).await;
        rt::sleep(Duration::from_secs(*self.worker.random.pick(&PAUSES))).await;
        response.filter(|_| method == "PATCH")?.1["metadata"]["resourceVersion"]
            .as_str()?
            .parse()
            .ok()
    }

    async fn add_noise(&mut self) {
        for _ in 0..self.worker.random.below(5) {
            let random = &mut self.worker.random;
            let is_read = random.chance(350);
            let change = if is_read { changes::read(random) } else { changes::unread(random) };
            let revision = self.make(&change).await;
            self.read.extend(revision.filter(|_| is_read));
        }
    }

    /// Makes the workload start a pod.
    async fn expose(&mut self, app: &str) {
        if self.worker.random.chance(500) {
            self.make(&changes::restart(app)).await;
            return;
        }
        let path = self.path(&format!("pods?labelSelector=app%3D{app}"));
        let (_, pods) = self.worker.ask("GET", &path, Value::Null).await.unwrap_or_default();
        for pod in items(&pods).map(name) {
            self.make(&Change::deletion(format!("pods/{pod}"))).await;
        }
    }

    async fn why(&mut self, object: &str) -> Value {
        let path = format!("/apis/{API_VERSION}/namespaces/{}/explanations", self.namespace);
        let response = self.worker.ask("POST", &path, json!({"spec": {"object": object}})).await;
        response.unwrap_or_default().1["status"].take()
    }

    /// Runs the commands of an answer. Returns the first healthy answer after them, or the last.
    async fn repair(&mut self, alert: &str, answer: &Value) -> Value {
        for command in api::unstructured::items(answer, "/repair/commands") {
            let line = command.as_str().unwrap_or_default();
            self.run(&line.replace(&format!(" -n {}", self.namespace), "")).await;
        }
        let mut last = Value::Null;
        for _ in 0..HEALING_ROUNDS {
            rt::sleep(ROLLOUT).await;
            last = self.why(alert).await;
            if last["healthy"] == true {
                break;
            }
        }
        last
    }

    async fn run(&mut self, line: &str) {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["rutter", "undo", revision, ref flags @ ..] => {
                let undo = json!({"revision": revision.parse::<u64>().ok()});
                let spec = json!({"undo": undo, "force": flags == ["--force"]});
                write(self.worker, &self.namespace, "transactions", spec).await;
            }
            ["rutter", "restore", object] => {
                write(self.worker, &self.namespace, "restores", json!({"object": object})).await;
            }
            ["kubectl", "delete", ref objects @ ..] => {
                for object in objects {
                    self.make(&Change::deletion(object.replace('/', "s/"))).await;
                }
            }
            ["kubectl", "rollout", "restart", object] => {
                self.make(&changes::restart(object.trim_start_matches("deployment/"))).await;
            }
            _ => {}
        }
    }
}

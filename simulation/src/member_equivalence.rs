//! Checks that all members of an idle cluster answer alike. Sends random valid and invalid requests
//! to every member and compares the responses. Also writes through one member and reads through
//! all.
use super::evidence::ApiWatches;
use super::harness::Harness;
use super::harness::addresses::CLIENTS;
use super::harness::api_client::{ApiClient, ApiRequest};
use super::harness::convergence;
use super::run::form;
use super::scenario::Scenario;
use super::workloads::{self, Counts, WorkloadClient};
use super::world::polling::until;
use crate::world::World;
use crate::world::random::RandomStream;
use crate::world::trace::Node;
use crate::world::watchdog::run_watched;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a client creates objects before the comparison, and how long the cluster may then take
/// to converge.
const FILL_TIME: Duration = Duration::from_secs(8);
const CONVERGE_MAX: Duration = Duration::from_secs(300);
const RUN_MAX: u64 = 3_600 * 1_000_000_000;
const MAPS: &str = "/api/v1/namespaces/verbs/configmaps";

/// The result of a comparison.
#[derive(Clone, Debug, Default)]
pub struct Equivalence {
    /// The number of compared requests, by status code.
    pub codes: BTreeMap<u16, u64>,
    /// The number of reads that returned the preceding write.
    pub read: u64,
    /// Differences between members, and errors.
    pub differs: Vec<String>,
}

/// Compares the responses to `requests` requests, then checks that each of `writes` writes is
/// visible on all members.
#[must_use]
pub fn compare_members(scenario: &Scenario, requests: u64, writes: u64) -> Equivalence {
    let scenario = scenario.clone();
    let body = move || {
        let world = World::new(scenario.seed, scenario.order);
        let harness = Harness::new(&world, &scenario);
        let over = Arc::new(AtomicBool::new(false));
        let found = Arc::new(Mutex::new(Equivalence::default()));
        let flag = over.clone();
        let result = found.clone();
        let here = harness.clone();
        world.spawn_on(Node::default(), "comparison", async move {
            let mut all = Comparison::new(&here, &scenario);
            if let Err(error) = all.run(&here, &scenario, requests, writes).await {
                all.found.differs.push(error);
            }
            *result.lock() = all.found;
            flag.store(true, Ordering::Relaxed);
        });
        world.run(RUN_MAX, |_| over.load(Ordering::Relaxed));
        world.enter(|| world.clear());
        let mut found = found.lock().clone();
        if !over.load(Ordering::Relaxed) {
            found.differs.push("the comparison did not finish".into());
        }
        found
    };
    run_watched(1, body).unwrap_or_else(|stuck| Equivalence {
        differs: vec![stuck.to_string()],
        ..Equivalence::default()
    })
}

struct Comparison {
    /// One for each member.
    clients: Vec<ApiClient>,
    random: RandomStream,
    found: Equivalence,
}

impl Comparison {
    fn new(harness: &Harness, scenario: &Scenario) -> Self {
        let client = |(number, at): (u16, String)| {
            ApiClient::new(&harness.addresses, Node(CLIENTS + number), &[at], &harness.api_calls)
        };
        let clients = (1..).zip(harness.apis()).map(client).collect();
        Self {
            clients,
            random: RandomStream::new(scenario.seed, "alike"),
            found: Equivalence::default(),
        }
    }

    async fn run(
        &mut self,
        harness: &Harness,
        scenario: &Scenario,
        requests: u64,
        writes: u64,
    ) -> Result<(), String> {
        let nodes = usize::from(scenario.size.nodes);
        form(harness, nodes).await?;
        harness.heal();
        let worker = WorkloadClient::new(
            Node(CLIENTS + 50),
            harness,
            scenario,
            &Counts::default(),
            &ApiWatches::default(),
        );
        worker.work(workloads::find("verbs")?, rt::now().after(FILL_TIME), 50).await;
        until(CONVERGE_MAX, || convergence::check(harness)).await?;
        let newest = harness.view().map(|view| view.revision().0).ok_or("no member leads")?;
        for _ in 0..requests {
            let request = draw_request(&mut self.random, newest);
            self.compare(&request).await?;
        }
        for number in 0..writes {
            self.check_read_after_write(number).await?;
        }
        Ok(())
    }

    /// Sends the request to every member. Follows the `continue` token of a random member on all
    /// members.
    async fn compare(&mut self, request: &ApiRequest) -> Result<(), String> {
        let mut request = request.clone();
        loop {
            let mut answers = Vec::new();
            for client in &mut self.clients {
                answers.push(
                    client
                        .bytes(&request)
                        .await
                        .ok_or_else(|| format!("no answer to {request:?}"))?,
                );
            }
            let plain: Vec<_> =
                answers.iter().map(|(code, body)| (code, without_token(body))).collect();
            if let Some(other) = plain.iter().find(|answer| **answer != plain[0]) {
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                self.found.differs.push(format!(
                    "{request:?}: {} {} and {} {}",
                    plain[0].0,
                    text(&plain[0].1),
                    other.0,
                    text(&other.1)
                ));
            }
            *self.found.codes.entry(answers[0].0).or_insert(0) += 1;
            let Some(next) = continue_token(&self.random.pick(&answers).1) else { return Ok(()) };
            let path = request.path.split('?').next().unwrap_or_default();
            request.path = format!("{path}?limit=2&continue={next}");
        }
    }

    /// Writes through one member, then reads the object through every member.
    async fn check_read_after_write(&mut self, number: u64) -> Result<(), String> {
        let one = format!("{MAPS}/written");
        let value = number.to_string();
        let body = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "written"},
            "data": {"n": value},
        });
        let (method, path, kind) = if number == 0 {
            ("POST", MAPS, "application/json")
        } else {
            ("PATCH", one.as_str(), "application/merge-patch+json")
        };
        let request = |method: &str, path: &str, kind: &str, body: Value| ApiRequest {
            method: method.into(),
            path: path.into(),
            content_type: kind.into(),
            body,
            ..ApiRequest::default()
        };
        let count = self.clients.len() as u64;
        let by = usize::try_from(self.random.below(count)).unwrap_or(0);
        let write = request(method, path, kind, body);
        let (code, _) = self.clients[by].bytes(&write).await.ok_or("no answer to a write")?;
        if code >= 300 {
            return Err(format!("{method} {path} returned {code}"));
        }
        for (at, client) in self.clients.iter_mut().enumerate() {
            for path in [&one, MAPS] {
                let read = request("GET", path, "application/json", Value::Null);
                let (_, body) = client.bytes(&read).await.ok_or("no answer to a read")?;
                let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
                let mut objects = answer["items"].as_array().into_iter().flatten().chain([&answer]);
                let seen = objects.any(|object| object["data"]["n"] == value.as_str());
                self.found.read += u64::from(seen);
                if !seen {
                    self.found.differs.push(format!(
                        "{path} on member {} lacks the write that member {} acknowledged",
                        at + 1,
                        by + 1
                    ));
                }
            }
        }
        Ok(())
    }
}

/// The token of the next page.
fn continue_token(body: &[u8]) -> Option<String> {
    let list: Value = serde_json::from_slice(body).ok()?;
    list["metadata"]["continue"].as_str().filter(|token| !token.is_empty()).map(str::to_owned)
}

/// Removes the `continue` token, because it contains a timestamp.
fn without_token(body: &[u8]) -> Vec<u8> {
    match continue_token(body) {
        Some(token) => String::from_utf8_lossy(body).replace(&token, "").into_bytes(),
        None => body.to_vec(),
    }
}

const RESOURCES: [&str; 14] = [
    "/api/v1/namespaces/verbs/configmaps",
    "/api/v1/namespaces/verbs/services",
    "/api/v1/namespaces/verbs/pods",
    "/api/v1/namespaces/nowhere/pods",
    "/api/v1/configmaps",
    "/api/v1/pods",
    "/api/v1/nodes",
    "/api/v1/namespaces",
    "/api/v1/secrets",
    "/apis/apps/v1/namespaces/verbs/deployments",
    "/apis/apps/v1/replicasets",
    "/apis/rbac.authorization.k8s.io/v1/clusterroles",
    "/apis/discovery.k8s.io/v1/endpointslices",
    "/apis/nobody.example/v1/widgets",
];
const NAMES: [&str; 8] =
    ["m0", "m1", "balancer", "scaled", "scaled/scale", "balancer/status", "n1", "no.such-thing"];
/// `/api` is left out, because each member returns its own address there.
const OTHERS: [&str; 9] = [
    "/apis",
    "/api/v1",
    "/apis/apps",
    "/apis/apps/v1",
    "/version",
    "/openapi/v3",
    "/nonsense",
    "/apis/nobody.example/v1",
    "/healthz",
];
const ACCEPTS: [&str; 6] = [
    "",
    "application/json",
    "application/vnd.kubernetes.protobuf",
    "application/yaml",
    "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1",
    "image/png",
];
const PARAMETERS: [&str; 14] = [
    "labelSelector=half%3Dleft",
    "labelSelector=half+in+(left,right)",
    "labelSelector=((",
    "fieldSelector=metadata.name%3Dm1",
    "fieldSelector=spec.wonder%3D1",
    "fieldSelector=metadata.namespace%21%3Dverbs",
    "limit=2",
    "limit=many",
    "continue=bm9uZQ",
    "watch=1&timeoutSeconds=1",
    "timeoutSeconds=soon",
    "resourceVersionMatch=Never",
    "resourceVersionMatch=NotOlderThan",
    "pretty=true",
];

/// Draws a valid or invalid request that writes nothing. It never asks for a Table, because ages
/// depend on the time.
fn draw_request(random: &mut RandomStream, newest: u64) -> ApiRequest {
    let json = "application/json".to_owned();
    let mut request =
        ApiRequest { method: "GET".into(), content_type: json, ..ApiRequest::default() };
    request.accept = (*random.pick(&ACCEPTS)).into();
    if random.chance(100) {
        request.path = (*random.pick(&OTHERS)).into();
        return request;
    }
    request.path = (*random.pick(&RESOURCES)).into();
    let one = random.chance(400);
    if one {
        request.path = format!("{}/{}", request.path, random.pick(&NAMES));
    }
    let then = random.between(newest / 2, newest);
    let mut parameters = match random.below(10) {
        0 => vec![format!("resourceVersion={}", newest + 1_000)],
        1 => vec!["resourceVersion=abc".into()],
        2 if !one => {
            return ApiRequest { path: format!("/asof/{then}{}", request.path), ..request };
        }
        3 if !one => vec![format!("resourceVersion={then}&watch=1&timeoutSeconds=1")],
        4 | 5 if !one => vec![format!("resourceVersion={then}&resourceVersionMatch=Exact")],
        _ if one => vec![format!("resourceVersion={newest}")],
        _ => vec![format!("resourceVersion={newest}&resourceVersionMatch=Exact")],
    };
    if random.chance(400) {
        parameters.push((*random.pick(&PARAMETERS)).into());
    }
    if random.chance(150) {
        request.user = "bob".into();
    }
    if random.chance(100) {
        // These writes always fail, because the body is not an object.
        request.method = (*random.pick(&["POST", "PUT", "PATCH"])).into();
        request.content_type =
            (*random.pick(&["application/json", "text/plain", "application/merge-patch+json"]))
                .into();
        request.body = json!([1, "nothing that could be written"]);
    }
    request.path = format!("{}?{}", request.path, parameters.join("&"));
    request
}

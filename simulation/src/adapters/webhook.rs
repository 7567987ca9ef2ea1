//! The admission webhooks of a simulated cluster, without HTTPS. The Service's name selects one:
//!
//! - `sidecar` adds a container that requests CPU to new pods, and an annotation to other objects.
//!   That of a Binding names its node.
//! - `guard` refuses pods with the label `refuse`, and the Binding of the pod `unbound`.
//! - Any other name never answers.
use crate::world::random::RandomStream;
use apiserver::extension::client::{
    Address, CallError, ExtensionClient, ExtensionRequest, ExtensionResponse, Server,
};
use base64::Engine as _;
use futures::future::BoxFuture;
use hyper::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The name of the Service, and of the container that it adds.
pub(crate) const SIDECAR: &str = "sidecar";
pub(crate) const GUARD: &str = "guard";
/// The label that `GUARD` refuses.
pub(crate) const REFUSED_LABEL: &str = "refuse";
/// The pod whose Binding `GUARD` refuses.
pub(crate) const UNBOUND_POD: &str = "unbound";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WebhookFault {
    /// An answer takes up to five seconds, which is longer than its timeout.
    Slow,
    Down,
    /// Half of the answers are not JSON, have another uid, or have a patch that cannot be applied.
    Wrong,
    /// Patches and messages differ each time, and some requests are refused by chance.
    Inconsistent,
}

#[derive(Clone)]
pub(crate) struct SimulatedWebhooks(Arc<Mutex<Webhooks>>);

struct Webhooks {
    random: RandomStream,
    faults: BTreeSet<WebhookFault>,
}

impl SimulatedWebhooks {
    pub(crate) fn new(random: RandomStream) -> Self {
        Self(Arc::new(Mutex::new(Webhooks { random, faults: BTreeSet::new() })))
    }

    pub(crate) fn set_fault(&self, fault: WebhookFault, is_active: bool) {
        let faults = &mut self.0.lock().faults;
        _ = if is_active { faults.insert(fault) } else { faults.remove(&fault) };
    }

    pub(crate) fn heal(&self) {
        self.0.lock().faults.clear();
    }
}

impl ExtensionClient for SimulatedWebhooks {
    fn send<'a>(
        &'a self,
        server: &'a Server,
        request: ExtensionRequest,
    ) -> BoxFuture<'a, Result<ExtensionResponse, CallError>> {
        Box::pin(async move {
            let name = match &server.address {
                Address::Service { name, .. } if [SIDECAR, GUARD].contains(&&**name) => name,
                _ => return std::future::pending().await,
            };
            let delay = self.0.lock().delay();
            rt::sleep(delay).await;

            let mut state = self.0.lock();
            if state.faults.contains(&WebhookFault::Down) {
                return Err(CallError::NoEndpoints(name.to_string()));
            }
            let review: Value = serde_json::from_slice(&request.body).expect("a review is JSON");
            Ok(ExtensionResponse::whole(StatusCode::OK, state.answer(name, &review).into()))
        })
    }
}

impl Webhooks {
    fn delay(&mut self) -> Duration {
        let millis_max = if self.faults.contains(&WebhookFault::Slow) { 5_000 } else { 20 };
        Duration::from_millis(self.random.between(1, millis_max))
    }

    fn answer(&mut self, name: &str, review: &Value) -> String {
        let request = &review["request"];
        let varies = self.faults.contains(&WebhookFault::Inconsistent);
        let number = if varies { self.random.between(1, 40) } else { 10 };
        let is_refused = match request["kind"]["kind"].as_str() {
            Some("Pod") => request["object"]["metadata"]["labels"][REFUSED_LABEL].is_string(),
            Some("Binding") => request["name"] == UNBOUND_POD,
            _ => false,
        };

        let mut response = json!({"uid": request["uid"], "allowed": true});
        let mut patch = (name == SIDECAR).then(|| patch(&request["object"], number));
        if (name == GUARD && is_refused) || (varies && self.random.chance(200)) {
            response["allowed"] = false.into();
            response["status"] = json!({"code": 403, "message": format!("rule {number}")});
            patch = None;
        }
        if self.faults.contains(&WebhookFault::Wrong) {
            match self.random.below(6) {
                0 => return "<html>".into(),
                1 => response["uid"] = "another".into(),
                2 => patch = Some(json!([{"op": "remove", "path": "/no/such/field"}])),
                _ => {}
            }
        }

        if let Some(patch) = patch {
            response["patchType"] = "JSONPatch".into();
            response["patch"] =
                base64::engine::general_purpose::STANDARD.encode(patch.to_string()).into();
        }
        json!({"apiVersion": review["apiVersion"], "kind": "AdmissionReview", "response": response})
            .to_string()
    }
}

/// It does not look for an existing sidecar, so that a second call shows in the pod.
fn patch(object: &Value, number: u64) -> Value {
    if object["kind"] == "Pod" {
        let index = object["spec"]["containers"].as_array().map_or(0, Vec::len);
        let container = json!({
            "name": format!("{SIDECAR}-{index}"),
            "image": "registry.example/web:1", "command": ["run"],
            "resources": {"requests": {"cpu": format!("{number}m")}},
        });
        return json!([{"op": "add", "path": "/spec/containers/-", "value": container}]);
    }
    let mut annotations = object["metadata"]["annotations"].clone();
    annotations[SIDECAR] = number.to_string().into();
    if object["kind"] == "Binding" {
        annotations[SIDECAR] = object["target"]["name"].clone();
    }
    json!([{"op": "add", "path": "/metadata/annotations", "value": annotations}])
}

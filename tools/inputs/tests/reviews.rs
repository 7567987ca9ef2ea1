//! A validating webhook sees each kind as it will be stored, and the reply is that object.
use crate::server::{ADMIN, Server, collection, key};
use apiserver::extension::client::{
    self, CallError, ExtensionClient, ExtensionRequest, ExtensionResponse,
};
use apiserver::state::ServerConfig;
use futures::future::BoxFuture;
use inputs::{Sample, samples};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;

/// Keeps the last object. It redirects to a path with a final slash, as web frameworks do.
#[derive(Default)]
struct Webhook(Mutex<Value>);

impl ExtensionClient for Webhook {
    fn send<'a>(
        &'a self,
        _: &'a client::Server,
        request: ExtensionRequest,
    ) -> BoxFuture<'a, Result<ExtensionResponse, CallError>> {
        let mut review = model::json::value(&request.body).expect("JSON");
        *self.0.lock() = review["request"]["object"].take();
        review["response"] = json!({"uid": review["request"]["uid"], "allowed": true});
        let code: u16 = match request.path.split('?').next() {
            Some("/check/") => 200,
            Some("/check") => 307,
            _ => 404,
        };
        let mut response =
            ExtensionResponse::whole(code.try_into().expect("a code"), review.to_string().into());
        response.headers.insert("location", "https://hook/check/".parse().expect("a header"));
        Box::pin(async { Ok(response) })
    }
}

struct Reviewed {
    server: Server,
    webhook: Arc<Webhook>,
}

impl Reviewed {
    async fn new() -> Self {
        let webhook = Arc::new(Webhook::default());
        let config = ServerConfig::new(consensus::Member::standalone());
        let server = Server::with(ServerConfig { extensions: webhook.clone(), ..config }).await;
        let all = ["*"];
        let configuration = json!({"metadata": {"name": "all"}, "webhooks": [{
            "name": "all.example.com", "clientConfig": {"url": "https://hook//check"},
            "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "rules": [{"apiGroups": all, "apiVersions": all, "resources": all, "operations": all}],
        }]});
        let path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
        assert!(server.send(ADMIN, "POST", path, &configuration).await.is_ok());
        Self { server, webhook }
    }

    /// Returns the reply.
    async fn write(&self, method: &str, path: &str, body: &Value) -> Value {
        let reply = self.server.send(ADMIN, method, path, body).await;
        assert!(reply.is_ok(), "{path}: {}", reply.message());
        model::json::value(&reply.body).expect("JSON")
    }

    /// Returns the object at `path`, which must be the one that the webhook saw last.
    async fn stored(&self, path: &str) -> Value {
        let stored = self.write("GET", path, &Value::Null).await;
        let mut seen = self.webhook.0.lock().take();
        seen["metadata"]["resourceVersion"] = stored["metadata"]["resourceVersion"].clone();
        assert_eq!(seen.to_string(), stored.to_string());
        stored
    }
}

#[tokio::test]
async fn the_reviewed_object_is_the_stored_one_for_each_kind() {
    let cluster = Reviewed::new().await;
    for Sample { kind, object, .. } in samples() {
        // No webhook sees these kinds.
        if &*kind.group == "admissionregistration.k8s.io" {
            continue;
        }
        let path = format!("{}/{}", collection(kind), key(kind, &object).name);
        let created = cluster.write("POST", &collection(kind), &object).await;
        assert_eq!(created, cluster.stored(&path).await);
        let patch = json!({"metadata": {"annotations": {"changed": "yes"}}});
        assert_eq!(cluster.write("PATCH", &path, &patch).await, cluster.stored(&path).await);
        cluster.server.remove(key(kind, &object)).await;
    }
}

#[tokio::test]
async fn a_review_has_the_ports_of_an_update_and_the_uid_in_a_transaction() {
    let cluster = Reviewed::new().await;
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "x"},
        "spec": {"ports": [{"port": 80}]}});
    let transactions = "/apis/history.rutter.dev/v1/namespaces/default/transactions";
    cluster.write("POST", transactions, &json!({"spec": {"apply": [service]}})).await;
    let path = "/api/v1/namespaces/default/services/x";
    assert!(cluster.stored(path).await["spec"]["clusterIP"].is_string());

    cluster.write("PATCH", path, &json!({"spec": {"type": "LoadBalancer"}})).await;
    assert!(cluster.stored(path).await["spec"]["ports"][0]["nodePort"].is_number());
    let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}});
    let service = cluster.write("PATCH", &format!("{path}/status"), &status).await;
    assert_eq!(service["status"]["loadBalancer"]["ingress"][0]["ipMode"], "VIP");
}

#[tokio::test]
async fn a_new_job_has_its_selector_and_labels() {
    let cluster = Reviewed::new().await;
    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
    let job = json!({"metadata": {"name": "j"}, "spec": {"template": {"spec": pod}}});
    let mut job = cluster.write("POST", jobs, &job).await;
    let metadata = &job["metadata"];
    assert_eq!(metadata["labels"]["controller-uid"], metadata["uid"]);
    assert_eq!(metadata["labels"]["job-name"], "j");
    assert_eq!(
        job["spec"]["selector"]["matchLabels"],
        json!({"batch.kubernetes.io/controller-uid": metadata["uid"]})
    );

    job["metadata"]["resourceVersion"].take();
    let mut copy = cluster.write("PUT", &format!("{jobs}/j"), &job).await;
    copy["metadata"]["name"] = "copy".into();
    assert_eq!(cluster.server.send(ADMIN, "POST", jobs, &copy).await.code, 422);
    // Only the last step of a create refuses its resourceVersion.
    copy["spec"]["manualSelector"] = true.into();
    cluster.write("POST", &format!("{jobs}?dryRun=All"), &copy).await;
    assert_eq!(cluster.server.send(ADMIN, "POST", jobs, &copy).await.code, 500);
}

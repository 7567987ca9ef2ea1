//! A client that changes a few Ingresses, which compete for hosts and paths, and their certificates
//! and pods.
use super::worker::{Workload, WorkloadClient};
use crate::harness::authority::{CERTIFICATE, KEY};
use crate::harness::ingress::{BROKEN_KEY, NAMESPACE, OTHER_NAMESPACE};
use api::format::base64::encode;
use api::kinds::networking::ingress::route_table::{PROXY_NAME, PROXY_NAMESPACE};
use serde_json::{Value, json};
use std::time::Duration;

pub(crate) const WORKLOAD: Workload = Workload {
    name: "ingress",
    description: "create, change and delete Ingresses and their pods; renew, break and delete \
        their certificates; restart the proxy",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// The pause after each action, in addition to that of the scenario. It keeps the workload cheap.
const PAUSE: Duration = Duration::from_millis(400);

async fn act(worker: &mut WorkloadClient) {
    let name = *worker.random.pick(&["a", "b", "c"]);
    let app = *worker.random.pick(&["blue", "green"]);
    match worker.random.below(21) / 2 {
        10 => {
            let annotations = json!({"restarted": worker.random.bits().to_string()});
            let patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
            let path =
                format!("/apis/apps/v1/namespaces/{PROXY_NAMESPACE}/deployments/{PROXY_NAME}");
            worker.ask("PATCH", &path, patch).await;
        }
        0..=3 => {
            let backend = json!({"service": {"name": app, "port": {"number": 80}}});
            let path = json!({
                "path": worker.random.pick(&["/", "/api"]), "pathType": "Prefix",
                "backend": backend,
            });
            let rule = json!({
                "host": worker.random.pick(&["one.test", "two.test"]),
                "http": {"paths": [path]},
            });
            let ingress = json!({"spec": {"rules": [rule], "tls": [{"secretName": name}]}});
            let namespace = if worker.random.chance(200) { OTHER_NAMESPACE } else { NAMESPACE };
            let api = "/apis/networking.k8s.io/v1";
            change(worker, namespace, (api, "ingresses", name), ingress).await;
        }
        4..=5 => {
            // PEM allows text before a certificate, which distinguishes the renewals.
            let chain = encode(format!("{}\n{CERTIFICATE}", worker.random.bits()).as_bytes());
            let key =
                if worker.random.chance(300) { BROKEN_KEY.into() } else { encode(KEY.as_bytes()) };
            change(
                worker,
                NAMESPACE,
                ("/api/v1", "secrets", name),
                json!({"data": {"tls.crt": chain, "tls.key": key}}),
            )
            .await;
        }
        6..=7 => {
            let spec = json!({
                "selector": {"app": app},
                "ports": [{"name": name, "port": 80, "targetPort": 8080}],
            });
            change(worker, NAMESPACE, ("/api/v1", "services", app), json!({"spec": spec})).await;
        }
        _ => {
            let container =
                json!({"name": "c", "image": "registry.example/web:1", "command": ["run"]});
            let spec = json!({"terminationGracePeriodSeconds": 2, "containers": [container]});
            change(
                worker,
                NAMESPACE,
                ("/api/v1", "pods", name),
                json!({"metadata": {"labels": {"app": app}}, "spec": spec}),
            )
            .await;
        }
    }
    rt::sleep(PAUSE).await;
}

/// Deletes the object, or patches or creates it.
async fn change(
    worker: &mut WorkloadClient,
    namespace: &str,
    (api, plural, name): (&str, &str, &str),
    mut object: Value,
) {
    let all = format!("{api}/namespaces/{namespace}/{plural}");
    object["metadata"]["name"] = name.into();
    if worker.random.chance(250) {
        worker.ask("DELETE", &format!("{all}/{name}"), Value::Null).await;
    } else if matches!(
        worker.ask("PATCH", &format!("{all}/{name}"), object.clone()).await,
        Some((404, _))
    ) && matches!(worker.ask("POST", &all, object).await, Some((404, _)))
    {
        worker.namespace(namespace).await;
    }
}

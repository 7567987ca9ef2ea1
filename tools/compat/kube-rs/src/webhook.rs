//! An admission webhook that uses the types of `kube::core::admission`, served on this machine.
use crate::step::{Answer, equal, step};
use crate::{NAMESPACE, config_map, refusal};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::TokioIo;
use k8s_openapi::ByteString;
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Client;
use kube::api::{Api, DeleteParams, PostParams};
use kube::core::admission::{AdmissionRequest, AdmissionResponse, AdmissionReview, Operation};
use serde_json::json;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

const NAME: &str = "webhook.kube-rs.rutter.dev";
/// Prints a key and its certificate.
const OPENSSL: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes \
    -subj /CN=kube-rs -addext subjectAltName=IP:127.0.0.1 -keyout -";

pub async fn run(client: &Client) {
    let configurations: Api<MutatingWebhookConfiguration> = Api::all(client.clone());
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), NAMESPACE);
    let create = async |name, value| {
        maps.create(&PostParams::default(), &config_map(name, "webhook", value)).await
    };
    step("a webhook's patch is applied", async {
        configurations.create(&PostParams::default(), &serve().await?).await?;
        let data = create("admitted", "v").await?.data.unwrap_or_default();
        equal(data.get("seen").map(String::as_str), Some("ConfigMap admitted"))
    })
    .await;
    step("a webhook denies a create and a deletion", async {
        let denied = create("denied", "bad").await.err().ok_or("it was not refused")?.to_string();
        equal(denied.contains("denied the request: k must not be bad"), true)?;
        equal(refusal(maps.delete("admitted", &DeleteParams::default()).await)?.0, 400)
    })
    .await;
    step("a deleted webhook is not called", async {
        configurations.delete(NAME, &DeleteParams::default()).await?;
        maps.delete("admitted", &DeleteParams::default()).await?;
        Ok(())
    })
    .await;
}

/// Starts the server, and returns its configuration.
async fn serve() -> Answer<MutatingWebhookConfiguration> {
    let pem = std::process::Command::new("openssl").args(OPENSSL.split(' ')).output()?.stdout;
    let certificate = CertificateDer::from_pem_slice(&pem)?;
    let key = PrivateKeyDer::from_pem_slice(&pem)?;
    let tls = ServerConfig::builder().with_no_client_auth();
    let acceptor = TlsAcceptor::from(Arc::new(tls.with_single_cert(vec![certificate], key)?));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("https://{}/", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(stream).await else { continue };
            let service = hyper::service::service_fn(|request| async {
                answer(request).await.map_err(|error| error.to_string())
            });
            let http = hyper::server::conn::http1::Builder::new();
            tokio::spawn(http.serve_connection(TokioIo::new(stream), service));
        }
    });

    let pem = String::from_utf8(pem)?;
    let certificate = &pem[pem.find("-----BEGIN CERTIFICATE").unwrap_or_default()..];
    Ok(serde_json::from_value(json!({
        "metadata": {"name": NAME},
        "webhooks": [{
            "name": NAME,
            "clientConfig": {"url": url, "caBundle": ByteString(certificate.into())},
            "rules": [{
                "operations": ["CREATE", "DELETE"],
                "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"],
            }],
            "objectSelector": {"matchLabels": {"set": "webhook"}},
            "sideEffects": "None", "admissionReviewVersions": ["v1"], "timeoutSeconds": 30,
        }],
    }))?)
}

async fn answer(request: hyper::Request<Incoming>) -> Answer<hyper::Response<Full<Bytes>>> {
    let body = request.into_body().collect().await?.to_bytes();
    let request: AdmissionRequest<ConfigMap> =
        serde_json::from_slice::<AdmissionReview<ConfigMap>>(&body)?.try_into()?;
    let response = AdmissionResponse::from(&request);
    let data = request.object.and_then(|map| map.data).unwrap_or_default();
    let response = match request.operation {
        Operation::Delete => response.deny("it stays"),
        _ if data.get("k").is_some_and(|value| value == "bad") => {
            response.deny("k must not be bad")
        }
        _ => {
            let seen = format!("{} {}", request.kind.kind, request.name);
            let patch = json!([{"op": "add", "path": "/data/seen", "value": seen}]);
            response.with_patch(serde_json::from_value(patch)?)?
        }
    };
    Ok(hyper::Response::new(serde_json::to_vec(&response.into_review())?.into()))
}

//! A short text with very many values is refused before it is decoded, wherever it appears.
use crate::allocator::measure;
use crate::server::{ADMIN, Server, TENANT, collection, key};
use api::kind::Kind;
use api::user::UserInfo;
use apiserver::extension::client::{
    self, CallError, ExtensionClient, ExtensionRequest, ExtensionResponse,
};
use apiserver::http::request::Request;
use apiserver::state::ServerConfig;
use bytes::Bytes;
use futures::future::BoxFuture;
use inputs::{Sample, samples};
use model::command::{Change, Command, CommandId, Condition, Write};
use model::object::key::Key;
use serde_json::{Value, json};
use std::sync::Arc;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const REVISIONS: &str = "/apis/apps/v1/namespaces/default/controllerrevisions";
/// A few copies of a body's text. Its values would need hundreds of megabytes.
const PEAK_BYTES_MAX: usize = 32 << 20;

/// A list of `count` maps, each of which has seven bytes of text and needs about 700 of memory.
fn small_maps(count: usize) -> String {
    format!("[{}]", vec![r#"{"":0}"#; count].join(","))
}

/// A field of protobuf that has a length.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut encoded = vec![(number << 3) | 2];
    let mut length = content.len();
    while length >= 0x80 {
        encoded.push(length as u8 | 0x80);
        length >>= 7;
    }
    encoded.push(length as u8);
    [&encoded, content].concat()
}

/// A ControllerRevision in protobuf, which embeds its data as JSON.
fn protobuf_revision(data: &str) -> Vec<u8> {
    let type_meta = [field(1, b"apps/v1"), field(2, b"ControllerRevision")].concat();
    let revision = [field(1, &field(1, b"x")), field(2, &field(1, data.as_bytes()))].concat();
    [b"k8s\0".to_vec(), field(1, &type_meta), field(2, &revision)].concat()
}

/// The name, the method, the path, the media type and the body of each hostile request.
fn hostile_requests() -> Vec<(&'static str, &'static str, String, &'static str, Vec<u8>)> {
    let maps = small_maps(400_000);
    let object = format!(r#"{{"metadata":{{"name":"x"}},"x":{maps}}}"#).into_bytes();
    let operations = format!(r#"[{{"op":"add","path":"/x","value":{maps}}}]"#).into_bytes();
    let nested = "[".repeat(100) + "0" + &"]".repeat(100);
    let lists = format!(r#"{{"x":[{}]}}"#, vec![nested; 14_000].join(",")).into_bytes();

    let config = api::format::base64::encode(small_maps(140_000).as_bytes());
    let secret = json!({"metadata": {"name": "x"}, "type": "kubernetes.io/dockerconfigjson",
        "data": {".dockerconfigjson": config}});
    let annotations = json!({"autoscaling.alpha.kubernetes.io/metrics": small_maps(300_000)});
    let autoscaler = json!({"metadata": {"name": "x", "annotations": annotations}});
    let owned = json!({format!("v:{}", small_maps(300_000)): {}});
    let managed = json!({"metadata": {"managedFields": [{"manager": "m", "operation": "Update",
        "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": owned}]}});

    let stored = format!("{MAPS}/stored");
    let secrets = "/api/v1/namespaces/default/secrets".to_owned();
    let autoscalers = "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers".to_owned();
    let transactions = "/apis/history.rutter.dev/v1/namespaces/default/transactions".to_owned();
    let text = |value: Value| value.to_string().into_bytes();
    vec![
        ("create", "POST", MAPS.into(), "json", object.clone()),
        ("nested lists", "POST", MAPS.into(), "json", lists),
        ("update", "PUT", stored.clone(), "json", object.clone()),
        ("merge patch", "PATCH", stored.clone(), "merge-patch+json", object.clone()),
        ("strategic patch", "PATCH", stored.clone(), "strategic-merge-patch+json", object.clone()),
        ("JSON patch", "PATCH", stored.clone(), "json-patch+json", operations),
        ("apply", "PATCH", format!("{stored}?fieldManager=m"), "apply-patch+yaml", object.clone()),
        ("transaction", "POST", transactions, "json", object),
        ("protobuf", "POST", REVISIONS.into(), "vnd.kubernetes.protobuf", protobuf_revision(&maps)),
        ("registry credentials", "POST", secrets, "json", text(secret)),
        ("annotation of an autoscaler", "POST", autoscalers, "json", text(autoscaler)),
        ("key of a managed field", "PATCH", stored, "merge-patch+json", text(managed)),
    ]
}

#[tokio::test]
async fn no_request_decodes_hundreds_of_megabytes() {
    let server = Server::new().await;
    let stored = json!({"metadata": {"name": "stored"}});
    assert!(server.send(TENANT, "POST", MAPS, &stored).await.is_ok());

    let mut failures = Vec::new();
    for (name, method, path, media, body) in hostile_requests() {
        let mut request = Request {
            method: method.parse().expect("a method"),
            uri: path.parse().expect("a path"),
            headers: Default::default(),
            body: body.into(),
            user: Some(UserInfo::new(TENANT, &["system:authenticated"])),
            from: None,
        };
        let media = format!("application/{media}").parse().expect("a header");
        request.headers.insert("content-type", media);
        let (response, cost) = measure(server.api.handle(request)).await;
        assert!(!matches!(response.code.as_u16(), 403 | 404 | 415), "{name}: {}", response.code);
        if cost.peak > PEAK_BYTES_MAX {
            failures.push(format!("{name} needs {} bytes", cost.peak));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Answers each review with the same body.
struct Webhook(Bytes);

impl ExtensionClient for Webhook {
    fn send<'a>(
        &'a self,
        _: &'a client::Server,
        _: ExtensionRequest,
    ) -> BoxFuture<'a, Result<ExtensionResponse, CallError>> {
        Box::pin(async { Ok(ExtensionResponse::whole(hyper::StatusCode::OK, self.0.clone())) })
    }
}

#[tokio::test]
async fn no_answer_of_a_webhook_decodes_hundreds_of_megabytes() {
    let maps = small_maps(300_000);
    let patch = format!(r#"[{{"op":"add","path":"/x","value":{maps}}}]"#);
    let patch = api::format::base64::encode(patch.as_bytes());
    for field in [format!(r#""status":{maps}"#), format!(r#""patch":"{patch}""#)] {
        let answer = format!(r#"{{"response":{{"allowed":true,{field}}}}}"#);
        let mut config = ServerConfig::new(consensus::Member::standalone());
        config.extensions = Arc::new(Webhook(answer.into()));
        let server = Server::with(config).await;
        let configuration = json!({"metadata": {"name": "a"}, "webhooks": [{
            "name": "a.example.com", "clientConfig": {"url": "https://hook"},
            "sideEffects": "None", "admissionReviewVersions": ["v1beta1"],
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"],
                "operations": ["CREATE"]}],
        }]});
        let path = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
        assert!(server.send(ADMIN, "POST", path, &configuration).await.is_ok());

        let object = json!({"metadata": {"name": "x"}});
        let (reply, cost) = measure(server.send(TENANT, "POST", MAPS, &object)).await;
        assert!(cost.peak < PEAK_BYTES_MAX, "the answer needs {} bytes", cost.peak);
        assert!(reply.message().contains("too many values"), "{}", reply.message());
    }
}

#[tokio::test]
async fn a_json_patch_cannot_copy_more_values_than_the_limit() {
    let server = Server::new().await;
    assert!(server.send(TENANT, "POST", MAPS, &json!({"metadata": {"name": "x"}})).await.is_ok());
    let copies = r#",{"op":"copy","from":"/a","path":"/b"}"#.repeat(10);
    let patch = format!(r#"[{{"op":"add","path":"/a","value":{}}}{copies}]"#, small_maps(10_000));
    let reply = server.ask(TENANT, ("PATCH", &format!("{MAPS}/x")), "json-patch+json", patch).await;
    assert!(reply.message().contains("bytes of decoded values"), "{}", reply.code);
}

/// Creates a CustomResourceDefinition, and returns its kind.
async fn define(server: &Server, schema: Value) -> Kind {
    let Sample { kind, mut object, .. } = samples().pop().expect("the last is a definition");
    object["spec"]["versions"][0]["schema"]["openAPIV3Schema"] = schema;
    let reply = server.send(ADMIN, "POST", &collection(kind), &object).await;
    assert!(reply.is_ok(), "{}", reply.message());
    let definition = server.member.view().get_key(&key(kind, &object)).cloned().expect("stored");
    api::kinds::custom::from_object(&definition).swap_remove(0)
}

#[tokio::test]
async fn small_patches_cannot_build_an_object_above_the_limit() {
    let server = Server::new().await;
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let kind = define(&server, schema).await;
    let object =
        json!({"apiVersion": kind.api_version(), "kind": &*kind.kind, "metadata": {"name": "x"}});
    assert!(server.send(TENANT, "POST", &collection(&kind), &object).await.is_ok());

    let path = format!("{}/x", collection(&kind));
    let mut codes = Vec::new();
    for name in ["a", "b"] {
        let patch = format!(r#"{{"{name}":{}}}"#, small_maps(60_000));
        codes.push(server.ask(TENANT, ("PATCH", &path), "merge-patch+json", patch).await.code);
    }
    assert_eq!(codes, [200, 413]);
}

/// Real definitions have descriptions, and so need far less memory for the same size.
#[tokio::test]
async fn a_dense_definition_of_the_largest_size_is_accepted() {
    let server = Server::new().await;
    let fields = (0..56_000).map(|number| (format!("f{number}"), json!({"type": "string"})));
    let schema = json!({"type": "object", "properties": Value::Object(fields.collect())});
    assert!(schema.to_string().len() > 1_490_000);
    define(&server, schema).await;
}

#[tokio::test]
async fn an_object_that_was_stored_without_the_limit_can_be_read_changed_and_deleted() {
    let server = Server::new().await;
    let metadata = json!({"name": "x", "namespace": "default", "finalizers": ["example.com/a"]});
    let data = model::json::value(small_maps(120_000).as_bytes());
    let revision = json!({"apiVersion": "apps/v1", "kind": "ControllerRevision",
        "metadata": metadata, "revision": 1, "data": {"a": data}});
    let key = Key::new("controllerrevisions.apps", "default", "x");
    let change = Change::Put(api::kinds::body(&key.resource, &revision).expect("it fits"));
    let writes = vec![Write { key: key.clone(), condition: Condition::Absent, change }];
    let command = Command { id: CommandId(rt::unique()), writes, ..Command::default() };
    server.member.submit(command).await.expect("the log takes it");

    let path = format!("{REVISIONS}/x");
    for (method, body) in [
        ("GET", Value::Null),
        ("PATCH", json!({"metadata": {"labels": {"a": "b"}}})),
        ("DELETE", Value::Null),
        ("PATCH", json!({"metadata": {"finalizers": null}})),
    ] {
        let reply = server.send(TENANT, method, &path, &body).await;
        assert!(reply.is_ok(), "{method}: {}", reply.message());
    }
    assert!(server.member.view().get_key(&key).is_none());
}

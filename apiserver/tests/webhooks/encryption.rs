//! Secrets at rest: no path leads a value into the log, and each reader gets the plain Secret.
use super::{Cluster, MUTATING, VALIDATING, add, map, rules};
use crate::serve::{ask, ask_as, read_response};
use api::admission::question::Question;
use api::format::base64::{decode, encode};
use api::kinds::core::secret::WITHHELD;
use api::user::UserInfo;
use apiserver::encryption::key::EncryptionKey;
use apiserver::encryption::state::{EncryptionState, KeyRecord};
use apiserver::http::request::Request;
use model::answers::Action;
use model::cluster::{self, Format};
use model::command::{Command, CommandId, Write};
use serde_json::{Value, json};
use std::sync::Arc;

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const ONE: &str = "/api/v1/namespaces/default/secrets/s";
const PASSWORD: &str = "correct-horse-battery";
const ENCODED: &str = "Y29ycmVjdC1ob3JzZS1iYXR0ZXJ5";

impl Cluster {
    async fn encrypted() -> Self {
        let cluster = Self::new().await;
        cluster.found().await;
        cluster.use_only_a_new_key().await;
        cluster
    }

    async fn found(&self) {
        self.write(cluster::Cluster { format: Format::V2, ..Default::default() }.write(None)).await;
    }

    async fn use_only_a_new_key(&self) {
        let key = Arc::new(EncryptionKey::generate());
        let keys = vec![KeyRecord { id: key.id().into(), since: 0, provided: false }];
        self.keys.set([key]);
        self.write(EncryptionState { keys, ..Default::default() }.write(&self.member.view())).await;
    }

    async fn write(&self, write: Write) {
        let command =
            Command { id: CommandId(rt::unique()), writes: vec![write], ..Default::default() };
        self.member.submit(command).await.expect("it is applied");
    }

    /// The commands of the log, the objects of the state, and the last audit event.
    fn stored_text(&self) -> String {
        let view = self.member.view();
        let objects: Vec<_> = view.all().map(|object| object.bytes.clone()).collect();
        let log = self.member.log(1, view.index()).expect("the log can be read");
        format!("{log:?} {objects:?} {:?}", self.outside.audit_event.lock())
    }

    fn assert_hidden(&self, step: &str) {
        let text = self.stored_text();
        assert!(!text.contains(PASSWORD) && !text.contains(ENCODED), "after {step}");
    }
}

fn secret() -> Value {
    let applied = json!({"data": {"password": ENCODED}}).to_string();
    let annotations = json!({"kubectl.kubernetes.io/last-applied-configuration": applied});
    json!({
        "apiVersion": "v1", "kind": "Secret", "stringData": {"password": PASSWORD},
        "metadata": {"name": "s", "annotations": annotations},
    })
}

#[tokio::test]
async fn no_verb_stores_a_value_in_plain_text() {
    let cluster = Cluster::encrypted().await;
    let mut claimed = secret();
    let apply = format!("{ONE}?fieldManager=a&force=true");
    claimed["sealedWith"] = "0123456789abcdef".into();
    claimed["metadata"]["finalizers"] = json!(["example.com/hold"]);
    let add = json!([{"op": "add", "path": "/stringData", "value": {"json": PASSWORD}}]);
    for (method, path, media, body) in [
        ("POST", SECRETS, "json", claimed.clone()),
        ("PUT", ONE, "json", claimed),
        ("PATCH", ONE, "json-patch+json", add),
        ("PATCH", ONE, "merge-patch+json", json!({"data": {"merge": ENCODED}, "sealedWith": "a"})),
        ("PATCH", ONE, "strategic-merge-patch+json", json!({"stringData": {"more": PASSWORD}})),
        ("PATCH", &apply, "apply-patch+yaml", secret()),
        ("DELETE", ONE, "json", json!({"propagationPolicy": "Foreground"})),
        ("DELETE", ONE, "json", json!({"propagationPolicy": "Foreground"})),
        ("DELETE", SECRETS, "json", json!({"propagationPolicy": "Orphan"})),
    ] {
        let media = format!("Content-Type: application/{media}");
        let reply = ask(&cluster.api, method, path, &[&media], body.to_string()).await;
        assert!(reply.code < 300 && reply.body.contains(ENCODED), "{method}: {}", reply.body);
        assert!(!reply.body.contains("sealedWith"), "{method}: {}", reply.body);
        cluster.assert_hidden(&format!("{method} {media}"));
    }

    let invalid = cluster.send("PATCH", ONE, json!({"immutable": 1})).await;
    assert!(invalid.code == 422 && invalid.body.contains(ENCODED), "{}", invalid.body);
    cluster.assert_hidden("an error that quotes the Secret");
}

#[tokio::test]
async fn a_secret_is_plain_only_in_a_log_in_memory_that_belongs_to_no_cluster() {
    let cluster = Cluster::new().await;
    cluster.must("POST", SECRETS, secret()).await;
    assert!(cluster.stored_text().contains(ENCODED), "the search for plain text works");

    cluster.found().await;
    let change = cluster.must("PATCH", ONE, json!({"stringData": {"new": "later-password"}}));
    futures::future::join(change, cluster.use_only_a_new_key()).await;
    assert!(!cluster.stored_text().contains(&encode(b"later-password")), "it waits for the key");
}

#[tokio::test]
async fn each_reader_gets_the_plain_secret() {
    let cluster = Cluster::encrypted().await;
    let before = cluster.member.view().revision();
    let created = cluster.must("POST", SECRETS, secret()).await;
    let revision = cluster.member.view().revision();
    let table = "application/json;as=Table;v=v1;g=meta.k8s.io";
    let metadata = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io";
    for (path, accept) in [
        (ONE.to_owned(), "application/json"),
        (ONE.to_owned(), "application/yaml"),
        (ONE.to_owned(), metadata),
        (ONE.to_owned(), "application/vnd.kubernetes.protobuf"),
        (SECRETS.to_owned(), "application/vnd.kubernetes.protobuf"),
        (format!("{SECRETS}?includeObject=Object"), table),
        (format!("{SECRETS}?limit=1"), "application/json"),
        (format!("/asof/{revision}{SECRETS}"), "application/json"),
        (format!("{SECRETS}?watch=1"), "application/json"),
        (format!("{SECRETS}?watch=1&resourceVersion={before}"), "application/json"),
    ] {
        let text = first_chunk(&cluster, &path, accept).await;
        assert!(text.contains(ENCODED) && !text.contains("sealedWith"), "{path} {accept}: {text}");
    }

    assert_eq!(cluster.must("PUT", ONE, created.clone()).await, created, "nothing has changed");
    cluster.must("PATCH", ONE, json!({"immutable": true})).await;
    cluster.must("PATCH", ONE, json!({"metadata": {"labels": {"a": "b"}}})).await;
    assert_eq!(cluster.send("PATCH", ONE, json!({"data": {"password": ""}})).await.code, 422);
}

/// The body of a response, or the first events of a watch.
async fn first_chunk(cluster: &Cluster, path: &str, accept: &str) -> String {
    use apiserver::http::request::Content;
    use futures::StreamExt as _;
    let method = Default::default();
    let mut headers: hyper::HeaderMap = Default::default();
    let body = Default::default();
    headers.insert("accept", accept.parse().expect("a header"));
    let uri = path.parse().expect("a path");
    let user = Some(UserInfo::new("a", &["system:masters"]));
    let mut response =
        cluster.api.handle(Request { method, uri, headers, body, user, from: None }).await;
    if let Content::Chunks(chunks) = &mut response.content {
        response.content = Content::Whole(chunks.next().await.expect("a chunk"));
    }
    String::from_utf8_lossy(&read_response(response).await.2).into_owned()
}

#[tokio::test]
async fn without_its_key_a_secret_is_never_served_with_other_values() {
    let cluster = Cluster::encrypted().await;
    let before = cluster.member.view().revision();
    cluster.must("POST", SECRETS, secret()).await;
    let revision = cluster.member.view().revision();
    cluster.use_only_a_new_key().await;
    for (method, path) in [("GET", ONE), ("GET", SECRETS), ("PATCH", ONE)] {
        let body = if method == "PATCH" { json!({"type": "Opaque"}) } else { Value::Null };
        let reply = cluster.send(method, path, body).await;
        assert!(reply.code == 503 && reply.body.contains("lacks the encryption key"), "{path}");
    }

    cluster.must("DELETE", ONE, Value::Null).await;
    let past = cluster.must("GET", &format!("/asof/{revision}{ONE}"), Value::Null).await;
    assert_eq!(past["data"], json!({"password": ""}));
    assert_eq!(past["metadata"]["annotations"], json!({WITHHELD: "true"}));
    let exact = format!("{SECRETS}?resourceVersion={revision}&resourceVersionMatch=Exact");
    assert_eq!(cluster.send("GET", &exact, Value::Null).await.code, 410);
    let watch = format!("{SECRETS}?watch=1&resourceVersion={before}");
    assert!(first_chunk(&cluster, &watch, "application/json").await.contains("\"code\":410"));
}

#[tokio::test]
async fn tokens_in_secrets_are_sealed_and_still_authenticate() {
    let cluster = Cluster::encrypted().await;
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    cluster.must("POST", accounts, json!({"metadata": {"name": "robot"}})).await;
    let annotations = json!({"kubernetes.io/service-account.name": "robot"});
    let metadata = json!({"name": "s", "annotations": annotations});
    let legacy = json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"});
    cluster.must("POST", SECRETS, legacy).await;
    let legacy = cluster.must("GET", ONE, Value::Null).await["data"]["token"].take();
    let legacy = decode(legacy.as_str().expect("a token")).expect("base64");

    let bootstrap = json!({
        "metadata": {"name": "bootstrap-token-abcdef"}, "type": "bootstrap.kubernetes.io/token",
        "stringData": {
            "token-id": "abcdef", "token-secret": "0123456789abcdef",
            "usage-bootstrap-authentication": "true",
        },
    });
    cluster.must("POST", "/api/v1/namespaces/kube-system/secrets", bootstrap).await;
    let stored = cluster.stored_text();
    assert!(!stored.contains(&encode(&legacy)) && !stored.contains(&encode(b"0123456789abcdef")));
    for token in [&*String::from_utf8_lossy(&legacy), "abcdef.0123456789abcdef"] {
        let header = format!("Authorization: Bearer {token}");
        assert_eq!(ask_as(&cluster.api, None, "GET", "/api", &[&header], "").await.code, 200);
    }
}

#[tokio::test]
async fn a_policy_reads_the_values_of_its_parameter() {
    let cluster = Cluster::encrypted().await;
    cluster.must("POST", SECRETS, secret()).await;
    let group = "/apis/admissionregistration.k8s.io/v1";
    let spec = json!({
        "paramKind": {"apiVersion": "v1", "kind": "Secret"},
        "matchConstraints": {"resourceRules": rules("configmaps")},
        "validations": [{"expression": "object.data.k != params.data.password"}],
    });
    let policy = json!({"metadata": {"name": "p"}, "spec": spec});
    cluster.must("POST", &format!("{group}/validatingadmissionpolicies"), policy).await;
    let reference = json!({"name": "s", "parameterNotFoundAction": "Allow"});
    let spec = json!({"policyName": "p", "paramRef": reference, "validationActions": ["Deny"]});
    let binding = json!({"metadata": {"name": "p"}, "spec": spec});
    cluster.must("POST", &format!("{group}/validatingadmissionpolicybindings"), binding).await;

    let same = json!({"metadata": {"name": "same"}, "data": {"k": ENCODED}});
    assert_eq!(cluster.send("POST", super::MAPS, same).await.code, 422);
    cluster.must("POST", super::MAPS, map("other")).await;
    cluster.use_only_a_new_key().await;
    assert_eq!(cluster.send("POST", super::MAPS, map("unchecked")).await.code, 503);
}

#[tokio::test]
async fn webhooks_see_plain_secrets_and_their_answers_to_controllers_hold_none() {
    let cluster = Cluster::encrypted().await;
    let fields = json!({"rules": rules("secrets")});
    let copy = |request: &Value| add("/data/copy", request["object"]["data"]["password"].clone());
    cluster.register(MUTATING, "copy", fields.clone(), copy).await;
    assert_eq!(cluster.must("POST", SECRETS, secret()).await["data"]["copy"], ENCODED);
    cluster.assert_hidden("a webhook's patch");

    let more = |_: &Value| add("/data/more", ENCODED.into());
    cluster.register(MUTATING, "more", fields.clone(), more).await;
    let view = cluster.member.view();
    let old = view.get("secrets", "default", "s").expect("it exists");
    let question = Question {
        action: Action::Update,
        key: old.key.clone(),
        user: UserInfo::cluster(),
        old: Some(old.clone()),
        new: Some(old.body()),
        is_unfinished: false,
    };
    cluster.calls();
    let answer = cluster.api.review(&view, &question).await.expect("it is allowed");
    assert_eq!(cluster.calls()[0].1["oldObject"]["data"]["password"], ENCODED);
    let answer = answer.object.expect("it is changed");
    assert!(answer["data"]["more"].is_string() && !answer.to_string().contains(ENCODED));
    assert_eq!(answer["data"]["password"], old.value()["data"]["password"]);

    let quote =
        |request: &Value| json!({"allowed": false, "status": {"message": request.to_string()}});
    cluster.register(VALIDATING, "quote", fields, quote).await;
    let refusal = cluster.api.review(&cluster.member.view(), &question).await.expect_err("refused");
    assert!(!refusal.message.contains(ENCODED), "{}", refusal.message);
}

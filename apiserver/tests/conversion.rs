//! Conversion webhooks. A Boat has `spec.hostPort` and `spec.colour` in v1, which is stored, and
//! `spec.host`, `spec.port` and `spec.color` in v2.
use crate::serve::{Reply, ask};
use api::user::UserInfo;
use apiserver::extension::client::{
    CallError, ExtensionClient, ExtensionRequest, ExtensionResponse, Server,
};
use apiserver::http::request::{Chunks, Content, Request};
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;

const DEFINITION: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const V1: &str = "/apis/sea.dev/v1/namespaces/default/boats";
const V2: &str = "/apis/sea.dev/v2/namespaces/default/boats";
const MERGE: &str = "Content-Type: application/merge-patch+json";

/// Changes the webhook's answer. Null stands for a webhook that is down.
type Fault = fn(&mut Value);
const DOWN: Fault = |answer| *answer = Value::Null;

/// Converts Boats, and at `/admit` sets their `spec.color` and records what it has seen.
#[derive(Default)]
struct Webhook {
    fault: Mutex<Option<Fault>>,
    /// The number of objects in each review.
    reviews: Mutex<Vec<usize>>,
    admissions: Mutex<Vec<Value>>,
    /// Answers wait while a test holds it.
    gate: tokio::sync::Mutex<()>,
}

impl ExtensionClient for Webhook {
    fn send<'a>(
        &'a self,
        _: &'a Server,
        request: ExtensionRequest,
    ) -> BoxFuture<'a, Result<ExtensionResponse, CallError>> {
        let mut review: Value = serde_json::from_slice(&request.body).expect("a review");
        let question = review["request"].take();
        let is_admission = request.path.starts_with("/admit");
        review["response"] =
            if is_admission { self.admit(&question) } else { self.convert(&question) };
        review["response"]["uid"] = question["uid"].clone();
        if let Some(fault) = *self.fault.lock() {
            fault(&mut review);
        }
        let answer = match review {
            Value::Null => Err(CallError::Connection("connection refused".into())),
            _ => Ok(ExtensionResponse::whole(hyper::StatusCode::OK, review.to_string().into())),
        };
        self.gate.lock().map(move |_| answer).boxed()
    }
}

impl Webhook {
    fn convert(&self, question: &Value) -> Value {
        let objects = question["objects"].as_array().expect("objects");
        let to = &question["desiredAPIVersion"];
        self.reviews.lock().push(objects.len());
        let convert = |object: &Value| {
            assert_ne!(object["apiVersion"], *to);
            let spec = &object["spec"];
            let mut object = object.clone();
            let fields = if to == "sea.dev/v2" {
                let (host, port) =
                    spec["hostPort"].as_str().and_then(|both| both.split_once(':')).unzip();
                json!({"host": host, "port": port, "color": spec["colour"], "unknown": 1})
            } else {
                let both = spec["host"].as_str().zip(spec["port"].as_str());
                let both = both.map(|(host, port)| format!("{host}:{port}"));
                json!({"hostPort": both, "colour": spec["color"]})
            };
            object["spec"] = fields;
            object["spec"]["masts"] = spec["masts"].clone();
            object["spec"].as_object_mut().expect("a spec").retain(|_, value| !value.is_null());
            object["apiVersion"] = to.clone();
            object
        };
        let converted: Vec<Value> = objects.iter().map(convert).collect();
        json!({"result": {"status": "Success"}, "convertedObjects": converted})
    }

    fn admit(&self, question: &Value) -> Value {
        let specs = json!([question["oldObject"]["spec"], question["object"]["spec"]]);
        self.admissions.lock().push(specs);
        if question["object"].is_null() {
            return json!({"allowed": true});
        }
        let patch = json!([{"op": "add", "path": "/spec/color", "value": "grey"}]).to_string();
        json!({"allowed": true, "patchType": "JSONPatch", "patch": patch.as_bytes()})
    }

    fn set_fault(&self, fault: Option<Fault>) {
        *self.fault.lock() = fault;
    }

    fn take_reviews(&self) -> Vec<usize> {
        std::mem::take(&mut self.reviews.lock())
    }
}

fn version(name: &str, fields: &[&str]) -> Value {
    let mut spec = json!({"type": "object", "properties": {"masts": {"type": "integer"}}});
    for field in fields {
        spec["properties"][field] = json!({"type": "string"});
    }
    let status = json!({"type": "object", "properties": {"masts": {"type": "integer"}}});
    let schema = json!({"type": "object", "properties": {"spec": spec, "status": status}});
    let path = format!(".spec.{}", fields[0]);
    json!({
        "name": name, "served": true, "storage": name == "v1",
        "schema": {"openAPIV3Schema": schema},
        "subresources": {
            "status": {},
            "scale": {"specReplicasPath": ".spec.masts", "statusReplicasPath": ".status.masts"},
        },
        "selectableFields": [{"jsonPath": path}],
        "additionalPrinterColumns": [{"name": "Where", "type": "string", "jsonPath": path}],
    })
}

async fn start() -> (ApiServer, Arc<Webhook>) {
    let webhook = Arc::new(Webhook::default());
    let config = ServerConfig::new(consensus::Member::standalone());
    let api = ApiServer::new(ServerConfig { extensions: webhook.clone(), ..config });
    apiserver::bootstrap::bootstrap(&api, 6443).await.expect("a cluster is founded");
    let client = json!({"service": {"namespace": "default", "name": "hook"}});
    let versions =
        [version("v1", &["hostPort", "colour"]), version("v2", &["host", "port", "color"])];
    let definition = json!({
        "metadata": {"name": "boats.sea.dev"},
        "spec": {
            "group": "sea.dev", "scope": "Namespaced", "names": {"plural": "boats", "kind": "Boat"},
            "versions": versions,
            "conversion": {
                "strategy": "Webhook",
                "webhook": {"conversionReviewVersions": ["v9", "v1"], "clientConfig": client},
            },
        },
    });
    let stored = send(&api, "POST", DEFINITION, &definition).await;
    assert_eq!(stored["spec"]["conversion"]["webhook"]["clientConfig"]["service"]["port"], 443);
    (api, webhook)
}

fn success(reply: &Reply) -> Value {
    assert!(reply.code < 300, "{}", reply.body);
    reply.json()
}

async fn send(api: &ApiServer, method: &str, path: &str, body: &Value) -> Value {
    let headers: &[&str] = if method == "PATCH" { &[MERGE] } else { &[] };
    success(&ask(api, method, path, headers, body.to_string()).await)
}

async fn get(api: &ApiServer, path: &str) -> Value {
    success(&ask(api, "GET", path, &[], "").await)
}

fn boat(version: &str, name: &str, spec: &Value) -> Value {
    let version = format!("sea.dev/{version}");
    json!({"apiVersion": version, "kind": "Boat", "metadata": {"name": name}, "spec": spec})
}

/// Creates a Boat in v1, which needs no webhook.
async fn create(api: &ApiServer, name: &str, host_port: &str) -> Value {
    send(api, "POST", V1, &boat("v1", name, &json!({"hostPort": host_port}))).await
}

async fn watch(api: &ApiServer, query: &str) -> Chunks {
    let request = Request {
        method: hyper::Method::GET,
        uri: format!("{V2}?watch=1&timeoutSeconds=120&{query}").parse().expect("a path"),
        headers: hyper::HeaderMap::new(),
        body: "".into(),
        user: Some(UserInfo::cluster()),
        from: None,
    };
    let Content::Chunks(chunks) = api.handle(request).await.content else { panic!("{query}") };
    chunks
}

/// The type and the `spec.host` of the next events, or the message of an error.
async fn events(watch: &mut Chunks, count: usize) -> Vec<String> {
    let mut events = Vec::new();
    while events.len() < count {
        let chunk = watch.next().await.expect("the watch has more events");
        for event in serde_json::Deserializer::from_slice(&chunk).into_iter::<Value>() {
            let event = event.expect("an event");
            let object = &event["object"];
            let text = object["spec"]["host"].as_str().or(object["message"].as_str());
            events.push(format!(
                "{} {}",
                event["type"].as_str().expect("a type"),
                text.unwrap_or("")
            ));
        }
    }
    events
}

#[tokio::test]
async fn every_write_in_another_version_is_stored_in_the_storage_version() {
    let (api, _) = start().await;
    let one = format!("{V2}/a");
    let stored = format!("{V1}/a");
    let mut new = boat("v2", "a", &json!({"host": "h", "port": "1"}));
    new["metadata"]["finalizers"] = json!(["sea.dev/moor"]);
    let mut shown = send(&api, "POST", V2, &new).await;
    assert_eq!(shown["spec"], new["spec"], "the unknown field is pruned");
    assert_eq!(get(&api, &stored).await["spec"], json!({"hostPort": "h:1"}));

    assert_eq!(send(&api, "PUT", &one, &shown).await, shown, "nothing changes");
    shown["spec"]["port"] = "2".into();
    send(&api, "PUT", &one, &shown).await;
    send(&api, "PATCH", &one, &json!({"spec": {"host": "g"}})).await;
    send(&api, "PATCH", &format!("{one}?dryRun=All"), &json!({"spec": {"host": "no"}})).await;
    send(&api, "PATCH", &format!("{one}/status"), &json!({"status": {"masts": 1}})).await;
    send(&api, "PATCH", &format!("{one}/scale"), &json!({"spec": {"replicas": 3}})).await;
    assert_eq!(get(&api, &format!("{one}/scale")).await["spec"]["replicas"], 3);
    for path in [format!("{one}?dryRun=All"), one.clone()] {
        let marked = success(&ask(&api, "DELETE", &path, &[], "").await);
        assert_eq!(marked["spec"], json!({"host": "g", "port": "2", "masts": 3}));
    }
    let marked = get(&api, &stored).await;
    assert_eq!(marked["spec"], json!({"hostPort": "g:2", "masts": 3}));
    assert!(marked["status"]["masts"] == 1 && marked["metadata"]["deletionTimestamp"].is_string());

    send(&api, "PATCH", &one, &json!({"metadata": {"finalizers": null}})).await;
    assert_eq!(ask(&api, "GET", &stored, &[], "").await.code, 404);
}

#[tokio::test]
async fn lists_convert_in_batches_and_select_by_converted_fields() {
    let (api, webhook) = start().await;
    for number in 0..520 {
        create(&api, &format!("b{number:03}"), if number % 250 == 7 { "x:1" } else { "y:1" }).await;
    }
    let names = |list: &Value| -> Vec<String> {
        let items = list["items"].as_array().expect("items").iter();
        items.map(|item| format!("{} {}", item["metadata"]["name"], item["spec"]["host"])).collect()
    };

    let page = get(&api, &format!("{V2}?fieldSelector=spec.host%3Dx&limit=2")).await;
    assert_eq!(names(&page), [r#""b007" "x""#, r#""b257" "x""#]);
    let token = page["metadata"]["continue"].as_str().expect("a token");
    let rest =
        get(&api, &format!("{V2}?fieldSelector=spec.host%3Dx&limit=2&continue={token}")).await;
    assert_eq!(names(&rest), [r#""b507" "x""#]);
    let table = ["Accept: application/json;as=Table;g=meta.k8s.io;v=v1"];
    assert_eq!(success(&ask(&api, "GET", V2, &table, "").await)["rows"][7]["cells"][1], "x");
    assert_eq!(webhook.take_reviews(), [500, 20], "each revision is converted once");

    let deleted = ask(&api, "DELETE", &format!("{V2}?fieldSelector=spec.host%3Dy"), &[], "").await;
    assert_eq!(names(&success(&deleted)).len(), 517);
    assert_eq!(names(&get(&api, V2).await).len(), 3);
}

#[tokio::test]
async fn watches_convert_in_order_and_end_when_the_webhook_fails() {
    let (api, webhook) = start().await;
    create(&api, "a", "x:1").await;
    let list = "sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan";
    let mut all = watch(&api, list).await;
    let mut selected = watch(&api, "fieldSelector=spec.host%3Dx").await;
    assert_eq!(events(&mut all, 2).await, ["ADDED x", "BOOKMARK "]);

    for host_port in ["y:1", "x:2", "x:3"] {
        send(&api, "PATCH", &format!("{V1}/a"), &json!({"spec": {"hostPort": host_port}})).await;
    }
    success(&ask(&api, "DELETE", &format!("{V1}/a"), &[], "").await);
    assert_eq!(events(&mut all, 4).await, ["MODIFIED y", "MODIFIED x", "MODIFIED x", "DELETED x"]);
    let expected = ["ADDED x", "DELETED x", "ADDED x", "MODIFIED x", "DELETED x"];
    assert_eq!(events(&mut selected, 5).await, expected);
    assert_eq!(webhook.take_reviews().iter().sum::<usize>(), 5, "the watches share the results");

    webhook.set_fault(Some(DOWN));
    create(&api, "b", "x:1").await;
    let error = events(&mut all, 1).await.remove(0);
    assert!(error.starts_with("ERROR conversion webhook for sea.dev/v1, Kind=Boat"), "{error}");
    assert!(all.next().await.is_none());
}

#[tokio::test]
async fn managers_own_their_fields_across_versions() {
    let (api, _) = start().await;
    let apply = async |manager: &str, version: &str, spec: Value| {
        let path = format!("{}/a?fieldManager={manager}", if version == "v1" { V1 } else { V2 });
        let apply = ["Content-Type: application/apply-patch+yaml"];
        ask(&api, "PATCH", &path, &apply, boat(version, "a", &spec).to_string()).await
    };
    let stored = async || get(&api, &format!("{V1}/a")).await["spec"].clone();
    success(&apply("ann", "v1", json!({"hostPort": "h:1", "colour": "red"})).await);

    let conflict = apply("bob", "v2", json!({"color": "blue"})).await;
    let message = "Apply failed with 1 conflict: conflict with \"ann\": .spec.colour";
    assert_eq!((conflict.code, &conflict.json()["message"]), (409, &json!(message)));
    success(&apply("bob", "v2", json!({"color": "red", "masts": 1})).await);
    success(&apply("bob", "v2", json!({"masts": 1})).await);
    assert_eq!(stored().await["colour"], "red", "ann still owns it");

    success(&apply("ann", "v2", json!({"host": "h", "port": "1"})).await);
    assert_eq!(stored().await, json!({"hostPort": "h:1", "masts": 1}), "ann has omitted it");

    let path = format!("{V1}/a?fieldManager=eve");
    let patched = send(&api, "PATCH", &path, &json!({"spec": {"hostPort": "h:2"}})).await;
    let managers = patched["metadata"]["managedFields"].as_array().expect("managers");
    let ann = managers.iter().find(|entry| entry["manager"] == "ann").expect("an entry");
    assert_eq!(ann["fieldsV1"], json!({"f:spec": {"f:host": {}}}), "eve has taken the port");
}

#[tokio::test]
async fn an_admission_webhook_sees_the_version_of_its_rule() {
    let (api, webhook) = start().await;
    let rule = json!({
        "apiGroups": ["sea.dev"], "apiVersions": ["v2"], "resources": ["boats"],
        "operations": ["*"],
    });
    let hook = json!({
        "name": "paint.sea.dev", "rules": [rule], "matchPolicy": "Equivalent",
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"], "clientConfig": {"url": "https://hook.example/admit"},
    });
    let path = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
    send(&api, "POST", path, &json!({"metadata": {"name": "paint"}, "webhooks": [hook]})).await;

    for (name, path) in [("a", V1), ("b", V2)] {
        let created = create(&api, name, "h:1").await;
        assert_eq!(created["spec"], json!({"hostPort": "h:1", "colour": "grey"}));
        success(&ask(&api, "DELETE", &format!("{path}/{name}"), &[], "").await);
        let seen = std::mem::take(&mut *webhook.admissions.lock());
        let creation = json!([null, {"host": "h", "port": "1"}]);
        assert_eq!(seen, [creation, json!([{"host": "h", "port": "1", "color": "grey"}, null])]);
    }
}

#[tokio::test]
async fn the_past_is_converted_by_the_current_webhook() {
    let (api, _) = start().await;
    let mut paths = Vec::new();
    for name in ["a", "b"] {
        let created = create(&api, name, "old:1").await;
        let revision = created["metadata"]["resourceVersion"].as_str().expect("a revision");
        paths.push(format!("/asof/{revision}{V2}/{name}"));
    }
    send(&api, "PATCH", &format!("{V1}/a"), &json!({"spec": {"hostPort": "new:1"}})).await;
    assert_eq!(get(&api, &paths[0]).await["spec"]["host"], "old");

    let none = json!({"spec": {"conversion": {"strategy": "None", "webhook": null}}});
    send(&api, "PATCH", &format!("{DEFINITION}/boats.sea.dev"), &none).await;
    let failed = ask(&api, "GET", &paths[1], &[], "").await;
    assert!(failed.body.contains("the kind has no conversion webhook now"), "{}", failed.body);
}

#[tokio::test]
async fn a_webhook_that_is_down_fails_only_what_needs_it() {
    let (api, webhook) = start().await;
    send(&api, "POST", V2, &boat("v2", "a", &json!({"host": "h", "port": "1"}))).await;
    webhook.set_fault(Some(DOWN));

    send(&api, "PATCH", &format!("{V1}/a"), &json!({"spec": {"hostPort": "h:2"}})).await;
    let metadata = ["Accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"];
    assert_eq!(
        success(&ask(&api, "GET", V2, &metadata, "").await)["items"][0]["metadata"]["name"],
        "a"
    );
    for (method, body) in
        [("GET", String::new()), ("POST", boat("v2", "b", &json!({})).to_string())]
    {
        let failed = ask(&api, method, V2, &[], body).await;
        assert!(failed.code == 500 && failed.body.contains("hook.default.svc"), "{}", failed.body);
    }

    // The first does not select the objects, and the second gets them as they are stored.
    let hook = |name: &str, version: &str, labels: Value| {
        let rule = json!({
            "apiGroups": ["sea.dev"], "apiVersions": [version], "resources": ["boats"],
            "operations": ["DELETE"],
        });
        json!({
            "name": name, "rules": [rule], "objectSelector": {"matchLabels": labels},
            "failurePolicy": "Ignore", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"url": "https://hook.example/admit"},
        })
    };
    let hooks = [hook("a.sea.dev", "v2", json!({"a": "b"})), hook("b.sea.dev", "v1", json!({}))];
    let path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    send(&api, "POST", path, &json!({"metadata": {"name": "guard"}, "webhooks": hooks})).await;
    create(&api, "b", "h:1").await;
    success(&ask(&api, "DELETE", &format!("{V2}/a"), &[], "").await);
    assert_eq!(success(&ask(&api, "DELETE", V2, &[], "").await)["status"], "Success");
    assert_eq!(get(&api, V1).await["items"], json!([]));
    assert_eq!(webhook.admissions.lock().len(), 2);
}

/// Gives `spec.masts` a default in v1.
async fn change_schema(api: &ApiServer) {
    let path = format!("{DEFINITION}/boats.sea.dev");
    let mut definition = get(api, &path).await;
    let schema = &mut definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    schema["properties"]["spec"]["properties"]["masts"]["default"] = 2.into();
    send(api, "PUT", &path, &definition).await;
}

#[tokio::test]
async fn a_write_is_not_repeated_with_an_outdated_definition() {
    let (api, webhook) = start().await;
    create(&api, "a", "h:1").await;
    let gate = webhook.gate.lock().await;
    let path = format!("{V2}/a");
    let slow = ask(&api, "PATCH", &path, &[MERGE], r#"{"spec": {"port": "2"}}"#);
    let meanwhile = async {
        while webhook.take_reviews().is_empty() {
            tokio::task::yield_now().await;
        }
        change_schema(&api).await;
        send(&api, "PATCH", &format!("{V1}/a"), &json!({"spec": {"masts": 3}})).await;
        drop(gate);
    };
    let (reply, ()) = futures::future::join(slow, meanwhile).await;
    assert!(reply.code == 409 && reply.body.contains("definition has changed"), "{}", reply.body);
}

#[tokio::test]
async fn an_object_that_is_marked_for_deletion_keeps_a_new_default() {
    let (api, _) = start().await;
    let path = format!("{V1}/a");
    create(&api, "a", "h:1").await;
    send(&api, "PATCH", &path, &json!({"metadata": {"finalizers": ["sea.dev/moor"]}})).await;
    change_schema(&api).await;
    success(&ask(&api, "DELETE", &path, &[], "").await);
    assert_eq!(get(&api, &path).await["spec"]["masts"], 2);
}

#[tokio::test]
async fn a_converted_object_may_be_larger_than_a_stored_one() {
    let (api, webhook) = start().await;
    create(&api, "a", "h:1").await;
    webhook.set_fault(Some(|answer| {
        answer["response"]["convertedObjects"][0]["spec"]["color"] = "x".repeat(2 << 20).into();
    }));
    let list = get(&api, V2).await;
    assert_eq!(list["items"][0]["spec"]["color"].as_str().map(str::len), Some(2 << 20));
}

#[tokio::test]
async fn cancelled_reads_leave_a_limited_number_of_calls() {
    let (api, webhook) = start().await;
    let _gate = webhook.gate.lock().await;
    for number in 0..=256 {
        create(&api, &format!("b{number}"), "h:1").await;
    }
    for number in 0..=256 {
        let path = format!("{V2}/b{number}?resourceVersion=0");
        let reply = tokio::task::unconstrained(ask(&api, "GET", &path, &[], "")).now_or_never();
        let is_refused = reply.is_some_and(|reply| reply.body.contains("too many requests"));
        assert_eq!(is_refused, number == 256, "{number}");
    }
}

#[tokio::test]
async fn a_bad_answer_names_the_webhook_and_only_labels_and_annotations_may_change() {
    fn first(answer: &mut Value) -> &mut Value {
        &mut answer["response"]["convertedObjects"][0]
    }
    let (api, webhook) = start().await;
    create(&api, "a", "h:1").await;
    let cases: [(Fault, &str); 13] = [
        (|answer| *answer = "text".into(), "failed: invalid type: string"),
        (|answer| answer["kind"] = "Boat".into(), "failed: expected webhook response of"),
        (|answer| answer["response"] = Value::Null, "failed: no response provided"),
        (|answer| answer["response"]["uid"] = "other".into(), "failed: expected response.uid="),
        (|answer| answer["response"]["result"] = json!({"message": "no"}), "failed: no"),
        (|answer| answer["padding"] = "x".repeat(4 << 20).into(), "the response is larger than"),
        (|answer| answer["response"]["convertedObjects"] = json!([]), "0 objects, expected 1"),
        (|answer| *first(answer) = 7.into(), "index 0: it is not a JSON object"),
        (|answer| first(answer)["apiVersion"] = "sea.dev/v1".into(), "invalid groupVersion"),
        (|answer| first(answer)["metadata"] = 7.into(), "must have the same name: a != "),
        (|answer| first(answer)["metadata"]["uid"] = "u".into(), "must have the same UID"),
        (|answer| first(answer)["metadata"]["labels"] = json!({"a b": ""}), "metadata.labels: Inv"),
        (|answer| first(answer)["metadata"]["annotations"] = json!({"a": 1}), "a map of strings"),
    ];
    for (fault, expected) in cases {
        webhook.set_fault(Some(fault));
        let status = ask(&api, "GET", &format!("{V2}/a"), &[], "").await.json();
        let message = status["message"].as_str().unwrap_or_default();
        let is_named = message.starts_with("conversion webhook for sea.dev/v1, Kind=Boat ");
        assert!(status["code"] == 500 && is_named && message.contains(expected), "{status}");
    }

    webhook.set_fault(Some(|answer| {
        first(answer)["metadata"]["labels"] = json!({"a": "b"});
        first(answer)["metadata"]["finalizers"] = json!(["sea.dev/moor"]);
    }));
    let metadata = &get(&api, &format!("{V2}/a")).await["metadata"];
    assert!(metadata["labels"]["a"] == "b" && metadata["finalizers"].is_null(), "{metadata}");
}

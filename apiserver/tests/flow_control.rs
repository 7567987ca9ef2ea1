//! Flow schemas and priority levels: the defaults, their verbs, the response headers that
//! classify a request, queues, and lists that are encoded in turns.

use crate::serve::{Reply, ask, ask_as, read_response, standalone};
use api::user::UserInfo;
use apiserver::http::request::{Content, Request};
use apiserver::server::ApiServer;
use futures::FutureExt as _;
use serde_json::{Value, json};

const GROUP: &str = "/apis/flowcontrol.apiserver.k8s.io/v1";
const MERGE: &str = "Content-Type: application/merge-patch+json";

async fn uid(api: &ApiServer, path: &str) -> String {
    let found = ask(api, "GET", &format!("{GROUP}/{path}"), &[], "").await.json();
    found["metadata"]["uid"].as_str().unwrap_or_else(|| panic!("{path}: {found}")).to_owned()
}

/// The flow schema and priority level uids in the response headers.
fn classification(reply: &Reply) -> (Option<&str>, Option<&str>) {
    let of = |name: &str| reply.headers.get(name).map(|value| value.to_str().expect("text"));
    (of("x-kubernetes-pf-flowschema-uid"), of("x-kubernetes-pf-prioritylevel-uid"))
}

#[tokio::test]
async fn a_response_names_its_schema_and_level() {
    let api = standalone().await;
    let pair = async |schema: &str, level: &str| {
        (
            uid(&api, &format!("flowschemas/{schema}")).await,
            uid(&api, &format!("prioritylevelconfigurations/{level}")).await,
        )
    };
    let exempt = pair("exempt", "exempt").await;
    let other = pair("global-default", "global-default").await;
    fn both((schema, level): &(String, String)) -> (Option<&str>, Option<&str>) {
        (Some(schema), Some(level))
    }
    assert_eq!(classification(&ask(&api, "GET", "/api/v1/pods", &[], "").await), both(&exempt));
    let ann = || Some(UserInfo::new("ann", &[]));
    let refused = ask_as(&api, ann(), "GET", "/api/v1/pods", &[], "").await;
    assert_eq!((refused.code, classification(&refused)), (403, both(&other)));
    assert_eq!(
        classification(&ask_as(&api, None, "GET", "/api/v1/pods", &[], "").await),
        (None, None),
        "nobody is of no flow"
    );
    let watch = ask(&api, "GET", "/api/v1/pods?watch=1&timeoutSeconds=1", &[], "").await;
    assert_eq!(classification(&watch), both(&exempt));
    // A custom schema applies from its creation until its deletion.
    let level = json!({
        "metadata": {"name": "own"},
        "spec": {"type": "Limited", "limited": {"limitResponse": {"type": "Reject"}}},
    });
    let schema = json!({
        "metadata": {"name": "own"},
        "spec": {
            "matchingPrecedence": 9,
            "priorityLevelConfiguration": {"name": "own"},
            "rules": [{
                "subjects": [{"kind": "User", "user": {"name": "ann"}}],
                "resourceRules": [{
                    "verbs": ["list"],
                    "apiGroups": [""],
                    "resources": ["pods"],
                    "clusterScope": true,
                }],
            }],
        },
    });
    for (path, body) in [("flowschemas", &schema), ("prioritylevelconfigurations", &level)] {
        let reply = ask_as(&api, ann(), "GET", "/api/v1/pods", &[], "").await;
        assert_eq!(
            classification(&reply),
            both(&other),
            "a schema without its level takes nothing"
        );
        let made = ask(&api, "POST", &format!("{GROUP}/{path}"), &[], body.to_string()).await;
        assert_eq!(made.code, 201, "{}", made.body);
    }
    let own = pair("own", "own").await;
    assert_eq!(
        classification(&ask_as(&api, ann(), "GET", "/api/v1/pods", &[], "").await),
        both(&own)
    );
    assert_eq!(
        classification(&ask_as(&api, ann(), "GET", "/api/v1/nodes", &[], "").await),
        both(&other)
    );
    assert_eq!(ask(&api, "DELETE", &format!("{GROUP}/flowschemas/own"), &[], "").await.code, 200);
    assert_eq!(
        classification(&ask_as(&api, ann(), "GET", "/api/v1/pods", &[], "").await),
        both(&other)
    );
}

#[tokio::test]
async fn both_kinds_have_every_verb_and_a_status() {
    let api = standalone().await;
    let level = json!({
        "metadata": {"name": "e2e", "labels": {"t": "x"}},
        "spec": {
            "type": "Limited",
            "limited": {"nominalConcurrencyShares": 2, "limitResponse": {"type": "Reject"}},
        },
    });
    let schema = json!({
        "metadata": {"name": "e2e", "labels": {"t": "x"}},
        "spec": {
            "matchingPrecedence": 10_000,
            "priorityLevelConfiguration": {"name": "global-default"},
            "distinguisherMethod": {"type": "ByUser"},
            "rules": [{
                "subjects": [{"kind": "User", "user": {"name": "u"}}],
                "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["*"]}],
            }],
        },
    });
    for (plural, body, change) in [
        (
            "prioritylevelconfigurations",
            level,
            json!({"spec": {"limited": {"nominalConcurrencyShares": 4}}}),
        ),
        ("flowschemas", schema, json!({"spec": {"matchingPrecedence": 9_999}})),
    ] {
        let all = format!("{GROUP}/{plural}");
        let one = format!("{GROUP}/{plural}/e2e");
        let made = ask(&api, "POST", &all, &[], body.to_string()).await;
        assert_eq!(made.code, 201, "{}", made.body);
        let listed = ask(&api, "GET", &format!("{all}?labelSelector=t%3Dx"), &[], "").await.json();
        assert_eq!(listed["items"].as_array().map(Vec::len), Some(1), "{listed}");
        let changed = ask(&api, "PATCH", &one, &[MERGE], change.to_string()).await.json();
        assert_eq!(changed["metadata"]["generation"], 2, "{changed}");
        let condition = json!({
            "status": {
                "conditions": [{
                    "type": "T", "status": "False", "reason": "R", "message": "m",
                    "lastTransitionTime": "2026-01-01T00:00:00Z",
                }]
            }
        });
        let status =
            ask(&api, "PATCH", &format!("{one}/status"), &[MERGE], condition.to_string()).await;
        assert_eq!(
            (status.code, &status.json()["status"]),
            (200, &condition["status"]),
            "{}",
            status.body
        );
        let read: Value = ask(&api, "GET", &format!("{one}/status"), &[], "").await.json();
        let put = ask(&api, "PUT", &format!("{one}/status"), &[], read.to_string()).await;
        assert_eq!(put.code, 200, "{}", put.body);
        assert_eq!(ask(&api, "DELETE", &one, &[], "").await.code, 200);
        let rest = ask(&api, "DELETE", &format!("{all}?labelSelector=t%3Dx"), &[], "").await;
        assert_eq!((rest.code, ask(&api, "GET", &one, &[], "").await.code), (200, 404));
    }
}

/// Sends all requests of everybody to a level without seats, which has places for two requests.
async fn jail(api: &ApiServer) {
    let queuing = json!({"queues": 1, "handSize": 1, "queueLengthLimit": 2});
    let limited = json!({
        "nominalConcurrencyShares": 0, "borrowingLimitPercent": 0,
        "limitResponse": {"type": "Queue", "queuing": queuing},
    });
    let level =
        json!({"metadata": {"name": "jail"}, "spec": {"type": "Limited", "limited": limited}});
    let mut schema =
        ask(api, "GET", &format!("{GROUP}/flowschemas/catch-all"), &[], "").await.json();
    schema["metadata"] = json!({"name": "jail"});
    schema["spec"]["matchingPrecedence"] = 3.into();
    schema["spec"]["priorityLevelConfiguration"]["name"] = "jail".into();
    for (path, body) in [("prioritylevelconfigurations", level), ("flowschemas", schema)] {
        let made = ask(api, "POST", &format!("{GROUP}/{path}"), &[], body.to_string()).await;
        assert_eq!(made.code, 201, "{}", made.body);
    }
}

async fn metric(api: &ApiServer, series: &str) -> String {
    let page = ask(api, "GET", "/metrics", &[], "").await.body;
    let prefix = format!("apiserver_flowcontrol_{series} ");
    let value = page.lines().find_map(|line| line.strip_prefix(&prefix));
    value.unwrap_or_else(|| panic!("{series} is not in\n{page}")).to_owned()
}

#[tokio::test]
async fn requests_wait_in_their_queue_until_their_level_has_seats() {
    const LABELS: &str = r#"flow_schema="jail",priority_level="jail""#;
    let api = standalone().await;
    let nominal = metric(&api, r#"nominal_limit_seats{priority_level="global-default"}"#).await;
    assert_eq!(nominal, "49", "as in kube-apiserver");
    jail(&api).await;
    let get =
        |group, path| ask_as(&api, Some(UserInfo::new("ann", &[group])), "GET", path, &[], "");

    let late = get("crew", "/api?timeout=200ms").await;
    assert_eq!((late.code, late.headers["retry-after"].as_bytes()), (429, &b"1"[..]));
    let mut queued = Box::pin(futures::future::join(get("crew", "/api"), get("crew", "/api")));
    assert!(tokio::task::unconstrained(&mut queued).now_or_never().is_none());
    assert_eq!(get("crew", "/api").await.code, 429);
    assert_eq!(metric(&api, &format!("current_inqueue_requests{{{LABELS}}}")).await, "2");
    for reason in ["time-out", "queue-full"] {
        let series = format!("rejected_requests_total{{{LABELS},reason={reason:?}}}");
        assert_eq!(metric(&api, &series).await, "1", "{reason}");
    }
    assert_eq!(get("crew", "/livez").await.code, 200);
    assert_eq!(get("rutter:cluster-admins", "/api").await.code, 200);

    let shares = r#"{"spec": {"limited": {"nominalConcurrencyShares": 1}}}"#;
    let level = format!("{GROUP}/prioritylevelconfigurations/jail");
    assert_eq!(ask(&api, "PATCH", &level, &[MERGE], shares).await.code, 200);
    assert_eq!(metric(&api, r#"current_limit_seats{priority_level="jail"}"#).await, "3");
    let (first, second) = queued.await;
    assert_eq!((first.code, second.code), (200, 200));
    assert_eq!(metric(&api, &format!("current_executing_seats{{{LABELS}}}")).await, "0");
    assert_eq!(metric(&api, &format!("dispatched_requests_total{{{LABELS}}}")).await, "3");
}

#[tokio::test]
async fn a_long_list_has_the_same_items_in_every_format() {
    const PATH: &str = "/api/v1/namespaces/default/configmaps";
    let api = standalone().await;
    for number in 0..40 {
        let annotations = json!({"text": "two\nlines\n\n", "padding": "x".repeat(9_000)});
        let metadata = json!({"name": format!("c{number}"), "annotations": annotations});
        let made = ask(&api, "POST", PATH, &[], json!({"metadata": metadata}).to_string()).await;
        assert_eq!(made.code, 201);
    }
    let list = async |accept: &'static str| {
        let request = Request {
            method: hyper::Method::GET,
            uri: PATH.parse().expect("a path"),
            headers: [(hyper::header::ACCEPT, accept.parse().expect("a header"))]
                .into_iter()
                .collect(),
            body: "".into(),
            user: Some(UserInfo::cluster()),
            from: None,
        };
        let response = api.handle(request).await;
        assert!(matches!(response.content, Content::Chunks(_)), "{accept}");
        read_response(response).await.2
    };
    let parse = |bytes: Vec<u8>| serde_json::from_slice::<Value>(&bytes).expect("JSON");
    let metadata = |items: &Value, path: &str| -> Vec<Value> {
        let items = items.as_array().expect("items").iter();
        items.map(|item| item.pointer(path).expect("metadata").clone()).collect()
    };

    let json = parse(list("application/json").await);
    let expected = metadata(&json["items"], "/metadata");
    assert!(expected.len() >= 40);
    let yaml = api::codec::yaml::parse(&list("application/yaml").await).expect("YAML");
    assert!(yaml.value == json);
    let table = parse(list("application/json;as=Table;g=meta.k8s.io;v=v1").await);
    assert!(metadata(&table["rows"], "/object/metadata") == expected);
    let partial = list("application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1").await;
    assert!(metadata(&parse(partial)["items"], "/metadata") == expected);
    let protobuf = list("application/vnd.kubernetes.protobuf").await;
    let padding = protobuf.iter().filter(|byte| **byte == b'x').count();
    assert!(protobuf.starts_with(b"k8s\0") && padding / 9_000 == 40);
}

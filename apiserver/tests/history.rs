//! Reading history: authorization, redaction, and compatibility with ordinary clients.

mod changes;
mod recorded_logs;

use crate::serve;
use crate::serve::clock::with_clock;
use crate::serve::{Reply, ask, ask_as, revision, standalone};
use api::user::UserInfo;
use apiserver::http::request::{Chunks, Content, Request};
use apiserver::server::ApiServer;
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _};
use hyper::{HeaderMap, Method};
use serde_json::{Value, json};
use std::time::Duration;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const MAPS: &str = "/api/v1/namespaces/a/configmaps";
const SECRETS: &str = "/api/v1/namespaces/a/secrets";
const MERGE: &str = "Content-Type: application/merge-patch+json";
const HOUR: Duration = Duration::from_secs(3_600);

async fn made(api: &ApiServer, path: &str, body: Value) -> Value {
    let made = ask(api, "POST", path, &[], body.to_string()).await;
    assert_eq!(made.code, 201, "{path}: {}", made.body);
    made.json()
}

/// Binds the ClusterRole `role` in `namespace` to a user of the same name.
async fn bind(api: &ApiServer, namespace: &str, role: &str) {
    let body = json!({
        "metadata": {"name": role},
        "subjects": [{"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": role}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
    });
    made(api, &format!("{RBAC}/namespaces/{namespace}/rolebindings"), body).await;
}

/// A server where the users `view`, `edit` and `admin` have the roles of those names in namespace
/// `a`.
async fn with_roles() -> ApiServer {
    let api = standalone().await;
    made(&api, "/api/v1/namespaces", json!({"metadata": {"name": "a"}})).await;
    for role in ["view", "edit", "admin"] {
        bind(&api, "a", role).await;
    }
    api
}

async fn by(api: &ApiServer, name: &str, method: &str, path: &str, body: &Value) -> Reply {
    let user = match name {
        "root" => UserInfo::new("root", &["system:masters"]),
        name => UserInfo::new(name, &["system:authenticated"]),
    };
    let body = if body.is_null() { String::new() } else { body.to_string() };
    ask_as(api, Some(user), method, path, &[], body).await
}

async fn get(api: &ApiServer, name: &str, path: &str) -> Reply {
    by(api, name, "GET", path, &Value::Null).await
}

async fn now(api: &ApiServer) -> u64 {
    revision(&ask(api, "GET", "/api/v1/namespaces", &[], "").await.json())
}

#[tokio::test]
async fn reading_the_past_needs_its_own_permission() {
    let api = with_roles().await;
    let then = now(&api).await;
    made(&api, MAPS, json!({"metadata": {"name": "late"}})).await;
    for (name, path, code) in [
        ("view", MAPS, 403),
        ("edit", MAPS, 200),
        ("admin", MAPS, 200),
        ("root", MAPS, 200),
        ("edit", "/api/v1/configmaps", 403),
        ("edit", "/api/v1/namespaces/default/configmaps", 403),
        ("view", "/api/v1/namespaces/a/secrets", 403),
        ("system:serviceaccount:a:default", MAPS, 403),
    ] {
        let reply = get(&api, name, &format!("/asof/{then}{path}")).await;
        assert_eq!(reply.code, code, "{name} {path}: {}", reply.body);
    }
    let returned = get(&api, "view", &format!("/asof/{then}{MAPS}")).await.json();
    let want = concat!(
        r#"moments.history.rutter.dev is forbidden: User "view" cannot get resource "moments" "#,
        r#"in API group "history.rutter.dev" in the namespace "a": reading the past needs this "#,
        r#"permission, which the roles admin and edit have"#,
    );
    assert_eq!(returned["message"], want);
    assert_eq!(get(&api, "view", MAPS).await.code, 200, "the user may read the current state");
    let exact = format!("{MAPS}?resourceVersion={then}&resourceVersionMatch=Exact");
    let exact = get(&api, "view", &exact).await.json();
    assert_eq!(
        (revision(&exact), exact["items"].as_array().map(Vec::len)),
        (then, Some(0)),
        "and the last five minutes"
    );
}

/// A denied request neither rebuilds a past view (which would reveal that the revision is in the
/// future) nor reads the body.
#[tokio::test]
async fn a_request_is_authorized_before_the_past_view_is_built() {
    let api = with_roles().await;
    assert_eq!(get(&api, "view", &format!("/asof/999999{MAPS}")).await.code, 403);
    assert_eq!(get(&api, "edit", &format!("/asof/999999{MAPS}")).await.code, 400);
    for (name, code) in [("view", 403), ("edit", 201)] {
        let read = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let reading = read.clone();
        let body = async move {
            reading.store(true, std::sync::atomic::Ordering::SeqCst);
            Ok(Bytes::from_static(br#"{"metadata": {"name": "m"}}"#))
        };
        let user = Some(UserInfo::new(name, &["system:authenticated"]));
        let method = Method::POST;
        let uri = MAPS.parse().expect("a path");
        let headers = HeaderMap::new();
        let request = Request { method, uri, headers, body: Bytes::new(), user, from: None };
        assert_eq!(api.handle_with(request, body.boxed()).await.code.as_u16(), code);
        assert_eq!(read.load(std::sync::atomic::Ordering::SeqCst), code == 201, "{name}");
    }
}

#[test]
fn revisions_older_than_five_minutes_need_the_history_permission() {
    with_clock(async |later| {
        let api = with_roles().await;
        let old = now(&api).await;
        made(&api, MAPS, json!({"metadata": {"name": "l"}})).await;
        // This revision stays current during the pause, so it still counts as recent afterwards.
        let young = now(&api).await;
        later.advance(Duration::from_mins(7));
        made(&api, MAPS, json!({"metadata": {"name": "m"}})).await;
        // A continue token contains a revision. Forging one must not bypass the check.
        let token = |then: u64| {
            use base64::Engine as _;
            let text =
                json!({"v": "meta.k8s.io/v1", "rv": then, "start": "a\u{0}b\u{0}", "t": u64::MAX})
                    .to_string();
            base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(text)
        };
        for (name, then, code, events) in [
            ("view", old, 410, "ERROR"),
            ("edit", old, 200, "ADDED"),
            ("view", young, 200, "ADDED"),
        ] {
            let exact = format!("{MAPS}?resourceVersion={then}&resourceVersionMatch=Exact");
            assert_eq!(get(&api, name, &exact).await.code, code, "{name} {then}");
            assert_eq!(
                get(&api, name, &format!("{MAPS}?continue={}", token(then))).await.code,
                code,
                "{name} {then}"
            );
            let watch = format!("{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={then}");
            let watch = get(&api, name, &watch).await;
            let first = watch
                .body
                .lines()
                .next()
                .map(|line| serde_json::from_str::<Value>(line).expect("an event"));
            let first = first.expect("at least one event");
            assert_eq!(first["type"], events, "{name} {then}");
            assert!(
                events != "ERROR" || first["object"]["code"] == 410,
                "an informer lists anew: {first}"
            );
        }
    });
}

#[test]
fn view_reads_a_deleted_object_for_five_minutes_through_any_request() {
    with_clock(async |later| {
        let api = with_roles().await;
        let before = now(&api).await;
        made(&api, MAPS, json!({"metadata": {"name": "oops"}, "data": {"password": "CANARY"}}))
            .await;
        let then = now(&api).await;
        assert_eq!(ask(&api, "DELETE", &format!("{MAPS}/oops"), &[], "").await.code, 200);

        let queries = [
            format!("resourceVersion={then}&resourceVersionMatch=Exact"),
            format!("resourceVersion={then}&limit=5"),
            format!("resourceVersion={then}&watch=1&timeoutSeconds=1"),
            format!("resourceVersion={before}&watch=1&timeoutSeconds=1"),
        ];
        // Nothing is written meanwhile, so the deletion stays the newest revision.
        for (minutes, is_shown) in [(4, true), (3, false)] {
            later.advance(Duration::from_mins(minutes));
            for query in &queries {
                let reply = get(&api, "view", &format!("{MAPS}?{query}")).await.body;
                assert_eq!(reply.contains("CANARY"), is_shown, "{query}: {reply}");
                assert_eq!(reply.contains(r#""code":410"#), !is_shown, "{query}: {reply}");
            }
        }
    });
}

#[test]
fn a_watch_of_a_quiet_resource_resumes_at_an_old_revision_without_the_permission() {
    with_clock(async |later| {
        let api = with_roles().await;
        made(&api, MAPS, json!({"metadata": {"name": "seen"}})).await;
        made(&api, SECRETS, json!({"metadata": {"name": "seen"}})).await;
        let last_event = now(&api).await;
        made(&api, "/api/v1/namespaces/a/serviceaccounts", json!({"metadata": {"name": "s"}}))
            .await;
        made(&api, "/api/v1/namespaces/default/configmaps", json!({"metadata": {"name": "m"}}))
            .await;
        later.advance(HOUR * 2);

        for (user, path) in [("view", MAPS), ("edit", SECRETS)] {
            made(&api, path, json!({"metadata": {"name": "new"}})).await;
            let watch = format!("{path}?watch=1&timeoutSeconds=1&resourceVersion={last_event}");
            let events = get(&api, user, &watch).await.body;
            let event: Value = serde_json::from_str(&events).expect("one event");
            assert_eq!(event["object"]["metadata"]["name"], "new", "{events}");
        }
    });
}

#[test]
fn no_answer_about_the_past_has_a_value_from_any_field_of_a_secret() {
    with_clock(async |later| {
        let api = with_roles().await;
        let before = now(&api).await;
        // "marker" is "bWFya2Vy" in base64.
        let annotations = json!({LAST_APPLIED: "marker", "kapp.k14s.io/original": "marker"});
        let secret = json!({
            "metadata": {"name": "s", "annotations": annotations},
            "data": {"a": "bWFya2Vy"}, "stringData": {"b": "marker"},
        });
        made(&api, SECRETS, secret).await;
        let then = now(&api).await;
        let emptied = json!({"metadata": {"name": "s"}});
        let change =
            revision(&by(&api, "root", "PUT", &format!("{SECRETS}/s"), &emptied).await.json());
        later.advance(HOUR / 4);
        made(&api, MAPS, json!({"metadata": {"name": "m"}})).await;

        let group = "/apis/history.rutter.dev/v1";
        let mut replies = vec![get(&api, "root", &format!("/asof/{then}{SECRETS}")).await];
        for resource in
            get(&api, "root", group).await.json()["resources"].as_array().expect("a list")
        {
            let name = resource["name"].as_str().expect("a name");
            let (suffix, spec) = match name {
                "changes" | "blames" => {
                    ("?fieldSelector=object=secret/s,all=true".into(), Value::Null)
                }
                "versions" | "traces" => (format!("/{then}"), Value::Null),
                "differences" | "timelines" => {
                    (format!("?fieldSelector=since={before},until={then}"), Value::Null)
                }
                "explanations" => (String::new(), json!({"revision": change})),
                "transactions" => ("?dryRun=All".into(), json!({"undo": {"revision": change}})),
                "restores" => {
                    ("?dryRun=All".into(), json!({"object": "secret/s", "at": then.to_string()}))
                }
                "forecasts" => continue,
                _ => panic!("add a question for {name}"),
            };
            let method = if spec.is_null() { "GET" } else { "POST" };
            let path = format!("{group}/namespaces/a/{name}{suffix}");
            replies.push(by(&api, "root", method, &path, &json!({"spec": spec})).await);
        }
        for Reply { code, body, .. } in replies {
            assert!(code < 300 && !body.contains("marker") && !body.contains("bWFya2Vy"), "{body}");
        }
    });
}

#[test]
fn values_of_old_secrets_are_not_shown() {
    with_clock(async |later| {
        let api = with_roles().await;
        let applied = json!({LAST_APPLIED: "{\"data\": {\"password\": \"b2xk\"}}"});
        let secret = |value: &str| {
            json!({
                "metadata": {"name": "s", "annotations": applied},
                "data": {"password": value},
            })
        };
        made(&api, SECRETS, secret("b2xk")).await;
        made(
            &api,
            SECRETS,
            json!({"metadata": {"name": "same"}, "data": {"password": "c2FtZQ=="}}),
        )
        .await;
        let then = now(&api).await;
        let changed =
            ask(&api, "PATCH", &format!("{SECRETS}/s"), &[MERGE], secret("bmV3").to_string()).await;
        assert_eq!(changed.code, 200, "{}", changed.body);
        let one = format!("/asof/{then}{SECRETS}/s");
        assert!(
            get(&api, "root", &one).await.body.contains("b2xk"),
            "what Kubernetes would still serve is shown"
        );
        later.advance(HOUR / 4);
        made(&api, MAPS, json!({"metadata": {"name": "m"}})).await;
        let found = get(&api, "root", &one).await.json();
        assert_eq!(found["data"], json!({"password": ""}));
        assert_eq!(revision(&found), then - 1, "it is the version that was served then");
        let exact = format!("{SECRETS}?resourceVersion={then}&resourceVersionMatch=Exact");
        for path in [
            one,
            format!("/asof/{then}{SECRETS}"),
            format!("/asof/{then}{SECRETS}?watch=1&timeoutSeconds=1"),
            exact,
        ] {
            for accept in [
                "application/json",
                "application/json;as=Table;v=v1;g=meta.k8s.io",
                "application/yaml",
            ] {
                let shown = ask(&api, "GET", &path, &[&format!("Accept: {accept}")], "").await.body;
                assert!(!shown.contains("b2xk"), "{path} {accept}: {shown}");
            }
        }
        let list = get(&api, "edit", &format!("/asof/{then}{SECRETS}")).await.body;
        assert!(
            list.contains("c2FtZQ=="),
            "a version that is still the present one is shown: {list}"
        );
        let watch = get(
            &api,
            "root",
            &format!("{SECRETS}?watch=1&timeoutSeconds=1&resourceVersion={then}"),
        )
        .await;
        assert!(
            watch.body.contains(r#""type":"ERROR""#) && watch.body.contains("410"),
            "{}",
            watch.body
        );
        // Writing the redacted Secret back would erase its values.
        let mut back = found;
        back["metadata"]["resourceVersion"].take();
        let refused = by(&api, "root", "PUT", &format!("{SECRETS}/s"), &back).await;
        assert!(
            refused.code == 422 && refused.body.contains("without its values"),
            "{}",
            refused.body
        );
        back["metadata"]["name"] = "t".into();
        assert_eq!(by(&api, "root", "POST", SECRETS, &back).await.code, 422);
        assert!(
            get(&api, "root", &format!("{SECRETS}/s")).await.body.contains("bmV3"),
            "it is unchanged"
        );
    });
}

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

#[tokio::test]
async fn a_namespace_that_was_created_again_does_not_show_its_predecessor() {
    let api = with_roles().await;
    made(&api, MAPS, json!({"metadata": {"name": "theirs"}})).await;
    let then = now(&api).await;
    for collection in [
        MAPS.to_owned(),
        format!("{RBAC}/namespaces/a/rolebindings"),
        "/api/v1/namespaces/a/serviceaccounts".into(),
    ] {
        assert_eq!(ask(&api, "DELETE", &collection, &[], "").await.code, 200);
    }
    assert_eq!(ask(&api, "DELETE", "/api/v1/namespaces/a", &[], "").await.code, 200);
    let last = json!({
        "apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": "a"},
        "spec": {"finalizers": []},
    });
    let ended = ask(&api, "PUT", "/api/v1/namespaces/a/finalize", &[], last.to_string()).await;
    assert_eq!(ended.code, 200, "{}", ended.body);
    made(&api, "/api/v1/namespaces", json!({"metadata": {"name": "a"}})).await;
    bind(&api, "a", "edit").await;
    let _marks = model::marks::ExpectedMarks::new(&["list-revision-expired"]);
    let exact = format!("{MAPS}?resourceVersion={then}&resourceVersionMatch=Exact");
    let watch = format!("{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={then}");
    for (name, asof, listed, returned) in [("edit", 403, 410, false), ("root", 200, 200, true)] {
        let past = get(&api, name, &format!("/asof/{then}{MAPS}")).await;
        assert_eq!(past.code, asof, "{name}: {}", past.body);
        assert_eq!(get(&api, name, &exact).await.code, listed, "{name}");
        let events = get(&api, name, &watch).await.body;
        assert_eq!(events.contains("theirs"), returned, "{name}: {events}");
        assert_eq!(events.contains("\"ERROR\""), !returned, "{name}: {events}");
    }
    let new = now(&api).await;
    assert_eq!(
        get(&api, "edit", &format!("/asof/{new}{MAPS}")).await.code,
        200,
        "its own past is shown"
    );
}

async fn open(api: &ApiServer, path: &str) -> Chunks {
    let user = Some(UserInfo::new("root", &["system:masters"]));
    let method = Method::GET;
    let uri = path.parse().expect("a path");
    let headers = HeaderMap::new();
    let response =
        api.handle(Request { method, uri, headers, body: Bytes::new(), user, from: None }).await;
    assert_eq!(response.code, 200, "{path}");
    let Content::Chunks(chunks) = response.content else { panic!("a watch is chunked") };
    chunks
}

/// Every way in which client-go's informers and `kubectl get --watch` begin.
#[tokio::test]
async fn a_watch_of_the_past_sends_only_initial_events() {
    let api = with_roles().await;
    made(&api, MAPS, json!({"metadata": {"name": "m"}})).await;
    let then = now(&api).await;
    assert_eq!(ask(&api, "DELETE", &format!("{MAPS}/m"), &[], "").await.code, 200);
    let initial =
        "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let end = "BOOKMARK true";
    for (query, want) in [
        (String::new(), vec!["ADDED m"]),
        ("resourceVersion=0".into(), vec!["ADDED m"]),
        (format!("resourceVersion={then}&allowWatchBookmarks=true"), vec![]),
        (initial.to_owned(), vec!["ADDED m", end]),
        (format!("{initial}&resourceVersion="), vec!["ADDED m", end]),
        (format!("{initial}&resourceVersion=0"), vec!["ADDED m", end]),
        (format!("{initial}&resourceVersion={then}"), vec!["ADDED m", end]),
        ("sendInitialEvents=false&resourceVersionMatch=NotOlderThan".into(), vec![]),
    ] {
        let mut chunks = open(&api, &format!("/asof/{then}{MAPS}?watch=1&{query}")).await;
        let mut returned = Vec::new();
        made(&api, MAPS, json!({"metadata": {"generateName": "later-"}})).await;
        loop {
            // Only the wait for an event that must not come is short.
            let is_complete = returned.len() >= want.len();
            let wait = if is_complete { Duration::from_millis(100) } else { testing::TIMEOUT };
            let Some(chunk) = rt::timeout(wait, chunks.next()).await else { break };
            let chunk = chunk.expect("the watch stays open");
            for line in chunk.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                let event: Value = serde_json::from_slice(line).expect("an event");
                let meta = &event["object"]["metadata"];
                let name = meta["name"]
                    .as_str()
                    .or(meta["annotations"]["k8s.io/initial-events-end"].as_str());
                returned.push(format!(
                    "{} {}",
                    event["type"].as_str().expect("a type"),
                    name.unwrap_or_default()
                ));
            }
        }
        assert_eq!(returned, want, "{query}");
    }
    let future =
        get(&api, "root", &format!("/asof/{then}{MAPS}?watch=1&resourceVersion={}", then + 2))
            .await;
    assert_eq!(future.code, 504, "{}", future.body);
}

/// k9s, Headlamp and `kubectl auth` start with access reviews. Under `/asof/` these must allow only
/// reads.
#[tokio::test]
async fn access_reviews_are_answered_for_the_past() {
    let api = with_roles().await;
    let then = now(&api).await;
    let reviews = format!("/asof/{then}/apis/authorization.k8s.io/v1");
    for (name, verb, resource, subresource, allowed) in [
        ("edit", "list", "pods", "", true),
        ("edit", "delete", "pods", "", false),
        ("edit", "get", "pods", "log", false),
        ("view", "list", "pods", "", false),
        ("root", "watch", "secrets", "", true),
        ("root", "*", "*", "", false),
    ] {
        let attributes = json!({
            "namespace": "a", "verb": verb, "resource": resource, "subresource": subresource,
        });
        let body = json!({"spec": {"resourceAttributes": attributes}});
        let reply =
            by(&api, name, "POST", &format!("{reviews}/selfsubjectaccessreviews"), &body).await;
        assert_eq!(reply.code, 201, "{}", reply.body);
        assert_eq!(
            reply.json()["status"]["allowed"],
            allowed,
            "{name} {verb} {resource}: {}",
            reply.body
        );
    }
    let body = json!({"spec": {"namespace": "a"}});
    let rules =
        by(&api, "edit", "POST", &format!("{reviews}/selfsubjectrulesreviews"), &body).await.json();
    let rules = rules["status"]["resourceRules"].as_array().expect("rules").clone();
    let changes = |rule: &&Value| {
        rule["apiGroups"] == json!([""]) && rule["verbs"].to_string().contains("delete")
    };
    assert!(!rules.is_empty() && !rules.iter().any(|rule| changes(&rule)), "{rules:?}");
    let who = format!("/asof/{then}/apis/authentication.k8s.io/v1/selfsubjectreviews");
    assert_eq!(
        by(&api, "view", "POST", &who, &json!({})).await.json()["status"]["userInfo"]["username"],
        "view"
    );
    let refused = by(
        &api,
        "root",
        "POST",
        &format!("/asof/{then}{MAPS}"),
        &json!({"metadata": {"name": "x"}}),
    )
    .await;
    assert_eq!(refused.code, 405);
}

/// Past kinds are served in every format to users who may read the history of at least one
/// namespace.
#[tokio::test]
async fn formats_and_kinds_follow_the_past_view() {
    let api = with_roles().await;
    let kind = json!({
        "metadata": {"name": "boats.rutter.dev"},
        "spec": {
            "group": "rutter.dev", "scope": "Namespaced",
            "names": {"plural": "boats", "kind": "Boat"},
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object"}},
            }],
        },
    });
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let before = now(&api).await;
    made(&api, definitions, kind).await;
    for (name, at, code) in
        [("edit", before, 404), ("edit", now(&api).await, 200), ("view", before, 200)]
    {
        let found = get(&api, name, &format!("/asof/{at}/apis/rutter.dev/v1")).await;
        assert_eq!(found.code, code, "{name} as of {at}: {}", found.body);
    }
    let table = "Accept: application/json;as=Table;v=v1;g=meta.k8s.io";
    let found =
        ask(&api, "GET", &format!("/asof/{before}/api/v1/namespaces"), &[table], "").await.json();
    assert_eq!((&found["kind"], revision(&found)), (&json!("Table"), before));
    let mut headers = HeaderMap::new();
    headers.insert("accept", "application/vnd.kubernetes.protobuf".parse().expect("a value"));
    let uri = format!("/asof/{before}/api/v1/namespaces").parse().expect("a path");
    let user = Some(UserInfo::new("root", &["system:masters"]));
    let request =
        Request { method: Method::GET, uri, headers, body: Bytes::new(), user, from: None };
    let (code, _, body) = serve::read_response(api.handle(request).await).await;
    assert!(code == 200 && body.starts_with(b"k8s\0"), "{code}");
}

/// `rutter asof` uses this to resolve a moment to a revision.
#[tokio::test]
async fn a_moment_is_resolved_to_a_revision() {
    let api = with_roles().await;
    let then = now(&api).await;
    let moments = "/apis/history.rutter.dev/v1/namespaces/a/moments";
    for (name, moment, code) in [
        ("edit", "-0s".to_owned(), 200),
        ("edit", then.to_string(), 200),
        ("view", then.to_string(), 403),
        ("edit", "soon".into(), 400),
        ("edit", (then + 1).to_string(), 400),
        ("edit", "2999-01-01T00:00:00Z".into(), 400),
        ("edit", "0".into(), 410),
        ("edit", "2020-01-01T00:00:00Z".into(), 410),
    ] {
        let found = get(&api, name, &format!("{moments}/{moment}")).await;
        assert_eq!(found.code, code, "{name} {moment}: {}", found.body);
        assert!(code != 200 || revision(&found.json()) == then, "{}", found.body);
    }
    let elsewhere = "/apis/history.rutter.dev/v1/namespaces/default/moments/-0s";
    for (name, code) in [("edit", 200), ("view", 403)] {
        assert_eq!(
            get(&api, name, elsewhere).await.code,
            code,
            "the context's namespace need not be the one that is read"
        );
    }
}

//! Property tests over random histories and selectors: a list plus a watch from its revision equals
//! the current list; the pages of a list add up to the whole list; past revisions read as they
//! were.

use crate::serve::{ask, revision, standalone};
use api::user::UserInfo;
use apiserver::http::request::{Content, Request};
use apiserver::server::ApiServer;
use futures::{FutureExt as _, StreamExt as _};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::assert_matches;
use std::collections::BTreeMap;

const MERGE: [&str; 1] = ["Content-Type: application/merge-patch+json"];
const NAMESPACES: [&str; 2] = ["default", "kube-public"];
/// The list URLs under test.
const SELECTIONS: [&str; 12] = [
    "/api/v1/pods?",
    "/api/v1/namespaces/default/pods?",
    "/api/v1/pods?labelSelector=a",
    "/api/v1/pods?labelSelector=a%3D1",
    "/api/v1/pods?labelSelector=!a",
    "/api/v1/pods?labelSelector=a%20in%20(1,2),b!%3D1",
    "/api/v1/pods?labelSelector=a%20notin%20(1),b",
    "/api/v1/pods?labelSelector=b%3E1",
    "/api/v1/pods?fieldSelector=metadata.name%3Dp1",
    "/api/v1/pods?fieldSelector=metadata.namespace!%3Ddefault",
    "/api/v1/pods?fieldSelector=status.phase%3DRunning&labelSelector=a",
    "/api/v1/namespaces/kube-public/pods?fieldSelector=status.phase!%3DRunning,metadata.name!%3Dp0",
];

#[derive(Clone, Debug)]
enum Action {
    Create { labels: Value },
    Label { labels: Value },
    Phase(&'static str),
    Delete,
    DeleteSelected(&'static str),
}

/// Random actions, each with the namespace and name of its pod.
fn actions() -> impl Strategy<Value = Vec<(usize, usize, Action)>> {
    let value = prop_oneof![Just(Value::Null), Just(json!("1")), Just(json!("2")), Just(json!(""))];
    let labels = (value.clone(), value).prop_map(|(a, b)| json!({"a": a, "b": b}));
    let action = prop_oneof![
        4 => labels.clone().prop_map(|labels| Action::Create { labels }),
        4 => labels.prop_map(|labels| Action::Label { labels }),
        2 => prop_oneof![Just("Running"), Just("Pending")].prop_map(Action::Phase),
        2 => Just(Action::Delete),
        1 => prop_oneof![Just("a%3D1"), Just("!b")].prop_map(Action::DeleteSelected),
    ];
    proptest::collection::vec((0..NAMESPACES.len(), 0..4_usize, action), 1..24)
}

async fn act(api: &ApiServer, (namespace, name, action): &(usize, usize, Action)) {
    let all = format!("/api/v1/namespaces/{}/pods", NAMESPACES[*namespace]);
    let one = format!("{all}/p{name}");
    let reply = match action {
        Action::Create { labels } => {
            let mut labels = labels.clone();
            labels.as_object_mut().expect("labels").retain(|_, value| !value.is_null());
            let pod = json!({"metadata": {"name": format!("p{name}"), "labels": labels},
                "spec": {"containers": [{"name": "c", "image": "i"}]}});
            ask(api, "POST", &all, &[], pod.to_string()).await
        }
        Action::Label { labels } => {
            ask(api, "PATCH", &one, &MERGE, json!({"metadata": {"labels": labels}}).to_string())
                .await
        }
        Action::Phase(phase) => {
            ask(
                api,
                "PATCH",
                &format!("{one}/status"),
                &MERGE,
                json!({"status": {"phase": phase}}).to_string(),
            )
            .await
        }
        Action::Delete => ask(api, "DELETE", &one, &[], "").await,
        Action::DeleteSelected(selector) => {
            ask(api, "DELETE", &format!("{all}?labelSelector={selector}"), &[], "").await
        }
    };
    assert_matches!(reply.code, 200 | 201 | 404 | 409, "{action:?}: {} {}", reply.code, reply.body);
}

/// A list's revision, and its objects by namespace and name.
type List = (u64, BTreeMap<String, Value>);

fn qualified_name(object: &Value) -> String {
    format!("{}/{}", object["metadata"]["namespace"], object["metadata"]["name"])
}

async fn list(api: &ApiServer, path: &str) -> List {
    let reply = ask(api, "GET", path, &[], "").await;
    assert_eq!(reply.code, 200, "{path}: {}", reply.body);
    let list = reply.json();
    let items = list["items"].as_array().expect("items");
    let objects: BTreeMap<String, Value> =
        items.iter().map(|item| (qualified_name(item), item.clone())).collect();
    assert_eq!(objects.len(), items.len(), "{path}: an object is there twice");
    assert!(items.is_sorted_by_key(qualified_name), "{path}: lists are in order");
    (revision(&list), objects)
}

/// The events that a watch has available now.
async fn watch_events(api: &ApiServer, path: &str) -> Vec<Value> {
    let request = Request {
        method: hyper::Method::GET,
        uri: path.parse().expect("a path"),
        headers: hyper::HeaderMap::new(),
        body: bytes::Bytes::new(),
        user: Some(UserInfo::new("admin", &["system:masters"])),
        from: None,
    };
    let Content::Chunks(mut chunks) = api.handle(request).await.content else {
        panic!("{path} is not a watch")
    };
    let mut text = Vec::new();
    // The initial events wait for their turns.
    while path.contains("sendInitialEvents") && !String::from_utf8_lossy(&text).contains("BOOKMARK")
    {
        text.extend_from_slice(
            &chunks.next().await.expect("the initial events end with a bookmark"),
        );
    }
    while let Some(Some(chunk)) = chunks.next().now_or_never() {
        text.extend_from_slice(&chunk);
    }
    serde_json::Deserializer::from_slice(&text)
        .into_iter()
        .map(|frame| frame.expect("a frame"))
        .collect()
}

/// Applies watch events to a list as an informer would, and checks that each event is consistent
/// with the state so far.
fn apply_events(
    path: &str,
    (mut at, mut objects): List,
    frames: Vec<Value>,
) -> BTreeMap<String, Value> {
    for frame in frames {
        let object = &frame["object"];
        let had = match frame["type"].as_str().expect("a type") {
            "ADDED" => objects.insert(qualified_name(object), object.clone()).is_none(),
            "MODIFIED" => objects.insert(qualified_name(object), object.clone()).is_some(),
            "DELETED" => objects.remove(&qualified_name(object)).is_some(),
            other => panic!("{path}: {other}: {frame}"),
        };
        // A deletecollection is one command, but each object gets its own revision.
        assert!(had && revision(object) > at, "{path}: after {at} it does not fit: {frame}");
        at = revision(object);
    }
    objects
}

async fn pages_join(api: &ApiServer, path: &str, limit: usize, whole: &List) {
    let mut joined = BTreeMap::new();
    let mut continuing = String::new();
    let mut count = 0;
    loop {
        let reply =
            ask(api, "GET", &format!("{path}&limit={limit}&continue={continuing}"), &[], "").await;
        assert_eq!(reply.code, 200, "{path}: {}", reply.body);
        let page = reply.json();
        let items = page["items"].as_array().expect("items");
        assert!(items.len() <= limit);
        assert_eq!(revision(&page), whole.0, "{path}: each page is of the first one's revision");
        count += items.len();
        joined.extend(items.iter().map(|item| (qualified_name(item), item.clone())));
        if let Some(left) = page["metadata"]["remainingItemCount"].as_u64() {
            assert_eq!(
                count as u64 + left,
                whole.1.len() as u64,
                "{path}: what remains is counted"
            );
        }
        // Write between the pages.
        act(api, &(0, 3, Action::Create { labels: json!({"a": "1"}) })).await;
        act(api, &(0, 3, Action::Delete)).await;
        match page["metadata"]["continue"].as_str() {
            Some(next) => continuing = next.to_owned(),
            None => break,
        }
    }
    assert_eq!(
        (joined.len(), count, &joined),
        (whole.1.len(), count, &whole.1),
        "{path} by {limit}"
    );
}

async fn holds(actions: Vec<(usize, usize, Action)>, limit: usize) {
    let api = standalone().await;
    let mut lists: Vec<Vec<List>> = Vec::new();
    for action in &actions {
        let mut now = Vec::new();
        for path in SELECTIONS {
            now.push(list(&api, path).await);
        }
        lists.push(now);
        act(&api, action).await;
    }
    for (at, path) in SELECTIONS.iter().enumerate() {
        let now = list(&api, path).await;
        for before in lists.iter().map(|lists| &lists[at]) {
            let frames =
                watch_events(&api, &format!("{path}&watch=1&resourceVersion={}", before.0)).await;
            assert_eq!(
                apply_events(path, before.clone(), frames),
                now.1,
                "{path} from {}",
                before.0
            );
            let past = list(
                &api,
                &format!("{path}&resourceVersion={}&resourceVersionMatch=Exact", before.0),
            )
            .await;
            assert_eq!(&past, before, "{path}: the past is as it was");
        }
        let all =
            "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
        let mut frames = watch_events(&api, &format!("{path}&watch=1&{all}")).await;
        let mark = frames.pop().expect("a mark");
        assert_eq!(
            (mark["type"].as_str(), revision(&mark["object"])),
            (Some("BOOKMARK"), now.0),
            "{path}"
        );
        assert_eq!(
            apply_events(path, (0, BTreeMap::new()), sorted(frames)),
            now.1,
            "{path} from nothing"
        );
        pages_join(&api, path, limit, &now).await;
    }
}

/// Initial events are ordered by key, not by revision.
fn sorted(mut frames: Vec<Value>) -> Vec<Value> {
    frames.sort_by_key(|frame| revision(&frame["object"]));
    frames
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn a_list_plus_its_watch_events_equals_the_current_list(
        actions in actions(),
        limit in 1..4_usize,
    ) {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(holds(actions, limit));
    }
}

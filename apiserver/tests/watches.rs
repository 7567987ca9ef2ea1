//! Watch delivery: shared encoding, changed definitions, slow watchers, and server shutdown.

use crate::serve::{ask, standalone};
use api::user::UserInfo;
use apiserver::http::request::{Chunks, Content, Request};
use apiserver::server::ApiServer;
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _};
use hyper::{HeaderMap, Method};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const BOATS: &str = "/apis/rutter.dev/v1/namespaces/default/boats";
const MERGE: &str = "Content-Type: application/merge-patch+json";
/// Every watch format.
const FORMS: [&str; 5] = [
    "application/json",
    "application/vnd.kubernetes.protobuf;stream=watch",
    "application/json;as=Table;v=v1;g=meta.k8s.io",
    "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io",
    "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;v=v1;g=meta.k8s.io",
];

async fn open(api: &ApiServer, path: &str, accept: &str) -> Chunks {
    let mut headers = HeaderMap::new();
    headers.insert(hyper::header::ACCEPT, accept.parse().expect("a header value"));
    let request = Request {
        method: Method::GET,
        uri: path.parse().expect("a path"),
        headers,
        body: Bytes::new(),
        user: Some(UserInfo::new("admin", &["system:masters"])),
        from: None,
    };
    let response = api.handle(request).await;
    assert_eq!(response.code, 200, "{path}");
    let Content::Chunks(chunks) = response.content else { panic!("a watch is chunked") };
    chunks
}

/// The next chunk, with a timeout; `None` at the end of the stream.
async fn next(chunks: &mut Chunks) -> Option<Bytes> {
    rt::timeout(Duration::from_secs(5), chunks.next())
        .await
        .expect("a frame or the end of the stream")
}

async fn post(api: &ApiServer, path: &str, body: &Value) -> Value {
    let made = ask(api, "POST", path, &[], body.to_string()).await;
    assert_eq!(made.code, 201, "{}", made.body);
    made.json()
}

async fn now(api: &ApiServer, path: &str) -> String {
    let list = ask(api, "GET", path, &[], "").await.json();
    list["metadata"]["resourceVersion"].as_str().expect("a revision").to_owned()
}

#[tokio::test]
async fn an_event_is_encoded_once_for_each_format() {
    let api = standalone().await;
    let from = now(&api, MAPS).await;
    let path = format!("{MAPS}?watch=1&resourceVersion={from}");
    let mut watchers = Vec::new();
    for accept in FORMS {
        for _ in 0..3 {
            watchers.push((accept, open(&api, &path, accept).await));
        }
    }
    let selected = format!("{path}&labelSelector=a%3Db");
    watchers.push((FORMS[1], open(&api, &selected, FORMS[1]).await));
    post(&api, MAPS, &json!({"metadata": {"name": "first", "labels": {"a": "b"}}})).await;
    for (_, chunks) in &mut watchers {
        // A table's first event includes the columns and is not shared.
        next(chunks).await.expect("a frame");
    }
    post(&api, MAPS, &json!({"metadata": {"name": "second", "labels": {"a": "b"}}})).await;
    let mut at: Vec<(&str, BTreeSet<*const u8>)> =
        FORMS.map(|form| (form, BTreeSet::new())).to_vec();
    let mut kept = Vec::new();
    for (accept, chunks) in &mut watchers {
        let frame = next(chunks).await.expect("a frame");
        assert!(frame.windows(6).any(|bytes| bytes == b"second"), "{accept}");
        at.iter_mut().find(|(form, _)| form == accept).expect("a form").1.insert(frame.as_ptr());
        kept.push(frame);
    }
    for (form, indexes) in at {
        // Table events are cached per second, and the second may change between two watchers.
        assert!(
            indexes.len() == 1 || indexes.len() == 2 && form.contains("Table"),
            "{form}: {} copies",
            indexes.len()
        );
    }
}

/// A shared event has the same bytes as one encoded for a single watcher.
#[tokio::test]
async fn shared_frames_equal_separately_encoded_ones() {
    let api = standalone().await;
    let from = now(&api, MAPS).await;
    post(&api, MAPS, &json!({"metadata": {"name": "m", "labels": {"a": "b"}}})).await;
    let one = format!("{MAPS}/m");
    ask(&api, "PATCH", &one, &[MERGE], r#"{"metadata": {"labels": {"a": "c"}}}"#).await;
    ask(&api, "DELETE", &one, &[], "").await;
    for accept in FORMS {
        for query in ["", "&labelSelector=a%3Db", "&labelSelector=a%3Dc"] {
            let path = format!("{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={from}{query}");
            let joined = |chunks: Vec<Bytes>| -> Vec<u8> {
                // Ignore digits in tables, because ages change.
                chunks
                    .concat()
                    .into_iter()
                    .filter(|byte| !accept.contains("Table") || !byte.is_ascii_digit())
                    .collect()
            };
            let alone = joined(to_the_end(open(&api, &path, accept).await).await);
            let first = open(&api, &path, accept).await;
            let second = open(&api, &path, accept).await;
            let (first, second) =
                futures::future::join(to_the_end(first), to_the_end(second)).await;
            assert!(alone == joined(first) && alone == joined(second), "{accept} {query}");
            assert!(!alone.is_empty());
        }
    }
}

fn definition(versions: &[(&str, bool)]) -> Value {
    let version = |(at, (name, served)): (usize, &(&str, bool))| {
        json!({
            "name": name, "served": served, "storage": at == 0,
            "schema": {"openAPIV3Schema": {"type": "object"}},
        })
    };
    let versions: Vec<Value> = versions.iter().enumerate().map(version).collect();
    json!({
        "metadata": {"name": "boats.rutter.dev"},
        "spec": {
            "group": "rutter.dev", "scope": "Namespaced", "versions": versions,
            "names": {"plural": "boats", "kind": "Boat"},
        },
    })
}

fn frames(chunks: &[Bytes]) -> Vec<String> {
    let text = String::from_utf8(chunks.concat()).expect("text");
    let frames = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("a frame"));
    frames
        .map(|frame| {
            format!("{} {}", frame["type"], frame["object"]["metadata"]["name"]).replace('"', "")
        })
        .collect()
}

async fn to_the_end(mut chunks: Chunks) -> Vec<Bytes> {
    let mut all = Vec::new();
    while let Some(chunk) = next(&mut chunks).await {
        all.push(chunk);
    }
    all
}

#[tokio::test]
async fn a_watch_ends_with_its_kind() {
    let api = standalone().await;
    post(&api, DEFINITIONS, &definition(&[("v1", true)])).await;
    post(
        &api,
        BOATS,
        &json!({"apiVersion": "rutter.dev/v1", "kind": "Boat", "metadata": {"name": "b"}}),
    )
    .await;
    let chunks = open(&api, &format!("{BOATS}?watch=1"), FORMS[0]).await;
    let metadata = open(&api, &format!("{BOATS}?watch=1"), FORMS[4]).await;
    let mut maps = open(&api, &format!("{MAPS}?watch=1"), FORMS[0]).await;
    assert_eq!(ask(&api, "DELETE", &format!("{BOATS}/b"), &[], "").await.code, 200);
    let one = format!("{DEFINITIONS}/boats.rutter.dev");
    ask(&api, "DELETE", &one, &[], "").await;
    ask(&api, "PATCH", &one, &[MERGE], r#"{"metadata": {"finalizers": null}}"#).await;
    assert_eq!(ask(&api, "GET", &one, &[], "").await.code, 404);
    assert_eq!(frames(&to_the_end(chunks).await), ["ADDED b", "DELETED b"]);
    assert!(!to_the_end(metadata).await.is_empty());
    assert_eq!(ask(&api, "GET", BOATS, &[], "").await.code, 404);
    assert_eq!(ask(&api, "GET", &format!("{BOATS}?watch=1"), &[], "").await.code, 404);
    while let Some(Some(_)) = maps.next().now_or_never() {}
    assert!(maps.next().now_or_never().is_none(), "watches of other kinds continue");
}

#[tokio::test]
async fn a_watch_ends_when_its_definition_changes() {
    let api = standalone().await;
    post(&api, DEFINITIONS, &definition(&[("v1", true), ("v2", true)])).await;
    let v2 = BOATS.replace("v1", "v2");
    let mut first = open(&api, &format!("{BOATS}?watch=1"), FORMS[0]).await;
    let second = open(&api, &format!("{v2}?watch=1"), FORMS[0]).await;
    let one = format!("{DEFINITIONS}/boats.rutter.dev");
    // A label on the definition does not change the kind.
    assert_eq!(
        ask(&api, "PATCH", &one, &[MERGE], r#"{"metadata": {"labels": {"a": "b"}}}"#).await.code,
        200
    );
    assert!(first.next().now_or_never().is_none(), "the watch continues");
    let less = definition(&[("v1", true), ("v2", false)]).to_string();
    let changed = ask(&api, "PATCH", &one, &[MERGE], less).await;
    assert_eq!(changed.code, 200, "{}", changed.body);
    assert!(to_the_end(second).await.is_empty() && to_the_end(first).await.is_empty());
    assert_eq!(ask(&api, "GET", &format!("{v2}?watch=1"), &[], "").await.code, 404);
    let mut again = open(&api, &format!("{BOATS}?watch=1"), FORMS[0]).await;
    assert!(again.next().now_or_never().is_none(), "the remaining version can be watched again");
}

/// A stalled watcher blocks no writer, and later gets the missed events from the log.
#[tokio::test]
async fn a_stalled_watcher_blocks_no_writer_and_misses_no_event() {
    let api = standalone().await;
    for accept in [FORMS[0], FORMS[1]] {
        let path = format!("{MAPS}?watch=1&resourceVersion={}", now(&api, MAPS).await);
        let mut slow = open(&api, &path, accept).await;
        let mut quick = open(&api, &path, accept).await;
        // More than the in-memory event buffer holds.
        let data = "x".repeat(1_000_000);
        let mut received = Vec::new();
        for number in 0..40 {
            let name = format!("big-{number}");
            post(&api, MAPS, &json!({"metadata": {"name": name}, "data": {"k": data}})).await;
            assert_eq!(ask(&api, "DELETE", &format!("{MAPS}/{name}"), &[], "").await.code, 200);
            for _ in 0..2 {
                let frame = next(&mut quick).await.expect("a frame");
                assert!(
                    frame.len() > data.len() && frame.len() < data.len() + 4_096,
                    "{}",
                    frame.len()
                );
                received.push(fingerprint(&frame));
            }
        }
        for (at, received) in received.iter().enumerate() {
            let frame = next(&mut slow).await.expect("a frame");
            assert!(fingerprint(&frame) == *received, "{accept}: event {at}");
        }
        assert!(slow.next().now_or_never().is_none(), "no further events");
    }
}

/// An event's size and its first bytes, which contain kind, name and revision.
fn fingerprint(frame: &Bytes) -> (usize, Bytes) {
    (frame.len(), frame.slice(..200))
}

/// A stopping server ends watches at an event boundary, in every format.
#[tokio::test]
async fn watches_end_cleanly_with_the_server() {
    let api = standalone().await;
    post(&api, MAPS, &json!({"metadata": {"name": "m"}})).await;
    let mut all = Vec::new();
    for accept in FORMS {
        let mut chunks = open(&api, &format!("{MAPS}?watch=1"), accept).await;
        next(&mut chunks).await.expect("the present state");
        all.push(chunks);
    }
    api.end_streams();
    for mut chunks in all {
        assert!(next(&mut chunks).await.is_none(), "it ends, and no frame is cut");
    }
}

#[tokio::test]
async fn the_closing_bookmark_of_a_table_watch_has_a_marked_row_in_the_requested_version() {
    let api = standalone().await;
    let options = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&\
        allowWatchBookmarks=true&includeObject=None&labelSelector=none";
    for version in ["v1", "v1beta1"] {
        let accept = format!("application/json;as=Table;v={version};g=meta.k8s.io");
        let mut chunks = open(&api, &format!("{MAPS}?{options}"), &accept).await;
        let frame = next(&mut chunks).await.expect("the bookmark");
        let event: Value = serde_json::from_slice(&frame).expect("one event");
        let table = &event["object"];
        let version = format!("meta.k8s.io/{version}");
        let shown = &table["rows"][0]["object"];
        assert_eq!(shown["metadata"]["annotations"]["k8s.io/initial-events-end"], "true");
        assert!(table["apiVersion"] == version && shown["apiVersion"] == version, "{table}");

        let list = ask(&api, "GET", MAPS, &[&format!("Accept: {accept}")], "").await.json();
        assert_eq!(list["apiVersion"], version);
    }
}

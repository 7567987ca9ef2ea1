//! Tests of paging and renewal. `cli/tests/kubeconfigs.rs` compares the rest with kubectl.
use crate::credentials::{Renewal, Source};
use crate::reflector::{ApiReply, ClusterApi, CollectionChange, follow};
use crate::{ApiError, Kubeconfig};
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Expects these paths in order, and gives each its status and body.
struct Transcript(Vec<(&'static str, u16, Value)>, AtomicUsize);

impl ClusterApi for Transcript {
    fn request<'a>(
        &'a self,
        path: &'a str,
        _body: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        let (expected, code, body) = &self.0[self.1.fetch_add(1, Relaxed)];
        assert_eq!(path, *expected);
        let reply: ApiReply =
            (*code, Box::pin(futures::stream::iter([Ok(format!("{body}\n").into())])));
        Box::pin(async { Ok(reply) })
    }
}

#[tokio::test]
async fn the_reflector_reports_only_complete_lists_and_watches_from_their_revision() {
    let page = |item: u8, next: &str| {
        let metadata = json!({"resourceVersion": "7", "continue": next});
        json!({"metadata": metadata, "items": [item]})
    };
    let added = json!({"metadata": {"resourceVersion": "8"}});
    let event = json!({"type": "ADDED", "object": added});
    let exchanges = vec![
        ("/a?limit=500", 200, page(0, "old")),
        ("/a?limit=500&continue=old", 410, Value::Null),
        ("/a?limit=500", 200, page(1, "x+")),
        ("/a?limit=500&continue=x%2B", 200, page(2, "")),
        ("/a?watch=1&allowWatchBookmarks=true&resourceVersion=7", 200, event),
    ];
    let (changes, mut reported) = tokio::sync::mpsc::unbounded_channel();
    let handle = |change: CollectionChange<'_>| {
        let change = match change {
            CollectionChange::Listed(all) => all.collect(),
            CollectionChange::Written(one) | CollectionChange::Deleted(one) => one.clone(),
        };
        changes.send(change).expect("the test receives");
    };
    let check = async {
        assert_eq!(reported.recv().await, Some(json!([1, 2])));
        assert_eq!(reported.recv().await, Some(added));
    };
    rt::race(check, follow(&Transcript(exchanges, 0.into()), "/a?", &handle)).await;
}

#[tokio::test]
async fn a_plug_in_runs_again_only_when_its_credential_has_expired() {
    let version = "client.authentication.k8s.io/v1";
    for (expiry, is_renewed) in
        [("2001-01-01T00:00:00+02:00", true), ("2999-01-01T00:00:00Z", false), ("", false)]
    {
        let status = json!({"token": "%s", "expirationTimestamp": expiry});
        let answer = json!({"apiVersion": version, "kind": "ExecCredential", "status": status});
        let script = format!("printf '{answer}' $$");
        let plugin = json!({"apiVersion": version, "command": "sh", "args": ["-c", script]});
        let source = Source::Plugin(serde_json::from_value(plugin).expect("valid"), Value::Null);
        let first = source.fetch().expect("it runs");
        let second = Renewal::new(source, first.clone()).current().await.expect("it runs");
        assert_eq!(first.token != second.token, is_renewed, "{expiry}");
    }
}

#[tokio::test]
async fn a_pod_reads_its_token_again_after_a_refusal() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name, text| std::fs::write(dir.path().join(name), text).expect("writes");
    for (name, text) in [("token", "old"), ("ca.crt", ""), ("namespace", "shop")] {
        write(name, text);
    }
    let config = Kubeconfig::in_pod("10.0.0.1:443", dir.path()).expect("the files exist");
    assert_eq!(config.namespace, "shop");

    let renewal = config.renewal.expect("the token expires");
    write("token", "new\n");
    for expected in ["old", "new"] {
        assert_eq!(renewal.current().await.expect("reads").token.as_deref(), Some(expected));
        renewal.note_refusal().await;
    }
}

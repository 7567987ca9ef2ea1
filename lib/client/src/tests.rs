//! Tests of paging and renewal. `cli/tests/kubeconfigs.rs` compares the rest with kubectl.
use crate::credentials::{Renewal, Source};
use crate::limits::PLUGIN_PAUSE_FIRST;
use crate::reflector::{ApiReply, ClusterApi, CollectionChange, follow};
use crate::{ApiError, ConfigError, Kubeconfig};
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use serde_json::{Value, json};
use std::sync::Arc;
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

const EXPIRED: &str = "2001-01-01T00:00:00+02:00";

/// A plug-in that runs `script`, and then answers with a new token that ends at `expiry`.
fn plug_in(script: &str, expiry: &str) -> Source {
    let version = "client.authentication.k8s.io/v1";
    let status = json!({"token": "%s", "expirationTimestamp": expiry});
    let answer = json!({"apiVersion": version, "kind": "ExecCredential", "status": status});
    let script = format!("{script}; printf '{answer}' $$");
    let plugin = json!({"apiVersion": version, "command": "sh", "args": ["-c", script]});
    Source::Plugin(serde_json::from_value(plugin).expect("valid"), Value::Null)
}

/// A renewal whose next request runs `source`.
async fn due_renewal(source: Source) -> Arc<Renewal> {
    let renewal = Renewal::new(source, plug_in(":", EXPIRED).fetch().expect("it runs"));
    rt::sleep(PLUGIN_PAUSE_FIRST).await;
    renewal
}

#[tokio::test]
async fn a_plug_in_runs_again_only_when_its_credential_has_expired() {
    let cases = [(EXPIRED, true), ("2999-01-01T00:00:00Z", false), ("", false)];
    join_all(cases.map(async |(expiry, is_renewed)| {
        let source = plug_in(":", expiry);
        let first = source.fetch().expect("it runs");
        let renewal = Renewal::new(source, first.clone());
        rt::sleep(PLUGIN_PAUSE_FIRST).await;
        let second = renewal.current().await.expect("it runs");
        assert_eq!(first.token != second.token, is_renewed, "{expiry}");
    }))
    .await;
}

#[tokio::test]
async fn a_login_runs_once_and_keeps_its_result_although_requests_give_up() {
    let dir = tempfile::tempdir().expect("a directory");
    let script = "echo $$ >> runs; until [ -e logged-in ]; do sleep 0.05; done";
    let script = format!("cd {}; {script}", dir.path().display());
    let renewal = due_renewal(plug_in(&script, "")).await;

    let given_up = Vec::from_iter((0..8).map(|_| renewal.current().now_or_never()));
    std::fs::write(dir.path().join("logged-in"), "").expect("writes");
    assert!(given_up.iter().all(Option::is_none));

    let token = renewal.current().await.expect("it runs").token.expect("a token");
    assert_eq!(std::fs::read_to_string(dir.path().join("runs")).expect("reads"), token + "\n");
}

#[tokio::test]
async fn a_failed_login_answers_all_requests_and_is_repeated_after_a_pause() {
    let dir = tempfile::tempdir().expect("a directory");
    let script =
        format!("cd {}; [ -e failed ] || {{ touch failed; exit 1; }}", dir.path().display());
    let renewal = due_renewal(plug_in(&script, "")).await;

    // A second run would succeed.
    for result in join_all((0..8).map(|_| renewal.current())).await {
        assert!(matches!(result, Err(ConfigError::Plugin { .. })), "{result:?}");
    }
    rt::sleep(2 * PLUGIN_PAUSE_FIRST).await;
    renewal.current().await.expect("the second run succeeds");
}

#[tokio::test]
async fn a_pod_reads_its_token_again_after_a_refusal_and_keeps_it_if_the_file_is_gone() {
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
        let credential = renewal.current().await.expect("reads");
        assert_eq!(credential.token.as_deref(), Some(expected));
        renewal.note_refusal(&credential);
    }
    std::fs::remove_file(dir.path().join("token")).expect("removes");
    assert_eq!(renewal.current().await.expect("a token").token.as_deref(), Some("new"));
}

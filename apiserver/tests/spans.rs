//! The tracing span of a request.

use crate::serve::{ask, standalone};
use std::sync::Arc;
use tracing::Level;

/// Returns what one request logs at `level`.
async fn log_of_a_request(level: Level) -> String {
    let server = standalone().await;
    let path = "/api/v1/namespaces/default/pods?labelSelector=secret";
    let headers = ["Authorization: Bearer secret", "Impersonate-User: ann"];
    // Registers the call sites now: a thread without a subscriber would disable them.
    ask(&server, "GET", path, &headers, "").await;

    let file = tempfile::NamedTempFile::new().expect("a file");
    let writer = Arc::new(file.reopen().expect("a file"));
    let subscriber =
        tracing_subscriber::fmt().with_max_level(level).with_ansi(false).with_writer(writer);
    let _subscribed = tracing::subscriber::set_default(subscriber.finish());
    ask(&server, "GET", path, &headers, "").await;
    std::fs::read_to_string(file.path()).expect("the log")
}

#[tokio::test]
async fn a_request_span_has_method_path_user_and_verb_but_no_secrets() {
    let log = log_of_a_request(Level::DEBUG).await;
    let span =
        r#"request{method=GET path="/api/v1/namespaces/default/pods" user="ann" verb="list"}"#;
    assert!(log.contains(span) && log.contains("code=403"), "{log}");
    assert!(!log.contains("secret"), "{log}");
}

#[tokio::test]
async fn a_request_logs_nothing_at_the_default_level() {
    assert_eq!(log_of_a_request(Level::INFO).await, "");
}

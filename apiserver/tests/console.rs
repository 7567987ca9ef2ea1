//! What the console needs of a member: its files without credentials, and WebSockets as a browser
//! opens them.

use crate::serve::{self, ask, ask_as};
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures::StreamExt as _;
use hyper::{HeaderMap, Method};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;

const LARGE_BYTES: usize = 300_000;

fn files(_: &Method, path: &str, _: &HeaderMap) -> Option<hyper::Response<Bytes>> {
    (path == "/console/").then(|| hyper::Response::new(Bytes::from("x".repeat(LARGE_BYTES))))
}

#[tokio::test]
async fn the_consoles_files_need_no_credentials_and_are_not_compressed_again() {
    let config = ServerConfig::new(consensus::Member::standalone());
    let api = ApiServer::new(ServerConfig { console: Some(files), ..config });
    let page = ask_as(&api, None, "GET", "/console/", &["Accept-Encoding: gzip"], "").await;
    assert_eq!((page.code, page.body.len()), (200, LARGE_BYTES));
    assert_eq!(ask_as(&api, None, "GET", "/api/v1/pods", &[], "").await.code, 401);

    let proxied = ask_as(&api, None, "GET", "/console/", &["X-Forwarded-For: ::1"], "").await;
    assert_eq!(proxied.code, 403, "the pages of pods would share its origin");

    let without = serve::standalone().await;
    assert_eq!(ask_as(&without, None, "GET", "/console/", &[], "").await.code, 401);
}

/// The subprotocol with the token of an administrator.
async fn token_protocol(api: &ApiServer) -> String {
    let binding = json!({
        "metadata": {"name": "console"},
        "roleRef": {
            "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin",
        },
        "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "default"}],
    });
    let path = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    let bound = ask(api, "POST", path, &[], binding.to_string()).await;
    assert_eq!(bound.code, 201, "{}", bound.body);

    let request =
        json!({"kind": "TokenRequest", "apiVersion": "authentication.k8s.io/v1", "spec": {}});
    let path = "/api/v1/namespaces/default/serviceaccounts/default/token";
    let answer = ask(api, "POST", path, &[], request.to_string()).await.json();
    let token = answer["status"]["token"].as_str().expect("a token");
    format!("base64url.bearer.authorization.k8s.io.{}", URL_SAFE_NO_PAD.encode(token))
}

/// Opens a WebSocket without a certificate. Returns the chosen subprotocol, and the first message
/// that has content.
async fn first_message(server: &serve::Https, path: &str, offered: &str) -> (String, Bytes) {
    let url = format!("wss://localhost/api/v1/namespaces/default/{path}");
    let mut request = url.into_client_request().expect("a request");
    request.headers_mut().insert("sec-websocket-protocol", offered.parse().expect("a value"));
    let stream = crate::https::tls(server, false).await;
    let (mut socket, response) =
        tokio_tungstenite::client_async(request, stream).await.expect("an upgrade");
    let chosen = response.headers()["sec-websocket-protocol"].to_str().expect("text").to_owned();
    loop {
        let message = socket.next().await.expect("a message").expect("no error").into_data();
        if message.len() > 1 {
            return (chosen, message);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_browser_watches_a_table_and_runs_a_command_with_a_token() {
    let (api, _) = serve::with_pod().await;
    let token = token_protocol(&api).await;
    let server = serve::https(api).await;

    for (query, offered, expected, kind) in [
        ("&accept=table", format!("{token},json"), "json", "Table"),
        ("&accept=table", token.clone(), token.as_str(), "Table"),
        ("", token.clone(), token.as_str(), "Pod"),
    ] {
        let path = format!("pods?watch=true{query}");
        let (chosen, message) = first_message(&server, &path, &offered).await;
        let event: Value = serde_json::from_slice(&message).expect("JSON");
        assert_eq!(chosen, expected);
        assert_eq!(event["object"]["kind"], kind, "{event}");
    }

    let path = "pods/p/exec?command=echo&command=hello&stdout=true";
    let (chosen, message) =
        first_message(&server, path, &format!("{token},v5.channel.k8s.io")).await;
    assert_eq!(chosen, "v5.channel.k8s.io");
    assert_eq!(String::from_utf8_lossy(&message), "\u{1}hello\n");
    server.server.stop().await;
}

#[tokio::test]
async fn the_audit_log_has_no_body_of_a_call_about_yaml() {
    let (api, audited) = crate::audit::server("[{level: RequestResponse}]").await;
    let text = "apiVersion: v1\nkind: Secret\nstringData: {password: swordfish}";
    let read = ask(&api, "POST", "/rutter/v1/yaml/read", &[], json!({"text": text}).to_string());
    assert!(read.await.body.contains("swordfish"));
    let malformed = json!({"object": {}, "masked": "swordfish"}).to_string();
    assert_eq!(ask(&api, "POST", "/rutter/v1/yaml/print", &[], malformed).await.code, 400);

    let events = format!("{:?}", audited.0.lock());
    assert!(events.contains("/rutter/v1/yaml/read") && !events.contains("swordfish"), "{events}");
}

#[tokio::test]
async fn the_author_of_a_conflict_needs_the_rights_to_the_object_and_its_changes() {
    let (api, _) = crate::audit::server("[{level: None}]").await;
    let call = async |method, path: &str, headers: &[&str], body: Value| {
        let answer = ask(&api, method, path, headers, body.to_string()).await;
        let body: Value = serde_json::from_str(&answer.body).expect("JSON");
        assert!(answer.code < 300, "{body}");
        body
    };
    let maps = "/api/v1/namespaces/default/configmaps";
    let map = |mode| {
        json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"},
            "data": {"MODE": mode},
        })
    };
    let opened = call("POST", maps, &[], map("old")).await;
    let bob = ["Impersonate-User: bob", "Impersonate-Group: system:masters"];
    let present = call("PUT", &format!("{maps}/a"), &bob, map("fast")).await;
    let edit = json!({"opened": opened, "present": present, "text": map("mine").to_string()});

    let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
    for (user, resources, learns_author) in [
        ("ann", ["configmaps", "moments", "changes"], true),
        ("cleo", ["secrets", "moments", "changes"], false),
        ("dan", ["configmaps", "versions", "changes"], false),
        ("eve", ["configmaps", "moments", "versions"], false),
    ] {
        let rule = json!({"apiGroups": ["*"], "resources": resources, "verbs": ["get", "list"]});
        let role = json!({"metadata": {"name": user}, "rules": [rule]});
        let binding = json!({
            "metadata": {"name": user}, "roleRef": {"kind": "Role", "name": user},
            "subjects": [{"kind": "User", "name": user}],
        });
        call("POST", &format!("{rbac}/roles"), &[], role).await;
        call("POST", &format!("{rbac}/rolebindings"), &[], binding).await;

        let as_user = format!("Impersonate-User: {user}");
        let merged = call("POST", "/rutter/v1/yaml/merge", &[&as_user], edit.clone()).await;
        assert_eq!(merged["conflicts"][0]["theirs"]["new"], "fast");
        assert_eq!(merged.to_string().contains("bob"), learns_author, "{user}: {merged}");
    }
}

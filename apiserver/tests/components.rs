//! Replays the startup requests of kube-scheduler, kube-controller-manager, kubelet and kube-proxy
//! (`components/requests.txt`) under their own user names. The default roles must allow each
//! request.

use crate::serve;
use api::user::UserInfo;
use apiserver::http::request::Request;
use apiserver::server::ApiServer;
use hyper::{HeaderMap, Method};

const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1, \
    application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

/// Replaces `$NAME` of a node or pod with its uid, and `$version` with that of the target.
async fn filled(server: &ApiServer, target: &str, body: &str) -> String {
    let mut text = body.to_owned();
    for (mark, path, field) in [
        ("$n1", "/api/v1/nodes/n1", "uid"),
        ("$p", "/api/v1/namespaces/default/pods/p", "uid"),
        ("$version", target, "resourceVersion"),
    ] {
        if text.contains(&format!("\"{mark}\"")) {
            let object = serve::ask(server, "GET", path, &[], "").await.json();
            text = text.replace(mark, object["metadata"][field].as_str().expect(field));
        }
    }
    text
}

#[tokio::test]
async fn requests_of_kubernetes_components_are_served() {
    let server = serve::standalone().await;
    apiserver::bootstrap::publish_authority(&server, "the authority").await.expect("published");
    let mut user = None;
    let mut wrong = Vec::new();
    let mut requests = 0;
    for line in include_str!("components/requests.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        if let Some(who) = line.strip_prefix("as ") {
            let names: Vec<&str> = who.split(' ').collect();
            let groups: Vec<&str> =
                names[1..].iter().copied().chain(["system:authenticated"]).collect();
            user = Some(UserInfo::new(names[0], &groups));
            continue;
        }
        let mut parts = line.splitn(5, ' ');
        let mut next = || parts.next().unwrap_or_default();
        let method = next();
        let path = next();
        let code = next();
        let media = next();
        let body = next();
        let media = match media {
            "merge" => "application/merge-patch+json",
            "strategic" => "application/strategic-merge-patch+json",
            "apply" => "application/apply-patch+yaml",
            _ => "application/json",
        };
        let accept = if method == "META" { METADATA } else { "application/json" };
        let mut headers = HeaderMap::new();
        headers.insert("content-type", media.parse().expect("a header"));
        headers.insert("accept", accept.parse().expect("a header"));
        let wire = if ["META", "WATCH"].contains(&method) { "GET" } else { method };
        let request = Request {
            method: Method::from_bytes(wire.as_bytes()).expect("a method"),
            uri: path.parse().expect("a path"),
            headers,
            body: filled(&server, path, body).await.into(),
            user: user.clone(),
            from: None,
        };
        let response = server.handle(request).await;
        requests += 1;
        if response.code.as_u16().to_string() != code {
            let body_text =
                if method == "WATCH" { String::new() } else { body_text(response).await };
            wrong.push(format!(
                "{:?}: {method} {path}: not {code}: {body_text}",
                user.as_ref().map(|user| &user.name)
            ));
        }
    }
    assert!(requests > 90, "the table was read");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

async fn body_text(response: apiserver::http::request::Response) -> String {
    let (code, _, body) = serve::read_response(response).await;
    format!("{code} {}", String::from_utf8_lossy(&body))
}

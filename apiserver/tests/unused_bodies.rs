//! The server reads the body of a request only if the request's handler uses it.
use crate::serve::with_pod;
use api::status::{Reason, Status};
use api::user::UserInfo;
use apiserver::http::request::Request;
use futures::FutureExt as _;

#[tokio::test]
async fn a_body_is_read_only_for_a_handler_that_uses_it() {
    let (api, _) = with_pod().await;
    let pods = "/api/v1/namespaces/default/pods";
    for (method, path, is_read) in [
        ("GET", pods.to_owned(), false),
        ("GET", format!("{pods}?watch=1"), false),
        ("GET", format!("{pods}/p"), false),
        ("GET", format!("{pods}/p/log"), false),
        ("POST", format!("{pods}/p/exec"), false),
        ("POST", format!("{pods}/p/portforward"), false),
        ("GET", "/api/v1/nodes/n1/proxy/healthz".into(), false),
        ("PUT", pods.into(), false),
        ("POST", "/version".into(), false),
        ("POST", pods.into(), true),
        ("DELETE", format!("{pods}/p"), true),
        ("GET", format!("{pods}/p/proxy/"), true),
        ("POST", "/rutter/v1/token".into(), true),
    ] {
        let request = Request {
            method: method.parse().expect("a method"),
            uri: path.parse().expect("a path"),
            headers: Default::default(),
            body: Default::default(),
            user: Some(UserInfo::new("admin", &["system:masters"])),
            from: None,
        };
        let failing = futures::future::err(Status::new(408, Reason::Timeout, "the body was read"));
        let response = api.handle_with(request, failing.boxed()).await;
        assert_eq!(response.code == 408, is_read, "{method} {path}");
    }
}

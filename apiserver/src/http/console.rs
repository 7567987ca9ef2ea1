//! The console's files, which need no authentication, and the protection of its origin.
use crate::http::request::{Content, Request, Response};
use api::status::{Reason, Status};
use bytes::Bytes;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{HeaderMap, Method};

/// Answers a request, given its method, path and headers, if the path is one of the console's. The
/// program passes it in, so that this crate is not rebuilt with the files.
pub type ConsoleHandler = fn(&Method, &str, &HeaderMap) -> Option<hyper::Response<Bytes>>;

/// Without `allow-same-origin`, the page has an origin of its own.
const SANDBOX: HeaderValue =
    HeaderValue::from_static("sandbox allow-scripts allow-forms allow-popups allow-downloads");

/// Returns `None` if the request is not for the console.
pub(crate) fn serve(handler: ConsoleHandler, request: &Request) -> Option<Response> {
    let (head, body) = handler(&request.method, request.uri.path(), &request.headers)?.into_parts();
    // Behind a proxy, the pages of pods have no sandbox, and would share the console's origin.
    if is_through_proxy(request) {
        let message = "the console is not served through an HTTP proxy; run `rutter console`";
        return Some(Status::new(403, Reason::Forbidden, message).into());
    }
    Some(Response { code: head.status, headers: head.headers, content: Content::Whole(body) })
}

/// Whether the client is a proxy such as `kubectl proxy`. Its pages have its own origin, where
/// applications may need cookies and storage. A browser's navigation cannot have this header.
pub(crate) fn is_through_proxy(request: &Request) -> bool {
    request.headers.contains_key("x-forwarded-for")
}

/// Keeps the response of a pod or of an aggregated API server out of the console's origin, where
/// its scripts could read the user's token.
pub(crate) fn isolate(headers: &mut HeaderMap) {
    headers.append(CONTENT_SECURITY_POLICY, SANDBOX);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.remove("service-worker-allowed");
}

//! Serves the documents of `api::openapi`: v2 as JSON or protobuf, and v3 per group version, with
//! ETags and hashes for caching.
use super::catalog::Catalog;
use crate::encoding::negotiation::preferred_of;
use crate::http::request::{Content, JSON, Request, Response, TEXT};
use api::openapi;
use api::status::Status;
use bytes::Bytes;
use hyper::header::{
    CACHE_CONTROL, CONTENT_TYPE, ETAG, EXPIRES, HeaderValue, IF_NONE_MATCH, LOCATION, VARY,
};
use model::revision::Millis;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::Mutex;

/// The media type of gnostic's protobuf encoding. Clients still request the older spelling.
const V2_PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
const V2_PROTOBUF_DEPRECATED: &str = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";
/// Cache lifetime of a document that is requested by its hash: one year.
const CACHE_MILLIS: u64 = 365 * 24 * 60 * 60 * 1_000;
const V2_PATH: &str = "/openapi/v2";

/// With many definitions, a document takes seconds. So it is built on another thread, and further
/// requests wait for it instead of building it too.
#[derive(Default)]
pub(crate) struct OpenApiQueues {
    v2: Arc<Mutex<()>>,
    v3: Arc<Mutex<()>>,
}

impl OpenApiQueues {
    /// Answers a request for a `path` below `/openapi`.
    pub(crate) async fn serve(
        &self,
        catalog: Arc<Catalog>,
        request: Request,
        path: String,
        hash: Option<String>,
    ) -> Result<Response, Status> {
        let queue = if path == V2_PATH { &self.v2 } else { &self.v3 };
        let turn = queue.clone().lock_owned().await;
        let done = rt::blocking("OpenAPI", move || {
            // The work goes on if the request is cancelled.
            let _turn = turn;
            match (path.as_str(), path.strip_prefix("/openapi/v3/")) {
                (V2_PATH, _) => v2(&catalog, &request),
                ("/openapi/v3", _) => index(&catalog, &request),
                (_, Some(name)) => v3(&catalog, &request, name, hash.as_deref()),
                _ => Response::page_not_found(),
            }
        });
        done.await.map_err(|_| Status::internal("building the document was interrupted; retry"))
    }
}

/// A document with an ETag, or 304 if the client has it.
#[must_use]
pub fn with_etag(request: &Request, document: Option<Bytes>, media: HeaderValue) -> Response {
    let Some(document) = document else { return Response::page_not_found() };
    let tag = format!("{:016X}", fingerprint(&document));
    conditional_response(request, &tag, document, media)
}

fn conditional_response(
    request: &Request,
    tag: &str,
    document: Bytes,
    media: HeaderValue,
) -> Response {
    let tag = format!("\"{tag}\"");
    let known = request
        .header(IF_NONE_MATCH)
        .is_some_and(|tags| tags.split(',').any(|known| known.trim() == tag));
    let response = if known {
        let mut response = Response::new(304, media, Content::Whole(Bytes::new()));
        response.headers.remove(CONTENT_TYPE);
        response
    } else {
        Response::new(200, media, Content::Whole(document))
    };
    response.with(ETAG, &tag)
}

/// FNV-1a. It only distinguishes documents and is not used for security.
fn fingerprint(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// `GET /openapi/v2`.
fn v2(catalog: &Catalog, request: &Request) -> Response {
    let accept = request.header(hyper::header::ACCEPT);
    let Some(format) =
        preferred_of(accept, &["application/json", V2_PROTOBUF_DEPRECATED, V2_PROTOBUF])
    else {
        return not_acceptable();
    };
    let merge = || {
        let mut document = openapi::document_v2(&catalog.served.kinds);
        for part in catalog.remote.iter().filter_map(|(_, one)| one.openapi_v2.as_ref()) {
            part.content.add_to(&mut document);
        }
        document
    };
    let Some(json) = catalog.document(V2_PATH, merge) else {
        return Response::page_not_found();
    };
    let hash = || Some(format!("{:016X}", fingerprint(&json)).into());
    let tag = catalog.cached_bytes("the ETag of /openapi/v2", hash).unwrap_or_default();
    let tag = String::from_utf8_lossy(&tag);
    let (document, media) = if format == "application/json" {
        (json, JSON)
    } else {
        let encoded = catalog.cached_bytes("/openapi/v2 in protobuf", || {
            let document: Value = serde_json::from_slice(&json).ok()?;
            Some(openapi::protobuf_v2(&document).into())
        });
        (encoded.unwrap_or_default(), HeaderValue::from_static(V2_PROTOBUF))
    };
    conditional_response(request, &tag, document, media).with(VARY, "Accept")
}

fn not_acceptable() -> Response {
    let mut response = Response::new(406, TEXT, Content::Whole(Bytes::new())).with(VARY, "Accept");
    response.headers.remove(CONTENT_TYPE);
    response
}

/// `GET /openapi/v3`. Kubernetes sets no content type here, so Go sends `text/plain`.
fn index(catalog: &Catalog, request: &Request) -> Response {
    let merge = || {
        let mut index = openapi::index(&catalog.served.kinds);
        for (api, _) in &catalog.remote {
            let name = format!("apis/{}/{}", api.group, api.version);
            api::unstructured::unset(&mut index, &["paths", &name]);
            if let Some((_, hash)) = document_v3(catalog, &api.group, &api.version) {
                let url = format!("/openapi/v3/{name}?hash={hash}");
                index["paths"][&name] = json!({"serverRelativeURL": url});
            }
        }
        index
    };
    with_etag(request, catalog.document("/openapi/v3", merge), TEXT)
}

/// The document of a group version, and its hash.
fn document_v3(catalog: &Catalog, group: &str, version: &str) -> Option<(Bytes, String)> {
    if let Some((_, documents)) = catalog.remote(group, version) {
        let document = &documents.openapi_v3.as_ref()?.content;
        return Some((document.clone(), format!("{:016X}", fingerprint(document))));
    }
    let document = catalog.served.openapi_v3(group, version)?;
    Some((document, openapi::hash(&catalog.served.kinds, group, version)))
}

/// `GET /openapi/v3/NAME`. With the current `hash` the response is immutable; an outdated hash is
/// redirected.
fn v3(catalog: &Catalog, request: &Request, name: &str, hash: Option<&str>) -> Response {
    let (group, version) = match name.split('/').collect::<Vec<_>>()[..] {
        ["api", version] => ("", version),
        ["apis", group, version] => (group, version),
        _ => return Response::page_not_found(),
    };
    if preferred_of(request.header(hyper::header::ACCEPT), &["application/json"]).is_none() {
        return not_acceptable();
    }
    let Some((document, tag)) = document_v3(catalog, group, version) else {
        return Response::page_not_found();
    };
    match hash.filter(|hash| !hash.is_empty()) {
        None => conditional_response(request, &tag, document, JSON).with(VARY, "Accept"),
        Some(hash) if hash == tag => {
            let expires = Millis(rt::wall().0.saturating_add(CACHE_MILLIS)).http_date();
            let response = conditional_response(request, &tag, document, JSON).with(VARY, "Accept");
            response.with(CACHE_CONTROL, "public, immutable").with(EXPIRES, &expires)
        }
        Some(_) => {
            let location = format!("/openapi/v3/{name}?hash={tag}");
            let response = Response::new(301, JSON, Content::Whole(Bytes::new()));
            response
                .with(ETAG, &format!("\"{tag}\""))
                .with(VARY, "Accept")
                .with(LOCATION, &location)
        }
    }
}

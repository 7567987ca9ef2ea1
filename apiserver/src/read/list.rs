//! GET of a collection, with pagination. A JSON list concatenates the stored bytes without decoding
//! them.
use crate::authorization::history::{self, SecretRedactor};
use crate::encoding::negotiation::ResponseFormat;
use crate::encoding::object;
use crate::http::request::{Content, JSON, Response};
use crate::limits::{CHUNK_BYTES, CONTINUE_MILLIS_MAX, PROTOBUF_INLINE_BYTES_MAX};
use crate::read::selection::Selection;
use crate::request::options::{ListOptions, ResourceVersionMatch};
use crate::request::resource::ResourceRequest;
use crate::state::consistency;
use api::status::Status;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::revision::Revision;
use serde_json::{Value, json};
use std::sync::Arc;
use store::view::View;

/// One page of a list, and the values for its metadata.
pub(crate) struct ListPage {
    view: Arc<View>,
    pub(crate) objects: Vec<Arc<Object>>,
    continuing: Option<String>,
    remaining: Option<usize>,
}

/// # Errors
/// As `Selection::new` and `consistency::view`; 410 for an expired continue token.
pub async fn list(request: &ResourceRequest, options: &ListOptions) -> Result<Response, Status> {
    let selection = Selection::new(request, options)?;
    let page = page(request, options, &selection).await?;
    let mut meta = json!({"resourceVersion": page.view.revision().to_string()});
    if let Some(token) = page.continuing {
        meta["continue"] = token.into();
    }
    if let Some(remaining) = page.remaining {
        meta["remainingItemCount"] = remaining.into();
    }
    respond(request, meta, page.objects).await
}

/// Encodes the objects as a list in the requested format.
///
/// # Errors
/// 400 for an unknown `includeObject`, 500 if encoding fails.
pub async fn respond(
    request: &ResourceRequest,
    meta: Value,
    objects: Vec<Arc<Object>>,
) -> Result<Response, Status> {
    match request.format {
        ResponseFormat::Json => Ok(json_list(request, &meta, objects)),
        ResponseFormat::Protobuf | ResponseFormat::MetadataProtobuf => {
            let encoder = object::ProtobufEncoder::of(request)?;
            if objects.iter().map(|object| object.bytes.len()).sum::<usize>()
                <= PROTOBUF_INLINE_BYTES_MAX
            {
                return Ok(Response::protobuf(200, encoder.list(&meta, &objects)?));
            }
            let encoded = rt::blocking("protobuf", move || encoder.list(&meta, &objects)).await;
            let encoded = encoded.unwrap_or_else(|_| {
                Err(Status::internal("encoding of the list was interrupted"))
            })?;
            Ok(Response::protobuf(200, encoded))
        }
        ResponseFormat::Table(version) => object::table(request, version, meta, &objects),
        ResponseFormat::Metadata(version) => {
            let items: Vec<Value> =
                objects.iter().map(|object| object::metadata(version, object)).collect();
            let list = json!({
                "kind": "PartialObjectMetadataList", "apiVersion": version.api_version(),
                "metadata": meta, "items": items,
            });
            Ok(Response::value(200, &list))
        }
        ResponseFormat::Yaml => {
            let items: Vec<Value> =
                objects.iter().map(|object| object::value(request, object)).collect();
            let (kind, version) = (&*request.kind.list_kind, request.kind.api_version());
            object::yaml(
                200,
                &json!({"kind": kind, "apiVersion": version, "metadata": meta, "items": items}),
            )
        }
    }
}

/// The selected objects of `view`, ordered by namespace and name.
pub fn selected<'a>(
    request: &ResourceRequest,
    view: &'a View,
    selection: &'a Selection,
    after: Option<(&str, &str)>,
) -> Box<dyn Iterator<Item = &'a Arc<Object>> + Send + 'a> {
    let resource = &*request.kind.resource;
    if let (Some(namespace), Some(name), None) = (
        selection.namespace().or((!request.kind.namespaced).then_some("")),
        selection.name(),
        after,
    ) {
        return Box::new(
            view.get(resource, namespace, name)
                .into_iter()
                .filter(|object| selection.matches(object)),
        );
    }
    if let (Some(node), "pods", None) = (selection.node(), resource, after) {
        return Box::new(
            view.list_by_field("pods", "spec.nodeName", node)
                .filter(|object| selection.matches(object)),
        );
    }
    Box::new(
        view.list_after(resource, selection.namespace(), after)
            .filter(|object| selection.matches(object)),
    )
}

/// # Errors
/// As `list`.
pub(crate) async fn page(
    request: &ResourceRequest,
    options: &ListOptions,
    selection: &Selection,
) -> Result<ListPage, Status> {
    let token = options.continuing.as_deref().map(ContinueToken::parse).transpose()?;
    let view = match (&request.past, &token) {
        (Some(past), _) => past.clone(),
        (None, Some(token)) => token.view(request).await?,
        (None, None) => match options.freshness {
            ResourceVersionMatch::Exactly(revision) => {
                consistency::view(&request.state, ResourceVersionMatch::NotBefore(revision))
                    .await?;
                history::exact_view(request, revision)
                    .await?
                    .ok_or_else(|| consistency::expired(&request.state))?
            }
            freshness => consistency::view(&request.state, freshness).await?,
        },
    };
    let after = token.as_ref().map(|token| (token.namespace.as_str(), token.name.as_str()));
    // With `resourceVersion=0` the limit is ignored, as by kube-apiserver's watch cache.
    let limit = if token.is_none() && options.freshness == ResourceVersionMatch::Any {
        None
    } else {
        options.limit
    };
    let redactor = SecretRedactor::of(request, &view);
    let Some(limit) = limit else {
        let objects =
            selected(request, &view, selection, after).map(|object| redactor.object(object));
        let objects = objects.collect::<Result<_, _>>()?;
        return Ok(ListPage { view, objects, continuing: None, remaining: None });
    };
    let mut objects = Vec::with_capacity(limit.min(1_024));
    let mut more = false;
    // The field index is also ordered by namespace and name, so a page may end anywhere.
    for object in selected(request, &view, selection, after) {
        if objects.len() == limit {
            more = true;
            break;
        }
        objects.push(redactor.object(object)?);
    }
    let mut page = ListPage { view, objects, continuing: None, remaining: None };
    if let (true, Some(last)) = (more, page.objects.last()) {
        let before = token.as_ref().map_or(0, |token| token.returned);
        let returned = before + page.objects.len();
        let (namespace, name) = (last.key.namespace.to_string(), last.key.name.to_string());
        let issued = token
            .as_ref()
            .filter(|token| token.revision.is_some())
            .map_or_else(|| rt::wall().0, |token| token.issued);
        let next = ContinueToken {
            revision: Some(page.view.revision()),
            namespace,
            name,
            issued,
            returned,
        };
        page.continuing = Some(next.text());
        request.state.keep_page(&page.view);
        if selection.is_all() {
            let whole = page.view.count(&request.kind.resource, selection.namespace());
            page.remaining =
                Some(whole.saturating_sub(returned)).filter(|remaining| *remaining > 0);
        }
    }
    Ok(page)
}

/// The position and revision of the next page.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ContinueToken {
    /// `None`: continue at the current revision, which makes the list inconsistent.
    revision: Option<Revision>,
    namespace: String,
    name: String,
    /// When the first page was read, milliseconds since the epoch.
    issued: u64,
    /// How many items came before.
    returned: usize,
}

impl ContinueToken {
    fn text(&self) -> String {
        let revision = self.revision.map_or_else(|| json!(-1), |revision| json!(revision.0));
        let start = format!("{}\u{0}{}\u{0}", self.namespace, self.name);
        let token = json!({
            "v": "meta.k8s.io/v1", "rv": revision, "start": start, "t": self.issued,
            "n": self.returned,
        });
        URL_SAFE_NO_PAD.encode(token.to_string())
    }

    fn parse(text: &str) -> Result<Self, Status> {
        let bad = |error: &str| {
            Status::bad_request(format!(
                "invalid continue token: continue key is not valid: {error}"
            ))
        };
        let bytes = URL_SAFE_NO_PAD
            .decode(text.trim_end_matches('='))
            .map_err(|error| bad(&error.to_string()))?;
        let token: Value =
            serde_json::from_slice(&bytes).map_err(|error| bad(&error.to_string()))?;
        let mut start =
            token["start"].as_str().ok_or_else(|| bad("the start key is missing"))?.split('\u{0}');
        let (namespace, name) =
            start.next().zip(start.next()).ok_or_else(|| bad("the start key is malformed"))?;
        let number = |field: &str| token[field].as_u64();
        let revision = match token["rv"].as_i64() {
            Some(-1) => None,
            _ => Some(Revision(number("rv").ok_or_else(|| bad("the revision is missing"))?)),
        };
        let returned = number("n").and_then(|n| usize::try_from(n).ok()).unwrap_or(0);
        let (namespace, name) = (namespace.to_owned(), name.to_owned());
        Ok(Self { revision, namespace, name, issued: number("t").unwrap_or(0), returned })
    }

    /// Tokens expire long before history does, so that a client that pauses for minutes sees
    /// current data.
    async fn view(&self, request: &ResourceRequest) -> Result<Arc<View>, Status> {
        let revision = self.revision.filter(|_| !injected(Bug::ListRevisionIgnored));
        let Some(revision) = revision else { return consistency::newest(&request.state).await };
        let fresh = rt::wall().0.saturating_sub(self.issued) <= CONTINUE_MILLIS_MAX;
        let view = if fresh { history::exact_view(request, revision).await? } else { None };
        view.ok_or_else(|| {
            let message = "The provided continue parameter is too old to display a consistent list \
                result. You can start a new list \
                without the continue parameter, or use the continue token in this response to \
                retrieve the remainder of the results. \
                Continuing with the provided token results in an inconsistent list - objects that \
                were created, modified, or deleted \
                between the time the first chunk was returned and now may show up in the list.";
            let mut status = Status::new(410, "Expired", message);
            status.continuing = Self { revision: None, ..self.clone() }.text();
            status
        })
    }
}

/// Concatenates the objects' bytes into a JSON list. A large list is streamed in chunks.
fn json_list(request: &ResourceRequest, meta: &Value, objects: Vec<Arc<Object>>) -> Response {
    let kind = Value::from(&*request.kind.list_kind);
    let mut head = format!(
        "{{\"kind\":{kind},\"apiVersion\":{},\"metadata\":{meta},\"items\":[",
        Value::from(request.kind.api_version())
    );
    let size: usize = objects.iter().map(|object| object.bytes.len() + 1).sum();
    if head.len() + size <= CHUNK_BYTES * 4 {
        head.reserve_exact(size + 3);
        let mut whole = head.into_bytes();
        for (number, object) in objects.iter().enumerate() {
            if number > 0 {
                whole.push(b',');
            }
            whole.extend_from_slice(&object::bytes(request, object));
        }
        whole.extend_from_slice(b"]}\n");
        return Response::json(200, whole);
    }
    let version = object::VersionEncoder::of(request);
    let state = (Some(head.into_bytes()), objects.into_iter(), version, true);
    let chunks =
        futures::stream::unfold(state, |(buffer, mut objects, version, mut first)| async move {
            let mut buffer = buffer?;
            buffer.reserve(CHUNK_BYTES);
            loop {
                let Some(object) = objects.next() else {
                    buffer.extend_from_slice(b"]}\n");
                    return Some((Bytes::from(buffer), (None, objects, version, first)));
                };
                if !first {
                    buffer.push(b',');
                }
                first = false;
                buffer.extend_from_slice(&version.bytes(&object));
                if buffer.len() >= CHUNK_BYTES {
                    return Some((
                        Bytes::from(buffer),
                        (Some(Vec::new()), objects, version, first),
                    ));
                }
            }
        });
    Response::new(200, JSON, Content::Chunks(Box::pin(chunks)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continue_tokens_round_trip_and_invalid_ones_are_rejected() {
        let token = ContinueToken {
            revision: Some(Revision(7)),
            namespace: "a".into(),
            name: "b".into(),
            issued: 5,
            returned: 2,
        };
        assert_eq!(ContinueToken::parse(&token.text()), Ok(token.clone()));
        let open = ContinueToken { revision: None, ..token };
        assert_eq!(ContinueToken::parse(&open.text()), Ok(open));
        for bad in ["abc", "", "e30", "!!!", &URL_SAFE_NO_PAD.encode(r#"{"rv":-5,"start":"a"}"#)] {
            assert_eq!(ContinueToken::parse(bad).map_err(|status| status.code), Err(400), "{bad}");
        }
    }
}

//! GET of a collection, with pagination.
//!
//! All pages of a list must show the same revision, so that a watch from that revision misses
//! nothing. The continue token therefore holds the revision and the last key. A member keeps the
//! views of recent lists, and otherwise rebuilds the view from its log, so any member can serve the
//! next page.
mod encoder;

use crate::authorization::history::{self, SecretRedactor};
use crate::http::request::Response;
use crate::limits::holder::Holder;
use crate::limits::{CONTINUE_MILLIS_MAX, CONVERSION_OBJECTS_MAX, OBJECTS_PER_STEP};
use crate::read::selection::Selection;
use crate::request::options::{ListOptions, ResourceVersionMatch};
use crate::resource::ResourceRequest;
use crate::resource::conversion::Converter;
use crate::state::consistency;
use api::status::{Reason, Status};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::revision::Revision;
use rt::turns::Pace;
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

impl ListPage {
    pub(crate) fn metadata(&self) -> Value {
        let mut meta = json!({"resourceVersion": self.view.revision().to_string()});
        if let Some(token) = &self.continuing {
            meta["continue"] = token.as_str().into();
        }
        if let Some(remaining) = self.remaining {
            meta["remainingItemCount"] = remaining.into();
        }
        meta
    }
}

/// Serves a list, or one page of it.
///
/// # Errors
/// As `Selection::new`, `page` and `encoder::respond`.
pub async fn list(request: &ResourceRequest, options: &ListOptions) -> Result<Response, Status> {
    let selection = Selection::new(request, options)?;
    let mut pace = request.pace();
    let page = page(request, options, &selection, &mut pace).await?;
    let meta = page.metadata();
    Box::pin(encoder::respond(request, meta, page.objects, pace)).await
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
    Box::pin(encoder::respond(request, meta, objects, request.pace())).await
}

/// The first `limit` selected objects of `view` that follow `after`, ordered by namespace and name.
///
/// # Errors
/// As `SecretRedactor::object` and `Converter::objects`.
pub(crate) async fn select(
    request: &ResourceRequest,
    view: &View,
    selection: &Selection,
    (after, limit): (Option<(&str, &str)>, usize),
    pace: &mut Pace<Holder>,
) -> Result<Vec<Arc<Object>>, Status> {
    let candidates = candidates(request, view, selection, after);
    if let Some(converter) = &selection.converter {
        let selecting = select_converted(request, selection, converter, candidates, limit, pace);
        return Box::pin(selecting).await;
    }

    let redactor = SecretRedactor::of(request, view);
    let mut objects = Vec::new();
    for (index, object) in candidates.enumerate() {
        if index % OBJECTS_PER_STEP == 0 {
            pace.step().await;
        }
        if selection.matches(object) {
            objects.push(redactor.object(object)?);
        }
        if objects.len() == limit {
            break;
        }
    }
    Ok(objects)
}

/// As `select`, for a kind with a conversion webhook. The webhook gets only the objects that names
/// and labels select.
async fn select_converted(
    request: &ResourceRequest,
    selection: &Selection,
    converter: &Converter,
    mut candidates: Candidates<'_>,
    limit: usize,
    pace: &mut Pace<Holder>,
) -> Result<Vec<Arc<Object>>, Status> {
    let mut objects = Vec::new();
    while objects.len() < limit {
        // Custom fields are known only after the conversion, so the number of objects that fills
        // the page is unknown, and whole batches are converted.
        let wanted = if selection.has_custom_fields() { usize::MAX } else { limit - objects.len() };
        let mut batch = Vec::new();
        while batch.len() < wanted.min(CONVERSION_OBJECTS_MAX)
            && let Some(object) = candidates.next()
        {
            pace.step().await;
            if selection.may_match(object) {
                batch.push(object.clone());
            }
        }
        if batch.is_empty() {
            break;
        }

        converter.objects(&request.seat, &mut batch).await?;
        for object in batch {
            pace.step().await;
            if objects.len() < limit && selection.matches(&object) {
                objects.push(object);
            }
        }
    }
    Ok(objects)
}

type Candidates<'a> = Box<dyn Iterator<Item = &'a Arc<Object>> + Send + 'a>;

/// The objects that the indexes cannot exclude. The field index is also ordered by namespace and
/// name, so a page may end anywhere.
fn candidates<'a>(
    request: &ResourceRequest,
    view: &'a View,
    selection: &'a Selection,
    after: Option<(&str, &str)>,
) -> Candidates<'a> {
    let resource = &*request.kind.resource;
    // A selection of one name is a single lookup. A cluster-scoped object has the namespace "".
    let namespace = selection.namespace().or((!request.kind.namespaced).then_some(""));
    if let (Some(namespace), Some(name), None) = (namespace, selection.name(), after) {
        return Box::new(view.get(resource, namespace, name).into_iter());
    }
    if let (Some(node), "pods", None) = (selection.node(), resource, after) {
        return Box::new(view.list_by_field("pods", "spec.nodeName", node));
    }
    Box::new(view.list_after(resource, selection.namespace(), after))
}

/// Selects the objects of one page, and makes the continue token if more follow.
///
/// `pace` lets other requests run during a long selection. `request.past` is the view of a request
/// under `/asof/`.
///
/// # Errors
/// 400 for a malformed continue token, 504 for a revision in the future, and 503 if the log cannot
/// be read. 410 for an expired token, and for a revision that is no longer retained or that the
/// user may not read. Also the errors of `select`.
pub(crate) async fn page(
    request: &ResourceRequest,
    options: &ListOptions,
    selection: &Selection,
    pace: &mut Pace<Holder>,
) -> Result<ListPage, Status> {
    // 1. Choose the view. A later page reads the revision in its token, so that all pages together
    //    show one moment.
    let token = options.continuing.as_deref().map(ContinueToken::parse).transpose()?;
    let view = match (&request.past, &token) {
        (Some(past), _) => past.clone(),
        (None, Some(token)) => token.view(request).await?,
        (None, None) => match options.freshness {
            ResourceVersionMatch::Exactly(revision) => {
                // A revision in the future must fail with 504 here, and not as expired below.
                consistency::view(&request.state, ResourceVersionMatch::NotBefore(revision))
                    .await?;
                history::exact_view(request, revision)
                    .await?
                    .ok_or_else(|| consistency::expired(&request.state))?
            }
            freshness => consistency::view(&request.state, freshness).await?,
        },
    };

    // 2. Select the objects that follow the previous page.
    let after = token.as_ref().map(|token| (token.namespace.as_str(), token.name.as_str()));
    // With `resourceVersion=0` the limit is ignored, as by kube-apiserver's watch cache.
    let limit = if token.is_none() && options.freshness == ResourceVersionMatch::Any {
        None
    } else {
        options.limit
    };
    let limit = limit.unwrap_or(usize::MAX);
    // One more object shows whether another page follows.
    let range = (after, limit.saturating_add(1));
    let mut objects = select(request, &view, selection, range, pace).await?;
    let more = objects.len() > limit;
    objects.truncate(limit);

    // 3. Prepare the next page.
    let mut page = ListPage { view, objects, continuing: None, remaining: None };
    if more && let Some(last) = page.objects.last() {
        let before = token.as_ref().map_or(0, |token| token.returned);
        let returned = before.saturating_add(page.objects.len());
        let namespace = last.key.namespace.to_string();
        let name = last.key.name.to_string();

        // The age of a token counts from the first page of its revision, so paging does not extend
        // it. A token without a revision comes from a 410, and continues in the newest view, so its
        // age begins anew.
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

        // Keeping the view spares the next page its rebuilding. A view under `/asof/` is not kept,
        // because it is exact only for this request.
        if request.past.is_none() {
            request.state.keep_page(&page.view);
        }

        // With a selector, counting the remaining objects would mean reading them all.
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

    /// Reads a token that `text` has written. Anything else is a 400.
    fn parse(text: &str) -> Result<Self, Status> {
        let bytes = URL_SAFE_NO_PAD
            .decode(text.trim_end_matches('='))
            .map_err(|error| invalid_token(&error.to_string()))?;
        let token: Value =
            serde_json::from_slice(&bytes).map_err(|error| invalid_token(&error.to_string()))?;
        let mut start = token["start"]
            .as_str()
            .ok_or_else(|| invalid_token("the start key is missing"))?
            .split('\u{0}');
        let (namespace, name) = start
            .next()
            .zip(start.next())
            .ok_or_else(|| invalid_token("the start key is malformed"))?;
        let number = |field: &str| token[field].as_u64();
        let revision = match token["rv"].as_i64() {
            Some(-1) => None,
            _ => Some(Revision(
                number("rv").ok_or_else(|| invalid_token("the revision is missing"))?,
            )),
        };
        let returned = number("n").and_then(|n| usize::try_from(n).ok()).unwrap_or(0);
        let namespace = namespace.to_owned();
        let name = name.to_owned();
        Ok(Self { revision, namespace, name, issued: number("t").unwrap_or(0), returned })
    }

    /// Returns the view in which the list continues. Tokens expire long before history does, so
    /// that a client that pauses for minutes sees current data. The 410 then has a token that
    /// continues in the newest view.
    async fn view(&self, request: &ResourceRequest) -> Result<Arc<View>, Status> {
        let revision = match self.revision {
            Some(revision) if !injected(Bug::ListRevisionIgnored) => revision,
            _ => return Ok(request.view()),
        };
        model::mark!("list-continued-after-a-write", if revision < request.view().revision());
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
            let mut status = Status::new(410, Reason::Expired, message);
            status.continuing = Self { revision: None, ..self.clone() }.text();
            status
        })
    }
}

/// Returns Kubernetes' 400 for a continue token that cannot be read.
fn invalid_token(error: &str) -> Status {
    Status::bad_request(format!("invalid continue token: continue key is not valid: {error}"))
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

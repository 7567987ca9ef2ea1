//! Serves the kinds that say what changed: Change, Version, Difference, Blame, Timeline and Trace.
use crate::handlers::history::reading::with_past;
use crate::http::request::Response;
use crate::read::list;
use crate::request::options::list_options;
use crate::resource::{ResourceRequest, object};
use api::history::API_VERSION;
use api::kind::Kind;
use api::selector::LabelSelector;
use api::status::Status;
use debugger::changes::accesses::AccessList;
use debugger::changes::log::Content;
use debugger::changes::selection::{ListRequest, Page, Selection};
use debugger::changes::{blame, difference, log, timeline};
use debugger::past::Past;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Revision;
use serde::Serialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Answers with one Change, Version or Trace.
///
/// # Errors
/// As `with_past`.
pub async fn get(request: &ResourceRequest) -> Result<Response, Status> {
    let kind = request.kind.clone();
    let target = request.target.clone();
    let item = with_past(request, move |past| {
        if &*kind.plural == "traces" {
            let revision = target.name.parse().map_err(|_| {
                let name = &target.name;
                Status::bad_request(format!("{name:?} is not a revision; `rutter log` lists them"))
            })?;
            let trace = debugger::trace::around(past, Revision(revision))?;
            return Ok(encode(past, &kind, &target.namespace, &trace));
        }
        let change = log::get(past, &target.namespace, &target.name, content(&kind))?;
        Ok(encode(past, &kind, &target.namespace, &change))
    });
    object::respond(request, 200, &item.await?)
}

/// Answers with a list of the changes of the past.
///
/// # Errors
/// 400 for an invalid selector, and the errors of `with_past`.
pub async fn list(request: &ResourceRequest) -> Result<Response, Status> {
    let kind = request.kind.clone();
    let query = list_request(request)?;
    // kubectl follows a token to the end, and the history may have millions of changes.
    let is_bounded = query.selection.since.is_some();
    let listed = with_past(request, move |past| {
        let page = match &*kind.plural {
            "differences" => encode_page(past, &kind, &query, difference::list(past, &query)?),
            "blames" => encode_page(past, &kind, &query, blame::list(past, &query)?),
            "timelines" => encode_page(past, &kind, &query, timeline::list(past, &query)?),
            _ => encode_page(past, &kind, &query, log::list(past, &query, content(&kind))?),
        };
        Ok((past.present.revision(), page))
    });
    let (revision, EncodedPage { items, next, omission, accesses }) = listed.await?;

    let mut meta = json!({"resourceVersion": revision.to_string()});
    // They are no items, because a program may undo each item's revision.
    if let Some(accesses) = accesses {
        meta["accesses"] = json!(accesses);
    }
    let mut warnings = Vec::new();
    if let Some(omission) = omission {
        meta["omission"] = omission.as_str().into();
        warnings.push(omission);
    }
    match next {
        Some(next) if is_bounded => meta["continue"] = next.into(),
        Some(next) => warnings.push(format!(
            "the history up to revision {next} is left out; add --field-selector since=MOMENT"
        )),
        None => {}
    }
    Ok(list::respond(request, meta, items).await?.warn(&warnings))
}

fn content(kind: &Kind) -> Content {
    if &*kind.plural == "versions" { Content::Included } else { Content::Omitted }
}

fn list_request(request: &ResourceRequest) -> Result<ListRequest, Status> {
    let options = list_options(&request.query, false)?;
    Ok(ListRequest {
        namespace: Some(request.target.namespace.clone()).filter(|name| !name.is_empty()),
        selection: Selection::parse(&options.fields)?,
        labels: LabelSelector::parse(&options.labels)?,
        limit: options.limit,
        from: options.continuing,
    })
}

/// A `Page` whose items are objects of the API.
struct EncodedPage {
    items: Vec<Arc<Object>>,
    next: Option<String>,
    omission: Option<String>,
    accesses: Option<AccessList>,
}

fn encode_page<T: Serialize>(
    past: Past<'_>,
    kind: &Kind,
    query: &ListRequest,
    page: Page<T>,
) -> EncodedPage {
    let namespace = query.namespace.as_deref().unwrap_or_default();
    let items = page.items.iter().map(|item| encode(past, kind, namespace, item)).collect();
    EncodedPage { items, next: page.next, omission: page.omission, accesses: page.accesses }
}

/// Adds the kind and metadata to an answer. Its name is its revision, or else its object's.
fn encode(past: Past<'_>, kind: &Kind, namespace: &str, item: &impl Serialize) -> Arc<Object> {
    let mut item = serde_json::to_value(item).expect("an answer has only strings as keys");
    let revision = item["revision"].as_u64().map(Revision);
    let name = match revision {
        Some(revision) => revision.to_string(),
        None => item["object"].as_str().unwrap_or_default().replace('/', "."),
    };
    let key = Key::new(&kind.resource, item["namespace"].as_str().unwrap_or(namespace), &name);
    let time = item.get("time").cloned().unwrap_or_else(|| past.now.rfc3339().into());
    item["kind"] = Value::from(&*kind.kind);
    item["metadata"] = json!({"name": name, "creationTimestamp": time});
    if !key.namespace.is_empty() {
        item["metadata"]["namespace"] = Value::from(&*key.namespace);
    }

    // The encoders send an object unchanged if it starts with its `apiVersion`.
    let bytes = format!("{{\"apiVersion\":\"{API_VERSION}\",{}", &item.to_string()[1..]).into();
    let revision = revision.unwrap_or(past.present.revision());
    let created = past.now;
    let uid = Uid::default();
    let facet = Arc::default();
    Arc::new(Object { key, uid, created, revision, bytes, hole: (0, 0), facet, hash: 0 })
}

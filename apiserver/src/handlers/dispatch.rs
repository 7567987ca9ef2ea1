//! Runs the handler that a request has a permit for, if the request's kind has that handler.
//!
//! The handler is taken from the `Permit`, and is not derived from the request again. So a request
//! cannot be authorized as one thing and served as another.
use crate::authorization::permit::Permit;
use crate::handlers::{
    binding, component_status, eviction, history, resource_metrics, reviews, scale, token,
};
use crate::http::request::Response;
use crate::read::{get, list, watch};
use crate::request::handler::Handler;
use crate::request::options::list_options;
use crate::resource::access::Accesses;
use crate::resource::{ResourceRequest, no_resource, not_allowed};
use crate::streams;
use crate::write::{self, delete_collection};
use api::status::Status;

/// Runs the handler, and adds a warning if the kind is deprecated.
///
/// # Errors
/// 404 for an unknown subresource, 405 for an unsupported verb, or the handler's error.
pub async fn dispatch(request: ResourceRequest, permit: Permit) -> Result<Response, Status> {
    let handler = permit.handler();
    let mut warnings = Vec::from_iter(request.kind.deprecated.as_deref().map(str::to_owned));
    if request.state.config.is_recording {
        warnings.extend(super::recording::check(&request, handler)?);
    }
    check_supported(&request, handler)?;
    let accesses = Accesses::of(&request, handler);
    if matches!(source(&request), Source::History) {
        // The answer may list an author's accesses, also those that this member has just served.
        Box::pin(request.state.config.accesses.flush()).await;
    }

    // A future is as large as its largest branch, so all handlers but the plain get are boxed.
    let response = match handler {
        Handler::Get => get_object(&request).await,
        Handler::List => Box::pin(list_objects(&request)).await,
        Handler::Watch => {
            let options = list_options(&request.query, true)?;
            Box::pin(watch::watch(request, &options)).await
        }
        Handler::Create => Box::pin(create_object(&request)).await,
        Handler::Update => Box::pin(write::verbs::update(&request)).await,
        Handler::Patch => Box::pin(write::verbs::patch(&request)).await,
        Handler::Delete => Box::pin(write::verbs::delete(&request)).await,
        Handler::DeleteCollection => Box::pin(delete_collection::delete_collection(&request)).await,
        Handler::GetScale => Box::pin(scale::get(&request)).await,
        Handler::UpdateScale => Box::pin(scale::update(&request)).await,
        Handler::PatchScale => Box::pin(scale::patch(&request)).await,
        Handler::Bind => Box::pin(binding::bind(&request)).await,
        Handler::Evict => Box::pin(eviction::evict(&request)).await,
        Handler::IssueToken => Box::pin(token::issue(&request)).await,
        Handler::Stream(stream, _) => Box::pin(streams::serve(request, stream)).await,
        Handler::NotAllowed(_) => Err(not_allowed()),
        // An aggregated API server has no kinds here, and its own chain.
        Handler::NotFound(_) | Handler::Forward(_) | Handler::ForwardStream(_) => {
            Err(no_resource())
        }
    }?;
    if let Some(accesses) = accesses {
        accesses.note();
    }
    Ok(response.warn(&warnings))
}

/// Checks that the kind has the target's subresource, and the handler's verb for it.
fn check_supported(request: &ResourceRequest, handler: Handler) -> Result<(), Status> {
    let kind = &request.kind;
    let name = request.target.subresource.as_str();
    let verb = handler.verb().as_str();
    let verbs = match name {
        "" => &kind.verbs,
        _ => &kind.subresource(name).ok_or_else(no_resource)?.verbs,
    };
    let is_supported = match handler {
        // The choice of these handlers has considered the method.
        Handler::Stream(..) | Handler::NotFound(_) | Handler::NotAllowed(_) => true,
        Handler::Get | Handler::Update | Handler::Patch if !name.is_empty() => {
            write::subresource::supports(kind, name, verb)
        }
        _ => verbs.iter().any(|known| &**known == verb),
    };
    if is_supported { Ok(()) } else { Err(not_allowed()) }
}

/// Where the objects of a kind come from.
enum Source {
    Store,
    ComponentStatus,
    Metrics,
    History,
}

fn source(request: &ResourceRequest) -> Source {
    let kind = &request.kind;
    if &*kind.resource == "componentstatuses" {
        Source::ComponentStatus
    } else if resource_metrics::serves(kind) {
        Source::Metrics
    } else if &*kind.group == api::history::GROUP {
        Source::History
    } else {
        Source::Store
    }
}

async fn get_object(request: &ResourceRequest) -> Result<Response, Status> {
    match source(request) {
        Source::Store => get::get(request).await,
        Source::ComponentStatus => component_status::get(request),
        Source::Metrics => Box::pin(resource_metrics::get(request)).await,
        Source::History => Box::pin(history::changes::get(request)).await,
    }
}

async fn list_objects(request: &ResourceRequest) -> Result<Response, Status> {
    match source(request) {
        Source::Store => list::list(request, &list_options(&request.query, false)?).await,
        Source::ComponentStatus => Box::pin(component_status::list(request)).await,
        Source::Metrics => Box::pin(resource_metrics::list(request)).await,
        Source::History => Box::pin(history::changes::list(request)).await,
    }
}

/// Serves a POST to a collection. For a kind that is not stored, such as a Binding or a
/// TokenReview, it is a call and creates nothing.
async fn create_object(request: &ResourceRequest) -> Result<Response, Status> {
    let kind = &request.kind;
    if matches!(source(request), Source::History) {
        Box::pin(history::create(request)).await
    } else if kind.stored() {
        write::verbs::create(request).await
    } else if &*kind.kind == "Binding" {
        Box::pin(binding::bind(request)).await
    } else {
        Box::pin(reviews::review(request)).await
    }
}

//! Chooses the handler of a resource request by its verb and subresource.
use crate::handlers::{
    binding, component_status, eviction, history, resource_metrics, reviews, scale, token,
};
use crate::http::request::Response;
use crate::read::{get, list, watch};
use crate::request::options::list_options;
use crate::request::resource::{ResourceRequest, no_resource, not_allowed};
use crate::streams;
use crate::write::{self, delete_collection};
use api::status::Status;
use hyper::Method;

/// Runs the handler, and adds a warning if the kind is deprecated.
///
/// # Errors
/// 404 for an unknown subresource, 405 for an unsupported verb, or the handler's error.
pub async fn dispatch(request: ResourceRequest, verb: &str) -> Result<Response, Status> {
    let mut warnings = Vec::from_iter(request.kind.deprecated.as_deref().map(str::to_owned));
    if request.state.config.is_recording {
        warnings.extend(super::recording::check(&request, verb)?);
    }
    let response = match request.target.subresource.as_str() {
        "" => main_resource(request, verb).await?,
        _ => Box::pin(subresource(request, verb)).await?,
    };
    Ok(response.warn(&warnings))
}

async fn main_resource(request: ResourceRequest, verb: &str) -> Result<Response, Status> {
    if &*request.kind.resource == "componentstatuses" {
        return Box::pin(component_status::serve(&request, verb)).await;
    }
    if resource_metrics::serves(&request.kind) {
        return Box::pin(resource_metrics::serve(&request, verb)).await;
    }
    if &*request.kind.group == api::history::GROUP {
        return Box::pin(history::serve(&request, verb)).await;
    }
    if !request.kind.stored() {
        return match (verb, &*request.kind.kind) {
            ("create", "Binding") => Box::pin(binding::bind(&request)).await,
            ("create", _) => Box::pin(reviews::review(&request)).await,
            _ => Err(not_allowed()),
        };
    }
    if verb.is_empty()
        || !request.kind.has(verb)
        || request.http.method == Method::POST && !request.target.name.is_empty()
    {
        return Err(not_allowed());
    }
    match verb {
        "get" => get::get(&request).await,
        "list" => Box::pin(list::list(&request, &list_options(&request.query, false)?)).await,
        "watch" => {
            let options = list_options(&request.query, true)?;
            Box::pin(watch::watch(request, &options)).await
        }
        "create" => Box::pin(write::create(&request)).await,
        "update" if !request.target.name.is_empty() => Box::pin(write::update(&request)).await,
        "patch" if !request.target.name.is_empty() => Box::pin(write::patch(&request)).await,
        "delete" => Box::pin(write::delete(&request)).await,
        "deletecollection" => Box::pin(delete_collection::delete_collection(&request)).await,
        _ => Err(not_allowed()),
    }
}

async fn subresource(request: ResourceRequest, verb: &str) -> Result<Response, Status> {
    let name = request.target.subresource.as_str();
    if request.kind.subresource(name).is_none() {
        return Err(no_resource());
    }
    match (name, verb) {
        ("scale", "get" | "update" | "patch") => scale::scale(&request).await,
        ("binding", "create") => binding::bind(&request).await,
        ("token", "create") => token::issue(&request).await,
        ("eviction", "create") => eviction::evict(&request).await,
        _ if streams::is_stream(&request.target) => streams::serve(request).await,
        (_, "get") if write::subresource::supports(&request.kind, name, "get") => {
            get::get(&request).await
        }
        (_, "update") if write::subresource::supports(&request.kind, name, "update") => {
            write::update(&request).await
        }
        (_, "patch") if write::subresource::supports(&request.kind, name, "patch") => {
            write::patch(&request).await
        }
        _ => Err(not_allowed()),
    }
}

//! GET of one object.
use crate::authorization::history::SecretRedactor;
use crate::encoding::object;
use crate::http::request::Response;
use crate::request::options::{ResourceVersionMatch, revision};
use crate::request::resource::ResourceRequest;
use crate::state::consistency;
use api::status::Status;
use model::revision::Revision;

/// # Errors
/// 404, or as `consistency::view`.
pub async fn get(request: &ResourceRequest) -> Result<Response, Status> {
    let freshness = match request.query.get("resourceVersion").map(revision).transpose()? {
        None => ResourceVersionMatch::Newest,
        Some(Revision(0)) => ResourceVersionMatch::Any,
        Some(revision) => ResourceVersionMatch::NotBefore(revision),
    };
    let view = match &request.past {
        Some(past) => past.clone(),
        None => consistency::view(&request.state, freshness).await?,
    };
    let object =
        view.get_key(&request.key(&request.target.name)).ok_or_else(|| request.not_found())?;
    object::respond(request, 200, &SecretRedactor::of(request, &view).object(object)?)
}

//! GET of one object.
use crate::authorization::history::SecretRedactor;
use crate::http::request::Response;
use crate::request::options::{ResourceVersionMatch, revision};
use crate::resource::conversion::{self, Converter};
use crate::resource::{ResourceRequest, object};
use crate::state::consistency;
use api::status::Status;
use model::revision::Revision;

/// Serves one object.
///
/// # Errors
/// 404, or as `consistency::view` and `conversion::object`.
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
    let mut object = SecretRedactor::of(request, &view).object(object)?;
    if Converter::is_needed_for(request.format) {
        object = conversion::object(request, object).await?;
    }
    object::respond(request, 200, &object)
}

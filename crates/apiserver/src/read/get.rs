//! GET of one object.
use crate::authorization::history::Showing;
use crate::encoding::object;
use crate::http::request::Response;
use crate::read::consistency;
use crate::request::options::{ResourceVersionMatch, revision};
use crate::request::resource::ResourceRequest;
use api::revision::Revision;
use api::status::Status;

/// # Errors
/// 404, or as `consistency::view`.
pub async fn get(call: &ResourceRequest) -> Result<Response, Status> {
    let freshness = match call.query.get("resourceVersion").map(revision).transpose()? {
        None => ResourceVersionMatch::Newest,
        Some(Revision(0)) => ResourceVersionMatch::Any,
        Some(revision) => ResourceVersionMatch::NotBefore(revision),
    };
    let view = match &call.past {
        Some(past) => past.clone(),
        None => consistency::view(&call.room, freshness).await?,
    };
    let object = view.get_key(&call.key(&call.target.name)).ok_or_else(|| call.not_found())?;
    object::one(call, 200, &Showing::of(call, &view).object(object)?)
}

//! Authorization. The authorizers run in this order: the group `system:masters`, Node, RBAC. Access reviews use the
//! same functions as requests.
pub mod attributes;
pub mod history;
pub mod node;
pub mod rbac;

use crate::read::consistency;
use crate::state::ServerState;
use api::authorization::AuthorizationAttributes;
use api::status::{Status, qualified};
use api::user::{MASTERS, UserInfo};
use std::sync::Arc;
use store::view::View;

/// Health checks are always allowed, even before any role exists.
const HEALTH_PATHS: [&str; 3] = ["/healthz", "/livez", "/readyz"];

/// Whether an unauthenticated client may request `path`. The request is then authorized as `system:unauthenticated`.
#[must_use]
pub fn anonymous(path: &str) -> bool {
    health(path) || path.trim_end_matches('/') == "/version"
}

#[must_use]
pub fn health(path: &str) -> bool {
    let under = |top: &&str| path.strip_prefix(*top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    HEALTH_PATHS.iter().any(|top| under(top))
}

/// Returns the reason for allowing the request, which may be empty.
///
/// # Errors
/// Kubernetes' 403, or 503 if a denial cannot be confirmed.
pub async fn authorize(
    room: &ServerState,
    user: &UserInfo,
    attempt: &AuthorizationAttributes<'_>,
) -> Result<Arc<str>, Status> {
    answer(room, user, attempt).await?.map_err(|why| refusal(user, attempt, &why))
}

/// Returns the reason for allowing or denying. A follower confirms a denial with a linearizable read, because its view
/// may lack a new binding.
///
/// # Errors
/// 503 if that read fails.
pub async fn answer(
    room: &ServerState,
    user: &UserInfo,
    attempt: &AuthorizationAttributes<'_>,
) -> Result<Result<Arc<str>, String>, Status> {
    let own = authorize_at(room, &room.member().view(), user, attempt);
    if own.is_ok() || room.member().leading().is_some() {
        return Ok(own);
    }
    Ok(authorize_at(room, &*consistency::newest(room).await?, user, attempt))
}

/// Runs the authorizers on `view`.
///
/// # Errors
/// The reason for the denial; may be empty.
pub fn authorize_at(
    room: &ServerState,
    view: &View,
    user: &UserInfo,
    attempt: &AuthorizationAttributes<'_>,
) -> Result<Arc<str>, String> {
    if user.in_group(MASTERS) || attempt.verb == "get" && health(attempt.path) {
        return Ok("".into());
    }
    let node = match node::decide(view, user, attempt) {
        Ok(true) => return Ok("".into()),
        Ok(false) => String::new(),
        Err(why) => why,
    };
    room.policies.decide(view, user, attempt).map_err(|why| match (node.as_str(), why.as_str()) {
        ("", _) => why,
        (_, "") => node,
        _ => format!("{node}\n{why}"),
    })
}

/// 403 with Kubernetes' message.
#[must_use]
pub fn refusal(user: &UserInfo, attempt: &AuthorizationAttributes<'_>, reason: &str) -> Status {
    let more = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    if !attempt.path.is_empty() {
        let message = format!("forbidden: User {:?} cannot {} path {:?}{more}", user.name, attempt.verb, attempt.path);
        return Status::new(403, "Forbidden", message).detailed();
    }
    let mut resource = attempt.resource.to_owned();
    if !attempt.subresource.is_empty() {
        resource = format!("{resource}/{}", attempt.subresource);
    }
    let place = match attempt.namespace {
        "" => "at the cluster scope".to_owned(),
        namespace => format!("in the namespace {namespace:?}"),
    };
    let why = format!(
        "User {:?} cannot {} resource {resource:?} in API group {:?} {place}{more}",
        user.name, attempt.verb, attempt.group
    );
    let what = qualified(attempt.group, attempt.resource);
    let subject = if attempt.name.is_empty() { what } else { format!("{what} {:?}", attempt.name) };
    Status::new(403, "Forbidden", format!("{subject} is forbidden: {why}")).about(
        attempt.group,
        attempt.resource,
        attempt.name,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_in_the_words_of_kubernetes() {
        let bob = UserInfo::new("bob", &[]);
        let list =
            AuthorizationAttributes { verb: "list", resource: "namespaces", ..AuthorizationAttributes::default() };
        let status = refusal(&bob, &list, "");
        let want = "namespaces is forbidden: User \"bob\" cannot list resource \"namespaces\" in API group \"\" at the cluster scope";
        assert_eq!((status.code, status.message.as_str()), (403, want));
        let path = AuthorizationAttributes { verb: "get", path: "/metrics", ..AuthorizationAttributes::default() };
        let want = "forbidden: User \"bob\" cannot get path \"/metrics\": RBAC: x";
        assert_eq!(refusal(&bob, &path, "RBAC: x").message, want);
        assert!(anonymous("/livez/ping") && !anonymous("/livezz") && !anonymous("/api") && anonymous("/version/"));
    }
}

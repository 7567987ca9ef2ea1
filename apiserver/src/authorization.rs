//! Authorization. The authorizers run in this order: the group `system:masters`, Node, RBAC. Access
//! reviews use the same functions as requests.
//!
//! A node may read the objects that its pods refer to. A changed role applies to the member's next
//! request. The default roles are in `api/data/access.txt`.
pub(crate) mod caller;
pub(crate) mod escalation;
pub(crate) mod history;
pub(crate) mod permit;

use crate::authorizers::node;
use crate::request::public_paths::is_health_check;
use crate::state::ServerState;
use crate::state::consistency;
use api::authorization::AuthorizationAttributes;
use api::status::{Reason, Status, qualified};
use api::user::{MASTERS, UserInfo};
use std::sync::Arc;
use store::view::View;

/// Returns the reason for allowing the request, which may be empty.
///
/// # Errors
/// Kubernetes' 403, or 503 if a denial cannot be confirmed.
pub(crate) async fn authorize(
    state: &ServerState,
    user: &UserInfo,
    attributes: &AuthorizationAttributes<'_>,
) -> Result<Arc<str>, Status> {
    evaluate(state, user, attributes).await?.map_err(|reason| forbidden(user, attributes, &reason))
}

/// Returns the reason for allowing or denying. A follower confirms a denial with a linearizable
/// read, because its view may lack a new binding.
///
/// # Errors
/// 503 if that read fails.
pub(crate) async fn evaluate(
    state: &ServerState,
    user: &UserInfo,
    attributes: &AuthorizationAttributes<'_>,
) -> Result<Result<Arc<str>, String>, Status> {
    let own = authorize_at(state, &state.member().view(), user, attributes);
    if own.is_ok() || state.member().leading().is_some() {
        return Ok(own);
    }
    Ok(authorize_at(state, &*consistency::newest(state).await?, user, attributes))
}

/// Runs the authorizers on `view`.
///
/// # Errors
/// The reason for the denial; may be empty.
pub(crate) fn authorize_at(
    state: &ServerState,
    view: &View,
    user: &UserInfo,
    attributes: &AuthorizationAttributes<'_>,
) -> Result<Arc<str>, String> {
    if user.in_group(MASTERS) || attributes.verb == "get" && is_health_check(attributes.path) {
        return Ok("".into());
    }
    let node = match node::authorize(view, user, attributes) {
        Ok(true) => return Ok("".into()),
        Ok(false) => String::new(),
        Err(reason) => reason,
    };
    state.rbac.authorize(view, user, attributes).map_err(|reason| {
        match (node.as_str(), reason.as_str()) {
            ("", _) => reason,
            (_, "") => node,
            _ => format!("{node}\n{reason}"),
        }
    })
}

/// 403 with Kubernetes' message.
#[must_use]
pub(crate) fn forbidden(
    user: &UserInfo,
    attributes: &AuthorizationAttributes<'_>,
    reason: &str,
) -> Status {
    let more = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    if !attributes.path.is_empty() {
        let message = format!(
            "forbidden: User {:?} cannot {} path {:?}{more}",
            user.name, attributes.verb, attributes.path
        );
        return Status::new(403, Reason::Forbidden, message).detailed();
    }
    let mut resource = attributes.resource.to_owned();
    if !attributes.subresource.is_empty() {
        resource = format!("{resource}/{}", attributes.subresource);
    }
    let scope = match attributes.namespace {
        "" => "at the cluster scope".to_owned(),
        namespace => format!("in the namespace {namespace:?}"),
    };
    let detail = format!(
        "User {:?} cannot {} resource {resource:?} in API group {:?} {scope}{more}",
        user.name, attributes.verb, attributes.group
    );
    let what = qualified(attributes.group, attributes.resource);
    let subject =
        if attributes.name.is_empty() { what } else { format!("{what} {:?}", attributes.name) };
    Status::new(403, Reason::Forbidden, format!("{subject} is forbidden: {detail}")).about(
        attributes.group,
        attributes.resource,
        attributes.name,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denials_have_kubernetes_messages() {
        let bob = UserInfo::new("bob", &[]);
        let list = AuthorizationAttributes {
            verb: "list",
            resource: "namespaces",
            ..AuthorizationAttributes::default()
        };
        let status = forbidden(&bob, &list, "");
        let want = "namespaces is forbidden: User \"bob\" cannot list resource \"namespaces\" in \
            API group \"\" at the cluster scope";
        assert_eq!((status.code, status.message.as_str()), (403, want));
        let path = AuthorizationAttributes {
            verb: "get",
            path: "/metrics",
            ..AuthorizationAttributes::default()
        };
        let want = "forbidden: User \"bob\" cannot get path \"/metrics\": RBAC: x";
        assert_eq!(forbidden(&bob, &path, "RBAC: x").message, want);
    }
}

//! User impersonation with the `Impersonate-*` headers (Kubernetes' `filters/impersonation.go`).
use crate::authorization::authorize;
use crate::http::request::{Request, Response};
use crate::request::info::unescape;
use crate::state::ServerState;
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use api::user::{ANONYMOUS, AUTHENTICATED, UNAUTHENTICATED, UserInfo};
use hyper::header::{HeaderName, X_CONTENT_TYPE_OPTIONS};
use std::collections::BTreeMap;

const PREFIX: &str = "impersonate-";
const USER: HeaderName = HeaderName::from_static("impersonate-user");
const UID: HeaderName = HeaderName::from_static("impersonate-uid");
const GROUP: HeaderName = HeaderName::from_static("impersonate-group");
const EXTRA: &str = "impersonate-extra-";
const ACCOUNT: &str = "system:serviceaccount:";
const ACCOUNTS: &str = "system:serviceaccounts";
const AUTHENTICATION: &str = "authentication.k8s.io";

/// The identity that the request asks to impersonate.
#[derive(Debug, Default)]
struct ImpersonationHeaders {
    name: String,
    uid: String,
    groups: Vec<String>,
    extra: BTreeMap<String, Vec<String>>,
}

/// Authorizes impersonation and returns the impersonated user; `None` without `Impersonate-User`
/// (see `reject_without_user`).
///
/// As in Kubernetes, each part of the identity needs its own permission. Otherwise the right to act
/// as one user would let a client add the group `system:masters`.
///
/// # Errors
/// 400 for unreadable or empty headers, 403 if `user` may not impersonate any part of the identity.
pub async fn impersonated_user(
    state: &ServerState,
    user: &UserInfo,
    request: &Request,
) -> Result<Option<UserInfo>, Status> {
    let Some(headers) = parse_headers(request)? else { return Ok(None) };
    if headers.name.is_empty() {
        return Ok(None);
    }

    // A service account is a resource of its namespace, so a Role there can allow it.
    let attributes = match split_service_account(&headers.name) {
        Some((namespace, name)) => {
            AuthorizationAttributes { namespace, ..impersonate("", "serviceaccounts", name) }
        }
        None => impersonate("", "users", &headers.name),
    };
    authorize(state, user, &attributes).await?;
    for group in &headers.groups {
        authorize(state, user, &impersonate("", "groups", group)).await?;
    }
    for (key, values) in &headers.extra {
        for value in values {
            let extra = AuthorizationAttributes {
                subresource: key,
                ..impersonate(AUTHENTICATION, "userextras", value)
            };
            authorize(state, user, &extra).await?;
        }
    }
    if !headers.uid.is_empty() {
        authorize(state, user, &impersonate(AUTHENTICATION, "uids", &headers.uid)).await?;
    }
    Ok(Some(to_user(headers)))
}

/// Returns the permission to impersonate one part of an identity.
fn impersonate<'a>(
    group: &'a str,
    resource: &'a str,
    name: &'a str,
) -> AuthorizationAttributes<'a> {
    AuthorizationAttributes {
        verb: "impersonate",
        group,
        resource,
        name,
        ..AuthorizationAttributes::default()
    }
}

/// Reads the identity in the headers. Returns `None` if the request has no impersonation header.
fn parse_headers(request: &Request) -> Result<Option<ImpersonationHeaders>, Status> {
    let mut names =
        request.headers.keys().filter(|name| name.as_str().starts_with(PREFIX)).peekable();
    if names.peek().is_none() {
        return Ok(None);
    }
    let all = |name: &HeaderName| -> Result<Vec<String>, Status> {
        Ok(request.credentials(name)?.into_iter().map(str::to_owned).collect())
    };
    let first =
        |name: &HeaderName| Ok::<_, Status>(all(name)?.into_iter().next().unwrap_or_default());
    let mut extra = BTreeMap::new();
    for name in names {
        if let Some(key) = name.as_str().strip_prefix(EXTRA) {
            extra.insert(unescape(key, false).unwrap_or_else(|| key.to_owned()), all(name)?);
        }
    }
    let headers = ImpersonationHeaders {
        name: first(&USER)?,
        uid: first(&UID)?,
        groups: all(&GROUP)?,
        extra,
    };
    let empty = headers.name.is_empty()
        && headers.uid.is_empty()
        && headers.groups.is_empty()
        && headers.extra.is_empty();
    if empty {
        // A proxy that has lost its user's name must not act with its own rights.
        return Err(Status::bad_request(
            "the request has Impersonate- headers, but they name no user, group, uid or extra",
        ));
    }
    Ok(Some(headers))
}

/// The namespace and name of a service account's user.
fn split_service_account(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix(ACCOUNT)?.split_once(':')?;
    let valid = api::validation::names::subdomain(namespace).is_empty()
        && api::validation::names::subdomain(name).is_empty();
    valid.then_some((namespace, name))
}

/// Builds the impersonated user, with the groups that authentication would have added.
fn to_user(headers: ImpersonationHeaders) -> UserInfo {
    let mut groups: Vec<Box<str>> =
        headers.groups.iter().map(|group| group.as_str().into()).collect();
    if let Some((namespace, _)) = split_service_account(&headers.name)
        && groups.is_empty()
    {
        groups = vec![ACCOUNTS.into(), format!("{ACCOUNTS}:{namespace}").into()];
    }
    let has = |groups: &[Box<str>], known: &str| groups.iter().any(|group| &**group == known);
    if headers.name == ANONYMOUS {
        if !has(&groups, UNAUTHENTICATED) {
            groups.push(UNAUTHENTICATED.into());
        }
    } else if !has(&groups, AUTHENTICATED) && !has(&groups, UNAUTHENTICATED) {
        groups.push(AUTHENTICATED.into());
    }
    let extra = headers.extra.into_iter().map(|(key, values)| {
        (key.into_boxed_str(), values.into_iter().map(String::into_boxed_str).collect())
    });
    UserInfo { name: headers.name.into(), uid: headers.uid.into(), groups, extra: extra.collect() }
}

/// Kubernetes' plain-text 500 for impersonating groups, extras or a uid without a user. The text
/// shows Go's `ObjectReference` fields: kind, namespace, name, uid, API version, resource version,
/// field path.
#[must_use]
pub fn reject_without_user(request: &Request) -> Option<Response> {
    let headers = parse_headers(request).ok().flatten()?;
    let mut references: Vec<String> =
        headers.groups.iter().map(|group| format!("{{Group  {group}    }}")).collect();
    for (key, values) in &headers.extra {
        references.extend(
            values
                .iter()
                .map(|value| format!("{{UserExtra  {value}  {AUTHENTICATION}/v1  {key}}}")),
        );
    }
    if !headers.uid.is_empty() {
        references.push(format!("{{UID  {}  {AUTHENTICATION}/v1  }}", headers.uid));
    }
    if !headers.name.is_empty() || references.is_empty() {
        return None;
    }
    let uri = request.uri.path_and_query().map_or("", |uri| uri.as_str());
    let references = references.join(" ");
    let text = format!(
        "Internal Server Error: {uri:?}: requested [{references}] without impersonating a user\n"
    );
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    Some(Response::text(500, text).with(X_CONTENT_TYPE_OPTIONS, "nosniff"))
}

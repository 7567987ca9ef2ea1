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

/// Authorizes impersonation and returns the impersonated user; `None` without `Impersonate-User` (see
/// `reject_without_user`).
///
/// # Errors
/// 400 for unreadable or empty headers, 403 if `user` may not impersonate any part of the identity.
pub async fn impersonated_user(
    room: &ServerState,
    user: &UserInfo,
    request: &Request,
) -> Result<Option<UserInfo>, Status> {
    let Some(wanted) = wanted(request)? else { return Ok(None) };
    if wanted.name.is_empty() {
        return Ok(None);
    }
    let may = |group: &'static str, resource: &'static str, subresource: String, namespace: String, name: String| async move {
        let attempt = AuthorizationAttributes {
            verb: "impersonate",
            group,
            resource,
            subresource: &subresource,
            namespace: &namespace,
            name: &name,
            ..AuthorizationAttributes::default()
        };
        authorize(room, user, &attempt).await
    };
    let none = String::new;
    match account(&wanted.name) {
        Some((namespace, name)) => may("", "serviceaccounts", none(), namespace.into(), name.into()).await?,
        None => may("", "users", none(), none(), wanted.name.clone()).await?,
    };
    for group in &wanted.groups {
        may("", "groups", none(), none(), group.clone()).await?;
    }
    for (key, values) in &wanted.extra {
        for value in values {
            may(AUTHENTICATION, "userextras", key.clone(), none(), value.clone()).await?;
        }
    }
    if !wanted.uid.is_empty() {
        may(AUTHENTICATION, "uids", none(), none(), wanted.uid.clone()).await?;
    }
    Ok(Some(taken_for(wanted)))
}

/// Returns `None` if the request has no impersonation header.
fn wanted(request: &Request) -> Result<Option<ImpersonationHeaders>, Status> {
    let mut names = request.headers.keys().filter(|name| name.as_str().starts_with(PREFIX)).peekable();
    if names.peek().is_none() {
        return Ok(None);
    }
    let all = |name: &HeaderName| -> Result<Vec<String>, Status> {
        Ok(request.credentials(name)?.into_iter().map(str::to_owned).collect())
    };
    let first = |name: &HeaderName| Ok::<_, Status>(all(name)?.into_iter().next().unwrap_or_default());
    let mut extra = BTreeMap::new();
    for name in names {
        if let Some(key) = name.as_str().strip_prefix(EXTRA) {
            extra.insert(unescape(key, false).unwrap_or_else(|| key.to_owned()), all(name)?);
        }
    }
    let wanted = ImpersonationHeaders { name: first(&USER)?, uid: first(&UID)?, groups: all(&GROUP)?, extra };
    let nobody = wanted.name.is_empty() && wanted.uid.is_empty() && wanted.groups.is_empty() && wanted.extra.is_empty();
    if nobody {
        // A proxy that has lost its user's name must not act with its own rights.
        return Err(Status::bad_request(
            "the request has Impersonate- headers, but they name no user, group, uid or extra",
        ));
    }
    Ok(Some(wanted))
}

/// The namespace and name of a service account's user.
fn account(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix(ACCOUNT)?.split_once(':')?;
    let valid =
        api::validation::names::subdomain(namespace).is_empty() && api::validation::names::subdomain(name).is_empty();
    valid.then_some((namespace, name))
}

fn taken_for(wanted: ImpersonationHeaders) -> UserInfo {
    let mut groups: Vec<Box<str>> = wanted.groups.iter().map(|group| group.as_str().into()).collect();
    if let Some((namespace, _)) = account(&wanted.name).filter(|_| groups.is_empty()) {
        groups = vec![ACCOUNTS.into(), format!("{ACCOUNTS}:{namespace}").into()];
    }
    let has = |groups: &[Box<str>], known: &str| groups.iter().any(|group| &**group == known);
    if wanted.name == ANONYMOUS {
        if !has(&groups, UNAUTHENTICATED) {
            groups.push(UNAUTHENTICATED.into());
        }
    } else if !has(&groups, AUTHENTICATED) && !has(&groups, UNAUTHENTICATED) {
        groups.push(AUTHENTICATED.into());
    }
    let extra = wanted
        .extra
        .into_iter()
        .map(|(key, values)| (key.into_boxed_str(), values.into_iter().map(String::into_boxed_str).collect()));
    UserInfo { name: wanted.name.into(), uid: wanted.uid.into(), groups, extra: extra.collect() }
}

/// Kubernetes' plain-text 500 for impersonating groups, extras or a uid without a user. The text shows Go's
/// `ObjectReference` fields: kind, namespace, name, uid, API version, resource version, field path.
#[must_use]
pub fn nameless(request: &Request) -> Option<Response> {
    let wanted = wanted(request).ok().flatten()?;
    let mut told: Vec<String> = wanted.groups.iter().map(|group| format!("{{Group  {group}    }}")).collect();
    for (key, values) in &wanted.extra {
        told.extend(values.iter().map(|value| format!("{{UserExtra  {value}  {AUTHENTICATION}/v1  {key}}}")));
    }
    if !wanted.uid.is_empty() {
        told.push(format!("{{UID  {}  {AUTHENTICATION}/v1  }}", wanted.uid));
    }
    if !wanted.name.is_empty() || told.is_empty() {
        return None;
    }
    let uri = request.uri.path_and_query().map_or("", |uri| uri.as_str());
    let told = told.join(" ");
    let text = format!("Internal Server Error: {uri:?}: requested [{told}] without impersonating a user\n");
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    Some(Response::text(500, text).with(X_CONTENT_TYPE_OPTIONS, "nosniff"))
}

//! Access control for reading history.
//!
//! Requests under `/asof/` need `get moments.history.rutter.dev`. Exact lists and watches need it
//! only for revisions older than five minutes. The values of old Secrets are hidden, and so are
//! objects of an earlier namespace of the same name. The permission is checked before any state is
//! rebuilt.
//!
//! The five minutes are rounded to whole minutes, so they can be up to one minute longer. A watch
//! may start at an older retained revision if no object of its kind and namespace has changed
//! between that revision and the limit, so the client of a quiet resource need not list again.
use crate::authorization;
use crate::authorization::caller::{MOMENTS, end_of_predecessors};
use crate::encryption;
use crate::http::request::Response;
use crate::limits::{SECRET_HISTORY, UNRESTRICTED_HISTORY};
use crate::request::info::{RequestInfo, Route};
use crate::resource::ResourceRequest;
use crate::state::ServerState;
use crate::state::consistency;
use crate::state::scopes;
use api::as_of::AsOf;
use api::authorization::AuthorizationAttributes;
use api::history::GROUP;
use api::kinds::core::secret::WITHHELD;
use api::rbac::rule::Rule;
use api::status::{Reason, Status};
use api::user::UserInfo;
use hyper::Method;
use model::object::{Body, Object, Uid};
use model::revision::{Millis, Revision};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use store::history::History;
use store::history::query::{ChangeQuery, Scope};
use store::view::View;
use store::watch::RevisionTooOld;

const SECRETS: &str = "secrets";
/// The API groups of access, token and user reviews.
const REVIEW_GROUPS: [&str; 2] = ["authorization.k8s.io", "authentication.k8s.io"];
const READ: [&str; 3] = ["get", "list", "watch"];
/// `kubectl apply` keeps the whole object there, values included.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
const PERMISSION_HINT: &str =
    "reading the past needs this permission, which the roles admin and edit have";

/// The permission to read the history of `namespace`, or of the whole cluster if it is empty.
fn moments(namespace: &str) -> AuthorizationAttributes<'_> {
    AuthorizationAttributes {
        verb: "get",
        group: GROUP,
        resource: MOMENTS,
        namespace,
        ..AuthorizationAttributes::default()
    }
}

/// Whether the request is a review of permissions or identity. These POSTs are allowed under
/// `/asof/`.
#[must_use]
pub fn is_review(method: &Method, target: &RequestInfo) -> bool {
    *method == Method::POST && REVIEW_GROUPS.contains(&&*target.group)
}

/// Checks that a request for the past only reads.
///
/// # Errors
/// 405 for a request that would change the past.
pub fn check_read_only(method: &Method, route: &Route) -> Result<(), Status> {
    let is_explanation = |target: &RequestInfo| {
        *method == Method::POST && (&*target.group, &*target.resource) == (GROUP, "explanations")
    };
    let only_asks = matches!(route, Route::Resource(target)
        if is_review(method, target) || is_explanation(target));
    if only_asks || matches!(*method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    Err(Status::new(
        405,
        Reason::MethodNotAllowed,
        "the past cannot be changed: under /asof/ there is only reading",
    ))
}

/// Authorizes a read of the past.
///
/// # Errors
/// 403 if `user` may not read the history of the requested namespace. The message names the missing
/// permission.
pub async fn authorize(
    state: &ServerState,
    user: &UserInfo,
    attributes: &AuthorizationAttributes<'_>,
) -> Result<(), Status> {
    let moments = moments(attributes.namespace);
    let answer = authorization::evaluate(state, user, &moments).await?;
    answer.map(|_| ()).map_err(|_| authorization::forbidden(user, &moments, PERMISSION_HINT))
}

/// Whether `user` may read the history of at least one namespace. This also allows past discovery
/// documents.
#[must_use]
pub fn allowed_in_any_namespace(state: &ServerState, user: &UserInfo) -> bool {
    let view = state.member().view();
    authorization::authorize_at(state, &view, user, &moments("")).is_ok()
        || state.rbac.allows_in_any_namespace(&view, user, &moments(""))
}

/// Evaluates an access review under `/asof/`, and returns the reason for allowing or denying.
///
/// # Errors
/// 503 if a denial cannot be confirmed.
pub async fn evaluate(
    state: &ServerState,
    user: &UserInfo,
    attributes: &AuthorizationAttributes<'_>,
) -> Result<Result<Arc<str>, String>, Status> {
    let present = authorization::evaluate(state, user, attributes).await?;
    if present.is_err() || REVIEW_GROUPS.contains(&attributes.group) || !attributes.path.is_empty()
    {
        return Ok(present);
    }
    if !READ.contains(&attributes.verb) {
        return Ok(Err("the past cannot be changed".into()));
    }
    let needs_container = match attributes.subresource {
        "log" => !state.config.is_recording,
        other => matches!(other, "exec" | "attach" | "portforward" | "proxy"),
    };
    if needs_container {
        return Ok(Err(
            "logs, exec, attach, port-forward and proxy are not available under /asof/".into(),
        ));
    }
    Ok(authorization::evaluate(state, user, &moments(attributes.namespace))
        .await?
        .map_err(|_| PERMISSION_HINT.into()))
}

/// Reduces the user's `rules` in `namespace` to those that also apply under `/asof/`.
#[must_use]
pub fn restrict_rules(
    state: &ServerState,
    view: &View,
    user: &UserInfo,
    namespace: &str,
    rules: Vec<Rule>,
) -> Vec<Rule> {
    let may = authorization::authorize_at(state, view, user, &moments(namespace)).is_ok();
    let allows_reviews = |rule: &Rule| {
        !rule.groups.is_empty() && rule.groups.iter().all(|group| REVIEW_GROUPS.contains(&&**group))
    };
    let left = rules.into_iter().filter_map(|mut rule| {
        if allows_reviews(&rule) {
            return Some(rule);
        }
        let all = rule.verbs.iter().any(|verb| &**verb == "*");
        rule.verbs = READ
            .into_iter()
            .filter(|verb| all || rule.verbs.iter().any(|had| &**had == *verb))
            .map(Into::into)
            .collect();
        (!rule.verbs.is_empty() && (may || rule.resources.is_empty())).then_some(rule)
    });
    left.collect()
}

/// Whether the requested namespace has the same uid as in `past`, or `user` may read the history of
/// all namespaces.
async fn same_namespace(
    state: &ServerState,
    user: &UserInfo,
    attributes: &AuthorizationAttributes<'_>,
    past: &View,
) -> Result<bool, Status> {
    let uid = |view: &View| -> Option<Uid> {
        view.get("namespaces", "", attributes.namespace).map(|found| found.uid)
    };
    let Some(then) = uid(past).filter(|_| !attributes.namespace.is_empty()) else {
        return Ok(true);
    };
    if uid(&state.member().view()) == Some(then) {
        return Ok(true);
    }
    let everywhere = AuthorizationAttributes { namespace: "", ..*attributes };
    Ok(authorization::evaluate(state, user, &everywhere).await?.is_ok()
        && authorization::evaluate(state, user, &moments("")).await?.is_ok())
}

/// The view for a request under `/asof/`. It is exact only for what that request reads.
///
/// # Errors
/// As `consistency::past`; 403 if the namespace has since been deleted and `user` lacks
/// cluster-wide access.
pub async fn view_at(
    state: &ServerState,
    moment: &AsOf,
    target: &RequestInfo,
    user: &UserInfo,
    attributes: &AuthorizationAttributes<'_>,
) -> Result<Arc<View>, Status> {
    let past = consistency::past(state, moment, scopes::of_request(state, target)).await?;
    if same_namespace(state, user, attributes, &past).await? {
        return Ok(past);
    }
    let reason = format!(
        "the namespace {:?} of that time was deleted; reading it requires cluster-wide permission",
        attributes.namespace
    );
    Err(authorization::forbidden(
        user,
        &AuthorizationAttributes { namespace: "", ..*attributes },
        &reason,
    ))
}

/// The revision that was current `ago` before now.
fn revision_before(state: &ServerState, ago: Duration) -> Revision {
    let ago = u64::try_from(ago.as_millis()).unwrap_or(u64::MAX);
    state.member().revision_at(Millis(state.member().now().0.saturating_sub(ago)))
}

/// The oldest revision from which the user may list and watch; 0 if there is no restriction. The
/// last five minutes need no extra permission.
async fn oldest(
    request: &ResourceRequest,
    attributes: &AuthorizationAttributes<'_>,
    revision: Revision,
) -> Result<Revision, Status> {
    let open = revision_before(&request.state, UNRESTRICTED_HISTORY);
    if revision >= open
        || authorization::evaluate(&request.state, &request.user, &moments(attributes.namespace))
            .await?
            .is_ok()
    {
        return Ok(Revision(0));
    }
    Ok(open)
}

/// The view for a list at an exact revision. `None` if the revision is not retained or the user may
/// not read it; the client must then relist.
///
/// # Errors
/// 503 if the log cannot be read.
pub async fn exact_view(
    request: &ResourceRequest,
    revision: Revision,
) -> Result<Option<Arc<View>>, Status> {
    let attributes = crate::request::attributes::of(&request.target, "list", &[]);
    if revision >= request.state.member().view().revision() {
        return consistency::at(&request.state, revision).await;
    }
    if revision < oldest(request, &attributes, revision).await? {
        return Ok(None);
    }
    let Some(view) = consistency::at(&request.state, revision).await? else { return Ok(None) };
    let same = same_namespace(&request.state, &request.user, &attributes, &view).await?;
    Ok(same.then_some(view))
}

/// What a watch that starts at a past revision may read.
pub struct WatchBounds {
    /// The revision after which the events are read. It is later than the requested one only if no
    /// event lies in between.
    pub from: Revision,
    /// The events up to this revision may be those of an earlier namespace of the same name.
    pub hidden_through: Revision,
}

/// Returns how much of the past a user's watch may read, or the oldest revision from which it may
/// start if `revision` is too old.
///
/// # Errors
/// 503 if a denial cannot be confirmed.
pub async fn watch_bounds(
    request: &ResourceRequest,
    revision: Revision,
) -> Result<Result<WatchBounds, RevisionTooOld>, Status> {
    let attributes = crate::request::attributes::of(&request.target, "watch", &[]);
    let member = request.state.member();
    let view = member.view();
    if revision >= view.revision() {
        return Ok(Ok(WatchBounds { from: revision, hidden_through: Revision(0) }));
    }
    let mut oldest = oldest(request, &attributes, revision).await?;
    if &*request.kind.resource == SECRETS {
        oldest = oldest.max(revision_before(&request.state, SECRET_HISTORY));
    }

    // A client without bookmarks resumes at its last event, which may be days old if the resource
    // is quiet. kube-apiserver's watch cache serves that too. The scope ignores the selectors,
    // which would let a client ask which names have existed.
    if revision < oldest {
        let namespace = Some(attributes.namespace).filter(|namespace| !namespace.is_empty());
        let query = ChangeQuery::newest(Scope::resource(&request.kind.resource, namespace), 1);
        let skipped = ChangeQuery { after: revision, through: oldest, ..query };
        let search = member.read_history(move |history| has_no_match(history, &skipped));
        // Without a history, the client lists again.
        if !Box::pin(search).await.unwrap_or(false) {
            return Ok(Err(RevisionTooOld { oldest }));
        }
    }
    let from = revision.max(oldest);

    let everywhere = authorization::authorize_at(
        &request.state,
        &view,
        &request.user,
        &AuthorizationAttributes { namespace: "", ..attributes },
    );
    let hidden_through = match view.get("namespaces", "", attributes.namespace).cloned() {
        // Most watches start after the namespace's last change, and need no search.
        Some(namespace) if everywhere.is_err() && from < namespace.revision => {
            let last_change = namespace.revision;
            let search =
                member.read_history(move |history| end_of_predecessors(history, &namespace, from));
            // Without a history, the client lists again.
            Box::pin(search).await.unwrap_or(last_change)
        }
        _ => Revision(0),
    };
    Ok(Ok(WatchBounds { from, hidden_through }))
}

/// Whether it is certain that no change matches. A part of the log that was not read may have one.
fn has_no_match(history: &History, query: &ChangeQuery) -> bool {
    let page = history.search(query, &|_| true);
    let is_empty = page.is_ok_and(|page| {
        page.items.is_empty() && page.unexamined.is_none() && page.damage.is_none()
    });
    is_empty && query.after >= history.oldest()
}

/// Opens the Secrets of a response, and removes the values of old ones.
pub struct SecretRedactor<'a> {
    request: &'a ResourceRequest,
    /// The current view, if the response has Secrets of an earlier one.
    present: Option<Arc<View>>,
    /// The view is too old for values. Secrets that are unchanged since then keep theirs.
    is_old: bool,
}

impl<'a> SecretRedactor<'a> {
    #[must_use]
    pub fn of(request: &'a ResourceRequest, view: &View) -> Self {
        let present = request.state.member().view();
        let is_past = &*request.kind.resource == SECRETS && view.revision() < present.revision();
        let is_old = is_past && view.revision() < revision_before(&request.state, SECRET_HISTORY);
        Self { request, present: is_past.then_some(present), is_old }
    }

    /// Returns the object as the user may see it.
    ///
    /// # Errors
    /// 503 if this member lacks the key of a current Secret. 410 if the key of a replaced one is
    /// forgotten, so that a client lists again instead of using empty values.
    pub fn object(&self, object: &Arc<Object>) -> Result<Arc<Object>, Status> {
        let opened = self.request.state.config.keys.open(object);
        let is_current = |present: &Arc<View>| {
            present.get_key(&object.key).is_some_and(|now| now.revision == object.revision)
        };
        if self.present.as_ref().is_none_or(is_current) {
            return Ok(opened?);
        }
        match opened {
            Ok(opened) if self.is_old => Ok(withheld(&opened)),
            Ok(opened) => Ok(opened),
            Err(_) if self.is_old || self.request.past.is_some() => Ok(withheld(object)),
            Err(error) => Err(Status::new(410, Reason::Expired, error.to_string())),
        }
    }
}

/// An open or a sealed Secret without its values.
pub(crate) fn withheld(secret: &Object) -> Arc<Object> {
    let mut value = secret.value();
    encryption::key::erase(&secret.key, &mut value);
    let encode = |value: &Value| Body::new(value, (*secret.facet).clone());
    let mut value = redact(value);
    // A Secret of the largest size has no space for the mark beside its other fields.
    let body = encode(&value).or_else(|_| {
        let name = &*secret.key.name;
        let namespace = &*secret.key.namespace;
        value["metadata"] =
            json!({"name": name, "namespace": namespace, "annotations": {WITHHELD: "true"}});
        value["data"] = json!({});
        value["type"] = Value::Null;
        encode(&value)
    });
    let body = body.expect("a name and one annotation fit");
    Arc::new(body.join(secret.key.clone(), secret.uid, secret.created, secret.revision))
}

/// A Secret with its keys and without its values.
fn redact(mut secret: Value) -> Value {
    for value in secret["data"].as_object_mut().into_iter().flat_map(|data| data.values_mut()) {
        *value = "".into();
    }
    if !secret["metadata"]["annotations"].is_object() {
        secret["metadata"]["annotations"] = json!({});
    }
    if let Some(annotations) = secret["metadata"]["annotations"].as_object_mut() {
        annotations.remove(LAST_APPLIED);
        annotations.insert(WITHHELD.into(), "true".into());
    }
    secret
}

/// Whether the target is a Moment. `GET /apis/history.rutter.dev/v1/moments/-15m` resolves a time
/// to a revision.
#[must_use]
pub fn is_moment(target: &RequestInfo) -> bool {
    (&*target.group, &*target.version, &*target.resource) == (GROUP, "v1", MOMENTS)
        && !target.name.is_empty()
        && target.subresource.is_empty()
}

/// Answers with the revision of `moment`, which the target names.
///
/// # Errors
/// 400 if the moment is in the future, 410 if it is no longer retained.
pub async fn resolve_moment(
    state: &ServerState,
    target: &RequestInfo,
    moment: &AsOf,
) -> Result<Response, Status> {
    let past = consistency::past(state, moment, Vec::new()).await?;
    let revision = past.revision().to_string();
    let meta = json!({"name": target.name, "resourceVersion": revision});
    let moment = json!({
        "apiVersion": format!("{GROUP}/v1"), "kind": "Moment", "metadata": meta,
        "time": past.time().rfc3339(),
    });
    Ok(Response::value(200, &moment))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_withheld_secret_has_its_keys_and_no_value() {
        let applied = r#"{"data":{"password":"c2VjcmV0"}}"#;
        let secret = json!({
            "metadata": {"name": "s", "annotations": {LAST_APPLIED: applied, "mine": "x"}},
            "data": {"password": "c2VjcmV0"},
            "type": "Opaque",
        });
        let want = json!({"metadata": {"name": "s", "annotations": {WITHHELD: "true", "mine": "x"}},
            "data": {"password": ""}, "type": "Opaque"});
        assert_eq!(redact(secret), want);
        assert_eq!(
            redact(json!({"metadata": {"name": "s"}}))["metadata"]["annotations"][WITHHELD],
            "true"
        );
    }
}

//! Privilege escalation prevention: a user who writes a role or binding must have all permissions
//! that it grants, or the verb `escalate` or `bind`.
use crate::authorization;
use crate::resource::{ResourceRequest, metadata};
use api::authorization::AuthorizationAttributes;
use api::rbac::rule::{Rule, compact, missing};
use api::rbac::{CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, GROUP, ROLE_BINDINGS, ROLES};
use api::status::Status;
use api::user::MASTERS;
use model::limits::RULE_COMPARISONS_MAX;
use serde_json::Value;
use std::collections::BTreeSet;
use store::view::View;

/// Checks that a new role or binding grants nothing that its author lacks.
///
/// # Errors
/// 403 that lists the missing permissions; 404 if the bound role does not exist.
pub fn create(request: &ResourceRequest, view: &View, new: &Value) -> Result<(), Status> {
    check(request, view, None, new)
}

/// Checks that a changed role or binding grants nothing that its author lacks.
///
/// # Errors
/// As `create`. Changes to owners and finalizers, as the garbage collector makes them, are always
/// allowed.
pub fn update(
    request: &ResourceRequest,
    view: &View,
    old: &Value,
    new: &Value,
) -> Result<(), Status> {
    if checked_resource(request).is_none() || only_garbage_collection_changed(old, new) {
        return Ok(());
    }
    check(request, view, Some(old), new)
}

fn checked_resource(request: &ResourceRequest) -> Option<&str> {
    let resource = &*request.kind.resource;
    let ours = matches!(resource, ROLES | CLUSTER_ROLES | ROLE_BINDINGS | CLUSTER_ROLE_BINDINGS);
    (ours && request.target.subresource.is_empty() && !request.user.in_group(MASTERS))
        .then_some(resource)
}

/// Whether only owners, finalizers, managed fields and the resource version differ.
fn only_garbage_collection_changed(old: &Value, new: &Value) -> bool {
    let stripped = |value: &Value| {
        let mut value = value.clone();
        if let Some(meta) = value.get_mut("metadata").and_then(Value::as_object_mut) {
            for field in ["ownerReferences", "finalizers", "managedFields", "resourceVersion"] {
                meta.remove(field);
            }
        }
        value
    };
    stripped(old) == stripped(new)
}

fn check(
    request: &ResourceRequest,
    view: &View,
    old: Option<&Value>,
    new: &Value,
) -> Result<(), Status> {
    let Some(resource) = checked_resource(request) else { return Ok(()) };
    if matches!(resource, ROLE_BINDINGS | CLUSTER_ROLE_BINDINGS) {
        return check_binding(request, view, new);
    }
    let escalate = AuthorizationAttributes {
        verb: "escalate",
        group: GROUP,
        resource: &request.target.resource,
        namespace: &request.target.namespace,
        name: &request.target.name,
        ..AuthorizationAttributes::default()
    };
    if allowed(request, view, &escalate) {
        return Ok(());
    }
    check_rules_held(request, view, new, &Rule::all_of(new))?;
    let aggregates = |role: &Value| {
        let selectors =
            role.pointer("/aggregationRule/clusterRoleSelectors").and_then(Value::as_array);
        selectors.is_some_and(|selectors| !selectors.is_empty())
    };
    if resource == CLUSTER_ROLES && (aggregates(new) || old.is_some_and(aggregates)) {
        let all = || vec!["*".into()];
        let everything = [
            Rule { verbs: all(), groups: all(), resources: all(), ..Rule::default() },
            Rule { verbs: all(), paths: all(), ..Rule::default() },
        ];
        let reason = "must have cluster-admin privileges to use an aggregationRule";
        check_rules_held(request, view, new, &everything)
            .map_err(|_| forbidden(request, new, reason))?;
    }
    Ok(())
}

fn allowed(
    request: &ResourceRequest,
    view: &View,
    attributes: &AuthorizationAttributes<'_>,
) -> bool {
    let view = request.view_of_rights(view);
    authorization::authorize_at(&request.state, &view, &request.user, attributes).is_ok()
}

/// Checks that the user may `bind` the role or has all its permissions.
fn check_binding(request: &ResourceRequest, view: &View, new: &Value) -> Result<(), Status> {
    let namespace = request.target.namespace.as_str();
    let text = |field: &str| new["roleRef"][field].as_str().unwrap_or_default();
    let (resource, plural, of) = match text("kind") {
        "ClusterRole" => (CLUSTER_ROLES, "clusterroles", ""),
        "Role" => (ROLES, "roles", namespace),
        // Validation rejects other kinds.
        _ => return Ok(()),
    };
    let bind = AuthorizationAttributes {
        verb: "bind",
        group: text("apiGroup"),
        resource: plural,
        namespace,
        name: text("name"),
        ..AuthorizationAttributes::default()
    };
    if allowed(request, view, &bind) {
        return Ok(());
    }
    let role = view.get(resource, of, text("name"));
    let role = role.ok_or_else(|| Status::not_found(GROUP, plural, text("name")))?;
    check_rules_held(request, view, new, &Rule::all_of(&role.value()))
}

/// Checks that the user has the permissions that are to be granted.
///
/// # Errors
/// 403 if the user does not have all of `rules` in the request's namespace.
fn check_rules_held(
    request: &ResourceRequest,
    view: &View,
    new: &Value,
    rules: &[Rule],
) -> Result<(), Status> {
    let view = request.view_of_rights(view);
    let granted =
        request.state.rbac.effective_rules(&view, &request.user, &request.target.namespace);
    let Some(missing) = missing(&granted.rules, rules) else {
        let reason = format!(
            "checking these permissions needs more than {RULE_COMPARISONS_MAX} comparisons; split \
             the role, or ask a user with the verb escalate or bind"
        );
        return Err(forbidden(request, new, &reason));
    };
    if missing.is_empty() {
        return Ok(());
    }
    let shown: BTreeSet<String> = compact(&missing).iter().map(Rule::describe).collect();
    let shown: Vec<String> = shown.into_iter().collect();
    let groups: Vec<String> =
        request.user.groups.iter().map(|group| format!("{group:?}")).collect();
    let mut reason = format!(
        "user {:?} (groups=[{}]) is attempting to grant RBAC permissions not currently held:\n{}",
        request.user.name,
        groups.join(" "),
        shown.join("\n")
    );
    if !granted.missing.is_empty() {
        reason.push_str(&format!("; resolution errors: [{}]", granted.missing.join(", ")));
    }
    Err(forbidden(request, new, &reason))
}

fn forbidden(request: &ResourceRequest, new: &Value, reason: &str) -> Status {
    Status::forbidden(
        &request.kind.group,
        &request.kind.plural,
        metadata::text(new, "name"),
        reason,
    )
}

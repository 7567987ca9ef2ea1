//! The author of a policy or a binding must be allowed to read its parameters, because the
//! policy's messages and mutations can reveal them (Kubernetes: `authz.go` of these kinds).
use crate::admission::request::AdmissionRequest;
use crate::authorization::AuthorizationAttributes;
use crate::kinds::names;
use crate::status::Status;
use crate::typed::admissionregistration_v1::{
    ParamKind, ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use crate::user::UserInfo;
use crate::validation::errors::FieldErrors;
use serde_json::Value;

/// Checks that the author of a policy may read its parameters.
///
/// # Errors
/// 422 if `paramKind` changes, and the user may not get all objects of that kind.
pub(super) fn authorize_policy(
    request: &AdmissionRequest<'_>,
    policy: &Value,
) -> Result<(), Status> {
    let param_kind = |policy| ValidatingAdmissionPolicy::new(policy).spec().param_kind();
    let kind = param_kind(policy);
    if kind.json().is_null() || request.old.is_some_and(|old| param_kind(old).json() == kind.json())
    {
        return Ok(());
    }

    let (group, resource) = resolve(request, kind);
    let all = AuthorizationAttributes {
        verb: "get",
        group,
        resource: &resource,
        namespace: "*",
        name: "*",
        ..AuthorizationAttributes::default()
    };
    if (request.may)(&all) {
        return Ok(());
    }
    let missing = format!(
        "must have \"get\" permission on all objects of the referenced paramKind (kind={}, \
         apiVersion={})",
        kind.kind(),
        kind.api_version()
    );
    refuse(request, "spec.paramKind", &missing)
}

/// `policies` is the resource of the binding's policy.
///
/// # Errors
/// 422 if `paramRef` or `policyName` changes, and the user may not read the parameters.
pub(super) fn authorize_binding(
    request: &AdmissionRequest<'_>,
    binding: &Value,
    policies: &str,
) -> Result<(), Status> {
    let spec = ValidatingAdmissionPolicyBinding::new(binding).spec();
    let reference = spec.param_ref();
    let is_unchanged = request.old.is_some_and(|old| {
        let old = ValidatingAdmissionPolicyBinding::new(old).spec();
        old.param_ref().json() == reference.json() && old.policy_name() == spec.policy_name()
    });
    if reference.json().is_null() || is_unchanged {
        return Ok(());
    }

    let policy = request.cluster.get(policies, "", spec.policy_name());
    let policy = policy.map(|policy| policy.value()).unwrap_or_default();
    let (group, resource) =
        resolve(request, ValidatingAdmissionPolicy::new(&policy).spec().param_kind());
    let verb = if reference.name().is_empty() { "list" } else { "get" };
    let params = AuthorizationAttributes {
        verb,
        group,
        resource: &resource,
        namespace: reference.namespace(),
        name: reference.name(),
        ..AuthorizationAttributes::default()
    };
    if (request.may)(&params) {
        return Ok(());
    }
    let objects = match resource.as_str() {
        "*" => "for all groups, versions and resources",
        _ => "on the object referenced by paramRef",
    };
    refuse(request, "spec.paramRef", &format!("does not have {verb:?} permission {objects}"))
}

/// Returns the group and the plural of a kind, with `*` for a part that is not known.
fn resolve<'a>(request: &AdmissionRequest<'_>, kind: ParamKind<'a>) -> (&'a str, String) {
    if kind.json().is_null() {
        return ("*", "*".into());
    }
    let group = kind.api_version().split_once('/').map_or("", |(group, _)| group);
    let mut built_in = names::builtin().iter();
    if let Some(found) = built_in.find(|one| &*one.group == group && &*one.kind == kind.kind()) {
        return (group, found.plural.to_string());
    }

    // Of two definitions with the same kind, only one has its names accepted.
    let definitions = request.cluster.list("customresourcedefinitions.apiextensions.k8s.io", None);
    let plural = definitions.iter().find_map(|definition| {
        let (plural, own_group) = definition.key.name.split_once('.')?;
        let accepted = || definition.value_at(&["status", "acceptedNames", "kind"]);
        (own_group == group && accepted() == kind.kind()).then_some(plural)
    });
    (group, plural.unwrap_or("*").to_owned())
}

fn refuse(request: &AdmissionRequest<'_>, field: &str, missing: &str) -> Result<(), Status> {
    let UserInfo { name, uid, groups, .. } = request.user;
    let mut errors = FieldErrors::default();
    errors.forbidden(
        field,
        &format!("user &{{{name} {uid} [{}] map[]}} {missing}", groups.join(" ")),
    );
    errors.into_result(request.kind, request.name)
}

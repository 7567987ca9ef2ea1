//! PodSecurity (KEP-2579): applies the policies named by a namespace's labels. `enforce` rejects
//! pods; `warn` and `audit` also report on pod templates. There are no exemptions.
mod baseline;
mod policy;
mod restricted;
#[cfg(test)]
mod tests;
mod violation;

pub use baseline::is_safe_sysctl;

use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use crate::status::{Reason, Status};
use crate::unstructured::{items, text};
use model::object::Object;
use policy::{LevelVersion, NamespacePolicies, SecurityLevel, violations};
use serde_json::Value;
use std::collections::BTreeMap;
use violation::{PodParts, Violation};

/// The label of a namespace that names the level of its pods.
pub const ENFORCE: &str = "pod-security.kubernetes.io/enforce";

pub const PLUGIN: Plugin = Plugin { name: "PodSecurity", admit: None, validate: Some(validate) };

/// Whether the namespace enforces the level `baseline` or `restricted`.
pub(super) fn is_enforced(namespace: &Object) -> bool {
    let level = namespace.facet.label(ENFORCE);
    level.is_some_and(|level| level != "privileged")
}

const PREFIX: &str = "pod-security.kubernetes.io/";
/// Subresources that cannot change a pod's privileges.
const IGNORED_SUBRESOURCES: [&str; 8] =
    ["exec", "attach", "binding", "eviction", "log", "portforward", "proxy", "status"];
/// The maximum number of pods checked when a namespace's policy becomes stricter.
const PODS_CHECKED_MAX: usize = 3_000;

fn validate(
    request: &AdmissionRequest<'_>,
    object: &Value,
    response: &mut AdmissionResponse,
) -> Result<(), Status> {
    if !matches!(request.operation, Operation::Create | Operation::Update) {
        return Ok(());
    }
    match &*request.kind.resource {
        "namespaces" if request.subresource.is_empty() => namespace(request, object, response),
        "pods" if !IGNORED_SUBRESOURCES.contains(&request.subresource) => {
            pod(request, object, response)
        }
        resource if request.subresource.is_empty() => match template(resource, object) {
            Some(template) => evaluate(request, object, template, false, response),
            None => Ok(()),
        },
        _ => Ok(()),
    }
}

/// Returns the pod template of a workload object.
fn template<'a>(resource: &str, object: &'a Value) -> Option<PodParts<'a>> {
    let path = crate::kinds::strategy_of(resource).pod_template?;
    let template = path.split('.').try_fold(object, |value, field| value.get(field))?;
    template.is_object().then(|| pod_parts(template))
}

fn pod_parts(of: &Value) -> PodParts<'_> {
    PodParts { annotations: &of["metadata"]["annotations"], spec: &of["spec"] }
}

fn pod(
    request: &AdmissionRequest<'_>,
    object: &Value,
    response: &mut AdmissionResponse,
) -> Result<(), Status> {
    match request.old {
        Some(old)
            if request.operation == Operation::Update && !is_significant_update(old, object) =>
        {
            Ok(())
        }
        _ => evaluate(request, object, pod_parts(object), true, response),
    }
}

/// Whether a pod update needs a new check: it changes images, seccomp annotations or ephemeral
/// containers.
fn is_significant_update(old: &Value, new: &Value) -> bool {
    const LISTS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];
    let annotation = |pod: &Value, name: &str| super::request::annotation(pod, name).to_owned();
    let other = |name: &str| annotation(old, name) != annotation(new, name);
    let images = |pod: &Value, list: &str| -> BTreeMap<String, String> {
        let all = items(&pod["spec"], list).iter();
        all.map(|container| {
            (text(container, "name").to_owned(), text(container, "image").to_owned())
        })
        .collect()
    };
    let seccomp =
        |name: &String| other(&format!("container.seccomp.security.alpha.kubernetes.io/{name}"));
    other("seccomp.security.alpha.kubernetes.io/pod")
        || LISTS.iter().any(|list| {
            images(old, list) != images(new, list) || images(new, list).keys().any(seccomp)
        })
}

fn evaluate(
    request: &AdmissionRequest<'_>,
    object: &Value,
    pod: PodParts<'_>,
    enforced: bool,
    response: &mut AdmissionResponse,
) -> Result<(), Status> {
    let Some(namespace) = request.cluster.get("namespaces", "", request.namespace) else {
        return Ok(());
    };
    if !namespace.facet.labels.iter().any(|(name, _)| name.starts_with(PREFIX)) {
        return Ok(());
    }
    let (policies, errors) = NamespacePolicies::of(&namespace.value()["metadata"]["labels"]);
    if let Some(first) = errors.first() {
        let message = format!("Failed to parse policy: {}: {}", first.field, first.message);
        response.audit.insert(format!("{PREFIX}error"), message);
    }
    if enforced {
        response.audit.insert(format!("{PREFIX}enforce-policy"), policies.enforce.to_string());
    }
    let against = |policy: LevelVersion| {
        let found = violations(policy, pod);
        (!found.is_empty())
            .then(|| format!("violate PodSecurity \"{policy}\": {}", describe(&found)))
    };
    if let Some(message) = against(policies.audit) {
        response.audit.insert(format!("{PREFIX}audit-violations"), format!("would {message}"));
    }
    if let Some(message) = against(policies.enforce)
        && enforced
    {
        return Err(request.forbidden(object, &message.replacen("violate", "violates", 1)));
    }
    response.warnings.extend(against(policies.warn).map(|message| format!("would {message}")));
    Ok(())
}

/// Joins the violations as `reason (detail), ...`.
fn describe(violations: &[Violation]) -> String {
    let one = |violation: &Violation| match violation.detail.as_str() {
        "" => violation.reason.clone(),
        detail => format!("{} ({detail})", violation.reason),
    };
    violations.iter().map(one).collect::<Vec<_>>().join(", ")
}

/// Validates a namespace's policy labels. If the policy becomes stricter, warns about existing pods
/// that violate it.
fn namespace(
    request: &AdmissionRequest<'_>,
    object: &Value,
    response: &mut AdmissionResponse,
) -> Result<(), Status> {
    let (new, errors) = NamespacePolicies::of(&object["metadata"]["labels"]);
    let old = request.old.map(|old| NamespacePolicies::of(&old["metadata"]["labels"]));
    if !errors.is_empty() && old.as_ref().is_none_or(|(_, before)| *before != errors) {
        let shown: Vec<String> =
            errors.iter().map(|cause| format!("{}: {}", cause.field, cause.message)).collect();
        let shown =
            if shown.len() == 1 { shown.concat() } else { format!("[{}]", shown.join(", ")) };
        let name = text(&object["metadata"], "name");
        let mut status =
            Status::new(422, Reason::Invalid, format!("Namespace \"{name}\" is invalid: {shown}"));
        status.causes = errors;
        return Err(status.about("", "Namespace", name));
    }
    let Some((old, _)) = old else { return Ok(()) };
    let new = new.enforce;
    let old = old.enforce;
    let laxer = new.version == old.version && new.level <= old.level;
    if new != old && new.level != SecurityLevel::Privileged && !laxer {
        response.warnings.extend(warn_about_existing_pods(
            request,
            text(&object["metadata"], "name"),
            new,
        ));
    }
    Ok(())
}

/// Returns warnings that name the pods in `namespace` which violate `policy`.
fn warn_about_existing_pods(
    request: &AdmissionRequest<'_>,
    namespace: &str,
    policy: LevelVersion,
) -> Vec<String> {
    let pods = request.cluster.list("pods", Some(namespace));
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for pod in pods.iter().take(PODS_CHECKED_MAX) {
        let reasons = violations(policy, pod_parts(&pod.value()))
            .into_iter()
            .map(|violation| violation.reason);
        let reasons: Vec<String> = reasons.collect();
        if !reasons.is_empty() {
            found.entry(reasons.join(", ")).or_default().push(pod.key.name.to_string());
        }
    }
    let mut warnings = Vec::new();
    if pods.len() > PODS_CHECKED_MAX {
        let all = pods.len();
        let some = PODS_CHECKED_MAX;
        warnings.push(format!(
            "new PodSecurity enforce level only checked against the first {some} of {all} existing \
             pods"
        ));
    }
    if !found.is_empty() {
        warnings.push(format!(
            "existing pods in namespace \"{namespace}\" violate the new PodSecurity enforce level \
             \"{policy}\""
        ));
    }
    let mut lines: Vec<String> = found
        .iter()
        .map(|(reasons, names)| match names.as_slice() {
            [only] => format!("{only}: {reasons}"),
            [first, _] => format!("{first} (and 1 other pod): {reasons}"),
            [first, others @ ..] => format!("{first} (and {} other pods): {reasons}", others.len()),
            [] => reasons.clone(),
        })
        .collect();
    lines.sort();
    warnings.extend(lines);
    warnings
}

//! SelfSubjectRulesReview: the user's RBAC rules in a namespace. The Node authorizer's permissions
//! depend on pods and are not listed.
use crate::authorization::history;
use crate::resource::ResourceRequest;
use api::rbac::rule::Rule;
use api::status::Status;
use serde_json::{Value, json};

/// The status of a SelfSubjectRulesReview.
///
/// # Errors
/// 400 without a namespace.
pub(super) fn evaluate(request: &ResourceRequest, spec: &Value) -> Result<Value, Status> {
    let namespace = spec["namespace"].as_str().unwrap_or_default();
    if namespace.is_empty() {
        return Err(Status::bad_request("no namespace on request"));
    }
    let view = request.view();
    let mut effective = request.state.rbac.effective_rules(&view, &request.user, namespace);
    if request.past.is_some() {
        effective.rules = history::restrict_rules(
            &request.state,
            &view,
            &request.user,
            namespace,
            effective.rules,
        );
    }
    let of = |keep: fn(&Rule) -> bool, fields: &[&str]| -> Vec<Value> {
        let rules = effective.rules.iter().filter(|rule| keep(rule)).map(Rule::to_value);
        let only = |mut rule: Value| {
            if let Some(object) = rule.as_object_mut() {
                object.retain(|field, _| fields.contains(&field.as_str()));
            }
            rule
        };
        rules.map(only).collect()
    };
    let resources = of(
        |rule| !rule.resources.is_empty(),
        &["verbs", "apiGroups", "resources", "resourceNames"],
    );
    let paths = of(|rule| !rule.paths.is_empty(), &["verbs", "nonResourceURLs"]);
    let node = request.user.node().is_some();
    let mut status =
        json!({"resourceRules": resources, "nonResourceRules": paths, "incomplete": node});
    let mut errors = effective.missing;
    if node {
        errors.insert(0, "node authorizer does not support user rule resolution".into());
    }
    match &errors[..] {
        [] => {}
        [one] => status["evaluationError"] = one.as_str().into(),
        many => status["evaluationError"] = format!("[{}]", many.join(", ")).into(),
    }
    Ok(status)
}

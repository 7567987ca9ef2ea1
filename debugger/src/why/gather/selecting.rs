//! Finds the custom objects that select a pod by its labels. The program that reads such an object
//! may do anything to the pod, as a service mesh or a chaos experiment does.
use crate::limits::WHY_DEPTH_MAX;
use crate::why::gather::edit;
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::content;
use crate::why::gather::log_reader::LogReader;
use api::selector::LabelSelector;
use model::object::Object;
use model::revision::Revision;
use serde_json::Value;
use store::history::query::Scope;

/// The edits of custom objects after `after` that are still in effect.
pub(crate) fn custom_edits(log: LogReader<'_>, after: Revision) -> Vec<Edit> {
    let kinds = log.past.kinds;
    let is_custom = |resource: &str| kinds.by_resource(resource).is_some_and(|kind| kind.custom());
    if !kinds.iter().any(|kind| kind.custom()) {
        return Vec::new();
    }
    let wanted = |object: &Object| is_custom(&object.key.resource);
    let mut edits = edit::matching(log, Scope::default(), after, log.revision, &wanted);
    edits.retain(|edit| {
        !edit.changes_only(|path| path.starts_with("metadata")) && edit.is_in_effect(log)
    });
    edits
}

/// Whether the object selects the pod, before the edit or after it. One of another namespace must
/// name that of the pod.
pub(crate) fn selects(log: LogReader<'_>, edit: &Edit, pod: &Object) -> bool {
    let namespace = &pod.key.namespace;
    edit.old.iter().chain([edit.object()]).any(|version| {
        let spec = &content(log, version)["spec"];
        let is_near = ["", namespace].contains(&&*version.key.namespace)
            || spec.to_string().contains(&format!("\"{namespace}\""));
        is_near && has_selector(spec, false, pod, WHY_DEPTH_MAX)
    })
}

/// No schema says what a selector is, so any field counts below one that is named like one.
fn has_selector(value: &Value, is_selector: bool, pod: &Object, depth: usize) -> bool {
    let Some(depth) = depth.checked_sub(1) else { return false };
    match value {
        Value::Array(items) => items.iter().any(|item| has_selector(item, is_selector, pod, depth)),
        Value::Object(fields) => {
            let are_labels = !fields.is_empty() && fields.values().all(Value::is_string);
            let selector = match fields.get("matchExpressions") {
                Some(_) => LabelSelector::of(value).ok(),
                None => are_labels.then(|| LabelSelector::of_map(value)),
            };
            (is_selector && selector.is_some_and(|selector| selector.matches(&pod.facet)))
                || fields.iter().any(|(name, inner)| {
                    let name = name.to_lowercase();
                    let is_named = name.contains("selector") || name.ends_with("label");
                    has_selector(inner, is_selector || is_named, pod, depth)
                })
        }
        Value::String(text) if is_selector && text.contains('=') => {
            LabelSelector::parse(text).is_ok_and(|selector| selector.matches(&pod.facet))
        }
        _ => false,
    }
}

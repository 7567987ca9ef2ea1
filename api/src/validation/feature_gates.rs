//! The fields and values behind the feature gates that Kubernetes 1.36 has off by default
//! (Kubernetes: `dropDisabledFields` of each strategy, and the options of its validation).
//!
//! `data/feature_gates.tsv` has a line for each: gate, storage resource, field, action and text.
//! `pods+templates` also means each kind's pod template, and `pattern` describes the field.
//!
//! | action | a client's write | the text |
//! |---|---|---|
//! | `drop` | loses the field, and gets a warning | what to do instead |
//! | `refuse` | gets 422 | the detail of the error |
//! | `on` | keeps the field, because Rutter implements the feature | what Rutter does |
//!
//! As in Kubernetes, an object that already uses a gate may keep doing so. Unlike there, the
//! writes of controllers are not gated, so a stored template still gives pods after an upgrade.
//!
//! Three gates only relax a rule, which the kind's validation keeps: `HPAScaleToZero`,
//! `MutablePVNodeAffinity` and `UserNamespacesHostNetworkSupport`.
mod pattern;

use crate::kind::Kind;
use crate::kinds;
use crate::status::CauseReason;
use crate::validation::errors::{FieldErrors, RuleSet};
use pattern::{Pattern, Use};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::LazyLock;

static TABLE: &str = include_str!("../../data/feature_gates.tsv");

/// The lines of each storage resource. Those of pods are repeated for each kind with a template.
static FIELDS: LazyLock<BTreeMap<&str, Vec<GatedField>>> = LazyLock::new(|| {
    let mut fields = BTreeMap::<_, Vec<_>>::new();
    for line in TABLE.lines().skip(1) {
        let (resource, field) = GatedField::read(line).expect("each line of the table is valid");
        let without_suffix = resource.strip_suffix("+templates");
        if without_suffix.is_some() {
            for (owner, template) in templates() {
                let pattern = field.pattern.below(template);
                fields.entry(owner).or_default().push(GatedField { pattern, ..field });
            }
        }
        fields.entry(without_suffix.unwrap_or(resource)).or_default().push(field);
    }
    fields
});

/// Removes from `new` the fields that Kubernetes drops, and returns a warning for each line of the
/// table that concerns the object. `old` is the stored object of an update.
pub fn drop_disabled(
    kind: &Kind,
    old: Option<&Value>,
    new: &mut Value,
    rules: RuleSet,
) -> Vec<String> {
    let fields = fields_of(kind);
    let mut warnings = Vec::new();
    for field in fields {
        let is_relevant = match field.action {
            GateAction::Drop => true,
            // Only the author of a manifest that is meant for Kubernetes needs to know.
            GateAction::On => rules == RuleSet::Kubernetes,
            GateAction::Refuse => false,
        };
        if !is_relevant {
            continue;
        }
        let Some(Use { path, .. }) = field.pattern.uses(new).into_iter().next() else { continue };

        let GatedField { gate, text, .. } = field;
        warnings.push(if field.action == GateAction::On {
            format!("{path}: Kubernetes drops it unless the feature gate {gate} is on; {text}")
        } else if is_in_use(fields, gate, old) {
            format!("{path}: has no effect, because the feature gate {gate} is off: {text}")
        } else {
            field.pattern.remove(new);
            format!("{path}: dropped, because the feature gate {gate} is off: {text}")
        });
    }
    warnings
}

/// Adds an error for each value of `new` that Kubernetes refuses.
pub(crate) fn validate(kind: &Kind, old: Option<&Value>, new: &Value, errors: &mut FieldErrors) {
    let fields = fields_of(kind);
    for field in fields.iter().filter(|field| field.action == GateAction::Refuse) {
        let uses = field.pattern.uses(new);
        if uses.is_empty() || is_in_use(fields, field.gate, old) {
            continue;
        }
        for Use { path, value } in uses {
            let what = format!("Unsupported value: {value}");
            errors.add(CauseReason::FieldValueNotSupported, &what, path, field.text);
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GateAction {
    Drop,
    Refuse,
    On,
}

/// One line of the table.
struct GatedField {
    gate: &'static str,
    pattern: Pattern,
    action: GateAction,
    text: &'static str,
}

impl GatedField {
    /// Returns the storage resource and the rest of `line`, or `None` if it is malformed.
    fn read(line: &'static str) -> Option<(&'static str, Self)> {
        let cells: Vec<&str> = line.split('\t').collect();
        let [gate, resource, field, action, text] = cells[..] else { return None };
        let action = match action {
            "drop" => GateAction::Drop,
            "refuse" => GateAction::Refuse,
            "on" => GateAction::On,
            _ => return None,
        };
        Some((resource, Self { gate, pattern: Pattern::new(field), action, text }))
    }
}

/// Returns the path of the pod template for each storage resource that has one.
fn templates() -> BTreeMap<&'static str, &'static str> {
    let strategies = kinds::builtin().iter().map(kinds::strategy);
    strategies.filter_map(|strategy| Some((strategy.resource, strategy.pod_template?))).collect()
}

fn fields_of(kind: &Kind) -> &'static [GatedField] {
    FIELDS.get(&*kind.resource).map_or(&[], Vec::as_slice)
}

/// Whether the stored object has any field or value of `gate`.
fn is_in_use(fields: &[GatedField], gate: &str, old: Option<&Value>) -> bool {
    let Some(old) = old else { return false };
    fields.iter().any(|field| field.gate == gate && !field.pattern.uses(old).is_empty())
}

#[cfg(test)]
mod tests;

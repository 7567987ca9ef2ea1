//! The rule for all kinds that have none of their own: it reads their conditions.
use crate::limits::WHY_NAMES_MAX;
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::finding::ObjectState;
use crate::why::gather::log_reader::WORKLOADS;
use crate::why::gather::problem::Problem;
use api::facts::FactKind;
use api::typed::ConditionStatus;
use api::typed::meta_v1::Condition;
use model::object::Object;
use std::sync::Arc;

/// Parts of the types of conditions that are false while an object is healthy.
const NEGATIVE: [&str; 11] = [
    "Dangling",
    "Degraded",
    "Error",
    "Fail",
    "Limited",
    "Paused",
    "Pressure",
    "Reconciling",
    "Stalled",
    "Suspended",
    "Unavailable",
];

pub(super) fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    if !report(diagnosis, object, Problem::Other) {
        diagnosis.state(&object.key, ObjectState::Unremarkable);
    }
    let owned = diagnosis.log.owned_by(object);
    owned.filter(|it| WORKLOADS.contains(&&*it.key.resource)).cloned().collect()
}

/// Reports the conditions that show a problem, and returns whether there is one.
pub(super) fn report(diagnosis: &mut Diagnosis<'_>, object: &Object, problem: Problem) -> bool {
    report_if(diagnosis, object, problem, is_bad)
}

/// Reports the failures of a deletion.
pub(super) fn report_failures(diagnosis: &mut Diagnosis<'_>, object: &Object) {
    report_if(diagnosis, object, Problem::Deletion, |one| one.status().is_true() && is_bad(one));
}

fn report_if(
    diagnosis: &mut Diagnosis<'_>,
    object: &Object,
    problem: Problem,
    is_bad: fn(Condition<'_>) -> bool,
) -> bool {
    let conditions = diagnosis.log.decode_at(object, &["status", "conditions"]);
    let conditions = conditions.as_array().into_iter().flatten().map(Condition::new);
    let bad: Vec<_> = conditions.filter(|one| is_bad(*one)).take(WHY_NAMES_MAX).collect();
    for condition in &bad {
        let name = condition.r#type().into();
        let status = condition.status().as_str().into();
        let details = [condition.message(), condition.reason()];
        let message = diagnosis.quote(details.iter().find(|text| !text.is_empty()).unwrap_or(&""));
        diagnosis.report(&object.key, problem, ObjectState::BadCondition { name, status, message });
    }
    !bad.is_empty()
}

fn is_bad(condition: Condition<'_>) -> bool {
    // Most facts are only warnings, and one that is false has ended. `facts.rs` reads them.
    if FactKind::of_condition(condition.r#type()).is_some() {
        return false;
    }
    // The node works, and its firewall may close these ports on purpose.
    if condition.r#type() == "FirewallClosesPorts" {
        return false;
    }
    if NEGATIVE.iter().any(|word| condition.r#type().contains(word)) {
        condition.status().is_true()
    } else {
        matches!(condition.status(), ConditionStatus::False | ConditionStatus::Unknown)
    }
}

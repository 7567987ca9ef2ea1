//! Evaluates `spec.successPolicy` (KEP-3998), which lets a Job succeed before all its indexes have.
use super::indexes::Indexes;
use api::typed::batch_v1::{Job, SuccessPolicyRule};

/// The condition reason of a Job that met its success policy.
pub(super) const REASON: &str = "SuccessPolicy";

/// Returns Kubernetes' message for the first rule that is met. `done` holds the succeeded indexes
/// below `end`.
pub(super) fn met(job: Job<'_>, done: &Indexes, end: usize) -> Option<String> {
    if done.is_empty() {
        return None;
    }
    let mut rules = job.spec().success_policy().rules().iter();
    let index = rules.position(|rule| is_met(rule, done, end))?;
    Some(format!("Matched rules at index {index}"))
}

/// Whether all indexes that the rule names have succeeded, or `succeededCount` of them. A rule that
/// names no indexes counts all.
fn is_met(rule: SuccessPolicyRule<'_>, done: &Indexes, end: usize) -> bool {
    let count = rule.succeeded_count().and_then(|count| usize::try_from(count).ok());
    let enough = |succeeded: usize| count.is_some_and(|count| succeeded >= count);

    // An empty list differs from a missing one: it never matches.
    let named = SuccessPolicyRule::FIELD.succeeded_indexes().json(rule.json());
    let Some(named) = named.as_str() else { return enough(done.len()) };
    let named = Indexes::read(named, end);
    // This is the size of the intersection of the two sets.
    let succeeded = named.len() + done.len() - named.clone().union(done).len();
    !named.is_empty() && (succeeded == named.len() || enough(succeeded))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn rules_match_by_succeeded_indexes_and_succeeded_count() {
        let done = Indexes::read("0,2,3", 5);
        for (rules, want) in [
            (json!([{"succeededCount": 3}]), Some(0)),
            (json!([{"succeededCount": 4}]), None),
            (json!([{"succeededIndexes": "0,2-3"}]), Some(0)),
            (json!([{"succeededIndexes": "0-3"}]), None),
            (json!([{"succeededIndexes": "0-3", "succeededCount": 3}]), Some(0)),
            (json!([{"succeededIndexes": "1-3", "succeededCount": 3}]), None),
            // Indexes out of range are ignored. A rule with only such indexes never matches.
            (json!([{"succeededIndexes": "2,7-9"}]), Some(0)),
            (json!([{"succeededIndexes": "7-9"}]), None),
            (json!([{"succeededIndexes": "1"}, {"succeededCount": 1}]), Some(1)),
            (json!([]), None),
        ] {
            let job = json!({"spec": {"successPolicy": {"rules": rules}}});
            let want = want.map(|index: usize| format!("Matched rules at index {index}"));
            assert_eq!(met(Job::new(&job), &done, 5), want, "{job}");
        }
        let job = json!({"spec": {"successPolicy": {"rules": [{"succeededCount": 0}]}}});
        assert_eq!(met(Job::new(&job), &Indexes::default(), 5), None);
    }
}

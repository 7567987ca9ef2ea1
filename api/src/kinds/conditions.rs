//! Reads and sets `status.conditions` of any kind.
use crate::unstructured::{items, set, text};
use model::revision::Millis;
use serde_json::{Value, json};

/// The desired value of a condition.
#[derive(Clone, Copy, Debug)]
pub struct StatusCondition<'a> {
    pub kind: &'a str,
    /// `True`, `False` or `Unknown`.
    pub status: &'a str,
    pub reason: &'a str,
    pub message: &'a str,
}

/// The condition of type `kind`.
pub fn find<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    object["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == kind)
}

/// Whether the condition of type `kind` has status `True`.
pub fn is_true(object: &Value, kind: &str) -> bool {
    find(object, kind).is_some_and(|condition| condition["status"] == "True")
}

/// Sets a condition. `lastTransitionTime` changes only when the status changes. An equal condition
/// is left untouched, so repeating the call changes nothing. `update_time` also sets
/// `lastUpdateTime`, which Deployments have.
pub fn put(object: &mut Value, wanted: StatusCondition<'_>, now: Millis, update_time: bool) {
    let old = find(object, wanted.kind);
    let same = |field: &str, want: &str| old.is_some_and(|old| text(old, field) == want);
    if same("/status", wanted.status)
        && same("/reason", wanted.reason)
        && same("/message", wanted.message)
    {
        return;
    }
    let since = match old {
        Some(old) if same("/status", wanted.status) => text(old, "/lastTransitionTime").to_owned(),
        _ => now.rfc3339(),
    };
    let mut condition = build(object, wanted, &since);
    if update_time {
        condition["lastUpdateTime"] = now.rfc3339().into();
    }
    let mut conditions = items(object, "/status/conditions").to_vec();
    match conditions.iter_mut().find(|condition| text(condition, "/type") == wanted.kind) {
        Some(existing) => *existing = condition,
        None => conditions.push(condition),
    }
    set(object, &["status", "conditions"], conditions);
}

/// Sets a pod condition with explicit times, as scheduling and eviction do. Unlike [`put`], it
/// always writes, includes `lastProbeTime` (null for `None`), and moves the condition to the end of
/// the list.
pub fn replace(
    pod: &mut Value,
    wanted: StatusCondition<'_>,
    since: Millis,
    probed: Option<Millis>,
) {
    let mut condition = build(pod, wanted, &since.rfc3339());
    condition["lastProbeTime"] = probed.map(Millis::rfc3339).into();
    let others = pod["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|old| old["type"] != wanted.kind);
    let conditions: Vec<Value> = others.cloned().chain([condition]).collect();
    set(pod, &["status", "conditions"], conditions);
}

/// Sets only the `lastUpdateTime` of a condition.
pub fn touch(object: &mut Value, kind: &str, now: Millis) {
    let mut conditions = items(object, "/status/conditions").to_vec();
    for condition in conditions.iter_mut().filter(|condition| text(condition, "/type") == kind) {
        condition["lastUpdateTime"] = now.rfc3339().into();
    }
    set(object, &["status", "conditions"], conditions);
}

fn build(object: &Value, wanted: StatusCondition<'_>, since: &str) -> Value {
    let mut condition =
        json!({"type": wanted.kind, "status": wanted.status, "lastTransitionTime": since});
    for (field, text) in [("reason", wanted.reason), ("message", wanted.message)] {
        if !text.is_empty() {
            condition[field] = text.into();
        }
    }
    // A pod's conditions record the generation that they describe (KEP-5067).
    if let Some(generation) = object["metadata"]["generation"].as_u64()
        && object["kind"] == "Pod"
    {
        condition["observedGeneration"] = generation.into();
    }
    condition
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_pod_condition_comes_last_and_has_probe_time_and_generation() {
        let conditions = json!([{"type": "A", "status": "False", "reason": "Old"}, {"type": "B"}]);
        let mut pod = json!({
            "kind": "Pod",
            "metadata": {"generation": 2},
            "status": {"conditions": conditions},
        });
        replace(
            &mut pod,
            StatusCondition { kind: "A", status: "True", reason: "", message: "" },
            Millis(1_000),
            None,
        );
        let expected = json!({
            "type": "A", "status": "True", "observedGeneration": 2, "lastProbeTime": null,
            "lastTransitionTime": "1970-01-01T00:00:01Z",
        });
        assert_eq!(pod["status"]["conditions"], json!([{"type": "B"}, expected]));
    }

    #[test]
    fn transition_time_moves_only_with_the_status() {
        let mut object = json!({});
        let mut wanted =
            StatusCondition { kind: "Ready", status: "True", reason: "A", message: "" };
        put(&mut object, wanted, Millis(1_000), false);
        wanted.reason = "B";
        put(&mut object, wanted, Millis(9_000), false);
        let condition = find(&object, "Ready").expect("it was set");
        assert_eq!(
            (text(condition, "/reason"), text(condition, "/lastTransitionTime")),
            ("B", "1970-01-01T00:00:01Z")
        );
        wanted.status = "False";
        put(&mut object, wanted, Millis(9_000), false);
        assert!(!is_true(&object, "Ready"));
        assert_eq!(
            text(find(&object, "Ready").expect("set"), "/lastTransitionTime"),
            "1970-01-01T00:00:09Z"
        );
    }
}

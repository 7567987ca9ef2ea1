//! Tests of PodGroups, Workloads and a pod's reference to its group.
use super::{changed, created, fields, pod};
use serde_json::{Value, json};

fn group(policy: &Value) -> Value {
    json!({"metadata": {"name": "g", "resourceVersion": "1"}, "spec": {"schedulingPolicy": policy}})
}

#[test]
fn a_group_has_one_policy_that_never_changes() {
    let basic = json!({"basic": {}});
    let gang = json!({"gang": {"minCount": 2}});
    for (policy, invalid) in [
        (&basic, ""),
        (&gang, ""),
        (&json!({}), "spec.schedulingPolicy"),
        (&json!({"basic": {}, "gang": {"minCount": 2}}), "spec.schedulingPolicy"),
        (&json!({"gang": {}}), "spec.schedulingPolicy.gang.minCount"),
        (&json!({"gang": {"minCount": -1}}), "spec.schedulingPolicy.gang.minCount"),
    ] {
        assert_eq!(fields(created("PodGroup", group(policy))).concat(), invalid, "{policy}");
    }
    assert_eq!(
        fields(changed("PodGroup", &group(&basic), &group(&gang))),
        ["spec.schedulingPolicy"]
    );
}

#[test]
fn a_workload_has_one_to_eight_templates_with_distinct_names() {
    let list = "spec.podGroupTemplates";
    for (names, invalid) in
        [("abcdefgh", ""), ("", list), ("abcdefghi", list), ("aa", "spec.podGroupTemplates[1]")]
    {
        let templates: Value = names
            .chars()
            .map(|name| json!({"name": name, "schedulingPolicy": {"basic": {}}}))
            .collect();
        let workload = json!({"metadata": {"name": "w"}, "spec": {"podGroupTemplates": templates}});
        assert_eq!(fields(created("Workload", workload)).concat(), invalid, "{names}");
    }
}

#[test]
fn a_pod_names_its_group() {
    let field = "spec.schedulingGroup.podGroupName";
    for (group, invalid) in [
        (json!({"podGroupName": "g"}), ""),
        (json!({"podGroupName": "G"}), field),
        (json!({}), field),
    ] {
        let mut pod = pod(json!([{"name": "c", "image": "i"}]));
        pod["spec"]["schedulingGroup"] = group;
        assert_eq!(fields(created("Pod", pod)).concat(), invalid);
    }
}

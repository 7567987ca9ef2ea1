//! Tests of the status of a ValidatingAdmissionPolicy.
use crate::cluster::Cluster;
use api::typed::admissionregistration_v1::ValidatingAdmissionPolicy as Policy;
use serde_json::json;

#[test]
fn a_policy_gets_warnings_for_the_kinds_that_it_names() {
    for (resource, expression, wanted) in [
        ("deployments", "object.spec == oldObject.spec && object.kind == params.data.a", ""),
        ("deployments", "object.spec.replicas > '1'", "applied to '(int, string)'"),
        ("deployments", "variables.count == params.data.a", "applied to '(int, string)'"),
        ("daemonsets", "object.spec.replicas > 1", "Kind=DaemonSet: ERROR: <input>:1:12: undef"),
        ("*", "object.spec.replicas > '1'", ""),
    ] {
        let rule = json!({"apiGroups": ["apps"], "apiVersions": ["v1"], "resources": [resource]});
        let policy = json!({
            "apiVersion": Policy::API_VERSION, "kind": Policy::KIND, "metadata": {"name": "p"},
            "spec": {
                "matchConstraints": {"resourceRules": [rule]},
                "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
                "variables": [{"name": "count", "expression": "object.spec.replicas"}],
                "validations": [{"expression": expression}],
            },
        });
        let mut cluster = Cluster::new(0);
        cluster.create(Policy::RESOURCE, policy);
        cluster.settle();
        let policy = cluster.get(Policy::RESOURCE, "", "p").expect("the policy");
        let checked = policy["status"]["typeChecking"].to_string();
        assert!(checked.contains(wanted), "{checked}");
        assert_eq!(checked == "{}", wanted.is_empty(), "{checked}");
    }
}

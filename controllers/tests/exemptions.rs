//! A rule that covers a write which Rutter makes without admission gets a warning. The cases are
//! generated from the list of exemptions.
use api::admission::exemptions::{EXEMPTIONS, warning};
use serde_json::json;

/// The warnings about one rule, for each of the four kinds that have rules.
fn warnings(group: &str, resource: &str, operation: &str) -> [String; 4] {
    let rules = json!([{
        "apiGroups": [group], "apiVersions": ["*"], "resources": [resource],
        "operations": [operation],
    }]);
    let webhooks = json!({"webhooks": [{"rules": []}, {"rules": rules}]});
    let policy = json!({"spec": {"matchConstraints": {"resourceRules": rules}}});
    let objects = [
        ("mutatingwebhookconfigurations", &webhooks),
        ("validatingwebhookconfigurations", &webhooks),
        ("mutatingadmissionpolicies", &policy),
        ("validatingadmissionpolicies", &policy),
    ];
    objects.map(|(plural, object)| {
        warning(&format!("{plural}.admissionregistration.k8s.io"), object).unwrap_or_default()
    })
}

#[test]
fn a_rule_for_each_exempt_write_gets_a_warning() {
    for exemption in EXEMPTIONS {
        assert!(exemption.kinds().next().is_some(), "{exemption:?}");
        // No rule applies to this group, as in Kubernetes.
        for kind in exemption.kinds().filter(|kind| &*kind.group != "admissionregistration.k8s.io")
        {
            let resource = format!("{}/{}", kind.plural, exemption.subresource);
            for operation in exemption.operations {
                let named =
                    warnings(&kind.group, resource.trim_end_matches('/'), operation.as_str());
                for warning in named.iter().chain(&warnings("*", "*/*", "*")) {
                    assert!(warning.contains(exemption.writes), "{resource}: {warning:?}");
                }
            }
        }
    }
}

#[test]
fn a_rule_that_sees_all_its_writes_gets_no_warning() {
    for (group, resource, operation) in [
        ("", "pods", "CREATE"),
        ("", "pods/binding", "CREATE"),
        ("apps", "deployments", "*"),
        ("example.com", "*/*", "*"),
    ] {
        assert_eq!(warnings(group, resource, operation).concat(), "", "{resource}");
    }
}

#[test]
fn the_page_of_differences_lists_each_exemption() {
    let page = include_str!("../../docs/reference/differences.md");
    for exemption in EXEMPTIONS {
        assert!(page.contains(exemption.writes), "{exemption:?}");
    }
}

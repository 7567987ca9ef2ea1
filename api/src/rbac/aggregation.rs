//! Computes the rules of an aggregated ClusterRole: the union of the ClusterRoles that its
//! `aggregationRule` selects. A controller keeps the stored role up to date.
use crate::selector::LabelSelector;
use serde_json::Value;
use std::collections::BTreeSet;

/// Returns the selectors of a role's `aggregationRule`, or `None` if it has no selectors or one is
/// invalid.
#[must_use]
pub fn selectors(role: &Value) -> Option<Vec<LabelSelector>> {
    let selectors = role.get("aggregationRule")?.get("clusterRoleSelectors")?.as_array()?;
    let selectors: Vec<LabelSelector> =
        selectors.iter().map(LabelSelector::of).collect::<Result<_, _>>().ok()?;
    (!selectors.is_empty()).then_some(selectors)
}

/// Returns the rules of `roles` without duplicates. The caller orders `roles` by selector, then by
/// name.
pub fn union(roles: impl Iterator<Item = Value>) -> Vec<Value> {
    let mut rules = Vec::new();
    let mut seen = BTreeSet::new();
    for mut role in roles {
        let Some(Value::Array(more)) = role.get_mut("rules").map(Value::take) else { continue };
        for rule in more {
            if seen.insert(rule.to_string()) {
                rules.push(rule);
            }
        }
    }
    rules
}

/// Returns the aggregated rules of `role`. `roles` are all ClusterRoles, sorted by name.
#[must_use]
pub fn rules(role: &Value, roles: &[Value]) -> Option<Vec<Value>> {
    let name = &role["metadata"]["name"];
    let selectors = selectors(role)?;
    let selected = selectors.iter().flat_map(|selector| {
        let fits = move |other: &&Value| {
            other["metadata"]["name"] != *name && selector.matches_map(&other["metadata"]["labels"])
        };
        roles.iter().filter(fits).cloned()
    });
    Some(union(selected))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn aggregation_deduplicates_rules_and_skips_the_role_itself() {
        let rule = |verb: &str| json!({"verbs": [verb], "apiGroups": [""], "resources": ["pods"]});
        let role = |name: &str, rules: Value| {
            json!({
                "metadata": {"name": name, "labels": {"to": "x"}},
                "rules": rules,
            })
        };
        let mut whole = role("b", json!([rule("delete")]));
        whole["aggregationRule"] = json!({"clusterRoleSelectors": [{"matchLabels": {"to": "x"}}]});
        let roles = [
            role("a", json!([rule("get"), rule("list")])),
            whole.clone(),
            role("c", json!([rule("list")])),
        ];
        assert_eq!(rules(&whole, &roles), Some(vec![rule("get"), rule("list")]));
        assert_eq!(rules(&roles[0], &roles), None);
        whole["aggregationRule"]["clusterRoleSelectors"] =
            json!([{"matchExpressions": [{"key": "to", "operator": "Never"}]}]);
        assert_eq!(rules(&whole, &roles), None, "an invalid selector changes nothing");
    }
}

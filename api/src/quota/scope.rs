//! Parses the `scopes` and `scopeSelector` of a quota. A kind's `UsageEvaluator` matches objects
//! against them.
use serde_json::Value;

/// One requirement of a scope selector. An item of `scopes` has the operator `Exists`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    pub name: String,
    pub operator: String,
    pub values: Vec<String>,
}

impl Scope {
    /// Whether the requirement holds for an object that has the `class`, or none.
    pub(crate) fn selects(&self, class: Option<&str>) -> bool {
        let listed = self.values.iter().any(|value| Some(value.as_str()) == class);
        match self.operator.as_str() {
            "In" => listed,
            "NotIn" => !listed,
            "Exists" => class.is_some(),
            "DoesNotExist" => class.is_none(),
            _ => false,
        }
    }
}

/// The scopes of a quota's spec.
pub(super) fn read(spec: &Value) -> Vec<Scope> {
    let texts = |list: &Value| -> Vec<String> {
        list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let plain = texts(&spec["scopes"]).into_iter();
    let plain = plain.map(|name| Scope { name, operator: "Exists".into(), values: Vec::new() });
    let selected =
        spec["scopeSelector"]["matchExpressions"].as_array().into_iter().flatten().map(|one| {
            Scope {
                name: one["scopeName"].as_str().unwrap_or_default().to_owned(),
                operator: one["operator"].as_str().unwrap_or_default().to_owned(),
                values: texts(&one["values"]),
            }
        });
    plain.chain(selected).collect()
}

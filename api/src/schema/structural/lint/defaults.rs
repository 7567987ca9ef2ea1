//! Checks that each default is valid for its schema and has no unknown fields.
use crate::schema::structural::check;
use crate::schema::structural::node::SchemaNode;
use crate::schema::structural::prune;
use crate::validation::errors::FieldErrors;

pub(super) fn check(node: &SchemaNode, path: &str, errors: &mut FieldErrors) {
    if let Some(default) = &node.default {
        let at = format!("{path}.default");
        let mut pruned = default.clone();
        let mut unknown = Vec::new();
        prune::nested(node, &mut pruned, &mut unknown);
        if pruned != *default {
            errors.invalid(at.as_str(), default, "must not have unknown fields");
        }
        check::validate(node, default, None, &at, errors);
    }
    if let Some(inner) = &node.items {
        check(inner, &format!("{path}.items"), errors);
    }
    // Like Kubernetes, do not descend into additionalProperties.
    for (name, inner) in &node.properties {
        check(inner, &format!("{path}.properties[{name}]"), errors);
    }
}

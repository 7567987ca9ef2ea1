//! Finds the parameter objects of a binding (Kubernetes: `CollectParams`).
use crate::admission::expression::EvaluationContext;
use crate::kind::{Kind, Schema};
use crate::selector::LabelSelector;
use crate::typed::ParameterNotFoundAction;
use crate::typed::admissionregistration_v1::{ParamKind, ParamRef};
use model::object::Object;
use serde_json::Value;
use std::sync::Arc;

/// Returns the served kind that `paramKind` names, or `None` if the policy has no parameters.
pub(super) fn kind<'a>(
    named: ParamKind<'_>,
    context: EvaluationContext<'a>,
) -> Result<Option<&'a Kind>, String> {
    let Some(named) = named.present() else { return Ok(None) };
    let api_version = named.api_version();
    let name = named.kind();
    let found = context.kinds.by_api_version(api_version, name);
    found.map(|kind| Some(&**kind)).ok_or_else(|| {
        let core = if api_version.contains('/') { "" } else { "/" };
        format!(
            "failed to find resource referenced by paramKind: '{core}{api_version}, Kind={name}'"
        )
    })
}

/// Returns the objects that `reference` selects for a request in `namespace`.
pub(super) fn collect(
    kind: &Kind,
    reference: ParamRef<'_>,
    namespace: &str,
    context: EvaluationContext<'_>,
) -> Result<Vec<Arc<Object>>, String> {
    let namespace = match (kind.namespaced, reference.namespace()) {
        (true, "") if namespace.is_empty() => {
            return Err("cannot use namespaced paramRef in policy binding that matches \
                cluster-scoped resources"
                .into());
        }
        (true, "") => namespace,
        (true, named) => named,
        (false, "") => "",
        (false, _) => {
            return Err(
                "paramRef.namespace must not be provided for a cluster-scoped `paramKind`".into()
            );
        }
    };

    let found: Vec<_> = if reference.name().is_empty() {
        let selector = LabelSelector::of(reference.selector().json());
        let selector = selector.map_err(|status| status.message.clone())?;
        let all = context.cluster.list(&kind.resource, kind.namespaced.then_some(namespace));
        all.into_iter().filter(|object| selector.matches(&object.facet)).collect()
    } else {
        context.cluster.get(&kind.resource, namespace, reference.name()).into_iter().collect()
    };
    if found.is_empty() && reference.parameter_not_found_action() != ParameterNotFoundAction::Allow
    {
        return Err("no params found for policy binding with `Deny` parameterNotFoundAction".into());
    }
    Ok(found)
}

/// Decodes a stored object in the version of `kind`.
pub(super) fn decode(kind: &Kind, object: &Object) -> Result<Value, String> {
    let mut value = crate::kinds::from_storage(kind, object.value());
    if kind.conversion.is_some() && value["apiVersion"] != kind.api_version() {
        return Err("paramKind must name the version in which its objects are stored".into());
    }
    value["apiVersion"] = kind.api_version().into();
    if let Schema::Custom(schema) = &kind.schema {
        schema.prune(&mut value);
        schema.default(&mut value);
    }
    Ok(value)
}

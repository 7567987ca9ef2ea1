//! Custom kinds: the strategy that they all share, and the `Kind` of each version that a
//! CustomResourceDefinition serves.
//!
//! Stored objects are not rewritten for a new schema. They are pruned and defaulted when they are
//! read. The facet of a definition has it without its schemas, which is enough for discovery,
//! names, owners and scaling. A schema is parsed at the first use of its kind, and a rule of CEL is
//! compiled when an object first reaches it, once for each version of the definition.
use crate::admission::request::AdmissionRequest;
use crate::kind::{
    ConversionWebhook, DeleteReturns, Kind, PrinterColumn, ScalePaths, Schema, Subresource,
    VersionSchemas,
};
use crate::kinds::apiextensions::custom_resource_definition::outline;
use crate::kinds::conversion_review;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::kinds::version_order;
use crate::schema::structural::Structural;
use crate::status::{Reason, Status, qualified};
use crate::unstructured::{items, text};
use crate::validation::errors::FieldErrors;
use crate::validation::metadata;
use bytes::Bytes;
use model::object::Object;
use serde_json::Value;
use std::sync::Arc;

/// The strategy of every custom kind. Its functions find the schema in the `Kind`.
pub const STRATEGY: Strategy = Strategy {
    default,
    unqualified_finalizers: true,
    validate_create: |kind, object, errors| validate(kind, None, object, errors),
    validate_update,
    validate_expressions: |kind, old, new, effort, errors| match &kind.schema {
        Schema::Custom(schema) => schema.check_rules(new, old, effort, errors),
        _ => Vec::new(),
    },
    subresources: &[SubresourceStrategy {
        validate_update: validate_status,
        metadata: &[],
        ..SubresourceStrategy::STATUS
    }],
    generation: true,
    prepare: |request, _| check_not_terminating(request),
    unconditional_update: false,
    ..Strategy::NONE
};

const VERBS: [&str; 8] =
    ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"];

fn default(kind: &Kind, object: &mut Value) {
    if let Schema::Custom(schema) = &kind.schema {
        schema.default(object);
    }
}

/// Checks the object against the schema, and the metadata of its embedded resources unless they are
/// unchanged.
fn validate(kind: &Kind, old: Option<&Value>, new: &Value, errors: &mut FieldErrors) {
    let Schema::Custom(schema) = &kind.schema else { return };
    schema.check(new, old, errors);
    validate_embedded(schema, old, new, errors);
}

/// Whether validating an object of this kind may compile or match the patterns of a schema.
pub(crate) fn may_use_patterns(kind: &Kind) -> bool {
    matches!(&kind.schema, Schema::Custom(schema) if schema.has_patterns())
        || &*kind.resource == outline::DEFINITIONS
}

fn validate_status(kind: &Kind, old: &Value, new: &Value, errors: &mut FieldErrors) {
    let Schema::Custom(schema) = &kind.schema else { return };
    schema.check_status(new, old, errors);
    validate_embedded(schema, Some(old), new, errors);
}

fn validate_embedded(
    schema: &Structural,
    old: Option<&Value>,
    new: &Value,
    errors: &mut FieldErrors,
) {
    let embedded = schema.embedded(new);
    if old.is_none_or(|old| schema.embedded(old) != embedded) {
        for (path, resource) in embedded {
            metadata::validate_embedded(resource, &path, errors);
        }
    }
}

fn validate_update(kind: &Kind, old: &Value, new: &Value, errors: &mut FieldErrors) {
    validate(kind, Some(old), new, errors);
}

/// Returns one kind for each served version of a stored definition, under the accepted names. It
/// reads no schema, and does not check that the definition is established.
#[must_use]
pub fn from_object(definition: &Object) -> Vec<Kind> {
    let spec = outline::field(definition, &["spec"]);
    let accepted = outline::accepted_names(definition);
    let kinds = read_kinds(&spec, &accepted, &definition.bytes);
    let defined = definition.revision.0;
    let generation = definition.facet.generation;
    kinds.map(|kind| Kind { defined, generation, ..kind }).collect()
}

/// Like `from_object`, for a definition that is not stored. It does not check that it is valid.
#[must_use]
pub fn from_crd(definition: &Value) -> Vec<Kind> {
    let json = definition.to_string().into();
    read_kinds(&definition["spec"], &definition["status"]["acceptedNames"], &json).collect()
}

/// `json` is the whole definition, in which each kind finds its schema.
fn read_kinds<'a>(
    spec: &'a Value,
    accepted: &'a Value,
    json: &'a Bytes,
) -> impl Iterator<Item = Kind> + 'a {
    let names = if text(accepted, "plural").is_empty() { &spec["names"] } else { accepted };
    let schemas = (0..versions(spec).count()).map(|at| Arc::new(Structural::new(json.clone(), at)));
    let schemas: Vec<_> = schemas.collect();
    let all = read_versions(spec, &schemas);
    let conversion = all.clone().and_then(|all| read_conversion(spec, all));
    let served = versions(spec).zip(schemas).filter(|(version, _)| version["served"] == true);
    served.map(move |(version, schema)| Kind {
        versions: all.clone(),
        conversion: conversion.clone(),
        ..read_kind(spec, names, version, schema)
    })
}

fn read_conversion(spec: &Value, versions: Arc<VersionSchemas>) -> Option<Arc<ConversionWebhook>> {
    if spec["conversion"]["strategy"] != "Webhook" {
        return None;
    }
    let webhook = &spec["conversion"]["webhook"];
    let mut accepted = items(webhook, "conversionReviewVersions").iter();
    let review_version = accepted.find_map(|version| match version.as_str()? {
        "v1" => Some(conversion_review::V1),
        "v1beta1" => Some(conversion_review::V1BETA1),
        _ => None,
    });
    Some(Arc::new(ConversionWebhook {
        client_config: webhook["clientConfig"].clone(),
        review_version: review_version.unwrap_or(conversion_review::V1),
        versions,
    }))
}

/// `schemas` has one schema for each version.
fn read_versions(spec: &Value, schemas: &[Arc<Structural>]) -> Option<Arc<VersionSchemas>> {
    let api_version =
        |version: &Value| format!("{}/{}", text(spec, "group"), text(version, "name"));
    Some(Arc::new(VersionSchemas {
        storage_version: api_version(versions(spec).find(|version| version["storage"] == true)?),
        schemas: versions(spec).map(api_version).zip(schemas.iter().cloned()).collect(),
    }))
}

fn versions(spec: &Value) -> impl Iterator<Item = &Value> {
    spec["versions"].as_array().into_iter().flatten()
}

fn read_kind(spec: &Value, names: &Value, version: &Value, schema: Arc<Structural>) -> Kind {
    let group = text(spec, "group");
    let name = text(version, "name");
    let plural = text(names, "plural");
    let kind = text(names, "kind");
    let strings = |list: &Value| {
        list.as_array().into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
    };
    let or = |text: &str, other: String| if text.is_empty() { other.into() } else { text.into() };
    let (subresources, scale) = read_subresources(&version["subresources"], (group, name, kind));
    Kind {
        group: group.into(),
        version: name.into(),
        kind: kind.into(),
        list_kind: or(text(names, "listKind"), format!("{kind}List")),
        plural: plural.into(),
        singular: or(text(names, "singular"), kind.to_lowercase()),
        short_names: strings(&names["shortNames"]),
        categories: strings(&names["categories"]),
        namespaced: text(spec, "scope") == "Namespaced",
        verbs: VERBS.iter().map(|verb| (*verb).into()).collect(),
        subresources,
        delete_returns: DeleteReturns::Status,
        resource: qualified(group, plural).into(),
        schema: Schema::Custom(schema),
        columns: read_columns(&version["additionalPrinterColumns"]),
        selectable: version["selectableFields"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|field| text(field, "jsonPath").trim_start_matches('.').into())
            .collect(),
        scale,
        deprecated: deprecation_warning(spec, version),
        stored_in: versions(spec)
            .find(|one| one["storage"] == true && one["served"] == true)
            .map(|one| text(one, "name").into()),
        versions: None,
        conversion: None,
        defined: 0,
        generation: 0,
    }
}

/// Returns the warning for a deprecated version: its `deprecationWarning`, or a text that names the
/// version to use instead.
fn deprecation_warning(spec: &Value, version: &Value) -> Option<Box<str>> {
    if version["deprecated"] != true {
        return None;
    }
    if let Some(warning) = version["deprecationWarning"].as_str() {
        return Some(warning.into());
    }
    let group = text(spec, "group");
    let kind = text(&spec["names"], "kind");
    let name = text(version, "name");
    let better = |other: &&Value| {
        other["served"] == true
            && other["deprecated"] != true
            && version_order::compare(text(other, "name"), name).is_lt()
    };
    let others = versions(spec).filter(better);
    let best = others.map(|other| text(other, "name")).min_by(|a, b| version_order::compare(a, b));
    let instead = best.map(|best| format!("; use {group}/{best} {kind}")).unwrap_or_default();
    Some(format!("{group}/{name} {kind} is deprecated{instead}").into())
}

fn read_subresources(
    source: &Value,
    (group, version, kind): (&str, &str, &str),
) -> (Vec<Subresource>, Option<ScalePaths>) {
    let one = |name: &str, group: &str, version: &str, kind: &str| Subresource {
        name: name.into(),
        verbs: ["get", "patch", "update"].map(Into::into).to_vec(),
        group: group.into(),
        version: version.into(),
        kind: kind.into(),
    };
    let mut list = Vec::new();
    if source["status"].is_object() {
        list.push(one("status", group, version, kind));
    }
    let scale = source.get("scale").filter(|scale| scale.is_object()).map(|scale| {
        let selector = text(scale, "labelSelectorPath");
        ScalePaths {
            spec_replicas: text(scale, "specReplicasPath").into(),
            status_replicas: text(scale, "statusReplicasPath").into(),
            label_selector: (!selector.is_empty()).then(|| selector.into()),
        }
    });
    if scale.is_some() {
        list.push(one("scale", "autoscaling", "v1", "Scale"));
    }
    (list, scale)
}

/// Reads `additionalPrinterColumns`.
fn read_columns(source: &Value) -> Vec<PrinterColumn> {
    let columns = source.as_array().into_iter().flatten();
    columns
        .map(|column| PrinterColumn {
            name: text(column, "name").into(),
            kind: text(column, "type").into(),
            format: text(column, "format").into(),
            description: match text(column, "description") {
                "" => {
                    let path = text(column, "jsonPath");
                    format!("Custom resource definition column (in JSONPath format): {path}").into()
                }
                description => description.into(),
            },
            priority: column["priority"].as_i64().unwrap_or(0),
            json_path: text(column, "jsonPath").into(),
        })
        .collect()
}

/// Rejects a new object while its CustomResourceDefinition is being deleted.
fn check_not_terminating(request: &AdmissionRequest<'_>) -> Result<(), Status> {
    let definition = || request.cluster.get(outline::DEFINITIONS, "", &request.kind.resource);
    if request.old.is_some()
        || definition().is_none_or(|definition| definition.facet.deleting.is_none())
    {
        return Ok(());
    }
    Err(Status::new(
        405,
        Reason::MethodNotAllowed,
        "create not allowed while custom resource definition is terminating",
    ))
}

#[cfg(test)]
mod tests {
    use super::from_crd;
    use serde_json::json;

    fn boats() -> serde_json::Value {
        json!({
            "metadata": {"name": "boats.rutter.dev"},
            "spec": {
                "group": "rutter.dev", "scope": "Namespaced",
                "names": {"plural": "boats", "kind": "Boat", "shortNames": ["bt"]},
                "versions": [
                    {
                        "name": "v1", "served": true, "storage": true,
                        "schema": {"openAPIV3Schema": {"type": "object"}},
                        "subresources": {
                            "status": {},
                            "scale": {
                                "specReplicasPath": ".spec.masts",
                                "statusReplicasPath": ".status.masts",
                            },
                        },
                        "additionalPrinterColumns": [{
                            "name": "Masts", "type": "integer", "jsonPath": ".spec.masts",
                        }],
                    },
                    {
                        "name": "v2", "served": false, "storage": false,
                        "schema": {"openAPIV3Schema": {"type": "object"}},
                    },
                ],
            },
        })
    }

    #[test]
    fn a_definition_serves_its_versions() {
        let kinds = from_crd(&boats());
        assert_eq!(kinds.len(), 1, "v2 is not served");
        let kind = &kinds[0];
        assert_eq!(
            (&*kind.resource, &*kind.singular, &*kind.list_kind),
            ("boats.rutter.dev", "boat", "BoatList")
        );
        assert!(kind.namespaced && kind.custom() && kind.subresource("scale").is_some());
        assert_eq!(&*kind.columns[0].json_path, ".spec.masts");
    }

    #[test]
    fn a_deprecated_version_warns_and_names_its_replacement() {
        let mut definition = boats();
        let warning = |definition: &serde_json::Value| {
            let kinds = from_crd(definition);
            kinds[0].deprecated.as_deref().map(str::to_owned)
        };
        assert_eq!(warning(&definition), None);
        definition["spec"]["versions"][0]["deprecated"] = json!(true);
        assert_eq!(warning(&definition).as_deref(), Some("rutter.dev/v1 Boat is deprecated"));
        definition["spec"]["versions"][1]["served"] = json!(true);
        assert_eq!(
            warning(&definition).as_deref(),
            Some("rutter.dev/v1 Boat is deprecated; use rutter.dev/v2 Boat")
        );
        definition["spec"]["versions"][0]["deprecationWarning"] = json!("row instead");
        assert_eq!(warning(&definition).as_deref(), Some("row instead"));
    }
}

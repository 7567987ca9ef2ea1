//! Refuses a misspelled rule before anything is recorded, because the values that it was meant to
//! keep out would stay in the history.
//!
//! A field must be in the kind's schema or in one of its objects. So a key that does not exist yet
//! is written after its map, as in `configmaps:data.password`. Where a schema allows any field, the
//! recorder can only warn about a rule that has not matched.
use crate::error::RecordError;
use crate::limits::RULE_PAGE_ITEMS;
use crate::rules::{self, ConcealRule, ConcealedField, Hasher, Rules};
use crate::source::{Source, SourceKind};
use api::kinds::registry::KindRegistry;
use api::schema::structure::{self, Message, OBJECT_META, Shape, Type};
use api::unstructured::{items, text};
use client::ApiError;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::collections::BTreeSet;

const DEFINITIONS_PATH: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

impl Source {
    /// Checks the source and the rules, before a recording is begun. `proven` are the rules that
    /// have found their field in an earlier run.
    ///
    /// # Errors
    /// If the source does not answer, the user may list no pods there, or a rule names a kind or a
    /// field that does not exist. A kind of a custom group passes, because it may be defined later.
    pub async fn check(&self, proven: &BTreeSet<String>) -> Result<(), RecordError> {
        self.probe().await?;
        let Rules { omit, conceal } = &self.rules;
        if omit.is_empty() && conceal.is_empty() {
            return Ok(());
        }

        let kinds = self.discover().await?.kinds;
        let builtin = KindRegistry::new([]);
        for name in omit.iter().chain(conceal.iter().map(|rule| &rule.kind)) {
            let is_complete =
                name.split_once('.').is_none_or(|(_, group)| has_only_builtin_kinds(&kinds, group));
            if is_complete && !kinds.iter().any(|kind| kind.has_name(name)) {
                return Err(RecordError::UnknownKind(name.clone()));
            }
        }
        for rule in conceal.iter().filter(|rule| !proven.contains(&rule.to_string())) {
            if !self.can_match(rule, &kinds, &builtin).await? {
                return Err(RecordError::UnknownField(rule.to_string()));
            }
        }
        Ok(())
    }

    async fn can_match(
        &self,
        rule: &ConcealRule,
        kinds: &[SourceKind],
        builtin: &KindRegistry,
    ) -> Result<bool, ApiError> {
        let named = kinds.iter().filter(|kind| kind.has_name(&rule.kind));
        let named = BTreeSet::from_iter(named.map(SourceKind::resource));
        let mut covered = Vec::new();
        for kind in kinds {
            covered.extend(rule.field_in(&kind.resource(), &named).map(|field| (kind, field)));
        }

        for (kind, field) in &covered {
            let names = Vec::from_iter(field.suffix.split('.').skip(1));
            let own = builtin.get(&kind.group, &kind.version, &kind.name);
            let is_possible = match own.and_then(|own| structure::message(own.message()?)) {
                Some(message) => occurs_in_message(message, &names, &mut BTreeSet::new()),
                None => self.is_possible_in_custom(kind, &names, rule.is_for_all()).await?,
            };
            if is_possible {
                return Ok(true);
            }
        }
        // The field may be the key of a map, or be newer than Rutter's schemas.
        for (kind, field) in &covered {
            if self.is_present(kind, field).await? {
                return Ok(true);
            }
        }
        // The kind may be defined later.
        Ok(covered.is_empty())
    }

    /// A kind whose definition cannot be read may have any field. Each cluster has such a kind, so
    /// a rule for all kinds `needs_declaration`.
    async fn is_possible_in_custom(
        &self,
        kind: &SourceKind,
        names: &[&str],
        needs_declaration: bool,
    ) -> Result<bool, ApiError> {
        let path = format!("{DEFINITIONS_PATH}/{}", kind.resource());
        let Some(definition) = self.get_if_allowed(&path).await? else {
            return Ok(!needs_declaration);
        };
        let mut versions = items(&definition["spec"], "versions").iter();
        let version = versions.find(|version| version["name"] == kind.version.as_str());
        let Some(version) = version else { return Ok(!needs_declaration) };
        Ok(occurs_in_schema(&version["schema"]["openAPIV3Schema"], names, needs_declaration))
    }

    async fn is_present(
        &self,
        kind: &SourceKind,
        field: &ConcealedField,
    ) -> Result<bool, ApiError> {
        let hasher = Hasher::new(&self.hash_key);
        let first = format!("{}?limit={RULE_PAGE_ITEMS}", self.path(kind));
        let mut path = first.clone();
        while let Some(mut page) = self.get_if_allowed(&path).await? {
            for object in page["items"].as_array_mut().into_iter().flatten() {
                if !rules::conceal(object, std::slice::from_ref(field), &hasher).is_empty() {
                    return Ok(true);
                }
            }
            let token = text(&page["metadata"], "continue");
            if token.is_empty() {
                break;
            }
            path = format!("{first}&continue={}", utf8_percent_encode(token, NON_ALPHANUMERIC));
        }
        Ok(false)
    }
}

/// Whether the source serves the group, and no definition can add a kind to it.
fn has_only_builtin_kinds(kinds: &[SourceKind], group: &str) -> bool {
    api::kinds::builtin().iter().any(|kind| &*kind.group == group)
        && kinds.iter().any(|kind| kind.group == group)
}

/// Whether a path can end with `names`, of which the first is a field of a message.
fn occurs_in_message(
    message: &'static Message,
    names: &[&str],
    seen: &mut BTreeSet<&'static str>,
) -> bool {
    if !seen.insert(message.name) {
        return false;
    }
    let mut inner = message.fields.iter().filter_map(|field| field.message());
    begins_in_message(message, names) || inner.any(|inner| occurs_in_message(inner, names, seen))
}

fn begins_in_message(message: &'static Message, names: &[&str]) -> bool {
    let Some((first, rest)) = names.split_first() else { return true };
    let Some(field) = message.field(first) else { return false };
    let has_any_names = field.shape == Shape::Map || field.kind == Type::Any;
    rest.is_empty()
        || has_any_names
        || field.message().is_some_and(|inner| begins_in_message(inner, rest))
}

/// Whether a path of a custom object can end with `names`.
fn occurs_in_schema(root: &Value, names: &[&str], needs_declaration: bool) -> bool {
    let metadata = structure::message(OBJECT_META).expect("objects have metadata");
    let in_metadata = names.strip_prefix(&["metadata"]).unwrap_or(names);
    if occurs_in_message(metadata, in_metadata, &mut BTreeSet::new()) {
        return true;
    }

    let mut has_unknown_fields = false;
    let mut has_first_name = false;
    let mut open = vec![root];
    while let Some(schema) = open.pop() {
        if schema["properties"].get(names[0]).is_some() {
            has_first_name = true;
            if begins_in_schema(schema, names) {
                return true;
            }
        }
        has_unknown_fields |= keeps_unknown_fields(schema);
        open.extend(schema["properties"].as_object().into_iter().flat_map(|all| all.values()));
        open.extend(["items", "additionalProperties"].iter().filter_map(|name| schema.get(name)));
    }
    // `spec.pasword` means the declared `spec`, even if the status may have any field.
    has_unknown_fields && !has_first_name && !needs_declaration
}

fn begins_in_schema(schema: &Value, names: &[&str]) -> bool {
    if names.is_empty() {
        return true;
    }
    if let Some(item) = schema.get("items") {
        return begins_in_schema(item, names);
    }
    // The name of a field may have dots.
    let mut declared = (1..=names.len()).filter_map(|count| {
        Some((schema["properties"].get(names[..count].join("."))?, &names[count..]))
    });
    declared.any(|(property, rest)| begins_in_schema(property, rest))
        || keeps_unknown_fields(schema)
        || schema.get("additionalProperties").is_some()
}

fn keeps_unknown_fields(schema: &Value) -> bool {
    schema["x-kubernetes-preserve-unknown-fields"] == true
}

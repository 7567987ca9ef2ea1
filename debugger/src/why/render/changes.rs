//! Describes a change, and a chain of changes.
use crate::describe::{self, Author, Detail};
use crate::limits::{WHY_NAMES_MAX, WHY_SUMMARY_BYTES_MAX, WHY_SUSPECT_FIELDS_MAX};
use crate::why::answer::{Cause, Certainty, ChangeSummary};
use crate::why::gather::chain::Chain;
use crate::why::gather::effect::Effect;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::problem::is_restriction;
use crate::why::render::words::{namespace_of, shorten};
use api::server_side_apply::difference::FieldPath;
use api::typed::core_v1::Pod;
use model::object::Object;
use serde_json::Value;
use std::sync::Arc;
use store::history::query::RecordedChange;

pub(super) fn causes(log: LogReader<'_>, chain: &Chain) -> Vec<Cause> {
    let cause = |(change, certainty): &(RecordedChange, Certainty)| {
        let mut summary = summarize(log, change);
        // The findings have the state of a pod in words.
        if &*change.event.object.key.resource == Pod::RESOURCE
            && Effect::of(&change.event) == Effect::Status
        {
            summary.fields.clear();
        }
        Cause { change: summary, certainty: *certainty }
    };
    chain.iter().map(cause).collect()
}

/// The end of a chain as a clause, such as `, because bob deleted namespace/shop`.
pub(super) fn because(causes: &[Cause]) -> String {
    let is_certain = causes.iter().all(|cause| cause.certainty != Certainty::Probable);
    let link = if is_certain { "because" } else { "probably because" };
    causes.last().map(|root| format!(", {link} {}", root.change.text)).unwrap_or_default()
}

pub(super) fn summarize(log: LogReader<'_>, change: &RecordedChange) -> ChangeSummary {
    summarize_with(log, change, WHY_NAMES_MAX)
}

fn summarize_with(log: LogReader<'_>, change: &RecordedChange, fields_max: usize) -> ChangeSummary {
    let event = &change.event;
    let author = Author::of(&change.command);
    let (verb, detail) = match Effect::of(event) {
        Effect::Creation => ("created", None),
        Effect::Update => ("changed", Some(Detail::Usual)),
        Effect::Status => ("changed the status of", Some(Detail::Status)),
        Effect::Deletion => ("deleted", None),
        Effect::Removal => ("finished the deletion of", None),
    };
    let fields = match detail {
        Some(detail) => first_fields(&describe::fields(log.past, change, detail), fields_max),
        None => first_fields(&rules_of(log, &event.object), fields_max),
    };

    let key = &event.object.key;
    let object = log.name(&event.object.key);
    ChangeSummary {
        revision: event.revision,
        time: event.time,
        text: format!("{author} {verb} {object}"),
        user: author.user,
        program: change.command.is_of_client().then_some(author.program),
        object,
        namespace: namespace_of(key),
        fields,
    }
}

/// As `summarize`, but compares an object that was deleted and created again with `old`.
pub(super) fn summarize_suspect(
    log: LogReader<'_>,
    change: &RecordedChange,
    old: Option<&Arc<Object>>,
) -> ChangeSummary {
    let summary = summarize_with(log, change, WHY_SUSPECT_FIELDS_MAX);
    let Some(old) = old.filter(|_| change.event.before.is_none()) else { return summary };
    let mut fields = describe::fields_between(log.past, old, &change.event.object, Detail::Usual);
    fields.retain(|field| !field.path.starts_with(&FieldPath::of(&["metadata"])));
    ChangeSummary {
        text: format!("{} anew", summary.text),
        fields: first_fields(&fields, WHY_SUSPECT_FIELDS_MAX),
        ..summary
    }
}

/// The content of a quota, a LimitRange or a policy, with one line for each field.
fn rules_of(log: LogReader<'_>, object: &Object) -> Vec<String> {
    if !is_restriction(&object.key.resource) {
        return Vec::new();
    }
    let value = log.decode(object);
    let spec = value["spec"].as_object().into_iter().flatten();
    let spec = spec.map(|(name, field)| format!("spec.{name}: {}", inline(field)));
    let webhooks = value["webhooks"].as_array().into_iter().flatten();
    let webhooks = webhooks.map(|webhook| format!("webhook {}", inline(&webhook["name"])));
    spec.chain(webhooks).map(|line| shorten(&line, WHY_SUMMARY_BYTES_MAX)).collect()
}

/// Such as `{hard: {pods: 3}}`.
fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", "))
        }
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, field)| format!("{name}: {}", inline(field)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
        _ => value.to_string(),
    }
}

fn first_fields<T: ToString>(fields: &[T], limit: usize) -> Vec<String> {
    let mut shown: Vec<_> = fields.iter().take(limit).map(ToString::to_string).collect();
    if fields.len() > shown.len() {
        shown.push(format!("and {} more", fields.len() - shown.len()));
    }
    shown
}

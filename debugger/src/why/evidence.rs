//! Tells the differences of a failed run apart, by the way in which it failed and by its messages.
use crate::describe::is_secret;
use crate::limits::WHY_FIELDS_MAX;
use crate::why::inputs::{ChangedInput, Use};
use crate::why::problem::Problem;
use crate::why::text::mentions;
use api::quantity::thousandths;
use serde_json::Value;
use std::collections::BTreeSet;

/// A line of output with one of these reports an error. Other lines may just list the settings.
const ERROR_WORDS: &str = "error fatal fail panic exception invalid illegal cannot can't unable \
    unknown unrecognized unsupported unexpected bad wrong missing refused denied forbidden \
    unauthorized must required timed not no";
/// Values that any output may have.
const COMMON_VALUES: &str =
    "true false trace debug info warn warning error fatal none null http https";

/// The lines of a container's output that report an error.
pub(super) fn errors(output: &str) -> String {
    let is_error = |line: &&str| {
        let line = line.to_lowercase();
        let has =
            |word: &str| if word.len() > 3 { line.contains(word) } else { mentions(&line, word) };
        ERROR_WORDS.split(' ').any(has)
    };
    output.lines().filter(is_error).flat_map(|line| [line, "\n"]).collect()
}

/// Whether such an input can cause such a problem.
pub(super) fn can_cause(difference: &ChangedInput, problem: Problem) -> bool {
    let field = &difference.field;
    let path = field.path.to_string();
    let has = |part: &str| path.contains(part);
    match (problem, difference.used()) {
        (Problem::Image, None) => {
            has("].image") || has("imagePullSecrets") || (has("ontainers[") && !has("]."))
        }
        (Problem::Image, Some(used)) => used == Use::ImagePull,
        (_, Some(Use::ImagePull)) => false,
        // No program has read a value yet.
        (Problem::Start, Some(_)) => field.new.is_none(),
        (Problem::Start, None) if has("].env[") => {
            has("valueFrom") || field.new.as_ref().is_some_and(|new| new.get("valueFrom").is_some())
        }
        (_, Some(_)) => true,
        _ if has("].env[") => true,
        _ if has("imagePull") || has("preStop") || has("terminationMessage") => false,
        _ if has("Probe") || has("].ports") || has("readinessGates") => problem == Problem::Probe,
        _ if has("resources.requests") => problem == Problem::Eviction,
        _ if has("resources.limits") => {
            is_lowered(difference) && (!has("limits.cpu") || problem == Problem::Probe)
        }
        _ => true,
    }
}

/// Keeps only the differences to which evidence points, if there are any, and returns that evidence
/// as a clause.
pub(super) fn narrow(
    differences: &mut Vec<ChangedInput>,
    problem: Problem,
    messages: &str,
) -> Option<&'static str> {
    let mut keep = |test: &dyn Fn(&ChangedInput) -> bool| {
        let is_found = differences.iter().any(test);
        differences.retain(|difference| !is_found || test(difference));
        is_found
    };
    let has = |one: &ChangedInput, part| {
        one.object.is_none() && one.field.path.to_string().contains(part)
    };
    let is_of_probe =
        |one: &ChangedInput| has(one, "Probe") && !has(one, "Seconds") && !has(one, "Threshold");
    if problem == Problem::Memory && keep(&|one| has(one, "limits.memory")) {
        Some("it lowers the limit that the container exceeds")
    } else if keep(&|one| is_named(one, messages)) {
        Some("the error names it")
    } else if problem == Problem::Probe && keep(&is_of_probe) {
        Some("it changes a probe, and a probe fails")
    } else {
        None
    }
}

fn is_lowered(difference: &ChangedInput) -> bool {
    let amount = |value: &Option<Value>| value.as_ref().and_then(Value::as_str).map(thousandths);
    let old = amount(&difference.field.old);
    amount(&difference.field.new).is_some_and(|new| old.is_none_or(|old| new < old))
}

/// Whether the messages have the input's name, or a word that only its new value has. The caller
/// supplies a part of the messages, so the value of a Secret must not count.
fn is_named(difference: &ChangedInput, messages: &str) -> bool {
    let field = &difference.field;
    let is_hidden = difference.object.as_ref().is_some_and(|(key, _)| is_secret(key, &field.path));
    let [old, new] = [&field.old, &field.new].map(|value| {
        let mut found = BTreeSet::new();
        add_words(value.as_ref().unwrap_or(&Value::Null), &mut found);
        found
    });
    let added = new.difference(&old).copied().take(if is_hidden { 0 } else { WHY_FIELDS_MAX });
    let added =
        added.filter(|word| word.len() > 3 && !mentions(COMMON_VALUES, &word.to_lowercase()));
    let names = difference.names.iter().map(String::as_str).filter(|name| name.len() > 2);
    names.chain(added).any(|word| mentions(messages, word))
}

fn add_words<'v>(value: &'v Value, words: &mut BTreeSet<&'v str>) {
    match value {
        Value::String(text) => {
            words.extend(text.split(|it: char| !it.is_alphanumeric() && !"-_".contains(it)))
        }
        Value::Array(items) => {
            for item in items {
                add_words(item, words);
            }
        }
        Value::Object(fields) => {
            for field in fields.values() {
                add_words(field, words);
            }
        }
        _ => {}
    }
}

//! Turns a plan into kubectl commands, because nothing is written to the source of a recording.
//!
//! The script must be safe to paste even if an untrusted user has chosen the names and values in
//! it. Descriptions begin with `:` and not with `#`, because an interactive zsh would run a
//! comment. A name that cannot be an argument, such as that of a node that begins with `-`, is
//! printed with a `%`, so that its command fails. If an object comes back together with its owner,
//! the script leaves out the owner reference.
use super::messages::{Topic, TransactionStatus};
use super::plan::Step;
use super::reversal::LAST_APPLIED;
use super::version::essential;
use crate::advice;
use crate::describe::short_name;
use api::format::shell::Command;
use api::kinds::registry::KindRegistry;
use api::status::Status;
use api::typed::apps_v1::{ControllerRevision, ReplicaSet};
use api::typed::core_v1::{Secret, ServiceAccount};
use api::unstructured::{annotation, items, unset};
use model::object::{Object, Uid};
use model::recording::CONCEALED;
use serde_json::{Value, json};
use store::view::View;

/// Adds the changes of `steps`, and their commands, to `status`.
///
/// # Errors
/// 400 for a server-side apply, or for an object that is too large.
pub fn describe(
    view: &View,
    kinds: &KindRegistry,
    steps: Vec<Step>,
    status: &mut TransactionStatus,
) -> Result<(), Status> {
    let recording = view.recording().unwrap_or_default();
    let kubectl = advice::kubectl(&recording);
    if let Some(warning) = advice::context_warning(&recording) {
        status.remark(Topic::Note, warning);
    }
    let mut commands = Vec::new();
    for step in steps {
        let (key, value) = match step {
            Step::Put(key, value) | Step::PutVolume(key, value) => (key, Some(value)),
            Step::Delete(key) => (key, None),
            Step::Apply(_) => {
                return Err(Status::bad_request("this is a recording; use `rutter forecast`"));
            }
        };
        if &*key.resource == Secret::RESOURCE {
            let name = short_name(kinds, &key);
            status.remark(Topic::Lost, format!("{name} is left out: its values are not recorded"));
            continue;
        }
        if key.name.contains(char::is_control) {
            status.remark(Topic::Lost, format!("{key} is left out: its name cannot be printed"));
            continue;
        }
        let body = value.map(|value| api::kinds::body(&key.resource, &value)).transpose();
        let body = body.map_err(|error| Status::bad_request(error.to_string()))?;
        let new =
            body.map(|body| body.join(key.clone(), Uid(0), view.time(), view.revision().next()));
        let versions = [view.get_key(&key).map(AsRef::as_ref), new.as_ref()];
        let Some(own) = commands_for(&kubectl, kinds, versions) else {
            let name = short_name(kinds, &key);
            status.remark(Topic::Lost, format!("{name} is left out: it needs concealed values"));
            continue;
        };
        status.record(kinds, &key, versions);
        commands.extend(own.into_iter().map(String::from));
    }
    status.commands = Some(commands);
    Ok(())
}

/// Returns the commands that replace `old` with `new`, or `None` if they would need a concealed
/// value.
fn commands_for(
    kubectl: &Command,
    kinds: &KindRegistry,
    [old, new]: [Option<&Object>; 2],
) -> Option<Vec<Command>> {
    let Some(Object { key, .. }) = new.or(old) else { return Some(Vec::new()) };
    let kubectl = kubectl.clone().namespace(&key.namespace);
    let name = format!("{}/{}", key.resource, key.name);
    let Some(new) = new else { return Some(vec![kubectl.flags(&["delete"]).word(name)]) };
    let patch = kubectl.clone().flags(&["patch"]).word(name);
    let patch = patch.flags(&["--type", "json", "--patch-file", "/dev/stdin"]);

    let mut guard = Vec::new();
    let (command, input) = if let Some(old) = old {
        guard.push(json!({"op": "test", "path": "/metadata/uid", "value": old.uid.to_string()}));
        let mut operations = guard.clone();
        compare("", [Some(&manifest(kinds, old)), Some(&manifest(kinds, new))], &mut operations);
        if operations == guard {
            return Some(Vec::new());
        }
        (patch.clone(), json!(operations))
    } else {
        // The source's controllers may be faster, once the namespace or the workload is back.
        let verb: &[&str] = match &*key.resource {
            ServiceAccount::RESOURCE | ReplicaSet::RESOURCE | ControllerRevision::RESOURCE => {
                &["apply", "--server-side", "--force-conflicts"]
            }
            _ => &["create"],
        };
        (kubectl.flags(verb).flags(&["-f", "-"]), manifest(kinds, new))
    };
    if input.to_string().contains(CONCEALED) {
        return None;
    }

    // kubectl now owns the fields that it has written, so the next server-side apply of their
    // manager, such as Helm 4, would fail with a conflict. A write that changes no field can give
    // them back.
    let mut commands = vec![with_input(&command, &input)];
    let managers = new.value_at(&["metadata", "managedFields"]);
    if items(&managers, "").iter().any(|manager| manager["operation"] == "Apply") {
        guard.push(json!({"op": "add", "path": "/metadata/managedFields", "value": managers}));
        commands.push(with_input(&patch, &json!(guard)));
    }
    Some(commands)
}

/// Returns the fields that a client writes. If the annotation of `kubectl apply` is concealed, it
/// keeps the value that the source has.
fn manifest(kinds: &KindRegistry, object: &Object) -> Value {
    let mut value = essential(kinds, object);
    if annotation(&value, LAST_APPLIED[2]).starts_with(CONCEALED) {
        unset(&mut value, &LAST_APPLIED);
    }
    value
}

/// An argument has at most 128 KiB, but `printf` is a part of the shell.
fn with_input(command: &Command, input: &Value) -> Command {
    Command::new("printf %s").json(input).pipe(command)
}

/// Adds the operations of RFC 6902. In Kubernetes, a test for null passes if the field is absent.
fn compare(path: &str, [old, new]: [Option<&Value>; 2], patch: &mut Vec<Value>) {
    match (old, new) {
        _ if old == new => {}
        (Some(Value::Object(old)), Some(Value::Object(new))) => {
            for name in old.keys().chain(new.keys().filter(|name| !old.contains_key(*name))) {
                let path = format!("{path}/{}", name.replace('~', "~0").replace('/', "~1"));
                compare(&path, [old.get(name), new.get(name)], patch);
            }
        }
        (Some(Value::Array(old)), Some(Value::Array(new)))
            if names(old).is_some() && names(old) == names(new) =>
        {
            for (index, (old, new)) in old.iter().zip(new).enumerate().filter(|(_, (a, b))| a != b)
            {
                let path = format!("{path}/{index}");
                patch.push(
                    json!({"op": "test", "path": format!("{path}/name"), "value": old["name"]}),
                );
                compare(&path, [Some(old), Some(new)], patch);
            }
        }
        _ => {
            patch.push(json!({"op": "test", "path": path, "value": old}));
            patch.push(match new {
                Some(value) => json!({"op": "add", "path": path, "value": value}),
                None => json!({"op": "remove", "path": path}),
            });
        }
    }
}

fn names(items: &[Value]) -> Option<Vec<&Value>> {
    items.iter().map(|item| item.get("name")).collect()
}

//! Turns a plan into kubectl commands, because nothing is written to the source of a recording.
use super::messages::{Topic, TransactionStatus};
use super::plan::Step;
use super::version::essential;
use crate::describe::short_name;
use api::format::shell::Command;
use api::kinds::registry::KindRegistry;
use api::status::Status;
use api::typed::apps_v1::{ControllerRevision, ReplicaSet};
use api::typed::core_v1::{Secret, ServiceAccount};
use api::unstructured::unset;
use model::object::{Object, Uid};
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
    let context = view.recording().and_then(|recording| recording.context);
    let kubectl = match context {
        Some(context) => Command::new("kubectl --context").word(context),
        None => Command::new("kubectl"),
    };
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
        status.record(kinds, &key, versions);

        let kubectl = kubectl.clone().namespace(&key.namespace);
        commands.extend(command(kubectl, kinds, versions).map(String::from));
    }
    status.commands = Some(commands);
    Ok(())
}

fn command(
    kubectl: Command,
    kinds: &KindRegistry,
    [old, new]: [Option<&Object>; 2],
) -> Option<Command> {
    let manifest = |object| {
        let mut value = essential(kinds, object);
        unset(&mut value, &["metadata", "managedFields"]);
        value
    };
    let Some(old) = old else {
        // The source's controllers may be faster, once the namespace or the workload is back.
        let verb: &[&str] = match &*new?.key.resource {
            ServiceAccount::RESOURCE | ReplicaSet::RESOURCE | ControllerRevision::RESOURCE => {
                &["apply", "--server-side", "--force-conflicts"]
            }
            _ => &["create"],
        };
        return Some(with_input(&kubectl.flags(verb).flags(&["-f", "-"]), &manifest(new?)));
    };
    let name = format!("{}/{}", old.key.resource, old.key.name);
    let Some(new) = new else { return Some(kubectl.flags(&["delete"]).word(name)) };

    let mut patch =
        vec![json!({"op": "test", "path": "/metadata/uid", "value": old.uid.to_string()})];
    compare("", [Some(&manifest(old)), Some(&manifest(new))], &mut patch);
    let kubectl = kubectl.flags(&["patch"]).word(name);
    let kubectl = kubectl.flags(&["--type", "json", "--patch-file", "/dev/stdin"]);
    (patch.len() > 1).then(|| with_input(&kubectl, &json!(patch)))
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

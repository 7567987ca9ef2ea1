//! Turns a plan into kubectl commands, because nothing is written to the source of a recording.
//!
//! The script must be safe to paste even if an untrusted user has chosen the names and values in
//! it. Descriptions begin with `:` and not with `#`, because an interactive zsh would run a
//! comment. A name that cannot be an argument, such as that of a node that begins with `-`, is
//! printed with a `%`, so that its command fails.
//!
//! The source may have changed since it was recorded. So each command that changes or deletes an
//! object first tests its uid and its content, and a creation fails if the name is taken. The
//! commands are joined with `&&`, so the first failure ends them.
use super::kinds::{is_initial, plural};
use super::messages::{ObjectAction, ObjectChange, Topic, TransactionStatus};
use super::plan::{Link, Plan, Step};
use super::reversal::LAST_APPLIED;
use super::version::essential;
use crate::advice;
use crate::describe::short_name;
use api::format::shell::Command;
use api::kinds::registry::KindRegistry;
use api::status::Status;
use api::typed::AnyObject;
use api::typed::apps_v1::{Deployment, ReplicaSet};
use api::typed::core_v1::{ConfigMap, PersistentVolumeClaim, Secret};
use api::unstructured::{annotation, items, unset};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::recording::CONCEALED;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// The bytes that are percent-encoded in a segment of a path.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b':');

/// Adds the changes of a plan, and their commands, to `status`.
///
/// # Errors
/// 400 for a server-side apply, or for an object that is too large.
pub fn describe(
    view: &View,
    kinds: &KindRegistry,
    Plan { steps, links, .. }: &Plan,
    status: &mut TransactionStatus,
) -> Result<(), Status> {
    let recording = view.recording().unwrap_or_default();
    let kubectl = advice::kubectl(&recording);
    if let Some(warning) = advice::context_warning(&recording) {
        status.remark(Topic::Note, warning);
    }
    let mut commands = Vec::new();
    // Whether each written object has owners.
    let mut written = BTreeMap::new();
    for step in in_script_order(steps) {
        let (key, value) = match step {
            Step::Put(key, value) | Step::PutVolume(key, value) => (key.clone(), Some(value)),
            Step::Delete(key) => (key.clone(), None),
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
        let body = value.map(|value| api::kinds::body(&key.resource, value)).transpose();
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
        commands.extend(own);
        written.extend(new.map(|new| (key, !new.facet.owners.is_empty())));
    }

    for link in links {
        let present = view.get_key(&link.dependent);
        let has_owners = written.get(&link.dependent).copied();
        let is_listed = has_owners.is_some();
        let has_owners = has_owners.or(present.map(|present| !present.facet.owners.is_empty()));
        // A Deployment adopts its ReplicaSets, and may be faster than the script.
        let is_adopted = &*link.dependent.resource == ReplicaSet::RESOURCE
            && link.reference["kind"] == Deployment::KIND;
        let Some(has_owners) = has_owners.filter(|_| !is_adopted) else { continue };

        // The reference becomes a part of a template, so it must have no action of its own.
        if !written.contains_key(&link.owner) || link.reference.to_string().contains("{{") {
            let [name, owner] = [&link.dependent, &link.owner].map(|key| short_name(kinds, key));
            status.remark(Topic::Different, format!("{name}: it no longer belongs to {owner}"));
            continue;
        }
        if !is_listed {
            status.objects.push(ObjectChange::new(kinds, &link.dependent, ObjectAction::Update));
        }
        commands.push(link_command(&kubectl, link, present.map(AsRef::as_ref), has_owners));
        written.insert(link.dependent.clone(), true);
    }
    status.commands = Some(commands.into_iter().map(String::from).collect());
    Ok(())
}

/// Controllers run between the commands of a script. So a volume is reserved or retained before its
/// claim goes, and a claim is deleted before the pod that a StatefulSet would make anew with it.
fn in_script_order(steps: &[Step]) -> Vec<&Step> {
    let mut steps = Vec::from_iter(steps);
    steps.sort_by_key(|step| match step {
        Step::PutVolume(..) => 0,
        Step::Delete(key) if &*key.resource == PersistentVolumeClaim::RESOURCE => 1,
        _ => 2,
    });
    steps
}

/// Returns the command that gives a dependent the uid of its new owner. If the owner is missing,
/// the patch is empty and fails.
fn link_command(
    kubectl: &Command,
    link: &Link,
    present: Option<&Object>,
    has_owners: bool,
) -> Command {
    const OWNERS: &str = "/metadata/ownerReferences";
    let mut reference = link.reference.clone();
    reference["uid"] = "{{.metadata.uid}}".into();
    let mut operations = Vec::from_iter(present.map(test_uid));
    if has_owners {
        operations.push(json!({"op": "add", "path": format!("{OWNERS}/-"), "value": reference}));
    } else {
        operations.push(json!({"op": "test", "path": OWNERS, "value": null}));
        operations.push(json!({"op": "add", "path": OWNERS, "value": [reference]}));
    }

    let get = about(kubectl, "get", &link.owner).flags(&["-o", "go-template", "--template"]);
    get.json(&json!(operations)).pipe(&patch_command(kubectl, &link.dependent))
}

/// Returns the commands that delete an object, if it still has its uid and its content. Only a raw
/// request can have a precondition, and that cannot name the content, so a patch tests that first.
fn delete_commands(kubectl: &Command, kinds: &KindRegistry, old: &Object) -> Vec<Command> {
    let value = essential(kinds, old);
    let mut fields =
        BTreeSet::from_iter(value.as_object().into_iter().flatten().map(|(name, _)| &**name));
    fields.retain(|name| !matches!(*name, "apiVersion" | "kind" | "metadata" | "status"));
    if &*old.key.resource == ConfigMap::RESOURCE {
        fields.extend(["data", "binaryData"]);
    }
    let mut tests = vec![test_uid(old)];
    for name in fields {
        test_content(&child("", name), &value[name], &mut tests);
    }
    for name in ["labels", "annotations"] {
        test_content(&child("/metadata", name), &value["metadata"][name], &mut tests);
    }

    let options = json!({
        "apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": "Background",
        "preconditions": {"uid": old.uid.to_string()},
    });
    let path = request_path(&old.key, AnyObject::new(&value).api_version());
    let delete = kubectl.clone().flags(&["delete", "--raw"]).word(path).flags(&["-f", "-"]);
    vec![
        with_input(&patch_command(kubectl, &old.key), &json!(tests)),
        with_input(&delete, &options),
    ]
}

fn request_path(key: &Key, api_version: &str) -> String {
    let root = if api_version.contains('/') { "apis" } else { "api" };
    let mut segments = vec![root];
    segments.extend(api_version.split('/'));
    if !key.namespace.is_empty() {
        segments.extend(["namespaces", &*key.namespace]);
    }
    segments.extend([plural(key), &*key.name]);
    segments.iter().map(|segment| format!("/{}", utf8_percent_encode(segment, ENCODED))).collect()
}

/// Adds tests for all of `value` that the recording knows.
fn test_content(path: &str, value: &Value, tests: &mut Vec<Value>) {
    if !value.to_string().contains(CONCEALED) {
        return tests.push(json!({"op": "test", "path": path, "value": value}));
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        test_content(&child(path, name), field, tests);
    }
    for (index, item) in items(value, "").iter().enumerate() {
        test_content(&format!("{path}/{index}"), item, tests);
    }
}

fn test_uid(object: &Object) -> Value {
    json!({"op": "test", "path": "/metadata/uid", "value": object.uid.to_string()})
}

/// The JSON pointer of a field.
fn child(path: &str, name: &str) -> String {
    format!("{path}/{}", name.replace('~', "~0").replace('/', "~1"))
}

fn about(kubectl: &Command, verb: &'static str, key: &Key) -> Command {
    let name = format!("{}/{}", key.resource, key.name);
    kubectl.clone().namespace(&key.namespace).flags(&[verb]).word(name)
}

fn patch_command(kubectl: &Command, key: &Key) -> Command {
    about(kubectl, "patch", key).flags(&["--type", "json", "--patch-file", "/dev/stdin"])
}

/// Returns the commands that replace `old` with `new`, or `None` if they would need a concealed
/// value.
fn commands_for(
    kubectl: &Command,
    kinds: &KindRegistry,
    [old, new]: [Option<&Object>; 2],
) -> Option<Vec<Command>> {
    let Some(new) = new else {
        return Some(old.map(|old| delete_commands(kubectl, kinds, old)).unwrap_or_default());
    };
    let key = &new.key;
    let patch = patch_command(kubectl, key);

    let mut guard = Vec::new();
    let (command, input) = if let Some(old) = old {
        guard.push(test_uid(old));
        let mut operations = guard.clone();
        compare("", [Some(&manifest(kinds, old)), Some(&manifest(kinds, new))], &mut operations);
        if operations == guard {
            return Some(Vec::new());
        }
        (patch.clone(), json!(operations))
    } else {
        // The source's controllers may be faster, once the namespace or the workload is back.
        let is_made_by_controller = is_initial(key)
            || &*key.resource == ReplicaSet::RESOURCE
                && new.facet.label("pod-template-hash").is_some();
        let verb: &[&str] = if is_made_by_controller {
            &["apply", "--server-side", "--force-conflicts"]
        } else {
            &["create"]
        };
        let create = kubectl.clone().namespace(&key.namespace).flags(verb).flags(&["-f", "-"]);
        (create, manifest(kinds, new))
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
                compare(&child(path, name), [old.get(name), new.get(name)], patch);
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

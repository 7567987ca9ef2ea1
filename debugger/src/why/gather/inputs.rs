//! The inputs of a container: its pod's spec, and the entries of ConfigMaps and Secrets that it
//! gets as variables or files.
use crate::describe;
use crate::limits::{WHY_EVIDENCE_BYTES_MAX, WHY_FIELDS_MAX, WHY_REFERENCES_MAX};
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::content;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::problem::Problem;
use crate::why::gather::runs::Reading;
use crate::why::gather::text::prefix;
use api::admission::approval::APPROVED;
use api::quantity::thousandths;
use api::server_side_apply::difference::{FieldChange, FieldPath, difference};
use api::typed::core_v1::{ConfigMap, Container, Pod, Secret};
use api::unstructured::{items, text};
use model::object::key::Key;
use model::revision::Revision;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The fields of a spec that differ between the pods of one template, or that only decide where and
/// how long a pod runs.
const UNREAD: [&str; 14] = [
    "affinity",
    "ephemeralContainers",
    "hostname",
    "nodeName",
    "nodeSelector",
    "preemptionPolicy",
    "priority",
    "priorityClassName",
    "schedulerName",
    "schedulingGates",
    "serviceAccount",
    "terminationGracePeriodSeconds",
    "tolerations",
    "topologySpreadConstraints",
];
const APPROVAL: [&str; 3] = ["metadata", "annotations", APPROVED];
const TOKEN_VOLUME: &str = "kube-api-access";

/// When an entry is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Use {
    /// It is a file that follows its object.
    Live,
    ContainerStart,
    PodStart,
    ImagePull,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Reference {
    key: Key,
    used: Use,
    /// `None` for all entries.
    entry: Option<String>,
    /// The variable or the file, if it is not named after the entry.
    alias: Option<String>,
}

/// An input that differs between two readings. The values of a Secret must not be shown.
#[derive(Clone)]
pub(crate) struct ChangedInput {
    /// `None` for a field of the pod.
    pub(crate) object: Option<(Key, Use)>,
    pub(crate) field: FieldChange,
    /// The names under which the container knows it.
    pub(crate) names: Vec<String>,
}

impl Use {
    pub(crate) fn revision(self, reading: &Reading) -> Revision {
        match self {
            Self::Live => reading.files,
            Self::ContainerStart | Self::ImagePull => reading.start,
            Self::PodStart => reading.pod_start,
        }
    }
}

impl ChangedInput {
    pub(crate) fn is_same_input(&self, other: &Self) -> bool {
        self.object == other.object && self.field.path == other.field.path
    }

    pub(crate) fn used(&self) -> Option<Use> {
        self.object.as_ref().map(|(_, used)| *used)
    }

    /// Whether it is a field of the pod whose path has this text.
    pub(crate) fn is_in_spec(&self, part: &str) -> bool {
        self.object.is_none() && self.field.path.to_string().contains(part)
    }

    /// Whether it is an entry of a ConfigMap or a Secret that this edit has changed.
    pub(crate) fn is_written_by(&self, edit: &Edit) -> bool {
        self.object.as_ref().is_some_and(|(key, _)| key == edit.key())
            && edit.changes(&self.field.path)
    }

    /// Whether it is the lost approval of a command, and not a value that a container reads.
    pub(crate) fn is_approval(&self) -> bool {
        self.field.path == FieldPath::of(&APPROVAL)
    }

    pub(crate) fn is_secret(&self) -> bool {
        self.object.as_ref().is_some_and(|(key, _)| describe::is_secret(key, &self.field.path))
    }

    /// The strings in the old value and in the new one. A Secret has none: the caller supplies the
    /// output with which they are compared, and could otherwise test guesses.
    pub(crate) fn texts(&self) -> [Vec<&str>; 2] {
        [&self.field.old, &self.field.new].map(|value| {
            let mut texts = Vec::new();
            if let Some(value) = value
                && !self.is_secret()
            {
                add_texts(value, &mut texts);
            }
            // A variable that is added or removed as a whole has its name among its strings.
            texts.retain(|text| self.names.iter().all(|name| name != text));
            texts
        })
    }

    /// The old and the new quantity, in thousandths.
    pub(crate) fn amounts(&self) -> [Option<i64>; 2] {
        [&self.field.old, &self.field.new].map(|value| value.as_ref()?.as_str().map(thousandths))
    }

    fn is_lowered(&self) -> bool {
        let [old, new] = self.amounts();
        new.is_some_and(|new| old.is_none_or(|old| new < old))
    }
}

/// Whether such an input can cause such a problem.
pub(crate) fn can_cause(difference: &ChangedInput, problem: Problem) -> bool {
    let field = &difference.field;
    let path = field.path.to_string();
    let has = |part: &str| path.contains(part);
    match (problem, difference.used()) {
        (Problem::Image, None) => {
            has("].image") || has("imagePullSecrets") || (has("ontainers[") && !has("]."))
        }
        (Problem::Image, Some(used)) => used == Use::ImagePull,
        (_, Some(Use::ImagePull)) => false,
        // The web server also runs without approval, so its loss only keeps a container waiting.
        _ if difference.is_approval() => problem == Problem::Start,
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
            difference.is_lowered() && (!has("limits.cpu") || problem == Problem::Probe)
        }
        _ => true,
    }
}

/// Compares the inputs of a container and of the init containers, or those of all containers.
pub(crate) fn differences(
    log: LogReader<'_>,
    old: &Reading,
    new: &Reading,
    container: Option<&str>,
) -> Vec<ChangedInput> {
    let key = &new.pod.key;
    let [before, after] = [old, new].map(|reading| spec(log, reading, container));
    let fields = difference(describe::schema(log.past.kinds, key), &before, &after);
    let of_pod = |field: FieldChange| {
        let path = field.path.to_string();
        let variable = path.split_once(".env[name=").and_then(|(_, rest)| rest.split(']').next());
        ChangedInput { object: None, names: Vec::from_iter(variable.map(String::from)), field }
    };
    let mut found: Vec<_> = fields.into_iter().take(WHY_FIELDS_MAX).map(of_pod).collect();

    // A new reference is a difference of the spec.
    let known = references(&key.namespace, &before, container);
    let wanted = references(&key.namespace, &after, container);
    let own = Pod::new(&after).spec().containers().iter().filter(|it| Some(it.name()) == container);
    let variables: BTreeSet<_> = own.flat_map(|it| it.env()).map(|it| it.name()).collect();
    for reference in known.intersection(&wanted).take(8 * WHY_REFERENCES_MAX) {
        let version = |reading| log.object_at(&reference.key, reference.used.revision(reading));
        if log.is_exhausted() || version(old) == version(new) {
            continue;
        }
        let [before, after] = [old, new].map(|reading| entries(log, reference, reading));
        for entry @ (map, name) in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let [old, new] = [&before, &after].map(|entries| entries.get(entry).cloned());
            let is_replaced = reference.used == Use::ContainerStart
                && reference.entry.is_none()
                && variables.contains(&**name);
            if old != new && !is_replaced && found.len() < 2 * WHY_FIELDS_MAX {
                found.push(ChangedInput {
                    object: Some((reference.key.clone(), reference.used)),
                    field: FieldChange { path: FieldPath::of(&[map, name]), old, new },
                    names: reference.alias.iter().chain([name]).cloned().collect(),
                });
            }
        }
    }

    // Only the pods of a cluster with the runtime `fallback` have this annotation.
    if log.decode_at(&new.pod, &APPROVAL).is_string() {
        let workload = (log.workload_of(&new.pod).key.clone(), Use::PodStart);
        let read = wanted.iter().map(|reference| (reference.key.clone(), Use::ContainerStart));
        let inputs: BTreeSet<_> = read.take(WHY_REFERENCES_MAX).chain([workload]).collect();
        found.extend(inputs.into_iter().filter_map(|input| lost_approval(log, input, old, new)));
    }
    found
}

/// Returns the approval as a removed input, if the object has lost it between the two readings.
fn lost_approval(
    log: LogReader<'_>,
    (key, used): (Key, Use),
    old: &Reading,
    new: &Reading,
) -> Option<ChangedInput> {
    let [before, after] = [old, new].map(|reading| {
        let object = log.object_at(&key, used.revision(reading))?;
        Some(log.decode_at(&object, &APPROVAL))
    });
    let is_lost = before.as_ref()? == "true" && after? != "true";
    is_lost.then(|| ChangedInput {
        object: Some((key, used)),
        field: FieldChange { path: FieldPath::of(&APPROVAL), old: before, new: None },
        names: vec![APPROVED.into()],
    })
}

/// The commands, variables and files of a pod as lines of text. It has values of Secrets.
pub(crate) fn configuration(log: LogReader<'_>, reading: &Reading) -> String {
    let pod = spec(log, reading, None);
    let mut all = commands(&pod);
    let mut add = |name: &str, value: &str| {
        if let Some(capacity) = WHY_EVIDENCE_BYTES_MAX.checked_sub(all.len()) {
            all += &format!("{name}={}\n", prefix(value, capacity / 2));
        }
    };
    for variable in containers(&pod).flat_map(|container| container.env()) {
        add(variable.name(), variable.value());
    }
    let references = references(&reading.pod.key.namespace, &pod, None);
    for reference in
        references.iter().filter(|it| it.used != Use::ImagePull).take(WHY_REFERENCES_MAX)
    {
        for ((_, name), value) in entries(log, reference, reading) {
            let value = value.as_str().unwrap_or_default();
            let name = reference.alias.as_ref().unwrap_or(&name);
            if &*reference.key.resource == Secret::RESOURCE {
                add(
                    name,
                    &String::from_utf8_lossy(
                        &api::format::base64::decode(value).unwrap_or_default(),
                    ),
                );
            } else {
                add(name, value);
            }
        }
    }
    all
}

/// The commands of a pod's containers and probes, with a line for each word.
pub(crate) fn commands(pod: &Value) -> String {
    let words = containers(pod).flat_map(|one| {
        let probes = [one.readiness_probe(), one.liveness_probe(), one.startup_probe()];
        let probes = probes.into_iter().flat_map(|probe| probe.exec().command());
        one.command().iter().chain(one.args()).chain(probes)
    });
    let lines: String = words.flat_map(|word| [word, "\n"]).collect();
    prefix(&lines, WHY_EVIDENCE_BYTES_MAX / 2).into()
}

fn add_texts<'v>(value: &'v Value, texts: &mut Vec<&'v str>) {
    match value {
        Value::String(text) => texts.push(prefix(text, WHY_EVIDENCE_BYTES_MAX)),
        Value::Array(items) => {
            for item in items.iter().take(WHY_FIELDS_MAX) {
                add_texts(item, texts);
            }
        }
        Value::Object(fields) => {
            for field in fields.values() {
                add_texts(field, texts);
            }
        }
        _ => {}
    }
}

fn containers(pod: &Value) -> impl Iterator<Item = Container<'_>> {
    let spec = Pod::new(pod).spec();
    spec.init_containers().iter().chain(spec.containers())
}

/// Returns a pod with only the part of the spec that reaches the container.
fn spec(log: LogReader<'_>, reading: &Reading, container: Option<&str>) -> Value {
    let mut spec = log.decode_at(&reading.pod, &Pod::FIELD.spec());
    for field in UNREAD {
        api::unstructured::unset(&mut spec, &[field]);
    }
    let mut retain = |field: &str, keeps: &mut dyn FnMut(&mut Value) -> bool| {
        if let Some(Value::Array(list)) = spec.get_mut(field) {
            list.retain_mut(keeps);
        }
    };
    retain("containers", &mut |one| container.is_none_or(|name| one["name"] == name));
    let mut mounted = BTreeSet::new();
    for list in ["initContainers", "containers"] {
        retain(list, &mut |one| {
            if let Some(Value::Array(mounts)) = one.get_mut("volumeMounts") {
                mounts.retain(|mount| !text(mount, "name").starts_with(TOKEN_VOLUME));
                mounted.extend(mounts.iter().map(|mount| text(mount, "name").to_owned()));
            }
            true
        });
    }
    // Each pod of a StatefulSet has claims of its own.
    let is_own = |volume: &Value| {
        text(volume, "/persistentVolumeClaim/claimName")
            .ends_with(&format!("-{}", reading.pod.key.name))
    };
    retain("volumes", &mut |volume| mounted.contains(text(volume, "name")) && !is_own(volume));
    json!({"spec": spec})
}

fn references(namespace: &str, pod: &Value, own: Option<&str>) -> BTreeSet<Reference> {
    let mut found = BTreeSet::new();
    let mut add = |resource, name: &str, used, entry: Option<(&str, &str)>| {
        if !name.is_empty() {
            let (entry, alias) = entry.map(|(entry, alias)| (entry.into(), alias.into())).unzip();
            found.insert(Reference {
                key: Key::new(resource, namespace, name),
                used,
                entry,
                alias,
            });
        }
    };
    let spec = Pod::new(pod).spec();
    for secret in spec.image_pull_secrets() {
        add(Secret::RESOURCE, secret.name(), Use::ImagePull, None);
    }

    let mut mounts = Vec::new();
    for container in containers(pod) {
        let is_own = own.map_or(spec.containers().len() == 1, |own| own == container.name());
        let start = if is_own { Use::ContainerStart } else { Use::PodStart };
        for source in container.env_from() {
            add(ConfigMap::RESOURCE, source.config_map_ref().name(), start, None);
            add(Secret::RESOURCE, source.secret_ref().name(), start, None);
        }
        for variable in container.env() {
            let map = variable.value_from().config_map_key_ref();
            add(ConfigMap::RESOURCE, map.name(), start, Some((map.key(), variable.name())));
            let secret = variable.value_from().secret_key_ref();
            add(Secret::RESOURCE, secret.name(), start, Some((secret.key(), variable.name())));
        }
        mounts.extend(container.volume_mounts().iter().map(|mount| (mount, start)));
    }

    for (mount, start) in mounts.into_iter().take(WHY_REFERENCES_MAX) {
        let Some(volume) = spec.volumes().iter().find(|it| it.name() == mount.name()) else {
            continue;
        };
        let part = mount.sub_path();
        let used = if part.is_empty() { Use::Live } else { start };
        for source in volume
            .projected()
            .sources()
            .as_slice()
            .iter()
            .chain([volume.json()])
            .take(WHY_REFERENCES_MAX)
        {
            for (resource, field) in
                [(ConfigMap::RESOURCE, "configMap"), (Secret::RESOURCE, "secret")]
            {
                let source = &source[field];
                let name = source["secretName"].as_str().unwrap_or(text(source, "name"));
                let files = items(source, "items");
                if files.is_empty() {
                    add(resource, name, used, (!part.is_empty()).then_some((part, part)));
                }
                for file in files
                    .iter()
                    .filter(|it| text(it, "path").starts_with(part))
                    .take(WHY_FIELDS_MAX)
                {
                    add(resource, name, used, Some((text(file, "key"), text(file, "path"))));
                }
            }
        }
    }
    found
}

/// The values by their map and name. An object that is missing or hidden has none.
fn entries(
    log: LogReader<'_>,
    reference: &Reference,
    reading: &Reading,
) -> BTreeMap<(&'static str, String), Value> {
    let object = log.object_at(&reference.key, reference.used.revision(reading));
    let mut value = object.map(|object| content(log, &object)).unwrap_or_default();
    let mut found = BTreeMap::new();
    for map in ["data", "binaryData"] {
        let Value::Object(mut all) = value[map].take() else { continue };
        all.retain(|name, _| reference.entry.as_ref().is_none_or(|entry| entry == name));
        found.extend(all.into_iter().map(|(name, value)| ((map, name), value)));
    }
    found
}

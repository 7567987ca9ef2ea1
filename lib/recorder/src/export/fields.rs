//! Finds the fields of an object that may hold private values.
//!
//! The fields of built-in kinds are known, so their names decide, at any depth. That treats a pod
//! and each template of it alike, and they stay equal. In a custom object, an annotation or the
//! parameters of a driver, a string stays only if its name and its form are both harmless.
use super::names::NameWords;
use super::quotes::{self, Secrecy};
use crate::watcher::DEFINITIONS;
use api::typed::apps_v1::ControllerRevision;
use api::typed::core_v1::ConfigMap;
use model::object::key::Key;
use serde_json::{Map, Value};

/// Controllers write the annotations that begin like this, and read them again.
const OWN_ANNOTATIONS: [&str; 10] = [
    "deployment.kubernetes.io/",
    "autoscaling.alpha.kubernetes.io/",
    "scheduler.alpha.kubernetes.io/",
    "batch.kubernetes.io/",
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "csi.volume.kubernetes.io/",
    "kubernetes.io/service-account.",
    "meta.helm.sh/",
    "argocd.argoproj.io/tracking-id",
];
/// The same for these names below `rutter.dev/` and `cloud.rutter.dev/`. Users invent others.
const RUTTER_ANNOTATIONS: &str = "anchor approved authority concealed-change drained \
    external-ips failed-before failed-pods held hollow ignore-guards ingress-keys ingress-proxy \
    ingress-table instance job-back-off job-index-failed-at join keep-deleted-data lacks \
    last-added last-attached link link-addresses link-ports measurement reclaim-node refusal \
    restored-from restored-on runtime scaling-history serving-members share-hosts-with storage \
    storage-directory target-scale unreadable volumes-report";
/// Rutter's own settings in kube-system, which a forecast and `why` read.
const OWN_SETTINGS: [&str; 4] = ["parts", "cloud", "kube-scheduler", "pod-cidrs-exhausted"];
/// The debugger's marks, and the published certificates of the cluster's authority.
const MARKS: &str = "rutter-marks";
const CERTIFICATES: [&str; 2] = ["kube-root-ca.crt", "cluster-ca"];
/// These fields of built-in kinds hold whatever a driver or another server understands.
const FREE_FIELDS: [&str; 7] =
    ["parameters", "volumeAttributes", "options", "mountOptions", "url", "repository", "diskURI"];
/// Clients and `why` compare these fields of a custom object with fixed words.
const STATE_FIELDS: [&str; 7] =
    ["apiVersion", "kind", "type", "status", "reason", "phase", "state"];

/// What a string or a number is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldContent {
    /// It is concealed.
    Private(Secrecy),
    /// The same for the value of a label, which selectors in all namespaces must still match.
    PrivateLabel,
    /// It stays, apart from the private values that it quotes.
    Message,
    /// The same for a policy's mutation in CEL, which also loses the values of its variables.
    Mutation,
    /// It stays, apart from what has the form of a credential.
    OwnText,
    /// It stays, unless it is a copy of a private value.
    Word,
    /// It stays, and so may any text that quotes it.
    Public,
}

/// Gets a value with the name of its field, variable or entry.
pub(super) type FieldVisitor<'v> = dyn FnMut(FieldContent, &str, &mut Value) + 'v;

/// What is known about a field and all that it contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FieldRule {
    Builtin,
    Custom,
    /// Controllers write a status, so its messages are worth keeping.
    CustomStatus,
    Fixed(FieldContent),
}

#[derive(Clone, Copy)]
struct FieldPlace<'n> {
    name: &'n str,
    rule: FieldRule,
}

/// What the other fields of a JSON object say about one of them.
#[derive(Default)]
struct SiblingFields {
    /// The `name` or the `key` beside a `value` or `values`.
    variable: Option<String>,
    has_name: bool,
    /// Its `key` is that of a label, a taint or an entry.
    has_public_key: bool,
    /// Its message quotes the output of a container's hook.
    is_about_hook: bool,
    /// Its message has only fixed words and names. A stand-in there would give its value away.
    is_of_scheduler: bool,
}

/// Calls `visit` for each value of the object that is not known to be harmless, and for its names.
/// The data of a Secret is left to the caller.
pub(super) fn visit(key: &Key, object: &mut Value, visit: &mut FieldVisitor<'_>) {
    let resource = &*key.resource;
    let is_builtin = api::kinds::builtin().iter().any(|kind| &*kind.resource == resource)
        || resource == api::controller_memory::RESOURCE;
    let Value::Object(fields) = object else { return };
    let siblings = SiblingFields::of(fields);
    for (name, value) in fields {
        let place = |rule| FieldPlace { name, rule };
        match (resource, name.as_str()) {
            (_, "apiVersion" | "kind") => {}
            (_, "metadata") => {
                walk(value, place(FieldRule::Builtin), visit);
                // The lists of built-in kinds have only names and ports as their keys.
                if !is_builtin {
                    visit_managed_fields(value, visit);
                }
            }
            (ConfigMap::RESOURCE, "data" | "binaryData") => visit_entries(key, value, visit),
            // Only a revision of Kubernetes' own controllers is known to be a template.
            (ControllerRevision::RESOURCE, "data")
                if value.pointer("/spec/template/$patch").is_none() =>
            {
                walk(value, place(FieldRule::Custom), visit);
            }
            (DEFINITIONS, "spec") => visit_definition(value, visit),
            (_, "status") if !is_builtin => walk(value, place(FieldRule::CustomStatus), visit),
            _ => {
                let rule = if is_builtin { FieldRule::Builtin } else { FieldRule::Custom };
                walk(value, FieldPlace { name: "", rule }.enter(name, &siblings), visit);
            }
        }
    }
}

fn visit_entries(key: &Key, entries: &mut Value, visit: &mut FieldVisitor<'_>) {
    let is_own = &*key.namespace == "kube-system" && OWN_SETTINGS.contains(&&*key.name);
    for (name, value) in entries.as_object_mut().into_iter().flatten() {
        let text = value.as_str().unwrap_or_default();
        let is_mark = &*key.name == MARKS && text.parse::<u64>().is_ok();
        let is_certificate = CERTIFICATES.contains(&&*key.name)
            && text.starts_with("-----BEGIN CERTIFICATE-----")
            && !text.contains("PRIVATE KEY");
        let content = match setting(name) {
            _ if is_mark || is_certificate => continue,
            FieldContent::Private(Secrecy::Setting) if is_own => FieldContent::OwnText,
            content => content,
        };
        visit(content, name, value);
    }
}

/// A schema has fields such as `env` and `password`, but values only in defaults and examples.
fn visit_definition(spec: &mut Value, visit: &mut FieldVisitor<'_>) {
    if let Some(conversion) = spec.get_mut("conversion") {
        walk(conversion, FieldPlace { name: "conversion", rule: FieldRule::Builtin }, visit);
    }
    for version in spec.get_mut("versions").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(schema) = version.pointer_mut("/schema/openAPIV3Schema") {
            visit_schema(schema, FieldPlace { name: "", rule: FieldRule::Custom }, visit);
        }
    }
}

fn visit_schema(schema: &mut Value, place: FieldPlace<'_>, visit: &mut FieldVisitor<'_>) {
    for (keyword, value) in schema.as_object_mut().into_iter().flatten() {
        match keyword.as_str() {
            "default" | "example" => walk(value, place, visit),
            "items" | "additionalProperties" => visit_schema(value, place, visit),
            "properties" => {
                for (name, property) in value.as_object_mut().into_iter().flatten() {
                    visit_schema(property, place.enter(name, &SiblingFields::default()), visit);
                }
            }
            _ => {}
        }
    }
}

fn visit_managed_fields(metadata: &mut Value, visit: &mut FieldVisitor<'_>) {
    let managers = metadata.get_mut("managedFields").and_then(Value::as_array_mut);
    for fields in managers.into_iter().flatten().filter_map(|one| one.get_mut("fieldsV1")) {
        visit_field_set(fields, FieldPlace { name: "", rule: FieldRule::Custom }, visit);
    }
}

/// The key `v:JSON` has an item of a set, and `k:JSON` the fields that identify an item of a list.
fn visit_field_set(set: &mut Value, place: FieldPlace<'_>, visit: &mut FieldVisitor<'_>) {
    let Value::Object(members) = set else { return };
    for (mut key, mut inner) in std::mem::take(members) {
        match key.split_once(':') {
            Some(("f", "metadata")) if place.name.is_empty() => {}
            Some(("f", name)) => {
                visit_field_set(&mut inner, place.enter(name, &SiblingFields::default()), visit);
                key = format!("f:{}", visit_key(name.to_owned(), place, visit));
            }
            Some((prefix, json)) => {
                visit_field_set(&mut inner, place, visit);
                if let Some(mut item) = model::json::value(json.as_bytes()) {
                    walk(&mut item, place, visit);
                    key = format!("{prefix}:{item}");
                }
            }
            None => {}
        }
        members.insert(key, inner);
    }
}

fn walk(value: &mut Value, place: FieldPlace<'_>, visit: &mut FieldVisitor<'_>) {
    match value {
        Value::Object(fields) => {
            let siblings = SiblingFields::of(fields);
            for (name, field) in &mut *fields {
                if (place.name, name.as_str()) != ("metadata", "managedFields") {
                    walk(field, place.enter(name, &siblings), visit);
                }
            }
            if fields.keys().any(|name| place.is_private_key(name)) {
                let entries = std::mem::take(fields).into_iter();
                fields.extend(entries.map(|(name, field)| (visit_key(name, place, visit), field)));
            }
        }
        Value::Array(items) => {
            for item in items {
                walk(item, place, visit);
            }
        }
        Value::String(_) | Value::Number(_) => {
            if let Some(content) = place.content(value) {
                visit(content, place.name, value);
            }
        }
        Value::Null | Value::Bool(_) => {}
    }
}

/// Returns the name of a field of the map at `place`, as `visit` leaves it.
fn visit_key(name: String, place: FieldPlace<'_>, visit: &mut FieldVisitor<'_>) -> String {
    if !place.is_private_key(&name) {
        return name;
    }
    let mut key = Value::String(name);
    visit(FieldContent::Private(Secrecy::Credential), place.name, &mut key);
    key.as_str().expect("a stand-in is a string").to_owned()
}

fn is_own_annotation(name: &str) -> bool {
    let short = name.strip_prefix("cloud.").unwrap_or(name).strip_prefix("rutter.dev/");
    RUTTER_ANNOTATIONS.split(' ').any(|own| Some(own) == short)
        || OWN_ANNOTATIONS.iter().any(|own| name.starts_with(own))
}

/// The content of a variable, a header or an entry of this name.
fn setting(name: &str) -> FieldContent {
    let is_credential = NameWords::of(name).is_credential();
    FieldContent::Private(if is_credential { Secrecy::Credential } else { Secrecy::Setting })
}

impl FieldPlace<'_> {
    /// Returns the place of this object's field `name`.
    fn enter<'f>(self, name: &'f str, siblings: &'f SiblingFields) -> FieldPlace<'f> {
        let variable = siblings.variable.as_deref().filter(|_| matches!(name, "value" | "values"));
        let rule = match (self.rule, self.name, name) {
            (_, "terminated", "message") => FieldRule::Fixed(FieldContent::Private(Secrecy::Text)),
            (_, _, "message") if siblings.is_about_hook => {
                FieldRule::Fixed(FieldContent::Private(Secrecy::Text))
            }
            (FieldRule::Builtin, _, "message") if siblings.is_of_scheduler => {
                FieldRule::Fixed(FieldContent::OwnText)
            }
            (FieldRule::Builtin, ..) => self.builtin_rule(name, variable),
            _ => self.custom_rule(name, variable, siblings),
        };
        FieldPlace { name: variable.unwrap_or(name), rule }
    }

    fn builtin_rule(self, name: &str, variable: Option<&str>) -> FieldRule {
        let is_private_label = |label| NameWords::of(label).is_surely_credential();
        FieldRule::Fixed(match (self.name, name, variable) {
            ("annotations", ..) if is_own_annotation(name) => return FieldRule::Builtin,
            ("annotations", ..) if NameWords::of(name).is_credential() => {
                FieldContent::Private(Secrecy::Credential)
            }
            ("annotations", ..) => return FieldRule::Custom,
            ("selector", "matchLabels" | "matchExpressions", _) => return FieldRule::Builtin,
            ("labels" | "matchLabels" | "selector" | "nodeSelector", label, _)
            | ("matchExpressions", _, Some(label)) => {
                if is_private_label(label) {
                    FieldContent::PrivateLabel
                } else {
                    FieldContent::Public
                }
            }
            ("env" | "httpHeaders", "value", _) => setting(variable.unwrap_or_default()),
            (_, "command" | "args", _) => FieldContent::Private(Secrecy::Setting),
            (_, "gmsaCredentialSpec", _) => FieldContent::Private(Secrecy::Text),
            (_, "message" | "note", _) => FieldContent::Message,
            ("applyConfiguration" | "jsonPatch", "expression", _) => FieldContent::Mutation,
            // A Node repeats the handle after the driver's name, and the two must still match.
            (_, "volumeHandle" | "volumesInUse", _) | ("volumesAttached", "name", _) => {
                FieldContent::OwnText
            }
            ("dnsConfig", ..) => return FieldRule::Builtin,
            ("httpGet" | "paths" | "service", "path", _) => return FieldRule::Custom,
            _ if FREE_FIELDS.contains(&name) => return FieldRule::Custom,
            _ => return FieldRule::Builtin,
        })
    }

    fn custom_rule(
        self,
        name: &str,
        variable: Option<&str>,
        siblings: &SiblingFields,
    ) -> FieldRule {
        let words = NameWords::of(name);
        let is_public_key = name == "key" && (siblings.has_public_key || self.names_entry());
        let is_description = matches!(name, "name" | "namespace" | "secretName" | "kind" | "type");
        if words.is_reference() || is_public_key || is_description {
            return FieldRule::Custom;
        }

        FieldRule::Fixed(match (self.rule, variable.map(setting)) {
            _ if words.is_credential() => FieldContent::Private(Secrecy::Credential),
            (_, Some(content @ FieldContent::Private(Secrecy::Credential))) => content,
            (FieldRule::Fixed(content), _) => content,
            (_, Some(content)) if siblings.has_name => content,
            _ if words.is_setting() || words.is_accounts() => {
                FieldContent::Private(Secrecy::Setting)
            }
            (FieldRule::CustomStatus, _) if words.is_message() && name != "reason" => {
                FieldContent::Message
            }
            (rule, _) => return rule,
        })
    }

    /// Whether a key of this map is itself a credential, as in `tokens: {TOKEN: admin}`.
    fn is_private_key(self, key: &str) -> bool {
        self.rule == FieldRule::Fixed(FieldContent::Private(Secrecy::Credential))
            && !quotes::is_plain(key)
    }

    /// Whether this field names an entry of another object, as `passwordSecret` may.
    fn names_entry(self) -> bool {
        NameWords::of(self.name).is_reference() || self.name.to_lowercase().ends_with("secret")
    }

    /// `None` if the value is harmless, and no message would quote it.
    fn content(self, value: &Value) -> Option<FieldContent> {
        if let FieldRule::Fixed(content) = self.rule {
            return Some(content);
        }
        let text = value.as_str()?;
        let words = (self.rule != FieldRule::Builtin).then(|| NameWords::of(self.name));
        let is_image = words.as_ref().is_some_and(NameWords::is_image) && quotes::is_image(text)
            || self.name == "image" && !text.contains(char::is_whitespace);
        match self.rule {
            _ if is_image && quotes::has_login(text) => Some(FieldContent::Private(Secrecy::Text)),
            _ if is_image => Some(FieldContent::Public),
            FieldRule::Builtin => {
                matches!(self.name, "name" | "namespace").then_some(FieldContent::Public)
            }
            _ if words.is_some_and(|words| words.is_uid()) && quotes::is_uuid(text) => {
                Some(FieldContent::Word)
            }
            _ if !quotes::is_plain(text) => Some(FieldContent::Private(Secrecy::Text)),
            _ if STATE_FIELDS.contains(&self.name) => None,
            _ => Some(FieldContent::Word),
        }
    }
}

impl SiblingFields {
    fn of(fields: &Map<String, Value>) -> Self {
        let text = |name: &str| fields.get(name).and_then(Value::as_str);
        let has_any = |names: &[&str]| names.iter().any(|name| fields.contains_key(*name));
        let has_value = has_any(&["value"]) || fields.get("values").is_some_and(Value::is_array);
        let reason = text("reason").unwrap_or_default();
        Self {
            variable: if has_value { text("name").or(text("key")).map(String::from) } else { None },
            has_name: text("name").is_some(),
            has_public_key: fields.contains_key("key")
                && (has_value || has_any(&["operator", "effect", "path", "optional"])),
            is_about_hook: reason.contains("PostStartHook") || reason.contains("PreStopHook"),
            is_of_scheduler: matches!(reason, "Unschedulable" | "FailedScheduling"),
        }
    }
}

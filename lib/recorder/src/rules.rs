//! The rules with which a user keeps kinds and fields out of a recording. Pure.
//!
//! A concealed field is found at any depth of its object, and through lists. So `env.value` covers
//! the variables of all containers, also those in a template. A rule errs towards concealing more,
//! because a value that was recorded once stays in the history.
use api::typed::AnyObject;
use api::typed::apps_v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet};
use api::typed::batch_v1::{CronJob, Job};
use api::typed::core_v1::{Pod, ReplicationController};
use model::recording::CONCEALED;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;

/// Controllers copy the fields of a pod between these, so a rule for one of them applies to all.
const WITH_PODS: [&str; 10] = [
    Pod::RESOURCE,
    "podtemplates",
    Deployment::RESOURCE,
    ReplicaSet::RESOURCE,
    StatefulSet::RESOURCE,
    DaemonSet::RESOURCE,
    ControllerRevision::RESOURCE,
    Job::RESOURCE,
    CronJob::RESOURCE,
    ReplicationController::RESOURCE,
];
/// Tools such as `kubectl apply` keep a copy of an object in an annotation. It begins like JSON, or
/// like the base64 of gzip or zip.
const COPY_PREFIXES: [&str; 3] = ["{", "H4sI", "UEsD"];

/// What a recording must not have. The default leaves out nothing.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    /// Kinds, by any name that kubectl accepts.
    pub omit: Vec<String>,
    pub conceal: Vec<ConcealRule>,
}

/// A field of a kind, written as `KIND:FIELD`. The kind `*` stands for all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConcealRule {
    pub(crate) kind: String,
    /// Names with dots between them.
    field: String,
}

impl std::str::FromStr for ConcealRule {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (kind, field) = text.split_once(':').unwrap_or_default();
        let is_name = |name: &str| !name.is_empty() && !name.contains(['[', ']', '*', ' ', ',']);
        if kind.is_empty() || !field.split('.').all(is_name) {
            return Err("expected KIND:FIELD without indices, such as configmaps:data or \
                pods:env.value");
        }
        Ok(Self { kind: kind.to_lowercase(), field: field.into() })
    }
}

impl fmt::Display for ConcealRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.field)
    }
}

/// A rule as it applies to one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConcealedField {
    /// The text of the rule.
    rule: String,
    /// The end of the paths that it covers, with a leading dot.
    pub(crate) suffix: String,
}

impl ConcealRule {
    pub(crate) fn is_for_all(&self) -> bool {
        self.kind == "*"
    }

    /// Returns what the rule conceals in `resource`. `named` are the resources that it names.
    pub(crate) fn field_in(
        &self,
        resource: &str,
        named: &BTreeSet<String>,
    ) -> Option<ConcealedField> {
        let has_pods = |resource: &str| WITH_PODS.contains(&resource);
        let mut suffix = format!(".{}", self.field);
        if has_pods(resource) && named.iter().any(|named| has_pods(named)) {
            // A pod has the fields of its template at the top.
            for template in [".jobTemplate", ".template"] {
                match suffix.split_once(template) {
                    Some((_, "")) => suffix = ".spec".into(),
                    Some((_, rest)) if rest.starts_with('.') => suffix = rest.into(),
                    _ => {}
                }
            }
        } else if !named.contains(resource) {
            return None;
        }
        Some(ConcealedField { rule: self.to_string(), suffix })
    }
}

/// Replaces values with keyed hashes.
pub(crate) struct Hasher {
    key: blake3::Hash,
    /// Tells a changed key from a changed value.
    key_id: String,
}

impl Hasher {
    pub(crate) fn new(hash_key: &[u8]) -> Self {
        let key = blake3::hash(hash_key);
        Self { key_id: blake3::keyed_hash(key.as_bytes(), b"id").to_hex()[..8].into(), key }
    }

    pub(crate) fn key_id(&self) -> &str {
        &self.key_id
    }

    /// Returns 64 hexadecimal digits.
    pub(crate) fn hash(&self, input: &str) -> String {
        blake3::keyed_hash(self.key.as_bytes(), input.as_bytes()).to_hex().to_string()
    }

    /// Equal values of one namespace get equal hashes, so that a pod still equals its template. A
    /// user of another namespace cannot test a guess.
    fn replace(&self, namespace: &str, value: &mut Value) {
        *value = self.stand_in(&format!("{namespace}/{value}")).into();
    }

    /// Returns the text that replaces a concealed value.
    pub(crate) fn stand_in(&self, input: &str) -> String {
        format!("{CONCEALED}{}/{}", self.key_id, &self.hash(input)[..15])
    }
}

/// Conceals `fields` in an object, and returns the rules that have found theirs.
pub(crate) fn conceal(
    object: &mut Value,
    fields: &[ConcealedField],
    hasher: &Hasher,
) -> BTreeSet<String> {
    let namespace = AnyObject::new(object).metadata().namespace().to_owned();
    let mut found = BTreeSet::new();
    // Each value has its path, and says whether a rule covers a field that contains it.
    let mut open = vec![(String::new(), &mut *object, false)];
    while let Some((path, value, mut is_covered)) = open.pop() {
        for field in fields.iter().filter(|field| path.ends_with(&field.suffix)) {
            found.insert(field.rule.clone());
            is_covered = true;
        }
        match value {
            Value::Object(members) => {
                let members = members.iter_mut().filter(|(name, _)| !is_identity(&path, name));
                open.extend(members.map(|(name, it)| (format!("{path}.{name}"), it, is_covered)));
            }
            Value::Array(items) => {
                open.extend(items.iter_mut().map(|item| (path.clone(), item, is_covered)));
            }
            Value::Null => {}
            scalar if is_covered => hasher.replace(&namespace, scalar),
            // The copy may have a field that the object itself has lost.
            scalar if is_copy(&path, scalar) => hasher.replace(&namespace, scalar),
            _ => {}
        }
    }
    found
}

/// Whether the recording needs this field to tell its object from others, or to find its author.
fn is_identity(parent: &str, name: &str) -> bool {
    match parent {
        "" => matches!(name, "apiVersion" | "kind"),
        ".metadata" => !matches!(name, "labels" | "annotations"),
        _ => false,
    }
}

fn is_copy(path: &str, value: &Value) -> bool {
    let text = value.as_str().unwrap_or_default();
    path.starts_with(".metadata.annotations.")
        && COPY_PREFIXES.iter().any(|prefix| text.starts_with(prefix))
}

/// Whether `old` and `new` differ only in their hashes, and different keys have made these.
pub(crate) fn differ_only_by_key(old: &[u8], new: &[u8]) -> bool {
    let [old, new] = [old, new].map(|json| {
        let text = String::from_utf8_lossy(json);
        let mut pieces = text.split(CONCEALED);
        let mut rest = pieces.next().unwrap_or_default().to_owned();
        let mut key_id = None;
        for piece in pieces {
            let (hash, after) = piece.split_once('"').unwrap_or((piece, ""));
            key_id = hash.split('/').next().map(str::to_owned);
            rest += after;
        }
        (key_id, rest)
    });
    old.0 != new.0 && old.1 == new.1
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn concealed(rule: &str, resource: &str, mut object: Value, key: &[u8]) -> Value {
        let rule: ConcealRule = rule.parse().expect("a rule");
        let fields = rule.field_in(resource, &BTreeSet::from([rule.kind.clone()]));
        conceal(&mut object, fields.as_slice(), &Hasher::new(key));
        object
    }

    #[test]
    fn a_rule_for_a_workload_also_covers_its_pods_and_the_copies_of_tools() {
        let spec = json!({"containers": [{"env": [{"name": "A", "value": "hunter2"}]}]});
        let copies = json!({"applied": spec.to_string(), "zipped": "H4sIhunter2", "team": "red"});
        let pod = json!({"metadata": {"name": "p", "annotations": copies}, "spec": spec});
        let revision = json!({"data": {"spec": {"template": {"spec": spec}}}});
        for rule in [
            "deployments.apps:spec.template.spec.containers.env.value",
            "cronjobs.batch:spec.jobTemplate.spec.template.spec.containers.env",
            "deployments.apps:spec.template",
            "pods:env.value",
        ] {
            let pod = concealed(rule, Pod::RESOURCE, pod.clone(), b"key");
            let revision = concealed(rule, ControllerRevision::RESOURCE, revision.clone(), b"key");
            assert!(!format!("{pod}{revision}").contains("hunter2"), "{rule}");
            assert_eq!(pod["spec"], revision["data"]["spec"]["template"]["spec"], "{rule}");
            assert_eq!(pod["metadata"]["annotations"]["team"], "red");
        }
    }

    #[test]
    fn a_rule_for_pods_covers_each_kind_that_has_a_template() {
        let kinds = api::kinds::builtin().iter();
        for kind in kinds.filter(|kind| api::kinds::strategy(kind).pod_template.is_some()) {
            assert!(WITH_PODS.contains(&&*kind.resource), "{}", kind.resource);
        }
    }

    #[test]
    fn a_rule_conceals_whole_names_and_all_types_but_never_the_identity() {
        let object = json!({
            "kind": "Box", "metadata": {"name": "a", "labels": {"name": "a"}},
            "spec": {"name": [7, true], "surname": "b", "app.conf": "c"},
        });
        let hidden = concealed("boxes:name", "boxes", object.clone(), b"key");
        assert_eq!(hidden.to_string().matches(CONCEALED).count(), 3, "{hidden}");
        assert_eq!(hidden["metadata"]["name"], "a");

        let hidden = concealed("boxes:spec.app.conf", "boxes", object, b"key");
        let hash = hidden["spec"]["app.conf"].as_str().expect("a text");
        assert!(hash.starts_with(CONCEALED) && api::format::base64::decode(hash).is_some());
    }

    #[test]
    fn a_new_key_is_told_from_a_new_value() {
        let text = |value, key| {
            concealed("boxes:pin", "boxes", json!({"pin": value}), key).to_string().into_bytes()
        };
        assert!(differ_only_by_key(&text(1, b"old"), &text(1, b"new")));
        assert!(!differ_only_by_key(&text(1, b"old"), &text(2, b"old")));
    }
}

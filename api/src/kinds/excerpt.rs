//! Changes a pod's status and metadata without decoding the whole pod. It is the most frequent
//! write of a cluster.
//!
//! An excerpt is the pod without the large parts that no rule of a status write reads: validation,
//! admission plug-ins, quotas and the facet. Its spec is read-only.
use crate::kinds;
use crate::server_side_apply::managed_fields::UPDATERS_MAX;
use crate::typed::core_v1::Pod;
use model::object::cursor::JsonCursor;
use model::object::edit::{self, Edit};
use model::object::{Body, BodyError, Object, raw};
use serde_json::{Map, Value};

/// The stored JSON that an excerpt lacks, and that `body` puts back.
pub struct PodRemainder<'a> {
    spec: &'a [u8],
    /// The excerpt's spec, from which the facet is computed.
    decoded_spec: Value,
    managers: OmittedManagers<'a>,
}

/// Whether a write records its fields in `metadata.managedFields`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// The excerpt has the managers. The fields that one owns in the spec are replaced by a single
    /// placeholder, which the write must leave in place.
    Recorded,
    /// The excerpt has no managers, and the stored ones stay.
    Unchanged,
}

enum OmittedManagers<'a> {
    /// The whole list, if the pod has one.
    All(Option<&'a [u8]>),
    /// The sets below `f:spec`. The placeholder `{"f:N":{}}` stands for the set at index N.
    SpecFields(Vec<&'a [u8]>),
}

const MANAGED_FIELDS: &str = "managedFields";
const SPEC_FIELDS: [&str; 2] = ["fieldsV1", "f:spec"];

/// Returns the excerpt of `pod` and the remainder. Returns `None` if the caller must decode the
/// whole object: it is no pod or has an unusual form, or the write may merge managers.
#[must_use]
pub fn read(pod: &Object, ownership: Ownership) -> Option<(Value, PodRemainder<'_>)> {
    // The limit of such an object depends on its writer.
    if pod.bytes.len() > model::limits::OBJECT_BYTES_MAX {
        return None;
    }
    if &*pod.key.resource != Pod::RESOURCE {
        return None;
    }
    let mut managers = match ownership {
        Ownership::Recorded => OmittedManagers::SpecFields(Vec::new()),
        Ownership::Unchanged => OmittedManagers::All(None),
    };
    let mut spec = None;
    let excerpt = JsonCursor::new(&pod.bytes).object(|name, cursor| match name {
        "metadata" => cursor.object(|name, cursor| match name {
            MANAGED_FIELDS => managers.read(cursor),
            _ => cursor.decode(),
        }),
        "spec" => Some(spec.insert(cursor.with_json(read_spec)?).0.clone()),
        _ => cursor.decode(),
    })?;
    let (decoded_spec, spec) = spec?;
    Some((excerpt, PodRemainder { spec, decoded_spec, managers }))
}

impl PodRemainder<'_> {
    /// Encodes the whole pod with the metadata and the status of `excerpt`, as `kinds::body` would.
    ///
    /// # Errors
    /// As `kinds::body`.
    pub fn body(self, mut excerpt: Value) -> Result<Body, BodyError> {
        let fields = excerpt.as_object_mut().ok_or(BodyError::NotAnObject)?;
        fields.insert("spec".into(), self.decoded_spec);
        let facet = kinds::facet(Pod::RESOURCE, &excerpt);
        Pod::FIELD.spec().remove(&mut excerpt);
        let short = Body::new(&excerpt, facet)?;

        let has_managers = match self.managers {
            OmittedManagers::All(list) => list.is_some(),
            OmittedManagers::SpecFields(_) => !excerpt["metadata"][MANAGED_FIELDS].is_null(),
        };
        let managers = |list: &[u8], out: &mut Vec<u8>| self.managers.write(list, out);
        let metadata = [(MANAGED_FIELDS, Edit::With(&managers))];
        let spec = |_: &[u8], out: &mut Vec<u8>| out.extend_from_slice(self.spec);
        let edits = [
            ("metadata", Edit::Within(if has_managers { &metadata } else { &[] })),
            ("spec", Edit::With(&spec)),
        ];
        let text = edit::apply(&short.text, &edits).expect("a body is canonical JSON");
        super::check_size(Body { text: text.into(), ..short })
    }
}

impl<'a> OmittedManagers<'a> {
    fn read(&mut self, cursor: &mut JsonCursor<'a>) -> Option<Value> {
        let sets = match self {
            Self::All(list) => {
                *list = Some(cursor.skip()?);
                return Some(Value::Null);
            }
            Self::SpecFields(sets) => sets,
        };
        let mut read_set = |name: &str, cursor: &mut JsonCursor<'a>| {
            if name != SPEC_FIELDS[1] {
                return cursor.decode();
            }
            let placeholder = (format!("f:{}", sets.len()), Value::Object(Map::new()));
            sets.push(cursor.skip()?);
            Some(Value::Object(Map::from_iter([placeholder])))
        };
        let entries = cursor.list(|cursor| {
            cursor.object(|name, cursor| {
                if name == SPEC_FIELDS[0] { cursor.object(&mut read_set) } else { cursor.decode() }
            })
        })?;
        // One more manager would merge the oldest ones, and with them their placeholders.
        (entries.as_array()?.len() < UPDATERS_MAX).then_some(entries)
    }

    /// Appends the whole list, given the JSON of that in the excerpt.
    fn write(&self, list: &[u8], out: &mut Vec<u8>) {
        let sets = match self {
            Self::All(stored) => return out.extend_from_slice(stored.unwrap_or_default()),
            Self::SpecFields(sets) => sets,
        };
        let mut done = 0;
        for placeholder in raw::items(list).filter_map(|entry| raw::get(entry, &SPEC_FIELDS)) {
            let start = placeholder.as_ptr().addr() - list.as_ptr().addr();
            let set = placeholder_index(placeholder).and_then(|index| sets.get(index));
            out.extend_from_slice(&list[done..start]);
            out.extend_from_slice(set.expect("a status write changes no owner of the spec"));
            done = start + placeholder.len();
        }
        out.extend_from_slice(&list[done..]);
    }
}

fn placeholder_index(placeholder: &[u8]) -> Option<usize> {
    let text = str::from_utf8(placeholder).ok()?;
    text.strip_prefix(r#"{"f:"#)?.strip_suffix(r#"":{}}"#)?.parse().ok()
}

fn read_spec(cursor: &mut JsonCursor<'_>) -> Option<Value> {
    cursor.object(|name, cursor| match name {
        "containers" | "initContainers" => cursor.list(read_container),
        "ephemeralContainers"
        | "imagePullSecrets"
        | "securityContext"
        | "tolerations"
        | "topologySpreadConstraints"
        | "volumes" => cursor.omit(),
        _ => cursor.decode(),
    })
}

fn read_container(cursor: &mut JsonCursor<'_>) -> Option<Value> {
    cursor.object(|name, cursor| match name {
        "name" | "ports" | "resources" | "restartPolicy" => cursor.decode(),
        _ => cursor.omit(),
    })
}

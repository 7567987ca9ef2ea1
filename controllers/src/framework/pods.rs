//! Reads the pod fields that controllers need, generates names, and builds pods from templates.
use crate::framework::fields;
use crate::framework::objects::{ObjectError, admit};
use crate::framework::writes::create;
use crate::limits::SUFFIX_BYTES;
use api::kinds::core::pod::summary::ready_since;
use api::typed::PodPhase;
use api::typed::core_v1::{ContainerStatus, Pod, PodTemplateSpec};
use model::command::{Change, Write};
use model::object::key::Key;
use model::object::{Body, Object, Uid, raw};
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
use std::sync::Arc;
use store::context::Context;
use store::view::View;

/// The fields of a pod that controllers use. They come from its facet.
#[derive(Clone, Debug)]
pub(crate) struct PodSummary {
    pub(crate) object: Arc<Object>,
    /// The name of the pod's node. It is empty while the pod is not bound.
    pub(crate) node: String,
    pub(crate) phase: PodPhase,
    /// The time since which the pod is ready, or `None` if it is not ready.
    pub(crate) ready: Option<Millis>,
}

pub(crate) fn phase(pod: &Object) -> PodPhase {
    PodPhase::parse(pod.facet.field("status.phase").unwrap_or_default())
}

/// Whether the event updates a pod, but neither its spec, labels, owners, node or readiness, nor
/// whether it is terminating or has finished. Most statuses of a starting pod are such updates.
pub(crate) fn is_minor_update(event: &WatchEvent) -> bool {
    let (Some(old), new, EventType::Modified) = (&event.before, &event.object, event.event_type)
    else {
        return false;
    };
    let end = |pod| Some(phase(pod)).filter(|phase| phase.is_terminal());
    let before = &old.facet;
    let after = &new.facet;
    before.generation == after.generation
        && before.deleting.is_some() == after.deleting.is_some()
        && before.labels == after.labels
        && before.owners == after.owners
        && before.field("spec.nodeName") == after.field("spec.nodeName")
        && end(old) == end(new)
        && ready_since(old) == ready_since(new)
}

impl PodSummary {
    /// Summarizes a pod. One with malformed fields reads as unbound, unfinished and not ready.
    pub(crate) fn read(object: &Arc<Object>) -> Self {
        Self {
            object: object.clone(),
            node: object.facet.field("spec.nodeName").unwrap_or_default().to_owned(),
            phase: phase(object),
            ready: ready_since(object),
        }
    }

    /// Returns the highest restart count of its containers. It searches the pod's JSON.
    pub(crate) fn restarts(&self) -> i64 {
        let statuses = raw::get(&self.object.bytes, &Pod::FIELD.status().container_statuses());
        // The schema allows only numbers as counts.
        let counts = raw::items(statuses.unwrap_or_default()).filter_map(|status| {
            let count = raw::get(status, &ContainerStatus::FIELD.restart_count())?;
            str::from_utf8(count).ok()?.parse().ok()
        });
        counts.max().unwrap_or(0)
    }

    /// Returns the annotation `pod-deletion-cost`, or 0. It searches the pod's JSON.
    pub(crate) fn deletion_cost(&self) -> i64 {
        let path = ["metadata", "annotations", "controller.kubernetes.io/pod-deletion-cost"];
        self.object.value_at(&path).as_str().and_then(|cost| cost.parse().ok()).unwrap_or(0)
    }

    /// Whether the pod still counts as a replica: it has not finished and is not being deleted.
    pub(crate) fn active(&self) -> bool {
        !self.finished() && self.object.facet.deleting.is_none()
    }

    /// Whether the pod has succeeded or failed.
    pub(crate) fn finished(&self) -> bool {
        self.phase.is_terminal()
    }

    /// Returns when the pod will have been ready for `seconds`, or `None` if it is not ready.
    pub(crate) fn available_at(&self, view: &View, seconds: i64) -> Option<Millis> {
        let since = self.ready?;
        let wait = u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000);
        // Without a wait, the node's clock does not matter.
        Some(if wait == 0 {
            Millis::EPOCH
        } else {
            Millis(view.timer_start(since).0.saturating_add(wait))
        })
    }
}

/// The alphabet of apimachinery's `rand.String`. It has no vowels, to avoid offensive words.
const LETTERS: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";

/// Hashes `parts` to `length` characters. The result must stay the same in all versions.
pub(crate) fn hash_suffix(parts: &[&[u8]], length: usize) -> String {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
    let mut reader = hasher.finalize_xof();
    let mut bytes = vec![0; length];
    reader.fill(&mut bytes);
    bytes.iter().map(|byte| char::from(LETTERS[usize::from(*byte) % LETTERS.len()])).collect()
}

/// Returns `<owner>-<hash>`, the name of a ReplicaSet or a ControllerRevision. The owner's name is
/// cut if the result would be too long for a name.
pub(crate) fn hashed_name(owner: &str, hash: &str) -> String {
    const NAME_BYTES_MAX: usize = 253;
    let kept = owner.floor_char_boundary(NAME_BYTES_MAX - "-".len() - hash.len());
    // A dash may not follow a dot.
    format!("{}-{hash}", owner[..kept].trim_end_matches('.'))
}

/// Generates an unused name: `prefix` plus five characters. They depend on the owner, `count` and
/// the revision of the first decision, so a replay and a decision with answers give the same name.
pub(crate) fn generate_name(
    Context { view, answers, .. }: Context<'_>,
    resource: &str,
    namespace: &str,
    prefix: &str,
    owner: Uid,
    count: &mut u64,
) -> String {
    // A pod's name becomes its host name, so the prefix has at most 63 - 5 characters, as with
    // `generateName`.
    let prefix: String = prefix.chars().take(58).collect();
    loop {
        let Revision(revision) = answers.began.unwrap_or(view.revision());
        let parts: [&[u8]; 3] =
            [&owner.0.to_le_bytes(), &revision.to_le_bytes(), &count.to_le_bytes()];
        let name = format!("{prefix}{}", hash_suffix(&parts, SUFFIX_BYTES));
        *count += 1;
        if view.get(resource, namespace, &name).is_none() {
            return name;
        }
    }
}

/// Copies a template without the null `creationTimestamp` that some clients send.
pub(crate) fn without_null_timestamp(template: PodTemplateSpec<'_>) -> Value {
    let mut copy = template.json().clone();
    if !template.metadata().creation_timestamp().is_set() {
        PodTemplateSpec::FIELD.metadata().creation_timestamp().remove(&mut copy);
    }
    copy
}

/// Builds a pod from `template`, with defaults, admission and the initial status. Error messages
/// use the name `display_name`.
///
/// # Errors
/// Admission rejected the pod.
pub(crate) fn from_template(
    context: Context<'_>,
    template: PodTemplateSpec<'_>,
    namespace: &str,
    name: &str,
    prefix: &str,
    display_name: &str,
    owner: Value,
) -> Result<Value, String> {
    let mut pod = json!({
        "apiVersion": Pod::API_VERSION, "kind": Pod::KIND,
        "metadata": {
            "name": name, "generateName": prefix, "namespace": namespace, "generation": 1,
            "ownerReferences": [owner],
        },
        "spec": template.spec().json(),
    });
    let metadata = Pod::FIELD.metadata();
    fields::copy(metadata.labels(), template.json(), &mut pod);
    fields::copy(metadata.annotations(), template.json(), &mut pod);
    fields::copy(metadata.finalizers(), template.json(), &mut pod);

    admit(context, Pod::RESOURCE, display_name, &mut pod)?;
    Ok(pod)
}

/// An admitted and encoded pod. Its replicas differ from it only in the suffix of their name and of
/// their token volume's name.
///
/// A replica is a copy of the bytes with another suffix, so a batch of pods is admitted, validated
/// and encoded only once.
pub(crate) struct Prototype {
    write: Write,
    /// The offset of each suffix in the JSON.
    suffixes: Vec<usize>,
}

impl Prototype {
    /// Encodes `pod` and finds its suffixes. The pod must have been built from `template`, with a
    /// name from `generate_name`.
    pub(crate) fn new(template: PodTemplateSpec<'_>, pod: Pod<'_>) -> Result<Self, ObjectError> {
        let write = create(Pod::RESOURCE, pod.json())?;
        let Change::Put(body) = &write.change else { unreachable!("a create has a body") };
        let json = str::from_utf8(&body.text).expect("JSON is UTF-8");
        let name_field = |name: &str| format!("\"name\":{}", Value::from(name));
        let suffix_of =
            |(start, field): (usize, &str)| start + field.len() - "\"".len() - SUFFIX_BYTES;
        let mut suffixes = vec![suffix_of(
            json.match_indices(&name_field(pod.metadata().name()))
                .next()
                .expect("an encoded pod has its name"),
        )];
        // The token volume is the only volume that admission appends. A volume of the template
        // keeps its name.
        if let Some(token) = pod.spec().volumes().get(template.spec().volumes().len()) {
            let spec = json.find("\"spec\":{").expect("a pod with volumes has a spec");
            suffixes.extend(
                json.match_indices(&name_field(token.name()))
                    .map(suffix_of)
                    .filter(|offset| *offset > spec),
            );
        }
        Ok(Self { write, suffixes })
    }

    /// Creates a replica. `name` was generated from the same prefix as the prototype's name.
    pub(crate) fn replica(&self, name: &str) -> Option<Write> {
        let Change::Put(body) = &self.write.change else { return None };
        let mut json = body.text.to_vec();
        let suffix = name.as_bytes().last_chunk::<SUFFIX_BYTES>()?;
        for &offset in &self.suffixes {
            json[offset..offset + SUFFIX_BYTES].copy_from_slice(suffix);
        }
        let key = Key { name: name.into(), ..self.write.key.clone() };
        let change = Change::Put(Body { text: json.into(), ..body.clone() });
        Some(Write { key, condition: self.write.condition, change })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_suffix_is_deterministic_and_uses_the_alphabet() {
        let first = hash_suffix(&[b"a", b"b"], 10);
        assert_eq!(first, hash_suffix(&[b"a", b"b"], 10));
        assert_ne!(first, hash_suffix(&[b"ab", b""], 10));
        assert!(first.bytes().all(|byte| LETTERS.contains(&byte)));
    }
}

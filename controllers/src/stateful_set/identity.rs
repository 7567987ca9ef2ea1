//! The identity of a StatefulSet's pod: name, ordinal, labels, host name and revision.
use crate::framework::controller_revisions::RevisionOwner;
use crate::framework::owner_references::controller_reference;
use crate::framework::pods::from_template;
use api::typed::apps_v1::StatefulSet;
use api::typed::core_v1::{Pod, PodTemplateSpec};
use model::object::Object;
use serde_json::Value;
use store::context::Context;

pub(super) static REVISION_OWNER: RevisionOwner = RevisionOwner {
    kind: StatefulSet::KIND,
    hash: "controller.kubernetes.io/hash",
    counts_used: false,
};
const NAME: &str = "statefulset.kubernetes.io/pod-name";
const INDEX: &str = "apps.kubernetes.io/pod-index";
pub(super) const REVISION: &str = "controller-revision-hash";
/// The maximum length of a label value.
pub(super) const LABEL_BYTES_MAX: usize = 63;

/// Splits a pod's name, such as `web-2`, into the set's name and the ordinal. `web-02` has none.
pub(super) fn parse(name: &str) -> Option<(&str, u64)> {
    let (set, digits) = name.rsplit_once('-')?;
    let ordinal: u64 = digits.parse().ok()?;
    (ordinal.to_string() == digits && !set.is_empty()).then_some((set, ordinal))
}

/// Returns the owner reference for the set's pods.
pub(super) fn owner_reference(set: &Object) -> Value {
    controller_reference(StatefulSet::API_VERSION, StatefulSet::KIND, set)
}

pub(super) fn name(owner: &Object, ordinal: u64) -> String {
    format!("{}-{ordinal}", owner.key.name)
}

/// Returns the name of the pod's revision, or an empty string if the label is missing.
pub(super) fn revision(pod: &Object) -> &str {
    pod.facet.label(REVISION).unwrap_or("")
}

/// Builds the pod of this ordinal from `template`, which has the volumes for its claims.
///
/// # Errors
/// Admission rejected the pod.
pub(super) fn pod(
    context: Context<'_>,
    owner: &Object,
    set: StatefulSet<'_>,
    mut template: Value,
    ordinal: u64,
    revision: &str,
) -> Result<Value, String> {
    let name = name(owner, ordinal);
    let prefix = format!("{}-", owner.key.name);
    let reference = owner_reference(owner);
    for (label, value) in [(NAME, &*name), (INDEX, &*ordinal.to_string()), (REVISION, revision)] {
        PodTemplateSpec::FIELD.metadata().labels().insert(&mut template, label, value);
    }
    PodTemplateSpec::FIELD.spec().hostname().set(&mut template, &*name);
    let service = set.spec().service_name();
    if !service.is_empty() {
        PodTemplateSpec::FIELD.spec().subdomain().set(&mut template, service);
    }

    let template = PodTemplateSpec::new(&template);
    from_template(context, template, &owner.key.namespace, &name, &prefix, &name, reference)
}

/// Returns the pod with its name and index labels restored, or `None` if they are correct.
pub(super) fn repaired(pod: &Object, ordinal: u64) -> Option<Value> {
    let index = ordinal.to_string();
    if pod.facet.label(NAME) == Some(&*pod.key.name) && pod.facet.label(INDEX) == Some(&*index) {
        return None;
    }
    let mut value = pod.value();
    Pod::FIELD.metadata().labels().insert(&mut value, NAME, &*pod.key.name);
    Pod::FIELD.metadata().labels().insert(&mut value, INDEX, index);
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn only_canonical_pod_names_have_an_ordinal() {
        for (name, want) in [
            ("web-0", Some(("web", 0))),
            ("a-b-12", Some(("a-b", 12))),
            ("web-01", None),
            ("web-", None),
            ("web", None),
            ("-1", None),
            ("web-+1", None),
            ("web-99999999999999999999999", None),
        ] {
            assert_eq!(parse(name), want, "{name}");
        }
    }
}

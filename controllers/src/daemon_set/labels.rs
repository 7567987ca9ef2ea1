//! The names and labels that tie pods and ControllerRevisions to a DaemonSet and its template.
use crate::framework::controller_revisions::RevisionOwner;
use crate::framework::selectors;
use api::selector::LabelSelector;
use api::typed::apps_v1::DaemonSet;

use model::object::Object;

/// The source component of Events.
pub(super) const COMPONENT: &str = "daemonset-controller";
/// The label of pods and revisions that holds the template's hash.
pub(super) const HASH: &str = "controller-revision-hash";
pub(super) static REVISION_OWNER: RevisionOwner =
    RevisionOwner { kind: DaemonSet::KIND, hash: HASH, counts_used: true };

pub(super) fn selector(set: DaemonSet<'_>) -> Option<LabelSelector> {
    selectors::read(set.spec().selector())
}

/// Returns the pod's template hash, or an empty string if the label is missing.
pub(super) fn hash(pod: &Object) -> &str {
    pod.facet.label(HASH).unwrap_or("")
}

//! What an undo must not assume of a recording, which knows few authors and not all objects.
use super::kinds;
use crate::deletion::is_deletion;
use crate::past::Past;
use api::typed::core_v1::PersistentVolume;
use api::typed::{ReclaimPolicy, VolumePhase};
use api::unstructured::{annotation, unset};
use api::volume_binding::objects::{CLAIMS, PROVISIONED_BY, VOLUMES};
use model::object::key::Key;
use model::recording::{SOMEBODY, UNKNOWN};
use model::watch_event::WatchEvent;
use store::history::query::RecordedChange;

/// Whether a change without a known author is one that controllers and provisioners make. To take
/// it back would delete or unbind the storage of running pods.
pub(super) fn is_routine(past: Past<'_>, change: &RecordedChange) -> bool {
    let RecordedChange { event, command } = change;
    if &*command.actor != SOMEBODY {
        return false;
    }
    let has_program = &*command.agent != UNKNOWN;
    let object = &event.object;
    match (&*object.key.resource, &event.before) {
        (VOLUMES, _) => is_routine_of_volume(event, has_program),
        _ if has_program || is_deletion(event) => false,
        (CLAIMS, None) => kinds::has_template(past, &object.key),
        // The claim is being bound, or its StatefulSet applies the retention policy.
        (CLAIMS, Some(before)) => {
            !kinds::has_data(before) || before.facet.owners != object.facet.owners
        }
        (_, None) => kinds::is_initial(&object.key),
        _ => false,
    }
}

/// Whether the recording may lack objects that would be deleted with this namespace or definition.
pub(super) fn lacks_content(past: Past<'_>, key: &Key) -> bool {
    let Some((scope, recording)) = kinds::content(key).zip(past.present.recording()) else {
        return false;
    };
    let is_elsewhere = |only: &str| scope.namespace.as_deref() != Some(only);
    let is_in_scope = |name: &String| scope.resource.as_deref().is_none_or(|own| own == name);
    recording.namespace.as_deref().is_some_and(is_elsewhere)
        || !recording.omitted.is_empty()
        || recording.interrupted.keys().any(is_in_scope)
}

/// Whether the change provisions, binds or reclaims a volume. A provisioner has a name of its own.
fn is_routine_of_volume(event: &WatchEvent, has_program: bool) -> bool {
    let mut after = event.object.value();
    let Some(before) = &event.before else { return !annotation(&after, PROVISIONED_BY).is_empty() };
    let mut before = before.value();
    if is_deletion(event) {
        let volume = PersistentVolume::new(&before);
        return volume.status().phase() == VolumePhase::Released
            && volume.spec().persistent_volume_reclaim_policy() != ReclaimPolicy::Retain;
    }

    let has_claim = !after["spec"]["claimRef"].is_null();
    for version in [&mut before, &mut after] {
        unset(version, &["spec", "claimRef"]);
    }
    !has_program
        && has_claim
        && before["spec"] == after["spec"]
        && before["metadata"]["labels"] == after["metadata"]["labels"]
}

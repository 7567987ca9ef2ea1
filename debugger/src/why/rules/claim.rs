//! The rule for a PersistentVolumeClaim.
use crate::why::diagnosis::{Diagnosis, Relation};
use crate::why::problem::Problem;
use api::typed::ClaimPhase;
use api::typed::core_v1::{PersistentVolume, PersistentVolumeClaim};
use api::typed::storage_v1::StorageClass;
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;

const FIRST_CONSUMER: &str = "WaitForFirstConsumer";

pub(super) fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let inquiry = diagnosis.inquiry;
    let key = &object.key;
    let value = inquiry.decode(object);
    let claim = PersistentVolumeClaim::new(&value);
    let volume = Key::new(PersistentVolume::RESOURCE, "", claim.spec().volume_name());
    let class = Key::new(StorageClass::RESOURCE, "", claim.spec().storage_class_name());

    if claim.status().phase() == ClaimPhase::Bound {
        diagnosis.state(key, format!("is bound to {}", inquiry.name(&volume)));
        diagnosis.relate(volume, Relation::Used);
        return Vec::new();
    }

    let warning = inquiry.newest_warning(object, &[]);
    let mode = inquiry.past.present.get_key(&class);
    let mode = mode.map(|class| StorageClass::FIELD.volume_binding_mode().decode(class));
    if warning.is_none() && volume.name.is_empty() && mode.is_some_and(|it| it == FIRST_CONSUMER) {
        diagnosis.state(key, "gets its volume when a pod that uses it has a node");
        diagnosis.relate(class, Relation::Used);
        return Vec::new();
    }

    let details = diagnosis.quote(&warning.unwrap_or_default());
    let text = match claim.status().phase() {
        ClaimPhase::Lost => format!("has lost its volume{details}"),
        _ if class.name.is_empty() && volume.name.is_empty() => {
            "has no storage class, and no free volume matches it".into()
        }
        _ => format!("has waited {} for a volume{details}", inquiry.since(object.created)),
    };
    diagnosis.report_wait(key, Problem::Storage, text);
    let text = "A claim's class cannot be changed. To create it anew with another, delete it";
    if volume.name.is_empty() {
        diagnosis.advise(text, "kubectl delete", key, &[]);
    }

    let needed = [volume, class].into_iter().find(|needed| !needed.name.is_empty());
    needed.and_then(|needed| diagnosis.require(needed, Problem::Storage)).into_iter().collect()
}

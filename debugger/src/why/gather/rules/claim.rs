//! The rule for a PersistentVolumeClaim.
use crate::why::gather::diagnosis::{Diagnosis, Relation};
use crate::why::gather::finding::{Advice, ObjectState};
use crate::why::gather::problem::Problem;
use api::typed::ClaimPhase;
use api::typed::core_v1::{PersistentVolume, PersistentVolumeClaim};
use api::typed::storage_v1::StorageClass;
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;

const FIRST_CONSUMER: &str = "WaitForFirstConsumer";

pub(super) fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    let key = &object.key;
    let value = log.decode(object);
    let claim = PersistentVolumeClaim::new(&value);
    let volume = Key::new(PersistentVolume::RESOURCE, "", claim.spec().volume_name());
    let class = Key::new(StorageClass::RESOURCE, "", claim.spec().storage_class_name());

    if claim.status().phase() == ClaimPhase::Bound {
        diagnosis.state(key, ObjectState::BoundTo(volume.clone()));
        diagnosis.relate(volume, Relation::Used);
        return Vec::new();
    }

    let warning = log.newest_warning(object, &[]);
    let mode = log.past.present.get_key(&class);
    let mode = mode.map(|class| StorageClass::FIELD.volume_binding_mode().decode(class));
    if warning.is_none() && volume.name.is_empty() && mode.is_some_and(|it| it == FIRST_CONSUMER) {
        diagnosis.state(key, ObjectState::AwaitsConsumer);
        diagnosis.relate(class, Relation::Used);
        return Vec::new();
    }

    let message = diagnosis.quote(&warning.unwrap_or_default());
    let state = match claim.status().phase() {
        ClaimPhase::Lost => ObjectState::LostVolume(message),
        _ if class.name.is_empty() && volume.name.is_empty() => ObjectState::NoStorageClass,
        _ => ObjectState::AwaitsVolume { age: log.age(object.created), message },
    };
    diagnosis.report_wait(key, Problem::Storage, state);
    if volume.name.is_empty() {
        diagnosis.advise(Advice::RecreateClaim(key.clone()));
    }

    let needed = [volume, class].into_iter().find(|needed| !needed.name.is_empty());
    needed.and_then(|needed| diagnosis.require(needed, Problem::Storage)).into_iter().collect()
}

//! The rule for an APIService.
use crate::why::diagnosis::{Diagnosis, Relation};
use crate::why::problem::Problem;
use crate::why::rules::conditions;
use api::typed::apiregistration_v1::APIService;
use api::typed::core_v1::Service;
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;

pub(super) fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let key = &object.key;
    let value = diagnosis.inquiry.decode(object);
    conditions::examine(diagnosis, object);
    let service = APIService::new(&value).spec().service().present();
    let Some(service) = service.filter(|_| diagnosis.problem.is_some()) else { return Vec::new() };

    diagnosis.relate(key.clone(), Relation::Named);
    diagnosis.advise("If its server does not come back, remove it", "kubectl delete", key, &[]);
    let service = Key::new(Service::RESOURCE, service.namespace(), service.name());
    diagnosis.require(service, Problem::Other).into_iter().collect()
}

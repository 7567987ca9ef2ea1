//! The rule for an APIService.
use crate::why::gather::diagnosis::{Diagnosis, Relation};
use crate::why::gather::finding::Advice;
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::conditions;
use api::typed::apiregistration_v1::APIService;
use api::typed::core_v1::Service;
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;

pub(super) fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let key = &object.key;
    let value = diagnosis.log.decode(object);
    conditions::examine(diagnosis, object);
    let service = APIService::new(&value).spec().service().present();
    let Some(service) = service.filter(|_| diagnosis.problem.is_some()) else { return Vec::new() };

    diagnosis.relate(key.clone(), Relation::Named);
    diagnosis.advise(Advice::RemoveApiService(key.clone()));
    let service = Key::new(Service::RESOURCE, service.namespace(), service.name());
    diagnosis.require(service, Problem::Other).into_iter().collect()
}

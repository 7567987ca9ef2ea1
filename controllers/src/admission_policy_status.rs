//! Writes the type check of each generation of a ValidatingAdmissionPolicy into its status
//! (upstream: `validatingadmissionpolicystatus`).
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::replace;
use api::kinds::admissionregistration::type_checking;
use api::typed::admissionregistration_v1::ValidatingAdmissionPolicy as Policy;
use model::decision::Decision;
use model::object::key::Key;
use store::context::Context;

pub(crate) const CONTROLLER: Controller = Controller {
    name: "admission_policy_status",
    keys: |event, _| {
        let key = &event.object.key;
        Vec::from_iter((&*key.resource == Policy::RESOURCE).then(|| key.clone()))
    },
    all: |view| view.list(Policy::RESOURCE, None).map(|policy| policy.key.clone()).collect(),
    decide,
};

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(object) = view.get_key(key) else { return Ok(Decision::idle()) };
    let status = Policy::FIELD.status();
    if status.observed_generation().decode(object) == object.facet.generation {
        return Ok(Decision::idle());
    }
    let mut policy = object.value();
    let checked = type_checking::check(view, Policy::new(&policy).spec());
    status.type_checking().set(&mut policy, checked);
    status.observed_generation().set(&mut policy, object.facet.generation);
    Ok(Decision::one(replace(object, &policy)?.into_iter().collect(), "check the types"))
}

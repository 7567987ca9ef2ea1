//! Finds the change because of which admission refuses the repair. That is the other half of the
//! cause.
use crate::why::gather::candidate::{Candidate, Route, RouteNote};
use crate::why::gather::case::Case;
use crate::why::gather::effect::Effect;
use crate::why::gather::problem::LIMIT_RANGES;
use crate::why::gather::text::mentions;
use crate::why::gather::{edit, ways_back};
use api::admission::configuration::RESOURCES as ADMISSION;
use api::typed::admissionregistration_v1::ValidatingWebhookConfiguration;
use api::typed::core_v1::{Namespace, ResourceQuota};
use model::object::Object;
use model::revision::Revision;
use store::history::query::Scope;

/// Returns the newest change of a restriction that `Question::refusal` names.
pub(crate) fn find(case: &Case<'_>) -> Option<Candidate> {
    let log = case.log;
    let message = case.question.refusal.as_deref()?;
    let leading = case.leading();
    let namespace = &*leading.first()?.edit.key().namespace;

    let is_named = |object: &Object| match &*object.key.resource {
        // Their refusals have the limit or the level, and no name.
        LIMIT_RANGES => message.contains(" per "),
        Namespace::RESOURCE => &*object.key.name == namespace && message.contains("PodSecurity"),
        ResourceQuota::RESOURCE => message.contains(&format!("quota: {}", object.key.name)),
        _ => {
            let value = log.decode(object);
            let mut webhooks = ValidatingWebhookConfiguration::new(&value).webhooks().iter();
            message.contains(&format!("'{}'", object.key.name))
                || webhooks.any(|webhook| mentions(message, webhook.name()))
        }
    };
    let local = [ResourceQuota::RESOURCE, LIMIT_RANGES].map(|resource| (resource, Some(namespace)));
    let global =
        ADMISSION.into_iter().chain([Namespace::RESOURCE]).map(|resource| (resource, None));
    let objects =
        local.into_iter().chain(global).flat_map(|(resource, home)| log.list(resource, home));
    let scopes = objects.filter(|object| is_named(object)).map(|object| Scope::object(&object.key));

    let mut edits = edit::in_effect(log, scopes, Revision(0)).into_iter();
    let edit = edits.find(|edit| {
        let is_namespace = &*edit.key().resource == Namespace::RESOURCE;
        let unread = if is_namespace { "metadata.annotations" } else { "metadata" };
        let is_leading = leading.iter().any(|own| own.edit.revision() == edit.revision());
        !is_leading
            && !edit.changes_only(|path| path.starts_with(unread))
            && (!is_namespace || edit.effect == Effect::Update)
    })?;
    let mut candidate = Candidate::new(edit, Route::Named).because(RouteNote::RefusesRepair);
    ways_back::add(log, &mut candidate);
    Some(candidate)
}

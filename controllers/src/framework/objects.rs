//! Encoding and admission of the objects that controllers write.
use crate::framework::admission::questions::reviews_pods;
use crate::framework::events;
use api::event_recorder::{KubernetesEvent, reference};
use api::typed::AnyObject;
use api::typed::core_v1::Pod;
use model::answers::Action;
use model::command::Write;
use model::object::key::Key;
use model::object::{BodyError, Object};
use model::revision::Millis;
use serde_json::{Value, json};
use store::context::Context;
use store::view::View;

/// A controller built an object that cannot be stored, usually because it is too large.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action}: {source}")]
pub struct EncodeError {
    /// It has no generated name, so that each retry reports the same Event.
    action: String,
    /// The object that the Event is about.
    about: Value,
    source: BodyError,
}

impl EncodeError {
    /// An error about a new object. Its controller, if it has one, gets the Event.
    pub(super) fn of_create(new: AnyObject<'_>, source: BodyError) -> Self {
        let metadata = new.metadata();
        let mut owners = metadata.owner_references().iter();
        let (api_version, kind, name, uid) =
            match owners.find(|owner| owner.controller() == Some(true)) {
                Some(owner) => (owner.api_version(), owner.kind(), owner.name(), owner.uid()),
                None => (new.api_version(), new.kind(), metadata.name(), ""),
            };
        let about = json!({
            "apiVersion": api_version, "kind": kind,
            "metadata": {"name": name, "namespace": metadata.namespace(), "uid": uid},
        });
        Self { action: format!("create the {}", new.kind()), about, source }
    }

    /// An error about the next value of `object`.
    pub(super) fn of_update(object: &Object, new: AnyObject<'_>, source: BodyError) -> Self {
        let about = reference(new.api_version(), new.kind(), object);
        Self { action: format!("update the {}", new.kind()), about, source }
    }

    /// Returns the write of the Warning Event, unless the Event exists.
    pub(crate) fn warning(&self, view: &View, now: Millis) -> Option<Write> {
        let event = KubernetesEvent {
            component: "controllermanager",
            warning: true,
            reason: "FailedEncode",
            message: &self.to_string(),
        };
        events::write_once(view, &self.about, event, now)
    }
}

/// Returns the write, or the Warning Event in its place. A decision about unrelated objects uses
/// this instead of `?`, so that one oversized object does not block the others.
pub(crate) fn or_warning(
    view: &View,
    now: Millis,
    write: Result<impl Into<Option<Write>>, EncodeError>,
) -> Option<Write> {
    write.map_or_else(|error| error.warning(view, now), Into::into)
}

/// Runs defaulting and admission on a new object of `resource`. Error messages use the name
/// `display_name`. A pod that becomes a question gets only defaults and the mutating plug-ins here.
///
/// # Errors
/// The message with which admission would reject a client's request, or has refused this object.
pub(crate) fn admit(
    context: Context<'_>,
    resource: &str,
    display_name: &str,
    value: &mut Value,
) -> Result<(), String> {
    let metadata = AnyObject::new(value).metadata();
    if let Some(message) = refusal(context, resource, metadata.namespace(), metadata.name()) {
        return Err(message.to_owned());
    }
    let Some(kind) = api::kinds::builtin().iter().find(|kind| &*kind.resource == resource) else {
        return Ok(());
    };
    let admit = match resource == Pod::RESOURCE && reviews_pods(context) {
        true => api::admission::mutate_controller_object,
        false => api::admission::admit_controller_object,
    };
    admit(kind, context.view, context.now, display_name, value)
        .map_err(|status| status.message.clone())
}

/// The message with which a webhook, a policy or a quota has refused to create this object.
pub(crate) fn refusal<'a>(
    context: Context<'a>,
    resource: &str,
    namespace: &str,
    name: &str,
) -> Option<&'a str> {
    context.answers.began?;
    context.answers.refusal(&Key::new(resource, namespace, name), Action::Create)
}

/// Removes those of the `optional` counts that are zero, as Kubernetes' encoder does.
pub(crate) fn without_zeros(mut status: Value, optional: &[&str]) -> Value {
    if let Some(fields) = status.as_object_mut() {
        fields.retain(|name, count| *count != 0 || !optional.contains(&name.as_str()));
    }
    status
}

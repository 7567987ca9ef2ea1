//! Admission of the objects that controllers create, and the Events about refused objects.
use crate::framework::admission::questions::reviews_pods;
use crate::framework::events;
use crate::limits::{REFUSAL_BYTES_MAX, SUFFIX_BYTES};
use api::event_recorder::{KubernetesEvent, reference};
use api::typed::AnyObject;
use api::typed::core_v1::Pod;
use api::writes::WriteError;
use model::answers::{Action, RefusedWrite};
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use serde_json::{Value, json};
use store::context::Context;
use store::view::View;

/// A controller built an object that may not be stored, because it is invalid or too large.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action}: {problem}")]
pub struct ObjectError {
    /// What the controller tried, such as `create the Pod`.
    action: String,
    /// Why the object was refused. The text has no generated name, so that each retry reports the
    /// same Event.
    problem: String,
    /// The reason of the Event.
    reason: &'static str,
    /// The object that the Event is about.
    about: Box<Value>,
}

impl ObjectError {
    /// Describes a refused create. The new object's controller, if it has one, gets the Event.
    pub(super) fn of_create(new: AnyObject<'_>, error: WriteError) -> Self {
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
        Self {
            action: format!("create the {}", new.kind()),
            problem: shortened(without_generated_name(new, &error.to_string())),
            reason: event_reason(&error, "FailedCreate"),
            about: Box::new(about),
        }
    }

    /// Describes a refused update of `object`, which gets the Event.
    pub(super) fn of_update(object: &Object, new: AnyObject<'_>, error: WriteError) -> Self {
        Self {
            action: format!("update the {}", new.kind()),
            problem: shortened(error.to_string()),
            reason: event_reason(&error, "FailedUpdate"),
            about: Box::new(reference(new.api_version(), new.kind(), object)),
        }
    }

    /// Returns the write of the Warning Event, unless the Event exists.
    #[must_use]
    pub fn warning(&self, view: &View, now: Millis) -> Option<Write> {
        let event = KubernetesEvent {
            component: "controllermanager",
            warning: true,
            reason: self.reason,
            message: &self.to_string(),
        };
        events::write_once(view, &self.about, event, now)
    }
}

fn event_reason(error: &WriteError, if_invalid: &'static str) -> &'static str {
    match error {
        WriteError::Encoding(_) => "FailedEncode",
        WriteError::Invalid(_) => if_invalid,
    }
}

/// Replaces the generated name of a new object by its prefix. Each retry generates another name,
/// and a message that changes would be written again and again.
pub(super) fn without_generated_name(new: AnyObject<'_>, message: &str) -> String {
    let name = new.metadata().name();
    let prefix = new.metadata().generate_name();
    // The name of a StatefulSet's pod ends with its ordinal, and stays the same.
    let has_ordinal = name.strip_prefix(prefix).is_some_and(|end| end.len() < SUFFIX_BYTES);
    if prefix.is_empty() || has_ordinal {
        message.to_owned()
    } else {
        message.replace(name, prefix)
    }
}

/// Cuts a message, which may quote a tenant's values, to the size of a refusal.
pub(super) fn shortened(mut message: String) -> String {
    message.truncate(message.floor_char_boundary(REFUSAL_BYTES_MAX));
    message
}

/// Returns the write, or the Warning Event in its place. A decision about unrelated objects uses
/// this instead of `?`, so that one refused object does not block the others.
pub(crate) fn or_warning(
    view: &View,
    now: Millis,
    write: Result<impl Into<Option<Write>>, ObjectError>,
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
    // Most decisions have no answers, and need not build the key.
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

/// Returns the first deletion that admission has refused, if it is that of a pod. A workload's
/// controller then deletes no pod until the retry. Otherwise its whole command would be left out,
/// and its status would go on counting pods that are no longer ready.
pub(crate) fn refused_pod_deletion(context: Context<'_>) -> Option<RefusedWrite> {
    // The log records only the first refused deletion, so a decision must not read a later one.
    let mut refused = context.answers.refused.iter();
    let ((key, action), message) = refused.find(|((_, action), _)| *action == Action::Delete)?;
    (&*key.resource == api::typed::core_v1::Pod::RESOURCE)
        .then(|| RefusedWrite::new(key, *action, message))
}

//! Builds the decisions that consist of some writes and one Event about a claim or a volume.
use crate::framework::events;
use api::event_recorder::KubernetesEvent;
use model::command::Write;
use model::decision::Decision;
use serde_json::Value;
use store::context::Context;

pub(super) fn normal<'a>(reason: &'a str, message: &'a str) -> KubernetesEvent<'a> {
    KubernetesEvent { component: "persistentvolume-controller", warning: false, reason, message }
}

pub(super) fn warning<'a>(reason: &'a str, message: &'a str) -> KubernetesEvent<'a> {
    KubernetesEvent { warning: true, ..normal(reason, message) }
}

/// Returns one command with `writes` and, unless it exists, the Event.
pub(super) fn report(
    Context { view, now, .. }: Context<'_>,
    about: &Value,
    event: KubernetesEvent<'_>,
    writes: impl IntoIterator<Item = Write>,
) -> Decision {
    Decision::one(
        writes.into_iter().chain(events::write_once(view, about, event, now)).collect(),
        event.reason,
    )
}

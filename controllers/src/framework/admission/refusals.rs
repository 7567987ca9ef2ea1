//! The Event about a write that admission has refused, and that its controller does not report.
use super::questions::Author;
use crate::framework::events;
use api::event_recorder::KubernetesEvent;
use api::typed::core_v1::Pod;
use model::answers::{Action, RefusedWrite};
use model::command::Write;
use store::context::Context;

/// The source that Kubernetes names in such an Event, for the controllers that record one there.
const COMPONENTS: [(&str, &str); 8] = [
    ("cron_job", "cronjob-controller"),
    ("daemon_set", "daemonset-controller"),
    ("endpoint_slice", "endpoint-slice-controller"),
    ("horizontal_pod_autoscaler", "horizontal-pod-autoscaler"),
    ("job", "job-controller"),
    ("replica_set", "replicaset-controller"),
    ("replication_controller", "replication-controller"),
    ("stateful_set", "statefulset-controller"),
];

/// Returns the Event about the author's object, or about the refused object, unless it exists.
pub(super) fn event(
    context: Context<'_>,
    author: Author<'_>,
    refused: &RefusedWrite,
) -> Option<Write> {
    let Context { view, now, .. } = context;
    let about = view.get_key(author.key).or_else(|| view.get_key(&refused.key()))?.value();
    let component = COMPONENTS.iter().find(|(name, _)| *name == author.controller);
    let component = component.map_or("admission", |(_, component)| component);
    let (reason, attempt) = describe(author, refused);
    let message = &format!("{attempt}: {}", refused.message);
    events::write_once(
        view,
        &about,
        KubernetesEvent { component, warning: true, reason, message },
        now,
    )
}

/// Returns the Event's reason, and the beginning of its message.
fn describe(
    Author { controller, key }: Author<'_>,
    refused: &RefusedWrite,
) -> (&'static str, String) {
    let RefusedWrite { action, resource, name, .. } = refused;
    let deletes_pod = *action == Action::Delete && resource == Pod::RESOURCE;
    match (controller, action) {
        ("endpoint_slice", _) => {
            let service = format!("for Service {}/{}", key.namespace, key.name);
            let failure = format!("failed to {} EndpointSlice {service}", action.verb());
            let message = format!("Error updating Endpoint Slices {service}: {failure}");
            ("FailedToUpdateEndpointSlices", message)
        }
        ("stateful_set", _) if deletes_pod => {
            ("FailedDelete", format!("Delete Pod {name} in StatefulSet {} failed error", key.name))
        }
        _ if deletes_pod => ("FailedDelete", "Error deleting".into()),
        (_, Action::Create) => ("FailedCreate", format!("Error creating {resource}")),
        (_, Action::Update | Action::Bind) => {
            ("FailedUpdate", format!("Error updating {resource}"))
        }
        (_, Action::Scale) => ("FailedRescale", format!("Error scaling {resource}")),
        (_, Action::Delete) => ("FailedDelete", format!("Error deleting {resource}")),
    }
}

//! Pod: containers that run together on one node. The modules below also serve the pod templates of other kinds.
pub(crate) mod affinity;
mod columns;
mod containers;
pub(crate) mod defaults;
mod environment;
mod os;
mod probes;
pub mod qos;
pub(crate) mod quota;
pub mod resources;
mod security_context;
mod status;
mod update;
pub(crate) mod validation;
pub(crate) mod volumes;

use crate::kinds::selectable_fields::{SelectableField, scalar_or};
use crate::kinds::strategy::{QuotaEvaluator, Strategy, SubresourceStrategy};
use crate::validation::errors::FieldErrors;
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "pods",
    default: |_, pod| defaults::default(pod),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_create: |_, pod, errors| validation::validate_create(&pod["spec"], errors),
    validate_update: |_, old, new, errors| update::validate(&old["spec"], &new["spec"], errors),
    subresources: &[
        SubresourceStrategy {
            validate_update: |_, old, new, errors| status::validate_update(old, new, errors),
            ..SubresourceStrategy::STATUS
        },
        SubresourceStrategy {
            name: "ephemeralcontainers",
            validate_update: |_, old, new, errors| {
                validate(&new["spec"], errors);
                update::validate_ephemeral_containers(old, new, errors);
            },
            ..SubresourceStrategy::NONE
        },
        SubresourceStrategy {
            name: "resize",
            validate_update: |_, old, new, errors| {
                validate(&new["spec"], errors);
                update::validate_resize(old, new, errors);
            },
            ..SubresourceStrategy::NONE
        },
    ],
    selectable_fields: &[
        SelectableField::computed("spec.hostNetwork", |pod| scalar_or(&pod["spec"]["hostNetwork"], "false")),
        SelectableField::at("spec.nodeName"),
        SelectableField::at("spec.restartPolicy"),
        SelectableField::at("spec.schedulerName"),
        SelectableField::at("spec.serviceAccountName"),
        SelectableField::at("status.nominatedNodeName"),
        SelectableField::at("status.phase"),
        SelectableField::at("status.podIP"),
    ],
    amounts: resources::scheduling_requests,
    columns: columns::COLUMNS,
    quota: QuotaEvaluator::Usage { tracks: |name| name == "pods", usage: quota::usage },
    ..Strategy::NONE
};

fn validate(spec: &Value, errors: &mut FieldErrors) {
    validation::validate_spec(spec, "spec", errors);
}

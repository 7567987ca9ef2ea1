//! Faults of admission webhooks. They are drawn only for a scenario with the workload `webhooks`.
use super::fault::Fault;
use crate::adapters::webhook::WebhookFault;

pub(super) const SLOW: Fault = Fault {
    name: "webhook-slow",
    description: "webhooks answer after up to 5 s, which can exceed their timeout",
    rate: 500,
    lasts: (2_000, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: |_, size| (size.nodes > 0).then(|| (Vec::new(), 0)),
    begin: |cluster, _| cluster.webhooks().set_fault(WebhookFault::Slow, true),
    undo: |cluster, _| cluster.webhooks().set_fault(WebhookFault::Slow, false),
};

pub(super) const DOWN: Fault = Fault {
    name: "webhook-down",
    description: "webhooks have no endpoints",
    begin: |cluster, _| cluster.webhooks().set_fault(WebhookFault::Down, true),
    undo: |cluster, _| cluster.webhooks().set_fault(WebhookFault::Down, false),
    ..SLOW
};

pub(super) const WRONG: Fault = Fault {
    name: "webhook-wrong",
    description: "webhooks answer with invalid JSON, another uid, or an invalid patch",
    begin: |cluster, _| cluster.webhooks().set_fault(WebhookFault::Wrong, true),
    undo: |cluster, _| cluster.webhooks().set_fault(WebhookFault::Wrong, false),
    ..SLOW
};

pub(super) const INCONSISTENT: Fault = Fault {
    name: "webhook-inconsistent",
    description: "webhooks give another patch or message each time, and refuse by chance",
    begin: |cluster, _| cluster.webhooks().set_fault(WebhookFault::Inconsistent, true),
    undo: |cluster, _| cluster.webhooks().set_fault(WebhookFault::Inconsistent, false),
    ..SLOW
};

/// All kinds of this module.
pub(super) const ALL: [&Fault; 4] = [&SLOW, &DOWN, &WRONG, &INCONSISTENT];

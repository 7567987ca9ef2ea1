//! The parsed webhooks and policies of the most recently used view.
use super::review::Phase;
use super::webhook::WebhookCaller;
use crate::limits::ALL_WEBHOOK_CALLS_MAX;
use api::admission::configuration::{Configuration, Pass, RESOURCES};
use api::admission::matching::Action;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::{ResourceSubset, View};
use tokio::sync::Semaphore;

pub(crate) struct AdmissionCache {
    cached: Mutex<(ResourceSubset, Arc<Loaded>)>,
    /// Limits the calls to all webhooks.
    pub(crate) all_calls: Semaphore,
}

/// A configuration, and a caller for each of its webhooks, in the same order.
#[derive(Default)]
pub(crate) struct Loaded {
    pub configuration: Configuration,
    pub mutating: Vec<Arc<WebhookCaller>>,
    pub validating: Vec<Arc<WebhookCaller>>,
}

impl Default for AdmissionCache {
    fn default() -> Self {
        Self { cached: Mutex::default(), all_calls: Semaphore::new(ALL_WEBHOOK_CALLS_MAX) }
    }
}

impl AdmissionCache {
    /// The webhooks and policies of `view`; `None` if no rule of theirs covers `action`.
    pub(crate) fn covering(&self, view: &View, action: Action<'_>) -> Option<Arc<Loaded>> {
        let mut cached = self.cached.lock();
        let (part, loaded) = &mut *cached;
        if !part.is_current(view) {
            let configuration = loaded.configuration.updated(view);
            let mutating = callers(&configuration.mutating, &loaded.mutating, Phase::Mutating);
            let validating =
                callers(&configuration.validating, &loaded.validating, Phase::Validating);
            *loaded = Arc::new(Loaded { configuration, mutating, validating });
            *part = view.part(&RESOURCES);
        }
        loaded.configuration.could_apply_to_action(action).then(|| loaded.clone())
    }
}

/// An unchanged webhook keeps its caller, which counts the open calls.
fn callers(pass: &Pass, known: &[Arc<WebhookCaller>], phase: Phase) -> Vec<Arc<WebhookCaller>> {
    let known: BTreeMap<_, _> =
        known.iter().map(|caller| (Arc::as_ptr(&caller.webhook), caller)).collect();
    let caller = |webhook| match known.get(&Arc::as_ptr(webhook)) {
        Some(caller) => Arc::clone(caller),
        None => Arc::new(WebhookCaller::new(Arc::clone(webhook), phase)),
    };
    pass.webhooks.iter().map(caller).collect()
}

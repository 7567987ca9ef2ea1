//! Lists and removes orphans, each in its own task.
use super::context::NodeContext;
use super::loop_event::LoopEvent;
use super::orphans::Orphans;
use super::pod_manager::PodManager;
use super::{actions, clock};
use crate::runtime::RuntimeError;
use model::injected_bugs::{Bug, injected};

pub(super) fn list(pods: &PodManager, context: &NodeContext) {
    let interfaces = context.interfaces.clone();
    let known = pods.select(|_| true);
    context.tasks.spawn("orphan listing", async move {
        LoopEvent::OrphansListed(interfaces.unknown_pods(&known).await)
    });
}

/// Removes the listed pods that have not been bound to this node meanwhile.
pub(super) fn remove(
    orphans: &mut Orphans,
    listing: Result<actions::UnknownPods, RuntimeError>,
    pods: &PodManager,
    context: &NodeContext,
) {
    let is_bound = |uid: &str| pods.get(uid).is_some() || injected(Bug::OrphansNotRemoved);
    let found = orphans.finish_search(listing, is_bound, clock::now());

    // A pod that the state file lacks may be newer than the file. So until a member has sent all
    // pods, the search only shows what must not start beside it.
    if !context.cache_synced {
        return;
    }
    for uid in found.into_iter().filter(|uid| orphans.begin_removal(uid)) {
        let interfaces = context.interfaces.clone();
        context.tasks.spawn("orphan removal", async move {
            let result = actions::remove(&interfaces, &uid, None).await;
            LoopEvent::OrphanRemoved(uid, result)
        });
    }
}

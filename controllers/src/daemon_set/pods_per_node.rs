//! Plans the pods to create and delete so that each eligible node has one daemon pod (upstream:
//! `podsShouldBeOnNode`).
use super::backoff;
use super::nodes::{NodePods, Nodes};
use super::strategy::UpdateStrategy;
use crate::framework::failure_backoff;
use crate::framework::pods::PodSummary;
use api::typed::PodPhase;
use model::revision::Millis;

/// Pods to delete, and nodes that need a new pod.
#[derive(Default)]
pub(super) struct PodChanges {
    pub(super) delete: Vec<PodSummary>,
    /// Node names, each with its number of consecutive pod failures.
    pub(super) create: Vec<(String, u32)>,
    /// When the next backoff ends.
    pub(super) wake: Option<Millis>,
}

impl PodChanges {
    pub(super) fn is_empty(&self) -> bool {
        self.delete.is_empty() && self.create.is_empty()
    }

    fn wake(&mut self, at: Millis) {
        self.wake = Some(self.wake.map_or(at, |earlier| earlier.min(at)));
    }
}

/// Plans one pod for each eligible node, and none for nodes where pods may not remain.
pub(super) fn plan(nodes: &Nodes, strategy: &UpdateStrategy) -> PodChanges {
    let mut plan = PodChanges::default();
    for (name, node) in nodes {
        let stays = |pod: &&PodSummary| pod.object.facet.deleting.is_none();
        match node.fit {
            // The pod GC does not delete unbound pods that wait for a missing node.
            None => plan
                .delete
                .extend(node.pods.iter().filter(|pod| pod.node.is_empty()).filter(stays).cloned()),
            Some(fit) if fit.run && node.pods.is_empty() => plan.create.push((name.clone(), 0)),
            Some(fit) if fit.stay => plan_node(&mut plan, name, node, strategy),
            Some(_) => plan.delete.extend(node.pods.iter().filter(stays).cloned()),
        }
    }
    plan
}

/// Plans a node whose pods may remain: replaces finished pods and deletes surplus ones.
fn plan_node(plan: &mut PodChanges, name: &str, node: &NodePods, strategy: &UpdateStrategy) {
    let mut running = Vec::new();
    let mut failed = 0;
    // The number of finished pods deleted now, and whether a failed pod is still in backoff.
    let mut deleted = 0;
    let mut waiting = false;
    for pod in node.pods.iter().filter(|pod| pod.object.facet.deleting.is_none()) {
        match pod.phase {
            // A failed pod stays during its backoff, because it holds the count of failures. The
            // command that deletes it can pass the count to its replacement.
            PodPhase::Failed => {
                let before = backoff::before(pod, &strategy.hash, strategy.now);
                let due = failure_backoff::due(&strategy.view, pod, before);
                if due > strategy.now {
                    waiting = true;
                    plan.wake(due);
                    continue;
                }
                failed = failed.max(before.saturating_add(1));
                deleted += 1;
                plan.delete.push(pod.clone());
            }
            PodPhase::Succeeded => {
                deleted += 1;
                plan.delete.push(pod.clone());
            }
            _ => running.push(pod),
        }
    }

    // Without surge, a replacement also waits for terminating pods, which may still run.
    let free = deleted == node.pods.len() || strategy.surges();
    let needs_pod = running.is_empty() && node.runs();
    if needs_pod && free && !waiting {
        plan.create.push((name.to_owned(), failed));
    }

    // The pods are sorted, so the one that stays is the oldest bound pod, if any is bound.
    if strategy.surges() {
        limit_surge(plan, &running, strategy);
    } else {
        plan.delete.extend(running.into_iter().skip(1).cloned());
    }
}

/// With `maxSurge`, keeps at most one new and one old pod. The old pod remains only while it is
/// ready and the new one is not available.
fn limit_surge(plan: &mut PodChanges, running: &[&PodSummary], strategy: &UpdateStrategy) {
    if running.len() < 2 {
        return;
    }
    let (new, old): (Vec<&PodSummary>, Vec<&PodSummary>) =
        running.iter().copied().partition(|pod| strategy.updated(pod));
    plan.delete.extend(
        new.iter()
            .chain(&old)
            .filter(|pod| !first(pod, &new) && !first(pod, &old))
            .map(|pod| (*pod).clone()),
    );
    if let (Some(new), Some(old)) = (new.first(), old.first())
        && (old.ready.is_none() || strategy.available(new))
    {
        plan.delete.push((*old).clone());
    }
}

fn first(pod: &PodSummary, of: &[&PodSummary]) -> bool {
    of.first().is_some_and(|first| first.object.key == pod.object.key)
}

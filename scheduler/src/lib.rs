//! The scheduler: binds pending pods to nodes (upstream: kube-scheduler). It is pure: equal
//! contexts give equal decisions.
//!
//! All pending pods share one key, so at most one decision is in flight. Each scheduled pod is
//! assumed on its node before the next pod is considered, so the scheduler never overcommits a
//! node. If another binder takes the same place meanwhile, the node rejects one of the two pods.
//!
//! Each binding is a separate command, conditional on the pod's revision, and can fail alone.
//! Therefore resources, ports, anti-affinity and spreading count assumed pods, while required
//! affinity counts only pods that are bound in the view.
//!
//! A decision first brings the [`Cache`] up to date with the view. `decision.rs` then takes the
//! pending pods in the order of the queue. For each pod, `plugins.rs` filters and scores the nodes,
//! and `preemption.rs` looks for victims if no node fits. To *assume* a pod means to count it on
//! its node in the cache, although its binding is not applied yet.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod batch;
mod cache;
mod class;
mod cluster;
mod decision;
pub mod explanation;
mod id;
pub mod limits;
mod plugins;
mod pod;
mod preemption;
mod profile;
mod schedule_one;
mod topology;

use api::typed::core_v1::Pod;
pub use cache::Cache;
use decision::{Pass, Search};
use explanation::Explanation;
use model::decision::Decision;
use model::object::key::Key;
use model::watch_event::WatchEvent;
pub use preemption::PREEMPTED;
use std::collections::BTreeSet;
use store::context::Context;

/// The scheduler's name in the log.
pub const NAME: &str = "kube-scheduler";

/// The field `rules` in the note of each command. Increase it whenever a change gives a view
/// another decision.
pub const RULES_VERSION: u32 = 3;

/// The single key, which covers all pending pods.
#[must_use]
pub fn key() -> Key {
    Key::new(Pod::RESOURCE, "", "")
}

/// Returns the key if the event can change the result for a pending pod, and occasionally to keep
/// the cache current.
#[must_use]
pub fn keys(event: &WatchEvent) -> Vec<Key> {
    if cache::events::needs_decision(event) { vec![key()] } else { Vec::new() }
}

/// Schedules the first pending pods, within the [`limits`] of one decision.
///
/// `cache` may be empty, or come from any view of any cluster. Afterwards it matches the context's
/// view.
///
/// # Examples
/// ```
/// use model::command::{Change, Condition, Write};
/// use model::object::key::Key;
/// use model::revision::Millis;
/// use serde_json::{Value, json};
/// use store::context::Context;
/// use store::testing::ViewBuilder;
///
/// fn create(key: Key, object: &Value) -> Write {
///     let body = api::kinds::body(&key.resource, object).expect("the object is valid");
///     Write { key, condition: Condition::Absent, change: Change::Put(body) }
/// }
///
/// let node = json!({
///     "apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}, "spec": {},
///     "status": {"allocatable": {"cpu": "2", "memory": "8Gi", "pods": "10"}},
/// });
/// let pod = json!({
///     "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "namespace": "default"},
///     "spec": {"containers": [{"name": "web", "image": "nginx"}]},
///     "status": {"phase": "Pending"},
/// });
/// let mut cluster = ViewBuilder::default();
/// cluster.apply(Millis(1_000), vec![create(Key::new("nodes", "", "n1"), &node)]);
/// cluster.apply(Millis(2_000), vec![create(Key::new("pods", "default", "web"), &pod)]);
///
/// // The scheduler only returns commands. The pod is bound when they are applied.
/// let mut cache = scheduler::Cache::default();
/// let decision = scheduler::decide(Context::of(&cluster.view()), &mut cache);
/// for command in decision.commands {
///     cluster.apply(Millis(3_000), command.writes);
/// }
/// let view = cluster.view();
/// let bound = view.get("pods", "default", "web").expect("the pod exists");
/// assert_eq!(bound.value()["spec"]["nodeName"], "n1");
/// ```
#[must_use]
pub fn decide(context: Context<'_>, cache: &mut Cache) -> Decision {
    // A panic must leave the cache empty, not half updated.
    let mut taken = std::mem::take(cache);
    taken.follow(context.view);
    let decision = Pass::new(context, &mut taken, Search::Indexed).decide();
    taken.expect_binds(&decision);
    *cache = taken;
    decision
}

/// Returns the same decision as [`decide`], but looks at every node and pod for each pending pod.
/// Tests compare the two.
#[must_use]
pub fn decide_plainly(context: Context<'_>) -> Decision {
    Pass::new(context, &mut Cache::of(context.view), Search::Plain).decide()
}

/// Returns the pending pods that would get a node without preemption, if they were scheduled in
/// their order. It stops after [`limits::TRIAL_PODS_MAX`] pods that fit. `cache` is as for
/// [`decide`].
///
/// On a view with more or fewer nodes, this shows whether adding or removing them would help.
#[must_use]
pub fn placeable(context: Context<'_>, cache: &mut Cache) -> BTreeSet<Key> {
    let mut taken = std::mem::take(cache);
    taken.follow(context.view);
    let pods = Pass::new(context, &mut taken, Search::Indexed).placeable();
    *cache = taken;
    pods
}

/// Makes the context's decision again up to `pod`, and explains its result for every node, in
/// O(nodes + pods).
///
/// To explain a past binding, pass the view that its command had read. Returns `None` if the pod
/// does not exist.
#[must_use]
pub fn explain(context: Context<'_>, pod: &Key) -> Option<Explanation> {
    let object = context.view.get_key(pod)?;
    let mut cache = Cache::of(context.view);
    Some(match cache.pods.get(&pod::pod_id(pod)).filter(|pod| pod.node.is_none()).cloned() {
        Some(pod) => Pass::new(context, &mut cache, Search::Indexed).explain(&pod),
        None => Explanation::of_unqueued(object),
    })
}

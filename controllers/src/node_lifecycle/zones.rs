//! Decides when a lost node gets the `NoExecute` taint that evicts its pods (upstream:
//! `handleDisruption` and the rate limits of `nodelifecycle`).
//!
//! The more nodes are lost together, the likelier it is that the network has failed and that their
//! pods still run. So the taints come slowly, and in some cases not at all:
//!
//! - While all nodes are lost, none has the taint. The pods' tolerations begin anew afterwards.
//! - A zone that has lost most of its nodes, but not all, is disrupted. It gets further taints only
//!   if it is large, and then at a lower rate.
//! - Any other zone gets one taint in `TAINT_INTERVAL`.
//!
//! Kubernetes keeps queues and rate limiters in memory. Here the timestamps of conditions and
//! taints take their place, so a new leader continues at the same rate. One key stands for all
//! zones, because two decisions in flight could both use the same turn. Its decision reads every
//! node, and is therefore queued only when a node changes in a way that these rules can see.
use super::lost::{NodeReadiness, eviction_taint_added, is_eviction_taint};
use crate::framework::objects::or_warning;
use crate::framework::writes::replace;
use crate::limits::{
    DISRUPTED_NODES_MIN, DISRUPTED_PERCENT_MIN, DISRUPTED_TAINT_INTERVAL, SMALL_ZONE_NODES_MAX,
    TAINT_DELAY, TAINT_INTERVAL, UNTAINTED_NODES_AT_ONCE,
};
use api::typed::TaintEffect::NoExecute;
use api::typed::core_v1::{Node, Taint};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use store::view::View;

/// A node with this label counts neither as lost nor as ready when a zone is judged.
const EXCLUDE_DISRUPTION: &str = "node.kubernetes.io/exclude-disruption";
/// As in Kubernetes, the older label of each pair has precedence.
const REGION_LABELS: [&str; 2] =
    ["failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"];
const ZONE_LABELS: [&str; 2] =
    ["failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"];

/// Returns the one key that stands for all zones.
pub(super) fn key() -> Key {
    Key::new(Node::RESOURCE, "", "")
}

/// Whether this change of a Node can change the decision. A heartbeat cannot.
pub(super) fn is_affected_by(event: &WatchEvent) -> bool {
    match &event.before {
        Some(before) if event.event_type == EventType::Modified => {
            NodeFacts::of(before) != NodeFacts::of(&event.object)
        }
        _ => true,
    }
}

/// Whether all nodes that count are lost. The search ends at the first ready node.
pub(super) fn are_all_lost(view: &View) -> bool {
    let mut counted = view.list(Node::RESOURCE, None).filter(|node| is_counted(node)).peekable();
    counted.peek().is_some() && counted.all(|node| !NodeReadiness::of(node).is_ready())
}

/// Taints the node that has been lost the longest in each zone whose turn has come, and sets a
/// timer for the other zones.
pub(super) fn decide(view: &View, now: Millis) -> Decision {
    if are_all_lost(view) && !injected(Bug::TaintsKeptInOutage) {
        model::mark!("all-nodes-lost");
        return remove_taints(view, now);
    }

    let mut zones: BTreeMap<_, Zone<'_>> = BTreeMap::new();
    for node in view.list(Node::RESOURCE, None) {
        let facts = NodeFacts::of(node);
        zones.entry(facts.region_and_zone).or_default().add(node, &facts, now);
    }
    // After an outage the other nodes are probably about to return too, so they get some time.
    let first_return = zones.values().flat_map(|zone| &zone.ready_since).min();
    let resumes_at = first_return.map_or(Millis::EPOCH, |since| *since + TAINT_INTERVAL);

    let mut decision = Decision::default();
    for zone in zones.values_mut() {
        zone.waiting.sort_by_key(|waiting| waiting.lost_since);
        let Some(turn) = zone.next_turn() else { continue };
        for waiting in &zone.waiting {
            let due = turn.max(resumes_at).max(waiting.lost_since + TAINT_DELAY);
            if due > now {
                decision.wake(due);
                break;
            }
            // A node that cannot be written, such as one of the largest size, must not block
            // others.
            if add_taint(view, waiting, now, &mut decision) {
                break;
            }
        }
    }
    decision
}

/// All that the decision reads of one node.
#[derive(PartialEq, Eq)]
struct NodeFacts<'a> {
    /// The node's region and zone. The nodes without these labels form one zone.
    region_and_zone: [Option<&'a str>; 2],
    is_counted: bool,
    readiness: NodeReadiness,
    tainted_at: Option<Millis>,
}

impl<'a> NodeFacts<'a> {
    fn of(node: &'a Object) -> Self {
        let first_label = |keys: [&str; 2]| keys.iter().find_map(|key| node.facet.label(key));
        Self {
            region_and_zone: [REGION_LABELS, ZONE_LABELS].map(first_label),
            is_counted: is_counted(node),
            readiness: NodeReadiness::of(node),
            tainted_at: eviction_taint_added(node),
        }
    }
}

fn is_counted(node: &Object) -> bool {
    node.facet.label(EXCLUDE_DISRUPTION).is_none()
}

/// A lost node that has no eviction taint yet.
struct WaitingNode<'a> {
    node: &'a Object,
    taint_key: &'static str,
    lost_since: Millis,
}

#[derive(Default)]
struct Zone<'a> {
    /// The number of the zone's nodes, apart from those with the label `EXCLUDE_DISRUPTION`.
    size: usize,
    /// When each ready one of these nodes became ready.
    ready_since: Vec<Millis>,
    /// When the newest of the zone's eviction taints was added.
    last_taint: Millis,
    waiting: Vec<WaitingNode<'a>>,
}

impl<'a> Zone<'a> {
    fn add(&mut self, node: &'a Object, facts: &NodeFacts<'_>, now: Millis) {
        let since = plausible_time(facts.readiness.since, now);
        if facts.is_counted {
            self.size += 1;
            if facts.readiness.is_ready() {
                self.ready_since.push(since);
            }
        }

        if facts.tainted_at.is_some() {
            self.last_taint = self.last_taint.max(plausible_time(facts.tainted_at, now));
        } else if let Some(taint_key) = facts.readiness.taint_key {
            self.waiting.push(WaitingNode { node, taint_key, lost_since: since });
        }
    }

    /// The earliest time of the zone's next taint, or `None` if it gets none in its present state.
    fn next_turn(&mut self) -> Option<Millis> {
        let turn = self.last_taint + self.interval(self.ready_since.len())?;

        // Suppose that the ready nodes have returned one after another. If one of them has ended a
        // state without taints, the first interval begins with its return.
        self.ready_since.sort_unstable();
        let mut returns = self.ready_since.iter().enumerate();
        let resumed = returns.rfind(|(ready_before, _)| self.interval(*ready_before).is_none());
        Some(resumed.map_or(turn, |(_, since)| turn.max(*since + TAINT_INTERVAL)))
    }

    /// The time between two taints while that many nodes are ready, or `None` for no taints.
    fn interval(&self, ready: usize) -> Option<Duration> {
        let lost = self.size - ready;
        let are_most_lost =
            lost >= DISRUPTED_NODES_MIN && lost * 100 >= self.size * DISRUPTED_PERCENT_MIN;
        // A zone without any ready node has probably failed, so its pods are needed in the others.
        if !are_most_lost || ready == 0 {
            return Some(TAINT_INTERVAL);
        }
        (self.size > SMALL_ZONE_NODES_MAX).then_some(DISRUPTED_TAINT_INTERVAL)
    }
}

/// Returns `time`, or the epoch if it is missing or far ahead. Otherwise one node with a wrong
/// clock could stop the evictions of its whole zone.
fn plausible_time(time: Option<Millis>, now: Millis) -> Millis {
    time.filter(|time| *time <= now + TAINT_INTERVAL).unwrap_or(Millis::EPOCH)
}

/// Adds the eviction taint, and returns whether the node can be written. If not, the decision gets
/// a Warning Event instead.
fn add_taint(view: &View, waiting: &WaitingNode<'_>, now: Millis, decision: &mut Decision) -> bool {
    let mut node = waiting.node.value();
    let taint =
        json!({"key": waiting.taint_key, "effect": NoExecute.as_str(), "timeAdded": now.rfc3339()});
    Node::FIELD.spec().taints().push(&mut node, taint);

    let write = replace(waiting.node, &node);
    let is_valid = write.is_ok();
    let writes = or_warning(view, now, write).into_iter().collect();
    decision.push(writes, "the node is lost, so its pods stay only as long as they tolerate that");
    is_valid
}

/// Removes the eviction taints of a batch of nodes. These writes queue the key again, so the next
/// decision continues with the remaining nodes.
fn remove_taints(view: &View, now: Millis) -> Decision {
    let tainted =
        view.list(Node::RESOURCE, None).filter(|node| eviction_taint_added(node).is_some());
    let mut decision = Decision::default();
    for object in tainted.take(UNTAINTED_NODES_AT_ONCE) {
        model::mark!("outage-removes-eviction-taint");
        let mut node = object.value();
        let mut taints = Node::new(&node).spec().taints().as_slice().to_vec();
        taints.retain(|taint| !is_eviction_taint(Taint::new(taint)));
        Node::FIELD.spec().taints().set_items(&mut node, taints);

        let writes = or_warning(view, now, replace(object, &node)).into_iter().collect();
        decision.push(writes, "all nodes are lost, so no pod is evicted");
    }
    decision
}

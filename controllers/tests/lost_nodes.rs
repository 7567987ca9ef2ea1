//! When lost nodes get the taint that evicts their pods. The suite `lost-nodes` of `make compat`
//! compares the same rules with kube-controller-manager.
use crate::cluster::{Cluster, condition, pod};
use model::object::key::Key;
use model::revision::Revision;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use std::time::Duration;
use store::context::Context;

fn set_ready(cluster: &mut Cluster, nodes: RangeInclusive<usize>, status: &str) {
    let since = cluster.now().rfc3339();
    for number in nodes {
        cluster.update("nodes", "", &format!("n{number}"), |node| {
            node["status"]["conditions"] =
                json!([{"type": "Ready", "status": status, "lastTransitionTime": since}]);
        });
        // The controllers see each change alone, as they may in a real cluster.
        cluster.run_controllers();
    }
}

fn label(cluster: &mut Cluster, nodes: RangeInclusive<usize>, key: &str) {
    for number in nodes {
        let name = format!("n{number}");
        cluster.update("nodes", "", &name, |node| node["metadata"]["labels"][key] = "a".into());
    }
}

/// Lets the time pass, and counts the nodes with a `NoExecute` taint.
fn tainted_after(cluster: &mut Cluster, seconds: u64) -> usize {
    cluster.advance(seconds);
    let view = cluster.view();
    view.list("nodes", None).filter(|node| node.mentions(&["spec", "taints"], "NoExecute")).count()
}

fn add_pod_to_n1(cluster: &mut Cluster, tolerations: Value) {
    let mut pod = pod("a", json!({}));
    pod["spec"]["nodeName"] = "n1".into();
    pod["spec"]["tolerations"] = tolerations;
    cluster.create("pods", pod);
    cluster.settle();
}

/// Two nodes, of which n1 has a pod and has just been lost.
fn cluster_with_lost_pod() -> Cluster {
    let mut cluster = Cluster::new(2);
    add_pod_to_n1(&mut cluster, json!([]));
    set_ready(&mut cluster, 1..=1, "Unknown");
    cluster
}

#[track_caller]
fn assert_evicted_after(cluster: &mut Cluster, seconds: u64) {
    cluster.advance(seconds - 1);
    assert_eq!(cluster.active("default").len(), 1, "the pod is evicted too early");
    cluster.advance(2);
    assert_eq!(cluster.active("default").len(), 0, "the pod is not evicted in time");
}

#[test]
fn the_rate_of_taints_follows_the_size_of_the_zone_and_its_share_of_lost_nodes() {
    // The expected numbers are those after 4, 6, 16 and 106 seconds.
    for (nodes, lost, expected) in [
        (3, 2, [0, 1, 2, 2]),
        (6, 3, [0, 1, 2, 3]),
        (4, 4, [0, 0, 0, 0]),
        (20, 11, [0, 0, 0, 0]),
        (50, 29, [0, 0, 0, 0]),
        (51, 29, [0, 1, 1, 2]),
    ] {
        let mut cluster = Cluster::new(nodes);
        set_ready(&mut cluster, 1..=lost, "Unknown");
        let tainted = [4, 2, 10, 90].map(|seconds| {
            cluster.new_leader();
            cluster.settle();
            tainted_after(&mut cluster, seconds)
        });
        assert_eq!(tainted, expected, "{lost} of {nodes} nodes are lost");
    }
}

#[test]
fn labels_decide_which_nodes_are_judged_together() {
    for key in ["topology.kubernetes.io/zone", "node.kubernetes.io/exclude-disruption"] {
        let mut cluster = Cluster::new(4);
        set_ready(&mut cluster, 1..=3, "Unknown");
        assert_eq!(tainted_after(&mut cluster, 60), 0);
        label(&mut cluster, 1..=3, key);
        cluster.settle();
        assert_eq!(tainted_after(&mut cluster, 60), 3, "{key}");
    }
}

#[test]
fn a_disrupted_zone_has_unready_pods_and_gets_taints_ten_seconds_after_the_disruption() {
    let mut cluster = Cluster::new(4);
    add_pod_to_n1(&mut cluster, json!([]));
    set_ready(&mut cluster, 1..=3, "Unknown");
    assert_eq!(tainted_after(&mut cluster, 600), 0);
    assert_eq!(condition(&cluster.active("default")[0], "Ready"), ("False", "NodeNotReady"));

    set_ready(&mut cluster, 3..=3, "True");
    assert_eq!([9, 2].map(|seconds| tainted_after(&mut cluster, seconds)), [0, 1]);
}

#[test]
fn tolerations_begin_anew_after_all_nodes_were_lost() {
    let _marks = model::marks::ExpectedMarks::new(&["outage-removes-eviction-taint"]);
    let mut cluster = cluster_with_lost_pod();
    assert_eq!(tainted_after(&mut cluster, 200), 1);
    set_ready(&mut cluster, 2..=2, "Unknown");
    assert_eq!(tainted_after(&mut cluster, 600), 0);
    set_ready(&mut cluster, 2..=2, "True");
    assert_evicted_after(&mut cluster, 310);
}

#[test]
fn tolerations_begin_anew_when_the_members_return() {
    let _marks = model::marks::ExpectedMarks::new(&["taint-eviction-postponed-by-new-leader"]);
    let mut cluster = cluster_with_lost_pod();
    assert_eq!(tainted_after(&mut cluster, 20), 1);
    let view = cluster.view();
    let controller = controllers::all().iter().find(|found| found.name == "node_lifecycle");
    let leading_since = cluster.now() + Duration::from_secs(3_600);

    for (seconds, evictions) in [(0, 0), (299, 0), (300, 1)] {
        let now = leading_since + Duration::from_secs(seconds);
        let context = Context { leading_since, ..Context::at(&view, now) };
        let decision =
            controller.expect("it exists").decision(context, &Key::new("nodes", "", "n1"));
        assert_eq!(decision.commands.len(), evictions, "after {seconds} s");
    }
}

#[test]
fn tolerations_begin_anew_after_a_recovery() {
    let mut cluster = cluster_with_lost_pod();
    cluster.advance(200);
    let view = cluster.view();
    let generation = cluster.now().0;
    let recovered = model::cluster::Cluster { generation, floor: Revision(1), ..view.cluster() };
    cluster.submit(vec![recovered.write(view.cluster_object(model::cluster::SELF))], "");
    assert_evicted_after(&mut cluster, 300);
}

#[test]
fn a_toleration_runs_on_when_an_unreachable_node_reports_that_it_is_not_ready() {
    let mut cluster = cluster_with_lost_pod();
    cluster.advance(205);
    set_ready(&mut cluster, 1..=1, "False");
    assert_evicted_after(&mut cluster, 100);
}

#[test]
fn a_new_pod_on_a_tainted_node_gets_the_whole_time_of_its_first_toleration() {
    let mut cluster = Cluster::new(2);
    cluster.lost.insert("n1".into());
    set_ready(&mut cluster, 1..=1, "Unknown");
    cluster.advance(600);
    let toleration =
        |limit| json!({"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": limit});
    add_pod_to_n1(&mut cluster, json!([toleration(60), toleration(5)]));
    assert_evicted_after(&mut cluster, 60);
}

#[test]
fn a_heartbeat_causes_no_pass_over_all_nodes() {
    let mut cluster = cluster_with_lost_pod();
    let now = cluster.now().rfc3339();
    cluster.update("nodes", "", "n2", |node| {
        node["status"]["conditions"][0]["lastHeartbeatTime"] = now.into();
    });
    let decided = cluster.run_only(|controller| controller == "node_lifecycle");
    assert_eq!(decided.iter().map(|key| &*key.name).collect::<Vec<_>>(), ["n2"]);
}

/// The node's key may be decided before the key that removes the taints of all nodes.
#[test]
fn an_overdue_pod_stays_if_the_last_ready_node_has_just_been_lost() {
    let _marks = model::marks::ExpectedMarks::new(&["taint-eviction-paused-with-all-nodes-lost"]);
    let mut cluster = cluster_with_lost_pod();
    assert_eq!(tainted_after(&mut cluster, 20), 1);
    let controller = controllers::all().iter().find(|found| found.name == "node_lifecycle");
    let controller = controller.expect("it exists");
    let key = Key::new("nodes", "", "n1");
    let now = cluster.now() + Duration::from_secs(600);
    assert_eq!(controller.decision(Context::at(&cluster.view(), now), &key).commands.len(), 1);

    cluster.update("nodes", "", "n2", |node| {
        node["status"]["conditions"] = json!([{"type": "Ready", "status": "Unknown"}]);
    });
    let paused = controller.decision(Context::at(&cluster.view(), now), &key);
    assert!(paused.commands.is_empty(), "{paused:?}");
    assert!(paused.wake_at.is_some_and(|time| time > now), "{paused:?}");
}

//! What controllers leave behind: their Events, and the pods that they adopt.
use crate::cluster::jobs;
use crate::cluster::{Cluster, condition, deployment, pod, replica_set, stateful_set};
use serde_json::{Value, json};

const DEPLOYMENTS: &str = "deployments.apps";

/// The Events about one object, in the order of a list.
fn events(cluster: &Cluster, name: &str) -> Vec<Value> {
    let all = cluster.list("events", "default").into_iter();
    all.filter(|event| event["involvedObject"]["name"] == name).collect()
}

/// Scales the Deployment `web`.
fn scale(cluster: &mut Cluster, replicas: u64) {
    cluster.update(DEPLOYMENTS, "default", "web", |web| web["spec"]["replicas"] = replicas.into());
    cluster.settle();
}

/// Returns the last digit of each Event's message.
fn last_digits(events: &[Value]) -> String {
    let messages = events.iter().filter_map(|event| event["message"].as_str());
    messages.filter_map(|message| message.chars().rfind(char::is_ascii_digit)).collect()
}

#[test]
fn events_are_listed_in_their_order_also_within_a_millisecond_and_a_command() {
    let mut cluster = Cluster::new(1);
    cluster.create(DEPLOYMENTS, deployment("web", 0));
    for replicas in 1..=8 {
        cluster.advance(u64::from(replicas % 4 == 0));
        scale(&mut cluster, replicas);
    }
    assert_eq!(last_digits(&events(&cluster, "web")), "12345678");

    let mut set = stateful_set("data", 6);
    set["spec"]["podManagementPolicy"] = "Parallel".into();
    cluster.create("statefulsets.apps", set);
    cluster.settle();
    assert_eq!(last_digits(&events(&cluster, "data")), "012345");
}

#[test]
fn a_repeated_event_is_counted_under_its_first_name_of_either_format() {
    let mut cluster = Cluster::new(1);
    cluster.create(DEPLOYMENTS, deployment("web", 1));
    cluster.settle();
    // In format 2, a name has the digest without the time before it.
    let mut old = events(&cluster, "web").remove(0);
    let name = jobs::name(&old);
    cluster.delete("events", "default", &name, "");
    let old_name = format!("web.{}", &name[name.len() - 16..]);
    old["metadata"] = json!({"namespace": "default", "name": old_name});
    cluster.create("events", old);

    for replicas in [0, 1, 0] {
        cluster.advance(1);
        scale(&mut cluster, replicas);
    }
    let events = events(&cluster, "web");
    assert!(events.iter().all(|event| event["count"] == 2), "{events:?}");
    let mut digits: Vec<_> =
        events.iter().map(|event| jobs::name(event).len() - "web.".len()).collect();
    digits.sort_unstable();
    assert_eq!(digits, [16, 32]);
}

#[test]
fn an_object_with_the_longest_name_gets_events() {
    let name = "n".repeat(253);
    let mut cluster = Cluster::new(0);
    let mut long = deployment("web", 1);
    long["metadata"]["name"] = name.as_str().into();
    cluster.create(DEPLOYMENTS, long);
    cluster.settle();
    assert_eq!(jobs::name(&events(&cluster, &name)[0]).len(), 253);
}

#[test]
fn a_new_replica_set_deletes_the_surplus_of_the_pods_that_it_adopts() {
    let mut cluster = Cluster::new(1);
    for name in ["a", "b"] {
        cluster.create("pods", pod(name, json!({"app": "web"})));
    }
    cluster.settle();
    cluster.create("replicasets.apps", replica_set("web", 1));
    cluster.settle();
    assert_eq!(cluster.active("default").len(), 1);
}

#[test]
fn a_returning_node_leaves_a_pod_with_a_closed_readiness_gate_unready() {
    let mut cluster = Cluster::new(1);
    for (name, gate) in [("open", "ContainersReady"), ("closed", "example.com/gate")] {
        let mut gated = pod(name, json!({}));
        gated["spec"]["readinessGates"] = json!([{"conditionType": gate}]);
        cluster.create("pods", gated);
    }
    cluster.settle();
    cluster.update("pods", "default", "closed", |pod| {
        pod["status"]["conditions"][0]["status"] = "True".into()
    });
    for status in ["Unknown", "True"] {
        cluster.update("nodes", "", "n1", |node| {
            node["status"]["conditions"][0]["status"] = status.into()
        });
        cluster.settle();
    }
    for (name, ready) in [("open", "True"), ("closed", "False")] {
        let pod = cluster.get("pods", "default", name).expect("the pod");
        assert_eq!(condition(&pod, "Ready").0, ready, "{name}");
    }
}

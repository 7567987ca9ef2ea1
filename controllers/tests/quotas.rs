//! Tests of ResourceQuota usage, and of controllers that exceed a quota.

use crate::cluster::daemons::event_messages;
use crate::cluster::{Cluster, condition, deployment, jobs, pod, replica_set, stateful_set};
use serde_json::{Value, json};

const QUOTAS: &str = "resourcequotas";
const SETS: &str = "replicasets.apps";

fn quota(hard: Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "q", "namespace": "default"},
        "spec": {"hard": hard},
    })
}

fn used(cluster: &Cluster) -> Value {
    cluster.get(QUOTAS, "default", "q").expect("the quota")["status"]["used"].clone()
}

#[test]
fn quota_usage_counts_existing_objects_and_falls_after_deletions() {
    let mut cluster = Cluster::new(1);
    cluster.create("pods", pod("a", json!({})));
    cluster.create("pods", pod("b", json!({})));
    cluster.create(QUOTAS, quota(json!({"pods": "9", "count/pods": "9", "secrets": "5"})));
    cluster.settle();
    assert_eq!(used(&cluster), json!({"pods": "2", "count/pods": "2", "secrets": "0"}));
    let kept = cluster.get(QUOTAS, "default", "q").expect("the quota");
    assert_eq!(kept["status"]["hard"], kept["spec"]["hard"]);
    cluster.update("pods", "default", "a", |pod| pod["status"]["phase"] = "Succeeded".into());
    cluster.settle();
    assert_eq!(used(&cluster), json!({"pods": "1", "count/pods": "2", "secrets": "0"}));
    cluster.delete("pods", "default", "b", "");
    cluster.settle();
    assert_eq!(used(&cluster), json!({"pods": "0", "count/pods": "1", "secrets": "0"}));
}

#[test]
fn a_replica_set_fills_the_quota_and_reports_the_rest() {
    let mut cluster = Cluster::new(2);
    cluster.create(QUOTAS, quota(json!({"pods": "3"})));
    cluster.settle();
    cluster.create(SETS, replica_set("web", 5));
    cluster.settle();
    assert_eq!((cluster.active("default").len(), used(&cluster)), (3, json!({"pods": "3"})));
    let set = cluster.get(SETS, "default", "web").expect("the set");
    assert_eq!(condition(&set, "ReplicaFailure"), ("True", "FailedCreate"));
    let want = "Error creating: pods \"web-\" is forbidden: exceeded quota: q, requested: pods=1, \
        used: pods=3, limited: pods=3";
    assert_eq!(event_messages(&cluster, "FailedCreate"), [want]);
    cluster.update(QUOTAS, "default", "q", |quota| quota["spec"]["hard"]["pods"] = "4".into());
    cluster.settle();
    assert_eq!(cluster.active("default").len(), 4, "the free quota is used");
    let first =
        cluster.active("default")[0]["metadata"]["name"].as_str().expect("a name").to_owned();
    cluster.delete("pods", "default", &first, "");
    cluster.settle();
    assert_eq!(cluster.active("default").len(), 4, "released quota is used again");
    cluster.update(QUOTAS, "default", "q", |quota| quota["spec"]["hard"]["pods"] = "9".into());
    cluster.settle();
    assert_eq!((cluster.active("default").len(), used(&cluster)), (5, json!({"pods": "5"})));
    let set = cluster.get(SETS, "default", "web").expect("the set");
    assert_eq!(condition(&set, "ReplicaFailure"), ("", ""));
}

#[test]
fn a_pod_without_the_requests_that_a_quota_counts_is_not_created() {
    let mut cluster = Cluster::new(1);
    cluster.create(QUOTAS, quota(json!({"requests.cpu": "1"})));
    cluster.create(SETS, replica_set("web", 2));
    cluster.settle();
    assert_eq!(cluster.active("default").len(), 0);
    assert!(
        event_messages(&cluster, "FailedCreate")[0]
            .contains("failed quota: q: must specify requests.cpu for: c")
    );
}

#[test]
fn objects_that_controllers_create_are_charged_to_the_quota() {
    let mut cluster = Cluster::new(1);
    cluster.create(QUOTAS, quota(json!({"count/replicasets.apps": "0"})));
    cluster.create("deployments.apps", deployment("web", 1));
    cluster.settle();
    assert_eq!(cluster.list(SETS, "default").len(), 0);
    assert!(
        event_messages(&cluster, "ReplicaSetCreateError")[0]
            .contains("exceeded quota: q, requested: count/replicasets.apps=1")
    );
    cluster.update(QUOTAS, "default", "q", |quota| {
        quota["spec"]["hard"]["count/replicasets.apps"] = "1".into()
    });
    cluster.advance(11);
    assert_eq!(cluster.list(SETS, "default").len(), 1);
    assert_eq!(used(&cluster), json!({"count/replicasets.apps": "1"}));
}

#[test]
fn a_deployment_shows_the_failure_of_its_replica_set_while_it_lasts() {
    let mut cluster = Cluster::new(1);
    cluster.create(QUOTAS, quota(json!({"pods": "1"})));
    cluster.create("deployments.apps", deployment("web", 2));
    for (pods, expected) in [("1", ("True", "FailedCreate")), ("2", ("", ""))] {
        cluster.update(QUOTAS, "default", "q", |quota| quota["spec"]["hard"]["pods"] = pods.into());
        cluster.settle();
        let web = cluster.get("deployments.apps", "default", "web").expect("the Deployment");
        assert_eq!(condition(&web, "ReplicaFailure"), expected);
    }
}

#[test]
fn a_job_and_a_parallel_stateful_set_get_the_pods_that_fit() {
    let mut set = stateful_set("data", 5);
    set["spec"]["podManagementPolicy"] = "Parallel".into();
    let job = jobs::job(json!({"parallelism": 5}));
    for (resource, workload) in [(jobs::JOBS, job), ("statefulsets.apps", set)] {
        let mut cluster = Cluster::new(1);
        cluster.create(QUOTAS, quota(json!({"pods": "2"})));
        cluster.create(resource, workload);
        cluster.settle();
        assert_eq!(cluster.active("default").len(), 2, "{resource}");
        assert_eq!(event_messages(&cluster, "FailedCreate").len(), 1, "{resource}");
        cluster.update(QUOTAS, "default", "q", |quota| quota["spec"]["hard"]["pods"] = "4".into());
        cluster.advance(11);
        assert_eq!(cluster.active("default").len(), 4, "{resource}");
    }
}

//! Forecasts on a `TestCluster`. The simulator compares them with real agents.
mod data;
mod hidden;
mod next_start;

use super::*;
use crate::past::ReadAccess;
use crate::testing::{TestCluster, objects};
use serde_json::json;

fn request(spec: &ForecastSpec, writes: Vec<Write>) -> Request<'_> {
    Request {
        namespace: "default",
        spec,
        writes,
        left_out: Vec::new(),
        may_create_pods: true,
        is_late: &|| false,
    }
}

fn ask(past: Past<'_>, spec: &ForecastSpec) -> Result<Forecast, Status> {
    forecast(past, request(spec, Vec::new()))
}

fn text(cluster: &TestCluster, spec: &ForecastSpec) -> String {
    let revision = cluster.view().revision();
    let forecast = ask(cluster.past(), spec).expect("it is answered");
    assert!(forecast.complete && forecast.revision == revision);
    forecast.sentences.join("\n")
}

fn scale(object: &str, replicas: i32) -> ForecastSpec {
    ForecastSpec::Scale { object: object.into(), replicas }
}

fn budget(name: &str, min_available: u64) -> Value {
    json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": name},
        "spec": {"minAvailable": min_available, "selector": {"matchLabels": {"app": name}}},
    })
}

fn requesting(mut workload: Value, cpu: &str) -> Value {
    let container = &mut workload["spec"]["template"]["spec"]["containers"][0];
    container["resources"] = json!({"requests": {"cpu": cpu}});
    workload
}

/// `n1` has five pods of `web`, and `db-0` with a local volume. `n2` is empty.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::new(1);
    let mut db = objects::deployment("default", "db", 1);
    db["kind"] = "StatefulSet".into();
    db["spec"]["volumeClaimTemplates"] = json!([{
        "metadata": {"name": "data"},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "storageClassName": "local",
            "resources": {"requests": {"storage": "1Gi"}},
        },
    }]);
    db["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}]);
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "local"},
        "provisioner": api::kinds::storage::storage_class::LOCAL_PATH_PROVISIONER,
        "volumeBindingMode": "WaitForFirstConsumer",
    });
    let web = requesting(objects::deployment("default", "web", 5), "500m");
    for object in [class, db, web, budget("web", 4)] {
        cluster.apply("alice", "kubectl", object);
    }
    cluster.settle();
    cluster.apply("system:node:n2", "rutter-node", objects::node("n2"));
    cluster.settle();
    cluster
}

#[test]
fn a_drain_moves_pods_within_their_budget_and_names_a_local_volume() {
    assert_eq!(
        text(&cluster(), &ForecastSpec::Drain("n1".into())),
        "Nothing is changed. If n1 were drained now:\n  statefulset/db: 1 pod would stop on n1; \
         db-0 would stay pending (its volume is on n1); 0 would be ready instead of 1\n  \
         deployment/web: 5 pods would move to n2; 4 of 5 would be ready meanwhile, which its \
         budget allows\nA problem would begin: statefulset/db fails: pod/db-0 has waited 0s for a \
         node: 0/2 nodes are available: 1 node(s) didn't match PersistentVolume's node affinity, 1 \
         node(s) were unschedulable."
    );
}

#[test]
fn a_budget_without_allowance_blocks_a_drain() {
    let mut cluster = cluster();
    cluster.apply("alice", "kubectl", budget("web", 5));
    cluster.settle();
    let text = text(&cluster, &ForecastSpec::Drain("n1".into()));
    let blocked = "deployment/web: 5 pods would block the drain (The disruption budget web needs \
                   5 healthy pods and has 5 currently)";
    assert!(text.contains(blocked), "{text}");
}

#[test]
fn the_pods_of_a_lost_node_are_replaced_after_their_toleration_except_stateful_ones() {
    assert_eq!(
        text(&cluster(), &ForecastSpec::Lose("n1".into())),
        "Nothing is changed. If n1 were lost now:\n  statefulset/db: 1 pod would stop on n1 after \
         5 min; 1 would not be replaced; 0 would be ready instead of 1\n  deployment/web: 5 pods \
         would move to n2 after 5 min; 0 of 5 would be ready meanwhile\nA problem would begin: \
         the data of persistentvolumeclaim/data-db-0, which pod/db-0 mounts, would be lost with \
         node/n1.\nA problem would begin: statefulset/db fails: node/n1 has Ready=Unknown: The \
         node is lost."
    );
}

#[test]
fn scaling_meets_the_size_of_the_nodes_and_the_quota() {
    let mut cluster = cluster();
    let forecast = ask(cluster.past(), &scale("deploy/web", 20)).expect("it is answered");
    let [web] = &forecast.workloads[..] else { panic!("{forecast:?}") };
    assert_eq!(web.ready, ReadyPods { now: 5, lowest: 5, afterwards: 16 });
    assert_eq!(web.started, [("n1".into(), 3), ("n2".into(), 8)].into());
    let pending = web.pending.as_ref().expect("some pods do not fit");
    assert!(pending.count == 4 && pending.reason.contains("Insufficient cpu"), "{pending:?}");
    assert!(!pending.reason.contains("deallocate"), "{pending:?}");

    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"},
        "spec": {"hard": {"pods": "8"}},
    });
    cluster.apply("root", "kubectl", quota);
    cluster.settle();
    let text = text(&cluster, &scale("deploy/web", 20));
    assert!(text.contains("7 would be ready instead of 5"), "{text}");
    assert!(text.contains("exceeded quota: few"), "{text}");
}

#[test]
fn a_forecast_lists_the_problems_that_begin_and_end() {
    let mut cluster = cluster();
    let mut service = objects::service("default", "web");
    let key = model::object::key::Key::new("services", "default", "web");
    for (now, then, verb) in [("web", "wbe", "begin"), ("wbe", "web", "end")] {
        service["spec"]["selector"]["app"] = now.into();
        cluster.apply("alice", "kubectl", service.clone());
        cluster.settle();
        let old = cluster.view().get_key(&key).expect("it exists");
        let mut new = old.value();
        new["spec"]["selector"]["app"] = then.into();
        let writes =
            Vec::from_iter(controllers::framework::writes::replace(old, &new).expect("it fits"));
        let spec = &ForecastSpec::Apply(vec![new]);
        let request = request(spec, writes);
        let text = forecast(cluster.past(), request).expect("it is answered").sentences.concat();
        assert!(text.contains(&format!("A problem would {verb}: service/web")), "{text}");
    }
}

#[test]
fn a_new_pod_fails_if_a_real_one_with_its_inputs_does_and_untried_inputs_are_named() {
    let mut cluster = TestCluster::new(1);
    let settings = |mode| {
        let metadata = json!({"name": "web"});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"M": mode}})
    };
    let mut web = objects::deployment("default", "web", 1);
    web["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
        json!([{"configMapRef": {"name": "web"}}]);
    for object in [settings("good"), web, settings("bad")] {
        cluster.apply("alice", "kubectl", object);
        cluster.advance(std::time::Duration::from_mins(1));
    }
    let text = text(&cluster, &scale("deploy/web", 2));
    assert!(
        text.contains("no ready pod runs with this value of data.M of configmap/web"),
        "{text}"
    );

    let pod = cluster.view().list("pods", Some("default")).next().expect("a pod").key.clone();
    cluster.crash_pod(&pod, 1);
    cluster.settle();
    let forecast = ask(cluster.past(), &scale("deploy/web", 2)).expect("it is answered");
    assert_eq!(forecast.workloads[0].ready.afterwards, 0);
    assert!(forecast.new_problems[0].starts_with("the new pods of deployment/web fail as pod/"));
}

#[test]
fn a_client_in_another_namespace_is_examined_if_the_caller_may_read_it() {
    let mut cluster = cluster();
    let mut client = objects::deployment("other", "client", 1);
    client["spec"]["template"]["spec"]["containers"][0]["args"] = json!(["http://web.default"]);
    for object in [objects::service("default", "web"), objects::namespace("other"), client] {
        cluster.apply("alice", "kubectl", object);
        cluster.settle();
    }
    let stop = scale("deploy/web", 0);
    assert!(text(&cluster, &stop).contains("in other, deployment/client cannot reach service/web"));
    let own = ask(cluster.past_for(&Tenant), &stop).expect("it is answered").sentences.concat();
    assert!(!own.contains("deployment/client") && own.contains("that you may not read"), "{own}");
}

/// May read only the namespace `default`.
struct Tenant;

impl ReadAccess for Tenant {
    fn may_read(&self, object: &Object) -> bool {
        &*object.key.namespace == "default"
    }

    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>> {
        Some(object.clone())
    }
}

#[test]
fn a_tenant_learns_nothing_of_nodes_webhooks_or_the_pods_that_it_would_preempt() {
    let mut cluster = TestCluster::new(1);
    let mut urgent = requesting(objects::deployment("default", "urgent", 0), "3");
    urgent["spec"]["template"]["spec"]["priorityClassName"] = "high".into();
    let class = json!({
        "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass",
        "metadata": {"name": "high"}, "value": 100,
    });
    let hook = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": "hidden-hook"},
    });
    let victim = requesting(objects::deployment("hidden", "hidden-app", 1), "3");
    for object in [class, hook, objects::namespace("hidden"), victim, urgent] {
        cluster.apply("root", "kubectl", object);
        cluster.settle();
    }

    let spec = scale("deployment/urgent", 1);
    let all = text(&cluster, &spec);
    assert!(
        all.contains("deployment/hidden-app in hidden: 1 pod would be preempted on n1"),
        "{all}"
    );
    assert!(all.ends_with("Not asked: the admission webhooks of hidden-hook."), "{all}");
    let own = json!(ask(cluster.past_for(&Tenant), &spec).expect("it is answered")).to_string();
    assert!(own.contains("1 pod would start on 1 node") && !own.contains("hidden"), "{own}");
    assert!(!own.contains("\"n1\""), "{own}");

    let refusal = |node: &str| {
        let status = ask(cluster.past_for(&Tenant), &ForecastSpec::Drain(node.into()));
        status.expect_err("it is refused").message.replace(node, "NODE")
    };
    assert_eq!(refusal("n1"), refusal("n7"));
}

#[test]
fn a_forecast_ends_when_its_time_is_used_up() {
    let cluster = cluster();
    let calls = std::cell::Cell::new(0);
    let is_late = || calls.replace(calls.get() + 1) > 10;
    let spec = &scale("deployment/web", i32::MAX);
    let request = Request { is_late: &is_late, ..request(spec, Vec::new()) };
    let forecast = forecast(cluster.past(), request).expect("it is answered");
    assert!(!forecast.complete && forecast.sentences.concat().contains("reached its limit"));
}

#[test]
fn only_an_existing_workload_can_be_scaled() {
    let cluster = cluster();
    for (object, code) in [("deployment/wbe", 404), ("pod/db-0", 400)] {
        assert_eq!(ask(cluster.past(), &scale(object, 2)).map_err(|status| status.code), Err(code));
    }
}

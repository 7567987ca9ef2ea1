//! HorizontalPodAutoscalers, from samples to replicas. Each pod requests 100 millicores, and the
//! usual target is 50 %.
use crate::cluster::{Cluster, all, condition, deployment, replica_set, stateful_set};
use api::kinds::autoscaling::horizontal_pod_autoscaler::RESOURCE;
use controllers::horizontal_pod_autoscaler::{Query, Readings};
use model::object::key::Key;
use model::usage::{Sample, TimedSample, Usage};
use serde_json::{Value, json};
use std::assert_matches;
use store::context::Context;

const DEPLOYMENTS: &str = "deployments.apps";

fn key() -> Key {
    Key::new(RESOURCE, "default", "web")
}

fn cpu() -> Value {
    json!({
        "type": "Resource",
        "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}},
    })
}

/// An autoscaler of the Deployment `web`. The fields of `spec` replace the usual ones.
fn autoscaler(name: &str, mut spec: Value) -> Value {
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    for (field, usual) in [
        ("scaleTargetRef", target),
        ("minReplicas", json!(1)),
        ("maxReplicas", json!(12)),
        ("metrics", json!([cpu()])),
    ] {
        spec.as_object_mut().expect("an object").entry(field).or_insert(usual);
    }
    json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": name, "namespace": "default", "generation": 1}, "spec": spec})
}

fn without_window() -> Value {
    json!({"scaleDown": {"stabilizationWindowSeconds": 0}})
}

struct Scaled(Cluster);

impl Scaled {
    fn new(replicas: u64, spec: Value) -> Self {
        let mut cluster = Cluster::new(1);
        let mut web = deployment("web", replicas);
        web["spec"]["template"]["spec"]["containers"][0]["resources"] =
            json!({"requests": {"cpu": "100m"}});
        cluster.create(DEPLOYMENTS, web);
        cluster.create(RESOURCE, autoscaler("web", spec));
        cluster.settle();
        Self(cluster)
    }

    /// Measures after 15 seconds, and returns whether that was recorded. The first pods use
    /// `amounts` in millicores and in MiB, half of it in the container `c`. The other pods have no
    /// sample.
    fn measure(&mut self, amounts: &[u64]) -> bool {
        self.0.advance(15);
        let view = self.0.view();
        let time = self.0.now();
        let Some(query) = Query::new(&view, &key()) else { return false };
        let usage = |amount: u64| Usage { cpu: amount * 1_000_000, memory: amount << 20 };
        let sample = |&amount: &u64| Sample {
            window: 15_000,
            total: usage(amount),
            containers: vec![("c".into(), usage(amount / 2))],
        };
        let samples = (0..query.subjects().len())
            .map(|pod| Some(TimedSample { time, sample: sample(amounts.get(pod)?) }));
        let responses = query.requests().iter().map(|_| Err("it is not served".into())).collect();
        query
            .record(Readings { samples: Ok(samples.collect()), responses }, time)
            .map(|command| self.0.submit(command.writes, ""))
            .is_some()
    }

    fn after(&mut self, amounts: &[u64]) -> u64 {
        self.measure(amounts);
        self.replicas()
    }

    /// Measures after 15 seconds. The one metric's server returns `values`, which describe the
    /// first pods. Returns the path of the request.
    fn read(&mut self, values: &[&str]) -> String {
        self.0.advance(15);
        let query = Query::new(&self.0.view(), &key()).expect("a target");
        let item =
            |(pod, value): (Value, _)| json!({"describedObject": pod["metadata"], "value": value});
        let items: Value = self.0.active("default").into_iter().zip(values).map(item).collect();
        let responses = vec![Ok(json!({"items": items}).to_string().into())];
        let command = query.record(Readings { samples: Ok(Vec::new()), responses }, self.0.now());
        self.0.submit(command.expect("the first measurement is recorded").writes, "");

        let request = query.requests().remove(0).expect("a request");
        format!("{} {}", request.group, request.path)
    }

    fn replicas(&mut self) -> u64 {
        self.0.settle();
        self.0
            .get(DEPLOYMENTS, "default", "web")
            .and_then(|web| web["spec"]["replicas"].as_u64())
            .expect("replicas")
    }

    fn value(&self) -> Value {
        self.0.get(RESOURCE, "default", "web").expect("the autoscaler")
    }

    fn reason(&self, kind: &str) -> String {
        condition(&self.value(), kind).1.into()
    }

    fn events(&self, reason: &str) -> Vec<String> {
        let events =
            self.0.list("events", "default").into_iter().filter(|event| event["reason"] == reason);
        events
            .map(|event| {
                format!("{} {}", event["count"], event["message"].as_str().unwrap_or_default())
            })
            .collect()
    }
}

#[test]
fn bounds_hold_without_metrics_and_zero_replicas_disable_scaling() {
    for (replicas, expected) in [(1, 2), (3, 3), (6, 4), (0, 0)] {
        assert_eq!(
            Scaled::new(replicas, json!({"minReplicas": 2, "maxReplicas": 4})).replicas(),
            expected
        );
    }
    let mut web = Scaled::new(1, json!({"minReplicas": 2}));
    web.0.update(DEPLOYMENTS, "default", "web", |web| web["spec"]["replicas"] = 1.into());
    assert_eq!(web.replicas(), 1, "a conflict with another writer is slowed down");
    web.0.advance(15);
    assert_eq!(
        web.events("SuccessfulRescale"),
        ["2 New size: 2; reason: Current number of replicas below Spec.MinReplicas"]
    );
}

#[test]
fn replicas_follow_usage_beyond_the_tolerance_and_missing_pods_count_against_a_change() {
    let table: [(&[u64], u64); 9] = [
        (&[55; 4], 4),
        (&[56; 4], 5),
        (&[100, 100, 50, 50], 6),
        (&[900; 4], 8),
        (&[20; 4], 2),
        (&[100, 100], 4),
        (&[150, 150], 6),
        (&[10, 10, 10], 3),
        (&[], 4),
    ];
    for (usage, expected) in table {
        assert_eq!(
            Scaled::new(4, json!({"behavior": without_window()})).after(usage),
            expected,
            "{usage:?}"
        );
    }
    assert_eq!(
        Scaled::new(4, json!({"behavior": {"scaleUp": {"tolerance": "10m"}}})).after(&[52; 4]),
        5
    );
}

#[test]
fn the_cpu_usage_of_a_starting_pod_does_not_count() {
    for (ready, changed_after, expected) in [("True", 0, 4), ("False", 0, 2), ("True", 5_000, 2)] {
        let mut web = Scaled::new(2, json!({}));
        let pod = web.0.active("default").remove(0);
        let changed = model::revision::Millis(web.0.now().0 + changed_after);
        web.0.update("pods", "default", pod["metadata"]["name"].as_str().expect("a name"), |pod| {
            pod["status"]["conditions"] = json!([{
                "type": "Ready", "status": ready, "lastTransitionTime": changed.rfc3339(),
            }]);
        });
        assert_eq!(web.after(&[900, 80]), expected, "{ready} after {changed_after} ms");
    }
}

#[test]
fn the_highest_metric_decides_and_the_log_says_what_was_measured() {
    let memory = json!({
        "name": "memory", "container": "c",
        "target": {"type": "AverageValue", "averageValue": "20Mi"},
    });
    let mut web = Scaled::new(
        2,
        json!({"metrics": [cpu(), {"type": "ContainerResource", "containerResource": memory}]}),
    );
    web.measure(&[70, 70]);
    let controller = all()
        .iter()
        .find(|controller| controller.name == "horizontal_pod_autoscaler")
        .expect("listed");
    let note = "scaled from 2 to 4: cpu averages 70m, 70% of the request, target 50% (pods: 2 \
        measured); \
        memory of container c averages 35Mi, target 20Mi (pods: 2 measured)";
    assert_eq!(controller.decision(Context::of(&web.0.view()), &key()).commands[0].note, note);
    assert_eq!(web.replicas(), 4);
    assert_eq!(
        web.events("SuccessfulRescale"),
        ["1 New size: 4; reason: memory container resource above target"]
    );
    let kind =
        api::kinds::builtin().iter().find(|kind| &*kind.resource == RESOURCE).expect("built in");
    assert_eq!(
        api::table::cells(kind, &web.value(), web.0.now())[2],
        "cpu: 70%/50%, memory: 35Mi/20Mi"
    );
}

#[test]
fn pods_object_and_external_metrics_scale_as_in_kubernetes() {
    let metric = json!({"name": "a?b", "selector": {"matchLabels": {"verb": "GET"}}});
    let average = json!({"type": "AverageValue", "averageValue": "10"});
    let total = json!({"type": "Value", "value": "10"});
    let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "in"});
    let foreign = json!({"apiVersion": "v1", "kind": "Namespace", "name": "kube-system"});
    let custom = |path| {
        format!("custom.metrics.k8s.io namespaces/default/{path}metricLabelSelector=verb%3DGET")
    };
    let of_pods = custom("pods/*/a%3Fb?labelSelector=app%3Dweb&");
    let of_ingress = custom("ingresses.networking.k8s.io/in/a%3Fb?");
    let of_namespace = custom("metrics/a%3Fb?");
    let external =
        "external.metrics.k8s.io namespaces/default/a%3Fb?labelSelector=verb%3DGET".into();
    let none = &Value::Null;
    for (kind, described, target, values, path, replicas, current) in [
        ("Pods", none, &average, &["10", "19500m"][..], &of_pods, 3, "14750m"),
        // The pod without a value counts as idle when scaling up.
        ("Pods", none, &average, &["19"], &of_pods, 2, "19"),
        ("Object", &ingress, &total, &["20"], &of_ingress, 4, "20"),
        ("Object", &foreign, &average, &["25"], &of_namespace, 3, "12500m"),
        ("External", none, &total, &["2", "3"], &external, 1, "5"),
        ("External", none, &total, &["10500m"], &external, 2, "10500m"),
        ("External", none, &average, &["40", "-7"], &external, 4, "20"),
    ] {
        let field = kind.to_lowercase();
        let mut source = json!({"metric": metric, "target": target});
        if described.is_object() {
            source["describedObject"] = described.clone();
        }
        let metrics = json!([{"type": kind, &field: source}]);
        let mut web = Scaled::new(2, json!({"metrics": metrics, "behavior": without_window()}));
        assert_eq!((&web.read(values), web.replicas()), (path, replicas), "{kind} {values:?}");

        let shown = &web.value()["status"]["currentMetrics"][0][&field];
        let name = if target == &total { "value" } else { "averageValue" };
        assert_eq!(shown["current"], json!({name: current}), "{kind} {values:?}");
        assert_eq!((&shown["metric"], &shown["describedObject"]), (&metric, described));
    }
}

#[test]
fn the_usage_of_pods_can_come_from_an_aggregated_server() {
    let web = Scaled::new(2, json!({}));
    let query = Query::new(&web.0.view(), &key()).expect("a target");
    let request = query.usage_request().expect("the autoscaler needs usage");
    assert_eq!(request.path, "namespaces/default/pods?labelSelector=app%3Dweb");

    let container = |name| json!({"name": name, "usage": {"cpu": "1999999n", "memory": "1Ki"}});
    let list = json!({"items": [{
        "metadata": web.0.active("default")[1]["metadata"], "timestamp": web.0.now().rfc3339(),
        "window": "15.02s", "containers": [container("a"), container("b")],
    }]});
    let samples = query.samples_in(list.to_string().as_bytes()).expect("a list");
    let [None, Some(TimedSample { time, sample })] = &samples[..] else { panic!("{samples:?}") };
    let total = Usage { cpu: 4_000_000, memory: 2_048 };
    assert_eq!((*time, sample.window, sample.total), (web.0.now(), 15_020, total));
    assert!(query.samples_in(br#"{"items": [7]}"#).is_err());
}

#[test]
fn an_unknown_metric_is_reported_once_and_prevents_only_scaling_down() {
    let queue = json!({
        "type": "External",
        "external": {"metric": {"name": "queue"}, "target": {"type": "Value", "value": "1"}},
    });
    let mut memory = cpu();
    memory["resource"]["name"] = "memory".into();
    for (metric, reason, expected) in [
        (queue, "FailedGetExternalMetric", "is not served"),
        (memory, "FailedGetResourceMetric", "missing request for memory in container c"),
    ] {
        let mut web =
            Scaled::new(2, json!({"metrics": [metric, cpu()], "behavior": without_window()}));
        assert_eq!([web.after(&[1, 1]), web.after(&[20, 20])], [2, 2]);
        assert_eq!(web.reason("ScalingActive"), reason);
        assert_matches!(&web.events(reason)[..],
            [event] if event.starts_with("1 ") && event.contains(expected));
        assert_eq!(web.after(&[70, 70]), 3);
    }
}

#[test]
fn scaling_down_waits_five_minutes_across_leaders_and_small_changes_write_nothing() {
    let mut web = Scaled::new(2, json!({}));
    assert_eq!(web.after(&[48, 48]), 2);
    assert!((0..40).all(|round| !web.measure(&[45 + round % 8; 2])));
    assert_eq!(
        (web.after(&[10, 10]), web.reason("AbleToScale")),
        (2, "ScaleDownStabilized".into())
    );
    web.0.new_leader();
    assert!((0..19).all(|_| !web.measure(&[10, 10])));
    assert_eq!([web.replicas(), web.after(&[10, 10])], [2, 1]);
}

#[test]
fn an_old_measurement_scales_nothing() {
    let mut web = Scaled::new(2, json!({}));
    web.measure(&[100, 100]);
    web.0.pass(6);
    assert_eq!([web.replicas(), web.after(&[100, 100])], [2, 4]);
    assert_eq!(web.after(&[1; 4]), 4);
    web.0.advance(600);
    web.0.new_leader();
    assert_eq!(web.replicas(), 4, "the end of the window alone does not scale down");
}

#[test]
fn policies_and_windows_limit_each_direction() {
    let policies = json!([
        {"type": "Pods", "value": 1, "periodSeconds": 30},
        {"type": "Percent", "value": 50, "periodSeconds": 30},
    ]);
    for (direction, select, window, usage, expected, reason) in [
        ("scaleUp", "Max", 0, 500, [9, 9, 12], "TooManyReplicas"),
        ("scaleUp", "Min", 0, 500, [7, 7, 8], "ScaleUpLimit"),
        ("scaleUp", "Max", 30, 500, [6, 6, 9], "ScaleUpLimit"),
        ("scaleDown", "Max", 0, 1, [3, 3, 1], "DesiredWithinRange"),
        ("scaleDown", "Min", 0, 1, [5, 5, 4], "ScaleDownLimit"),
        ("scaleDown", "Disabled", 0, 1, [6, 6, 6], "ScaleDownLimit"),
    ] {
        let rules = json!({
            "selectPolicy": select, "stabilizationWindowSeconds": window, "policies": policies,
        });
        let mut web = Scaled::new(6, json!({"behavior": {direction: rules}}));
        assert_eq!([(); 3].map(|()| web.after(&[usage; 12])), expected, "{direction} {select}");
        assert_eq!(web.reason("ScalingLimited"), reason, "{direction} {select}");
    }
}

#[test]
fn any_kind_with_a_scale_is_a_target_as_soon_as_it_exists() {
    let scale = json!({
        "specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size",
        "labelSelectorPath": ".status.pods",
    });
    let version = json!({
        "name": "v1", "served": true, "storage": true,
        "subresources": {"scale": scale},
        "schema": {
            "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}
        },
    });
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "pools.example.com"},
        "spec": {
            "group": "example.com", "scope": "Namespaced",
            "names": {"kind": "Pool", "plural": "pools"},
            "versions": [version],
        },
    });
    let pool = json!({
        "apiVersion": "example.com/v1", "kind": "Pool",
        "metadata": {"name": "t", "namespace": "default"},
        "spec": {"size": 1},
        "status": {"pods": "app=web"},
    });
    let mut legacy = replica_set("t", 1);
    legacy["apiVersion"] = "v1".into();
    legacy["kind"] = "ReplicationController".into();
    legacy["spec"]["selector"] = json!({"app": "t"});
    for (resource, target, field, pods) in [
        ("statefulsets.apps", stateful_set("t", 1), "replicas", 2),
        ("replicationcontrollers", legacy, "replicas", 2),
        ("pools.example.com", pool, "size", 1),
    ] {
        let reference =
            json!({"apiVersion": target["apiVersion"], "kind": target["kind"], "name": "t"});
        let mut web = Scaled::new(1, json!({"scaleTargetRef": reference, "minReplicas": 2}));
        web.0.create("customresourcedefinitions.apiextensions.k8s.io", definition.clone());
        web.0.settle();
        assert_eq!(web.reason("AbleToScale"), "FailedGetScale");
        web.0.create(resource, target);
        web.0.settle();
        assert_eq!(
            web.0.get(resource, "default", "t").expect("created")["spec"][field],
            2,
            "{}",
            web.value()
        );
        assert_eq!(
            Query::new(&web.0.view(), &key()).map(|query| query.subjects().len()),
            Some(pods)
        );
    }
}

#[test]
fn scaling_stops_while_a_second_autoscaler_exists_or_the_part_is_off() {
    let parts = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "parts", "namespace": "kube-system"},
        "data": {"autoscaler": "off"},
    });
    let other = autoscaler("other", json!({"maxReplicas": 1}));
    for (resource, namespace, name, obstacle) in
        [(RESOURCE, "default", "other", other), ("configmaps", "kube-system", "parts", parts)]
    {
        let mut web = Scaled::new(2, json!({}));
        web.0.create(resource, obstacle);
        web.0.update(RESOURCE, "default", "web", |web| web["spec"]["minReplicas"] = 3.into());
        assert_eq!(web.after(&[100, 100]), 2);
        web.0.delete(resource, namespace, name, "");
        assert_eq!(web.replicas(), 3);
    }
}

#[test]
fn many_autoscalers_of_one_target_name_only_two_and_a_further_one_rewrites_none() {
    let Scaled(mut cluster) = Scaled::new(2, json!({}));
    (10..40)
        .for_each(|number| cluster.create(RESOURCE, autoscaler(&format!("a{number}"), json!({}))));
    cluster.settle();
    let before = cluster.list(RESOURCE, "default");
    for autoscaler in &before {
        let active =
            api::kinds::conditions::find(autoscaler, "ScalingActive").expect("a condition");
        assert_eq!(active["reason"], "AmbiguousSelector");
        assert_eq!(
            active["message"],
            "the autoscalers a10, a11 have the same target; delete all but one"
        );
    }
    cluster.create(RESOURCE, autoscaler("z", json!({})));
    cluster.settle();
    assert_eq!(cluster.list(RESOURCE, "default")[..31], before);
}

#[test]
fn an_autoscaler_does_not_scale_by_the_pods_of_another() {
    let mut scaled = Scaled::new(2, json!({}));
    let mut canary = scaled.0.get(DEPLOYMENTS, "default", "web").expect("it exists");
    canary["metadata"] = json!({"name": "canary", "namespace": "default", "generation": 1});
    canary["spec"]["selector"]["matchLabels"]["track"] = "canary".into();
    canary["spec"]["template"]["metadata"]["labels"]["track"] = "canary".into();
    scaled.0.create(DEPLOYMENTS, canary);
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "canary"});
    scaled.0.create(RESOURCE, autoscaler("canary", json!({"scaleTargetRef": target})));
    scaled.0.settle();

    assert_eq!(scaled.after(&[100; 4]), 2);
    let value = scaled.value();
    let active = api::kinds::conditions::find(&value, "ScalingActive").expect("a condition");
    assert_eq!(active["reason"], "AmbiguousSelector");

    scaled.0.delete(RESOURCE, "default", "canary", "");
    assert!(scaled.after(&[100; 4]) > 2);
}

#[test]
fn edited_annotations_cannot_break_the_bounds() {
    let mut web = Scaled::new(2, json!({"maxReplicas": 3}));
    let huge = json!({"pods": u32::MAX, "requests": 0});
    let one = json!({"pods": 0, "requests": u64::MAX});
    let totals = json!({"usage": u64::MAX, "measured": huge, "missing": huge, "unready": one});
    let forged = json!({
        "time": web.0.now(), "since": 0, "generation": 1, "replicas": 2,
        "metrics": [{"Ok": totals}],
    });
    web.0.update(RESOURCE, "default", "web", |web| {
        web["metadata"]["annotations"] = json!({
            "rutter.dev/measurement": forged.to_string(), "rutter.dev/scaling-history": "{",
        });
    });
    assert_eq!(web.replicas(), 3);
}

#[test]
fn an_autoscaler_that_measures_and_scales_gets_no_annotations() {
    let mut web = Scaled::new(2, json!({}));
    assert_eq!(web.after(&[100, 100]), 4);
    assert_eq!(web.value()["metadata"]["annotations"], Value::Null);
}

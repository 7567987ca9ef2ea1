//! Tests of templates that the API server accepts, but whose objects it would refuse.
use crate::cluster::jobs::{JOBS, current_job, end_all, job, started};
use crate::cluster::{Cluster, condition, daemon_set, deployment, pod, replica_set, stateful_set};
use api::unstructured::{items, set, text};
use serde_json::{Value, json};

const STATEFUL_SETS: &str = "statefulsets.apps";

/// Asserts that one Warning reports `expected`, and that retries write nothing more.
fn assert_refused_once(cluster: &mut Cluster, expected: &str) {
    cluster.settle();
    let mut warnings = cluster.list("events", "default");
    warnings.retain(|event| event["type"] == "Warning");
    // A StatefulSet reports a refused claim a second time, as the failure of its pod.
    warnings.retain(|event| !text(event, "/message").contains("failed to create PVC"));
    let [warning] = &warnings[..] else { panic!("one Warning about {expected}: {warnings:?}") };
    assert_eq!(text(warning, "/reason"), "FailedCreate");
    assert!(text(warning, "/message").contains(expected), "{expected}: {warning}");

    let revision = cluster.view().revision();
    cluster.advance(50);
    assert_eq!(cluster.view().revision(), revision, "retries write nothing: {expected}");
}

/// Makes a StatefulSet create its second pod from a revision that a tenant has written.
fn create_from_revision(template: Value) -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.pods_become_ready = false;
    let revision = json!({
        "apiVersion": "apps/v1", "kind": "ControllerRevision",
        "metadata": {"name": "forged", "namespace": "default", "labels": {"app": "db"}},
        "revision": 1, "data": {"spec": {"template": template}},
    });
    cluster.create("controllerrevisions.apps", revision);
    let mut db = stateful_set("db", 1);
    db["spec"]["podManagementPolicy"] = "Parallel".into();
    db["spec"]["updateStrategy"]["rollingUpdate"]["partition"] = 5.into();
    cluster.create(STATEFUL_SETS, db);
    cluster.settle();

    cluster.update(STATEFUL_SETS, "default", "db", |db| {
        db["status"]["currentRevision"] = "forged".into();
        db["spec"]["replicas"] = 2.into();
    });
    cluster.settle();
    cluster
}

fn template_with(path: &[&str], value: Value) -> Value {
    let mut template = stateful_set("db", 1)["spec"]["template"].take();
    set(&mut template, path, value);
    template
}

#[test]
fn a_forged_revision_does_not_become_an_invalid_pod() {
    let two_sources = json!([{"name": "v", "emptyDir": {}, "hostPath": {"path": "/"}}]);
    for (path, value, expected) in [
        (&["spec", "volumes"][..], two_sources, "may not specify more than 1 volume type"),
        (&["spec"], json!("text"), "cannot unmarshal string"),
        (&["spec", "hostPID"], json!("true"), "cannot unmarshal string"),
        (&["spec", "containers"], json!([]), "spec.containers: Required value"),
        (&["spec", "ephemeralContainers"], json!([{"name": "e", "image": "i"}]), "on create"),
        (&["metadata", "annotations"], json!({"a b": ""}), "metadata.annotations"),
    ] {
        let mut cluster = create_from_revision(template_with(path, value));
        assert_refused_once(&mut cluster, expected);
        assert_eq!(cluster.get("pods", "default", "db-1"), None, "{expected}");
    }
}

#[test]
fn unknown_fields_of_a_revision_do_not_reach_the_pod() {
    let cluster = create_from_revision(template_with(&["spec", "HostPID"], json!(true)));
    let pod = cluster.get("pods", "default", "db-1").expect("the pod");
    assert_eq!(pod["spec"].get("HostPID"), None);
}

#[test]
fn each_controller_reports_an_invalid_pod_and_continues_when_it_is_corrected() {
    for (resource, mut workload) in [
        ("deployments.apps", deployment("web", 1)),
        ("replicasets.apps", replica_set("web", 1)),
        ("daemonsets.apps", daemon_set("web")),
        (STATEFUL_SETS, stateful_set("web", 1)),
        ("jobs.batch", job(json!({}))),
    ] {
        // Kubernetes validates the finalizers of a pod, but not those of a template.
        workload["spec"]["template"]["metadata"]["finalizers"] = json!(["not a name"]);
        let name = text(&workload, "/metadata/name").to_owned();
        let mut cluster = Cluster::new(1);
        cluster.create(resource, workload);
        assert_refused_once(&mut cluster, "metadata.finalizers: Invalid value");
        assert_eq!(cluster.list("pods", "default"), [] as [Value; 0], "{resource}");

        cluster.update(resource, "default", &name, |workload| {
            workload["spec"]["template"]["metadata"]["finalizers"] = Value::Null;
        });
        cluster.settle();
        assert_eq!(cluster.active("default").len(), 1, "{resource}");
    }
}

#[test]
fn a_replica_set_shows_the_refusal_without_a_generated_name() {
    let mut cluster = Cluster::new(1);
    let mut web = replica_set("web", 1);
    web["spec"]["template"]["spec"]["containers"][0]["image"] = " padded ".into();
    cluster.create("replicasets.apps", web);
    assert_refused_once(&mut cluster, "Pod \"web-\" is invalid: spec.containers[0].image");

    let web = cluster.get("replicasets.apps", "default", "web").expect("the set");
    assert_eq!(condition(&web, "ReplicaFailure"), ("True", "FailedCreate"));
}

#[test]
fn a_stateful_set_creates_neither_an_invalid_claim_nor_a_pod_with_an_invalid_subdomain() {
    let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["Sometimes"]}});
    for (field, value, expected) in [
        ("volumeClaimTemplates", json!([claim]), "spec.accessModes"),
        ("serviceName", json!("Not a name"), "spec.subdomain"),
    ] {
        let mut cluster = Cluster::new(1);
        let mut db = stateful_set("db", 1);
        db["spec"][field] = value;
        cluster.create(STATEFUL_SETS, db);
        assert_refused_once(&mut cluster, expected);
        assert!(cluster.list("pods", "default").is_empty(), "{field}");
        assert!(cluster.list("persistentvolumeclaims", "default").is_empty(), "{field}");
    }
}

#[test]
fn a_cron_job_reports_an_invalid_job() {
    let mut cluster = Cluster::new(1);
    let mut template = deployment("tick", 1)["spec"]["template"].take();
    template["spec"]["restartPolicy"] = "Never".into();
    let metadata = json!({"labels": {"not a name": ""}});
    let cron_job = json!({
        "apiVersion": "batch/v1", "kind": "CronJob",
        "metadata": {"name": "tick", "namespace": "default"},
        "spec": {
            "schedule": "* * * * *",
            "jobTemplate": {"metadata": metadata, "spec": {"template": template}},
        },
    });
    cluster.create("cronjobs.batch", cron_job);
    cluster.advance(60);
    assert_refused_once(&mut cluster, "metadata.labels");
    assert!(cluster.list("jobs.batch", "default").is_empty());
}

#[test]
fn a_workload_with_the_longest_name_gets_its_pods() {
    // The name of its ReplicaSet or revision must be cut, and the cut falls behind the dot.
    let name = format!("{}.{}", "a".repeat(241), "b".repeat(11));
    for (resource, mut workload) in
        [("deployments.apps", deployment("web", 1)), ("daemonsets.apps", daemon_set("web"))]
    {
        workload["metadata"]["name"] = name.as_str().into();
        let mut cluster = Cluster::new(1);
        cluster.create(resource, workload);
        cluster.settle();
        let events = cluster.list("events", "default");
        assert_eq!(cluster.active("default").len(), 1, "{resource}: {events:?}");
    }
}

#[test]
fn a_pod_with_a_forged_address_is_no_endpoint_and_does_not_stop_the_others() {
    let mut cluster = Cluster::new(0);
    let spec = json!({"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 80}]});
    let metadata = json!({"name": "web", "namespace": "default"});
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec});
    cluster.create("services", service);
    let addresses =
        ["10.244.0.7", "127.0.0.1", "169.254.169.254", "0.0.0.0", "224.0.0.1", "fd00::1"];
    for (number, address) in addresses.into_iter().enumerate() {
        let mut pod = pod(&format!("p{number}"), json!({"app": "web"}));
        let ready = json!([{"type": "Ready", "status": "True"}]);
        pod["status"] = json!({"phase": "Running", "podIP": address, "conditions": ready});
        cluster.create("pods", pod);
    }
    cluster.run_only(|name| name.starts_with("endpoint"));

    let slices = cluster.list("endpointslices.discovery.k8s.io", "default");
    let listed = slices.iter().flat_map(|slice| items(slice, "/endpoints"));
    let listed: Vec<_> = listed.map(|endpoint| &endpoint["addresses"][0]).collect();
    assert_eq!(listed, ["10.244.0.7"]);
    let endpoints = cluster.get("endpoints", "default", "web").expect("the Endpoints");
    let listed = items(&endpoints["subsets"][0], "/addresses").iter();
    assert_eq!(listed.map(|address| &address["ip"]).collect::<Vec<_>>(), ["10.244.0.7"]);
}

#[test]
fn a_forged_count_stays_at_the_limit_of_its_type() {
    for (field, phase) in [("failed", "Failed"), ("succeeded", "Succeeded")] {
        let mut cluster = started(json!({}));
        cluster.update(JOBS, "default", "w", |job| job["status"][field] = i32::MAX.into());
        end_all(&mut cluster, phase);
        let status = &current_job(&cluster)["status"];
        assert_eq!((&status[field], &status["active"]), (&json!(i32::MAX), &Value::Null));
    }
}

#[test]
fn no_internal_write_has_a_number_that_its_field_cannot_hold() {
    let cluster = started(json!({"activeDeadlineSeconds": 1_i64 << 40}));
    let view = cluster.view();
    let stored = view.get(JOBS, "default", "w").expect("the Job");
    let with_failures = |count: i64| {
        let mut job = stored.value();
        job["status"]["failed"] = count.into();
        api::writes::update(stored, &job).map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(with_failures((1 << 31) - 1), Ok(()));
    assert!(with_failures(1 << 31).is_err_and(|error| error.contains("int32")));
}

//! A tenant who tries to make controllers write what the API server would refuse.
//!
//! The tenant may write all workloads of one namespace, with their status subresources. It puts
//! arbitrary values into each kind of template, and forges statuses. The API server refuses many of
//! these requests. The invariant `objects_valid` checks what the controllers make of the others.
use super::hostile::{HOSTILE, ask_as};
use super::worker::{Workload, WorkloadClient, items, name};
use crate::world::random::RandomStream;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const WORKLOAD: Workload = Workload {
    name: "hostile-templates",
    description: "put arbitrary values into templates and statuses as a tenant",
    clients_max: 1,
    act: |worker| Box::pin(act(worker)),
};

/// The tenant's namespace. Its statuses are forged, so they say nothing about the controllers.
pub(crate) const FORGED_NAMESPACE: &str = "hostile-templates";

/// The API prefix, the plural and the kind of each workload with a template.
const WORKLOADS: [(&str, &str, &str); 7] = [
    ("/apis/apps/v1", "deployments", "Deployment"),
    ("/apis/apps/v1", "replicasets", "ReplicaSet"),
    ("/apis/apps/v1", "daemonsets", "DaemonSet"),
    ("/apis/apps/v1", "statefulsets", "StatefulSet"),
    ("/apis/batch/v1", "jobs", "Job"),
    ("/apis/batch/v1", "cronjobs", "CronJob"),
    ("/api/v1", "replicationcontrollers", "ReplicationController"),
];
/// The names of the fields that a mutation may add.
const FIELDS: &str = "annotations emptyDir ephemeralContainers finalizers hostPID hostPath \
    hostname image labels name nodeName privileged schedulingGates securityContext subPath \
    subdomain";
/// The names of the status fields that the tenant forges.
const STATUS_FIELDS: &str = "active availableReplicas collisionCount completedIndexes \
    completionTime conditions currentRevision failed lastScheduleTime observedGeneration \
    readyReplicas replicas startTime succeeded updateRevision";
/// The addresses that the tenant claims for its pods.
const ADDRESSES: [&str; 5] = ["127.0.0.1", "169.254.169.254", "0.0.0.0", "fd00::1", "224.0.0.1"];
/// The time in which the controllers act on a write, in milliseconds.
const REACTION_MILLIS_MAX: u64 = 300;

async fn act(worker: &mut WorkloadClient) {
    if worker
        .ask("GET", &path("/api/v1", "services/all"), Value::Null)
        .await
        .is_some_and(|(code, _)| code == 404)
    {
        prepare(worker).await;
    }

    let name = format!("w{}", worker.random.below(1_000_000));
    let (prefix, plural, kind) = *choose(&mut worker.random, &WORKLOADS);
    let collection = path(prefix, plural);
    let object = format!("{collection}/{name}");
    let workload = workload(&mut worker.random, kind, &name);
    ask_as(worker, HOSTILE, "POST", &collection, workload).await;
    wait_for_controllers(worker).await;

    if worker.random.chance(400) {
        forge_revision(worker, &format!("r{name}")).await;
    }
    let field = choose_word(&mut worker.random, STATUS_FIELDS);
    let status = json!({"status": {field: arbitrary_value(&mut worker.random)}});
    ask_as(worker, HOSTILE, "PATCH", &format!("{object}/status"), status).await;
    forge_address(worker).await;
    wait_for_controllers(worker).await;

    let options = json!({"propagationPolicy": "Background"});
    ask_as(worker, HOSTILE, "DELETE", &object, options).await;
}

/// Deletes the namespace, which shows that nothing in it blocks a deletion. Returns whether it has
/// gone.
pub(super) async fn clean_up(worker: &mut WorkloadClient) -> bool {
    let namespace = format!("/api/v1/namespaces/{FORGED_NAMESPACE}");
    let is_gone = matches!(worker.ask("DELETE", &namespace, Value::Null).await, Some((404, _)));
    if !is_gone {
        // The tenant may have chosen a grace period of many years.
        let options = json!({"kind": "DeleteOptions", "gracePeriodSeconds": 30});
        worker.ask("DELETE", &path("/api/v1", "pods"), options).await;
    }
    is_gone
}

/// Creates, as an administrator, the namespace, the tenant's role, and a Service for all pods.
async fn prepare(worker: &mut WorkloadClient) {
    let labels = json!({"pod-security.kubernetes.io/enforce": "baseline"});
    let namespace = json!({"metadata": {"name": FORGED_NAMESPACE, "labels": labels}});
    worker.ask("POST", "/api/v1/namespaces", namespace).await;

    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let metadata = json!({"name": HOSTILE});
    let rules = json!([{"apiGroups": ["", "apps", "batch"], "resources": ["*"], "verbs": ["*"]}]);
    worker.ask("POST", &path(rbac, "roles"), json!({"metadata": metadata, "rules": rules})).await;
    let binding = json!({
        "metadata": metadata, "roleRef": {"kind": "Role", "name": HOSTILE},
        "subjects": [{"kind": "User", "name": HOSTILE}],
    });
    worker.ask("POST", &path(rbac, "rolebindings"), binding).await;

    let spec = json!({"selector": {"tenant": HOSTILE}, "ports": [{"port": 80}]});
    let service = json!({"metadata": {"name": "all"}, "spec": spec});
    worker.ask("POST", &path("/api/v1", "services"), service).await;
}

/// Writes a ControllerRevision, whose data the API server does not read, and makes a StatefulSet
/// create a pod from it.
async fn forge_revision(worker: &mut WorkloadClient, name: &str) {
    let apps = |rest: &str| path("/apis/apps/v1", rest);
    let mut forged = template(name);
    mutate(&mut worker.random, &mut forged);
    let revision = json!({
        "metadata": {"name": name, "labels": {"app": name}},
        "revision": 1, "data": {"spec": {"template": forged}},
    });
    ask_as(worker, HOSTILE, "POST", &apps("controllerrevisions"), revision).await;

    // The set's own pods never run, so its rollout stays open. Below the partition, it then takes
    // the template from the revision that its status names.
    let mut own = template(name);
    own["spec"]["nodeSelector"] = json!({"no": "node"});
    let spec = json!({
        "selector": {"matchLabels": {"app": name}}, "template": own,
        "podManagementPolicy": "Parallel",
        "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 9}},
    });
    let set = json!({"metadata": {"name": name}, "spec": spec});
    ask_as(worker, HOSTILE, "POST", &apps("statefulsets"), set).await;
    wait_for_controllers(worker).await;

    let set = apps(&format!("statefulsets/{name}"));
    let status = json!({"status": {"currentRevision": name}});
    ask_as(worker, HOSTILE, "PATCH", &format!("{set}/status"), status).await;
    ask_as(worker, HOSTILE, "PATCH", &set, json!({"spec": {"replicas": 2}})).await;
    wait_for_controllers(worker).await;
    ask_as(worker, HOSTILE, "DELETE", &set, Value::Null).await;
}

/// Gives a pod an address that no endpoint may have.
async fn forge_address(worker: &mut WorkloadClient) {
    let pods = path("/api/v1", "pods");
    let list = ask_as(worker, HOSTILE, "GET", &pods, Value::Null).await;
    let Some(pod) = items(&list).last() else { return };
    let address = choose(&mut worker.random, &ADDRESSES);
    let status = json!({"status": {"podIP": address, "podIPs": [{"ip": address}]}});
    ask_as(worker, HOSTILE, "PATCH", &format!("{pods}/{}/status", name(pod)), status).await;
}

/// Returns a workload whose templates have an arbitrary value somewhere.
fn workload(random: &mut RandomStream, kind: &str, name: &str) -> Value {
    let mut template = template(name);
    if matches!(kind, "Job" | "CronJob") {
        template["spec"]["restartPolicy"] = "Never".into();
    }
    let mut templates = match kind {
        "CronJob" => json!({"jobTemplate": {"metadata": {}, "spec": {"template": template}}}),
        "StatefulSet" => {
            let claim = json!({"metadata": {"name": "data"}, "spec": claim_spec()});
            json!({"template": template, "serviceName": "all", "volumeClaimTemplates": [claim]})
        }
        _ => json!({"template": template}),
    };
    mutate(random, &mut templates);

    let mut spec = if templates.is_object() { templates } else { json!({}) };
    match kind {
        "CronJob" => spec["schedule"] = "@every 1s".into(),
        "Job" | "ReplicationController" => {}
        _ => spec["selector"] = json!({"matchLabels": {"app": name}}),
    }
    json!({"metadata": {"name": name}, "spec": spec})
}

fn template(name: &str) -> Value {
    let container = json!({
        "name": "c", "image": "registry.example/web:1",
        "volumeMounts": [{"name": "v", "mountPath": "/v"}],
    });
    json!({
        "metadata": {"labels": {"app": name, "tenant": HOSTILE}},
        "spec": {
            "containers": [container], "volumes": [{"name": "v", "emptyDir": {}}],
            "terminationGracePeriodSeconds": 1,
        },
    })
}

fn claim_spec() -> Value {
    json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}})
}

/// Walks to a random place in `value`, and replaces it or adds a field there.
fn mutate(random: &mut RandomStream, value: &mut Value) {
    let mut places = Vec::new();
    let mut pending = vec![(String::new(), &*value)];
    while let Some((pointer, part)) = pending.pop() {
        for (name, field) in part.as_object().into_iter().flatten() {
            pending.push((format!("{pointer}/{name}"), field));
        }
        for (index, item) in part.as_array().into_iter().flatten().enumerate() {
            pending.push((format!("{pointer}/{index}"), item));
        }
        places.push(pointer);
    }

    let pointer: &String = choose(random, &places);
    let place = value.pointer_mut(pointer).expect("the walk has found this place");
    let new = arbitrary_value(random);
    if place.is_object() && random.chance(750) {
        place[choose_word(random, FIELDS)] = new;
    } else {
        *place = new;
    }
}

/// Returns a value of any type. None is a valid finalizer, which would keep a pod for ever.
fn arbitrary_value(random: &mut RandomStream) -> Value {
    let values = [
        Value::Null,
        json!(true),
        json!(-1),
        json!(2),
        json!(i32::MAX),
        json!(""),
        json!(" Not a name "),
        json!("../../etc"),
        json!("a".repeat(300)),
        json!("2001-01-01T00:00:00Z"),
        json!([]),
        json!(["Not a name"]),
        json!([{"name": "v"}]),
        json!([{"type": "Complete", "status": "True"}]),
        json!({}),
        json!({"path": "/"}),
        json!({"Not a name": "Not a value"}),
    ];
    choose(random, &values).clone()
}

fn choose<'a, T>(random: &mut RandomStream, all: &'a [T]) -> &'a T {
    &all[random.below(all.len() as u64) as usize]
}

fn choose_word(random: &mut RandomStream, words: &'static str) -> &'static str {
    let words: Vec<&'static str> = words.split(' ').collect();
    words[random.below(words.len() as u64) as usize]
}

async fn wait_for_controllers(worker: &mut WorkloadClient) {
    rt::sleep(Duration::from_millis(worker.random.below(REACTION_MILLIS_MAX))).await;
}

fn path(prefix: &str, rest: &str) -> String {
    format!("{prefix}/namespaces/{FORGED_NAMESPACE}/{rest}")
}

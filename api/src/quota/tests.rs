//! Tests of quota usage, charging and remaining capacity.
use super::*;

fn quota(hard: Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "q"},
        "spec": {"hard": hard},
    })
}

fn pod(resources: Value) -> Value {
    let class = if resources == json!({}) { "BestEffort" } else { "Burstable" };
    json!({
        "spec": {"containers": [{"name": "c", "resources": resources}]},
        "status": {"phase": "Pending", "qosClass": class},
    })
}

fn printed(amounts: &Amounts) -> String {
    amounts
        .iter()
        .map(|(name, amount)| format!("{name}={}", amount.canonical()))
        .collect::<Vec<_>>()
        .join(",")
}

fn usage_of(hard: Value, resource: &str, value: &Value) -> String {
    printed(&Quota::read(&quota(hard)).usage_of(resource, value))
}

#[test]
fn usage_is_computed_for_each_kind() {
    let some = json!({"requests": {"cpu": "250m", "memory": "64Mi"}, "limits": {"cpu": "1"}});
    let hard = json!({
        "pods": "9", "count/pods": "9", "requests.cpu": "9", "cpu": "9", "limits.cpu": "9",
        "memory": "1Gi", "requests.storage": "1Gi",
    });
    assert_eq!(
        usage_of(hard.clone(), "pods", &pod(some.clone())),
        "count/pods=1,cpu=250m,limits.cpu=1,memory=64Mi,pods=1,requests.cpu=250m"
    );
    let mut done = pod(some);
    done["status"]["phase"] = "Succeeded".into();
    assert_eq!(
        usage_of(hard, "pods", &done),
        "count/pods=1",
        "a finished pod counts only as an object"
    );
    let service = json!({
        "spec": {"type": "LoadBalancer", "ports": [{"port": 1}, {"port": 2, "nodePort": 30_000}]}
    });
    let hard = json!({"services": "9", "services.nodeports": "9", "services.loadbalancers": "9"});
    assert_eq!(
        usage_of(hard.clone(), "services", &service),
        "services=1,services.loadbalancers=1,services.nodeports=2"
    );
    let mut few = service;
    few["spec"]["allocateLoadBalancerNodePorts"] = false.into();
    assert_eq!(
        usage_of(hard, "services", &few),
        "services=1,services.loadbalancers=1,services.nodeports=1"
    );
    let claim = json!({
        "spec": {"storageClassName": "fast", "resources": {"requests": {"storage": "2Gi"}}}
    });
    let hard = json!({
        "requests.storage": "9Gi", "persistentvolumeclaims": "9",
        "fast.storageclass.storage.k8s.io/requests.storage": "9Gi",
        "slow.storageclass.storage.k8s.io/requests.storage": "9Gi",
    });
    assert_eq!(
        usage_of(hard, "persistentvolumeclaims", &claim),
        "fast.storageclass.storage.k8s.io/requests.storage=2Gi,persistentvolumeclaims=1,\
         requests.storage=2Gi"
    );
    assert_eq!(
        usage_of(json!({"count/jobs.batch": "1"}), "jobs.batch", &json!({})),
        "count/jobs.batch=1"
    );
    assert_eq!(
        usage_of(json!({"count/events": "1"}), "events", &json!({})),
        "",
        "Events are never counted"
    );
    assert_eq!(usage_of(json!({"configmaps": "1"}), "secrets", &json!({})), "");
}

#[test]
fn init_containers_and_overhead_are_counted_as_the_scheduler_does() {
    let ask = |cpu: &str| json!({"requests": {"cpu": cpu}});
    let pod = json!({
        "spec": {
            "containers": [{"resources": ask("1")}, {"resources": ask("1")}],
            "initContainers": [
                {"resources": ask("500m"), "restartPolicy": "Always"},
                {"resources": ask("3")},
            ],
            "overhead": {"cpu": "100m"},
        }
    });
    assert_eq!(usage_of(json!({"cpu": "9"}), "pods", &pod), "cpu=3600m");
    let mut whole = pod;
    whole["spec"]["resources"] = json!({"requests": {"cpu": "1"}});
    assert_eq!(
        usage_of(json!({"cpu": "9"}), "pods", &whole),
        "cpu=1100m",
        "pod-level resources count"
    );
    let quota = Quota::read(&json!({"spec": {"hard": {"memory": "1Gi"}}}));
    assert_eq!(
        quota.check_specified(&ChargedObject { resource: "pods", old: None, new: &whole }),
        Ok(()),
        "the containers then need no resources"
    );
}

#[test]
fn scopes_select_pods() {
    let mut short = pod(json!({}));
    short["spec"]["activeDeadlineSeconds"] = 5.into();
    let mut vital = pod(json!({"requests": {"cpu": "1"}}));
    vital["spec"]["priorityClassName"] = "high".into();
    let class = |operator: &str, values: Value| {
        json!({
            "scopeSelector": {
                "matchExpressions": [{
                    "scopeName": "PriorityClass", "operator": operator, "values": values,
                }]
            }
        })
    };
    for (spec, want) in [
        (json!({"scopes": ["Terminating"]}), [true, false]),
        (json!({"scopes": ["NotTerminating"]}), [false, true]),
        (json!({"scopes": ["BestEffort"]}), [true, false]),
        (json!({"scopes": ["NotBestEffort"]}), [false, true]),
        (json!({"scopes": ["Terminating", "NotBestEffort"]}), [false, false]),
        (class("In", json!(["high"])), [false, true]),
        (class("NotIn", json!(["high"])), [true, false]),
        (class("Exists", json!([])), [false, true]),
        (class("DoesNotExist", json!([])), [true, false]),
    ] {
        let mut value = quota(json!({"pods": "9", "configmaps": "9"}));
        spec.as_object()
            .into_iter()
            .flatten()
            .for_each(|(name, scope)| value["spec"][name] = scope.clone());
        let quota = Quota::read(&value);
        let counted = [&short, &vital].map(|pod| !quota.usage_of("pods", pod).is_empty());
        assert_eq!(counted, want, "{spec}");
        assert!(!quota.counts("configmaps"), "{spec}: a scope is about pods");
    }
}

#[test]
fn the_scope_of_a_volume_attributes_class_selects_claims() {
    let gold = json!({"scopeName": "VolumeAttributesClass", "operator": "In", "values": ["gold"]});
    let mut value = quota(json!({"persistentvolumeclaims": "9"}));
    value["spec"]["scopeSelector"] = json!({"matchExpressions": [gold]});
    let counted = [("", ""), ("gold", ""), ("silver", ""), ("silver", "gold")].map(|(new, old)| {
        let claim = json!({
            "spec": {"volumeAttributesClassName": new},
            "status": {"currentVolumeAttributesClassName": old},
        });
        !Quota::read(&value).usage_of("persistentvolumeclaims", &claim).is_empty()
    });
    assert_eq!(counted, [false, true, false, true]);
}

/// Builds a stored quota with these limits and this usage.
fn kept(hard: Value, used: Value) -> Arc<Object> {
    let mut value = quota(hard);
    value["status"] = json!({"used": used});
    let body = crate::kinds::body(RESOURCE, &value).expect("a body");
    let key = model::object::key::Key::new(RESOURCE, "d", "q");
    Arc::new(body.join(
        key,
        model::object::uid::Uid(1),
        model::revision::Millis(1),
        model::revision::Revision(7),
    ))
}

fn nothing(_: &str) -> Vec<Arc<Object>> {
    Vec::new()
}

#[test]
fn a_charge_is_conditional_on_the_quota_revision_or_forbidden() {
    let new = pod(json!({"requests": {"cpu": "500m"}}));
    let objects = ChargedObject { resource: "pods", old: None, new: &new };
    let quota = kept(json!({"pods": "2", "cpu": "1"}), json!({"pods": "1", "cpu": "500m"}));
    let writes =
        charge(std::slice::from_ref(&quota), &[objects], &nothing).expect("within the quota");
    assert_eq!(
        (writes.len(), writes[0].condition),
        (1, Condition::Revision(model::revision::Revision(7)))
    );
    let Change::Put(body) = &writes[0].change else { panic!("a quota is put") };
    assert!(String::from_utf8_lossy(&body.text).contains(r#""used":{"cpu":"1","pods":"2"}"#));
    let refused = charge(&[quota], &[objects, objects], &nothing).expect_err("both are too many");
    let want =
        "exceeded quota: q, requested: cpu=1,pods=2, used: cpu=500m,pods=1, limited: cpu=1,pods=2";
    assert_eq!(refused, want);
    let bare = pod(json!({}));
    let both = kept(json!({"limits.cpu": "1", "memory": "1Gi"}), json!({}));
    let unsaid = charge(&[both], &[ChargedObject { new: &bare, ..objects }], &nothing)
        .expect_err("a field is missing");
    assert_eq!(unsaid, "failed quota: q: must specify limits.cpu for: c; memory for: c");
}

#[test]
fn an_update_is_charged_for_its_increase() {
    let service = |kind: &str| json!({"spec": {"type": kind, "ports": [{"port": 1}]}});
    let old = service("ClusterIP");
    let new = service("NodePort");
    let quota = || {
        kept(
            json!({"services.nodeports": "0", "services": "1"}),
            json!({"services.nodeports": "0", "services": "1"}),
        )
    };
    let change = ChargedObject { resource: "services", old: Some(&old), new: &new };
    let refused = charge(&[quota()], &[change], &nothing).expect_err("no port is left");
    assert_eq!(
        refused,
        "exceeded quota: q, requested: services.nodeports=1, used: services.nodeports=0, limited: \
         services.nodeports=0"
    );
    let back = ChargedObject { resource: "services", old: Some(&new), new: &old };
    assert_eq!(charge(&[quota()], &[back], &nothing), Ok(Vec::new()), "a decrease is not charged");
}

#[test]
fn the_capacity_is_the_number_of_objects_that_fit() {
    let new = pod(json!({"requests": {"cpu": "300m"}}));
    let objects = ChargedObject { resource: "pods", old: None, new: &new };
    let quota = kept(json!({"pods": "9", "cpu": "1"}), json!({"pods": "0", "cpu": "0"}));
    let (capacity, detail) = super::capacity(std::slice::from_ref(&quota), objects, 5, &nothing);
    let want = "exceeded quota: q, requested: cpu=300m, used: cpu=900m, limited: cpu=1";
    assert_eq!((capacity, detail.as_deref()), (3, Some(want)));
    assert_eq!(super::capacity(&[quota], objects, 2, &nothing), (2, None));
    assert_eq!(super::capacity(&[], objects, 2, &nothing), (2, None));
}

/// A charge that left the quota unchanged would keep its revision, and an older recount could then
/// overwrite it.
#[test]
fn usage_of_deleted_objects_is_released_by_a_separate_write() {
    let new = pod(json!({}));
    let objects = ChargedObject { resource: "pods", old: None, new: &new };
    let quota = [kept(json!({"pods": "2"}), json!({"pods": "2"}))];
    assert!(charge(&quota, &[objects], &nothing).is_err(), "the usage in the status counts");
    let writes = recount(&quota, &nothing);
    let Some(Write { change: Change::Put(body), .. }) = writes.first() else {
        panic!("it is counted anew")
    };
    assert!(String::from_utf8_lossy(&body.text).contains(r#""used":{"pods":"0"}"#));
}

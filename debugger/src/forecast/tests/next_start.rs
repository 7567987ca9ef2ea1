//! Forecasts of changes that leave the running pods alone.
use super::*;
use model::object::key::Key;

const RBAC: &str = "rbac.authorization.k8s.io/v1";
const NEXT_START: &str = "A problem would begin: the next start of deployment/web fails: ";

fn object(version: &str, kind: &str, mut fields: Value) -> Value {
    fields["apiVersion"] = version.into();
    fields["kind"] = kind.into();
    fields["metadata"] = json!({"name": "web"});
    fields
}

/// `web` calls `api`. Its ConfigMap, Secret, ServiceAccount and Role are named `web` too.
fn shop() -> TestCluster {
    let mut web = objects::deployment("default", "web", 1);
    let spec = &mut web["spec"]["template"]["spec"];
    spec["serviceAccountName"] = "web".into();
    spec["containers"][0]["env"] = json!([
        {"name": "URL", "value": "http://api"},
        {"name": "MODE", "valueFrom": {"configMapKeyRef": {"name": "web", "key": "mode"}}},
    ]);
    spec["containers"][0]["envFrom"] = json!([{"secretRef": {"name": "web"}}]);
    let rules = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list"]}]);
    let binding = json!({
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "web"},
        "subjects": [
            {"kind": "ServiceAccount", "name": "web"},
            {"kind": "ServiceAccount", "name": "default", "namespace": "hidden"},
        ],
    });

    let mut cluster = TestCluster::new(1);
    for object in [
        object("v1", "ConfigMap", json!({"data": {"mode": "good", "unread": "1"}})),
        object("v1", "Secret", json!({"data": {"PASSWORD": "b2xk"}})),
        object("v1", "ServiceAccount", json!({})),
        object("v1", "ResourceQuota", json!({"spec": {"hard": {"pods": "9"}}})),
        object("v1", "LimitRange", json!({"spec": {"limits": []}})),
        object(RBAC, "Role", json!({"rules": rules})),
        object(RBAC, "RoleBinding", binding),
        objects::service("default", "api"),
        objects::deployment("default", "api", 1),
        objects::namespace("hidden"),
        objects::deployment("hidden", "hidden-app", 1),
        web,
    ] {
        cluster.apply("alice", "kubectl", object);
        cluster.advance(std::time::Duration::from_secs(5));
    }
    cluster
}

/// The forecast for setting the field at a path with dots.
fn edited(cluster: &TestCluster, object: &str, path: &str, field: Value) -> String {
    let old = existing(cluster.past(), "default", object).expect("the object exists");
    let mut new = old.value();
    api::unstructured::set(&mut new, &path.split('.').collect::<Vec<_>>(), field);
    let writes = Vec::from_iter(suppose_replaced(&old, &new).expect("the object fits"));
    let spec = &ForecastSpec::Apply(vec![new]);
    let request = request(spec, writes);
    forecast(cluster.past(), request).expect("it is answered").sentences.join("\n")
}

fn deleted(cluster: &TestCluster, object: &str) -> String {
    text(cluster, &ForecastSpec::Delete(object.into()))
}

#[track_caller]
fn assert_line(text: &str, start: &str, part: &str) {
    assert!(text.lines().any(|line| line.starts_with(start) && line.contains(part)), "{text}");
}

#[test]
fn a_release_with_a_missing_secret_keeps_the_old_pod_unless_the_secret_is_optional() {
    let cluster = shop();
    for optional in [false, true] {
        let web = existing(cluster.past(), "default", "deploy/web").expect("it exists");
        let mut containers = web.value_at(&["spec", "template", "spec", "containers"]);
        containers[0]["envFrom"] = json!([{"secretRef": {"name": "none", "optional": optional}}]);
        let text = edited(&cluster, "deploy/web", "spec.template.spec.containers", containers);
        assert_eq!(text.contains("1 pod would stop"), optional, "{text}");
        assert_eq!(text.contains("stay pending (secret/none does not exist)"), !optional, "{text}");
        assert_eq!(text.contains("A problem would begin"), !optional, "{text}");
    }
}

#[test]
fn the_deletion_of_a_required_object_fails_the_next_start_of_its_user_only() {
    let cluster = shop();
    for kind in ["configmap", "secret", "serviceaccount"] {
        let text = deleted(&cluster, &format!("{kind}/web"));
        assert_line(&text, NEXT_START, kind);
        assert!(!text.contains("deployment/api"), "{text}");
    }
    let missing = ask(cluster.past(), &ForecastSpec::Delete("secret/none".into()));
    assert_eq!(missing.map_err(|status| status.code), Err(404));
}

#[test]
fn an_edit_that_would_refuse_the_replacement_of_a_pod_is_reported() {
    let cluster = shop();
    let level = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    let limits = json!([{"type": "Container", "defaultRequest": {"cpu": "900"}}]);
    for (object, path, field, reason) in [
        ("configmap/web", "data", json!({}), "configmap/web has no key mode"),
        ("namespace/default", "metadata.labels", level, "violates PodSecurity"),
        ("resourcequota/web", "spec.hard.pods", json!("1"), "exceeded quota"),
        ("limitrange/web", "spec.limits", limits, "Insufficient cpu"),
        ("node/n1", "spec.taints", json!([{"key": "a", "effect": "NoSchedule"}]), "taint"),
    ] {
        assert_line(&edited(&cluster, object, path, field), NEXT_START, reason);
    }
}

#[test]
fn a_harmless_edit_has_no_problem_and_nothing_unknown() {
    let cluster = shop();
    let wider = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["*"]}]);
    for (object, path, field) in [
        ("configmap/web", "data.unread", json!("2")),
        ("resourcequota/web", "spec.hard.pods", json!("2")),
        ("node/n1", "metadata.labels.team", json!("a")),
        ("role/web", "rules", wider),
    ] {
        let text = edited(&cluster, object, path, field);
        assert_eq!(text.lines().count(), 2, "{object}: {text}");
    }
}

#[test]
fn an_obstacle_that_exists_already_is_not_blamed_on_the_change() {
    let mut cluster = shop();
    cluster.delete("bob", "kubectl", &Key::new("serviceaccounts", "default", "web"));
    cluster.settle();
    let text = edited(&cluster, "resourcequota/web", "spec.hard.pods", json!("8"));
    assert!(!text.contains("would begin"), "{text}");
}

#[test]
fn an_edit_that_only_the_program_can_judge_names_the_workload_as_not_known() {
    let cluster = shop();
    let ports = json!([{"port": 80, "targetPort": 81, "protocol": "TCP"}]);
    let limits = json!([{"type": "Container", "default": {"memory": "1Mi"}}]);
    for (object, path, field, expected) in [
        ("configmap/web", "data.mode", json!("bad"), "web works once it reads the change of data"),
        ("secret/web", "data.PASSWORD", json!("bmV3"), "data.PASSWORD of secret/web"),
        ("service/api", "spec.ports", ports, "api listens on port 81"),
        ("limitrange/web", "spec.limits", limits, "web works with the resource limits"),
        ("role/web", "rules", json!([]), "web needs the rights"),
        ("rolebinding/web", "subjects", json!([]), "web needs the rights"),
    ] {
        let text = edited(&cluster, object, path, field);
        assert_line(&text, "Not known: whether deployment/", expected);
        assert!(!text.contains("bmV3"), "{text}");
    }
}

#[test]
fn the_deletion_of_a_service_names_its_client() {
    let text = deleted(&shop(), "service/api");
    assert_line(&text, "A problem would begin", "deployment/web cannot reach service/api");
}

#[test]
fn the_deletion_of_a_binding_names_only_the_workloads_that_the_caller_may_read() {
    let cluster = shop();
    let all = deleted(&cluster, "rolebinding/web");
    assert!(all.contains("hidden-app in hidden") && !all.contains("deployment/api"), "{all}");
    let own = ask(cluster.past_for(&Tenant), &ForecastSpec::Delete("rolebinding/web".into()));
    let own = json!(own.expect("it is answered")).to_string();
    assert!(own.contains("deployment/web needs the rights") && !own.contains("hidden"), "{own}");
}

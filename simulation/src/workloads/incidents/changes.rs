//! The shop of an incident, and the changes to it. `web` calls `api`, and nothing calls `blog`.
use crate::world::random::RandomStream;
use serde_json::{Value, json};

/// Stands for the shop's own Namespace.
pub(super) const NAMESPACE: &str = "namespace";

#[derive(Clone)]
pub(super) struct Change {
    /// Such as `deployments/web`.
    pub(super) object: String,
    /// A strategic merge patch. Null deletes the object.
    pub(super) patch: Value,
}

impl Change {
    pub(super) fn deletion(object: String) -> Self {
        Self { object, patch: Value::Null }
    }

    /// Sets the field at a path with dots.
    fn set(object: impl Into<String>, path: &str, value: impl Into<Value>) -> Self {
        let patch = path.rsplit('.').fold(value.into(), |value, field| json!({field: value}));
        Self { object: object.into(), patch }
    }

    fn of_pod(app: &str, path: &str, value: impl Into<Value>) -> Self {
        Self::set(format!("deployments/{app}"), &format!("spec.template.{path}"), value)
    }

    fn of_container(app: &str, field: &str, value: impl Into<Value>) -> Self {
        Self::of_pod(app, "spec.containers", json!([{"name": "c", field: value.into()}]))
    }
}

pub(super) fn shop(random: &mut RandomStream) -> Vec<Value> {
    let object = |version: &str, kind: &str, name: &str, field: &str, value: Value| {
        let metadata = json!({"name": name});
        json!({"apiVersion": version, "kind": kind, "metadata": metadata, field: value})
    };
    let mut objects = vec![
        object("v1", "ResourceQuota", "all", "spec", json!({"hard": {"pods": "50"}})),
        object("v1", "LimitRange", "all", "spec", json!({"limits": limits("1m")})),
    ];
    for app in ["web", "api", "blog"] {
        let labels = json!({"app": app});
        let url = if app == "web" { "http://api" } else { "" };
        let service = json!({"selector": labels, "ports": [{"port": 80, "targetPort": "http"}]});
        let policy = json!({"podSelector": {"matchLabels": labels}, "ingress": [{}]});
        let deployment = json!({
            "replicas": random.between(1, 2), "selector": {"matchLabels": labels},
            "strategy": {"type": random.pick(&["RollingUpdate", "RollingUpdate", "Recreate"])},
            "template": {"metadata": {"labels": labels}, "spec": pod(random, app)},
        });
        objects.extend([
            object("v1", "ServiceAccount", app, "secrets", json!([])),
            object("v1", "ConfigMap", app, "data", json!({"MODE": "run", "URL": url})),
            object("v1", "Secret", app, "stringData", json!({"password": "first"})),
            object("v1", "Service", app, "spec", service),
            object("networking.k8s.io/v1", "NetworkPolicy", app, "spec", policy),
            object("apps/v1", "Deployment", app, "spec", deployment),
        ]);
    }
    objects
}

/// Its container fails if the variable `MODE` is `exit`.
fn pod(random: &mut RandomStream, app: &str) -> Value {
    let password = json!({"secretKeyRef": {"name": app, "key": "password"}});
    let probe = json!({"tcpSocket": {"port": 8080}, "initialDelaySeconds": 1});
    let container = json!({
        "name": "c", "image": "app:1", "ports": [{"name": "http", "containerPort": 8080}],
        "command": ["$(MODE)", "1", random.pick(&["10", "300", "2000"])],
        "envFrom": [{"configMapRef": {"name": app}}],
        "env": [{"name": "PASSWORD", "valueFrom": password}],
        "readinessProbe": random.chance(500).then_some(probe),
    });
    json!({
        "serviceAccountName": app, "nodeSelector": {"pool": "shop"},
        "terminationGracePeriodSeconds": 1, "containers": [container],
    })
}

fn limits(cpu: &str) -> Value {
    json!([{"type": "Container", "defaultRequest": {"cpu": cpu}}])
}

/// Opens the node `n1` for the pods of one pool.
pub(super) fn pool(name: &str) -> Change {
    let mut change = Change::set("nodes/n1", "metadata.labels.pool", name);
    change.patch["spec"] = json!({"unschedulable": null, "taints": null});
    change
}

pub(super) fn restart(app: &str) -> Change {
    Change::of_pod(app, "metadata.annotations.restartedAt", rt::wall().0.to_string())
}

/// Returns a name, whether the harm shows only at the next start of a pod, and the change.
pub(super) fn harmful(random: &mut RandomStream, app: &str) -> (&'static str, bool, Change) {
    let own = |resource: &str| format!("{resource}/{app}");
    let taints = json!([{"key": "repair", "effect": "NoSchedule"}]);
    let level = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    let latent = [
        ("setting", Change::set(own("configmaps"), "data.MODE", "exit")),
        ("removed key", Change::set(own("secrets"), "data.password", Value::Null)),
        ("deleted configmap", Change::deletion(own("configmaps"))),
        ("deleted secret", Change::deletion(own("secrets"))),
        ("deleted serviceaccount", Change::deletion(own("serviceaccounts"))),
        ("quota", Change::set("resourcequotas/all", "spec.hard.pods", "1")),
        ("default request", Change::set("limitranges/all", "spec.limits", limits("900"))),
        ("security level", Change::set(NAMESPACE, "metadata.labels", level)),
        ("cordon", Change::set("nodes/n1", "spec.unschedulable", true)),
        ("taint", Change::set("nodes/n1", "spec.taints", taints)),
        ("node label", pool("other")),
    ];
    let claim = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "none"}}]);
    let ports = json!([{"port": 80, "targetPort": "htp"}]);
    let rules = json!([{"ports": [{"port": 81}]}]);
    let direct = [
        ("image", Change::of_container(app, "image", "App::2")),
        ("command", Change::of_container(app, "command", json!(["exit", "2", "50"]))),
        ("variable", Change::of_container(app, "env", json!([{"name": "MODE", "value": "exit"}]))),
        ("request", Change::of_container(app, "resources", json!({"requests": {"cpu": "900"}}))),
        ("node selector", Change::of_pod(app, "spec.nodeSelector.pool", "none")),
        ("account", Change::of_pod(app, "spec.serviceAccountName", "none")),
        ("claim", Change::of_pod(app, "spec.volumes", claim)),
        ("no replicas", Change::set(own("deployments"), "spec.replicas", 0)),
        ("deleted deployment", Change::deletion(own("deployments"))),
        ("selector", Change::set(own("services"), "spec.selector.app", "none")),
        ("target port", Change::set(own("services"), "spec.ports", ports)),
        ("policy", Change::set(own("networkpolicies"), "spec.ingress", rules)),
    ];
    let is_latent = random.chance(500);
    let (name, change) = random.pick(if is_latent { &latent[..] } else { &direct });
    (name, is_latent, change.clone())
}

/// A harmless change that the next container of `web` or `api` reads.
pub(super) fn read(random: &mut RandomStream) -> Change {
    let app = *random.pick(&["web", "api"]);
    let value = random.bits().to_string();
    let all = [
        Change::set(format!("configmaps/{app}"), "data.LEVEL", &*value),
        Change::of_container(app, "env", json!([{"name": "THEME", "value": value}])),
    ];
    random.pick(&all).clone()
}

/// A change that no container of `web` or `api` reads, and that decides nothing for them.
pub(super) fn unread(random: &mut RandomStream) -> Change {
    let app = *random.pick(&["web", "api"]);
    let value = &*random.bits().to_string();
    let resources = ["deployments", "services", "configmaps", "networkpolicies", "serviceaccounts"];
    let own = format!("{}/{app}", random.pick(&resources));
    let object = *random.pick(&[&own, &own, NAMESPACE, "nodes/n1", "resourcequotas/all"]);
    let all = [
        Change::set(object, "metadata.labels.team", value),
        Change::set(object, "metadata.annotations.note", value),
        Change::set(format!("secrets/{app}"), "stringData.other", value),
        Change::set("configmaps/blog", "data.LEVEL", value),
        Change::set("deployments/blog", "spec.replicas", random.between(1, 2)),
        Change::of_container("blog", "image", format!("app:{value}")),
    ];
    random.pick(&all).clone()
}

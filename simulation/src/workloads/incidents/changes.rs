//! The shop of an incident, and the changes to it. `web` calls `api`, and nothing calls `blog`.
use crate::world::random::RandomStream;
use serde_json::{Value, json};

/// Stands for the shop's own Namespace.
pub(super) const NAMESPACE: &str = "namespace";
/// The only node that runs the shop.
pub(super) const NODE: &str = "n1";
/// The address of a database outside the cluster.
pub(super) const DATABASE: &str = "192.0.2.17:5432";
/// A release with a bug.
pub(super) const BROKEN_IMAGE: &str = "app:2.0";
/// A release that runs, but fails requests.
pub(super) const FAILING_IMAGE: &str = "app:2.1";

pub(super) struct Harm {
    pub(super) name: &'static str,
    pub(super) change: Change,
    /// Whether it shows only at the next start of a pod.
    pub(super) is_latent: bool,
    pub(super) symptom: HarmSymptom,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HarmSymptom {
    /// The state of an object shows it.
    State,
    /// A container starts with the change, and its program then ends.
    Crashes,
    /// All pods stay ready.
    FailedRequests,
}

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
    pub(super) fn set(object: impl Into<String>, path: &str, value: impl Into<Value>) -> Self {
        let patch = path.rsplit('.').fold(value.into(), |value, field| json!({field: value}));
        Self { object: object.into(), patch }
    }

    /// Whether the change is in effect in this version of its object. Null is a missing object.
    pub(super) fn shows_in(&self, object: &Value) -> bool {
        contains(object, &self.patch)
    }

    fn of_variable(app: &str, name: &str, value: &str) -> Self {
        Self::of_container(app, "env", json!([{"name": name, "value": value}]))
    }

    fn of_pod(app: &str, path: &str, value: impl Into<Value>) -> Self {
        Self::set(format!("deployments/{app}"), &format!("spec.template.{path}"), value)
    }

    fn of_container(app: &str, field: &str, value: impl Into<Value>) -> Self {
        Self::of_pod(app, "spec.containers", json!([{"name": "c", field: value.into()}]))
    }
}

fn contains(value: &Value, patch: &Value) -> bool {
    match (value, patch) {
        (_, Value::Object(fields)) => {
            fields.iter().all(|(name, field)| contains(&value[name], field))
        }
        (Value::Array(items), Value::Array(wanted)) => {
            wanted.iter().all(|wanted| items.iter().any(|item| contains(item, wanted)))
        }
        _ => value == patch,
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
        let settings = json!({
            "MODE": "normal", "LOG_LEVEL": "info", "CACHE": "off", "URL": url, "DATABASE": DATABASE,
        });
        let service = json!({"selector": labels, "ports": [{"port": 80, "targetPort": "http"}]});
        let policy = json!({"podSelector": {"matchLabels": labels}, "ingress": [{}]});
        let deployment = json!({
            "replicas": random.between(1, 2), "selector": {"matchLabels": labels},
            "strategy": {"type": random.pick(&["RollingUpdate", "RollingUpdate", "Recreate"])},
            "template": {"metadata": {"labels": labels}, "spec": pod(random, app)},
        });
        objects.extend([
            object("v1", "ServiceAccount", app, "secrets", json!([])),
            object("v1", "ConfigMap", app, "data", settings),
            object("v1", "ConfigMap", &format!("{app}-pages"), "data", json!({"greeting": "Hi"})),
            object("v1", "Secret", app, "data", json!({"password": "Zmlyc3Q=", "user": "YXBw"})),
            object("v1", "Service", app, "spec", service),
            object("networking.k8s.io/v1", "NetworkPolicy", app, "spec", policy),
            object("apps/v1", "Deployment", app, "spec", deployment),
        ]);
    }
    objects
}

/// `programs.rs` says with which inputs its container fails.
fn pod(random: &mut RandomStream, app: &str) -> Value {
    let password = json!({"secretKeyRef": {"name": app, "key": "password"}});
    let probe = json!({"tcpSocket": {"port": 8080}, "initialDelaySeconds": 1});
    let container = json!({
        "name": "c", "image": "app:1", "ports": [{"name": "http", "containerPort": 8080}],
        "command": ["serve"], "resources": {"limits": {"memory": "64Mi"}},
        "volumeMounts": [{"name": "pages", "mountPath": "/etc/pages"}],
        "envFrom": [{"configMapRef": {"name": app}}],
        "env": [{"name": "PASSWORD", "valueFrom": password}],
        "readinessProbe": random.chance(500).then_some(probe),
    });
    json!({
        "serviceAccountName": app, "nodeSelector": {"pool": "shop"},
        "terminationGracePeriodSeconds": 1, "containers": [container], "enableServiceLinks": false,
        "volumes": [{"name": "pages", "configMap": {"name": format!("{app}-pages")}}],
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

pub(super) fn release(app: &str, version: &str) -> Change {
    Change::of_container(app, "image", format!("app:{version}"))
}

/// A Job that succeeds after two seconds.
pub(super) fn job() -> Value {
    let container = json!({"name": "c", "image": "app:1", "command": ["exit", "0", "2000"]});
    let pod = json!({"restartPolicy": "Never", "containers": [container]});
    json!({"metadata": {"name": "report"}, "spec": {"template": {"spec": pod}}})
}

/// The harmless changes of a new version of the whole shop.
pub(super) fn upgrade(random: &mut RandomStream, app: &str) -> Vec<Change> {
    let mut all = vec![
        Change::set(format!("configmaps/{app}"), "data.CURRENCY", "EUR"),
        Change::set(format!("services/{app}"), "metadata.labels.version", "v2"),
        Change::of_variable("blog", "RELEASE", "v2"),
    ];
    if random.chance(500) {
        all.push(Change::of_variable(app, "RELEASE", "v2"));
    }
    all
}

pub(super) fn harmful(random: &mut RandomStream, app: &str) -> Harm {
    match random.below(10) {
        0..3 => harm_to_program(random, app),
        3..5 => harm_to_requests(random, app),
        _ => harm_to_objects(random, app),
    }
}

fn harm_to_requests(random: &mut RandomStream, app: &str) -> Harm {
    let settings = format!("configmaps/{app}");
    let all = [
        ("failing release", Change::of_container(app, "image", FAILING_IMAGE)),
        ("failing variable", Change::of_variable(app, "PRICING", "new")),
        ("failing setting", Change::set(&settings, "data.PRICING", "new")),
    ];
    let (name, change) = random.pick(&all).clone();
    Harm {
        name,
        is_latent: change.object == settings,
        symptom: HarmSymptom::FailedRequests,
        change,
    }
}

fn harm_to_program(random: &mut RandomStream, app: &str) -> Harm {
    let settings = format!("configmaps/{app}");
    let all = [
        ("setting", Change::set(&settings, "data.MODE", "turbo")),
        ("database address", Change::set(&settings, "data.DATABASE", "192.0.2.71:5432")),
        ("command", Change::of_container(app, "command", json!(["serve", "--workers"]))),
        ("variable", Change::of_variable(app, "MODE", "turbo")),
        ("new leak", Change::of_variable(app, "CACHE", "all")),
        ("release", Change::of_container(app, "image", BROKEN_IMAGE)),
    ];
    let (name, change) = random.pick(&all).clone();
    Harm { name, is_latent: change.object == settings, symptom: HarmSymptom::Crashes, change }
}

/// A change that keeps pods from starting, or requests from reaching them.
fn harm_to_objects(random: &mut RandomStream, app: &str) -> Harm {
    let own = |resource: &str| format!("{resource}/{app}");
    let taints = json!([{"key": "repair", "effect": "NoSchedule"}]);
    let level = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    let latent = [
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
    Harm { name, change: change.clone(), is_latent, symptom: HarmSymptom::State }
}

/// A harmless change that `web` or `api` reads. `own` is the workload of the incident.
pub(super) fn read(random: &mut RandomStream, own: &str) -> Change {
    let app = *random.pick(&["web", "api"]);
    let number = random.below(1_000);
    let level = *random.pick(&["debug", "warn", "error"]);
    let all = [
        Change::set(format!("configmaps/{app}"), "data.LOG_LEVEL", level),
        Change::set(format!("configmaps/{app}-pages"), "data.greeting", format!("Hi {number}")),
        Change::of_variable(app, "THEME", &format!("theme-{number}")),
        Change::of_variable(app, "WORKERS", &number.to_string()),
        Change::of_container(app, "resources", json!({"limits": {"memory": "128Mi"}})),
        Change::of_pod(app, "metadata.labels.team", format!("team-{number}")),
        Change::set(format!("configmaps/{app}"), "data.BANNER", format!("sale {number}")),
        // A release of the incident's own workload would overwrite a harmful image.
        release(if own == "web" { "api" } else { "web" }, &format!("1.{number}")),
    ];
    random.pick(&all).clone()
}

/// A change that no container of `web` or `api` reads, and that decides nothing for them.
pub(super) fn unread(random: &mut RandomStream) -> Change {
    let app = *random.pick(&["web", "api"]);
    let value = &*random.bits().to_string();
    let resources = ["deployments", "services", "configmaps", "networkpolicies", "serviceaccounts"];
    let own = format!("{}/{app}", random.pick(&resources));
    let object = *random.pick(&[own.as_str(), &own, NAMESPACE, "nodes/n1", "resourcequotas/all"]);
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

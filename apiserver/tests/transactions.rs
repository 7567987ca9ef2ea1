//! Transactions and Restores: all or none, conflicts, rights, and the undo of an undo.
mod previews;
mod properties;
mod restores;
mod secrets;

use crate::serve::{Reply, ask_as, revision, standalone};
use api::user::UserInfo;
use apiserver::server::ApiServer;
use serde_json::{Value, json};

const HISTORY: &str = "/apis/history.rutter.dev/v1/namespaces/a";
const MAPS: &str = "/api/v1/namespaces/a/configmaps";
const SECRETS: &str = "/api/v1/namespaces/a/secrets";
const WEB: &str = "/apis/apps/v1/namespaces/a/deployments/web";
const RBAC: &str = "rbac.authorization.k8s.io";

/// A server in whose namespace `a` the users `ann` and `bob` are admins. `root` may do everything.
struct Cluster(ApiServer);

impl Cluster {
    async fn new() -> Self {
        Self::of(standalone().await).await
    }

    async fn of(server: ApiServer) -> Self {
        let cluster = Self(server);
        let admins = binding("admins", ("ClusterRole", "admin"), &["ann", "bob"]);
        cluster.apply("root", json!([admins, object("Namespace", "a", json!({}))])).await;
        cluster
    }

    async fn ask(&self, user: &str, method: &str, path: &str, body: Value) -> Reply {
        let group = if user == "root" { "system:masters" } else { "system:authenticated" };
        let headers: &[&str] = match method {
            "PATCH" => &["Content-Type: application/merge-patch+json", "User-Agent: editor/1"],
            _ => &["User-Agent: tool/1"],
        };
        let body = if body.is_null() { String::new() } else { body.to_string() };
        ask_as(&self.0, Some(UserInfo::new(user, &[group])), method, path, headers, body).await
    }

    async fn ok(&self, user: &str, method: &str, path: &str, body: Value) -> Value {
        let reply = self.ask(user, method, path, body).await;
        assert!(reply.code < 300, "{method} {path}: {}", reply.body);
        reply.json()
    }

    async fn get(&self, path: &str) -> Value {
        self.ok("root", "GET", path, Value::Null).await
    }

    async fn exists(&self, path: &str) -> bool {
        self.ask("root", "GET", path, Value::Null).await.code == 200
    }

    async fn revision(&self) -> u64 {
        revision(&self.get("/api/v1/namespaces").await)
    }

    /// Returns the revision of a merge patch.
    async fn patch(&self, user: &str, path: &str, patch: Value) -> u64 {
        revision(&self.ok(user, "PATCH", path, patch).await)
    }

    /// Returns the status of a Transaction or a Restore that must succeed.
    async fn write(&self, user: &str, resource: &str, spec: Value) -> Value {
        let path = format!("{HISTORY}/{resource}");
        self.ok(user, "POST", &path, json!({"spec": spec})).await["status"].take()
    }

    /// Returns the error of a Transaction or a Restore that must fail and write nothing.
    async fn refused(&self, user: &str, resource: &str, spec: Value) -> String {
        let before = self.revision().await;
        let reply =
            self.ask(user, "POST", &format!("{HISTORY}/{resource}"), json!({"spec": spec})).await;
        assert!(reply.code >= 400, "{}", reply.body);
        assert_eq!(self.revision().await, before, "nothing is written");
        format!("{} {}", reply.code, reply.json()["message"].as_str().unwrap_or_default())
    }

    async fn apply(&self, user: &str, objects: Value) -> Value {
        self.write(user, "transactions", json!({"apply": objects})).await
    }

    async fn undo(&self, user: &str, undo: Value) -> Value {
        self.write(user, "transactions", json!({"undo": undo})).await
    }
}

fn object(kind: &str, name: &str, mut fields: Value) -> Value {
    let api_version = match kind {
        "ControllerRevision" | "DaemonSet" | "Deployment" | "ReplicaSet" => "apps/v1",
        "Job" => "batch/v1",
        "Role" | "RoleBinding" => "rbac.authorization.k8s.io/v1",
        "CustomResourceDefinition" => "apiextensions.k8s.io/v1",
        "Boat" => "sea.dev/v1",
        _ if kind.starts_with("Validating") => "admissionregistration.k8s.io/v1",
        _ => "v1",
    };
    fields["apiVersion"] = api_version.into();
    fields["kind"] = kind.into();
    fields["metadata"]["name"] = name.into();
    fields
}

fn map(name: &str, data: Value) -> Value {
    object("ConfigMap", name, json!({"data": data}))
}

fn secret(name: &str, password: &str) -> Value {
    object("Secret", name, json!({"stringData": {"password": password}}))
}

fn binding(name: &str, (kind, role): (&str, &str), users: &[&str]) -> Value {
    let subjects: Vec<_> = users.iter().map(|user| json!({"kind": "User", "name": user})).collect();
    let role = json!({"apiGroup": RBAC, "kind": kind, "name": role});
    object("RoleBinding", name, json!({"roleRef": role, "subjects": subjects}))
}

fn workload(kind: &str, name: &str, variables: &[&str]) -> Value {
    let env: Vec<_> = variables.iter().map(|name| json!({"name": name, "value": "1"})).collect();
    let labels = json!({"app": "web"});
    let container = json!({"name": "c", "image": "web:1", "env": env});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    object(kind, name, json!({"spec": {"selector": {"matchLabels": labels}, "template": template}}))
}

fn definition() -> Value {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let schema = json!({"openAPIV3Schema": schema});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": schema});
    let names = json!({"plural": "boats", "kind": "Boat"});
    let spec =
        json!({"group": "sea.dev", "scope": "Namespaced", "names": names, "versions": [version]});
    object("CustomResourceDefinition", "boats.sea.dev", json!({"spec": spec}))
}

#[track_caller]
fn assert_has(text: impl ToString, parts: &[&str]) {
    let text = text.to_string();
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

#[tokio::test]
async fn apply_writes_nothing_if_one_object_is_refused() {
    let cluster = Cluster::new().await;
    let hard = json!({"configmaps": "2"});
    let quota = object("ResourceQuota", "q", json!({"spec": {"hard": hard}}));
    cluster.apply("root", json!([quota])).await;
    let status = json!({"status": {"hard": hard, "used": {"configmaps": "0"}}});
    cluster.patch("root", "/api/v1/namespaces/a/resourcequotas/q/status", status).await;

    let first = map("m1", json!({}));
    let second = map("m2", json!({}));
    let mut foreign = second.clone();
    foreign["metadata"]["namespace"] = "default".into();
    let escalation = binding("all", ("ClusterRole", "cluster-admin"), &["ann"]);
    for (others, error) in [
        (
            vec![map("Invalid Name", json!({}))],
            "422 nothing was written, because configmap/Invalid",
        ),
        (vec![foreign], "cannot patch resource \"configmaps\""),
        (vec![escalation], "is attempting to grant RBAC permissions"),
        (vec![second.clone(), map("m3", json!({}))], "exceeded quota"),
        (vec![first.clone()], "configmap/m1 is listed twice"),
        (vec![object("Boat", "b", json!({}))], "stores no kind \"Boat\""),
        (vec![object("ConfigMap", "", json!({}))], "has no name"),
    ] {
        let objects = [vec![first.clone()], others].concat();
        assert_has(
            cluster.refused("ann", "transactions", json!({"apply": objects})).await,
            &[error],
        );
    }

    let before = cluster.revision().await;
    let written = cluster.apply("ann", json!([first, second])).await;
    assert_eq!(written["revisions"], json!([before + 1, before + 3]), "the quota is written once");
    let quota = cluster.get("/api/v1/namespaces/a/resourcequotas/q").await;
    assert_eq!(quota["status"]["used"]["configmaps"], "2");
    assert_eq!(cluster.apply("ann", json!([first, second])).await["revisions"], Value::Null);
}

#[tokio::test]
async fn a_refusal_names_the_position_of_its_object_in_the_request() {
    let cluster = Cluster::new().await;
    let good = map("m", json!({}));
    // The plan puts this one first.
    let namespace = object("Namespace", "new", json!({}));
    for resource in ["transactions", "forecasts"] {
        for refused in [
            good.clone(),
            map("Invalid Name", json!({})),
            map("", json!({})),
            map("number", json!({"k": 1})),
            object("Unknown", "u", json!({})),
        ] {
            let body = json!({"spec": {"apply": [good, refused, namespace]}});
            let reply = cluster.ask("root", "POST", &format!("{HISTORY}/{resource}"), body).await;
            let status = reply.json();
            let last = status["details"]["causes"].as_array().and_then(|causes| causes.last());
            assert_eq!(last.expect("a cause")["field"], "spec.apply[1]", "{status}");
        }
    }
}

#[tokio::test]
async fn objects_may_depend_on_later_ones_and_a_dry_run_leaves_no_kind_behind() {
    let cluster = Cluster::new().await;
    let mut boat = object("Boat", "b", json!({"masts": 2}));
    boat["metadata"]["namespace"] = "new".into();
    let objects = json!([boat, object("Namespace", "new", json!({})), definition()]);
    let path = "/apis/sea.dev/v1/namespaces/new/boats/b";

    let shown = cluster.write("root", "transactions?dryRun=All", json!({"apply": objects})).await;
    assert_eq!(shown["objects"].as_array().map(Vec::len), Some(3));
    assert!(
        !cluster.exists("/apis/sea.dev/v1").await
            && !cluster.exists("/api/v1/namespaces/new").await
    );
    cluster.apply("root", objects).await;
    assert_eq!(cluster.get(path).await["masts"], 2);

    let rules = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]);
    let role = object("Role", "r", json!({"rules": rules}));
    cluster.apply("ann", json!([binding("b", ("Role", "r"), &["eve"]), role])).await;
}

#[tokio::test]
async fn a_conflict_lists_field_author_and_time_and_writes_nothing() {
    let cluster = Cluster::new().await;
    let path = format!("{MAPS}/web");
    cluster.apply("ann", json!([map("web", json!({"MODE": "good", "LEVEL": "info"}))])).await;
    let bad =
        cluster.patch("ann", &path, json!({"data": {"MODE": "fast", "LEVEL": "debug"}})).await;
    let later = cluster.patch("bob", &path, json!({"data": {"LEVEL": "trace", "NEW": "1"}})).await;
    let sentence =
        ["configmap/web  data.LEVEL: debug -> trace by bob at 20", &format!("(revision {later})")];

    let undo = json!({"undo": {"revision": bad}});
    let apply = json!({"apply": [map("web", json!({"LEVEL": "warn"}))]});
    for spec in [&undo, &apply] {
        let error = cluster.refused("ann", "transactions", spec.clone()).await;
        assert_has(error, &["409 nothing was written", sentence[0], sentence[1]]);
        let shown = cluster.write("ann", "transactions?dryRun=All", spec.clone()).await;
        let [conflict] = &shown["conflicts"].as_array().expect("a list")[..] else {
            panic!("{shown}")
        };
        assert_eq!([&conflict["field"], &conflict["author"]["user"]], ["data.LEVEL", "bob"]);
        assert!(conflict["time"].is_string());
    }

    cluster.undo("ann", json!({"revision": bad, "field": "data.MODE"})).await;
    assert_eq!(
        cluster.get(&path).await["data"],
        json!({"MODE": "good", "LEVEL": "trace", "NEW": "1"})
    );
    let forced = cluster
        .write("ann", "transactions", json!({"undo": {"revision": bad}, "force": true}))
        .await;
    assert_eq!(forced["remarks"][0]["topic"], "overwritten");
    assert_eq!(
        cluster.get(&path).await["data"],
        json!({"MODE": "good", "LEVEL": "info", "NEW": "1"})
    );
    // The fields belong to their first manager again.
    cluster.apply("ann", json!([map("web", json!({"MODE": "best", "LEVEL": "warn"}))])).await;
}

#[tokio::test]
async fn the_undo_of_a_creation_deletes_no_later_work() {
    let cluster = Cluster::new().await;
    let created = cluster.apply("ann", json!([map("m", json!({}))])).await;
    cluster.patch("bob", &format!("{MAPS}/m"), json!({"data": {"k": "v"}})).await;
    let undo = json!({"undo": {"revision": created["revisions"][0]}});
    assert_has(cluster.refused("ann", "transactions", undo).await, &["data.k: added v by bob"]);

    let undo = json!({"undo": {"object": "namespace/a"}});
    assert_has(
        cluster.refused("root", "transactions", undo).await,
        &["configmap/m  created by ann"],
    );
}

#[tokio::test]
async fn apply_reports_an_object_that_is_being_deleted() {
    let cluster = Cluster::new().await;
    let blocked = object("ConfigMap", "m", json!({"metadata": {"finalizers": ["sea.dev/wait"]}}));
    cluster.apply("ann", json!([blocked])).await;
    cluster.ok("bob", "DELETE", &format!("{MAPS}/m"), Value::Null).await;
    let applied = cluster.apply("ann", json!([blocked])).await;
    assert_has(&applied["remarks"], &["configmap/m is being deleted"]);
}

#[tokio::test]
async fn a_removed_list_item_returns_to_its_place() {
    let cluster = Cluster::new().await;
    cluster.apply("ann", json!([workload("Deployment", "web", &["A", "B", "C", "D"])])).await;
    let removal = cluster.apply("ann", json!([workload("Deployment", "web", &["A", "D"])])).await;
    cluster.apply("bob", json!([workload("Deployment", "web", &["Z", "A", "D"])])).await;
    cluster.undo("ann", json!({"revision": removal["revisions"][0]})).await;
    let env = |web: &Value| web["spec"]["template"]["spec"]["containers"][0]["env"].clone();
    assert_eq!(env(&cluster.get(WEB).await), env(&workload("", "", &["Z", "A", "B", "C", "D"])));
}

#[tokio::test]
async fn undo_takes_back_the_last_operation_or_a_range() {
    let cluster = Cluster::new().await;
    let data = async |name: &str| cluster.get(&format!("{MAPS}/{name}")).await["data"]["k"].take();
    cluster.apply("ann", json!([map("x", json!({"k": "0"})), map("y", json!({"k": "0"}))])).await;
    let first = cluster.patch("ann", &format!("{MAPS}/x"), json!({"data": {"k": "1"}})).await;
    cluster.patch("ann", &format!("{MAPS}/y"), json!({"data": {"k": "1"}})).await;
    let last = revision(&cluster.ok("bob", "POST", MAPS, map("z", json!({}))).await);

    let single =
        cluster.write("ann", "transactions?dryRun=All", json!({"undo": {"revision": first}})).await;
    assert_has(&single["remarks"], &["the same operation changed configmap/y"]);
    assert_has(&single["remarks"], &["objects in 1 namespace)"]);
    // Each undo is an operation of its own, so the second one takes back the first.
    for wanted in ["0", "1"] {
        cluster.undo("ann", json!({})).await;
        assert_eq!([data("x").await, data("y").await], [wanted, wanted]);
    }
    cluster.undo("ann", json!({"revision": first + 1, "through": last})).await;
    assert_eq!([data("x").await, data("y").await], ["1", "0"]);
    assert!(!cluster.exists(&format!("{MAPS}/z")).await);
}

#[tokio::test]
async fn an_operation_reaches_another_namespace_only_within_one_run_of_kubectl() {
    let cluster = Cluster::new().await;
    let create = async |session: &str, namespace: &str, name: &str| {
        let user = Some(UserInfo::new("root", &["system:masters"]));
        let headers = ["User-Agent: kubectl/1", &format!("Kubectl-Session: {session}")];
        let path = format!("/api/v1/namespaces/{namespace}/configmaps");
        let body = map(name, json!({})).to_string();
        assert_eq!(ask_as(&cluster.0, user, "POST", &path, &headers, body).await.code, 201);
        format!("{path}/{name}")
    };
    let paths = [
        create("1", "default", "same-run").await,
        create("1", "a", "first").await,
        create("2", "default", "other-terminal").await,
        create("", "default", "other-client").await,
        create("3", "a", "last").await,
    ];

    let undone = cluster.undo("root", json!({})).await;
    for path in paths {
        assert_eq!(cluster.exists(&path).await, path.contains("other-"), "{path}: {undone}");
    }
}

#[tokio::test]
async fn nothing_is_written_that_differs_from_the_dry_run() {
    let cluster = Cluster::new().await;
    cluster.apply("ann", json!([map("m", json!({"k": "1"}))])).await;
    let mut spec = json!({"apply": [map("m", json!({"k": "3"}))]});
    let digest = async |spec: &Value| {
        cluster.write("ann", "transactions?dryRun=All", spec.clone()).await["digest"].take()
    };
    spec["expect"] = digest(&spec).await;
    cluster.apply("bob", json!([map("m", json!({"k": "2"}))])).await;
    assert_has(cluster.refused("ann", "transactions", spec.clone()).await, &["have changed since"]);
    spec["expect"] = digest(&spec).await;
    cluster.write("ann", "transactions", spec).await;
}

#[tokio::test]
async fn a_restricted_user_learns_and_writes_nothing_more() {
    let cluster = Cluster::new().await;
    let rules = json!([
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["list"]},
        {"apiGroups": ["history.rutter.dev"], "resources": ["*"], "verbs": ["*"]},
    ]);
    let role = object("Role", "r", json!({"rules": rules}));
    cluster.apply("root", json!([role, binding("b", ("Role", "r"), &["eve"])])).await;
    let both = cluster.apply("ann", json!([map("m", json!({})), secret("vault", "x")])).await;
    let of_map = &both["revisions"][0];
    let of_secret = &both["revisions"][1];

    for (undo, error) in [
        (json!({"revision": of_secret}), "404 there is no change that you may read"),
        (json!({"revision": of_map}), "403 these changes include objects that you may not read"),
        (json!({"revision": of_secret, "through": of_secret}), "400 no client has changed"),
        (json!({"object": "secret/vaul"}), "404 there is no secret/vaul"),
        (json!({"object": "cm/m"}), "cannot delete resource \"configmaps\""),
    ] {
        let found = cluster.refused("eve", "transactions", json!({"undo": undo})).await;
        assert_has(&found, &[error]);
        assert!(!found.contains("vault"), "{found}");
    }
}

#[tokio::test]
async fn the_values_of_a_secret_come_back_and_are_never_shown() {
    let (server, audited) = crate::audit::server("[{level: RequestResponse}]").await;
    let cluster = Cluster::of(server).await;
    // In base64, both begin with `cGFzc3dv`.
    cluster.apply("ann", json!([secret("s", "password-old")])).await;
    let changed = cluster.apply("ann", json!([secret("s", "password-new")])).await;
    let undone = cluster.undo("ann", json!({})).await;
    assert_eq!(undone["objects"][0]["fields"][0]["path"], "data.password");
    let events = format!("{:?}", audited.0.lock());
    assert_has(audited.summaries().join("\n"), &["Metadata patch s 200", "Metadata update s 200"]);
    assert_eq!(cluster.get(&format!("{SECRETS}/s")).await["data"]["password"], "cGFzc3dvcmQtb2xk");

    let rule = json!({
        "apiGroups": [""], "apiVersions": ["*"], "operations": ["*"], "resources": ["secrets"],
    });
    let quotes =
        json!({"expression": "false", "messageExpression": "string(object.data.password)"});
    let policy =
        json!({"spec": {"matchConstraints": {"resourceRules": [rule]}, "validations": [quotes]}});
    let bound = json!({"spec": {"policyName": "p", "validationActions": ["Deny"]}});
    let policy = object("ValidatingAdmissionPolicy", "p", policy);
    cluster
        .apply("root", json!([policy, object("ValidatingAdmissionPolicyBinding", "p", bound)]))
        .await;
    let error = cluster.refused("ann", "transactions", json!({"undo": {}})).await;
    assert_has(&error, &["secret/s is refused", "withheld"]);

    for text in [changed.to_string(), undone.to_string(), events, error] {
        assert!(!text.contains("cGFzc3dv") && !text.contains("password-"), "{text}");
    }
}

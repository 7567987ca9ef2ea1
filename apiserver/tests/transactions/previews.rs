//! The answer says exactly what was or would be written, also to a caller who may only read.
use super::{
    Cluster, HISTORY, MAPS, RBAC, SECRETS, assert_has, binding, map, object, revision, secret,
};
use serde_json::{Value, json};

const PREVIEW: &str = "transactions?dryRun=All";
const MAP: &str = "/api/v1/namespaces/a/configmaps/m";

impl Cluster {
    async fn set(&self, user: &str, value: &str) -> u64 {
        self.patch(user, MAP, json!({"data": {"k": value}})).await
    }

    async fn with_map() -> Self {
        let cluster = Self::new().await;
        cluster.apply("ann", json!([map("m", json!({"k": "one"}))])).await;
        cluster
    }

    /// Lets `eve` read ConfigMaps, pods, Services, RoleBindings and the past, and get forecasts.
    async fn add_reader(&self) {
        let rules = json!([
            {"apiGroups": [""], "resources": ["configmaps", "pods", "services"],
             "verbs": ["get", "list"]},
            {"apiGroups": [RBAC], "resources": ["rolebindings"], "verbs": ["get", "list"]},
            {"apiGroups": ["history.rutter.dev"], "resources": ["moments"], "verbs": ["get"]},
            {"apiGroups": ["history.rutter.dev"], "resources": ["forecasts"], "verbs": ["create"]},
        ]);
        let role = object("Role", "reader", json!({"rules": rules}));
        self.apply("root", json!([role, binding("reader", ("Role", "reader"), &["eve"])])).await;
    }
}

#[tokio::test]
async fn a_value_that_somebody_has_chosen_again_is_a_conflict_unless_an_undo_gave_it_back() {
    let cluster = Cluster::with_map().await;
    let first = cluster.set("ann", "two").await;
    let second = cluster.set("bob", "three").await;
    cluster.set("root", "two").await;
    let undo = json!({"undo": {"revision": first}});
    let error = cluster.refused("ann", "transactions", undo).await;
    assert_has(error, &["409", "data.k: three -> two by root"]);

    let cluster = Cluster::with_map().await;
    assert_eq!(
        [cluster.set("ann", "two").await, cluster.set("bob", "three").await],
        [first, second]
    );
    for revision in [second, first] {
        cluster.undo("ann", json!({"revision": revision})).await;
    }
    assert_eq!(cluster.get(MAP).await["data"]["k"], "one");
}

#[tokio::test]
async fn a_repeated_request_gets_the_revision_of_its_first_try() {
    let cluster = Cluster::with_map().await;
    let changed = cluster.set("ann", "two").await;
    for (resource, mut spec) in [
        ("transactions", json!({"undo": {"revision": changed}})),
        ("restores", json!({"object": "cm/m"})),
    ] {
        let shown = cluster.write("ann", &format!("{resource}?dryRun=All"), spec.clone()).await;
        spec["expect"] = shown["digest"].clone();
        let first = cluster.write("ann", resource, spec.clone()).await;
        let second = cluster.write("ann", resource, spec.clone()).await;
        assert_eq!(second["revisions"], first["revisions"]);
        assert_eq!(first["revisions"][1], cluster.revision().await);
        assert_has(&second["result"], &["Already written as revision"]);

        // The digest is no ticket for another user.
        cluster.refused("bob", resource, spec).await;
        cluster.ok("ann", "DELETE", MAP, Value::Null).await;
    }
}

#[tokio::test]
async fn a_forced_undo_says_that_the_object_of_an_edit_is_gone() {
    let cluster = Cluster::with_map().await;
    let changed = cluster.set("ann", "two").await;
    cluster.ok("bob", "DELETE", MAP, Value::Null).await;

    let spec = json!({"undo": {"revision": changed}, "force": true});
    let answer = cluster.write("ann", "transactions", spec).await;
    assert_eq!(
        [&answer["result"], &answer["partial"]],
        [&json!("Nothing to write."), &json!(true)]
    );
    assert_has(&answer["remarks"], &["is deleted", "`rutter restore -n a configmap/m`"]);
}

#[tokio::test]
async fn the_undo_of_a_creation_spares_an_equal_object_of_somebody_else() {
    let cluster = Cluster::new().await;
    let created = revision(&cluster.ok("ann", "POST", MAPS, map("m", json!({}))).await);
    cluster.ok("bob", "DELETE", MAP, Value::Null).await;
    cluster.ok("bob", "POST", MAPS, map("m", json!({}))).await;
    let error =
        cluster.refused("ann", "transactions", json!({"undo": {"revision": created}})).await;
    assert_has(error, &["configmap/m  created by bob"]);
}

#[tokio::test]
async fn the_digest_covers_a_dependent_that_appears_after_the_preview() {
    let cluster = Cluster::with_map().await;
    let mut spec = json!({"undo": {"object": "cm/m"}, "force": true});
    spec["expect"] = cluster.write("ann", PREVIEW, spec.clone()).await["digest"].take();

    let uid = cluster.get(MAP).await["metadata"]["uid"].take();
    let mut later = secret("later", "x");
    later["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "m", "uid": uid}]);
    cluster.ok("bob", "POST", SECRETS, later).await;
    assert_has(cluster.refused("ann", "transactions", spec).await, &["have changed since"]);

    // A reader learns that something would go, but not what.
    cluster.add_reader().await;
    let shown = cluster.write("eve", PREVIEW, json!({"undo": {"object": "cm/m"}})).await;
    assert_has(&shown["conflicts"], &["would delete objects that you may not read"]);
    assert!(!shown.to_string().contains("later"), "{shown}");
}

#[tokio::test]
async fn a_reader_gets_the_preview_but_cannot_write() {
    let cluster = Cluster::with_map().await;
    cluster.add_reader().await;
    cluster.set("ann", "two").await;
    let undo = json!({"undo": {"object": "cm/m"}});
    let apply = json!({"apply": [map("new", json!({}))]});
    for spec in [undo, apply] {
        let allowed = cluster.write("ann", PREVIEW, spec.clone()).await;
        let shown = cluster.write("eve", PREVIEW, spec.clone()).await;
        assert_eq!(shown["objects"], allowed["objects"]);
        assert_eq!(allowed["remarks"], json!([]));
        assert_has(&shown["remarks"], &["untried", "you may not write configmap/"]);
        assert_has(cluster.refused("eve", "transactions", spec).await, &["403"]);
    }
    let invalid = json!({"apply": [map("Not A Name", json!({}))]});
    assert_has(cluster.refused("eve", PREVIEW, invalid).await, &["422"]);
}

#[tokio::test]
async fn the_preview_of_a_reader_reveals_no_port_class_or_account() {
    let cluster = Cluster::new().await;
    cluster.add_reader().await;
    let ports = json!({"spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}});
    let account = object("ServiceAccount", "default", json!({}));
    cluster.apply("root", json!([account, object("Service", "first", ports.clone())])).await;

    let pod = |field: &str| {
        let spec = json!({"containers": [{"name": "c", "image": "i"}], field: "missing"});
        object("Pod", "p", json!({"spec": spec}))
    };
    let pods = ["priorityClassName", "runtimeClassName", "serviceAccountName"].map(pod);
    for object in pods.into_iter().chain([object("Service", "second", ports)]) {
        let spec = json!({"apply": [object]});
        cluster.refused("root", PREVIEW, spec.clone()).await;
        let shown = cluster.write("eve", PREVIEW, spec).await;
        assert_eq!(shown["objects"][0]["action"], "create");
        assert_has(&shown["remarks"], &["untried", "not fully tried"]);
    }
}

#[tokio::test]
async fn the_preview_of_a_reader_reveals_no_secret_quota_policy_or_role() {
    let cluster = Cluster::new().await;
    cluster.add_reader().await;
    let hard = json!({"configmaps": "0"});
    let quota = object("ResourceQuota", "hidden", json!({"spec": {"hard": hard}}));
    let rules = json!([{"apiGroups": [""], "resources": ["hidden"], "verbs": ["get"]}]);
    let role = object("Role", "r", json!({"rules": rules}));
    cluster.apply("root", json!([quota, role, secret("s", "right")])).await;
    let status = json!({"status": {"hard": hard, "used": hard}});
    cluster.patch("root", "/api/v1/namespaces/a/resourcequotas/hidden/status", status).await;
    let rule = json!({
        "apiGroups": [RBAC], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"],
    });
    let refuses = json!({"expression": "false", "message": "hidden"});
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [refuses]});
    let bound = json!({"spec": {"policyName": "p", "validationActions": ["Deny"]}});
    let policy = object("ValidatingAdmissionPolicy", "p", json!({"spec": policy}));
    cluster
        .apply("root", json!([policy, object("ValidatingAdmissionPolicyBinding", "p", bound)]))
        .await;

    for object in [map("new", json!({})), binding("b", ("Role", "r"), &["eve"])] {
        let spec = json!({"apply": [object]});
        assert_has(cluster.refused("root", PREVIEW, spec.clone()).await, &["hidden"]);
        let shown = cluster.write("eve", PREVIEW, spec).await;
        assert_eq!(shown["objects"][0]["action"], "create");
        assert!(!shown.to_string().contains("hidden"), "{shown}");
    }

    let guess = async |password| {
        let spec = json!({"spec": {"apply": [secret("s", password)]}});
        let reply = cluster.ask("eve", "POST", &format!("{HISTORY}/{PREVIEW}"), spec).await;
        (reply.code, reply.body)
    };
    let right = guess("right").await;
    assert_eq!(right.0, 403);
    assert_eq!(right, guess("wrong").await);
}

//! Who may bring back a value of a Secret.
use super::{Cluster, MAPS, SECRETS, assert_has, binding, map, object, secret};
use serde_json::{Value, json};

const REFUSAL: [&str; 3] = ["403", "secret/s", "create secretrestores.history.rutter.dev"];
/// `old`, in Base64.
const OLD: &str = "b2xk";

impl Cluster {
    async fn password(&self) -> Value {
        self.get(&format!("{SECRETS}/s")).await["data"]["password"].take()
    }

    /// Returns the revision of the deletion.
    async fn delete(&self, user: &str, path: &str) -> u64 {
        self.ok(user, "DELETE", path, Value::Null).await;
        self.revision().await
    }
}

/// Every request that takes back the change `revision` of `secret/s`.
fn requests(revision: u64) -> [(&'static str, Value); 7] {
    let at = (revision - 1).to_string();
    [
        ("transactions", json!({"undo": {"revision": revision}})),
        ("transactions", json!({"undo": {"revision": revision, "operation": true}})),
        ("transactions", json!({"undo": {"revision": revision, "through": revision}})),
        ("transactions", json!({"undo": {"object": "secret/s"}, "force": true})),
        ("restores", json!({"object": "secret/s", "at": at})),
        ("restores", json!({"object": "ns/a", "at": at})),
        ("restores?dryRun=All", json!({"object": "secret/s", "at": at})),
    ]
}

#[tokio::test]
async fn a_value_returns_only_for_the_user_who_removed_it_and_for_an_administrator() {
    let path = format!("{SECRETS}/s");
    for (deletes, allowed) in [(true, "bob"), (true, "root"), (false, "bob"), (false, "root")] {
        let cluster = Cluster::new().await;
        cluster.apply("root", json!([secret("s", "old")])).await;
        let revision = if deletes {
            cluster.delete("bob", &path).await
        } else {
            cluster.patch("bob", &path, json!({"stringData": {"password": "new"}})).await
        };

        for (resource, spec) in requests(revision) {
            assert_has(cluster.refused("ann", resource, spec.clone()).await, &REFUSAL);
            let dry_run = format!("{}?dryRun=All", resource.trim_end_matches("?dryRun=All"));
            assert_has(&cluster.write(allowed, &dry_run, spec).await["objects"], &["secret/s"]);
        }
        cluster.undo(allowed, json!({"revision": revision})).await;
        assert_eq!(cluster.password().await, OLD);
    }
}

#[tokio::test]
async fn a_later_change_of_its_own_gives_a_user_no_earlier_value() {
    let cluster = Cluster::new().await;
    let path = format!("{SECRETS}/s");
    cluster.apply("root", json!([secret("s", "old")])).await;
    let first = cluster.delete("root", &path).await;
    cluster.apply("ann", json!([secret("s", "mine")])).await;
    let last = cluster.delete("ann", &path).await;

    let range = json!({"undo": {"revision": first, "through": last}});
    assert_has(cluster.refused("ann", "transactions", range).await, &REFUSAL);
    let earlier = json!({"object": "secret/s", "at": (first - 1).to_string()});
    assert_has(cluster.refused("ann", "restores", earlier).await, &REFUSAL);

    cluster.write("ann", "restores", json!({"object": "secret/s"})).await;
    assert_eq!(cluster.password().await, "bWluZQ==");
}

#[tokio::test]
async fn an_annotation_counts_as_a_value_and_a_label_does_not() {
    let cluster = Cluster::new().await;
    let path = format!("{SECRETS}/s");
    cluster.apply("root", json!([secret("s", "old")])).await;
    let metadata = |value: &str| json!({"labels": {"a": value}, "annotations": {"copy": value}});
    cluster.patch("bob", &path, json!({"metadata": metadata("old")})).await;
    let revision = cluster.patch("bob", &path, json!({"metadata": metadata("new")})).await;

    let whole = json!({"undo": {"revision": revision}});
    assert_has(cluster.refused("ann", "transactions", whole).await, &REFUSAL);
    cluster.undo("ann", json!({"revision": revision, "field": "metadata.labels.a"})).await;
    assert_eq!(cluster.get(&path).await["metadata"]["labels"]["a"], "old");
}

#[tokio::test]
async fn the_permission_can_be_granted_in_one_namespace() {
    let cluster = Cluster::new().await;
    cluster.apply("root", json!([secret("s", "old")])).await;
    cluster.delete("root", &format!("{SECRETS}/s")).await;
    let rule = json!({
        "apiGroups": ["history.rutter.dev"], "resources": ["secretrestores"], "verbs": ["create"],
    });
    let role = object("Role", "restorer", json!({"rules": [rule]}));
    let grant = json!([role, binding("restorer", ("Role", "restorer"), &["ann"])]);

    assert_has(cluster.refused("ann", "transactions", json!({"apply": grant})).await, &["403"]);
    cluster.apply("root", grant).await;
    cluster.write("ann", "restores", json!({"object": "secret/s"})).await;
    assert_eq!(cluster.password().await, OLD);
}

#[tokio::test]
async fn a_collected_secret_returns_for_the_user_who_deleted_its_owner() {
    const COLLECTOR: &str = "system:controller:garbage-collector";
    for (deleter, returns) in [(COLLECTOR, true), ("root", false)] {
        let cluster = Cluster::new().await;
        let owner = cluster.ok("root", "POST", MAPS, map("owner", json!({}))).await;
        let mut owned = secret("s", "old");
        owned["metadata"]["ownerReferences"] = json!([{
            "apiVersion": "v1", "kind": "ConfigMap", "name": "owner",
            "uid": owner["metadata"]["uid"],
        }]);
        let collector = binding("collector", ("ClusterRole", "edit"), &[COLLECTOR]);
        cluster.apply("root", json!([owned, collector])).await;
        cluster.delete("bob", &format!("{MAPS}/owner")).await;
        cluster.delete(deleter, &format!("{SECRETS}/s")).await;

        let restore = json!({"object": "configmap/owner"});
        assert_has(cluster.refused("ann", "restores", restore.clone()).await, &REFUSAL);
        if returns {
            cluster.write("bob", "restores", restore).await;
            assert_eq!(cluster.password().await, OLD);
        } else {
            assert_has(cluster.refused("bob", "restores", restore).await, &REFUSAL);
        }
    }
}

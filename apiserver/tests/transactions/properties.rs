//! An undo of an undo changes nothing, whatever was written before.
use super::{Cluster, HISTORY, MAPS, SECRETS, WEB, map, object, secret, workload};
use proptest::prelude::*;
use proptest::sample::{Index, subsequence};
use serde_json::{Value, json};
use std::assert_matches;

const SERVICES: &str = "/api/v1/namespaces/a/services";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/a/deployments";

#[derive(Clone, Debug)]
enum Write {
    Apply { manager: &'static str, objects: Vec<Value> },
    Patch(String, Value),
    Delete(String),
}

fn write() -> impl Strategy<Value = Write> {
    let value = || prop::sample::select(vec!["1", "2", "3"]);
    let data =
        || prop::collection::btree_map(prop::sample::select(vec!["a", "b.c"]), value(), 0..3);
    let service = |ports: Vec<u16>| {
        let port = |port: &u16| json!({"name": format!("p{port}"), "port": port});
        let ports: Vec<_> = ports.iter().map(port).collect();
        object("Service", "web", json!({"spec": {"type": "NodePort", "ports": ports}}))
    };
    let variables = subsequence(vec!["A", "B", "C"], 0..=3).prop_shuffle();
    let objects = (data(), value(), subsequence(vec![80, 81, 82], 1..=3), variables);
    let objects = objects.prop_flat_map(move |(data, password, ports, variables)| {
        let web = workload("Deployment", "web", &variables);
        let settings = map("web", json!(data));
        subsequence(vec![settings, secret("web", password), service(ports), web], 1..=4)
    });
    let manager = prop::sample::select(vec!["helm", "kubectl"]);
    let path = || {
        let paths = [MAPS, SECRETS, SERVICES].map(|all| format!("{all}/web"));
        prop::sample::select([&paths[..], &[WEB.to_owned()]].concat())
    };
    prop_oneof![
        4 => (manager, objects).prop_map(|(manager, objects)| Write::Apply { manager, objects }),
        2 => (path(), data()).prop_map(|(path, labels)| {
            Write::Patch(path, json!({"metadata": {"labels": labels}}))
        }),
        1 => path().prop_map(Write::Delete),
    ]
}

/// The objects and the owners of their fields, without what the server counts or dates.
async fn state(cluster: &Cluster) -> Vec<Value> {
    let mut objects = Vec::new();
    for path in [MAPS, SECRETS, SERVICES, DEPLOYMENTS] {
        objects.append(cluster.get(path).await["items"].as_array_mut().expect("a list"));
    }
    for object in &mut objects {
        let metadata = object["metadata"].as_object_mut().expect("metadata");
        for field in ["uid", "creationTimestamp", "resourceVersion", "generation"] {
            metadata.remove(field);
        }
        let managers = metadata.remove("managedFields").unwrap_or_default();
        for entry in managers.as_array().into_iter().flatten() {
            object["owners"][entry["manager"].to_string()] = entry["fieldsV1"].clone();
        }
    }
    objects
}

/// `choose` gets the number of the writes that changed something, and returns the index of one.
async fn undo_twice(writes: Vec<Write>, choose: impl Fn(usize) -> usize, force: bool) {
    let cluster = Cluster::new().await;
    let mut steps = Vec::new();
    for write in writes {
        let first = cluster.revision().await + 1;
        let before = state(&cluster).await;
        match write {
            Write::Apply { manager, objects } => {
                let spec = json!({"apply": objects, "fieldManager": manager, "force": true});
                cluster.write("ann", "transactions", spec).await;
            }
            Write::Patch(path, patch) => drop(cluster.ask("bob", "PATCH", &path, patch).await),
            Write::Delete(path) => drop(cluster.ask("bob", "DELETE", &path, Value::Null).await),
        }
        if cluster.revision().await >= first {
            steps.push((first, before));
        }
    }
    if steps.is_empty() {
        return;
    }

    let chosen = choose(steps.len());
    let revision = cluster.revision().await;
    let before_undo = state(&cluster).await;
    let spec = json!({"spec": {"undo": {"revision": steps[chosen].0}, "force": force}});
    // Only an administrator may bring back what either user has removed from a Secret.
    let reply = cluster.ask("root", "POST", &format!("{HISTORY}/transactions"), spec).await;
    let is_last = chosen + 1 == steps.len();
    if is_last {
        let without_owners = |objects: &[Value]| {
            let mut objects = objects.to_vec();
            for object in &mut objects {
                object["owners"] = Value::Null;
            }
            objects
        };
        assert_eq!(
            without_owners(&state(&cluster).await),
            without_owners(&steps[chosen].1),
            "{}",
            reply.body
        );
    }
    let Some(undo) = reply.json()["status"]["revisions"][0].as_u64() else {
        assert_matches!(reply.code, 201 | 400 | 409 | 422, "{}", reply.body);
        return assert_eq!(cluster.revision().await, revision, "{}", reply.body);
    };
    assert_ne!(state(&cluster).await, before_undo);
    cluster.undo("root", json!({"revision": undo})).await;
    assert_eq!(state(&cluster).await, before_undo);
}

#[tokio::test]
async fn the_applier_of_an_empty_map_owns_it_after_an_undo_of_an_undo() {
    let apply = |data| Write::Apply { manager: "helm", objects: vec![map("web", data)] };
    undo_twice(vec![apply(json!({"a": "1"})), apply(json!({}))], |count| count - 1, false).await;
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn an_undo_of_an_undo_changes_nothing(
        writes in prop::collection::vec(write(), 2..7), choice: Index, force: bool,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let choose = |count| choice.index(count);
        runtime.expect("a runtime").block_on(undo_twice(writes, choose, force));
    }
}

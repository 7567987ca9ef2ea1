//! The migration of stored objects. `ingress_hosts` has that of routing tables.
use crate::cluster::Cluster;
use crate::cluster::jobs::{self, JOBS};
use api::controller_memory::{JOB_BACKOFF, REMEMBERED, RESOURCE, load};
use model::cluster::Format;
use model::command::{Change, Condition, Write};
use serde_json::{Value, json};

#[test]
fn the_format_is_raised_to_3_and_never_further_or_back() {
    for (stored, expected) in
        [(Format::V1, Format::V3), (Format::V2, Format::V3), (Format::NEXT, Format::NEXT)]
    {
        let mut cluster = Cluster::new(0);
        cluster.set_format(stored);
        cluster.migrate();
        assert_eq!(cluster.view().cluster().format, expected);
    }
}

#[test]
fn a_backoff_continues_after_the_migration_and_its_memory_ends_with_the_job() {
    let mut cluster = Cluster::new(1);
    cluster.create(JOBS, jobs::job(json!({})));
    cluster.settle();
    let first = jobs::name(&jobs::active(&cluster)[0]);
    cluster.update("pods", "default", &first, |pod| pod["status"]["phase"] = "Failed".into());
    cluster.settle();
    assert!(controllers::migration::decide(&cluster.view()).commands.is_empty());

    // Format 2 has the backoff in an annotation, and no memory.
    let view = cluster.view();
    let old = load(&view, view.get(JOBS, "default", "w").expect("the Job"));
    assert!(old["metadata"]["annotations"][JOB_BACKOFF].is_string());
    cluster.update(JOBS, "default", "w", |job| *job = old);
    let key = view.list(RESOURCE, None).next().expect("a memory").key.clone();
    cluster.submit(vec![Write { key, condition: Condition::Exists, change: Change::Delete }], "");
    cluster.set_format(Format::V2);

    cluster.migrate();
    assert_eq!(jobs::current_job(&cluster)["metadata"]["annotations"], Value::Null);
    cluster.advance(9);
    assert_eq!(jobs::active(&cluster).len(), 0);
    cluster.advance(2);
    assert_eq!(jobs::active(&cluster).len(), 1);

    cluster.delete(JOBS, "default", "w", "orphan");
    cluster.settle();
    assert_eq!(cluster.view().count(RESOURCE, None), 0);
}

#[test]
fn each_annotation_of_format_2_moves_into_a_memory() {
    for (resource, names) in REMEMBERED {
        let mut kinds = api::kinds::builtin().iter();
        let kind = kinds.find(|kind| &*kind.resource == resource).expect("it is built in");
        let namespace = if kind.namespaced { "default" } else { "" };
        let all: Value = names.iter().chain(&["own"]).map(|name| (*name, "1")).collect();
        let mut cluster = Cluster::new(0);
        cluster.set_format(Format::V2);
        let metadata = json!({"namespace": namespace, "name": "a", "annotations": all});
        cluster.create(
            resource,
            json!({"apiVersion": kind.api_version(), "kind": &*kind.kind, "metadata": metadata}),
        );

        cluster.migrate();
        let view = cluster.view();
        let object = view.get(resource, namespace, "a").expect("the object");
        assert_eq!(object.value()["metadata"]["annotations"], json!({"own": "1"}), "{resource}");
        assert_eq!(load(&view, object)["metadata"]["annotations"], all, "{resource}");
    }
}

//! Tests of the FlowSchema condition `Dangling`.

use crate::cluster::Cluster;
use api::flow_control::{LEVELS, SCHEMAS};
use serde_json::json;

#[test]
fn a_flow_schema_is_dangling_while_its_priority_level_is_missing() {
    let mut cluster = Cluster::new(0);
    let version = "flowcontrol.apiserver.k8s.io/v1";
    let level = json!({
        "apiVersion": version, "kind": "PriorityLevelConfiguration",
        "metadata": {"name": "l"},
        "spec": {},
    });
    let schema = json!({"apiVersion": version, "kind": "FlowSchema", "metadata": {"name": "s"},
        "spec": {"priorityLevelConfiguration": {"name": "l"}}});
    let recorded = |cluster: &Cluster| {
        let schema = cluster.get(SCHEMAS, "", "s").expect("the schema");
        let one = schema["status"]["conditions"][0].clone();
        format!("{} {} {}: {}", one["type"], one["status"], one["reason"], one["message"])
            .replace(['"', '\\'], "")
    };
    let start = "This FlowSchema references the PriorityLevelConfiguration object named l";
    cluster.create(SCHEMAS, schema);
    cluster.settle();
    assert_eq!(
        recorded(&cluster),
        format!("Dangling True NotFound: {start} but there is no such object")
    );
    cluster.create(LEVELS, level);
    cluster.settle();
    assert_eq!(recorded(&cluster), format!("Dangling False Found: {start} and it exists"));
    cluster.delete(LEVELS, "", "l", "");
    cluster.settle();
    assert_eq!(
        recorded(&cluster),
        format!("Dangling True NotFound: {start} but there is no such object")
    );
}

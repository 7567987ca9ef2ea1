//! The attach/detach controller. The tests play the attacher and the nodes.
use crate::cluster::Cluster;
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use serde_json::{Value, json};

const ATTACHMENTS: &str = "volumeattachments.storage.k8s.io";
const STORAGE: &str = "kubernetes.io/csi/example.com^disk";

/// Two nodes, and the bound claim `data`.
fn cluster(mode: &str) -> (Cluster, [String; 2]) {
    let mut cluster = Cluster::new(2);
    cluster.pending_max = 0;
    add_volume(&mut cluster, "data", mode);
    let nodes = cluster.list("nodes", "");
    (cluster, [0, 1].map(|at| nodes[at]["metadata"]["name"].as_str().expect("a name").into()))
}

/// All volumes name the same storage.
fn add_volume(cluster: &mut Cluster, name: &str, mode: &str) {
    let size = json!({"storage": "1Gi"});
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
        "spec": {
            "accessModes": [mode], "capacity": size, "persistentVolumeReclaimPolicy": "Retain",
            "csi": {"driver": "example.com", "volumeHandle": "disk"},
        },
    });
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {
            "accessModes": [mode], "resources": {"requests": size}, "storageClassName": "",
            "volumeName": name,
        },
    });
    cluster.create("persistentvolumes", volume);
    cluster.create("persistentvolumeclaims", claim);
    cluster.run_controllers();
}

fn add_driver_without_attacher(cluster: &mut Cluster) {
    let driver = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver",
        "metadata": {"name": "example.com"}, "spec": {"attachRequired": false},
    });
    cluster.create("csidrivers.storage.k8s.io", driver);
    cluster.run_controllers();
}

fn add_pod(cluster: &mut Cluster, name: &str, node: &str, claim: &str) {
    let mut pod = crate::cluster::pod(name, json!({}));
    pod["spec"]["nodeName"] = node.into();
    pod["spec"]["volumes"] = json!([{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]);
    cluster.create("pods", pod);
    cluster.run_controllers();
}

fn change(cluster: &mut Cluster, resource: &str, name: &str, change: impl FnOnce(&mut Value)) {
    cluster.update(resource, if resource == "pods" { "default" } else { "" }, name, change);
    cluster.run_controllers();
}

fn attached_nodes(cluster: &Cluster) -> Vec<String> {
    let all = cluster.list(ATTACHMENTS, "");
    let mut nodes: Vec<String> =
        all.iter().filter_map(|one| Some(one["spec"]["nodeName"].as_str()?.into())).collect();
    nodes.sort();
    nodes
}

fn attachment(cluster: &Cluster) -> String {
    cluster.list(ATTACHMENTS, "")[0]["metadata"]["name"].as_str().expect("a name").into()
}

fn has_event(cluster: &Cluster, text: &str) -> bool {
    let events = cluster.list("events", "default");
    events.iter().any(|event| event["message"].as_str().is_some_and(|all| all.contains(text)))
}

/// The first node has mounted the volume for a pod that has ended, and a pod of the second waits.
fn contested() -> (Cluster, [String; 2]) {
    let (mut cluster, nodes) = cluster("ReadWriteOnce");
    add_pod(&mut cluster, "old", &nodes[0], "data");
    let name = attachment(&cluster);
    change(&mut cluster, ATTACHMENTS, &name, |one| one["status"]["attached"] = true.into());
    change(&mut cluster, "nodes", &nodes[0], |node| {
        assert_eq!(node["status"]["volumesAttached"][0]["name"], STORAGE);
        node["status"]["volumesInUse"] = json!([STORAGE]);
    });
    change(&mut cluster, "pods", "old", |pod| pod["status"]["phase"] = "Succeeded".into());
    add_pod(&mut cluster, "new", &nodes[1], "data");
    assert_eq!(attached_nodes(&cluster), nodes[..1]);
    assert!(has_event(&cluster, "Multi-Attach error"));
    (cluster, nodes)
}

#[test]
fn a_volume_moves_after_its_node_has_unmounted_it_and_the_attacher_has_detached_it() {
    let (mut cluster, nodes) = contested();
    let name = attachment(&cluster);
    change(&mut cluster, ATTACHMENTS, &name, |one| {
        one["metadata"]["finalizers"].as_array_mut().expect("a list").push("attacher/x".into());
    });
    cluster.advance(3_600);
    assert!(cluster.list(ATTACHMENTS, "")[0]["metadata"]["deletionTimestamp"].is_null());

    change(&mut cluster, "nodes", &nodes[0], |node| node["status"]["volumesInUse"] = json!([]));
    assert_eq!(cluster.list(ATTACHMENTS, "")[0]["metadata"]["finalizers"], json!(["attacher/x"]));
    assert_eq!(attached_nodes(&cluster), nodes[..1]);
    let node = cluster.get("nodes", "", &nodes[0]).expect("the Node");
    assert!(node["status"]["volumesAttached"].is_null());

    let key = Key::new(ATTACHMENTS, "", &name);
    cluster.submit(vec![Write { key, condition: Condition::Exists, change: Change::Delete }], "");
    cluster.run_controllers();
    assert_eq!(attached_nodes(&cluster), nodes[1..]);
}

#[test]
fn deleting_the_attachment_of_a_mounted_volume_does_not_move_it() {
    let (mut cluster, nodes) = contested();
    cluster.delete(ATTACHMENTS, "", &attachment(&cluster), "");
    cluster.run_controllers();
    assert_eq!(attached_nodes(&cluster), nodes[..1]);
    change(&mut cluster, "nodes", &nodes[0], |node| node["status"]["volumesInUse"] = json!([]));
    assert_eq!(attached_nodes(&cluster), nodes[1..]);
}

#[test]
fn a_mounted_volume_leaves_a_node_that_is_deleted_or_out_of_service() {
    let (mut cluster, nodes) = contested();
    cluster.delete("nodes", "", &nodes[0], "");
    cluster.run_controllers();
    assert_eq!(attached_nodes(&cluster), nodes[1..]);

    let (mut cluster, nodes) = contested();
    change(&mut cluster, "nodes", &nodes[0], |node| {
        node["spec"]["taints"] =
            json!([{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]);
    });
    assert_eq!(attached_nodes(&cluster), nodes[..1], "the node is still ready");
    change(&mut cluster, "nodes", &nodes[0], |node| {
        node["status"]["conditions"] = json!([{"type": "Ready", "status": "Unknown"}]);
    });
    assert_eq!(attached_nodes(&cluster), nodes[1..]);
}

#[test]
fn a_second_volume_with_the_same_handle_waits_too() {
    let (mut cluster, nodes) = cluster("ReadWriteOnce");
    add_volume(&mut cluster, "copy", "ReadWriteOnce");
    add_pod(&mut cluster, "first", &nodes[0], "data");
    add_pod(&mut cluster, "second", &nodes[1], "copy");
    assert_eq!(attached_nodes(&cluster), nodes[..1]);

    change(&mut cluster, "pods", "first", |pod| pod["status"]["phase"] = "Failed".into());
    cluster.advance(11);
    assert_eq!(attached_nodes(&cluster), nodes[1..]);
}

#[test]
fn a_shared_volume_is_attached_to_each_node_unless_its_driver_needs_no_attachment() {
    let (mut cluster, nodes) = cluster("ReadWriteMany");
    add_pod(&mut cluster, "first", &nodes[0], "data");
    add_pod(&mut cluster, "second", &nodes[1], "data");
    assert_eq!(attached_nodes(&cluster), nodes);
    let name = attachment(&cluster);
    change(&mut cluster, ATTACHMENTS, &name, |one| {
        one["status"]["attachError"] = json!({"message": "no such disk"});
    });
    assert!(has_event(&cluster, "driver example.com: no such disk"));

    add_driver_without_attacher(&mut cluster);
    assert!(attached_nodes(&cluster).is_empty());
}

#[test]
fn a_volume_for_one_writer_that_needs_no_attaching_is_reserved_for_one_node() {
    for source in ["csi", "nfs"] {
        let (mut cluster, nodes) = cluster("ReadWriteOnce");
        add_driver_without_attacher(&mut cluster);
        if source == "nfs" {
            change(&mut cluster, "persistentvolumes", "data", |volume| {
                volume["spec"].as_object_mut().expect("a spec").remove("csi");
                volume["spec"]["nfs"] = json!({"server": "files.example", "path": "/"});
            });
        }
        add_pod(&mut cluster, "old", &nodes[0], "data");
        add_pod(&mut cluster, "new", &nodes[1], "data");
        assert_eq!(cluster.list(ATTACHMENTS, "")[0]["spec"]["attacher"], "reservation.rutter.dev");
        assert!(has_event(&cluster, "add ReadWriteMany"));

        change(&mut cluster, "nodes", &nodes[0], |node| {
            node["status"]["volumesInUse"] = json!([node["status"]["volumesAttached"][0]["name"]]);
        });
        change(&mut cluster, "pods", "old", |pod| pod["status"]["phase"] = "Succeeded".into());
        assert_eq!(attached_nodes(&cluster), nodes[..1], "{source}");
        change(&mut cluster, "nodes", &nodes[0], |node| node["status"]["volumesInUse"] = json!([]));
        assert_eq!(attached_nodes(&cluster), nodes[1..], "{source}");
    }
}

#[test]
fn a_mounted_volume_stays_with_its_node_when_its_driver_stops_attaching() {
    let (mut cluster, nodes) = contested();
    add_driver_without_attacher(&mut cluster);
    assert_eq!(attached_nodes(&cluster), nodes[..1]);
    add_pod(&mut cluster, "beside", &nodes[0], "data");
    assert_eq!(attached_nodes(&cluster), [nodes[0].clone(), nodes[0].clone()]);
}

#[test]
fn a_volume_that_is_wanted_during_its_detachment_is_attached_anew_afterwards() {
    let _marks = model::marks::ExpectedMarks::new(&["volume-wanted-again-while-detaching"]);
    let (mut cluster, nodes) = cluster("ReadWriteOnce");
    add_pod(&mut cluster, "old", &nodes[0], "data");
    let name = attachment(&cluster);
    change(&mut cluster, ATTACHMENTS, &name, |attachment| {
        attachment["status"]["attached"] = true.into();
        let finalizers = attachment["metadata"]["finalizers"].as_array_mut().expect("a list");
        finalizers.push("attacher/x".into());
    });
    change(&mut cluster, "pods", "old", |pod| pod["status"]["phase"] = "Succeeded".into());

    // The attachment still says `attached`, but the node must not mount the volume.
    add_pod(&mut cluster, "new", &nodes[0], "data");
    let node = cluster.get("nodes", "", &nodes[0]).expect("the Node");
    assert!(node["status"]["volumesAttached"].is_null(), "{node}");

    let key = Key::new(ATTACHMENTS, "", &name);
    cluster.submit(vec![Write { key, condition: Condition::Exists, change: Change::Delete }], "");
    cluster.run_controllers();
    assert_eq!(attached_nodes(&cluster), nodes[..1]);
}

//! Tests of pods with PersistentVolumeClaims.
use crate::cluster::*;
use serde_json::{Value, json};

pub const CLAIMS: &str = "persistentvolumeclaims";
pub const VOLUMES: &str = "persistentvolumes";
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

fn cluster(provisioner: &str) -> TestCluster {
    let mut world = TestCluster::new();
    world.add("nodes", [node("small", "4"), node("large", "64")]);
    put_class(&mut world, provisioner);
    world
}

pub fn put_class(world: &mut TestCluster, provisioner: &str) {
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
        "metadata": {"name": "late"},
        "provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer",
    });
    world.put("storageclasses.storage.k8s.io", class);
}

pub fn claim(name: &str, mode: &str) -> Value {
    let spec = json!({
        "storageClassName": "late",
        "accessModes": [mode],
        "resources": {"requests": {"storage": "1Gi"}},
    });
    with(
        object("PersistentVolumeClaim", "default", name, spec),
        &["status", "phase"],
        json!("Pending"),
    )
}

/// Returns a volume on the node `small`.
pub fn volume(name: &str, mode: &str) -> Value {
    let term = json!({"matchExpressions": [{"key": HOST, "operator": "In", "values": ["small"]}]});
    let spec = json!({
        "storageClassName": "late",
        "accessModes": [mode],
        "capacity": {"storage": "1Gi"},
        "csi": {"driver": "d", "volumeHandle": name},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    });
    with(object("PersistentVolume", "", name, spec), &["status", "phase"], json!("Available"))
}

fn user(name: &str, claim: &str) -> Value {
    spec(
        pod(name, "1"),
        "volumes",
        json!([{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]),
    )
}

#[test]
fn a_pod_waits_for_its_claims() {
    let mut world = cluster(NO_PROVISIONER);
    world.add(
        "pods",
        [
            user("a", "data"),
            spec(pod("b", "1"), "volumes", json!([{"name": "v", "ephemeral": {}}])),
        ],
    );
    assert_eq!(
        world.refusal("a"),
        "0/2 nodes are available: persistentvolumeclaim \"data\" not found."
    );
    assert!(world.refusal("b").contains("create the persistentvolumeclaim \"b-v\""));
    world.wakes = 0;
    world.put(CLAIMS, spec(claim("data", "ReadWriteOnce"), "storageClassName", ""));
    assert_eq!(world.wakes, 1);
    world.settle();
    assert!(world.refusal("a").contains("pod has unbound immediate PersistentVolumeClaims"));
}

#[test]
fn one_command_binds_volume_claim_and_pod_exclusively() {
    let _marks = model::marks::ExpectedMarks::new(&["pod-waits-for-earlier-volume-binding"]);
    let mut world = cluster(NO_PROVISIONER);
    world.put(VOLUMES, volume("v", "ReadWriteOnce"));
    world.add(CLAIMS, ["x", "y"].map(|name| claim(name, "ReadWriteOnce")));
    for pod in [user("a", "x"), user("b", "y"), user("c", "x")] {
        world.put("pods", pod);
    }
    let first = world.decide().commands.remove(0).writes;
    assert!(["v", "x", "a"].iter().all(|name| first.iter().any(|write| *write.key.name == **name)));
    world.settle();
    assert_eq!(["a", "b", "c"].map(|name| world.node_of(name)), ["small", "", "small"]);
}

#[test]
fn pods_stay_nominated_while_an_external_provisioner_works() {
    let _marks = model::marks::ExpectedMarks::new(&["pod-waits-for-volume-provisioning"]);
    for pods in [[user("a", "x"), user("b", "y")], [user("a", "x"), user("b", "y")].map(member)] {
        let mut world = cluster("example.com/disks");
        world.delete("nodes", "", "large");
        world.put(GROUPS, gang(2));
        world.add(CLAIMS, ["x", "y"].map(|name| claim(name, "ReadWriteOnce")));
        world.add("pods", pods.into_iter().chain([pod("later", "3")]));
        for name in ["x", "y"] {
            assert!(
                world.message("b").contains("to be provisioned")
                    && world.nomination("b") == "small"
            );
            let asked = world.view().get(CLAIMS, "default", name).expect("the claim").value();
            assert_eq!(
                asked["metadata"]["annotations"]["volume.kubernetes.io/selected-node"],
                "small"
            );
            world.put(VOLUMES, volume(name, "ReadWriteOnce"));
            world.add(
                CLAIMS,
                [with(spec(asked, "volumeName", name), &["status", "phase"], json!("Bound"))],
            );
        }
        assert_eq!(["a", "b", "later"].map(|name| world.node_of(name)), ["small", "small", ""]);
    }
}

#[test]
fn exclusive_claims_and_volume_limits_yield_to_preemption() {
    for (second, reason) in
        [("x", "ReadWriteOncePod access mode already in-use"), ("y", "exceed max volume count")]
    {
        let mut world = cluster("d");
        world.delete("nodes", "", "large");
        let drivers = json!({"drivers": [{"name": "d", "allocatable": {"count": 1}}]});
        world.put("csinodes.storage.k8s.io", object("CSINode", "", "small", drivers));
        for name in ["x", "y"] {
            world.put(VOLUMES, volume(name, "ReadWriteOncePod"));
            let bound = spec(claim(name, "ReadWriteOncePod"), "volumeName", name);
            world.put(CLAIMS, with(bound, &["status", "phase"], json!("Bound")));
        }
        world.add("pods", [user("a", "x"), user("b", second)]);
        assert!(world.refusal("b").contains(reason), "{}", world.message("b"));
        world.add("pods", [spec(user("high", second), "priority", 9)]);
        assert_eq!(world.terminating(), ["a"]);
    }
}

#[test]
fn a_gang_that_does_not_fit_takes_no_volume() {
    let mut world = cluster(NO_PROVISIONER);
    world.put(VOLUMES, volume("v", "ReadWriteOnce"));
    world.put(GROUPS, gang(2));
    world.add(CLAIMS, ["x", "y", "z"].map(|name| claim(name, "ReadWriteOnce")));
    world.add("pods", [member(user("a", "x")), member(user("b", "y")), user("c", "z")]);
    assert_eq!(["a", "b", "c"].map(|name| world.node_of(name)), ["", "", "small"]);
}

#[test]
fn a_gang_with_a_shared_claim_preempts_when_all_of_it_fits_and_the_volume_exists() {
    let mut world = cluster("example.com/disks");
    world.delete("nodes", "", "large");
    world.put(GROUPS, gang(3));
    world.put(CLAIMS, claim("x", "ReadWriteOnce"));
    let strong = |pod| spec(member(pod), "priority", 9);
    world.put("pods", running("low", "4", 0, "small"));
    world.add("pods", [user("a", "x"), user("b", "x"), pod("c", "3")].map(strong));
    assert!(world.message("a").contains("c does not fit"));
    world.add("pods", [strong(pod("c", "2"))]);
    assert!(world.message("a").ends_with("to be provisioned") && world.terminating().is_empty());
    world.put(VOLUMES, volume("v", "ReadWriteOnce"));
    world.add(
        CLAIMS,
        [with(
            spec(claim("x", "ReadWriteOnce"), "volumeName", "v"),
            &["status", "phase"],
            json!("Bound"),
        )],
    );
    world.finish_terminations();
    assert_eq!(["a", "b", "c"].map(|name| world.node_of(name)), ["small"; 3]);
}

#[test]
fn each_command_of_a_basic_group_depends_on_the_shared_claim() {
    let mut world = cluster(NO_PROVISIONER);
    world.put(GROUPS, spec(gang(0), "schedulingPolicy", json!({"basic": {}})));
    world.put(VOLUMES, volume("v", "ReadWriteOnce"));
    world.put(CLAIMS, claim("x", "ReadWriteOnce"));
    ["a", "b", "c"].iter().for_each(|name| world.put("pods", member(user(name, "x"))));
    for binds in [1, 2] {
        let decision = world.decide();
        assert_eq!(decision.commands.len(), binds);
        assert!(
            decision
                .commands
                .iter()
                .all(|command| command.writes.iter().any(|write| &*write.key.name == "x"))
        );
        world.apply(decision);
    }
}

#[test]
fn an_unschedulable_pod_visits_no_node_until_its_volumes_change() {
    let mut world = cluster(NO_PROVISIONER);
    world.put(CLAIMS, claim("x", "ReadWriteOnce"));
    world.add("pods", [user("a", "x")]);
    let visits = world.cache.node_visits();
    world.add(CLAIMS, [claim("unrelated", "ReadWriteOnce")]);
    assert_eq!(world.cache.node_visits(), visits);
    world.add(VOLUMES, [volume("v", "ReadWriteOnce")]);
    assert_eq!(world.node_of("a"), "small");
}

#[test]
fn a_new_volume_goes_where_its_driver_has_space() {
    let mut world = cluster("d");
    let driver = object("CSIDriver", "", "d", json!({"storageCapacity": true}));
    world.put("csidrivers.storage.k8s.io", driver);
    let capacity = |node: &str, size: &str| {
        json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "CSIStorageCapacity",
            "metadata": {"namespace": "default", "name": node},
            "storageClassName": "late", "capacity": size,
            "nodeTopology": {"matchLabels": {HOST: node}},
        })
    };
    world.add("csistoragecapacities.storage.k8s.io", [capacity("large", "1023Mi")]);
    world.add(CLAIMS, [claim("x", "ReadWriteOnce")]);
    world.add("pods", [user("a", "x")]);
    assert!(world.refusal("a").contains("2 node(s) did not have enough free storage"));
    world.add("csistoragecapacities.storage.k8s.io", [capacity("small", "1Gi")]);
    assert_eq!(world.nomination("a"), "small");
}

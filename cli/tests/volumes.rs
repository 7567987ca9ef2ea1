//! Volumes in a real cluster: a flex volume that moves between nodes, a block device, and the paths
//! that a log collector reads.
use crate::cluster::Cluster;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use testing::{Need, eventually, require};

const LOOP_DRIVER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/examples/flex/loop");
const BUSYBOX: &str = "/usr/bin/busybox";

fn create(cluster: &Cluster, objects: &[Value]) {
    let file = cluster.path("objects.json");
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    std::fs::write(&file, list.to_string()).expect("writes");
    cluster.kubectl(&["create", "--validate=false", "-f", &file.display().to_string()]);
}

/// A volume with the fields `spec`, and its claim.
fn volume(name: &str, mut spec: Value) -> [Value; 2] {
    spec["accessModes"] = json!(["ReadWriteOnce"]);
    spec["capacity"] = json!({"storage": "1Mi"});
    let claim = json!({
        "accessModes": spec["accessModes"], "resources": {"requests": spec["capacity"]},
        "volumeMode": spec["volumeMode"], "storageClassName": "", "volumeName": name,
    });
    [("PersistentVolume", spec), ("PersistentVolumeClaim", claim)].map(|(kind, spec)| {
        json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
    })
}

/// A pod that runs a script, with `volume` at /data.
fn pod(name: &str, node: &str, mut volume: Value, script: &str) -> Value {
    volume["name"] = "data".into();
    let container = json!({
        "name": "c", "image": "rutter.dev/hello", "command": ["/busybox", "sh", "-ec", script],
        "volumeMounts": [
            {"name": "busybox", "mountPath": "/busybox"}, {"name": "data", "mountPath": "/data"},
        ],
    });
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
        "spec": {
            "nodeName": node, "restartPolicy": "Never", "containers": [container],
            "volumes": [{"name": "busybox", "hostPath": {"path": BUSYBOX}}, volume],
        },
    })
}

fn claim(name: &str) -> Value {
    json!({"persistentVolumeClaim": {"claimName": name}})
}

fn await_log(cluster: &Cluster, pod: &str, text: &str) {
    let kubectl = crate::cluster::any_kubectl();
    eventually(&format!("pod {pod} prints {text}"), || {
        let log = cluster.try_kubectl(&kubectl, &["logs", pod]).stdout;
        String::from_utf8_lossy(&log).contains(text)
    });
}

fn devices_of(image: &Path) -> String {
    let list =
        Command::new("losetup").args(["-n", "-O", "NAME", "--associated"]).arg(image).output();
    String::from_utf8_lossy(&list.expect("losetup runs").stdout).trim().to_owned()
}

#[test]
fn a_volume_on_a_loop_device_moves_to_another_node_after_its_pod_has_ended() {
    if !require(&[Need::Containers, Need::LoopDevices, Need::Busybox]) {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let drivers = dir.path().display().to_string();
    let script = dir.path().join("script");
    let text = format!("#!/bin/sh\nLOOP_DIR={drivers} exec {LOOP_DRIVER} \"$@\"\n");
    std::fs::write(&script, text).expect("writes");
    let driver = dir.path().join("example.com~loop/loop");
    assert!(
        Command::new("install").arg("-D").args([script, driver]).status().expect("runs").success()
    );
    let flags = ["--members", "1", "--nodes", "2", "--volume-plugin-dir", &drivers];
    let mut cluster = Cluster::start(18_130, &flags);
    let get = |cluster: &Cluster, what: &str, path: &str| {
        cluster.kubectl(&["get", what, "-o", &format!("jsonpath={path}")])
    };

    let source = json!({"driver": "example.com/loop", "options": {"mebibytes": "8"}});
    create(&cluster, &volume("disk", json!({"flexVolume": source})));
    let script =
        "echo saved >/data/file; echo written; until [ -e /data/stop ]; do sleep 0.1; done";
    create(&cluster, &[pod("writer", "n1", claim("disk"), script)]);
    await_log(&cluster, "writer", "written");
    let logs = json!({"hostPath": {"path": "/var/log"}});
    let collector = pod("collector", "n1", logs, "cat /data/containers/writer_default_c-*.log");
    create(&cluster, &[collector, pod("reader", "n2", claim("disk"), "cat /data/file")]);
    await_log(&cluster, "collector", "stdout F written");
    eventually("the second pod waits", || {
        get(&cluster, "events", "{.items[*].message}").contains("Multi-Attach error")
    });

    // A restarted agent knows the volume, and releases it.
    cluster.stop();
    cluster.up();
    assert_eq!(get(&cluster, "volumeattachments", "{.items[*].spec.nodeName}"), "n1");
    cluster.kubectl(&["exec", "writer", "--", "/busybox", "touch", "/data/stop"]);
    await_log(&cluster, "reader", "saved");
    let image = dir.path().join("disk.img");
    eventually("nothing stays attached", || {
        let attachments = get(&cluster, "volumeattachments", "{.items[*].spec.nodeName}");
        attachments.is_empty() && devices_of(&image).is_empty()
    });

    check_block_volume(&cluster, &image);
}

#[test]
fn the_mount_options_of_a_directory_are_applied_or_the_pod_is_refused() {
    if !require(&[Need::Containers, Need::Busybox]) {
        return;
    }
    let cluster = Cluster::start(17_373, &["--members", "1"]);
    let dir = cluster.path("data");
    std::fs::create_dir_all(dir.join("inner")).expect("a directory");
    let term =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]});
    let local = |options: &[&str]| {
        json!({
            "local": {"path": dir}, "mountOptions": options,
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        })
    };
    create(&cluster, &volume("guarded", local(&["ro", "noexec"])));
    create(&cluster, &volume("unknown", local(&["uid=7"])));

    // The runtime mounts a read-only volume once more, and a subPath is a mount of its own.
    let script = "/busybox touch /data/file || /busybox grep ' /data ' /proc/mounts";
    let mounts = [("plain", json!({})), ("read-only", json!({"readOnly": true}))];
    for (name, fields) in mounts.into_iter().chain([("sub-path", json!({"subPath": "inner"}))]) {
        let mut pod = pod(name, "n1", claim("guarded"), script);
        for (field, value) in fields.as_object().expect("an object") {
            pod["spec"]["containers"][0]["volumeMounts"][1][field] = value.clone();
        }
        create(&cluster, &[pod]);
        await_log(&cluster, name, "noexec");
        assert!(cluster.kubectl(&["logs", name]).contains("Read-only file system"), "{name}");
    }

    create(&cluster, &[pod("refused", "n1", claim("unknown"), "true")]);
    eventually("the pod is refused", || {
        let messages = cluster.kubectl(&["get", "events", "-o", "jsonpath={.items[*].message}"]);
        messages.contains("cannot have the mount option \"uid=7\"")
    });
}

/// A container that is not privileged writes the device, but cannot change its node.
fn check_block_volume(cluster: &Cluster, image: &Path) {
    assert!(Command::new("losetup").arg("--find").arg(image).status().expect("runs").success());
    let device = devices_of(image);
    // The kernel frees the device when it is no longer open.
    let _open = std::fs::File::open(&device).expect("the device exists");
    Command::new("losetup").args(["--detach", &device]).status().expect("losetup runs");

    let term =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]});
    let spec = json!({
        "local": {"path": device}, "volumeMode": "Block",
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    });
    create(cluster, &volume("block", spec));
    let script = "echo raw >/mnt/disk; chown 0 /mnt/disk && exit; head -c 4 /mnt/disk";
    let mut pod = pod("block", "n1", claim("block"), script);
    let container = &mut pod["spec"]["containers"][0];
    container["volumeMounts"].as_array_mut().expect("a list").pop();
    container["volumeDevices"] = json!([{"name": "data", "devicePath": "/mnt/disk"}]);
    create(cluster, &[pod]);
    await_log(cluster, "block", "raw");
}

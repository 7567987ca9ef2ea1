//! Pods that fill the small disk of a real node in every way that they have.
use crate::cluster::members::tool;
use crate::cluster::{Cluster, rutter, text};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use testing::{Need, eventually, require};

const BUSYBOX: &str = "/usr/bin/busybox";

/// Creates a pod that runs `script` with the volume at /data, and then waits.
fn run(cluster: &Cluster, name: &str, script: &str, mut volume: Value, limits: &Value) {
    volume["name"] = "data".into();
    let script = format!("trap 'exit 1' TERM; {script}; sleep 600 & wait");
    let container = json!({
        "name": "c", "image": "rutter.dev/hello", "command": ["/busybox", "sh", "-c", script],
        "resources": {"limits": limits},
        "volumeMounts": [
            {"name": "busybox", "mountPath": "/busybox"}, {"name": "data", "mountPath": "/data"},
        ],
    });
    let volumes = json!([{"name": "busybox", "hostPath": {"path": BUSYBOX}}, volume]);
    let spec = json!({"restartPolicy": "Never", "containers": [container], "volumes": volumes});
    create(cluster, "Pod", name, &spec);
}

fn create(cluster: &Cluster, kind: &str, name: &str, spec: &Value) {
    let file = cluster.path("object.json");
    let object =
        json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    std::fs::write(&file, object.to_string()).expect("writes");
    cluster.kubectl(&["create", "--validate=false", "-f", &file.display().to_string()]);
}

/// Waits for the pod's phase, and returns its status message.
fn await_phase(cluster: &Cluster, pod: &str, phase: &str) -> String {
    let condition = format!("--for=jsonpath={{.status.phase}}={phase}");
    cluster.kubectl(&["wait", &condition, "--timeout=100s", &format!("pod/{pod}")]);
    cluster.kubectl(&["get", "pod", pod, "-o", "jsonpath={.status.message}"])
}

/// Waits until the node has removed every pod but one, and accepts pods again.
fn await_recovery(cluster: &Cluster, node: &Path) {
    eventually("only one sandbox is left", || {
        (std::fs::read_dir(node.join("sandboxes")).ok()?.count() == 1).then_some(())
    });
    cluster.kubectl(&["wait", "--for=condition=DiskPressure=False", "--timeout=100s", "node/n1"]);
}

/// Unmounts the node's disk.
struct Mount(String);

impl Drop for Mount {
    fn drop(&mut self) {
        // The test's mount namespace ends with it.
        let _ = tool(&["umount", "--lazy", &self.0]);
    }
}

#[test]
fn a_pod_that_fills_the_disk_is_evicted_and_no_other() {
    if !require(&[Need::Containers, Need::Busybox]) {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let node = dir.path().join("home/nodes/n1");
    let images = dir.path().join("images");
    std::fs::create_dir_all(&node).and_then(|()| std::fs::create_dir(&images)).expect("creates");
    let mount = Mount(node.display().to_string());
    tool(&["mount", "-t", "tmpfs", "-o", "size=64m,nr_inodes=2000", "tmpfs", &mount.0])
        .expect("mounts");
    // The built-in image is larger than that disk.
    std::os::unix::fs::symlink(images, node.join("images")).expect("links");
    let flags = ["--members=1", "--disable=ingress", "--eviction-pressure-transition-period=0s"];
    let mut cluster = Cluster::start_in(dir, 18_410, &flags);
    run(&cluster, "innocent", "echo > /data/file", empty_dir(), &json!({}));

    limits_count_all_files(&cluster);
    an_agent_starts_on_a_full_disk(&mut cluster, &node);

    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    create(&cluster, "PersistentVolumeClaim", "small", &claim);
    let claimed = json!({"persistentVolumeClaim": {"claimName": "small"}});
    let bytes = "The node was low on resource: ephemeral-storage. ";
    for (name, script, volume, message) in [
        ("hosts", "cat /dev/zero > /etc/hosts", empty_dir(), bytes),
        ("deleted", "exec 3> /data/f; rm /data/f; cat /dev/zero >&3", empty_dir(), bytes),
        (
            "inodes",
            "cd /data; touch $(seq 2000)",
            empty_dir(),
            "The node was low on resource: inodes",
        ),
        ("ended", "cat /dev/zero > /f; exit 1", empty_dir(), ""),
        ("claim", "dd if=/dev/zero of=/data/f bs=1M count=60", claimed, bytes),
    ] {
        await_recovery(&cluster, &node);
        run(&cluster, name, script, volume, &json!({}));
        let found = await_phase(&cluster, name, "Failed");
        assert!(found.starts_with(message), "{name}: {found}");
    }
    cluster.kubectl(&["delete", "pod/claim", "pvc/small"]);
    await_recovery(&cluster, &node);
    assert_eq!(await_phase(&cluster, "innocent", "Running"), "");

    let metrics = cluster.kubectl(&["get", "--raw", "/api/v1/nodes/n1/proxy/metrics"]);
    assert!(metrics.contains("kubelet_evictions{eviction_signal=\"nodefs.inodesFree\"} 1\n"));
    assert!(metrics.contains("rutter_node_pressure{condition=\"DiskPressure\"} 0\n"));
    images_are_removed_on_request(&cluster);
    // The purge needs the disk, and the removal of the directory needs it gone.
    cluster.stop();
    cluster.rutter(&["purge", "--dir", "home"]);
    drop(mount);
}

fn empty_dir() -> Value {
    json!({"emptyDir": {}})
}

fn limits_count_all_files(cluster: &Cluster) {
    let write = "dd if=/dev/zero bs=1M count=3";
    let long_path = format!(
        "cd /data; d=$(printf %0250d 0); mkdir $d; {write} > $d/f; \
         for level in $(seq 20); do mkdir new; mv $d new; mv new $d; done"
    );
    let evasions = [
        ("long-path", long_path),
        ("termination-log", format!("{write} > /dev/termination-log")),
        ("resolver", format!("{write} > /etc/resolv.conf")),
    ];
    for (name, script) in &evasions {
        run(cluster, name, script, empty_dir(), &json!({"ephemeral-storage": "2Mi"}));
    }
    for (name, _) in evasions {
        assert!(await_phase(cluster, name, "Failed").contains("exceeds the total limit"), "{name}");
    }
}

fn an_agent_starts_on_a_full_disk(cluster: &mut Cluster, node: &Path) {
    run(cluster, "unwatched", "true", empty_dir(), &json!({}));
    await_phase(cluster, "unwatched", "Running");
    let uid = cluster.kubectl(&["get", "pod", "unwatched", "-o", "jsonpath={.metadata.uid}"]);
    cluster.stop();

    let file = node.join(format!("kubelet/pods/{uid}/volumes/kubernetes.io~empty-dir/data/f"));
    let error = std::fs::write(file, vec![1; 64 << 20]).expect_err("the disk is too small");
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    cluster.up();
    assert!(await_phase(cluster, "unwatched", "Failed").contains("The node was low"));
}

fn images_are_removed_on_request(cluster: &Cluster) {
    let root = cluster.path("archive");
    std::fs::create_dir(&root).expect("creates");
    let config = json!({"rootfs": {"diff_ids": []}, "config": {"Cmd": ["/missing"]}});
    let manifest = json!([{"Config": "config.json", "RepoTags": ["own:1", "own:2"], "Layers": []}]);
    std::fs::write(root.join("config.json"), config.to_string()).expect("writes");
    std::fs::write(root.join("manifest.json"), manifest.to_string()).expect("writes");
    let archive = cluster.path("image.tar").display().to_string();
    tool(&[
        "tar",
        "cf",
        &archive,
        "-C",
        &root.display().to_string(),
        "config.json",
        "manifest.json",
    ])
    .expect("packs");
    cluster.rutter(&["image", "load", "--dir", "home", &archive]);
    cluster.kubectl(&["run", "user", "--image=own:1", "--restart=Never"]);
    await_phase(cluster, "user", "Failed");

    for (other, error) in [("own:1", "the pod default/user uses own:1"), ("own:3", "no node has")] {
        let mut command = Command::new(rutter());
        let output = command.args(["image", "remove", "own:2", other, "--dir"]).arg(cluster.home());
        let output = output.output().expect("rutter runs");
        assert!(!output.status.success() && text(&output.stderr).contains(error), "{output:?}");
    }
    let removed = cluster.rutter(&["image", "remove", "--dir", "home", "own:2"]);
    assert_eq!(removed["removed"][0]["node"], "n1");
    let left = cluster.rutter(&["image", "list", "--dir", "home"]);
    assert_eq!(left["images"][0]["names"], json!(["docker.io/library/own:1"]));
}

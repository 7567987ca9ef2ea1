//! Mounts each type of volume inside each other type in a real container.
use crate::runtime_fixture::RuntimeFixture;
use crate::runtimes::{sandbox, shell};
use contracts::runtime::until;
use node::pod::env::Sources;
use node::pod::spec::Pod;
use node::runtime::{ContainerSpec, Runtime};
use node::volume::Volumes as _;
use node_linux::volume::Directory;
use serde_json::{Value, json};
use std::path::Path;

/// Each type of volume, and whether its mount asks for `readOnly`.
fn types(host: &Path) -> [(Value, bool); 8] {
    let name = json!([{"path": "key", "fieldRef": {"fieldPath": "metadata.name"}}]);
    [
        (json!({"configMap": {"name": "m"}}), false),
        (json!({"secret": {"secretName": "s"}}), false),
        (json!({"downwardAPI": {"items": name}}), false),
        (json!({"projected": {"sources": [{"configMap": {"name": "m"}}]}}), false),
        (json!({"emptyDir": {}}), true),
        (json!({"emptyDir": {"medium": "Memory"}}), false),
        (json!({"hostPath": {"path": host}}), false),
        (json!({"persistentVolumeClaim": {"claimName": "c"}}), false),
    ]
}

pub(super) async fn check(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let host = fixture.dir().join("nested");
    std::fs::create_dir(&host).expect("made");
    let uid = format!("nested-{}", std::process::id());
    let types = types(&host);
    let mut declared = Vec::new();
    let mut mounts = Vec::new();
    let mut files = Vec::new();
    for (outer, (volume, read_only)) in types.iter().enumerate() {
        let mut volume = volume.clone();
        volume["name"] = format!("v{outer}").into();
        mounts.push(json!({
            "name": volume["name"], "mountPath": format!("/v{outer}"), "readOnly": read_only,
        }));
        declared.push(volume);
        files.push(format!("/v{outer}/key"));
        for inner in 0..types.len() {
            let path = format!("/v{outer}/in/{inner}");
            mounts.push(json!({"name": format!("v{inner}"), "mountPath": path}));
            files.push(format!("{path}/key"));
        }
        let path = format!("/v{outer}/file");
        mounts.push(json!({"name": "v1", "mountPath": path, "subPath": "key"}));
        files.push(path);
    }
    mounts.push(json!({"name": "v0", "mountPath": "/missing", "subPath": "missing"}));
    mounts.push(json!({"name": "v1", "mountPath": "/missing/in"}));
    files.push("/missing/in/key".into());
    let pod = Pod::read(&json!({
        "metadata": {"name": "p", "namespace": "d", "uid": uid},
        "spec": {"volumes": declared, "containers": [{"name": "c", "volumeMounts": mounts}]},
    }));
    let pod = pod.expect("a pod");

    // Each volume has the file `key` with the text `p`.
    let sources = Sources {
        config_maps: [("m".into(), json!({"kind": "ConfigMap", "data": {"key": "p"}}).into())]
            .into(),
        secrets: [("s".into(), json!({"kind": "Secret", "data": {"key": "cA=="}}).into())].into(),
        published: [("v7".into(), host.clone())].into(),
        ..Sources::default()
    };
    let volumes = Directory::new(fixture.dir());
    let empty = fixture.dir().join(format!("kubelet/pods/{uid}/volumes/kubernetes.io~empty-dir"));
    volumes.make(&pod, &sources).expect("made");
    for dir in [empty.join("v4"), empty.join("v5"), host] {
        std::fs::write(dir.join("key"), "p").expect("writes");
    }

    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let mounts = volumes.mounts(&pod, &pod.spec.containers[0], &[]).expect("mounts");
    let script = format!("cat {} && echo && exec touch /v0/new", files.join(" "));
    let made = runtime.create(&id, ContainerSpec { mounts, ..shell(fixture, "c", &script) }).await;
    runtime.start(&made.expect("creates")).await.expect("starts");
    let done = until(runtime, &uid, "ends", |view| view.containers[0].end.is_some()).await;
    let log = std::fs::read_to_string(&done.containers[0].log).expect("a log");
    runtime.remove_sandbox(&id).await.expect("removes");
    volumes.remove(&uid).and_then(|()| volumes.release()).expect("removes");
    assert!(log.contains(&format!(" F {}\n", "p".repeat(files.len()))), "{log}");
    assert!(log.contains("/v0/new: Read-only file system"), "{log}");
}

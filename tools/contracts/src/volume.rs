//! The contract of `VolumeDriver`. `volumes.rs` runs it on the real driver, and the simulation
//! crate on its own.
use node::pod::spec::Pod;
use node::volume::driver::VolumeDriver;
use serde_json::{Value, json};
use std::path::Path;

/// The storage behind a driver, as a container sees it.
pub trait Storage {
    /// Returns a new driver, as after a restart of the agent.
    fn driver(&self) -> Box<dyn VolumeDriver>;
    fn write(&self, volume: &Path, file: &str);
    /// Whether the volume has the file; `None` if the volume does not exist.
    fn has(&self, volume: &Path, file: &str) -> Option<bool>;
    /// Fills the disk. Returns false if this machine cannot.
    fn fill(&self, volume: &Path) -> bool;
}

pub fn pod(uid: &str) -> Pod {
    let pod = json!({
        "metadata": {"name": uid, "namespace": "d", "uid": uid},
        "spec": {"containers": [{"name": "c"}]},
    });
    Pod::read(&pod).expect("a pod")
}

/// Returns the volumes `a` and `b` of each type: provisioned, `local` and `hostPath`. Their paths
/// are in `dir`.
pub fn directory_volumes(dir: &Path) -> [[Value; 2]; 3] {
    let types = [
        ("rutter.dev/local-path", "local", "Delete"),
        ("", "local", "Recycle"),
        ("", "hostPath", "Recycle"),
    ];
    types.map(|(provisioner, source, policy)| {
        ["a", "b"].map(|name| {
            json!({
                "metadata": {
                    "name": name,
                    "annotations": {"pv.kubernetes.io/provisioned-by": provisioner},
                },
                "spec": {source: {"path": dir.join(name)}, "persistentVolumeReclaimPolicy": policy},
            })
        })
    })
}

/// Takes two empty volumes through their life. Every call goes to a new driver.
pub async fn check(storage: &dyn Storage, [volume, other]: &[Value; 2]) {
    let publish = async |volume, uid| {
        storage.driver().publish(volume, &pod(uid), false).await.expect("it is published")
    };
    let unpublish = async |uid| storage.driver().unpublish(uid).await.expect("it is unpublished");
    assert!(storage.driver().supports(volume));
    assert!(!storage.driver().supports(&json!({"spec": {"csi": {"driver": "unknown.example"}}})));
    storage.driver().reclaim(volume).await.expect("a volume that no pod has used can be reclaimed");

    let mut bound = volume.clone();
    bound["spec"]["claimRef"] = json!({"uid": "recovered"});
    check_recovered_claim(storage, &bound).await;
    let is_recycled = volume["spec"]["persistentVolumeReclaimPolicy"] == "Recycle";
    if is_recycled {
        check_lost_claim(storage, volume).await;
    }

    let path = publish(volume, "first").await;
    let other_path = publish(other, "neighbor").await;
    storage.write(&path, "data");
    storage.write(&other_path, "other");
    assert_eq!(publish(volume, "first").await, path, "publishing is idempotent");
    assert_eq!(storage.has(&other_path, "data"), Some(false), "volumes are separate");
    assert_eq!(
        storage.has(&publish(volume, "second").await, "data"),
        Some(true),
        "pods share a volume"
    );
    unpublish("first").await;
    assert!(storage.driver().reclaim(volume).await.is_err(), "the second pod still uses it");
    for uid in ["second", "second", "unknown"] {
        unpublish(uid).await;
    }
    assert_eq!(storage.driver().pods(), ["neighbor"]);
    let mut retained = volume.clone();
    retained["spec"]["persistentVolumeReclaimPolicy"] = "Retain".into();
    assert!(storage.driver().reclaim(&retained).await.is_err());
    assert_eq!(
        storage.has(&publish(volume, "third").await, "data"),
        Some(true),
        "the data outlives its pods"
    );

    storage.driver().check(volume).await.expect("succeeds");
    if storage.fill(&path) {
        let problem =
            storage.driver().check(volume).await.expect_err("the disk is full").to_string();
        assert!(problem.contains("the disk is full"), "{problem}");
        // A restarted agent publishes the volumes of running pods again.
        publish(volume, "third").await;
    }

    unpublish("third").await;
    for _ in 0..2 {
        storage
            .driver()
            .reclaim(volume)
            .await
            .expect("reclaiming is idempotent, and needs no space");
    }
    assert_eq!(storage.has(&path, "data"), is_recycled.then_some(false));
    assert_eq!(storage.has(&other_path, "other"), Some(true));
}

/// The files of a claim that a recovery has lost do not reach the volume's next claim.
async fn check_lost_claim(storage: &dyn Storage, volume: &Value) {
    let [lost, next] = ["lost", "next"].map(|uid| {
        let mut bound = volume.clone();
        bound["spec"]["claimRef"] = json!({"uid": uid});
        bound
    });
    let publish = async |volume| storage.driver().publish(volume, &pod("p"), false).await;
    storage.write(&publish(&lost).await.expect("it is published"), "private");
    storage.driver().unpublish("p").await.expect("it is unpublished");

    let error = publish(&next).await.expect_err("the volume was not recycled");
    assert!(error.to_string().contains("files of another claim"), "{error}");
    storage.driver().reclaim(&next).await.expect("it is reclaimed");
    let error = publish(&lost).await.expect_err("its data is gone");
    assert!(error.to_string().contains("was recycled"), "{error}");
}

/// A claim that a recovery brings back gets its data or an error, but no empty directory.
async fn check_recovered_claim(storage: &dyn Storage, volume: &Value) {
    let publish = async || storage.driver().publish(volume, &pod("p"), false).await;
    let delete = async || {
        storage.driver().unpublish("p").await.expect("it is unpublished");
        storage.driver().reclaim(volume).await.expect("it is reclaimed");
    };
    storage.write(&publish().await.expect("it is published"), "old");
    delete().await;

    if volume["spec"]["persistentVolumeReclaimPolicy"] == "Recycle" {
        let error = publish().await.expect_err("its data is gone");
        assert!(error.to_string().contains("was recycled"), "{error}");
    } else {
        assert_eq!(storage.has(&publish().await.expect("it comes back"), "old"), Some(true));
        delete().await;
    }
}

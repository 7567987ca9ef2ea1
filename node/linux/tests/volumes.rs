//! Tests the driver of local volumes: the contract, `fsGroup`, container mounts, and what it
//! refuses to delete.
use api::kinds::core::persistent_volume::{DELETED_DATA_KEPT, RESTORED};
use api::volume_binding::local_path::KEEP_DELETED_DATA;
use contracts::volume::{Storage, directory_volumes, pod};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use node::pod::env::Sources;
use node::volume::Volumes as _;
use node::volume::driver::{Purge, VolumeDriver};
use node_linux::volume::Directory;
use node_linux::volume::local::LocalDriver;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use testing::{Need, require_for};

const DISK_BYTES: usize = 1 << 20;
const NOBODY: u32 = 65_534;

/// A directory with the agent's directory and the static volumes `a` and `b`. With root, it is a
/// small file system.
struct Disk {
    dir: tempfile::TempDir,
}

fn mount_tmpfs(path: &Path) -> bool {
    mount(
        Some("tmpfs"),
        path,
        Some("tmpfs"),
        MsFlags::empty(),
        Some(format!("size={DISK_BYTES}").as_str()),
    )
    .is_ok()
}

impl Disk {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        if Need::Mounts.is_met() {
            assert!(mount_tmpfs(dir.path()));
        }
        for name in ["agent", "a", "b"] {
            fs::create_dir(dir.path().join(name)).expect("a directory");
        }
        Self { dir }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(self.dir.path(), MntFlags::MNT_DETACH);
    }
}

impl Storage for Disk {
    fn driver(&self) -> Box<dyn VolumeDriver> {
        Box::new(LocalDriver::new(&self.dir.path().join("agent")))
    }

    /// Writes a read-only directory with a file, which is harder to delete than a file.
    fn write(&self, volume: &Path, file: &str) {
        let dir = volume.join(file);
        fs::create_dir(&dir)
            .and_then(|()| fs::write(dir.join("file"), "text"))
            .expect("the volume is writable");
        fs::set_permissions(dir, Permissions::from_mode(0o500)).expect("the mode is set");
    }

    fn has(&self, volume: &Path, file: &str) -> Option<bool> {
        volume.exists().then(|| volume.join(file).join("file").exists())
    }

    fn fill(&self, volume: &Path) -> bool {
        require_for("a full disk", &[Need::Mounts])
            && fs::write(volume.join("large"), vec![1; 2 * DISK_BYTES]).is_err()
    }
}

#[tokio::test]
async fn provisioned_local_and_host_path_volumes_pass_the_contract() {
    for index in 0..3 {
        let disk = Disk::new();
        contracts::volume::check(&disk, &directory_volumes(disk.dir.path())[index]).await;
    }
}

#[tokio::test]
async fn a_deleted_volume_comes_back_until_it_is_purged() {
    let disk = Disk::new();
    let driver = disk.driver();
    let [[volume, _], ..] = directory_volumes(disk.dir.path());
    let mut restored = volume.clone();
    restored["metadata"]["annotations"][RESTORED] = "n1".into();
    let delete = async || {
        driver.unpublish("p").await.expect("it is unpublished");
        driver.reclaim(&volume).await.expect("it is deleted");
    };
    let path = driver.publish(&volume, &pod("p"), false).await.expect("it is published");
    let wanted = BTreeSet::from([volume["metadata"]["name"].as_str().expect("a name").to_owned()]);
    let unwanted = BTreeSet::new();
    let tomorrow = rt::wall() + 2 * DELETED_DATA_KEPT;

    for purge in [Purge::Due(tomorrow), Purge::Shortage] {
        disk.write(&path, "data");
        delete().await;
        assert!(!driver.purge_oldest(Purge::Due(rt::wall()), &unwanted), "it has not expired");
        assert!(!driver.purge_oldest(purge, &wanted), "it is restored");
        driver.publish(&restored, &pod("p"), false).await.expect("it comes back");
        assert_eq!(disk.has(&path, "data"), Some(true));

        delete().await;
        assert!(driver.purge_oldest(purge, &unwanted));
        let kept = fs::read_dir(path.with_file_name(".deleted")).expect("the directory exists");
        assert_eq!(kept.count(), 0);
        let error = driver.publish(&restored, &pod("p"), false).await.expect_err("it is gone");
        assert!(error.to_string().contains("no longer has its data"), "{error}");
        driver.publish(&volume, &pod("p"), false).await.expect("a new volume starts empty");
    }
}

#[tokio::test]
async fn a_recovered_claim_gets_its_data_although_the_removal_was_not_recorded() {
    let disk = Disk::new();
    let driver = disk.driver();
    let [[mut volume, _], ..] = directory_volumes(disk.dir.path());
    volume["metadata"]["name"] = "pvc-1".into();
    volume["spec"]["local"]["path"] = "/storage/pvc-1".into();
    volume["spec"]["claimRef"]["uid"] = "1".into();
    let path = driver.publish(&volume, &pod("p"), false).await.expect("it is published");
    fs::write(path.join("data"), "").expect("writes");
    driver.unpublish("p").await.expect("it is unpublished");
    driver.reclaim(&volume).await.expect("it is reclaimed");

    let agent = path.ancestors().nth(2).expect("the agent's directory");
    fs::remove_file(agent.join("reclaimed/1")).expect("removes");
    driver.publish(&volume, &pod("p"), false).await.expect("it comes back");
    assert!(path.join("data").exists());
}

#[tokio::test]
async fn a_volume_that_keeps_no_deleted_data_is_removed_at_once() {
    let disk = Disk::new();
    let driver = disk.driver();
    let [[mut volume, _], ..] = directory_volumes(disk.dir.path());
    volume["metadata"]["annotations"][KEEP_DELETED_DATA] = "false".into();
    let path = driver.publish(&volume, &pod("p"), false).await.expect("it is published");
    disk.write(&path, "data");

    driver.unpublish("p").await.expect("it is unpublished");
    driver.reclaim(&volume).await.expect("it is deleted");
    assert!(!path.exists() && !path.with_file_name(".deleted").exists());
}

#[test]
fn the_contract_holds_without_root() {
    let disk = Disk::new();
    if require_for("the contract as another user", &[Need::Mounts]) {
        let mut test = std::process::Command::new("/proc/self/exe");
        test.arg("volumes_pass_the_contract")
            .env("TMPDIR", disk.dir.path())
            .uid(NOBODY)
            .gid(NOBODY);
        let output = test.output().expect("the test starts");
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    }
}

#[tokio::test]
async fn an_fs_group_applies_once_for_each_pod_and_follows_no_symlink() {
    let disk = Disk::new();
    if !require_for("fsGroup", &[Need::Mounts]) {
        return;
    }
    let driver = disk.driver();
    let [_, [local, _], [host_path, _]] = directory_volumes(disk.dir.path());
    let data = disk.dir.path().join("a/data");
    let outside = disk.dir.path().join("b");
    disk.write(&disk.dir.path().join("a"), "data");
    symlink(&outside, data.join("link")).expect("a symlink");
    for (volume, uid, policy, read_only, changes) in [
        (&host_path, "1", "Always", false, false),
        (&local, "2", "Always", true, false),
        (&local, "3", "OnRootMismatch", false, true),
        (&local, "4", "OnRootMismatch", false, false),
        (&local, "5", "Always", false, true),
        (&local, "5", "Always", false, false),
    ] {
        for old in driver.pods().iter().filter(|old| *old != uid) {
            driver.unpublish(old).await.expect("it is unpublished");
        }
        fs::set_permissions(&data, Permissions::from_mode(0o700)).expect("the mode is set");
        let mut pod = pod(uid);
        pod.spec.security_context.fs_group = Some(77);
        pod.spec.security_context.fs_group_change_policy = policy.into();
        driver.publish(volume, &pod, read_only).await.expect("it is published");
        assert_eq!(
            data.metadata().expect("it exists").mode() & 0o7777,
            if changes { 0o2770 } else { 0o700 },
            "{uid}"
        );
    }
    assert_eq!(
        [data.join("file"), outside].map(|path| path.metadata().expect("it exists").gid()),
        [77, 0]
    );
}

#[tokio::test]
async fn a_container_mounts_a_sub_path_read_only_and_the_data_outlives_the_pod() {
    let disk = Disk::new();
    let mut pod = pod("u");
    let claim =
        json!([{"name": "v", "persistentVolumeClaim": {"claimName": "c", "readOnly": true}}]);
    let mounts = json!([
        {"name": "v", "mountPath": "/all"},
        {"name": "v", "mountPath": "/part", "subPath": "data"},
    ]);
    pod.spec.volumes = serde_json::from_value(claim).expect("volumes");
    pod.spec.containers[0].volume_mounts = serde_json::from_value(mounts).expect("mounts");
    let path = disk
        .driver()
        .publish(&directory_volumes(disk.dir.path())[0][0], &pod, true)
        .await
        .expect("a path");
    disk.write(&path, "data");
    let volumes = Directory::new(&disk.dir.path().join("agent"));
    let sources =
        Sources { published: [("v".to_owned(), path.clone())].into(), ..Sources::default() };
    volumes
        .make(&pod, &sources)
        .and_then(|()| volumes.make(&pod, &Sources::default()))
        .expect("set up and refreshed");
    let mounts = volumes.mounts(&pod, &pod.spec.containers[0], &[]).expect("mounts");
    assert!(mounts[0].source == path && mounts[1].source.join("file").exists());
    assert!(mounts.iter().all(|mount| mount.read_only));
    volumes.remove("u").expect("the pod is removed");
    assert_eq!(disk.has(&path, "data"), Some(true));
}

#[tokio::test]
async fn reclaiming_deletes_nothing_outside_the_volume() {
    let disk = Disk::new();
    let driver = disk.driver();
    let [[provisioned, _], [mut local, _], _] = directory_volumes(disk.dir.path());
    let refused = async |volume: &serde_json::Value, expected: &str| {
        let error = driver.reclaim(volume).await.expect_err(expected);
        assert!(error.to_string().contains(expected), "{error}");
    };
    // The provisioned volume names this path, but the driver uses its own root.
    let outside = disk.dir.path().join("a");
    disk.write(&outside, "data");
    let path = driver.publish(&provisioned, &pod("u"), false).await.expect("a path");
    driver.unpublish("u").await.expect("it is unpublished");
    symlink(&outside, path.join("link")).expect("a symlink");
    local["spec"]["persistentVolumeReclaimPolicy"] = "Delete".into();
    refused(&local, "only provisioned volumes").await;
    local["spec"]["persistentVolumeReclaimPolicy"] = "Recycle".into();
    for (target, expected) in [
        (&*path.join("link"), "symlink"),
        (disk.dir.path(), "belongs to the system or to the agent"),
    ] {
        local["spec"]["local"]["path"] = json!(target);
        refused(&local, expected).await;
    }
    fs::create_dir_all(path.join("d/".repeat(3 * node_linux::limits::VOLUME_DEPTH_MAX)))
        .expect("a deep tree");
    disk.write(&path, "disk");
    if require_for("a mount in a volume", &[Need::Mounts]) && mount_tmpfs(&path.join("disk")) {
        refused(&provisioned, "another file system").await;
        umount2(&path.join("disk"), MntFlags::MNT_DETACH).expect("it is unmounted");
    }
    driver.reclaim(&provisioned).await.expect("succeeds");
    assert_eq!((path.exists(), disk.has(&outside, "data")), (false, Some(true)));
}

#[tokio::test]
async fn a_volume_whose_disk_is_missing_is_neither_replaced_nor_reported_as_reclaimed() {
    for index in 0..2 {
        let disk = Disk::new();
        let driver = disk.driver();
        let volume = &directory_volumes(disk.dir.path())[index][0];
        let path = driver.publish(volume, &pod("old"), false).await.expect("a path");
        driver.unpublish("old").await.expect("it is unpublished");
        fs::remove_dir(&path).expect("it is empty");
        for result in [
            driver.publish(volume, &pod("new"), false).await.map(drop),
            driver.reclaim(volume).await,
        ] {
            assert!(result.is_err_and(|error| {
                error.to_string().ends_with("create the directory on the node, or mount its disk")
            }));
        }
        fs::create_dir(&path).expect("a directory");
        driver.reclaim(volume).await.expect("succeeds");
    }
}

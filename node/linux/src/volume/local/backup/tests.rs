//! Neither a pod nor a backup makes the node read or write outside a volume.
use super::*;
use messages::volume_copy::{FileEntry, FilePart, FilePiece};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

fn volume() -> Value {
    json!({
        "metadata": {"name": "pvc-1", "annotations": {
            "pv.kubernetes.io/provisioned-by": "rutter.dev/local-path",
            "volume.kubernetes.io/selected-node": "n1",
        }},
        "spec": {"local": {"path": "/any/pvc-1"}},
    })
}

async fn entries(driver: &LocalDriver) -> Vec<FileEntry> {
    let page = driver.serve(CopyStep::Entries { copy: 1, from: 0 }).await.expect("a page");
    serde_json::from_slice(&page).expect("entries")
}

async fn read(driver: &LocalDriver, path: &str) -> Vec<u8> {
    let entries = entries(driver).await;
    let entry = entries.iter().position(|entry| entry.path == path).expect("it is listed");
    let pieces = vec![FilePiece { entry, offset: 0, bytes: entries[entry].size }];
    driver.serve(CopyStep::Read { copy: 1, pieces }).await.expect("reads")
}

fn part(path: &str, mode: u32, link: Option<&Path>) -> FilePart {
    let link = link.map(|link| link.display().to_string());
    let entry = FileEntry { path: path.into(), mode, link, ..FileEntry::default() };
    FilePart { entry, offset: 0, content: String::new() }
}

#[tokio::test]
async fn a_link_that_replaces_a_directory_gives_no_file_of_the_machine() {
    let dir = tempfile::tempdir().expect("a directory");
    let driver = LocalDriver::new(dir.path());
    let own = driver.root.join("pvc-1/inner");
    for (folder, text) in [(&own, "tenant"), (&dir.path().join("machine"), "secret")] {
        fs::create_dir_all(folder).expect("creates");
        fs::write(folder.join("key"), text).expect("writes");
    }
    driver.serve(CopyStep::List { copy: 1, volume: volume() }).await.expect("lists");

    fs::rename(&own, dir.path().join("aside")).expect("moves");
    symlink(dir.path().join("machine"), &own).expect("links");
    assert_eq!(read(&driver, "inner/key").await, [0; 6]);

    fs::remove_file(&own).expect("removes");
    fs::rename(dir.path().join("aside"), &own).expect("moves");
    driver.serve(CopyStep::Capture { copies: vec![1] }).await.expect("captures");
    fs::write(own.join("key"), "later!").expect("writes");
    assert_eq!(read(&driver, "inner/key").await, b"tenant");
}

#[tokio::test]
async fn a_restore_writes_neither_through_a_link_nor_over_a_volume() {
    let dir = tempfile::tempdir().expect("a directory");
    let driver = LocalDriver::new(dir.path());
    let put = |copy, parts| driver.serve(CopyStep::Put { copy, volume: volume(), parts });
    let top = || part("", 0o040_755, None);
    put(1, vec![top(), part("out", 0o120_777, Some(dir.path()))]).await.expect("puts");
    for path in ["out/escaped", "../escaped", "out"] {
        assert!(put(1, vec![part(path, 0o100_644, None)]).await.is_err(), "{path}");
    }
    assert!(put(1, vec![part("second", 0o100_644, Some(Path::new("/etc/passwd")))]).await.is_err());
    assert!(!dir.path().join("escaped").exists());

    driver.serve(CopyStep::Commit { copy: 1 }).await.expect("commits");
    assert!(driver.root.join("pvc-1/out").is_symlink());
    let refusal = put(2, vec![top()]).await.expect_err("it has files");
    assert!(refusal.to_string().contains("files of its own"), "{refusal}");
}

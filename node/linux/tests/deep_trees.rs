//! The agent removes the directories of a pod or an image however deeply they are nested.
use crate::runtime_fixture::binary;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, mkdirat};
use node::runtime::Runtime as _;
use node::volume::Volumes as _;
use node_linux::image::store::ImageStore;
use node_linux::network::bridge::Bridge;
use node_linux::runtime::embedded::Embedded;
use node_linux::shim::protocol::{CONTAINERS, Engine};
use node_linux::volume::Directory;
use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;

/// Creates 50,000 levels in the new directory `top`.
fn nest(top: &Path) {
    std::fs::create_dir_all(top).expect("a directory");
    let mut parent = OwnedFd::from(std::fs::File::open(top).expect("opens"));
    for _ in 0..50_000 {
        mkdirat(&parent, "d", Mode::S_IRWXU).expect("a directory");
        parent = openat(&parent, "d", OFlag::O_PATH, Mode::empty()).expect("opens");
    }
}

/// Memory is much faster than a disk that discards the block of each directory.
fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a directory")
}

#[test]
fn a_volume_of_50000_levels_is_removed() {
    let dir = scratch();
    let home = dir.path().join("kubelet/pods/uid");
    nest(&home.join("volumes/kubernetes.io~empty-dir/cache"));
    Directory::new(dir.path()).remove("uid").expect("removes");
    assert!(!home.exists());
}

#[test]
fn an_unused_layer_of_50000_levels_is_removed() {
    let dir = scratch();
    let images = ImageStore::open(dir.path(), &binary()).expect("opens");
    nest(&dir.path().join("layers").join("0123456789abcdef".repeat(4)));
    assert_eq!(images.remove_unused(|| Ok(BTreeSet::new())).expect("removes"), 1);
    assert_eq!(std::fs::read_dir(dir.path().join("coming")).expect("lists").count(), 0);
}

#[tokio::test]
async fn a_sandbox_with_a_writable_layer_of_50000_levels_is_removed() {
    let dir = scratch();
    let images = Arc::new(ImageStore::open(&dir.path().join("images"), &binary()).expect("opens"));
    let network = Arc::new(Bridge::new(dir.path(), "deep", "deep"));
    let runtime =
        Embedded::open(dir.path(), &binary(), Engine::Process, images, network, vec![]).await;
    let home = dir.path().join("sandboxes/pod");
    nest(&home.join(CONTAINERS).join("pod.container/upper"));

    runtime.expect("opens").remove_sandbox("pod").await.expect("removes");
    assert!(!home.exists());
}

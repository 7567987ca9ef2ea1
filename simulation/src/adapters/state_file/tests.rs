//! The contract test of `StateFile`, over the real and the simulated implementation.
#![allow(clippy::disallowed_methods, reason = "the test fills a real file system")]
use super::SimulatedStateFile;
use node::state_file::{DiskStateFile, StateFile};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

/// `open` acts as a restart of the agent. `fill` fills the disk, and returns whether it could.
async fn check_contract<F: StateFile>(open: impl Fn() -> F, fill: impl FnOnce() -> bool) {
    assert_eq!((open().read().await, open().remove().await), (Ok(None), Ok(())));
    for content in [vec![0xff; 100_000], Vec::new(), b"last".to_vec()] {
        assert_eq!(open().replace(content.clone()).await, Ok(()));
        assert_eq!(open().read().await, Ok(Some(content)));
    }
    if fill() {
        let error = open().replace(vec![1; 100_000]).await.expect_err("the disk is full");
        assert!(error.contains("state") && error.contains("No space left"), "{error}");
        assert_eq!(open().read().await, Ok(Some(b"last".to_vec())));
    }
    assert_eq!((open().remove().await, open().read().await), (Ok(()), Ok(None)));
}

#[tokio::test]
async fn simulated() {
    let file = SimulatedStateFile::default();
    let fill = || {
        file.lock().full = true;
        true
    };
    check_contract(|| file.clone(), fill).await;
}

#[tokio::test]
async fn disk() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path();
    let run = |command: &mut Command| {
        command.arg(dir).output().is_ok_and(|output| output.status.success())
    };
    let small = run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=256k", "tmpfs"]));
    if !small {
        eprintln!("SKIPPED the full disk: mounting a tmpfs needs root");
    }
    let fill = || {
        let modes =
            std::fs::read_dir(dir).expect("lists").flatten().flat_map(|entry| entry.metadata());
        assert_eq!(
            modes.map(|file| file.permissions().mode() & 0o777).collect::<Vec<_>>(),
            [0o600]
        );
        std::fs::write(dir.join("filler"), vec![0; 200_000]).expect("writes");
        small
    };
    check_contract(|| DiskStateFile::new(dir), fill).await;
    assert_eq!(std::fs::read_dir(dir).expect("lists").count(), 1, "only the filler remains");
    assert!(!small || run(&mut Command::new("umount")));
}

//! Runs the contract test of `StateFile` on a real disk.
#![allow(clippy::disallowed_methods, reason = "the test fills a real file system")]
use contracts::state_file::check_contract;
use node_linux::state_file::DiskStateFile;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use testing::{Need, require_for};

#[tokio::test]
async fn disk_state_file_passes_the_contract() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path();
    let run = |command: &mut Command| {
        command.arg(dir).output().is_ok_and(|output| output.status.success())
    };
    let small = require_for("the full disk", &[Need::Mounts]);
    if small {
        assert!(run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=256k", "tmpfs"])));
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

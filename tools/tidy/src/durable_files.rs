//! A file that is renamed without a sync may be empty after a power loss.
use crate::read;
use crate::repository::{assert_none, code_of, crate_folders, production_sources, relative};

/// The files that rename without `rt::durable`, and why they may.
const ALLOWED: [(&str, &str); 11] = [
    ("cli/src/commands/backup/staging.rs", "only the restic that runs next reads the files"),
    ("control/src/member/audit.rs", "rotates a log"),
    ("lib/rt/src/durable.rs", "is the durable function"),
    ("node/ingress/src/external.rs", "writes its configuration at each start"),
    ("node/linux/src/image/garbage_collection.rs", "renames what it deletes"),
    ("node/linux/src/runtime/cri/log_rotation.rs", "rotates a log"),
    ("node/linux/src/shim/log.rs", "rotates a log"),
    ("node/linux/src/tree.rs", "renames what it deletes"),
    ("node/linux/src/volume/atomic_writer.rs", "compares the content at each start"),
    ("node/linux/src/volume/empty_dir.rs", "renames an empty directory"),
    ("store/src/disk/real.rs", "implements `Disk`, which the simulator replaces"),
];

#[test]
fn files_are_replaced_durably() {
    let folders = crate_folders().into_iter().filter(|folder| !folder.starts_with("tools/"));
    let sources = folders.flat_map(|folder| production_sources(&folder));
    let renaming = sources.filter(|path| code_of(&read(path)).contains("fs::rename("));
    let mut found: Vec<String> = renaming.map(|path| relative(&path)).collect();
    found.retain(|path| ALLOWED.iter().all(|(allowed, _)| allowed != path));
    assert_none(&found, "use rt::durable");
}

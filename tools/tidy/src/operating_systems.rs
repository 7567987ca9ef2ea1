//! Few modules may know the operating system, so that the program for macOS differs little from the
//! one that the tests run. A path below `/proc` counts too, because it compiles everywhere.
use crate::read;
use crate::repository::{assert_none, code_of, crate_folders, production_sources, relative};

const SIGNS: [&str; 4] = ["target_os", "is_linux()", "\"/proc", "\"/sys/"];

/// The beginnings of the paths that may have such a sign, and what differs there.
const ALLOWED: [(&str, &str); 17] = [
    ("cli/src/commands.rs", "lists the commands that need Linux"),
    ("cli/src/commands/cloud/", "belongs to such a command"),
    ("cli/src/commands/control/backups.rs", "belongs to such a command"),
    ("cli/src/commands/image.rs", "the images of nodes exist only on Linux"),
    ("cli/src/commands/up/ranges.rs", "belongs to a command that runs servers"),
    ("cli/src/flags.rs", "lists the flags of nodes"),
    ("cli/src/lib.rs", "allows the code that only those commands use"),
    ("cli/src/os", "the commands that need Linux, the allocator and the browser"),
    ("control/src/directory/databases.rs", "only Linux has RocksDB"),
    ("lib/grpc/src/socket.rs", "long paths of sockets"),
    ("lib/link/src/steering.rs", "the members' own socket"),
    ("lib/rt/src/os.rs", "thread priorities, and the sync of a file system"),
    ("lib/rt/src/process.rs", "without /proc, the metrics of the process are absent"),
    ("lib/testbed/src/supervisor", "finds the processes of a test"),
    ("node/ingress/src/external.rs", "runs only in a pod"),
    ("node/linux/", "is built only for Linux"),
    ("store/src/disk/real.rs", "the reserve of disk space"),
];

#[test]
fn few_modules_know_the_operating_system() {
    let folders = crate_folders().into_iter().filter(|folder| !folder.starts_with("tools/"));
    let sources = folders.flat_map(|folder| production_sources(&folder));
    let knowing = sources.filter(|path| {
        let code = code_of(&read(path));
        SIGNS.iter().any(|sign| code.contains(sign))
    });
    let mut found: Vec<String> = knowing.map(|path| relative(&path)).collect();
    for (allowed, _) in ALLOWED {
        assert!(found.iter().any(|path| path.starts_with(allowed)), "remove {allowed} from here");
    }
    found.retain(|path| ALLOWED.iter().all(|(allowed, _)| !path.starts_with(allowed)));
    assert_none(&found, "use a portable call, or move the difference into a module named `os`");
}

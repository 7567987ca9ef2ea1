//! Crates import only lower layers, pure crates stay pure, and each dependency has a reason.
use crate::repository::{
    assert_none, code_lines, code_of, crate_folders, crate_sources, names, relative, sources,
};
use crate::{read, root};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The folder of each crate, and the lower crates that it may import.
const MAY_IMPORT: &[(&str, &str)] = &[
    ("lib/model", ""),
    ("lib/rt", "model"),
    ("lib/pki", "model rt"),
    ("lib/messages", "model"),
    ("lib/symptoms", "model"),
    ("lib/link", "model rt pki messages"),
    ("lib/https", "model rt"),
    ("lib/grpc", "rt https"),
    ("lib/client", "model api rt https"),
    ("lib/loopback", "model api rt https pki"),
    ("lib/cel", ""),
    ("api", "model cel"),
    ("store", "model"),
    ("consensus", "model rt store link"),
    ("console", "rt"),
    ("scheduler", "model api store"),
    ("controllers", "model api store"),
    ("lib/reconciler", "model api store scheduler controllers"),
    ("lib/feed", "model api store controllers messages"),
    ("lib/recorder", "model api rt client store consensus"),
    ("cloud", "model api rt https grpc store scheduler controllers"),
    ("debugger", "model api store scheduler controllers reconciler symptoms"),
    ("node", "model api rt https grpc link pki messages symptoms"),
    ("node/ingress", "model api rt https client symptoms"),
    ("node/linux", "model api rt https grpc link pki messages node"),
    ("apiserver", "model cel api rt messages https store consensus debugger"),
    (
        "control",
        "model api rt https store link consensus apiserver scheduler controllers debugger \
         pki messages reconciler feed cloud",
    ),
    (
        "simulation",
        "model api rt store link consensus apiserver control node node-ingress scheduler \
         controllers debugger pki reconciler cloud client messages recorder",
    ),
    ("lib/testbed", "model api rt https client loopback store debugger recorder node control"),
    (
        "cli",
        "model api rt https client store link debugger console control node node-ingress \
         node-linux simulation pki messages cloud recorder loopback testbed symptoms",
    ),
    (
        "tools/bench",
        "model api rt grpc client store link pki messages debugger control node node-linux cli",
    ),
    ("tools/inputs", "api"),
    ("tools/contracts", "api rt node node-ingress"),
    ("tools/testing", "rt"),
];

/// Libraries without I/O that every pure crate may use.
const PURE_LIBRARIES: [&str; 6] =
    ["base64", "data-encoding", "ipnet", "parking_lot", "percent-encoding", "thiserror"];

/// The libraries that each pure crate may use. None of them reads a clock, a random number, a file
/// or a socket.
const PURE_CRATES: [(&str, &[&str]); 11] = [
    ("lib/symptoms", &[]),
    ("lib/messages", &["serde", "serde_json", "bytes", "blake3", "flate2"]),
    ("lib/feed", &["serde", "serde_json", "bytes"]),
    ("lib/reconciler", &["serde_json"]),
    (
        "lib/model",
        &[
            "serde",
            "serde_json",
            "rkyv",
            "bytes",
            "blake3",
            "crc32c",
            "encoding_rs",
            "jiff",
            "linkme",
        ],
    ),
    ("lib/cel", &["serde_json", "cel-interpreter", "regex-syntax", "semver"]),
    (
        "api",
        &[
            "serde",
            "serde_json",
            "libyaml-safer",
            "json-patch",
            "regex",
            "rkyv",
            "prost",
            "bytes",
            "blake3",
            "sha2",
            "jiff",
        ],
    ),
    (
        "store",
        &[
            "arc-swap",
            "bytes",
            "blake3",
            "crc32c",
            "zstd-safe",
            "imbl",
            "rkyv",
            "serde",
            "serde_json",
            "tracing",
            "rocksdb",
            "nix",
            "loom",
        ],
    ),
    ("scheduler", &["serde", "serde_json", "blake3"]),
    ("controllers", &["serde", "serde_json", "blake3", "thiserror"]),
    ("debugger", &["serde", "serde_json", "strsim"]),
];

/// Each library that does I/O, and the one crate that imports it.
const LIBRARY_OWNERS: [(&str, &[&str]); 7] = [
    ("openraft", &["consensus"]),
    ("rocksdb", &["store"]),
    ("quinn", &["lib/link"]),
    ("rtnetlink", &["node/linux"]),
    ("tonic", &["lib/grpc"]),
    ("dashmap", &["apiserver"]),
    ("loom", &["store"]),
];

/// The dependencies of a crate: `[dependencies]` and its target and optional forms; not
/// `[dev-dependencies]`.
fn dependencies(name: &str) -> BTreeSet<String> {
    let manifest = root().join(name).join("Cargo.toml");
    dependency_lines(&manifest, false).into_iter().map(|(name, _)| name).collect()
}

/// Each line of a manifest's section of dependencies: the name, and the line.
fn dependency_lines(manifest: &Path, dev: bool) -> Vec<(String, String)> {
    let mut section = String::new();
    let mut found = Vec::new();
    for line in read(manifest).lines() {
        let line = line.trim();
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']).to_owned();
        } else if section.ends_with("dependencies")
            && (dev || !section.ends_with("dev-dependencies"))
            && line.starts_with(char::is_alphabetic)
            && let Some(end) = line.find(['.', '=', ' '])
        {
            found.push((line[..end].to_owned(), line.to_owned()));
        }
    }
    found
}

#[test]
fn pure_crates_do_no_io() {
    for (name, may) in PURE_CRATES {
        for dependency in dependencies(name) {
            let ours = folder_of(&dependency).is_some();
            assert!(
                ours || may.contains(&dependency.as_str())
                    || PURE_LIBRARIES.contains(&dependency.as_str()),
                "{name} is pure: it must not depend on {dependency}"
            );
        }
        for path in sources(&root().join(name).join("src")) {
            // The disk's contract test needs real threads.
            let allowed = name == "store"
                && (path.ends_with("disk/real.rs") || path.ends_with("disk/contract_tests.rs"))
                || path.ends_with("tests.rs")
                || path.components().any(|c| c.as_os_str() == "checkpoint");
            for banned in ["std::fs", "std::net", "std::process", "std::env", "std::thread"] {
                // The question whether a test is already failing starts no thread.
                let code = code_of(&read(&path)).replace("std::thread::panicking", "");
                assert!(
                    allowed || !code.contains(banned),
                    "{}: a pure crate must not use {banned}",
                    path.display()
                );
            }
        }
    }
}

#[test]
fn every_dependency_has_a_reason_and_is_used() {
    let all = dependency_lines(&root().join("Cargo.toml"), true);
    let mut unused: BTreeSet<String> = all.iter().map(|(name, _)| name.clone()).collect();
    let manifest = read(&root().join("Cargo.toml"));
    for (name, line) in &all {
        // The reason follows the dependency, or precedes it. A comment with a colon is a heading.
        let before =
            manifest.split(&format!("\n{line}\n")).next().and_then(|text| text.lines().last());
        let reason_before =
            before.is_some_and(|text| text.starts_with("# ") && !text.ends_with(':'));
        assert!(
            line.contains("path = ") || line.contains(" # ") || reason_before,
            "{name}: add a comment with the reason for this dependency ({line})"
        );
    }
    for (name, _) in MAY_IMPORT.iter().copied() {
        let home = root().join(name);
        let mut code: String = crate_sources(name).iter().map(|path| read(path)).collect();
        if code.contains("tools/fuzz/src/targets/mod.rs") {
            code.extend(crate_sources("tools/fuzz").iter().map(|path| read(path)));
        }
        for (dependency, _) in dependency_lines(&home.join("Cargo.toml"), true) {
            unused.remove(&dependency);
            // The code that this macro generates names prost.
            if dependency == "prost" && names(&code, "protobuf_messages") {
                continue;
            }
            let word = dependency.replace('-', "_");
            assert!(names(&code, &word), "{name} depends on {dependency} and never names it");
        }
    }
    assert!(unused.is_empty(), "no crate depends on {unused:?}");
}

#[test]
fn each_io_library_has_one_crate() {
    for (tool, owners) in LIBRARY_OWNERS {
        for (name, _) in MAY_IMPORT.iter().copied() {
            assert!(
                !dependencies(name).contains(tool) || owners.contains(&name),
                "{tool} belongs to {owners:?}, not {name}"
            );
        }
    }
}

/// Development dependencies count too, because they delay the simulation's tests.
#[test]
fn simulation_is_built_without_rtnetlink() {
    let own = dependency_lines(&root().join("simulation/Cargo.toml"), true);
    let mut pending: Vec<String> = own.into_iter().map(|(name, _)| name).collect();
    while let Some(name) = pending.pop() {
        assert!(name != "rtnetlink", "simulation depends on {name}");
        pending.extend(folder_of(&name).into_iter().flat_map(dependencies));
    }
}

#[test]
fn pure_crates_have_no_global_mutable_state() {
    let mutable = |line: &str| {
        ["Mutex", "RwLock", "Atomic", "Cell", "static mut "].iter().any(|word| line.contains(word))
    };
    let global = |line: &str| line.split_whitespace().take(2).any(|word| word == "static");
    let mut found = code_lines(&PURE_CRATES.map(|(name, _)| name), |line| {
        line.contains("thread_local!") || global(line) && mutable(line)
    });
    // Release builds do not compile this state.
    found.retain(|place| !place.starts_with("lib/model/src/injected_bugs.rs"));
    // A mark returns nothing, so this state cannot change the result of pure code.
    found.retain(|place| !place.starts_with("lib/model/src/marks.rs"));
    assert_none(&found, "let the caller own this state and pass it in");
}

#[test]
fn pure_crates_have_no_rare_branches() {
    let found =
        code_lines(&PURE_CRATES.map(|(name, _)| name), |line| line.contains("rare_branch!"));
    assert_none(&found, "a rare branch is a random choice: move it to a caller that is not pure");
}

#[test]
fn shared_knowledge_has_one_implementation() {
    let references = code_lines(&["apiserver", "control", "controllers", "scheduler"], |line| {
        ["imagePullSecrets", "secretKeyRef", "configMapKeyRef"]
            .iter()
            .any(|field| line.contains(field))
    });
    assert_none(&references, "use api::kinds::core::pod::references");
    let mut folds = code_lines(&["store", "consensus", "control", "cli"], |line| {
        line.contains("apply::") && names(line.split_once("apply::").unwrap_or_default().1, "apply")
    });
    // The builder for tests folds commands that are in no log.
    folds.retain(|place| !place.starts_with("store/src/testing.rs"));
    assert_none(&folds, "use store::apply::apply_entry");
}

/// The most modules that a crate's `lib.rs` may declare. Put a new module into the folder of its
/// subject.
const MODULES_MAX: [(&str, usize); 6] = [
    ("api", 40),
    ("apiserver", 28),
    ("consensus", 15),
    ("simulation", 16),
    ("control", 29),
    ("scheduler", 14),
];

#[test]
fn crates_have_few_top_level_modules() {
    for (name, most) in MODULES_MAX {
        let lib = read(&root().join(name).join("src/lib.rs"));
        let modules = lib.lines().filter(|line| names(line, "mod") && line.ends_with(';')).count();
        assert!(modules <= most, "{name} declares {modules} modules, at most {most}");
    }
}

/// Comments do not count, as in the limit for all files.
const SYNC_LOOP_LINES_MAX: usize = 500;

#[test]
fn the_agents_sync_loop_is_one_short_file() {
    let path = "node/src/agent/sync_loop.rs";
    let text = read(&root().join(path));
    let lines = text.lines().filter(|line| !line.trim_start().starts_with("//")).count();
    assert!(
        lines <= SYNC_LOOP_LINES_MAX,
        "{path}: {lines} lines, at most {SYNC_LOOP_LINES_MAX}; move work into a part of the loop"
    );

    let mut found = code_lines(&["node"], |line| names(line, "impl") && names(line, "SyncLoop"));
    found.retain(|location| !location.starts_with(path));
    assert_none(&found, "all methods of SyncLoop belong in sync_loop.rs");
}

#[test]
fn no_two_types_of_a_crate_have_the_same_name() {
    let mut found = Vec::new();
    for (name, _) in MAY_IMPORT.iter().copied() {
        let mut files: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for path in sources(&root().join(name).join("src")) {
            for line in code_of(&read(&path)).lines().filter(|line| !line.starts_with(' ')) {
                let mut words =
                    line.split([' ', '<', ';', ':']).skip_while(|word| word.starts_with("pub"));
                if let (Some("struct" | "enum" | "trait"), Some(rest)) =
                    (words.next(), words.next())
                    && !relative(&path).contains("tests")
                {
                    let type_name = rest.split('(').next().unwrap_or(rest);
                    files.entry(type_name.to_owned()).or_default().insert(relative(&path));
                }
            }
        }
        found.extend(
            files
                .iter()
                .filter(|(_, files)| files.len() > 1)
                .map(|(name, files)| format!("{name}: {files:?}")),
        );
    }
    assert_none(&found, "a search for a type's name must find one definition");
}

/// Returns the folder of one of Rutter's crates, given its name in `Cargo.toml`.
fn folder_of(dependency: &str) -> Option<&'static str> {
    let mut folders = MAY_IMPORT.iter().map(|(folder, _)| *folder);
    folders.find(|folder| folder.trim_start_matches("lib/").replace('/', "-") == dependency)
}

#[test]
fn the_architecture_lists_each_crate_above_its_dependencies() {
    let page = read(&root().join("docs/ARCHITECTURE.md"));
    let layer = |folder: &str| {
        let row = page.lines().find_map(|line| {
            line.strip_prefix("| ")?.split_once(&format!(" | {folder} "))?.0.parse::<u8>().ok()
        });
        row.unwrap_or_else(|| panic!("the table of crates lacks {folder}"))
    };
    for (folder, _) in MAY_IMPORT.iter().filter(|(folder, _)| !folder.starts_with("tools/")) {
        let highest =
            dependencies(folder).iter().filter_map(|name| folder_of(name)).map(layer).max();
        assert!(highest < Some(layer(folder)), "{folder} needs a higher layer");
    }
}

#[test]
fn crates_import_only_lower_layers() {
    let listed: BTreeSet<String> =
        MAY_IMPORT.iter().map(|(folder, _)| (*folder).to_owned()).collect();
    assert_eq!(BTreeSet::from_iter(crate_folders()), listed, "the crates and MAY_IMPORT differ");
    for (folder, allowed) in MAY_IMPORT {
        for dependency in dependencies(folder).iter().filter(|name| folder_of(name).is_some()) {
            assert!(
                allowed.split(' ').any(|name| name == dependency),
                "{folder} must not import {dependency}"
            );
        }
    }
}

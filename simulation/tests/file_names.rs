//! Invariants and workloads are named as their files.
use simulation::{invariants, workloads};
use std::collections::BTreeSet;
use std::path::Path;

/// The names of the files in a folder of this crate, without the extension and with `_` for `-`.
fn stems(folder: &str, extension: &str) -> BTreeSet<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let entries = std::fs::read_dir(folder).expect("the folder exists");
    let names = entries.map(|entry| entry.expect("the folder is readable").file_name());
    names
        .filter_map(|name| Some(name.to_str()?.strip_suffix(extension)?.replace('-', "_")))
        .collect()
}

fn assert_same<'a>(files: &BTreeSet<String>, names: impl Iterator<Item = &'a str>, list: &str) {
    let names: BTreeSet<String> = names.map(str::to_owned).collect();
    let different: Vec<&String> = files.symmetric_difference(&names).collect();
    assert!(different.is_empty(), "the files and the list in {list} differ in {different:?}");
}

#[test]
fn every_invariant_is_named_as_its_file() {
    let mut files = stems("src/invariants", ".rs");
    files.retain(|file| !file.ends_with("_example"));
    let names = invariants::ALL.iter().map(|invariant| invariant.name);
    assert_same(&files, names, "src/invariants.rs");
    assert_eq!(files.len(), invariants::ALL.len(), "an invariant is listed twice");
}

#[test]
fn every_workload_is_named_as_its_file() {
    let files = stems("src/workloads", ".rs");
    for workload in workloads::ALL {
        assert!(files.contains(&workload.name.replace('-', "_")), "{} has no file", workload.name);
    }
}

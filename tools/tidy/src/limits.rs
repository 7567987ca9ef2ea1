//! No constant may surprise an operator. `tools/tidy/limits.txt` says of each limit whether it is
//! the same as in Kubernetes, a setting, a documented difference, or internal.
use crate::repository::{assert_none, code_of, crate_folders, production_sources, relative};
use crate::{read, root};
use std::collections::BTreeSet;

/// Code whose limits need no mark: no workload runs through the first six, and the suite
/// `kube-apiserver` of `make compat` compares the validation of kinds.
const EXEMPT: [&str; 7] =
    ["cli/", "console/", "debugger/", "lib/recorder/", "simulation/", "tools/", "api/src/kinds/"];

#[test]
fn each_limit_is_that_of_kubernetes_a_setting_a_difference_or_internal() {
    let mut limits = BTreeSet::new();
    for path in crate_folders().iter().flat_map(|folder| production_sources(folder)) {
        let file = relative(&path);
        if !EXEMPT.iter().any(|prefix| file.starts_with(prefix)) {
            limits.extend(limits_of(&file, &code_of(&read(&path))));
        }
    }

    let mut sources = production_sources("cli");
    sources.push(root().join("api/src/parts.rs"));
    let settings: String = sources.iter().map(|path| code_of(&read(path))).collect();
    let marks = read(&root().join("tools/tidy/limits.txt"));
    assert_none(&problems(limits, &marks, &settings), "correct tools/tidy/limits.txt");
}

#[test]
fn a_missing_stale_or_unfounded_mark_is_found() {
    let limits = limits_of("a.rs", "pub(crate) const PODS_MAX: u8 = 1;\nconst PORT: u8 = 2;");
    for (marks, expected) in [
        ("setting max-pods: PODS_MAX", 0),
        ("difference few pods: PODS_MAX", 0),
        ("", 1),
        ("internal: PODS_MAX OLD_MAX", 1),
        ("internal: PODS_MAX\nkubernetes: PODS_MAX", 1),
        ("setting pods: PODS_MAX", 1),
        ("difference: PODS_MAX", 1),
    ] {
        let found = problems(limits.clone(), &format!("[a.rs]\n{marks}"), " max_pods: u8");
        assert_eq!(found.len(), expected, "{marks}: {found:?}");
    }
}

/// Returns `FILE NAME` for each constant of a `limits.rs`, and for each maximum of another file.
fn limits_of(file: &str, code: &str) -> BTreeSet<String> {
    let mut limits = BTreeSet::new();
    for line in code.lines().filter(|line| !line.contains(": &str")) {
        let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub"));
        if words.next() == Some("const")
            && let Some(name) = words.next().and_then(|word| word.strip_suffix(':'))
            && (file.ends_with("/limits.rs") || name.contains("_MAX"))
        {
            limits.insert(format!("{file} {name}"));
        }
    }
    limits
}

fn problems(mut unmarked: BTreeSet<String>, marks: &str, settings: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut file = "";
    for line in marks.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let Some((mark, names)) = line.rsplit_once(':') else {
            file = line.trim_matches(['[', ']']);
            continue;
        };
        if !is_founded(mark, settings) {
            found.push(format!("{file}: there is no {mark}"));
        }
        for name in names.split_whitespace() {
            if !unmarked.remove(&format!("{file} {name}")) {
                found.push(format!("{file} {name} does not exist, or has two marks"));
            }
        }
    }
    found.extend(unmarked.iter().map(|limit| format!("{limit} has no mark")));
    found
}

/// `settings` is the code that defines the flags, and the keys of `kube-system/parts`. A difference
/// needs only a subject, because the manual's list of limits is generated from the marks.
fn is_founded(mark: &str, settings: &str) -> bool {
    match mark.split_once(' ') {
        Some(("setting", name)) => {
            let field = format!(" {}: ", name.replace('-', "_"));
            settings.contains(&field) || settings.contains(&format!("= \"{name}\";"))
        }
        Some(("difference", _)) => true,
        _ => matches!(mark, "kubernetes" | "internal"),
    }
}

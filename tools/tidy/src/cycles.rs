//! The files of a crate do not import each other in a cycle. In control, apiserver and consensus,
//! the top-level modules do not either, so they form layers.
use crate::repository::{assert_none, code_of, crate_folders, sources};
use crate::{read, root};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Module path of a source file: `a/b.rs` is ["a", "b"], `lib.rs` is [].
fn module_of(source: &Path, src: &Path) -> Vec<String> {
    let relative = source.strip_prefix(src).expect("the source lies in src").with_extension("");
    let mut parts: Vec<String> =
        relative.components().map(|c| c.as_os_str().to_string_lossy().into_owned()).collect();
    if parts.last().is_some_and(|last| matches!(last.as_str(), "lib" | "main" | "mod")) {
        parts.pop();
    }
    parts
}

/// The paths a file names, from the crate's root: `crate::…`, `super::…`, and children it declares.
fn named(code: &str, module: &[String], modules: &BTreeSet<Vec<String>>) -> BTreeSet<Vec<String>> {
    let mut found = BTreeSet::new();
    let mut add = |base: &[String], rest: &str| {
        for tail in braces(rest) {
            let mut path = base.to_vec();
            path.extend(tail);
            while !modules.contains(&path) && !path.is_empty() {
                path.pop();
            }
            if path != module && !path.is_empty() {
                found.insert(path);
            }
        }
    };
    for (at, _) in code.match_indices("crate::") {
        add(&[], &code[at + 7..]);
    }
    for (at, _) in code.match_indices("super::") {
        if !code[..at].ends_with("super::") {
            let ups = code[at..].split("super::").take_while(|part| part.is_empty()).count();
            let base = &module[..module.len().saturating_sub(ups)];
            add(base, code[at..].trim_start_matches("super::"));
        }
    }
    for child in modules.iter().filter(|m| m.len() == module.len() + 1 && m.starts_with(module)) {
        let name = child.last().expect("a child has a name");
        let used = code.match_indices(&format!("{name}::")).any(|(at, _)| {
            !code[..at].ends_with("::")
                && !code[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_')
        });
        if used && !module.is_empty() {
            found.insert(child.clone());
        }
    }
    found
}

/// `a::{b, c::d}` as paths; stops at what cannot be a path.
fn braces(text: &str) -> Vec<Vec<String>> {
    let end =
        text.find(|c: char| !(c.is_alphanumeric() || c == '_' || c == ':')).unwrap_or(text.len());
    let head: Vec<String> =
        text[..end].split("::").filter(|part| !part.is_empty()).map(str::to_owned).collect();
    if !(text[..end].ends_with("::") || end == 0) || !text[end..].starts_with('{') {
        return vec![head];
    }
    let mut depth = 0;
    let mut parts = vec![String::new()];
    for c in text[end..].chars() {
        match c {
            '{' => {
                depth += 1;
                if depth > 1 {
                    parts.last_mut().expect("never empty").push(c);
                }
            }
            '}' => {
                depth -= 1;
                if depth == 0 {
                    break;
                }
                parts.last_mut().expect("never empty").push(c);
            }
            ',' if depth == 1 => parts.push(String::new()),
            c => parts.last_mut().expect("never empty").push(c),
        }
    }
    let join = |tail: Vec<String>| head.iter().cloned().chain(tail).collect();
    parts.iter().flat_map(|part| braces(part.trim())).map(join).collect()
}

#[test]
fn no_cycle_of_files_inside_a_crate() {
    let mut cycles = Vec::new();
    for name in crate_folders() {
        cycles.extend(cycle(&imports(&name)).map(|cycle| {
            let names: Vec<String> = cycle.iter().map(|module| module.join("::")).collect();
            format!("{name}: {}", names.join(" -> "))
        }));
    }
    assert!(cycles.is_empty(), "cycles of files:\n{}", cycles.join("\n"));
}

#[test]
fn the_modules_of_control_apiserver_and_consensus_form_no_cycle() {
    for name in ["control", "apiserver", "consensus"] {
        assert_eq!(cycle(&top_level_imports(name)), None, "{name}");
    }
}

#[test]
fn a_module_of_apiserver_imports_only_those_listed_after_it() {
    assert_listed_layers("apiserver");
}

#[test]
fn a_module_of_consensus_imports_only_those_listed_after_it() {
    assert_listed_layers("consensus");
}

/// The crate's `lib.rs` lists the modules from the top layer down. This keeps that list true.
fn assert_listed_layers(folder: &str) {
    let lib = read(&root().join(folder).join("src/lib.rs"));
    let items = lib.lines().filter_map(|line| line.strip_prefix("//! - `")?.split('`').next());
    let listed: Vec<&str> = items.collect();

    let mut found = Vec::new();
    for (from, imported) in top_level_imports(folder) {
        let Some(position) = listed.iter().position(|name| *name == from[0]) else {
            found.push(format!("{} is not listed", from[0]));
            continue;
        };
        let higher = imported.iter().filter(|to| listed[..position].contains(&to[0].as_str()));
        found.extend(higher.map(|to| format!("{} imports {}", from[0], to[0])));
    }
    assert_none(&found, &format!("keep to the layers in {folder}/src/lib.rs"));
}

/// The other top-level modules that each top-level module of a crate imports. A module counts
/// together with the files in its folder.
fn top_level_imports(name: &str) -> BTreeMap<Vec<String>, BTreeSet<Vec<String>>> {
    let mut edges: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (from, imported) in imports(name).iter().filter(|(from, _)| !from.is_empty()) {
        let others = imported.iter().filter(|to| to[0] != from[0]).map(|to| to[..1].to_vec());
        edges.entry(from[..1].to_vec()).or_default().extend(others);
    }
    edges
}

/// The files that each file of a crate imports.
fn imports(name: &str) -> BTreeMap<Vec<String>, BTreeSet<Vec<String>>> {
    let src = root().join(name).join("src");
    let files: Vec<_> =
        sources(&src).into_iter().filter(|path| !path.ends_with("tests.rs")).collect();
    let modules: BTreeSet<Vec<String>> = files.iter().map(|path| module_of(path, &src)).collect();
    let mut edges: BTreeMap<Vec<String>, BTreeSet<Vec<String>>> = BTreeMap::new();
    for path in &files {
        let module = module_of(path, &src);
        edges.entry(module.clone()).or_default().extend(named(
            &code_of(&read(path)),
            &module,
            &modules,
        ));
    }
    edges
}

/// Returns a cycle of imports, if there is one.
fn cycle(edges: &BTreeMap<Vec<String>, BTreeSet<Vec<String>>>) -> Option<Vec<Vec<String>>> {
    fn walk(
        at: &Vec<String>,
        edges: &BTreeMap<Vec<String>, BTreeSet<Vec<String>>>,
        path: &mut Vec<Vec<String>>,
        done: &mut BTreeSet<Vec<String>>,
    ) -> Option<Vec<Vec<String>>> {
        if let Some(start) = path.iter().position(|on| on == at) {
            return Some(path[start..].iter().cloned().chain([at.clone()]).collect());
        }
        if !done.insert(at.clone()) {
            return None;
        }
        path.push(at.clone());
        let found =
            edges.get(at).into_iter().flatten().find_map(|next| walk(next, edges, path, done));
        path.pop();
        found
    }
    let mut done = BTreeSet::new();
    edges.keys().find_map(|start| walk(start, edges, &mut Vec::new(), &mut done))
}

#[test]
fn the_cycle_finder_finds_a_cycle() {
    let module = |name: &str| vec![name.to_owned()];
    let modules: BTreeSet<_> = ["a", "b", "c"].into_iter().map(module).collect();
    let text = |code: &str, of: &str| named(code, &module(of), &modules);
    assert_eq!(text("use crate::{b::X, c};", "a"), [module("b"), module("c")].into());
    assert_eq!(text("use super::a::Y;", "b"), [module("a")].into());
    let edges = [(module("a"), [module("b")].into()), (module("b"), [module("a")].into())].into();
    assert!(cycle(&edges).is_some());
}

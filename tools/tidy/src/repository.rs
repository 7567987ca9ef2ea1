//! Finds and reads the files of the repository.
use crate::{read, root};
use std::fs;
use std::path::{Path, PathBuf};

/// Lists the files below a folder, without Git's data, build output and the data of `make up`.
pub fn files(below: &Path) -> Vec<PathBuf> {
    const IGNORED: [&str; 9] = [
        ".git",
        ".rutter",
        ".ruff_cache",
        "target",
        "node_modules",
        "__pycache__",
        "dist",
        "console/playwright-report",
        "console/test-results",
    ];
    let mut found = Vec::new();
    for entry in fs::read_dir(below).into_iter().flatten().flatten() {
        let path = entry.path();
        if !path.is_dir() {
            found.push(path);
        } else if !IGNORED
            .iter()
            .any(|name| path.ends_with(name) && !path.with_extension("rs").exists())
        {
            found.extend(files(&path));
        }
    }
    found.sort();
    found
}

pub fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension == wanted)
}

/// Lists the Rust files below a folder.
pub fn sources(below: &Path) -> Vec<PathBuf> {
    files(below).into_iter().filter(|path| has_extension(path, "rs")).collect()
}

/// Lists the folders of Rutter's crates, relative to the root. Three of them are in `tools/`.
pub fn crate_folders() -> Vec<String> {
    let manifests = files(&root()).into_iter().map(|path| relative(&path));
    let folders = manifests.filter_map(|path| Some(path.strip_suffix("/Cargo.toml")?.to_owned()));
    let is_checked_tool = |folder: &str| {
        ["tools/bench", "tools/contracts", "tools/inputs", "tools/testing"].contains(&folder)
    };
    folders.filter(|folder| !folder.starts_with("tools/") || is_checked_tool(folder)).collect()
}

/// Lists the Rust files of a crate, without those of the crates in its folder.
pub fn crate_sources(folder: &str) -> Vec<PathBuf> {
    let home = root().join(folder);
    let mut found = ["src", "tests", "examples"].map(|part| sources(&home.join(part))).concat();
    let beside_manifest = ["build.rs", "lib.rs"].map(|name| home.join(name));
    found.extend(beside_manifest.into_iter().filter(|path| path.exists()));
    found
}

/// Lists the Rust files of all of Rutter's crates.
pub fn all_sources() -> Vec<PathBuf> {
    crate_folders().iter().flat_map(|folder| crate_sources(folder)).collect()
}

/// Lists the TypeScript and CSS files of the console.
pub fn web_sources() -> Vec<PathBuf> {
    let mut found = files(&root().join("console"));
    found.retain(|path| ["ts", "tsx", "css"].iter().any(|wanted| has_extension(path, wanted)));
    found
}

/// Lists the Rust files of a crate that are not tests.
pub fn production_sources(folder: &str) -> Vec<PathBuf> {
    let mut found = sources(&root().join(folder).join("src"));
    found.retain(|path| !relative(path).contains("tests"));
    found
}

/// Lists the Markdown files.
pub fn documents() -> Vec<PathBuf> {
    files(&root()).into_iter().filter(|path| has_extension(path, "md")).collect()
}

pub fn relative(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string()
}

/// Whether the code has this word.
pub fn names(code: &str, word: &str) -> bool {
    let letter = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    code.match_indices(word).any(|(at, _)| {
        !letter(code[..at].chars().next_back()) && !letter(code[at + word.len()..].chars().next())
    })
}

/// The text without comments and without its inline test module.
pub fn code_of(text: &str) -> String {
    let mut code = String::new();
    let mut lines = text.lines().peekable();
    while let Some(line) = lines.next() {
        let test_only = line.starts_with("#[cfg(test)]") || line.starts_with("#[cfg(all(test");
        if test_only && lines.peek().is_some_and(|next| names(next, "mod") && next.ends_with('{')) {
            break;
        }
        code.push_str(line.split("//").next().unwrap_or_default());
        code.push('\n');
    }
    code
}

pub fn assert_none(found: &[String], rule: &str) {
    assert!(found.is_empty(), "{rule}:\n{}", found.join("\n"));
}

/// Returns `file:line` for each line of production code in `crates` that satisfies `matches`.
pub fn code_lines(crates: &[&str], matches: impl Fn(&str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for path in crates.iter().flat_map(|folder| production_sources(folder)) {
        let code = code_of(&read(&path));
        let lines = (1..).zip(code.lines()).filter(|(_, line)| matches(line));
        found.extend(lines.map(|(number, _)| format!("{}:{number}", relative(&path))));
    }
    found
}

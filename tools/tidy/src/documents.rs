//! The documents: their size, their links and the index; and the top level of the repository.
use crate::repository::{assert_none, documents, files, relative};
use crate::{read, root};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// What `ls` shows at the root of a clean clone.
const TOP_LEVEL: &str = "Cargo.lock Cargo.toml LICENSE Makefile README.md api apiserver cli cloud \
    consensus console control controllers debugger docs lib node scheduler simulation store tools";
/// The manual stays short enough that a newcomer sees what matters. Generated lists do not count.
const PAGES_MAX: usize = 62;
const WORDS_MAX: usize = 95_000;

#[test]
fn the_manual_is_short() {
    let pages = documents();
    let words: usize = pages.iter().map(|page| read(page).split_whitespace().count()).sum();
    assert!(pages.len() <= PAGES_MAX, "{} pages: give each topic only one", pages.len());
    assert!(words <= WORDS_MAX, "{words} words: remove repetition, or leave details to the code");
}

#[test]
fn no_page_says_that_something_was_done_by_hand() {
    let mut found = documents();
    found.retain(|page| {
        let text = read(page).split_whitespace().collect::<Vec<_>>().join(" ");
        text.contains("by hand") || text.contains("hand-labelled")
    });
    let found: Vec<String> = found.iter().map(|page| relative(page)).collect();
    assert_none(&found, "write `run once` or `model-labelled`");
}

#[test]
fn every_relative_link_resolves() {
    let mut found = Vec::new();
    for page in documents() {
        for link in relative_links(&read(&page)) {
            if resolve(&page, &link).is_none() {
                found.push(format!("{}: {link}", relative(&page)));
            }
        }
    }
    assert_none(&found, "no such file or heading");
}

#[test]
fn the_index_lists_every_page() {
    let index = root().join("README.md");
    let links = relative_links(&read(&index));
    let listed: BTreeSet<_> = links.iter().filter_map(|link| resolve(&index, link)).collect();

    let missing: Vec<String> = documents()
        .iter()
        .filter(|page| **page != index)
        .filter(|page| !page.canonicalize().is_ok_and(|page| listed.contains(&page)))
        .map(|page| relative(page))
        .collect();
    assert_none(&missing, "list these pages in README's table");
}

#[test]
fn the_top_level_has_only_the_components() {
    let paths: Vec<String> = files(&root()).iter().map(|path| relative(path)).collect();
    let names: BTreeSet<&str> = paths
        .iter()
        .filter_map(|path| path.split('/').next())
        // `make package` writes its package here.
        .filter(|name| !name.starts_with('.') && !name.ends_with(".deb"))
        .collect();
    assert_eq!(names, TOP_LEVEL.split(' ').collect(), "use docs/, lib/ or tools/ for anything new");
}

#[test]
fn links_and_headings_in_code_are_ignored() {
    let text = "# The `oci` runtime, and CRI-O\n[a](a.md#b) `[c](d)` [e](https://f)\n\
        ```\n# comment [g](h)\n```\n";
    assert_eq!(relative_links(text), ["a.md#b"]);
    assert_eq!(anchors(text), ["the-oci-runtime-and-cri-o"]);
}

/// Returns the canonical path of a link's target, if the file and the heading exist.
fn resolve(page: &Path, link: &str) -> Option<PathBuf> {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.parent()?.join(file) };
    let target = target.canonicalize().ok()?;

    let found = anchor.is_empty() || anchors(&read(&target)).iter().any(|name| name == anchor);
    found.then_some(target)
}

/// Lists the targets of `[text](target)` that are in the repository.
fn relative_links(text: &str) -> Vec<String> {
    let outside_code_spans: String = prose(text).split('`').step_by(2).collect();
    outside_code_spans
        .split("](")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once(')')?.0.to_owned()))
        .filter(|target| !target.contains("://"))
        .collect()
}

/// Lists the anchors that GitHub derives from the headings.
fn anchors(text: &str) -> Vec<String> {
    let anchor = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
    };
    prose(text).lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// Returns the text without its code blocks.
fn prose(text: &str) -> String {
    text.split("```").step_by(2).collect()
}

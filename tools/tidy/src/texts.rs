//! Sizes of files and lines, and the words of code and documents.
use crate::repository::{
    all_sources, assert_none, documents, files, has_extension, relative, sources, web_sources,
};
use crate::typed_views::GENERATED;
use crate::{read, root};

/// Comments do not count, so that the limit never argues against an explanation.
const FILE_LINES_MAX: usize = 800;
const VAGUE_NAMES: [&str; 6] = ["util", "utils", "common", "helper", "helpers", "misc"];

#[test]
fn every_file_says_what_it_is_for() {
    for path in all_sources().into_iter().chain(web_sources()) {
        let text = read(&path);
        assert!(
            text.starts_with("//!") || !has_extension(&path, "rs"),
            "{}: the first line must say what the module does (//!)",
            path.display()
        );
        let lines = text.lines().filter(|line| !line.trim_start().starts_with("//")).count();
        assert!(
            lines <= FILE_LINES_MAX || text.contains(GENERATED),
            "{}: {lines} lines without comments, at most {FILE_LINES_MAX}",
            path.display()
        );
        let name = path.file_stem().expect("a source has a name").to_string_lossy();
        assert!(
            !VAGUE_NAMES.contains(&&*name),
            "{}: the name must say what the file contains",
            path.display()
        );
    }
}

#[test]
fn the_project_speaks_only_of_itself() {
    let here = root().canonicalize().expect("the clone is there");
    // These markers of unfinished work are what this test searches for.
    let mut words = vec!["TODO".to_owned(), "FIXME".to_owned()];
    // No text may name the clone's path. A short path such as `/src` could match by chance, so it
    // is not checked.
    words.extend((here.components().count() > 2).then(|| format!("{}/", here.display())));
    let mut texts = all_sources();
    texts.extend(web_sources());
    texts.extend(documents());
    texts.push(root().join("Makefile"));
    for folder in ["tools/scripts", "tools/bench", ".ci"] {
        texts.extend(
            files(&root().join(folder)).into_iter().filter(|path| !has_extension(path, "gz")),
        );
    }
    for path in texts {
        for (number, line) in read(&path).lines().enumerate() {
            for word in &words {
                assert!(!line.contains(word), "{}:{}: says {word}", path.display(), number + 1);
            }
        }
    }
}

/// Words that a reader who knows Kubernetes, Raft and QUIC would not understand, each with its
/// replacement.
const JARGON: [(&str, &str); 22] = [
    ("room", "crate, module, state or capacity"),
    ("desk", "pending commands"),
    ("parcel", "snapshot"),
    ("shelf", "snapshot store"),
    ("door", "entry point or server"),
    ("town", "fake cluster"),
    ("trail", "request context"),
    ("knock", "incoming session"),
    ("careless", "injected bug"),
    ("planted", "injected"),
    ("thinker", "pure crate"),
    ("decider", "controller"),
    ("twin", "simulated implementation"),
    ("exam", "contract test"),
    ("whoever", "the client, the caller or the controller"),
    ("well", "healthy"),
    ("calm", "recovery or availability"),
    ("storm", "fault phase"),
    ("dull", "stalled watchers"),
    ("rot", "bit rot"),
    ("rotten", "bit rot"),
    ("temper", "failure rates"),
];

/// Standard phrases that contain such a word.
const STANDARD_PHRASES: [&str; 4] = ["as well", "well known", "well formed", "bit rot"];

/// Returns the words of a line in lower case, without the standard phrases.
fn words(line: &str) -> Vec<String> {
    let letters = line.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphabetic(), " ");
    let letters = STANDARD_PHRASES.iter().fold(letters, |text, phrase| text.replace(phrase, " "));
    letters.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn code_and_documents_use_standard_words() {
    let mut found = Vec::new();
    let scenarios = files(&root().join("simulation/scenarios"));
    let texts = [all_sources(), web_sources(), documents(), scenarios].concat();
    for path in texts {
        for (number, line) in (1..).zip(read(&path).lines()) {
            for word in words(line) {
                let singular = word.strip_suffix('s').unwrap_or(&word);
                let jargon =
                    JARGON.iter().find(|(jargon, _)| *jargon == word || *jargon == singular);
                found.extend(jargon.map(|(_, better)| {
                    format!("{}:{number}: `{word}`, say {better}", relative(&path))
                }));
            }
        }
    }
    assert_none(&found, "use the standard word");
}

#[test]
fn every_source_file_that_a_text_names_exists() {
    let files: Vec<String> =
        sources(&root()).iter().map(|path| format!("/{}", relative(path))).collect();
    let mut found = Vec::new();
    for path in all_sources().into_iter().chain(documents()) {
        let text = read(&path);
        let is_path = |name: &&str| {
            name.ends_with(".rs")
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "_/.".contains(c))
        };
        for name in text.split('`').filter(is_path) {
            if !files.iter().any(|file| file.ends_with(&format!("/{name}")))
                && !root().join(name).exists()
            {
                found.push(format!("{}: {name}", relative(&path)));
            }
        }
    }
    assert_none(&found, "no such file");
}

const COLUMNS_MAX: usize = 100;

/// In a document, a table row or a line of a code block cannot be broken. Data and recordings may
/// have any width.
#[test]
fn lines_have_at_most_100_columns() {
    let mut found = Vec::new();
    for path in files(&root()) {
        let name = relative(&path);
        let is_document = has_extension(&path, "md");
        let is_code = ["rs", "py", "mjs", "sh", "toml", "ts", "tsx", "css"]
            .iter()
            .any(|extension| has_extension(&path, extension));
        let is_script = name.starts_with("tools/scripts/") && path.extension().is_none();
        if !(is_document || is_code || is_script || name == "Makefile") {
            continue;
        }
        let mut in_code_block = false;
        for (number, line) in (1..).zip(read(&path).lines()) {
            in_code_block ^= line.trim_start().starts_with("```");
            let unbreakable = is_document && (in_code_block || line.starts_with('|'));
            if line.chars().count() > COLUMNS_MAX && !unbreakable {
                found.push(format!("{name}:{number}"));
            }
        }
    }
    assert_none(&found, "break these lines");
}

#[test]
fn crates_share_no_files_by_path() {
    // The fuzzer is another workspace, and an example is no library.
    let allowed = ["tools/fuzz/", "docs/examples/"];
    let is_shared = |line: &str| {
        line.starts_with("#[path = \"../") && !allowed.iter().any(|path| line.contains(path))
    };
    let sources = all_sources().into_iter().filter(|path| read(path).lines().any(is_shared));
    assert_none(&Vec::from_iter(sources.map(|path| relative(&path))), "move the code into a crate");
}

#[test]
fn tests_skip_only_for_a_missing_prerequisite() {
    let mut found = all_sources();
    found.retain(|path| {
        !relative(path).starts_with("tools/testing/") && read(path).contains("SKIPPED")
    });
    let found: Vec<String> = found.iter().map(|path| relative(path)).collect();
    assert_none(&found, "use testing::require");
}

//! The API server and the node return error enums, so that a caller can tell the causes apart.
use crate::read;
use crate::repository::{assert_none, production_sources, relative};
use crate::tokens::{Token, tokens};
use std::collections::BTreeSet;

const CRATES: [&str; 3] = ["node", "node/ingress", "node/linux"];

#[test]
fn no_trait_of_the_node_returns_a_string_error() {
    let paths: Vec<_> = CRATES.iter().flat_map(|folder| production_sources(folder)).collect();
    let files: Vec<_> = paths.iter().map(|path| tokens(&read(path))).collect();
    let aliases = string_error_aliases(&files);

    let mut found = Vec::new();
    for (path, file) in paths.iter().zip(&files) {
        let traits = traits_with_string_errors(file, &aliases);
        found.extend(traits.iter().map(|name| format!("{}: {name}", relative(path))));
    }
    assert_none(&found, "return an error enum");
}

#[test]
fn the_api_server_returns_no_string_errors() {
    let mut paths = production_sources("apiserver");
    paths.retain(|path| has_string_error(&tokens(&read(path)), &BTreeSet::new()));
    let mut found: Vec<_> = paths.iter().map(|path| relative(path)).collect();
    // The reason of a denial has no cause: it is a field of a SubjectAccessReview.
    found.retain(|path| !path.starts_with("apiserver/src/authorization"));
    found.retain(|path| !path.starts_with("apiserver/src/authorizers"));
    assert_none(&found, "return a Status or an error enum");
}

#[test]
fn string_errors_are_found_also_through_aliases() {
    let aliases = "type Outer<T> = Box<Inner<T>>; type Inner<T = ()> = Result<T, String>;";
    for (method, expected) in [
        ("fn f() -> Result<(), String>;", 1),
        ("fn f() -> BoxFuture<'_, Result<Map<A, (B, C)>, String,>>;", 1),
        ("fn f() -> Result<Box<dyn Fn() -> u8>, &'static str>;", 1),
        ("fn f() -> Outer<u8>;", 1),
        ("fn f() -> Result<Map<u8, String>, Error>;", 0),
        ("fn f() -> io::Result<String>;", 0),
    ] {
        let code = format!("{aliases} trait A: Send {{ {method} }} fn g() -> Inner {{}}");
        let files = [tokens(&code)];
        let found = traits_with_string_errors(&files[0], &string_error_aliases(&files));
        assert_eq!(found.len(), expected, "{method}");
    }
}

fn traits_with_string_errors<'a>(file: &'a [Token], aliases: &BTreeSet<&str>) -> Vec<&'a str> {
    let traits = items(file, "trait").filter(|(_, body)| has_string_error(body, aliases));
    traits.map(|(name, _)| name).collect()
}

/// The names of the type aliases that contain a string error, directly or through another alias.
fn string_error_aliases(files: &[Vec<Token>]) -> BTreeSet<&str> {
    let mut aliases = BTreeSet::new();
    loop {
        let count = aliases.len();
        for (name, definition) in files.iter().flat_map(|file| items(file, "type")) {
            if has_string_error(definition, &aliases) {
                aliases.insert(name);
            }
        }
        if aliases.len() == count {
            return aliases;
        }
    }
}

/// The name and the remaining tokens of each item that begins with `keyword`.
fn items<'a>(file: &'a [Token], keyword: &str) -> impl Iterator<Item = (&'a str, &'a [Token])> {
    (0..file.len()).filter(move |at| file[*at].text == keyword).filter_map(|start| {
        let ends = |at: &usize| {
            file[*at].parent == file[start].parent && matches!(&*file[*at].text, ";" | "{")
        };
        let last = (start..file.len()).find(ends)?;
        let end = if file[last].text == "{" { file[last].end } else { last };
        Some((file[start + 1].text.as_str(), file.get(start + 2..end)?))
    })
}

fn has_string_error(code: &[Token], aliases: &BTreeSet<&str>) -> bool {
    let texts: Vec<&str> = code.iter().map(|token| token.text.as_str()).collect();
    (0..texts.len()).any(|at| match texts[at..] {
        ["Result", "<", ref arguments @ ..] => {
            matches!(error_type(arguments), Some("String" | "str"))
        }
        _ => aliases.contains(texts[at]),
    })
}

/// The last token of the second type argument. `arguments` begins after the `<`.
fn error_type<'a>(arguments: &[&'a str]) -> Option<&'a str> {
    let mut depth = 0;
    let mut commas = 0;
    let mut last = None;
    for (at, &text) in arguments.iter().enumerate() {
        match text {
            ">" if arguments[..at].ends_with(&["-"]) => {}
            ">" if depth == 0 => break,
            "<" | "(" | "[" => depth += 1,
            ">" | ")" | "]" => depth -= 1,
            "," if depth == 0 => commas += 1,
            _ if depth == 0 && commas == 1 => last = Some(text),
            _ => {}
        }
    }
    last
}

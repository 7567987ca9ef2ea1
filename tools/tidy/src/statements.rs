//! A statement does one thing, and a docstring begins with a summary.
use crate::read;
use crate::repository::{all_sources, assert_none, relative};
use crate::tokens::tokens;

#[test]
fn no_statement_packs_several_assignments_into_a_tuple() {
    let mut found = Vec::new();
    for path in all_sources() {
        let lines = packed_lines(&read(&path));
        found.extend(lines.iter().map(|line| format!("{}:{line}", relative(&path))));
    }
    assert_none(&found, "write one statement for each variable");
}

#[test]
fn packed_tuples_are_found_but_not_patterns() {
    for (code, expected) in [
        ("let (a, mut b) = (1, f(2, 3));", 1),
        ("let (a, b): (u8, u8) = (1, 2);", 1),
        ("let (a, b) = Default::default();", 1),
        ("match x { _ => (self.a, self.b) = (1, 2), }", 1),
        ("#[cfg(test)] mod tests { fn f() { let (a, b) = (1, 2); } }", 1),
        ("let (a, b) = f(1, 2);", 0),
        ("let (a, b) = (self.f)(1, 2);", 0),
        ("let (Some(a), Some(b)) = (x, y) else { return };", 0),
        ("let pair: (u8, u8) = (1, 2);", 0),
        ("*map.entry(a, b) = (1, 2);", 0),
    ] {
        assert_eq!(packed_lines(&format!("{{ {code} }}")).len(), expected, "{code}");
    }
}

/// The lines that assign a tuple expression to a tuple of variables.
fn packed_lines(code: &str) -> Vec<usize> {
    let tokens = tokens(&code.replace("#[cfg(test)]", ""));
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    let is_packed = |start: &usize| {
        if text(*start) != "(" || !matches!(text(start - 1), "let" | ";" | "{" | "}" | "=>" | "|") {
            return false;
        }
        let mut sign = tokens[*start].end + 1;
        if text(sign) == ":" {
            sign = tokens[sign + 1].end + 1;
        }
        match [text(sign), text(sign + 1)] {
            ["=", "("] => matches!(text(tokens[sign + 1].end + 1), ";" | "," | "}" | ")"),
            ["=", "Default"] => true,
            _ => false,
        }
    };
    (1..tokens.len()).filter(is_packed).map(|start| tokens[start].line).collect()
}

#[test]
fn no_docstring_begins_with_a_heading() {
    let mut found = Vec::new();
    for path in all_sources() {
        let text = read(&path);
        let lines: Vec<&str> = text.lines().map(str::trim_start).collect();
        for (number, pair) in (2..).zip(lines.windows(2)) {
            if pair[1].starts_with("/// # ") && !pair[0].starts_with("///") {
                found.push(format!("{}:{number}", relative(&path)));
            }
        }
    }
    assert_none(&found, "begin with a summary");
}

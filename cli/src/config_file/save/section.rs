//! Sets keys in one section of the configuration file. It edits lines, because a YAML writer would
//! drop the operator's comments, and then parses the result to prove that nothing else has changed.
use crate::config_file::{as_map, parse};
use crate::failure::Failure;
use serde_json::{Map, Value};

/// Returns `text` with `keys` in the section `name`, and without that section's keys for which
/// `is_replaced` holds. The section is added if it is missing.
///
/// # Errors
/// If `text` is invalid, or has a layout that this function cannot edit.
pub(super) fn update(
    text: &str,
    name: &str,
    keys: &Map<String, Value>,
    is_replaced: &dyn Fn(&str) -> bool,
) -> Result<String, Failure> {
    let mut expected = as_map(parse(text)?, "the file")?;
    let mut section = as_map(expected.remove(name).unwrap_or_default(), "the section")?;
    section.retain(|key, _| !is_replaced(key));
    section.extend(keys.clone());

    // A section ends at the next line without indentation. The comments before that line are not
    // the section's.
    let lines = Vec::from_iter(text.lines());
    let header = lines.iter().position(|line| indentation(line) == 0 && key_of(line) == Some(name));
    let (before, from_header) = lines.split_at(header.unwrap_or(lines.len()));
    let following = from_header.iter().enumerate().skip(1).filter(|(_, line)| has_content(line));
    let last = following.take_while(|(_, line)| indentation(line) > 0).last();
    let length = last.map_or(usize::from(header.is_some()), |(index, _)| index + 1);
    let (old, after) = from_header.split_at(length);

    let mut edited = joined(before);
    match old {
        [header, body @ ..] if is_block(header) => {
            edited.extend([header, "\n"]);
            edited += &edit_block(body, keys, is_replaced);
        }
        // The section is missing, or is written like `node: {name: a}`.
        _ => edited += &format!("{name}:\n{}", key_lines(&section, 2)),
    }
    edited += &joined(after);

    let mut found = as_map(parse(&edited).unwrap_or_default(), "the file")?;
    let found_section = as_map(found.remove(name).unwrap_or_default(), "the section")?;
    if found != expected || found_section != section {
        let next = "write the file with one `key: value` on each line";
        return Err(Failure::new(format!("cannot edit the section `{name}`"), next));
    }
    Ok(edited)
}

/// Removes the lines of the replaced keys, but no line of comment, and appends the new keys.
fn edit_block(
    body: &[&str],
    keys: &Map<String, Value>,
    is_replaced: &dyn Fn(&str) -> bool,
) -> String {
    let depth = body.iter().find(|line| has_content(line)).map_or(2, |line| indentation(line));
    let mut text = String::new();
    let mut is_removed = false;
    for line in body {
        // The items of a list may have the indentation of their key.
        if has_content(line) && indentation(line) == depth && !line.trim_start().starts_with('-') {
            is_removed = key_of(line).is_some_and(is_replaced);
        }
        if !is_removed || !has_content(line) {
            text.extend([line, "\n"]);
        }
    }
    text + &key_lines(keys, depth)
}

/// Writes each value as JSON, which is also YAML.
fn key_lines(keys: &Map<String, Value>, depth: usize) -> String {
    keys.iter().map(|(key, value)| format!("{}{key}: {value}\n", " ".repeat(depth))).collect()
}

fn joined(lines: &[&str]) -> String {
    lines.iter().flat_map(|line| [*line, "\n"]).collect()
}

/// Whether the keys of the section follow on the lines below `header`.
fn is_block(header: &str) -> bool {
    header.split_once(':').is_some_and(|(_, value)| !has_content(value))
}

fn key_of(line: &str) -> Option<&str> {
    Some(line.split_once(':')?.0.trim().trim_matches(['"', '\'']))
}

fn has_content(line: &str) -> bool {
    !line.trim().is_empty() && !line.trim_start().starts_with('#')
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

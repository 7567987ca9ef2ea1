//! Sets keys in one section of the configuration file. It edits lines, because a YAML writer would
//! drop the operator's comments, and then parses the result to prove that nothing else has changed.
use crate::config_file::{as_map, parse};
use crate::failure::Failure;
use serde_json::{Map, Value};

/// Returns `text` with `keys` in the section `name`, and without that section's keys for which
/// `is_replaced` holds. The section is added if it is missing.
///
/// # Errors
/// If `text` is invalid.
pub(super) fn update(
    text: &str,
    name: &str,
    keys: &Map<String, Value>,
    is_replaced: &dyn Fn(&str) -> bool,
) -> Result<String, Failure> {
    let mut others = as_map(parse(text)?, "the file")?;
    let mut section = as_map(others.remove(name).unwrap_or_default(), "the section")?;
    section.retain(|key, _| !is_replaced(key));
    section.extend(keys.clone());

    let lines = Vec::from_iter(text.lines());
    let mut edited = edit_section(&lines, name, &section, keys, is_replaced);
    if !has_values(&edited, name, &section, &others) {
        // Braces around several lines, as in JSON, leave no line to edit.
        edited = comments(&lines, 0) + &key_lines(&others, 0) + &whole_section(name, &section);
    }
    if !has_values(&edited, name, &section, &others) {
        let next = "write the file with one `key: value` on each line";
        return Err(Failure::new(format!("cannot edit the section `{name}`"), next));
    }

    let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    Ok(edited.replace('\n', line_end))
}

/// Whether `text` has exactly this section, and exactly these other keys.
fn has_values(
    text: &str,
    name: &str,
    section: &Map<String, Value>,
    others: &Map<String, Value>,
) -> bool {
    let Ok(Value::Object(mut found)) = parse(text) else { return false };
    let has_section = match found.remove(name) {
        Some(Value::Object(found)) => found == *section,
        Some(Value::Null) => section.is_empty(),
        _ => false,
    };
    has_section && found == *others
}

/// Changes only the lines of the section, whose keys will be `section`. `keys` are the new ones.
fn edit_section(
    lines: &[&str],
    name: &str,
    section: &Map<String, Value>,
    keys: &Map<String, Value>,
    is_replaced: &dyn Fn(&str) -> bool,
) -> String {
    // A section ends at the next line without indentation. The comments before that line are not
    // the section's.
    let header = lines.iter().position(|line| indentation(line) == 0 && key_of(line) == Some(name));
    let (before, from_header) = lines.split_at(header.unwrap_or(lines.len()));
    let following = from_header.iter().enumerate().skip(1).filter(|(_, line)| has_content(line));
    let last = following.take_while(|(_, line)| indentation(line) > 0).last();
    let length = last.map_or(usize::from(header.is_some()), |(index, _)| index + 1);
    let (old, after) = from_header.split_at(length);

    let new = match old {
        [header, body @ ..] if is_block(header) => {
            format!("{header}\n{}", edit_block(body, keys, is_replaced))
        }
        // The section is missing, or is written like `node: {name: a}`.
        _ => comments(old, 0) + &whole_section(name, section),
    };
    joined(before) + &new + &joined(after)
}

fn whole_section(name: &str, section: &Map<String, Value>) -> String {
    format!("{name}:\n{}", key_lines(section, 2))
}

/// Returns the comments of these lines, each on a line of its own.
fn comments(lines: &[&str], depth: usize) -> String {
    let found = lines.iter().filter_map(|line| comment_of(line));
    found.map(|comment| format!("{}{comment}\n", " ".repeat(depth))).collect()
}

/// A `#` begins a comment if the line means the same without the rest, so not within quotes.
fn comment_of(line: &str) -> Option<&str> {
    let line = line.trim_start();
    if line.starts_with('#') {
        return Some(line);
    }
    let meaning = parse(line).ok();
    let mut starts = line.match_indices('#').map(|(at, _)| line.split_at(at));
    let (_, comment) = starts
        .find(|(before, _)| before.ends_with([' ', '\t']) && parse(before).ok() == meaning)?;
    Some(comment)
}

/// Removes the lines of the replaced keys, but none of their comments, and appends the new keys.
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
        if is_removed && has_content(line) {
            text += &comments(&[line], depth);
        } else {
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

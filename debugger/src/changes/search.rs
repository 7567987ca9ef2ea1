//! The term `search` of a list of changes: finds words in all that a change shows, and also in the
//! fields and the parts of values that its item leaves out.
use crate::changes::summary::Action;
use crate::describe::{self, Author, Detail, VisibleField};
use crate::past::Past;
use store::history::query::RecordedChange;

/// Whether each word is in the author, the object or a changed field, in any case. The values of a
/// Secret are not searched, because the caller could otherwise test guesses.
pub(super) fn matches(
    past: Past<'_>,
    change: &RecordedChange,
    action: Action,
    words: &str,
    detail: Detail,
) -> bool {
    let key = &change.event.object.key;
    let author = Author::of(&change.command);
    let name = describe::short_name(past.kinds, key);
    let mut text = format!("{author} {} {action:?} {name} {}", author.program, key.namespace);

    let fields = describe::fields(past, change, detail);
    if !fields.is_empty() {
        let objects = change.event.before.iter().chain([&change.event.object]);
        let objects: Vec<_> = objects.map(|object| object.value()).collect();
        for VisibleField { path, .. } in &fields {
            text += &format!(" {path}");
            if describe::is_secret(key, path) {
                continue;
            }
            for value in objects.iter().filter_map(|object| path.get(object)) {
                text += " ";
                text += &value.as_str().map_or_else(|| value.to_string(), Into::into);
            }
        }
    }

    let text = text.to_lowercase();
    words.to_lowercase().split_whitespace().all(|word| text.contains(word))
}

//! The parts of sentences and commands that recur.
use crate::limits::WHY_NAMES_MAX;
use crate::why::gather::inputs::ChangedInput;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::text::prefix;
use api::format::shell::Command;
use api::server_side_apply::difference::FieldPath;
use model::object::key::Key;
use model::revision::{Millis, Revision};

/// Begins the command `PROGRAM -n NAMESPACE OBJECT`.
pub(super) fn command_on(log: LogReader<'_>, program: &'static str, key: &Key) -> Command {
    Command::new(program).namespace(&key.namespace).word(log.name(key))
}

pub(super) fn namespace_of(key: &Key) -> Option<String> {
    (!key.namespace.is_empty()).then(|| key.namespace.to_string())
}

/// Such as `pod/a, pod/b`.
pub(super) fn names(log: LogReader<'_>, keys: &[Key]) -> String {
    enumerate(keys.iter().map(|key| log.name(key)))
}

/// Names a Service, or else the name server.
pub(super) fn server(log: LogReader<'_>, service: Option<&Key>) -> String {
    service.map_or("the name server".into(), |key| log.name(key))
}

/// Such as `data.MODE of configmap/web`.
pub(super) fn input(log: LogReader<'_>, path: &FieldPath, source: Option<&Key>) -> String {
    let source = source.map(|key| format!(" of {}", log.name(key)));
    format!("{path}{}", source.unwrap_or_default())
}

pub(crate) fn changed_input(log: LogReader<'_>, changed: &ChangedInput) -> String {
    input(log, &changed.field.path, changed.object.as_ref().map(|(key, _)| key))
}

/// Such as `revision 7 (12m ago)`.
pub(super) fn ago(log: LogReader<'_>, (revision, time): (Revision, Millis)) -> String {
    format!("revision {revision} ({} ago)", duration(log.age(time)))
}

/// Such as `12m`.
pub(super) fn duration(duration: std::time::Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ ..7_200 => format!("{}m", seconds / 60),
        seconds @ ..172_800 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

pub(crate) fn shorten(text: &str, bytes: usize) -> String {
    let kept = prefix(text, bytes);
    if kept.len() < text.len() { format!("{kept}…") } else { text.into() }
}

/// Removes the parts of Kubernetes' messages that tell a person nothing new.
pub(crate) fn condense(message: &str) -> String {
    if let Some((start, checks)) = message.split_once("violates PodSecurity") {
        // Each check is followed by its details in parentheses.
        let mut parts = checks.split(" (");
        let first = parts.next().unwrap_or_default();
        let names: String = parts.filter_map(|part| Some(part.split_once(')')?.1)).collect();
        return format!("{start}violates PodSecurity{first}{names}");
    }
    let message = message.replace(" no new claims to deallocate,", "");
    match message.split_once(" preemption: ") {
        Some((filters, rest)) if rest.contains("not helpful") => filters.into(),
        _ => message,
    }
}

/// Such as `1 pod` or `2 pods`.
pub(super) fn count<T: std::fmt::Display>(number: T, noun: &str) -> String {
    let number = number.to_string();
    format!("{number} {noun}{}", if number == "1" { "" } else { "s" })
}

/// Such as `a, b, c and 2 more`.
pub(crate) fn enumerate<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    let mut names = names.into_iter();
    let first: Vec<T> = names.by_ref().take(WHY_NAMES_MAX).collect();
    let first = first.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_messages_keep_their_reasons() {
        let refusal =
            r#"violates PodSecurity "baseline": privileged (container "c"), hostPort (80)"#;
        assert_eq!(condense(refusal), r#"violates PodSecurity "baseline": privileged, hostPort"#);
        let waiting = "1 Too many pods. no new claims to deallocate, preemption: 1 is not helpful.";
        assert_eq!(condense(waiting), "1 Too many pods.");
    }
}

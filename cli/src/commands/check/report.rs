//! The result of `rutter check`, as text and as JSON.
use crate::escape::escape;
use crate::local_time;
use api::codec::manifests::{Malformed, Manifest};
use api::typed::AnyObject;
use api::unstructured::{items, text};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;

#[derive(Default, Serialize)]
pub(super) struct CheckReport {
    /// The number of objects that were checked.
    pub(super) objects: usize,
    pub(super) errors: usize,
    pub(super) warnings: usize,
    /// The number of objects of which a part was not checked, and that no flag excuses.
    pub(super) unchecked: usize,
    problems: Vec<Problem>,
    /// Sentences about what was not checked, or was assumed.
    pub(super) skipped: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    /// The API server refuses the object.
    Error,
    Warning,
}

#[derive(Serialize)]
struct Problem {
    file: String,
    line: usize,
    /// The template of Helm from which the object was made.
    template: Option<String>,
    severity: Severity,
    kind: Option<String>,
    name: Option<String>,
    field: Option<String>,
    message: String,
}

/// A message about one field of an object.
pub(super) struct FieldMessage {
    /// Empty if the message is about the whole object.
    pub(super) field: String,
    pub(super) message: String,
}

impl FieldMessage {
    pub(super) fn new(field: &str, message: impl Into<String>) -> Self {
        Self { field: field.into(), message: message.into() }
    }

    /// Returns one message for each cause of a `Status`, or else its own.
    pub(super) fn of_status(status: &Value) -> Vec<Self> {
        let causes = items(status, "/details/causes").iter();
        let of_cause = |cause| match text(cause, "field") {
            // A rule for the whole of a custom object names this.
            "" | "<nil>" => Self::new("", text(cause, "message")),
            field => Self::new(field, format!("{field}: {}", text(cause, "message"))),
        };
        let mut messages = Vec::from_iter(causes.map(of_cause));
        if messages.is_empty() {
            messages.push(Self::new("", text(status, "message")));
        }
        messages
    }

    /// Many warnings begin with their field and a colon. A wrong guess only gives another line.
    pub(super) fn of_warning(warning: String) -> Self {
        let field = warning.split_once(": ").map_or("", |(start, _)| start);
        let field = if field.contains(' ') { "" } else { field };
        Self { field: field.into(), message: warning }
    }
}

impl CheckReport {
    pub(super) fn add(&mut self, manifest: &Manifest, severity: Severity, about: FieldMessage) {
        let name = AnyObject::new(&manifest.value).metadata().name();
        self.push(Problem {
            file: manifest.document.file.clone(),
            line: manifest.line(&about.field),
            template: manifest.document.template().map(Into::into),
            severity,
            kind: Some(text(&manifest.value, "kind").into()),
            name: (!name.is_empty()).then(|| name.into()),
            field: (!about.field.is_empty()).then_some(about.field),
            message: debugger::quoted_values::redact(&about.message),
        });
    }

    pub(super) fn add_malformed(&mut self, malformed: &Malformed) {
        self.push(Problem {
            file: malformed.document.file.clone(),
            line: malformed.line,
            template: malformed.document.template().map(Into::into),
            severity: Severity::Error,
            kind: None,
            name: None,
            field: None,
            message: malformed.message.clone(),
        });
    }

    fn push(&mut self, problem: Problem) {
        match problem.severity {
            Severity::Error => self.errors += 1,
            Severity::Warning => self.warnings += 1,
        }
        self.problems.push(problem);
    }

    /// Puts the problems into the order of their files and lines.
    pub(super) fn sort(&mut self) {
        self.problems.sort_by(|one, other| (&one.file, one.line).cmp(&(&other.file, other.line)));
    }

    /// Each problem has one line, in the form that compilers use and editors understand.
    pub(super) fn text(&self) -> String {
        let mut lines = Vec::from_iter(self.problems.iter().map(Problem::text));
        lines.extend(self.skipped.iter().map(|sentence| local_time::localize(sentence)));
        let Self { objects, errors, warnings, .. } = self;
        lines.push(format!("Objects checked: {objects}. Errors: {errors}. Warnings: {warnings}."));
        lines.iter().map(|line| escape(line) + "\n").collect()
    }
}

impl Problem {
    fn text(&self) -> String {
        let severity = match self.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
        };
        let mut subject = Vec::from_iter(self.kind.iter().chain(&self.name).cloned());
        subject.extend(self.template.iter().map(|template| format!("of {template}")));
        let separator = if subject.is_empty() { "" } else { ": " };
        let message = self.message.replace('\n', " ");
        let Self { file, line, .. } = self;
        format!("{file}:{line}: {severity}: {}{separator}{message}", subject.join(" "))
    }
}

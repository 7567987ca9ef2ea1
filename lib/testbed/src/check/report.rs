//! The result of a check. Its fields are those of `rutter check -o json`.
use api::codec::manifests::{Malformed, Manifest};
use api::typed::AnyObject;
use api::unstructured::{items, text};
use control::member::manifests::content::Finding;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

#[derive(Default, Serialize)]
pub struct CheckReport {
    /// The number of objects that were checked.
    pub objects: usize,
    pub errors: usize,
    pub warnings: usize,
    /// The number of objects of which a part was not checked, and that no flag excuses.
    pub unchecked: usize,
    pub problems: Vec<Problem>,
    /// Sentences about what was not checked, or was assumed.
    pub skipped: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The API server refuses the object.
    Error,
    Warning,
}

/// An error or a warning at one line of a file.
#[derive(Serialize)]
pub struct Problem {
    pub file: String,
    pub line: usize,
    /// The template of Helm from which the object was made.
    pub template: Option<String>,
    pub severity: Severity,
    pub kind: Option<String>,
    pub name: Option<String>,
    pub field: Option<String>,
    pub message: String,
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

    pub(super) fn add_finding(&mut self, file: &Path, severity: Severity, finding: Finding) {
        self.push(Problem {
            file: file.display().to_string(),
            line: finding.line.unwrap_or(1),
            template: None,
            severity,
            kind: None,
            name: None,
            field: None,
            message: finding.message,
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
}

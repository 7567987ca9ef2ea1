//! Collects field errors with Kubernetes' reasons and messages (upstream: `field.ErrorList`).
use crate::status::{Cause, CauseReason};
use serde_json::Value;

/// Ends the warning about a field that was not validated.
pub const TOO_COSTLY: &str = "is too costly to check";

/// The details of the errors with which Rutter refuses work that would take too long. Kubernetes
/// has none of these limits.
pub(crate) const EXPRESSIONS_TOO_LARGE: &str = "the expressions of this object are too large to \
    compile: shorten them, or spread them over several objects";
pub(crate) const RULES_TOO_LARGE: &str = "the rules of this definition are too large to compile: \
    shorten them or their regular expressions";
pub(crate) const PATTERNS_TOO_LARGE: &str =
    "the schema's patterns are too large; simplify some of them";
pub(crate) const MATCHES_TOO_LONG: &str =
    "the object's strings need too many steps; shorten them, or simplify the pattern";

/// The rules by which an object is judged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RuleSet {
    /// Those of Kubernetes, and the stricter ones that Rutter needs to run the object.
    #[default]
    Rutter,
    /// Only those of Kubernetes, for an object that is checked and never run.
    Kubernetes,
}

/// The validation errors of one object.
#[derive(Clone, Debug, Default)]
pub struct FieldErrors {
    pub causes: Vec<Cause>,
    /// Whether an endpoint may have a loopback address, which no client may write.
    pub(crate) allows_loopback: bool,
    pub(crate) rules: RuleSet,
}

impl FieldErrors {
    pub(crate) fn allowing_loopback() -> Self {
        Self { allows_loopback: true, ..Self::default() }
    }

    /// Whether the rules apply that Kubernetes does not have.
    pub(crate) fn has_own_rules(&self) -> bool {
        self.rules == RuleSet::Rutter
    }

    /// Removes the errors that only say that a check would take too long, and returns a warning for
    /// each.
    pub(crate) fn excuse_costs(&mut self) -> Vec<String> {
        let limits = [EXPRESSIONS_TOO_LARGE, RULES_TOO_LARGE, PATTERNS_TOO_LARGE, MATCHES_TOO_LONG];
        let is_cost = |cause: &mut Cause| limits.iter().any(|limit| cause.message.contains(limit));
        let costs = self.causes.extract_if(.., is_cost);
        costs.map(|cause| format!("{}: {TOO_COSTLY}", cause.field)).collect()
    }

    pub fn required(&mut self, field: impl Into<String>, detail: &str) {
        self.add(CauseReason::FieldValueRequired, "Required value", field, detail);
    }

    pub fn invalid(&mut self, field: impl Into<String>, value: &Value, detail: &str) {
        self.add(
            CauseReason::FieldValueInvalid,
            &format!("Invalid value: {}", format_value(value)),
            field,
            detail,
        );
    }

    pub fn invalid_text(&mut self, field: impl Into<String>, value: &str, detail: &str) {
        self.add(
            CauseReason::FieldValueInvalid,
            &format!("Invalid value: {value:?}"),
            field,
            detail,
        );
    }

    pub fn forbidden(&mut self, field: impl Into<String>, detail: &str) {
        self.add(CauseReason::FieldValueForbidden, "Forbidden", field, detail);
    }

    pub fn duplicate(&mut self, field: impl Into<String>, value: &Value) {
        self.add(
            CauseReason::FieldValueDuplicate,
            &format!("Duplicate value: {}", format_value(value)),
            field,
            "",
        );
    }

    pub fn not_found(&mut self, field: impl Into<String>, value: &str) {
        self.add(CauseReason::FieldValueNotFound, &format!("Not found: {value:?}"), field, "");
    }

    pub fn too_long(&mut self, field: impl Into<String>, most: usize) {
        self.add(
            CauseReason::FieldValueTooLong,
            "Too long",
            field,
            &format!("may not be more than {most} bytes"),
        );
    }

    pub fn unsupported(&mut self, field: impl Into<String>, value: &Value, known: &[&str]) {
        let mut known: Vec<String> = known.iter().map(|known| format!("{known:?}")).collect();
        known.sort();
        let detail = format!("supported values: {}", known.join(", "));
        self.add(
            CauseReason::FieldValueNotSupported,
            &format!("Unsupported value: {}", format_value(value)),
            field,
            &detail,
        );
    }

    /// Like `unsupported`, but keeps the order of the supported values.
    pub fn unsupported_unsorted(
        &mut self,
        field: impl Into<String>,
        value: &Value,
        known: &[&str],
    ) {
        let known: Vec<String> = known.iter().map(|known| format!("{known:?}")).collect();
        let detail = format!("supported values: {}", known.join(", "));
        self.add(
            CauseReason::FieldValueNotSupported,
            &format!("Unsupported value: {}", format_value(value)),
            field,
            &detail,
        );
    }

    /// `found` is the name of the actual type.
    pub fn wrong_type(&mut self, field: impl Into<String>, found: &str, detail: &str) {
        self.add(
            CauseReason::FieldValueTypeInvalid,
            &format!("Invalid value: {found:?}"),
            field,
            detail,
        );
    }

    pub fn too_many(&mut self, field: impl Into<String>, found: u64, most: u64) {
        let items = if most == 1 { "item" } else { "items" };
        self.add(
            CauseReason::FieldValueTooMany,
            &format!("Too many: {found}"),
            field,
            &format!("must have at most {most} {items}"),
        );
    }

    /// Adds the cause `what: detail`.
    pub(crate) fn add(
        &mut self,
        reason: CauseReason,
        what: &str,
        field: impl Into<String>,
        detail: &str,
    ) {
        if self.causes.len() >= model::limits::FIELD_ERRORS_MAX {
            return;
        }
        let message = if detail.is_empty() { what.to_owned() } else { format!("{what}: {detail}") };
        self.causes.push(Cause { reason, message, field: field.into() });
    }
}

fn format_value(value: &Value) -> String {
    const SHOWN_MAX: usize = 1_000;
    let mut buffer = std::io::Cursor::new([0; SHOWN_MAX + 4]);
    #[expect(clippy::let_underscore_must_use, reason = "the full buffer ends a large value early")]
    let _ = serde_json::to_writer(&mut buffer, value);
    let mut text =
        String::from_utf8_lossy(&buffer.get_ref()[..buffer.position() as usize]).into_owned();
    if text.len() > SHOWN_MAX {
        let mut end = SHOWN_MAX;
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
    }
    text
}

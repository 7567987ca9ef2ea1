//! Reads a unit's file of variables (systemd.exec(5), `EnvironmentFile=`).
//!
//! It accepts only lines that have one reading. systemd also knows continued lines, escapes and
//! inner quotes, and a wrong guess about them would change a setting.
use crate::failure::Failure;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct UnitVariables {
    /// The words of `FLAGS`, if the file has that variable.
    pub(super) flags: Option<Vec<String>>,
    /// The names of the other variables.
    pub(super) names: BTreeSet<String>,
    /// The file's text without `FLAGS`.
    pub(super) rest: String,
}

impl UnitVariables {
    /// Reads the text of a unit's file of variables.
    ///
    /// # Errors
    /// If the file has `FLAGS`, and a line that systemd could read differently.
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let mut variables = Self::default();
        let mut is_ambiguous = false;
        for line in text.lines() {
            // Before version 254, systemd continues a comment too.
            is_ambiguous |= line.ends_with('\\');
            let is_comment = line.trim_start().starts_with(['#', ';']);
            if !is_comment && let Some((name, value)) = line.split_once('=') {
                let value = unquoted(value.trim());
                is_ambiguous |= value.contains(['"', '\'', '\\']);
                // The last assignment wins.
                if name.trim() == "FLAGS" {
                    variables.flags = Some(value.split_whitespace().map(String::from).collect());
                    continue;
                }
                variables.names.insert(name.trim().to_owned());
            }
            variables.rest.extend([line, "\n"]);
        }

        if is_ambiguous && variables.flags.is_some() {
            return Err(Failure::new(
                "a variable has inner quotes, a backslash or several lines",
                "put it on one line without them, or move FLAGS into config.yaml yourself",
            ));
        }
        Ok(variables)
    }
}

/// Removes one pair of quotes around the whole value.
fn unquoted(value: &str) -> &str {
    let inside = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(value)
}

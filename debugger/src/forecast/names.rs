//! Lists the names of objects in a sentence.
use crate::limits::FORECAST_NAMES_MAX;

/// Joins the first few names, and counts the others.
pub(super) fn names(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(FORECAST_NAMES_MAX);
    let first = names.take(FORECAST_NAMES_MAX).collect::<Vec<_>>().join(", ");
    if more == 0 { first } else { format!("{first} and {more} more") }
}

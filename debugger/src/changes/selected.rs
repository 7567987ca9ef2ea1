//! Says whose changes the undo of a period or of a list takes back, and what else its author did.
use crate::changes::accesses::AccessList;
use crate::changes::accesses::stored::Act;
use crate::changes::limits::SELECTED_SHOWN_MAX;
use crate::changes::log::{Change, Content, versions};
use crate::changes::selection::Selection;
use crate::describe::Author;
use crate::past::Past;
use api::server_side_apply::difference::FieldPath;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use store::history::query::RecordedChange;

/// The field `selection` of a Transaction's status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Selected {
    /// The first changes, with their summaries and without their fields.
    pub changes: Vec<Change>,
    /// The number of the other changes, by the printed names of their authors.
    pub more_changes: BTreeMap<String, usize>,
    /// Only the undo of one author's work has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accesses: Option<AccessList>,
}

impl Selected {
    /// Describes `changes`, or those of them that concern `field`.
    pub(crate) fn new(
        past: Past<'_>,
        changes: &[RecordedChange],
        field: Option<&FieldPath>,
        accesses: Option<AccessList>,
    ) -> Self {
        let selection = Selection { field: field.cloned(), ..Selection::default() };
        let mut selected = Self { accesses, ..Self::default() };
        for change in changes {
            let describe = || versions(change).describe(past, &selection);
            if field.is_some() && describe().fields.is_empty() {
                continue;
            }
            if selected.changes.len() >= SELECTED_SHOWN_MAX {
                let who = Author::of(&change.command).to_string();
                *selected.more_changes.entry(who).or_default() += 1;
                continue;
            }
            let mut difference = describe();
            difference.more_fields += std::mem::take(&mut difference.fields).len();
            selected.changes.push(Change::new(change, difference, Content::Omitted));
        }
        selected
    }

    /// Whether the author has done something that no undo takes back, such as an exec. What they
    /// wrote as another user is not of that sort, because an undo by that name does.
    #[must_use]
    pub fn has_irreversible(&self) -> bool {
        let mut accesses = self.accesses.iter().flat_map(|list| &list.items);
        accesses.any(|access| access.act != Act::Impersonation)
    }
}

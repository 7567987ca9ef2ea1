//! Says whose changes the undo of a period or of a list takes back, and what else its author did.
use crate::changes::accesses::stored::Act;
use crate::changes::accesses::{Access, AccessList};
use crate::changes::limits::SELECTED_SHOWN_MAX;
use crate::changes::log::{Change, Content, versions};
use crate::changes::selection::Selection;
use crate::describe::Author;
use crate::limits::SENTENCE_FIELDS_MAX;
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
        self.irreversible().next().is_some()
    }

    /// Returns words such as `has seen the values of secret/db, and has run an exec in pod/db-0`.
    #[must_use]
    pub fn describe_irreversible(&self) -> Option<String> {
        let shown = self.irreversible().take(SENTENCE_FIELDS_MAX);
        let mut deeds =
            Vec::from_iter(shown.map(|access| format!("{} {}", deed(access.act), access.object)));
        match self.irreversible().count() - deeds.len() {
            0 => {}
            more => deeds.push(format!("has made {more} more accesses")),
        }
        (!deeds.is_empty()).then(|| deeds.join(", and "))
    }

    fn irreversible(&self) -> impl Iterator<Item = &Access> {
        let accesses = self.accesses.iter().flat_map(|list| &list.items);
        accesses.filter(|access| access.act != Act::Impersonation)
    }
}

/// The words before the name of the accessed object.
fn deed(act: Act) -> &'static str {
    match act {
        Act::Exec => "has run an exec in",
        // The response to a write has them too, so the author need not have asked for them.
        Act::SecretRead => "has seen the values of",
        Act::Token => "has got a token of",
        Act::Certificate => "has got the certificate of",
        _ => "has accessed",
    }
}

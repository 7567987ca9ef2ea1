//! What is known about one problem: its beginning, its suspects, and what was checked.
use crate::why::answer::LastGood;
use crate::why::diagnosis::Diagnosis;
use crate::why::edit::Edit;
use crate::why::episodes::Period;
use crate::why::inquiry::Inquiry;
use crate::why::rules::Check;
use model::revision::{Millis, Revision};

/// How strongly the evidence supports a suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    /// The repair takes it back.
    Confirmed,
    /// One of the tied suspects is the cause. The repair takes back all of them.
    Tied,
    /// Its reversal would end the problem too.
    Alternative,
    /// It may matter, but nothing shows that. It is never a part of the repair.
    Unsupported,
}

#[derive(Clone)]
pub(super) struct Lead {
    pub(super) edit: Edit,
    pub(super) standing: Standing,
    /// A sentence with the evidence.
    pub(super) reason: String,
    /// The edits that replaced the last good values. Usually that is only `edit`.
    pub(super) reversals: Vec<Edit>,
    /// The command that makes the pods use the repair, unless that happens by itself.
    pub(super) follow_up: Option<String>,
    /// Why an undo would not help: for example, who would write it again.
    pub(super) rewriter: Option<String>,
}

pub(super) struct Case<'a> {
    pub(super) inquiry: Inquiry<'a>,
    pub(super) check: Check,
    pub(super) diagnosis: Diagnosis<'a>,
    pub(super) episode: Option<Period>,
    /// The lines of the container's output that report an error.
    pub(super) errors: &'a str,
    pub(super) leads: Vec<Lead>,
    pub(super) last_good: Option<LastGood>,
    pub(super) checked: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The findings name a cause that is no change of an object.
    pub(super) is_external: bool,
}

impl Lead {
    pub(super) fn new(edit: Edit, standing: Standing, reason: impl Into<String>) -> Self {
        let reversals = vec![edit.clone()];
        Self { edit, standing, reason: reason.into(), reversals, follow_up: None, rewriter: None }
    }

    pub(super) fn is_blamed(&self) -> bool {
        self.standing <= Standing::Tied
    }
}

impl Case<'_> {
    /// The change with which the problem began.
    pub(super) fn onset(&self) -> (Revision, Millis) {
        let open = self.episode.as_ref().filter(|episode| episode.after.is_none());
        let present = (self.inquiry.revision, self.inquiry.past.now);
        open.map_or(present, |episode| (episode.first.revision, episode.first.time))
    }

    /// Lets the problem begin with this change: its earlier cause has ended.
    pub(super) fn begin_at(&mut self, revision: Revision, time: Millis) {
        if let Some(episode) = &mut self.episode {
            episode.first.revision = revision;
            episode.first.time = time;
        }
    }

    pub(super) fn is_solved(&self) -> bool {
        self.is_external || self.leads.iter().any(Lead::is_blamed)
    }

    /// Adds suspects of which one is the cause. Several are a tie.
    pub(super) fn blame_one_of(&mut self, leads: impl IntoIterator<Item = Lead>) {
        let leads = Vec::from_iter(leads);
        let standing = if leads.len() == 1 { Standing::Confirmed } else { Standing::Tied };
        self.leads.extend(leads.into_iter().map(|lead| Lead { standing, ..lead }));
    }
}

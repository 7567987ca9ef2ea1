//! The author that `--by` names, and the tests for their changes and their accesses.
use crate::changes::accesses::stored;
use crate::describe::{Author, short_user};
use std::fmt;
use store::history::query::{Authors, CommandHeader};

/// The user names of service accounts begin with this.
pub(super) const SERVICE_ACCOUNTS: &str = "system:serviceaccount:";

/// Its `Display` is the name that `rutter log` prints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamedAuthor {
    pub(super) user: String,
    /// If it is set, only what this user did as `user` counts. It is a name as it was typed.
    pub(super) impersonator: Option<String>,
}

impl NamedAuthor {
    /// Returns a name for which `author_names::find` needs no search.
    pub(crate) fn full_name(&self) -> String {
        match &self.impersonator {
            Some(impersonator) => format!("{impersonator} as {}", self.user),
            None => self.user.clone(),
        }
    }

    /// Selects at least the changes for which `has_written` is true.
    pub(crate) fn authors(&self) -> Authors {
        Authors::User(self.user.as_str().into())
    }

    pub(crate) fn has_written(&self, command: &CommandHeader) -> bool {
        // Decoding the note is the costly part.
        *command.actor == *self.user
            && (self.impersonator.is_none()
                || self.is_impersonator(Author::of(command).impersonator.as_deref()))
    }

    /// What a user has read or run as somebody else is their access too.
    pub(super) fn has_accessed(&self, subject: &stored::Subject) -> bool {
        let user = stored::cut(&self.user);
        let impersonator = subject.impersonator.as_deref();
        match &self.impersonator {
            Some(_) => subject.user == user && self.is_impersonator(impersonator),
            None => subject.user == user || impersonator == Some(user),
        }
    }

    fn is_impersonator(&self, user: Option<&str>) -> bool {
        self.impersonator.as_deref().zip(user).is_some_and(|(name, user)| is_name_of(name, user))
    }
}

impl fmt::Display for NamedAuthor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { user, impersonator } = self.clone();
        Author { user, impersonator, ..Author::default() }.fmt(f)
    }
}

/// Whether `name` is the user's name, or is printed for it.
pub(super) fn is_name_of(name: &str, user: &str) -> bool {
    name == user || name == short_user(user)
}

//! The questions that a history answers about changes, and its answers.
use model::command::Command;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use std::sync::Arc;

/// The beginnings of the user names of Rutter's controllers, scheduler, nodes and members.
const COMPONENTS: [&str; 5] = [
    "system:controller:",
    "system:kube-scheduler",
    "system:node:",
    "system:rutter:",
    "system:apiserver",
];

/// Names one view of the past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// The view at exactly this revision, as in `History::view_at`.
    Revision(Revision),
    /// The view after this log entry, as in `History::view_at_index`.
    Index(u64),
    /// The view after the last entry up to this time, as in `History::view_at_time`.
    Time(Millis),
}

/// A set of objects. `None` matches all values, so the default is the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scope {
    /// The resource of the objects, as in `Key::resource`.
    pub resource: Option<Arc<str>>,
    /// The namespace of the objects, which is empty for cluster-scoped ones.
    pub namespace: Option<Arc<str>>,
    /// The name of the objects.
    pub name: Option<Arc<str>>,
}

impl Scope {
    /// All objects that ever had this key.
    #[must_use]
    pub fn object(key: &Key) -> Self {
        let Key { resource, namespace, name } = key.clone();
        Self { resource: Some(resource), namespace: Some(namespace), name: Some(name) }
    }

    /// The objects of one resource, in all namespaces or one.
    #[must_use]
    pub fn resource(resource: &str, namespace: Option<&str>) -> Self {
        Self { resource: Some(resource.into()), namespace: namespace.map(Into::into), name: None }
    }

    /// All objects in one namespace, without the Namespace itself.
    #[must_use]
    pub fn namespace(namespace: &str) -> Self {
        Self { namespace: Some(namespace.into()), ..Self::default() }
    }

    /// Returns the key, if the scope is one object.
    #[must_use]
    pub fn key(&self) -> Option<Key> {
        let resource = self.resource.clone()?;
        let namespace = self.namespace.clone()?;
        Some(Key { resource, namespace, name: self.name.clone()? })
    }

    /// Whether each part that the scope names equals that of `key`.
    #[must_use]
    pub fn contains(&self, key: &Key) -> bool {
        let allows = |wanted: &Option<Arc<str>>, part| wanted.as_ref().is_none_or(|w| w == part);
        allows(&self.resource, &key.resource)
            && allows(&self.namespace, &key.namespace)
            && allows(&self.name, &key.name)
    }
}

/// Whose changes a query selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Authors {
    /// The changes of all authors.
    All,
    /// The changes for which `CommandHeader::is_of_client` is true.
    Clients,
    /// The changes of the user with this name.
    User(Box<str>),
}

/// Selects changes. For the next page, lower `through`.
#[derive(Clone, Debug)]
pub struct ChangeQuery {
    /// The changed objects.
    pub scope: Scope,
    /// Only later revisions match. History that is no longer retained is left out.
    pub after: Revision,
    /// The last revision that matches.
    pub through: Revision,
    /// The users who made the changes.
    pub authors: Authors,
    /// Whether only removals from the state match.
    pub only_deletions: bool,
    /// Changes of these resources do not match. That is much cheaper than a search's filter.
    pub without_resources: &'static [&'static str],
    /// How many of the newest matches are returned.
    pub limit: usize,
}

impl ChangeQuery {
    /// Selects the newest `limit` changes in `scope`.
    #[must_use]
    pub fn newest(scope: Scope, limit: usize) -> Self {
        Self {
            scope,
            after: Revision(0),
            through: Revision(u64::MAX),
            authors: Authors::All,
            only_deletions: false,
            without_resources: &[],
            limit,
        }
    }

    /// Selects all changes of the revisions `first ..= last`.
    #[must_use]
    pub fn revisions(first: Revision, last: Revision) -> Self {
        let after = Revision(first.0.saturating_sub(1));
        Self { after, through: last, ..Self::newest(Scope::default(), usize::MAX) }
    }

    /// Whether the query selects this change, regardless of its limit.
    #[must_use]
    pub fn matches(&self, event: &WatchEvent, command: &CommandHeader) -> bool {
        (self.after < event.revision && event.revision <= self.through)
            && (!self.only_deletions || event.event_type == EventType::Deleted)
            && self.selects(&event.object.key, command)
    }

    /// Tests the object's key and the author.
    pub(crate) fn selects(&self, key: &Key, command: &CommandHeader) -> bool {
        let has_author = match &self.authors {
            Authors::All => true,
            Authors::Clients => command.is_of_client(),
            Authors::User(user) => command.actor == *user,
        };
        has_author && self.scope.contains(key) && !self.without_resources.contains(&&*key.resource)
    }
}

/// What a search has found within its limits of work and memory.
#[derive(Clone, Debug)]
pub struct Page<T> {
    /// The results, newest first.
    pub items: Vec<T>,
    /// The newest revision that the search has not examined, if it ended before the oldest one. It
    /// is `through` of the next page, which may be empty.
    pub unexamined: Option<Revision>,
    /// The newest damaged part of the log that was left out. The items go on before it.
    pub damage: Option<DamagedWindow>,
}

/// A range of revisions of which some cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DamagedWindow {
    /// The last revision before the range.
    pub after: Revision,
    /// The last revision in it.
    pub through: Revision,
}

/// The changes of one minute. If the log's time was set back, a minute can occur twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MinuteCounts {
    /// The start of the minute.
    pub minute: Millis,
    /// The first revision that is counted.
    pub first: Revision,
    /// Changes for which `CommandHeader::is_of_client` is true.
    pub of_clients: u64,
    /// All other changes.
    pub of_components: u64,
    /// How many of all these changes have created or repeated an Event of the type `Warning`.
    pub warnings: u64,
}

/// One revision, and the command that made it.
#[derive(Clone, Debug)]
pub struct RecordedChange {
    /// The object before and after the change.
    pub event: Arc<WatchEvent>,
    /// The command, which all its changes share.
    pub command: Arc<CommandHeader>,
}

/// An applied command without its writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandHeader {
    /// The user name of the command's author.
    pub actor: Box<str>,
    /// The user agent, or the controller's name.
    pub agent: Box<str>,
    /// The revision that triggered the command; 0 for a client's request.
    pub cause: Revision,
    /// The revision of the view that the author had read; 0 if none.
    pub read: Revision,
    /// The log index of that view.
    pub read_index: u64,
    /// The author's reason, which may be empty.
    pub note: Box<str>,
    /// The first revision that the command made.
    pub first: Revision,
    /// The last revision that the command made.
    pub last: Revision,
}

impl CommandHeader {
    /// Describes `command`, which made the revisions `first ..= last`.
    #[must_use]
    pub fn new(command: Command, first: Revision, last: Revision) -> Self {
        let Command { actor, agent, cause, read, read_index, note, .. } = command;
        Self { actor, agent, cause, read, read_index, note, first, last }
    }

    /// Whether a person or a program outside Rutter made the command, and not a built-in
    /// controller, the scheduler, a node or a member.
    #[must_use]
    pub fn is_of_client(&self) -> bool {
        is_client(&self.actor)
    }
}

pub(crate) fn is_client(actor: &str) -> bool {
    !COMPONENTS.iter().any(|prefix| actor.starts_with(prefix))
}

/// The properties of a change by which it is selected or counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChangeFlags {
    pub(crate) is_deletion: bool,
    pub(crate) is_of_client: bool,
    pub(crate) is_warning: bool,
}

impl ChangeFlags {
    pub(crate) fn of(event: &WatchEvent, actor: &str) -> Self {
        let is_deletion = event.event_type == EventType::Deleted;
        let is_warning = !is_deletion
            && &*event.object.key.resource == "events"
            && event.object.facet.field("type") == Some("Warning");
        Self { is_deletion, is_of_client: is_client(actor), is_warning }
    }
}

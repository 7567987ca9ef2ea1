//! Finds the changes of a period: of all clients or of one author, in one namespace or in all.
use super::undoable::{can_be_undone, collect_undoable};
use crate::changes::accesses::{self, AccessList, AccessPeriod};
use crate::changes::author::NamedAuthor;
use crate::changes::author_names;
use crate::describe::NOISE;
use crate::limits::SENTENCE_FIELDS_MAX;
use crate::moment;
use crate::past::Past;
use crate::scan::{Scan, ScanStep};
use crate::undo::kinds::NAMESPACES;
use crate::undo::messages::UndoSpec;
use crate::undo::plan::Caller;
use api::format::shell::Command;
use api::status::{Reason, Status};
use model::object::key::Key;
use model::recording::SOMEBODY;
use model::revision::Revision;
use std::collections::BTreeSet;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// What the spec of an undo with a period asks for.
pub(super) struct PeriodRequest<'a> {
    period: AccessPeriod,
    author: Option<NamedAuthor>,
    /// `None` for all namespaces.
    namespace: Option<&'a str>,
    /// The only object whose changes count.
    key: Option<&'a Key>,
}

impl<'a> PeriodRequest<'a> {
    /// Returns `None` if the spec has no period.
    ///
    /// # Errors
    /// 400 for a spec that contradicts itself, 404 for an unknown author, and 410 for a period that
    /// begins before the retained history.
    pub(super) fn of(
        past: Past<'_>,
        caller: Caller<'a>,
        spec: &UndoSpec,
        key: Option<&'a Key>,
    ) -> Result<Option<Self>, Status> {
        if spec.since.is_none() && spec.through.is_none() {
            let message = "the undo of an author's work needs a period; add --since WHEN";
            return spec.by.as_ref().map_or(Ok(None), |_| Err(Status::bad_request(message)));
        }
        if spec.operation {
            let message = "a range is no operation; give one revision, or leave out --operation";
            return Err(Status::bad_request(message));
        }

        let author = spec.by.as_deref().map(|name| author_names::find(past, name)).transpose()?;
        let after = start(past, caller.namespace, spec)?;
        let newest = past.present.revision();
        let through = spec.through.map_or(newest, Revision).min(newest);
        let period = AccessPeriod::new(past, spec.since.as_deref(), after, through)?;
        let namespace = (!spec.all_namespaces).then_some(caller.namespace);
        Ok(Some(Self { period, author, namespace, key }))
    }

    /// Returns a spec that selects the same changes, whatever is written later.
    pub(super) fn pin(&self, spec: &UndoSpec) -> UndoSpec {
        UndoSpec {
            revision: Some(self.period.after.next().0),
            through: Some(self.period.through.0),
            since: None,
            by: self.author.as_ref().map(NamedAuthor::full_name),
            ..spec.clone()
        }
    }

    /// Returns the changes that can be undone, oldest first.
    pub(super) fn changes(&self, past: Past<'_>) -> Result<Vec<RecordedChange>, Status> {
        let is_by_author = |change: &RecordedChange| self.is_by_author(change);
        let in_scope = |scope| collect_undoable(past, self.query(scope), &is_by_author);
        let namespace = match (self.key, self.namespace) {
            (Some(key), _) => return in_scope(Scope::object(key)),
            (None, None) => return in_scope(Scope::default()),
            (None, Some(namespace)) => namespace,
        };

        // A range also has what the same users did to objects without a namespace, such as the
        // roles of a chart. The work of one author has what `rutter log --by` lists.
        let mut changes = in_scope(Scope::namespace(namespace))?;
        let mut users: BTreeSet<_> = changes.iter().map(|one| one.command.actor.clone()).collect();
        // Two unknown authors may be different people.
        users.retain(|user| &**user != SOMEBODY);
        let own = Key::new(NAMESPACES, "", namespace);
        let is_related = |change: &RecordedChange| match &self.author {
            Some(author) => author.has_written(&change.command) && change.event.object.key == own,
            None => users.contains(&change.command.actor) || change.event.object.key == own,
        };
        changes.extend(collect_undoable(past, self.query(Scope::namespace("")), &is_related)?);
        changes.sort_by_key(|change| change.event.revision);
        Ok(changes)
    }

    /// Returns the author's accesses, if the request names one.
    pub(super) fn accesses(&self, past: Past<'_>) -> Result<Option<AccessList>, Status> {
        let scope = match (self.key, self.namespace) {
            (Some(key), _) => Scope::object(key),
            (None, Some(namespace)) => Scope::namespace(namespace),
            (None, None) => Scope::default(),
        };
        let list = |author| accesses::list(past, author, self.period, std::slice::from_ref(&scope));
        self.author.as_ref().map(list).transpose()
    }

    /// Says which changes of the period `selected` lacks because of their namespace.
    pub(super) fn left_out(
        &self,
        past: Past<'_>,
        selected: &[RecordedChange],
    ) -> Result<Option<String>, Status> {
        let Some(namespace) = self.namespace.filter(|_| self.key.is_none()) else {
            let is_partial = self.key.is_none() && !past.access.may_read_all();
            return Ok(is_partial.then(|| "-A covers only the objects that you may read".into()));
        };

        let selected: BTreeSet<_> = selected.iter().map(|change| change.event.revision).collect();
        let is_left_out = |change: &RecordedChange| {
            *change.event.object.key.namespace != *namespace
                && !selected.contains(&change.event.revision)
                && self.is_by_author(change)
                && can_be_undone(past, change)
        };
        let query = self.query(Scope::default());
        let mut scan = Scan::filtered(past, query, &is_left_out).skipping_damage();
        let mut places = BTreeSet::new();
        let mut count = 0;
        let is_complete = loop {
            match scan.step()? {
                ScanStep::Change(change) => {
                    places.insert(change.event.object.key.namespace.clone())
                }
                ScanStep::End => break scan.damage().is_none(),
                ScanStep::Cut(_) => break false,
            };
            count += 1;
        };

        let places = describe_places(places.iter().map(|place| &**place).collect());
        let changes = if count == 1 { "1 change".into() } else { format!("{count} changes") };
        Ok(match (count, is_complete) {
            (0, true) => None,
            (0, false) => Some("other namespaces may have changes too; -A adds them".into()),
            (_, true) => Some(format!("this leaves out {changes} {places}; -A adds them")),
            (_, false) => Some(format!("this leaves out {changes} or more {places}; -A adds them")),
        })
    }

    /// Returns the error for a period without changes. It names what the author did instead.
    pub(super) fn nothing(
        &self,
        past: Past<'_>,
        left_out: Option<&str>,
        accesses: Option<&AccessList>,
    ) -> Status {
        let readable = if past.access.may_read_all() { "" } else { " that you may read" };
        let subject = match &self.author {
            Some(author) => format!("{author} has changed nothing{readable}"),
            None => format!("no client has changed anything{readable}"),
        };
        let place = match (self.key, self.namespace) {
            (Some(_), _) => " of this object".into(),
            (None, Some(namespace)) => format!(" in the namespace {namespace}"),
            (None, None) => String::new(),
        };
        let by = self.author.as_ref().map_or_else(|| "people".into(), NamedAuthor::full_name);
        let log = Command::new("rutter log").flags(&["-A", "--by"]).word(by);
        let has_accesses = accesses.is_some_and(|list| list.items.len() + list.elsewhere > 0);
        let next = match left_out {
            Some(left_out) if self.namespace.is_some() => format!(", but {left_out}"),
            _ if has_accesses => {
                format!("; `{log}` lists their execs, reads of Secrets and tokens")
            }
            _ => format!("; `{log}` lists the changes"),
        };
        Status::bad_request(format!("{subject}{place} in that period that can be taken back{next}"))
    }

    fn query(&self, scope: Scope) -> ChangeQuery {
        ChangeQuery {
            after: self.period.after,
            through: self.period.through,
            authors: self.author.as_ref().map_or(Authors::Clients, NamedAuthor::authors),
            without_resources: NOISE,
            ..ChangeQuery::newest(scope, usize::MAX)
        }
    }

    fn is_by_author(&self, change: &RecordedChange) -> bool {
        self.author.as_ref().is_none_or(|author| author.has_written(&change.command))
    }
}

/// Returns the last revision before the period.
fn start(past: Past<'_>, namespace: &str, spec: &UndoSpec) -> Result<Revision, Status> {
    let is_in_order = |first: u64| spec.through.is_some_and(|through| first <= through);
    let (after, start) = match (&spec.since, spec.revision) {
        _ if !spec.revisions.is_empty() || spec.since.is_some() && spec.revision.is_some() => {
            return Err(Status::bad_request("give either revisions or a period; leave out one"));
        }
        // An hour ago, a cluster may not have existed yet.
        (Some(since), _) => {
            (moment::resolve_retained(past, namespace, since)?.unwrap_or_default(), since.clone())
        }
        (None, Some(first)) if is_in_order(first) => {
            (Revision(first.saturating_sub(1)), format!("revision {first}"))
        }
        (None, _) => {
            let message = "a range needs its first revision; write the lower one first";
            return Err(Status::bad_request(message));
        }
    };

    // Otherwise the part of the period that is no longer retained would be left out silently.
    if after < past.history.oldest() {
        let oldest = moment::describe_oldest(past);
        let message = format!("{start} is not after {oldest}; give a later revision");
        return Err(Status::new(410, Reason::Expired, message));
    }
    Ok(after)
}

/// Returns words such as `in the namespace billing and of objects without a namespace`.
fn describe_places(mut namespaces: BTreeSet<&str>) -> String {
    let has_none = namespaces.remove("");
    let names = Vec::from_iter(namespaces.iter().copied().take(SENTENCE_FIELDS_MAX)).join(", ");
    let named = match namespaces.len() {
        0 => None,
        1 => Some(format!("in the namespace {names}")),
        count if count <= SENTENCE_FIELDS_MAX => Some(format!("in the namespaces {names}")),
        count => Some(format!("in {count} namespaces, such as {names}")),
    };
    let without = has_none.then(|| "of objects without a namespace".to_owned());
    Vec::from_iter(named.into_iter().chain(without)).join(" and ")
}

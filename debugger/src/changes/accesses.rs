//! Lists an author's *accesses*: the requests that no undo can take back, such as an exec, the read
//! of a Secret or an issued token. An administrator learns from them what to check and to rotate.
//!
//! A caller sees an access if they may read the past of its object. Where the record may lack
//! something, the list says so, because an empty list reads as "nothing happened".
pub mod stored;

use crate::changes::author::NamedAuthor;
use crate::changes::limits::{ACCESSES_MAX, GAPS_SHOWN_MAX};
use crate::describe::{self, Author, short_user};
use crate::moment;
use crate::past::Past;
use crate::scan::{Scan, ScanStep, describe_damage};
use api::as_of::AsOf;
use api::status::Status;
use model::object::key::Key;
use model::object::{Object, Uid, raw};
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::history::query::{ChangeQuery, RecordedChange, Scope};
use stored::{AccessBatch, Act, Gap, LONGEST_WINDOW, StoredAccess, Subject};

const SIGNING_REQUESTS: &str = "certificatesigningrequests.certificates.k8s.io";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AccessList {
    /// The author's full name.
    pub by: String,
    /// Oldest first.
    pub items: Vec<Access>,
    /// How many accesses are left out because they are in other namespaces.
    pub elsewhere: usize,
    /// Why the list may be incomplete, in sentences without a full stop.
    pub omissions: Vec<String>,
}

/// An access and its repetitions. The times are in RFC 3339.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Access {
    pub time: String,
    pub act: Act,
    /// Such as `secret/login`, or `secrets` if it may be any of them.
    pub object: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The author, as sentences name them.
    pub who: String,
    /// The recorded requests, and the time of the last.
    pub count: usize,
    pub last: String,
    /// Up to this time, there may have been more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats_until: Option<String>,
    /// All of it but the author and the object in one line.
    pub summary: String,
}

/// The revisions after `after` up to `through`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AccessPeriod {
    pub(crate) after: Revision,
    pub(crate) through: Revision,
    /// In an idle cluster, this may be long after the time of `after`.
    start: Millis,
}

impl AccessPeriod {
    /// `since` is the moment that `after` was resolved from, if there is one.
    pub(crate) fn new(
        past: Past<'_>,
        since: Option<&str>,
        after: Revision,
        through: Revision,
    ) -> Result<Self, Status> {
        let start = match since.and_then(AsOf::parse) {
            Some(AsOf::At(time)) => Millis(time),
            Some(AsOf::Ago(ago)) => Millis(past.now.0.saturating_sub(ago)),
            _ if after == Revision(0) => Millis(0),
            _ => moment::time_of(past, after)?.unwrap_or_default(),
        };
        Ok(Self { after, through, start })
    }

    /// Whether the access, or a repetition that it stands for, may be in the period. The view of a
    /// member can lag, so the revision of the batch tells whether it came after the start.
    fn may_contain(self, access: &StoredAccess, batch: Revision) -> bool {
        let may_repeat = access.repeats_until.is_some_and(|until| until > self.start);
        access.revision <= self.through && (batch > self.after || may_repeat)
    }
}

/// Returns the author's accesses to the objects in `scopes`.
///
/// # Errors
/// 503 if the log cannot be read.
pub(crate) fn list(
    past: Past<'_>,
    author: &NamedAuthor,
    period: AccessPeriod,
    scopes: &[Scope],
) -> Result<AccessList, Status> {
    let mut found = Found::new(past, scopes);
    found.add_stored(author, period)?;
    found.add_certificates(author, period)?;

    let Found { repetitions, elsewhere, mut omissions, is_full, .. } = found;
    if is_full {
        omissions.push(format!("only the newest {ACCESSES_MAX} accesses are listed"));
    }
    let mut objects = past.present.list(model::cluster::RESOURCE, None);
    if objects.any(|object| stored::member_of(object).is_some()) {
        omissions.extend(past.access.unrecorded_accesses());
    } else {
        omissions.push("this log has no record of execs, reads of Secrets and tokens".into());
    }

    let mut repetitions = Vec::from_iter(repetitions);
    repetitions.sort_by_key(|(_, requests)| requests.first);
    let describe = |(subject, requests)| Access::new(past, &subject, &requests);
    let items = repetitions.into_iter().map(describe).collect();
    Ok(AccessList { by: author.full_name(), items, elsewhere: elsewhere.len(), omissions })
}

/// Returns the users with an access that the caller may see, as far as one scan reaches.
///
/// # Errors
/// 503 if the log cannot be read.
pub(super) fn users(past: Past<'_>) -> Result<BTreeSet<String>, Status> {
    let mut users = BTreeSet::new();
    let mut batches = batches(past, Revision(0));
    while let ScanStep::Change(change) = batches.step()? {
        // `list` reports a batch that cannot be read.
        let Ok(batch) = AccessBatch::read(&change.event.object) else { continue };
        for access in batch.accesses {
            if !users.contains(&access.subject.user) && is_visible(past, &access) {
                users.insert(access.subject.user);
                users.extend(access.subject.impersonator);
            }
        }
    }
    Ok(users)
}

/// Scans the batches of all members. No role may read them, so `is_visible` decides instead.
fn batches(past: Past<'_>, after: Revision) -> Scan<'_> {
    let query = ChangeQuery::newest(Scope::resource(model::cluster::RESOURCE, None), usize::MAX);
    let past = Past { access: &crate::past::FullAccess, ..past };
    Scan::filtered(past, ChangeQuery { after, ..query }, &is_batch).skipping_damage()
}

fn is_batch(change: &RecordedChange) -> bool {
    stored::member_of(&change.event.object).is_some()
}

/// Whether the caller may read the accessed object. Without a name or a namespace, that needs the
/// right for all of them.
fn is_visible(past: Past<'_>, access: &StoredAccess) -> bool {
    let object = Object {
        key: key_of(&access.subject),
        uid: Uid::default(),
        created: access.time,
        revision: access.revision,
        bytes: "{}".into(),
        hole: (0, 0),
        facet: Arc::default(),
        hash: 0,
    };
    past.access.may_read(&object)
}

fn key_of(subject: &Subject) -> Key {
    let Subject { resource, namespace, name, .. } = subject;
    let [namespace, name] = [namespace, name].map(|part| part.as_deref().unwrap_or_default());
    Key::new(resource, namespace, name)
}

/// The accesses of one answer while they are collected.
struct Found<'a> {
    past: Past<'a>,
    scopes: &'a [Scope],
    repetitions: BTreeMap<Subject, Requests>,
    elsewhere: BTreeSet<Subject>,
    omissions: Vec<String>,
    is_full: bool,
}

/// The recorded requests of one subject.
struct Requests {
    first: Millis,
    last: Millis,
    /// A batch is stored twice if its outcome was unknown, or after a recovery, so this is a set.
    times: BTreeSet<Millis>,
    repeats_until: Option<Millis>,
}

impl<'a> Found<'a> {
    fn new(past: Past<'a>, scopes: &'a [Scope]) -> Self {
        Self {
            past,
            scopes,
            repetitions: BTreeMap::new(),
            elsewhere: BTreeSet::new(),
            omissions: Vec::new(),
            is_full: false,
        }
    }

    /// A batch may be written long after its accesses, so the scan begins at the present.
    fn add_stored(&mut self, author: &NamedAuthor, period: AccessPeriod) -> Result<(), Status> {
        let past = self.past;
        let earliest = moment::at_time(past, period.start - LONGEST_WINDOW)?.min(period.after);
        let mut batches = batches(past, earliest);
        let mut gaps = Vec::new();
        while let Some(change) = self.next(&mut batches)? {
            let revision = change.event.revision;
            let Ok(batch) = AccessBatch::read(&change.event.object) else {
                gaps.push(describe_gap(&change, Gap::Unknown));
                continue;
            };

            // A gap lies between the member's previous batch and this one.
            let previous = change.event.before.as_ref().map(|before| before.revision);
            if revision > period.after && previous.is_none_or(|one| one <= period.through) {
                gaps.extend(batch.gaps.iter().map(|gap| describe_gap(&change, *gap)));
            }
            for access in batch.accesses {
                if author.has_accessed(&access.subject) && period.may_contain(&access, revision) {
                    self.add(access);
                }
            }
        }

        if gaps.len() > GAPS_SHOWN_MAX {
            let earlier = gaps.split_off(GAPS_SHOWN_MAX).len();
            gaps.push(format!("the record has {earlier} earlier gaps"));
        }
        self.omissions.extend(gaps);
        self.omissions.extend(batches.damage().map(describe_damage));
        Ok(())
    }

    /// Adds the certificates that the author has requested or approved, if they were issued.
    fn add_certificates(
        &mut self,
        author: &NamedAuthor,
        period: AccessPeriod,
    ) -> Result<(), Status> {
        let AccessPeriod { after, through, .. } = period;
        let query = ChangeQuery::newest(Scope::resource(SIGNING_REQUESTS, None), usize::MAX);
        let is_relevant = |change: &RecordedChange| {
            has_certificate(&change.event.object)
                || change.event.revision <= through && author.has_written(&change.command)
        };
        let query = ChangeQuery { after, ..query };
        let mut changes = Scan::filtered(self.past, query, &is_relevant).skipping_damage();

        // The scan goes backwards, so it meets a certificate before the request for it.
        let mut issued = BTreeSet::new();
        while let Some(RecordedChange { event, command }) = self.next(&mut changes)? {
            if has_certificate(&event.object) {
                issued.insert(event.object.uid);
            }
            let led_to_it = event.event_type != EventType::Deleted
                && event.before.as_deref().is_none_or(|before| !has_certificate(before));
            let is_selected = event.revision <= through && author.has_written(&command);
            if led_to_it && is_selected && issued.remove(&event.object.uid) {
                let Author { user, impersonator, .. } = Author::of(&command);
                let subject = Subject {
                    user,
                    impersonator,
                    act: Act::Certificate,
                    resource: SIGNING_REQUESTS.into(),
                    namespace: None,
                    name: Some(event.object.key.name.to_string()),
                    seconds: None,
                };
                let WatchEvent { time, revision, .. } = *event;
                self.add(StoredAccess { time, revision, subject, repeats_until: None });
            }
        }
        Ok(())
    }

    fn next(&mut self, scan: &mut Scan<'_>) -> Result<Option<RecordedChange>, Status> {
        match scan.step()? {
            ScanStep::Change(change) => return Ok(Some(change)),
            ScanStep::End => {}
            ScanStep::Cut(rest) => {
                self.omissions.push(format!("the history up to revision {rest} was not searched"));
            }
        }
        Ok(None)
    }

    fn add(&mut self, access: StoredAccess) {
        if !is_visible(self.past, &access) {
            return;
        }
        let StoredAccess { time, subject, repeats_until, .. } = access;
        let is_new = !self.repetitions.contains_key(&subject);
        if !self.scopes.iter().any(|scope| may_be_in(&subject, scope)) {
            let is_of_namespace = self.scopes.iter().any(|scope| scope.resource.is_none());
            if is_of_namespace && self.elsewhere.len() < ACCESSES_MAX {
                self.elsewhere.insert(subject);
            }
            return;
        }
        if is_new && self.repetitions.len() >= ACCESSES_MAX {
            self.is_full = true;
            return;
        }

        let new = Requests { first: time, last: time, times: BTreeSet::new(), repeats_until };
        let requests = self.repetitions.entry(subject).or_insert(new);
        requests.first = requests.first.min(time);
        requests.last = requests.last.max(time);
        requests.times.insert(time);
        requests.repeats_until = requests.repeats_until.max(repeats_until);
    }
}

/// An access without a namespace concerns each namespace: it is a list of all Secrets, a
/// certificate, or the proxy to a node.
fn may_be_in(subject: &Subject, scope: &Scope) -> bool {
    let agree = |wanted: &Option<Arc<str>>, own: Option<&str>| {
        wanted.as_deref().zip(own).is_none_or(|(wanted, own)| wanted == own)
    };
    agree(&scope.resource, Some(&subject.resource))
        && agree(&scope.namespace, subject.namespace.as_deref())
        && agree(&scope.name, subject.name.as_deref())
}

fn has_certificate(request: &Object) -> bool {
    raw::get(&request.bytes, &["status", "certificate"]).is_some()
}

fn describe_gap(batch: &RecordedChange, gap: Gap) -> String {
    let member = stored::member_of(&batch.event.object).unwrap_or_default();
    let time = batch.event.time.rfc3339();
    match gap {
        Gap::Upgrade => format!("the member {member} has recorded accesses only since {time}"),
        Gap::Crash => format!(
            "the member {member} had stopped abruptly before {time}, and may have lost the \
             accesses that it served last"
        ),
        Gap::Overflow => format!("the member {member} had to drop accesses before {time}"),
        Gap::Unknown => format!("the record of the member {member} has a gap before {time}"),
    }
}

impl Access {
    fn new(past: Past<'_>, subject: &Subject, requests: &Requests) -> Self {
        let Subject { user, impersonator, act, resource, namespace, name, .. } = subject.clone();
        let object = match (act, name) {
            (Act::Impersonation, Some(user)) => short_user(&user),
            (_, Some(_)) => describe::short_name(past.kinds, &key_of(subject)),
            (_, None) => resource,
        };

        let count = requests.times.len();
        let last = requests.last.rfc3339();
        let repeats_until = requests.repeats_until.map(Millis::rfc3339);
        let mut summary = describe_act(subject);
        if count > 1 {
            summary = format!("{summary}, {count} times until {last}");
        }
        if let Some(until) = &repeats_until {
            summary = format!("{summary}, and perhaps again until {until}");
        }

        let who = Author { user, impersonator, ..Author::default() }.to_string();
        let time = requests.first.rfc3339();
        Self { time, act, object, namespace, who, count, last, repeats_until, summary }
    }
}

fn describe_act(subject: &Subject) -> String {
    match (subject.act, subject.seconds) {
        (Act::Exec, _) => "ran an exec".into(),
        (Act::Attach, _) => "attached".into(),
        (Act::PortForward, _) => "forwarded a port".into(),
        (Act::Proxy, _) => "sent a request through the proxy".into(),
        (Act::EphemeralContainer, _) => "added an ephemeral container".into(),
        (Act::SecretRead, _) if subject.name.is_none() => "may have read all values".into(),
        (Act::SecretRead, _) => "read the values".into(),
        (Act::Token, Some(seconds)) => format!("got a token for {seconds}s"),
        (Act::Token, None) => "got a token".into(),
        (Act::Certificate, _) => "had a certificate issued".into(),
        (Act::Impersonation, _) => "wrote as this user".into(),
        (Act::Unknown, _) => "did what only a later version of Rutter can name".into(),
    }
}

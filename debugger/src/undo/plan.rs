//! The steps of a transaction, and the description of their results.
use super::kinds;
use super::messages::{
    Conflict, ObjectAction, ObjectChange, Remark, Topic, TransactionStatus, add_conflict,
};
use super::version::essential;
use crate::describe::{self, Detail, VisibleField};
use crate::limits::{
    OPERATION_BYTES_MAX, OPERATION_CHANGES_MAX, TRANSACTION_ALL_FIELDS_SHOWN_MAX,
    TRANSACTION_FIELDS_SHOWN_MAX, TRANSACTION_OBJECTS_MAX, TRANSACTION_REMARKS_MAX,
};
use crate::past::Past;
use crate::scan::{Scan, bytes_of};
use api::format::shell::Command;
use api::kinds::registry::KindRegistry;
use api::server_side_apply::difference::difference;
use api::status::{Reason, Status};
use api::typed::AnyObject;
use api::typed::core_v1::Secret;
use api::unstructured::unset;
use model::note::Note;
use model::object::key::Key;
use model::object::{Object, Uid, hash};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::{ChangeQuery, CommandHeader, RecordedChange};

/// In the logs of earlier versions, the note of a second command that set the owner references.
pub const COMPLETION: &str = "completion";
/// The note of each command of a reset.
pub(super) const RESET: &str = "reset";

/// The user who asks, and the namespace of the request.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub user: &'a str,
    pub namespace: &'a str,
}

/// How an undo or a restore is planned.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// The caller will write the plan in spite of its conflicts.
    pub force: bool,
    /// Whether the time for running the controllers on a copy is used up.
    pub is_late: &'a dyn Fn() -> bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnConflict {
    /// The steps overwrite the other side, and `status.conflicts` names it.
    #[default]
    Report,
    /// The steps leave the other side as it is, and a remark names it.
    Keep,
}

#[derive(Debug, Default)]
pub struct Plan {
    /// For `RequestNote::transaction`. It names no object.
    pub note: String,
    /// In the order of writing.
    pub steps: Vec<Step>,
    /// The owner references that need the uids of new objects. A dependent may have no step.
    pub links: Vec<Link>,
    pub on_conflict: OnConflict,
    /// The objects that controllers would delete, and would not make again.
    pub losses: Vec<Uid>,
    /// For an object that each namespace has: the update in place of its deletion, should its
    /// namespace stay.
    pub initial_versions: BTreeMap<Key, Value>,
    /// For a Secret, the owners and the namespace with which it comes back.
    pub roots_of_secrets: BTreeMap<Key, BTreeSet<Key>>,
    /// The claims whose files the client puts back itself.
    pub saved_claims: BTreeSet<Key>,
    /// The answer, without the parts that only the steps can show.
    pub status: TransactionStatus,
}

#[derive(Clone, Debug)]
pub enum Step {
    /// A configuration for server-side apply.
    Apply(Value),
    /// Creates or replaces an object. It keeps the managed fields that it has.
    Put(Key, Value),
    /// As `Put`, without the caller's rights: the volume of a claim that the plan writes.
    PutVolume(Key, Value),
    Delete(Key),
}

/// An owner reference to an object that the same transaction creates.
#[derive(Debug)]
pub struct Link {
    pub dependent: Key,
    pub owner: Key,
    /// It still has the owner's old uid.
    pub reference: Value,
}

impl Plan {
    /// Plans the server-side apply of several objects.
    ///
    /// # Errors
    /// 413 for too many objects.
    pub fn apply(kinds: &KindRegistry, mut configurations: Vec<Value>) -> Result<Self, Status> {
        if configurations.len() > TRANSACTION_OBJECTS_MAX {
            return Err(too_large("apply them in several parts"));
        }
        sort_for_apply(kinds, &mut configurations);
        let steps = configurations.into_iter().map(Step::Apply).collect();
        Ok(Self { note: "apply".into(), steps, ..Self::default() })
    }

    /// Starts the digest with the source of the objects, and with what is lost or different.
    pub fn begin_digest(&mut self) {
        let TransactionStatus { summary, remarks, conflicts, data, .. } = &self.status;
        // These come and go with the pods, and change nothing of what is written or lost.
        let is_passing = |topic| matches!(topic, Topic::Note | Topic::Restart | Topic::Unknown);
        let remarks = remarks.iter().filter(|remark| !is_passing(remark.topic));
        let remarks: Vec<_> = remarks.map(|remark| &remark.message).collect();
        let conflicts: Vec<_> = conflicts.iter().map(|conflict| &conflict.message).collect();
        let data: Vec<_> = data
            .iter()
            .map(|data| (&data.namespace, &data.claim, &data.volume, data.fate))
            .collect();

        let text = format!("{remarks:?}{conflicts:?}{data:?}{:?}", self.losses);
        self.status.digest = format!("{:032x}", hash(&Key::new("", "", summary), text.as_bytes()));
    }

    pub(super) fn add_conflict(&mut self, conflict: Conflict) {
        match self.on_conflict {
            OnConflict::Report => add_conflict(&mut self.status.conflicts, conflict),
            OnConflict::Keep => self.status.remark(Topic::Kept, conflict.message),
        }
    }

    pub(super) fn deleted_keys(&self) -> BTreeSet<Key> {
        let deletions = self.steps.iter().filter(|step| matches!(step, Step::Delete(_)));
        deletions.filter_map(Step::key).cloned().collect()
    }

    /// Keeps the objects that each namespace has, unless the plan deletes their namespace. A new
    /// service account `default` would end the tokens of all pods that use it.
    pub(super) fn spare_initial_objects(&mut self) {
        let deleted = self.deleted_keys();
        let is_spared = |key: &Key| {
            kinds::is_initial(key)
                && !deleted.contains(&Key::new(kinds::NAMESPACES, "", &key.namespace))
        };
        self.steps.retain(|step| !matches!(step, Step::Delete(key) if is_spared(key)));
        let updates = self.initial_versions.extract_if(.., |key, _| is_spared(key));
        self.steps.extend(updates.map(|(key, value)| Step::Put(key, value)));
    }

    /// Puts deletions first, because they free quota and ports, and then what others depend on.
    pub(super) fn sort(&mut self) {
        self.steps.sort_by_key(|step| match step {
            Step::Delete(key) => (0, u8::MAX - kinds::rank(&key.resource)),
            Step::Put(key, _) | Step::PutVolume(key, _) => (1, kinds::rank(&key.resource)),
            Step::Apply(_) => (2, 0),
        });
    }
}

/// Puts the objects that others depend on first, and otherwise keeps the order.
pub fn sort_for_apply(kinds: &KindRegistry, configurations: &mut [Value]) {
    configurations.sort_by_cached_key(|configuration| {
        let object = AnyObject::new(configuration);
        let kind = kinds.by_api_version(object.api_version(), object.kind());
        kinds::rank(kind.map_or("", |kind| &kind.resource))
    });
}

impl Step {
    /// `None` for a configuration, whose kind and namespace the API server resolves.
    #[must_use]
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Put(key, _) | Self::PutVolume(key, _) | Self::Delete(key) => Some(key),
            Self::Apply(_) => None,
        }
    }
}

impl Link {
    /// Gives `dependent` the reference with the owner's new uid, in place of that with the old one.
    pub fn add_to(&self, dependent: &mut Value, owner: Uid) {
        let mut references =
            AnyObject::new(dependent).metadata().owner_references().as_slice().to_vec();
        references.retain(|known| known["uid"] != self.reference["uid"]);
        let mut reference = self.reference.clone();
        reference["uid"] = owner.to_string().into();
        // Another controller may have adopted the object since, and it can have only one.
        if references.iter().any(|known| known["controller"] == true) {
            unset(&mut reference, &["controller"]);
        }
        references.push(reference);
        AnyObject::FIELD.metadata().owner_references().set_items(dependent, references);
    }
}

impl ObjectChange {
    pub(super) fn new(kinds: &KindRegistry, key: &Key, action: ObjectAction) -> Self {
        Self {
            object: describe::short_name(kinds, key),
            namespace: Some(key.namespace.to_string()).filter(|name| !name.is_empty()),
            plural: kinds::plural(key).into(),
            action,
            fields: Vec::new(),
            more_fields: 0,
        }
    }
}

impl TransactionStatus {
    /// Adds a remark. The last one that fits into its topic says that there are more.
    pub fn remark(&mut self, topic: Topic, mut message: String) {
        self.partial |= matches!(topic, Topic::Lost | Topic::Kept);
        let mut known = self.remarks.iter().filter(|remark| remark.topic == topic);
        let count = known.clone().count();
        if count > TRANSACTION_REMARKS_MAX || known.any(|remark| remark.message == message) {
            return;
        }
        if count == TRANSACTION_REMARKS_MAX {
            message = "more of this kind, which this answer leaves out".into();
        }
        self.remarks.push(Remark { topic, message });
    }

    /// Says what was written, or that nothing is to be. `None` for a plan that has objects or
    /// conflicts.
    #[must_use]
    pub fn describe_result(&self) -> Option<String> {
        if let Some([first, _]) = self.revisions {
            let undo = Command::new("rutter undo").word(first);
            let written = if self.objects.is_empty() { "Already written" } else { "Written" };
            return Some(format!("{written} as revision {first}; `{undo}` takes it back."));
        }
        if !self.objects.is_empty() || !self.conflicts.is_empty() {
            return None;
        }
        // A remark may name something that stays different.
        let is_all = !self.partial && self.remarks.is_empty();
        let reason = if is_all { ": the objects are already like that" } else { "" };
        Some(format!("Nothing to write{reason}."))
    }

    /// Adds the result of one step, also to the digest. Both versions are opened.
    pub fn record(&mut self, kinds: &KindRegistry, key: &Key, versions: [Option<&Object>; 2]) {
        let [old, new] = versions.map(|version| version.map(|object| essential(kinds, object)));
        // A digest of a Secret's values would let a reader test guesses.
        let state = match (&*key.resource, versions[0]) {
            (Secret::RESOURCE, Some(secret)) => secret.revision.to_string(),
            _ => old.as_ref().map(Value::to_string).unwrap_or_default(),
        };
        self.digest = format!("{:032x}", hash(key, format!("{}{state}", self.digest).as_bytes()));

        let is_deleting = |at: usize| versions[at].is_some_and(|one| one.facet.deleting.is_some());
        if is_deleting(0) && is_deleting(1) {
            let name = describe::short_name(kinds, key);
            let message = format!("{name} is being deleted; apply it again when it is gone");
            self.remark(Topic::Note, message);
        }
        let (action, changes) = match (old, new) {
            (None, None) => return,
            (None, Some(_)) => (ObjectAction::Create, Vec::new()),
            (Some(_), None) => (ObjectAction::Delete, Vec::new()),
            _ if is_deleting(1) && !is_deleting(0) => (ObjectAction::Delete, Vec::new()),
            _ if is_unchanged(versions) => return,
            (Some(old), Some(new)) => {
                let [old, new] =
                    [old, new].map(|one| describe::without_hidden(one, Detail::Status));
                (ObjectAction::Update, difference(describe::schema(kinds, key), &old, &new))
            }
        };
        let earlier: usize = self.objects.iter().map(|object| object.fields.len()).sum();
        let left = TRANSACTION_ALL_FIELDS_SHOWN_MAX.saturating_sub(earlier);
        let shown_max = TRANSACTION_FIELDS_SHOWN_MAX.min(left);
        let more_fields = changes.len().saturating_sub(shown_max);
        let shown = changes.into_iter().take(shown_max);
        self.objects.push(ObjectChange {
            fields: shown.map(|change| VisibleField::new(key, change)).collect(),
            more_fields,
            ..ObjectChange::new(kinds, key, action)
        });
    }
}

/// Returns what the note of a transaction's command calls it.
pub(super) fn transaction_of(command: &CommandHeader) -> Option<String> {
    match Note::parse(&command.note) {
        Note::Request(note) => note.transaction,
        _ => None,
    }
}

/// The 413 for a transaction that exceeds one command.
#[must_use]
pub fn too_large(next: &str) -> Status {
    let message = format!("the objects are too many or too large for one change; {next}");
    Status::new(413, Reason::RequestEntityTooLarge, message)
}

fn is_unchanged([old, new]: [Option<&Object>; 2]) -> bool {
    old.zip(new).is_some_and(|(old, new)| old.has_text(&new.body().text))
}

/// Returns the wanted changes of a query, oldest first.
pub(super) fn collect(
    past: Past<'_>,
    query: ChangeQuery,
    is_wanted: impl Fn(&RecordedChange) -> bool,
) -> Result<Vec<RecordedChange>, Status> {
    const NEXT: &str = "give a shorter range of revisions, or use `rutter restore`";
    let mut changes = Vec::new();
    let mut bytes = 0;
    for change in Scan::filtered(past, query, &is_wanted).advice(NEXT) {
        let change = change?;
        bytes += bytes_of(&change);
        changes.push(change);
        if changes.len() > OPERATION_CHANGES_MAX || bytes > OPERATION_BYTES_MAX {
            return Err(too_large(NEXT));
        }
    }
    changes.reverse();
    Ok(changes)
}

//! The steps of a transaction, and the description of their results.
use super::kinds;
use super::messages::{ObjectAction, ObjectChange, Remark, Topic, TransactionStatus};
use super::version::essential;
use crate::describe::{self, Detail, VisibleField};
use crate::limits::{
    OPERATION_BYTES_MAX, OPERATION_CHANGES_MAX, TRANSACTION_ALL_FIELDS_SHOWN_MAX,
    TRANSACTION_FIELDS_SHOWN_MAX, TRANSACTION_OBJECTS_MAX, TRANSACTION_REMARKS_MAX,
};
use crate::past::Past;
use crate::scan::{Scan, bytes_of};
use api::kinds::registry::KindRegistry;
use api::server_side_apply::difference::difference;
use api::status::{Reason, Status};
use api::typed::AnyObject;
use api::typed::core_v1::Secret;
use model::note::Note;
use model::object::key::Key;
use model::object::{Object, hash};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::{ChangeQuery, CommandHeader, RecordedChange};
use store::view::View;

/// The note of the second command, which fills in what depends on the uids of new objects.
pub const COMPLETION: &str = "completion";

#[derive(Debug, Default)]
pub struct Plan {
    /// For `RequestNote::transaction`. It names no object.
    pub note: String,
    /// In the order of writing.
    pub steps: Vec<Step>,
    /// The owner references that the second command sets.
    pub links: Vec<Link>,
    /// For a Secret, the owners and the namespace with which it comes back.
    pub roots_of_secrets: BTreeMap<Key, BTreeSet<Key>>,
    /// The answer, without the parts that only the steps can show.
    pub status: TransactionStatus,
}

#[derive(Debug)]
pub enum Step {
    /// A configuration for server-side apply.
    Apply(Value),
    /// Creates or replaces an object. It keeps the managed fields that it has.
    Put(Key, Value),
    /// As `Put`, without the caller's rights: the volume of a claim that the caller brings back.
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

impl Link {
    /// Adds the reference to `dependent`, unless its owner is missing or has adopted it already.
    pub fn complete(&self, view: &View, dependent: &mut Value) {
        let Some(owner) = view.get_key(&self.owner) else { return };
        let mut reference = self.reference.clone();
        reference["uid"] = owner.uid.to_string().into();

        let mut references =
            AnyObject::new(dependent).metadata().owner_references().as_slice().to_vec();
        if references.iter().all(|known| known["uid"] != reference["uid"]) {
            references.push(reference);
            AnyObject::FIELD.metadata().owner_references().set_items(dependent, references);
        }
    }
}

impl TransactionStatus {
    /// Adds a remark, unless there are too many.
    pub fn remark(&mut self, topic: Topic, message: String) {
        let remark = Remark { topic, message };
        if self.remarks.len() < TRANSACTION_REMARKS_MAX && !self.remarks.contains(&remark) {
            self.remarks.push(remark);
        }
    }

    /// Starts the digest with the source of the objects, and with what is lost or different.
    pub fn begin_digest(&mut self) {
        let remarks = self.remarks.iter().filter(|remark| remark.topic != Topic::Note);
        let remarks: Vec<_> = remarks.map(|remark| &remark.message).collect();
        let key = Key::new("", "", &self.summary);
        self.digest = format!("{:032x}", hash(&key, format!("{remarks:?}").as_bytes()));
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
            object: describe::short_name(kinds, key),
            namespace: Some(key.namespace.to_string()).filter(|name| !name.is_empty()),
            plural: kinds::plural(key).into(),
            action,
            fields: shown.map(|change| VisibleField::new(key, change)).collect(),
            more_fields,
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
    let too_large = || too_large("give a shorter range of revisions, or use `rutter restore`");
    let mut scan = Scan::new(past, query);
    let mut changes = Vec::new();
    let mut bytes = 0;
    for change in &mut scan {
        let change = change?;
        if is_wanted(&change) {
            bytes += bytes_of(&change);
            changes.push(change);
        }
        if changes.len() > OPERATION_CHANGES_MAX || bytes > OPERATION_BYTES_MAX {
            return Err(too_large());
        }
    }
    changes.reverse();
    scan.rest().map_or(Ok(changes), |_| Err(too_large()))
}

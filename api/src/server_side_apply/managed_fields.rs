//! Parses, updates and writes `metadata.managedFields`.
use crate::server_side_apply::field_set::{Difference, FieldSet};
use crate::status::{Cause, CauseReason, Reason, Status};
use serde_json::{Map, Value, json};

/// The maximum number of `Update` entries. Older ones are merged into `ancient-changes`.
pub(crate) const UPDATERS_MAX: usize = 10;
const ANCIENT: &str = "ancient-changes";

/// The author of one write, with its options.
#[derive(Clone, Copy, Debug)]
pub struct FieldManager<'a> {
    /// `fieldManager`.
    pub name: &'a str,
    /// The API version of the request.
    pub api_version: &'a str,
    /// Empty for the object itself.
    pub subresource: &'a str,
    /// RFC 3339.
    pub time: &'a str,
    /// Take over conflicting fields from other managers.
    pub force: bool,
}

/// Identifies an entry. `Apply` and `Update` under the same name are different managers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Manager {
    name: String,
    applies: bool,
    api_version: String,
    subresource: String,
    /// When its field set last changed.
    time: String,
}

impl Manager {
    fn new(writer: FieldManager<'_>, applies: bool) -> Self {
        Self {
            name: writer.name.to_owned(),
            applies,
            api_version: writer.api_version.to_owned(),
            subresource: writer.subresource.to_owned(),
            time: writer.time.to_owned(),
        }
    }

    pub(crate) fn applier(writer: FieldManager<'_>) -> Self {
        Self::new(writer, true)
    }

    pub(crate) fn updater(writer: FieldManager<'_>) -> Self {
        Self::new(writer, false)
    }

    pub(crate) fn before_first_apply(api_version: &str, time: &str) -> Self {
        Self::updater(FieldManager {
            name: "before-first-apply",
            api_version,
            subresource: "",
            time,
            force: false,
        })
    }

    fn is(&self, other: &Self) -> bool {
        // The API version is not part of an applier's identity.
        (&self.name, self.applies, &self.subresource)
            == (&other.name, other.applies, &other.subresource)
            && (self.applies || self.api_version == other.api_version)
    }

    fn read(entry: &Value) -> Option<Self> {
        let text =
            |field: &str| entry.get(field).and_then(Value::as_str).unwrap_or_default().to_owned();
        let applies = match entry.get("operation").and_then(Value::as_str)? {
            "Apply" => true,
            "Update" => false,
            _ => return None,
        };
        let name = text("manager");
        let api_version = text("apiVersion");
        Some(Self {
            name,
            applies,
            api_version,
            subresource: text("subresource"),
            time: text("time"),
        })
    }

    /// Whether an entry from a client has all required fields and valid path elements.
    fn is_valid(entry: &Value) -> bool {
        let says = |field: &str| entry[field].as_str().is_some_and(|text| !text.is_empty());
        says("apiVersion")
            && entry["fieldsType"] == "FieldsV1"
            && FieldSet::is_valid(&entry["fieldsV1"])
    }

    fn operation(&self) -> &'static str {
        if self.applies { "Apply" } else { "Update" }
    }

    /// The sort key that Kubernetes uses.
    fn order(&self) -> (&str, &str, &str, &str) {
        (self.operation(), &self.time, &self.name, &self.subresource)
    }

    /// Formats the manager for conflict messages.
    fn describe(&self) -> String {
        let mut text = format!("{:?}", self.name);
        if !self.subresource.is_empty() {
            text += &format!(" with subresource {:?}", self.subresource);
        }
        if !self.applies {
            text += &format!(" using {}", self.api_version);
        }
        text
    }
}

/// A manager and the fields that it owns.
#[derive(Clone, Debug)]
struct ManagedFieldsEntry<'o> {
    manager: Manager,
    set: FieldSet,
    /// The stored JSON of the entry, reused until the entry changes.
    entry: Option<&'o Value>,
}

/// All managers of one object.
#[derive(Clone, Debug, Default)]
pub(crate) struct ManagedFields<'o> {
    owners: Vec<ManagedFieldsEntry<'o>>,
    /// The entries came from a client, so their times are not trusted.
    sent: bool,
}

/// Returns `metadata.managedFields`, unless it is missing or empty.
fn entries(object: &Value) -> Option<&Vec<Value>> {
    object.get("metadata")?.get("managedFields")?.as_array().filter(|entries| !entries.is_empty())
}

fn read(entry: &Value) -> Option<(Manager, FieldSet)> {
    Some((Manager::read(entry)?, FieldSet::read(entry.get("fieldsV1")?)))
}

impl<'o> ManagedFields<'o> {
    /// Parses the entries of a stored object.
    pub(crate) fn of(object: &'o Value) -> Self {
        let owner = |entry| {
            read(entry).map(|(manager, set)| ManagedFieldsEntry {
                manager,
                set,
                entry: Some(entry),
            })
        };
        Self {
            owners: entries(object).into_iter().flatten().filter_map(owner).collect(),
            sent: false,
        }
    }

    /// Parses the entries that a client sent. Returns `None` if they are missing, unchanged or
    /// invalid. A single empty entry clears all managers.
    pub(crate) fn from_request(new: &Value, old: &Value) -> Option<Self> {
        let requested = entries(new).filter(|requested| Some(*requested) != entries(old))?;
        if let [Value::Object(entry)] = requested.as_slice()
            && entry.is_empty()
        {
            return Some(Self { owners: Vec::new(), sent: true });
        }
        let owner = |entry: &Value| {
            let (manager, set) = read(entry).filter(|_| Manager::is_valid(entry))?;
            Some(ManagedFieldsEntry { manager, set, entry: None })
        };
        let owners: Option<Vec<ManagedFieldsEntry<'_>>> = requested.iter().map(owner).collect();
        owners.map(|owners| Self { owners, sent: true })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.owners.is_empty()
    }

    pub(crate) fn sets(&self) -> impl Iterator<Item = &FieldSet> {
        self.owners.iter().map(|owner| &owner.set)
    }

    pub(crate) fn get(&self, manager: &Manager) -> Option<&FieldSet> {
        self.owners.iter().find(|owner| owner.manager.is(manager)).map(|owner| &owner.set)
    }

    /// Removes the entry of `manager`, and returns its API version and its fields.
    pub(crate) fn remove(&mut self, manager: &Manager) -> Option<(String, FieldSet)> {
        let at = self.owners.iter().position(|owner| owner.manager.is(manager))?;
        let owner = self.owners.remove(at);
        Some((owner.manager.api_version, owner.set))
    }

    /// Whether a manager wrote in this API version.
    pub(crate) fn uses(&self, api_version: &str) -> bool {
        self.owners.iter().any(|owner| owner.manager.api_version == api_version)
    }

    /// Removes and returns the managers that wrote in this API version.
    pub(crate) fn split_off(&mut self, api_version: &str) -> Self {
        let owners = self.owners.extract_if(.., |owner| owner.manager.api_version == api_version);
        Self { owners: owners.collect(), sent: self.sent }
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.owners.extend(other.owners);
    }

    /// Replaces the field set of `manager`.
    pub(crate) fn put(&mut self, manager: &Manager, set: FieldSet) {
        let known = self.owners.iter_mut().find(|owner| owner.manager.is(manager));
        if known.as_ref().is_some_and(|known| {
            known.set == set && known.manager.api_version == manager.api_version
        }) {
            return;
        }
        let owner = ManagedFieldsEntry { manager: manager.clone(), set, entry: None };
        match known {
            Some(known) => *known = owner,
            None => self.owners.push(owner),
        }
    }

    /// Removes the fields that the applier `own` changed from all other managers.
    ///
    /// # Errors
    /// 409 if another manager owns a changed field outside `allowed`, unless `force` is set.
    pub(crate) fn resolve_conflicts(
        &mut self,
        own: &Manager,
        difference: &Difference,
        allowed: &FieldSet,
        force: bool,
    ) -> Result<(), Status> {
        let changed = difference.set();
        let others = self
            .owners
            .iter()
            .filter(|owner| !owner.manager.is(own) && owner.set.intersects(&changed));
        let paths = |owner: &ManagedFieldsEntry<'_>| {
            owner.set.intersection(&changed).difference(allowed).paths()
        };
        let conflicts: Vec<(&Manager, String)> = others
            .flat_map(|owner| paths(owner).into_iter().map(|path| (&owner.manager, path)))
            .collect();
        if !force && !conflicts.is_empty() {
            return Err(conflict(&conflicts));
        }
        self.remove_from_others(own, &changed);
        self.remove_from_others(own, &difference.removed);
        Ok(())
    }

    /// Makes the updater `own` the only owner of the fields that it changed.
    pub(crate) fn update(&mut self, own: &Manager, difference: Difference) {
        let mut changed = difference.added;
        changed.add(difference.modified);
        self.remove_from_others(own, &changed);
        self.remove_from_others(own, &difference.removed);
        let same =
            |set: &&FieldSet| set.is_superset(&changed) && !set.intersects(&difference.removed);
        if self.get(own).filter(same).is_none() {
            let mut owned = self.get(own).cloned().unwrap_or_default();
            owned.add(changed);
            if !difference.removed.is_empty() {
                owned = owned.difference(&difference.removed);
            }
            if owned.is_empty() {
                self.owners.retain(|owner| !owner.manager.is(own));
            } else {
                self.put(own, owned);
            }
        }
        self.merge_oldest_updaters();
    }

    /// Gives the changed fields to the managers that own them in `earlier`. That includes removed
    /// fields, because an applier also owns an empty map or a zero that is not stored.
    pub(crate) fn revert(&mut self, earlier: &ManagedFields<'_>, difference: &Difference) {
        let touched = difference.set().union(&difference.removed);
        for owner in self.owners.iter_mut().filter(|owner| owner.set.intersects(&touched)) {
            owner.set = owner.set.difference(&touched);
            owner.entry = None;
        }
        for owner in earlier.owners.iter().filter(|owner| owner.set.intersects(&touched)) {
            let kept = self.get(&owner.manager).cloned().unwrap_or_default();
            self.put(&owner.manager, kept.union(&owner.set.intersection(&touched)));
        }
    }

    fn remove_from_others(&mut self, own: &Manager, removed: &FieldSet) {
        for owner in self
            .owners
            .iter_mut()
            .filter(|owner| !owner.manager.is(own) && owner.set.intersects(removed))
        {
            owner.set = owner.set.difference(removed);
            owner.entry = None;
        }
        self.owners.retain(|owner| owner.manager.is(own) || !owner.set.is_empty());
    }

    /// Merges the oldest updaters into one entry.
    fn merge_oldest_updaters(&mut self) {
        let mut updaters: Vec<usize> =
            (0..self.owners.len()).filter(|at| !self.owners[*at].manager.applies).collect();
        if updaters.len() <= UPDATERS_MAX {
            return;
        }
        updaters.sort_by(|left, right| {
            self.owners[*left].manager.time.cmp(&self.owners[*right].manager.time)
        });
        let mut old: Vec<usize> = updaters[..=updaters.len() - UPDATERS_MAX].to_vec();
        old.sort_unstable_by(|left, right| right.cmp(left));
        let mut all = FieldSet::default();
        let mut kept: Option<Manager> = None;
        for at in old {
            let ManagedFieldsEntry { manager, set, .. } = self.owners.remove(at);
            all = all.union(&set);
            kept = Some(kept.map_or(manager.clone(), |kept| {
                if kept.time < manager.time { manager } else { kept }
            }));
        }
        if let Some(newest) = kept {
            let manager = Manager { name: ANCIENT.into(), subresource: String::new(), ..newest };
            self.owners.push(ManagedFieldsEntry { manager, set: all, entry: None });
        }
    }

    /// Writes the entries into `new`. An entry with the same fields as in `old` keeps its time.
    pub(crate) fn write(mut self, old: &Value, new: &mut Value) {
        if self.sent {
            self.keep_unchanged_times(&ManagedFields::of(old));
        }
        self.owners.retain(|owner| !owner.set.is_empty());
        self.owners.sort_by(|left, right| left.manager.order().cmp(&right.manager.order()));
        let whole = |owner: &ManagedFieldsEntry<'_>| {
            owner.entry.cloned().unwrap_or_else(|| entry(&owner.manager, &owner.set))
        };
        let entries: Vec<Value> = self.owners.iter().map(whole).collect();
        let Some(meta) = new.get_mut("metadata").and_then(Value::as_object_mut) else { return };
        if entries.is_empty() {
            meta.remove("managedFields");
        } else {
            meta.insert("managedFields".into(), entries.into());
        }
    }

    fn keep_unchanged_times(&mut self, before: &ManagedFields<'_>) {
        for owner in &mut self.owners {
            let same = |other: &&ManagedFieldsEntry<'_>| {
                other.manager.is(&owner.manager) && other.set == owner.set
            };
            if let Some(known) = before.owners.iter().find(same)
                && known.manager.api_version == owner.manager.api_version
            {
                owner.manager.time.clone_from(&known.manager.time);
            }
        }
    }
}

fn entry(manager: &Manager, set: &FieldSet) -> Value {
    let mut entry = Map::new();
    let mut put = |field: &str, text: &str| {
        if !text.is_empty() {
            entry.insert(field.into(), text.into());
        }
    };
    put("manager", &manager.name);
    put("operation", manager.operation());
    put("apiVersion", &manager.api_version);
    put("subresource", &manager.subresource);
    put("time", &manager.time);
    put("fieldsType", "FieldsV1");
    entry.insert("fieldsV1".into(), if set.is_empty() { json!({}) } else { set.to_value() });
    Value::Object(entry)
}

fn conflict(conflicts: &[(&Manager, String)]) -> Status {
    let message = match conflicts {
        [(manager, path)] => {
            format!("Apply failed with 1 conflict: conflict with {}: {path}", manager.describe())
        }
        many => {
            let mut names: Vec<String> =
                many.iter().map(|(manager, _)| manager.describe()).collect();
            names.sort();
            names.dedup();
            let of = |name: &String| {
                let paths = many.iter().filter(|(manager, _)| manager.describe() == *name);
                let paths: Vec<String> = paths.map(|(_, path)| format!("- {path}")).collect();
                format!("conflicts with {name}:\n{}", paths.join("\n"))
            };
            let parts: Vec<String> = names.iter().map(of).collect();
            format!("Apply failed with {} conflicts: {}", many.len(), parts.join("\n"))
        }
    };
    let mut status = Status::new(409, Reason::Conflict, message);
    status.causes = conflicts
        .iter()
        .map(|(manager, path)| Cause {
            reason: CauseReason::FieldManagerConflict,
            message: format!("conflict with {}", manager.describe()),
            field: path.clone(),
        })
        .collect();
    status
}

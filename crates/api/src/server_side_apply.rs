//! Server-side apply (KEP-555): who owns which member of an object. Pure: objects, owners and a time in, the object out. It knows
//! neither requests nor the store.
//!
//! An applier says all that it wants; what it no longer says goes, unless somebody else owns it; what another owns it may take only
//! by force. The rules are those of `structured-merge-diff` v6, in whose words the members of this module are named.
pub mod field_set;
mod last_applied;
mod list_order;
pub mod managed_fields;
mod merge;
pub mod schema_path;
mod unowned;

use crate::status::Status;
use field_set::{Difference, FieldSet, PathElement};
pub use managed_fields::FieldManager;
use managed_fields::{Manager, Managers};
use schema_path::SchemaPath;
use serde_json::{Value, json};
use unowned::{UNOWNED, strip};

/// The object after `writer` applied `config` to `live`, its managers included. Without defaults: they are the caller's.
///
/// # Errors
/// 409 that names every member which another owns, unless by force.
pub fn apply(
    place: SchemaPath<'_>,
    live: Option<&Value>,
    config: &Value,
    writer: FieldManager<'_>,
) -> Result<Value, Status> {
    let unset = json!({});
    let live = live.unwrap_or(&unset);
    let mut managers = Managers::of(live);
    if managers.is_empty() && live.get("metadata").is_some() {
        // What was there before anybody was noted belongs to nobody who applies.
        let mut all = FieldSet::default();
        merge::fields(place, live, &mut all);
        strip(&mut all);
        managers.put(&Manager::before_first_apply(writer.api_version, writer.time), all);
    }
    let mut wanted = FieldSet::default();
    merge::fields(place, config, &mut wanted);
    strip(&mut wanted);
    let own = Manager::applier(writer);
    // Who says all that they said last time takes nothing away.
    let last = managers.get(&own).filter(|last| !wanted.covers(last)).cloned();
    managers.put(&own, wanted);
    let mut new = merge::merge(place, live, config);
    if let Some(last) = last {
        new = prune(place, new, &last, &managers);
    }
    let difference = stripped(merge::compare(place, live, &new));
    let allowed = last_applied::allowed(place, live, writer.name);
    managers.yield_to(&own, &difference, &allowed, writer.force)?;
    last_applied::keep(&mut new, config, writer.name);
    managers.write(live, &mut new);
    Ok(new)
}

/// Notes in `new` who owns what after `writer` made `new` of `old` by another way than apply.
pub fn note(place: SchemaPath<'_>, old: Option<&Value>, new: &mut Value, writer: FieldManager<'_>) {
    let unset = json!({});
    let old = old.unwrap_or(&unset);
    // A client that sends none leaves them as they are; one that sends an empty one clears them.
    // Through a subresource nobody says who owns the object.
    let sent = if writer.subresource.is_empty() { Managers::sent(new, old) } else { None };
    let mut managers = sent.unwrap_or_else(|| Managers::of(old));
    if managers.is_empty() && old.get("metadata").is_some() {
        // Nobody has said who owns what of it: that begins with the next who applies.
        return managers.write(old, new);
    }
    let difference = stripped(merge::compare(place, old, new));
    managers.update(&Manager::updater(writer), &difference);
    managers.write(old, new);
}

/// What is wrong with a document that is to be applied: where, and that an item lacks its key or has it twice.
///
/// # Errors
/// In the words of `structured-merge-diff`.
pub fn check(place: SchemaPath<'_>, config: &Value) -> Result<(), String> {
    merge::check(place, config, "")
}

/// Takes away what the applier had said before and nobody says now.
fn prune(place: SchemaPath<'_>, merged: Value, last: &FieldSet, managers: &Managers<'_>) -> Value {
    // What nobody owns stays: with the last label that somebody applied, the metadata does not go.
    let mut managed = FieldSet::default();
    for path in UNOWNED {
        path.iter().fold(&mut managed, |set, name| set.at(PathElement::Field((*name).to_owned()))).member = true;
    }
    for set in managers.sets() {
        managed = managed.union(set);
    }
    let mut there = FieldSet::default();
    merge::fields(place, &merged, &mut there);
    let gone =
        merge::named(place, &there).intersection(&merge::named(place, last)).difference(&merge::named(place, &managed));
    merge::remove(place, merged, &gone)
}

fn stripped(mut difference: Difference) -> Difference {
    [&mut difference.added, &mut difference.modified, &mut difference.removed].into_iter().for_each(strip);
    difference
}

#[cfg(test)]
mod tests;

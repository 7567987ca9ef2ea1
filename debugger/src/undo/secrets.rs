//! Keeps an undo or a restore from revealing a value of a Secret that somebody has withdrawn.
//!
//! A user can read each Secret that they bring back. So a value returns only for the user who has
//! replaced or deleted it, or for one with the right `SECRET_RESTORES`. The check looks at the
//! values that a plan writes, so it holds however the plan has put them together.
//!
//! The rule covers data and annotations. The deletion of a Secret's owner or namespace counts as
//! that of its values, if the Secret comes back with it.
use super::plan::{Plan, Step};
use crate::deletion::is_deletion;
use crate::describe::short_name;
use crate::limits::LATER_CHANGES_MAX;
use crate::past::{Past, SECRET_RESTORES};
use crate::scan::Scan;
use api::history::GROUP;
use api::status::{Reason, Status};
use api::typed::core_v1::Secret;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// The maps of a Secret that are encrypted. `kubectl apply` copies the data into an annotation.
const SEALED_MAPS: [&str; 2] = ["/data", "/metadata/annotations"];

/// Values of a Secret, each with its map and its key.
type SealedValues = BTreeSet<(&'static str, String, String)>;

/// Checks that `user` may get the values that the plan gives to Secrets. The plan takes them from
/// `moment`, or from later versions.
///
/// # Errors
/// 403 if another user has removed one of them; 503 if the log cannot be read.
pub(super) fn check(
    past: Past<'_>,
    user: &str,
    moment: Revision,
    plan: &Plan,
) -> Result<(), Status> {
    for step in &plan.steps {
        let Step::Put(key, secret) = step else { continue };
        if &*key.resource != Secret::RESOURCE || past.access.may_restore_any_secret(&key.namespace)
        {
            continue;
        }

        let removals = Removals { past, user, moment, roots: plan.roots_of_secrets.get(key) };
        if !removals.cover(key, secret)? {
            let message = format!(
                "nothing was written, because {} would get back a value that another user has \
                 replaced or deleted; ask that user or an administrator of the cluster, or ask for \
                 the permission to create {SECRET_RESTORES}.{GROUP}",
                short_name(past.kinds, key)
            );
            return Err(Status::new(403, Reason::Forbidden, message));
        }
    }
    Ok(())
}

/// What one user has removed from a Secret after a moment.
struct Removals<'a> {
    past: Past<'a>,
    user: &'a str,
    moment: Revision,
    /// The owners and the namespace with which the Secret comes back.
    roots: Option<&'a BTreeSet<Key>>,
}

impl Removals<'_> {
    /// Whether the user has removed each value of `secret` that today's Secret lacks. A search that
    /// ends early has not shown that.
    fn cover(&self, key: &Key, secret: &Value) -> Result<bool, Status> {
        let mut returning = sealed_values(secret);
        if let Some(present) = self.past.present.get_key(key) {
            returning = &returning - &self.values_of(present);
        }

        let mut changes = Scan::new(self.past, self.later_changes(key));
        while !returning.is_empty() {
            let crate::scan::ScanStep::Change(change) = changes.step()? else { return Ok(false) };
            let Some(before) = &change.event.before else { continue };
            // An earlier change has already deleted such a Secret, which only awaits a finalizer.
            if before.facet.deleting.is_some() || !self.is_own(&change)? {
                continue;
            }
            let mut removed = self.values_of(before);
            if !is_deletion(&change.event) {
                removed = &removed - &self.values_of(&change.event.object);
            }
            returning = &returning - &removed;
        }
        Ok(true)
    }

    /// Whether the user has made the change, or has caused it by deleting one of the roots.
    fn is_own(&self, change: &RecordedChange) -> Result<bool, Status> {
        if *change.command.actor == *self.user {
            return Ok(true);
        }
        if change.command.is_of_client() || !is_deletion(&change.event) {
            return Ok(false);
        }

        for root in self.roots.into_iter().flatten() {
            let earlier = ChangeQuery {
                through: change.event.revision,
                authors: Authors::User(self.user.into()),
                ..self.later_changes(root)
            };
            let deletes = |change: &RecordedChange| is_deletion(&change.event);
            if Scan::filtered(self.past, earlier, &deletes).next().transpose()?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn later_changes(&self, key: &Key) -> ChangeQuery {
        ChangeQuery {
            after: self.moment,
            ..ChangeQuery::newest(Scope::object(key), LATER_CHANGES_MAX)
        }
    }

    /// A version whose key is forgotten has no values.
    fn values_of(&self, stored: &Arc<Object>) -> SealedValues {
        let opened = self.past.access.open(stored);
        opened.map(|opened| sealed_values(&opened.value())).unwrap_or_default()
    }
}

fn sealed_values(secret: &Value) -> SealedValues {
    let mut values = SealedValues::new();
    for map in SEALED_MAPS {
        let entries = secret.pointer(map).and_then(Value::as_object).into_iter().flatten();
        values.extend(entries.map(|(name, value)| (map, name.clone(), value.to_string())));
    }
    values
}

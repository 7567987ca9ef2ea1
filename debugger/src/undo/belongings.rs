//! Reads the objects that belonged to another one at a moment: its content and its dependents.
use super::kinds;
use crate::deletion::is_deletion;
use crate::limits::COLLECTION_DELAY_MAX;
use crate::past::Past;
use crate::scan::{Scan, ScanStep};
use api::status::Status;
use model::object::{Object, Uid};
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::history::query::{ChangeQuery, RecordedChange, Scope};
use store::view::View;

/// Reads views of the past, and keeps the last one.
pub(super) struct Moments<'a> {
    past: Past<'a>,
    /// The changes that are taken back.
    selected: BTreeSet<Revision>,
    /// The last view, and the newest moment for which it is known to serve.
    last: Option<(Scope, Revision, View)>,
}

impl<'a> Moments<'a> {
    pub(super) fn new(past: Past<'a>, selected: BTreeSet<Revision>) -> Self {
        Self { past, selected, last: None }
    }

    /// Returns a view with the objects of `scope` that are to come back as of `moment`. A command
    /// such as `kubectl delete --all` makes many deletions, which share the view before the first.
    pub(super) fn view(&mut self, scope: &Scope, moment: Revision) -> Result<View, Status> {
        let view = match self.last.take() {
            Some((known, until, view))
                if known == *scope && until <= moment && self.is_quiet(scope, until, moment)? =>
            {
                view
            }
            _ => self.past.view_at(moment, std::slice::from_ref(scope))?,
        };
        self.last = Some((scope.clone(), moment, view.clone()));
        Ok(view)
    }

    /// Whether nothing but the selected deletions and their cleanup has happened in a period.
    fn is_quiet(&self, scope: &Scope, after: Revision, through: Revision) -> Result<bool, Status> {
        if after == through {
            return Ok(true);
        }
        let matters = |change: &RecordedChange| {
            let event = &change.event;
            if kinds::is_derived(&event.object) {
                return false;
            }
            if change.command.is_of_client() {
                return !(is_deletion(event) && self.selected.contains(&event.revision));
            }
            let before = event.before.as_ref();
            before.is_none_or(|before| before.facet.owners != event.object.facet.owners)
        };
        let query = ChangeQuery { after, through, ..ChangeQuery::newest(scope.clone(), 1) };
        Ok(matches!(Scan::filtered(self.past, query, &matters).step()?, ScanStep::End))
    }
}

/// The objects of a scope that names a resource or a namespace.
pub(super) fn objects_in<'v>(
    view: &'v View,
    scope: &'v Scope,
) -> impl Iterator<Item = &'v Arc<Object>> {
    let resources = view.resources();
    let resources =
        resources.filter(|one| scope.resource.as_deref().is_none_or(|only| only == *one));
    resources.flat_map(|resource| view.list(resource, scope.namespace.as_deref()))
}

/// The objects in the namespace of `root` that it owns, directly or through others.
pub(super) fn dependents(view: &View, root: &Object) -> Vec<Arc<Object>> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::from([root.uid]);
    let mut owners = vec![root.uid];
    while let Some(owner) = owners.pop() {
        let owned = view.list_by_owner(owner).filter(|one| one.key.namespace == root.key.namespace);
        for object in owned.filter(|object| seen.insert(object.uid)) {
            owners.push(object.uid);
            found.push(object.clone());
        }
    }
    found
}

/// Returns what an object without a namespace owned at `moment`, and whether that is all. Its
/// dependents may be anywhere, so they are found among the deletions that followed its own.
pub(super) fn collected_dependents(
    past: Past<'_>,
    root: &Object,
    moment: Revision,
) -> Result<(Vec<Arc<Object>>, bool), Status> {
    let removals = |scope| ChangeQuery {
        after: moment,
        only_deletions: true,
        ..ChangeQuery::newest(scope, usize::MAX)
    };
    let is_root = |change: &RecordedChange| change.event.object.uid == root.uid;
    let removal = Scan::filtered(past, removals(Scope::object(&root.key)), &is_root).next();
    let Some(removal) = removal.transpose()? else { return Ok((Vec::new(), true)) };
    let query = ChangeQuery {
        through: past.revision_at_time(removal.event.time + COLLECTION_DELAY_MAX)?,
        without_resources: kinds::OFTEN_DELETED,
        ..removals(Scope::default())
    };

    let has_owners = |change: &RecordedChange| !change.event.object.facet.owners.is_empty();
    let mut scan = Scan::filtered(past, query, &has_owners);
    let mut by_owner: BTreeMap<Uid, Vec<Arc<Object>>> = BTreeMap::new();
    let is_complete = loop {
        match scan.step()? {
            ScanStep::Change(change) => {
                let object = &change.event.object;
                for owner in object.facet.owners.iter() {
                    by_owner.entry(Uid(owner.uid)).or_default().push(object.clone());
                }
            }
            ScanStep::End => break true,
            ScanStep::Cut(_) => break false,
        }
    };

    let mut found = Vec::new();
    let mut seen = BTreeSet::from([root.uid]);
    let mut owners = vec![root.uid];
    while let Some(owner) = owners.pop() {
        let owned = by_owner.remove(&owner).unwrap_or_default();
        for last in owned.iter().filter(|last| seen.insert(last.uid)) {
            owners.push(last.uid);
            found.extend(past.object_at(&last.key, moment)?.filter(|then| then.uid == last.uid));
        }
    }
    Ok((found, is_complete))
}

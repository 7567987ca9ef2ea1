//! The indexes of a view find exactly the objects that a scan finds. The state's hash does not
//! cover them, and all members would make the same mistake, so no comparison of members shows it.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use model::object::key::Key;
use model::object::{Object, Uid};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::{INDEXED_FIELDS, View};

/// A wrong index stays wrong while its object exists, so a few views of a run are enough.
const SAMPLES: usize = 5;

/// One question to an index.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lookup<'a> {
    Label { resource: &'a str, namespace: &'a str, label: (&'a str, &'a str) },
    Field { resource: &'a str, path: &'static str, value: &'a str },
    Owner(Uid),
}

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let views = &evidence.members.reference.views;
    let mut samples = views.values().rev().step_by(views.len() / SAMPLES + 1);
    if samples.all(|view| compare(view, view).is_ok()) {
        return Ok(());
    }
    views.iter().try_for_each(|(index, view)| compare(view, view).at_index(*index))
}

/// Compares the indexes of one view with a scan of another. Only a test passes different views.
fn compare(indexed: &View, scanned: &View) -> Result<(), String> {
    for (lookup, wanted) in scan(scanned) {
        let found: Vec<&Arc<Object>> = match lookup {
            Lookup::Label { resource, namespace, label } => {
                indexed.list_by_labels(resource, namespace, &[label])
            }
            Lookup::Field { resource, path, value } => {
                indexed.list_by_field(resource, path, value).collect()
            }
            Lookup::Owner(uid) => indexed.list_by_owner(uid).collect(),
        };
        let found: Vec<&Key> = found.iter().map(|object| &object.key).collect();
        if found != wanted {
            return Err(format!("{lookup:?} finds {found:?}, but a scan finds {wanted:?}"));
        }
    }
    Ok(())
}

/// Returns the right answer to each lookup that names something in the view.
fn scan(view: &View) -> BTreeMap<Lookup<'_>, Vec<&Key>> {
    let mut answers: BTreeMap<_, Vec<&Key>> = BTreeMap::new();
    for object in view.all() {
        let Key { resource, namespace, .. } = &object.key;
        let facet = &object.facet;
        let labels = facet.labels.iter();
        let labels =
            labels.map(|(name, value)| Lookup::Label { resource, namespace, label: (name, value) });
        let fields = INDEXED_FIELDS.into_iter().filter_map(|path| {
            let value = facet.field(path).filter(|value| !value.is_empty())?;
            Some(Lookup::Field { resource, path, value })
        });
        let owners = facet.owners.iter().map(|owner| Lookup::Owner(Uid(owner.uid)));
        for lookup in labels.chain(fields).chain(owners) {
            let keys = answers.entry(lookup).or_default();
            // An object may name one owner twice.
            if keys.last() != Some(&&object.key) {
                keys.push(&object.key);
            }
        }
        // An object without dependents must have none in the index either.
        answers.entry(Lookup::Owner(object.uid)).or_default();
    }
    answers
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};

    #[test]
    fn an_index_that_misses_an_update_is_found() {
        let created = LogBuilder::default().put("a", "pods", pod("p", "", 1));
        let evidence = created.put("s", "pods", pod("p", "n1", 1)).build();
        assert_eq!(check(&evidence), Ok(()));
        let [old, new] = [1, 2].map(|index| evidence.members.reference.at(index));
        assert!(compare(&old, &new).is_err_and(|found| found.contains("spec.nodeName")));
    }
}

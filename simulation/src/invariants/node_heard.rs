//! A node that a member of the majority hears is not marked as Unknown.
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::{Evidence, HeardNode};
use api::kinds::conditions::find;
use std::collections::BTreeMap;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let objects = evidence.members.reference.events.iter().map(|event| &event.object);
    let mut was_unknown = BTreeMap::new();
    for node in objects.filter(|object| &*object.key.resource == "nodes") {
        let name = &*node.key.name;
        let is_unknown = find(&node.value(), "Ready").is_some_and(|one| one["status"] == "Unknown");
        let covers = |heard: &HeardNode| {
            heard.node == name && heard.after < node.revision && node.revision <= heard.until
        };
        if was_unknown.insert(name, is_unknown) == Some(false)
            && is_unknown
            && evidence.sessions.heard.iter().any(covers)
        {
            let revision = node.revision;
            return Err(format!("{name} became Unknown at revision {revision}, but was heard"))
                .at_revision(revision);
        }
    }
    Ok(())
}

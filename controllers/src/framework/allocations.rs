//! Releases the cluster IPs and node ports of the Services that controllers delete, as the API
//! server does for clients.
use crate::framework::writes::remove;
use model::command::{Change, Write};
use model::decision::Decision;
use store::view::View;

/// Makes each command that deletes an object delete the object's allocations too.
pub(super) fn add_releases(view: &View, mut decision: Decision) -> Decision {
    for command in &mut decision.commands {
        let deletions =
            command.writes.iter().filter(|write| matches!(write.change, Change::Delete));
        let allocated = deletions.filter_map(|write| {
            let strategy = api::kinds::strategy_of(&write.key.resource);
            let object = strategy.allocate.and_then(|_| view.get_key(&write.key))?;
            Some((strategy.allocated_keys)(&object.value()))
        });
        let releases: Vec<Write> = allocated
            .flatten()
            .filter(|key| command.writes.iter().all(|write| write.key != *key))
            .filter_map(|key| Some(remove(view.get_key(&key)?)))
            .collect();
        // A larger command would be refused for ever, which is worse than an allocation that stays.
        let capacity = model::limits::COMMAND_WRITES_MAX.saturating_sub(command.writes.len());
        command.writes.extend(releases.into_iter().take(capacity));
    }
    decision
}

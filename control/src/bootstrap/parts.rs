//! Creates the ConfigMap `kube-system/parts`, and writes a member's flags, such as `--disable`,
//! into it.
use crate::limits::{RESTART_PAUSE, SETUP_RETRY_PAUSE};
use crate::submit::{self, Actor};
use api::parts;
use api::parts::settings::Entry;
use api::typed::core_v1::ConfigMap;
use consensus::Member;
use model::backoff::doubling;
use model::command::Outcome;
use reconciler::MEMBER_ACTOR;
use store::view::View;

/// Writes the entries. Retries until a majority has committed the change.
pub(crate) async fn set(member: &Member, entries: &[Entry]) {
    let mut failures = 0_u32;
    while !entries.is_empty() {
        if let Ok(view) = member.linearizable().await
            && ensure(member, &view, entries).await
        {
            return;
        }
        rt::sleep(doubling(RESTART_PAUSE, failures, SETUP_RETRY_PAUSE)).await;
        failures = failures.saturating_add(1);
    }
}

/// Makes the ConfigMap exist, with these entries. Returns false if the write failed.
pub(crate) async fn ensure(member: &Member, view: &View, entries: &[Entry]) -> bool {
    let key = parts::key();
    let old = view.get_key(&key);
    if old.is_some() && entries.is_empty() {
        return true;
    }
    let mut config_map = old.map_or_else(parts::initial, |old| old.value());
    for entry in entries {
        ConfigMap::FIELD.data().insert(&mut config_map, entry.key, entry.value.clone());
    }
    if old.is_some_and(|old| old.value() == config_map) {
        return true;
    }

    let write = api::writes::put(&key.resource, old.map(AsRef::as_ref), &config_map);
    let Ok(write) = write else { return false };
    let writes = vec![write];
    let note = if entries.is_empty() {
        "the default parts"
    } else {
        "a member was started with these flags"
    };
    let actor = Actor { actor: MEMBER_ACTOR, agent: "parts" };
    matches!(
        submit::command(member, actor, view.revision(), note, writes).await,
        Ok(Outcome::Done { .. })
    )
}

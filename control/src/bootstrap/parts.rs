//! Creates the ConfigMap `kube-system/parts`, and writes a member's `--disable` flag into it.
use crate::limits::{RESTART_PAUSE, SETUP_RETRY_PAUSE};
use crate::submit::{self, Actor};
use api::parts::{self, Choice, Part};
use api::typed::core_v1::ConfigMap;
use consensus::Member;
use model::backoff::doubling;
use model::command::Outcome;
use reconciler::MEMBER_ACTOR;
use store::view::View;

/// Turns the parts off. Retries until a majority has committed the change.
pub(crate) async fn disable(member: &Member, parts: &[Part]) {
    let mut failures = 0_u32;
    while !parts.is_empty() {
        if let Ok(view) = member.linearizable().await
            && ensure(member, &view, parts).await
        {
            return;
        }
        rt::sleep(doubling(RESTART_PAUSE, failures, SETUP_RETRY_PAUSE)).await;
        failures = failures.saturating_add(1);
    }
}

/// Makes the ConfigMap exist, with the parts in `disabled` off. Returns false if the write failed.
pub(crate) async fn ensure(member: &Member, view: &View, disabled: &[Part]) -> bool {
    let key = parts::key();
    let old = view.get_key(&key);
    if old.is_some() && disabled.iter().all(|part| part.choice(old) == Choice::Off) {
        return true;
    }
    let mut config_map = old.map_or_else(parts::initial, |old| old.value());
    for part in disabled {
        ConfigMap::FIELD.data().insert(&mut config_map, part.name(), Choice::Off.to_string());
    }
    let write = api::writes::put(&key.resource, old.map(AsRef::as_ref), &config_map);
    let Ok(write) = write else { return false };
    let writes = vec![write];
    let note = if disabled.is_empty() {
        "the default parts"
    } else {
        "a member was started with --disable"
    };
    let actor = Actor { actor: MEMBER_ACTOR, agent: "parts" };
    matches!(
        submit::command(member, actor, view.revision(), note, writes).await,
        Ok(Outcome::Done { .. })
    )
}

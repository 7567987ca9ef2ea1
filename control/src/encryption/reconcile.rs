//! The task that follows the state in the log. Each member fetches the keys that it lacks, and
//! deletes the forgotten ones. The leader also makes the first key, and rewrites the Secrets that
//! are not under the active one.
use super::{Encryption, EncryptionError, parse};
use crate::limits::{ENCRYPTION_RETRY_MAX, ENCRYPTION_RETRY_MIN, REWRITE_BYTES, REWRITE_SECRETS};
use crate::member_protocol::KeyRequest;
use crate::submit::Actor;
use api::typed::core_v1::Secret;
use apiserver::encryption::key::{EncryptionKey, is_exempt};
use apiserver::encryption::state::{EncryptionState, PlainText};
use apiserver::encryption::{Keys, sealed_with};
use consensus::Leader;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use model::backoff::doubling;
use model::cluster::{self};
use model::command::{Change, Command, CommandId, Condition, Outcome, Write};
use model::object::Object;
use reconciler::MEMBER_ACTOR;
use std::sync::Arc;
use store::view::View;
use store::watch::WatchFilter;

const AUTHOR: Actor<'static> = Actor { actor: MEMBER_ACTOR, agent: "encryption" };

/// The Secrets that are plain, or sealed with another key than `active`.
pub(super) fn outdated<'a>(view: &'a View, active: &str) -> impl Iterator<Item = &'a Arc<Object>> {
    view.list(Secret::RESOURCE, None).filter(move |secret| is_outdated(secret, active))
}

fn is_outdated(secret: &Object, active: &str) -> bool {
    sealed_with(&secret.bytes) != Some(active) && !is_exempt(&secret.key, &secret.bytes)
}

impl Encryption {
    /// Fetches and deletes keys for ever.
    pub(crate) async fn follow(self) {
        let _registration = self.register();
        let mut failures = 0;
        loop {
            let view = self.member.view();
            let state = EncryptionState::of(&view);
            // A key that only history needs, or a full disk, must not stop the other step.
            let fetched = self.fetch_keys(&state).await;
            let forgotten = self.store.forget(&state.forgotten).await.map_err(Into::into);
            let changed = self.first_event(&view, cluster::RESOURCE, is_no_access);
            self.wait(fetched.and(forgotten), &mut failures, changed).await;
        }
    }

    /// Makes the first key and rewrites Secrets during one term.
    pub(crate) async fn lead(&self, leader: Leader) {
        let mut failures = 0;
        while leader.is_current() {
            let view = leader.view();
            let result = self.encrypt(&leader, &view).await;
            if leader.is_current() {
                self.wait(result, &mut failures, self.change_after(&view)).await;
            }
        }
    }

    /// Waits for `changed` or another leader. After a failure it waits at most for a growing pause.
    async fn wait(
        &self,
        result: Result<(), EncryptionError>,
        failures: &mut u32,
        changed: impl Future<Output = ()>,
    ) {
        let mut leadership = self.member.leadership();
        let before = leadership.now();
        let changed = rt::race(changed, async { while leadership.changed().await == before {} });
        if let Err(error) = result {
            tracing::warn!(%error, "a step of encrypting Secrets failed; will retry");
            let pause = doubling(ENCRYPTION_RETRY_MIN, *failures, ENCRYPTION_RETRY_MAX);
            *failures = failures.saturating_add(1);
            rt::timeout(pause, changed).await;
        } else {
            *failures = 0;
            changed.await;
        }
    }

    /// Makes the cluster's first key, or else puts all Secrets under the active one.
    async fn encrypt(&self, leader: &Leader, view: &Arc<View>) -> Result<(), EncryptionError> {
        let state = EncryptionState::of(view);
        let Some(active) = state.active() else {
            return self
                .activate_key(AUTHOR, view)
                .await
                .map(drop)
                .map_err(EncryptionError::Operation);
        };
        let key = rt::timeout(ENCRYPTION_RETRY_MIN, self.store.keys.wait_for(&active.id)).await;
        let key = key.ok_or_else(|| EncryptionError::Missing(vec![active.id.clone()]))?;
        self.rewrite(leader, view, key).await
    }

    /// Asks all members for the keys that this one lacks, and returns as soon as it has them.
    async fn fetch_keys(&self, state: &EncryptionState) -> Result<(), EncryptionError> {
        let missing = || self.missing_keys(state);
        let request = KeyRequest { add: Vec::new(), want: missing() };
        if request.want.is_empty() {
            return Ok(());
        }

        let members = self.member.members();
        let mut answers: FuturesUnordered<_> =
            members.iter().map(|entry| self.ask(&entry.info, &request)).collect();
        while let Some(answer) = answers.next().await {
            // Another member may have the keys.
            let Ok(answer) = answer else { continue };
            self.store.add(parse(&answer.wanted)).await?;
            if missing().is_empty() {
                return Ok(());
            }
        }
        Err(EncryptionError::Missing(missing()))
    }

    /// Returns the ids of the keys that `state` needs and this member lacks.
    fn missing_keys(&self, state: &EncryptionState) -> Vec<String> {
        // An operator may remove an older key from the file without `rutter secrets forget`.
        let needed = state.keys.iter().filter(|key| !key.provided || Some(*key) == state.active());
        needed.map(|key| key.id.clone()).filter(|id| self.store.keys.get(id).is_none()).collect()
    }

    /// Seals the Secrets of `view` that are plain or have an older key with `key`. It fails if any
    /// is left, so that the caller tries again on a newer view.
    async fn rewrite(
        &self,
        leader: &Leader,
        view: &Arc<View>,
        key: Arc<EncryptionKey>,
    ) -> Result<(), EncryptionError> {
        let stopping = |_| EncryptionError::Member("the member is stopping".into());

        // 1. Find the Secrets. This and the sealing take long, so they run on other threads.
        let all = view.clone();
        let active = key.clone();
        let finding = move || outdated(&all, active.id()).cloned().collect::<Vec<_>>();
        let mut secrets = rt::blocking("find outdated Secrets", finding).await.map_err(stopping)?;
        let had_plain = secrets.iter().any(|secret| sealed_with(&secret.bytes).is_none());

        // 2. Seal them in batches of a limited size. Each Secret has its own command, so one that a
        //    client changes meanwhile, or whose key is lost, does not hold back the others. `stuck`
        //    collects the reasons why Secrets cannot be sealed.
        let mut stuck = Vec::new();
        let mut unfinished = 0;
        while !secrets.is_empty() && leader.is_current() {
            let batch = take_batch(&mut secrets);
            let keys = self.store.keys.clone();
            let key = key.clone();
            let read = view.revision();
            let sealing = move || batch.iter().map(|old| reseal(&keys, &key, old)).collect();
            let writes: Vec<_> = rt::blocking("seal Secrets", sealing).await.map_err(stopping)?;
            let mut commands = Vec::new();
            for write in writes {
                match write {
                    Ok(write) => commands.push(Command {
                        id: CommandId(rt::unique()),
                        actor: AUTHOR.actor.into(),
                        agent: AUTHOR.agent.into(),
                        read,
                        writes: vec![write],
                        ..Command::default()
                    }),
                    Err(error) => stuck.push(error.to_string()),
                }
            }
            let outcomes = leader.submit_all(commands).await;
            unfinished += outcomes
                .iter()
                .filter(|result| !matches!(result, Ok(Outcome::Done { .. })))
                .count();
        }
        unfinished += secrets.len() + stuck.len();
        *self.stuck.lock() = stuck;
        if unfinished > 0 {
            return Err(EncryptionError::Unfinished(unfinished));
        }

        // 3. Record where the plain text in the log ends. The old versions stay readable until
        //    retention deletes them, and `rutter status` says so until then.
        let view = self.member.view();
        let mut state = EncryptionState::of(&view);
        if had_plain || state.plain_text == Some(PlainText::Current) {
            let revision = view.revision().0;
            let time = view.time().0;
            state.plain_text = Some(PlainText::Before { revision, time });
            let committing = self.commit(AUTHOR, &view, &state, "all Secrets are encrypted");
            committing.await.map_err(EncryptionError::Operation)?;
        }
        Ok(())
    }

    /// Waits until the state differs from that of `view`, or a Secret is outdated.
    async fn change_after(&self, view: &View) {
        let state_changed = self.first_event(view, cluster::RESOURCE, is_no_access);
        match EncryptionState::of(view).keys.pop() {
            Some(active) => {
                let matters = |secret: &Object| is_outdated(secret, &active.id);
                rt::race(state_changed, self.first_event(view, Secret::RESOURCE, matters)).await;
            }
            None => state_changed.await,
        }
    }

    /// Waits for a change of `resource`, later than the view `after`, whose object `matters`.
    async fn first_event(&self, after: &View, resource: &str, matters: impl Fn(&Object) -> bool) {
        let filter = WatchFilter { resource: Some(resource.into()), ..WatchFilter::default() };
        if let Ok(mut watch) = self.member.watch(filter, after.revision()) {
            // An error counts as an event.
            while let Ok(batch) = watch.next().await {
                if batch.events.iter().any(|event| matters(&event.object)) {
                    return;
                }
            }
        }
        // The watch has fallen behind, so anything may have changed.
        rt::sleep(ENCRYPTION_RETRY_MIN).await;
    }
}

/// Why a Secret cannot be rewritten.
#[derive(Debug, thiserror::Error)]
enum ResealError {
    #[error("{} needs the lost key {}", .0.secret, .0.id)]
    Key(#[from] apiserver::encryption::MissingKey),
    #[error("{0} is too large to be encrypted")]
    TooLarge(model::object::key::Key),
}

/// Returns the write that puts a Secret under `key`, unless the Secret changes meanwhile.
fn reseal(keys: &Keys, key: &EncryptionKey, secret: &Arc<Object>) -> Result<Write, ResealError> {
    let body = key.seal(&secret.key, &keys.open(secret)?.body());
    let body = body.map_err(|_| ResealError::TooLarge(secret.key.clone()))?;
    let condition = Condition::Revision(secret.revision);
    Ok(Write { key: secret.key.clone(), condition, change: Change::Put(body) })
}

fn take_batch(secrets: &mut Vec<Arc<Object>>) -> Vec<Arc<Object>> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while batch.len() < REWRITE_SECRETS
        && bytes < REWRITE_BYTES
        && let Some(secret) = secrets.pop()
    {
        bytes += secret.bytes.len();
        batch.push(secret);
    }
    batch
}

/// A batch of accesses must not make the leader examine all Secrets again.
fn is_no_access(object: &Object) -> bool {
    !apiserver::state::accesses::is_batch(object)
}

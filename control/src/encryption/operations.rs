//! The operations behind `rutter secrets`.
use super::reconcile::outdated;
use super::{Answer, Encryption};
use crate::limits::{KEYS_FORGOTTEN_MAX, KEYS_MAX};
use crate::member_protocol::{KeyRequest, KeyResponse};
use crate::submit::{Actor, command};
use api::status::{Reason, Status};
use api::typed::core_v1::{Namespace, Secret};
use apiserver::encryption::key::EncryptionKey;
use apiserver::encryption::state::{EncryptionState, KeyRecord, PlainText};
use model::cluster::{self};
use model::command::Outcome;
use serde_json::{Value, json};
use std::sync::Arc;
use store::view::View;

impl Encryption {
    /// Activates a new key.
    pub(crate) async fn rotate(&self, by: Actor<'_>) -> Result<Value, Status> {
        self.activate_key(by, &*self.newest().await?).await
    }

    /// The keys, and how many Secrets the leader has yet to rewrite.
    pub(crate) async fn progress(&self) -> Result<Value, Status> {
        let view = self.newest().await?;
        let state = EncryptionState::of(&view);
        let active = state.active().map_or("", |key| &key.id);
        Ok(json!({
            "key": active, "olderKeys": state.keys.len().saturating_sub(1),
            "secrets": view.count(Secret::RESOURCE, None),
            "remaining": outdated(&view, active).count(),
        }))
    }

    /// Makes all members delete the keys before the active one.
    pub(crate) async fn forget(&self, by: Actor<'_>) -> Result<Value, Status> {
        let view = self.newest().await?;
        let mut state = EncryptionState::of(&view);
        let active =
            state.keys.pop().ok_or_else(|| conflict("the cluster has no key yet".into()))?;
        if let Some(secret) = outdated(&view, &active.id).next() {
            return Err(conflict(format!(
                "{} is not under the newest key yet, so no key was forgotten",
                secret.key
            )));
        }

        let older = std::mem::replace(&mut state.keys, vec![active]);
        let ids: Vec<_> = older.iter().map(|key| key.id.clone()).collect();
        state.forgotten.extend(ids.clone());
        state.forgotten.drain(..state.forgotten.len().saturating_sub(KEYS_FORGOTTEN_MAX));
        if !ids.is_empty() {
            self.commit(by, &view, &state, "forget the older encryption keys").await?;
        }
        Ok(json!({"forgotten": ids, "provided": older.iter().any(|key| key.provided)}))
    }

    /// The members that still have a forgotten key, and those that do not answer.
    pub(crate) async fn holders(&self) -> Result<Value, Status> {
        let forgotten = EncryptionState::of(&*self.newest().await?).forgotten;
        let answers = self.ask_all(&KeyRequest::default()).await;
        let holding = names(&answers, |held| {
            held.is_some_and(|held| forgotten.iter().any(|id| held.contains(id)))
        });
        Ok(json!({"holding": holding, "silent": names(&answers, |held| held.is_none())}))
    }

    /// Makes a new key active: the first one of the operator's file, or else a random one. The
    /// leader then rewrites the Secrets.
    ///
    /// The key itself is never in the log. So a majority of the voters must have saved it before
    /// the log names it, or the loss of one disk could make committed Secrets unreadable.
    pub(super) async fn activate_key(&self, by: Actor<'_>, view: &View) -> Result<Value, Status> {
        let mut state = EncryptionState::of(view);
        if state.keys.len() >= KEYS_MAX {
            return Err(conflict(format!(
                "there are {KEYS_MAX} keys: run `rutter secrets forget`"
            )));
        }

        // 1. Offer the key to all members.
        let (record, answers) = self.distribute_key().await?;
        let id = record.id.clone();
        if state.forgotten.contains(&id) {
            return Err(conflict(format!("the key {id} was forgotten: put a new key first")));
        }

        // 2. Count the voters that have it.
        let lacking = names(&answers, |held| held.is_none_or(|held| !held.contains(&id)));
        let voters = answers.iter().filter(|(entry, _)| entry.voter).count();
        let holds = |response: &KeyResponse| response.held.contains(&id);
        let holders = answers
            .iter()
            .filter(|(entry, response)| entry.voter && response.as_ref().is_ok_and(holds))
            .count();
        if holders <= voters / 2 {
            let reason = answers.iter().find_map(|(_, response)| response.as_ref().err());
            return Err(Status::unavailable(format!(
                "the key is unchanged, because {} did not save the new one: {}",
                lacking.join(", "),
                reason.map_or_else(|| "too many keys".to_owned(), ToString::to_string)
            )));
        }

        // 3. Name it in the log, as the last of the keys. The first key of the operator's file may
        //    be active already, and then nothing changes.
        let is_new = state.active().is_none_or(|active| active.id != id);
        if is_new {
            // Such a log has Secrets in plain text, which the operator must be told.
            if state.keys.is_empty() && began_in_format_1(view) {
                state.plain_text = Some(PlainText::Current);
            }
            state.keys.retain(|key| key.id != id);
            state.keys.push(record);
            self.candidate.lock().take();
            self.commit(by, view, &state, &format!("encrypt Secrets with the key {id}")).await?;
        }
        Ok(json!({"key": id, "new": is_new, "lacking": lacking}))
    }

    /// Finds the next key, and gives it to the members unless it is the operator's.
    async fn distribute_key(&self) -> Result<(KeyRecord, Vec<Answer>), Status> {
        self.store.add(Vec::new()).await.map_err(|error| conflict(error.to_string()))?;
        let provided = self.store.held().provided.first().map(|key| key.id().to_owned());
        let answers = self.ask_all(&KeyRequest::default()).await;
        // Members do not send each other the operator's keys, so their files must agree.
        let differing = answers.iter().find(|(_, response)| {
            response.as_ref().is_ok_and(|response| response.provided != provided)
        });
        if let Some((entry, _)) = differing {
            return Err(conflict(format!(
                "the key is unchanged, because the members {} and {} differ in \
                 --encryption-provider-config: give all members a file with the same first key",
                self.member.status().name,
                entry.info.name
            )));
        }
        let since = self.member.now().0;
        if let Some(id) = provided {
            return Ok((KeyRecord { id, since, provided: true }, answers));
        }

        let key = {
            let mut candidate = self.candidate.lock();
            candidate.get_or_insert_with(|| Arc::new(EncryptionKey::generate())).clone()
        };
        let answers = self.ask_all(&KeyRequest { add: vec![key.secret()], want: Vec::new() }).await;
        Ok((KeyRecord { id: key.id().to_owned(), since, provided: false }, answers))
    }

    /// Writes `state` to the log, on the condition that the stored state is still that of `view`.
    pub(super) async fn commit(
        &self,
        by: Actor<'_>,
        view: &View,
        state: &EncryptionState,
        note: &str,
    ) -> Result<(), Status> {
        match command(&self.member, by, view.revision(), note, vec![state.write(view)]).await {
            Ok(Outcome::Done { .. }) => {
                tracing::info!(change = note, "the encryption of Secrets has changed");
                Ok(())
            }
            Ok(Outcome::Refused { .. }) => {
                Err(Status::unavailable("the keys were changed at the same moment"))
            }
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    /// A linearizable view.
    async fn newest(&self) -> Result<Arc<View>, Status> {
        self.member.linearizable().await.map_err(|error| Status::unavailable(error.0))
    }
}

/// Whether the log began in format 1, which stored Secrets in plain text.
fn began_in_format_1(view: &View) -> bool {
    let namespace = view.get(Namespace::RESOURCE, "", "kube-system");
    let format = view.cluster_object(cluster::SELF);
    namespace
        .is_some_and(|namespace| format.is_none_or(|format| namespace.created < format.created))
}

/// The members whose keys `select` accepts. A member that has not answered has `None`.
fn names(answers: &[Answer], select: impl Fn(Option<&Vec<String>>) -> bool) -> Vec<String> {
    let selected =
        answers.iter().filter(|(_, answer)| select(answer.as_ref().ok().map(|keys| &keys.held)));
    selected.map(|(entry, _)| entry.info.name.clone()).collect()
}

fn conflict(message: String) -> Status {
    Status::new(409, Reason::Conflict, message)
}

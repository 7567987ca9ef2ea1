//! Manages the keys that encrypt Secrets: how members get them, rotation, and forgetting.
//!
//! The log names the keys (`EncryptionState`), and members send them to each other outside the log.
//! A key becomes active only when a majority has it on disk, so it is as durable as the Secrets
//! that it seals. Each step can be repeated, and any leader continues the work of the last.
//!
//! A rotation therefore goes in this order:
//!
//! 1. A member sends a new key to all members, which save it (`operations`).
//! 2. It names the key in the log, and new Secrets are sealed with it.
//! 3. The leader seals the other Secrets again (`reconcile`).
//! 4. The operator may make the members forget the older keys. That is refused while a present
//!    Secret needs one of them.
pub mod key_store;
mod operations;
mod reconcile;
mod report;

use crate::error::ControlError;
use crate::limits::REQUEST_TIMEOUT;
use crate::member_protocol::{KeyRequest, KeyResponse, MemberRequest, MemberResponse};
use crate::peers::Peers;
use apiserver::encryption::key::EncryptionKey;
use consensus::{Member, MemberInfo, MembershipEntry};
use futures::future::join_all;
use key_store::KeyStore;
use link::error::LinkError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Why a step has failed. Trying again may help.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EncryptionError {
    #[error(transparent)]
    File(#[from] ControlError),
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("{0}")]
    Member(String),
    #[error("{}", .0.message)]
    Operation(api::status::Status),
    #[error("no member has sent the keys {}", .0.join(", "))]
    Missing(Vec<String>),
    #[error("{0} Secrets are not under the active key yet")]
    Unfinished(usize),
}

/// One member's part in managing the keys. Clones share their state.
#[derive(Clone)]
pub struct Encryption {
    pub store: KeyStore,
    member: Member,
    peers: Peers,
    /// How long the member keeps history.
    keep_age: Option<Duration>,
    /// A new key that no majority has taken. The next attempt offers it again.
    candidate: Arc<Mutex<Option<Arc<EncryptionKey>>>>,
    /// On the leader: the Secrets that it cannot rewrite, each with the reason.
    stuck: Arc<Mutex<Vec<String>>>,
}

type Answer = (MembershipEntry, Result<KeyResponse, EncryptionError>);

impl Encryption {
    #[must_use]
    pub fn new(store: KeyStore, member: Member, peers: Peers, keep_age: Option<Duration>) -> Self {
        Self { store, member, peers, keep_age, candidate: Arc::default(), stuck: Arc::default() }
    }

    /// Answers the member `from`. A removed member, or one that has not been added, gets no key.
    /// Only a member that is joining takes keys from it, because it knows no members yet.
    pub(crate) async fn serve(&self, from: &str, mut request: KeyRequest) -> MemberResponse {
        let members = self.member.members();
        if members.iter().all(|entry| entry.info.name != from) {
            request.want.clear();
            if members.iter().any(|entry| entry.voter && entry.info.id == self.member.id()) {
                request.add.clear();
            }
        }
        match self.answer(&request).await {
            Ok(response) => MemberResponse::Keys(response),
            Err(error) => MemberResponse::Retry { why: error.to_string() },
        }
    }

    /// Gives this member's keys to one that is about to join. It may replace the only member that
    /// has them.
    pub(crate) async fn hand_over(&self, to: &MemberInfo) -> Result<(), EncryptionError> {
        let add: Vec<_> = self.store.held().own.iter().map(|key| key.secret()).collect();
        if !add.is_empty() {
            self.ask(to, &KeyRequest { add, want: Vec::new() }).await?;
        }
        Ok(())
    }

    /// Saves the offered keys, and only then tells which keys this member has.
    async fn answer(&self, request: &KeyRequest) -> Result<KeyResponse, EncryptionError> {
        self.store.add(parse(&request.add)).await?;
        let held = self.store.held();
        let ids = held.own.iter().chain(&held.provided).map(|key| key.id().to_owned());
        let wanted = held.own.iter().filter(|key| request.want.iter().any(|id| id == key.id()));
        Ok(KeyResponse {
            held: ids.filter(|id| self.store.keys.get(id).is_some()).collect(),
            provided: held.provided.first().map(|key| key.id().to_owned()),
            wanted: wanted.map(|key| key.secret()).collect(),
        })
    }

    async fn ask(
        &self,
        to: &MemberInfo,
        request: &KeyRequest,
    ) -> Result<KeyResponse, EncryptionError> {
        if to.id == self.member.id() {
            return self.answer(request).await;
        }
        let request = MemberRequest::Keys(request.clone());
        match self.peers.ask(&to.link, &request, REQUEST_TIMEOUT).await? {
            MemberResponse::Keys(response) => Ok(response),
            MemberResponse::Retry { why } => Err(EncryptionError::Member(why)),
            _ => Err(EncryptionError::Member("unexpected response type".into())),
        }
    }

    /// Asks all members, including this one.
    async fn ask_all(&self, request: &KeyRequest) -> Vec<Answer> {
        let asking = self.member.members().into_iter().map(|entry: MembershipEntry| async move {
            let response = self.ask(&entry.info, request).await;
            (entry, response)
        });
        join_all(asking).await
    }
}

fn parse(secrets: &[String]) -> Vec<Arc<EncryptionKey>> {
    secrets.iter().filter_map(|secret| EncryptionKey::parse(secret)).map(Arc::new).collect()
}

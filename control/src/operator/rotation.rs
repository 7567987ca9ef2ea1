//! The operator's steps of a rotation of the CA, and its progress. Each step is one command, so it
//! happens completely or not at all, and can be repeated.
//!
//! If the cluster has an aggregated API server, the last step is refused without `--force` until
//! the ConfigMap `extension-apiserver-authentication` has the new CA. Until that step, the API and
//! the front proxy keep certificates of the old CA, both keys of tokens are published, the join
//! tokens of nodes stay valid, and a removed member that was altered can pose as another one.
//!
//! After that step, an open connection to a kubelet port with an old certificate gets 401 at its
//! next request, and is closed. Members' tokens, joins and new backups are possible again after
//! three seconds. The cluster's id and the tunnel's VNI do not depend on the CA, so they stay.
use crate::authentication;
use crate::authority::record::Record;
use crate::authority::{CurrentAuthority, NODE_AUTHORITY};
use crate::limits::{JOIN_RESERVATION, REPORT_RETRIES, REQUEST_TIMEOUT, ROTATION_RESERVATION};
use crate::submit::Actor;
use api::kinds::apiregistration::api_service;
use api::status::{Reason, Status};
use api::typed::apiregistration_v1::APIService;
use api::typed::core_v1::{ConfigMap, Node};
use apiserver::bootstrap::extension_authentication;
use consensus::{Member, MembershipEntry};
use feed::report::uses_link;
use pki::authority::{Authority, fingerprint};
use pki::sealing::seal;
use serde_json::{Value, json};
use std::fmt::Display;
use std::sync::Arc;
use store::view::View;

/// The names that a message lists.
const NAMES_MAX: usize = 10;

/// What to do about members and nodes that do not have the new CA.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stragglers {
    WaitFor,
    ShutOut,
}

pub(crate) struct Rotation<'a> {
    pub(crate) member: &'a Member,
    pub(crate) authority: &'a CurrentAuthority,
    pub(crate) by: Actor<'a>,
}

/// The cluster at one moment.
struct RotationState {
    view: Arc<View>,
    record: Record,
    authority: Arc<Authority>,
    fingerprint: String,
    membership: Vec<MembershipEntry>,
    /// A backup that follows the cluster has not yet renewed its certificate.
    is_backup_behind: bool,
}

impl Rotation<'_> {
    /// Returns the CAs, and the members, nodes and backup that still lack the new one.
    pub(crate) async fn status(&self) -> Result<Value, Status> {
        let progress = self.progress().await?;
        let previous = progress.authority.previous().map(|old| old.pin().map_err(internal));
        let members: Vec<&str> = progress.membership.iter().map(name).collect();
        let lacking: Vec<&str> = progress.lacking_members().map(name).collect();
        Ok(json!({
            "authority": progress.fingerprint,
            "previous": previous.transpose()?.as_ref().map(fingerprint),
            "rotating": progress.is_rotating(), "lackingBackup": progress.is_backup_behind,
            "members": members, "lackingMembers": lacking, "lackingNodes": progress.lacking_nodes(),
        }))
    }

    /// Generates a new CA and encrypts its key for the present members, unless a rotation is in
    /// progress.
    pub(crate) async fn begin(&self) -> Result<Value, Status> {
        for _ in 0..REPORT_RETRIES {
            let progress = self.progress().await?;
            if progress.is_rotating() {
                return self.status().await;
            }
            let RotationState { view, mut record, authority, membership, .. } = progress;
            record.forget_ended_joins(self.member, &membership);
            if let Some(id) = record.joining.keys().next().copied() {
                model::mark!("rotation-refused-during-join");
                record.rotation_refused = Some(self.member.now());
                let note = "hold back new members for a rotation of the certificate authority";
                if !record.write(self.member, &view, self.by, note).await? {
                    continue;
                }
                let message = format!(
                    "the rotation has not begun, because a member with the id {id} is joining and \
                     would get no new key: try again when it has joined, or in {} s; no other \
                     member can join for {} s",
                    JOIN_RESERVATION.as_secs(),
                    ROTATION_RESERVATION.as_secs()
                );
                return Err(Status::new(409, Reason::Conflict, message));
            }
            record.rotation_refused = None;

            // The step is odd during a rotation, so this is the next odd number.
            let step = (record.lineage.step.max(authority.lineage().step) + 1) | 1;
            let new = authority.successor(step, rt::wall()).map_err(internal)?;
            record.describe(&new, new.lineage().clone());
            record.sealed.clear();
            for entry in &membership {
                let sealed = seal(new.key_pem(), &self.key_of(entry, &record)?);
                let invalid = || conflict(format!("the key of member {} is invalid", name(entry)));
                record.sealed.insert(entry.info.id, sealed.ok_or_else(invalid)?);
            }
            let note = "begin to rotate the certificate authority";
            if record.write(self.member, &view, self.by, note).await? {
                return self.status().await;
            }
        }
        Err(busy())
    }

    /// Ends the trust in the old CA.
    pub(crate) async fn finish(&self, stragglers: Stragglers) -> Result<Value, Status> {
        for _ in 0..REPORT_RETRIES {
            let progress = self.progress().await?;
            let Some(old) = progress.authority.previous() else {
                return Err(conflict(match progress.is_rotating() {
                    true => "this member does not have the new authority: ask another member",
                    false => "no rotation is in progress: begin one with `rutter authority rotate`",
                }));
            };
            let shut_out = progress.check_stragglers(stragglers)?;
            if stragglers == Stragglers::WaitFor {
                progress.check_front_proxy()?;
            }

            let proxy = authentication::front_proxy(old).map_err(internal)?.authority_pem;
            let RotationState { view, mut record, authority, fingerprint, .. } = progress;
            record.describe(&authority, authority.finished_lineage(proxy));
            record.sealed.clear();
            let note = "end the trust in the old certificate authority";
            if record.write(self.member, &view, self.by, note).await? {
                return Ok(
                    json!({"authority": fingerprint, "rotating": false, "shutOut": shut_out}),
                );
            }
        }
        Err(busy())
    }

    /// Reads the rotation's state from a linearizable view, once this member has followed it.
    async fn progress(&self) -> Result<RotationState, Status> {
        let view =
            self.member.linearizable().await.map_err(|error| Status::unavailable(error.0))?;
        let record = Record::read(&view);
        // A member that cannot follow the record answers with the CA that it has.
        let followed = self.authority.until(|own| own.lineage().step >= record.lineage.step);
        rt::timeout(REQUEST_TIMEOUT, followed).await;

        let authority = self.authority.get();
        let fingerprint = fingerprint(&authority.pin().map_err(internal)?);
        let is_backup_behind = authority.previous().is_some()
            && crate::backup::record::BackupRecord::read(&view).is_some_and(|backup| {
                backup.lacks_authority(authority.lineage().step, self.member.now())
            });
        Ok(RotationState {
            is_backup_behind,
            view,
            record,
            authority,
            fingerprint,
            membership: self.member.members(),
        })
    }

    /// Returns the public key for which a member's copy of the new CA is encrypted. It must be the
    /// key that this member first saw, because a holder of the old CA could change the log.
    fn key_of(&self, entry: &MembershipEntry, record: &Record) -> Result<String, Status> {
        let id = entry.info.id;
        let name = name(entry);
        let Some(recorded) = record.members.get(&id) else {
            return Err(conflict(format!(
                "member {name} has recorded no key yet: start it, or remove it"
            )));
        };
        if self.authority.known_key(id).is_some_and(|known| known != recorded.key) {
            return Err(conflict(format!(
                "the key of member {name} has changed, so another machine may be posing as it: \
                 remove or replace that member"
            )));
        }
        Ok(recorded.key.clone())
    }
}

impl RotationState {
    /// Whether this member trusts two CAs, or another member has begun the rotation in the log.
    fn is_rotating(&self) -> bool {
        let step = self.record.lineage.step;
        let has_new = |entry: &MembershipEntry| self.step_of(entry) == Some(step);
        self.authority.previous().is_some() || step % 2 == 1 && self.membership.iter().any(has_new)
    }

    fn step_of(&self, entry: &MembershipEntry) -> Option<u64> {
        self.record.members.get(&entry.info.id).map(|recorded| recorded.step)
    }

    fn lacking_members(&self) -> impl Iterator<Item = &MembershipEntry> {
        let is_rotating = self.is_rotating();
        let step = self.authority.lineage().step;
        self.membership.iter().filter(move |entry| is_rotating && self.step_of(entry) < Some(step))
    }

    fn lacking_nodes(&self) -> Vec<&str> {
        if !self.is_rotating() {
            return Vec::new();
        }
        let annotations = Node::FIELD.metadata().annotations();
        let nodes = self.view.list(Node::RESOURCE, None).filter(|node| uses_link(node));
        let lacking =
            nodes.filter(|node| annotations.decode(node)[NODE_AUTHORITY] != self.fingerprint);
        lacking.map(|node| &*node.key.name).collect()
    }

    /// Checks that aggregated API servers can read the new front proxy CA before members use it.
    fn check_front_proxy(&self) -> Result<(), Status> {
        if !self
            .view
            .list(APIService::RESOURCE, None)
            .any(|object| api_service::has_service(object))
        {
            return Ok(());
        }
        let new = authentication::front_proxy(&self.authority).map_err(internal)?.authority_pem;
        let map = self.view.get_key(&extension_authentication()).map(|map| map.value());
        let map = map.unwrap_or_default();
        let bundle = ConfigMap::new(&map).data().get("requestheader-client-ca-file");
        if bundle.is_some_and(|bundle| bundle.contains(&new)) {
            return Ok(());
        }
        Err(conflict(
            "the ConfigMap kube-system/extension-apiserver-authentication lacks the new authority, \
             so aggregated API servers would refuse all requests: try again",
        ))
    }

    /// Checks that the rotation may end, and returns the machines that this shuts out. Even
    /// `--force` needs a majority of voters with the new CA, or the cluster would lose its quorum.
    fn check_stragglers(&self, stragglers: Stragglers) -> Result<Vec<String>, Status> {
        let members = self.lacking_members().map(|entry| format!("member {}", name(entry)));
        let nodes = self.lacking_nodes().into_iter().map(|node| format!("node {node}"));
        let backup = self.is_backup_behind.then(|| "the backup".to_owned());
        let lacking: Vec<String> = members.chain(nodes).chain(backup).collect();
        if stragglers == Stragglers::WaitFor && !lacking.is_empty() {
            let shown = lacking[..lacking.len().min(NAMES_MAX)].join(", ");
            let more = if lacking.len() > NAMES_MAX { ", and more" } else { "" };
            return Err(conflict(format!(
                "the new authority has not reached {shown}{more}: start them and try again, or \
                 shut them out with --force"
            )));
        }

        let voters = self.membership.iter().filter(|entry| entry.voter).count();
        if 2 * self.lacking_members().filter(|entry| entry.voter).count() >= voters {
            return Err(conflict(
                "no majority of the members has the new authority: start the others first",
            ));
        }
        Ok(lacking)
    }
}

fn name(entry: &MembershipEntry) -> &str {
    &entry.info.name
}

fn conflict(message: impl Display) -> Status {
    Status::new(409, Reason::Conflict, format!("nothing was changed: {message}"))
}

fn busy() -> Status {
    Status::unavailable("nothing was changed: the members are writing their keys; try again")
}

fn internal(error: impl Display) -> Status {
    Status::internal(error.to_string())
}

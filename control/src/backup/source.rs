//! The member's side of a backup: `/rutter/v1/backup/base`, `entries` and `keys`. The API server
//! has authorized the request. Any member serves them, also without a quorum.
use super::keys::digest;
use crate::authority::CurrentAuthority;
use crate::directory::Directory;
use crate::directory::recovery::KeyFiles;
use crate::directory::recovery::{has_key_of, is_of_authority};
use crate::encryption::key_store::KEY_FILE;
use crate::limits::{BACKUP_QUORUM_WAIT_MAX, BACKUP_WAIT_MAX};
use api::status::{Reason, Status};
use apiserver::encryption::config;
use apiserver::encryption::state::EncryptionState;
use apiserver::interfaces::operator::OperationOutput;
use bytes::Bytes;
use consensus::{ExportError, LogEnd, Member, MemberInfo};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use store::log::frame::ChainHash;

/// The first line of a response with a base snapshot or with entries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Header {
    pub cluster: String,
    /// `host:port` of each member's API.
    pub apis: Vec<String>,
    /// The member's last applied entry. The response may end before it.
    pub applied: u64,
    /// A majority has confirmed that the member had all acknowledged writes.
    pub current: bool,
    /// The digest of the member's key files.
    pub keys: String,
    /// The trusted CAs (PEM), the newest first, and the step of their rotation.
    #[serde(default)]
    pub authority: Option<(String, u64)>,
    /// Always true. Without it, `rutter backup` of the previous version reports no damage.
    #[serde(default)]
    pub records_damage: bool,
}

/// Serves backups. Clones share their state.
#[derive(Clone)]
pub struct BackupSource {
    member: Member,
    cluster: Arc<str>,
    directory: Arc<OnceLock<(Directory, CurrentAuthority)>>,
}

impl BackupSource {
    pub(crate) fn new(member: Member, cluster: &str) -> Self {
        Self { member, cluster: cluster.into(), directory: Arc::default() }
    }

    /// Starts to serve, with the key files of `directory`.
    pub(crate) fn open(&self, directory: &Directory, authority: CurrentAuthority) {
        self.directory.get_or_init(|| (directory.clone(), authority));
    }

    /// Serves the newest base snapshot.
    pub(crate) async fn base(&self) -> Result<OperationOutput, Status> {
        let member = self.member.clone();
        let base = blocking(move || member.export_base()).await?;
        self.respond(0, false, &base.map_err(unavailable)?).await
    }

    /// Serves the entries from index `next` on, if this log has the hash `chain` before them. It
    /// waits a moment for the next entry, so that a backup of an idle cluster asks rarely.
    pub(crate) async fn entries(
        &self,
        cluster: &str,
        next: u64,
        chain: &str,
    ) -> Result<OperationOutput, Status> {
        if cluster != &*self.cluster {
            // The header tells the client that this is another cluster.
            return self.respond(0, false, &[]).await;
        }
        let chain = u128::from_str_radix(chain, 16)
            .map_err(|error| Status::bad_request(format!("chain must be a hash: {error}")))?;
        let end = LogEnd { next, chain: ChainHash(chain.to_be_bytes()) };

        // Without a quorum the entries are still served, and the header says that more may exist.
        let confirmed = rt::timeout(BACKUP_QUORUM_WAIT_MAX, self.member.linearizable()).await;
        let current = matches!(confirmed, Some(Ok(_)));
        if current {
            rt::timeout(BACKUP_WAIT_MAX, self.member.applied(end.next)).await;
        }
        if let Some(reason) = self.member.unhealthy_reason() {
            return Err(Status::unavailable(reason));
        }
        let member = self.member.clone();
        let applied = self.member.view().index();
        match blocking(move || member.export_entries(end, applied)).await? {
            Ok(entries) => self.respond(applied, current, &entries).await,
            Err(error @ (ExportError::Gap { .. } | ExportError::Lost(_))) => {
                Err(Status::new(410, Reason::Expired, error.to_string()))
            }
            // An unconfirmed member may just be behind, so only a current one reports a conflict.
            Err(error @ (ExportError::Ahead { .. } | ExportError::Differs { .. })) if current => {
                Err(Status::new(409, Reason::Conflict, error.to_string()))
            }
            Err(error) => Err(unavailable(error)),
        }
    }

    /// Puts a line with the `Header` before `body`.
    async fn respond(
        &self,
        applied: u64,
        current: bool,
        body: &[u8],
    ) -> Result<OperationOutput, Status> {
        let authority = self.directory.get().map(|(_, authority)| authority.get());
        let header = Header {
            authority: authority.map(|own| (own.published_pem(), own.lineage().step)),
            cluster: self.cluster.to_string(),
            apis: self.member.members().iter().map(|entry| api_address(&entry.info)).collect(),
            applied,
            current,
            records_damage: true,
            keys: digest(&self.keys().await?),
        };
        let header = format!("{}\n", serde_json::json!(header));
        Ok(OperationOutput::Bytes(Bytes::from([header.as_bytes(), body].concat())))
    }

    /// Returns the member's key files, without the CA while that is being rotated. Fails while the
    /// files lack a key that the log names, because a backup could not open the Secrets then. Each
    /// response has the digest of these files, so each one fails.
    pub(crate) async fn keys(&self) -> Result<KeyFiles, Status> {
        let directory = self.directory.get().cloned();
        let (directory, authority) =
            directory.ok_or_else(|| unavailable("this member has no directory"))?;
        let mut files = blocking(move || directory.key_files()).await?.map_err(unavailable)?;
        if let Some(id) = missing_key(&EncryptionState::of(&self.member.view()), &files) {
            return Err(unavailable(format!("this member lacks the encryption key {id}")));
        }

        // A new CA is saved before it is used.
        let exportable = authority.exportable().ok();
        if !exportable.is_some_and(|exportable| has_key_of(&files, &exportable)) {
            files.retain(|name, _| !is_of_authority(name));
        }
        Ok(files)
    }
}

/// The id of a key that `state` names and `files` lack. Provided keys are in no backup.
fn missing_key(state: &EncryptionState, files: &KeyFiles) -> Option<String> {
    // An invalid file has no key.
    let held = files.get(KEY_FILE).and_then(|text| config::parse(text).ok()).unwrap_or_default();
    let mut needed = state.keys.iter().filter(|key| !key.provided);
    needed.find(|key| held.iter().all(|own| own.id() != key.id)).map(|key| key.id.clone())
}

/// Returns the `host:port` of a member's API. A member that listens on all its addresses is reached
/// at the host of its link address.
pub(crate) fn api_address(info: &MemberInfo) -> String {
    match (info.api.parse::<SocketAddr>(), info.link.rsplit_once(':')) {
        (Ok(api), Some((host, _))) if api.ip().is_unspecified() => format!("{host}:{}", api.port()),
        _ => info.api.clone(),
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    rt::blocking("backup", work).await.map_err(|_| unavailable("the member is stopping"))
}

fn unavailable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use apiserver::encryption::state::KeyRecord;

    #[test]
    fn a_backup_needs_each_key_that_is_not_provided() {
        let missing = |provided| {
            let keys = vec![KeyRecord { id: "a".into(), since: 0, provided }];
            missing_key(&EncryptionState { keys, ..EncryptionState::default() }, &KeyFiles::new())
        };
        assert_eq!(missing(false).as_deref(), Some("a"));
        assert_eq!(missing(true), None);
    }
}

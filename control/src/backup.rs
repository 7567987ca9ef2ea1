//! Backups. `source` is the member's side, under `/rutter/v1/backup/`. `Backup` is the directory
//! into which a client stores the responses:
//!
//! - `backup.json` names the cluster, the addresses of its API, and a revision that the log has.
//! - `log/` has the files of a member's log.
//! - `keys.json` has the member's key files, sealed with a passphrase.
//! - `volumes/` is the client's repository of restic, with the files of volumes.
//!
//! Keys and log must fit together after a crash. So while the cluster's keys differ from the stored
//! ones, new entries are not marked as committed. `keys.json` is replaced only when the log has
//! caught up, and names the entry up to which a recovery then reads.
//!
//! `keys.json` follows every rotation, so forgetting a key also makes the backup's old Secrets
//! unreadable. In a cluster with format 3, a segment is compressed when it is sealed at 64 MiB, so
//! a smaller backup is not. With `--follow`, a repaired segment is compressed only by the next run.
pub(crate) mod keys;
pub(crate) mod record;
pub(crate) mod source;
pub mod volumes;

use crate::directory::Directory;
use crate::directory::recovery::{KeyFiles, log_options, with_authority_of};
use crate::error::{ControlError, PathError};
use bytes::Bytes;
use consensus::{AppendError, BackupLog, BackupVerifier, LogEnd, RecoveryError};
use futures::FutureExt as _;
use keys::{SealedKeys, SealingKey};
use parking_lot::Mutex;
use rt::IgnoreError as _;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use store::disk::real::RealDisk;
use store::disk::{Disk, DiskError};
use store::log::{Log, Options};

pub use consensus::{Integrity, RepairRequest};
pub use record::BackupCompletion;
pub use source::Header;

const DESCRIPTION: &str = "backup.json";
const KEYS: &str = "keys.json";
/// How often a backup that follows the cluster saves its revision in the description.
const DESCRIBE_EVERY: Duration = Duration::from_secs(10);
/// The pause after a failed compression, in which the verification can find a damaged file.
const COMPRESS_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// The reason why a backup cannot be read or continued.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("{} is not a backup", .0.display())]
    NotABackup(PathBuf),
    #[error("{} is in use by another `rutter backup`", .0.display())]
    InUse(PathBuf),
    #[error("the backup is of cluster {stored}, but the server belongs to cluster {found}")]
    OtherCluster { stored: String, found: String },
    #[error("the passphrase is wrong, or {KEYS} is damaged")]
    Passphrase,
    #[error("the backup has keys, which would become outdated")]
    HasKeys,
    #[error("the backup has no keys: it was made with --no-keys, or its first run has not ended")]
    NoKeys,
    #[error("the certificate authority is being rotated, so its key goes to no new backup")]
    Rotating,
    /// The response is malformed.
    #[error("the server's response cannot be used: {0}")]
    Response(String),
    #[error(transparent)]
    Log(#[from] RecoveryError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    File(#[from] ControlError),
}

impl BackupError {
    /// The operator's next step.
    #[must_use]
    pub fn next(&self) -> &'static str {
        match self {
            Self::NotABackup(_) => "give the directory of a backup, or for a new one an empty one",
            Self::InUse(_) => "stop that process first, or use a copy of the directory",
            Self::OtherCluster { .. } => "use that cluster's kubeconfig, or another directory",
            Self::Passphrase => "give the passphrase with which the backup was made",
            Self::HasKeys => "omit --no-keys, or use another directory",
            Self::Rotating => "run it again after `rutter authority finish`",
            Self::NoKeys => "use a complete backup that was made with a passphrase",
            Self::Response(_) | Self::Append(AppendError::Received(_)) => {
                "use the same version of rutter as the members"
            }
            Self::Log(RecoveryError::TooEarly(_)) => "give a later moment",
            Self::Log(RecoveryError::TooLate(_)) => "give an earlier moment, or omit --at",
            Self::Log(_) => "restore the missing or damaged files, or use another directory",
            Self::Append(AppendError::Disk(_)) | Self::File(_) => {
                "check the directory's permissions and free disk space, then run it again"
            }
        }
    }
}

/// The content of `backup.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    pub(crate) cluster: String,
    apis: Vec<String>,
    /// A recent revision of the log. It reveals a copy of the backup that lacks the log's end.
    #[serde(default)]
    pub(crate) revision: u64,
}

/// Whether a reader keeps `rutter backup` from changing the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Locked,
    /// The reader sees the backup as a crash at that moment would have left it.
    Concurrent,
}

/// A backup's files, opened for reading.
pub(crate) struct Stored {
    pub(crate) description: Description,
    /// `None` if the first run was killed before it had created the log.
    pub(crate) disk: Option<Arc<dyn Disk>>,
    pub(crate) keys: Option<SealedKeys>,
}

impl Stored {
    /// Opens the backup at `path`. Returns `None` for a missing or empty directory.
    pub(crate) fn read(path: &Path, access: Access) -> Result<Option<Self>, BackupError> {
        let directory = Directory::at(path);
        let foreign = || BackupError::NotABackup(path.to_owned());
        let Some(text) = directory.read(DESCRIPTION)? else {
            return if directory.is_empty()? { Ok(None) } else { Err(foreign()) };
        };
        let description = serde_json::from_str(&text).map_err(|_| foreign())?;
        let opened = match access {
            Access::Locked => RealDisk::open_read_only(&directory.log()),
            Access::Concurrent => RealDisk::open_unlocked(&directory.log()),
        };
        let disk: Option<Arc<dyn Disk>> = match opened {
            Ok(disk) => Some(Arc::new(disk)),
            Err(DiskError::Missing(_)) => None,
            Err(error) => return Err(disk_failed(path, error)),
        };
        Ok(Some(Self { description, disk, keys: Self::keys(path)? }))
    }

    /// Reads the sealed keys. Returns `None` for a backup without keys, and for any other
    /// directory.
    pub(crate) fn keys(path: &Path) -> Result<Option<SealedKeys>, BackupError> {
        let keys = Directory::at(path).read(KEYS)?.map(|text| serde_json::from_str(&text));
        keys.transpose().map_err(|_| BackupError::Passphrase)
    }
}

/// Whether `path` is the directory of a backup.
#[must_use]
pub fn is_backup(path: &Path) -> bool {
    path.join(DESCRIPTION).exists()
}

/// Whether `path` is the directory of a backup that was made without keys.
#[must_use]
pub fn is_without_keys(path: &Path) -> bool {
    is_backup(path) && !path.join(KEYS).exists()
}

/// How far a backup has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Progress {
    pub cluster: String,
    pub revision: u64,
    pub index: u64,
    /// The state hash at that revision.
    pub hash: String,
    pub bytes: u64,
}

/// A backup that is being written. Its calls block. No intact file changes before a response of the
/// right cluster has been accepted.
pub struct Backup {
    path: PathBuf,
    description: Option<Description>,
    end: LogEnd,
    /// `None` for a backup without keys.
    sealing_key: Option<SealingKey>,
    /// The files in `keys.json`, with the digest under which a member has sent them.
    stored_keys: Option<(String, KeyFiles)>,
    /// Files that differ from those, with their digest.
    received_keys: Option<(String, KeyFiles)>,
    /// The text that `keys.json` must have.
    keys_text: Option<String>,
    /// The directory of the log, once it is locked for writing.
    disk: Option<Arc<dyn Disk>>,
    log: Option<BackupLog>,
    verifier: Option<BackupVerifier>,
    /// The log cannot be opened until its damage is repaired.
    must_repair_first: bool,
    /// The work on another thread: a snapshot is written, or a file is compressed.
    saving: Option<rt::JoinHandle<()>>,
    /// When this process last failed to compress a file.
    compression_failed_at: Arc<Mutex<Option<rt::Instant>>>,
    /// When this process last saved the revision in the description.
    described_at: Option<rt::Instant>,
}

impl Backup {
    /// Reads an existing backup, or prepares a new one. Without a passphrase it has no keys.
    ///
    /// # Errors
    /// If the directory is no backup, is in use, or cannot be read. If the backup has keys, also if
    /// the passphrase is missing or wrong.
    pub fn open(path: &Path, passphrase: Option<&str>) -> Result<Self, BackupError> {
        // Find the end of the stored log, where the next request continues. The log is only read
        // here, because the server may turn out to belong to another cluster. Damage is no error
        // yet, because a member may be able to repair it.
        let mut description = None;
        let mut end = LogEnd::default();
        let mut sealed = None;
        let mut must_repair_first = false;
        if let Some(stored) = Stored::read(path, Access::Locked)? {
            if let Some(disk) = stored.disk {
                let options = log_options(&stored.description.cluster);
                let log = Log::open(disk, Options { read_only: true, ..options });
                match log.and_then(|log| LogEnd::of(&log)) {
                    Ok(found) => end = found,
                    // The verification finds this damage again, and logs it.
                    Err(error) if error.lost() => must_repair_first = true,
                    Err(error) => return Err(RecoveryError::from(error).into()),
                }
            }
            description = Some(stored.description);
            sealed = stored.keys;
        }

        // Open the keys now, so that a wrong passphrase fails before anything is copied. A backup
        // with keys cannot continue without them, because they would stop fitting its log.
        let keys_text = sealed.as_ref().map(json);
        let (sealing_key, stored_keys) = match (passphrase, sealed) {
            (None, None) => (None, None),
            (None, Some(_)) => return Err(BackupError::HasKeys),
            (Some(passphrase), None) => (Some(SealingKey::new(passphrase)), None),
            (Some(passphrase), Some(sealed)) => {
                let (key, files) = sealed.open(passphrase).ok_or(BackupError::Passphrase)?;
                (Some(key), Some((keys::digest(&files), files)))
            }
        };

        Ok(Self {
            path: path.to_owned(),
            description,
            end,
            sealing_key,
            stored_keys,
            received_keys: None,
            keys_text,
            disk: None,
            log: None,
            verifier: None,
            must_repair_first,
            saving: None,
            compression_failed_at: Arc::default(),
            described_at: None,
        })
    }

    /// `host:port` of each member's API, as of the last response.
    #[must_use]
    pub fn apis(&self) -> &[String] {
        self.description.as_ref().map_or(&[], |description| &description.apis)
    }

    /// Whether the next request is for the base snapshot.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.end.next == 0
    }

    /// The path and query of the request for the next entries.
    #[must_use]
    pub fn entries_request(&self) -> String {
        self.request_after(self.end)
    }

    /// The path and query of the request for the entries after that end.
    #[must_use]
    pub fn request_after(&self, LogEnd { next, chain }: LogEnd) -> String {
        let cluster = self.description.as_ref().map_or("", |description| &description.cluster);
        format!("/rutter/v1/backup/entries?cluster={cluster}&next={next}&chain={chain}")
    }

    /// Splits a response into its header and its body.
    ///
    /// # Errors
    /// If it is malformed, or of another cluster.
    pub fn split(&self, mut response: Bytes) -> Result<(Header, Bytes), BackupError> {
        let end = response.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let header: Header = serde_json::from_slice(&response.split_to(end)).map_err(malformed)?;
        match &self.description {
            Some(Description { cluster, .. }) if *cluster != header.cluster => {
                Err(BackupError::OtherCluster { stored: cluster.clone(), found: header.cluster })
            }
            _ => Ok((header, response)),
        }
    }

    /// Whether the keys must be fetched before this response is stored.
    #[must_use]
    pub fn needs_keys(&self, header: &Header) -> bool {
        let mut known = self.stored_keys.iter().chain(&self.received_keys);
        self.sealing_key.is_some() && known.all(|(digest, _)| *digest != header.keys)
    }

    /// Keeps the response of `/rutter/v1/backup/keys` in memory.
    ///
    /// # Errors
    /// If it is malformed, or if neither it nor the backup has the CA.
    pub fn receive_keys(&mut self, response: &[u8]) -> Result<(), BackupError> {
        let files: KeyFiles = serde_json::from_slice(response).map_err(malformed)?;
        let digest = keys::digest(&files);
        let none = KeyFiles::new();
        let earlier = self.stored_keys.as_ref().map_or(&none, |(_, files)| files);
        let files = with_authority_of(earlier, files).ok_or(BackupError::Rotating)?;
        self.received_keys = Some((digest, files));
        Ok(())
    }

    /// Stores the base snapshot with which an empty backup begins.
    ///
    /// # Errors
    /// If it is invalid, or the disk fails.
    pub fn store_base(&mut self, header: &Header, base: &[u8]) -> Result<(), BackupError> {
        let log = self.writable(header)?;
        log.begin(base)?;
        self.end = log.end();
        Ok(())
    }

    /// Stores entries durably. Returns whether the backup now has all that the cluster had
    /// acknowledged before the request, and its keys.
    ///
    /// A recovery needs a log and keys that fit together, also after a crash at any point here. So
    /// the entries are appended first, then new keys are stored, and the entries are marked as
    /// committed last.
    ///
    /// # Errors
    /// If they are invalid, or the disk fails.
    pub fn store_entries(&mut self, header: &Header, entries: Bytes) -> Result<bool, BackupError> {
        // A damaged log gets one attempt at a repair. After that, its damage is an error.
        let has_tried_repair = self.verifier.is_some();
        let log = match self.writable(header) {
            // The verification finds this damage again, and logs it.
            Err(BackupError::Log(RecoveryError::Damaged(_) | RecoveryError::Gap(_)))
                if !has_tried_repair =>
            {
                self.must_repair_first = true;
                return Ok(false);
            }
            opened => opened?,
        };
        log.append(entries)?;
        self.end = log.end();

        // The member's keys fit its newest state, so they wait until the log has reached it.
        let caught_up = header.current && self.end.next > header.applied;
        if caught_up {
            self.store_keys(header)?;
        }
        let keys_fit = self.stored_keys.as_ref().is_none_or(|(stored, _)| *stored == header.keys);
        let is_saving = self.saving.as_mut().is_some_and(|saving| saving.now_or_never().is_none());
        if !is_saving {
            self.saving = None;
        }
        let log = self.log.as_mut().expect("the log was opened above");

        // These entries may need keys that the backup lacks, so they are saved but not committed.
        if !keys_fit {
            log.flush()?;
            return Ok(false);
        }
        log.commit()?;

        // A snapshot only makes a recovery faster. One at a time is written, on another thread.
        if !is_saving && let Some(save) = log.snapshot_due() {
            self.saving = Some(rt::blocking("backup snapshot", move || {
                if let Err(error) = save() {
                    tracing::warn!(%error, "cannot write a snapshot; a recovery will take longer");
                }
            }));
        }
        self.start_compression();
        if caught_up {
            self.save_revision()?;
        }
        Ok(caught_up && (self.sealing_key.is_none() || self.stored_keys.is_some()))
    }

    /// Makes the next complete copy save its revision in the description, however soon it comes.
    pub fn describe_next_copy(&mut self) {
        self.described_at = None;
    }

    /// Saves the log's revision in the description, unless that was done recently.
    fn save_revision(&mut self) -> Result<(), BackupError> {
        let (Some(log), Some(description)) = (&self.log, &mut self.description) else {
            return Ok(());
        };
        let revision = log.view().revision().0;
        let is_due = self.described_at.is_none_or(|at| rt::now().since(at) >= DESCRIBE_EVERY);
        if is_due && description.revision != revision {
            description.revision = revision;
            self.described_at = Some(rt::now());
            Directory::at(&self.path).write(DESCRIPTION, &json(description))?;
        }
        Ok(())
    }

    /// Replaces `keys.json` if the received keys are those of `header`.
    fn store_keys(&mut self, header: &Header) -> Result<(), BackupError> {
        let received = self.received_keys.take_if(|(digest, _)| *digest == header.keys);
        let (Some((digest, files)), Some(key), Some(log)) =
            (received, &self.sealing_key, &self.log)
        else {
            return Ok(());
        };
        log.flush()?;
        let text = json(&key.seal(&header.cluster, self.end.next, &files));
        Directory::at(&self.path).write(KEYS, &text)?;
        self.keys_text = Some(text);
        self.stored_keys = Some((digest, files));
        Ok(())
    }

    /// Whether `verify_next` must finish its work before any entries can be stored.
    #[must_use]
    pub fn must_repair_first(&self) -> bool {
        self.must_repair_first
    }

    /// The results of `verify_next`, and the repair that it has begun. `None` before its first
    /// call.
    pub fn verifier(&mut self) -> Option<&mut BackupVerifier> {
        self.verifier.as_mut()
    }

    /// Verifies the next file that is due, and returns whether there was one. Call it when the
    /// backup is complete, or must be repaired first. It does nothing while a snapshot or a
    /// compressed file is being written.
    ///
    /// # Errors
    /// If the disk fails, or the log cannot be opened even after its repair.
    pub fn verify_next(&mut self) -> Result<bool, BackupError> {
        if self.saving.is_some() {
            return Ok(false);
        }
        let disk = self.locked_disk()?;
        let description = self.description.as_ref().expect("a backup with a log has a description");
        let options = log_options(&description.cluster);
        let directory = Directory::at(&self.path);
        let reading = RealDisk::open_unlocked(&directory.log());
        let reading = reading.map_err(|error| disk_failed(&self.path, error))?;

        let verifier =
            self.verifier.get_or_insert_with(|| BackupVerifier::new(disk.clone(), options));
        if verifier.step(&reading, self.log.as_mut())? {
            // These files are small, so they are verified with each file of the log.
            restore_text(&directory, DESCRIPTION, &json(description))?;
            if let Some(text) = &self.keys_text {
                restore_text(&directory, KEYS, text)?;
            }
            return Ok(true);
        }

        if std::mem::take(&mut self.must_repair_first) {
            self.end = self.log.insert(BackupLog::open(disk, options)?).end();
        }
        Ok(false)
    }

    /// Returns how far the backup has come, or `None` before the first response.
    #[must_use]
    pub fn progress(&self) -> Option<Progress> {
        let (log, description) = self.log.as_ref().zip(self.description.as_ref())?;
        let view = log.view();
        Some(Progress {
            cluster: description.cluster.clone(),
            revision: view.revision().0,
            index: view.index(),
            hash: view.hash().to_string(),
            bytes: log.bytes(),
        })
    }

    /// Waits until the snapshot or the compressed file that is being written is complete.
    pub async fn finish_saving(&mut self) {
        if let Some(saving) = self.saving.take() {
            saving.await.ignore_error("a backup is complete without that work");
        }
    }

    /// Compresses all old files that are not compressed yet. A failure is only logged.
    pub async fn compress_all(&mut self) {
        self.finish_saving().await;
        while self.start_compression() {
            self.finish_saving().await;
        }
    }

    /// Begins to compress one old file on another thread. Returns false if there is none, if other
    /// work runs there, or if the last attempt has failed recently.
    fn start_compression(&mut self) -> bool {
        let failed_at = self.compression_failed_at.clone();
        let must_wait =
            failed_at.lock().is_some_and(|at| rt::now().since(at) < COMPRESS_AGAIN_AFTER);
        if self.saving.is_some() || must_wait {
            return false;
        }
        let Some(compress) = self.log.as_ref().and_then(BackupLog::compression_due) else {
            return false;
        };
        self.saving = Some(rt::blocking("backup compression", move || {
            if let Err(error) = compress() {
                tracing::warn!(%error, "cannot compress a file of the backup, will retry");
                *failed_at.lock() = Some(rt::now());
            }
        }));
        true
    }

    fn locked_disk(&mut self) -> Result<Arc<dyn Disk>, BackupError> {
        if let Some(disk) = &self.disk {
            return Ok(disk.clone());
        }
        let disk = RealDisk::open(&Directory::at(&self.path).log());
        let disk = disk.map_err(|error| disk_failed(&self.path, error))?;
        Ok(self.disk.insert(Arc::new(disk)).clone())
    }

    /// Saves the description, and opens the log for writing.
    fn writable(&mut self, header: &Header) -> Result<&mut BackupLog, BackupError> {
        let revision = self.description.as_ref().map_or(0, |description| description.revision);
        let description =
            Description { cluster: header.cluster.clone(), apis: header.apis.clone(), revision };
        if self.description.as_ref() != Some(&description) {
            Directory::open(&self.path)?.write(DESCRIPTION, &json(&description))?;
            self.description = Some(description);
        }
        if let Some(log) = self.log.take() {
            return Ok(self.log.insert(log));
        }
        let log = BackupLog::open(self.locked_disk()?, log_options(&header.cluster))?;
        if log.end() != self.end {
            return Err(BackupError::InUse(self.path.clone()));
        }
        Ok(self.log.insert(log))
    }
}

/// Writes the file again unless it has the text.
fn restore_text(directory: &Directory, name: &str, text: &str) -> Result<(), ControlError> {
    let damage = match directory.read(name) {
        Ok(Some(found)) if found == text => return Ok(()),
        Ok(Some(_)) => "its content has changed".to_owned(),
        Ok(None) => "it is missing".to_owned(),
        Err(error) => error.to_string(),
    };
    tracing::warn!(file = name, damage, "a file of the backup is damaged; writing it again");
    directory.write(name, text)
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string_pretty(value).expect("a struct of strings and numbers can be encoded")
}

fn malformed(error: serde_json::Error) -> BackupError {
    // The parser's message may quote a key.
    BackupError::Response(format!("invalid JSON in column {}", error.column()))
}

fn disk_failed(path: &Path, error: DiskError) -> BackupError {
    match error {
        DiskError::Locked(_) => BackupError::InUse(path.to_owned()),
        error => ControlError::Directory(PathError::new(path, error)).into(),
    }
}

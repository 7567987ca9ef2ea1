//! A recovery with real directories. Preparing only reads, except that it completes an interrupted
//! replacement of the log. `write` then changes the files.
//!
//! The file `recovering` exists from the first change to the last. No member starts beside it, and
//! the same command can be run again.
//!
//! A recovery compresses the history while it writes it. An old moment takes longer to recover,
//! because the snapshots of the past are further apart.
use super::{Plan, Report};
use crate::backup::{Access, BackupError, Stored};
use crate::directory::recovery::{KeyFiles, authority_of, log_options};
use crate::directory::wait_for_release::retry_while_in_use;
use crate::directory::{Credentials, Directory, MemberIdentity};
use crate::error::ControlError;
use crate::limits::PEER_ANSWER_WAIT;
use crate::member_protocol::standing::Standing;
use consensus::{Extent, MemberInfo, Recovery, RecoveryError};
use futures::future::join_all;
use link::error::LinkError;
use link::quic::Endpoint;
use pki::authority::{Authority, CertificateSubject};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use store::disk::real::RealDisk;
use store::disk::{Disk, DiskError};
use store::log::{Log, salvage};

/// The texts of the file `recovering`.
const IN_PLACE: &str = "rutter recover --dir";
const FROM_BACKUP: &str = "rutter recover --from";
/// The new log of a damaged member until it is complete.
const NEW_LOG: &str = "log.new";

/// The reason why a recovery is refused or has failed.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("{} holds no member", .0.display())]
    NoMember(PathBuf),
    #[error("identity.json is lost, and the log has the members {}", .0.join(", "))]
    Unnamed(Vec<String>),
    #[error("{} is not empty", .0.display())]
    NotEmpty(PathBuf),
    #[error("the member in {} is running", .0.display())]
    Running(PathBuf),
    #[error("member {name} answers at {link}")]
    PeerAnswers { name: String, link: String },
    #[error("a member that cannot be identified answers at {link}: {error}")]
    UnknownPeer { link: String, error: LinkError },
    #[error(transparent)]
    Log(#[from] RecoveryError),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Member(#[from] ControlError),
}

impl RecoverError {
    /// The operator's next step.
    #[must_use]
    pub fn next(&self) -> &'static str {
        match self {
            Self::NoMember(_) => "give the directory of a member or of `rutter up`",
            Self::Unnamed(_) => "say with --name which of them this directory is",
            Self::NotEmpty(_) => "move it away, or choose another directory",
            Self::Running(_) => "stop it first",
            Self::PeerAnswers { .. } => {
                "if a majority runs, use `rutter member replace`; otherwise stop all members, and \
                 recover the one with the highest revision; to give up a cluster that you cannot \
                 stop, add --replace-running"
            }
            Self::UnknownPeer { .. } => "check this machine's clock, and stop that member",
            Self::Backup(error) => error.next(),
            Self::Member(ControlError::Directory(_) | ControlError::Log(_)) => {
                "check the directory's permissions and free disk space, then run it again"
            }
            Self::Member(ControlError::Recovering { .. }) => "run that command again",
            Self::Log(_) | Self::Member(_) => "recover from another member, or from a backup",
        }
    }
}

/// A recovery that has been read and not yet written.
pub struct Prepared {
    recovery: Recovery,
    cluster: String,
    authority: Arc<Authority>,
    origin: Origin,
    /// A revision that the log is known to have reached.
    reached: u64,
    /// Holds the lock of the log that was read.
    disk: Arc<dyn Disk>,
}

enum Origin {
    Member { id: u64, name: String },
    Backup(KeyFiles),
}

impl Prepared {
    /// Reads the directory of a stopped member. `name` counts only if its identity is lost.
    ///
    /// # Errors
    /// If the member runs, was removed, or has no usable log.
    pub fn of_member(path: &Path, name: Option<&str>) -> Result<Self, RecoverError> {
        let directory = Directory::at(path);
        match directory.recovering()? {
            Some(command) if command != IN_PLACE => directory.check_not_recovering()?,
            // An earlier run was interrupted between the two renames that replace a damaged log.
            Some(_) if !directory.log().exists() => directory.rename(NEW_LOG, "log")?,
            _ => {}
        }

        // If the identity is lost, the CA still names the cluster, and the log names the members.
        let absent = || RecoverError::NoMember(path.to_owned());
        let (identity, authority) = match directory.unchecked_identity() {
            Err(ControlError::Lost(_)) => (None, Arc::new(authority_of(&directory.key_files()?)?)),
            read => match directory.identity(&read?.ok_or_else(absent)?.name)? {
                Some((identity, Credentials::Authority(authority))) => (Some(identity), authority),
                _ => return Err(absent()),
            },
        };
        let disk: Arc<dyn Disk> = match RealDisk::open_read_only(&directory.log()) {
            Err(DiskError::Locked(_)) => return Err(RecoverError::Running(path.to_owned())),
            opened => Arc::new(opened.map_err(RecoveryError::from)?),
        };
        // The log may do without a checkpoint that is missing or damaged.
        let checkpoint = crate::directory::databases::read_checkpoint(&directory);
        let recovery = Recovery::of_member(&disk, checkpoint)?;
        let cluster =
            pki::authority::cluster_of(authority.certificate_pem()).map_err(ControlError::from)?;
        let origin = match identity {
            Some(MemberIdentity { id, name, .. }) => Origin::Member { id, name },
            None => find_member(&recovery.members(), name, path)?,
        };
        Ok(Self { recovery, cluster, authority, origin, reached: 0, disk })
    }

    /// Reads a backup.
    ///
    /// # Errors
    /// If it has a gap or no keys, or the passphrase is wrong.
    pub fn of_backup(
        path: &Path,
        passphrase: &str,
        extent: Extent,
        access: Access,
    ) -> Result<Self, RecoverError> {
        let stored =
            Stored::read(path, access)?.ok_or_else(|| BackupError::NotABackup(path.to_owned()))?;
        let sealed = stored.keys.ok_or(BackupError::NoKeys)?;
        let (_, files) = sealed.open(passphrase).ok_or(BackupError::Passphrase)?;
        let authority = Arc::new(authority_of(&files)?);
        let disk = stored.disk.ok_or(BackupError::Log(RecoveryError::Empty))?;
        salvage::check_complete(&*disk).map_err(|error| BackupError::Log(error.into()))?;
        let cluster = sealed.cluster;
        let extent = Extent { next_min: sealed.next, ..extent };
        let recovery = Recovery::of_backup(&disk, log_options(&cluster).cluster, extent);
        let recovery = recovery.map_err(BackupError::Log)?;
        let reached = stored.description.revision;
        Ok(Self { recovery, cluster, authority, origin: Origin::Backup(files), reached, disk })
    }

    /// Describes the damage of a backup, also in the files that this recovery does not need. A
    /// member verifies its own files, so the result is empty for it.
    ///
    /// # Errors
    /// If the disk fails in another way than by losing data.
    pub fn find_backup_damage(&self) -> Result<Vec<String>, RecoverError> {
        if matches!(self.origin, Origin::Member { .. }) {
            return Ok(Vec::new());
        }
        let mut found = consensus::find_backup_damage(&*self.disk).map_err(BackupError::Log)?;
        found.extend(self.recovery.damage().map(|damage| damage.error.clone()));
        Ok(found)
    }

    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The members before the recovery.
    #[must_use]
    pub fn members(&self) -> Vec<MemberInfo> {
        self.recovery.members()
    }

    /// The name of the member that was read, or of the backup's first member.
    #[must_use]
    pub fn name(&self) -> String {
        match &self.origin {
            Origin::Member { name, .. } => name.clone(),
            Origin::Backup(_) => self.members().swap_remove(0).name,
        }
    }

    /// Returns a value by which to choose among members: the highest rank loses least.
    #[must_use]
    pub fn rank(&self) -> ((u64, u64), bool) {
        (self.recovery.last(), self.recovery.damage().is_none())
    }

    /// What a recovery as the member `name` keeps and loses.
    #[must_use]
    pub fn report(&self, name: &str) -> Report {
        let is_truncated = self.reached > self.recovery.newest().revision().0;
        let truncated_from = is_truncated.then_some(self.reached);
        Report { truncated_from, ..Report::new(&self.recovery, &self.cluster, name) }
    }

    /// Checks that nothing answers at the link address of any member, unless the recovery may
    /// replace a running cluster.
    ///
    /// # Errors
    /// If something does, or no connection can be tried.
    pub async fn check_peers(&self, standing: Standing) -> Result<(), RecoverError> {
        if standing == Standing::Replaces {
            return Ok(());
        }
        let subject = CertificateSubject::Member { name: self.name() };
        let identity = self.authority.issue(&subject, rt::wall());
        let identity = identity.map_err(ControlError::from)?;
        let endpoint = Endpoint::dial(&identity).map_err(ControlError::from)?;
        let endpoint = &endpoint;
        let asked = self.members().into_iter().map(|MemberInfo { name, link, .. }| async move {
            match rt::timeout(PEER_ANSWER_WAIT, endpoint.connect(&link)).await {
                Some(Ok(session)) => {
                    session.close("`rutter recover` has checked whether this member runs");
                    Err(RecoverError::PeerAnswers { name, link })
                }
                None | Some(Err(LinkError::Unreachable { .. } | LinkError::Address { .. })) => {
                    Ok(())
                }
                Some(Err(error)) => Err(RecoverError::UnknownPeer { link, error }),
            }
        });
        join_all(asked).await.into_iter().collect()
    }

    /// Makes `path` the directory of the cluster's only member, `name`. For a member's log, it is
    /// the directory that was read. For a backup, `check_target` must accept it.
    ///
    /// The file `recovering` is written first and removed last, so no member starts from a
    /// half-written directory. In between comes the log: a backup is copied, a damaged log is
    /// rebuilt beside the old one, and an intact log only gets the new entries.
    ///
    /// # Errors
    /// If a disk fails, if another process keeps the log locked, or if `check_target` refuses the
    /// directory. The recovery can be repeated.
    pub async fn write(
        self,
        path: &Path,
        name: &str,
        standing: Standing,
    ) -> Result<Plan, RecoverError> {
        let Self { recovery, cluster, authority, origin, disk, .. } = self;
        let survivor = match &origin {
            Origin::Member { id, .. } => Some(*id),
            Origin::Backup(_) => None,
        };
        let plan = Plan::new(&recovery, name, survivor, standing, rt::wall());
        let directory = Directory::open(path)?;
        let options = log_options(&cluster);
        let open = |name: &str| RealDisk::open(&path.join(name));
        let open_log = |disk: Result<RealDisk, DiskError>| {
            Ok::<_, RecoveryError>(Log::open(Arc::new(disk?), options)?)
        };

        // The new log stays locked to the end, because a service manager may start the member.
        let _log = match &origin {
            Origin::Backup(files) => {
                check_target(path)?;
                // This mark keeps a member from starting if the recovery is interrupted.
                directory.begin_recovery(FROM_BACKUP)?;
                directory.reset()?;
                let log = open_log(open("log"))?;
                recovery.write(&log, &plan.founder, plan.entries.clone())?;
                directory.save_key_files(files)?;
                log
            }
            Origin::Member { .. } if recovery.damage().is_some() => {
                directory.begin_recovery(IN_PLACE)?;
                // An interrupted recovery may have left a part of a new log.
                directory.remove_folder(NEW_LOG)?;
                let log = open_log(open(NEW_LOG))?;
                recovery.write(&log, &plan.founder, plan.entries.clone())?;
                // The damaged log is kept, because it may have the only copy of later writes.
                directory.rename("log", &format!("log.damaged-{}", plan.founder.id))?;
                directory.rename(NEW_LOG, "log")?;
                // The checkpoint and the index may describe entries that the new log lacks. A crash
                // before this does no harm: the new log includes every checkpoint that was
                // readable, and the index compares its hash with the log's.
                directory.remove_folder("state")?;
                directory.remove_folder("index")?;
                log
            }
            Origin::Member { .. } => {
                directory.begin_recovery(IN_PLACE)?;
                let append = recovery.in_place(plan.founder.clone(), plan.entries.clone());
                // The lock for reading must end before the log can be opened for writing.
                drop(disk);
                let locked = |error: &DiskError| matches!(error, DiskError::Locked(_));
                let log = open_log(retry_while_in_use(locked, || open("log")).await)?;
                append(&log)?;
                log
            }
        };

        // The member gets the id of the new generation, under which all former ids are removed.
        let identity = MemberIdentity {
            cluster,
            name: name.to_owned(),
            id: plan.founder.id,
            founder: true,
            members: Vec::new(),
            replaces: None,
            removed: false,
            entered: true,
        };
        directory.save(&identity, &Credentials::Authority(authority))?;
        // The recovery raises the revision to a floor, and such an entry needs format 2.
        directory.require_format(model::cluster::Format::V2)?;
        // Root may run the recovery, while the member has a user of its own.
        directory.restore_owner()?;
        directory.end_recovery()?;
        Ok(plan)
    }
}

/// Finds the member that is called `name`, or else like its directory, or is the only one.
fn find_member(
    members: &[MemberInfo],
    name: Option<&str>,
    path: &Path,
) -> Result<Origin, RecoverError> {
    let found = members.iter().find(|member| match name {
        Some(name) => member.name == name,
        None => members.len() == 1 || path.ends_with(&member.name),
    });
    match found {
        Some(member) => Ok(Origin::Member { id: member.id, name: member.name.clone() }),
        None => Err(RecoverError::Unnamed(members.iter().map(|info| info.name.clone()).collect())),
    }
}

/// Checks that a backup may be written to `path`.
///
/// # Errors
/// If it has other files than those of an interrupted recovery from a backup.
pub fn check_target(path: &Path) -> Result<(), RecoverError> {
    let directory = Directory::at(path);
    if directory.recovering()?.as_deref() == Some(FROM_BACKUP) || directory.is_empty()? {
        return Ok(());
    }
    Err(RecoverError::NotEmpty(path.to_owned()))
}

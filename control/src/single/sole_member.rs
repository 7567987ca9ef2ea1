//! A member that never has a peer, and so needs no identity and no link port: that of a recording,
//! or of a cluster for tests.
use crate::directory::Directory;
use crate::directory::databases::Databases;
use crate::error::ControlError;
use crate::limits::RECORDING_RESERVE_BYTES;
use crate::member::open_log;
use consensus::{Member, MemberInfo, NoTransport, Options, RetentionPolicy, Tuning, WriteLimits};
use std::path::Path;
use std::sync::Arc;
use store::disk::Disk;
use store::disk::real::RealDisk;
use store::log::Log;

pub(crate) const NAME: &str = "m1";
/// The name of the cluster in the log of every recording.
pub(crate) const RECORDING: &str = "recording";

/// Begins or continues the log of a recording in `path`.
///
/// # Errors
/// If the directory is in use, damaged or not writable.
pub async fn open(path: &Path, keep: RetentionPolicy) -> Result<Member, ControlError> {
    let directory = Directory::open(path)?;
    let disk = RealDisk::open(&directory.log()).map_err(|error| ControlError::Log(error.into()))?;
    let disk = Arc::new(disk);
    let log = open_log(&directory, disk.clone(), RECORDING, keep.bytes, RECORDING_RESERVE_BYTES)?;
    let Databases { checkpoints, index } = Databases::open(&directory);
    start(Options { checkpoints, index, ..options(log, disk, keep) }).await
}

/// Returns the options of a member without peers, checkpoints, index or limits on writes.
pub(crate) fn options(log: Log, disk: Arc<dyn Disk>, keep: RetentionPolicy) -> Options {
    let limits =
        WriteLimits { state_bytes: None, namespace_bytes: None, namespace_daily_bytes: None };
    let address = "127.0.0.1:0";
    Options {
        info: MemberInfo { id: 1, name: NAME.into(), link: address.into(), api: address.into() },
        log,
        disk,
        checkpoints: None,
        index: None,
        transport: Arc::new(NoTransport),
        raft_tasks: rt::Spawner::default(),
        tuning: Tuning { keep, limits, ..Tuning::default() },
    }
}

/// Returns when the member leads, and has applied its whole log.
pub(crate) async fn start(options: Options) -> Result<Member, ControlError> {
    let member = Member::start(options).await?;
    member.bootstrap().await.map_err(|error| ControlError::Log(error.into()))?;
    crate::format::found(&member).await?;
    member.linearizable().await.map_err(|error| ControlError::Log(error.into()))?;
    Ok(member)
}

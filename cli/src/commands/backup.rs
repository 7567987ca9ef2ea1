//! `rutter backup`: copies a cluster's log, its keys and the files of its local volumes.
//!
//! The volumes are listed before the log is copied, so the log has each volume that has a snapshot.
//! A volume that fails stops neither the others nor the log, but the backup is then not complete.
mod completion;
mod credential;
mod hook;
mod log_copy;
mod node_client;
pub(crate) mod refill;
pub(crate) mod repository;
pub(crate) mod snapshots;
mod staging;
mod transfer;
pub(crate) mod verification;
mod volumes;

use crate::client::ApiClient;
use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::flags::passphrase::PassphraseFlag;
use crate::{operator, output};
use completion::Reporter;
use futures::FutureExt as _;
use log_copy::{Client, Printer};
use model::revision::Millis;
use repository::{Repository, is_repository};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;
use volumes::{VolumeList, VolumeResults};

/// The pauses of `--follow` after a complete copy of the volumes, and while there are none or one
/// has failed.
const VOLUME_PAUSES: (Duration, Duration) = (Duration::from_hours(6), Duration::from_mins(10));

#[derive(Debug, clap::Args)]
pub(crate) struct BackupFlags {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// The backup's directory, or a bucket as s3:https://HOST/BUCKET. An existing backup is
    /// continued.
    #[arg(long, value_name = "PLACE")]
    to: PathBuf,
    /// Keep copying until the command is stopped: each write at once, and the volumes every six
    /// hours.
    #[arg(short, long)]
    follow: bool,
    /// From now on, `rutter status` fails when the newest backup is older than this, such as 26h.
    /// 0s ends that. Default: 3m with --follow, and otherwise no change.
    #[arg(long, value_name = "DURATION", value_parser = parse_age, conflicts_with = "no_keys")]
    max_age: Option<Duration>,
    /// Leave out the keys and the volumes. Such a copy cannot be recovered. It still has all values
    /// but those of Secrets, so keep it private.
    #[arg(long, conflicts_with = "passphrase_file")]
    no_keys: bool,
    /// Leave out the files of volumes.
    #[arg(long)]
    no_volumes: bool,
    /// After a complete backup, delete the snapshots that are older than this, such as 30d.
    #[arg(long, value_name = "DURATION", value_parser = parse_period, conflicts_with = "no_keys")]
    keep: Option<Duration>,
    /// Copy nothing. Read all files of the backup, and fail if one is damaged.
    #[arg(long, conflicts_with_all = ["follow", "max_age", "no_keys", "no_volumes", "keep"])]
    verify: bool,
    /// A member has started this backup.
    #[arg(long, hide = true)]
    scheduled: bool,
    /// A member has made an earlier one.
    #[arg(long, hide = true)]
    continued: bool,
    #[command(flatten)]
    passphrase: PassphraseFlag,
}

fn parse_age(text: &str) -> Result<Duration, &'static str> {
    let age = model::duration::parse(text).filter(|age| age.is_zero() || age.as_secs() >= 5);
    age.ok_or("expected 0s, or a duration of at least 5s, such as 26h")
}

/// Parses the length of a schedule or of a retention.
pub(crate) fn parse_period(text: &str) -> Result<Duration, &'static str> {
    let period = model::duration::parse(text).filter(|period| period.as_secs() >= 5);
    period.ok_or("expected a duration of at least 5s, such as 6h or 30d")
}

/// The part of a backup that restic does. It runs on a thread of its own, which restic blocks.
#[derive(Clone)]
struct SnapshotJob {
    place: PathBuf,
    passphrase: String,
    keep: Option<Duration>,
    is_scheduled: bool,
}

pub(crate) async fn run(flags: &BackupFlags, output: Output) -> Result<(), Failure> {
    if flags.verify {
        return verification::verify(&flags.to, &flags.passphrase.read()?, output);
    }
    if is_repository(&flags.to) && (flags.follow || flags.no_keys) {
        let what = "--follow and --no-keys need a plain directory";
        let failure = Failure::new(what, "omit that flag, or give --to such a directory");
        return Err(failure.with_code(EXIT_USAGE));
    }
    let passphrase = (!flags.no_keys).then(|| flags.passphrase.read_for_sealing()).transpose()?;
    let job = passphrase.map(|passphrase| SnapshotJob {
        place: flags.to.clone(),
        passphrase,
        keep: flags.keep,
        is_scheduled: flags.scheduled,
    });
    let working = async {
        match job {
            Some(job) if is_repository(&flags.to) => into_repository(flags, job, output).await,
            job => into_directory(flags, job, output).await,
        }
    };
    // A backup that follows the cluster succeeds at a signal, and so handles that itself.
    if flags.follow {
        return working.await;
    }
    rt::race(crate::program::stopped().map(|()| Err(interrupted())), working).await
}

/// Copies the log without the keys. It prints nothing, and the cluster records no backup.
pub(crate) async fn copy_log(cluster: &ClusterFlags, to: &Path) -> Result<(), Failure> {
    let mut client = Client::open(cluster, to, None)?;
    let result = client.copy(false, None).await;
    client.backup.finish_saving().await;
    result
}

fn interrupted() -> Failure {
    Failure::new("the backup is incomplete", "run the same command to continue it")
}

/// `job` is `None` for a copy without keys.
async fn into_directory(
    flags: &BackupFlags,
    job: Option<SnapshotJob>,
    output: Output,
) -> Result<(), Failure> {
    let passphrase = job.as_ref().map(|job| job.passphrase.as_str());
    let mut client = Client::open(&flags.cluster, &flags.to, passphrase)?;
    client.reporter = job.as_ref().map(|_| Reporter::new(flags.follow, flags.max_age));
    let job = job.filter(|_| !flags.no_volumes);
    let mut printer = Printer::new(output);
    if flags.follow {
        let stopped = rt::race(crate::program::stopped(), follow_volumes(flags, job));
        let copying = client.copy(true, Some(&mut printer)).map(Some);
        let result = match rt::race(stopped.map(|()| None), copying).await {
            Some(result) => result,
            None if client.is_complete => client.require_intact(),
            None => Err(interrupted()),
        };
        client.backup.finish_saving().await;
        return result;
    }

    // A cluster that cannot list its volumes, as without a quorum, still gives its log.
    let listed = match &job {
        Some(_) => Some(list_volumes(flags).await),
        None => None,
    };
    let copied = client.copy(false, Some(&mut printer)).await;
    client.backup.finish_saving().await;
    let results = match job.zip(listed).filter(|_| client.is_complete) {
        Some((job, Ok((target, list)))) => job.copy_volumes(target, list).await,
        Some((_, Err(failure))) => Err(failure),
        None => Ok(VolumeResults::default()),
    };
    if client.is_complete {
        let none = VolumeResults::default();
        print_result(client.backup.progress(), results.as_ref().unwrap_or(&none), output);
    }
    copied?;
    results?.require_all()?;
    flags.max_age.map_or(Ok(()), |_| client.require_max_age())
}

async fn into_repository(
    flags: &BackupFlags,
    job: SnapshotJob,
    output: Output,
) -> Result<(), Failure> {
    if flags.continued {
        repository::require_mounted(&job.place)?;
    }
    let began = rt::wall();
    let (target, mut list) = list_volumes(flags).await?;
    list.volumes.retain(|_| !flags.no_volumes);
    let cluster = operator::status(&target).await?.cluster;

    // The log comes first, because it is of use without the volumes, but not the reverse.
    let repository = Repository::new(&job.place, &job.passphrase)?;
    let log = snapshots::new_log_dir(&repository)?;
    let mut client = Client::open(&flags.cluster, &log.0, Some(&job.passphrase))?;
    client.copy(false, Some(&mut Printer::new(output))).await?;
    client.backup.finish_saving().await;
    let saved = client.backup.progress();
    let has_volumes = !flags.no_volumes;
    let saving = async move {
        let snapshots = repository.prepare(&cluster)?;
        snapshots::save_log(&repository, &cluster)?;
        let results = list.copy(&target, (&repository, &snapshots), &cluster).await;
        let results = results.unwrap_or_else(|failure| list.fail(&failure));
        if has_volumes {
            list.report(&target, &results, job.is_scheduled).await?;
        }
        // Without the volumes, their last snapshots would expire.
        let expired =
            if has_volumes { job.expire(&repository, (&list, &results), began) } else { Ok(()) };
        Ok::<_, Failure>((results, expired, repository))
    };
    // The lock keeps other commands from the copy of the log until that is removed.
    let (results, expired, _locked) = in_own_thread(saving).await?;

    // Only now may the cluster count the log as saved.
    client.reporter = Some(Reporter::new(false, flags.max_age));
    let recorded = client.copy(false, None).await;
    client.backup.finish_saving().await;
    print_result(saved, &results, output);
    drop(log);
    results.require_all().and(recorded).and(expired)?;
    flags.max_age.map_or(Ok(()), |_| client.require_max_age())
}

async fn list_volumes(flags: &BackupFlags) -> Result<(ApiClient, VolumeList), Failure> {
    const WAIT: Duration = Duration::from_secs(20);
    let target = flags.cluster.target()?;
    let late = || Err(Failure::new("the members do not list the volumes", "see `rutter status`"));
    let list = rt::timeout(WAIT, VolumeList::read(&target)).await.unwrap_or_else(late)?;
    Ok((target, list))
}

/// Copies the volumes again and again. It never ends.
async fn follow_volumes(flags: &BackupFlags, job: Option<SnapshotJob>) {
    let Some(job) = job else { return std::future::pending().await };
    // A directory that has anything else first would not be taken for a new backup.
    while !control::backup::is_backup(&flags.to) {
        rt::sleep(Duration::from_secs(1)).await;
    }
    loop {
        let copying = async {
            let (target, list) = list_volumes(flags).await?;
            let results = job.clone().copy_volumes(target, list).await?;
            results.require_all().map(|()| results.copied.len())
        };
        let pause = match copying.await {
            Ok(0) => VOLUME_PAUSES.1,
            Ok(volumes) => {
                tracing::info!(volumes, "copied the files of the volumes");
                VOLUME_PAUSES.0
            }
            Err(error) => {
                tracing::warn!(%error, "cannot copy all volumes, will retry");
                VOLUME_PAUSES.1
            }
        };
        rt::sleep(pause).await;
    }
}

impl SnapshotJob {
    /// Copies the volumes beside a log that is in a directory.
    async fn copy_volumes(
        self,
        target: ApiClient,
        list: VolumeList,
    ) -> Result<VolumeResults, Failure> {
        if list.volumes.is_empty() {
            return Ok(VolumeResults::default());
        }
        in_own_thread(async move {
            let began = rt::wall();
            let copying = async {
                let cluster = operator::status(&target).await?.cluster;
                let repository = Repository::new(&self.place, &self.passphrase)?;
                let snapshots = repository.prepare(&cluster)?;
                let results = list.copy(&target, (&repository, &snapshots), &cluster).await?;
                Ok::<_, Failure>((results, Some(repository)))
            };
            let (results, repository) = copying.await.unwrap_or_else(|it| (list.fail(&it), None));
            let reported = list.report(&target, &results, self.is_scheduled).await;
            if results.failures.is_empty() {
                reported?;
            }
            if let Some(repository) = &repository {
                self.expire(repository, (&list, &results), began)?;
            }
            Ok(results)
        })
        .await
    }

    /// Applies `--keep` to what is older than this backup, if that is complete.
    fn expire(
        &self,
        repository: &Repository,
        (list, results): (&VolumeList, &VolumeResults),
        began: Millis,
    ) -> Result<(), Failure> {
        match self.keep.filter(|_| results.failures.is_empty()) {
            Some(keep) => snapshots::forget_before(repository, began - keep, &list.all_names),
            None => Ok(()),
        }
    }
}

async fn in_own_thread<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    rt::spawn_may_block("snapshots", work).await.expect("the task ends only with the process")
}

fn print_result(log: Option<control::backup::Progress>, results: &VolumeResults, output: Output) {
    let Some(log) = log else { return };
    let mut result = json!(log);
    result["volumes"] = json!(results.copied);
    let failures = results.failures.iter();
    result["lacking"] =
        Value::from_iter(failures.map(|(claim, it)| (claim.clone(), it.what.clone())));
    output::print(output, &result, |_| {
        let volumes = results.copied.iter().map(|volume| {
            let [all, new] = [volume.bytes, volume.fetched_bytes].map(|bytes| bytes as f64 / 1e6);
            format!(
                "{}: {} files, {all:.1} MB, {new:.1} MB fetched, paused for {} ms\n",
                volume.claim, volume.files, volume.pause_ms
            )
        });
        format!("{}\n{}", log_copy::describe(&log), String::from_iter(volumes))
    });
}

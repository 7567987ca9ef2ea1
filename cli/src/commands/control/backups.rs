//! Makes the backups of `--backup-to` while this member leads, and gives the volumes of a replaced
//! machine their files.
//!
//! Each run is a child process with the member's administrator kubeconfig. So neither its memory
//! nor a disk that hangs can harm the member, and the passphrase never enters the cluster.
use crate::escape::escape;
use crate::flags::backups::BackupSchedule;
use api::kinds::conditions::is_true;
use api::kinds::core::node::JOIN_ANNOTATION;
use api::typed::core_v1::{Node, PersistentVolume};
use control::backup::volumes::{last_scheduled, node_of};
use control::member::RunningMember;
use futures::FutureExt as _;
use model::backoff::doubling;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use store::view::{ResourceSubset, View};
use tokio::process::Command;

const POLL: Duration = Duration::from_secs(2);
/// The first and the longest pause after a run that has failed.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_secs(30), Duration::from_mins(30));
/// What a backup may take, before `rutter status` counts the next one as missing.
const DURATION_ALLOWED: Duration = Duration::from_hours(1);
const PROBLEM: &str = "backup-failed";

/// The retries of one kind of run.
#[derive(Default)]
struct Attempts {
    failures: u32,
    next: Option<rt::Instant>,
}

impl Attempts {
    fn may_run(&self) -> bool {
        self.next.is_none_or(|next| rt::now() >= next)
    }

    fn note(&mut self, has_failed: bool, pause_max: Duration) {
        let pause = doubling(RETRY_PAUSES.0, self.failures, RETRY_PAUSES.1).min(pause_max);
        self.next = has_failed.then(|| rt::now().after(pause));
        self.failures = if has_failed { self.failures.saturating_add(1) } else { 0 };
    }
}

/// Never ends. `dir` is the member's directory.
pub(super) async fn follow(schedule: Option<&BackupSchedule>, running: &RunningMember, dir: &Path) {
    let Some(schedule) = schedule else { return std::future::pending().await };
    let member = running.member();
    let mut backups = Attempts::default();
    let mut refills = Attempts::default();
    let mut machines = BTreeSet::new();
    let mut examined = BTreeSet::new();
    let mut seen: Option<ResourceSubset> = None;
    loop {
        rt::sleep(POLL).await;
        if member.leading().is_none() {
            member.monitor().clear_problem(PROBLEM);
            continue;
        }

        let view = member.view();
        if !seen.as_ref().is_some_and(|seen| seen.is_current(&view)) {
            seen = Some(view.part(&[Node::RESOURCE, PersistentVolume::RESOURCE]));
            let present = machines_with_volumes(&view);
            // A further machine must not wait for the pause after another one's failure.
            if !present.is_subset(&machines) {
                refills = Attempts::default();
                backups.next = None;
            }
            machines = present;
        }
        let last = last_scheduled(&view);
        drop(view);
        if !machines.is_subset(&examined) && refills.may_run() {
            let result = run(command(schedule, dir, &["recover", "--volumes", "--from"])).await;
            match &result {
                Ok(printed) if printed["restored"][0].is_null() => {}
                Ok(printed) => tracing::info!(volumes = %printed["restored"], "restored volumes"),
                Err(error) => tracing::warn!(error, "cannot restore all volumes, will retry"),
            }
            refills.note(result.is_err(), schedule.every);
            examined.extend(result.iter().flat_map(|_| machines.clone()));
        }

        // The clock may have been set back.
        let is_recent = |last| last <= member.now() && member.now().since(last) < schedule.every;
        if !last.is_some_and(is_recent) && backups.may_run() {
            // The pods of a replaced machine wait for their files, so a refill comes first.
            let known = &machines | &examined;
            let replaced = new_machine(running, &known).map(|()| None);
            let backup = make_backup(schedule, dir, last.is_some()).map(Some);
            let Some(result) = rt::race(backup, replaced).await else { continue };
            backups.note(result.is_err(), schedule.every);
            match result {
                Ok(()) => member.monitor().clear_problem(PROBLEM),
                Err(error) => {
                    tracing::warn!(error, "the backup has failed, will retry");
                    let (what, next) = error.rsplit_once("; ").unwrap_or((&error, "see the log"));
                    member.monitor().set_problem(
                        PROBLEM,
                        format!("the backup has failed: {what}"),
                        next,
                    );
                }
            }
        }
    }
}

/// The join of each ready node that has volumes. Another machine with its name has another one.
fn machines_with_volumes(view: &View) -> BTreeSet<(String, String)> {
    let volumes = view.list(PersistentVolume::RESOURCE, None);
    let names = volumes.filter_map(|volume| node_of(&volume.value()).map(str::to_owned));
    BTreeSet::from_iter(names).into_iter().filter_map(|name| machine(view, name)).collect()
}

fn machine(view: &View, name: String) -> Option<(String, String)> {
    let node = view.get(Node::RESOURCE, "", &name)?.value();
    let join = Node::new(&node).metadata().annotations().get(JOIN_ANNOTATION)?.to_owned();
    is_true(&node, "Ready").then_some((name, join))
}

/// Returns when another machine has got the name of a known one.
async fn new_machine(running: &RunningMember, known: &BTreeSet<(String, String)>) {
    loop {
        rt::sleep(POLL).await;
        let view = running.member().view();
        let mut machines = known.iter().filter_map(|(name, _)| machine(&view, name.clone()));
        if machines.any(|machine| !known.contains(&machine)) {
            return;
        }
    }
}

async fn make_backup(
    schedule: &BackupSchedule,
    dir: &Path,
    has_earlier: bool,
) -> Result<(), String> {
    let mut backup = command(schedule, dir, &["backup", "--scheduled", "--to"]);
    backup.args(has_earlier.then_some("--continued"));
    let age_max = 2 * schedule.every + DURATION_ALLOWED;
    backup.arg(format!("--keep={}s", schedule.keep.as_secs()));
    backup.arg(format!("--max-age={}s", age_max.as_secs()));
    let printed = run(backup).await?;
    tracing::info!(revision = %printed["revision"], "made a backup");
    Ok(())
}

/// The place of the backups follows the last of `words`.
fn command(schedule: &BackupSchedule, dir: &Path, words: &[&str]) -> Command {
    // This is the member's program also after an upgrade has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command.args(words).arg(&schedule.place).arg("--output=json");
    command.arg("--kubeconfig").arg(dir.join("admin.kubeconfig"));
    if let Some(file) = &schedule.passphrase_file {
        command.arg("--passphrase-file").arg(file);
    }
    let cache = std::path::absolute(dir).unwrap_or_else(|_| dir.into()).join("cache");
    command.env("XDG_CACHE_HOME", cache).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Returns the result that the command has printed, or its error with the remedy.
async fn run(mut command: Command) -> Result<Value, String> {
    let output = command.output().await.map_err(|error| format!("cannot run rutter: {error}"))?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // The lines that are no JSON are remarks for people.
    let mut lines = printed.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    if output.status.success() {
        return Ok(lines.next().unwrap_or_default());
    }
    let failure = lines
        .find_map(|line| Some(format!("{}; {}", line["error"].as_str()?, line["next"].as_str()?)));
    Err(failure.unwrap_or_else(|| escape(&format!("it has ended with {}", output.status))))
}

//! Copies a cluster's log and keys into a directory, over HTTPS from any member.
//!
//! A run with `--follow` that is stopped fails if it has never caught up, or has damage that it
//! could not repair. A run without that flag fails if a repair does. Only a backup that is already
//! running can repair `keys.json` and `backup.json`.
use super::completion::Reporter;
use crate::client::{ApiClient, Connection};
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::{kubeconfig, output};
use bytes::Bytes;
use client::KubeconfigFiles;
use control::backup::{Backup, BackupError, Header, Integrity, Progress, RepairRequest};
use control::operator::request::OperatorRequest;
use hyper::Method;
use model::backoff::doubling;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

/// The pause after a complete copy. The member then waits for the next entry.
const FOLLOW_PAUSE: Duration = Duration::from_millis(100);
/// The first and the longest pause after all members have failed.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(5));
/// The first and the longest timeout of a request. It grows while requests time out.
const TIMEOUTS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(120));
/// The timeout of the request for a base snapshot, which holds all objects.
const BASE_TIMEOUT: Duration = Duration::from_secs(1_800);
/// A single backup waits this long for a member that has a quorum.
const QUORUM_WAIT_MAX: Duration = Duration::from_secs(10);
/// The intervals of progress in text: while the backup catches up, and while it follows.
const PROGRESS_EVERY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// Why an attempt has failed.
enum Setback {
    /// The member does not answer, or cannot serve at the moment.
    Unavailable(Failure),
    /// The member has no quorum, so it may lack acknowledged writes.
    NoQuorum,
    /// The member refuses, but another one may not.
    Refused(Failure),
    Final(Failure),
}

impl From<BackupError> for Setback {
    fn from(error: BackupError) -> Self {
        Self::Final(failure(&error))
    }
}

fn failure(error: &BackupError) -> Failure {
    Failure::new(error, error.next())
}

pub(super) struct Client {
    pub(super) backup: Backup,
    /// `None` for a copy without keys, which cannot be recovered.
    pub(super) reporter: Option<Reporter>,
    kubeconfig: KubeconfigFiles,
    connection: Option<Connection>,
    /// Whether the cluster has ever been reached. Until then, the kubeconfig may be wrong.
    has_connected: bool,
    /// Selects the server: 0 is that of the kubeconfig, and the members' addresses follow.
    turn: usize,
    /// Requests that have timed out since the backup was last complete.
    timeouts: u32,
    /// Whether the backup has had all writes of the cluster at some moment of this run.
    pub(super) is_complete: bool,
}

impl Client {
    pub(super) fn open(
        cluster: &ClusterFlags,
        to: &Path,
        passphrase: Option<&str>,
    ) -> Result<Self, Failure> {
        let kubeconfig = cluster.files()?;
        ApiClient::new(&kubeconfig::log_in(&kubeconfig)?)?;
        let backup = Backup::open(to, passphrase).map_err(|error| failure(&error))?;
        Ok(Self {
            has_connected: !backup.is_empty(),
            backup,
            reporter: None,
            kubeconfig,
            connection: None,
            turn: 0,
            timeouts: 0,
            is_complete: false,
        })
    }

    pub(super) async fn copy(
        &mut self,
        follow: bool,
        mut printer: Option<&mut Printer>,
    ) -> Result<(), Failure> {
        // Since the last success: attempts, those that were refused in a row, and its time.
        let mut attempts = 0;
        let mut refusals = 0;
        let mut succeeded = rt::now();
        loop {
            let asked = rt::now();
            let setback = match self.step(follow).await {
                Ok(complete) => {
                    let behind = complete.then(|| rt::now().since(asked));
                    if let Some(printer) = &mut printer {
                        printer.print(self.backup.progress(), behind, follow);
                    }
                    self.is_complete |= complete;
                    attempts = 0;
                    refusals = 0;
                    succeeded = rt::now();
                    match (complete, follow) {
                        (false, _) => {}
                        (true, false) => return self.require_intact(),
                        (true, true) => rt::sleep(FOLLOW_PAUSE).await,
                    }
                    continue;
                }
                Err(setback) => setback,
            };

            let servers = self.backup.apis().len() + 1;
            self.connection = None;
            self.turn = (self.turn + 1) % servers;
            attempts += 1;
            refusals = if matches!(setback, Setback::Refused(_)) { refusals + 1 } else { 0 };
            let is_patient = follow && self.has_connected;
            let failure = match setback {
                Setback::Final(failure) => return Err(failure),
                Setback::Refused(failure) if refusals >= servers => return Err(failure),
                Setback::NoQuorum => {
                    let what = "no member has a quorum, so the backup may lack the last writes";
                    let failure = Failure::new(what, "see `rutter status`");
                    if !follow && rt::now().since(succeeded) > QUORUM_WAIT_MAX {
                        return Err(failure);
                    }
                    failure
                }
                Setback::Unavailable(failure) | Setback::Refused(failure) => {
                    let has_waited =
                        (servers == 1 && !follow) || rt::now().since(succeeded) > QUORUM_WAIT_MAX;
                    if !is_patient && has_waited {
                        return Err(failure);
                    }
                    failure
                }
            };
            if attempts % servers == 0 {
                tracing::warn!(
                    error = failure.what,
                    "the backup is falling behind, will retry; if the members run, its certificate \
                     may be refused: copy admin.kubeconfig again"
                );
                if let Some(printer) = &mut printer {
                    printer.last = None;
                }
                let round = u32::try_from(attempts / servers - 1).unwrap_or(u32::MAX);
                rt::sleep(doubling(RETRY_PAUSES.0, round, RETRY_PAUSES.1)).await;
            }
        }
    }

    /// Stores the next entries. Returns whether the backup is then complete.
    async fn step(&mut self, follow: bool) -> Result<bool, Setback> {
        while self.backup.must_repair_first() {
            self.verify_next().await?;
        }
        if self.backup.is_empty() {
            let (header, base) =
                self.fetch(&OperatorRequest::BackupBase.path(), BASE_TIMEOUT).await?;
            self.backup.store_base(&header, &base)?;
        }
        let (header, complete) = self.copy_entries().await?;
        if !complete {
            return Ok(false);
        }

        self.timeouts = 0;
        if follow {
            // One file at a time, so that new entries do not wait for the whole backup to be read.
            self.verify_next().await?;
        } else {
            self.backup.compress_all().await;
            while self.verify_next().await? {}
        }

        // A failed repair has closed the connection, and its result must be reported.
        if self.connection.is_none() {
            return Ok(false);
        }
        let integrity =
            self.backup.verifier().map_or(Integrity::Unknown, |verifier| verifier.integrity());
        if let (Some(reporter), Some(connection)) = (&mut self.reporter, &self.connection)
            && reporter.report(connection.target(), &self.kubeconfig, &header, integrity).await
        {
            // The report is an entry too, and the kubeconfig may have a new certificate.
            self.connection = None;
            self.backup.describe_next_copy();
            return self.copy_entries().await.map(|(_, complete)| complete);
        }
        Ok(true)
    }

    /// Verifies the next file that is due, and repairs it if it is damaged. Returns whether a file
    /// was due.
    async fn verify_next(&mut self) -> Result<bool, Setback> {
        let was_due = self.backup.verify_next()?;
        while let Some(request) = self.backup.verifier().and_then(|verifier| verifier.wanted()) {
            let answer = self.ask_each_member(request).await;
            let verifier = self.backup.verifier().expect("the verifier has made the request");
            match answer {
                Ok(bytes) => verifier.receive(bytes),
                Err(failure) => verifier.give_up(&failure.what),
            }
        }
        Ok(was_due)
    }

    /// Returns the first answer, or the last failure. Members retain different parts of the
    /// history.
    async fn ask_each_member(&mut self, request: RepairRequest) -> Result<Bytes, Failure> {
        let (path, limit) = match request {
            RepairRequest::Base => (OperatorRequest::BackupBase.path(), BASE_TIMEOUT),
            RepairRequest::Entries(end) => (self.backup.request_after(end), TIMEOUTS.1),
        };
        let servers = self.backup.apis().len() + 1;
        let mut last = Failure::new("no member has the damaged part", "start a new backup");
        for _ in 0..servers {
            match self.fetch(&path, limit).await {
                Ok((_, bytes)) if !bytes.is_empty() => return Ok(bytes),
                // Another member may be further ahead.
                Ok(_) | Err(Setback::NoQuorum) => {}
                Err(
                    Setback::Unavailable(failure)
                    | Setback::Refused(failure)
                    | Setback::Final(failure),
                ) => last = failure,
            }
            self.connection = None;
            self.turn = (self.turn + 1) % servers;
        }
        Err(last)
    }

    pub(super) fn require_intact(&mut self) -> Result<(), Failure> {
        let Some(damage) = self.backup.verifier().and_then(|verifier| verifier.damage()) else {
            return Ok(());
        };
        Err(Failure::new(
            format!("the newest entries were copied, but a repair has failed: {damage}"),
            "keep this backup, and start a new one in another directory",
        ))
    }

    /// The cluster learns `--max-age` only from the report of a complete backup.
    pub(super) fn require_max_age(&self) -> Result<(), Failure> {
        if self.reporter.as_ref().is_some_and(Reporter::is_recorded) {
            return Ok(());
        }
        let what = "the backup is complete, but the cluster has not stored --max-age";
        Err(Failure::incomplete(what, "see `rutter status`, and run it again"))
    }

    async fn copy_entries(&mut self) -> Result<(Header, bool), Setback> {
        let (header, entries) = self.fetch(&self.backup.entries_request(), self.timeout()).await?;
        let is_empty = entries.is_empty();
        let complete = self.backup.store_entries(&header, entries)?;
        if !header.current && is_empty {
            return Err(Setback::NoQuorum);
        }
        Ok((header, complete))
    }

    fn timeout(&self) -> Duration {
        doubling(TIMEOUTS.0, self.timeouts, TIMEOUTS.1)
    }

    /// Gets a part of the log, and then the keys if they have changed.
    async fn fetch(&mut self, path: &str, limit: Duration) -> Result<(Header, Bytes), Setback> {
        let response = self.get(path, limit).await?;
        let (header, body) = self.backup.split(response)?;
        if self.backup.needs_keys(&header) {
            let keys = self.get(&OperatorRequest::BackupKeys.path(), self.timeout()).await?;
            self.backup.receive_keys(&keys)?;
        }
        Ok((header, body))
    }

    async fn get(&mut self, path: &str, limit: Duration) -> Result<Bytes, Setback> {
        let late = || Failure::new("a member does not answer in time", "see `rutter status`");
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let connected = rt::timeout(self.timeout(), self.target()?.connect()).await;
                self.timeouts += u32::from(connected.is_none());
                connected.unwrap_or_else(|| Err(late())).map_err(Setback::Unavailable)?
            }
        };
        self.has_connected = true;
        let response = rt::timeout(limit, connection.call(Method::GET, path, None)).await;
        self.timeouts += u32::from(response.is_none());
        let (code, body) = response.unwrap_or_else(|| Err(late())).map_err(Setback::Unavailable)?;
        self.connection = Some(connection);
        if code == 200 {
            return Ok(body);
        }

        // A proxy may answer with something other than a Status. The code then stands for it.
        let status: Value = serde_json::from_slice(&body).unwrap_or_default();
        let message = status["message"].as_str();
        let what = message.map_or_else(|| format!("HTTP status {code}"), str::to_owned);
        let anew = "keep this backup, and start a new one in another directory";
        Err(match code {
            409 => Setback::Final(Failure::new(
                format!(
                    "the cluster was recovered or restored without a part of this backup: \
                     {what}"
                ),
                anew,
            )),
            410 => {
                Setback::Refused(Failure::new(format!("the backup would have a gap: {what}"), anew))
            }
            401 if self.backup.is_empty() => {
                Setback::Refused(Failure::new(what, "use a kubeconfig that is still valid"))
            }
            // After a rotation of the authority, the kubeconfig gets a new certificate.
            401 => Setback::Unavailable(Failure::new(what, "use a kubeconfig that is still valid")),
            403 => Setback::Refused(Failure::new(what, "use an administrator's kubeconfig")),
            404 => Setback::Refused(Failure::new(what, "upgrade the members")),
            _ => Setback::Unavailable(Failure::new(what, "see `rutter status`")),
        })
    }

    /// Reads the kubeconfig each time, because its certificates are renewed.
    fn target(&self) -> Result<ApiClient, Setback> {
        let mut config = kubeconfig::log_in(&self.kubeconfig).map_err(Setback::Unavailable)?;
        if let Some(api) = self.turn.checked_sub(1).and_then(|at| self.backup.apis().get(at)) {
            config.server = format!("https://{api}");
        }
        // A new backup knows only the members of the kubeconfig.
        let client =
            if self.backup.apis().is_empty() { ApiClient::of_cluster } else { ApiClient::new };
        client(&config).map_err(Setback::Unavailable)
    }
}

pub(super) struct Printer {
    output: Output,
    /// What was printed last, when, and whether the backup was complete.
    last: Option<(Progress, rt::Instant, bool)>,
}

/// As in `up to revision 320, 0.2 MB`.
pub(super) fn describe(progress: &Progress) -> String {
    format!("up to revision {}, {:.1} MB", progress.revision, progress.bytes as f64 / 1e6)
}

impl Printer {
    pub(super) fn new(output: Output) -> Self {
        Self { output, last: None }
    }

    /// `behind` bounds the age of the oldest write that a complete backup lacks. With --follow,
    /// JSON has a line for each change.
    fn print(&mut self, progress: Option<Progress>, behind: Option<Duration>, follow: bool) {
        let (Some(progress), complete) = (progress, behind.is_some()) else { return };
        let every = match (complete, self.output) {
            (false, _) => PROGRESS_EVERY.0,
            (true, Output::Text) => PROGRESS_EVERY.1,
            (true, Output::Json | Output::Yaml) => Duration::ZERO,
        };
        if let Some((last, at, was_complete)) = &self.last
            && (*was_complete || !complete)
            && (*last == progress || rt::now().since(*at) < every)
        {
            return;
        }

        let text = describe(&progress);
        let lag = match behind.map(|behind| behind.as_secs()) {
            Some(0) => "; less than a second behind".to_owned(),
            Some(seconds) => format!("; less than {} seconds behind", seconds + 1),
            None => String::new(),
        };
        match (complete, self.output) {
            // A single run prints one result, which has the volumes too.
            (true, _) if !follow => {}
            (true, _) => output::print(self.output, &json!(progress), |_| format!("{text}{lag}\n")),
            (false, Output::Text) => eprintln!("{text}; catching up"),
            (false, Output::Json | Output::Yaml) => {}
        }
        self.last = Some((progress, rt::now(), complete));
    }
}

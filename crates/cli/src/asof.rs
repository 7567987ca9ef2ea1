//! `rutter asof WHEN -- COMMAND`: runs any client of the cluster at one moment of the past. The moment becomes one revision first, so that
//! all requests of the client see the same.
use crate::client::Target;
use crate::failure::{Failure, MISREAD};
use crate::kubeconfig;
use crate::locate::ClusterFlags;
use api::as_of::Moment;
use futures::future::{Either, select};
use hyper::Method;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::ExitStatus;
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as Caught, SignalKind, signal};

#[derive(Debug, clap::Args)]
pub(crate) struct AsOf {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// A revision (48123), an age (15m, 1h30m, 2d), a time (2026-12-18T14:02:11Z), now or yesterday.
    #[arg(allow_hyphen_values = true)]
    when: String,
    /// The client and its arguments; it finds the past through $KUBECONFIG.
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// The exit code of a command that was not found, as in shells.
const NOT_FOUND: u8 = 127;
/// What shells add to the number of the signal that ended a command.
const BY_SIGNAL: i32 = 128;

/// Runs the command and ends this process with its exit code.
pub(crate) async fn run(flags: &AsOf) -> Result<(), Failure> {
    let path = flags.cluster.path()?;
    let revision = revision(&path, &moment(&flags.when)?).await?;
    // From here on a signal does not end this process before the file is removed.
    let mut stop = Stop::new().map_err(|why| Failure::new(format!("signals: {why}"), "run it again"))?;
    let file = Temporary::new(&kubeconfig::as_of(&path, &revision)?)?;
    let (program, arguments) = flags.command.split_first().ok_or_else(|| {
        Failure::new("no command is given", "write it after --, as in `rutter asof 15m -- kubectl get pods`")
    })?;
    let child = Command::new(program).args(arguments).env("KUBECONFIG", &file.0).spawn();
    let mut child = child.map_err(|why| match why.kind() {
        std::io::ErrorKind::NotFound => {
            Failure::new(format!("there is no program {program:?}"), "install it, or give its path")
                .with_code(NOT_FOUND)
        }
        _ => Failure::new(format!("{program} cannot be run: {why}"), "give another program after --"),
    })?;
    let ended = stop.ended(&mut child).await;
    drop(file);
    let status = ended.map_err(|why| Failure::new(format!("{program}: {why}"), "run it again"))?;
    std::process::exit(status.code().unwrap_or_else(|| BY_SIGNAL + status.signal().unwrap_or(0)));
}

/// As the server reads a moment: an age has a sign there.
fn moment(when: &str) -> Result<String, Failure> {
    let age = when.starts_with(|c: char| c.is_ascii_digit()) && when.ends_with(['s', 'm', 'h', 'd']);
    let written = match when {
        "now" => "-0s".into(),
        "yesterday" => "-1d".into(),
        _ if age => format!("-{when}"),
        _ => when.to_owned(),
    };
    if Moment::parse(&written).is_none() {
        let next = "write a revision, an age like 15m, or a time like 2026-12-18T14:02:11Z";
        return Err(Failure::new(format!("{when:?} is no moment"), next).with_code(MISREAD));
    }
    Ok(written)
}

/// The revision of `moment`, from the cluster of the kubeconfig at `path`.
async fn revision(path: &Path, moment: &str) -> Result<String, Failure> {
    let mut config = kubeconfig::read(path)?;
    config.server = kubeconfig::present(&config.server).to_owned();
    let asked = format!("/apis/history.rutter.dev/v1/namespaces/{}/moments/{moment}", config.namespace);
    let (status, body) = Target::new(&config)?.connect().await?.call(Method::GET, &asked, None).await?;
    let said: Value = serde_json::from_slice(&body).unwrap_or_default();
    if let (200, Some(revision)) = (status, said["metadata"]["resourceVersion"].as_str()) {
        return Ok(revision.to_owned());
    }
    let told = said["message"].as_str().map_or_else(|| format!("HTTP status {status}"), str::to_owned);
    Err(match status {
        404 => Failure::new(format!("{} keeps no past", config.server), "name the kubeconfig of a Rutter cluster"),
        400 => Failure::new(told, "give an earlier moment"),
        410 => Failure::new(told, "give a later moment"),
        401 | 403 => Failure::new(told, "ask for a role that may, or use another kubeconfig"),
        _ => Failure::new(told, "try again in a moment, or see `rutter status`"),
    })
}

/// The signals that ask this process to end.
struct Stop {
    /// Ctrl-C and the end of the terminal reach the command too: here they are only kept from ending this process.
    #[expect(dead_code, reason = "the signals are caught as long as this is held")]
    from_terminal: [Caught; 3],
    terminate: Caught,
}

impl Stop {
    fn new() -> std::io::Result<Self> {
        let caught = [SignalKind::interrupt(), SignalKind::quit(), SignalKind::hangup()].map(signal);
        let [interrupt, quit, hangup] = caught;
        Ok(Self { from_terminal: [interrupt?, quit?, hangup?], terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for the end of the command, and hands a request to stop on to it.
    async fn ended(&mut self, child: &mut Child) -> std::io::Result<ExitStatus> {
        let pid = child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw);
        loop {
            match select(pin!(child.wait()), pin!(self.terminate.recv())).await {
                Either::Left((status, _)) => return status,
                Either::Right(_) => {
                    // It may have ended meanwhile.
                    let _ = pid.map(|pid| kill(pid, Signal::SIGTERM));
                }
            }
        }
    }
}

/// A kubeconfig that only its owner reads, until it is dropped.
struct Temporary(PathBuf);

impl Temporary {
    fn new(config: &Value) -> Result<Self, Failure> {
        let path = std::env::temp_dir().join(format!("rutter-asof-{:016x}", rt::random()));
        let file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let written = file.and_then(|mut file| {
            let temporary = Self(path.clone());
            file.write_all(config.to_string().as_bytes()).map(|()| temporary)
        });
        written
            .map_err(|why| Failure::new(format!("{}: {why}", path.display()), "set TMPDIR to where it can be written"))
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        // The command may have removed it.
        let _ = std::fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::moment;

    #[test]
    fn moments_are_written_as_the_server_reads_them() {
        let time = "2026-12-18T14:02:11+01:00";
        for (when, want) in
            [("48123", "48123"), ("15m", "-15m"), ("-15m", "-15m"), ("1h30m", "-1h30m"), ("now", "-0s"), (time, time)]
        {
            assert_eq!(moment(when).ok().as_deref(), Some(want), "{when}");
        }
        for bad in ["", "a/b", "half past nine", "14:02", "soon", "-1", "99999999999999999999", "2026-13-41T00:00:00Z"]
        {
            let refused = moment(bad).expect_err("it is no moment").to_string();
            assert!(refused.contains("is no moment"), "{bad}: {refused}");
        }
    }
}

//! `rutter asof WHEN -- COMMAND`: runs any Kubernetes client against a past state of the cluster.
//! The moment is first resolved to one revision, so that all of the client's requests see the same
//! state.
use crate::failure::Failure;
use crate::flags::cluster::ClusterFlags;
use crate::flags::scope::ScopedConnection;
use crate::flags::when::When;
use crate::kubeconfig;
use crate::stopped::TemporaryKubeconfig;
use client::KubeconfigFiles;
use futures::future::{Either, select};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::os::unix::process::ExitStatusExt as _;
use std::pin::pin;
use std::process::ExitStatus;
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as SignalStream, SignalKind, signal};

#[derive(Debug, clap::Args)]
pub(crate) struct AsOf {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// A revision (48123), an age (15m, 1h30m, 2d), a time (14:02, 2026-12-18T14:02:11Z), now,
    /// yesterday, or a mark.
    #[arg(allow_hyphen_values = true)]
    when: When,
    /// The client and its arguments. It runs with $KUBECONFIG pointing at the past state.
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// The exit code of a command that was not found, as in shells.
const NOT_FOUND: u8 = 127;
/// Shells report a command killed by a signal as this plus the signal number.
const SIGNAL_EXIT_BASE: i32 = 128;

/// Runs the command and ends this process with its exit code.
pub(crate) async fn run(flags: &AsOf) -> Result<(), Failure> {
    let stopped = flags.cluster.serve_if_stopped().await?;
    let files = match &stopped {
        Some(file) => KubeconfigFiles::named(&file.0),
        None => flags.cluster.files()?,
    };
    let mut present = kubeconfig::log_in(&files)?;
    present.server = kubeconfig::without_as_of(&present.server).to_owned();
    let revision = flags.when.resolve(&mut ScopedConnection::open(present).await?).await?;
    let config = kubeconfig::as_of(&files, &revision.to_string())?;
    drop(stopped);
    // Catch signals first, so that the temporary kubeconfig is always removed.
    let mut signals = Signals::new().map_err(|error| {
        Failure::new(format!("cannot install signal handlers: {error}"), "run it again")
    })?;
    let file = TemporaryKubeconfig::new(&config.to_string())?;
    let (program, arguments) = flags.command.split_first().ok_or_else(|| {
        Failure::new(
            "no command given",
            "write it after --, as in `rutter asof 15m -- kubectl get pods`",
        )
    })?;
    let child = Command::new(program).args(arguments).env("KUBECONFIG", &file.0).spawn();
    let mut child = child.map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            Failure::new(format!("program {program:?} not found"), "install it, or give its path")
                .with_code(NOT_FOUND)
        }
        _ => {
            Failure::new(format!("cannot run {program}: {error}"), "give another program after --")
        }
    })?;
    let ended = signals.wait_for(&mut child).await;
    drop(file);
    let status =
        ended.map_err(|error| Failure::new(format!("{program}: {error}"), "run it again"))?;
    std::process::exit(
        status.code().unwrap_or_else(|| SIGNAL_EXIT_BASE + status.signal().unwrap_or(0)),
    );
}

/// Handlers for the signals that would terminate this process.
struct Signals {
    /// The terminal sends these signals to the command too, so this process only has to survive
    /// them.
    #[expect(dead_code, reason = "the signals are caught as long as this is held")]
    from_terminal: [SignalStream; 3],
    terminate: SignalStream,
}

impl Signals {
    fn new() -> std::io::Result<Self> {
        let caught =
            [SignalKind::interrupt(), SignalKind::quit(), SignalKind::hangup()].map(signal);
        let [interrupt, quit, hangup] = caught;
        Ok(Self {
            from_terminal: [interrupt?, quit?, hangup?],
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for the command to exit, and forwards SIGTERM to it.
    async fn wait_for(&mut self, child: &mut Child) -> std::io::Result<ExitStatus> {
        let pid = child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw);
        loop {
            match select(pin!(child.wait()), pin!(self.terminate.recv())).await {
                Either::Left((status, _)) => return status,
                Either::Right(_) => {
                    // The command may have exited already.
                    let _ = pid.map(|pid| kill(pid, Signal::SIGTERM));
                }
            }
        }
    }
}

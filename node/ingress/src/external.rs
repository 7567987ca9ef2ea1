//! Runs another program as the ingress proxy: writes its configuration, lets the program check it,
//! and reloads it.
//!
//! After a reload, old connections last for at most ten minutes or 50 further reloads. Both
//! programs search the routes linearly.
//!
//! Retries do not save every request to a pod that exits at once. Each attempt at a removed pod can
//! wait for the connect timeout, and the cluster IP can lead to a pod that is just exiting, so all
//! four attempts can fail. With any proxy, a POST fails if its pod exits after it was sent, and
//! every request fails if its pod exits in the middle of the response.
mod haproxy;
mod nginx;
mod render;

pub use haproxy::HAPROXY;
pub use nginx::NGINX;
pub use render::ProxyProgram;

use super::certificate::TlsCertificate;
use super::config::{ListenAddresses, ProxyConfig};
use super::{IngressProxy, ProxyError};
use futures::future::BoxFuture;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use render::{CONFIG_FILE, RenderInput, VERSION_HOST};
use rt::IgnoreError as _;
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;
use tokio::sync::watch;

/// The waits for a reload. The signal is repeated after each, because HAProxy
/// ignores it while it finishes the previous reload.
const RELOAD_WAITS: [Duration; 4] = [
    Duration::from_millis(500),
    Duration::from_secs(2),
    Duration::from_secs(8),
    Duration::from_secs(30),
];
/// The reloads that an old worker may outlive. This bounds the memory when each keeps one long
/// connection.
const RELOADS_MAX: usize = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
/// The file that holds a configuration until it has passed the check.
const CANDIDATE_FILE: &str = "candidate.conf";

/// HAProxy or NGINX as a child process.
pub struct ExternalProxy {
    program: &'static ProxyProgram,
    executable: PathBuf,
    listen: ListenAddresses,
    /// The program's working directory, of mode 0700. Each configuration has its other files in a
    /// subdirectory.
    dir: PathBuf,
    fallback: TlsCertificate,
    history: tokio::sync::Mutex<ReloadHistory>,
    process: OnceLock<Pid>,
    /// The exit status, after the program has exited.
    exit: watch::Sender<Option<String>>,
}

#[derive(Default)]
struct ReloadHistory {
    /// The version of the configuration in `CONFIG_FILE`, which is also the name of its
    /// subdirectory.
    version: Option<String>,
    /// The workers before each recent reload, oldest first.
    workers: VecDeque<Vec<Pid>>,
}

impl ExternalProxy {
    /// Prepares the directory of an external proxy program.
    ///
    /// # Errors
    /// If the program is not installed, or no directory can be created in `dir`.
    pub fn new(
        program: &'static ProxyProgram,
        listen: ListenAddresses,
        dir: &Path,
    ) -> Result<Self, ProxyError> {
        let name = program.name;
        let path = std::env::var("PATH").unwrap_or_default();
        let folders = path.split(':').chain(["/usr/local/sbin", "/usr/sbin"]);
        let executable =
            folders.map(|folder| Path::new(folder).join(name)).find(|file| file.is_file());
        let executable = executable.ok_or(ProxyError::NotInstalled { program: name })?;
        let dir = dir.join(name);
        // The directory exists only after a restart of the container.
        std::fs::remove_dir_all(&dir).ignore_error("if it remains, its creation fails");
        let created = std::fs::DirBuilder::new().mode(0o700).create(&dir);
        created.map_err(|source| ProxyError::File {
            operation: "create",
            path: dir.clone(),
            source,
        })?;
        let history = Default::default();
        let process = Default::default();
        let exit = Default::default();
        Ok(Self {
            program,
            executable,
            listen,
            dir,
            fallback: TlsCertificate::fallback()?,
            history,
            process,
            exit,
        })
    }

    fn command(&self, arguments: &[&str], file: &str) -> Command {
        let mut command = Command::new(&self.executable);
        command.args(arguments).arg(file).current_dir(&self.dir).stdin(Stdio::null());
        command
    }

    /// Writes a configuration as the candidate, and lets the program check it.
    async fn check(&self, config: &ProxyConfig, version: &str) -> Result<(), ProxyError> {
        let input = RenderInput::new(config, &self.fallback, self.listen, version);
        let (text, files) = (self.program.render)(&input);
        let checked = async {
            std::fs::create_dir_all(self.dir.join(version))?;
            for (name, text) in files
                .into_iter()
                .chain(input.certificate_files())
                .chain([(CANDIDATE_FILE.into(), text)])
            {
                std::fs::write(self.dir.join(name), text)?;
            }
            let output =
                self.command(self.program.check, CANDIDATE_FILE).kill_on_drop(true).output();
            rt::timeout(CHECK_TIMEOUT, output).await.ok_or(std::io::ErrorKind::TimedOut)?
        };
        let program = self.program.name;
        let output = checked.await.map_err(|source| ProxyError::Check { program, source })?;

        let log = String::from_utf8_lossy(&output.stderr);
        let reason = log.lines().find(|line| line.contains(self.program.error_tag)).unwrap_or(&log);
        match output.status.code() {
            Some(0) => Ok(()),
            Some(_) => Err(ProxyError::Rejected { program, output: reason.to_owned() }),
            None => Err(ProxyError::CheckKilled { program, status: output.status }),
        }
    }

    async fn install(&self, config: &ProxyConfig, version: &str) -> Result<(), ProxyError> {
        self.check(config, version).await?;
        let renamed = std::fs::rename(self.dir.join(CANDIDATE_FILE), self.dir.join(CONFIG_FILE));
        renamed.map_err(|source| ProxyError::File {
            operation: "replace",
            path: CONFIG_FILE.into(),
            source,
        })
    }

    fn discard(&self, version: &str) {
        std::fs::remove_dir_all(self.dir.join(version))
            .ignore_error("the next start of the container removes what remains");
    }

    fn start(&self) -> Result<(), ProxyError> {
        let program = self.program.name;
        let exit = self.exit.clone();
        let child = self.command(self.program.run, CONFIG_FILE).spawn();
        let mut child = child.map_err(|source| ProxyError::Start { program, source })?;
        self.process.get_or_init(|| {
            Pid::from_raw(child.id().expect("the child was not awaited").cast_signed())
        });
        rt::spawn("ingress process", async move {
            let status = child
                .wait()
                .await
                .map_or_else(|error| error.to_string(), |status| status.to_string());
            exit.send_replace(Some(status));
        });
        Ok(())
    }

    /// Returns whether the program runs and got the signal.
    fn signal(&self, signal: Signal) -> bool {
        self.exit.borrow().is_none()
            && self.process.get().is_some_and(|process| kill(*process, signal).is_ok())
    }

    fn workers(&self) -> Vec<Pid> {
        let children = self.process.get().and_then(|pid| {
            std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).ok()
        });
        // Without the list, old workers are not stopped early, and end with their connections.
        children
            .unwrap_or_default()
            .split_whitespace()
            .filter_map(|pid| pid.parse().ok())
            .map(Pid::from_raw)
            .collect()
    }

    /// Starts or reloads the program, and waits until it serves `version`.
    async fn load(&self, version: &str) -> Result<(), ProxyError> {
        let starting = self.process.get().is_none();
        if starting {
            self.start()?;
        }
        for wait in RELOAD_WAITS {
            if !starting && !self.signal(self.program.reload) {
                break;
            }
            let loaded = async {
                // The program refuses connections while it starts. The timeout reports a lasting
                // error.
                while !self.served_version().await.is_ok_and(|response| response.ends_with(version))
                {
                    rt::sleep(POLL_INTERVAL).await;
                }
            };
            if rt::timeout(wait, loaded).await.is_some() {
                return Ok(());
            }
        }
        Err(ProxyError::NotLoaded { program: self.program.name })
    }

    async fn served_version(&self) -> std::io::Result<String> {
        let mut stream =
            tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, self.listen.http.port())).await?;
        stream
            .write_all(format!("GET / HTTP/1.0\r\nhost: {VERSION_HOST}\r\n\r\n").as_bytes())
            .await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        Ok(response)
    }
}

impl IngressProxy for ExternalProxy {
    fn apply<'a>(&'a self, config: &'a ProxyConfig) -> BoxFuture<'a, Result<(), ProxyError>> {
        Box::pin(async move {
            let mut history = self.history.lock().await;
            let version = format!("{:016x}", rt::random());
            self.install(config, &version).await.inspect_err(|_| self.discard(&version))?;
            let workers = self.workers();
            let loaded = self.load(&version).await;
            if let Some(previous) = history.version.replace(version) {
                self.discard(&previous);
            }
            loaded?;
            history.workers.push_back(workers);
            if history.workers.len() > RELOADS_MAX
                && let Some(oldest) = history.workers.pop_front()
            {
                for worker in self.workers().into_iter().filter(|worker| oldest.contains(worker)) {
                    kill(worker, Signal::SIGTERM).ignore_error("the worker may have just exited");
                }
            }
            Ok(())
        })
    }

    /// OpenSSL rejects some certificates that rustls serves, such as those with weak signatures.
    fn rejection<'a>(
        &'a self,
        certificate: &'a TlsCertificate,
    ) -> BoxFuture<'a, Result<Option<String>, ProxyError>> {
        Box::pin(async move {
            let _candidate = self.history.lock().await;
            let certificates = [(String::new(), certificate.clone())].into();
            let config = ProxyConfig {
                tls: [Default::default()].into(),
                certificates,
                ..ProxyConfig::default()
            };
            let checked = self.check(&config, "secret").await;
            self.discard("secret");
            match checked {
                Err(rejection @ ProxyError::Rejected { .. }) => Ok(Some(rejection.to_string())),
                other => other.map(|()| None),
            }
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            while self.signal(self.program.stop) {
                rt::timeout(RELOAD_WAITS[0], self.exited()).await;
            }
        })
    }

    fn exited(&self) -> BoxFuture<'_, ProxyError> {
        Box::pin(async {
            let mut exit = self.exit.subscribe();
            let status =
                exit.wait_for(Option::is_some).await.ok().and_then(|status| status.clone());
            ProxyError::Exited { program: self.program.name, status: status.unwrap_or_default() }
        })
    }
}

impl Drop for ExternalProxy {
    fn drop(&mut self) {
        self.signal(Signal::SIGTERM);
    }
}

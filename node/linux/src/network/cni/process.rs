//! Executes one CNI plug-in (CNI specification 1.0, section 2).
//!
//! A plug-in outlives an agent that is killed, and may take an address afterwards. So its standard
//! input is a locked file, and the next call for the same sandbox waits until that lock is free.
use super::configuration::INTERFACE;
use crate::context::Context as _;
use crate::limits::{CNI_LOCK_CHECK_EVERY, CNI_MESSAGE_CHARACTERS_MAX, CNI_OUTPUT_BYTES_MAX};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use node::network::cni::{CniError, PluginFailure};
use rt::IgnoreError as _;
use serde_json::Value;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, Command};

/// The standard input and the process group of the running plug-in, in the sandbox's directory.
const REQUEST_FILE: &str = "request.json";
const GROUP_FILE: &str = "group";

/// What all plug-ins of one `ADD` or `DEL` have in common.
pub(super) struct Invocation<'a> {
    pub(super) command: &'static str,
    pub(super) sandbox: &'a str,
    /// `None` if the namespace no longer exists.
    pub(super) netns: Option<&'a Path>,
    /// The value of `CNI_ARGS`.
    pub(super) arguments: &'a str,
    pub(super) plugin_dirs: &'a [PathBuf],
    /// The sandbox's directory.
    pub(super) dir: &'a Path,
    pub(super) timeout: Duration,
}

/// Finds the program of a plug-in.
pub(super) fn find(plugin: &str, dirs: &[PathBuf]) -> Result<PathBuf, CniError> {
    let mut paths = dirs.iter().map(|dir| dir.join(plugin));
    let found = if plugin.contains('/') { None } else { paths.find(|path| path.is_file()) };
    found.ok_or_else(|| CniError::MissingPlugin { plugin: plugin.into(), dirs: search_path(dirs) })
}

fn search_path(dirs: &[PathBuf]) -> String {
    dirs.iter().map(|dir| dir.to_string_lossy()).collect::<Vec<_>>().join(":")
}

impl Invocation<'_> {
    /// Returns the plug-in's result, which only `ADD` has.
    pub(super) async fn run(&self, plugin: &str, request: &Value) -> Result<Value, CniError> {
        let program = find(plugin, self.plugin_dirs)?;
        self.wait_for_earlier_plugin().await;
        let input = self.dir.join(REQUEST_FILE);
        let locked = write_request(&input, request).cannot_on("write", &input)?;

        let output = self.execute(&program, locked).await;
        // A daemon that the plug-in has started may keep the lock.
        std::fs::remove_file(&input).cannot_on("remove", &input)?;
        output.and_then(|output| self.result(&output)).map_err(|failure| CniError::Plugin {
            plugin: plugin.into(),
            command: self.command,
            failure,
        })
    }

    async fn wait_for_earlier_plugin(&self) {
        let Ok(request) = File::open(self.dir.join(REQUEST_FILE)) else { return };
        let exit = async {
            while request.try_lock().is_err() {
                rt::sleep(CNI_LOCK_CHECK_EVERY).await;
            }
        };
        if rt::timeout(self.timeout, exit).await.is_none() {
            tracing::warn!(
                sandbox = self.sandbox,
                "a CNI plug-in of the last agent hangs; killing it"
            );
            let group = std::fs::read_to_string(self.dir.join(GROUP_FILE));
            kill_group(group.ok().and_then(|text| text.parse().ok()));
        }
    }

    async fn execute(&self, program: &Path, request: File) -> Result<Output, PluginFailure> {
        let group_file = self.dir.join(GROUP_FILE);
        // The number of an earlier group may belong to another program by now.
        std::fs::write(&group_file, "")?;
        let mut child = Command::new(program)
            .env("CNI_COMMAND", self.command)
            .env("CNI_CONTAINERID", self.sandbox)
            .env("CNI_NETNS", self.netns.unwrap_or(Path::new("")))
            .env("CNI_IFNAME", INTERFACE)
            .env("CNI_ARGS", self.arguments)
            .env("CNI_PATH", search_path(self.plugin_dirs))
            .stdin(request)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let group = child.id().and_then(|id| i32::try_from(id).ok());

        let output = rt::timeout(self.timeout, async {
            std::fs::write(&group_file, group.unwrap_or_default().to_string())?;
            collect(&mut child).await
        });
        let output = output.await.unwrap_or(Err(PluginFailure::TimedOut(self.timeout)));
        if output.is_err() {
            kill_group(group);
        }
        output
    }

    fn result(&self, output: &Output) -> Result<Value, PluginFailure> {
        let printed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if output.status.success() {
            if self.command == "ADD" && !printed.is_object() {
                return Err(PluginFailure::NoResult(shortened(&output.stdout)));
            }
            return Ok(printed);
        }
        Err(match (printed["msg"].as_str(), printed["details"].as_str()) {
            (Some(message), details) => {
                let text = details.map_or(message.into(), |more| format!("{message}; {more}"));
                PluginFailure::Reported(shortened(text.as_bytes()))
            }
            (None, _) => PluginFailure::Exited {
                status: output.status,
                output: shortened(&[&output.stderr[..], &output.stdout].concat()),
            },
        })
    }
}

/// Returns a new file, opened for reading and locked.
fn write_request(path: &Path, request: &Value) -> io::Result<File> {
    crate::shim::protocol::write_file(path, request)?;
    let file = File::open(path)?;
    file.lock()?;
    Ok(file)
}

async fn collect(child: &mut Child) -> Result<Output, PluginFailure> {
    let stdout = read(child.stdout.take().expect("stdout is piped"));
    let stderr = read(child.stderr.take().expect("stderr is piped"));
    let (stdout, stderr) = futures::future::try_join(stdout, stderr).await?;
    Ok(Output { status: child.wait().await?, stdout, stderr })
}

async fn read(pipe: impl AsyncRead + Unpin) -> Result<Vec<u8>, PluginFailure> {
    let mut bytes = Vec::new();
    pipe.take(CNI_OUTPUT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).await?;
    if bytes.len() > CNI_OUTPUT_BYTES_MAX {
        return Err(PluginFailure::TooMuchOutput(CNI_OUTPUT_BYTES_MAX));
    }
    Ok(bytes)
}

/// Kills a plug-in together with those that it has started, such as the one for addresses.
fn kill_group(group: Option<i32>) {
    if let Some(group) = group.filter(|group| *group > 1) {
        killpg(Pid::from_raw(group), Signal::SIGKILL).ignore_error("they may have exited already");
    }
}

fn shortened(text: &[u8]) -> String {
    String::from_utf8_lossy(text).trim().chars().take(CNI_MESSAGE_CHARACTERS_MAX).collect()
}

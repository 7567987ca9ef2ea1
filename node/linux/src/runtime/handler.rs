//! Runtime handlers (KEP-585): the OCI runtime programs among which a RuntimeClass chooses.
//!
//! Spaces separate the words of a handler's command. A handler may use no cgroups, as `runsc
//! --ignore-cgroups` does. A pod with CPU or memory limits then does not start, and other pods have
//! no process limit and no usage metrics. With a CRI runtime, a RuntimeClass selects a handler of
//! that runtime instead.
use crate::limits::RUNTIME_CALL_WAIT;
use node::runtime::{RuntimeError, SandboxSpec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The handler of pods without a RuntimeClass, and also its default command.
pub const DEFAULT_HANDLER: &str = "runc";
/// The `PATH` of a runtime program. It is also searched after the agent's own.
pub(crate) const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The value of `--runtime-handler NAME=COMMAND`. Spaces separate the words of the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandlerFlag {
    name: String,
    program: String,
    flags: Vec<String>,
}

/// A program with the command line of runc.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handler {
    pub name: String,
    /// An absolute path.
    pub program: PathBuf,
    /// They precede the verb of each call.
    pub flags: Vec<String>,
    /// The program is gVisor's `runsc`, which runs a pod's containers on one kernel of its own.
    pub gvisor: bool,
    /// The version, if the program is runc.
    #[serde(skip)]
    pub runc_version: Option<String>,
}

/// Why a handler cannot be used. Each text tells the operator what to fix.
#[derive(Debug, thiserror::Error)]
pub enum HandlerError {
    #[error("cannot find runc: install it, for example with `apt-get install runc`")]
    NoRunc,
    #[error("cannot find {program}: install it, or correct --runtime-handler {name}")]
    NotFound { name: String, program: String },
    #[error("`{program} --version` failed: {cause}; correct --runtime-handler {name}")]
    Unusable { name: String, program: PathBuf, cause: String },
    #[error("--runtime-handler {name} is given twice: remove one")]
    Repeated { name: String },
}

/// Finds the program of each handler, and of the default one unless `flags` replace it. The result
/// is keyed by name.
///
/// # Errors
/// If a name is repeated, or a program is missing or does not run.
pub async fn find_all(flags: &[HandlerFlag]) -> Result<BTreeMap<String, Handler>, HandlerError> {
    let default = HandlerFlag {
        name: DEFAULT_HANDLER.into(),
        program: DEFAULT_HANDLER.into(),
        flags: Vec::new(),
    };
    let replaced = flags.iter().any(|flag| flag.name == DEFAULT_HANDLER);

    let mut handlers = BTreeMap::new();
    for flag in flags.iter().chain((!replaced).then_some(&default)) {
        if handlers.insert(flag.name.clone(), find(flag).await?).is_some() {
            return Err(HandlerError::Repeated { name: flag.name.clone() });
        }
    }
    Ok(handlers)
}

impl std::str::FromStr for HandlerFlag {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, command) = text.split_once('=').unwrap_or((text, ""));
        let mut words = command.split_whitespace().map(str::to_owned);
        let Some(program) = words.next() else {
            return Err("write NAME=COMMAND, such as gvisor=runsc".into());
        };
        if !api::validation::names::label(name).is_empty() {
            return Err(format!("the name {name:?} must be a DNS label, such as gvisor"));
        }
        Ok(Self { name: name.into(), program, flags: words.collect() })
    }
}

impl std::fmt::Display for HandlerFlag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}={}", self.name, self.program)?;
        self.flags.iter().try_for_each(|flag| write!(f, " {flag}"))
    }
}

async fn find(flag: &HandlerFlag) -> Result<Handler, HandlerError> {
    let HandlerFlag { name, program, flags } = flag.clone();
    let program = match locate(&program) {
        Some(path) => path,
        None if program == DEFAULT_HANDLER => return Err(HandlerError::NoRunc),
        None => return Err(HandlerError::NotFound { name, program }),
    };

    let mut command = tokio::process::Command::new(&program);
    command.args(&flags).arg("--version").env_clear().env("PATH", SYSTEM_PATH).kill_on_drop(true);
    let cause = match rt::timeout(RUNTIME_CALL_WAIT, command.output()).await {
        Some(Ok(output)) if output.status.success() => {
            let gvisor = output.stdout.starts_with(b"runsc version");
            let printed = String::from_utf8_lossy(&output.stdout);
            let version = printed.lines().find_map(|line| line.strip_prefix("runc version "));
            return Ok(Handler {
                name,
                program,
                flags,
                gvisor,
                runc_version: version.map(str::to_owned),
            });
        }
        Some(Ok(output)) => {
            let printed = String::from_utf8_lossy(&output.stderr);
            printed.lines().next().map_or_else(|| output.status.to_string(), str::to_owned)
        }
        Some(Err(error)) => error.to_string(),
        None => "it did not exit in time".into(),
    };
    Err(HandlerError::Unusable { name, program, cause })
}

/// The absolute path of a program, which the shim needs because it has no environment.
fn locate(program: &str) -> Option<PathBuf> {
    let own = std::env::var_os("PATH").unwrap_or_default();
    let found = if program.contains('/') {
        Path::new(program).is_file().then(|| program.into())
    } else {
        let dirs = std::env::split_paths(&own).chain(std::env::split_paths(SYSTEM_PATH));
        dirs.map(|dir| dir.join(program)).find(|path| path.is_file())
    };
    std::path::absolute(found?).ok()
}

/// The names of the handlers that accept `hostUsers: false`, with the empty one for the default.
pub(super) fn with_user_namespaces(handlers: &BTreeMap<String, Handler>) -> Vec<String> {
    let able = handlers.iter().filter(|(_, handler)| !handler.gvisor);
    let mut names: Vec<String> = able.map(|(name, _)| name.clone()).collect();
    if names.iter().any(|name| name == DEFAULT_HANDLER) {
        names.push(String::new());
    }
    names
}

/// Refuses a pod whose user namespace the handler cannot give it.
pub(super) fn check_users(
    pod: &SandboxSpec,
    handler: Option<&Handler>,
) -> Result<(), RuntimeError> {
    let reason = match handler {
        _ if !pod.own_users => return Ok(()),
        _ if pod.share_processes => "it cannot be combined with shareProcessNamespace",
        _ if pod.host_network || pod.host_pid || pod.host_ipc => {
            "it cannot be combined with a namespace of the host"
        }
        Some(handler) if !handler.gvisor => return Ok(()),
        _ => "this runtime has no user namespaces for pods",
    };
    Err(RuntimeError::Config(format!("hostUsers false: {reason}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_needs_a_dns_label_and_a_command() {
        let text = "gvisor=runsc --platform=ptrace --ignore-cgroups";
        assert_eq!(text.parse::<HandlerFlag>().expect("it is valid").to_string(), text);
        for text in ["gvisor", "gvisor= ", "=runsc", "gVisor=runsc", "a.b=runsc"] {
            assert!(text.parse::<HandlerFlag>().is_err(), "{text}");
        }
    }

    #[tokio::test]
    async fn an_unusable_handler_is_named_in_one_line() {
        for (flags, expected) in [
            (&["a=/no/crun"][..], "cannot find /no/crun: install it, or correct --runtime-handler"),
            (&["a=false"], "--version` failed: exit status: 1; correct --runtime-handler a"),
            (&["a=true", "a=true"], "--runtime-handler a is given twice"),
        ] {
            let flags: Vec<_> = flags.iter().map(|text| text.parse().expect("a flag")).collect();
            let error = find_all(&flags).await.expect_err("it is unusable").to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}

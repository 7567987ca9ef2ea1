//! The errors of a pod network that executes CNI plug-ins.
use crate::system_error::SystemError;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

/// Why the plug-ins cannot attach or detach a pod.
#[derive(Debug, thiserror::Error)]
pub enum CniError {
    #[error("{dir} has no CNI configuration; install a network plug-in")]
    NoConfiguration { dir: PathBuf },
    #[error("{file} is not a valid CNI configuration ({source}); correct or remove it")]
    InvalidConfiguration { file: PathBuf, source: serde_json::Error },
    #[error("the CNI plug-in {plugin:?} is not in {dirs}; install it, or set --cni-bin-dir")]
    MissingPlugin { plugin: String, dirs: String },
    #[error("the CNI plug-in {plugin:?} failed ({command}): {failure}")]
    Plugin { plugin: String, command: &'static str, failure: PluginFailure },
    #[error("the plug-ins of the CNI network {network:?} gave the pod's eth0 no IPv4 address")]
    NoAddress { network: String },
    #[error("the annotation {annotation} must be a quantity from 1k to 1P, in bits a second")]
    Bandwidth { annotation: String },
    #[error(transparent)]
    System(#[from] SystemError),
}

/// How one call of a plug-in has failed.
#[derive(Debug, thiserror::Error)]
pub enum PluginFailure {
    /// The plug-in's own message.
    #[error("{0}")]
    Reported(String),
    #[error("it ended with {status}, and printed {output:?}")]
    Exited { status: ExitStatus, output: String },
    #[error("it printed {0:?} instead of a result")]
    NoResult(String),
    #[error("it printed more than {0} bytes")]
    TooMuchOutput(usize),
    #[error("it did not finish within {0:?}, and was killed")]
    TimedOut(Duration),
    #[error("cannot run it: {0}")]
    Io(#[from] std::io::Error),
}

//! The flags that give a member further tasks: applying manifests, exporting traces, and backups.
use crate::failure::{EXIT_USAGE, Failure};
use control::member::traces::collector::{Collector, HEADERS_VARIABLE};
use std::path::PathBuf;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct TaskFlags {
    /// Apply the .yaml, .yml and .json files in and below this directory, when they are new or
    /// have changed. Removing a file deletes nothing. It must not be writable by all users.
    #[arg(long, value_name = "DIR")]
    pub(crate) manifests_dir: Option<PathBuf>,
    /// Send the trace of each change to the OpenTelemetry collector with this URL for OTLP over
    /// HTTP, which is usually at port 4318. Set it on all members.
    #[arg(long, value_name = "URL")]
    otlp_endpoint: Option<String>,
    #[command(flatten)]
    pub(crate) backups: super::backups::BackupScheduleFlags,
}

impl TaskFlags {
    pub(crate) fn collector(&self) -> Result<Option<Collector>, Failure> {
        self.otlp_endpoint.as_deref().map(collector).transpose()
    }

    /// The same flags for a child process.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let manifests =
            self.manifests_dir.iter().map(|dir| format!("--manifests-dir={}", dir.display()));
        let endpoint = self.otlp_endpoint.iter().map(|url| format!("--otlp-endpoint={url}"));
        manifests.chain(endpoint).chain(self.backups.arguments()).collect()
    }
}

/// Returns the collector of `--otlp-endpoint`, with the headers from the environment.
pub(crate) fn collector(url: &str) -> Result<Collector, Failure> {
    let headers = std::env::var_os(HEADERS_VARIABLE).unwrap_or_default();
    Collector::new(url, &headers.to_string_lossy())
        .map_err(|error| Failure::new(error, error.remedy()).with_code(EXIT_USAGE))
}

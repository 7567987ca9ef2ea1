//! The client of the Kubernetes API for the command line, the ingress proxy and the benchmarks
//! (client-go: `clientcmd`, `rest` and `Reflector`). kube-rs would add 46 CPU seconds to a build.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod cluster_api;
mod connection;
mod credentials;
mod error;
mod exec;
mod files;
mod gzip;
mod kubeconfig;
mod limits;
pub mod patience;
pub mod reflector;
pub mod refusal;
#[cfg(test)]
mod tests;

pub use connection::{ApiConnector, Connection};
pub use error::{ApiError, ConfigError, DocumentError, PluginError};
pub use files::{KubeconfigFiles, SelectedContext};
pub use kubeconfig::{Kubeconfig, ProxyChoice, SERVICE_ACCOUNT_DIR, service_address};
pub use limits::{FOREIGN_SILENCE_MAX, RESPONSE_BYTES_MAX};

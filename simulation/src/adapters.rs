//! Simulated implementations of the interfaces to disk, network, container runtime, volumes and the
//! cloud.
pub mod cloud;
pub mod disk;
pub mod host_faults;
pub mod ingress;
pub mod load;
pub mod machine;
pub mod network;
pub mod pod_network;
pub mod policies;
pub mod quic;
pub mod runtime;
pub mod services;
pub mod sessions;
pub mod state_file;
pub mod volume_plugin;
pub mod volumes;
pub(crate) mod webhook;

/// The error of a simulated system call.
fn injected(kind: std::io::ErrorKind, text: &str) -> node::system_error::SystemError {
    std::io::Error::new(kind, text).into()
}

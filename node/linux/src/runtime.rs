//! The container runtimes: the embedded one, with its two engines, and the CRI client.
pub(crate) mod cgroup;
mod container_view;
pub mod cri;
mod devices;
pub mod embedded;
pub(crate) mod embedded_storage;
pub(crate) mod gvisor;
mod gvisor_root;
pub mod handler;
mod image_volumes;
pub mod oci;
pub mod process;
mod se_linux;
mod seccomp;
mod shim_client;
pub(crate) mod stats;
mod termination;
pub mod user;

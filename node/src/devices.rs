//! The interface to device plug-ins, which offer GPUs and other devices as extended resources
//! (kubelet: device manager; KEP-3573).
use crate::pod::spec::{Container, Pod};
use crate::runtime::{DeviceGrant, RuntimeError, RuntimeFuture};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// The Node's capacity and allocatable amount of one resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeviceCount {
    pub all: usize,
    pub healthy: usize,
}

/// Assigns each device to at most one pod, also across restarts of the agent.
pub trait Devices: Send + Sync {
    /// Returns the counts of each resource. A resource whose plug-in has left stays listed, without
    /// healthy devices.
    fn counts(&self) -> watch::Receiver<BTreeMap<String, DeviceCount>>;
    /// Returns what the container needs to use its devices. Each run gets the same ones.
    fn allocate<'a>(
        &'a self,
        pod: &'a Pod,
        container: &'a Container,
    ) -> RuntimeFuture<'a, Vec<DeviceGrant>>;
    /// Frees the devices of a pod whose containers have ended. Idempotent; may block.
    ///
    /// # Errors
    /// If that cannot be recorded.
    fn release(&self, uid: &str) -> Result<(), RuntimeError>;
    /// Returns the uids of the pods that have devices. It does not block.
    fn pods(&self) -> Vec<String>;
}

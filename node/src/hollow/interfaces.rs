//! The interfaces of a hollow node that keep no state: each call succeeds and does nothing.
use crate::agent::pressure::{FreeResources, ResourceMeter};
use crate::devices::{DeviceCount, Devices};
use crate::network::policy::{PolicyFilter, PolicyTable};
use crate::network::{NetworkError, NetworkFuture};
use crate::pod::spec::{Container, Pod};
use crate::runtime::{Counters, DeviceGrant, RuntimeError, RuntimeFuture};
use crate::service_proxy::table::{PortTable, ServicePort};
use crate::service_proxy::{ProxyFuture, ServiceProxy, UnservedPort};
use crate::state_file::{StateFile, StateFileError};
use crate::volume::driver::{DriverFuture, VolumeDriver};
use api::pod_range::Cidr;
use futures::future::BoxFuture;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tokio::sync::watch;

pub(super) struct Idle;

/// Succeeds at once, with the default value.
pub(super) fn done<T: Default, E>() -> BoxFuture<'static, Result<T, E>> {
    Box::pin(async { Ok(T::default()) })
}

impl StateFile for Idle {
    fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, StateFileError>> {
        done()
    }

    fn replace(&self, _: Vec<u8>) -> BoxFuture<'_, Result<(), StateFileError>> {
        done()
    }

    fn remove(&self) -> BoxFuture<'_, Result<(), StateFileError>> {
        done()
    }
}

impl ResourceMeter for Idle {
    fn measure(&self) -> FreeResources {
        FreeResources::default()
    }

    fn counters(&self) -> Option<Counters> {
        None
    }
}

impl ServiceProxy for Idle {
    fn apply<'a>(&'a self, _: &'a [ServicePort]) -> ProxyFuture<'a, Vec<UnservedPort>> {
        done()
    }

    fn update<'a>(&'a self, _: &'a PortTable) -> ProxyFuture<'a, Vec<UnservedPort>> {
        done()
    }

    fn remove(&self) -> ProxyFuture<'_> {
        done()
    }

    fn set_pod_ranges(&self, _: &[Cidr]) {}

    fn name(&self) -> &'static str {
        "hollow"
    }
}

impl PolicyFilter for Idle {
    fn apply<'a>(&'a self, _: &'a PolicyTable) -> NetworkFuture<'a, Result<(), NetworkError>> {
        done()
    }
}

impl VolumeDriver for Idle {
    fn supports(&self, _: &Value) -> bool {
        true
    }

    fn publish<'a>(&'a self, _: &'a Value, _: &'a Pod, _: bool) -> DriverFuture<'a, PathBuf> {
        done()
    }

    fn unpublish<'a>(&'a self, _: &'a str) -> DriverFuture<'a, ()> {
        done()
    }

    fn pods(&self) -> Vec<String> {
        Vec::new()
    }

    fn check<'a>(&'a self, _: &'a Value) -> DriverFuture<'a, ()> {
        done()
    }

    fn reclaim<'a>(&'a self, _: &'a Value) -> DriverFuture<'a, ()> {
        done()
    }
}

/// Devices that are only counted. The node's admission keeps pods from requesting too many.
pub(super) struct FixedDevices(watch::Sender<BTreeMap<String, DeviceCount>>);

impl FixedDevices {
    pub(super) fn new(counts: BTreeMap<String, DeviceCount>) -> Self {
        Self(watch::Sender::new(counts))
    }
}

impl Devices for FixedDevices {
    fn counts(&self) -> watch::Receiver<BTreeMap<String, DeviceCount>> {
        self.0.subscribe()
    }

    fn allocate<'a>(&'a self, _: &'a Pod, _: &'a Container) -> RuntimeFuture<'a, Vec<DeviceGrant>> {
        done()
    }

    fn release(&self, _: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    fn pods(&self) -> Vec<String> {
        Vec::new()
    }
}

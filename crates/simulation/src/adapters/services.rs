//! The simulated service proxy, routes and DNS server of a node. Each only records the last configuration that the
//! agent applied.
use node::dns::{ClusterDns, DnsInputs};
use node::network::NetworkFuture;
use node::network::address::Cidr;
use node::network::routes::{DesiredRoutes, Routes};
use node::service_proxy::{ProxyFuture, ServiceProxy};
use serde_json::Value;
use std::sync::{Arc, Mutex, PoisonError};

/// A shared handle to one machine's service proxy.
#[derive(Clone, Default)]
pub struct SimulatedServices(Arc<Mutex<(Vec<Value>, Vec<Value>)>>);

impl SimulatedServices {
    /// Services and slices as they were applied last.
    #[must_use]
    pub fn applied(&self) -> (Vec<Value>, Vec<Value>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Clears the configuration, as on a new machine.
    pub fn reinstall(&self) {
        self.set(&[], &[]);
    }

    fn set(&self, services: &[Value], slices: &[Value]) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = (services.to_vec(), slices.to_vec());
    }
}

impl ServiceProxy for SimulatedServices {
    fn apply<'a>(&'a self, services: &'a [Value], slices: &'a [Value]) -> ProxyFuture<'a> {
        Box::pin(async move {
            self.set(services, slices);
            Ok(())
        })
    }

    fn remove<'a>(&'a self) -> ProxyFuture<'a> {
        Box::pin(async move {
            self.set(&[], &[]);
            Ok(())
        })
    }

    fn set_pod_ranges(&self, _: &[Cidr]) {}

    fn name(&self) -> &'static str {
        "simulated"
    }
}

/// A shared handle to the last applied configuration, which is `None` on a new machine.
#[derive(Clone, Default)]
pub struct Applied<T>(Arc<Mutex<Option<T>>>);

impl<T: Clone> Applied<T> {
    #[must_use]
    pub fn last(&self) -> Option<T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn reinstall(&self) {
        self.set(None);
    }

    fn set(&self, applied: Option<T>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = applied;
    }
}

impl Routes for Applied<DesiredRoutes> {
    fn apply<'a>(&'a self, reach: &'a DesiredRoutes) -> NetworkFuture<'a, Result<Option<String>, String>> {
        Box::pin(async move {
            self.set(Some(reach.clone()));
            Ok(None)
        })
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), String>> {
        Box::pin(async move {
            self.set(None);
            Ok(())
        })
    }
}

impl ClusterDns for Applied<DnsInputs> {
    fn apply<'a>(&'a self, known: &'a DnsInputs) -> NetworkFuture<'a, Result<Option<String>, String>> {
        Box::pin(async move {
            self.set(Some(known.clone()));
            Ok(None)
        })
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), String>> {
        Box::pin(async move {
            self.set(None);
            Ok(())
        })
    }
}

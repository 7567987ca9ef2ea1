//! The twins of what a worker keeps up to date for its pods together (`node::service::Services`, `node::network::routes::Routes`,
//! `node::dns::Names`): what was to be reachable, as it was said last. No byte passes.
use node::dns::{Known, Names};
use node::network::Doing;
use node::network::address::Range;
use node::network::routes::{Reach, Routes};
use node::service::{Done, Services};
use serde_json::Value;
use std::sync::{Arc, Mutex, PoisonError};

/// Cloning it clones the handle.
#[derive(Clone, Default)]
pub struct SimulatedServices(Arc<Mutex<(Vec<Value>, Vec<Value>)>>);

impl SimulatedServices {
    /// Services and slices as they were applied last.
    #[must_use]
    pub fn applied(&self) -> (Vec<Value>, Vec<Value>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Another machine, of which nothing has been asked.
    pub fn reinstall(&self) {
        self.set(&[], &[]);
    }

    fn set(&self, services: &[Value], slices: &[Value]) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = (services.to_vec(), slices.to_vec());
    }
}

impl Services for SimulatedServices {
    fn apply<'a>(&'a self, services: &'a [Value], slices: &'a [Value]) -> Done<'a> {
        Box::pin(async move {
            self.set(services, slices);
            Ok(())
        })
    }

    fn remove<'a>(&'a self) -> Done<'a> {
        Box::pin(async move {
            self.set(&[], &[]);
            Ok(())
        })
    }

    fn set_pod_ranges(&self, _: &[Range]) {}

    fn name(&self) -> &'static str {
        "simulated"
    }
}

/// The last thing that was applied; another machine has been asked nothing. Cloning it clones the handle.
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

impl Routes for Applied<Reach> {
    fn apply<'a>(&'a self, reach: &'a Reach) -> Doing<'a, Result<Option<String>, String>> {
        Box::pin(async move {
            self.set(Some(reach.clone()));
            Ok(None)
        })
    }

    fn remove(&self) -> Doing<'_, Result<(), String>> {
        Box::pin(async move {
            self.set(None);
            Ok(())
        })
    }
}

impl Names for Applied<Known> {
    fn apply<'a>(&'a self, known: &'a Known) -> Doing<'a, Result<Option<String>, String>> {
        Box::pin(async move {
            self.set(Some(known.clone()));
            Ok(None)
        })
    }

    fn remove(&self) -> Doing<'_, Result<(), String>> {
        Box::pin(async move {
            self.set(None);
            Ok(())
        })
    }
}

//! The events of the sync loop, and the tasks whose results they carry.
use super::actions::{ActionResult, RemoveError, UnknownPods};
use super::consumption::EvictionEvent;
use super::events::Event;
use super::health::HealthUpdate;
use super::network_sync::{Applied, NetworkPart};
use super::node_address::NodeAddress;
use super::offline::OfflineEvent;
use super::pressure::Availability;
use super::volume_upkeep::Upkeep;
use crate::facts::ContainerSample;
use crate::facts::outputs::FollowedOutput;
use crate::network::checks::{NetworkCheck, PathState};
use crate::pod::storage::DiskUsage;
use crate::runtime::{RuntimeError, SandboxView};
use crate::volume::{DriverError, VolumeError};
use futures::FutureExt as _;
use messages::{CsiNodeDriver, ToNode};
use rt::IgnoreError as _;
use serde_json::Value;
use std::any::Any;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use tokio::sync::mpsc::UnboundedSender;

/// Everything that can change the loop's state, except time. Pods are named by uid.
pub(crate) enum LoopEvent {
    Connected,
    Disconnected,
    /// The machine has a new address.
    Moved(NodeAddress),
    /// A call beside the loop panicked. The loop panics too, because it would otherwise wait for
    /// the result for ever.
    Panicked(Box<dyn Any + Send>),
    Message(ToNode),
    /// The text with which the tokens of the cluster's newest key begin.
    TokenHeader(String),
    Offline(OfflineEvent),
    /// The runtime announced a change of a pod's sandbox or containers.
    RuntimeChanged(String),
    PodListed(String, Result<Vec<SandboxView>, RuntimeError>),
    ActionFinished(String, ActionResult),
    VolumesRefreshed(String, Result<(), VolumeError>),
    VolumesChecked(String, Upkeep),
    /// All CSI drivers that have registered.
    CsiDrivers(Vec<CsiNodeDriver>),
    /// The number of devices has changed.
    Devices,
    Reclaim(ReclaimEvent),
    DiskMeasured(String, DiskUsage),
    /// The counters of each pod's running containers, and the node's table of connections.
    LimitsSampled {
        containers: BTreeMap<String, Vec<ContainerSample>>,
        outputs: BTreeMap<String, Vec<FollowedOutput>>,
        conntrack: Option<Availability>,
    },
    /// An action recorded a Kubernetes Event.
    PodEvent(String, Event),
    NetworkUpdated(NetworkPart, Result<Applied, String>),
    /// Another program has changed the machine's network.
    NetworkOutdated,
    Health(HealthUpdate),
    Eviction(EvictionEvent),
    /// The machine shuts down.
    ShutDown,
    /// The pods that have a sandbox or volumes here and were unknown when the search began.
    OrphansListed(Result<UnknownPods, RuntimeError>),
    OrphanRemoved(String, Result<(), RemoveError>),
}

impl From<NetworkCheck> for LoopEvent {
    fn from(check: NetworkCheck) -> Self {
        match check {
            NetworkCheck::Outdated => Self::NetworkOutdated,
            NetworkCheck::Paths(problem) => Self::Health(HealthUpdate::Paths(
                problem.map_or(PathState::Working, PathState::Broken),
            )),
            NetworkCheck::ClosedPorts(ports) => Self::Health(HealthUpdate::ClosedPorts(ports)),
        }
    }
}

/// The end of a call that removes the data of volumes.
pub(crate) enum ReclaimEvent {
    Reclaimed(Value, Result<(), DriverError>),
    Purged,
}

/// Runs the calls for which the loop must not wait.
pub(super) struct Tasks(pub(super) UnboundedSender<LoopEvent>);

impl Tasks {
    /// Runs a call in its own task, where it may hang or block, and sends its result to the loop.
    pub(super) fn spawn(
        &self,
        name: &'static str,
        call: impl Future<Output = LoopEvent> + Send + 'static,
    ) {
        rt::spawn_may_block(name, self.report(call));
    }

    /// Like `spawn`, for a call that waits only for sockets and timers. It needs no thread, so it
    /// is cheaper, and does not queue behind the calls of starting pods.
    pub(super) fn spawn_nonblocking(
        &self,
        name: &'static str,
        call: impl Future<Output = LoopEvent> + Send + 'static,
    ) {
        rt::spawn(name, self.report(call));
    }

    fn report<Call: Future<Output = LoopEvent>>(
        &self,
        call: Call,
    ) -> impl Future<Output = ()> + use<Call> {
        let events = self.0.clone();
        async move {
            let result = AssertUnwindSafe(call).catch_unwind().await;
            events
                .send(result.unwrap_or_else(LoopEvent::Panicked))
                .ignore_error("if the agent has stopped, the next one finds the effect");
        }
    }
}

//! The classes of problems, and the kinds that decide each.
use crate::why::gather::log_reader::WORKLOADS;
use api::admission::configuration::RESOURCES as ADMISSION;
use api::typed::core_v1::{Node, PersistentVolume, Pod, ResourceQuota};
use api::typed::networking_v1::{IngressClass, NetworkPolicy};
use api::typed::scheduling_v1::PriorityClass;
use api::typed::storage_v1::{CSIDriver, StorageClass};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    /// Scaled to zero, paused or suspended.
    Stopped,
    /// A controller's pod is refused by a quota or a built-in rule.
    Creation,
    /// A controller's pod is refused by a webhook or an admission policy.
    Admission,
    Scheduling,
    Image,
    /// A container is not created, or a volume is not mounted.
    Start,
    Memory,
    Probe,
    Crash,
    Eviction,
    /// A Service or an Ingress leads to no pod.
    Routing,
    /// A workload may not reach a Service or the name server.
    Connection,
    Storage,
    /// A node is not ready, or short of a resource.
    Node,
    /// A node is cordoned or tainted.
    Cordon,
    /// A deletion does not finish.
    Deletion,
    /// The pods are ready, but their output or a recorded fact shows harm.
    Errors,
    /// The pods are ready, but most requests get a status from 400 to 499 since a change.
    Refusals,
    /// Writers keep setting a field back and forth.
    Fight,
    /// Only a condition or a count shows it.
    Other,
}

impl Problem {
    /// The resources whose objects can cause it, although the failing object does not name them.
    pub(crate) fn deciding_resources(self) -> Vec<&'static str> {
        let own: &[&str] = match self {
            Self::Creation => &[ResourceQuota::RESOURCE, LIMIT_RANGES],
            Self::Scheduling => &[Node::RESOURCE, PriorityClass::RESOURCE, LIMIT_RANGES],
            Self::Routing | Self::Connection => &[NetworkPolicy::RESOURCE, IngressClass::RESOURCE],
            Self::Storage => {
                return vec![
                    StorageClass::RESOURCE,
                    PersistentVolume::RESOURCE,
                    CSIDriver::RESOURCE,
                ];
            }
            _ => return Vec::new(),
        };
        [own, &WORKLOADS, &[Pod::RESOURCE]].concat()
    }

    /// Whether a copy of the cluster, which runs no containers, has the same problem.
    pub(crate) fn shows_in_model(self) -> bool {
        use Problem::{
            Admission, Connection, Cordon, Creation, Routing, Scheduling, Stopped, Storage,
        };
        matches!(
            self,
            Stopped | Creation | Admission | Scheduling | Routing | Connection | Storage | Cordon
        )
    }

    /// Whether it shows only when a pod is made.
    pub(crate) fn is_of_new_pod(self) -> bool {
        matches!(
            self,
            Self::Creation | Self::Admission | Self::Scheduling | Self::Storage | Self::Other
        )
    }

    /// Whether one failure can show as both, at different moments.
    pub(crate) fn resembles(self, other: Self) -> bool {
        let runs = |problem| matches!(problem, Self::Crash | Self::Probe | Self::Memory);
        let waits = |problem| matches!(problem, Self::Scheduling | Self::Storage);
        self == other
            || [self, other].contains(&Self::Other)
            || (runs(self) && runs(other))
            || (waits(self) && waits(other))
    }

    /// Whether it arises on a node, when a container starts or runs.
    pub(crate) fn is_of_container(self) -> bool {
        matches!(self, Self::Image | Self::Start | Self::Memory | Self::Probe | Self::Crash)
    }
}

pub(crate) const LIMIT_RANGES: &str = "limitranges";

/// Whether an object of this resource forbids something, so that its creation can do harm.
pub(crate) fn is_restriction(resource: &str) -> bool {
    [ResourceQuota::RESOURCE, LIMIT_RANGES, NetworkPolicy::RESOURCE].contains(&resource)
        || ADMISSION.contains(&resource)
}

/// Whether an object of this resource protects the cluster or its pods.
pub(crate) fn is_security_control(resource: &str) -> bool {
    resource == NetworkPolicy::RESOURCE || ADMISSION.contains(&resource)
}

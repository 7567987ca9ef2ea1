//! The classes of problems, and the fields and kinds whose changes typically cause each.
use api::admission::configuration::RESOURCES as ADMISSION;
use api::typed::core_v1::{Node, PersistentVolume, ResourceQuota};
use api::typed::networking_v1::{IngressClass, NetworkPolicy};
use api::typed::scheduling_v1::PriorityClass;
use api::typed::storage_v1::{CSIDriver, StorageClass};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Problem {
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
    Storage,
    /// A node is not ready, or short of a resource.
    Node,
    /// A node is cordoned or tainted.
    Cordon,
    /// A deletion does not finish.
    Deletion,
    /// Only a condition or a count shows it.
    Other,
}

impl Problem {
    /// Parts of the paths of the fields that typically cause it.
    pub(super) fn fields(self) -> &'static [&'static str] {
        match self {
            Self::Stopped => &["replicas", "paused", "suspend", "parallelism"],
            Self::Creation => {
                &["hard", "limits", "pod-security", "replicas", "resources", "security", "Name"]
            }
            Self::Admission => &["webhooks", "validations", "match", "labels"],
            Self::Scheduling => &[
                "unschedulable",
                "taints",
                "labels",
                "resources",
                "nodeSelector",
                "ffinity",
                "tolerations",
                "topologySpread",
                "schedul",
                "hostPort",
                "claimName",
                "eplicas",
            ],
            Self::Image => &["image", "dockerconfig"],
            Self::Start => &["data", "env", "volume", "securityContext", "command", "runtime"],
            Self::Memory => &["memory"],
            Self::Probe => &["Probe", "ports", "readinessGates"],
            Self::Crash => &["data", "env", "command", "args", "image", "volume", "security"],
            Self::Eviction => &["resources", "sizeLimit", "Deadline", "taints"],
            Self::Routing => &["selector", "ports", "labels", "rules", "Backend", "Class"],
            Self::Storage => &["storageClass", "is-default-class", "claimRef", "claimName"],
            Self::Cordon => &["unschedulable", "taints"],
            Self::Deletion => &["finalizers"],
            Self::Node | Self::Other => &[],
        }
    }

    /// The resources whose objects can cause it, although the failing object does not name them.
    pub(super) fn policies(self) -> &'static [&'static str] {
        match self {
            Self::Creation => &[ResourceQuota::RESOURCE, LIMIT_RANGES],
            Self::Admission => &ADMISSION,
            Self::Scheduling => &[Node::RESOURCE, PriorityClass::RESOURCE, LIMIT_RANGES],
            Self::Memory => &[LIMIT_RANGES],
            Self::Crash | Self::Probe => &[NetworkPolicy::RESOURCE],
            Self::Routing => &[IngressClass::RESOURCE],
            Self::Storage => {
                &[StorageClass::RESOURCE, PersistentVolume::RESOURCE, CSIDriver::RESOURCE]
            }
            _ => &[],
        }
    }

    /// Whether the controllers and the scheduler alone decide it, so that a copy of the cluster
    /// without containers and webhooks has the same problem.
    pub(super) fn shows_in_model(self) -> bool {
        use Problem::{Cordon, Creation, Routing, Scheduling, Stopped, Storage};
        matches!(self, Stopped | Creation | Scheduling | Routing | Storage | Cordon)
    }

    /// Whether the content of an existing pod can cause it.
    pub(super) fn is_of_pod(self) -> bool {
        self.is_of_container() || matches!(self, Self::Scheduling | Self::Eviction)
    }

    /// Whether it arises on a node, when a container starts or runs.
    pub(super) fn is_of_container(self) -> bool {
        matches!(self, Self::Image | Self::Start | Self::Memory | Self::Probe | Self::Crash)
    }
}

pub(super) const LIMIT_RANGES: &str = "limitranges";

/// Whether an object of this resource forbids something, so that its creation can do harm.
pub(super) fn is_restriction(resource: &str) -> bool {
    [ResourceQuota::RESOURCE, LIMIT_RANGES, NetworkPolicy::RESOURCE].contains(&resource)
        || ADMISSION.contains(&resource)
}

/// Whether an object of this resource protects the cluster or its pods.
pub(super) fn is_security_control(resource: &str) -> bool {
    resource == NetworkPolicy::RESOURCE || ADMISSION.contains(&resource)
}

//! String fields that have a closed set of values. A variant is spelled as its value is.
use super::values::FromJson;
use serde_json::Value;

macro_rules! string_enums {
    ($($(#[$doc:meta])* $name:ident { $($variant:ident),* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            /// The field is missing or empty.
            #[default]
            Unset,
            $($variant,)*
            /// A value that this version does not know.
            Unrecognized,
        }

        impl $name {
            pub fn parse(text: &str) -> Self {
                match text {
                    "" => Self::Unset,
                    $(stringify!($variant) => Self::$variant,)*
                    _ => Self::Unrecognized,
                }
            }

            /// The value as it is written; empty if it is unset or unrecognized.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                    Self::Unset | Self::Unrecognized => "",
                }
            }
        }

        impl FromJson<'_> for $name {
            fn from_json(json: &Value) -> Self {
                Self::parse(json.as_str().unwrap_or(""))
            }
        }

        impl From<$name> for Value {
            fn from(value: $name) -> Self {
                value.as_str().into()
            }
        }
    )*};
}

string_enums! {
    /// The kind of addresses in an EndpointSlice.
    AddressType { IPv4, IPv6, FQDN }
    /// The phase of a PersistentVolumeClaim.
    ClaimPhase { Pending, Bound, Lost }
    /// How a Job counts its completions.
    CompletionMode { NonIndexed, Indexed }
    /// What a CronJob does while its previous Job runs.
    ConcurrencyPolicy { Allow, Forbid, Replace }
    /// The status of a condition.
    ConditionStatus { True, False, Unknown }
    /// What happens to a request if a webhook or an expression fails.
    FailurePolicy { Fail, Ignore }
    /// Whether a rule also matches other versions of its resources.
    MatchPolicy { Exact, Equivalent }
    /// The kind of a node's address.
    NodeAddressType { Hostname, InternalIP, ExternalIP, InternalDNS, ExternalDNS }
    /// What a binding does if it finds no parameters.
    ParameterNotFoundAction { Allow, Deny }
    /// What the expression of a mutating policy returns.
    PatchType { ApplyConfiguration, JSONPatch }
    /// Whether a StatefulSet changes its pods one at a time.
    PodManagementPolicy { OrderedReady, Parallel }
    /// The phase of a pod.
    PodPhase { Pending, Running, Succeeded, Failed, Unknown }
    /// What happens to a volume when its claim is deleted.
    ReclaimPolicy { Retain, Delete, Recycle }
    /// Whether a mutating webhook or policy runs again after a later change.
    ReinvocationPolicy { Never, IfNeeded }
    /// When a container that has exited starts again.
    RestartPolicy { Always, OnFailure, Never }
    /// How a Service is exposed.
    ServiceType { ClusterIP, NodePort, LoadBalancer, ExternalName }
    /// Whether calling a webhook changes anything outside the request.
    SideEffectClass { None, NoneOnDryRun }
    /// What a taint does to pods that do not tolerate it.
    TaintEffect { NoSchedule, PreferNoSchedule, NoExecute }
    /// Whether a Service's traffic may go to other nodes.
    TrafficPolicy { Cluster, Local }
    /// How a Deployment, DaemonSet or StatefulSet replaces its pods.
    UpdateStrategyType { RollingUpdate, Recreate, OnDelete }
    /// The phase of a PersistentVolume.
    VolumePhase { Pending, Available, Bound, Released, Failed }
}

impl PodPhase {
    /// Whether the pod has finished. Its phase then never changes again.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }
}

impl ConditionStatus {
    pub fn is_true(self) -> bool {
        self == Self::True
    }
}

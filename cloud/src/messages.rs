//! The messages of `rutter.cloud.v1`. `cloud.proto` defines the same messages for providers in
//! other languages.
use std::collections::BTreeMap;

/// What a cloud offers.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Cloud {
    /// The provider's name, a DNS label. A Node's `providerID` is `NAME://INSTANCE-ID`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Whether it has load balancers. If not, the built-in load balancer stays in use.
    #[prost(bool, tag = "2")]
    pub load_balancers: bool,
    /// The kinds of machines that Rutter may add.
    #[prost(message, repeated, tag = "3")]
    pub groups: Vec<Group>,
}

/// Equal machines in one zone, which Rutter adds and removes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Group {
    /// A DNS label of at most 40 characters. The names of its nodes start with it.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, optional, tag = "2")]
    pub placement: Option<Placement>,
    /// What a node offers to pods, as quantities: `cpu`, `memory`, `pods` and others.
    #[prost(btree_map = "string, string", tag = "3")]
    pub allocatable: BTreeMap<String, String>,
    /// The labels of a node beyond those of its placement and its name. It includes those that
    /// the agent sets, such as `kubernetes.io/os` and `kubernetes.io/arch`.
    #[prost(btree_map = "string, string", tag = "4")]
    pub labels: BTreeMap<String, String>,
    /// The most machines that Rutter may add.
    #[prost(uint32, tag = "5")]
    pub nodes_max: u32,
    /// For how long a node is idle before it is removed. Zero means 600.
    #[prost(uint32, tag = "6")]
    pub idle_seconds: u32,
}

/// Where a machine is, and of which type. Each value is that of a label, and may be empty.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Placement {
    #[prost(string, tag = "1")]
    pub region: String,
    #[prost(string, tag = "2")]
    pub zone: String,
    #[prost(string, tag = "3")]
    pub instance_type: String,
}

/// A machine.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Instance {
    /// It is never used for another machine.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The name under which its agent registers.
    #[prost(string, tag = "2")]
    pub node_name: String,
    /// The group in which `CreateInstance` made it. It is empty for any other machine.
    #[prost(string, tag = "3")]
    pub group: String,
    /// Whether it is powered off.
    #[prost(bool, tag = "4")]
    pub stopped: bool,
    #[prost(message, optional, tag = "5")]
    pub placement: Option<Placement>,
    /// The IP addresses by which clients outside the cloud reach it.
    #[prost(string, repeated, tag = "6")]
    pub external_addresses: Vec<String>,
    /// When it was created, in milliseconds since 1970. Of two machines with one node name, the
    /// later one has replaced the other.
    #[prost(uint64, tag = "7")]
    pub created_millis: u64,
}

/// A request for a machine, which runs `rutter node --name NODE_NAME --join MEMBERS`.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct NewInstance {
    #[prost(string, tag = "1")]
    pub node_name: String,
    #[prost(string, tag = "2")]
    pub group: String,
    /// The link addresses of the members, as `host:port`.
    #[prost(string, repeated, tag = "3")]
    pub members: Vec<String>,
    /// A secret join token for one node.
    #[prost(string, tag = "4")]
    pub token: String,
}

/// The load balancer that a Service needs.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LoadBalancerSpec {
    #[prost(string, tag = "1")]
    pub service_uid: String,
    /// `NAMESPACE/NAME`, for people.
    #[prost(string, tag = "2")]
    pub service_name: String,
    #[prost(message, repeated, tag = "3")]
    pub ports: Vec<Port>,
    /// The nodes that receive the traffic.
    #[prost(message, repeated, tag = "4")]
    pub targets: Vec<Target>,
    /// If it is not zero, a target gets traffic only while HTTP GET `/healthz` succeeds on it.
    #[prost(uint32, tag = "5")]
    pub health_check_port: u32,
    /// The CIDRs of the clients that may connect. An empty list allows all.
    #[prost(string, repeated, tag = "6")]
    pub source_ranges: Vec<String>,
    /// A hash of the other fields, which the provider stores and returns.
    #[prost(string, tag = "7")]
    pub digest: String,
}

/// A port of a load balancer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Port {
    /// `TCP`, `UDP` or `SCTP`.
    #[prost(string, tag = "1")]
    pub protocol: String,
    #[prost(uint32, tag = "2")]
    pub port: u32,
    /// The port on each target.
    #[prost(uint32, tag = "3")]
    pub node_port: u32,
}

/// A node behind a load balancer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Target {
    #[prost(string, tag = "1")]
    pub instance_id: String,
    /// The node's `InternalIP`.
    #[prost(string, tag = "2")]
    pub address: String,
}

/// A load balancer that exists.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LoadBalancer {
    #[prost(string, tag = "1")]
    pub service_uid: String,
    /// Its IP addresses or host names. The list is empty while it is being set up.
    #[prost(string, repeated, tag = "2")]
    pub addresses: Vec<String>,
    /// The digest of the last [`LoadBalancerSpec`].
    #[prost(string, tag = "3")]
    pub digest: String,
}

impl std::fmt::Debug for NewInstance {
    /// Leaves out the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NewInstance({} in {})", self.node_name, self.group)
    }
}

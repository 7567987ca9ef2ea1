//! The messages of `rutter.cloud.v1`. `cloud.proto` defines the same messages for providers in
//! other languages.
use std::collections::BTreeMap;

grpc::protobuf_messages! {
    /// What a cloud offers.
    struct Cloud {
        /// The provider's name, a DNS label. A Node's `providerID` is `NAME://INSTANCE-ID`.
        #[1, string] name: String,
        /// Whether it has load balancers. If not, the built-in load balancer stays in use.
        #[2, bool] load_balancers: bool,
        /// The kinds of machines that Rutter may add.
        #[3, message, repeated] groups: Vec<Group>,
    }

    /// Equal machines in one zone, which Rutter adds and removes.
    struct Group {
        /// A DNS label of at most 40 characters. The names of its nodes start with it.
        #[1, string] name: String,
        #[2, message, optional] placement: Option<Placement>,
        /// What a node offers to pods, as quantities: `cpu`, `memory`, `pods` and others.
        #[3, btree_map = "string, string"] allocatable: BTreeMap<String, String>,
        /// The labels of a node beyond those of its placement and its name. It includes those that
        /// the agent sets, such as `kubernetes.io/os` and `kubernetes.io/arch`.
        #[4, btree_map = "string, string"] labels: BTreeMap<String, String>,
        /// The most machines that Rutter may add.
        #[5, uint32] nodes_max: u32,
        /// For how long a node is idle before it is removed. Zero means 600.
        #[6, uint32] idle_seconds: u32,
    }

    /// Where a machine is, and of which type. Each value is that of a label, and may be empty.
    struct Placement {
        #[1, string] region: String,
        #[2, string] zone: String,
        #[3, string] instance_type: String,
    }

    /// A machine.
    struct Instance {
        /// It is never used for another machine.
        #[1, string] id: String,
        /// The name under which its agent registers.
        #[2, string] node_name: String,
        /// The group in which `CreateInstance` made it. It is empty for any other machine.
        #[3, string] group: String,
        /// Whether it is powered off.
        #[4, bool] stopped: bool,
        #[5, message, optional] placement: Option<Placement>,
        /// The IP addresses by which clients outside the cloud reach it.
        #[6, string, repeated] external_addresses: Vec<String>,
        /// When it was created, in milliseconds since 1970. Of two machines with one node name, the
        /// later one has replaced the other.
        #[7, uint64] created_millis: u64,
    }

    /// A request for a machine, which runs `rutter node --name NODE_NAME --join MEMBERS`.
    #[prost(skip_debug)]
    struct NewInstance {
        #[1, string] node_name: String,
        #[2, string] group: String,
        /// The link addresses of the members, as `host:port`.
        #[3, string, repeated] members: Vec<String>,
        /// A secret join token for one node.
        #[4, string] token: String,
    }

    /// The load balancer that a Service needs.
    struct LoadBalancerSpec {
        #[1, string] service_uid: String,
        /// `NAMESPACE/NAME`, for people.
        #[2, string] service_name: String,
        #[3, message, repeated] ports: Vec<Port>,
        /// The nodes that receive the traffic.
        #[4, message, repeated] targets: Vec<Target>,
        /// If it is not zero, a target gets traffic only while HTTP GET `/healthz` succeeds on it.
        #[5, uint32] health_check_port: u32,
        /// The CIDRs of the clients that may connect. An empty list allows all.
        #[6, string, repeated] source_ranges: Vec<String>,
        /// A hash of the other fields, which the provider stores and returns.
        #[7, string] digest: String,
    }

    /// A port of a load balancer.
    struct Port {
        /// `TCP`, `UDP` or `SCTP`.
        #[1, string] protocol: String,
        #[2, uint32] port: u32,
        /// The port on each target.
        #[3, uint32] node_port: u32,
    }

    /// A node behind a load balancer.
    struct Target {
        #[1, string] instance_id: String,
        /// The node's `InternalIP`.
        #[2, string] address: String,
    }

    /// A load balancer that exists.
    struct LoadBalancer {
        #[1, string] service_uid: String,
        /// Its IP addresses or host names. The list is empty while it is being set up.
        #[2, string, repeated] addresses: Vec<String>,
        /// The digest of the last [`LoadBalancerSpec`].
        #[3, string] digest: String,
    }
}

impl std::fmt::Debug for NewInstance {
    /// Leaves out the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NewInstance({} in {})", self.node_name, self.group)
    }
}

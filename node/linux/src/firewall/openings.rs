//! The packets that a node or a member needs a firewall to admit, in terms of no particular one.
use api::pod_range::Cidr;
use ipnet::IpNet;
use model::ip_family::IpFamily;
use node::service_proxy::table::Protocol;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// All that one process needs. The default needs nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Openings {
    /// The addresses of the cluster's other machines.
    pub machines: BTreeSet<IpAddr>,
    pub for_machines: BTreeSet<Port>,
    pub for_anybody: BTreeSet<Port>,
    /// One for each IP family of a node's pods.
    pub pods: Vec<PodOpenings>,
}

impl Openings {
    /// The machines of one family. Adjacent addresses form one range, and so need only one rule.
    pub(super) fn machine_ranges(&self, family: IpFamily) -> Vec<IpNet> {
        let machines = self.machines.iter().filter(|ip| family.has(**ip) && !ip.is_loopback());
        IpNet::aggregate(&machines.map(|ip| IpNet::from(*ip)).collect())
    }
}

/// A port of this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    pub protocol: Protocol,
    pub number: u16,
    /// `None` for all addresses.
    pub address: Option<IpAddr>,
}

impl Port {
    /// The port of a socket that is bound to `address`.
    #[must_use]
    pub fn bound(protocol: Protocol, address: SocketAddr) -> Self {
        let ip = address.ip();
        Self { protocol, number: address.port(), address: (!ip.is_unspecified()).then_some(ip) }
    }

    pub(super) fn is_in(&self, family: IpFamily) -> bool {
        self.address.is_none_or(|ip| family.has(ip))
    }
}

/// What the pods of a node need in one IP family. They may send to any other machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodOpenings {
    /// The node's pod CIDR.
    pub(crate) range: Cidr,
    /// `None` if CNI plug-ins choose the link, so that only `range` identifies the pods.
    pub(crate) bridge: Option<String>,
    /// The link from which the packets of other machines' pods arrive, if there is a tunnel.
    pub(crate) tunnel: Option<String>,
    /// Without a tunnel, the pod CIDRs of the other nodes.
    pub(crate) other_pods: Vec<IpNet>,
    /// The ranges of the cluster IPs, which are not for strangers.
    pub(crate) services: Vec<Cidr>,
    /// The networks whose hosts may use the node as a router.
    pub(crate) routed: Vec<Cidr>,
    /// The ports of this machine that pods call without a Service.
    pub(crate) ports: BTreeSet<Port>,
}

/// A port at which a Service awaits clients from outside the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PublicPort {
    /// `<namespace>/<name>`.
    pub(crate) service: String,
    pub(crate) family: IpFamily,
    pub(crate) protocol: Protocol,
    pub(crate) number: u16,
    /// Whether the kernel translates the destination. Otherwise the agent listens on the port.
    pub(crate) is_translated: bool,
}

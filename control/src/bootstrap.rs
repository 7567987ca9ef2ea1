//! The leader's bootstrap task: creates missing default objects and roles, publishes the CA
//! certificate, and keeps the endpoints of the Service `kubernetes` in line with the members.
//!
//! Each round compares the view with what should exist, and writes the difference, so a failed
//! write or a change of leader needs no repair.
mod api_addresses;
pub(crate) mod network;
pub(crate) mod parts;

use crate::authority::CurrentAuthority;
use crate::limits::{SERVICE_REPORTS_WAIT, SETUP_RETRY_PAUSE, WITHDRAWAL_TIMEOUT};
use api::cluster_network::ClusterNetwork;
use api::kinds::core::service::cluster_ips::{
    DEFAULT_NAME, LINK_ADDRESSES, MEMBER_LOOPBACK, MEMBERS_MANAGER,
};
use api::kinds::core::service::node_ports::LINK_PORTS;
use api::typed::core_v1::{ConfigMap, Endpoints, Namespace, Node, Service};
use api::typed::discovery_v1::EndpointSlice;
use api::typed::networking_v1::ServiceCIDR;
use api_addresses::Resolver;
use apiserver::server::ApiServer;
use apiserver::state::accesses::{SERVING_MEMBERS, serving_members};
use consensus::{Leader, Member};
use model::command::{Change, Command, CommandId, Condition, Write};
use model::injected_bugs::{Bug, injected};
use model::revision::Revision;
use pki::authority::Lineage;
use reconciler::MEMBER_ACTOR;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use store::view::View;

/// The name of the API's Service, EndpointSlice and Endpoints.
const API: &str = "kubernetes";
const NAMESPACE: &str = "default";
const MANAGER_LABEL: &str = MEMBERS_MANAGER.0;
const MANAGER: &str = MEMBERS_MANAGER.1;
/// Prevents mirroring of Endpoints that already have slices.
const SKIP_MIRROR: &str = "endpointslice.kubernetes.io/skip-mirror";

/// Takes a member that is about to stop out of the Service `kubernetes`, unless it is the last.
pub(crate) async fn withdraw(member: &Member) {
    member.withdraw();
    let removed = async {
        let mut view = member.view();
        let must_leave = |ids: BTreeSet<u64>| ids.len() > 1 && ids.contains(&member.id());
        while member.unhealthy_reason().is_none() && must_leave(serving_members(&view)) {
            view = member.reached(Revision(view.revision().0 + 1)).await;
        }
    };
    // Without a majority, nothing can be changed.
    rt::timeout(WITHDRAWAL_TIMEOUT, removed).await;
}

pub(crate) struct ClusterBootstrap {
    pub(crate) member: Member,
    pub(crate) api: ApiServer,
    /// This member's ID and bound API address. The configured port may be 0.
    pub(crate) own: (u64, SocketAddr),
    pub(crate) authority: CurrentAuthority,
}

impl ClusterBootstrap {
    /// Keeps the initial objects and the Service `kubernetes` during one term.
    pub(crate) async fn lead(&self, leader: Leader) {
        let mut has_default_policy = false;
        // The ConfigMaps with authorities, and the lineage, when they were last checked.
        let mut checked = None;
        let mut resolver = Resolver::default();
        let elected = rt::now();
        while leader.is_current() {
            // The next round repeats a failed write.
            parts::ensure(&self.member, &self.member.view(), &[]).await;
            if !has_default_policy {
                match apiserver::bootstrap::ensure_default_policy(&self.api).await {
                    Ok(()) => has_default_policy = true,
                    Err(error) => tracing::warn!(
                        %error,
                        "cannot reconcile the default RBAC roles and bindings, will retry"
                    ),
                }
            }
            self.create_initial_objects().await;
            self.restore_authorities(&mut checked).await;
            self.update_endpoints(&leader, elected, &mut resolver).await;
            rt::sleep(SETUP_RETRY_PAUSE).await;
        }
    }

    /// Creates the objects of a new cluster and publishes its CA, unless they exist.
    async fn create_initial_objects(&self) {
        let view = self.member.view();
        let exists = |resource: &str, namespace: &str, name: &str| {
            view.get(resource, namespace, name).is_some()
        };
        if exists(Service::RESOURCE, NAMESPACE, API)
            && exists(ServiceCIDR::RESOURCE, "", DEFAULT_NAME)
            && exists(ConfigMap::RESOURCE, "kube-system", "cluster-ca")
        {
            return;
        }
        let pem = self.authority.get().published_pem();
        let made = match apiserver::bootstrap::bootstrap(&self.api, self.own.1.port()).await {
            Ok(()) => apiserver::bootstrap::publish_authority(&self.api, &pem).await,
            refused => refused,
        };
        if let Err(error) = made {
            tracing::warn!(%error, "cannot create the cluster's initial objects, will retry");
        }
    }

    /// Keeps the ConfigMaps with authorities in line with the CA. Also adds the keys that a cluster
    /// of an older version lacks.
    async fn restore_authorities(&self, checked: &mut Option<([Option<Revision>; 2], Lineage)>) {
        use apiserver::bootstrap::{
            cluster_authority, ensure_cluster_authority, ensure_extension_authentication,
            extension_authentication,
        };
        let view = self.member.view();
        let authority = self.authority.get();
        let keys = [extension_authentication(), cluster_authority()];
        let lineage = authority.lineage();
        let revisions = keys.each_ref().map(|key| view.get_key(key).map(|map| map.revision));
        let has_namespace = view.get(Namespace::RESOURCE, "", &keys[0].namespace).is_some();
        let is_checked =
            checked.as_ref().is_some_and(|old| old.0 == revisions && old.1 == *lineage);
        if !has_namespace || revisions[0].is_some() && is_checked {
            return;
        }

        let pem = authority.published_pem();
        let mut restored = ensure_extension_authentication(&self.api, &pem).await;
        if *lineage != Lineage::default() {
            restored = restored.and(ensure_cluster_authority(&self.api, &pem).await);
        }
        match restored {
            Ok(()) => *checked = Some((revisions, lineage.clone())),
            Err(error) => tracing::warn!(%error, "cannot publish the authorities, will retry"),
        }
    }

    /// Updates the EndpointSlices and Endpoints of the Service `kubernetes` from the membership.
    /// Only the members that serve are ready. `elected` is the time at which this member began to
    /// lead.
    async fn update_endpoints(
        &self,
        leader: &Leader,
        elected: rt::Instant,
        resolver: &mut Resolver,
    ) {
        // 1. Find the members that serve. A new leader has not heard from the others yet, so at
        //    first it believes the stored list, instead of taking them all out of the Service.
        let is_new = rt::now().since(elected) < SERVICE_REPORTS_WAIT;
        let assumed = if is_new { serving_members(&leader.view()) } else { BTreeSet::new() };
        let mut serving = leader.serving_members(assumed);
        let members = self.member.members();
        // Raft still sends heartbeats to a member whose removal is not committed.
        serving.retain(|id| {
            let is_member = members.iter().any(|entry| entry.info.id == *id);
            model::mark!("removed-member-still-answers", if !is_member);
            is_member || injected(Bug::RemovedMemberListed)
        });

        // 2. Resolve the members' addresses, because an endpoint needs an IP address and a real
        //    port. A member that was configured with port 0 knows only its own bound port: `own` is
        //    this member's id and bound address.
        let family = ClusterNetwork::read(&*leader.view()).families().primary();
        let mut addresses = Vec::new();
        for entry in &members {
            for mut address in resolver.addresses(&entry.info, family).await {
                if entry.info.id == self.own.0 && address.port() == 0 {
                    address.set_port(self.own.1.port());
                }
                addresses.push((address, serving.contains(&entry.info.id)));
            }
        }

        // 3. Compute the writes. Controllers and nodes cannot read Raft's membership, so
        //    annotations carry the link ports and addresses.
        let view = self.member.view();
        let link_ports: BTreeSet<&str> =
            members.iter().filter_map(|entry| Some(entry.info.link.rsplit_once(':')?.1)).collect();
        let annotations = json!({
            LINK_PORTS: Vec::from_iter(link_ports).join(","),
            SERVING_MEMBERS: Vec::from_iter(serving.iter().map(u64::to_string)).join(","),
        });
        let links: Vec<&str> = members.iter().map(|entry| entry.info.link.as_str()).collect();
        // A pod in a container has its own loopback interface, so `for_pods` replaces 127.0.0.1.
        let addresses =
            addresses.into_iter().map(|(address, ready)| (for_pods(&view, address), ready));
        let writes = reconcile(&view, &slices(addresses, &links.join(",")), &annotations);
        if writes.is_empty() {
            return;
        }

        // 4. Submit them in this leader's term, because only the leader knows which members serve.
        let command = Command {
            id: CommandId(rt::unique()),
            actor: MEMBER_ACTOR.into(),
            agent: "members".into(),
            cause: Revision(0),
            read: view.revision(),
            read_index: view.index(),
            note: "update the API server endpoints".into(),
            writes,
        };
        if let Err(error) = leader.submit(command).await {
            tracing::debug!(
                %error, "cannot update the endpoints of the Service kubernetes, will retry"
            );
        }
    }
}

/// The address at which pods reach a member. A pod has a loopback interface of its own, unless it
/// runs as a plain process.
fn for_pods(view: &View, address: SocketAddr) -> SocketAddr {
    if address.ip() == Ipv4Addr::LOCALHOST && runs_containers(view) {
        SocketAddr::new(MEMBER_LOOPBACK, address.port())
    } else {
        address
    }
}

/// Whether any node runs its pods as containers, and not as plain processes.
fn runs_containers(view: &View) -> bool {
    let runtime = Node::FIELD.status().node_info().container_runtime_version();
    view.list(Node::RESOURCE, None).any(|node| {
        runtime.decode(node).as_str().is_some_and(|name| !name.starts_with("process://"))
    })
}

/// One EndpointSlice for each address family and port. The first has the Service's name. `links` is
/// the value of `LINK_ADDRESSES`. Each address comes with its readiness.
fn slices(
    addresses: impl Iterator<Item = (SocketAddr, bool)>,
    links: &str,
) -> BTreeMap<String, Value> {
    let mut ports: BTreeMap<(bool, u16), BTreeMap<IpAddr, bool>> = BTreeMap::new();
    for (address, ready) in
        addresses.filter(|(address, _)| address.port() != 0 && !address.ip().is_unspecified())
    {
        let slice = ports.entry((address.is_ipv6(), address.port())).or_default();
        // A replacement may have the address of its predecessor.
        *slice.entry(address.ip()).or_default() |= ready;
    }
    let mut slices = BTreeMap::new();
    for ((six, port), addresses) in ports {
        let family = if six { "IPv6" } else { "IPv4" };
        let name = if slices.is_empty() {
            API.to_owned()
        } else {
            format!("{API}-{}-{port}", family.to_lowercase())
        };
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": family,
            "metadata": {"name": name, "namespace": NAMESPACE,
                "annotations": {LINK_ADDRESSES: links},
                "labels": {"kubernetes.io/service-name": API, MANAGER_LABEL: MANAGER}},
            "endpoints": addresses.into_iter().map(endpoint).collect::<Vec<_>>(),
            "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
        });
        slices.insert(name, slice);
    }
    slices
}

/// Builds one endpoint of an EndpointSlice.
fn endpoint((address, ready): (IpAddr, bool)) -> Value {
    json!({"addresses": [address.to_string()], "conditions": {"ready": ready}})
}

/// The equivalent Endpoints object, for clients that do not read EndpointSlices.
fn endpoints(slices: &BTreeMap<String, Value>, annotations: &Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Endpoints",
        "metadata": {"name": API, "namespace": NAMESPACE, "labels": {SKIP_MIRROR: "true"},
            "annotations": annotations},
        "subsets": slices.values().map(subset).collect::<Vec<_>>(),
    })
}

/// Converts an EndpointSlice to a subset of an Endpoints object.
fn subset(slice: &Value) -> Value {
    let slice = EndpointSlice::new(slice);
    let mut subset = json!({"ports": slice.ports().json()});
    for (field, ready) in [("addresses", true), ("notReadyAddresses", false)] {
        let endpoints = slice.endpoints().iter();
        let addresses: Vec<Value> = endpoints
            .filter(|endpoint| endpoint.conditions().ready() == Some(ready))
            .map(|endpoint| json!({"ip": endpoint.addresses().first()}))
            .collect();
        if !addresses.is_empty() {
            subset[field] = addresses.into();
        }
    }
    subset
}

/// The writes that update the slices and the Endpoints. If no address is known, nothing changes.
fn reconcile(view: &View, wanted: &BTreeMap<String, Value>, annotations: &Value) -> Vec<Write> {
    if wanted.is_empty() || view.get(Namespace::RESOURCE, "", NAMESPACE).is_none() {
        return Vec::new();
    }
    let mut writes: Vec<Write> = wanted
        .iter()
        .filter_map(|(name, slice)| put(view, EndpointSlice::RESOURCE, name, slice))
        .collect();
    writes.extend(put(view, Endpoints::RESOURCE, API, &endpoints(wanted, annotations)));
    writes.extend(target_port(view, wanted));
    let ours = view
        .list(EndpointSlice::RESOURCE, Some(NAMESPACE))
        .filter(|slice| slice.facet.label(MANAGER_LABEL) == Some(MANAGER));
    for slice in ours.filter(|slice| !wanted.contains_key(&*slice.key.name)) {
        let condition = Condition::Revision(slice.revision);
        writes.push(Write { key: slice.key.clone(), condition, change: Change::Delete });
    }
    writes
}

/// The write that makes the Service's `targetPort` one on which a member listens.
fn target_port(view: &View, slices: &BTreeMap<String, Value>) -> Option<Write> {
    let port = |slice| EndpointSlice::new(slice).ports().first()?.port();
    let stored = view.get(Service::RESOURCE, NAMESPACE, API)?;
    let mut ports = Service::FIELD.spec().ports().decode(stored);
    let target = ports.get_mut(0)?.get_mut("targetPort")?;
    if slices.values().any(|slice| json!(port(slice)) == *target) {
        return None;
    }
    *target = json!(port(slices.get(API)?)?);
    let mut service = stored.value();
    Service::FIELD.spec().ports().set(&mut service, ports);
    put(view, Service::RESOURCE, API, &service)
}

/// The write that sets the object to `value`; `None` if it is up to date.
fn put(view: &View, resource: &str, name: &str, value: &Value) -> Option<Write> {
    let write = match view.get(resource, NAMESPACE, name) {
        None => api::writes::create(resource, value).map(Some),
        Some(known) => api::writes::update_if_changed(known, value),
    };
    write.unwrap_or_else(|error| {
        tracing::warn!(
            resource, name, %error,
            "cannot publish the members' addresses; pods keep the previous ones"
        );
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::object::key::Key;

    async fn write(member: &Member, writes: Vec<Write>) {
        member.submit(store::testing::command(rt::unique(), writes)).await.expect("it is written");
    }

    fn at(addresses: &[&str]) -> BTreeMap<String, Value> {
        slices(addresses.iter().map(|address| (address.parse().expect("an address"), true)), "")
    }

    #[tokio::test]
    async fn a_loopback_address_is_replaced_once_a_node_runs_containers() {
        let member = Member::standalone();
        for (name, runtime, expected) in
            [("n1", "process://1", "127.0.0.1:6444"), ("n2", "oci://1", "10.96.255.255:6444")]
        {
            let node = json!({
                "apiVersion": "v1", "kind": "Node",
                "metadata": {"name": name},
                "status": {"nodeInfo": {"containerRuntimeVersion": runtime}},
            });
            let change = Change::Put(api::kinds::body("nodes", &node).expect("a body"));
            let key = Key::new("nodes", "", name);
            write(&member, vec![Write { key, condition: Condition::Absent, change }]).await;
            let published = |address: &str| {
                for_pods(&member.view(), address.parse().expect("an address")).to_string()
            };
            assert_eq!(published("127.0.0.1:6444"), expected);
            assert_eq!(published("192.0.2.1:6444"), "192.0.2.1:6444");
        }
    }

    #[tokio::test]
    async fn slices_follow_the_members() {
        let member = Member::standalone();
        let reconcile = |view: &View, wanted: &BTreeMap<String, Value>| {
            reconcile(view, wanted, &json!({LINK_PORTS: "6543,6544"}))
        };
        assert!(
            reconcile(&member.view(), &at(&["10.0.0.1:6443"])).is_empty(),
            "there is no namespace yet"
        );
        let namespace =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}});
        let change = Change::Put(api::kinds::body("namespaces", &namespace).expect("a body"));
        write(
            &member,
            vec![Write {
                key: Key::new("namespaces", "", "default"),
                condition: Condition::Absent,
                change,
            }],
        )
        .await;
        let lists = [
            vec!["10.0.0.2:6443", "10.0.0.1:6443", "0.0.0.0:6443", "10.0.0.3:0"],
            vec!["10.0.0.1:6443", "10.0.0.1:7443", "[::1]:6443"],
            vec!["10.0.0.3:6443"],
        ];
        let want = [
            vec![("kubernetes", "10.0.0.1 10.0.0.2", 6443)],
            vec![
                ("kubernetes", "10.0.0.1", 6443),
                ("kubernetes-ipv4-7443", "10.0.0.1", 7443),
                ("kubernetes-ipv6-6443", "::1", 6443),
            ],
            vec![("kubernetes", "10.0.0.3", 6443)],
        ];
        for (list, want) in lists.iter().zip(want) {
            write(&member, reconcile(&member.view(), &at(list))).await;
            let view = member.view();
            assert!(reconcile(&view, &at(list)).is_empty(), "nothing is written twice");
            let shown = view.list(EndpointSlice::RESOURCE, None).map(|slice| {
                let value = slice.value();
                let endpoints = value["endpoints"].as_array().expect("a list").iter();
                let addresses: Vec<&str> =
                    endpoints.filter_map(|one| one["addresses"][0].as_str()).collect();
                (
                    slice.key.name.to_string(),
                    addresses.join(" "),
                    value["ports"][0]["port"].as_i64().expect("a port"),
                )
            });
            let want: Vec<_> = want
                .into_iter()
                .map(|(name, at, port)| (name.to_owned(), at.to_owned(), port))
                .collect();
            assert_eq!(shown.collect::<Vec<_>>(), want);
            let endpoints =
                view.get(Endpoints::RESOURCE, NAMESPACE, API).expect("Endpoints").value();
            assert_eq!(endpoints["metadata"]["labels"], json!({SKIP_MIRROR: "true"}));
            assert_eq!(endpoints["metadata"]["annotations"][LINK_PORTS], "6543,6544");
            let subsets = endpoints["subsets"].as_array().expect("a list").iter();
            let actual: Vec<_> = subsets
                .map(|subset| {
                    let addresses = subset["addresses"].as_array().expect("a list").iter();
                    let addresses: Vec<&str> =
                        addresses.filter_map(|one| one["ip"].as_str()).collect();
                    (addresses.join(" "), subset["ports"][0]["port"].as_i64().expect("a port"))
                })
                .collect();
            assert_eq!(
                actual,
                want.into_iter().map(|(_, at, port)| (at, port)).collect::<Vec<_>>()
            );
        }
        assert!(
            reconcile(&member.view(), &at(&[])).is_empty(),
            "without addresses nothing changes"
        );
    }
}

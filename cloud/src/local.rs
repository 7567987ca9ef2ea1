//! `rutter cloud local`: the example of a cloud provider. Each call reads or changes the records of
//! `state.rs`, where another provider would call its vendor's API.
//!
//! A machine is a `rutter node` process, with its data in `nodes/NAME` and its log in
//! `nodes/NAME.log`. The records are in `cloud/state.json`. If the provider is killed, the agents
//! and proxies stop and the pods keep running. They come back with the same IDs and addresses. The
//! `--nodes` of `rutter up` alternate between the zones, and a removed one is added again when the
//! cluster resumes.
//!
//! Every machine has the address of the host, and reports all its resources. The machines share
//! their node ports and health check ports, which the first by name opens. If that one is added or
//! stopped, these ports may be closed for up to 30 s.
mod proxies;
pub mod state;

use crate::messages::{Cloud, Instance, LoadBalancer, LoadBalancerSpec, NewInstance, Placement};
use crate::provider::{CloudError, CloudProvider, Reply};
use proxies::Proxies;
use state::{Balancer, CloudDir, LocalError, LocalMachine, Power, ZONES};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::sync::Mutex;

/// How often a deletion checks whether its machine has gone.
const POLL: Duration = Duration::from_millis(100);

/// The provider. Its program starts and stops the machines that the records name.
pub struct LocalCloud {
    dir: CloudDir,
    offer: Cloud,
    /// The lock also keeps the records of the load balancers in step with their ports.
    proxies: Mutex<Proxies>,
}

impl LocalCloud {
    /// Opens the ports of the recorded load balancers. `offer` is the answer to `describe`.
    ///
    /// # Errors
    /// If the records cannot be read.
    pub fn open(dir: CloudDir, offer: Cloud) -> Result<Self, LocalError> {
        let mut proxies = Proxies::default();
        for balancer in dir.read()?.balancers {
            match proxies.bind(&balancer) {
                Ok(bound) => proxies.serve(&balancer, bound),
                Err(error) => {
                    tracing::warn!(%error, "a load balancer is down, the cluster will retry")
                }
            }
        }
        Ok(Self { dir, offer, proxies: Mutex::new(proxies) })
    }
}

impl CloudProvider for LocalCloud {
    fn describe<'a>(&'a self, _: &'a str) -> Reply<'a, Cloud> {
        Box::pin(async { Ok(self.offer.clone()) })
    }

    fn list_instances<'a>(&'a self, cluster: &'a str) -> Reply<'a, Vec<Instance>> {
        Box::pin(async move {
            let machines = self.dir.read().map_err(failed)?.machines.into_iter();
            let own = machines.filter(|(_, machine)| machine.cluster == cluster);
            Ok(own.map(|(name, machine)| instance(name, machine)).collect())
        })
    }

    fn create_instance<'a>(&'a self, cluster: &'a str, new: NewInstance) -> Reply<'a, Instance> {
        Box::pin(async move {
            let Some(zone) = ZONES.into_iter().find(|zone| *zone == new.group) else {
                return Err(CloudError::Refused(format!("there is no group {:?}", new.group)));
            };
            let name = new.node_name.clone();
            let added = self.dir.edit(|state| state.add_machine(cluster, zone, new));
            let machine =
                added.map_err(failed)?.map_err(|error| CloudError::Refused(error.to_string()))?;
            Ok(instance(name, machine))
        })
    }

    fn delete_instance<'a>(&'a self, cluster: &'a str, id: &'a str) -> Reply<'a, ()> {
        let is_meant = move |machine: &LocalMachine| machine.cluster == cluster && machine.id == id;
        Box::pin(async move {
            let marked = self.dir.edit(|state| {
                for machine in state.machines.values_mut().filter(|machine| is_meant(machine)) {
                    if machine.group.is_none() {
                        return Err(CloudError::Refused(format!("machine {id} is in no group")));
                    }
                    machine.power = Power::Deleting;
                }
                Ok(())
            });
            marked.map_err(failed)??;
            while self.dir.read().map_err(failed)?.machines.values().any(is_meant) {
                rt::sleep(POLL).await;
            }
            Ok(())
        })
    }

    fn list_load_balancers<'a>(&'a self, cluster: &'a str) -> Reply<'a, Vec<LoadBalancer>> {
        Box::pin(async move {
            let proxies = self.proxies.lock().await;
            let balancers = self.dir.read().map_err(failed)?.balancers.into_iter();
            let own = balancers.filter(|balancer| balancer.cluster == cluster);
            Ok(own.map(|balancer| load_balancer(balancer, &proxies)).collect())
        })
    }

    fn ensure_load_balancer<'a>(
        &'a self,
        cluster: &'a str,
        spec: LoadBalancerSpec,
    ) -> Reply<'a, LoadBalancer> {
        Box::pin(async move {
            let mut proxies = self.proxies.lock().await;
            let saved = self.dir.edit(|state| {
                let uid = spec.service_uid.clone();
                let old = state.balancers.iter().find(|old| old.serves(cluster, &uid));
                let address = old.map_or_else(|| free_address(&state.balancers), |old| old.address);
                let balancer = parse(cluster, address, spec)?;
                // A refusal must have no effect, so the ports are bound first.
                let bound = proxies.bind(&balancer)?;
                state.balancers.retain(|old| !old.serves(cluster, &uid));
                state.balancers.push(balancer.clone());
                Ok((balancer, bound))
            });
            let (balancer, bound) = saved.map_err(failed)??;
            proxies.serve(&balancer, bound);
            Ok(load_balancer(balancer, &proxies))
        })
    }

    fn delete_load_balancer<'a>(&'a self, cluster: &'a str, service_uid: &'a str) -> Reply<'a, ()> {
        Box::pin(async move {
            let mut proxies = self.proxies.lock().await;
            let deleted = self.dir.edit(|state| {
                for old in state.balancers.extract_if(.., |old| old.serves(cluster, service_uid)) {
                    proxies.close(old.address);
                }
            });
            deleted.map_err(failed)
        })
    }
}

/// The placement of a machine in `zone`.
#[must_use]
pub fn placement(zone: &str) -> Placement {
    Placement { region: "local".into(), zone: zone.into(), instance_type: "host".into() }
}

fn instance(node_name: String, machine: LocalMachine) -> Instance {
    Instance {
        id: machine.id,
        node_name,
        group: machine.group.unwrap_or_default(),
        stopped: machine.power == Power::Stopped,
        placement: Some(placement(&machine.zone)),
        external_addresses: Vec::new(),
        created_millis: machine.created_millis,
    }
}

/// A balancer whose ports were taken at the start has no digest, so the cluster ensures it again.
fn load_balancer(balancer: Balancer, proxies: &Proxies) -> LoadBalancer {
    let is_serving = proxies.is_serving(&balancer);
    LoadBalancer {
        service_uid: balancer.service_uid,
        addresses: vec![balancer.address.to_string()],
        digest: if is_serving { balancer.digest } else { String::new() },
    }
}

/// A random address in 127.128.0.0/9, because other local clouds may share the host.
fn free_address(balancers: &[Balancer]) -> Ipv4Addr {
    loop {
        let [second, third, last, ..] = rt::random().to_le_bytes();
        let address = Ipv4Addr::new(127, second | 128, third, 1 + last % 254);
        if balancers.iter().all(|other| other.address != address) {
            return address;
        }
    }
}

fn parse(cluster: &str, address: Ipv4Addr, spec: LoadBalancerSpec) -> Result<Balancer, CloudError> {
    let invalid = |what: &str, value: &str| CloudError::Refused(format!("invalid {what} {value}"));
    let number = |port: u32| match u16::try_from(port) {
        Ok(0) | Err(_) => Err(invalid("port", &port.to_string())),
        Ok(port) => Ok(port),
    };
    if let Some(port) = spec.ports.iter().find(|port| port.protocol != "TCP") {
        let port = format!("{}/{}", port.port, port.protocol);
        return Err(CloudError::Refused(format!("the local cloud forwards only TCP, not {port}")));
    }
    if let Some(range) = spec.source_ranges.iter().find(|net| net.parse::<ipnet::IpNet>().is_err())
    {
        return Err(invalid("source range", range));
    }
    let ports = spec.ports.iter().map(|port| Ok((number(port.port)?, number(port.node_port)?)));
    // The machines have the address of the host.
    let targets = BTreeSet::from_iter(spec.targets.iter().map(|target| &target.address));
    let targets = targets.into_iter().map(|ip| ip.parse().map_err(|_| invalid("address", ip)));
    let health_check_port = Some(spec.health_check_port).filter(|port| *port != 0);
    Ok(Balancer {
        cluster: cluster.into(),
        address,
        node_ports: ports.collect::<Result<_, _>>()?,
        targets: targets.collect::<Result<_, _>>()?,
        health_check_port: health_check_port.map(number).transpose()?,
        service_uid: spec.service_uid,
        service_name: spec.service_name,
        digest: spec.digest,
        source_ranges: spec.source_ranges,
    })
}

fn failed(error: LocalError) -> CloudError {
    CloudError::Failed(error.to_string())
}

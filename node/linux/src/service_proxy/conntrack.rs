//! Finds stale UDP conntrack entries after a Service change and deletes them with `conntrack`. TCP
//! connections are never touched.
use crate::limits::SERVICE_FLOWS_CUT_MAX;
use node::service_proxy::table::{Endpoint, Protocol, ServicePort};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::Duration;

/// The timeout of one `conntrack` run.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A Service address (`None`: any local address) and port.
type Frontend = (Option<Ipv4Addr>, u16);

/// The `conntrack` arguments that delete the stale entries.
#[must_use]
pub(super) fn stale(before: &[ServicePort], after: &[ServicePort]) -> Vec<Vec<String>> {
    let (before, after) = (udp_endpoints(before), udp_endpoints(after));
    let mut cuts = BTreeSet::new();
    for (frontend, old) in &before {
        let now = after.get(frontend);
        for removed in old.iter().filter(|endpoint| !now.is_some_and(|now| now.contains(endpoint)))
        {
            cuts.insert((*frontend, Some(removed.ip)));
        }
    }
    // Flows that began before the Service had endpoints would keep bypassing the rules.
    cuts.extend(
        after
            .keys()
            .filter(|frontend| !before.contains_key(*frontend))
            .map(|frontend| (*frontend, None)),
    );
    cuts.into_iter()
        .take(SERVICE_FLOWS_CUT_MAX)
        .map(|(frontend, endpoint)| arguments(frontend, endpoint))
        .collect()
}

/// The endpoints of each UDP frontend that has any.
fn udp_endpoints(servers: &[ServicePort]) -> BTreeMap<Frontend, BTreeSet<Endpoint>> {
    let mut udp_endpoints: BTreeMap<Frontend, BTreeSet<Endpoint>> = BTreeMap::new();
    for service_port in servers.iter().filter(|service_port| {
        service_port.protocol == Protocol::Udp && !service_port.endpoints.is_empty()
    }) {
        let all = service_port
            .cluster_addresses
            .iter()
            .chain(&service_port.external_addresses)
            .chain(&service_port.balancer_addresses);
        let frontends = all
            .map(|ip| (Some(*ip), service_port.port))
            .chain(service_port.node_port.map(|port| (None, port)));
        for frontend in frontends {
            udp_endpoints
                .entry(frontend)
                .or_default()
                .extend(service_port.endpoints.iter().chain(&service_port.local_endpoints));
        }
    }
    udp_endpoints
}

fn arguments((ip, port): Frontend, endpoint: Option<Ipv4Addr>) -> Vec<String> {
    let mut args: Vec<String> = ["-D", "-p", "udp"].map(str::to_owned).to_vec();
    args.extend(["--orig-port-dst".into(), port.to_string()]);
    if let Some(ip) = ip {
        args.extend(["--orig-dst".into(), ip.to_string()]);
    }
    if let Some(endpoint) = endpoint {
        args.extend(["--dst-nat".into(), endpoint.to_string()]);
    }
    args
}

/// Deletes the entries. A failure is not an error, because idle entries expire.
pub(super) async fn delete_entries(stale: Vec<Vec<String>>) {
    for arguments in stale {
        let mut command = tokio::process::Command::new("conntrack");
        command
            .args(&arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true);
        match rt::timeout(TIMEOUT, command.status()).await {
            // The exit code is 1 if no entry matched.
            Some(Ok(_)) => {}
            Some(Err(error)) => {
                tracing::debug!(
                    %error, "cannot run conntrack: stale UDP flows remain until they expire"
                );
                return;
            }
            None => tracing::debug!(
                ?arguments,
                "conntrack timed out: stale UDP flows remain until they expire"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service_port(protocol: Protocol, endpoints: &[&str]) -> ServicePort {
        let endpoint = |ip: &&str| Endpoint { ip: ip.parse().expect("an address"), port: 5353 };
        ServicePort {
            service: "a/dns".into(),
            port_name: String::new(),
            protocol,
            port: 53,
            cluster_addresses: [Ipv4Addr::new(10, 96, 0, 10)].into(),
            external_addresses: BTreeSet::new(),
            balancer_addresses: BTreeSet::new(),
            node_port: Some(30053),
            sources: None,
            affinity: None,
            internal_policy: Default::default(),
            external_policy: Default::default(),
            endpoints: endpoints.iter().map(endpoint).collect(),
            local_endpoints: Vec::new(),
            health_check: None,
        }
    }

    #[test]
    fn flows_to_removed_endpoints_and_flows_older_than_the_rules_are_stale() {
        let args = |before: &[ServicePort], after: &[ServicePort]| -> Vec<String> {
            stale(before, after).into_iter().map(|args| args[3..].join(" ")).collect()
        };
        let (one, two) = (
            service_port(Protocol::Udp, &["10.1.0.1"]),
            service_port(Protocol::Udp, &["10.1.0.1", "10.1.0.2"]),
        );
        assert_eq!(args(&[], &[]), [""; 0]);
        let fresh = ["--orig-port-dst 30053", "--orig-port-dst 53 --orig-dst 10.96.0.10"];
        assert_eq!(args(&[], std::slice::from_ref(&one)), fresh);
        assert_eq!(args(&[service_port(Protocol::Udp, &[])], std::slice::from_ref(&one)), fresh);
        assert_eq!(args(std::slice::from_ref(&one), std::slice::from_ref(&two)), [""; 0]);
        let removed = [
            "--orig-port-dst 30053 --dst-nat 10.1.0.2",
            "--orig-port-dst 53 --orig-dst 10.96.0.10 --dst-nat 10.1.0.2",
        ];
        assert_eq!(args(&[two], &[one]), removed);
        assert_eq!(args(&[service_port(Protocol::Tcp, &["10.1.0.1"])], &[]), [""; 0]);
    }
}

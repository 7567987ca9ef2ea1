//! Turns the members' advertised API addresses into the IP addresses that endpoints need.
//!
//! A member's link address stands in if its name has never resolved, if the name resolves to a
//! loopback address, or if its API listens on 0.0.0.0 and advertises nothing.
use crate::limits::{RESOLVE_EVERY, RESOLVE_WAIT};
use crate::peers::addresses::{host, is_unspecified};
use consensus::MemberInfo;
use model::ip_family::IpFamily;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// Remembers what the members' host names resolve to.
#[derive(Default)]
pub(super) struct Resolver {
    /// The time of the next lookup of each name, and the result of the last successful one.
    names: BTreeMap<String, (rt::Instant, Vec<IpAddr>)>,
}

impl Resolver {
    /// The addresses of the member's API. If its host is a wildcard or has no address, the host of
    /// its link address stands in. `family` is that of the Service `kubernetes`.
    pub(super) async fn addresses(
        &mut self,
        member: &MemberInfo,
        family: IpFamily,
    ) -> Vec<SocketAddr> {
        let Some(port) = member.api.rsplit_once(':').and_then(|(_, port)| port.parse().ok()) else {
            return Vec::new();
        };
        let api = host(&member.api);
        let link = host(&member.link);
        let is_local = link == "localhost" || link.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        for host in [api, link].into_iter().filter(|host| !is_unspecified(host)) {
            let ips = match host.parse() {
                Ok(ip) => vec![ip],
                Err(_) => usable(self.resolve(host).await, is_local, family),
            };
            if !ips.is_empty() {
                return ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect();
            }
        }
        Vec::new()
    }

    /// Returns the last known addresses of `name`, and looks them up again if that is due.
    async fn resolve(&mut self, name: &str) -> &[IpAddr] {
        let (due, ips) = self.names.entry(name.to_owned()).or_insert((rt::now(), Vec::new()));
        if *due <= rt::now() {
            match rt::timeout(RESOLVE_WAIT, tokio::net::lookup_host((name, 0))).await {
                Some(Ok(found)) => *ips = found.map(|address| address.ip()).collect(),
                failed => tracing::warn!(
                    name,
                    error = failed.and_then(Result::err).map(tracing::field::display),
                    "cannot resolve a member's name for the Service kubernetes; using its last \
                     address or its link address until the retry"
                ),
            }
            *due = rt::now().after(RESOLVE_EVERY);
        }
        ips
    }
}

/// Chooses among the addresses of a name. Many machines resolve their own name to a loopback
/// address, which is right only if the member `is_local`. The Service uses only `family`.
fn usable(ips: &[IpAddr], is_local: bool, family: IpFamily) -> Vec<IpAddr> {
    let mut ips: Vec<IpAddr> =
        ips.iter().copied().filter(|ip| is_local || !ip.is_loopback()).collect();
    if ips.iter().any(|ip| family.has(*ip)) {
        ips.retain(|ip| family.has(*ip));
    }
    ips
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn names_and_wildcards_become_addresses() {
        let mut resolver = Resolver::default();
        let later = rt::now().after(100 * RESOLVE_EVERY);
        let ips = ["2001:db8::9", "192.0.2.9"].map(|ip| ip.parse().expect("an address"));
        resolver.names.insert("balancer".into(), (later, ips.into()));
        resolver.names.insert("unknown".into(), (later, Vec::new()));

        for (api, link, expected) in [
            ("192.0.2.2:6443", "192.0.2.1:6543", "192.0.2.2:6443"),
            ("0.0.0.0:6443", "192.0.2.1:6543", "192.0.2.1:6443"),
            ("[::]:6443", "balancer:6543", "192.0.2.9:6443"),
            ("balancer:443", "192.0.2.1:6543", "192.0.2.9:443"),
            ("unknown:6443", "[2001:db8::1]:6543", "[2001:db8::1]:6443"),
            ("localhost:6443", "192.0.2.1:6543", "192.0.2.1:6443"),
            ("localhost:6443", "127.0.0.2:6543", "127.0.0.1:6443"),
        ] {
            let member = MemberInfo { api: api.into(), link: link.into(), ..MemberInfo::default() };
            let mut found = resolver.addresses(&member, IpFamily::Ipv4).await;
            found.dedup();
            assert_eq!(
                found,
                [expected.parse::<SocketAddr>().expect("an address")],
                "{api} {link}"
            );
        }
    }
}

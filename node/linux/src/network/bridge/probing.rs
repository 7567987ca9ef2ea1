//! Attaches the probe pods to the bridge. They have the last addresses of the range, and give those
//! up when a real pod needs them.
use super::{Bridge, veth_name};
use crate::context::Context as _;
use crate::network::probe_pods::{PROBE_PORT, ProbePod, ProbePods};
use crate::network::{links, netns};
use api::pod_range::Cidrs;
use node::network::NetworkError;
use std::fs::File;
use std::net::{IpAddr, TcpListener};
use std::sync::Arc;

impl Bridge {
    /// Attaches the probe pods, unless they are attached. Returns `None` if the range has no two
    /// free addresses.
    ///
    /// # Errors
    /// If a real pod could not be attached either.
    pub(crate) async fn probe_pods(&self) -> Result<Option<Arc<ProbePods>>, NetworkError> {
        let ranges = self.range()?;
        let mut state = self.state.lock().await;
        self.ensure_prepared(&mut state, ranges).await?;
        if let Some(pods) = self.probe_pods.lock().clone()
            && pods.ranges == ranges
            && [&pods.client, &pods.server].iter().all(|pod| links::has_link(&pod.link))
        {
            return Ok(Some(pods));
        }
        self.detach_probe_pods().await?;

        let pool = ranges.pool();
        let used = self.addresses()?;
        let positions = (0..1 << pool.host_bits()).rev();
        let mut free = positions.map(|at| pool.address(at)).filter(|ip| pool.is_free(*ip, &used));
        let (Some(client), Some(server)) = (free.next(), free.next()) else { return Ok(None) };

        let client = self.attach_probe_pod("client", client, ranges).await?;
        let server = self.attach_probe_pod("server", server, ranges).await?;
        let addresses = ranges.pod_addresses(server.ip);
        let namespace = server.namespace();
        let listeners = netns::inside(Some(&namespace), || async move {
            let listen = |ip| {
                let listener = TcpListener::bind((ip, PROBE_PORT))?;
                listener.set_nonblocking(true).map(|()| listener)
            };
            let listeners: std::io::Result<Vec<_>> = addresses.into_iter().map(listen).collect();
            Ok(listeners.cannot("listen in a probe pod")?)
        });
        let pods = Arc::new(ProbePods { ranges, listeners: listeners.await?, client, server });

        *self.probe_pods.lock() = Some(pods.clone());
        let filtered = async {
            self.write_source_checks(&mut state, ranges).await?;
            for pod in [&pods.client, &pods.server] {
                self.check_sources_of(&state, &pod.link).await?;
            }
            self.refuse_unused_addresses(&mut state, ranges).await
        };
        // After an error, the next call must try these rules again.
        filtered.await.inspect_err(|_| *self.probe_pods.lock() = None)?;
        Ok(Some(pods))
    }

    /// Removes the bridge if only the probe pods have used it, so that a node without pods leaves
    /// no route that another cluster's range could conflict with.
    pub(crate) async fn remove_if_unused(&self) -> Result<(), NetworkError> {
        let mut state = self.state.lock().await;
        if self.detach_probe_pods().await? && self.addresses()?.is_empty() {
            state.ready = None;
            links::remove(&self.bridge).await?;
        }
        Ok(())
    }

    /// Returns whether they were attached. The caller holds the lock of the state.
    pub(super) async fn detach_probe_pods(&self) -> Result<bool, NetworkError> {
        let Some(pods) = self.probe_pods.lock().take() else { return Ok(false) };
        for pod in [&pods.client, &pods.server] {
            links::remove(&pod.link).await?;
        }
        Ok(true)
    }

    /// The primary address and the link of each probe pod.
    pub(super) fn probe_links(&self) -> Vec<(IpAddr, String)> {
        let pods = self.probe_pods.lock();
        let both = pods.iter().flat_map(|pods| [&pods.client, &pods.server]);
        both.map(|pod| (pod.ip, pod.link.clone())).collect()
    }

    async fn attach_probe_pod(
        &self,
        role: &str,
        ip: IpAddr,
        ranges: Cidrs,
    ) -> Result<ProbePod, NetworkError> {
        let namespace = netns::inside(None, || async {
            Ok(File::open("/proc/thread-self/ns/net").cannot("open a network namespace")?)
        });
        let link = veth_name(&format!("probe {role} of {}", self.bridge));
        let pod = ProbePod { ip, link, namespace: namespace.await? };
        let interface = links::PodInterface { ip, ranges, mtu: self.mtu };
        links::join(&self.bridge, &pod.link, &pod.namespace(), interface).await?;
        Ok(pod)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::paths::{self, Destinations};
    use node::network::PodNetwork as _;
    use node::runtime::SandboxSpec;
    use rtnetlink::packet_route::link::LinkAttribute;

    #[tokio::test]
    async fn the_probe_pods_give_their_addresses_to_real_pods() {
        if !testing::netns::is_supported() {
            return;
        }
        let dir = tempfile::tempdir().expect("a directory");
        let bridge = Bridge::new(dir.path(), "test", "rubtest");
        let scenario = move || async move {
            // This range has five addresses for pods.
            bridge.set_pod_cidr("10.244.0.0/29")?;
            let pods = bridge.probe_pods().await?.expect("addresses are free");
            assert_eq!(paths::find_broken(&pods, &Destinations::default()).await?, [].into());
            for id in ["a", "b", "c", "d", "e"] {
                bridge.attach(id, &SandboxSpec::default()).await?;
            }
            assert!(bridge.probe_pods().await?.is_none());

            bridge.detach("a").await?;
            bridge.detach("b").await?;
            assert!(bridge.probe_pods().await?.is_some());

            // A new bridge takes over the links of all pods.
            links::remove("rubtest").await?;
            let pods = bridge.probe_pods().await?.expect("they have kept their addresses");
            assert_eq!(paths::find_broken(&pods, &Destinations::default()).await?, [].into());
            let link = links::find(&links::open()?, &veth_name("c")).await?.expect("a link");
            let is_port = |attribute| matches!(attribute, LinkAttribute::Controller(_));
            assert!(link.attributes.into_iter().any(is_port));
            bridge.purge().await;
            Ok(())
        };
        netns::inside(None, scenario).await.expect("the network works");
    }
}

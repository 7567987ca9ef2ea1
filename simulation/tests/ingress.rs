//! The simulated ingress proxy passes the contract test of the real ones.
use crate::ingress_contract::{self, ProxyFixture};
use futures::future::BoxFuture;
use node_ingress::IngressProxy;
use node_ingress::api_client::{ApiError, ApiReply, ClusterApi};
use node_ingress::certificate::TlsCertificate;
use node_ingress::config::{ProxyConfig, RouteRequest};
use node_ingress::store::ConfigStore as _;
use serde_json::Value;
use simulation::adapters::ingress::SimulatedIngress;
use std::net::SocketAddr;
use std::time::Duration;

impl ProxyFixture for SimulatedIngress {
    fn proxy(&self) -> &dyn IngressProxy {
        self
    }

    fn endpoints(&self) -> [SocketAddr; 3] {
        [1, 2, 3].map(|host| ([10, 244, 0, host], 80).into())
    }

    async fn get(&self, client: usize, host: &str, target: &str) -> Result<SocketAddr, u16> {
        tokio::task::yield_now().await;
        let path = target.split('?').next().unwrap_or(target);
        self.send(RouteRequest { host, path, client: [127, 0, 0, 1].into(), tls: client % 2 == 1 })
    }

    async fn presents(&self, host: &str, certificate: &TlsCertificate) -> bool {
        self.certificate(host).as_ref() == Some(certificate)
    }
}

#[tokio::test]
async fn the_simulated_ingress_proxy_passes_the_contract_test() {
    ingress_contract::check(&SimulatedIngress::default()).await;
}

struct NoMembers;

impl ClusterApi for NoMembers {
    fn request<'a>(
        &'a self,
        _path: &'a str,
        _body: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        Box::pin(async { Err(std::io::Error::other("connection refused").into()) })
    }
}

#[tokio::test]
async fn a_restarted_proxy_serves_its_saved_configuration_without_members() {
    let (pod, mut config) = (SimulatedIngress::default(), ProxyConfig::default());
    let certificate = TlsCertificate::self_signed("web.test").expect("a certificate");
    ingress_contract::add_route(&mut config, "web.test", "", false, &pod.endpoints()[..1]);
    ingress_contract::add_certificate(&mut config, "web.test", &certificate);
    pod.save(&config).await.expect("there are no faults");
    rt::timeout(Duration::from_millis(300), node_ingress::sync::run(&NoMembers, &pod, &pod, true))
        .await;
    assert_eq!(
        (pod.get("web.test", "/"), pod.certificate("web.test")),
        (Ok(pod.endpoints()[0]), Some(certificate))
    );
}

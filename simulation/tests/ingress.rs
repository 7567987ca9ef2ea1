//! The simulated ingress proxy passes the contract test of the real ones.
use client::ApiError;
use client::reflector::{ApiReply, ClusterApi};
use contracts::ingress::IngressFixture;
use futures::future::BoxFuture;
use node_ingress::IngressProxy;
use node_ingress::certificate::TlsCertificate;
use node_ingress::config::{ProxyConfig, RouteRequest};
use node_ingress::store::ConfigStore as _;
use serde_json::Value;
use simulation::adapters::ingress::SimulatedIngress;
use std::net::SocketAddr;
use std::time::Duration;

fn endpoints() -> [SocketAddr; 3] {
    [1, 2, 3].map(|host| ([10, 244, 0, host], 80).into())
}

struct Proxy(SimulatedIngress);

impl IngressFixture for Proxy {
    fn proxy(&self) -> &dyn IngressProxy {
        &self.0
    }

    fn endpoints(&self) -> [SocketAddr; 3] {
        endpoints()
    }

    async fn get(&self, client: usize, host: &str, target: &str) -> Result<SocketAddr, u16> {
        tokio::task::yield_now().await;
        let path = target.split('?').next().unwrap_or(target);
        self.0.send(RouteRequest {
            host,
            path,
            client: [127, 0, 0, 1].into(),
            tls: client % 2 == 1,
        })
    }

    async fn presents(&self, host: &str, certificate: &TlsCertificate) -> bool {
        self.0.certificate(host).as_ref() == Some(certificate)
    }
}

#[tokio::test]
async fn the_simulated_ingress_proxy_passes_the_contract_test() {
    contracts::ingress::check(&Proxy(SimulatedIngress::default())).await;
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
    let pod = SimulatedIngress::default();
    let mut config = ProxyConfig::default();
    let certificate = TlsCertificate::self_signed("web.test").expect("a certificate");
    contracts::ingress::add_route(&mut config, "web.test", "", false, &endpoints()[..1]);
    contracts::ingress::add_certificate(&mut config, "web.test", &certificate);
    pod.save(&config).await.expect("there are no faults");
    rt::timeout(Duration::from_millis(300), node_ingress::sync::run(&NoMembers, &pod, &pod, true))
        .await;
    assert_eq!(
        (pod.get("web.test", "/"), pod.certificate("web.test")),
        (Ok(endpoints()[0]), Some(certificate))
    );
}

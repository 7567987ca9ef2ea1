//! The simulated ingress proxy and the volume of its pod. Reloads and writes are as slow and fail
//! as often as the other operations of their machine.
use super::machine::Machine;
use futures::future::BoxFuture;
use node_ingress::certificate::TlsCertificate;
use node_ingress::config::{ProxyConfig, RouteRequest};
use node_ingress::store::{ConfigStore, SaveError};
use node_ingress::{IngressProxy, ProxyError};
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;

const PROGRAM: &str = "the simulated proxy";

/// A shared handle to the proxy of one pod. The default has no machine and no faults.
#[derive(Clone, Default)]
pub struct SimulatedIngress {
    machine: Option<Machine>,
    state: Arc<Mutex<IngressState>>,
}

#[derive(Default)]
struct IngressState {
    serving: Option<ProxyConfig>,
    saved: Option<ProxyConfig>,
    requests: usize,
}

impl SimulatedIngress {
    pub(crate) fn on(machine: &Machine) -> Self {
        Self { machine: Some(machine.clone()), state: Arc::default() }
    }

    /// Returns the endpoint that gets a request from 127.0.0.1 without TLS.
    ///
    /// # Errors
    /// The status code of the response, or 0 if the proxy does not listen.
    pub fn get(&self, host: &str, target: &str) -> Result<SocketAddr, u16> {
        let path = target.split('?').next().unwrap_or(target);
        self.send(RouteRequest { host, path, client: [127, 0, 0, 1].into(), tls: false })
    }

    /// Returns the endpoint that gets a request.
    ///
    /// # Errors
    /// As for [`Self::get`].
    pub fn send(&self, request: RouteRequest<'_>) -> Result<SocketAddr, u16> {
        let mut state = self.state.lock();
        state.requests += 1;
        let config = state.serving.as_ref().ok_or(0_u16)?;
        let backend = config.backends.get(config.route(request)?).ok_or(503_u16)?;
        Ok(backend.endpoints[state.requests % backend.endpoints.len()])
    }

    /// Returns the certificate that a client gets for `host`, unless it is the generated one.
    #[must_use]
    pub fn certificate(&self, host: &str) -> Option<TlsCertificate> {
        let state = self.state.lock();
        let config = state.serving.as_ref()?;
        config.certificates.get(config.certificate_name(host)?).cloned()
    }

    /// Whether the proxy would serve the same after a restart.
    pub(crate) fn is_saved(&self) -> bool {
        let state = self.state.lock();
        state.saved == state.serving
    }

    /// Ends the process. The volume remains.
    pub(crate) fn kill(&self) {
        self.state.lock().serving = None;
    }

    /// Takes the time of one operation, and fails with `error` if the machine injects a fault.
    async fn work<E>(&self, error: E) -> Result<(), E> {
        let Some(machine) = &self.machine else { return Ok(()) };
        let (takes, fails) = machine.draw_operation(|rates| rates.call_millis);
        rt::sleep(takes).await;
        if fails { Err(error) } else { Ok(()) }
    }
}

impl IngressProxy for SimulatedIngress {
    fn apply<'a>(&'a self, config: &'a ProxyConfig) -> BoxFuture<'a, Result<(), ProxyError>> {
        Box::pin(async {
            config
                .certificates
                .values()
                .try_for_each(|certificate| certificate.parse().map(drop))?;
            self.work(ProxyError::NotLoaded { program: PROGRAM })
                .await
                .map(|()| self.state.lock().serving = Some(config.clone()))
        })
    }

    fn rejection<'a>(
        &'a self,
        _certificate: &'a TlsCertificate,
    ) -> BoxFuture<'a, Result<Option<String>, ProxyError>> {
        let error =
            ProxyError::Check { program: PROGRAM, source: std::io::ErrorKind::TimedOut.into() };
        Box::pin(async { self.work(error).await.map(|()| None) })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { self.kill() })
    }
}

impl ConfigStore for SimulatedIngress {
    fn load(&self) -> Option<ProxyConfig> {
        self.state.lock().saved.clone()
    }

    fn save<'a>(&'a self, config: &'a ProxyConfig) -> BoxFuture<'a, Result<(), SaveError>> {
        Box::pin(async {
            self.work(SaveError::Interrupted)
                .await
                .map(|()| self.state.lock().saved = Some(config.clone()))
        })
    }
}

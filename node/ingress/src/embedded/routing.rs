//! The current configuration of the embedded proxy, with parsed certificates and pools of
//! connections.
use super::upstream::EndpointPool;
use crate::ProxyError;
use crate::certificate::TlsCertificate;
use crate::config::{ProxyConfig, RouteRequest};
use crate::requests::{RequestCounter, RequestCounts};
use arc_swap::ArcSwap;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Debug)]
pub(super) struct Router {
    current: ArcSwap<LoadedConfig>,
    fallback: Arc<CertifiedKey>,
}

#[derive(Debug, Default)]
struct LoadedConfig {
    config: ProxyConfig,
    backends: BTreeMap<String, RoundRobin>,
    keys: BTreeMap<String, Arc<CertifiedKey>>,
}

#[derive(Debug)]
struct RoundRobin {
    pools: Vec<Arc<EndpointPool>>,
    next: AtomicUsize,
    counter: Arc<RequestCounter>,
}

impl Router {
    pub(super) fn new() -> Result<Self, ProxyError> {
        Ok(Self {
            current: ArcSwap::default(),
            fallback: Arc::new(TlsCertificate::fallback()?.parse()?),
        })
    }

    /// Endpoints that remain keep their connections, and certificates that remain are not parsed
    /// again.
    pub(super) fn replace(&self, config: &ProxyConfig) -> Result<(), ProxyError> {
        let old = self.current.load_full();
        let mut new = LoadedConfig { config: config.clone(), ..LoadedConfig::default() };
        for (name, certificate) in &config.certificates {
            let key = match old
                .keys
                .get(name)
                .filter(|_| old.config.certificates.get(name) == Some(certificate))
            {
                Some(key) => key.clone(),
                None => Arc::new(
                    certificate
                        .parse()
                        .map_err(|source| ProxyError::Secret { name: name.clone(), source })?,
                ),
            };
            new.keys.insert(name.clone(), key);
        }
        let pools = old.backends.values().flat_map(|backend| &backend.pools);
        let mut pools: BTreeMap<_, _> =
            pools.map(|pool| ((pool.address, pool.http2), pool.clone())).collect();
        for (name, backend) in &config.backends {
            let pool = |&address: &SocketAddr| {
                pools
                    .entry((address, backend.http2))
                    .or_insert_with(|| EndpointPool::new(address, backend.http2))
                    .clone()
            };
            let next =
                old.backends.get(name).map_or(0, |old| old.next.load(Ordering::Relaxed)).into();
            let counter = old.backends.get(name).map(|old| old.counter.clone()).unwrap_or_default();
            new.backends.insert(
                name.clone(),
                RoundRobin { pools: backend.endpoints.iter().map(pool).collect(), next, counter },
            );
        }
        self.current.store(Arc::new(new));
        Ok(())
    }

    pub(super) fn take_request_counts(&self) -> BTreeMap<String, RequestCounts> {
        let current = self.current.load();
        let counted = current.backends.iter().filter_map(|(name, backend)| {
            backend.counter.take().map(|counts| (name.clone(), counts))
        });
        counted.collect()
    }

    /// Returns the next endpoint for a request, avoiding those in `failed` if there are others, and
    /// the counter of its backend.
    ///
    /// # Errors
    /// The status code of the response.
    pub(super) fn choose(
        &self,
        request: RouteRequest<'_>,
        failed: &[SocketAddr],
    ) -> Result<(Arc<EndpointPool>, Arc<RequestCounter>), u16> {
        let current = self.current.load();
        let RoundRobin { pools, next, counter } =
            current.backends.get(current.config.route(request)?).ok_or(503_u16)?;
        let (before, after) =
            pools.split_at(next.fetch_add(1, Ordering::Relaxed) % pools.len().max(1));
        let mut untried = after.iter().chain(before).filter(|pool| !failed.contains(&pool.address));
        (untried.clone().find(|pool| !pool.is_silent()))
            .or_else(|| untried.next())
            .or(after.first())
            .map(|pool| (pool.clone(), counter.clone()))
            .ok_or(503)
    }
}

impl ResolvesServerCert for Router {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let current = self.current.load();
        let key = current.config.certificate_name(hello.server_name().unwrap_or(""));
        let key = key.and_then(|name| current.keys.get(name));
        Some(key.unwrap_or(&self.fallback).clone())
    }
}

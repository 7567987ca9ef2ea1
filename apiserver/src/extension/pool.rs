//! What the client keeps for each server that was called recently: TLS settings, endpoints and idle
//! connections.
use super::client::{CallError, Server, Trust};
use super::endpoints::{self, Endpoint};
use crate::limits::{EXTENSION_IDLE_CONNECTIONS_MAX, EXTENSION_IDLE_TIMEOUT};
use https::{Identity, Tls};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use store::view::{ResourceSubset, View};

#[derive(Default)]
pub(super) struct ServerPool(Arc<Servers>);

type Servers = Mutex<BTreeMap<Server, Arc<KnownServer>>>;

pub(super) struct KnownServer {
    pub tls: Tls,
    /// The connections of open watches. Each watch holds its connection.
    pub watched: tokio::sync::Mutex<Vec<Weak<WatchConnection>>>,
    state: Mutex<ServerUse>,
}

struct ServerUse {
    used: rt::Instant,
    /// The objects from which `endpoints` was computed.
    source: ResourceSubset,
    endpoints: Arc<[Endpoint]>,
    /// The most recently used connection is the last.
    idle: Vec<(rt::Instant, ServerConnection)>,
}

pub(super) struct ServerConnection {
    pub endpoint: Endpoint,
    pub sender: https::Sender,
}

pub(super) struct WatchConnection {
    pub endpoint: Endpoint,
    /// `None` with HTTP/1.1.
    pub sender: Option<https::Sender>,
}

impl ServerPool {
    pub(super) fn server(&self, server: &Server) -> Result<Arc<KnownServer>, CallError> {
        if let Some(known) = self.0.lock().get(server) {
            return Ok(known.clone());
        }
        let state = ServerUse {
            used: rt::now(),
            source: ResourceSubset::default(),
            endpoints: Arc::default(),
            idle: Vec::new(),
        };
        let known = Arc::new(KnownServer {
            tls: tls(server)?,
            watched: Default::default(),
            state: Mutex::new(state),
        });

        let mut servers = self.0.lock();
        if servers.is_empty() {
            rt::spawn("extension connections", expire(Arc::downgrade(&self.0)));
        }
        Ok(servers.entry(server.clone()).or_insert(known).clone())
    }
}

impl KnownServer {
    /// The ready endpoints in `view`: at least one.
    pub(super) fn endpoints(
        &self,
        view: &View,
        server: &Server,
    ) -> Result<Arc<[Endpoint]>, CallError> {
        let mut state = self.state.lock();
        state.used = rt::now();
        if !state.source.is_current(view) {
            state.endpoints = endpoints::find(view, &server.address)?.into();
            state.source = view.part(&endpoints::RESOURCES);
        }
        Ok(state.endpoints.clone())
    }

    pub(super) fn take(&self, endpoint: &Endpoint) -> Option<ServerConnection> {
        let idle = &mut self.state.lock().idle;
        idle.retain(|(_, connection)| !connection.sender.is_closed());
        let index = idle.iter().rposition(|(_, connection)| connection.endpoint == *endpoint)?;
        Some(idle.remove(index).1)
    }

    pub(super) fn keep(&self, connection: ServerConnection) {
        let idle = &mut self.state.lock().idle;
        if idle.len() >= EXTENSION_IDLE_CONNECTIONS_MAX {
            idle.remove(0);
        }
        idle.push((rt::now(), connection));
    }
}

/// Closes idle connections and forgets unused servers, until none is left.
async fn expire(servers: Weak<Servers>) {
    loop {
        rt::sleep(EXTENSION_IDLE_TIMEOUT).await;
        let Some(servers) = servers.upgrade() else { return };
        let recent = |time: rt::Instant| rt::now().since(time) < EXTENSION_IDLE_TIMEOUT;
        let mut servers = servers.lock();
        servers.retain(|_, known| {
            let mut state = known.state.lock();
            state.idle.retain(|(since, _)| recent(*since));
            recent(state.used) || Arc::strong_count(known) > 1
        });
        if servers.is_empty() {
            return;
        }
    }
}

fn tls(server: &Server) -> Result<Tls, CallError> {
    let trust = match &server.trust {
        Trust::Bundle(pem) => https::Trust::Authorities(pem),
        Trust::Machine => https::Trust::Machine,
        Trust::Anyone => https::Trust::Anyone,
    };
    let identity = server.identity.as_ref();
    let identity = identity.map(|own| Identity { certificate: &own.certificate, key: &own.key });
    Ok(Tls::new(trust, identity)?.with_protocol("http/1.1"))
}

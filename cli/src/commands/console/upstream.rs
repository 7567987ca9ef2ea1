//! The cluster behind `rutter console`: finds a member that answers, and renews the credentials.
use crate::client::{ApiClient, Connection};
use crate::failure::Failure;
use crate::kubeconfig::{Kubeconfig, KubeconfigFiles};
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use parking_lot::Mutex;
use rt::IgnoreError as _;
use std::sync::Arc;
use std::time::Duration;

/// How long a member may take to accept a connection, or to list the members.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a request that waits checks that its member is alive.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// How often the members are listed.
const LIST_INTERVAL: Duration = Duration::from_secs(300);
/// A credential plug-in does not run more often.
const LOGIN_INTERVAL_MIN: Duration = Duration::from_secs(10);
const NEXT: &str = "see `rutter status`";

/// The source of new credentials.
#[derive(Clone)]
pub(super) struct Login {
    pub(super) files: KubeconfigFiles,
    pub(super) context: Option<String>,
}

pub(super) struct Upstream {
    /// `None` for a stopped directory.
    login: Option<Login>,
    state: Arc<Mutex<UpstreamState>>,
}

struct UpstreamState {
    config: Kubeconfig,
    /// When the last login has ended. `None` while one runs.
    logged_in: Option<rt::Instant>,
    /// The URL that has accepted the last connection.
    preferred: String,
    /// The URLs of the members, if the user may list them.
    members: Vec<String>,
}

impl Upstream {
    /// Fails if the kubeconfig's server cannot be reached.
    pub(super) async fn open(
        config: Kubeconfig,
        login: Option<Login>,
    ) -> Result<Arc<Self>, Failure> {
        // Credentials go to another address only if it proves that it belongs to the cluster. A
        // path in the URL would be lost.
        let has_members = login.is_some()
            && !config.insecure
            && config.authority.is_some()
            && config.server.strip_prefix("https://").is_some_and(|rest| !rest.contains('/'));
        let preferred = config.server.clone();
        let logged_in = Some(rt::now());
        let state = UpstreamState { config, logged_in, preferred, members: Vec::new() };
        let upstream = Arc::new(Self { login, state: Arc::new(Mutex::new(state)) });
        upstream.connect().await?;

        if has_members {
            upstream.list_members().await;
            let upstream = upstream.clone();
            rt::spawn("console members", upstream.follow_members());
        }
        Ok(upstream)
    }

    /// Sends the request over the connection `kept`, which it opens or replaces if necessary. A
    /// write that may have arrived is never repeated.
    pub(super) async fn send(
        &self,
        kept: &mut Option<Connection>,
        request: &Request<Bytes>,
    ) -> Result<Response<Incoming>, Failure> {
        let first = self.send_once(kept, request).await;
        let can_repeat = match &first {
            Ok(response) if response.status() == StatusCode::UNAUTHORIZED => true,
            Ok(_) => return first,
            // A WebSocket may start a command in a container.
            Err(_) => request.method().is_safe() && !request.headers().contains_key("upgrade"),
        };
        *kept = None;
        self.log_in_again().await;
        if can_repeat { self.send_once(kept, request).await } else { first }
    }

    async fn send_once(
        &self,
        kept: &mut Option<Connection>,
        request: &Request<Bytes>,
    ) -> Result<Response<Incoming>, Failure> {
        let connection = match kept.take() {
            Some(connection) if !connection.is_closed() => connection,
            _ => self.connect().await?,
        };
        let member = connection.target().clone();
        let connection = kept.insert(connection);
        rt::race(connection.forward(request), await_loss(&member)).await
    }

    /// Connects to the first server that accepts. Reports the failure of the preferred one.
    async fn connect(&self) -> Result<Connection, Failure> {
        let (config, servers) = self.servers();
        let mut first_failure = None;
        for server in servers {
            let mut config = config.clone();
            if server != config.server {
                config.server.clone_from(&server);
                config.server_name = None;
            }
            match connect_in_time(&ApiClient::of_cluster(&config)?).await {
                Ok(connection) => {
                    self.state.lock().preferred = server;
                    return Ok(connection);
                }
                Err(failure) => first_failure = first_failure.or(Some(failure)),
            }
        }
        Err(first_failure.expect("there is always a preferred server"))
    }

    /// The credentials, and the URLs in the order in which they are tried.
    fn servers(&self) -> (Kubeconfig, Vec<String>) {
        let state = self.state.lock();
        let mut servers = vec![state.preferred.clone()];
        for server in std::iter::once(&state.config.server).chain(&state.members) {
            if !servers.contains(server) {
                servers.push(server.clone());
            }
        }
        (state.config.clone(), servers)
    }

    async fn follow_members(self: Arc<Self>) {
        loop {
            rt::sleep(LIST_INTERVAL).await;
            self.list_members().await;
        }
    }

    /// Only an administrator may list the members. After a failure the old list stays.
    async fn list_members(&self) {
        let Ok(mut connection) = self.connect().await else { return };
        let asking = connection.json(Method::GET, "/rutter/v1/status", None);
        let Some(Ok(status)) = rt::timeout(MEMBER_TIMEOUT, asking).await else { return };
        let members = status["members"].as_array().into_iter().flatten();
        let addresses = members.filter_map(|member| member["api"].as_str());
        self.state.lock().members = addresses.map(|address| format!("https://{address}")).collect();
    }

    /// Reads the kubeconfig again, because tokens expire and certificates are renewed.
    async fn log_in_again(&self) {
        let Some(Login { files, context }) = self.login.clone() else { return };
        if !self.begin_login() {
            return;
        }
        // The task keeps the result itself, because the browser may give up the request meanwhile.
        let state = self.state.clone();
        let login = rt::blocking("console login", move || {
            let result = Kubeconfig::log_in(&files, context.as_deref());
            let mut state = state.lock();
            state.logged_in = Some(rt::now());
            match result {
                Ok(config) if config.server == state.config.server => state.config = config,
                // The page must not change to another cluster.
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot renew the credentials; keeping the old ones");
                }
            }
        });
        login.await.ignore_error("the task has reported its panic");
    }

    /// Returns false if another login is running, or the last one is too recent.
    fn begin_login(&self) -> bool {
        let mut state = self.state.lock();
        state.logged_in.take_if(|ended| rt::now().since(*ended) >= LOGIN_INTERVAL_MIN).is_some()
    }
}

async fn connect_in_time(member: &ApiClient) -> Result<Connection, Failure> {
    member.await_credentials().await?;
    let connected = rt::timeout(MEMBER_TIMEOUT, member.connect()).await;
    connected.unwrap_or_else(|| {
        Err(Failure::new(format!("{} does not answer", member.authority()), NEXT))
    })
}

/// Fails when the member accepts no connection. A machine that has lost its power closes none.
async fn await_loss(member: &ApiClient) -> Result<Response<Incoming>, Failure> {
    loop {
        rt::sleep(PROBE_INTERVAL).await;
        connect_in_time(member).await?;
    }
}

//! A cluster for tests: one member whose log is in memory, with a choice of controllers. It needs
//! no privileges, writes no file, and ends with the runtime on which it was started.
use super::origin::TestOrigin;
use super::sole_member;
use crate::authority::CurrentAuthority;
use crate::authority::csr_signer::CsrSigner;
use crate::bootstrap::ClusterBootstrap;
use crate::encryption::key_store::KEY_FILE;
use crate::error::ControlError;
use crate::leader::while_leading;
use crate::limits::TEST_LOG_BYTES;
use crate::nodes::Nodes;
use crate::serving_certificate::ServingCertificate;
use crate::stop::Stop;
use crate::submit::{Actor, submit};
use crate::{authentication, controller_manager};
use api::cluster_network::NetworkChoice;
use api::kinds::registry::KindRegistry;
use api::parts::Part;
use api::status::Status;
use api::user::{MASTERS, UserInfo};
use api::validation::errors::RuleSet;
use apiserver::encryption::Keys;
use apiserver::encryption::key::EncryptionKey;
use apiserver::encryption::state::{EncryptionState, KeyRecord};
use apiserver::http::request::{Content, Request};
use apiserver::listener::HttpServer;
pub use apiserver::listener::ServerIdentity;
pub use apiserver::plugin_names;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use consensus::{Member, RetentionPolicy};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Method, Uri};
use link::error::LinkError;
use link::peer::Peer;
use link::session::Session;
use link::sessions::{IncomingSession, Sessions};
use model::command::{Outcome, Write};
use model::object::Object;
use pki::authority::{Authority, CertificateSubject};
use reconciler::Reconciler;
use rt::durable::{self, Readers};
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use store::disk::memory::MemoryDisk;
use store::log::Log;

const NAME: &str = "rutter-test";
/// kube-apiserver does the work of these controllers itself, so they always run.
const SERVER_CONTROLLERS: [&str; 4] = ["bootstrap", "definition", "api_service", "flow_schema"];
/// The plug-ins that kube-apiserver lacks, or does not run by default.
pub const STRICTER_PLUGINS: [&str; 7] = [
    "LimitedScopes",
    "DenyServiceExternalIPs",
    "NodeRestriction",
    "PodNodeSelector",
    "PodTolerationRestriction",
    "RutterIngress",
    "CloudNode",
];

/// The settings of a `TestCluster`.
pub struct TestConfig {
    pub address: SocketAddr,
    /// `None`: the cluster's own authority issues the certificates.
    pub identity: Option<ServerIdentity>,
    /// The controllers to run, chosen from `controller_names`.
    pub controllers: Vec<String>,
    /// The admission plug-ins to turn off, chosen from `plugin_names`.
    pub disabled_plugins: Vec<String>,
    pub network: NetworkChoice,
    /// Whether agents can connect. If not, nothing watches the Nodes, and a test may write them
    /// freely.
    pub serves_nodes: bool,
    /// The objects to start with. Its ranges replace `network`.
    pub origin: Option<Arc<TestOrigin>>,
    /// Whether the cluster only judges objects. It then calls no other server.
    pub only_checks: bool,
    pub rules: RuleSet,
}

/// A server on a free port of the loopback interface, without controllers and nodes, that admits
/// what kube-apiserver does.
impl Default for TestConfig {
    fn default() -> Self {
        Self {
            address: (Ipv4Addr::LOCALHOST, 0).into(),
            identity: None,
            controllers: Vec::new(),
            disabled_plugins: STRICTER_PLUGINS.map(Into::into).into(),
            network: NetworkChoice::default(),
            serves_nodes: false,
            origin: None,
            only_checks: false,
            rules: RuleSet::Rutter,
        }
    }
}

/// The answer to [`TestCluster::send`].
pub struct Reply {
    /// The `Status` of a refused request.
    pub refusal: Option<Value>,
    pub warnings: Vec<String>,
}

/// A running cluster in this process, which any Kubernetes client can reach over HTTPS.
///
/// ```
/// use control::single::test_cluster::{TestCluster, TestConfig};
///
/// let runtime = tokio::runtime::Builder::new_multi_thread()
///     .thread_stack_size(api::expressions::STACK_BYTES)
///     .enable_all()
///     .build()?;
/// let cluster = runtime.block_on(TestCluster::start(TestConfig::default()))?;
///
/// assert!(cluster.member.view().get("namespaces", "", "default").is_some());
/// assert!(cluster.kubeconfig("alice")?.contains("server: https://127.0.0.1:"));
/// runtime.shutdown_background();
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct TestCluster {
    pub member: Member,
    api: ApiServer,
    server: HttpServer,
    authority: Arc<Authority>,
    nodes: Nodes,
    disk: Arc<MemoryDisk>,
    secret_key: Arc<EncryptionKey>,
    secret_keys: Keys,
}

/// The controllers that can be chosen, and the scheduler.
pub fn controller_names() -> impl Iterator<Item = &'static str> {
    let names = Reconciler::builtin().into_iter().map(|reconciler| reconciler.name());
    names.filter(|name| !SERVER_CONTROLLERS.contains(name))
}

impl TestCluster {
    /// Starts the cluster. Its port opens only when the default namespaces and roles exist, so a
    /// test can use the cluster as soon as it can connect.
    ///
    /// # Errors
    /// If the port, the certificates or the ranges cannot be used, or if the member cannot start or
    /// write its initial objects.
    pub fn start(config: TestConfig) -> BoxFuture<'static, Result<Self, ControlError>> {
        Box::pin(async move {
            // 1. Start a member on a log in memory. Retention keeps that memory bounded.
            let disk = Arc::new(MemoryDisk::default());
            let log = Log::open(disk.clone(), crate::directory::recovery::log_options(NAME));
            let log = log.map_err(|error| ControlError::Log(error.into()))?;
            let keep =
                RetentionPolicy { bytes: Some(TEST_LOG_BYTES), ..RetentionPolicy::default() };
            let member = sole_member::start(sole_member::options(log, disk.clone(), keep)).await?;
            let network = config.origin.as_ref().map(|origin| origin.network());
            let network = network.as_ref().unwrap_or(&config.network);
            crate::bootstrap::network::found(&member, network).await?;

            // 2. Build the API server with new keys, which no other member needs to receive.
            let authority = Arc::new(Authority::generate(NAME, rt::wall())?);
            let keys = authentication::cluster_keys(&authority)?;
            let secret_key = create_secret_key(&member).await?;
            let secret_keys = Keys::default();
            secret_keys.set([secret_key.clone()]);
            if let Some(origin) = &config.origin {
                origin.copy_to(&member, &secret_key).await?;
            }
            if config.only_checks {
                isolate(&member).await?;
            }
            // The member has no peers. `opening` sets the keys that decrypt Secrets for nodes.
            let nodes =
                Nodes::new(member.clone(), sole_member::NAME, None).opening(secret_keys.clone());
            let api = ApiServer::new(ServerConfig {
                nodes: Some(Arc::new(nodes.clone())),
                authentication: authentication::of(&keys, Vec::new()),
                disabled_plugins: config.disabled_plugins.clone(),
                keys: secret_keys.clone(),
                // A new namespace starts with its service account only if that controller runs.
                fills_namespaces: config.controllers.iter().any(|name| name == "service_account"),
                rules: config.rules,
                ..ServerConfig::new(member.clone())
            });
            api.set_keys(keys);

            // 3. Create the initial objects here, instead of waiting for the leader's task. The
            //    port becomes the `targetPort` of the Service `kubernetes`. It is not bound yet,
            //    and may be 0, which asks for any free port. The Service's own port, 443, stands in
            //    for 0 and for every other number below 443. The Service's endpoints get the real
            //    port from the task that step 4 starts.
            let made = apiserver::bootstrap::bootstrap(&api, config.address.port().max(443)).await;
            made.map_err(|error| ControlError::Api(error.into()))?;
            let published =
                apiserver::bootstrap::publish_authority(&api, &authority.published_pem()).await;
            published.map_err(|error| ControlError::Api(error.into()))?;
            // The values of a recording's tokens are hashes, and nothing can use them.
            if config.origin.as_ref().is_some_and(|origin| origin.view.recording().is_none()) {
                let renewed = apiserver::bootstrap::renew_token_secrets(&api).await;
                renewed.map_err(|error| ControlError::Api(error.into()))?;
            }
            // A hollow node cannot run the ingress proxy.
            crate::bootstrap::parts::set(&member, &[Part::Ingress.off()]).await;

            // 4. Open the port, and start the background tasks, which need its address.
            let names = vec![config.address.ip().to_string()];
            let identity = match config.identity.clone() {
                Some(identity) => identity,
                None => ServingCertificate::issue(authority.clone(), names, rt::wall())?.identity,
            };
            let server = HttpServer::start(config.address, &identity, api.clone()).await;
            let server = server.map_err(|error| ControlError::Api(error.into()))?;
            let cluster =
                Self { member, api, server, authority, nodes, disk, secret_key, secret_keys };
            cluster.begin(&config);
            Ok(cluster)
        })
    }

    /// Starts the background tasks, as `WiredMember::begin` does for a real member. Nothing signals
    /// them to stop, because they end with the runtime.
    fn begin(&self, config: &TestConfig) {
        let api = self.api.clone();
        // Besides the chosen controllers, those run whose work a test expects of any API server.
        let mut reconcilers = Reconciler::builtin();
        reconcilers.retain(|reconciler| {
            SERVER_CONTROLLERS.contains(&reconciler.name())
                || config.controllers.iter().any(|name| name == reconciler.name())
        });
        let member = self.member.clone();
        let deciding = controller_manager::run(
            member.clone(),
            api.clone(),
            reconcilers,
            Default::default(),
            Stop::default(),
        );
        rt::spawn("decide", deciding);
        rt::spawn("aggregation", apiserver::aggregation::run(api.clone()));

        let authority = CurrentAuthority::new(self.authority.clone());

        // Without these tasks, no member changes the Nodes and signing requests of a test.
        if config.serves_nodes {
            self.nodes.review_with(apiserver::node_access::NodeAccess::new(&api));
            rt::spawn("nodes", self.nodes.clone().run(Stop::default()));
            let signer = CsrSigner {
                member: member.clone(),
                api: api.clone(),
                authority: authority.clone(),
            };
            rt::spawn("certificates", async move {
                while_leading(&signer.member, "certificates", &|leader| {
                    signer.lead(leader).boxed()
                })
                .await;
            });
        }

        // This task keeps the initial objects and the endpoints of the Service `kubernetes`.
        let own = (member.id(), self.server.address());
        let task = ClusterBootstrap { member, api, own, authority };
        rt::spawn("bootstrap", async move {
            while_leading(&task.member, "bootstrap", &|leader| task.lead(leader).boxed()).await;
        });
    }

    /// A kubeconfig with which `user` may do everything.
    ///
    /// # Errors
    /// If no key can be generated.
    pub fn kubeconfig(&self, user: &str) -> Result<String, ControlError> {
        let subject =
            CertificateSubject::Client { user: user.into(), groups: vec![MASTERS.into()] };
        let identity = self.authority.issue(&subject, rt::wall())?;
        Ok(crate::kubeconfig::kubeconfig(
            NAME,
            &format!("https://{}", self.server.address()),
            user,
            &identity,
        ))
    }

    /// The API server, for requests within this process.
    #[must_use]
    pub fn api(&self) -> ApiServer {
        self.api.clone()
    }

    /// The kinds that the cluster serves at present.
    #[must_use]
    pub fn kinds(&self) -> Arc<KindRegistry> {
        self.api.kinds()
    }

    /// Sends a write within this process, as a user who may do everything.
    pub fn send(
        &self,
        method: Method,
        uri: Uri,
        media_type: &'static str,
        body: &Value,
    ) -> BoxFuture<'_, Reply> {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(media_type))]);
        let user = Some(UserInfo::new(NAME, &[MASTERS]));
        let body = body.to_string().into();
        Box::pin(async move {
            let request = Request { method, uri, headers, body, user, from: None };
            let response = self.api.handle(request).await;
            let status = match &response.content {
                _ if response.code.is_success() => None,
                Content::Whole(bytes) if bytes.starts_with(b"{") => model::json::value(bytes),
                _ => Some(json!({"message": response.code.to_string()})),
            };
            Reply { refusal: status, warnings: response.warnings().collect() }
        })
    }

    /// Creates Nodes, which agents can then take over. An agent could not give its own Node all
    /// labels.
    ///
    /// # Errors
    /// If a Node is invalid, or exists already.
    pub async fn create_nodes(&self, nodes: &[Value]) -> Result<(), ControlError> {
        let creation = |node| api::writes::create(api::typed::core_v1::Node::RESOURCE, node);
        let writes = nodes.iter().map(creation).collect::<Result<_, _>>();
        let writes = writes.map_err(|error| ControlError::Api(error.into()))?;
        for part in crate::recovery::fork::divide(writes) {
            write_as_member(&self.member, "nodes", part).await?;
        }
        Ok(())
    }

    /// Returns a stored object of this cluster as clients get it, which differs for a Secret.
    #[must_use]
    pub fn open(&self, object: &Arc<Object>) -> Arc<Object> {
        self.secret_keys.open(object).expect("a test cluster has only one key")
    }

    /// Connects the agent of `node`, in this process.
    #[must_use]
    pub fn sessions(&self, node: &str) -> Arc<dyn Sessions> {
        Arc::new(MemorySessions { nodes: self.nodes.clone(), node: node.into() })
    }

    /// Stops the member, and writes its log to `dir` for the debugger.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub async fn save(&self, dir: &Path) -> std::io::Result<()> {
        self.member.stop().await;
        durable::create_directory(&dir.join("log"))?;
        for (name, bytes) in self.disk.contents() {
            durable::write(&dir.join("log").join(name), &bytes, Readers::Owner)?;
        }
        let keys = apiserver::encryption::config::print(std::slice::from_ref(&self.secret_key));
        durable::write(&dir.join(KEY_FILE), keys.as_bytes(), Readers::Owner)
    }
}

/// Generates the key of Secrets, and names it in the log as the active one.
async fn create_secret_key(member: &Member) -> Result<Arc<EncryptionKey>, ControlError> {
    let key = Arc::new(EncryptionKey::generate());
    let view = member.view();
    let active = KeyRecord { id: key.id().into(), since: rt::wall().0, provided: false };
    let write = EncryptionState { keys: vec![active], ..EncryptionState::of(&view) }.write(&view);
    write_as_member(member, "encryption", vec![write]).await.map(|()| key)
}

/// Marks the cluster as a fork, so that it skips all webhooks and calls no other server.
async fn isolate(member: &Member) -> Result<(), ControlError> {
    let mark = model::cluster::write(model::cluster::FORK, json!({}), None);
    write_as_member(member, "check", vec![mark.expect("the object is valid")]).await
}

async fn write_as_member(
    member: &Member,
    agent: &str,
    writes: Vec<Write>,
) -> Result<(), ControlError> {
    let by = Actor { actor: reconciler::MEMBER_ACTOR, agent };
    match submit(member, by, member.view().revision(), writes).await {
        Ok(Outcome::Done { .. }) => Ok(()),
        Ok(_) => Err(ControlError::Api(Status::internal("an object exists already").into())),
        Err(error) => Err(ControlError::Log(error.into())),
    }
}

struct MemorySessions {
    nodes: Nodes,
    node: String,
}

impl Sessions for MemorySessions {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Session, LinkError>> {
        let (own, theirs) = link::memory::pair(
            Peer::Node(self.node.clone()),
            Peer::Member(sole_member::NAME.into()),
        );
        let nodes = self.nodes.clone();
        rt::spawn("node session", async move { nodes.serve(theirs).await });
        Box::pin(async { Ok(own) })
    }

    fn accept(&self) -> BoxFuture<'_, Option<IncomingSession>> {
        Box::pin(std::future::pending())
    }
}

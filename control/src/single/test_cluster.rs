//! A cluster for tests: one member whose log is in memory, with a choice of controllers. It needs
//! no privileges, writes no file, and ends with the runtime on which it was started.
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
use api::parts::Part;
use apiserver::encryption::Keys;
use apiserver::encryption::key::EncryptionKey;
use apiserver::encryption::state::{EncryptionState, KeyRecord};
use apiserver::listener::HttpServer;
pub use apiserver::listener::ServerIdentity;
pub use apiserver::plugin_names;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use consensus::{Member, RetentionPolicy};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use link::error::LinkError;
use link::peer::Peer;
use link::session::Session;
use link::sessions::{IncomingSession, Sessions};
use model::object::Object;
use pki::authority::{Authority, CertificateSubject};
use reconciler::Reconciler;
use rt::durable::{self, Readers};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use store::disk::memory::MemoryDisk;
use store::log::Log;

const NAME: &str = "rutter-test";
/// kube-apiserver does the work of these controllers itself, so they always run.
const SERVER_CONTROLLERS: [&str; 4] = ["bootstrap", "definition", "api_service", "flow_schema"];
/// The plug-ins that kube-apiserver lacks, or does not run by default.
pub const STRICTER_PLUGINS: [&str; 6] = [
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
/// let cluster = runtime.block_on(TestCluster::start(TestConfig {
///     address: "127.0.0.1:0".parse()?,
///     identity: None,
///     controllers: Vec::new(),
///     disabled_plugins: Vec::new(),
///     network: Default::default(),
///     serves_nodes: false,
/// }))?;
///
/// assert!(cluster.member.view().get("namespaces", "", "default").is_some());
/// assert!(cluster.kubeconfig("alice")?.contains("server: https://127.0.0.1:"));
/// runtime.shutdown_background();
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct TestCluster {
    pub member: Member,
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
            crate::bootstrap::network::found(&member, &config.network).await?;

            // 2. Build the API server with new keys, which no other member needs to receive.
            let authority = Arc::new(Authority::generate(NAME, rt::wall())?);
            let keys = authentication::cluster_keys(&authority)?;
            let secret_key = create_secret_key(&member).await?;
            let secret_keys = Keys::default();
            secret_keys.set([secret_key.clone()]);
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
            // A hollow node cannot run the ingress proxy.
            crate::bootstrap::parts::disable(&member, &[Part::Ingress]).await;

            // 4. Open the port, and start the background tasks, which need its address.
            let names = vec![config.address.ip().to_string()];
            let identity = match config.identity.clone() {
                Some(identity) => identity,
                None => ServingCertificate::issue(authority.clone(), names, rt::wall())?.identity,
            };
            let server = HttpServer::start(config.address, &identity, api.clone()).await;
            let server = server.map_err(|error| ControlError::Api(error.into()))?;
            let cluster = Self { member, server, authority, nodes, disk, secret_key, secret_keys };
            cluster.begin(&config, api);
            Ok(cluster)
        })
    }

    /// Starts the background tasks, as `WiredMember::begin` does for a real member. Nothing signals
    /// them to stop, because they end with the runtime.
    fn begin(&self, config: &TestConfig, api: ApiServer) {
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
        let subject = CertificateSubject::Client {
            user: user.into(),
            groups: vec![api::user::MASTERS.into()],
        };
        let identity = self.authority.issue(&subject, rt::wall())?;
        Ok(crate::kubeconfig::kubeconfig(
            NAME,
            &format!("https://{}", self.server.address()),
            user,
            &identity,
        ))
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
    let by = Actor { actor: reconciler::MEMBER_ACTOR, agent: "encryption" };
    let written = submit(member, by, view.revision(), vec![write]).await;
    written.map(|_| key).map_err(|error| ControlError::Log(error.into()))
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

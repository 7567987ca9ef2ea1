//! A member as a process: opens the data directory, the log, the link port and the API listener,
//! and passes them to `wiring`.
mod audit;
pub mod machines;
pub mod manifests;
pub mod traces;

use crate::admin_kubeconfig::AdminKubeconfig;
use crate::bootstrap::network;
use crate::config::{Config, StartMode};
use crate::directory::databases::Databases;
use crate::directory::wait_for_release;
use crate::directory::{Credentials, Directory, JoinCredentials, MemberIdentity};
use crate::encryption::key_store::KeyStore;
use crate::error::{ControlError, PathError};
use crate::limits::{
    DISK_SEGMENTS_MIN, HEALTH_POLL, KEPT_SEGMENTS_MIN, RESERVE_BYTES_MAX, RESERVE_PARTS,
    SEGMENT_BYTES_MIN, STOP_CHECKPOINT_TIMEOUT, TRANSFER_TIMEOUT,
};
use crate::operator::Operator;
use crate::peers::addresses;
use crate::serving_certificate::{CertificateRenewal, ServingCertificate};
use crate::wiring::{MemberParts, WiredMember, wire};
use api::cluster_network::ClusterNetwork;
use apiserver::listener::HttpServer;
use cloud::grpc::GrpcCloud;
use cloud::provider::CloudProvider;
use consensus::{Health, Member, MemberInfo, Tuning};
use futures::future::BoxFuture;
use link::error::LinkError;
use link::quic::Endpoint;
use manifests::ManifestDirectory;
use manifests::files::ManifestFiles;
use model::revision::Millis;
use pki::authority::{Authority, CertificateSubject, Identity};
use pki::error::PkiError;
use pki::reset_secret::ResetSecret;
use pki::token::{Role, Token};
use rt::IgnoreError as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use store::disk::real::RealDisk;
use store::disk::{Disk as _, DiskError};
use store::log::Log;
use traces::TraceExporter;
use traces::collector::Collector;

/// A running member.
pub struct RunningMember {
    wired: WiredMember,
    cluster: Arc<str>,
    endpoint: Endpoint,
    server: HttpServer,
    link: SocketAddr,
    directory: Directory,
    identity: MemberIdentity,
    raft: rt::PriorityThread,
}

/// Starts a member: founds a cluster, joins one, or resumes from the directory.
///
/// This function opens everything that belongs to the real machine. `wire` builds the rest, so that
/// the simulator can run the same code with simulated disks and sessions.
///
/// # Errors
/// If the name, the settings or a configuration file is invalid, if the directory, its log or a
/// port cannot be used, or if `wire` fails. A member is also refused if it was removed, has lost
/// its log, or was superseded by a recovery, and while a recovery of its directory is unfinished.
pub fn start(config: &Config) -> BoxFuture<'_, Result<RunningMember, ControlError>> {
    Box::pin(async move {
        // 1. Find out which member this is. The identity comes first, because the link port needs
        //    its certificate, and the log needs the cluster's name.
        pki::subject::check_name(&config.name)?;
        let directory = Directory::open(&config.dir)?;
        directory.check_not_recovering()?;
        directory.check_not_superseded()?;
        let keys = KeyStore::open(directory.clone(), config.encryption_provider_config.clone())?;
        let (mut identity, credentials) = match directory.identity(&config.name)? {
            Some((identity, credentials)) => {
                check_start_mode(config, &identity, &credentials)?;
                network::check_saved(config, &directory)?;
                (identity, credentials)
            }
            None => first_start(config, &directory).await?,
        };
        // These are the configured OIDC and webhook authenticators.
        let others = crate::authentication::others(config)?;
        let cluster: Arc<str> = identity.cluster.as_str().into();

        // 2. Take the link port and the log. A previous process that was killed may hold both for a
        //    moment longer. Raft gets its own thread, so that load causes no election.
        let raft = rt::PriorityThread::start("raft", api::expressions::STACK_BYTES);
        let (endpoint, for_members) = open_link(config, &identity, &credentials, &raft).await?;
        let link = endpoint.local_address()?;
        let locked = |error: &DiskError| matches!(error, DiskError::Locked(_));
        let disk =
            wait_for_release::retry_while_in_use(locked, || RealDisk::open(&directory.log())).await;
        let disk = Arc::new(disk.map_err(|error| ControlError::Log(error.into()))?);
        directory.check_not_recovered_since(&identity)?;
        let log =
            open_log(&directory, disk.clone(), &cluster, config.keep.bytes, RESERVE_BYTES_MAX)?;
        let is_empty = log.reader().last().is_none() && log.purged().is_none();

        // A member that has lost its log has forgotten its votes, and must not vote again.
        // `entered` says that it has once completed its join, and so has had a log.
        if identity.entered && is_empty {
            return Err(lost_log(&directory));
        }

        // 3. Assemble the member, and found or join the cluster.
        let info = advertised(config, &identity, link);
        let Databases { checkpoints, index } = Databases::open(&directory);
        let parts = MemberParts {
            pid: std::process::id(),
            info: info.clone(),
            identity: identity.clone(),
            authority: match credentials {
                Credentials::Authority(authority) => Some(authority),
                Credentials::Joining(_) => None,
            },
            authority_store: Arc::new(directory.clone()),
            log,
            disk,
            checkpoints,
            index,
            sessions: Arc::new(endpoint.clone()),
            member_sessions: for_members.map(|endpoint| Arc::new(endpoint) as _),
            raft_tasks: raft.spawner(),
            tuning: tuning(config),
            addresses: config.addresses.clone(),
            cloud: open_cloud(config)?,
            audit: config.audit.as_ref().map(audit::open).transpose()?,
            others,
            extensions: None,
            load_generator: config.load_generator,
            console: config.console,
            keys,
        };
        let mut wired = match wire(parts).await {
            // A concurrent join won. This member has never acknowledged an entry, so it can start
            // over.
            Err(ControlError::JoinRefused(error)) if is_empty => {
                directory.reset()?;
                return Err(ControlError::JoinRefused(error));
            }
            wired => wired.inspect_err(|error| remember_original(&directory, error))?,
        };

        // 4. Save what the next start must know even without a quorum: the cluster's ranges, the
        //    completed join with the CA, and the format of the log.
        let authority = wired.authority.get();
        let network = network::load(config, &directory, &wired.member).await?;
        if !identity.entered {
            enter(&directory, &mut identity, &authority, &endpoint)?;
        }
        let marking = crate::format::mark(&directory, &wired.member, &wired.stop)?;
        wired.tasks.push(marking);

        // 5. Serve clients, now that the directory has the key files that a backup copies.
        wired.operator.backups.open(&directory, wired.authority.clone());
        let server = serve_api(config, &directory, &info, &network, &mut wired).await?;
        tracing::info!(
            cluster = &*cluster, member = identity.name, api = %server.address(), %link,
            "member started"
        );
        Ok(RunningMember { wired, cluster, endpoint, server, link, directory, identity, raft })
    })
}

impl RunningMember {
    /// Where the API is served.
    #[must_use]
    pub fn api(&self) -> SocketAddr {
        self.server.address()
    }

    /// Where link is served.
    #[must_use]
    pub fn link(&self) -> SocketAddr {
        self.link
    }

    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The cluster's current CA.
    #[must_use]
    pub fn authority(&self) -> Arc<Authority> {
        self.wired.authority.get()
    }

    /// The handler of administrative operations.
    #[must_use]
    pub fn operator(&self) -> &Operator {
        &self.wired.operator
    }

    #[must_use]
    pub fn member(&self) -> &Member {
        &self.wired.member
    }

    /// Applies the manifests in the directory `path` now, and whenever they change. The
    /// member's `settings` come first, because they decide how the objects are admitted.
    pub fn follow_manifests(&mut self, path: PathBuf, settings: Vec<api::parts::settings::Entry>) {
        let directory = ManifestDirectory {
            source: Arc::new(ManifestFiles::new(path)),
            member: self.wired.member.clone(),
            member_name: self.identity.name.clone(),
            api: self.wired.api.clone(),
            down_since: self.wired.last_write_before_start(),
        };
        self.wired.spawn("manifests", async move {
            crate::bootstrap::parts::set(&directory.member, &settings).await;
            directory.run().await;
        });
    }

    /// Sends the traces of all changes to `collector`, whenever this member leads.
    pub fn export_traces(&mut self, collector: Collector) {
        let wired = &mut self.wired;
        let exporter =
            TraceExporter { collector, member: wired.member.clone(), api: wired.api.clone() };
        wired.lead("trace exporter", exporter, |task, leader| Box::pin(task.lead(leader)));
    }

    /// Waits until the member can no longer serve, and returns the reason.
    ///
    /// Each kind of failure becomes the `ControlError` whose `next` tells the operator the right
    /// remedy. For example, a disk that refuses writes needs a restart, but a damaged log needs a
    /// replacement of the member.
    pub async fn failed(&self) -> ControlError {
        loop {
            if let Some(error) = self.wired.operator.link_server.succession.refusal() {
                remember_original(&self.directory, &error);
                return error;
            }
            match self.wired.member.status().health {
                Health::Healthy => rt::sleep(HEALTH_POLL).await,
                Health::Disk(why) => {
                    return ControlError::Log(
                        format!("the log can no longer be written: {why}").into(),
                    );
                }
                Health::Outdated(why) => return ControlError::Outdated(why),
                Health::Damaged(why) => return ControlError::Lost(why.into()),
                Health::Diverged { index, reason: why } => {
                    return ControlError::Lost(format!(
                        "this member's state differs from the other members' at log index {index} \
                         ({why})"
                    ).into());
                }
                Health::Disputed { index, reason: why } => {
                    return ControlError::Disputed(format!(
                        "the members' states differ at log index {index} and no majority agrees \
                         ({why})"
                    ));
                }
                Health::Ahead { index } => return ControlError::Ahead { index },
                // In these two cases the cluster goes on without this member. The directory records
                // that, so that a restart is refused even if no other member answers.
                Health::Superseded { generation } => {
                    let time = Millis(generation).rfc3339();
                    if let Err(error) = self.directory.mark_superseded(&time) {
                        tracing::warn!(%error, "cannot record the recovery; stopping anyway");
                    }
                    return ControlError::Superseded { time };
                }
                Health::Removed => {
                    if let Err(why) = self.directory.mark_removed(&self.identity) {
                        tracing::warn!(
                            error = %why,
                            "cannot record this member's removal in its directory; stopping anyway"
                        );
                    }
                    let name = self.identity.name.clone();
                    let cluster = self.identity.cluster.clone();
                    return ControlError::Removed { name, cluster };
                }
                Health::Stopped(why) => {
                    return ControlError::Log(format!("the member has stopped: {why}").into());
                }
            }
        }
    }

    /// Shuts down gracefully: background tasks, then the API, then the log. Acknowledged writes are
    /// on disk.
    pub async fn stop(self) {
        // Clients and nodes are sent away first, while the member can still serve them.
        self.wired.withdraw().await;
        let WiredMember { member, stop, tasks, .. } = self.wired;
        stop.stop();
        if member.leading().is_some() {
            // Spare the others an election timeout. A failure is harmless.
            rt::timeout(TRANSFER_TIMEOUT, member.transfer_leadership(None)).await;
        }
        self.server.stop().await;
        for task in tasks {
            task.await.ignore_error("a task that panicked has already ended");
        }

        // The last checkpoint only makes the next start faster, so the wait for it is limited.
        if member.unhealthy_reason().is_none()
            && !matches!(
                rt::timeout(STOP_CHECKPOINT_TIMEOUT, member.checkpoint()).await,
                Some(Ok(()))
            )
        {
            tracing::warn!("the last checkpoint was not finished; the next start will take longer");
        }
        member.stop().await;
        self.endpoint.close("the member is shutting down").await;
        drop(self.raft);
    }
}

/// Keeps a refused copy from starting again. It could take over while the original restarts.
fn remember_original(directory: &Directory, error: &ControlError) {
    if let ControlError::OriginalRuns { member } = error
        && let Err(error) = directory.mark_original_runs(member)
    {
        tracing::warn!(%error, "cannot record that the original runs; stopping anyway");
    }
}

/// Returns the error for a member whose log has disappeared. Acknowledged entries are lost, so the
/// member must not vote, or found a second cluster of the same name.
fn lost_log(directory: &Directory) -> ControlError {
    let path = directory.log().display().to_string();
    ControlError::Lost(format!("{path}: the log of this member is missing or empty").into())
}

/// The addresses under which other machines reach the member. `link` is the bound link address.
fn advertised(config: &Config, identity: &MemberIdentity, link: SocketAddr) -> MemberInfo {
    let api = SocketAddr::new(config.api.ip(), config.api.port());
    MemberInfo {
        id: identity.id,
        name: identity.name.clone(),
        link: config.advertise_link.clone().unwrap_or_else(|| link.to_string()),
        api: config.advertise_api.clone().unwrap_or_else(|| api.to_string()),
    }
}

/// Checks that the start mode fits the existing identity: a member never founds or joins a second
/// cluster.
fn check_start_mode(
    config: &Config,
    identity: &MemberIdentity,
    credentials: &Credentials,
) -> Result<(), ControlError> {
    let foreign = |why: String| Err(ControlError::Foreign { path: config.dir.clone(), why });
    let name = &identity.name;
    let cluster = &identity.cluster;
    match &config.begin {
        StartMode::Found if !identity.founder => foreign(format!(
            "it holds member {name}, which joined cluster {cluster}: it cannot found another"
        )),
        // An invalid token is ignored, because only the first start needs it.
        StartMode::Join { token, .. }
            if Token::parse(token).is_ok_and(|token| !credentials.knows(&token.pin)) =>
        {
            foreign(format!(
                "it holds member {name} of cluster {cluster}, but the token is for another cluster"
            ))
        }
        StartMode::Found | StartMode::Join { .. } | StartMode::Resume => Ok(()),
    }
}

/// Binds the link port. Returns its general endpoint and, if there is one, that for other members.
async fn open_link(
    config: &Config,
    identity: &MemberIdentity,
    credentials: &Credentials,
    raft: &rt::PriorityThread,
) -> Result<(Endpoint, Option<Endpoint>), ControlError> {
    let (own, secret) = link_identity(&identity.name, credentials, rt::wall())?;
    let taken = |error: &LinkError| matches!(error, LinkError::AddressInUse { .. });
    let bind = || Endpoint::serve_members_apart(config.link, &own, secret, raft.spawner());
    Ok(wait_for_release::retry_while_in_use(taken, bind).await?)
}

/// Saves the CA of a new member, and replaces the certificate that ends with its join token.
fn enter(
    directory: &Directory,
    identity: &mut MemberIdentity,
    authority: &Arc<Authority>,
    endpoint: &Endpoint,
) -> Result<(), ControlError> {
    identity.entered = true;
    let credentials = Credentials::Authority(authority.clone());
    directory.save(identity, &credentials)?;
    let (own, _) = link_identity(&identity.name, &credentials, rt::wall())?;
    Ok(link::sessions::Sessions::renew(endpoint, &own)?)
}

/// The member's link certificate and its secret for QUIC stateless resets.
fn link_identity(
    name: &str,
    credentials: &Credentials,
    now: Millis,
) -> Result<(Identity, ResetSecret), ControlError> {
    match credentials {
        Credentials::Authority(authority) => Ok((
            authority.issue(&CertificateSubject::Member { name: name.to_owned() }, now)?,
            authority.reset_secret(name),
        )),
        Credentials::Joining(joining) => {
            let secret = ResetSecret::parse(&joining.reset_secret);
            let secret = secret.ok_or_else(|| {
                LinkError::Pki(PkiError::Certificate(
                    "the reset secret in joining.json is damaged".into(),
                ))
            })?;
            Ok((joining.identity(), secret))
        }
    }
}

/// Gives an empty directory its identity and credentials. A founder creates the CA, and a new
/// member exchanges its join token for a certificate. Neither changes Raft's membership yet; `wire`
/// does that afterwards.
///
/// `entered` therefore starts as false. `members` are the link addresses of the other members, so a
/// founder has none.
async fn first_start(
    config: &Config,
    directory: &Directory,
) -> Result<(MemberIdentity, Credentials), ControlError> {
    let now = rt::wall();
    let name = config.name.clone();
    let (identity, credentials) = match &config.begin {
        StartMode::Resume => return Err(ControlError::Nothing { path: config.dir.clone() }),
        StartMode::Found => {
            network::check_new(config)?;
            let cluster = format!("rutter-{:08x}", rt::random() >> 32);
            let authority = Authority::generate(&cluster, now)?;
            let members = Vec::new();
            let identity = MemberIdentity {
                cluster,
                name,
                id: 1,
                founder: true,
                members,
                replaces: None,
                removed: false,
                entered: false,
            };
            (identity, Credentials::Authority(Arc::new(authority)))
        }
        StartMode::Join { addresses, token } => {
            let token = Token::parse(token)?;

            // A token admits only one key, so the key is saved before the token is used. A retry
            // after a crash then presents the same key.
            let key = directory.joining_key()?;
            let joined = link::join::join(addresses, &token, Role::Member, &name, &key).await?;
            // The members of a fork listen on loopback whatever its families are. That does no
            // harm, because its pods run no programs.
            if !config.link.ip().is_loopback() {
                network::check_api_family(config, joined.families)?;
            }
            let (Some(reset_secret), Some(id)) = (joined.reset_secret, joined.member_id) else {
                return Err(ControlError::JoinFailed(
                    "the contacted member runs an incompatible version".into(),
                ));
            };

            // This certificate is enough to ask for the membership. The CA's key arrives only when
            // the member has become a voter.
            let own = joined.identity;
            let key = own.key_pem;
            let certificate = own.certificate_pem;
            let authority = own.authority_pem;
            let joining = JoinCredentials { key, certificate, authority, reset_secret };
            let members =
                if joined.members.is_empty() { addresses.clone() } else { joined.members };
            let cluster = joined.cluster;
            let replaces = joined.replaces;
            let identity = MemberIdentity {
                cluster,
                name,
                id,
                founder: false,
                members,
                replaces,
                removed: false,
                entered: false,
            };
            (identity, Credentials::Joining(joining))
        }
    };
    directory.save(&identity, &credentials)?;
    Ok((identity, credentials))
}

fn tuning(config: &Config) -> Tuning {
    let Config { keep, limits, election_timeout, .. } = *config;
    Tuning { keep, limits, election_timeout, ..Tuning::default() }
}

fn open_cloud(config: &Config) -> Result<Option<Arc<dyn CloudProvider>>, ControlError> {
    let Some(endpoint) = config.cloud.clone() else { return Ok(None) };
    Ok(Some(Arc::new(GrpcCloud::new(endpoint).map_err(ControlError::Cloud)?)))
}

/// Opens the log, with segments and a reserve that fit the disk and the retention limit.
pub(crate) fn open_log(
    directory: &Directory,
    disk: Arc<RealDisk>,
    cluster: &str,
    keep_bytes: Option<u64>,
    reserve_bytes_max: u64,
) -> Result<Log, ControlError> {
    let mut options = crate::directory::recovery::log_options(cluster);
    // Retention deletes whole segments, so a small limit needs small segments.
    let small = keep_bytes.map_or(u64::MAX, |bytes| bytes / KEPT_SEGMENTS_MIN);
    let disk_bytes = disk.space().map_or(u64::MAX, |space| space.total_bytes);
    let small = small.min(disk_bytes / DISK_SEGMENTS_MIN);
    options.reserve_bytes = reserve_bytes_max.min(disk_bytes / RESERVE_PARTS);
    options.segment_bytes = options.segment_bytes.min(small.max(SEGMENT_BYTES_MIN));
    options.guards_end = true;
    Log::open(disk, options).map_err(|error| {
        let kind = if error.lost() { ControlError::Lost } else { ControlError::Log };
        kind(PathError::new(directory.log(), error).into())
    })
}

/// Opens the API's port, and starts the member's background tasks.
async fn serve_api(
    config: &Config,
    directory: &Directory,
    info: &MemberInfo,
    network: &ClusterNetwork,
    wired: &mut WiredMember,
) -> Result<HttpServer, ControlError> {
    let names = addresses::certificate_names(config, info, network);
    let authority = wired.authority.clone();
    let certificate = ServingCertificate::issue(authority.get(), names, wired.member.now())?;
    let server = HttpServer::start(config.api, &certificate.identity, wired.api.clone()).await;
    let server = server.map_err(|error| ControlError::Api(error.into()))?;
    wired.begin(server.address(), config.parts.clone());

    let cluster = &wired.operator.link_server.cluster;
    let administrator = AdminKubeconfig::new(directory, cluster, info, server.address());
    administrator.begin(&wired.member, &authority.get()).await?;
    let listener = server.listener();
    let member = wired.member.clone();
    let renewal = CertificateRenewal { authority, certificate, listener, administrator, member };
    wired.tasks.push(rt::spawn("certificate renewal", renewal.run(wired.stop.clone())));
    Ok(server)
}

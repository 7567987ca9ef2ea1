//! One worker: joins, keeps a session with the cluster's leader, and runs what it is told. Whatever happens to the session or to
//! this process, the pods that run go on (fail-static). It needs no open port and decides nothing about where pods go.
mod actions;
mod credentials;
mod dial;
mod events;
mod identity;
pub mod machine;
mod node_object;
mod object_cache;
mod observe;
mod pod_state;
mod prober;
mod renewal;
mod resolver;
mod runtime_spec;
mod session;
mod sync_loop;
mod tokens;
mod upkeep;

use crate::dns::resident::{self, Resident};
use crate::dns::{Names, NoNames};
use crate::image::endpoint;
use crate::image::store::Images;
use crate::limits::{RECONNECT_WAIT_FIRST, RECONNECT_WAIT_MAX, REDIRECT_WAIT_FIRST, REDIRECT_WAIT_MAX, WORDS_MAX};
use crate::network::PodNetwork;
use crate::network::bridge::Bridge;
use crate::network::cni::{Cni, Place};
use crate::network::kernel::{self, KernelRoutes, Means};
use crate::network::routes::{NoRoutes, Routes};
use crate::pod::backoff::doubling;
use crate::runtime::cri::Cri;
use crate::runtime::embedded::Embedded;
use crate::runtime::{About, Runtime, oci, process};
use crate::service::Services;
use crate::service::nftables::Nftables;
use crate::service::userspace::Userspace;
use crate::shim::protocol::Engine;
use crate::volume::{Directory, Volumes};
use actions::PodInterfaces;
use dial::dial;
use futures::future::BoxFuture;
use identity::Kept;
use link::authority::pin;
use link::error::LinkError;
use link::message::{FromNode, ToNode};
use link::quic::Endpoint;
use link::renewal::expires;
use link::sessions::Sessions;
use link::token::Token;
use machine::Machine;
use renewal::{Renewal, enter_anew};
use session::{Ended, converse};
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use sync_loop::{Ground, LoopEvent, SyncLoop};
use tokio::sync::mpsc::{self, UnboundedSender};

/// Where the machine says whom it asks for names.
const RESOLVER: &str = "/etc/resolv.conf";

/// Which runtime runs the pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuntimeChoice {
    /// Containers as root, processes otherwise.
    ByItself,
    Oci,
    Process,
    /// The socket of a runtime that speaks CRI.
    Cri(PathBuf),
}

impl std::str::FromStr for RuntimeChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            None if text == "oci" => Ok(Self::Oci),
            None if text == "process" => Ok(Self::Process),
            Some(("cri", socket)) if !socket.is_empty() => Ok(Self::Cri(socket.into())),
            _ => Err(format!("{text:?} is no runtime: choose oci, process or cri=SOCKET")),
        }
    }
}

impl std::fmt::Display for RuntimeChoice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::ByItself => f.write_str("by itself"),
            Self::Oci => f.write_str("oci"),
            Self::Process => f.write_str("process"),
            Self::Cri(socket) => write!(f, "cri={}", socket.display()),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Config {
    pub name: String,
    pub dir: PathBuf,
    /// Link addresses of members.
    pub join: Vec<String>,
    /// Needed the first time only.
    pub token: Option<String>,
    pub runtime: RuntimeChoice,
    /// How packets get to the pods of other machines.
    pub pod_routes: Means,
    /// Mirrors of registries, and those that speak plain HTTP.
    pub registries: Vec<endpoint::Endpoint>,
    /// The binary that is executed as `pod-shim` and stands in the built-in image.
    pub binary: PathBuf,
}

/// What a worker is made of.
pub struct AgentParts {
    /// Its name, as its certificate says it.
    pub node: String,
    /// Link addresses of members.
    pub members: Vec<String>,
    pub sessions: Arc<dyn Sessions>,
    pub machine: Machine,
    pub runtime: Arc<dyn Runtime>,
    /// `None` where pods share the machine's network.
    pub network: Option<Arc<dyn PodNetwork>>,
    pub services: Arc<dyn Services>,
    pub routes: Arc<dyn Routes>,
    pub names: Arc<dyn Names>,
    pub volumes: Arc<dyn Volumes>,
    /// Where the logs of containers stand.
    pub logs: PathBuf,
}

/// A worker that is ready to connect.
pub struct Agent {
    /// Held as long as the agent lives: two in one directory would undo each other's work.
    _lock: Option<std::fs::File>,
    members: Vec<String>,
    sessions: Arc<dyn Sessions>,
    /// `None`: nobody renews the node's certificate.
    renewal: Option<Arc<Renewal>>,
    /// What runs the pods: shown to people.
    pub runtime: String,
    tools: Arc<PodInterfaces>,
    ground: Ground,
    machine: Machine,
}

impl Agent {
    /// Joins if this directory never did, and opens what the pods are run with.
    ///
    /// # Errors
    /// In one line that says what to mend.
    pub fn open(config: &Config) -> BoxFuture<'_, Result<Self, String>> {
        Box::pin(async move {
            directory(&config.dir)?;
            let dir = config.dir.canonicalize().map_err(|why| format!("{}: {why}", config.dir.display()))?;
            let lock = lock(&dir)?;
            let kept = enter(config, &dir).await?;
            let endpoint = Endpoint::dial(&kept.identity()).map_err(|why| why.to_string())?;
            let towards = match kept.members.first() {
                Some(address) => tokio::net::lookup_host(address).await.ok().and_then(|mut found| found.next()),
                None => None,
            };
            let machine = Machine::look(towards, &dir);
            let pods = pod_network(&kept.node, &dir).with_mtu(kernel::mtu(&machine.ip, config.pod_routes).await);
            let Opened { runtime, network, cni } =
                runtime(pods, &config.runtime, &dir, &config.binary, &config.registries).await?;
            if network.is_some() {
                // Rules exist before the first pod does. This directory tells `purge` to look for them.
                directory(&dir.join("network"))?;
            }
            let (network, routes) = paths(network, cni, &kept, &dir, &machine.ip, config.pod_routes);
            let services = services(&kept.node, &dir, network.is_some(), nix::unistd::geteuid().is_root());
            let names = names(&kept.node, &dir, &config.binary, &runtime.about());
            let agent = Self::new(AgentParts {
                node: kept.node.clone(),
                members: kept.members.clone(),
                sessions: Arc::new(endpoint.clone()),
                machine,
                runtime,
                network,
                services,
                routes,
                names,
                volumes: Arc::new(Directory::new(&dir.join("volumes"))),
                logs: dir.join("logs"),
            });
            for lack in agent.tools.runtime.about().lacks {
                tracing::warn!("{lack}");
            }
            let renewal = Some(Arc::new(Renewal::new(&dir, endpoint, kept, config.token.clone())));
            Ok(Self { _lock: Some(lock), renewal, ..agent })
        })
    }

    /// A worker on what it is given. It opens nothing: what is touched, is touched through the ports.
    #[must_use]
    pub fn new(given: AgentParts) -> Self {
        let AgentParts { node, members, sessions, machine, runtime, network, services, routes, names, volumes, logs } =
            given;
        let tools = PodInterfaces { node, runtime, network, volumes, logs };
        let runtime = tools.runtime.about().name;
        let ground = Ground { services, routes, names };
        Self { _lock: None, members, sessions, renewal: None, runtime, tools: Arc::new(tools), ground, machine }
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.tools.node
    }

    /// Serves until it is dropped. Pods go on without it.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (outbox, mut mail) = mpsc::channel::<FromNode>(WORDS_MAX);
            let (words, heard) = mpsc::channel::<ToNode>(WORDS_MAX);
            let (happened, happenings) = mpsc::unbounded_channel();
            if let Some(mut changes) = self.tools.runtime.events() {
                let happened = happened.clone();
                rt::spawn("runtime events", async move {
                    while let Some(uid) = changes.recv().await {
                        if happened.send(LoopEvent::Changed(uid)).is_err() {
                            break;
                        }
                    }
                });
            }
            let seen = Arc::new(AtomicU64::new(0));
            let pods =
                SyncLoop::new(self.tools.clone(), self.ground.clone(), self.machine.clone(), outbox, happened.clone());
            let working = std::pin::pin!(pods.run(happenings, heard, seen.clone()));
            let connecting = std::pin::pin!(self.connect(&words, &mut mail, &happened, &seen));
            futures::future::select(working, connecting).await;
        })
    }

    /// One session after another, for ever.
    async fn connect(
        &self,
        words: &mpsc::Sender<ToNode>,
        mail: &mut mpsc::Receiver<FromNode>,
        happened: &UnboundedSender<LoopEvent>,
        seen: &AtomicU64,
    ) {
        let mut addresses = self.members.clone();
        let (mut turn, mut wait, mut redirects) = (0_usize, RECONNECT_WAIT_FIRST, 0_u32);
        loop {
            let (index, dialled) = dial(&*self.sessions, &addresses, turn).await;
            let address = addresses.get(index).cloned().unwrap_or_default();
            turn = index;
            let ended = match dialled {
                Ok(session) => {
                    let streams =
                        rt::spawn("streams", crate::streams::serve(session.clone(), self.tools.runtime.clone()));
                    if let Some(renewal) = self.renewal.clone() {
                        // It ends with the session.
                        rt::spawn("certificate", renewal.run(session.clone()));
                    }
                    let mut linked = false;
                    let ended = converse(&session, self.name(), seen.load(Ordering::SeqCst), words, mail, || {
                        tracing::info!(member = address, "linked");
                        linked = true;
                        let _ = happened.send(LoopEvent::Linked);
                    })
                    .await;
                    session.close("the agent goes elsewhere");
                    drop(streams);
                    if linked {
                        let _ = happened.send(LoopEvent::Unlinked);
                        (wait, redirects) = (RECONNECT_WAIT_FIRST, 0);
                    }
                    ended
                }
                Err(why) => Ended::Broken(why),
            };
            match ended {
                Ended::Elsewhere(Some(leader)) if leader != address => {
                    // The member knows better; it may be one that joined after us.
                    turn = addresses.iter().position(|known| *known == leader).unwrap_or_else(|| {
                        addresses.push(leader);
                        addresses.len() - 1
                    });
                    // Members that take each other for the leader must not be asked without a growing pause.
                    let pause = doubling(REDIRECT_WAIT_FIRST, REDIRECT_WAIT_MAX, redirects);
                    redirects = redirects.saturating_add(1);
                    rt::sleep(Duration::from_millis(pause)).await;
                    continue;
                }
                Ended::Elsewhere(_) => {
                    tracing::debug!(member = address, "this member does not lead and knows nobody who does")
                }
                Ended::Broken(why @ LinkError::Stranger(_)) => {
                    tracing::warn!(member = address, %why, "not a member of our cluster")
                }
                Ended::Broken(why) => tracing::info!(member = address, %why, "no session"),
            }
            turn += 1;
            // The machines of a cluster do not all come back at the same moment.
            let spread = rt::random() % (wait / 2 + 1);
            rt::sleep(Duration::from_millis(wait / 2 + spread)).await;
            if turn % addresses.len().max(1) == 0 {
                wait = (wait * 2).min(RECONNECT_WAIT_MAX);
            }
        }
    }
}

/// Makes the agent's directory. Other users of the machine may not look into it: it holds what pods are told, secrets too, and
/// the roots of their containers.
fn directory(dir: &Path) -> Result<(), String> {
    let made = std::fs::create_dir_all(dir)
        .and_then(|()| std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o700)));
    made.map_err(|why| format!("{}: {why}", dir.display()))
}

/// One agent a directory.
fn lock(dir: &Path) -> Result<std::fs::File, String> {
    let path = dir.join("agent.lock");
    let opened = std::fs::OpenOptions::new().create(true).append(true).open(&path);
    let file = opened.map_err(|why| format!("{}: {why}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(_) => Err(format!("{} is in use by another agent: stop that one, or choose another --dir", dir.display())),
    }
}

/// Who we are: as kept, or gained with the token.
async fn enter(config: &Config, dir: &Path) -> Result<Kept, String> {
    let before = Kept::read(dir)?;
    let expired = |kept: &Kept| expires(&kept.certificate).is_none_or(|end| end.0 <= rt::wall());
    if let Some(mut kept) = before.clone() {
        if kept.node != config.name {
            return Err(format!(
                "{} is the directory of node {}, not of {}; choose another --dir",
                dir.display(),
                kept.node,
                config.name
            ));
        }
        if let Some(token) = &config.token {
            let token = Token::parse(token).map_err(|why| why.to_string())?;
            if token.pin != pin(&kept.authority).map_err(|why| why.to_string())? {
                return Err(format!(
                    "{} is the directory of a node of cluster {}, and the token is of another; choose another --dir",
                    dir.display(),
                    kept.cluster
                ));
            }
        }
        for address in &config.join {
            if !kept.members.contains(address) {
                kept.members.push(address.clone());
            }
        }
        if !expired(&kept) {
            return Ok(kept);
        }
    }
    let Some(token) = &config.token else {
        let why = if before.is_some() {
            "was away for too long: its certificate has expired"
        } else {
            "has not joined a cluster"
        };
        return Err(format!(
            "{} {why}; give --join and --token-file (make a token with `rutter token --role node`)",
            dir.display()
        ));
    };
    let token = Token::parse(token).map_err(|why| why.to_string())?;
    let mut members = config.join.clone();
    members.extend(before.into_iter().flat_map(|kept| kept.members).filter(|member| !config.join.contains(member)));
    enter_anew(dir, &config.name, &members, &token, &config.runtime.to_string()).await
}

/// What tells this agent's things on the machine from another's: bridges, links and rules are shared by the whole machine.
fn mark(node: &str, dir: &Path) -> String {
    let digest = crate::image::digest_of(format!("{node} {}", dir.display()).as_bytes());
    digest["sha256:".len()..][..8].to_owned()
}

fn pod_network(node: &str, dir: &Path) -> Bridge {
    let mark = mark(node, dir);
    Bridge::new(dir, &mark, &format!("rub{mark}"))
}

struct Opened {
    runtime: Arc<dyn Runtime>,
    /// `None` where pods share the machine's network, or get theirs without us.
    network: Option<Arc<Bridge>>,
    /// From where the runtime has the network of its pods, if it makes it itself.
    cni: Option<Place>,
}

async fn runtime(
    pods: Bridge,
    choice: &RuntimeChoice,
    dir: &Path,
    binary: &Path,
    registries: &[endpoint::Endpoint],
) -> Result<Opened, String> {
    let root = nix::unistd::geteuid().is_root();
    let (engine, why) = match choice {
        RuntimeChoice::Cri(_) if !registries.is_empty() => {
            return Err(
                "--registry has no effect on a CRI runtime: name mirrors in the runtime's own configuration".into()
            );
        }
        RuntimeChoice::Cri(socket) => {
            let opened = Cri::open(socket)
                .await
                .map_err(|why| format!("{}: {why}; see that the runtime runs there", socket.display()))?;
            let (cni, network) = (opened.cni.clone(), Arc::new(pods));
            return Ok(Opened { runtime: Arc::new(opened), network: root.then_some(network), cni: Some(cni) });
        }
        RuntimeChoice::Oci if !root => {
            return Err("--runtime oci needs root; run as root, or choose --runtime process".into());
        }
        RuntimeChoice::Oci => (Engine::Oci, ""),
        RuntimeChoice::Process => (Engine::Process, "as asked for"),
        RuntimeChoice::ByItself if root => (Engine::Oci, ""),
        RuntimeChoice::ByItself => (Engine::Process, "this agent does not run as root"),
    };
    let lacks = if engine == Engine::Process { process::lacks(why) } else { Vec::new() };
    let images = Arc::new(Images::open(&dir.join("images"), binary)?.with_endpoints(registries.to_vec()));
    let network = Arc::new(pods);
    let opened =
        Embedded::open(dir, binary, engine, images, network.clone(), lacks).await.map_err(|why| why.to_string())?;
    Ok(Opened { runtime: Arc::new(opened), network: (engine == Engine::Oci).then_some(network), cni: None })
}

type Paths = (Option<Arc<dyn PodNetwork>>, Arc<dyn Routes>);

/// The network of the pods here, and the routes to those of others. `ip`: the machine's own address.
fn paths(network: Option<Arc<Bridge>>, cni: Option<Place>, kept: &Kept, dir: &Path, ip: &str, means: Means) -> Paths {
    let Some(bridge) = network else { return (None, Arc::new(NoRoutes)) };
    // A CRI runtime may give pods other links than ours.
    let link = cni.is_none().then(|| bridge.name().to_owned());
    let others = Arc::new(KernelRoutes::new(&kept.cluster, &mark(&kept.node, dir), ip, means, link));
    match cni {
        Some(place) => {
            let cni = Arc::new(Cni::new(place, dir, bridge, others));
            (Some(cni.clone()), cni)
        }
        None => (Some(bridge), others),
    }
}

/// Rules lead to the addresses of pods, whichever runtime gave them; only root writes rules. Pods without addresses of their own share the
/// machine's network, where a rule for a Service would hold for every program.
fn services(node: &str, dir: &Path, network: bool, root: bool) -> Arc<dyn Services> {
    if network && root { Arc::new(Nftables::new(&mark(node, dir), node)) } else { Arc::new(Userspace::new()) }
}

/// A name server for pods that have a network of their own. Whoever is not root cannot listen where they ask.
fn names(node: &str, dir: &Path, binary: &Path, runtime: &About) -> Arc<dyn Names> {
    if !runtime.pod_network || !nix::unistd::geteuid().is_root() {
        return Arc::new(NoNames);
    }
    // A CRI runtime gives its pods addresses of ranges that it was told by others.
    Arc::new(name_server(node, dir, binary, runtime.name == "cri"))
}

fn name_server(node: &str, dir: &Path, binary: &Path, foreign_pods: bool) -> Resident {
    Resident::new(dir, binary, Path::new(RESOLVER), &mark(node, dir), foreign_pods)
}

/// Ends every pod of the agent whose directory this is, and takes away what it made on the machine: shims, namespaces, links, rules,
/// mounts. The agent itself must not run. Gives the names of what was ended.
///
/// # Errors
/// In words, if something is still there.
pub fn purge<'a>(dir: &'a Path, binary: &'a Path) -> BoxFuture<'a, Result<Vec<String>, String>> {
    Box::pin(async move {
        let dir = dir.canonicalize().map_err(|why| format!("{}: {why}", dir.display()))?;
        let Some(kept) = Kept::read(&dir)? else { return Ok(Vec::new()) };
        let _lock = lock(&dir)?;
        let choice = match kept.runtime.parse() {
            Ok(choice @ RuntimeChoice::Cri(_)) => choice,
            _ if dir.join("network").exists() => RuntimeChoice::Oci,
            _ => RuntimeChoice::Process,
        };
        let Opened { runtime, network, cni } =
            runtime(pod_network(&kept.node, &dir), &choice, &dir, binary, &[]).await?;
        let (network, routes) = paths(network, cni, &kept, &dir, "", Means::None);
        let services = services(&kept.node, &dir, network.is_some(), nix::unistd::geteuid().is_root());
        let volumes = Directory::new(&dir.join("volumes"));
        let tools = PodInterfaces {
            node: kept.node.clone(),
            runtime,
            network: network.clone(),
            volumes: Arc::new(volumes.clone()),
            logs: dir.join("logs"),
        };
        let views = tools.runtime.list(None).await.map_err(|why| why.to_string())?;
        // A pod may have more than one sandbox.
        let pods = views.into_iter().map(|view| (view.uid, format!("{}/{}", view.namespace, view.name)));
        let pods: BTreeMap<String, String> = pods.collect();
        for uid in pods.keys() {
            actions::remove(&tools, uid, None).await?;
        }
        for uid in tools.volumes.uids() {
            tools.volumes.remove(&uid)?;
        }
        volumes.release()?;
        services.remove().await?;
        routes.remove().await?;
        if dir.join(resident::DIR).exists() {
            name_server(&kept.node, &dir, binary, false).remove().await?;
        }
        if let Some(network) = network {
            network.purge().await;
            oci::sweep();
        }
        Ok(pods.into_values().collect())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shim::protocol::write_file;

    #[test]
    fn root_writes_rules_for_pods_of_any_runtime() {
        let name = |network, root| services("n", Path::new("/"), network, root).name();
        assert_eq!([name(true, true), name(true, false)], ["nftables", "userspace"]);
        assert_eq!([name(false, true), name(false, false)], ["userspace", "userspace"]);
    }

    #[test]
    fn other_users_cannot_look() {
        let dir = tempfile::tempdir().expect("a directory");
        let (own, file) = (dir.path().join("node"), dir.path().join("node/container.json"));
        let mode = |path: &Path| std::fs::metadata(path).expect("is there").permissions().mode() & 0o777;
        std::fs::create_dir(&own).expect("made by an earlier version");
        std::fs::set_permissions(&own, std::fs::Permissions::from_mode(0o755)).expect("sets");
        directory(&own).expect("restricts");
        write_file(&file, &"secret").expect("writes");
        assert_eq!((mode(&own), mode(&file)), (0o700, 0o600));
    }
}

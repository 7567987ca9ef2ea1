//! `rutter up`: runs a whole cluster on this machine. It starts and supervises members and nodes as
//! child processes and writes a kubeconfig. All state is in the directory, so the same command
//! resumes the cluster.
mod cloud;
mod kubeconfig;
pub mod layout;
mod listeners;
mod load_balancer;
pub mod members;
mod nodes;
pub mod process;
pub(crate) mod ranges;
mod registry;
pub(crate) mod replace;
mod supervisor;
mod systemd;

use crate::client::ApiClient;
use crate::config_file::ConfigFlags;
use crate::directory;
use crate::failure::{Failure, Output};
use crate::flags::addresses::AddressFlags;
use crate::flags::audit::AuditFlags;
use crate::flags::authentication::AuthenticationFlags;
use crate::flags::cloud::GroupFlags;
use crate::flags::cluster::{DEFAULT_DIR, Registration, check_default_dir};
use crate::flags::election::ElectionFlags;
use crate::flags::images::ImageFlags;
use crate::flags::launch::LaunchFlags;
use crate::flags::network::NetworkFlags;
use crate::flags::parts::PartFlags;
use crate::flags::registration::NodeObjectFlags;
use crate::flags::resources::ResourceFlags;
use crate::flags::retention::RetentionFlags;
use crate::flags::tasks::TaskFlags;
use crate::named::background;
use crate::named::slot::RELAY_OFFSET;
use crate::operator;
use crate::os::lock::lock;
use crate::os::machine;
use ::cloud::local::state::CloudDir;
use api::format::shell;
use api::parts::settings::APPROVE_COMMANDS;
use futures::future::{Either, select};
use layout::{Layout, POLL, is_fork};
use listeners::Surroundings;
use members::READY_WAIT;
use model::ip_family::IpFamily;
use node::pod::sysctl::SysctlPattern;
use node_linux::runtime::handler::{self, HandlerFlag};
use nodes::NodeState;
use process::{ChildProcess, ProcessSpec};
use ranges::RangeReservation;
use registry::RegistryFlags;
use rt::durable::{self, Readers};
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;

/// The runtime whose plain processes run only the commands of administrators.
const FALLBACK: &str = "fallback";

#[derive(Debug, clap::Args)]
pub(crate) struct Up {
    #[command(flatten)]
    _config: ConfigFlags,
    #[command(flatten)]
    launch: LaunchFlags,
    /// Another `rutter up` has started this one, and tells the user how to use the cluster.
    #[arg(long, hide = true)]
    managed: bool,
    /// Data directory of the cluster.
    #[arg(long, default_value = DEFAULT_DIR, conflicts_with = "name")]
    pub(crate) dir: PathBuf,
    /// Number of control plane members: 1, 3 or 5.
    #[arg(long, default_value_t = 3, value_parser = members_count)]
    pub(crate) members: u16,
    /// Number of worker nodes. The default is 2 with --cloud.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=50))]
    #[arg(default_value_if("cloud", "local", "2"))]
    pub(crate) nodes: u16,
    /// Run a cloud provider on this machine: the nodes are in two zones, each load balancer has its
    /// own address, and nodes are added for pods that fit nowhere.
    #[arg(long, value_name = "PROVIDER", value_parser = ["local"])]
    cloud: Option<String>,
    #[command(flatten)]
    groups: GroupFlags,
    /// Container runtime, as for `rutter node`. Default: oci, but fallback without root or in an
    /// ordinary container.
    #[arg(long, value_parser = runtime)]
    pub(crate) runtime: Option<String>,
    /// Run the pods of RuntimeClasses with the handler NAME through the OCI runtime COMMAND, such
    /// as gvisor=runsc. The handler runc is the default. May be repeated.
    #[arg(long = "runtime-handler", value_name = "NAME=COMMAND")]
    pub(crate) runtime_handlers: Vec<HandlerFlag>,
    #[command(flatten)]
    network: NetworkFlags,
    /// The nodes share one machine, so they never write routes to each other. The flag exists
    /// because the instructions for a CNI plug-in name it.
    #[arg(long = "pod-routes", value_name = "MODE", value_parser = ["none"], hide = true)]
    _pod_routes: Option<String>,
    #[command(flatten)]
    pub(crate) images: ImageFlags,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    resources: ResourceFlags,
    #[command(flatten)]
    object: NodeObjectFlags,
    /// Unsafe sysctls that pods may set, separated by commas. A name may end in *, as in
    /// kernel.msg* or net.*.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(crate) allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// Directory of flex drivers, as for `rutter node`.
    #[arg(long, value_name = "DIR")]
    volume_plugin_dir: Option<PathBuf>,
    /// TCP port for the metrics of a node, as for `rutter node`; 0 opens none.
    #[arg(long, value_name = "PORT")]
    kubelet_port: Option<u16>,
    /// API port for the kubeconfig. The members listen on the following ports.
    #[arg(long, default_value_t = 6443, value_parser = layout::base_port())]
    pub(crate) api_port: u16,
    /// Address of the nodes, as for `rutter node`. A named or a second cluster has one of its own
    /// by default, which only this machine reaches.
    #[arg(long, value_name = "IP", value_delimiter = ',')]
    node_ip: Vec<IpAddr>,
    #[command(flatten)]
    addresses: AddressFlags,
    #[command(flatten)]
    election: ElectionFlags,
    #[command(flatten)]
    tasks: TaskFlags,
    #[command(flatten)]
    pub(crate) parts: PartFlags,
    #[command(flatten)]
    pub(crate) retention: RetentionFlags,
    #[command(flatten)]
    pub(crate) audit: AuditFlags,
    #[command(flatten)]
    pub(crate) authentication: AuthenticationFlags,
}

fn members_count(text: &str) -> Result<u16, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err("a cluster has 1, 3 or 5 members: an even number tolerates no additional failure"
            .into()),
    }
}

/// Validates `--runtime`.
pub(crate) fn runtime(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        None if matches!(text, "oci" | "process" | "fallback") => Ok(text.to_owned()),
        Some(("cri", socket)) if socket.starts_with('/') => Ok(text.to_owned()),
        _ => Err("expected oci, process, fallback, or cri=SOCKET with an absolute path".into()),
    }
}

pub(crate) async fn run(up: &Up, output: Output) -> Result<(), Failure> {
    if up.launch.name.is_some() || !machine::runs_servers() {
        return super::launch::run(&up.launch, None, output).await;
    }
    check_flags(up)?;
    check_default_dir(&up.dir)?;
    let dir = absolute(&up.dir)?;
    if up.launch.detach && !up.managed {
        return super::launch::run(&up.launch, Some(&dir), output).await;
    }
    serve(up, dir, output).await
}

/// Runs the cluster in this process and its children.
async fn serve(up: &Up, dir: PathBuf, output: Output) -> Result<(), Failure> {
    // A new, empty cluster beside a member's files would look like the loss of all their objects.
    if dir.join("identity.json").exists() && !dir.join("members").exists() {
        return Err(Failure::new(
            format!("{} is the directory of a single member, not of `rutter up`", dir.display()),
            "start it with `rutter control`, or choose another --dir",
        ));
    }
    // A wrong URL is reported here, and not as the failure of a member.
    up.tasks.collector()?;
    up.tasks.backups.schedule()?;
    let runtime = choose_runtime(up).await?;
    let _lock = lock(&dir)?;
    let _announcement = background::announce(&dir)?;
    node_linux::oom::protect();
    let _registration = Registration::new(&dir);
    let report = |what: &str, text: String| match output {
        Output::Text => println!("{text}"),
        Output::Yaml => println!("--- {}", json!({"event": what, "text": text})),
        Output::Json => println!("{}", json!({"event": what, "text": text})),
    };
    let surroundings = Surroundings::detect();
    let listener = surroundings.listen(up.api_port).await?;
    up.registry.start(&dir, up.api_port).await?;
    if surroundings == Surroundings::Container {
        let relay = surroundings.listen(up.api_port + RELAY_OFFSET).await?;
        rt::spawn("relay", listeners::serve_relay(relay));
    }

    let mut children = Vec::new();
    let mut layout = Layout {
        dir: dir.clone(),
        members: up.members,
        api_port: up.api_port,
        addresses: up.addresses.clone(),
        election: up.election.clone(),
        retention: up.retention.clone(),
        audit: up.audit.absolute()?,
        authentication: up.authentication.clone(),
        cloud_socket: up.cloud.is_some().then(|| CloudDir(dir.clone()).socket()),
        tasks: up.tasks.clone(),
        load_generator: false,
        program: None,
    };
    let _ranges = reserve_ranges(up, runtime, &mut layout).await?;
    let node_ips = prepare_node_ips(up, &dir).await?;
    let start_provider = || cloud::start(&dir, up.groups, runtime, node_flags(up, &node_ips));
    let provider = up.cloud.is_some().then(start_provider).transpose()?;
    let mut settings = up.parts.arguments();
    if runtime == Some(FALLBACK) {
        settings.push(format!("--{}=true", APPROVE_COMMANDS.key));
    }
    let started = members::start(&layout, &settings, &mut children, &report).await;
    let target = started.map_err(|failure| members::explain(&mut children, failure))?;
    let registry = up.registry.host(up.api_port);
    let environment =
        write_environment(&kubeconfig::write(&layout)?, runtime, registry.as_deref())?;
    up.registry.announce(&dir, up.api_port, &target).await?;
    if let Some(host) = registry {
        report("registry", if up.managed { host } else { format!("the registry is {host}") });
    }
    let members = (1..=up.members)
        .map(|number| SocketAddr::from(([127, 0, 0, 1], up.api_port + number)))
        .collect();
    rt::spawn("load balancer", load_balancer::serve(listener, members));
    let mut nodes = up.nodes;
    if let Some(provider) = provider {
        children.push(provider);
        nodes = cloud::add_machines(&dir, &target, up.nodes).await?;
    } else if is_fork(&dir) {
        // A real node would run the pods of the original cluster.
        nodes = 0;
    } else {
        for number in 1..=up.nodes {
            process::await_former_agent(&dir, &format!("n{number}")).await;
            await_free_name(&dir, &target, &format!("n{number}")).await;
            let token =
                operator::token(&target, pki::token::Role::Node, Some(format!("n{number}")))
                    .await
                    .map_err(|failure| members::explain(&mut children, failure))?;
            let process = node_process(&layout, up, runtime, &node_ips, number, token);
            children.push(ChildProcess::start(process)?);
        }
    }
    let ready = nodes::await_ready(&dir, &target, nodes, &mut children, &report).await?;
    report("up", next_steps(&environment, up, nodes, &ready));
    systemd::notify_ready();

    let supervise = pin!(supervisor::supervise(children, &layout, &report));
    match select(supervise, pin!(nodes::follow_networks(&target, &report))).await {
        Either::Left((result, _)) => result,
        Either::Right(((), supervise)) => supervise.await,
    }
}

/// Gives a new cluster free ranges, and keeps other clusters from those of this one. Plain
/// processes and hollow nodes use no address of them.
async fn reserve_ranges(
    up: &Up,
    runtime: Option<&str>,
    layout: &mut Layout,
) -> Result<Option<RangeReservation>, Failure> {
    let has_containers = !matches!(runtime, Some("process" | FALLBACK));
    if !has_containers || up.nodes == 0 || is_fork(&layout.dir) {
        return Ok(None);
    }
    if !layout.joined().is_empty() {
        return ranges::reserve_again(&layout.dir).map(Some);
    }
    let (addresses, reservation) = ranges::choose(&layout.dir, &up.addresses).await?;
    layout.addresses = addresses;
    Ok(Some(reservation))
}

/// Returns the nodes' `--node-ip`, and gives the machine the cluster's private address if it is
/// that. The balancers of the local cloud have their own addresses already.
async fn prepare_node_ips(up: &Up, dir: &Path) -> Result<Vec<IpAddr>, Failure> {
    let is_wanted = up.node_ip.is_empty() && up.cloud.is_none();
    let Some(address) = ranges::private_address(dir).filter(|_| is_wanted) else {
        return Ok(up.node_ip.clone());
    };
    let next = "start the cluster as root, or choose an address with --node-ip";
    node_linux::network::add_private_address(address)
        .await
        .map_err(|error| Failure::new(error, next))?;
    Ok(vec![address.ip()])
}

/// Returns the value of the nodes' `--runtime`, or `None` for their default.
///
/// Only missing rights lead to the fallback. If the machine's root lacks runc, containers are one
/// package away, and plain processes would have the rights of root.
async fn choose_runtime(up: &Up) -> Result<Option<&str>, Failure> {
    if up.runtime.is_some() || is_fork(&up.dir) {
        return Ok(up.runtime.as_deref());
    }
    if node_linux::privileges::denial().is_some() {
        return Ok(Some(FALLBACK));
    }
    if up.nodes > 0 {
        handler::find_all(&up.runtime_handlers)
            .await
            .map_err(|error| Failure::new(error, "then run `rutter up` again"))?;
    }
    Ok(None)
}

fn check_flags(up: &Up) -> Result<(), Failure> {
    // A node would refuse these flags only after the members have started.
    up.network.cni()?;
    up.resources.settings()?;
    up.images.settings()?;
    if !up.dir.join("members").exists() {
        let network = up.addresses.network().for_new_cluster();
        let network = network.map_err(|error| Failure::new(error, "correct or remove the flag"))?;
        if network.families().primary() == IpFamily::Ipv6 {
            let error =
                "the API of `rutter up` listens on 127.0.0.1, so pods need IPv4 to reach it";
            return Err(Failure::new(error, "name an IPv4 range first, or use `rutter control`"));
        }
    }
    for &ip in &up.node_ip {
        node_linux::agent::check_node_ip(ip)
            .map_err(|error| Failure::new(error, "`ip address` lists the addresses"))?;
    }
    let is_cri = up.runtime.as_ref().is_some_and(|runtime| runtime.starts_with("cri="));
    if is_cri && (up.nodes > 1 || up.cloud.is_some()) {
        let error = "nodes cannot share a CRI runtime: each would remove the pods of the others";
        return Err(Failure::new(error, "omit --runtime, or --nodes and --cloud"));
    }
    if up.cloud.is_some() && is_fork(&up.dir) {
        let error = format!("{} is a fork, which calls no cloud", up.dir.display());
        return Err(Failure::new(error, "omit --cloud"));
    }
    if up.cloud.is_none() && CloudDir(up.dir.clone()).is_created() {
        let error = format!("the nodes in {} are machines of the local cloud", up.dir.display());
        return Err(Failure::new(error, "add --cloud local, or choose another --dir"));
    }
    Ok(())
}

/// Writes the shell script `env` next to the kubeconfig. It sets KUBECONFIG, adds this binary to
/// PATH, gives a further `rutter node` the runtime of the cluster's nodes, and names the registry.
fn write_environment(
    kubeconfig: &Path,
    runtime: Option<&str>,
    registry: Option<&str>,
) -> Result<PathBuf, Failure> {
    let mut text = format!("export KUBECONFIG={}\n", shell::path(kubeconfig));
    if let Some(folder) = std::env::current_exe().ok().as_deref().and_then(Path::parent) {
        text += &format!("export PATH={}:\"$PATH\"\n", shell::path(folder));
    }
    // Two nodes cannot share a CRI runtime.
    match runtime.filter(|runtime| !runtime.starts_with("cri=")) {
        Some(runtime) => text += &format!("export RUTTER_RUNTIME={runtime}\n"),
        None => text += "unset RUTTER_RUNTIME\n",
    }
    if let Some(host) = registry {
        text += &format!("export KO_DOCKER_REPO={host} SKAFFOLD_DEFAULT_REPO={host}\n");
    }
    let path = kubeconfig.with_file_name("env");
    durable::write(&path, text.as_bytes(), Readers::All).map_err(|error| {
        Failure::new(format!("{}: {error}", path.display()), "check that the directory is writable")
    })?;
    Ok(path)
}

fn next_steps(environment: &Path, up: &Up, nodes: u16, ready: &[NodeState]) -> String {
    if up.managed {
        return nodes::limitations(&up.dir, ready).unwrap_or_default();
    }
    if is_fork(&up.dir) {
        return format!(
            "The cluster is up. It is a fork: its nodes are hollow, and run no programs. In \
             another terminal:\n\n  . {}\n  kubectl get pods -A\n  rutter console\n\n\
             Ctrl-C stops it; the same command resumes it.",
            shell::path(environment)
        );
    }
    let notice = nodes::limitations(&up.dir, ready);
    let how = notice.map(|notice| format!("{notice}\n\n")).unwrap_or_default();
    let (zones, columns, kind, status) = match up.cloud {
        Some(_) => (
            " in a local cloud",
            " -L topology.kubernetes.io/zone",
            " --type=LoadBalancer --port=8000",
            "cloud list",
        ),
        None => ("", "", " --port=80", "status"),
    };
    let counted =
        |count: u16, word: &str| format!("{count} {word}{}", if count == 1 { "" } else { "s" });
    format!(
        "The cluster is up: {}, {}{zones}. In another terminal:\n\n  \
         . {}\n  kubectl get nodes{columns}\n  \
         kubectl create deployment hello --image=rutter.dev/hello --port=8080\n  \
         kubectl expose deployment hello{kind} --target-port=8080\n  rutter {status}\n  \
         rutter console\n\n\
         {how}Ctrl-C stops the cluster and leaves its pods running; the same command resumes it. \
         `rutter purge --dir {}` removes the pods with their networks and mounts.",
        counted(up.members, "member"),
        counted(nodes, "node"),
        shell::path(environment),
        shell::path(&up.dir)
    )
}

fn absolute(dir: &Path) -> Result<PathBuf, Failure> {
    let bad = |error: std::io::Error| {
        Failure::new(
            format!("{}: {error}", dir.display()),
            "choose a writable directory with --dir",
        )
    };
    // Commands do not trust a directory that anyone may write to, whatever the umask is.
    std::fs::DirBuilder::new().recursive(true).mode(0o775).create(dir).map_err(bad)?;
    // The user may have chosen a directory that has other files too, such as `.`.
    let is_ours = dir.ends_with(DEFAULT_DIR) || directory::entries(dir)?.is_empty();
    let with_keys = ["/members/", "/nodes/", "/cloud/", "/kubeconfig"];
    directory::exclude_from_git(dir, if is_ours { &["*"] } else { &with_keys }).map_err(bad)?;
    dir.canonicalize().map_err(bad)
}

fn node_process(
    layout: &Layout,
    up: &Up,
    runtime: Option<&str>,
    ips: &[IpAddr],
    number: u16,
    token: String,
) -> ProcessSpec {
    let join: Vec<String> = (1..=up.members).map(|member| layout.link(member)).collect();
    let mut flags = node_flags(up, ips);
    flags.extend(runtime.into_iter().flat_map(|runtime| ["--runtime".into(), runtime.into()]));
    ProcessSpec::node(&layout.dir, &format!("n{number}"), &join.join(","), &flags, token)
}

/// The flags that all nodes get, except for the runtime.
fn node_flags(up: &Up, ips: &[IpAddr]) -> Vec<String> {
    let mut arguments = up.images.arguments();
    arguments.extend(up.registry.node_arguments(up.api_port));
    arguments.extend(up.network.arguments());
    arguments.extend(up.resources.arguments());
    arguments.extend(up.object.arguments());
    for pattern in &up.allowed_unsafe_sysctls {
        arguments.extend(["--allowed-unsafe-sysctls".into(), pattern.to_string()]);
    }
    if let Some(dir) = &up.volume_plugin_dir {
        arguments.extend(["--volume-plugin-dir".into(), dir.display().to_string()]);
    }
    if let Some(port) = up.kubelet_port {
        arguments.extend(["--kubelet-port".into(), port.to_string()]);
    }
    arguments.extend(ips.iter().map(|ip| format!("--node-ip={ip}")));
    for handler in &up.runtime_handlers {
        arguments.extend(["--runtime-handler".into(), handler.to_string()]);
    }
    arguments
}

/// A node without an identity cannot join while its Node is Ready. That lasts some seconds after a
/// backup was recovered into an empty directory.
async fn await_free_name(dir: &Path, target: &ApiClient, name: &str) {
    let started = rt::now();
    let path = format!("/api/v1/nodes/{name}");
    let has_identity = dir.join("nodes").join(name).join("agent.json").exists();
    while !has_identity && rt::now().since(started) < READY_WAIT {
        // If the request fails, the node reports why it cannot join.
        let Ok(mut connection) = target.connect().await else { return };
        let Ok(node) = connection.json(hyper::Method::GET, &path, None).await else { return };
        if !api::kinds::conditions::is_true(&node, "Ready") {
            return;
        }
        rt::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_quoted_for_the_shell() {
        assert_eq!(shell::path(Path::new("/a/.rutter")), "/a/.rutter");
        assert_eq!(shell::path(Path::new("/it's $a")), r"'/it'\''s $a'");
    }

    #[test]
    fn invalid_flags_are_rejected() {
        for good in ["oci", "process", "cri=/run/containerd/containerd.sock"] {
            assert!(runtime(good).is_ok(), "{good}");
        }
        for bad in ["", "docker", "cri", "cri=", "cri=relative", "oci=/x"] {
            assert!(runtime(bad).is_err(), "{bad}");
        }
        assert!(
            members_count("3").is_ok()
                && ["0", "2", "4", "7", "x"].iter().all(|bad| members_count(bad).is_err())
        );
    }
}

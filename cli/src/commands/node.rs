//! `rutter node`: runs one node agent until it is stopped. Its pods keep running, unless the
//! machine shuts down.
use crate::config_file::ConfigFlags;
use crate::failure::{Failure, Output};
use crate::flags::images::ImageFlags;
use crate::flags::join_token::TokenFlag;
use crate::flags::network::NetworkFlags;
use crate::flags::registration::RegistrationFlags;
use crate::flags::resources::ResourceFlags;
use node::pod::sysctl::SysctlPattern;
use node_linux::agent::{AgentError, Config, LinuxAgent, RuntimeChoice, VolumeSettings};
use node_linux::network::kernel::RoutingMode;
use node_linux::runtime::handler::HandlerFlag;
use serde_json::json;
use std::net::IpAddr;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct Node {
    #[command(flatten)]
    _config: ConfigFlags,
    /// Name of the node: a DNS label that is unique in the cluster.
    #[arg(long, visible_alias = "node-name")]
    name: String,
    /// Data directory of the node.
    #[arg(long)]
    dir: PathBuf,
    /// Link addresses of members, tried in this order. After joining, the node learns the other
    /// members. At a later start, they tell where the members are if all have moved.
    #[arg(long, value_delimiter = ',')]
    join: Vec<String>,
    #[command(flatten)]
    token: TokenFlag,
    /// Address of the node, for its InternalIP and the pod network. Default: the address from which
    /// the machine reaches the members; it follows changes. In a dual-stack cluster, it may
    /// be one of each family, separated by a comma.
    #[arg(long, value_name = "IP", value_delimiter = ',')]
    node_ip: Vec<IpAddr>,
    #[command(flatten)]
    registration: RegistrationFlags,
    /// Container runtime: oci (the default; needs root), cri=SOCKET, or plain processes without
    /// isolation: process runs the commands of all users, and fallback those of administrators.
    #[arg(long, env = "RUTTER_RUNTIME")]
    runtime: Option<RuntimeChoice>,
    /// Run the pods of RuntimeClasses with the handler NAME through the OCI runtime COMMAND, such
    /// as gvisor=runsc. The handler runc is the default. May be repeated.
    #[arg(long = "runtime-handler", value_name = "NAME=COMMAND")]
    runtime_handlers: Vec<HandlerFlag>,
    #[command(flatten)]
    network: NetworkFlags,
    /// Routing to pods on other machines: vxlan (a tunnel on UDP port 8472), direct (the network
    /// carries pod addresses), or none (a cloud provider or a CNI plug-in sets up the routes).
    #[arg(long, default_value_t)]
    pod_routes: RoutingMode,
    #[command(flatten)]
    images: ImageFlags,
    #[command(flatten)]
    resources: ResourceFlags,
    /// Unsafe sysctls that pods may set, separated by commas. A name may end in *, as in
    /// kernel.msg* or net.*.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// Directory of the pods' volumes and of CSI drivers' sockets; a relative path starts at --dir.
    /// Pods see it as /var/lib/kubelet. Default: /var/lib/kubelet, unless a kubelet or another node
    /// has that.
    #[arg(long, value_name = "DIR", env = "RUTTER_KUBELET_DIR")]
    kubelet_dir: Option<PathBuf>,
    /// Directory of flex drivers. Default: /usr/libexec/kubernetes/kubelet-plugins/volume/exec.
    #[arg(long, value_name = "DIR")]
    volume_plugin_dir: Option<PathBuf>,
    /// TCP port for the node's metrics; 0 opens none. If it is taken, the node uses a port from
    /// 10270 to 10333. Default: 10250, unless the machine has a kubelet.
    #[arg(long, value_name = "PORT")]
    kubelet_port: Option<u16>,
    /// Stop when the parent process exits.
    #[arg(long, hide = true)]
    with_parent: bool,
}

pub(crate) async fn run(flags: &Node, output: Output) -> Result<(), Failure> {
    crate::commands::up::process::follow_parent(flags.with_parent);
    node_linux::oom::protect();
    let binary = std::env::current_exe().map_err(|error| {
        Failure::new(
            format!("cannot find the rutter executable: {error}"),
            "start it by its full path",
        )
    })?;
    let config = Config {
        name: flags.name.clone(),
        dir: flags.dir.clone(),
        join: flags.join.clone(),
        token: flags.token.read(&flags.dir)?,
        node: flags.registration.settings(flags.pod_routes)?,
        node_ips: flags.node_ip.clone(),
        runtime: flags.runtime.clone().unwrap_or(RuntimeChoice::Auto),
        runtime_handlers: flags.runtime_handlers.clone(),
        cni: flags.network.cni()?,
        pod_routes: flags.pod_routes,
        services: flags.network.services,
        images: flags.images.settings()?,
        resolv_conf: flags.network.resolv_conf.clone(),
        volumes: VolumeSettings {
            kubelet_dir: flags.kubelet_dir.clone(),
            plugin_dir: flags.volume_plugin_dir.clone(),
        },
        resources: flags.resources.settings()?,
        allowed_unsafe_sysctls: flags.allowed_unsafe_sysctls.clone(),
        kubelet_port: flags.kubelet_port,
        binary,
    };
    let opened = LinuxAgent::open(&config).await.map_err(|error| {
        let next = match error {
            AgentError::Identity(_)
            | AgentError::NotJoined { .. }
            | AgentError::OtherCluster { .. } => {
                "see `rutter help node`; tokens come from `rutter token --role node`"
            }
            _ => "see `rutter help node`",
        };
        Failure::new(error, next)
    })?;
    let agent = &opened.agent;
    let name = agent.name().to_owned();
    let runtime = agent.runtime.clone();
    let problem = agent.start_problem();
    let announcing = async {
        announce(&name, &runtime, problem.await, output);
        std::future::pending().await
    };
    rt::race(opened.run(crate::program::stopped()), announcing).await;
    Ok(())
}

fn announce(name: &str, runtime: &str, problem: Option<String>, output: Output) {
    let event = json!({"event": "ready", "node": name, "runtime": runtime, "problem": problem});
    match output {
        Output::Text => match problem {
            None => println!("node {name} runs pods with the runtime {runtime}"),
            Some(problem) => println!("node {name} runs no pods until this is solved: {problem}"),
        },
        Output::Json => println!("{event}"),
        Output::Yaml => println!("--- {event}"),
    }
}

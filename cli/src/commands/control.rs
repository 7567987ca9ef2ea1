//! `rutter control`: runs one member until it is stopped or fails.
mod backups;
mod firewall;
mod shared_settings;

use crate::config_file::ConfigFlags;
use crate::failure::{EXIT_DATA_LOST, EXIT_REMOVED, EXIT_USAGE, Failure, Output};
use crate::flags::addresses::AddressFlags;
use crate::flags::audit::AuditFlags;
use crate::flags::authentication::AuthenticationFlags;
use crate::flags::cloud::CloudFlags;
use crate::flags::election::ElectionFlags;
use crate::flags::join_token::{TOKEN_VARIABLE, TokenFlag};
use crate::flags::parts::PartFlags;
use crate::flags::retention::RetentionFlags;
use crate::flags::tasks::TaskFlags;
use control::config::{Config, StartMode};
use control::error::ControlError;
use firewall::MemberFirewall;
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct Control {
    #[command(flatten)]
    _config: ConfigFlags,
    /// Name of the member: a DNS label that is unique in the cluster.
    #[arg(long)]
    name: String,
    /// Data directory of the member.
    #[arg(long)]
    dir: PathBuf,
    /// Listen address for Kubernetes clients.
    #[arg(long, default_value = "127.0.0.1:6443")]
    api: SocketAddr,
    /// Listen address for members and nodes (UDP).
    #[arg(long, default_value = "127.0.0.1:6543")]
    link: SocketAddr,
    /// Create a new cluster. If --dir already holds the founding member, that member resumes.
    #[arg(long, conflicts_with_all = ["join", "token_file"])]
    found: bool,
    /// Link addresses of members of the cluster to join, tried in this order. At a later start,
    /// they tell where the members are if all have moved.
    #[arg(long, value_delimiter = ',')]
    join: Vec<String>,
    #[command(flatten)]
    token: TokenFlag,
    /// API address to advertise instead of --api, as HOST:PORT.
    #[arg(long)]
    advertise_api: Option<String>,
    /// Link address to advertise instead of --link, as HOST:PORT.
    #[arg(long)]
    advertise_link: Option<String>,
    #[command(flatten)]
    addresses: AddressFlags,
    #[command(flatten)]
    election: ElectionFlags,
    #[command(flatten)]
    tasks: TaskFlags,
    #[command(flatten)]
    parts: PartFlags,
    #[command(flatten)]
    cloud: CloudFlags,
    #[command(flatten)]
    retention: RetentionFlags,
    #[command(flatten)]
    audit: AuditFlags,
    #[command(flatten)]
    authentication: AuthenticationFlags,
    /// Serve the load generator of `rutter-bench` at /rutter/v1/load.
    #[cfg_attr(feature = "load-generator", arg(long, hide = true))]
    #[cfg_attr(not(feature = "load-generator"), arg(skip))]
    load_generator: bool,
    /// Stop when the parent process exits.
    #[arg(long, hide = true)]
    with_parent: bool,
}

pub(crate) async fn run(flags: &Control, output: Output) -> Result<(), Failure> {
    crate::commands::up::process::follow_parent(flags.with_parent);
    node_linux::oom::protect();
    check_addresses(flags)?;
    let begin = begin(flags)?;
    let config = Config {
        name: flags.name.clone(),
        dir: flags.dir.clone(),
        api: flags.api,
        link: flags.link,
        advertise_api: flags.advertise_api.clone(),
        advertise_link: flags.advertise_link.clone(),
        addresses: flags.addresses.settings(&flags.join),
        election_timeout: flags.election.timeout(),
        keep: flags.retention.policy(),
        limits: flags.retention.limits(),
        audit: Some(flags.audit.file(&flags.dir)),
        issuers: flags.authentication.authentication_config.clone(),
        webhook: flags.authentication.authentication_token_webhook_config_file.clone(),
        encryption_provider_config: flags.authentication.encryption_provider_config.clone(),
        cloud: flags.cloud.endpoint()?,
        parts: flags.parts.entries(),
        load_generator: flags.load_generator,
        console: Some(console::serve_for_member),
        begin,
    };
    let mut firewall = MemberFirewall::begin(&config).await;
    let result = serve(flags, &config, firewall.as_mut(), output).await;
    if let Some(firewall) = firewall {
        firewall.end().await;
    }
    result
}

/// Starts the member, and returns when it has stopped.
async fn serve(
    flags: &Control,
    config: &Config,
    firewall: Option<&mut MemberFirewall>,
    output: Output,
) -> Result<(), Failure> {
    let collector = flags.tasks.collector()?;
    let schedule = flags.tasks.backups.schedule()?;
    let mut running =
        control::member::start(config).await.map_err(|error| failure(&error, &flags.name))?;
    let shared = &running.operator().link_server.settings;
    shared.get_or_init(|| shared_settings::of(config, schedule.as_ref()));
    if let Some(path) = &flags.tasks.manifests_dir {
        running.follow_manifests(path.clone(), config.parts.clone());
    }
    if let Some(collector) = collector {
        running.export_traces(collector);
    }
    let api = running.api();
    let link = running.link();
    let event =
        serde_json::json!({"event": "ready", "member": flags.name, "api": api, "link": link});
    match output {
        Output::Text => {
            println!("member {} serves the API at {api} and link at {link}", flags.name)
        }
        Output::Json => println!("{event}"),
        Output::Yaml => println!("--- {event}"),
    }
    crate::commands::fork::hollow_nodes::start(&running, &flags.name).await;
    let error = {
        let following = async {
            match firewall {
                Some(firewall) => firewall.follow(&running).await,
                None => std::future::pending().await,
            }
        };
        let following =
            rt::race(following, backups::follow(schedule.as_ref(), &running, &flags.dir));
        let stopped = std::pin::pin!(rt::race(crate::program::stopped(), following));
        let failed = std::pin::pin!(running.failed());
        match futures::future::select(stopped, failed).await {
            futures::future::Either::Left(_) => None,
            futures::future::Either::Right((error, _)) => Some(error),
        }
    };
    running.stop().await;
    match error {
        None => Ok(()),
        Some(error) => Err(failure(&error, &flags.name)),
    }
}

/// Whether the member founds, joins or resumes a cluster.
fn begin(flags: &Control) -> Result<StartMode, Failure> {
    if flags.found {
        return Ok(StartMode::Found);
    }
    if flags.join.is_empty() {
        return Ok(StartMode::Resume);
    }
    match flags.token.read(&flags.dir)? {
        Some(token) => Ok(StartMode::Join { addresses: flags.join.clone(), token }),
        None if flags.dir.join("identity.json").exists() => Ok(StartMode::Resume),
        None => {
            let next = format!(
                "create one with `rutter token --role member` and pass it with --token-file or in \
                 ${TOKEN_VARIABLE}"
            );
            Err(Failure::new("--join needs a token", next))
        }
    }
}

/// Validates the advertised addresses now, because a wrong one would only show up later as
/// timeouts.
fn check_addresses(flags: &Control) -> Result<(), Failure> {
    for (flag, address) in
        [("--advertise-link", &flags.advertise_link), ("--advertise-api", &flags.advertise_api)]
    {
        let Some(address) = address else { continue };
        let port = address
            .rsplit_once(':')
            .filter(|(host, _)| !host.is_empty())
            .and_then(|(_, port)| port.parse().ok());
        if port.is_none_or(|port: u16| port == 0) {
            return Err(Failure::new(
                format!("{flag} {address}: invalid address"),
                "use HOST:PORT",
            ));
        }
    }
    if flags.link.ip().is_unspecified() && flags.advertise_link.is_none() {
        let what = format!("--link {}: other machines cannot connect to this address", flags.link);
        return Err(Failure::new(what, "set a reachable address with --advertise-link HOST:PORT"));
    }
    Ok(())
}

fn failure(error: &ControlError, name: &str) -> Failure {
    let failure = Failure::new(error, error.next(name));
    match error {
        ControlError::Removed { .. }
        | ControlError::Superseded { .. }
        | ControlError::OriginalRuns { .. } => failure.with_code(EXIT_REMOVED),
        ControlError::Network(_) => failure.with_code(EXIT_USAGE),
        ControlError::Lost(_) => failure.with_code(EXIT_DATA_LOST),
        _ => failure,
    }
}

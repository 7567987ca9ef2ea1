//! Stands in for the programs `kube-apiserver` and `etcd` that controller-runtime's envtest starts.
//!
//! A feature gate or an API version that the server does not know is refused by name.
use crate::failure::{Failure, Output};
use crate::program;
use api::cluster_network::NetworkChoice;
use api::kinds::registry::KindRegistry;
use api::pod_range::Cidr;
use control::single::test_cluster::{
    STRICTER_PLUGINS, ServerIdentity, TestCluster, TestConfig, controller_names, plugin_names,
};
use futures::FutureExt as _;
use ipnet::IpNet;
use rt::IgnoreError as _;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;
use testbed::cluster::keep_log;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

const PROGRAMS: [&str; 2] = ["kube-apiserver", "etcd"];
/// An internal command, whose first argument names the program. setup-envtest unpacks no links, so
/// the archives for it have scripts that use this.
const COMMAND: &str = "envtest-program";
/// The flags of kube-apiserver that have their effect, or are checked.
const OBEYED: &str = "secure-port bind-address cert-dir client-ca-file service-cluster-ip-range \
    enable-admission-plugins disable-admission-plugins feature-gates runtime-config \
    authorization-mode allow-privileged";
/// The flags that do not change what a test sees.
const IGNORED: &str = "etcd-servers service-account-issuer service-account-key-file \
    service-account-signing-key-file advertise-address v vmodule profiling watch-cache \
    max-requests-inflight max-mutating-requests-inflight";
/// The admission plug-ins that cannot be switched off.
const FIXED_PLUGINS: &str = "MutatingAdmissionWebhook ValidatingAdmissionWebhook \
    ValidatingAdmissionPolicy ResourceQuota";
/// The gates that recent versions of Kubernetes had, for features that Rutter always has.
const FEATURES: &str = "ContainerRestartRules CRDValidationRatcheting CustomResourceFieldSelectors \
    EnvFiles HostnameOverride ImageVolume InPlacePodVerticalScaling JobManagedBy \
    PodSchedulingReadiness SidecarContainers ValidatingAdmissionPolicy WatchList";
/// How often a server checks that its parent still runs.
const PARENT_POLL: Duration = Duration::from_millis(100);
const USE_REAL: &str = "remove it, or run this suite with the real kube-apiserver";

/// Makes a folder of links to this program, and returns its absolute path.
pub(super) fn make_assets(folder: Option<&Path>) -> Result<PathBuf, Failure> {
    let failed = |error: std::io::Error| {
        Failure::new(format!("cannot make the links: {error}"), "name an empty folder with --to")
    };
    let own = std::env::current_exe().map_err(failed)?;
    let name = format!("assets-{}", model::object::Uid::derive(own.as_os_str().as_encoded_bytes()));
    let folder =
        folder.map(Path::to_owned).or_else(|| Some(crate::directory::state_dir()?.join(name)));
    let folder = folder.ok_or_else(|| failed(std::io::Error::other("HOME is not set")))?;
    std::fs::create_dir_all(&folder).map_err(failed)?;

    for name in PROGRAMS {
        if let Err(error) = std::os::unix::fs::symlink(&own, folder.join(name))
            && std::fs::read_link(folder.join(name)).ok().as_ref() != Some(&own)
        {
            return Err(failed(error));
        }
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    if let Some(kubectl) = std::env::split_paths(&path)
        .map(|dir| dir.join("kubectl"))
        .find(|file| file.is_absolute() && file.exists())
    {
        std::os::unix::fs::symlink(kubectl, folder.join("kubectl"))
            .ignore_error("few tests use it, and the link may exist");
    }
    folder.canonicalize().map_err(failed)
}

/// Serves until SIGTERM or the end of the parent, if the program was started through a link or
/// with `COMMAND`.
pub(crate) fn run_if_named(arguments: &[String]) -> Option<ExitCode> {
    let (called, arguments) = match arguments {
        [command, name, rest @ ..] if command == COMMAND => (PathBuf::from(name), rest),
        _ => (PathBuf::from(std::env::args_os().next()?), arguments),
    };
    let name = PROGRAMS.into_iter().find(|name| called.ends_with(name))?;
    // envtest searches the help for the flags of old versions.
    if arguments.iter().any(|word| matches!(word.as_str(), "--help" | "-h" | "--version")) {
        println!("Rutter {} in place of {name}; see `rutter help test`", env!("CARGO_PKG_VERSION"));
        return Some(ExitCode::SUCCESS);
    }
    let parent = nix::unistd::getppid();
    // The kernel's signal would come when the thread of a Go program that started this one ends.
    let orphaned = async move {
        while nix::unistd::getppid() == parent {
            rt::sleep(PARENT_POLL).await;
        }
    };
    let flags = ServerFlags(arguments);
    let stop = rt::race(program::stopped(), orphaned);
    let serving = match name {
        "etcd" => rt::race(stop.map(Ok), answer_health_checks(&flags)).boxed_local(),
        _ => serve(&flags, stop).boxed_local(),
    };
    program::init_logging("warn,openraft=off");
    Some(program::run(name, Output::Text, serving))
}

async fn answer_health_checks(flags: &ServerFlags<'_>) -> Result<(), Failure> {
    let url = flags.values("listen-client-urls").next().unwrap_or_default();
    let failed = |error| {
        Failure::new(format!("cannot listen at {url:?}: {error}"), "correct --listen-client-urls")
    };
    let listener =
        tokio::net::TcpListener::bind(url.trim_start_matches("http://")).await.map_err(failed)?;
    loop {
        let (mut socket, _) = listener.accept().await.map_err(failed)?;
        rt::spawn("health check", async move {
            let mut lines = BufReader::new(&mut socket).lines();
            while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
            socket.write_all(b"HTTP/1.0 200 OK\r\n\r\n{\"health\":\"true\"}").await
        });
    }
}

async fn serve(flags: &ServerFlags<'_>, stop: impl Future<Output = ()>) -> Result<(), Failure> {
    flags.check()?;
    let chosen = std::env::var("RUTTER_TEST_CONTROLLERS").unwrap_or_default();
    let controllers: Vec<String> = chosen.split_terminator(',').map(Into::into).collect();
    if let Some(unknown) =
        controllers.iter().find(|name| !controller_names().any(|known| known == *name))
    {
        let next = format!("choose from {}", Vec::from_iter(controller_names()).join(", "));
        return Err(Failure::new(format!("RUTTER_TEST_CONTROLLERS names {unknown:?}"), next));
    }
    let is_off = |name: &&str| !flags.values("enable-admission-plugins").any(|on| on == *name);
    let disabled = STRICTER_PLUGINS
        .into_iter()
        .filter(is_off)
        .chain(flags.values("disable-admission-plugins"));
    let host: IpAddr = flags.parsed("bind-address")?.unwrap_or(Ipv4Addr::LOCALHOST.into());
    let services: Option<ipnet::Ipv4Net> = flags.parsed("service-cluster-ip-range")?;
    let services = services.map(|range| Cidr::from(IpNet::V4(range)).into());
    let config = TestConfig {
        address: (host, flags.parsed("secure-port")?.unwrap_or(6443)).into(),
        identity: Some(flags.identity()?),
        controllers,
        disabled_plugins: disabled.map(Into::into).collect(),
        network: NetworkChoice { services, ..NetworkChoice::default() },
        ..TestConfig::default()
    };
    let starting = TestCluster::start(config)
        .map(|started| started.map_err(|error| Failure::new(error, "correct the server's flags")));
    let ((), cluster) = futures::future::try_join(stop.map(Ok), starting).await?;
    if let Some(dir) = std::env::var_os("RUTTER_TEST_KEEP").filter(|dir| !dir.is_empty()) {
        keep_log(&cluster, Path::new(&dir)).await?;
    }
    Ok(())
}

/// Arguments of the form `--name=one,two`, as envtest writes them.
struct ServerFlags<'a>(&'a [String]);

impl ServerFlags<'_> {
    fn texts(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter_map(move |word| word.strip_prefix("--")?.strip_prefix(name)?.strip_prefix('='))
    }

    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.texts(name).flat_map(|text| text.split_terminator(','))
    }

    fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, Failure> {
        self.texts(name)
            .last()
            .map(|text| text.parse().map_err(|_| unsupported(name, text)))
            .transpose()
    }

    fn identity(&self) -> Result<ServerIdentity, Failure> {
        let folder: PathBuf = self.parsed("cert-dir")?.unwrap_or_default();
        let read = |path: PathBuf| {
            rt::input::read_pem(&path).map_err(|error| {
                Failure::new(
                    format!("{}: {error}", path.display()),
                    "set --cert-dir and --client-ca-file",
                )
            })
        };
        Ok(ServerIdentity {
            chain: read(folder.join("apiserver.crt"))?,
            key: read(folder.join("apiserver.key"))?,
            client_authority: read(self.parsed("client-ca-file")?.unwrap_or_default())?,
        })
    }

    /// Refuses each setting that would have no effect, because a test may depend on it.
    fn check(&self) -> Result<(), Failure> {
        let has = |list: &str, name: &str| list.split(' ').any(|known| known == name);
        let is_plugin = |name: &str| plugin_names().any(|known| known == name);
        for word in self.0 {
            let name = word.trim_start_matches('-').split('=').next().unwrap_or_default();
            if !has(OBEYED, name) && !has(IGNORED, name) {
                return Err(Failure::new(format!("Rutter has no flag --{name}"), USE_REAL));
            }
            let is_supported = |value: &str| match (name, value.trim_end_matches("=true")) {
                ("enable-admission-plugins", _) => is_plugin(value) || has(FIXED_PLUGINS, value),
                ("disable-admission-plugins", _) => is_plugin(value),
                ("feature-gates", gate) => has(FEATURES, gate),
                ("runtime-config", version) => {
                    KindRegistry::new([]).iter().any(|kind| kind.api_version() == version)
                }
                ("authorization-mode", _) => matches!(value, "RBAC" | "Node"),
                ("allow-privileged", _) => value == "true",
                _ => true,
            };
            if let Some(value) = self.values(name).find(|value| !is_supported(value)) {
                return Err(unsupported(name, value));
            }
        }
        Ok(())
    }
}

fn unsupported(flag: &str, value: &str) -> Failure {
    Failure::new(format!("Rutter does not support --{flag}={value}"), USE_REAL)
}

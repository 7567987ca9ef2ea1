//! Supervises the DNS server process, which outlives the agent: starts it, sends it changes, and
//! restarts it if it exits.
use super::server::{CONFIG_FILE, ControlRequest, ListenAddress, is_local, listen_at, read_config};
use crate::context::Context as _;
use crate::limits::{
    DNS_ADDRESS_EVERY, DNS_ADDRESS_LOOKS, DNS_CHANGES_BYTES_MIN, DNS_START_WAIT_FIRST,
    DNS_START_WAIT_MAX, SHIM_WAIT,
};
use crate::shim::protocol;
use crate::tree;
use crate::{conntrack, nft};
use model::backoff::doubling;
use model::ip_family::IpFamily;
use node::dns::DnsError;
use node::dns::config::{PORT, ServerConfig};
use node::dns::zone::ZoneChange;
use node::dns::{ClusterDns, DnsInputs};
use node::network::NetworkFuture;
use node::network::nft::NftError;
use node::service_objects::ServiceMap;
use rt::IgnoreError as _;
use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Weak};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;

/// The server's directory, relative to the agent's.
pub const DIR: &str = "dns";

pub struct DnsSupervisor(Arc<ServerProcess>);

struct ServerProcess {
    dir: PathBuf,
    /// The binary that is executed as `node-dns`.
    binary: PathBuf,
    /// The machine's `resolv.conf`.
    resolver: PathBuf,
    /// The nftables table that redirects queries if port 53 is in use.
    table: String,
    foreign_pods: bool,
    /// One start or change at a time.
    last: tokio::sync::Mutex<AppliedConfig>,
}

/// The state that was applied last.
#[derive(Default)]
struct AppliedConfig {
    /// The bytes of changes that may still be appended to the file. `None` while the node has no
    /// pod CIDR.
    capacity: Option<usize>,
    /// The problem with the ConfigMap.
    warning: Option<String>,
    /// The rules that redirect queries, if the server cannot use port 53.
    redirect: Option<String>,
    /// The port for which the redirect rules were written.
    port: Option<u16>,
}

impl DnsSupervisor {
    /// Supervises the server of the agent in `dir`. If a saved configuration exists, the server is
    /// kept running even while no member is reachable. `foreign_pods`: the runtime assigns pod
    /// addresses outside the node's pod CIDR.
    #[must_use]
    pub fn new(
        dir: &Path,
        binary: &Path,
        resolver: &Path,
        agent: &str,
        foreign_pods: bool,
    ) -> Self {
        let server = Arc::new(ServerProcess {
            dir: dir.join(DIR),
            binary: binary.to_owned(),
            resolver: resolver.to_owned(),
            table: nft::table("rutter_names", agent),
            foreign_pods,
            last: tokio::sync::Mutex::default(),
        });
        rt::spawn("DNS supervisor", supervise(Arc::downgrade(&server)));
        Self(server)
    }
}

impl ClusterDns for DnsSupervisor {
    fn apply<'a>(
        &'a self,
        inputs: &'a DnsInputs,
    ) -> NetworkFuture<'a, Result<Option<String>, DnsError>> {
        Box::pin(self.0.apply(inputs))
    }

    fn update<'a>(
        &'a self,
        changed: &'a ServiceMap,
    ) -> NetworkFuture<'a, Result<Option<String>, DnsError>> {
        Box::pin(self.0.update(changed))
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), DnsError>> {
        Box::pin(self.0.remove())
    }
}

/// Restarts the server whenever it exits.
async fn supervise(server: Weak<ServerProcess>) {
    let mut failures = 0;
    loop {
        let Some(one) = server.upgrade() else { return };
        if let Ok(mut stream) = one.connect() {
            drop(one);
            // The server only writes replies, so this read returns when it exits.
            stream.read(&mut [0]).await.ignore_error("the next connection shows whether it runs");
            failures = 0;
            continue;
        }
        let mut last = one.last.lock().await;
        // Without the file, the server is not meant to run.
        let saved = tree::if_present(read_config(&one.dir));
        if let Err(error) = &saved {
            failures += 1;
            tracing::warn!(%error, "cannot read the DNS server's configuration, will retry");
        }
        if let Ok(Some(config)) = saved
            && one.connect().is_err()
        {
            match one.ensure_running(config, &mut last).await {
                Ok(_) => {
                    tracing::info!("restarted the DNS server");
                    continue;
                }
                Err(error) => {
                    failures += 1;
                    tracing::warn!(%error, "cannot restart the DNS server, will retry");
                }
            }
        }
        drop(last);
        drop(one);
        rt::sleep(doubling(DNS_START_WAIT_FIRST, failures, DNS_START_WAIT_MAX)).await;
    }
}

impl ServerProcess {
    async fn apply(&self, inputs: &DnsInputs) -> Result<Option<String>, DnsError> {
        let mut last = self.last.lock().await;
        last.capacity = None;
        let Some(range) = inputs.range else { return Ok(None) };
        let (config, warning) = ServerConfig::new(inputs, range, self.foreign_pods);
        last.warning = warning;
        if last.port.is_none() && !self.dir.exists() {
            // No server has run here, so no rule and no flow leads to another port.
            last.port = Some(PORT);
        }
        self.replace(config, &mut last).await
    }

    /// Saves the configuration and passes it to the server.
    async fn replace(
        &self,
        config: ServerConfig,
        last: &mut AppliedConfig,
    ) -> Result<Option<String>, DnsError> {
        let written = self.save(&config, last);
        // A running server gets the records through its socket, so a full disk does not hide new
        // Services.
        let running = self.ensure_running(config, last).await;
        written.map_err(|source| self.not_saved(source, running.is_ok()))?;
        running.map(|at| last.warnings(at))
    }

    async fn update(&self, changed: &ServiceMap) -> Result<Option<String>, DnsError> {
        let mut last = self.last.lock().await;
        let Some(capacity) = last.capacity else { return Ok(None) };
        let change = ZoneChange::new(changed);
        let appended = if changed.is_empty() { Ok(0) } else { self.append(&change) };
        let sent = self.request(&ControlRequest::Update(change)).await;
        let bytes = appended.map_err(|source| self.not_saved(source, sent.is_ok()))?;
        last.capacity = Some(capacity.saturating_sub(bytes));

        let saved = || read_config(&self.dir).at(&self.dir.join(CONFIG_FILE));
        let at = match sent {
            Ok(at) if last.port == Some(at.port) && !can_move(at) => at,
            _ => return self.replace(saved()?, &mut last).await,
        };
        if bytes >= capacity {
            self.save(&saved()?, &mut last).map_err(|source| self.not_saved(source, true))?;
        }
        // Another program may have deleted the rules.
        if let Some(rules) = &last.redirect {
            nft::apply(rules).await.map_err(|source| not_redirected(at, source))?;
        }
        Ok(last.warnings(at))
    }

    fn save(&self, config: &ServerConfig, last: &mut AppliedConfig) -> std::io::Result<()> {
        let file = self.dir.join(CONFIG_FILE);
        std::fs::create_dir_all(&self.dir)?;
        protocol::write_file(&file, config)?;
        let bytes = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
        last.capacity = Some(bytes.max(DNS_CHANGES_BYTES_MIN));
        Ok(())
    }

    /// Returns the number of bytes.
    fn append(&self, change: &ZoneChange) -> std::io::Result<usize> {
        let mut line = vec![b'\n'];
        serde_json::to_writer(&mut line, change)?;
        std::fs::File::options().append(true).open(self.dir.join(CONFIG_FILE))?.write_all(&line)?;
        Ok(line.len())
    }

    fn not_saved(&self, source: std::io::Error, serving: bool) -> DnsError {
        DnsError::Save { path: self.dir.join(CONFIG_FILE), source, serving }
    }

    /// Ensures that a server runs with this configuration.
    async fn ensure_running(
        &self,
        config: ServerConfig,
        last: &mut AppliedConfig,
    ) -> Result<ListenAddress, DnsError> {
        let address = config.address;
        let own = config.upstreams.own().filter(|own| IpFamily::of(address).has(**own));
        let own: Vec<String> = own.map(ToString::to_string).collect();
        let request = ControlRequest::Configure(Box::new(config));
        let at = match self.request(&request).await {
            Ok(at) if at.address == address && !can_move(at) => at,
            _ => {
                // The pod network creates this address concurrently.
                for _ in 0..DNS_ADDRESS_LOOKS {
                    if is_local(address) {
                        break;
                    }
                    rt::sleep(DNS_ADDRESS_EVERY).await;
                }
                self.start().await?;
                self.request(&request).await.map_err(DnsError::NoResponse)?
            }
        };

        // The rules contain the Service's cluster IP, which may have changed.
        if last.port != Some(at.port) || at.port != PORT {
            let rules = redirect_rules(&self.table, &own, at);
            let done = nft::apply(&rules).await;
            // On port 53 a failure is harmless: a host without nft has no old rules to remove.
            if at.port != PORT {
                done.map_err(|source| not_redirected(at, source))?;
            }
            delete_flows_to_other_ports(at.address, at.port).await;
            last.port = Some(at.port);
            last.redirect = (at.port != PORT).then_some(rules);
        }
        Ok(at)
    }

    fn connect(&self) -> std::io::Result<UnixStream> {
        let stream = protocol::connect(&self.dir)?;
        stream.set_nonblocking(true)?;
        UnixStream::from_std(stream)
    }

    async fn request(&self, request: &ControlRequest) -> std::io::Result<ListenAddress> {
        let mut stream = self.connect()?;
        if !self.runs_current_binary(&stream) {
            return Err(std::io::Error::other("the process runs a different binary"));
        }
        if !self.reads_current_resolver(&stream)? {
            return Err(std::io::Error::other("the process reads a different resolv.conf"));
        }
        let exchange = async {
            send(&mut stream, request).await?;
            let mut line = String::new();
            BufReader::new(stream).read_line(&mut line).await?;
            Ok(serde_json::from_str(&line)?)
        };
        rt::timeout(SHIM_WAIT, exchange)
            .await
            .unwrap_or_else(|| Err(std::io::ErrorKind::TimedOut.into()))
    }

    /// Whether the server runs the same binary as a newly started one would.
    fn runs_current_binary(&self, stream: &UnixStream) -> bool {
        let file = |path: &Path| std::fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
        let pid = stream.peer_cred().ok().and_then(|peer| peer.pid());
        pid.is_some_and(|pid| file(Path::new(&format!("/proc/{pid}/exe"))) == file(&self.binary))
    }

    /// Whether the server, which outlives its agent, was started with the present `--resolv-conf`.
    fn reads_current_resolver(&self, stream: &UnixStream) -> std::io::Result<bool> {
        let Some(pid) = stream.peer_cred()?.pid() else { return Ok(false) };
        let line = std::fs::read(format!("/proc/{pid}/cmdline"))?;
        let resolver = self.resolver.as_os_str().as_encoded_bytes();
        Ok(line.split(|byte| *byte == 0).any(|argument| argument == resolver))
    }

    async fn start(&self) -> Result<(), DnsError> {
        let path = self.dir.join("log");
        let log = std::fs::File::create(&path).at(&path)?;
        let mut command = tokio::process::Command::new(&self.binary);
        command.arg("node-dns").arg(&self.dir).arg(&self.resolver);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .env_clear()
            .current_dir("/");
        let mut child = command.spawn().cannot("start the DNS server")?;
        let mut line = String::new();
        let out = child.stdout.take().expect("stdout is piped");
        let read = rt::timeout(SHIM_WAIT, BufReader::new(out).read_line(&mut line)).await;
        if !line.starts_with("ready ") {
            child.start_kill().ignore_error("the process may have exited already");
            let stderr = std::fs::read_to_string(&path).unwrap_or_default().trim().to_owned();
            return Err(match read {
                Some(_) => DnsError::Exited { stderr },
                None => DnsError::StartTimedOut { stderr },
            });
        }
        // Reap the child when it exits. It keeps running if the agent exits first.
        rt::spawn("DNS server exit", async move { child.wait().await });
        Ok(())
    }

    async fn remove(&self) -> Result<(), DnsError> {
        let mut last = self.last.lock().await;
        if !self.dir.exists() {
            return Ok(());
        }
        let saved = read_config(&self.dir);
        // Remove the file first, so that the server is not restarted.
        match std::fs::remove_file(self.dir.join(CONFIG_FILE)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            result => result.at(&self.dir)?,
        }
        let running = match self.connect() {
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => None,
            result => tree::if_present(result).cannot("connect to the DNS server")?,
        };
        if let Some(mut stream) = running {
            let end = async {
                send(&mut stream, &ControlRequest::End).await?;
                stream.read(&mut [0]).await
            };
            if rt::timeout(SHIM_WAIT, end).await.is_none() {
                return Err(DnsError::ExitTimedOut);
            }
        }
        if std::mem::take(&mut *last).port != Some(PORT) {
            for family in [IpFamily::Ipv4, IpFamily::Ipv6] {
                nft::remove_or_warn(&nft::delete_table(family, &self.table)).await;
            }
            if let Ok(config) = saved {
                delete_flows_to_other_ports(config.address, PORT).await;
            }
        }
        tree::remove_or_warn(&self.dir);
        Ok(())
    }
}

impl AppliedConfig {
    fn warnings(&self, at: ListenAddress) -> Option<String> {
        let taken = (at.port != PORT).then(|| {
            format!(
                "port {PORT} of {} is in use by another program; DNS queries are redirected to \
                 port {}",
                at.address, at.port
            )
        });
        let both: Vec<String> = taken.into_iter().chain(self.warning.clone()).collect();
        (!both.is_empty()).then(|| both.join("; "))
    }
}

/// Whether the server should restart, because port 53 has become free.
fn can_move(at: ListenAddress) -> bool {
    at.port != PORT && listen_at(at.address, PORT).is_ok()
}

fn not_redirected(at: ListenAddress, source: NftError) -> DnsError {
    DnsError::Redirect { port: PORT, address: at.address, source }
}

async fn send(stream: &mut UnixStream, request: &ControlRequest) -> std::io::Result<()> {
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.write_all(&line).await
}

/// Deletes the flows of queries that arrive at another port of `address` than `port`.
async fn delete_flows_to_other_ports(address: IpAddr, port: u16) {
    let deleted = conntrack::delete_flows(IpFamily::of(address), move |flow| {
        flow.destination.port() == PORT && flow.target.ip() == address && flow.target.port() != port
    });
    if let Err(error) = deleted.await {
        tracing::warn!(%error, "DNS clients that keep their socket may miss the server");
    }
}

/// Rules that redirect queries to the server's port, ahead of the Service rules. On port 53 they
/// only delete the table.
fn redirect_rules(table: &str, own: &[String], at: ListenAddress) -> String {
    let family = IpFamily::of(at.address);
    let ip = nft::keyword(family);
    let mut text = nft::delete_table(family, table);
    if at.port == PORT {
        return text;
    }
    text += &format!("add table {ip} {table}\n");
    for (chain, hook) in [("pods", "prerouting priority -110"), ("machine", "output priority -110")]
    {
        text += &format!("add chain {ip} {table} {chain} {{ type nat hook {hook}; }}\n");
        for protocol in ["udp", "tcp"] {
            text += &format!(
                "add rule {ip} {table} {chain} {ip} daddr {{ {} }} {protocol} dport {PORT} \
                 dnat to {}\n",
                own.join(", "),
                SocketAddr::new(at.address, at.port)
            );
        }
    }
    text
}

//! Supervises the DNS server process, which outlives the agent: starts it, sends it changes, and
//! restarts it if it exits.
use super::server::{CONFIG_FILE, ControlRequest, ListenAddress, is_local, listen_at};
use crate::context::Context as _;
use crate::limits::{
    DNS_ADDRESS_EVERY, DNS_ADDRESS_LOOKS, DNS_START_WAIT_FIRST, DNS_START_WAIT_MAX, SHIM_WAIT,
};
use crate::shim::protocol;
use crate::{conntrack, nft};
use model::backoff::doubling;
use node::dns::DnsError;
use node::dns::config::{PORT, ServerConfig};
use node::dns::{ClusterDns, DnsInputs};
use node::network::NetworkFuture;
use std::net::Ipv4Addr;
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
    /// The configuration that the server has.
    config: Option<ServerConfig>,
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
            let _ = stream.read(&mut [0]).await;
            failures = 0;
            continue;
        }
        let mut last = one.last.lock().await;
        if let Ok(config) = protocol::read_file::<ServerConfig>(&one.dir.join(CONFIG_FILE))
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
        let Some(range) = inputs.range else { return Ok(None) };
        let (config, warning) = ServerConfig::new(inputs, range, self.foreign_pods);
        let mut last = self.last.lock().await;
        // Most endpoint changes do not change any record.
        if last.config.as_ref() == Some(&config) && last.port == Some(PORT) {
            return Ok(warning);
        }
        let file = self.dir.join(CONFIG_FILE);
        let written =
            std::fs::create_dir_all(&self.dir).and_then(|()| protocol::write_file(&file, &config));
        // A running server gets the records through its socket, so a full disk does not hide new
        // Services.
        let running = self.ensure_running(config, &mut last).await;
        if let Err(source) = written {
            last.config = None;
            return Err(DnsError::Save { path: file, source, serving: running.is_ok() });
        }
        let taken = running?;
        let both: Vec<String> = taken.into_iter().chain(warning).collect();
        Ok((!both.is_empty()).then(|| both.join("; ")))
    }

    /// Ensures that a server runs with this configuration. Returns a warning if it cannot use port
    /// 53.
    async fn ensure_running(
        &self,
        config: ServerConfig,
        last: &mut AppliedConfig,
    ) -> Result<Option<String>, DnsError> {
        last.config = None;
        let at = match self.send_config(&config).await {
            // Restart on port 53 if that port has become free.
            Ok(at)
                if at.address == config.address
                    && (at.port == PORT || listen_at(at.address, PORT).is_err()) =>
            {
                at
            }
            _ => {
                // The pod network creates this address concurrently.
                for _ in 0..DNS_ADDRESS_LOOKS {
                    if is_local(config.address) {
                        break;
                    }
                    rt::sleep(DNS_ADDRESS_EVERY).await;
                }
                self.start().await?;
                self.send_config(&config).await.map_err(DnsError::NoResponse)?
            }
        };

        // The rules contain the Service's cluster IP, which may have changed.
        if last.port != Some(at.port) || at.port != PORT {
            let done = nft::apply(&redirect_rules(&self.table, &config, at)).await;
            // On port 53 a failure is harmless: a host without nft has no old rules to remove.
            if at.port != PORT {
                done.map_err(|source| DnsError::Redirect {
                    port: PORT,
                    address: at.address,
                    source,
                })?;
            }
            delete_flows_to_other_ports(at.address, at.port).await;
            last.port = Some(at.port);
        }
        last.config = Some(config);
        Ok((at.port != PORT).then(|| {
            format!(
                "port {PORT} of {} is in use by another program; DNS queries are \
                redirected to port {}",
                at.address, at.port
            )
        }))
    }

    fn connect(&self) -> std::io::Result<UnixStream> {
        let stream = protocol::connect(&self.dir)?;
        stream.set_nonblocking(true)?;
        UnixStream::from_std(stream)
    }

    async fn send_config(&self, config: &ServerConfig) -> std::io::Result<ListenAddress> {
        let mut stream = self.connect()?;
        if !self.runs_current_binary(&stream) {
            return Err(std::io::Error::other("the process runs a different binary"));
        }
        let exchange = async {
            send(&mut stream, &ControlRequest::Configure(Box::new(config.clone()))).await?;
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
            // It may have exited already.
            let _ = child.start_kill();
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
        let saved = protocol::read_file::<ServerConfig>(&self.dir.join(CONFIG_FILE));
        // Remove the file first, so that the server is not restarted.
        match std::fs::remove_file(self.dir.join(CONFIG_FILE)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            result => result.at(&self.dir)?,
        }
        if let Ok(mut stream) = self.connect() {
            let end = async {
                send(&mut stream, &ControlRequest::End).await?;
                stream.read(&mut [0]).await
            };
            if rt::timeout(SHIM_WAIT, end).await.is_none() {
                return Err(DnsError::ExitTimedOut);
            }
        }
        if std::mem::take(&mut *last).port != Some(PORT) {
            // A machine without nft has no rules.
            let _ = nft::apply(&delete_table(&self.table)).await;
            if let Ok(config) = saved {
                delete_flows_to_other_ports(config.address, PORT).await;
            }
        }
        let _ = crate::tree::remove(&self.dir);
        Ok(())
    }
}

async fn send(stream: &mut UnixStream, request: &ControlRequest) -> std::io::Result<()> {
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.write_all(&line).await
}

/// Deletes the flows of queries that arrive at another port of `address` than `port`.
async fn delete_flows_to_other_ports(address: Ipv4Addr, port: u16) {
    let deleted = conntrack::delete_flows(move |flow| {
        flow.destination.port() == PORT
            && *flow.target.ip() == address
            && flow.target.port() != port
    });
    if let Err(error) = deleted.await {
        tracing::warn!(%error, "DNS clients that keep their socket may miss the server");
    }
}

fn delete_table(table: &str) -> String {
    format!("add table ip {table}\ndelete table ip {table}\n")
}

/// Rules that redirect queries to the server's port, ahead of the Service rules. On port 53 they
/// only delete the table.
fn redirect_rules(table: &str, config: &ServerConfig, at: ListenAddress) -> String {
    let mut text = delete_table(table);
    if at.port == PORT {
        return text;
    }
    let own: Vec<String> = config.upstreams.own().map(|address| address.to_string()).collect();
    text += &format!("add table ip {table}\n");
    for (chain, hook) in [("pods", "prerouting priority -110"), ("machine", "output priority -110")]
    {
        text += &format!("add chain ip {table} {chain} {{ type nat hook {hook}; }}\n");
        for protocol in ["udp", "tcp"] {
            text += &format!(
                "add rule ip {table} {chain} ip daddr {{ {} }} {protocol} dport {PORT} dnat to \
                 {}:{}\n",
                own.join(", "),
                at.address,
                at.port
            );
        }
    }
    text
}

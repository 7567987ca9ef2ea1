//! The name server that stays on the machine while agents come and go: started, told what changed, and started again if it was killed.
use super::server::{At, FILE, Request, listen_at, local};
use super::told::{PORT, Told};
use super::{Known, Names};
use crate::limits::{DNS_ADDRESS_EVERY, DNS_ADDRESS_LOOKS, DNS_START_WAIT_FIRST, DNS_START_WAIT_MAX, SHIM_WAIT};
use crate::network::Doing;
use crate::nft;
use crate::pod::backoff::doubling;
use crate::shim::protocol;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;

/// Below the agent's directory.
pub const DIR: &str = "dns";

pub struct Resident(Arc<Keeper>);

struct Keeper {
    dir: PathBuf,
    /// The binary that is executed as `node-dns`.
    binary: PathBuf,
    /// The machine's `resolv.conf`.
    resolver: PathBuf,
    /// The rules' table, if port 53 is taken.
    table: String,
    foreign_pods: bool,
    /// One start or change at a time.
    last: tokio::sync::Mutex<Last>,
}

/// What was done last.
#[derive(Default)]
struct Last {
    /// The server answers from this,
    told: Option<Told>,
    /// and the rules stand for this port.
    port: Option<u16>,
}

impl Resident {
    /// The server of the agent whose directory this is. If it was told something before, it is seen to from now on, with or without members.
    /// `foreign_pods`: the runtime gives pods addresses that are not of the node's range.
    #[must_use]
    pub fn new(dir: &Path, binary: &Path, resolver: &Path, agent: &str, foreign_pods: bool) -> Self {
        let keeper = Arc::new(Keeper {
            dir: dir.join(DIR),
            binary: binary.to_owned(),
            resolver: resolver.to_owned(),
            table: nft::table("rutter_names", agent),
            foreign_pods,
            last: tokio::sync::Mutex::default(),
        });
        rt::spawn("name server", watch(Arc::downgrade(&keeper)));
        Self(keeper)
    }
}

impl Names for Resident {
    fn apply<'a>(&'a self, known: &'a Known) -> Doing<'a, Result<Option<String>, String>> {
        Box::pin(self.0.apply(known))
    }

    fn remove(&self) -> Doing<'_, Result<(), String>> {
        Box::pin(self.0.remove())
    }
}

/// Starts the server again whenever it ends.
async fn watch(keeper: Weak<Keeper>) {
    let mut failures = 0;
    loop {
        let Some(one) = keeper.upgrade() else { return };
        if let Ok(mut stream) = one.connect() {
            drop(one);
            // It says nothing unasked: this is its end.
            let _ = stream.read(&mut [0]).await;
            failures = 0;
            continue;
        }
        let mut last = one.last.lock().await;
        if let Ok(told) = protocol::read_file::<Told>(&one.dir.join(FILE))
            && one.connect().is_err()
        {
            match one.serve(told, &mut last).await {
                Ok(_) => {
                    tracing::info!("the name server was started again");
                    continue;
                }
                Err(why) => {
                    failures += 1;
                    tracing::warn!(why, "the name server does not start; it is tried again");
                }
            }
        }
        drop(last);
        drop(one);
        rt::sleep(Duration::from_millis(doubling(DNS_START_WAIT_FIRST, DNS_START_WAIT_MAX, failures))).await;
    }
}

impl Keeper {
    async fn apply(&self, known: &Known) -> Result<Option<String>, String> {
        let Some(range) = known.range else { return Ok(None) };
        let (told, wrong) = Told::new(known, range, self.foreign_pods);
        let mut last = self.last.lock().await;
        // Most changes of endpoints change no name.
        if last.told.as_ref() == Some(&told) && last.port == Some(PORT) {
            return Ok(wrong);
        }
        let file = self.dir.join(FILE);
        let written = std::fs::create_dir_all(&self.dir).and_then(|()| protocol::write_file(&file, &told));
        written.map_err(|why| format!("{}: {why}", file.display()))?;
        let taken = self.serve(told, &mut last).await?;
        let both: Vec<String> = taken.into_iter().chain(wrong).collect();
        Ok((!both.is_empty()).then(|| both.join("; ")))
    }

    /// Sees to it that a server answers from this. Gives what is in its way.
    async fn serve(&self, told: Told, last: &mut Last) -> Result<Option<String>, String> {
        last.told = None;
        let at = match self.tell(&told).await {
            // Whoever held the port may have left it.
            Ok(at) if at.address == told.address && (at.port == PORT || listen_at(at.address, PORT).is_err()) => at,
            _ => {
                // The pods' network makes the address, at the same time as this begins.
                for _ in 0..DNS_ADDRESS_LOOKS {
                    if local(told.address) {
                        break;
                    }
                    rt::sleep(Duration::from_millis(DNS_ADDRESS_EVERY)).await;
                }
                self.start().await?;
                self.tell(&told).await.map_err(|why| format!("the name server does not answer: {why}"))?
            }
        };
        let taken = || format!("port {PORT} of {} is taken by another program", at.address);
        // The rules name the Service's address, which may be another now.
        if last.port != Some(at.port) || at.port != PORT {
            let done = nft::apply(&rules(&self.table, &told, at)).await;
            // A machine without nft has no old rules either.
            if at.port != PORT {
                done.map_err(|why| format!("{}, and pods cannot be led to another port: {why}", taken()))?;
            }
            last.port = Some(at.port);
        }
        last.told = Some(told);
        Ok((at.port != PORT).then(|| format!("{}; pods are led to port {}", taken(), at.port)))
    }

    fn connect(&self) -> std::io::Result<UnixStream> {
        let stream = protocol::connect(&self.dir)?;
        stream.set_nonblocking(true)?;
        UnixStream::from_std(stream)
    }

    async fn tell(&self, told: &Told) -> std::io::Result<At> {
        let mut stream = self.connect()?;
        if !self.current(&stream) {
            return Err(std::io::Error::other("it is of another version"));
        }
        let talk = async {
            say(&mut stream, &Request::Answer(Box::new(told.clone()))).await?;
            let mut line = String::new();
            BufReader::new(stream).read_line(&mut line).await?;
            Ok(serde_json::from_str(&line)?)
        };
        rt::timeout(Duration::from_millis(SHIM_WAIT), talk)
            .await
            .unwrap_or_else(|| Err(std::io::ErrorKind::TimedOut.into()))
    }

    /// Whether the server runs the binary that a new one would run.
    fn current(&self, stream: &UnixStream) -> bool {
        let file = |path: &Path| std::fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
        let pid = stream.peer_cred().ok().and_then(|peer| peer.pid());
        pid.is_some_and(|pid| file(Path::new(&format!("/proc/{pid}/exe"))) == file(&self.binary))
    }

    async fn start(&self) -> Result<(), String> {
        let path = self.dir.join("log");
        let log = std::fs::File::create(&path).map_err(|why| format!("{}: {why}", path.display()))?;
        let mut command = tokio::process::Command::new(&self.binary);
        command.arg("node-dns").arg(&self.dir).arg(&self.resolver);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).env_clear().current_dir("/");
        let mut child = command.spawn().map_err(|why| format!("starting the name server: {why}"))?;
        let mut line = String::new();
        let out = child.stdout.take().ok_or("the name server has no output")?;
        let read = rt::timeout(Duration::from_millis(SHIM_WAIT), BufReader::new(out).read_line(&mut line)).await;
        if !line.starts_with("ready ") {
            // It may have ended by itself.
            let _ = child.start_kill();
            let words = std::fs::read_to_string(&path).unwrap_or_default();
            let late = if read.is_none() { "it did not become ready in time" } else { "" };
            return Err(format!("the name server does not start: {late}{}", words.trim()));
        }
        // Who waits for the child keeps it from staying a zombie; it lives on if we go.
        rt::spawn("name server's end", async move { child.wait().await });
        Ok(())
    }

    async fn remove(&self) -> Result<(), String> {
        let mut last = self.last.lock().await;
        // First the file: without it nobody starts the server again.
        match std::fs::remove_file(self.dir.join(FILE)) {
            Err(why) if why.kind() != std::io::ErrorKind::NotFound => {
                return Err(format!("{}: {why}", self.dir.display()));
            }
            _ => {}
        }
        if let Ok(mut stream) = self.connect() {
            let end = async {
                say(&mut stream, &Request::End).await?;
                stream.read(&mut [0]).await
            };
            if rt::timeout(Duration::from_millis(SHIM_WAIT), end).await.is_none() {
                return Err("the name server does not end".into());
            }
        }
        if std::mem::take(&mut *last).port != Some(PORT) {
            // A machine without nft has no rules.
            let _ = nft::apply(&none(&self.table)).await;
        }
        let _ = std::fs::remove_dir_all(&self.dir);
        Ok(())
    }
}

async fn say(stream: &mut UnixStream, request: &Request) -> std::io::Result<()> {
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.write_all(&line).await
}

fn none(table: &str) -> String {
    format!("add table ip {table}\ndelete table ip {table}\n")
}

/// Leads questions to the port where the server listens, before the rules of Services see them; nothing if that is the usual one.
fn rules(table: &str, told: &Told, at: At) -> String {
    let mut text = none(table);
    if at.port == PORT {
        return text;
    }
    let own: Vec<String> = told.onward.own().map(|address| address.to_string()).collect();
    text += &format!("add table ip {table}\n");
    for (chain, hook) in [("pods", "prerouting priority -110"), ("machine", "output priority -110")] {
        text += &format!("add chain ip {table} {chain} {{ type nat hook {hook}; }}\n");
        for protocol in ["udp", "tcp"] {
            text += &format!(
                "add rule ip {table} {chain} ip daddr {{ {} }} {protocol} dport {PORT} dnat to {}:{}\n",
                own.join(", "),
                at.address,
                at.port
            );
        }
    }
    text
}

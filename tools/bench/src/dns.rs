//! `rutter-bench dns`: UDP queries for Service names to one node's DNS server over loopback.
use super::measure::{Measurement, parse_clients, parse_rounds, summary};
use super::process;
use super::scratch::ScratchDir;
use api::pod_range::Cidr;
use cli::failure::Failure;
use node::dns::DnsInputs;
use node::dns::config::ServerConfig;
use node_linux::dns::server::CONFIG_FILE;
use node_linux::shim::protocol::write_file;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::UdpSocket;
use tokio::process::{Child, Command};

#[derive(Debug, clap::Args)]
pub(crate) struct Dns {
    /// Number of Services.
    #[arg(long, default_value_t = 5_000)]
    services: usize,
    /// Number of clients, each with one query in flight.
    #[arg(long, default_value_t = 32, value_parser = parse_clients)]
    clients: usize,
    /// Duration of each round.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Number of rounds.
    #[arg(long, default_value_t = 3, value_parser = parse_rounds)]
    rounds: usize,
}

/// An unused loopback range, so that the server can bind its address without setup.
const RANGE: &str = "127.53.0.0/24";
const WAIT: Duration = Duration::from_secs(2);

pub(crate) async fn run(dns: &Dns) -> Result<Value, Failure> {
    let dir = ScratchDir::create()?;
    let bad = |error: String| {
        Failure::new(
            format!("cannot start the DNS server: {error}"),
            "check that this user may start processes",
        )
    };
    let (mut server, address) = start(dir.path(), dns.services).await.map_err(bad)?;
    let pid = server.id().unwrap_or_default();
    let mut measured = Vec::new();
    for _ in 0..dns.rounds {
        measured.push(round(dns, address, pid).await?);
    }
    // The server has no state to save.
    let _ = server.kill().await;
    Ok(json!({"services": dns.services, "clients": dns.clients, "dns": summary(&measured)}))
}

async fn start(dir: &std::path::Path, services: usize) -> Result<(Child, SocketAddr), String> {
    let service = |number: usize| {
        let address = format!("10.96.{}.{}", number / 250 + 1, number % 250 + 1);
        json!({
            "metadata": {"namespace": "bench", "name": format!("s{number}")},
            "spec": {"clusterIP": address},
        })
    };
    let range = Cidr::parse(RANGE).expect("the constant is a pod CIDR");
    let services =
        node::service_objects::service_map(&Vec::from_iter((0..services).map(service)), &[]);
    let known = DnsInputs {
        domain: "cluster.local".into(),
        range: Some(range),
        services,
        ..DnsInputs::default()
    };
    write_file(&dir.join(CONFIG_FILE), &ServerConfig::new(&known, range, false).0)
        .map_err(|error| error.to_string())?;
    let binary = crate::measured::program().map_err(|error| error.to_string())?;
    let mut command = Command::new(binary);
    command
        .arg("node-dns")
        .arg(dir)
        .arg("/dev/null")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    let mut child = command.spawn().map_err(|error| error.to_string())?;
    let mut line = String::new();
    let out = child.stdout.take().ok_or("its standard output is not available")?;
    BufReader::new(out).read_line(&mut line).await.map_err(|error| error.to_string())?;
    let address = line.trim().strip_prefix("ready ").and_then(|address| address.parse().ok());
    Ok((child, address.ok_or("it did not report that it is ready")?))
}

async fn round(dns: &Dns, address: SocketAddr, pid: u32) -> Result<Measurement, Failure> {
    let meter = process::CpuMeter::start(&[pid]);
    let began = rt::now();
    let until = began.after(Duration::from_secs(dns.seconds));
    let clients: Vec<_> = (0..dns.clients)
        .map(|first| rt::spawn("client", client(address, first, dns.services, until)))
        .collect();
    let mut all = Measurement::default();
    for client in clients {
        if let Ok(measured) = client.await {
            all.add(measured);
        }
    }
    all.elapsed_us = u64::try_from(rt::now().since(began).as_micros()).unwrap_or(u64::MAX);
    all.cpu_us = meter.used_us();
    all.checked("the DNS server")
}

async fn client(
    address: SocketAddr,
    first: usize,
    services: usize,
    until: rt::Instant,
) -> Measurement {
    let mut measured = Measurement::default();
    let mut number = first;
    let talk = async {
        let socket = UdpSocket::bind("127.0.0.1:0").await?;
        socket.connect(address).await?;
        let mut buffer = [0; 512];
        while rt::now() < until {
            // A prime step visits all Services.
            number = (number + 7_919) % services.max(1);
            let question = encode_query(&format!("s{number}.bench.svc.cluster.local"));
            let began = rt::now();
            socket.send(&question).await?;
            match rt::timeout(WAIT, socket.recv(&mut buffer)).await {
                // One answer, no error.
                Some(Ok(length)) if length > 12 && buffer[3] & 15 == 0 && buffer[7] == 1 => {
                    measured.latencies_us.push(
                        u64::try_from(rt::now().since(began).as_micros()).unwrap_or(u64::MAX),
                    );
                }
                Some(Ok(_)) => measured.errors += 1,
                Some(Err(error)) => return Err(error),
                None => return Err(std::io::ErrorKind::TimedOut.into()),
            }
        }
        Ok::<(), std::io::Error>(())
    };
    if let Err(error) = talk.await {
        measured.errors += 1;
        measured.error = Some(error.to_string());
    }
    measured
}

/// Type A, class IN (RFC 1035, 4.1).
pub(super) fn encode_query(name: &str) -> Vec<u8> {
    let mut bytes = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        bytes.push(u8::try_from(label.len()).unwrap_or(0));
        bytes.extend(label.bytes());
    }
    bytes.extend([0, 0, 1, 0, 1]);
    bytes
}

//! The baseline of `rutter-bench log`: three members of the installed etcd on loopback with fsync,
//! and a minimal gRPC client for puts.
use super::measure::Measurement;
use super::process;
use cli::failure::Failure;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Three etcd processes, killed on drop.
pub(crate) struct Etcd {
    children: Vec<Child>,
    ports: Vec<u16>,
}

const MEMBERS: u16 = 3;
const NEXT: &str = "check that its ports are free (--etcd-port), then measure again";
const START_WAIT: Duration = Duration::from_secs(20);

impl Etcd {
    /// Starts the members with their data under `dir`. Each uses two ports, counted from `port`.
    pub(crate) async fn start(dir: &Path, port: u16) -> Result<Self, Failure> {
        let peer = |member: u16| format!("http://127.0.0.1:{}", port + 2 * member + 1);
        let cluster: Vec<String> =
            (0..MEMBERS).map(|member| format!("e{member}={}", peer(member))).collect();
        let mut etcd = Self { children: Vec::new(), ports: Vec::new() };
        for member in 0..MEMBERS {
            let client = format!("http://127.0.0.1:{}", port + 2 * member);
            let child = Command::new("etcd")
                .args(["--name", &format!("e{member}"), "--data-dir"])
                .arg(dir.join(format!("e{member}")))
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args([
                    "--listen-peer-urls",
                    &peer(member),
                    "--initial-advertise-peer-urls",
                    &peer(member),
                ])
                .args([
                    "--initial-cluster",
                    &cluster.join(","),
                    "--initial-cluster-state",
                    "new",
                    "--log-level",
                    "error",
                ])
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .map_err(|error| {
                    Failure::new(
                        format!("cannot start etcd: {error}"),
                        "install it, for example with `apt-get install etcd-server`",
                    )
                })?;
            etcd.children.push(child);
            etcd.ports.push(port + 2 * member);
        }
        let started = rt::now();
        loop {
            if let Ok(client) = EtcdClient::connect(etcd.ports[0]).await
                && client.put(b"ready", b"").await.is_ok()
            {
                return Ok(etcd);
            }
            if rt::now().since(started) > START_WAIT {
                return Err(Failure::new(
                    "etcd did not elect a leader in time",
                    "check that its ports are free (--etcd-port)",
                ));
            }
            rt::sleep(Duration::from_millis(200)).await;
        }
    }

    fn pids(&self) -> Vec<u32> {
        self.children.iter().map(Child::id).collect()
    }

    /// The leader's client port and the term.
    pub(crate) async fn leader(&self) -> Result<Option<(u16, u64)>, Failure> {
        for port in &self.ports {
            let client = EtcdClient::connect(*port).await?;
            let status: StatusResponse =
                client.call("/etcdserverpb.Maintenance/Status", &()).await?;
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                return Ok(Some((*port, status.raft_term)));
            }
        }
        Ok(None)
    }

    /// Runs `clients` loops for `seconds`, each putting new keys with `size` bytes to the leader.
    pub(crate) async fn load(
        &self,
        leader: u16,
        clients: usize,
        size: usize,
        seconds: u64,
    ) -> Result<Measurement, Failure> {
        let mut connections = Vec::new();
        for _ in 0..clients {
            connections.push(EtcdClient::connect(leader).await?);
        }
        let start = rt::now();
        let meter = process::CpuMeter::start(&self.pids());
        let salt = rt::random();
        let end = start.after(Duration::from_secs(seconds));
        let loops = connections.into_iter().enumerate().map(|(number, client)| {
            rt::spawn("etcd client", async move {
                client.puts(&format!("{salt:x}-{number}"), size, end).await
            })
        });
        let mut total = Measurement::default();
        for each in loops.collect::<Vec<_>>() {
            total.add(each.await.unwrap_or_default());
        }
        total.elapsed_us = rt::now().since(start).as_micros() as u64;
        total.cpu_us = meter.used_us();
        total.checked("etcd")
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for child in &mut self.children {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

grpc::protobuf_messages! {
    struct PutRequest {
        #[1, bytes = "vec"] key: Vec<u8>,
        #[2, bytes = "vec"] value: Vec<u8>,
    }

    struct StatusResponse {
        #[1, message, optional] header: Option<ResponseHeader>,
        #[4, uint64] leader: u64,
        #[6, uint64] raft_term: u64,
    }

    struct ResponseHeader {
        #[2, uint64] member_id: u64,
    }
}

/// One gRPC connection.
struct EtcdClient(grpc::Client);

impl EtcdClient {
    async fn connect(port: u16) -> Result<Self, Failure> {
        let client = grpc::Client::dial("127.0.0.1", port).await.map(Self);
        client.map_err(|error| Failure::new(format!("etcd at 127.0.0.1:{port}: {error}"), NEXT))
    }

    async fn call<R: grpc::Message + Default>(
        &self,
        path: &str,
        request: &impl grpc::Message,
    ) -> Result<R, Failure> {
        let answer = self.0.call(path, request).await;
        answer.map_err(|status| Failure::new(format!("etcd {path}: {}", status.message()), NEXT))
    }

    async fn put(&self, key: &[u8], value: &[u8]) -> Result<(), Failure> {
        let request = PutRequest { key: key.into(), value: value.into() };
        self.call("/etcdserverpb.KV/Put", &request).await
    }

    async fn puts(&self, salt: &str, size: usize, end: rt::Instant) -> Measurement {
        let value = vec![b'x'; size];
        let mut measured = Measurement::default();
        let mut iteration = 0_u64;
        while rt::now() < end {
            let sent = rt::now();
            iteration += 1;
            match self.put(format!("bench/{salt}/{iteration}").as_bytes(), &value).await {
                Ok(()) => measured.latencies_us.push(rt::now().since(sent).as_micros() as u64),
                Err(error) => {
                    measured.errors += 1;
                    measured.error.get_or_insert(error.what);
                }
            }
        }
        measured
    }
}

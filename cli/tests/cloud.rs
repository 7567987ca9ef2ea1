//! Cloud providers: the contract, and the machines and load balancers of `rutter cloud local`.
mod cluster;
mod contract;

use crate::cluster::rutter;
use cloud::grpc::{CloudEndpoint, GrpcCloud, TlsFiles};
use cloud::messages::{LoadBalancerSpec, NewInstance, Port, Target};
use cloud::provider::{CloudError, CloudProvider};
use contract::check_contract;
use parking_lot::Mutex;
use std::assert_matches;
use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use testing::{Process, TIMEOUT, eventually};

/// Starts `rutter cloud local`.
fn start_provider(dir: &Path) -> (Process, GrpcCloud) {
    let mut command = Command::new(rutter());
    command.args(["cloud", "local", "--runtime=process", "--dir"]).arg(dir);
    let mut child = command.stdout(Stdio::piped()).spawn().expect("the provider starts");
    let mut line = String::new();
    let mut output = std::io::BufReader::new(child.stdout.take().expect("a pipe"));
    std::io::BufRead::read_line(&mut output, &mut line).expect("the provider prints");
    let endpoint = line.trim().rsplit(' ').next().unwrap_or_default();
    let endpoint = CloudEndpoint::parse(endpoint, None).expect("it prints its endpoint");
    (Process(child), GrpcCloud::new(endpoint).expect("a socket needs no files"))
}

#[tokio::test]
async fn the_local_cloud_passes_the_contract() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_provider, cloud) = start_provider(dir.path());
    check_contract(&cloud).await;
    let left = Vec::from_iter(std::fs::read_dir(dir.path().join("nodes")).expect("a directory"));
    assert!(left.is_empty(), "deleted machines leave no files: {left:?}");
}

#[tokio::test]
async fn the_simulated_cloud_passes_the_contract() {
    check_contract(&simulation::adapters::cloud::SimulatedCloud::default()).await;
}

#[tokio::test]
#[ignore = "it needs a provider at $RUTTER_CLOUD"]
async fn the_provider_of_the_environment_passes_the_contract() {
    let file = |name: &str| std::env::var_os(format!("RUTTER_CLOUD_{name}_FILE")).map(Into::into);
    let files =
        || Some(TlsFiles { authority: file("CA")?, certificate: file("CERT")?, key: file("KEY")? });
    let endpoint = std::env::var("RUTTER_CLOUD").expect("RUTTER_CLOUD is set");
    let endpoint = CloudEndpoint::parse(&endpoint, files()).expect("a valid endpoint");
    check_contract(&GrpcCloud::new(endpoint).expect("valid TLS files")).await;
}

/// Answers each request with the current `reply`, and returns the port.
fn serve(reply: Arc<Mutex<&'static str>>) -> u32 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    #[expect(clippy::disallowed_methods, reason = "the test's client blocks")]
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = std::io::BufRead::lines(std::io::BufReader::new(&stream));
            lines.map_while(Result::ok).find(String::is_empty);
            // The client may have left.
            let _ = stream.write_all(reply.lock().as_bytes());
        }
    });
    port.into()
}

/// Returns the response, unless the connection is refused or closed without one.
fn get(address: &str, port: u16) -> Option<String> {
    let mut stream = TcpStream::connect((address, port)).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    std::io::read_to_string(stream).ok().filter(|response| !response.is_empty())
}

fn spec(port: u32, node_port: u32) -> LoadBalancerSpec {
    LoadBalancerSpec {
        service_uid: "uid".into(),
        ports: vec![Port { protocol: "TCP".into(), port, node_port }],
        targets: vec![Target { instance_id: "i".into(), address: "127.0.0.1".into() }],
        digest: "digest".into(),
        ..LoadBalancerSpec::default()
    }
}

#[tokio::test]
async fn a_local_load_balancer_checks_sources_and_health_and_a_refusal_changes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_provider, cloud) = start_provider(dir.path());
    let health = Arc::new(Mutex::new("HTTP/1.1 503 Service Unavailable"));
    let page = serve(Arc::new(Mutex::new("page")));
    let open = LoadBalancerSpec { health_check_port: serve(health.clone()), ..spec(18_082, page) };
    let ensure = async |spec| cloud.ensure_load_balancer("c", spec).await;
    let address = &ensure(open.clone()).await.expect("valid").addresses[0];

    assert_eq!(get(address, 18_082), None, "the target is unhealthy");
    *health.lock() = "HTTP/1.1 200 OK";
    for (range, expected) in [("192.0.2.0/24", None), ("127.0.0.0/8", Some("page"))] {
        let spec = LoadBalancerSpec { source_ranges: vec![range.into()], ..open.clone() };
        ensure(spec).await.expect("valid");
        assert_eq!(get(address, 18_082).as_deref(), expected, "{range}");
    }

    let _taken = TcpListener::bind((&**address, 18_083)).expect("a free port");
    let mut udp = spec(18_084, page);
    udp.ports[0].protocol = "UDP".into();
    let range = LoadBalancerSpec { source_ranges: vec!["all".into()], ..open };
    for (spec, reason) in [(udp, "only TCP"), (spec(18_083, page), "in use"), (range, "range")] {
        let result = ensure(spec).await;
        assert_matches!(&result, Err(CloudError::Refused(text)) if text.contains(reason));
        assert_eq!(get(address, 18_082).as_deref(), Some("page"), "{result:?}");
    }

    ensure(spec(18_084, page)).await.expect("valid");
    assert_eq!(get(address, 18_084).as_deref(), Some("page"));
    eventually("the old port closes", || get(address, 18_082).is_none());
}

#[tokio::test]
async fn machines_and_load_balancers_come_back_after_the_provider_is_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let (provider, cloud) = start_provider(dir.path());
    let new = |name: &str| NewInstance {
        node_name: name.into(),
        group: "zone-b".into(),
        ..NewInstance::default()
    };
    let machine = cloud.create_instance("c", new("a")).await.expect("valid");
    let escape = cloud.create_instance("c", new("../cloud")).await;
    assert_matches!(escape, Err(CloudError::Refused(_)));
    let spec = spec(18_085, serve(Arc::new(Mutex::new("page"))));
    let balancer = cloud.ensure_load_balancer("c", spec.clone()).await.expect("valid");
    let address = &*balancer.addresses[0];

    drop(provider);
    let (provider, _) = start_provider(dir.path());
    assert_eq!(cloud.list_instances("c").await, Ok(vec![machine]));
    assert_eq!(cloud.list_load_balancers("c").await, Ok(vec![balancer.clone()]));
    assert_eq!(get(address, 18_085).as_deref(), Some("page"));

    drop(provider);
    let taken = eventually("the port is free", || TcpListener::bind((address, 18_085)));
    let (_provider, _) = start_provider(dir.path());
    assert_eq!(cloud.list_load_balancers("c").await.expect("lists")[0].digest, "", "it is down");
    drop(taken);
    assert_eq!(cloud.ensure_load_balancer("c", spec).await.as_ref(), Ok(&balancer));
    assert_eq!(get(address, 18_085).as_deref(), Some("page"));
}

//! `rutter` and kubectl must read the same kubeconfigs in the same way.
use crate::cluster::{Cluster, any_kubectl, rutter, text};
use client::{Kubeconfig, KubeconfigFiles};
use serde_json::{Value, json};
use std::io;
use std::path::Path;
use std::process::Command;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// Only the test's proxy can reach this name.
const SERVER: &str = "cluster.invalid";
const PORT: u16 = 27_310;

const FIRST: &str = "
current-context: ''
clusters: [{name: c, cluster: {server: 'https://a', certificate-authority: pem}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
users: null";
const SECOND: &str = "
current-context: x
clusters: [{name: c, cluster: {server: 'https://b', proxy-url: 'socks5://p'}}]
contexts: [{name: x, context: {cluster: c, user: u, namespace: shop}}]
users: [{name: u, user: {client-certificate: pem, client-key: ../a/pem}}]";
const THIRD: &str = "
current-context: z
contexts: [{name: z, context: {cluster: c, user: u, namespace: third}}]
users: [{name: u, user: {token: t}}]";

#[test]
fn files_are_merged_as_by_kubectl() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = |name: &str| dir.path().join(name).join("config");
    for (name, text) in [("a", FIRST), ("b", SECOND), ("c", THIRD), ("empty", ""), ("bad", "{")] {
        std::fs::create_dir(dir.path().join(name)).expect("a directory");
        std::fs::write(path(name), text).expect("writes");
        std::fs::write(path(name).with_file_name("pem"), name).expect("writes");
    }
    let read = |files| Kubeconfig::log_in(&files, None).ok().map(|config| format!("{config:?}"));

    let valid = ["a b", "b a", "a c b", "b c", "missing empty a a b missing"];
    for names in valid.into_iter().chain(["a", "c", "b bad"]) {
        let list = std::env::join_paths(names.split(' ').map(path)).expect("no colons");
        let mut kubectl = Command::new(any_kubectl());
        kubectl.args(["config", "view", "--minify", "--flatten"]).env("KUBECONFIG", &list);
        std::fs::write(path("."), kubectl.output().expect("it runs").stdout).expect("writes");

        let ours = read(KubeconfigFiles::from_list(&list).expect("a list"));
        assert_eq!(ours, read(KubeconfigFiles::named(path("."))), "{names}");
        assert_eq!(ours.is_some(), valid.contains(&names), "{names}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn proxies_are_chosen_as_by_kubectl() {
    let cluster = Cluster::start(PORT, &["--members", "1", "--nodes", "0"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    rt::spawn("proxy", async move {
        while let Ok((stream, _)) = listener.accept().await {
            rt::spawn("tunnel", tunnel(stream));
        }
    });
    let [http, socks] = ["http", "socks5"].map(|scheme| format!("{scheme}://{address}"));
    let dead = "http://127.0.0.1:1";
    let selected = KubeconfigFiles::named(cluster.kubeconfig()).select(None).expect("a context");

    let cases: [(&str, &str, &[(&str, &str)], bool); 12] = [
        (SERVER, &http, &[("HTTPS_PROXY", dead)], true),
        (SERVER, &socks, &[("NO_PROXY", "*")], true),
        (SERVER, "", &[("https_proxy", &http)], true),
        (SERVER, "", &[("HTTPS_PROXY", &http), ("NO_PROXY", "a.test, *.INVALID:27310")], false),
        (SERVER, "", &[("HTTPS_PROXY", &http), ("NO_PROXY", "invalid:443")], true),
        (SERVER, "", &[("HTTPS_PROXY", &http), ("NO_PROXY", ".cluster.invalid,valid")], true),
        (SERVER, "", &[("HTTPS_PROXY", &address.to_string()), ("https_proxy", dead)], true),
        (SERVER, "", &[("HTTPS_PROXY", &socks)], true),
        (SERVER, "", &[("HTTP_PROXY", &http), ("ALL_PROXY", &http)], false),
        ("127.0.0.1", "", &[("HTTPS_PROXY", dead)], true),
        ("127.0.0.1", dead, &[], false),
        ("127.0.0.1", "ftp://proxy", &[], false),
    ];
    for (host, proxy, variables, expected) in cases {
        // The first file replaces the cluster, and the second has the user.
        let mut entry: Value = selected.extract()["clusters"][0].take();
        entry["cluster"]["server"] = format!("https://{host}:{PORT}").into();
        entry["cluster"]["tls-server-name"] = "kubernetes.default.svc".into();
        entry["cluster"]["proxy-url"] = proxy.into();
        let first = cluster.path("first");
        std::fs::write(&first, json!({"clusters": [entry]}).to_string()).expect("writes");
        let list = std::env::join_paths([first, cluster.kubeconfig()]).expect("no colons");

        let check = |program: &Path, arguments: [&str; 2]| {
            let mut command = Command::new(program);
            command.args(arguments).env_clear().envs(variables.iter().copied());
            let output = command.env("KUBECONFIG", &list).output().expect("it runs");
            let case = format!("{arguments:?} {host} {proxy} {variables:?}");
            assert_eq!(output.status.success(), expected, "{case}: {}", text(&output.stderr));
        };
        check(&any_kubectl(), ["get", "--raw=/api"]);
        check(&rutter(), ["log", "-A"]);
    }
}

/// Accepts SOCKS5 or `CONNECT`, and connects the client to the cluster.
async fn tunnel(mut client: TcpStream) -> io::Result<(u64, u64)> {
    let mut request = Vec::with_capacity(4_096);
    client.read_buf(&mut request).await?;
    if request.starts_with(b"CONNECT") {
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    } else {
        client.write_all(&[5, 0]).await?;
        client.read_buf(&mut request).await?;
        client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
    }
    assert!(text(&request).contains(SERVER), "the proxy resolves the name");
    let mut server = TcpStream::connect(("127.0.0.1", PORT)).await?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await
}

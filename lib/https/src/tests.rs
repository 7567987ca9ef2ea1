//! Tests against a real TLS server on the loopback interface.
#![expect(clippy::disallowed_methods, reason = "the test reads its own bodies")]
use crate::proxy_rules::ProxyRules;
use crate::retry::is_broken_connection;
use crate::{Client, Proxy, Tls, Trust, machine, root_cause};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// Handles each connection with `serve`, which also gets the number of the connection.
async fn listen<F>(serve: impl Fn(usize, TcpStream) -> F + Send + 'static) -> SocketAddr
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    drop(rt::spawn("listener", async move {
        for number in 1..=usize::MAX {
            let (stream, _) = listener.accept().await.expect("a connection");
            drop(rt::spawn("connection", serve(number, stream)));
        }
    }));
    address
}

/// Starts a server that responds with the number of the connection. Returns its certificate too.
async fn server() -> (SocketAddr, String) {
    server_with(|_| ()).await
}

/// As `server`, with a certificate that `change` modifies.
async fn server_with(change: fn(&mut rcgen::CertificateParams)) -> (SocketAddr, String) {
    let names = ["registry.test".to_owned(), "127.0.0.1".to_owned()];
    let mut parameters = rcgen::CertificateParams::new(names).expect("names");
    change(&mut parameters);
    let key = rcgen::KeyPair::generate().expect("a key");
    let own = parameters.self_signed(&key).expect("a certificate");
    let key = key.serialize_der().try_into().expect("a key");
    let provider = Arc::new(crate::ring_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(vec![own.der().clone()], key)
        .expect("an identity");
    let config = Arc::new(config);
    let address = listen(move |number, stream| {
        let handshake = tokio_rustls::TlsAcceptor::from(config.clone()).accept(stream);
        async move {
            // A client that does not trust the certificate ends the handshake.
            let Ok(mut stream) = handshake.await else { return };
            let response = format!("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n{number}");
            while let Ok(1..) = stream.read(&mut [0; 4_096]).await {
                stream.write_all(response.as_bytes()).await.expect("a write");
            }
        }
    });
    (address.await, own.pem())
}

fn trusting(pem: &str) -> Tls {
    Tls::new(Trust::Authorities(pem.as_bytes()), None).expect("an authority")
}

/// A client that reaches all servers through `proxy`.
fn behind(proxy: &str, tls: Tls) -> Client {
    let rules = ProxyRules::new(|name| name.starts_with("HTTP").then(|| proxy.into()));
    Client::with_proxies(tls, rules.into())
}

async fn send(client: &Client, url: &str) -> io::Result<hyper::Response<hyper::body::Incoming>> {
    client.request(hyper::Request::get(url).body(Full::default()).expect("a request")).await
}

async fn read_head(stream: &mut TcpStream) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.expect("a request").into());
    }
    head
}

async fn get(client: &Client, url: &str) -> Option<Bytes> {
    let response = send(client, url).await.ok()?;
    Some(response.into_body().collect().await.expect("a body").to_bytes())
}

#[tokio::test]
async fn requests_reuse_a_connection() {
    let (address, certificate) = server().await;
    let client = Client::new(trusting(&certificate));
    for _ in 0..3 {
        assert_eq!(get(&client, &format!("https://{address}/")).await, Some("1".into()));
        // A task returns the connection to the pool.
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_server_behind_a_proxy_is_trusted_only_with_its_authority() {
    let (address, certificate) = server().await;
    let proxy = listen(move |_, mut stream| async move {
        assert!(read_head(&mut stream).await.starts_with("CONNECT registry.test:443 "));
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.expect("a write");
        let mut server = TcpStream::connect(address).await.expect("a connection");
        let _ = tokio::io::copy_bidirectional(&mut stream, &mut server).await;
    })
    .await;
    let proxy = proxy.to_string();
    let get_with = async |tls| get(&behind(&proxy, tls), "https://registry.test/v2/").await;

    assert_eq!(get_with(trusting(&certificate)).await, Some("1".into()));
    assert_eq!(get_with(trusting(&server().await.1)).await, None);
    assert_eq!(get_with(Tls::machine()).await, None);
    assert_eq!(get_with(Tls::new(Trust::Nobody, None).expect("settings")).await, None);
}

#[tokio::test]
async fn a_proxy_gets_credentials_and_plain_requests_and_its_refusal_names_no_password() {
    // As Squid does by default, it opens no tunnel to other ports than 443.
    let proxy = listen(|_, mut stream| async move {
        let head = read_head(&mut stream).await;
        let status = match head.lines().next() {
            // The credentials are `user:se@cret`.
            _ if !head.contains("proxy-authorization: Basic dXNlcjpzZUBjcmV0\r\n") => 407,
            Some("GET http://registry.test:5000/v2/?a HTTP/1.1") => 200,
            _ => 403,
        };
        let response = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n");
        stream.write_all(response.as_bytes()).await.expect("a write");
    })
    .await;

    let client = behind(&format!("user:se%40cret@{proxy}"), Tls::unverified());
    let response = send(&client, "http://registry.test:5000/v2/?a").await.expect("a response");
    assert_eq!(response.status(), 200);
    let named = response.extensions().get().map(Proxy::to_string);
    assert_eq!(named, Some(format!("http://{proxy}")));

    let closed = SocketAddr::from(([127, 0, 0, 1], 1));
    for (password, proxy, scheme, expected) in [
        ("se%40cret", proxy, "https", "answered 403 Forbidden for registry.test:5000"),
        ("wrong-secret", proxy, "https", "answered 407"),
        ("wrong-secret", proxy, "http", "answered 407"),
        ("wrong-secret", closed, "http", "failed: Connection refused"),
    ] {
        let client = behind(&format!("user:{password}@{proxy}"), Tls::unverified());
        let result = send(&client, &format!("{scheme}://registry.test:5000/")).await;
        let error = result.expect_err("the proxy refuses");
        let message = root_cause(&error).to_string();
        assert!(message.contains(&format!("the proxy http://{proxy} {expected}")), "{message}");
        assert!(!format!("{error:?}").contains("cret"), "{error:?}");
        assert!(!is_broken_connection(&error), "{error:?}");
    }
}

#[tokio::test]
async fn a_connection_that_a_server_or_a_proxy_closes_early_counts_as_broken() {
    let address = listen(|_, stream| async { drop(stream) }).await;
    let direct = Client::new(Tls::unverified());
    let proxied = behind(&address.to_string(), Tls::unverified());
    for (client, url) in [
        (&direct, format!("http://{address}/")),
        (&direct, format!("https://{address}/")),
        (&proxied, "https://registry.test/".into()),
    ] {
        let error = send(client, &url).await.expect_err("there is no response");
        assert!(is_broken_connection(&error), "{url}: {error:?}");
    }
}

#[tokio::test]
async fn a_private_authority_of_the_machine_is_trusted_and_a_missing_bundle_is_skipped() {
    let (address, certificate) = server().await;
    let directory = tempfile::tempdir().expect("a directory");
    let bundles = ["missing.crt", "ca.crt"].map(|name| directory.path().join(name));
    std::fs::write(&bundles[1], certificate).expect("a write");
    assert_eq!(machine::roots(&bundles).len(), 1);

    let tls = Tls::with_bundles(Trust::Machine, None, || bundles.to_vec()).expect("settings");
    assert_eq!(get(&Client::new(tls), &format!("https://{address}/")).await, Some("1".into()));
}

#[tokio::test]
async fn an_authority_may_be_the_server_itself_while_name_and_dates_fit() {
    fn authority(parameters: &mut rcgen::CertificateParams) {
        parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    }
    let accepts = async |address, bundle: &str, name| {
        let stream = TcpStream::connect(address).await.expect("a connection");
        trusting(bundle).connect(name, stream).await.is_ok()
    };
    let (address, certificate) = server_with(authority).await;
    assert!(accepts(address, &certificate, "registry.test").await);
    assert!(!accepts(address, &certificate, "other.test").await);

    let (expired, expired_certificate) = server_with(|parameters| {
        authority(parameters);
        parameters.not_after = rcgen::date_time_ymd(2001, 1, 1);
    })
    .await;
    assert!(!accepts(expired, &expired_certificate, "registry.test").await);
    assert!(!accepts(address, &expired_certificate, "registry.test").await);
}

#[tokio::test]
async fn unverified_accepts_any_certificate_but_requires_tls() {
    let handshake = async |address| {
        let stream = TcpStream::connect(address).await.expect("a connection");
        Tls::unverified().connect("other.test", stream).await
    };
    assert!(handshake(server().await.0).await.is_ok());
    assert!(handshake(listen(|_, stream| async { drop(stream) }).await).await.is_err());
}

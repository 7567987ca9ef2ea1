//! TLS, HTTP and WebSocket over real sockets. On malformed input the server must respond or
//! disconnect, and keep serving.

use crate::serve;
use crate::serve::clock::with_clock;
use futures::future::{Either, select};
use futures::{SinkExt as _, StreamExt as _};
use https::{Identity, Tls, Trust};
use messages::StreamKind;
use std::assert_matches;
use std::time::Duration;
use testing::{Need, eventually_async, require};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_tungstenite::tungstenite::Message;

pub async fn tls(
    https: &serve::Https,
    known: bool,
) -> tokio_rustls::client::TlsStream<tokio::net::TcpStream> {
    let read = |name: &str| std::fs::read(https.directory.path().join(name)).expect("written");
    let authority = read("ca.pem");
    let certificate = read("client.pem");
    let key = read("client.key");
    let identity = known.then_some(Identity { certificate: &certificate, key: &key });
    let tls = Tls::new(Trust::Authorities(&authority), identity).expect("valid certificates");
    let socket = tokio::net::TcpStream::connect(https.server.address()).await.expect("it connects");
    tls.connect("localhost", socket).await.expect("a handshake")
}

/// Timeout for expected responses, long enough for a busy machine.
const LONG: Duration = Duration::from_secs(30);

/// Sends raw bytes over TLS, and reads until the server disconnects or `time` has passed.
async fn raw(https: &serve::Https, known: bool, bytes: &[u8], time: Duration) -> String {
    let mut stream = tls(https, known).await;
    // The server may hang up before it has read everything.
    let _ = stream.write_all(bytes).await;
    let mut answer = Vec::new();
    let _ = rt::timeout(time, stream.read_to_end(&mut answer)).await;
    String::from_utf8_lossy(&answer).into_owned()
}

/// Raw requests, whether the client has a certificate, and the start of the expected response.
fn malformed_requests() -> Vec<(String, bool, &'static str)> {
    let close = "Host: x\r\nConnection: close\r\n";
    let body = |text: &str| format!("Content-Length: {}\r\n\r\n{text}", text.len());
    vec![
        (format!("GET /version HTTP/1.1\r\n{close}\r\n"), false, "HTTP/1.1 200"),
        (format!("GET /api/v1/pods HTTP/1.1\r\n{close}\r\n"), false, "HTTP/1.1 401"),
        (format!("GET /api/v1/pods HTTP/1.1\r\n{close}\r\n"), true, "HTTP/1.1 200"),
        ("GARBAGE\r\n\r\n".to_owned(), true, "HTTP/1.1 400"),
        (format!("GET /{} HTTP/1.1\r\n{close}\r\n", "x".repeat(200_000)), true, "HTTP/1.1 4"),
        (
            format!("GET /api HTTP/1.1\r\n{close}X: {}\r\n\r\n", "x".repeat(200_000)),
            true,
            "HTTP/1.1 4",
        ),
        (format!("GET /api/v1/pods/%zz HTTP/1.1\r\n{close}\r\n"), true, "HTTP/1.1 404"),
        (format!("GET /api/v1/pods?a=%zz HTTP/1.1\r\n{close}\r\n"), true, "HTTP/1.1 400"),
        (
            format!(
                "POST /api/v1/namespaces HTTP/1.1\r\n{close}Content-Length: 9999999999\r\n\r\n"
            ),
            true,
            "",
        ),
        // The server does not wait for the body of an unauthenticated request.
        (
            format!("POST /api/v1/namespaces HTTP/1.1\r\n{close}Content-Length: 1000\r\n\r\n"),
            false,
            "HTTP/1.1 401",
        ),
        (
            format!(
                "POST /api/v1/namespaces HTTP/1.1\r\n{close}Content-Length: 9999999999\r\n\r\n"
            ),
            false,
            "HTTP/1.1 401",
        ),
        (
            format!("POST /api/v1/namespaces HTTP/1.1\r\n{close}{}", body(&"[".repeat(100_000))),
            true,
            "HTTP/1.1 400",
        ),
        (
            format!("POST /api/v1/namespaces HTTP/1.1\r\n{close}{}", body(&"x".repeat(4_000_000))),
            true,
            "HTTP/1.1 413",
        ),
        (
            format!(
                "POST /api/v1/namespaces HTTP/1.1\r\n{close}Content-Type: \
                 application/vnd.kubernetes.protobuf\r\n{}",
                body("k8s\0\u{7f}\u{7f}")
            ),
            true,
            "HTTP/1.1 400",
        ),
        (format!("BREW /api/v1/namespaces HTTP/1.1\r\n{close}\r\n"), true, "HTTP/1.1 405"),
        (
            format!(
                "GET /api/v1/namespaces/default/pods/none/exec?command=x HTTP/1.1\r\n{close}\r\n"
            ),
            true,
            "HTTP/1.1 404",
        ),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_requests_do_no_harm() {
    let https = serve::https(serve::standalone().await).await;
    let mut plain =
        tokio::net::TcpStream::connect(https.server.address()).await.expect("it connects");
    plain.write_all(b"GET / HTTP/1.1\r\n\r\n\0\0\0").await.expect("written");
    drop(plain);
    for (text, known, want) in malformed_requests() {
        let time = if want.is_empty() { Duration::from_millis(1_500) } else { LONG };
        let answer = raw(&https, known, text.as_bytes(), time).await;
        assert!(
            answer.starts_with(want),
            "{}: {}",
            &text[..text.len().min(80)],
            &answer[..answer.len().min(200)]
        );
    }
    assert!(raw(&https, true, &[0xff; 4_096], LONG).await.len() < 1_000);
    let request = b"GET /readyz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    let ready = raw(&https, true, request, LONG).await;
    assert!(ready.starts_with("HTTP/1.1 200") && ready.ends_with("ok"), "{ready}");
    https.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oversized_body_is_413_over_http1_and_http2() {
    if !require(&[Need::Program("curl")]) {
        return;
    }
    let https = serve::https(serve::standalone().await).await;
    let directory = https.directory.path().to_owned();
    std::fs::write(directory.join("large"), "x".repeat(5_000_000)).expect("written");
    let url = format!("https://localhost:{}/api/v1/namespaces", https.server.address().port());
    for version in ["--http1.1", "--http2"] {
        let mut curl = std::process::Command::new("curl");
        curl.current_dir(&directory).args([
            "-s",
            version,
            "-m",
            "20",
            "-H",
            "Content-Type: application/json",
            &url,
        ]);
        curl.args(
            "--cacert ca.pem --cert client.pem --key client.key --data-binary @large".split(' '),
        );
        let answer =
            rt::blocking("curl", move || curl.output()).await.expect("it ends").expect("curl runs");
        let status: serde_json::Value = serde_json::from_slice(&answer.stdout).unwrap_or_default();
        assert_eq!(
            (&status["code"], &status["reason"]),
            (&413.into(), &"RequestEntityTooLarge".into()),
            "{version}: {answer:?}"
        );
    }
    https.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logs_and_commands_reach_the_node() {
    let (api, streams) = serve::with_pod().await;
    let https = serve::https(api).await;
    let head = "Host: x\r\nConnection: close\r\n\r\n";
    let path = "/api/v1/namespaces/default/pods/p";
    let log = raw(
        &https,
        true,
        format!("GET {path}/log?follow=true&tailLines=5 HTTP/1.1\r\n{head}").as_bytes(),
        LONG,
    )
    .await;
    assert!(log.contains("one\ntwo\n"), "{log}");
    let bad = raw(
        &https,
        true,
        format!("GET {path}/log?container=nope HTTP/1.1\r\n{head}").as_bytes(),
        LONG,
    )
    .await;
    assert!(
        bad.starts_with("HTTP/1.1 400") && bad.contains("container nope is not valid for pod p"),
        "{bad}"
    );
    let stream = tls(&https, true).await;
    let request = hyper::Request::builder()
        .uri(format!("wss://localhost{path}/exec?command=fail&stdin=true&stdout=true"))
        .header("Host", "localhost")
        .header("Connection", "Upgrade")
        .header("Upgrade", "websocket")
        .header("Sec-WebSocket-Version", "13")
        .header("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
        .header("Sec-WebSocket-Protocol", "v5.channel.k8s.io")
        .body(())
        .expect("a request");
    let (mut socket, response) =
        tokio_tungstenite::client_async(request, stream).await.expect("an upgrade");
    assert_eq!(response.headers()["sec-websocket-protocol"], "v5.channel.k8s.io");
    socket.send(Message::Binary(b"\0hello".to_vec().into())).await.expect("sent");
    socket.send(Message::Binary(vec![255, 0].into())).await.expect("sent");
    let mut channels = Vec::new();
    while let Some(Ok(message)) = socket.next().await {
        // An empty message only signals that the stream is ready.
        if let Message::Binary(bytes) = message
            && bytes.len() > 1
        {
            channels.push((bytes[0], String::from_utf8_lossy(&bytes[1..]).into_owned()));
        }
    }
    assert_eq!(channels[0], (1, "hello".to_owned()));
    let status: serde_json::Value = serde_json::from_str(&channels[1].1).expect("a status");
    assert_eq!(
        (channels[1].0, &status["details"]["causes"][0]["message"]),
        (3, &serde_json::json!("7"))
    );
    let streams = streams.lock().clone();
    assert_matches!(&streams[0].what,
            StreamKind::Logs {
                follow: true, tail_lines: Some(5), container, ..
            } if container == "c",
        "{streams:?}");
    assert_matches!(&streams[1].what,
            StreamKind::Exec { stdin: true, command, .. } if *command == ["fail"],
        "{streams:?}");
    https.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_sends_its_head_at_once_and_ends_with_the_server() {
    let https = serve::https(serve::standalone().await).await;
    let mut stream = tls(&https, true).await;
    let path = "/api/v1/namespaces/default/configmaps?watch=1";
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes())
        .await
        .expect("written");
    let mut head = [0; 12];
    let read = rt::timeout(Duration::from_secs(5), stream.read_exact(&mut head)).await;
    read.expect("the head comes before any event").expect("it is read");
    assert_eq!(&head, b"HTTP/1.1 200");
    let stopped = rt::timeout(Duration::from_secs(4), https.server.stop()).await;
    assert!(stopped.is_some(), "an open watch does not hold the server up");
}

/// A stopping server completes requests in flight and accepts no new connections.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_waits_for_requests_in_flight() {
    let https = serve::https(serve::standalone().await).await;
    let address = https.server.address();
    let mut stream = tls(&https, true).await;
    let body = r#"{"metadata": {"name": "late"}}"#;
    let head = "POST /api/v1/namespaces HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n";
    let head = format!("{head}Expect: 100-continue\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all(head.as_bytes()).await.expect("written");
    // The interim response shows that the server has begun to read the body.
    let mut interim = [0; 25];
    rt::timeout(LONG, stream.read_exact(&mut interim)).await.expect("in time").expect("it is read");
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(&body.as_bytes()[..5]).await.expect("written");

    let mut stopping = rt::spawn("stop", https.server.stop());
    let is_refused = async || tokio::net::TcpStream::connect(address).await.is_err();
    eventually_async("new connections are refused", is_refused).await;
    let early = rt::timeout(Duration::from_millis(200), &mut stopping).await;
    assert!(early.is_none(), "the server waits for the request");

    stream.write_all(&body.as_bytes()[5..]).await.expect("written");
    let mut answer = Vec::new();
    let read = rt::timeout(Duration::from_secs(4), stream.read_to_end(&mut answer)).await;
    let answer = String::from_utf8_lossy(&answer);
    assert!(read.is_some() && answer.starts_with("HTTP/1.1 201"), "{answer}");
    assert!(rt::timeout(Duration::from_secs(1), stopping).await.is_some(), "the stream then ends");
}

/// Each case is the client's last bytes, and whether the server must then close the connection.
#[test]
fn idle_connections_end() {
    const WATCH: &[u8] = b"GET /api/v1/configmaps?watch=1 HTTP/1.1\r\nHost: x\r\n\r\n";
    with_clock(async |clock| {
        let https = serve::https(serve::standalone().await).await;
        for (sent, ends) in [
            (&b""[..], true),
            (b"PRI * HTT", true),
            (b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n", true),
            // The HTTP/2 preface with empty settings.
            (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", true),
            (WATCH, false),
        ] {
            let mut stream = tls(&https, true).await;
            stream.write_all(sent).await.expect("written");
            let mut ended = false;
            let mut waited = Duration::ZERO;
            while !ended && waited < Duration::from_secs(600) {
                // The server looks at the clock between two steps.
                let read = async {
                    while stream.read(&mut [0; 1_024]).await.is_ok_and(|read| read > 0) {}
                };
                ended = matches!(
                    select(std::pin::pin!(read), std::pin::pin!(clock.yield_to_server())).await,
                    Either::Left(_)
                );
                clock.advance(Duration::from_secs(10));
                waited += Duration::from_secs(10);
            }
            assert_eq!(ended, ends, "{:?} after {waited:?}", String::from_utf8_lossy(sent));
        }
        https.server.stop().await;
    });
}

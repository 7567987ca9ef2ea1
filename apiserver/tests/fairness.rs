//! One client fills a limit that all clients share, and a second client is still served.
use crate::https::tls;
use crate::serve::clock::with_clock;
use crate::serve::{self, ask, ask_as};
use api::user::UserInfo;
use apiserver::http::request::Request;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use futures::FutureExt as _;
use hyper::{HeaderMap, Method};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const REVIEWS: &str = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
const WATCH: &str = "/api/v1/configmaps?watch=1";
/// Long enough for a busy machine.
const LONG: Duration = Duration::from_secs(60);

/// A server for two connections and two watches.
async fn small_server() -> ApiServer {
    let config = ServerConfig::new(consensus::Member::standalone());
    let server = ApiServer::new(ServerConfig { connections_max: 2, watches_max: 2, ..config });
    apiserver::bootstrap::bootstrap(&server, 6443).await.expect("a cluster is founded");
    server
}

fn request(user: UserInfo, method: Method, path: &str) -> Request {
    let uri = path.parse().expect("a path");
    Request {
        method,
        uri,
        headers: HeaderMap::new(),
        body: "".into(),
        user: Some(user),
        from: None,
    }
}

/// Sends a request without a body, and returns the start of the response's status line.
async fn get(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("written");
    let mut status = [0; 12];
    rt::timeout(LONG, stream.read_exact(&mut status)).await.expect("in time").expect("a response");
    String::from_utf8_lossy(&status).into_owned()
}

async fn wait_for_close(mut stream: impl AsyncRead + Unpin) {
    let closed = rt::timeout(LONG, stream.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_some(), "the server closes the connection");
}

#[tokio::test]
async fn stalled_bodies_do_not_block_the_writes_of_another_user() {
    let server = serve::standalone().await;
    assert_eq!(ask(&server, "GET", "/api/v1/namespaces", &[], "").await.code, 200);
    let stall = |_| {
        let request = request(UserInfo::new("first", &[]), Method::POST, REVIEWS);
        server.handle_with(request, std::future::pending().boxed())
    };
    // More than all seats, and more than may wait without a seat.
    let mut stalled: Vec<_> = (0..700).map(stall).collect();
    for request in &mut stalled {
        assert!(tokio::task::unconstrained(request).now_or_never().is_none());
    }
    let metrics = ask(&server, "GET", "/metrics", &[], "").await.body;
    let labels = r#"{flow_schema="global-default",priority_level="global-default"}"#;
    assert!(metrics.contains(&format!("current_executing_requests{labels} 700\n")), "{metrics}");
    assert!(metrics.contains(&format!("current_executing_seats{labels} 0\n")), "{metrics}");

    let second = Some(UserInfo::new("second", &[]));
    assert_eq!(ask_as(&server, second, "POST", REVIEWS, &[], "{}").await.code, 201);
    assert_eq!(futures::future::select_all(stalled).await.0.code, 429);
}

#[tokio::test]
async fn a_new_user_takes_the_oldest_watch_of_the_largest_holder() {
    let server = small_server().await;
    let watch =
        |name| server.handle(request(UserInfo::new(name, &["system:masters"]), Method::GET, WATCH));
    let oldest = watch("first").await;
    let _newer = watch("first").await;
    assert_eq!(watch("first").await.code, 429);

    let second = watch("second").await;
    assert_eq!(second.code, 200);
    assert!(rt::timeout(LONG, serve::read_response(oldest)).await.is_some(), "the oldest ends");
    assert_eq!(watch("first").await.code, 429, "equal holders keep their watches");
}

#[tokio::test]
async fn a_new_client_at_the_same_address_replaces_an_idle_or_a_busy_connection() {
    let https = serve::https(small_server().await).await;
    let mut idle = Vec::new();
    for _ in 0..2 {
        let mut stream = tls(&https, false).await;
        assert_eq!(get(&mut stream, "/livez").await, "HTTP/1.1 200");
        idle.push(stream);
    }

    let mut watches = Vec::new();
    for anonymous in idle {
        let mut stream = tls(&https, true).await;
        assert_eq!(get(&mut stream, WATCH).await, "HTTP/1.1 200");
        watches.push(stream);
        wait_for_close(anonymous).await;
    }

    assert_eq!(get(&mut tls(&https, false).await, "/livez").await, "HTTP/1.1 200");
    wait_for_close(watches.remove(0)).await;
}

#[test]
fn a_body_below_the_minimum_rate_is_refused() {
    with_clock(async |clock| {
        let https = serve::https(serve::standalone().await).await;
        let mut stream = tls(&https, true).await;
        let head = format!(
            "POST {REVIEWS} HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 99\r\n\
             \r\n"
        );
        stream.write_all(head.as_bytes()).await.expect("written");
        // The interim response shows that the server has begun to read the body.
        let mut interim = [0; 25];
        stream.read_exact(&mut interim).await.expect("a response");
        assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");

        // Without a minimum rate, the timeout of the request would end it with 504.
        clock.advance(Duration::from_secs(15));
        let mut status = [0; 12];
        stream.read_exact(&mut status).await.expect("a response");
        assert_eq!(&status, b"HTTP/1.1 408");
    });
}

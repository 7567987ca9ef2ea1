//! What the proxies of `rutter asof`, `console`, `test` and `up` share.
use api::status::Status;
use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use https::body::{pieces, read_alone};
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::upgrade::OnUpgrade;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use rt::IgnoreError as _;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

pub type ProxyBody = UnsyncBoxBody<Bytes, hyper::Error>;
pub type ProxyResponse = Response<ProxyBody>;

/// The pause after a failed `accept`, in which other connections can close.
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);

/// Waits for a connection. An error, such as a lack of file descriptors, only delays it.
pub async fn next_connection(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((socket, _)) => return socket,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; retrying");
                rt::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

pub fn new_secret() -> String {
    format!("{:016x}{:016x}", rt::random(), rt::random())
}

/// The time taken does not depend on how much of `given` is right.
pub fn is_same_secret(given: &[u8], secret: &[u8]) -> bool {
    let difference = given.iter().zip(secret).fold(0, |all, (given, own)| all | (given ^ own));
    difference == 0 && given.len() == secret.len()
}

/// Joins the two connections of an upgraded request.
pub async fn relay(client: OnUpgrade, cluster: OnUpgrade) {
    // After the upgrade there is no way to report an error.
    let Ok(client) = client.await else { return };
    let Ok(cluster) = cluster.await else { return };
    let mut client = TokioIo::new(client);
    let mut cluster = TokioIo::new(cluster);
    tokio::io::copy_bidirectional(&mut client, &mut cluster)
        .await
        .ignore_error("the client sees the closed connection");
}

/// Reads the body of a request. Only the user who started the proxy knows its secret, so there is
/// nobody to share a budget with.
pub async fn read_body(body: Incoming, bytes_max: usize) -> Result<Bytes, Status> {
    match read_alone(pieces(body), bytes_max).await {
        Ok(collected) => Ok(collected.into()),
        Err(error) => Err(Status::bad_request(format!("cannot read the request's body: {error}"))),
    }
}

pub fn whole(bytes: Bytes) -> ProxyBody {
    ProxyBody::new(Full::new(bytes).map_err(|never| match never {}))
}

pub fn refusal(status: Status) -> ProxyResponse {
    let mut response = Response::new(whole(status.to_value().to_string().into()));
    *response.status_mut() = StatusCode::from_u16(status.code).expect("the code is one of HTTP");
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}

//! The real `ExtensionClient`: HTTP/1.1 over TLS, to a random ready endpoint, on kept connections.
//! Watches share HTTP/2 connections if the server has them.
use super::client::{
    CallError, ExtensionClient, ExtensionRequest, ExtensionResponse, ResponseBody, Server,
};
use super::endpoints::Endpoint;
use super::pool::{KnownServer, ServerConnection, ServerPool, WatchConnection};
use crate::interfaces::nodes::Nodes;
use crate::limits::{
    AGGREGATED_STREAMS_MAX, EXTENSION_ENDPOINTS_TRIED_MAX, HEADER_BYTES_MAX, WATCH_WINDOW_BYTES,
    WATCHES_A_CONNECTION,
};
use bytes::Bytes;
use consensus::Member;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use http_body_util::Full;
use https::body::pieces;
use https::{Protocol, Tls};
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderValue};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::sync::{Arc, Weak};

pub struct HttpsExtensionClient {
    member: Member,
    nodes: Option<Arc<dyn Nodes>>,
    pool: ServerPool,
}

impl ExtensionClient for HttpsExtensionClient {
    fn send<'a>(
        &'a self,
        server: &'a Server,
        request: ExtensionRequest,
    ) -> BoxFuture<'a, Result<ExtensionResponse, CallError>> {
        Box::pin(async move {
            if self.member.is_copy() {
                return Err(CallError::Copy);
            }
            let known = self.pool.server(server)?;
            let endpoints = known.endpoints(&self.member.view(), server)?;
            let first = usize::try_from(rt::random() % endpoints.len() as u64).unwrap_or_default();

            if request.is_watch {
                return Box::pin(self.watch(server, known, (&endpoints, first), &request)).await;
            }
            if let Some(mut connection) = known.take(&endpoints[first]) {
                match connection.sender.try_send(encode(server, &request)?).await {
                    Ok(response) => return decode(response, move || known.keep(connection)).await,
                    // The server may have closed the connection at the same moment.
                    Err(error) if request.repeatable || error.message().is_some() => {}
                    Err(error) => return Err(broken(error.into_error())),
                }
            }

            // Boxed, because a TLS handshake is large and most calls have none.
            let mut connection =
                Box::pin(self.connect_to_any(server, &known.tls, &endpoints, first)).await?;
            let response = connection.sender.send(encode(server, &request)?).await;
            decode(response.map_err(broken)?, move || known.keep(connection)).await
        })
    }
}

impl HttpsExtensionClient {
    /// Without `nodes`, endpoints that are pods cannot be reached.
    #[must_use]
    pub fn new(member: Member, nodes: Option<Arc<dyn Nodes>>) -> Self {
        Self { member, nodes, pool: ServerPool::default() }
    }

    async fn watch(
        &self,
        server: &Server,
        known: Arc<KnownServer>,
        (endpoints, first): (&[Endpoint], usize),
        request: &ExtensionRequest,
    ) -> Result<ExtensionResponse, CallError> {
        let mut watched = known.watched.lock().await;
        watched.retain(|connection| connection.strong_count() > 0);
        let not_full =
            watched.iter().filter(|one| one.strong_count() < WATCHES_A_CONNECTION as usize);
        let shared = not_full.filter_map(Weak::upgrade).find_map(|connection| {
            let sender = connection.sender.as_ref()?.share()?;
            (!sender.is_closed() && endpoints.contains(&connection.endpoint))
                .then_some((sender, connection))
        });
        let (mut sender, connection) = match (shared, &endpoints[first]) {
            (Some(shared), _) => shared,
            (None, Endpoint::Pod { .. }) if watched.len() >= AGGREGATED_STREAMS_MAX => {
                let reason =
                    format!("a server without HTTP/2 gets {AGGREGATED_STREAMS_MAX} watches");
                return Err(CallError::Connection(reason.into()));
            }
            (None, _) => {
                let tls = known.tls.clone().with_protocol("h2");
                let ServerConnection { endpoint, sender } =
                    self.connect_to_any(server, &tls, endpoints, first).await?;
                let connection = Arc::new(WatchConnection { endpoint, sender: sender.share() });
                watched.push(Arc::downgrade(&connection));
                (sender, connection)
            }
        };
        drop(watched);

        let mut encoded = encode(server, request)?;
        if connection.sender.is_some() {
            let url = format!("https://{}{}", server.address, request.path);
            *encoded.uri_mut() = url.parse().or(Err(CallError::UrlPart(url)))?;
        }
        let response = sender.send(encoded).await.map_err(broken)?;
        decode(response, move || drop((sender, connection, known))).await
    }

    /// Tries the endpoints from the index `first` on, and returns the last error.
    async fn connect_to_any(
        &self,
        server: &Server,
        tls: &Tls,
        endpoints: &[Endpoint],
        first: usize,
    ) -> Result<ServerConnection, CallError> {
        let mut result = self.connect(server, tls, &endpoints[first]).await;
        for offset in 1..endpoints.len().min(EXTENSION_ENDPOINTS_TRIED_MAX) {
            if result.is_ok() {
                break;
            }
            let next = &endpoints[(first + offset) % endpoints.len()];
            result = self.connect(server, tls, next).await;
        }
        result
    }

    async fn connect(
        &self,
        server: &Server,
        tls: &Tls,
        endpoint: &Endpoint,
    ) -> Result<ServerConnection, CallError> {
        let stream = endpoint.connect(&self.member, self.nodes.as_deref()).await?;
        let stream = tls.connect(&server.address.server_name(), stream).await;
        let stream = stream.map_err(CallError::Tls)?;
        let protocol = match stream.get_ref().1.alpn_protocol() {
            // The windows of all streams fit into that of the connection, so none can stop another.
            Some(b"h2") => Protocol::Http2Windowed {
                stream_bytes: WATCH_WINDOW_BYTES,
                connection_bytes: 2 * WATCHES_A_CONNECTION * WATCH_WINDOW_BYTES,
            },
            _ => Protocol::Http1Limited { head_bytes_max: HEADER_BYTES_MAX },
        };
        let sender = https::connect(Box::new(stream), protocol).await.map_err(broken)?;
        Ok(ServerConnection { endpoint: endpoint.clone(), sender })
    }
}

fn encode(server: &Server, request: &ExtensionRequest) -> Result<Request<Full<Bytes>>, CallError> {
    let invalid = |what: &str| CallError::UrlPart(what.into());
    let host = server.address.to_string();
    let mut encoded = Request::new(Full::new(request.body.clone()));
    *encoded.method_mut() = request.method.clone();
    *encoded.uri_mut() = request.path.parse().map_err(|_| invalid(&request.path))?;
    *encoded.headers_mut() = request.headers.clone();
    encoded.headers_mut().insert(HOST, HeaderValue::from_str(&host).map_err(|_| invalid(&host))?);
    Ok(encoded)
}

/// Calls `at_end` once the body has been read to its end.
async fn decode(
    mut response: Response<Incoming>,
    at_end: impl FnOnce() + Send + 'static,
) -> Result<ExtensionResponse, CallError> {
    let code = response.status();
    let headers = std::mem::take(response.headers_mut());
    if code == StatusCode::SWITCHING_PROTOCOLS {
        let upgraded = hyper::upgrade::on(response).await.map_err(broken)?;
        let body = ResponseBody::Upgraded(Box::new(TokioIo::new(upgraded)));
        return Ok(ExtensionResponse { code, headers, body });
    }

    let reading = Some((pieces(response.into_body()), at_end));
    let chunks = futures::stream::unfold(reading, |reading| async move {
        let (mut body, at_end) = reading?;
        match body.next().await {
            Some(Ok(chunk)) => Some((Ok(chunk), Some((body, at_end)))),
            Some(Err(error)) => Some((Err(broken(error)), None)),
            None => {
                at_end();
                None
            }
        }
    });
    Ok(ExtensionResponse { code, headers, body: ResponseBody::Chunks(chunks.boxed()) })
}

fn broken(error: hyper::Error) -> CallError {
    CallError::Connection(error.into())
}

//! The real `ExtensionClient`: HTTP/1.1 over TLS, to a random ready endpoint, on kept connections.
use super::client::{
    CallError, ExtensionClient, ExtensionRequest, ExtensionResponse, ResponseBody, Server,
};
use super::endpoints::Endpoint;
use super::pool::{KnownServer, ServerConnection, ServerPool};
use crate::limits::{EXTENSION_ENDPOINTS_TRIED_MAX, HEADER_BYTES_MAX};
use crate::state::nodes::Nodes;
use bytes::Bytes;
use consensus::Member;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Full};
use https::Protocol;
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderValue};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::sync::Arc;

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

            if let Some(mut connection) = known.take(&endpoints[first]) {
                match connection.sender.try_send(encode(server, &request)?).await {
                    Ok(response) => return decode(response, connection, known).await,
                    // The server may have closed the connection at the same moment.
                    Err(error) if request.repeatable || error.message().is_some() => {}
                    Err(error) => return Err(broken(error.into_error())),
                }
            }

            // Boxed, because a TLS handshake is large and most calls have none.
            let mut connection =
                Box::pin(self.connect_to_any(server, &known, &endpoints, first)).await?;
            let response = connection.sender.send(encode(server, &request)?).await;
            decode(response.map_err(broken)?, connection, known).await
        })
    }
}

impl HttpsExtensionClient {
    /// Without `nodes`, endpoints that are pods cannot be reached.
    #[must_use]
    pub fn new(member: Member, nodes: Option<Arc<dyn Nodes>>) -> Self {
        Self { member, nodes, pool: ServerPool::default() }
    }

    /// Tries the endpoints from the index `first` on, and returns the last error.
    async fn connect_to_any(
        &self,
        server: &Server,
        known: &KnownServer,
        endpoints: &[Endpoint],
        first: usize,
    ) -> Result<ServerConnection, CallError> {
        let mut result = self.connect(server, known, &endpoints[first]).await;
        for offset in 1..endpoints.len().min(EXTENSION_ENDPOINTS_TRIED_MAX) {
            if result.is_ok() {
                break;
            }
            let next = &endpoints[(first + offset) % endpoints.len()];
            result = self.connect(server, known, next).await;
        }
        result
    }

    async fn connect(
        &self,
        server: &Server,
        known: &KnownServer,
        endpoint: &Endpoint,
    ) -> Result<ServerConnection, CallError> {
        let stream = endpoint.connect(&self.member, self.nodes.as_deref()).await?;
        let stream = known.tls.connect(&server.address.server_name(), stream).await;
        let stream = stream.map_err(CallError::Tls)?;
        let protocol = Protocol::Http1Limited { head_bytes_max: HEADER_BYTES_MAX };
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

/// The connection is kept once the body has been read to its end.
async fn decode(
    mut response: Response<Incoming>,
    connection: ServerConnection,
    known: Arc<KnownServer>,
) -> Result<ExtensionResponse, CallError> {
    let code = response.status();
    let headers = std::mem::take(response.headers_mut());
    if code == StatusCode::SWITCHING_PROTOCOLS {
        let upgraded = hyper::upgrade::on(response).await.map_err(broken)?;
        let body = ResponseBody::Upgraded(Box::new(TokioIo::new(upgraded)));
        return Ok(ExtensionResponse { code, headers, body });
    }

    let reading = Some((response.into_body(), connection, known));
    let chunks = futures::stream::unfold(reading, |reading| async move {
        let (mut body, connection, known) = reading?;
        match body.frame().await {
            Some(Ok(frame)) => {
                let chunk = frame.into_data().unwrap_or_default();
                Some((Ok(chunk), Some((body, connection, known))))
            }
            Some(Err(error)) => Some((Err(broken(error)), None)),
            None => {
                known.keep(connection);
                None
            }
        }
    });
    Ok(ExtensionResponse { code, headers, body: ResponseBody::Chunks(chunks.boxed()) })
}

fn broken(error: hyper::Error) -> CallError {
    CallError::Connection(error.into())
}

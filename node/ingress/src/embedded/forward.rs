//! Forwards one request. Bodies are streamed in both directions, with their trailers.
use super::client::{ActiveRequest, ClientState};
use super::headers;
use super::routing::Router;
use super::upstream::{EndpointPool, ProxyBody, UpstreamConnection};
use crate::config::RouteRequest;
use crate::limits::{ATTEMPTS_MAX, IDLE_TIMEOUT, SILENCE_TIMEOUT};
use crate::requests::RequestCounter;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{pending, select, try_join};
use http_body_util::Full;
use https::body::Relayed;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderValue, LOCATION};
use hyper::http::request::Parts;
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// A request that cannot be repeated avoids connections that were idle for longer, because their
/// servers may be about to close them.
const RECENTLY_USED: Duration = Duration::from_secs(1);

/// A response with its connection.
type Exchange = Result<(Response<Incoming>, UpstreamConnection), OwnResponse>;

/// A response that the proxy makes itself.
struct OwnResponse {
    code: u16,
    location: Option<HeaderValue>,
}

impl From<u16> for OwnResponse {
    fn from(code: u16) -> Self {
        Self { code, location: None }
    }
}

/// The body of a response. Dropping it ends the request and releases the endpoint's connection.
pub(super) struct ResponseBody {
    body: ProxyBody,
    upstream: Option<UpstreamConnection>,
    pub(super) request: ActiveRequest,
}

/// Returns the response of an endpoint, or a short text that explains why there is none.
pub(super) async fn respond(
    router: &Router,
    incoming: Request<Incoming>,
    request: ActiveRequest,
) -> Response<ResponseBody> {
    let mut counter = None;
    let began = rt::now();
    let exchange = if request.is_admitted() {
        forward(router, incoming, &request.client, &mut counter).await
    } else {
        Err(429.into())
    };
    if let Some(counter) = counter {
        let code = match &exchange {
            Ok((response, _)) => response.status().as_u16(),
            Err(own) => own.code,
        };
        counter.add(code, rt::now().since(began));
    }
    match exchange {
        Ok((response, upstream)) => response.map(|body| ResponseBody {
            body: ProxyBody::Left(Relayed::new(body)),
            upstream: Some(upstream),
            request,
        }),
        Err(OwnResponse { code, location }) => {
            let text = match code {
                308 => "Use HTTPS.\n",
                400 => "The request has an invalid or ambiguous host or path.\n",
                403 => "The Ingress does not admit this address.\n",
                404 => "No Ingress has a rule for this host and path.\n",
                429 => "This address has too many requests in flight.\n",
                503 => "The Service has no ready endpoint, or the Ingress is closed.\n",
                _ => "The Service's endpoint did not answer.\n",
            };
            let mut response = Response::new(ResponseBody {
                body: ProxyBody::Right(text.into()),
                upstream: None,
                request,
            });
            *response.status_mut() = StatusCode::from_u16(code).unwrap_or(StatusCode::BAD_GATEWAY);
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
            response.headers_mut().extend(location.map(|location| (LOCATION, location)));
            response
        }
    }
}

/// Sets `counter` to that of the backend, if the result says something about its endpoints.
async fn forward(
    router: &Router,
    request: Request<Incoming>,
    client: &Arc<ClientState>,
    counter: &mut Option<Arc<RequestCounter>>,
) -> Exchange {
    let (mut head, body) = request.into_parts();
    let host = headers::host(&head).ok_or(400_u16)?;
    let upgrade =
        head.extensions.remove::<OnUpgrade>().filter(|_| headers::is_websocket(&head.headers));
    headers::remove_hop_by_hop(&mut head.headers, upgrade.is_some());
    headers::set_forwarded(&mut head.headers, &host, client);
    let has_body = !body.is_end_stream();
    let body = ProxyBody::Left(Relayed::new(body));
    let delivery = pin!(deliver(router, client, &host, head, body, counter));
    // An upload may take any time while it makes progress.
    let (mut response, upstream) = if has_body {
        delivery.await?
    } else {
        rt::timeout(SILENCE_TIMEOUT, delivery).await.ok_or(504_u16)??
    };
    let switched = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if switched {
        let ends = (upgrade.ok_or(502_u16)?, hyper::upgrade::on(&mut response));
        rt::spawn("ingress tunnel", tunnel(ends, client.begin_request(None)));
    }
    headers::remove_hop_by_hop(response.headers_mut(), switched);
    *response.version_mut() = Version::HTTP_11;
    Ok((response, upstream))
}

/// Tries another endpoint if nothing was sent, or if the request is safe (RFC 9110, section 9.2.1)
/// and has no body. Each attempt uses the newest configuration.
async fn deliver(
    router: &Router,
    client: &ClientState,
    host: &HeaderValue,
    mut head: Parts,
    mut body: ProxyBody,
    counter: &mut Option<Arc<RequestCounter>>,
) -> Exchange {
    let has_body = !body.is_end_stream();
    let repeatable = head.method.is_safe() && !has_body;
    let mut idle_max = if repeatable { IDLE_TIMEOUT } else { RECENTLY_USED };
    let mut failed = Vec::new();
    let name = host.to_str().or(Err(400_u16))?;
    loop {
        let path = head.uri.path();
        let request = RouteRequest { host: name, path, client: client.ip, tls: client.tls };
        let (pool, of_backend) = router.choose(request, &failed).map_err(|code| match code {
            308 => OwnResponse { code, location: headers::https_location(name, &head.uri) },
            _ => code.into(),
        })?;
        *counter = Some(of_backend);
        let endpoint = pool.address;
        let converted = if pool.http2 {
            headers::to_http2(&mut head, host)
        } else {
            headers::to_http1(&mut head, host, has_body)
        };
        converted.ok_or(400_u16)?;
        let (error, again) = match pool.clone().connection(idle_max).await {
            Err(error) => (error, Some((head, body))),
            Ok(mut upstream) => {
                let copy = repeatable.then(|| (head.clone(), ProxyBody::Right(Full::default())));
                let repeated_path = copy.as_ref().map(|(head, _)| head.uri.path());
                // A server that is only overloaded is silent too, so the request waits for it
                // unless another endpoint can take it.
                let abandoned = async {
                    let Some(path) = repeated_path else { return pending().await };
                    let request =
                        RouteRequest { host: name, path, client: client.ip, tls: client.tls };
                    let is_better = |other: &EndpointPool| {
                        !other.is_silent() && !failed.contains(&other.address)
                    };
                    loop {
                        pool.silence().await;
                        if router.choose(request, &failed).is_ok_and(|(one, _)| is_better(&one)) {
                            return None;
                        }
                    }
                };
                let sending = upstream.send(Request::from_parts(head, body)).map(Some);
                match rt::race(sending, abandoned).await {
                    Some(Ok(response)) => {
                        pool.note_answer();
                        return Ok((response, upstream));
                    }
                    None => ("the endpoint's machine is silent".into(), copy),
                    Some(Err(mut error)) => {
                        let unsent = error.take_message().map(Request::into_parts);
                        // The client may have broken off its upload, which is no fault of the
                        // Service.
                        if has_body {
                            *counter = None;
                        }
                        (error.into_error().into(), unsent.or(copy))
                    }
                }
            }
        };
        failed.push(endpoint);
        let Some(again) = again.filter(|_| failed.len() < ATTEMPTS_MAX) else {
            tracing::warn!(?host, %endpoint, %error, "request failed: the client gets 502");
            return Err(502.into());
        };
        (head, body) = again;
        idle_max = Duration::ZERO;
    }
}

async fn tunnel((client, endpoint): (OnUpgrade, OnUpgrade), request: ActiveRequest) {
    let Ok((client, endpoint)) = try_join(client, endpoint).await else { return };
    let mut client = TokioIo::new(client);
    let mut endpoint = TokioIo::new(endpoint);
    // After an error both connections are dropped. The peers notice the break, because neither TLS
    // nor the upgraded protocol has sent its closing message.
    select(
        pin!(tokio::io::copy_bidirectional(&mut client, &mut endpoint)),
        pin!(request.client.slot.run(request.client.expired())),
    )
    .await;
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = <ProxyBody as Body>::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        if let Some(upstream) = self.upstream.take() {
            upstream.release();
        }
    }
}

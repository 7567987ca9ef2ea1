//! An HTTP/1.1 client with a pool of connections. It follows no redirects, and the caller limits
//! time and size.
use crate::tls::Tls;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, Response, Uri, body::Incoming};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::{HttpConnector, proxy::Tunnel};
use hyper_util::client::legacy::{self, Error};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::time::Duration;

/// The most idle connections to one server.
const IDLE_CONNECTIONS_MAX: usize = 16;
/// Shorter than the timeouts of common servers and firewalls. A request fails if the server closes
/// its connection at the same moment.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// Sends requests to `https` and `http` URLs.
pub struct Client {
    tls: Tls,
    pub(crate) proxies: Option<Matcher>,
    direct: legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
}

impl Client {
    /// Returns a client that uses no proxy.
    #[must_use]
    pub fn new(tls: Tls) -> Self {
        let direct = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(connector(&tls));
        Self { tls, proxies: None, direct }
    }

    /// Follows `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`. Each request through a proxy has its own
    /// `CONNECT` tunnel.
    #[must_use]
    pub fn with_proxies_from_env(self) -> Self {
        Self { proxies: Some(Matcher::from_env()), ..self }
    }

    /// Sends a request, and returns when the response's head has arrived.
    ///
    /// # Errors
    /// If no response head arrives. The error's source has the reason.
    pub async fn request(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, Error> {
        let proxy = self.proxies.as_ref().and_then(|proxies| proxies.intercept(request.uri()));
        let Some(proxy) = proxy else { return self.direct.request(request).await };

        // The tunnel defaults to port 443.
        if request.uri().scheme_str() == Some("http") && request.uri().port().is_none() {
            *request.uri_mut() = with_port(request.uri(), 80);
        }
        let tunnel = Tunnel::new(proxy.uri().clone(), connector(&self.tls));
        let tunnel = match proxy.basic_auth() {
            Some(value) => tunnel.with_auth(value.clone()),
            None => tunnel,
        };
        let connector = HttpsConnector::from((tunnel, self.tls.0.clone()));
        legacy::Client::builder(TokioExecutor::new()).build(connector).request(request).await
    }
}

/// Connects to a server or a proxy, with TLS if its URL asks for that.
fn connector(tls: &Tls) -> HttpsConnector<HttpConnector> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    HttpsConnector::from((tcp, tls.0.clone()))
}

fn with_port(uri: &Uri, port: u16) -> Uri {
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let made = format!("http://{}:{port}{path}", uri.host().unwrap_or_default()).parse();
    made.unwrap_or_else(|_| uri.clone())
}

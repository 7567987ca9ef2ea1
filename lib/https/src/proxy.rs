//! Reaches a server through an HTTP proxy or a SOCKS5 proxy (RFC 1928), as Go's transport does.
//!
//! An HTTP proxy gets `CONNECT` for HTTPS. It gets a request of plain HTTP itself, with the whole
//! URL, because proxies often allow `CONNECT` only to port 443.
use crate::connection::{Protocol, Sender, Stream, connect, dial, host_of, port_of};
use crate::tls::Tls;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyper::header::{HOST, HeaderValue, PROXY_AUTHORIZATION};
use hyper::{HeaderMap, Request, StatusCode, Uri};
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use std::{fmt, io};
use tower::Service as _;

/// The address of a proxy, and its credentials. `Display` and `Debug` show only the address.
#[derive(Clone)]
pub struct Proxy {
    /// It has a scheme, a host and a port, and nothing else.
    url: Uri,
    credentials: Option<Credentials>,
    /// The settings for an `https` proxy. `None` trusts the CAs of this machine.
    tls: Option<Tls>,
}

#[derive(Clone)]
struct Credentials {
    user: Vec<u8>,
    password: Vec<u8>,
}

/// It has no `source`, so that a caller that prints only the root cause still names the proxy.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProxyError {
    #[error("the connection through the proxy {proxy} failed: {cause}")]
    Connection { proxy: String, cause: io::Error },
    #[error(
        "the proxy {proxy} answered {status} for {server}; allow that server there, or add it to \
         NO_PROXY"
    )]
    Refused { proxy: String, status: StatusCode, server: String },
    #[error(
        "the proxy {proxy} answered 407 Proxy Authentication Required; put a valid USER:PASSWORD@ \
         before the host in its URL"
    )]
    Credentials { proxy: String },
}

impl Proxy {
    /// Reads `[SCHEME://][USER:PASSWORD@]HOST[:PORT]`. Returns `None` if that is malformed, or the
    /// scheme is not `http`, `https`, `socks5` or `socks5h`.
    #[must_use]
    pub fn parse(url: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let scheme = scheme.to_ascii_lowercase();
        let default_port = match scheme.as_str() {
            "http" => 80,
            "https" => 443,
            "socks5" | "socks5h" => 1080,
            _ => return None,
        };

        // With the last `@`, no part of a password can be taken for the host, which errors show.
        let (credentials, address) = match rest.rsplit_once('@') {
            Some((credentials, address)) => (Some(Credentials::parse(credentials)), address),
            None => (None, rest),
        };
        let address: Uri = format!("http://{address}").parse().ok()?;
        let host = address.host().filter(|host| !host.is_empty())?;
        // `Uri` does not tell an invalid port from a missing one.
        let has_port = address.authority()?.as_str().trim_end_matches(':') != host;
        let port = if has_port { address.port_u16()? } else { default_port };

        let url = format!("{scheme}://{host}:{port}").parse().ok()?;
        Some(Self { url, credentials, tls: None })
    }

    pub(crate) fn with_tls(self, tls: Tls) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Whether the requests for `server` go to the proxy itself, and not through a tunnel. The
    /// caller then uses `dial`, `authorize` and `check`, and sends the whole URL.
    #[must_use]
    pub fn forwards(&self, server: &Uri) -> bool {
        self.speaks_http() && server.scheme_str() == Some("http")
    }

    /// Opens a connection to the proxy itself.
    ///
    /// # Errors
    /// If the proxy cannot be reached.
    pub async fn dial(&self) -> io::Result<Box<dyn Stream>> {
        let is_secure = self.url.scheme_str() == Some("https");
        let tls = is_secure.then(|| self.tls.clone().unwrap_or_else(Tls::machine));
        let stream = dial(host_of(&self.url), port_of(&self.url), tls.as_ref()).await;
        stream.map_err(|cause| self.failure(cause))
    }

    /// Adds the credentials, if there are any, to a request that the proxy reads.
    pub fn authorize(&self, headers: &mut HeaderMap) {
        let Some(Credentials { user, password }) = &self.credentials else { return };
        let encoded = BASE64_STANDARD.encode([&user[..], b":", password].concat());
        let mut value = HeaderValue::try_from(format!("Basic {encoded}")).expect("base64 is valid");
        value.set_sensitive(true);
        headers.insert(PROXY_AUTHORIZATION, value);
    }

    /// Checks the status of a response from the proxy.
    ///
    /// # Errors
    /// If the proxy asks for credentials. Any other status may be that of the server.
    pub fn check(&self, status: StatusCode) -> io::Result<()> {
        if status == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
            return Err(io::Error::other(ProxyError::Credentials { proxy: self.to_string() }));
        }
        Ok(())
    }

    /// Opens a tunnel to the host and port of `server`. The proxy resolves the name.
    ///
    /// # Errors
    /// If the proxy cannot be reached, or refuses.
    pub async fn tunnel(&self, server: &Uri) -> io::Result<Box<dyn Stream>> {
        let address = format!("{}:{}", server.host().unwrap_or_default(), port_of(server));
        let stream = self.dial().await?;
        if self.speaks_http() {
            self.http_tunnel(stream, address).await
        } else {
            self.socks_tunnel(stream, &address).await.map_err(|cause| self.failure(cause))
        }
    }

    async fn http_tunnel(
        &self,
        stream: Box<dyn Stream>,
        server: String,
    ) -> io::Result<Box<dyn Stream>> {
        let request = Request::connect(&server).header(HOST, &server).body(Default::default());
        let mut request = request.map_err(io::Error::other)?;
        self.authorize(request.headers_mut());

        let failed = |error| self.failure(io::Error::other(error));
        let mut sender: Sender = connect(stream, Protocol::Http1).await.map_err(failed)?;
        let response = sender.send(request).await.map_err(failed)?;
        let status = response.status();
        self.check(status)?;
        if !status.is_success() {
            let proxy = self.to_string();
            return Err(io::Error::other(ProxyError::Refused { proxy, status, server }));
        }
        Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await.map_err(failed)?)))
    }

    async fn socks_tunnel(
        &self,
        stream: Box<dyn Stream>,
        server: &str,
    ) -> io::Result<Box<dyn Stream>> {
        let mut stream = Some(TokioIo::new(stream));
        let connector = tower::service_fn(move |_| {
            std::future::ready(stream.take().ok_or("the connection is in use"))
        });
        let mut socks = SocksV5::new(self.url.clone(), connector);
        if let Some(Credentials { user, password }) = &self.credentials {
            let [user, password] = [user, password].map(|bytes| String::from_utf8_lossy(bytes));
            socks = socks.with_auth(user.into(), password.into());
        }
        let server = server.parse().map_err(io::Error::other)?;
        Ok(socks.call(server).await.map_err(io::Error::other)?.into_inner())
    }

    fn speaks_http(&self) -> bool {
        matches!(self.url.scheme_str(), Some("http" | "https"))
    }

    fn failure(&self, cause: io::Error) -> io::Error {
        io::Error::other(ProxyError::Connection { proxy: self.to_string(), cause })
    }
}

impl Credentials {
    fn parse(text: &str) -> Self {
        let (user, password) = text.split_once(':').unwrap_or((text, ""));
        let [user, password] = [user, password].map(|part| percent_decode_str(part).collect());
        Self { user, password }
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.url.to_string().trim_end_matches('/'))
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

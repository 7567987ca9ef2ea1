//! Connects to one API server, and sends requests with the current credentials.
use crate::error::{ApiError, ConfigError};
use crate::exec::Credential;
use crate::kubeconfig::{self, Kubeconfig, ProxyChoice};
use crate::limits::API_TIMEOUT;
use crate::refusal;
use bytes::Bytes;
use http_body_util::Full;
use https::{Identity, Protocol, Proxy, Sender, Tls, Trust};
use hyper::body::Incoming;
use hyper::http::request::Builder;
use hyper::{Response, StatusCode, Uri};
use std::io;
use std::sync::Arc;

/// Opens connections to one API server, whose address and credentials it holds. Clones are cheap.
#[derive(Clone)]
pub struct ApiConnector {
    config: Arc<Kubeconfig>,
    url: Arc<ServerUrl>,
    tls: Option<Tls>,
    protocol: Protocol,
}

/// Sends one request at a time.
pub struct Connection {
    server: ApiConnector,
    sender: Sender,
    /// The certificate from a plug-in with which the connection was opened.
    certificate: Option<String>,
    /// The proxy at which the connection ends, if it is no tunnel.
    forwarder: Option<Arc<Proxy>>,
}

impl ApiConnector {
    /// Returns a connector for HTTP/1.1. It does not connect yet.
    ///
    /// # Errors
    /// If the URL, a certificate or the key is invalid.
    pub fn new(config: Kubeconfig) -> Result<Self, ConfigError> {
        let url = ServerUrl::parse(&config.server).ok_or(ConfigError::ServerUrl)?;
        let identity = config.certificate.as_deref().zip(config.key.as_deref());
        let identity = identity.map(|(certificate, key)| Identity { certificate, key });
        let tls = url.secure.then(|| tls(&config, identity)).transpose()?;
        Ok(Self { config: config.into(), url: url.into(), tls, protocol: Protocol::Http1 })
    }

    /// Uses HTTP/2, whose pings end a watch if the server dies.
    #[must_use]
    pub fn with_http2(self) -> Self {
        Self { protocol: Protocol::Http2Pinged { interval: API_TIMEOUT }, ..self }
    }

    /// Uses HTTP/2 without pings, whose answers would be late behind large responses on a slow
    /// link. The caller must notice a dead connection itself. `None` without TLS.
    #[must_use]
    pub fn multiplexed(&self) -> Option<Self> {
        self.url.secure.then(|| Self { protocol: Protocol::Http2, ..self.clone() })
    }

    /// Another server of the same cluster. `None` if `host:port` is invalid, or without TLS.
    #[must_use]
    pub fn at(&self, address: &str) -> Option<Self> {
        let url = ServerUrl { base: self.url.base.clone(), ..ServerUrl::parse(address)? };
        let config = Kubeconfig { server_name: None, ..(*self.config).clone() };
        self.url.secure.then(|| Self { config: config.into(), url: url.into(), ..self.clone() })
    }

    /// The server and the path to which the answer for `path` has redirected. As with client-go,
    /// that server gets the same credentials. `None` if `location` is invalid, or gives up TLS.
    #[must_use]
    pub fn redirected(&self, path: &str, location: &str) -> Option<(Self, String)> {
        let origin = self.origin();
        let asked = format!("{}{}", self.url.base, path.split('?').next()?);
        let location = location.split('#').next()?;
        let target = match location.as_bytes() {
            [b'/', b'/', ..] => format!("{}:{location}", origin.split(':').next()?),
            [b'/', ..] => format!("{origin}{location}"),
            [b'?', ..] => format!("{origin}{asked}{location}"),
            _ if location.split('?').next()?.contains("://") => location.to_owned(),
            _ => format!("{origin}{}/{location}", asked.rsplit_once('/')?.0),
        };
        let target: Uri = target.parse().ok()?;
        let server = format!("{}://{}", target.scheme_str()?, target.authority()?);
        let next = Self::new(Kubeconfig { server, ..(*self.config).clone() }).ok()?;
        let path = target.path_and_query()?.to_string();
        (next.url.secure || !self.url.secure).then_some((next, path))
    }

    /// `host:port`, with an IPv6 address in brackets.
    #[must_use]
    pub fn authority(&self) -> String {
        kubeconfig::authority(&self.url.host, self.url.port)
    }

    /// Whether the kubeconfig allows to ask for compressed responses.
    #[must_use]
    pub fn allows_compression(&self) -> bool {
        !self.config.is_compression_disabled
    }

    /// Waits until the credentials are renewed, if they have expired. A caller that limits the time
    /// of a request calls this first, because a login may take minutes.
    ///
    /// # Errors
    /// If the plug-in fails, or has failed shortly before.
    pub async fn await_credentials(&self) -> Result<(), ConfigError> {
        self.credential().await.map(drop)
    }

    /// Opens a connection. The caller limits the time.
    ///
    /// # Errors
    /// If the server or the proxy cannot be reached, or the credentials cannot be renewed.
    pub async fn connect(&self) -> Result<Connection, ApiError> {
        self.connect_as(&self.credential().await?).await
    }

    async fn credential(&self) -> Result<Credential, ConfigError> {
        match &self.config.renewal {
            Some(renewal) => renewal.current().await,
            None => Ok(Credential { token: self.config.token.clone(), ..Credential::default() }),
        }
    }

    async fn connect_as(&self, credential: &Credential) -> Result<Connection, ApiError> {
        let tls = match credential.identity() {
            Some(identity) if self.url.secure => Some(tls(&self.config, Some(identity))?),
            _ => self.tls.clone(),
        };
        // The box keeps the handshakes out of the future of every request.
        let opened = Box::pin(self.open(tls)).await;
        let (sender, forwarder) = opened.map_err(|source| self.unreachable(source))?;
        let certificate = credential.client_certificate_data.clone();
        Ok(Connection { server: self.clone(), sender, certificate, forwarder })
    }

    /// Also returns the proxy, if the connection ends there.
    async fn open(&self, tls: Option<Tls>) -> io::Result<(Sender, Option<Arc<Proxy>>)> {
        let origin = self.origin().parse().map_err(io::Error::other)?;
        let proxy = match &self.config.proxy {
            ProxyChoice::Direct => None,
            ProxyChoice::Environment => https::proxy_from_env(&origin),
            ProxyChoice::Url(proxy) => Some(proxy.clone()),
        };
        let is_http1 = matches!(self.protocol, Protocol::Http1);
        let (mut stream, forwarder) = match proxy {
            Some(proxy) if is_http1 && proxy.forwards(&origin) => {
                (proxy.dial().await?, Some(proxy.into()))
            }
            Some(proxy) => (proxy.tunnel(&origin).await?, None),
            None => (https::dial(&self.url.host, self.url.port, None).await?, None),
        };

        if let Some(mut tls) = tls {
            if !is_http1 {
                tls = tls.with_protocol("h2");
            }
            let name = self.config.server_name.as_ref().unwrap_or(&self.url.host);
            stream = Box::new(tls.connect(name, stream).await?);
        }
        let sender = https::connect(stream, self.protocol).await.map_err(io::Error::other)?;
        Ok((sender, forwarder))
    }

    fn unreachable(&self, source: io::Error) -> ApiError {
        ApiError::Unreachable { server: self.authority(), source }
    }

    fn origin(&self) -> String {
        let scheme = if self.url.secure { "https" } else { "http" };
        format!("{scheme}://{}", self.authority())
    }
}

impl Connection {
    /// Sends the method and the headers of `request` to `path`. The response may be an upgrade.
    ///
    /// # Errors
    /// If no response head arrives.
    pub async fn send(
        &mut self,
        request: Builder,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, ApiError> {
        let credential = self.server.credential().await?;
        // A server would keep judging the connection by its expired certificate.
        if credential.client_certificate_data != self.certificate {
            *self = self.server.connect_as(&credential).await?;
        }

        let server = &self.server;
        let path = format!("{}{path}", server.url.base);
        let is_http1 = matches!(self.sender, Sender::Http1(_));
        let needs_whole_url = !is_http1 || self.forwarder.is_some();
        let mut request = request.uri(if needs_whole_url { server.origin() + &path } else { path });
        if is_http1 {
            request = request.header("host", server.authority());
        }
        if let Some(token) = &credential.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let mut request = request.body(Full::new(body))?;
        if let Some(proxy) = &self.forwarder {
            proxy.authorize(request.headers_mut());
        }

        let response = self.sender.send(request).await;
        let mut response = response
            .map_err(|source| ApiError::NoResponse { server: server.authority(), source })?;
        if let Some(proxy) = &self.forwarder {
            proxy.check(response.status()).map_err(|source| server.unreachable(source))?;
        }
        if response.status() == StatusCode::UNAUTHORIZED
            && let Some(renewal) = &server.config.renewal
        {
            renewal.note_refusal(&credential);
        }
        if let Some(token) = &credential.token {
            refusal::note_token(&mut response, token);
        }
        Ok(response)
    }

    /// The same connection for a concurrent caller; `None` with HTTP/1.1.
    #[must_use]
    pub fn share(&self) -> Option<Self> {
        let sender = self.sender.share()?;
        Some(Self {
            server: self.server.clone(),
            sender,
            certificate: self.certificate.clone(),
            forwarder: None,
        })
    }

    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

fn tls(config: &Kubeconfig, identity: Option<Identity<'_>>) -> Result<Tls, ConfigError> {
    let trust = match &config.authority {
        _ if config.insecure => Trust::Anyone,
        Some(authority) => Trust::Authorities(authority),
        None => Trust::Machine,
    };
    Ok(Tls::new(trust, identity)?)
}

/// The parts of a kubeconfig's `server`.
struct ServerUrl {
    secure: bool,
    /// An IPv6 address has no brackets.
    host: String,
    port: u16,
    base: String,
}

impl ServerUrl {
    /// The default scheme is `https`.
    fn parse(server: &str) -> Option<Self> {
        let scheme = if server.contains("://") { "" } else { "https://" };
        let url: Uri = format!("{scheme}{server}").parse().ok()?;
        let (secure, default_port) = match url.scheme_str()? {
            "https" => (true, 443),
            "http" => (false, 80),
            _ => return None,
        };
        let host = url.host().filter(|host| !host.is_empty())?;
        // `Uri` does not tell an invalid port from a missing one.
        let port = if url.authority()?.as_str() == host { default_port } else { url.port_u16()? };
        let base = url.path().trim_end_matches('/').to_owned();
        Some(Self { secure, host: host.trim_matches(['[', ']']).to_owned(), port, base })
    }
}

#[cfg(test)]
mod tests {
    use super::ServerUrl;

    #[test]
    fn a_server_url_is_split_into_its_parts() {
        for (server, expected) in [
            ("https://a.test:6443/asof/7/", Some((true, "a.test", 6443, "/asof/7"))),
            ("https://[::1]", Some((true, "::1", 443, ""))),
            ("http://[::1]:8080", Some((false, "::1", 8080, ""))),
            ("a.test:6443", Some((true, "a.test", 6443, ""))),
            ("https://a.test:99999", None),
            ("https://:1", None),
            ("ftp://a.test", None),
        ] {
            let url = ServerUrl::parse(server);
            let parts = url.as_ref().map(|url| (url.secure, &*url.host, url.port, &*url.base));
            assert_eq!(parts, expected, "{server}");
        }
    }
}

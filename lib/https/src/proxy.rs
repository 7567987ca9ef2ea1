//! Tunnels through an HTTP proxy (`CONNECT`) or a SOCKS5 proxy (RFC 1928).
use crate::connection::{Stream, dial};
use crate::tls::Tls;
use hyper::Uri;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use std::io;
use std::net::IpAddr;
use tower::Service as _;

/// The address of a proxy, and its credentials.
#[derive(Clone, Debug)]
pub struct Proxy(Intercept);

impl Proxy {
    /// Returns `None` unless the scheme is `http`, `https` or `socks5`.
    #[must_use]
    pub fn parse(url: &str) -> Option<Self> {
        let any_server = Uri::from_static("https://server");
        let proxy = Matcher::builder().all(url).build_strict().ok()?.intercept(&any_server)?;
        if url.starts_with("socks4") { None } else { Some(Self(proxy)) }
    }

    /// The proxy for `server` by `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`. As in Go, loopback
    /// addresses have none, and neither `ALL_PROXY` nor a value that is no URL has an effect.
    #[must_use]
    pub fn from_env(server: &Uri) -> Option<Self> {
        let host = host(server);
        if host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) {
            return None;
        }
        let variable = |name: &str| {
            let values = [name.to_uppercase(), name.to_owned()].map(std::env::var);
            values.into_iter().flatten().find(|value| !value.is_empty()).unwrap_or_default()
        };
        let proxy = variable(&format!("{}_proxy", server.scheme_str()?));
        let matcher = Matcher::builder().all(proxy).no(variable("no_proxy")).build_lossy();
        matcher.intercept(server).map(Self)
    }

    /// Opens a tunnel to the host and port of `server`. The proxy resolves the name.
    ///
    /// # Errors
    /// If the proxy cannot be reached, or refuses.
    pub async fn tunnel(&self, server: Uri) -> io::Result<Box<dyn Stream>> {
        let url = self.0.uri().clone();
        let connector = tower::service_fn(dial_proxy);
        let opened = if matches!(url.scheme_str(), Some("http" | "https")) {
            let mut tunnel = Tunnel::new(url, connector);
            if let Some(header) = self.0.basic_auth() {
                tunnel = tunnel.with_auth(header.clone());
            }
            tunnel.call(server).await.map_err(io::Error::other)
        } else {
            let mut socks = SocksV5::new(url, connector);
            if let Some((user, password)) = self.0.raw_auth() {
                socks = socks.with_auth(user.into(), password.into());
            }
            socks.call(server).await.map_err(io::Error::other)
        };
        Ok(opened?.into_inner())
    }
}

async fn dial_proxy(url: Uri) -> io::Result<TokioIo<Box<dyn Stream>>> {
    let (default_port, tls) = match url.scheme_str() {
        Some("https") => (443, Some(Tls::machine())),
        Some("http") => (80, None),
        _ => (1080, None),
    };
    dial(host(&url), url.port_u16().unwrap_or(default_port), tls.as_ref()).await.map(TokioIo::new)
}

fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

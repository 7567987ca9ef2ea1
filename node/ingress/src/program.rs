//! Puts the program `rutter ingress` together from its pod's environment.
use super::api_client::InClusterApi;
use super::config::ListenAddresses;
use super::embedded::EmbeddedProxy;
use super::external::{ExternalProxy, HAPROXY, NGINX};
use super::limits::CONNECTIONS_MAX;
use super::store::SavedConfigFiles;
use super::{IngressProxy, ProxyError, sync};
use api::kinds::networking::ingress::route_table::{
    HTTP_PORT, HTTPS_PORT, IPV6_VARIABLE, KEYS_DIR, STATE_DIR,
};
use futures::future::{BoxFuture, Either, select};
use model::ip_family::IpFamily;
use model::reserved_names::{API_SERVERS_VARIABLE, mount_variable};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

/// The names of the proxies, as in the ConfigMap `kube-system/parts`.
pub const PROXIES: [&str; 3] = ["builtin", "haproxy", "nginx"];
/// How long the proxy accepts connections after SIGTERM, while nodes remove its pod from the
/// Service.
const STOP_DELAY: Duration = Duration::from_secs(2);
/// The wait for requests in flight. It ends within the pod's grace period of 30 seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(25);

/// Creates one of [`PROXIES`]. It may write files below `dir`.
///
/// # Errors
/// If the name is unknown, the program is not installed, or `dir` is not writable.
pub fn open_proxy(
    name: &str,
    listen: ListenAddresses,
    dir: &Path,
) -> Result<Box<dyn IngressProxy>, ProxyError> {
    Ok(match name {
        "builtin" => Box::new(EmbeddedProxy::new(listen)?),
        "haproxy" | "nginx" if listen.http.is_ipv6() => {
            return Err(ProxyError::NoIpv6(name.to_owned()));
        }
        "haproxy" => Box::new(ExternalProxy::new(&HAPROXY, listen, dir)?),
        "nginx" => Box::new(ExternalProxy::new(&NGINX, listen, dir)?),
        _ => return Err(ProxyError::UnknownProxy(name.to_owned())),
    })
}

/// Serves with the proxy `name` until `stopped` completes, and then lets the requests in flight
/// end.
///
/// # Errors
/// If the process is not in a pod, or the proxy cannot be created or exits.
pub fn run<'a>(name: &'a str, stopped: BoxFuture<'a, ()>) -> BoxFuture<'a, Result<(), ProxyError>> {
    Box::pin(async move {
        let servers = api_servers().ok_or(ProxyError::NotInPod)?;
        let api = InClusterApi {
            servers,
            next: 0.into(),
            credentials: mounted(client::SERVICE_ACCOUNT_DIR),
        };
        let state = mounted(STATE_DIR);
        // During an upgrade, the leader may not have added this volume to the Deployment yet.
        let dir = if mounted(KEYS_DIR).is_dir() { mounted(KEYS_DIR) } else { state.clone() };
        let has_ipv6 = std::env::var_os(IPV6_VARIABLE).is_some();
        let any = if has_ipv6 { IpFamily::Ipv6 } else { IpFamily::Ipv4 }.unspecified();
        let listen = ListenAddresses {
            http: (any, HTTP_PORT).into(),
            https: (any, HTTPS_PORT).into(),
            connections_max: CONNECTIONS_MAX,
        };
        let proxy = open_proxy(name, listen, &dir)?;
        let store = SavedConfigFiles::new(&dir, &state);
        let delayed = async {
            stopped.await;
            rt::sleep(STOP_DELAY).await;
        };
        let cluster_ips = std::env::var_os(API_SERVERS_VARIABLE).is_none();
        let serving =
            select(Box::pin(sync::run(&api, &*proxy, &store, cluster_ips)), Box::pin(delayed));
        if let Either::Right((reason, _)) = select(pin!(serving), proxy.exited()).await {
            return Err(reason);
        }
        if rt::timeout(STOP_TIMEOUT, proxy.stop()).await.is_none() {
            tracing::warn!("some connections did not end in time and are closed");
        }
        Ok(())
    })
}

/// Returns the directory of a volume, also on a node that runs containers as plain processes.
fn mounted(target: &str) -> PathBuf {
    std::env::var_os(mount_variable(target)).map_or_else(|| target.into(), PathBuf::from)
}

fn api_servers() -> Option<Vec<String>> {
    Some(match std::env::var(API_SERVERS_VARIABLE) {
        Ok(servers) if !servers.is_empty() => servers.split(',').map(str::to_owned).collect(),
        _ => vec![client::service_address()?],
    })
}

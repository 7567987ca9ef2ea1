//! HAProxy 2.6 as the ingress proxy. Its master process passes the listening sockets to each new
//! worker.
use super::render::{DOT_SEGMENT, ProxyProgram, RenderInput, UNAVAILABLE, VERSION_HOST};
use crate::config::ListenAddresses;
use crate::limits::{
    ATTEMPTS_MAX, CONNECT_TIMEOUT, CONNECTIONS_MAX, HEAD_BYTES_MAX, IDLE_TIMEOUT,
    OLD_PROCESS_TIMEOUT, SILENCE_TIMEOUT,
};
use nix::sys::signal::Signal;
use std::net::SocketAddr;

pub const HAPROXY: ProxyProgram = ProxyProgram {
    name: "haproxy",
    check: &["-c", "-f"],
    error_tag: "[ALERT]",
    run: &["-W", "-db", "-q", "-f"],
    reload: Signal::SIGUSR2,
    stop: Signal::SIGUSR1,
    render,
};

fn render(input: &RenderInput<'_>) -> (String, Vec<(String, String)>) {
    let mut text = frontend(input);
    for (name, backend) in &input.backends {
        text += &format!(
            "backend {name}\n  http-request disable-l7-retry unless METH_GET || METH_OPTIONS\n"
        );
        let protocol = if backend.http2 { " proto h2" } else { "" };
        text.extend(
            backend
                .cluster_address
                .map(|service| retry_through(service, name, &backend.endpoints, protocol)),
        );
        for (number, endpoint) in backend.endpoints.iter().enumerate() {
            text += &format!("  server e{number} {endpoint}{protocol}\n");
        }
    }
    let routes =
        input.routes.iter().map(|(pattern, backend)| format!("{pattern} {backend}\n")).collect();
    // The first certificate is the default. Its filter keeps HAProxy from choosing it by the names
    // that it contains.
    let mut certificates = format!("{} !*\n", input.default_certificate);
    certificates.extend(input.tls.iter().map(|(host, file)| format!("{file} {host}\n")));
    let version = input.version;
    (
        text,
        vec![
            (format!("{version}/routes"), routes),
            (format!("{version}/certificates"), certificates),
        ],
    )
}

/// Sends retries alternately to the cluster IP and to another endpoint. A `backup` server would
/// need health checks.
///
/// `use-server` applies only to the first attempt. After that, `balance first` takes the first
/// server that has not just failed. The address 0.0.0.0 stands for the destination that `set-dst`
/// chose.
fn retry_through(
    service: SocketAddr,
    backend: &str,
    endpoints: &[SocketAddr],
    protocol: &str,
) -> String {
    let count = endpoints.len();
    let (first, last) = (endpoints[0], endpoints[count - 1]);
    format!(
        "  http-request set-var(txn.turn) \
         var(proc.{backend},0),add(1),mod({count}),set-var(proc.{backend})
  http-request set-var(txn.other) var(txn.turn),bool,iif({first},{last})
  http-request set-dst var(txn.other),field(1,:)
  http-request set-dst-port var(txn.other),field(2,:)
  use-server e%[var(txn.turn)] if TRUE
  balance first
  server service {service}{protocol}
  server other 0.0.0.0{protocol}
"
    )
}

fn frontend(
    RenderInput { listen: ListenAddresses { http, https }, version, .. }: &RenderInput<'_>,
) -> String {
    let [connect, idle, silence, old] =
        [CONNECT_TIMEOUT, IDLE_TIMEOUT, SILENCE_TIMEOUT, OLD_PROCESS_TIMEOUT]
            .map(|time| time.as_secs());
    let retries = ATTEMPTS_MAX - 1;
    format!(
        "global
  maxconn {CONNECTIONS_MAX}
  no strict-limits
  tune.bufsize {HEAD_BYTES_MAX}
  hard-stop-after {old}s
  ssl-default-bind-options ssl-min-ver TLSv1.2
defaults
  mode http
  balance roundrobin
  timeout connect {connect}s
  timeout http-request {idle}s
  timeout client {silence}s
  timeout server {silence}s
  retries {retries}
  retry-on conn-failure empty-response
  option redispatch 1
  option idle-close-on-response
frontend ingress
  bind {http}
  bind {https} ssl crt-list {version}/certificates alpn h2,http/1.1
  http-request return content-type text/plain string {version} if {{ req.fhdr(host) -m str \
         {VERSION_HOST} }}
  http-request return status 400 if {{ path_reg -i '{DOT_SEGMENT}' }} || {{ req.fhdr(host) -m sub \
         / }}
  http-request del-header upgrade unless {{ req.fhdr(upgrade) -i -m str websocket }} {{ \
         req.fhdr_cnt(upgrade) eq 1 }}
  http-request del-header forwarded
  http-request set-header x-forwarded-for %[src]
  http-request set-header x-real-ip %[src]
  http-request set-header x-forwarded-host %[req.fhdr(host)]
  http-request set-header x-forwarded-proto %[ssl_fc,iif(https,http)]
  http-request set-var(txn.path) path
  use_backend %[req.fhdr(host),field(1,:),lower,concat(,txn.path),map_reg({version}/routes)]
  default_backend unknown
backend unknown
  http-request return status 404
backend {UNAVAILABLE}
  http-request return status 503
"
    )
}

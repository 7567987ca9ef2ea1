//! HAProxy 2.6 as the ingress proxy. Its master process passes the listening sockets to each new
//! worker.
//!
//! After a reload, each open connection gets one more response with the old configuration, and is
//! then closed. An address gets 429 beyond 4,096 requests in flight. When three quarters of the
//! connections are in use, an address with more than 128 is refused.
use super::render::{
    AMBIGUOUS_TARGET, ANY_FALLBACK, LENIENT_PATH, ProxyProgram, RenderInput, UNAVAILABLE,
    VALID_HOST, VERSION_HOST,
};
use crate::config::ListenAddresses;
use crate::forwarded;
use crate::limits::{
    ATTEMPTS_MAX, CONNECT_TIMEOUT, HEAD_BYTES_MAX, IDLE_TIMEOUT, OLD_PROCESS_TIMEOUT,
    SILENCE_TIMEOUT,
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

/// When three quarters of the connections are in use, an address may have this fraction of all.
const SHARES: u32 = 64;

fn render(input: &RenderInput<'_>) -> (String, Vec<(String, String)>) {
    let mut text = settings(input) + &routing(input) + &headers();
    text += &format!(
        "backend unknown\n  http-request return status 404\n\
         backend {UNAVAILABLE}\n  http-request return status 503\n\
         backend requests\n  stick-table type ip size 100k expire 10s store conn_cur\n"
    );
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
    (text, files(input))
}

/// A route's value is its backend, its address ranges and its redirect, separated by colons.
fn files(input: &RenderInput<'_>) -> Vec<(String, String)> {
    let mut strict = String::new();
    let mut lenient = String::new();
    for route in &input.routes {
        let ranges = route.ranges.as_deref().unwrap_or("all");
        let scheme = if route.redirect { "https" } else { "any" };
        strict += &format!("{} {}:{ranges}:{scheme}\n", route.strict, route.backend);
        lenient += &format!("{} {}:{ranges}:{scheme}\n", route.lenient, route.backend);
    }
    let fallbacks = input.fallbacks.iter().map(|(host, code)| format!("{host} {code}\n")).collect();
    // The first certificate is the default. Its filter keeps HAProxy from choosing it by the names
    // that it contains.
    let mut certificates = format!("{} !*\n", input.default_certificate);
    certificates.extend(input.tls.iter().map(|(host, file)| format!("{file} {host}\n")));

    let path = |name: &str| format!("{}/{name}", input.version);
    let mut files = vec![
        (path("strict"), strict),
        (path("lenient"), lenient),
        (path("fallbacks"), fallbacks),
        (path("certificates"), certificates),
    ];
    for (name, ranges) in &input.ranges {
        for (sort, list) in [("allowed", &ranges.allowed), ("denied", &ranges.denied)] {
            let lines = list.iter().map(|range| format!("{range}\n")).collect();
            files.push((path(&format!("{name}.{sort}")), lines));
        }
    }
    files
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
    let first = endpoints[0];
    let last = endpoints[count - 1];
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

/// Ends inside the frontend. HAProxy cannot close one client's connection to admit another, so it
/// keeps some connections for the addresses that have few.
fn settings(RenderInput { listen, version, .. }: &RenderInput<'_>) -> String {
    let ListenAddresses { http, https, connections_max } = listen;
    let crowded = connections_max / 4 * 3;
    let share = connections_max / SHARES;
    let requests_max = connections_max / 2;
    let [connect, idle, silence, old] =
        [CONNECT_TIMEOUT, IDLE_TIMEOUT, SILENCE_TIMEOUT, OLD_PROCESS_TIMEOUT]
            .map(|time| time.as_secs());
    let retries = ATTEMPTS_MAX - 1;
    format!(
        "global
  maxconn {connections_max}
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
  stick-table type ip size 100k expire 10s store conn_cur
  tcp-request connection track-sc0 src
  tcp-request connection reject if {{ fe_conn gt {crowded} }} {{ sc0_conn_cur gt {share} }}
  http-request return content-type text/plain string {version} if {{ req.fhdr(host) -m str \
         {VERSION_HOST} }}
  http-request track-sc1 src table requests
  http-request return status 429 if {{ sc1_conn_cur gt {requests_max} }}
"
    )
}

fn routing(RenderInput { version, ranges, .. }: &RenderInput<'_>) -> String {
    let mut text = format!(
        "  http-request return status 400 if {{ path_reg -i '{AMBIGUOUS_TARGET}' }}
  http-request return status 400 unless {{ req.fhdr(host) -m reg -i '{VALID_HOST}' }}
  http-request set-var(txn.host) 'req.fhdr(host),lower,regsub(\"[.]?(:[0-9]+)?$\",)'
  http-request set-var(txn.path) path,url_dec
  http-request set-var(txn.fallback) var(txn.host),map_reg({version}/fallbacks,{ANY_FALLBACK})
  http-request set-var(txn.key) var(txn.fallback),concat(,txn.host),concat(,txn.path)
  http-request set-var(txn.route) var(txn.key),map_reg({version}/strict,unknown)
  http-request set-var(txn.lenient) var(txn.key),map_reg({version}/lenient,unknown) \
         if {{ var(txn.path) -m reg '{LENIENT_PATH}' }}
  http-request return status 400 \
         if {{ var(txn.lenient) -m found }} !{{ var(txn.lenient),strcmp(txn.route) eq 0 }}
  http-request redirect code 308 location https://%[var(txn.host)]%[pathq] \
         if !{{ ssl_fc }} {{ var(txn.route) -m end :https }}
"
    );
    for (name, _) in ranges {
        let refuse =
            format!("http-request return status 403 if {{ var(txn.route) -m sub :{name}: }}");
        text += &format!("  {refuse} !{{ src -f {version}/{name}.allowed }}\n");
        text += &format!("  {refuse} {{ src -f {version}/{name}.denied }}\n");
    }
    text
}

/// Ends the frontend. A server behind the endpoint would drop the headers that `Connection` names.
fn headers() -> String {
    let reserved = forwarded::pattern();
    format!(
        "  http-request del-header upgrade unless {{ req.fhdr(upgrade) -i -m str websocket }} \
         {{ req.fhdr_cnt(upgrade) eq 1 }}
  http-request del-header connection
  http-request set-header connection upgrade if {{ req.fhdr(upgrade) -m found }}
  http-request del-header '{reserved}' -m reg
  http-request set-header x-forwarded-for %[src]
  http-request set-header x-real-ip %[src]
  http-request set-header x-forwarded-host %[req.fhdr(host)]
  http-request set-header x-forwarded-port %[ssl_fc,iif(443,80)]
  http-request set-header x-forwarded-port %[req.fhdr(host),field(-1,:)] \
         if {{ req.fhdr(host) -m reg ':[0-9]+$' }}
  http-request set-header x-forwarded-proto %[ssl_fc,iif(https,http)]
  http-request set-header x-forwarded-scheme %[ssl_fc,iif(https,http)]
  http-request set-header x-scheme %[ssl_fc,iif(https,http)]
  use_backend %[var(txn.route),field(1,:)]
  default_backend unknown
"
    )
}

//! NGINX 1.22 as the ingress proxy. A reload closes idle connections, but no new connection fails.
//!
//! A client that is just reusing an idle connection then sees an error. An address gets 429 beyond
//! 2,048 requests in flight. NGINX applies the limit on connections to each worker, including those
//! to endpoints, and has two buffers of the size of a request's head.
use super::render::{
    AMBIGUOUS_TARGET, ANY_FALLBACK, LENIENT_PATH, ProxyProgram, RenderInput, UNAVAILABLE,
    VALID_HOST, VERSION_HOST, host_pattern,
};
use crate::config::{BackendEndpoints, ListenAddresses};
use crate::forwarded;
use crate::limits::{
    ATTEMPTS_MAX, CONNECT_TIMEOUT, CONNECTIONS_MAX, HEAD_BYTES_MAX, IDLE_CONNECTIONS_MAX,
    IDLE_TIMEOUT, NGINX_HEAD_TIMEOUT, OLD_PROCESS_TIMEOUT, SILENCE_TIMEOUT,
};
use api::kinds::networking::ingress::route_table::AddressRange;
use nix::sys::signal::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

pub const NGINX: ProxyProgram = ProxyProgram {
    name: "nginx",
    check: &["-t", "-e", "stderr", "-p", ".", "-c"],
    error_tag: "[emerg]",
    run: &["-e", "stderr", "-p", ".", "-c"],
    reload: Signal::SIGHUP,
    stop: Signal::SIGQUIT,
    render,
};

/// Requests on one connection. NGINX's default of 1,000 would make busy clients repeat their TLS
/// handshakes.
const KEEPALIVE_REQUESTS: u32 = 100_000;
/// `split_clients` divides requests into hundredths of a percent.
const SHARES: usize = 10_000;
/// The headers that the proxy sets, with their values.
const FORWARDED: [(&str, &str); 7] = [
    ("x-forwarded-for", "$remote_addr"),
    ("x-forwarded-host", "$http_host"),
    ("x-forwarded-port", "$forwarded_port"),
    ("x-forwarded-proto", "$scheme"),
    ("x-forwarded-scheme", "$scheme"),
    ("x-real-ip", "$remote_addr"),
    ("x-scheme", "$scheme"),
];
/// NGINX cannot remove headers by a prefix, so these are the ends of the other `X-Forwarded-`
/// headers that programs are known to read. It drops every name with unusual punctuation.
const FORWARDED_ENDS: &str = "access-token by client-cert context email groups https method path \
    pathbase preferred-username prefix protocol query server ssl tls-client-cert \
    tls-client-cert-info uri url user";

fn render(input: &RenderInput<'_>) -> (String, Vec<(String, String)>) {
    let RenderInput { listen: ListenAddresses { http, https, connections_max }, version, .. } =
        input;
    let mut text = settings(*connections_max) + &forwarding("proxy") + &forwarding("grpc");
    let mut divided = BTreeSet::new();
    for (name, backend) in &input.backends {
        if backend.cluster_address.is_some()
            && (ATTEMPTS_MAX..=SHARES).contains(&backend.endpoints.len())
        {
            divided.insert(name.as_str());
            text += &divided_upstreams(name, backend);
        } else {
            text += &upstream(name, &backend.endpoints, backend.cluster_address);
        }
    }
    text += &routing(input, &divided);
    let options = format!("default_server reuseport backlog={CONNECTIONS_MAX}");
    text += &server(
        &format!("listen {http} {options};\n  listen {https} ssl http2 {options};"),
        &input.default_certificate,
    );
    // The first pattern that matches wins, and wildcards sort before names.
    for (host, file) in input.tls.iter().rev() {
        text +=
            &server(&format!("listen {https};\n  server_name '~^{}$';", host_pattern(host)), file);
    }
    text += &format!(
        "server {{ listen {http}; server_name {VERSION_HOST}; return 200 {version}; }}\n}}\n"
    );
    (text, Vec::new())
}

/// Defines `$route`, which is the backend followed by `:deny` and `:redirect` where these apply,
/// and the variables that `server` checks.
fn routing(input: &RenderInput<'_>, divided: &BTreeSet<&str>) -> String {
    let mut text = String::new();
    for (name, ranges) in &input.ranges {
        let allowed = String::from_iter(ranges.allowed.iter().map(|one| format!("  {one} '';\n")));
        let denied = String::from_iter(ranges.denied.iter().map(|one| format!("  {one} :deny;\n")));
        // NGINX would warn of a second value for all addresses.
        let default =
            if ranges.allowed.contains(&AddressRange::ALL) { "" } else { "default :deny;" };
        text += &format!("geo ${name}_allowed {{ {default}\n{allowed}}}\n");
        text += &format!("geo ${name}_denied {{\n{denied}}}\n");
    }

    let mut strict = String::new();
    let mut lenient = String::new();
    for route in &input.routes {
        let mut value = route.backend.clone();
        if divided.contains(&*value) {
            value = format!("${{{value}}}");
        }
        value.extend(
            route.ranges.as_ref().map(|name| format!("${{{name}_allowed}}${{{name}_denied}}")),
        );
        value.extend(route.redirect.then_some("${redirect}"));
        strict += &format!("  '~{}' '{value}';\n", route.strict);
        lenient += &format!("  '~{}' '{value}';\n", route.lenient);
    }
    let fallbacks = input.fallbacks.iter().map(|(host, code)| format!("  '~{host}' {code};\n"));
    let fallbacks = String::from_iter(fallbacks);
    // `$host` comes from the request line if that has a URL, and endpoints get the header.
    text + &format!(
        r"map $scheme $redirect {{ http :redirect; }}
map $host $fallback {{
  default {ANY_FALLBACK};
{fallbacks}}}
map $fallback$host$uri $route {{
{strict}}}
map $fallback$host$uri $lenient_route {{
{lenient}}}
map $uri $other_route {{ '~{LENIENT_PATH}' $lenient_route; default $route; }}
map $route $backend {{ '~^([^:]+)' $1; }}
map $host/$http_host $same_host {{ '~*^([^/]+)/\1[.]?(:[0-9]+)?$' yes; }}
"
    )
}

/// The cluster IP gets the attempts that remain after all endpoints have failed.
fn upstream(name: &str, endpoints: &[SocketAddr], service: Option<SocketAddr>) -> String {
    let mut text = format!("upstream {name} {{\n");
    text.extend(endpoints.iter().map(|endpoint| format!("  server {endpoint} max_fails=0;\n")));
    let remaining = ATTEMPTS_MAX.saturating_sub(endpoints.len());
    text.extend(
        service
            .map(|service| format!("  server {service} max_fails=0 backup;\n").repeat(remaining)),
    );
    text + &format!(
        "  keepalive {IDLE_CONNECTIONS_MAX};\n  keepalive_requests {KEEPALIVE_REQUESTS};\n}}\n"
    )
}

/// Divides the endpoints into groups of two or three, so that an attempt remains for the cluster
/// IP. The variable with the backend's name chooses a group for each request.
fn divided_upstreams(
    name: &str,
    BackendEndpoints { endpoints, cluster_address, .. }: &BackendEndpoints,
) -> String {
    let count = endpoints.len();
    let groups = endpoints.len() / 2;
    let mut upstreams = String::new();
    let mut choices = String::new();
    for group in 0..groups {
        let start = group * count / groups;
        let end = (group + 1) * count / groups;
        upstreams +=
            &upstream(&format!("{name}_{group}"), &endpoints[start..end], *cluster_address);
        let share = end * SHARES / count - start * SHARES / count;
        let share =
            if end == count { "*".into() } else { format!("{}.{:02}%", share / 100, share % 100) };
        choices += &format!("  {share} {name}_{group};\n");
    }
    format!("{upstreams}split_clients $connection.$connection_requests ${name} {{\n{choices}}}\n")
}

/// Ends inside the block `http`.
fn settings(connections_max: u32) -> String {
    // A request also needs a connection to its endpoint, so one address gets half of them.
    let requests_max = connections_max / 4;
    let [head, idle, silence, old] =
        [NGINX_HEAD_TIMEOUT, IDLE_TIMEOUT, SILENCE_TIMEOUT, OLD_PROCESS_TIMEOUT]
            .map(|time| time.as_secs());
    let modules = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = modules.map(|module| format!("{module}_temp_path temporary;")).join("\n");
    format!(
        "daemon off;
pid nginx.pid;
error_log stderr;
pcre_jit on;
worker_processes auto;
worker_shutdown_timeout {old}s;
events {{ worker_connections {connections_max}; }}
http {{
{temporary}
access_log off;
server_tokens off;
server_names_hash_bucket_size 128;
variables_hash_bucket_size 512;
ssl_protocols TLSv1.2 TLSv1.3;
large_client_header_buffers 2 {HEAD_BYTES_MAX};
client_max_body_size 0;
client_header_timeout {head}s;
limit_conn_zone $binary_remote_addr zone=clients:4m;
limit_conn clients {requests_max};
limit_conn_status 429;
limit_conn_log_level info;
client_body_timeout {silence}s;
send_timeout {silence}s;
keepalive_timeout {idle}s;
keepalive_requests {KEEPALIVE_REQUESTS};
map $http_upgrade $websocket {{ websocket websocket; }}
map $http_upgrade $upgrade {{ websocket upgrade; }}
map $scheme:$http_host $forwarded_port {{ '~:([0-9]+)$' $1; ~^https: 443; default 80; }}
proxy_headers_hash_max_size 1024;
proxy_headers_hash_bucket_size 128;
proxy_http_version 1.1;
proxy_buffering off;
proxy_buffers 4 {HEAD_BYTES_MAX};
proxy_request_buffering off;
proxy_set_header Upgrade $websocket;
proxy_set_header Connection $upgrade;
"
    )
}

/// The settings that the modules `proxy` and `grpc` share.
fn forwarding(module: &str) -> String {
    let [connect, silence] = [CONNECT_TIMEOUT, SILENCE_TIMEOUT].map(|time| time.as_secs());
    let mut text = format!(
        "{module}_connect_timeout {connect}s;
{module}_read_timeout {silence}s;
{module}_send_timeout {silence}s;
{module}_buffer_size {HEAD_BYTES_MAX};
{module}_next_upstream_tries {ATTEMPTS_MAX};
{module}_set_header Host $http_host;
"
    );
    let ends = FORWARDED_ENDS.split(' ').map(|end| format!("{}{end}", forwarded::PREFIX));
    let mut headers = BTreeMap::from_iter(ends.map(|name| (name, "''")));
    headers.extend(forwarded::NAMES.map(|name| (name.to_owned(), "''")));
    headers.extend(FORWARDED.map(|(name, value)| (name.to_owned(), value)));
    for (name, value) in headers {
        text += &format!("{module}_set_header {name} {value};\n");
    }
    text
}

/// Servers differ only in their certificates. All use the same routes.
fn server(selection: &str, certificate: &str) -> String {
    format!(
        "server {{
  {selection}
  ssl_certificate {certificate};
  ssl_certificate_key {certificate}.key;
  location / {{
    if ($request_uri ~* '{AMBIGUOUS_TARGET}') {{ return 400; }}
    if ($http_host !~* '{VALID_HOST}') {{ return 400; }}
    if ($same_host = '') {{ return 400; }}
    if ($route != $other_route) {{ return 400; }}
    if ($route = '') {{ return 404; }}
    if ($route ~ :redirect) {{ return 308 https://$host$request_uri; }}
    if ($route ~ :deny) {{ return 403; }}
    if ($backend = {UNAVAILABLE}) {{ return 503; }}
    if ($backend ~ ^h2) {{ grpc_pass grpc://$backend; }}
    proxy_pass http://$backend;
  }}
}}
"
    )
}

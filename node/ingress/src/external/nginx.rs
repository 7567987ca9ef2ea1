//! NGINX 1.22 as the ingress proxy. A reload closes idle connections, but no new connection fails.
use super::render::{
    DOT_SEGMENT, ProxyProgram, RenderInput, UNAVAILABLE, VERSION_HOST, host_pattern,
};
use crate::config::{BackendEndpoints, ListenAddresses};
use crate::limits::{
    ATTEMPTS_MAX, CONNECT_TIMEOUT, CONNECTIONS_MAX, HEAD_BYTES_MAX, IDLE_CONNECTIONS_MAX,
    IDLE_TIMEOUT, OLD_PROCESS_TIMEOUT, SILENCE_TIMEOUT,
};
use nix::sys::signal::Signal;
use std::collections::BTreeSet;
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

fn render(input: &RenderInput<'_>) -> (String, Vec<(String, String)>) {
    let RenderInput { listen: ListenAddresses { http, https }, version, .. } = input;
    let mut text = settings() + &forwarding("proxy") + &forwarding("grpc");
    let mut divided = BTreeSet::new();
    for (name, backend) in &input.backends {
        if backend.cluster_address.is_some()
            && (ATTEMPTS_MAX..=SHARES).contains(&backend.endpoints.len())
        {
            divided.insert(name);
            text += &divided_upstreams(name, backend);
        } else {
            text += &upstream(name, &backend.endpoints, backend.cluster_address);
        }
    }
    text += "map $host$request_uri $backend {\n";
    for (pattern, backend) in &input.routes {
        text += &format!(
            "  '~{pattern}' {}{backend};\n",
            if divided.contains(backend) { "$" } else { "" }
        );
    }
    text += "}\n";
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
    let (count, groups) = (endpoints.len(), endpoints.len() / 2);
    let (mut upstreams, mut choices) = (String::new(), String::new());
    for group in 0..groups {
        let (start, end) = (group * count / groups, (group + 1) * count / groups);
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
fn settings() -> String {
    let [idle, silence, old] =
        [IDLE_TIMEOUT, SILENCE_TIMEOUT, OLD_PROCESS_TIMEOUT].map(|time| time.as_secs());
    let modules = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = modules.map(|module| format!("{module}_temp_path temporary;")).join("\n");
    format!(
        "daemon off;
pid nginx.pid;
error_log stderr;
pcre_jit on;
worker_processes auto;
worker_shutdown_timeout {old}s;
events {{ worker_connections {CONNECTIONS_MAX}; }}
http {{
{temporary}
access_log off;
server_tokens off;
server_names_hash_bucket_size 128;
variables_hash_bucket_size 512;
ssl_protocols TLSv1.2 TLSv1.3;
large_client_header_buffers 2 {HEAD_BYTES_MAX};
client_max_body_size 0;
client_header_timeout {idle}s;
client_body_timeout {silence}s;
send_timeout {silence}s;
keepalive_timeout {idle}s;
keepalive_requests {KEEPALIVE_REQUESTS};
map $http_upgrade $websocket {{ websocket websocket; }}
map $http_upgrade $upgrade {{ websocket upgrade; }}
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
    format!(
        "{module}_connect_timeout {connect}s;
{module}_read_timeout {silence}s;
{module}_send_timeout {silence}s;
{module}_buffer_size {HEAD_BYTES_MAX};
{module}_next_upstream_tries {ATTEMPTS_MAX};
{module}_set_header Host $http_host;
{module}_set_header Forwarded '';
{module}_set_header X-Forwarded-For $remote_addr;
{module}_set_header X-Real-IP $remote_addr;
{module}_set_header X-Forwarded-Host $http_host;
{module}_set_header X-Forwarded-Proto $scheme;
"
    )
}

/// Servers differ only in their certificates. All use the same routes.
fn server(selection: &str, certificate: &str) -> String {
    format!(
        "server {{
  {selection}
  ssl_certificate {certificate};
  ssl_certificate_key {certificate}.key;
  location / {{
    if ($request_uri ~* '{DOT_SEGMENT}') {{ return 400; }}
    if ($backend = '') {{ return 404; }}
    if ($backend = {UNAVAILABLE}) {{ return 503; }}
    if ($backend ~ ^h2) {{ grpc_pass grpc://$backend; }}
    proxy_pass http://$backend;
  }}
}}
"
    )
}

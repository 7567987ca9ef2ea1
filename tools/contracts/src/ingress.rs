//! The contract of `IngressProxy`. It runs on the embedded proxy, HAProxy, NGINX and the simulated
//! proxy.
use api::kinds::networking::ingress::route_table::{
    AddressRange, AddressRanges, Fallback, PathRoute, RestrictedBackend,
};
use futures::future::{join, join_all};
use node_ingress::IngressProxy;
use node_ingress::certificate::TlsCertificate;
use node_ingress::config::{BackendEndpoints, ProxyConfig};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

const CLIENTS: usize = 4;
const CHANGES: usize = 6;
/// Would add directives to both configuration formats if it were not escaped.
const HOSTILE: &str = "/x' h1_0; default h1_0; '\" #{$host}%[src]\\\n. h1_0\n";

/// A proxy with clients and endpoints.
pub trait IngressFixture {
    fn proxy(&self) -> &dyn IngressProxy;
    fn endpoints(&self) -> [SocketAddr; 3];
    /// Returns the endpoint that answered a request of this client, or the status code. Panics if a
    /// connection fails. All clients have the address 127.0.0.1, and those with odd numbers use
    /// TLS.
    async fn get(&self, client: usize, host: &str, target: &str) -> Result<SocketAddr, u16>;
    /// Whether a new TLS connection for `host` gets this certificate.
    async fn presents(&self, host: &str, certificate: &TlsCertificate) -> bool;
    /// Waits until no process accepts connections with the previous configuration.
    async fn settle(&self) {}
}

pub async fn check(fixture: &impl IngressFixture) {
    let certificates =
        ["a", "b", "c"].map(|name| TlsCertificate::self_signed(name).expect("a certificate"));
    check_routes(fixture).await;
    check_ambiguous_requests(fixture).await;
    check_guards_and_fallbacks(fixture, &certificates).await;
    check_certificates(fixture, &certificates).await;
    check_changes_under_load(fixture, &certificates).await;
}

pub fn add_route(
    config: &mut ProxyConfig,
    host: &str,
    path: &str,
    exact: bool,
    endpoints: &[SocketAddr],
) {
    let backend = format!("{host}{path}{}", if exact { "=" } else { "" });
    if !endpoints.is_empty() {
        config.backends.insert(
            backend.clone(),
            BackendEndpoints { endpoints: endpoints.to_vec(), http2: false, cluster_address: None },
        );
    }
    config.routes.entry(host.into()).or_default().push(PathRoute {
        path: path.into(),
        exact,
        backend,
        ..PathRoute::default()
    });
}

pub fn add_certificate(config: &mut ProxyConfig, host: &str, certificate: &TlsCertificate) {
    config.tls.insert(host.into(), format!("../{host}"));
    config.certificates.insert(format!("../{host}"), certificate.clone());
}

pub async fn apply(fixture: &impl IngressFixture, config: &ProxyConfig) {
    fixture.proxy().apply(config).await.expect("the configuration is valid");
    fixture.settle().await;
}

async fn check_routes(fixture: &impl IngressFixture) {
    let [a, b, c] = fixture.endpoints();
    let mut config = ProxyConfig::default();
    let long = format!("/{}", "-".repeat(511));
    let deep = "/-".repeat(256);
    for path in [HOSTILE, "/(.*)$';", "/caf%C3%A9", "/api", &long, &deep] {
        add_route(&mut config, "web.test", path, true, &[a]);
    }
    add_route(&mut config, HOSTILE, "", false, &[a]);
    add_route(&mut config, "web.test", "/api/down", false, &[]);
    add_route(&mut config, "web.test", "/api", false, &[b]);
    add_route(&mut config, "*.test", "/wild", false, &[c]);
    add_route(&mut config, "*.test", "/api", false, &[c]);
    add_route(&mut config, "", "/any", false, &[a]);
    add_route(&mut config, "all.example", "", false, &[a, b, c]);
    apply(fixture, &config).await;
    for (host, target, expected) in [
        ("web.test", "/api", Ok(a)),
        ("WEB.test.:8080", "/api?next=/../x", Ok(a)),
        ("web.test", "/api/", Ok(b)),
        ("web.test", "/api/v1..2", Ok(b)),
        ("web.test", "/apis", Err(404)),
        ("web.test", "/API", Err(404)),
        ("web.test", "/api/down/x", Err(503)),
        ("web.test", "/(.*)$';", Ok(a)),
        ("web.test", "/caf%C3%A9", Ok(a)),
        ("web.test", &long, Ok(a)),
        ("web.test", "/x", Err(404)),
        ("web.test", "/wild", Ok(c)),
        ("web.test", "/any/x", Ok(a)),
        ("other.test", "/api", Ok(c)),
        ("deep.other.test", "/api", Err(404)),
        ("webxtest", "/api", Err(404)),
        ("192.0.2.1", "/any", Ok(a)),
        ("web.test", "/api/../admin", Err(400)),
        ("web.test", "/api/%2E.%2fadmin", Err(400)),
        ("web.test/api", "/admin", Err(400)),
    ] {
        for client in 0..2 {
            assert_eq!(
                fixture.get(client, host, target).await,
                expected,
                "client {client}: {host} {target}"
            );
        }
    }
    let mut answered = BTreeSet::new();
    // Each process of a proxy may have its own rotation.
    for _ in 0..1_000 {
        if answered.insert(fixture.get(0, "all.example", "/").await) && answered.len() == 3 {
            break;
        }
    }
    assert_eq!(answered, [a, b, c].map(Ok).into());
}

/// A request gets the route of the path that its endpoint will see, or is refused.
async fn check_ambiguous_requests(fixture: &impl IngressFixture) {
    let [public, secret, exact] = fixture.endpoints();
    let mut config = ProxyConfig::default();
    add_route(&mut config, "web.test", "/pub/caf%C3%A9", true, &[exact]);
    add_route(&mut config, "web.test", "/pub/secret", false, &[secret]);
    add_route(&mut config, "web.test", "/pub", false, &[public]);
    add_route(&mut config, "", "/any", false, &[public]);
    apply(fixture, &config).await;

    let targets = [
        (Ok(secret), r"/pub//secret //pub/secret /pub/%73ecret /pub%2Fsecret /pub/secret/a;b"),
        (Ok(exact), "/pub/caf%c3%a9 /pub/%63af%C3%A9?a=%zz;/../"),
        (Ok(public), "/pub/a;b=c/d /pub/;session=1 /pub/a%5Cb /pub/secret%3F /pub/caf%C3%A9%0A"),
        (Ok(public), "/pub/secret%20 /pub/.../a /pub/%252e%252e/a /pub/secret+"),
        (
            Err(400),
            r"/pub/..;/admin /pub/.;a/b /pub/..%5cadmin /pub/a\..\..\admin /pub/%2e%2e%3b/a",
        ),
        (Err(400), r"/pub/secret;a /pub;a/secret /pub\secret /pub/%5Csecret /pub/caf%C3%A9;a"),
        (Err(400), "/pub/;/secret /pub/a;%2Fb/c /pub/secret%00 /pub/%zz /pub/%7 /pub/.."),
    ];
    for (expected, targets) in targets {
        for target in targets.split(' ') {
            assert_eq!(fixture.get(0, "web.test", target).await, expected, "{target}");
        }
    }
    let hosts = [
        (Ok(public), "a_b.test:8080 [2001:db8::1] [2001:db8::1]:80 192.0.2.1:80"),
        (Err(400), "web.test:x@evil.test web.test:80@evil.test web.test:x web.test:80:80"),
        (Err(400), "evil.test@web.test web.test,evil.test web.test?a web..test *.test :80"),
    ];
    for (expected, hosts) in hosts {
        for host in hosts.split(' ') {
            assert_eq!(fixture.get(0, host, "/any").await, expected, "{host}");
        }
    }
}

async fn check_guards_and_fallbacks(
    fixture: &impl IngressFixture,
    [_, wildcard, default]: &[TlsCertificate; 3],
) {
    let [a, b, c] = fixture.endpoints();
    let mut config = ProxyConfig::default();
    let local = [127, 0, 0, 0];
    let other = [10, 0, 0, 0];
    let [local, other] = [local, other].map(|first| AddressRange::new(first.into(), 8));
    for (path, allowed, denied) in [
        ("/allowed", vec![other, local], vec![other]),
        ("/other", vec![other], vec![]),
        ("/nobody", vec![], vec![]),
        ("/denied", vec![AddressRange::ALL], vec![local]),
        ("/both", vec![local], vec![AddressRange::ALL]),
        ("/secure", vec![AddressRange::ALL], vec![]),
    ] {
        add_route(&mut config, "web.test", path, false, &[a]);
        let route = config.routes.get_mut("web.test").and_then(|routes| routes.last_mut());
        let route = route.expect("the route was added");
        let backend = std::mem::take(&mut route.backend);
        route.restricted = Some(RestrictedBackend { backend, ranges: path.into() });
        route.redirect = path == "/secure";
        config.ranges.insert(path.into(), AddressRanges { allowed, denied });
    }
    add_route(&mut config, "*.test", "/wild", false, &[b]);
    add_route(&mut config, "", "/any", false, &[c]);
    add_certificate(&mut config, "*.test", wildcard);
    add_certificate(&mut config, "", default);
    for (host, wildcard, all) in [
        ("alone.test", false, false),
        ("web.test", false, true),
        ("*.test", true, false),
        ("*.example", true, false),
    ] {
        config.fallbacks.insert(host.into(), Fallback { wildcard, all });
    }
    apply(fixture, &config).await;

    assert_eq!(fixture.get(1, "web.test", "/secure").await, Ok(a));
    for (host, target, expected) in [
        ("web.test", "/secure", Err(308)),
        ("web.test", "/allowed", Ok(a)),
        ("web.test", "/other", Err(403)),
        ("web.test", "/nobody", Err(403)),
        ("web.test", "/denied", Err(403)),
        ("web.test", "/both", Err(403)),
        ("web.test", "/wild", Err(404)),
        ("web.test", "/any", Ok(c)),
        ("Alone.test.:80", "/wild", Err(404)),
        ("Alone.test.:80", "/any", Err(404)),
        ("x.test", "/wild", Ok(b)),
        ("x.test", "/any", Err(404)),
        ("x.y.test", "/any", Ok(c)),
    ] {
        assert_eq!(fixture.get(0, host, target).await, expected, "{host} {target}");
    }
    for (host, expected) in [
        ("alone.test", [false, false]),
        ("x.example", [false, false]),
        ("web.test", [false, true]),
        ("x.test", [true, false]),
    ] {
        let found = [fixture.presents(host, wildcard).await, fixture.presents(host, default).await];
        assert_eq!(found, expected, "{host}");
    }
}

async fn check_certificates(
    fixture: &impl IngressFixture,
    [own, wildcard, default]: &[TlsCertificate; 3],
) {
    assert_eq!(fixture.proxy().rejection(own).await.expect("the check runs"), None);
    let mut config = ProxyConfig::default();
    for (host, certificate) in
        [("web.test", own), ("*.test", wildcard), ("", default), (HOSTILE, own)]
    {
        add_certificate(&mut config, host, certificate);
    }
    apply(fixture, &config).await;
    // The table decides, not the names in a certificate, such as `a`.
    for (host, expected) in [
        ("web.test", own),
        ("x.test", wildcard),
        ("x.y.test", default),
        ("a", default),
        ("192.0.2.1", default),
    ] {
        assert!(fixture.presents(host, expected).await, "{host}");
    }
    add_certificate(
        &mut config,
        "web.test",
        &TlsCertificate { key: own.key.clone(), ..default.clone() },
    );
    assert!(fixture.proxy().apply(&config).await.is_err(), "the key does not match");
    assert!(fixture.presents("web.test", own).await, "the previous configuration stays");
    assert_eq!(fixture.get(0, "web.test", "/api").await, Err(404), "the routes were removed");
}

/// Each change replaces the rule, the endpoint and the certificate that the clients use.
async fn check_changes_under_load(
    fixture: &impl IngressFixture,
    certificates: &[TlsCertificate; 3],
) {
    let endpoints = fixture.endpoints();
    let config = |change: usize| {
        let mut config = ProxyConfig::default();
        add_route(
            &mut config,
            "web.test",
            ["", "/load"][change % 2],
            false,
            &[endpoints[change % 3]],
        );
        add_certificate(&mut config, "web.test", &certificates[change % 3]);
        config
    };
    apply(fixture, &config(0)).await;
    let done = &Cell::new(false);
    let last = &[const { Cell::new(None) }; CLIENTS];
    let load = join_all((0..CLIENTS).map(|client| async move {
        while !done.get() {
            last[client].set(Some(
                fixture.get(client, "web.test", "/load").await.expect("no request fails"),
            ));
        }
    }));
    let changes = async {
        for change in 1..=CHANGES {
            fixture.proxy().apply(&config(change)).await.expect("the configuration is valid");
            while last.iter().any(|endpoint| endpoint.get() != Some(endpoints[change % 3]))
                || !fixture.presents("web.test", &certificates[change % 3]).await
            {
                rt::sleep(Duration::from_millis(1)).await;
            }
        }
        done.set(true);
    };
    rt::timeout(Duration::from_secs(120), join(load, changes))
        .await
        .expect("every change reaches every client");
}

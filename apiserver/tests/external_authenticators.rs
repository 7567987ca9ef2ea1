//! External authenticators: an OIDC issuer and a token webhook, both served over HTTPS in this
//! process.
#![expect(clippy::disallowed_methods, reason = "the test reads its own bodies")]

use crate::serve::ask_as;
use apiserver::authentication::config;
use apiserver::authentication::signer::Signer;
use apiserver::authentication::union::AuthenticationConfig;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A fake server's response to a path and a body.
type Answer = Arc<dyn Fn(&str, &Value) -> (u16, Value) + Send + Sync>;

/// Serves `answer` over HTTPS. Returns the URL and the CA certificate (PEM).
async fn serve(answer: impl Fn(&str) -> Answer) -> (String, String) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key");
    let authority = params.self_signed(&key).expect("a certificate").pem();
    let issuer = Issuer::new(params, key);
    let own = KeyPair::generate().expect("a key");
    let names = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("names");
    let chain = names.signed_by(&own, &issuer).expect("a certificate").pem();
    let certificate = CertificateDer::from_pem_slice(chain.as_bytes()).expect("a certificate");
    let key = PrivateKeyDer::from_pem_slice(own.serialize_pem().as_bytes()).expect("a key");
    let provider = Arc::new(https::ring_provider());
    let tls = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .expect("a server");
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("https://{}", listener.local_addr().expect("an address"));
    let answer = answer(&url);
    drop(rt::spawn("fake server", async move {
        while let Ok((socket, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            let answer = answer.clone();
            drop(rt::spawn("a connection", async move {
                let Ok(stream) = acceptor.accept(socket).await else { return };
                let service = hyper::service::service_fn(
                    move |request: hyper::Request<hyper::body::Incoming>| {
                        let answer = answer.clone();
                        async move {
                            let path = request.uri().path().to_owned();
                            let body =
                                request.into_body().collect().await.expect("a body").to_bytes();
                            let body = serde_json::from_slice(&body).unwrap_or_default();
                            let (code, value) = answer(&path, &body);
                            let answer = hyper::Response::builder().status(code);
                            answer.body(Full::new(bytes::Bytes::from(value.to_string())))
                        }
                    },
                );
                let _ = hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service)
                    .await;
            }));
        }
    }));
    (url, authority)
}

async fn server(authentication: AuthenticationConfig) -> ApiServer {
    let member = consensus::Member::standalone();
    let server = ApiServer::new(ServerConfig { authentication, ..ServerConfig::new(member) });
    apiserver::bootstrap::bootstrap(&server, 6443).await.expect("founded");
    server
}

async fn who(server: &ApiServer, token: &str) -> Result<Value, u16> {
    let header = format!("Authorization: Bearer {token}");
    let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let reply = ask_as(server, None, "POST", path, &[&header], "{}").await;
    if reply.code == 201 { Ok(reply.json()["status"]["userInfo"].clone()) } else { Err(reply.code) }
}

fn indented(pem: &str) -> String {
    pem.lines().map(|line| format!("      {line}\n")).collect()
}

#[tokio::test]
async fn an_issuer_authenticates_its_tokens() {
    let signers: [Arc<Signer>; 2] =
        [Arc::new(Signer::from_seed(&[1; 32])), Arc::new(Signer::from_seed(&[2; 32]))];
    let keys = Arc::new(Mutex::new(vec![signers[0].key().to_jwk()]));
    let fetched = Arc::new(AtomicUsize::new(0));
    let shown = keys.clone();
    let counted = fetched.clone();
    let (url, authority) = serve(move |url| {
        let url = url.to_owned();
        let shown = shown.clone();
        let counted = counted.clone();
        Arc::new(move |path, _| match path {
            "/.well-known/openid-configuration" => {
                (200, json!({"issuer": url, "jwks_uri": format!("{url}/keys")}))
            }
            "/keys" => {
                counted.fetch_add(1, Ordering::SeqCst);
                (200, json!({"keys": *shown.lock()}))
            }
            _ => (404, json!({})),
        })
    })
    .await;
    let text = format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\njwt:\n- \
         issuer:\n    url: {url}\n    audiences: [app]\n    \
         certificateAuthority: |\n{}  claimMappings:\n    username: {{claim: sub, prefix: \
         'oidc:'}}\n    groups: {{claim: groups, prefix: ''}}\n  \
         claimValidationRules: [{{claim: hd, requiredValue: example.org}}]\n",
        indented(&authority)
    );
    let server = server(AuthenticationConfig {
        others: config::issuers(&text).expect("read"),
        ..AuthenticationConfig::default()
    })
    .await;
    let now = rt::wall().0 / 1_000;
    let good = json!({
        "iss": url, "aud": "app", "sub": "jane",
        "groups": ["dev", "ops"],
        "hd": "example.org", "exp": now + 60,
    });
    let want = json!({"username": "oidc:jane", "groups": ["dev", "ops", "system:authenticated"]});
    assert_eq!(who(&server, &signers[0].sign(&good)).await, Ok(want.clone()));
    for (field, bad) in [
        ("aud", json!("other")),
        ("exp", json!(now - 1)),
        ("exp", Value::Null),
        ("nbf", json!(now + 3_600)),
        ("hd", json!("example.com")),
        ("sub", json!("")),
        ("iss", json!("https://else.where")),
    ] {
        let mut claims = good.clone();
        claims[field] = bad;
        assert_eq!(
            who(&server, &signers[0].sign(&claims)).await,
            Err(401),
            "{field}: {}",
            claims[field]
        );
    }
    assert_eq!(fetched.load(Ordering::SeqCst), 1, "the keys are kept");
    keys.lock().push(signers[1].key().to_jwk());
    assert_eq!(
        who(&server, &signers[1].sign(&good)).await,
        Err(401),
        "an unknown key does not cause a request each time"
    );
    assert_eq!(fetched.load(Ordering::SeqCst), 1);
    assert_eq!(who(&server, &signers[0].sign(&good)).await, Ok(want));
}

#[tokio::test]
async fn expressions_map_and_validate_claims() {
    let signer = Signer::from_seed(&[1; 32]);
    let keys = json!({"keys": [signer.key().to_jwk()]});
    let (url, authority) = serve(move |url| {
        let mut both = keys.clone();
        both["issuer"] = url.into();
        both["jwks_uri"] = url.into();
        Arc::new(move |_, _| (200, both.clone()))
    })
    .await;
    let revoked = "user.extra[?'authentication.kubernetes.io/credential-id'].orValue([])";
    let file = json!({"kind": "AuthenticationConfiguration", "jwt": [{
        "issuer": {"url": url, "audiences": ["app"], "certificateAuthority": authority},
        "claimValidationRules": [
            {"claim": "hd", "requiredValue": "example.org"},
            {"expression": "claims.?email_verified.orValue(true) == true"},
            {"expression": "claims.?costly.orValue([]).all(a, claims.costly.all(b, a == b))"},
        ],
        "claimMappings": {
            "username": {"expression": "claims.email"},
            "groups": {"expression": "claims.roles.split(',') + ['system:monitoring']"},
            "uid": {"expression": "claims.sub"},
            "extra": [{"key": "example.org/team", "valueExpression": "claims.?team.orValue('')"}],
        },
        "userValidationRules": [
            {"expression": "!('system:authenticated' in user.groups) && user.uid != '0'"},
            {"expression": format!("!('JTI=stolen' in {revoked})")},
        ],
    }]});
    let others = config::issuers(&file.to_string()).expect("read");
    let server = server(AuthenticationConfig { others, ..AuthenticationConfig::default() }).await;

    let good = json!({
        "iss": url, "aud": "app", "exp": rt::wall().0 / 1_000 + 3_600, "hd": "example.org",
        "email": "jane@example.org", "sub": "7", "roles": "dev,,ops", "team": "blue",
        "costly": vec![1; 200],
    });
    let want = json!({
        "username": "jane@example.org", "uid": "7", "extra": {"example.org/team": ["blue"]},
        "groups": ["dev", "ops", "system:monitoring", "system:authenticated"],
    });
    assert_eq!(who(&server, &signer.sign(&good)).await, Ok(want));
    for (field, bad) in [
        ("hd", json!("example.com")),
        ("email_verified", json!(false)),
        ("email", json!("")),
        ("email", json!("system:node:n1")),
        ("roles", json!("system:masters")),
        ("team", json!(1)),
        ("sub", json!("0")),
        ("jti", json!("stolen")),
    ] {
        let mut claims = good.clone();
        claims[field] = bad;
        assert_eq!(who(&server, &signer.sign(&claims)).await, Err(401), "{}", claims[field]);
    }
}

#[tokio::test]
async fn a_webhook_authenticates_its_tokens() {
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let (url, authority) = serve(move |_| {
        let counted = counted.clone();
        Arc::new(move |_, review| {
            counted.fetch_add(1, Ordering::SeqCst);
            let audiences = review["spec"]["audiences"].clone();
            let status = match review["spec"]["token"].as_str().unwrap_or_default() {
                "good" => json!({
                    "authenticated": true, "audiences": audiences,
                    "user": {
                        "username": "hook", "uid": "7",
                        "groups": ["g"],
                        "extra": {"k": ["v"]},
                    },
                }),
                "broken" => return (500, json!({})),
                "late" => json!({"authenticated": false, "error": "it is too late"}),
                _ => json!({"authenticated": false}),
            };
            (200, json!({
                "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "status": status,
            }))
        })
    })
    .await;
    let file = format!(
        "apiVersion: v1\nkind: Config\nclusters: [{{name: hook, cluster: {{server: '{url}/ask', \
         certificate-authority: /ca.pem}}}}]\n\
         users: [{{name: me, user: {{token: secret}}}}]\ncurrent-context: c\ncontexts: [{{name: c, \
         context: {{cluster: hook, user: me}}}}]\n"
    );
    let read = |path: &str| {
        if path == "/ca.pem" { Ok(authority.clone()) } else { Err(format!("no {path}")) }
    };
    let hook = config::webhook(&file, &read).expect("read");
    let server =
        server(AuthenticationConfig { others: vec![hook], ..AuthenticationConfig::default() })
            .await;
    let want = json!({
        "username": "hook", "uid": "7",
        "groups": ["g", "system:authenticated"],
        "extra": {"k": ["v"]},
    });
    for _ in 0..3 {
        assert_eq!(who(&server, "good").await, Ok(want.clone()));
        assert_eq!(who(&server, "bad").await, Err(401));
        assert_eq!(who(&server, "late").await, Err(401));
    }
    assert_eq!(calls.load(Ordering::SeqCst), 3, "responses are cached");
    assert_eq!(who(&server, "broken").await, Err(401));
    assert_eq!(calls.load(Ordering::SeqCst), 6, "a failed call is not cached");
}

#[test]
fn invalid_configuration_is_reported() {
    let file = |jwt: &str| format!("kind: AuthenticationConfiguration\njwt: [{jwt}]\n");
    let issuer = "issuer: {url: 'https://a', audiences: [x]}";
    let mappings = |fields: &str| file(&format!("{{{issuer}, claimMappings: {{{fields}}}}}"));
    let table = [
        ("kind: Other".to_owned(), "AuthenticationConfiguration"),
        (file("{issuer: {url: 'http://a', audiences: [x]}}"), "https://"),
        (file("{issuer: {url: 'https://a'}}"), "issuer.audiences"),
        (file(&format!("{{{issuer}}}")), "claim or expression is required"),
        (
            file(&format!("{{{issuer}, claimMappings: {{username: {{claim: sub}}}}}}")),
            "prefix is required",
        ),
        (
            file(&format!("{{{issuer}, claimMappings: {{username: {{expression: x}}}}}}")),
            "claimMappings.username.expression: compilation failed",
        ),
        (mappings("username: {expression: claims.email}"), "claims.email_verified must be used"),
        (mappings("username: {expression: claims.a, claim: a, prefix: ''}"), "can't both be set"),
        (mappings("extra: [{key: rutter.dev/agent, valueExpression: claims.a}]"), "is reserved"),
        (mappings("extra: [{key: team, valueExpression: claims.a}]"), "domain-prefixed"),
        (
            file(
                "{issuer: {url: 'https://a', audiences: [x], certificateAuthority: none}, \
                 claimMappings: {username: {claim: sub, prefix: ''}}}",
            ),
            "no certificate authority",
        ),
    ];
    for (text, message) in table {
        let why = config::issuers(&text).err().unwrap_or_else(|| panic!("{text} was taken"));
        assert!(why.to_string().contains(message), "{why}");
    }
    assert!(
        config::webhook("clusters: [{cluster: {server: 'http://a'}}]", &|_| Err(String::new()))
            .is_err()
    );
}

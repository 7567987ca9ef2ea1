//! Ingress in real clusters: the proxy's pod, a broken certificate, the other proxies, and a node
//! without root.
use crate::cluster::{Cluster, User, any_kubectl, text};
use node_ingress::certificate::TlsCertificate;
use serde_json::json;
use std::process::Command;
use testing::{Need, eventually, require, seen};

fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&Vec::from_iter(line.split(' ')))
}

fn await_event(cluster: &Cluster, phrase: &str) {
    eventually(phrase, || {
        seen(kubectl(cluster, "describe ingress web"), |now| now.contains(phrase))
    });
}

fn set_certificate(cluster: &Cluster, chain: &str, key: &str) {
    let patch = json!({"stringData": {"tls.crt": chain, "tls.key": key}});
    cluster.kubectl(&["patch", "secret", "web", "-p", &patch.to_string()]);
}

/// Serves the built-in web page as `web.test`, and returns its certificate.
fn deploy(cluster: &Cluster) -> TlsCertificate {
    let certificate = TlsCertificate::self_signed("web.test").expect("a certificate");
    kubectl(cluster, "create secret generic web");
    set_certificate(cluster, &certificate.chain, &certificate.key);
    kubectl(cluster, "create ingress web --rule=web.test/*=web:18765,tls=web");
    kubectl(cluster, "run web --image=rutter.dev/hello --env=PORT=18765 --port=18765 --expose");
    certificate
}

/// Returns the headers and the page, if `address` serves them with this certificate at once.
fn get(cluster: &Cluster, address: &str, certificate: &TlsCertificate) -> Option<String> {
    get_within(cluster, address, certificate, "2").ok()
}

/// As `get`, for a request that must not fail, even on a loaded machine.
fn must_get(cluster: &Cluster, address: &str, certificate: &TlsCertificate) -> String {
    get_within(cluster, address, certificate, "45").expect("no request fails")
}

/// Returns the headers and the page, or curl's error.
fn get_within(
    cluster: &Cluster,
    address: &str,
    certificate: &TlsCertificate,
    seconds: &str,
) -> Result<String, String> {
    std::fs::write(cluster.path("web.crt"), &certificate.chain).expect("a file");
    let mut curl = Command::new("curl");
    curl.args([
        "-sSfi",
        "-m",
        seconds,
        "--noproxy",
        "*",
        "--connect-to",
        &format!("::{address}"),
        "https://web.test/",
    ]);
    let output = curl.arg("--cacert").arg(cluster.path("web.crt")).output().expect("curl runs");
    let page = text(&output.stdout);
    if page.contains("Hello from pod web") { Ok(page) } else { Err(text(&output.stderr)) }
}

#[test]
fn without_root_a_broken_certificate_is_reported_and_the_last_valid_one_is_served() {
    let cluster = if Need::Root.is_met() {
        Cluster::start_as(User::Nobody, 18_743)
    } else {
        Cluster::start(18_743, &[])
    };
    let first = deploy(&cluster);
    let address = "127.0.0.1:32081";
    eventually("the page is served", || get(&cluster, address, &first));
    if std::fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start")
        .is_ok_and(|port| port == "1024\n")
    {
        await_event(&cluster, "Its node ports also reach the proxy: 32080 for 80, 32081 for 443");
    }
    let second = TlsCertificate::self_signed("web.test").expect("a certificate");
    set_certificate(&cluster, &second.chain, &first.key);
    await_event(
        &cluster,
        "tls.key does not match the first certificate in tls.crt. Its last valid certificate is \
         served",
    );
    must_get(&cluster, address, &first);
    set_certificate(&cluster, &second.chain, &second.key);
    eventually("the new certificate is served", || get(&cluster, address, &second));
    let list = ["get", "secrets", "--as=system:serviceaccount:kube-system:rutter-ingress"];
    assert!(text(&cluster.try_kubectl(&any_kubectl(), &list).stderr).contains("Forbidden"));
}

#[test]
fn other_proxies_run_in_their_image_and_replace_each_other_without_a_failed_request() {
    let image = tempfile::NamedTempFile::new().expect("a file");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/scripts/ingress-image");
    if !require(&[Need::Containers, Need::Program("haproxy"), Need::Program("nginx")]) {
        return;
    }
    assert!(Command::new(script).arg(image.path()).status().expect("the script runs").success());
    let cluster = Cluster::start(18_753, &["--members", "1"]);
    cluster.rutter(&["image", "load", "--dir", "home", &image.path().to_string_lossy()]);
    let choose = |cluster: &Cluster, proxy: &str| {
        let patch = json!({"data": {"ingress": proxy, "ingress-image": "localhost/proxies:local"}});
        kubectl(cluster, &format!("-n kube-system patch configmap parts -p {patch}"));
    };
    choose(&cluster, "haproxy");
    let certificate = deploy(&cluster);
    let address = eventually("the Ingress has an address", || {
        let ip =
            kubectl(&cluster, "get ingress web -o jsonpath={.status.loadBalancer.ingress[*].ip}");
        (!ip.is_empty()).then(|| format!("{ip}:443"))
    });
    eventually("HAProxy serves the page", || get(&cluster, &address, &certificate));
    choose(&cluster, "nginx");
    eventually("NGINX serves the page", || {
        must_get(&cluster, &address, &certificate).contains("server: nginx")
    });
    let patch = r#"{"data":{"ingress-image":"localhost:1/missing"}}"#;
    kubectl(&cluster, &format!("-n kube-system patch configmap parts -p {patch}"));
    await_event(&cluster, "A pod of the proxy cannot start");
    // The old pod still serves.
    must_get(&cluster, &address, &certificate);
}

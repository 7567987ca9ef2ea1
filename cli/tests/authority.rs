//! A rotation of the certificate authority in a real cluster, with stock kubectl and curl.
use crate::cluster::{Cluster, any_kubectl, rutter, text};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::path::Path;
use std::process::{Command, Stdio};
use testing::eventually;

const PORT: u16 = 18_910;
const SECRET: &str = "{apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token, \
    metadata: {name: old, annotations: {kubernetes.io/service-account.name: default}}}";

/// Whether a client with only this CA file and this token is authenticated.
fn accepts(authority: &Path, token: &str) -> bool {
    let mut curl = Command::new("curl");
    curl.args(["-sf", "--max-time", "20", "--cacert"]).arg(authority);
    curl.args(["-H", &format!("Authorization: Bearer {}", token.trim())]);
    curl.arg(format!("https://127.0.0.1:{PORT}/api"));
    curl.output().expect("curl runs").status.success()
}

fn refusal(cluster: &Cluster, arguments: &[&str]) -> String {
    let mut command = Command::new(rutter());
    let output = command.args(arguments).env("KUBECONFIG", cluster.kubeconfig()).output();
    let output = output.expect("rutter runs");
    assert!(!output.status.success(), "{arguments:?}");
    text(&output.stderr)
}

#[test]
fn a_rotation_keeps_clients_working_and_its_end_shuts_out_the_old_authority() {
    let cluster = Cluster::start(PORT, &["--members", "1", "--runtime", "process"]);
    let get = |what: &str, path: &str| {
        let output = format!("jsonpath={{.data.{path}}}");
        let arguments: Vec<&str> =
            ["get", "-o", &output].into_iter().chain(what.split(' ')).collect();
        text(&cluster.try_kubectl(&any_kubectl(), &arguments).stdout)
    };
    let count = |pem: String| pem.matches("BEGIN CERTIFICATE").count();
    let root = || get("cm kube-root-ca.crt", "ca\\.crt");
    let proxy = || {
        get("-n kube-system cm extension-apiserver-authentication", "requestheader-client-ca-file")
    };
    let of_secret = || text(&STANDARD.decode(get("secret old", "token")).expect("base64"));
    let old_root = cluster.path("old.crt");
    let old_config = cluster.path("old.kubeconfig");
    std::fs::write(cluster.path("secret.yaml"), SECRET).expect("writes");
    cluster.kubectl(&["create", "-f", &cluster.path("secret.yaml").display().to_string()]);
    std::fs::write(&old_root, eventually("a CA", || Some(root()).filter(|pem| !pem.is_empty())))
        .expect("writes");
    std::fs::copy(cluster.kubeconfig(), &old_config).expect("copies");
    let with_old = ["--kubeconfig", old_config.to_str().expect("UTF-8")];
    let old_token = cluster.kubectl(&["create", "token", "default"]);
    let old_secret = of_secret();
    let old_proxy = proxy();
    assert!(refusal(&cluster, &["authority", "finish"]).contains("no rotation is in progress"));

    let begun = cluster.rutter(&["authority", "rotate", "--wait-seconds", "0"]);
    assert!(refusal(&cluster, &["token", "--role", "member"]).contains("is being rotated"));
    assert!(refusal(&cluster, &["authority", "finish", "--expect=other"]).contains("not other"));
    let spread = cluster.rutter(&["authority", "rotate", "--wait-seconds", "120"]);
    assert_eq!(spread["authority"], begun["authority"], "the command can be repeated");
    assert_eq!(spread["lackingNodes"], serde_json::json!([]));
    eventually("both CAs are published", || count(root() + &proxy()) == 4);
    let new_token = cluster.kubectl(&["create", "token", "default"]);
    for token in [&old_token, &old_secret, &new_token] {
        assert!(accepts(&old_root, token));
    }
    let mut watch = Command::new(any_kubectl());
    watch.args(with_old).args(["get", "--raw", "/api/v1/nodes?watch=true"]).stdout(Stdio::piped());
    let mut watch = watch.env("HOME", cluster.dir()).spawn().expect("kubectl runs");
    let mut events = watch.stdout.take().expect("a pipe");
    std::io::Read::read_exact(&mut events, &mut [0]).expect("the old kubeconfig works");
    eventually("`up` has the new kubeconfig", || {
        std::fs::read(cluster.kubeconfig()).ok() != std::fs::read(&old_config).ok()
    });

    cluster.rutter(&["authority", "finish"]);
    eventually("the old client's watch ends", || watch.try_wait().expect("can be polled"));
    let listed = cluster.try_kubectl(&any_kubectl(), &[&with_old[..], &["get", "nodes"]].concat());
    assert!(!listed.status.success() && !accepts(&old_root, &old_token));
    assert!(accepts(&old_root, &new_token), "the old CA has endorsed the new one");
    eventually("only the new CAs are published, and the Secret has a new token", || {
        let is_renewed = accepts(&old_root, &of_secret());
        count(root() + &proxy()) == 2 && proxy() != old_proxy && is_renewed
    });
    assert!(!accepts(&old_root, &old_secret));
    eventually("the node has a session", || cluster.status()["nodes"][0]["session"].is_object());
}

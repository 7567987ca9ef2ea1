//! Writes and reads a kubeconfig with a client certificate. Pure.
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pki::authority::Identity;

/// The extension of a cluster that lists its members. Only `rutter` reads it.
pub const MEMBERS: &str = "rutter.dev/members";

/// A kubeconfig for the API at `server` (`https://host:port`), as user `user` of cluster `cluster`.
#[must_use]
pub fn kubeconfig(cluster: &str, server: &str, user: &str, identity: &Identity) -> String {
    let authority = STANDARD.encode(&identity.authority_pem);
    let certificate = STANDARD.encode(&identity.certificate_pem);
    let key = STANDARD.encode(identity.portable_key_pem());
    format!(
        "apiVersion: v1\nkind: Config\nclusters:\n- name: {cluster}\n  cluster:\n    server: \
         {server}\n    \
         certificate-authority-data: {authority}\nusers:\n- name: {user}\n  user:\n    \
         client-certificate-data: {certificate}\n    client-key-data: {key}\ncontexts:\n- name: \
         {cluster}\n  context:\n    \
         cluster: {cluster}\n    user: {user}\ncurrent-context: {cluster}\npreferences: {{}}\n"
    )
}

/// Adds the API addresses (`host:port`) of all members to a text that `kubeconfig` wrote.
pub(crate) fn with_members(text: &str, members: &[String]) -> String {
    let extension = serde_json::json!([{"name": MEMBERS, "extension": {"addresses": members}}]);
    text.replacen("\nusers:", &format!("\n    extensions: {extension}\nusers:"), 1)
}

/// The client certificate and its key (PEM) in a kubeconfig that `kubeconfig` wrote.
#[must_use]
pub fn certificate(text: &str) -> Option<(String, String)> {
    Some((decoded(text, "client-certificate-data:")?, decoded(text, "client-key-data:")?))
}

/// Decodes the Base64 value of the first line that begins with `name`.
fn decoded(text: &str, name: &str) -> Option<String> {
    let data = text.lines().find_map(|line| line.trim_start().strip_prefix(name))?;
    String::from_utf8(STANDARD.decode(data.trim()).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kubeconfig_has_the_fields_that_kubectl_reads() {
        let identity = Identity {
            authority_pem: "A".into(),
            certificate_pem: "B".into(),
            key_pem: "C".into(),
        };
        let text = kubeconfig("rutter-1", "https://10.0.0.1:6443", "kubernetes-admin", &identity);
        for line in [
            "    server: https://10.0.0.1:6443",
            "    certificate-authority-data: QQ==",
            "    client-certificate-data: Qg==",
            "    client-key-data: Qw==",
            "    cluster: rutter-1",
            "current-context: rutter-1",
        ] {
            assert!(text.lines().any(|have| have == line), "{line} in\n{text}");
        }
        assert_eq!(certificate(&text), Some(("B".into(), "C".into())));
        assert_eq!(certificate("client-key-data: Qw=="), None);
    }
}

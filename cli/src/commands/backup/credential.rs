//! Renews the certificate in a backup's copy of a kubeconfig, as a kubelet does: with a
//! CertificateSigningRequest. The backup's user is an administrator, and approves it itself.
use crate::client::Connection;
use crate::failure::Failure;
use crate::kubeconfig;
use api::format::base64;
use control::limits::KUBECONFIG_LEFT_MIN;
use hyper::Method;
use link::authority::Key;
use link::renewal::{is_signed_by, signing_request, validity};
use rt::durable::{self, Readers};
use serde_json::json;
use std::path::Path;
use std::time::Duration;

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const POLL: Duration = Duration::from_millis(100);

/// Rewrites the file if its certificate ends soon, or is not of the first CA in `authority` (PEM).
/// Leaves other kinds of credentials alone, and the files that a member renews.
pub(super) async fn renew(
    connection: &mut Connection,
    path: &Path,
    authority: &str,
) -> Result<(), Failure> {
    let failure = |error: &dyn std::fmt::Display| {
        let what = format!("cannot renew {}: {error}", path.display());
        Failure::new(what, "make its directory writable, or copy admin.kubeconfig again")
    };
    let path = &path.canonicalize().map_err(|error| failure(&error))?;
    let config = kubeconfig::read(path)?;
    let old = std::fs::read_to_string(path).map_err(|error| failure(&error))?;
    let embedded = |pem: Option<Vec<u8>>| {
        String::from_utf8(pem.filter(|pem| old.contains(&base64::encode(pem)))?).ok()
    };
    let parts = [config.authority, config.certificate, config.key].map(embedded);
    let [Some(trusted), Some(certificate), Some(key)] = parts else { return Ok(()) };
    if kubeconfig::is_generated(path) {
        return Ok(());
    }

    let mut new = old.clone();
    let mut replace = |old: &str, pem: &str| {
        new = new.replace(&base64::encode(old.as_bytes()), &base64::encode(pem.as_bytes()));
    };
    replace(&trusted, authority);
    let lasts =
        validity(&certificate).is_some_and(|valid| rt::wall() + KUBECONFIG_LEFT_MIN < valid.ends);
    if !lasts || !is_signed_by(&certificate, authority) {
        let new_key = Key::generate().map_err(|error| failure(&error))?;
        let request = signing_request(&certificate, &new_key);
        let request = request.ok_or_else(|| failure(&"its certificate is malformed"))?;
        let signed = sign(connection, &request).await?;
        if !is_signed_by(&signed, authority) {
            return Err(failure(&"the members do not yet agree on the authority"));
        }
        replace(&certificate, &signed);
        replace(&key, &new_key.private_pem);
    }

    if new != old {
        durable::write(path, new.as_bytes(), Readers::Owner).map_err(|error| failure(&error))?;
        tracing::info!(path = %path.display(), "renewed the backup's kubeconfig");
    }
    Ok(())
}

/// Returns the certificate (PEM). The caller limits the time.
async fn sign(connection: &mut Connection, request: &str) -> Result<String, Failure> {
    let name = format!("rutter-backup-{:016x}", rt::random());
    let spec = json!({
        "request": base64::encode(request.as_bytes()),
        "signerName": "kubernetes.io/kube-apiserver-client",
        "usages": ["client auth", "digital signature"],
        "expirationSeconds": 3 * KUBECONFIG_LEFT_MIN.as_secs(),
    });
    let object = json!({"metadata": {"name": name}, "spec": spec});
    let mut object = connection.json(Method::POST, REQUESTS, Some(&object)).await?;
    let approved = json!({"type": "Approved", "status": "True", "reason": "BackupRenewal"});
    object["status"] = json!({"conditions": [approved]});
    connection.json(Method::PUT, &format!("{REQUESTS}/{name}/approval"), Some(&object)).await?;

    loop {
        let object = connection.json(Method::GET, &format!("{REQUESTS}/{name}"), None).await?;
        if let Some(pem) = object["status"]["certificate"].as_str().and_then(base64::decode) {
            return Ok(String::from_utf8_lossy(&pem).into_owned());
        }
        rt::sleep(POLL).await;
    }
}

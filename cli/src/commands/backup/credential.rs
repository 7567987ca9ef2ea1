//! Renews the certificate in a backup's copy of `admin.kubeconfig`: ten days before it expires,
//! and when the CA is rotated.
use crate::client::Connection;
use crate::failure::Failure;
use crate::kubeconfig;
use api::format::base64;
use control::limits::KUBECONFIG_LEFT_MIN;
use control::operator::request::OperatorRequest;
use hyper::Method;
use pki::authority::Key;
use pki::renewal::{is_signed_by, validity};
use rt::durable::{self, Readers};

/// Rewrites the file if its certificate ends soon, or is not of the first CA in `authority` (PEM).
/// Leaves other kinds of credentials alone, and the files that a member renews.
pub(super) async fn renew(
    connection: &mut Connection,
    files: &kubeconfig::KubeconfigFiles,
    authority: &str,
) -> Result<(), Failure> {
    let path = files.first();
    let failure = |error: &dyn std::fmt::Display| {
        let what = format!("cannot renew {}: {error}", path.display());
        Failure::new(what, "make its directory writable, or copy admin.kubeconfig again")
    };
    let config = kubeconfig::log_in(files)?;
    // A token has no certificate to renew, and in a pod it has no file either.
    if config.certificate.is_none() {
        return Ok(());
    }
    let path = &path.canonicalize().map_err(|error| failure(&error))?;
    let old = rt::input::read_text(path).map_err(|error| failure(&error))?;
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
        // A key that cannot be saved would only be one more credential.
        durable::write(path, old.as_bytes(), Readers::Owner).map_err(|error| failure(&error))?;
        let request = OperatorRequest::BackupCertificate { public_key: new_key.public_pem };
        let answer =
            connection.json(Method::POST, &request.path(), request.body().as_ref()).await?;
        let signed = answer["certificate"].as_str().unwrap_or_default();
        if !is_signed_by(signed, authority) {
            return Err(failure(&"the members do not yet agree on the authority"));
        }
        replace(&certificate, signed);
        replace(&key, &new_key.private_pem);
    }

    if new != old {
        durable::write(path, new.as_bytes(), Readers::Owner).map_err(|error| failure(&error))?;
        tracing::info!(path = %path.display(), "renewed the backup's kubeconfig");
    }
    Ok(())
}

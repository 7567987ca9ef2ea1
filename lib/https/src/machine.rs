//! The CA certificates of this machine, which may include private CAs.
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use std::path::PathBuf;

/// Paths of the CA bundle in Linux distributions.
const BUNDLES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The files of `SSL_CERT_FILE` and `SSL_CERT_DIR`, as OpenSSL reads them, or the distribution's.
pub(crate) fn bundles() -> Vec<PathBuf> {
    let file = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let file = file.or_else(|| BUNDLES.iter().map(PathBuf::from).find(|path| path.is_file()));
    let dirs = std::env::var_os("SSL_CERT_DIR").unwrap_or_default();
    let listed = std::env::split_paths(&dirs)
        .filter_map(|dir| std::fs::read_dir(dir).ok())
        .flatten()
        .flatten();
    file.into_iter().chain(listed.map(|entry| entry.path())).collect()
}

pub(crate) fn roots(bundles: &[PathBuf]) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    for path in bundles {
        match CertificateDer::pem_file_iter(path) {
            // Skip old certificates in a bundle that cannot be parsed.
            Ok(found) => _ = roots.add_parsable_certificates(found.filter_map(Result::ok)),
            Err(error) => {
                tracing::warn!(
                    path = %path.display(), %error, "cannot read a CA bundle, skipping it"
                )
            }
        }
    }
    roots
}

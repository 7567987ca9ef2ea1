//! The CA certificates of this machine, which may include private CAs.
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use std::io;
use std::path::{Path, PathBuf};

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
    let mut bundles = Vec::from_iter(file);
    for dir in std::env::split_paths(&dirs) {
        match files_in(&dir) {
            Ok(files) => bundles.extend(files),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(?dir, %error, "cannot list CA bundles, skipping them")
            }
        }
    }
    bundles
}

fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = std::fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| !path.is_dir());
    Ok(paths)
}

pub(crate) fn roots(bundles: &[PathBuf]) -> Vec<CertificateDer<'static>> {
    let mut roots = Vec::new();
    for path in bundles {
        match rt::input::read_pem(path) {
            Ok(pem) => {
                // Skip old certificates in a bundle that cannot be parsed.
                let found = CertificateDer::pem_reader_iter(&pem[..]).filter_map(Result::ok);
                roots.extend(found);
            }
            Err(error) => {
                tracing::warn!(
                    path = %path.display(), %error, "cannot read a CA bundle, skipping it"
                )
            }
        }
    }
    roots
}

//! Serves the log of a stopped member, a backup or a simulated run through an API server in this
//! process, so that each client can read it. The server refuses writes and calls no other server.
use crate::backup::{BackupError, Stored};
use crate::directory::Directory;
use crate::encryption::key_store::KEY_FILE;
use crate::error::ControlError;
use crate::serving_certificate::ServingCertificate;
use apiserver::encryption::{Keys, config};
use apiserver::http::HttpServer;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
pub use consensus::Member;
use pki::authority::{Authority, CertificateSubject};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

/// The name of the cluster and of its user in the kubeconfig.
const NAME: &str = "rutter-reader";

/// Serves `member` on a loopback port until the process ends. Returns a kubeconfig whose user may
/// read everything. Its authority exists only for this server.
///
/// # Errors
/// If no port can be opened.
pub async fn serve(member: Member, keys: Keys) -> Result<String, ControlError> {
    let now = rt::wall();
    let host = Ipv4Addr::LOCALHOST;
    let authority = Arc::new(Authority::generate(NAME, now)?);
    let groups = vec![api::user::MASTERS.to_owned()];
    let reader = authority.issue(&CertificateSubject::Client { user: NAME.into(), groups }, now)?;
    let certificate = ServingCertificate::issue(authority, vec![host.to_string()], now)?;

    let api = ApiServer::new(ServerConfig { keys, ..ServerConfig::new(member) });
    let server = HttpServer::start((host, 0).into(), &certificate.identity, api).await;
    let address = server.map_err(|error| ControlError::Api(error.into()))?.address();
    Ok(crate::kubeconfig::kubeconfig(NAME, &format!("https://{address}"), NAME, &reader))
}

/// The keys of Secrets that lie beside a log. The default has none.
#[derive(Default)]
pub struct SecretKeys {
    pub keys: Keys,
}

impl SecretKeys {
    /// Reads the keys in the directory of a member, or in a backup if there is a passphrase.
    ///
    /// # Errors
    /// If the passphrase is wrong, or a file is damaged.
    pub fn read(path: &Path, passphrase: Option<&str>) -> Result<Self, BackupError> {
        let file = match passphrase.zip(Stored::keys(path)?) {
            Some((passphrase, sealed)) => {
                sealed.open(passphrase).ok_or(BackupError::Passphrase)?.1.remove(KEY_FILE)
            }
            None => Directory::at(path).read(KEY_FILE)?,
        };
        let parsed = file.as_deref().map(config::parse).transpose();
        let keys = Keys::default();
        keys.set(parsed.map_err(ControlError::KeyFile)?.unwrap_or_default());
        Ok(Self { keys })
    }
}

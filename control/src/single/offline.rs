//! Serves the log of a stopped member, a backup or a simulated run through an API server in this
//! process, so that each client can read it. The server refuses writes and calls no other server.
use crate::error::ControlError;
use crate::serving_certificate::ServingCertificate;
use apiserver::encryption::Keys;
use apiserver::listener::HttpServer;
use apiserver::server::ApiServer;
use apiserver::state::ServerConfig;
pub use consensus::Member;
use pki::authority::{Authority, CertificateSubject};
use std::net::Ipv4Addr;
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

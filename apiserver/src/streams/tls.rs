//! TLS to a proxied pod. As in kube-apiserver, the certificate is not verified
//! (InsecureSkipVerify): the pod is identified by its address, and the request contains no
//! credentials.
use crate::http::request::Duplex;
use api::status::Status;
use serde_json::Value;
use std::net::{IpAddr, Ipv4Addr};

/// Performs the handshake on `stream`. The server name is an IP address, so no SNI is sent.
///
/// # Errors
/// 503 if the handshake fails.
pub(super) async fn connect(
    stream: Box<dyn Duplex>,
    address: &Value,
) -> Result<Box<dyn Duplex>, Status> {
    let address = address.as_str().and_then(|address| address.parse().ok());
    let server = address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)).to_string();
    match https::Tls::unverified().connect(&server, stream).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(error) => Err(Status::unavailable(format!("error trying to reach service: {error}"))),
    }
}

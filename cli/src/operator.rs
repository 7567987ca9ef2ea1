//! A client for the administrative API under `/rutter/v1/`, and readiness checks of members and
//! nodes.
use crate::client::{ApiClient, Connection};
use crate::failure::Failure;
use crate::kubeconfig;
use control::member_protocol::ClusterStatus;
use control::operator::request::OperatorRequest;
use hyper::Method;
use serde_json::Value;
use std::path::Path;

/// Sends a request whose answer is JSON.
pub async fn call(target: &ApiClient, request: &OperatorRequest) -> Result<Value, Failure> {
    send(&mut target.connect().await?, request).await
}

async fn send(connection: &mut Connection, request: &OperatorRequest) -> Result<Value, Failure> {
    let body = request.body();
    let method = if body.is_some() { Method::POST } else { Method::GET };
    connection.json(method, &request.path(), body.as_ref()).await
}

/// Members, leader, revision, state hashes, nodes.
pub async fn status(target: &ApiClient) -> Result<ClusterStatus, Failure> {
    status_through(&mut target.connect().await?).await
}

/// As [`status`], for a caller that asks often.
pub(crate) async fn status_through(connection: &mut Connection) -> Result<ClusterStatus, Failure> {
    let status = send(connection, &OperatorRequest::Status).await?;
    serde_json::from_value(status).map_err(|error| {
        Failure::new(
            format!("cannot parse the member's status ({error})"),
            "use the same version of rutter as the members",
        )
    })
}

/// A join token for `role`, and only for `node` if that is given.
pub async fn token(
    target: &ApiClient,
    role: pki::token::Role,
    node: Option<String>,
) -> Result<String, Failure> {
    let response =
        call(target, &OperatorRequest::CreateToken { role, valid_seconds: None, node }).await?;
    let text = response.get("token").and_then(Value::as_str);
    text.map(str::to_owned)
        .ok_or_else(|| Failure::new("the member returned no token", "see its log"))
}

/// Whether `/readyz` succeeds on this local port.
pub async fn ready(config: &Path, port: u16) -> bool {
    let Ok(mut config) = kubeconfig::read(config) else { return false };
    config.server = format!("https://127.0.0.1:{port}");
    let Ok(target) = ApiClient::new(&config) else { return false };
    let Ok(mut connection) = target.connect().await else { return false };
    matches!(connection.call(Method::GET, "/readyz", None).await, Ok((200, _)))
}

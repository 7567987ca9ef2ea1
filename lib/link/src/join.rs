//! The client side of joining a cluster with a token. The machine generates a key, and a member
//! signs the public key.
//!
//! The session has no client certificate: the token authenticates the machine, and the token's pin
//! authenticates the cluster. A new member gets the CA key later, after the cluster has added it.
use crate::error::LinkError;
use crate::limits::{CONNECT_MAX, JOIN_RETRY, JOIN_WAIT};
use crate::quic::Endpoint;
use crate::session::Session;
use model::ip_family::IpFamilies;
use pki::authority::{Identity, Key, cluster_of_issuer, pins};
use pki::error::PkiError;
use pki::token::{Role, Token};
use serde::{Deserialize, Serialize};

/// The only request that a member accepts without a client certificate.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JoinRequest {
    /// The join token in its text form.
    pub token: String,
    /// The name of the new node or member.
    pub name: String,
    /// PEM.
    pub public_key: String,
    /// Always true. With IPv6, a member of the previous version refuses a request without it.
    #[serde(default)]
    pub supports_ipv6: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum JoinResponse {
    #[serde(rename_all = "camelCase")]
    Welcome {
        /// The id assigned to a new member.
        member_id: Option<u64>,
        cluster: String,
        /// The new certificate, followed by the CA certificate, both in PEM.
        certificate: String,
        authority: String,
        /// The new member's `stateless_reset::ResetSecret`.
        #[serde(default)]
        reset_secret: Option<String>,
        /// Link addresses of all members (`host:port`).
        members: Vec<String>,
        /// The id of the member that the new one replaces.
        #[serde(default)]
        replaces: Option<u64>,
        #[serde(default)]
        families: IpFamilies,
    },
    /// The reason is one line.
    Refused { why: String },
}

/// The result of a successful join.
#[derive(Clone, Debug)]
pub struct Joined {
    pub cluster: String,
    pub identity: Identity,
    /// For members only.
    pub reset_secret: Option<String>,
    /// For members only.
    pub member_id: Option<u64>,
    /// Link addresses of all members.
    pub members: Vec<String>,
    /// The id of the replaced member.
    pub replaces: Option<u64>,
    pub families: IpFamilies,
}

/// Tries the members at `addresses` in order, to join as `name`. A token admits one key, so a
/// caller that got no answer can retry with the same key.
///
/// # Errors
/// If a member rejects the token (no further member is tried), or no address answers in time.
pub async fn join(
    addresses: &[String],
    token: &Token,
    role: Role,
    name: &str,
    key: &Key,
) -> Result<Joined, LinkError> {
    pki::subject::check_name(name)?;
    if token.role != role {
        let is = token.role.text();
        let wanted = role.text();
        return Err(LinkError::Pki(PkiError::Token(format!(
            "it is for a {is}, not for a {wanted}; make one with `rutter token --role {wanted}`"
        ))));
    }
    let endpoint = Endpoint::join(token.pin)?;
    let started = rt::now();
    loop {
        match join_first(&endpoint, addresses, token, name, key).await {
            Err(error @ LinkError::Unreachable { .. }) if rt::now().since(started) < JOIN_WAIT => {
                tracing::warn!(%error, "cannot join yet; will retry");
                rt::sleep(JOIN_RETRY).await;
            }
            result => return result,
        }
    }
}

/// Tries each address once, until a member decides.
async fn join_first(
    endpoint: &Endpoint,
    addresses: &[String],
    token: &Token,
    name: &str,
    key: &Key,
) -> Result<Joined, LinkError> {
    let mut last =
        LinkError::Address { address: String::new(), why: "no member's address was given".into() };
    for address in addresses {
        match endpoint.connect(address).await {
            Ok(session) => {
                let joined = request_join(&session, token, name, key).await;
                session.close("joined");
                match joined {
                    Err(LinkError::Closed(why)) => last = LinkError::Closed(why),
                    decided => return decided,
                }
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Returns the id of the cluster that a token is for, without using the token.
///
/// # Errors
/// If no member of that cluster answers at `addresses`.
pub async fn cluster_of_token(addresses: &[String], token: &Token) -> Result<String, LinkError> {
    let endpoint = Endpoint::join(token.pin)?;
    let mut last = LinkError::Closed("no address of a member is known".into());
    for address in addresses {
        match endpoint.connect(address).await {
            Ok(session) => {
                session.close("asked for the cluster's id");
                let unnamed = || LinkError::ForeignCluster("it has no cluster id".into());
                return session.certificate().and_then(cluster_of_issuer).ok_or_else(unnamed);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Sends the join request and verifies the returned CA against the pin.
async fn request_join(
    session: &Session,
    token: &Token,
    name: &str,
    key: &Key,
) -> Result<Joined, LinkError> {
    let garbage = |why: serde_json::Error| {
        LinkError::Frame(messages::frame::FrameError::Malformed(why.to_string()))
    };
    let request = JoinRequest {
        token: token.to_string(),
        name: name.to_owned(),
        public_key: key.public_pem.clone(),
        supports_ipv6: true,
    };
    let request = serde_json::to_vec(&request).map_err(garbage)?;
    let late = || LinkError::Closed("the member gave no answer in time".into());
    let answer = rt::timeout(CONNECT_MAX * 2, session.call(&request)).await.ok_or_else(late)??;
    match serde_json::from_slice(&answer).map_err(garbage)? {
        JoinResponse::Refused { why } => Err(LinkError::Refused(why)),
        JoinResponse::Welcome {
            member_id,
            cluster,
            certificate,
            authority,
            reset_secret,
            members,
            replaces,
            families,
        } => {
            if !pins(&authority).contains(&token.pin) {
                return Err(LinkError::ForeignCluster(
                    "its CA does not match the join token".into(),
                ));
            }
            let key_pem = key.private_pem.clone();
            let identity =
                Identity { authority_pem: authority, certificate_pem: certificate, key_pem };
            Ok(Joined { cluster, identity, reset_secret, member_id, members, replaces, families })
        }
    }
}

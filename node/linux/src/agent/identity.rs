//! Finds the identity with which an agent starts: the saved one, or a new one for its token.
use super::error::AgentError;
use crate::state_file::DiskStateFile;
use node::agent::{IdentityFiles, NodeIdentity, join_cluster};
use node::state_file::StateFile as _;
use pki::authority::fingerprint;
use pki::token::Token;
use std::path::Path;

/// The flags that say how the node joins.
pub(super) struct JoinFlags<'a> {
    pub(super) name: &'a str,
    pub(super) join: &'a [String],
    pub(super) token: Option<&'a str>,
    pub(super) runtime: String,
}

/// Loads the node's identity, whatever the clock says about its certificate. Joins if there is
/// none, or if the token shows that the cluster's CA was replaced without this node.
pub(super) async fn load_or_join(
    flags: &JoinFlags<'_>,
    dir: &Path,
) -> Result<NodeIdentity, AgentError> {
    let before = NodeIdentity::read(dir).map_err(|error| AgentError::Identity(error.into()))?;
    let Some(mut identity) = before else {
        let token = flags.token.ok_or(AgentError::NotJoined { dir: dir.to_owned() })?;
        let token = Token::parse(token).map_err(link::error::LinkError::from)?;
        // The saved objects belong to an earlier identity, perhaps of another cluster.
        DiskStateFile::new(dir).remove().await?;
        DiskStateFile::cluster(dir).remove().await?;
        return join(flags, dir, flags.join, &token, None).await;
    };
    if identity.node != flags.name {
        let owner = identity.node;
        let node = flags.name.to_owned();
        return Err(AgentError::OtherNode { dir: dir.to_owned(), owner, node });
    }
    for address in flags.join {
        if !identity.members.contains(address) {
            identity.members.push(address.clone());
        }
    }

    let token = flags.token.map(Token::parse).transpose().map_err(link::error::LinkError::from)?;
    let is_retired = |token: &Token| identity.retired.contains(&fingerprint(&token.pin));
    if token.as_ref().is_some_and(is_retired) {
        tracing::warn!(
            "the token is ignored, because its certificate authority was replaced; if the cluster \
             was recovered from a backup with that authority, run `rutter authority rotate`, and \
             only then make a new token"
        );
    }
    let Some(token) = token.filter(|token| !identity.knows(&token.pin)) else {
        return Ok(identity);
    };
    let members = if flags.join.is_empty() { &identity.members } else { flags.join };
    if link::join::cluster_of_token(members, &token).await.as_ref() != Ok(&identity.cluster) {
        return Err(AgentError::OtherCluster { dir: dir.to_owned(), cluster: identity.cluster });
    }
    join(flags, dir, members, &token, Some(&identity)).await
}

async fn join(
    flags: &JoinFlags<'_>,
    dir: &Path,
    members: &[String],
    token: &Token,
    before: Option<&NodeIdentity>,
) -> Result<NodeIdentity, AgentError> {
    let files = IdentityFiles(dir.to_owned());
    let runtime = &flags.runtime;
    let joined = join_cluster(&files, flags.name, members, token, runtime, before).await;
    joined.map_err(|error| AgentError::Identity(error.into()))
}

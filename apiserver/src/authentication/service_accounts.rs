//! The service account token authenticator. Signature checks are cached. The account and the bound
//! object are looked up on every request, so a token becomes invalid as soon as its pod is deleted.
use super::authenticator::TokenError::{self, Invalid};
use super::authenticator::{Authenticator, TokenInfo, TokenResult};
use super::claims::{Claims, LEGACY_ISSUER, NameAndUid};
use super::cluster_keys::{ClusterKeys, SharedKeys};
use super::jwt::Jwt;
use super::token_cache::TokenCache;
use crate::encryption::Keys;
use crate::limits::{SIGNATURE_CACHE_TTL, TOKEN_LEEWAY};
use api::cluster_network::ClusterNetwork;
use api::user::UserInfo;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use consensus::Member;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::object::Object;
use model::revision::Millis;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// The label that suspends the token in a Secret (KEP-2799).
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";

pub struct ServiceAccounts {
    member: Member,
    keys: SharedKeys,
    /// By signature. The rest of a token is no secret, and comparing it costs less than a digest.
    verified: TokenCache<Arc<VerifiedToken>>,
    /// The keys that open the Secret of a legacy token.
    secrets: Keys,
}

struct VerifiedToken {
    signed: Box<str>,
    claims: Arc<Claims>,
    keys: Arc<ClusterKeys>,
}

impl ServiceAccounts {
    #[must_use]
    pub fn new(member: Member, keys: SharedKeys, secrets: Keys) -> Self {
        Self { member, keys, secrets, verified: TokenCache::default() }
    }

    /// Returns `Ok(None)` for a token of another issuer.
    fn verify_signature(&self, token: &str) -> Result<Option<Arc<Claims>>, TokenError> {
        let Some((signed, signature)) = token.rsplit_once('.') else { return Ok(None) };
        if let Some(known) = self.verified.get(signature)
            && *known.signed == *signed
            && self.keys.is(&known.keys)
        {
            return Ok(Some(known.claims.clone()));
        }
        let own = ClusterNetwork::read(&*self.member.view()).issuer();
        let Some(read) =
            Jwt::read(token).filter(|read| [&*own, LEGACY_ISSUER].contains(&read.issuer()))
        else {
            return Ok(None);
        };
        let keys = self.keys.get();
        let claims = read.verify(keys.public()).and_then(Claims::read).map(Arc::new);
        let claims = claims.ok_or_else(|| Invalid("invalid bearer token".into()))?;
        let verified = VerifiedToken { signed: signed.into(), claims: claims.clone(), keys };
        self.verified.insert(signature, Arc::new(verified), SIGNATURE_CACHE_TTL);
        Ok(Some(claims))
    }

    async fn check_token(&self, token: &str, requested: &[String]) -> TokenResult {
        let Some(claims) = self.verify_signature(token)? else { return Ok(None) };
        let now = self.member.now();
        claims.check_validity_period(now)?;
        let valid_audiences = valid_audiences(&claims, requested)?;
        let seen =
            match check_objects_exist(&self.member.view(), &self.secrets, &claims, token, now) {
                // This follower may lag behind the member that created the object.
                Err(_) if self.member.leading().is_none() => {
                    let newest = self.member.linearizable().await?;
                    check_objects_exist(&newest, &self.secrets, &claims, token, now)
                }
                seen => seen,
            };
        seen.map(|()| Some(TokenInfo { user: user(&claims), audiences: valid_audiences }))
    }
}

impl Authenticator for ServiceAccounts {
    fn authenticate<'a>(
        &'a self,
        token: &'a str,
        audiences: &'a [String],
    ) -> BoxFuture<'a, TokenResult> {
        self.check_token(token, audiences).boxed()
    }
}

/// The requested audiences for which the token is valid. Empty for a legacy token, which has no
/// audience.
fn valid_audiences(claims: &Claims, requested: &[String]) -> Result<Vec<String>, TokenError> {
    if claims.expires.is_none() {
        return Ok(Vec::new());
    }
    let both: Vec<String> =
        requested.iter().filter(|one| claims.audiences.contains(one)).cloned().collect();
    if both.is_empty() {
        let has = &claims.audiences;
        return Err(Invalid(format!(
            "token audiences {has:?} is invalid for the target audiences {requested:?}"
        )));
    }
    Ok(both)
}

/// Checks that the account and the bound objects exist, have the claimed uids, and are not past
/// their deletion time plus leeway.
fn check_objects_exist(
    view: &View,
    keys: &Keys,
    claims: &Claims,
    token: &str,
    now: Millis,
) -> Result<(), TokenError> {
    let Claims { namespace, account, .. } = claims;
    let live = |object: &&Arc<Object>| {
        let leeway = u64::try_from(TOKEN_LEEWAY.as_millis()).unwrap_or_default();
        object.facet.deleting().is_none_or(|at| at.0.saturating_add(leeway) >= now.0)
    };
    let found = view.get("serviceaccounts", namespace, &account.name);
    let found =
        found.ok_or_else(|| Invalid(format!("serviceaccounts {:?} not found", account.name)))?;
    if !live(&found) {
        return Err(Invalid(format!(
            "service account {namespace}/{} has been deleted",
            account.name
        )));
    }
    let uid = found.uid.to_string();
    if uid != account.uid {
        return Err(Invalid(format!(
            "service account UID ({uid}) does not match claim ({})",
            account.uid
        )));
    }
    let bound = |resource: &str, what: &str, namespace: &str, named: &NameAndUid| {
        let invalidated = || Invalid("service account token has been invalidated".into());
        let found =
            view.get(resource, namespace, &named.name).filter(live).ok_or_else(invalidated)?;
        let uid = found.uid.to_string();
        if named.uid.is_empty() || uid == named.uid {
            return Ok(found);
        }
        Err(Invalid(format!(
            "{what} UID ({uid}) does not match service account {what} ref claim ({})",
            named.uid
        )))
    };
    if let Some(secret) = &claims.secret {
        let found = bound("secrets", "secret", namespace, secret)?;
        if claims.expires.is_none() && found.facet.label(INVALID_SINCE).is_some() {
            return Err(Invalid(format!(
                "the token in secret {namespace}/{} has been marked invalid: remove the label \
                 {INVALID_SINCE} from the secret to use it again",
                secret.name
            )));
        }
        let stored = || {
            keys.open(found)
                .map(|open| open.value())
                .map_err(|error| TokenError::Secret(error.into()))
        };
        if claims.expires.is_none() && stored_token(&stored()?).as_deref() != Some(token) {
            return Err(Invalid("token does not match server's copy".into()));
        }
    }
    match (&claims.pod, &claims.node) {
        // In a token that is bound to a pod, the node claim is only informational.
        (Some(pod), _) => bound("pods", "pod", namespace, pod).map(drop),
        (None, Some(node)) => bound("nodes", "node", "", node).map(drop),
        (None, None) => Ok(()),
    }
}

/// The token that a Secret holds.
fn stored_token(secret: &Value) -> Option<String> {
    String::from_utf8(STANDARD.decode(secret["data"]["token"].as_str()?).ok()?).ok()
}

fn user(claims: &Claims) -> UserInfo {
    let Claims { namespace, account, .. } = claims;
    let groups =
        ["system:serviceaccounts".to_owned(), format!("system:serviceaccounts:{namespace}")];
    let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
    let mut user =
        UserInfo::new(&format!("system:serviceaccount:{namespace}:{}", account.name), &groups);
    user.uid = account.uid.as_str().into();
    let mut add_extra = |name: &str, value: String| {
        if !value.is_empty() {
            user.extra
                .insert(format!("authentication.kubernetes.io/{name}").into(), vec![value.into()]);
        }
    };
    if !claims.id.is_empty() {
        add_extra("credential-id", format!("JTI={}", claims.id));
    }
    for (what, named) in [("pod", &claims.pod), ("node", &claims.node)] {
        if let Some(NameAndUid { name, uid }) = named {
            add_extra(&format!("{what}-name"), name.clone());
            add_extra(&format!("{what}-uid"), uid.clone());
        }
    }
    user
}

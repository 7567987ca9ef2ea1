//! The OpenID Connect authenticator (Core 1.0, Discovery 1.0). It fetches the issuer's keys on
//! first use, and again when no known key verifies a token.
use super::authenticator::{Authenticator, TokenInfo, TokenResult};
use super::jwt::{Jwt, audiences};
use super::keys::PublicKey;
use crate::extension::outbound_https::HttpsClient;
use crate::limits::{ISSUER_KEYS_TTL, ISSUER_REFRESH_MIN};
use api::user::UserInfo;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::Mutex;

/// The configuration of one issuer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssuerConfig {
    /// The `iss` claim of its tokens. Also the base of the discovery URL, unless `discovery` is
    /// set.
    pub url: String,
    pub discovery: String,
    /// A token must have one of these audiences.
    pub audiences: Vec<String>,
    /// The claims that hold the user's name, groups and uid; empty if not mapped.
    pub username: ClaimMapping,
    pub groups: ClaimMapping,
    pub uid: String,
    /// Claim names with their required values.
    pub required: Vec<(String, String)>,
}

/// A claim name, and a prefix to add to its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimMapping {
    pub name: String,
    pub prefix: String,
}

impl ClaimMapping {
    /// Adds the prefix to a value of the claim. The issuer may not name Kubernetes' own users and
    /// groups, such as `system:masters`, unless the prefix itself begins with `system:`.
    fn apply(&self, value: &str) -> Result<String, String> {
        const RESERVED: &str = "system:";
        let name = format!("{}{value}", self.prefix);
        if name.starts_with(RESERVED) && !self.prefix.starts_with(RESERVED) {
            return Err(format!(
                "oidc: claim {:?} gives the reserved name {name:?}; to allow such names, let the \
                 prefix in claimMappings begin with {RESERVED}",
                self.name
            ));
        }
        Ok(name)
    }
}

pub struct Oidc {
    issuer: IssuerConfig,
    client: HttpsClient,
    keys: Mutex<CachedKeys>,
}

/// The issuer's keys and the time of the last fetch.
#[derive(Default)]
struct CachedKeys {
    at: Option<rt::Instant>,
    keys: Arc<Vec<PublicKey>>,
}

impl Oidc {
    #[must_use]
    pub fn new(issuer: IssuerConfig, client: HttpsClient) -> Self {
        Self { issuer, client, keys: Mutex::default() }
    }

    /// Returns keys that are at most `age` old. Concurrent callers share one fetch.
    async fn keys(&self, age: std::time::Duration) -> Result<Arc<Vec<PublicKey>>, String> {
        let mut fetched = self.keys.lock().await;
        let fresh = fetched.at.is_some_and(|at| rt::now().since(at) < age);
        if !fresh {
            fetched.at = Some(rt::now());
            match self.fetch().await {
                Ok(keys) => fetched.keys = Arc::new(keys),
                // Cached keys remain valid while the issuer is unreachable.
                Err(error) if fetched.keys.is_empty() => {
                    fetched.at = None;
                    tracing::warn!(
                        issuer = self.issuer.url,
                        error,
                        "cannot fetch the OIDC issuer's keys; rejecting its tokens"
                    );
                    return Err(format!("oidc: fetching keys {error}"));
                }
                Err(error) => tracing::warn!(
                    issuer = self.issuer.url,
                    error,
                    "cannot refresh the OIDC issuer's keys; using the cached keys"
                ),
            }
        }
        Ok(fetched.keys.clone())
    }

    async fn fetch(&self) -> Result<Vec<PublicKey>, String> {
        let IssuerConfig { url, discovery, .. } = &self.issuer;
        let at = if discovery.is_empty() {
            format!("{}/.well-known/openid-configuration", url.trim_end_matches('/'))
        } else {
            discovery.clone()
        };
        let document = self.client.request_json(&at, None, None).await?;
        if document["issuer"] != url.as_str() {
            return Err(format!(
                "{at}: the discovery document belongs to another issuer: {}",
                document["issuer"]
            ));
        }
        let keys = document["jwks_uri"]
            .as_str()
            .ok_or_else(|| format!("{at}: the discovery document has no jwks_uri"))?;
        Ok(PublicKey::from_jwks(&self.client.request_json(keys, None, None).await?))
    }

    async fn check_token(&self, token: &str) -> TokenResult {
        let Some(read) = Jwt::read(token).filter(|read| read.issuer() == self.issuer.url) else {
            return Ok(None);
        };
        let keys = self.keys(ISSUER_KEYS_TTL).await?;
        let claims = match read.verify(&*keys) {
            Some(claims) => claims.clone(),
            None => {
                // The issuer may have rotated its keys.
                let keys = self.keys(ISSUER_REFRESH_MIN).await?;
                let proved = read.verify(&*keys).cloned();
                proved.ok_or(
                    "oidc: verify token: failed to verify signature: failed to verify id \
                    token signature",
                )?
            }
        };
        let user = self.issuer.user(&claims, rt::wall().0 / 1_000)?;
        Ok(Some(TokenInfo { user, audiences: Vec::new() }))
    }
}

impl Authenticator for Oidc {
    fn authenticate<'a>(
        &'a self,
        token: &'a str,
        _audiences: &'a [String],
    ) -> BoxFuture<'a, TokenResult> {
        self.check_token(token).boxed()
    }
}

impl IssuerConfig {
    /// Maps verified claims to a user. `now` is in seconds since the epoch.
    ///
    /// # Errors
    /// If the audience is wrong, the token is expired or not yet valid, a required claim is
    /// missing, or a name is reserved.
    pub fn user(&self, claims: &Value, now: u64) -> Result<UserInfo, String> {
        let seconds = |name: &str| claims[name].as_f64().map(|seconds| seconds.max(0.0) as u64);
        match seconds("exp") {
            Some(expires) if expires > now => {}
            _ => return Err("oidc: verify token: oidc: token is expired".into()),
        }
        let leeway = crate::limits::TOKEN_LEEWAY.as_secs();
        if seconds("nbf").is_some_and(|begins| begins > now + leeway) {
            return Err("oidc: verify token: oidc: token is not valid yet".into());
        }
        let has = audiences(claims);
        if !self.audiences.iter().any(|one| has.contains(one)) {
            return Err(format!(
                "oidc: verify token: oidc: expected audience in {:?} got {has:?}",
                self.audiences
            ));
        }
        for (name, value) in &self.required {
            if claims[name] != value.as_str() {
                return Err(format!("oidc: required claim {name} value does not match"));
            }
        }
        let name = claims[&self.username.name].as_str().filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| {
            format!("oidc: parse username claims {:?}: claim not present", self.username.name)
        })?;
        if self.username.name == "email"
            && claims.get("email_verified").is_some_and(|verified| *verified != true)
        {
            return Err("oidc: email not verified".into());
        }
        let groups = self.groups(&claims[&self.groups.name])?;
        let groups: Vec<String> =
            groups.iter().map(|group| self.groups.apply(group)).collect::<Result<_, _>>()?;
        let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
        let mut user = UserInfo::new(&self.username.apply(name)?, &groups);
        user.uid =
            claims[&self.uid].as_str().filter(|_| !self.uid.is_empty()).unwrap_or_default().into();
        Ok(user)
    }

    /// One group or a list of them.
    fn groups(&self, claim: &Value) -> Result<Vec<String>, String> {
        let wrong = || {
            format!(
                "oidc: parse groups claim {:?}: must be a string or a list of strings",
                self.groups.name
            )
        };
        match claim {
            Value::Null => Ok(Vec::new()),
            Value::String(one) => Ok(vec![one.clone()]),
            Value::Array(list) => list
                .iter()
                .map(|group| group.as_str().map(str::to_owned).ok_or_else(wrong))
                .collect(),
            _ => Err(wrong()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_issuer_names_system_users_and_groups_only_through_the_prefix() {
        for (prefix, name, group, accepted) in [
            ("", "jane", "dev", true),
            ("", "system:node:n1", "dev", false),
            ("", "jane", "system:masters", false),
            ("sys", "jane", "tem:masters", false),
            ("oidc:", "system:node:n1", "system:masters", true),
            ("system:", "jane", "masters", true),
        ] {
            let claim = |name: &str| ClaimMapping { name: name.into(), prefix: prefix.into() };
            let issuer = IssuerConfig {
                audiences: vec!["app".into()],
                username: claim("sub"),
                groups: claim("groups"),
                ..IssuerConfig::default()
            };
            let claims = json!({"aud": "app", "exp": 9, "sub": name, "groups": [group]});
            assert_eq!(issuer.user(&claims, 1).is_ok(), accepted, "{prefix} {name} {group}");
        }
    }
}

//! The OpenID Connect authenticator (Core 1.0, Discovery 1.0). It fetches the issuer's keys on
//! first use, and again when no known key verifies a token.
use super::authenticator::TokenError::{self, Invalid};
use super::authenticator::{Authenticator, TokenInfo, TokenResult};
use super::claim_expressions::{ClaimExpression, ClaimExpressions, ExpressionError, check_rules};
use super::jwt::{Jwt, audiences};
use super::keys::PublicKey;
use crate::extension::outbound_https::{FetchError, HttpsClient};
use crate::limits::{ISSUER_KEYS_TTL, ISSUER_REFRESH_MIN};
use api::user::{CREDENTIAL, UserInfo};
use cel::Effort;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Mutex;

/// The configuration of one issuer.
#[derive(Debug, Default)]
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
    pub expressions: ClaimExpressions,
}

const RESERVED: &str = "system:";

/// A claim name, and a prefix to add to its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimMapping {
    pub name: String,
    pub prefix: String,
}

impl ClaimMapping {
    /// Adds the prefix to a value of the claim. The issuer may not name Kubernetes' own users and
    /// groups, such as `system:masters`, unless the prefix itself begins with `system:`.
    fn apply(&self, value: &str) -> Result<String, TokenError> {
        let name = format!("{}{value}", self.prefix);
        if name.starts_with(RESERVED) && !self.prefix.starts_with(RESERVED) {
            return Err(Invalid(format!(
                "oidc: claim {:?} gives the reserved name {name:?}; to allow such names, let the \
                 prefix in claimMappings begin with {RESERVED}",
                self.name
            )));
        }
        Ok(name)
    }
}

pub struct Oidc {
    issuer: Arc<IssuerConfig>,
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
        Self { issuer: Arc::new(issuer), client, keys: Mutex::default() }
    }

    /// Returns keys that are at most `age` old. Concurrent callers share one fetch.
    async fn keys(&self, age: std::time::Duration) -> Result<Arc<Vec<PublicKey>>, TokenError> {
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
                        %error,
                        "cannot fetch the OIDC issuer's keys; rejecting its tokens"
                    );
                    return Err(TokenError::IssuerKeys(error.into()));
                }
                Err(error) => tracing::warn!(
                    issuer = self.issuer.url,
                    %error,
                    "cannot refresh the OIDC issuer's keys; using the cached keys"
                ),
            }
        }
        Ok(fetched.keys.clone())
    }

    async fn fetch(&self) -> Result<Vec<PublicKey>, FetchError> {
        let IssuerConfig { url, discovery, .. } = &*self.issuer;
        let at = if discovery.is_empty() {
            format!("{}/.well-known/openid-configuration", url.trim_end_matches('/'))
        } else {
            discovery.clone()
        };
        let document = self.client.request_json(&at, None, None).await?;
        if document["issuer"] != url.as_str() {
            return Err(FetchError::OtherIssuer { url: at, issuer: document["issuer"].clone() });
        }
        let keys = document["jwks_uri"].as_str().ok_or(FetchError::NoKeys { url: at })?;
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
                let reason = "oidc: verify token: failed to verify signature: failed to verify id \
                    token signature";
                proved.ok_or_else(|| Invalid(reason.into()))?
            }
        };

        let issuer = self.issuer.clone();
        let now = rt::wall().0 / 1_000;
        let map = move |effort: Effort| (issuer.user(&claims, now, &effort), effort.is_exhausted());
        let user = match map(Effort::inline()) {
            (user, false) => user?,
            (_, true) => {
                let done = rt::blocking("claims", move || map(Effort::unlimited())).await;
                done.map_err(|_| TokenError::Interrupted)?.0?
            }
        };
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
    /// missing, a rule does not hold, or a name is reserved.
    pub fn user(&self, claims: &Value, now: u64, effort: &Effort) -> Result<UserInfo, TokenError> {
        self.check_claims(claims, now)?;
        let expressions = &self.expressions;
        check_rules(&expressions.claim_rules, claims, effort)
            .map_err(failed("claim validation expression"))?;

        let name = self.name(claims, effort)?;
        let groups = self.mapped_groups(claims, effort)?;
        let uid = match &expressions.uid {
            Some(uid) => uid.string(claims, effort).map_err(failed("uid claim expression"))?,
            None if self.uid.is_empty() => String::new(),
            None => claims[&self.uid].as_str().unwrap_or_default().to_owned(),
        };
        let extra = self.extra(claims, effort)?;

        // The rules see the groups without `system:authenticated`.
        let user = json!({"username": name, "uid": uid, "groups": groups, "extra": extra});
        check_rules(&expressions.user_rules, &user, effort)
            .map_err(failed("user info validation rule"))?;

        let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
        Ok(UserInfo { uid: uid.into(), extra, ..UserInfo::new(&name, &groups) })
    }

    fn check_claims(&self, claims: &Value, now: u64) -> Result<(), TokenError> {
        let seconds = |name: &str| claims[name].as_f64().map(|seconds| seconds.max(0.0) as u64);
        match seconds("exp") {
            Some(expires) if expires > now => {}
            _ => return Err(Invalid("oidc: verify token: oidc: token is expired".into())),
        }
        let leeway = crate::limits::TOKEN_LEEWAY.as_secs();
        if seconds("nbf").is_some_and(|begins| begins > now + leeway) {
            return Err(Invalid("oidc: verify token: oidc: token is not valid yet".into()));
        }
        let has = audiences(claims);
        if !self.audiences.iter().any(|one| has.contains(one)) {
            return Err(Invalid(format!(
                "oidc: verify token: oidc: expected audience in {:?} got {has:?}",
                self.audiences
            )));
        }
        for (name, value) in &self.required {
            if claims[name] != value.as_str() {
                return Err(Invalid(format!("oidc: required claim {name} value does not match")));
            }
        }
        Ok(())
    }

    fn name(&self, claims: &Value, effort: &Effort) -> Result<String, TokenError> {
        if let Some(expression) = &self.expressions.username {
            let name =
                expression.string(claims, effort).map_err(failed("username claim expression"))?;
            if name.is_empty() {
                return Err(Invalid(
                    "oidc: empty username via CEL expression is not allowed".into(),
                ));
            }
            return unreserved(expression, name);
        }

        let name = claims[&self.username.name].as_str().filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| {
            Invalid(format!(
                "oidc: parse username claims {:?}: claim not present",
                self.username.name
            ))
        })?;
        if self.username.name == "email"
            && claims.get("email_verified").is_some_and(|verified| *verified != true)
        {
            return Err(Invalid("oidc: email not verified".into()));
        }
        self.username.apply(name)
    }

    fn mapped_groups(&self, claims: &Value, effort: &Effort) -> Result<Vec<String>, TokenError> {
        match &self.expressions.groups {
            Some(expression) => {
                let groups =
                    expression.strings(claims, effort).map_err(failed("group claim expression"))?;
                groups.into_iter().map(|group| unreserved(expression, group)).collect()
            }
            None => {
                let groups = self.groups(&claims[&self.groups.name])?;
                groups.iter().map(|group| self.groups.apply(group)).collect()
            }
        }
    }

    fn extra(
        &self,
        claims: &Value,
        effort: &Effort,
    ) -> Result<BTreeMap<Box<str>, Vec<Box<str>>>, TokenError> {
        let mut extra = BTreeMap::new();
        if let Some(id) = claims["jti"].as_str().filter(|id| !id.is_empty()) {
            extra.insert(CREDENTIAL.into(), vec![format!("JTI={id}").into()]);
        }
        for (key, expression) in &self.expressions.extra {
            let values =
                expression.strings(claims, effort).map_err(failed("extra claim expression"))?;
            if !values.is_empty() {
                extra.insert(key.as_str().into(), values.into_iter().map(Box::from).collect());
            }
        }
        Ok(extra)
    }

    /// One group or a list of them.
    fn groups(&self, claim: &Value) -> Result<Vec<String>, TokenError> {
        let wrong = || {
            Invalid(format!(
                "oidc: parse groups claim {:?}: must be a string or a list of strings",
                self.groups.name
            ))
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

fn failed(what: &'static str) -> impl Fn(ExpressionError) -> TokenError {
    move |source| TokenError::Expression { what, source }
}

/// The counterpart of `ClaimMapping::apply` for an expression.
fn unreserved(expression: &ClaimExpression, name: String) -> Result<String, TokenError> {
    if name.starts_with(RESERVED) && !expression.allows_reserved(&name) {
        return Err(Invalid(format!(
            "oidc: an expression gives the reserved name {name:?}; to allow it, write it out in \
             the expression, or let the expression begin with '{RESERVED}"
        )));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let user = issuer.user(&claims, 1, &Effort::inline());
            assert_eq!(user.is_ok(), accepted, "{prefix} {name} {group}");
        }
    }
}

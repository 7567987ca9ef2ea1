//! The token webhook authenticator: sends a TokenReview (authentication.k8s.io/v1) to an external
//! server.
use super::authenticator::TokenError::{self, Invalid};
use super::authenticator::{Authenticator, TokenInfo, TokenResult};
use super::token_cache::TokenCache;
use crate::extension::outbound_https::{FetchError, HttpsClient};
use crate::limits::{
    WEBHOOK_ACCEPTED_TTL, WEBHOOK_ATTEMPTS, WEBHOOK_REJECTED_TTL, WEBHOOK_RETRY_DELAY,
};
use api::user::UserInfo;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::redaction::KnownCredentials;
use serde_json::{Value, json};

pub struct Webhook {
    url: String,
    client: HttpsClient,
    /// The API server's own token for the webhook; may be empty.
    bearer: String,
    cache: TokenCache<TokenResult>,
}

impl Webhook {
    #[must_use]
    pub fn new(url: String, client: HttpsClient, bearer: String) -> Self {
        Self { url, client, bearer, cache: TokenCache::default() }
    }

    async fn check_token(&self, token: &str, audiences: &[String]) -> TokenResult {
        // The result depends on the audiences, so they are part of the cache key.
        let cache_key = format!("{token}\n{}", audiences.join("\n"));
        if let Some(result) = self.cache.get(&cache_key) {
            return result;
        }
        let review = self.review(token, audiences).await;
        let review = review.map_err(|error| {
            tracing::warn!(%error, "token webhook failed; rejecting the token");
            TokenError::Webhook(error.into())
        });
        let result = match parse_status(&review?["status"], audiences) {
            Err(Invalid(reason)) => Err(Invalid(self.redact(&reason, token))),
            result => result,
        };
        let lifetime =
            if matches!(result, Ok(Some(_))) { WEBHOOK_ACCEPTED_TTL } else { WEBHOOK_REJECTED_TTL };
        self.cache.insert(&cache_key, result.clone(), lifetime);
        result
    }

    /// Removes all that a request has sent from the webhook's `reason`, which reaches the log and
    /// the caller of a TokenReview.
    fn redact(&self, reason: &str, token: &str) -> String {
        let mut sent = KnownCredentials::new();
        sent.add(token);
        sent.add(&self.bearer);
        sent.add(self.url.split_once('?').map_or("", |(_, query)| query));
        sent.redact(reason)
    }

    /// Sends the TokenReview, with retries. Failures are not cached.
    async fn review(&self, token: &str, audiences: &[String]) -> Result<Value, FetchError> {
        let review = json!({
            "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview",
            "metadata": {"creationTimestamp": null},
            "spec": {"token": token, "audiences": audiences},
        });
        let bearer = Some(self.bearer.as_str()).filter(|bearer| !bearer.is_empty());
        let mut attempt = 1;
        loop {
            match self.client.request_json(&self.url, Some(&review), bearer).await {
                Err(error) if attempt < WEBHOOK_ATTEMPTS => {
                    tracing::debug!(%error, "token webhook failed; retrying");
                    attempt += 1;
                    rt::sleep(WEBHOOK_RETRY_DELAY).await;
                }
                result => return result,
            }
        }
    }
}

impl Authenticator for Webhook {
    fn authenticate<'a>(
        &'a self,
        token: &'a str,
        audiences: &'a [String],
    ) -> BoxFuture<'a, TokenResult> {
        self.check_token(token, audiences).boxed()
    }
}

/// Interprets a TokenReview status. A token that is valid only for other audiences is not accepted.
fn parse_status(status: &Value, requested: &[String]) -> TokenResult {
    if status["authenticated"] != true {
        return match status["error"].as_str().unwrap_or_default() {
            "" => Ok(None),
            error => Err(Invalid(error.to_owned())),
        };
    }
    let texts = |list: &Value| -> Vec<String> {
        list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let returned = &status["user"];
    let groups = texts(&status["user"]["groups"]);
    let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
    let mut user = UserInfo::new(returned["username"].as_str().unwrap_or_default(), &groups);
    if user.name.is_empty() {
        return Err(Invalid("the token webhook returned no username".into()));
    }
    user.uid = returned["uid"].as_str().unwrap_or_default().into();
    let extra = returned["extra"].as_object().into_iter().flatten();
    user.extra = extra
        .map(|(name, values)| {
            (name.as_str().into(), texts(values).into_iter().map(Into::into).collect())
        })
        .collect();
    let mut audiences = texts(&status["audiences"]);
    let returned = !audiences.is_empty();
    audiences.retain(|one| requested.contains(one));
    Ok(if returned && audiences.is_empty() { None } else { Some(TokenInfo { user, audiences }) })
}

#[cfg(test)]
mod tests {
    use super::parse_status;
    use serde_json::json;

    #[test]
    fn a_token_for_another_audience_is_rejected() {
        let requested = ["here".to_owned()];
        for (returned, expected) in [
            (json!([]), Some(vec![])),
            (json!(["there", "here"]), Some(vec!["here".to_owned()])),
            (json!(["there"]), None),
        ] {
            let status =
                json!({"authenticated": true, "user": {"username": "a"}, "audiences": returned});
            let known = parse_status(&status, &requested).expect("no refusal");
            assert_eq!(known.map(|known| known.audiences), expected, "{returned}");
        }
    }
}

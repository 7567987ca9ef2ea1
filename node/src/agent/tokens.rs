//! Tracks the service account tokens of one pod's volumes, and decides when to request them
//! (kubelet: token manager). Pure. Tokens are stored in memory, in the pod's volumes and in the
//! state file.
use crate::limits::{REPORT_AGAIN_AFTER, TOKEN_AGE_MAX, TOKEN_ASK_AGAIN};
use crate::pod::env::TokenKey;
use crate::pod::spec::Pod;
use crate::pod::volume_files::tokens;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct Tokens {
    issued: BTreeMap<TokenKey, IssuedToken>,
    /// Pending or refused requests: the request's id, and the time of the next retry.
    requested: BTreeMap<TokenKey, (u64, u64)>,
}

/// The issued tokens of one pod, as the state file holds them.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SavedTokens(Vec<(TokenKey, IssuedToken)>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct IssuedToken {
    token: String,
    /// The time from which a new token is requested.
    renew_at: u64,
}

impl Tokens {
    /// The tokens to request at `now`: missing ones, and those that are due for renewal.
    #[must_use]
    pub(crate) fn due(&self, pod: &Pod, now: u64) -> Vec<TokenKey> {
        let free =
            |key: &TokenKey| self.requested.get(key).is_none_or(|(_, retry_at)| *retry_at <= now);
        let old = |key: &TokenKey| self.issued.get(key).is_none_or(|issued| issued.renew_at <= now);
        tokens(pod).into_iter().filter(|key| old(key) && free(key)).collect()
    }

    /// Whether the pod has all its tokens.
    #[must_use]
    pub(crate) fn complete(&self, pod: &Pod) -> bool {
        tokens(pod).iter().all(|key| self.issued.contains_key(key))
    }

    /// The time at which the next request is due.
    #[must_use]
    pub(crate) fn next_due(&self, pod: &Pod) -> Option<u64> {
        let at = |key: &TokenKey| {
            let renew_at = self.issued.get(key).map_or(0, |issued| issued.renew_at);
            self.requested.get(key).map_or(renew_at, |(_, retry_at)| renew_at.max(*retry_at))
        };
        tokens(pod).iter().map(at).min()
    }

    pub(crate) fn record_request(&mut self, key: TokenKey, id: u64, now: u64) {
        self.requested.insert(key, (id, now + REPORT_AGAIN_AFTER));
    }

    /// Forgets pending requests, because a new session does not answer them.
    pub(crate) fn forget_requests(&mut self) {
        self.requested.clear();
    }

    /// Handles a response: a token and its expiry, or an error. Returns whether this pod made the
    /// request.
    pub(crate) fn handle_response(
        &mut self,
        id: u64,
        answer: Result<(String, u64), &str>,
        now: u64,
    ) -> bool {
        let Some(key) = self
            .requested
            .iter()
            .find(|(_, (requested, _))| *requested == id)
            .map(|(key, _)| key.clone())
        else {
            return false;
        };
        match answer {
            Ok((token, expires)) => {
                // Like the kubelet, renew after 80 % of the lifetime, and after a day at the
                // latest.
                let life = expires.saturating_sub(now) / 5 * 4;
                self.issued.insert(
                    key.clone(),
                    IssuedToken { token, renew_at: now + life.min(TOKEN_AGE_MAX) },
                );
                self.requested.remove(&key);
            }
            Err(_) => _ = self.requested.insert(key, (id, now + TOKEN_ASK_AGAIN)),
        }
        true
    }

    #[must_use]
    pub(crate) fn saved(&self) -> SavedTokens {
        SavedTokens(self.issued.clone().into_iter().collect())
    }

    /// Adds saved tokens, even expired ones: the pod's volumes need them, and the next session
    /// renews them.
    pub(crate) fn restore(&mut self, saved: SavedTokens) {
        for (key, token) in saved.0 {
            self.issued.entry(key).or_insert(token);
        }
    }

    /// The tokens, for the pod's volumes.
    #[must_use]
    pub(crate) fn texts(&self) -> BTreeMap<TokenKey, String> {
        self.issued.iter().map(|(key, issued)| (key.clone(), issued.token.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tokens_are_asked_for_kept_and_renewed() {
        let source = json!({"serviceAccountToken": {"path": "token", "expirationSeconds": 600}});
        let pod = Pod::read(&json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {
                "containers": [{"name": "c"}],
                "volumes": [{"name": "v", "projected": {"sources": [source]}}],
            },
        }))
        .expect("a pod");
        let mut tokens = Tokens::default();
        let due = tokens.due(&pod, 5);
        assert_eq!(due, [TokenKey { audience: String::new(), seconds: 600 }]);
        tokens.record_request(due[0].clone(), 1, 5);
        assert!(tokens.due(&pod, 6).is_empty() && !tokens.complete(&pod));
        assert!(
            !tokens.handle_response(2, Ok((String::new(), 0)), 6),
            "the response to another pod's request"
        );
        assert!(tokens.handle_response(1, Err("no"), 6));
        assert!(tokens.due(&pod, 7).is_empty(), "a refused request waits before its retry");
        tokens.forget_requests();
        tokens.record_request(tokens.due(&pod, 7)[0].clone(), 3, 7);
        assert!(tokens.handle_response(3, Ok(("t".into(), 600_007)), 7) && tokens.complete(&pod));
        assert_eq!(
            (
                tokens.next_due(&pod),
                tokens.due(&pod, 480_000).len(),
                tokens.due(&pod, 480_007).len()
            ),
            (Some(480_007), 0, 1)
        );
        assert!(
            tokens.complete(&pod) && tokens.texts()[&due[0]] == "t",
            "the old token stays until the new one arrives"
        );
    }
}

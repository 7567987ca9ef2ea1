//! Tracks the service account tokens of one pod's volumes, and decides when to request them
//! (kubelet: token manager). Pure. Tokens are kept in memory and in the pod's volumes. The state
//! file has them only if the operator asks.
use crate::limits::{
    REPORT_AGAIN_AFTER, TOKEN_AGE_MAX, TOKEN_AGE_MIN, TOKEN_ASK_AGAIN, TOKEN_CLOCK_TOLERANCE,
};
use crate::pod::env::TokenKey;
use crate::pod::spec::Pod;
use crate::pod::volume_files::tokens;
use messages::IssuedToken;
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct Tokens {
    issued: BTreeMap<TokenKey, StoredToken>,
    /// Pending or refused requests: the request's id, and the time of the next retry.
    requested: BTreeMap<TokenKey, (u64, Millis)>,
    /// The tokens that the CSI drivers of the pod's volumes request.
    pub(crate) of_drivers: BTreeSet<TokenKey>,
}

/// The issued tokens of one pod, as the state file holds them.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SavedTokens(Vec<(TokenKey, StoredToken)>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct StoredToken {
    token: String,
    /// The time from which a new token is requested. It has no meaning for another process.
    renew_at: Millis,
    #[serde(skip)]
    received: Millis,
    /// The expiry, by the wall clock of the member that has issued the token.
    #[serde(default)]
    expires: Millis,
}

impl Tokens {
    /// Returns the tokens to request at `now`: missing ones, and those that are due for renewal.
    #[must_use]
    pub(crate) fn due(&self, pod: &Pod, now: Millis) -> Vec<TokenKey> {
        let free =
            |key: &TokenKey| self.requested.get(key).is_none_or(|(_, retry_at)| *retry_at <= now);
        let old = |key: &TokenKey| self.issued.get(key).is_none_or(|issued| issued.renew_at <= now);
        self.needed(pod).into_iter().filter(|key| old(key) && free(key)).collect()
    }

    /// Returns whether the pod has all its tokens.
    #[must_use]
    pub(crate) fn complete(&self, pod: &Pod) -> bool {
        self.needed(pod).iter().all(|key| self.issued.contains_key(key))
    }

    /// Returns the time at which the next request is due.
    #[must_use]
    pub(crate) fn next_due(&self, pod: &Pod) -> Option<Millis> {
        let at = |key: &TokenKey| {
            let renew_at = self.issued.get(key).map_or(Millis::EPOCH, |issued| issued.renew_at);
            self.requested.get(key).map_or(renew_at, |(_, retry_at)| renew_at.max(*retry_at))
        };
        self.needed(pod).iter().map(at).min()
    }

    pub(crate) fn record_request(&mut self, key: TokenKey, id: u64, now: Millis) {
        self.requested.insert(key, (id, now + REPORT_AGAIN_AFTER));
    }

    /// Makes the tokens due that do not begin with `header`, because an older key has signed them.
    /// Returns whether there are any.
    pub(crate) fn renew_unless_signed(&mut self, header: &str) -> bool {
        let mut found = false;
        for issued in self.issued.values_mut().filter(|issued| !issued.token.starts_with(header)) {
            issued.renew_at = Millis::EPOCH;
            found = true;
        }
        found
    }

    /// Forgets pending requests, because a new session does not answer them.
    pub(crate) fn forget_requests(&mut self) {
        self.requested.clear();
    }

    /// Returns whether this pod made the request `id`.
    #[must_use]
    pub(crate) fn awaits(&self, id: u64) -> bool {
        self.key_of(id).is_some()
    }

    /// Stores the token for the request `id`.
    pub(crate) fn record_token(&mut self, id: u64, issued: IssuedToken, now: Millis) {
        let Some(key) = self.key_of(id).cloned() else { return };
        // Like the kubelet, renew after 80 % of the lifetime, and after a day at the latest.
        let life = Duration::from_secs(key.seconds) / 5 * 4;
        let renew_at = now + life.clamp(TOKEN_AGE_MIN, TOKEN_AGE_MAX);
        let IssuedToken { token, expires } = issued;
        self.requested.remove(&key);
        self.issued.insert(key, StoredToken { token, renew_at, received: now, expires });
    }

    /// Renews the tokens early whose expiry does not fit the wall clock: a clock was wrong when
    /// they were issued or is wrong now, or the machine was suspended.
    pub(crate) fn renew_if_clocks_differ(&mut self, wall: Millis, now: Millis) {
        for (key, issued) in &mut self.issued {
            let life = Duration::from_secs(key.seconds);
            let remaining = issued.expires.since(wall);
            let fits = life / 6 <= remaining && remaining <= life + TOKEN_CLOCK_TOLERANCE;
            if !fits && now >= issued.received + TOKEN_AGE_MIN {
                issued.renew_at = Millis::EPOCH;
            }
        }
    }

    /// Schedules a retry of the request `id`.
    pub(crate) fn record_refusal(&mut self, id: u64, now: Millis) {
        if let Some(key) = self.key_of(id).cloned() {
            self.requested.insert(key, (id, now + TOKEN_ASK_AGAIN));
        }
    }

    fn needed(&self, pod: &Pod) -> BTreeSet<TokenKey> {
        let mut needed = tokens(pod);
        needed.extend(self.of_drivers.iter().cloned());
        needed
    }

    /// Returns an issued token and its expiry.
    pub(crate) fn get(&self, key: &TokenKey) -> Option<(&str, Millis)> {
        self.issued.get(key).map(|issued| (issued.token.as_str(), issued.expires))
    }

    fn key_of(&self, id: u64) -> Option<&TokenKey> {
        self.requested.iter().find(|(_, (requested, _))| *requested == id).map(|(key, _)| key)
    }

    /// Returns the tokens for the state file. They are marked as due, because the monotonic times
    /// of this process mean nothing to the next one.
    #[must_use]
    pub(crate) fn saved(&self) -> SavedTokens {
        let issued = self.issued.clone().into_iter();
        let due =
            issued.map(|(key, token)| (key, StoredToken { renew_at: Millis::EPOCH, ..token }));
        SavedTokens(due.collect())
    }

    /// Adds saved tokens, even expired ones: the pod's volumes need them, and the next session
    /// renews them.
    pub(crate) fn restore(&mut self, saved: SavedTokens) {
        for (key, token) in saved.0 {
            self.issued.entry(key).or_insert(token);
        }
    }

    /// Returns the tokens, for the pod's volumes.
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
    fn tokens_are_requested_stored_and_renewed() {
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
        let due = tokens.due(&pod, Millis(5));
        assert_eq!(due, [TokenKey { audience: String::new(), seconds: 600 }]);
        tokens.record_request(due[0].clone(), 1, Millis(5));
        assert!(tokens.due(&pod, Millis(6)).is_empty() && !tokens.complete(&pod));
        assert!(!tokens.awaits(2), "the response to another pod's request");
        assert!(tokens.awaits(1));
        tokens.record_refusal(1, Millis(6));
        assert!(tokens.due(&pod, Millis(7)).is_empty(), "a refused request waits before its retry");
        tokens.forget_requests();
        tokens.record_request(tokens.due(&pod, Millis(7))[0].clone(), 3, Millis(7));
        assert!(tokens.awaits(3));
        tokens.record_token(
            3,
            IssuedToken { token: "t".into(), expires: Millis(600_007) },
            Millis(7),
        );
        assert!(tokens.complete(&pod));
        assert_eq!(
            (
                tokens.next_due(&pod),
                tokens.due(&pod, Millis(480_000)).len(),
                tokens.due(&pod, Millis(480_007)).len()
            ),
            (Some(Millis(480_007)), 0, 1)
        );
        assert!(
            tokens.complete(&pod) && tokens.texts()[&due[0]] == "t",
            "the old token stays until the new one arrives"
        );

        // The expiry by the member's clock, the wall clock and the monotonic time.
        const YEAR: u64 = 365 * 24 * 3_600_000;
        for (expires, wall, now, is_due) in [
            (YEAR + 600_000, YEAR + 60_000, 60_000, false),
            (YEAR + 600_000, 2 * YEAR, 10_000, false),
            (600_000, YEAR, 60_000, true),
            (2 * YEAR, YEAR, 60_000, true),
        ] {
            tokens.record_request(due[0].clone(), 4, Millis(0));
            let issued = IssuedToken { token: "t".into(), expires: Millis(expires) };
            tokens.record_token(4, issued, Millis(0));
            tokens.renew_if_clocks_differ(Millis(wall), Millis(now));
            assert_eq!(tokens.due(&pod, Millis(now)).len(), usize::from(is_due), "{expires}");
        }
    }
}

//! Asks the member whether a client may read a page, and caches the answers (kubelet: webhook
//! authentication and authorization). A client that cannot be checked is refused.
use super::member::Member;
use crate::limits::{
    REVIEW_ALLOWED_FOR, REVIEW_DENIED_FOR, REVIEW_DENIED_PAUSE, REVIEWS_CACHED_MAX, REVIEWS_MAX,
};
use messages::{Access, Credential, PortRequest, PortResponse, Subresource};
use parking_lot::{Mutex, MutexGuard};
use rt::fair::Slots;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Who has a connection or a review. A hostile pod can have the same address as Prometheus, so the
/// clients that have been allowed before get a share of their own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    Known,
    Address(IpAddr),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("Unauthorized")]
    Unauthenticated,
    #[error("Forbidden (user={0}, verb=get, resource=nodes, subresource(s)=[{1}])")]
    Forbidden(String, String),
    #[error("too many clients are being checked; retry later")]
    Busy,
    #[error("the node cannot check the client, because no member answers; retry later")]
    Unchecked,
}

impl Refusal {
    pub(super) fn code(&self) -> u16 {
        match self {
            Self::Unauthenticated => 401,
            Self::Forbidden(..) => 403,
            Self::Busy => 429,
            Self::Unchecked => 503,
        }
    }
}

pub(super) struct Reviews {
    in_flight: Slots<Holder>,
    cache: Mutex<Cache>,
}

impl Default for Reviews {
    fn default() -> Self {
        Self { in_flight: Slots::new(REVIEWS_MAX), cache: Mutex::default() }
    }
}

impl Reviews {
    pub(super) async fn check(
        &self,
        member: &Member,
        address: IpAddr,
        credential: Credential,
        subresource: Subresource,
    ) -> Result<(), Refusal> {
        let key = (digest(&credential), subresource);
        let cached = self.cache().get(&key, rt::now());
        let access = match cached {
            Some(access) => access,
            None => {
                let is_known = self.cache().allowed.contains_key(&key);
                let holder = if is_known { Holder::Known } else { Holder::Address(address) };
                let slot = self.in_flight.acquire_busy(holder).ok_or(Refusal::Busy)?;
                let access = slot.run(review(member, credential, subresource)).await;
                let access = access.ok_or(Refusal::Busy)??;
                self.cache().insert(key, access.clone(), rt::now());
                if access != Access::Allowed {
                    // In a task, because the client may disconnect.
                    rt::spawn("denied review", async move {
                        slot.run(rt::sleep(REVIEW_DENIED_PAUSE)).await;
                    });
                }
                access
            }
        };
        match access {
            Access::Allowed => Ok(()),
            Access::Forbidden { user } => {
                Err(Refusal::Forbidden(user, subresource.names().join(" ")))
            }
            Access::Unauthenticated => Err(Refusal::Unauthenticated),
        }
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock()
    }
}

async fn review(
    member: &Member,
    credential: Credential,
    subresource: Subresource,
) -> Result<Access, Refusal> {
    match member.ask(&PortRequest::Review { credential, subresource }).await {
        Ok(PortResponse::Reviewed(access)) => Ok(access),
        answer => {
            tracing::debug!(?answer, "cannot review a client of the kubelet port; refusing it");
            Err(Refusal::Unchecked)
        }
    }
}

/// A certificate is public, so a token with the same bytes must have another digest.
fn digest(credential: &Credential) -> [u8; 32] {
    let (kind, bytes) = match credential {
        Credential::Token(token) => (b"t", token.as_bytes()),
        Credential::Certificate(der) => (b"c", der.as_slice()),
    };
    Sha256::new().chain_update(kind).chain_update(bytes).finalize().into()
}

type CacheKey = ([u8; 32], Subresource);

/// Answers with their expiry. Denials have their own map, so that a flood displaces no allowed
/// client.
#[derive(Default)]
struct Cache {
    allowed: BTreeMap<CacheKey, (rt::Instant, Access)>,
    denied: BTreeMap<CacheKey, (rt::Instant, Access)>,
}

impl Cache {
    fn get(&self, key: &CacheKey, now: rt::Instant) -> Option<Access> {
        let (until, access) = self.allowed.get(key).or_else(|| self.denied.get(key))?;
        (now < *until).then(|| access.clone())
    }

    fn insert(&mut self, key: CacheKey, access: Access, now: rt::Instant) {
        self.allowed.remove(&key);
        self.denied.remove(&key);
        let (entries, lifetime) = match access {
            Access::Allowed => (&mut self.allowed, REVIEW_ALLOWED_FOR),
            _ => (&mut self.denied, REVIEW_DENIED_FOR),
        };
        if entries.len() >= REVIEWS_CACHED_MAX
            && let Some((&oldest, _)) = entries.iter().min_by_key(|(_, (until, _))| *until)
        {
            entries.remove(&oldest);
        }
        entries.insert(key, (now.after(lifetime), access));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use link::peer::Peer;
    use link::session::Session;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn connect() -> (Member, Session) {
        let (ours, theirs) = link::memory::pair(Peer::Node("n".into()), Peer::Member("m".into()));
        let member = Member::default();
        member.set(ours);
        (member, theirs)
    }

    fn token(text: &str) -> Credential {
        Credential::Token(text.into())
    }

    #[tokio::test]
    async fn without_a_member_only_a_cached_review_allows_a_client() {
        let reviews = Reviews::default();
        let (member, remote) = connect();
        let check = |credential, wanted| reviews.check(&member, ADDRESS, credential, wanted);
        let allow = async {
            let (mut sender, mut receiver) = remote.accept().await.expect("a stream");
            while receiver.frame().await.expect("reads").is_some() {}
            sender.json(&PortResponse::Reviewed(Access::Allowed)).await.expect("sends");
        };
        let first = check(token("a"), Subresource::Metrics);
        assert_eq!(futures::future::join(first, allow).await.0, Ok(()));
        remote.close("the member is gone");

        assert_eq!(check(token("a"), Subresource::Metrics).await, Ok(()));
        for (credential, wanted) in [
            (token("a"), Subresource::Stats),
            (token("b"), Subresource::Metrics),
            (Credential::Certificate("a".into()), Subresource::Metrics),
        ] {
            assert_eq!(check(credential, wanted).await, Err(Refusal::Unchecked));
        }
    }

    #[tokio::test]
    async fn a_flood_of_reviews_does_not_block_a_known_client_at_the_same_address() {
        let reviews = Reviews::default();
        let (member, _silent) = connect();
        let expired = (rt::Instant(0), Access::Allowed);
        reviews.cache().allowed.insert((digest(&token("known")), Subresource::Metrics), expired);
        let check = |text: &str| {
            Box::pin(reviews.check(&member, ADDRESS, token(text), Subresource::Metrics))
        };
        let mut flood: Vec<_> = (0..REVIEWS_MAX).map(|number| check(&number.to_string())).collect();
        assert!(flood.iter_mut().all(|review| review.now_or_never().is_none()));

        assert_eq!(check("one more").await, Err(Refusal::Busy));
        assert_eq!(check("known").now_or_never(), None, "the review waits for the member");
        assert_eq!(flood.remove(0).await, Err(Refusal::Busy));
    }

    #[test]
    fn answers_expire_and_denials_displace_no_allowed_client() {
        let mut cache = Cache::default();
        let now = rt::Instant(0);
        let key = |number: usize| (digest(&token(&number.to_string())), Subresource::Metrics);
        cache.insert(key(0), Access::Allowed, now);
        for number in 1..REVIEWS_CACHED_MAX + 5 {
            cache.insert(key(number), Access::Unauthenticated, now);
        }
        assert_eq!(cache.denied.len(), REVIEWS_CACHED_MAX);
        assert_eq!(cache.get(&key(0), now.after(REVIEW_DENIED_FOR)), Some(Access::Allowed));
        assert_eq!(cache.get(&key(0), now.after(REVIEW_ALLOWED_FOR)), None);

        cache.insert(key(0), Access::Unauthenticated, now);
        assert_eq!(cache.get(&key(0), now), Some(Access::Unauthenticated));
        assert_eq!(cache.get(&key(0), now.after(REVIEW_DENIED_FOR)), None);
    }
}

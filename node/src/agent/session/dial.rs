//! Connects to the first member that answers. Attempts start one after another and run concurrently
//! (RFC 8305), so a dead member causes little delay: a node must reconnect before its grace period
//! ends.
use crate::limits::{CONNECT_STAGGER, RECONNECT_WAIT_FIRST, RECONNECT_WAIT_MAX};
use link::error::LinkError;
use link::session::{BoxFuture, Session};
use link::sessions::Sessions;
use model::backoff::doubling;
use std::task::Poll;
use std::time::Duration;

type ConnectAttempt<'a> = (usize, BoxFuture<'a, Result<Session, LinkError>>);

/// A new connection to a member.
#[derive(Debug)]
pub struct Dialled {
    pub address: String,
    pub session: Session,
}

/// A node's attempts to find a member that welcomes it.
#[derive(Default)]
pub struct MemberSearch {
    /// The addresses of members, in the order of the next attempt.
    addresses: Vec<String>,
    failures: u32,
    ready: Option<Dialled>,
}

impl MemberSearch {
    /// Begins a search with a connection that stands already.
    #[must_use]
    pub fn with(ready: Dialled) -> Self {
        Self { ready: Some(ready), ..Self::default() }
    }

    /// Adds the new ones of `addresses`, which are tried first.
    pub fn add(&mut self, mut addresses: Vec<String>) {
        addresses.retain(|address| !self.addresses.contains(address));
        self.addresses.splice(..0, addresses);
    }

    /// Records that a session has failed. Its member is tried last.
    pub fn avoid(&mut self, address: &str) {
        self.addresses.retain(|known| known != address);
        self.addresses.push(address.into());
        self.failures = self.failures.saturating_add(1);
    }

    /// Connects to a member, after a pause that grows with the failures.
    ///
    /// # Errors
    /// The first error, if no member answers.
    pub async fn next(&mut self, sessions: &dyn Sessions) -> Result<Dialled, LinkError> {
        if let Some(ready) = self.ready.take() {
            return Ok(ready);
        }
        let members = u32::try_from(self.addresses.len()).unwrap_or(u32::MAX).max(1);
        if let Some(earlier) = self.failures.checked_sub(1) {
            let round = doubling(RECONNECT_WAIT_FIRST, earlier / members, RECONNECT_WAIT_MAX);
            rt::sleep(jitter(round / members)).await;
        }
        let dialled = dial(sessions, &self.addresses).await;
        dialled.inspect_err(|_| self.failures = self.failures.saturating_add(members))
    }
}

/// Returns the addresses in random order, so that nodes spread over the members.
#[must_use]
pub fn shuffled(mut addresses: Vec<String>) -> Vec<String> {
    addresses.sort_by_cached_key(|_| rt::random());
    addresses
}

/// Returns a random time between half of `wait` and `wait`, so that nodes do not all reconnect at
/// once.
fn jitter(wait: Duration) -> Duration {
    let half_ms = wait.as_millis() as u64 / 2;
    Duration::from_millis(half_ms + rt::random() % (half_ms + 1))
}

/// Connects to the first member that answers, or returns the first error.
pub(super) async fn dial(
    sessions: &dyn Sessions,
    addresses: &[String],
) -> Result<Dialled, LinkError> {
    let mut untried = 0..addresses.len();
    let mut attempts: Vec<ConnectAttempt<'_>> = Vec::new();
    let mut failure = None;
    loop {
        let next = untried.next();
        attempts.extend(next.map(|index| (index, sessions.connect(&addresses[index]))));
        if attempts.is_empty() {
            model::mark!("node-reached-no-member");
            let no_members = || LinkError::Closed("no address of a member is known".into());
            return Err(failure.unwrap_or_else(no_members));
        }
        let ended = match next {
            Some(_) => rt::timeout(CONNECT_STAGGER, first_finished(&mut attempts)).await,
            None => Some(first_finished(&mut attempts).await),
        };
        match ended {
            Some((index, Ok(session))) => {
                return Ok(Dialled { address: addresses[index].clone(), session });
            }
            Some((index, Err(error))) => {
                tracing::info!(
                    member = addresses[index], %error,
                    "member is unreachable; trying the other members"
                );
                failure.get_or_insert(error);
            }
            None => {}
        }
    }
}

/// Waits for the first attempt to finish, and removes it from `attempts`.
async fn first_finished(
    attempts: &mut Vec<ConnectAttempt<'_>>,
) -> (usize, Result<Session, LinkError>) {
    std::future::poll_fn(|context| {
        let mut ended = None;
        for (at, (_, attempt)) in attempts.iter_mut().enumerate() {
            if let Poll::Ready(result) = attempt.as_mut().poll(context) {
                ended = Some((at, result));
                break;
            }
        }
        match ended {
            Some((at, result)) => Poll::Ready((attempts.remove(at).0, result)),
            None => Poll::Pending,
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use link::peer::Peer;
    use link::sessions::IncomingSession;

    /// Members of which only one ever answers.
    struct Silent {
        answers: &'static str,
    }

    impl Sessions for Silent {
        fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Session, LinkError>> {
            Box::pin(async move {
                if address != self.answers {
                    std::future::pending::<()>().await;
                }
                Ok(link::memory::pair(Peer::Node("n1".into()), Peer::Member(address.into())).0)
            })
        }

        fn accept(&self) -> BoxFuture<'_, Option<IncomingSession>> {
            Box::pin(async { None })
        }
    }

    #[tokio::test]
    async fn dialling_tries_the_next_member_while_one_does_not_answer() {
        let addresses = ["a", "b", "c"].map(String::from);
        let sessions = Silent { answers: "c" };
        let dialled = rt::timeout(Duration::from_secs(30), dial(&sessions, &addresses)).await;
        let dialled = dialled.expect("dial does not wait for silent members");
        assert_eq!(dialled.expect("connects").address, "c");
    }
}

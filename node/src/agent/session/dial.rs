//! Connects to the first member that answers. Attempts start one after another and run concurrently
//! (RFC 8305), so a dead member causes little delay: a node must reconnect before its grace period
//! ends.
use crate::limits::{CONNECT_STAGGER, CONNECT_STAGGER_REDIRECTED};
use link::error::LinkError;
use link::session::{BoxFuture, Session};
use link::sessions::Sessions;
use std::task::Poll;

type ConnectAttempt<'a> = (usize, BoxFuture<'a, Result<Session, LinkError>>);

/// Returns the index of the first member that answers, and the session. Starts with
/// `addresses[first]`, which gets more time if a member has named it as the leader: while it is
/// busy, a follower would answer first and only redirect the node again. If all attempts fail,
/// returns the last index and the first error.
pub async fn dial(
    sessions: &dyn Sessions,
    addresses: &[String],
    first: usize,
    is_redirected: bool,
) -> (usize, Result<Session, LinkError>) {
    let count = addresses.len().max(1);
    let mut untried = (0..addresses.len()).map(|step| (first + step) % count);
    let mut attempts: Vec<ConnectAttempt<'_>> = Vec::new();
    let mut failure = None;
    let mut stagger = if is_redirected { CONNECT_STAGGER_REDIRECTED } else { CONNECT_STAGGER };
    loop {
        let next = untried.next();
        attempts.extend(next.map(|index| (index, sessions.connect(&addresses[index]))));
        if attempts.is_empty() {
            let no_members = || LinkError::Closed("no address of a member is known".into());
            return (count - 1, Err(failure.unwrap_or_else(no_members)));
        }
        let ended = match next {
            Some(_) => rt::timeout(stagger, first_finished(&mut attempts)).await,
            None => Some(first_finished(&mut attempts).await),
        };
        stagger = CONNECT_STAGGER;
        match ended {
            Some((index, Ok(session))) => return (index, Ok(session)),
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
    use std::time::Duration;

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
        let addresses = ["a", "b", "c", "d"].map(String::from);
        let sessions = Silent { answers: "a" };
        let dialled =
            rt::timeout(Duration::from_secs(30), dial(&sessions, &addresses, 1, false)).await;
        let (index, session) = dialled.expect("dial does not wait for silent members");
        assert!(session.is_ok());
        assert_eq!(index, 0);

        let redirected = rt::timeout(2 * CONNECT_STAGGER, dial(&sessions, &addresses, 3, true));
        assert!(redirected.await.is_none(), "the named leader gets more time");
    }
}

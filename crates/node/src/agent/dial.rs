//! Finds a member that answers. Addresses are tried side by side, each a little after the one before (as RFC 8305 does), so that a
//! member that is gone for good delays nobody: a node must be heard again before its grace period ends.
use crate::limits::CONNECT_STAGGER;
use link::error::LinkError;
use link::session::{Doing, Session};
use link::sessions::Sessions;
use std::task::Poll;

type Attempt<'a> = (usize, Doing<'a, Result<Session, LinkError>>);

/// The index in `addresses` of the first member that answers, and the session with it. `first` is tried first. If nobody answers it is
/// the last index, with the error of the first address.
pub(crate) async fn dial(
    sessions: &dyn Sessions,
    addresses: &[String],
    first: usize,
) -> (usize, Result<Session, LinkError>) {
    let count = addresses.len().max(1);
    let mut untried = (0..addresses.len()).map(|step| (first + step) % count);
    let mut attempts: Vec<Attempt<'_>> = Vec::new();
    let mut failure = None;
    loop {
        let next = untried.next();
        attempts.extend(next.map(|index| (index, sessions.connect(&addresses[index]))));
        if attempts.is_empty() {
            let nobody = || LinkError::Closed("no address of a member is known".into());
            return (count - 1, Err(failure.unwrap_or_else(nobody)));
        }
        let ended = match next {
            Some(_) => rt::timeout(CONNECT_STAGGER, one_ended(&mut attempts)).await,
            None => Some(one_ended(&mut attempts).await),
        };
        match ended {
            Some((index, Ok(session))) => return (index, Ok(session)),
            Some((index, Err(why))) => {
                tracing::info!(member = addresses[index], %why, "this member cannot be reached; trying the others");
                failure.get_or_insert(why);
            }
            None => {}
        }
    }
}

/// Waits for the first attempt that ends, and takes it out.
async fn one_ended(attempts: &mut Vec<Attempt<'_>>) -> (usize, Result<Session, LinkError>) {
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

    /// Of these members one answers; the others stay silent for ever.
    struct Silent {
        answers: &'static str,
    }

    impl Sessions for Silent {
        fn connect<'a>(&'a self, address: &'a str) -> Doing<'a, Result<Session, LinkError>> {
            Box::pin(async move {
                if address != self.answers {
                    std::future::pending::<()>().await;
                }
                Ok(link::memory::pair(Peer::Node("n1".into()), Peer::Member(address.into())).0)
            })
        }

        fn accept(&self) -> Doing<'_, Option<IncomingSession>> {
            Box::pin(async { None })
        }
    }

    #[tokio::test]
    async fn silent_members_are_not_waited_for() {
        let addresses = ["a", "b", "c", "d"].map(String::from);
        let sessions = Silent { answers: "a" };
        let dialled = rt::timeout(Duration::from_secs(30), dial(&sessions, &addresses, 1)).await;
        let (index, session) = dialled.expect("a silent member is waited for");
        assert!(session.is_ok());
        assert_eq!(index, 0);
    }
}

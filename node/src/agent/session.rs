//! One session with a member: sends `Hello`, awaits `Welcome`, then forwards messages in both
//! directions.
pub(crate) mod dial;
pub(crate) mod identity;
pub(crate) mod known_log;
pub(crate) mod monitor;
pub(crate) mod renewal;

use known_log::KnownLog;
use link::error::LinkError;
use link::session::{Receiver, Sender, Session};
use messages::frame::FrameError;
use messages::{Features, FromNode, ToNode};
use monitor::SessionMonitor;
use std::time::Duration;
use tokio::sync::mpsc;

/// How long a member may take to answer a hello.
const WELCOME_MAX: Duration = Duration::from_secs(10);

/// How a session ended.
#[derive(Debug)]
pub(crate) enum SessionEnd {
    /// The member takes no session now. It names the leader if it knows one.
    Redirected(Option<String>),
    Failed(LinkError),
    Moved(dial::Dialled),
}

/// What the node has received in earlier sessions.
pub(crate) struct Seen<'a> {
    pub(crate) revision: u64,
    /// The features of which the node has all objects. The session updates them.
    pub(crate) features: &'a mut Features,
    /// Whether the node asks for [`Features::NAMESPACES`].
    pub(crate) needs_namespaces: bool,
    pub(crate) log: &'a mut KnownLog,
    /// Takes the messages of the new session.
    pub(crate) monitor: &'a SessionMonitor,
}

/// Runs a session until it ends. Passes the member's messages to `inbox`, and sends the messages of
/// `outbox`.
pub(crate) async fn run_session(
    session: &Session,
    node: &str,
    seen: Seen<'_>,
    inbox: &mpsc::Sender<ToNode>,
    outbox: &mut mpsc::Receiver<FromNode>,
    on_welcome: impl FnOnce(),
) -> SessionEnd {
    match exchange_messages(session, node, seen, inbox, outbox, on_welcome).await {
        Ok(ended) => ended,
        Err(error) => SessionEnd::Failed(error),
    }
}

/// Greets the member, and then forwards messages until the session ends. `on_welcome` is called
/// when the member has accepted the node. An error means that the greeting has failed.
async fn exchange_messages(
    session: &Session,
    node: &str,
    seen: Seen<'_>,
    inbox: &mpsc::Sender<ToNode>,
    outbox: &mut mpsc::Receiver<FromNode>,
    on_welcome: impl FnOnce(),
) -> Result<SessionEnd, LinkError> {
    let closed = |error: &str| LinkError::Closed(error.into());
    let (mut sender, mut receiver) = session.open().await?;

    model::mark!("node-reconnects-after-partial-delivery", if seen.log.is_past_position);
    // The hello says what the node has, so that the member can continue from there. If objects have
    // arrived since the last bookmark, no revision describes the cache, and 0 asks for all.
    let hello = FromNode::Hello {
        node: node.into(),
        seen: if seen.log.is_past_position { 0 } else { seen.revision },
        version: env!("CARGO_PKG_VERSION").into(),
        features: match seen.needs_namespaces {
            true => Features::supported().with(Features::NAMESPACES),
            false => Features::supported(),
        },
        seen_features: seen.features.clone(),
        position: seen.log.position.clone(),
        generation: seen.log.generation,
    };
    sender.json(&hello).await?;
    let first = rt::timeout(WELCOME_MAX, receiver.json::<ToNode>()).await;
    model::mark!("node-welcome-timed-out", if first.is_none());
    let first = first.ok_or_else(|| closed("the member did not answer in time"))??;
    let first = first.ok_or_else(|| closed("the member gave no answer"))?;

    // The generation is checked before the node takes anything from this member, even the name of a
    // leader. A member from before a recovery has a history that the cluster has given up.
    let features = match &first {
        ToNode::Elsewhere { leader, generation } => {
            seen.log.check(*generation)?;
            return Ok(SessionEnd::Redirected(leader.clone()));
        }
        ToNode::Welcome { features, generation, .. } => {
            seen.log.check(*generation)?;
            seen.log.prefer_own_generation(*generation)?;
            seen.log.follow(*generation).await;
            features.clone()
        }
        _ => {
            let problem = "the first message of a member must be Welcome";
            return Err(FrameError::Malformed(problem.into()).into());
        }
    };

    model::mark!("reports-of-ended-session-dropped", if !outbox.is_empty());
    // Drop messages that were queued for the previous session. The sync loop sends its reports
    // again.
    while outbox.try_recv().is_ok() {}
    on_welcome();
    inbox.send(first).await.map_err(|_| closed("the agent is stopping"))?;

    // A lost feature counts at once, and a new one when all its objects have arrived.
    *seen.features = seen.features.shared_with(&features);
    let on_bookmark = || seen.features.clone_from(&features);

    // Both directions run at once, and the first failure ends the session.
    let exchanging = rt::race(
        receive(receiver, inbox, seen.log, seen.monitor, on_bookmark),
        send(sender, outbox, seen.monitor),
    );
    Ok(SessionEnd::Failed(rt::race(exchanging, session.closed()).await))
}

/// Passes the member's messages to `inbox`, and returns the error that ends the stream.
async fn receive(
    mut receiver: Receiver,
    inbox: &mpsc::Sender<ToNode>,
    log: &mut KnownLog,
    monitor: &SessionMonitor,
    mut on_bookmark: impl FnMut(),
) -> LinkError {
    loop {
        match receiver.frame().await {
            Ok(Some(frame)) => {
                let message = match ToNode::decode(&frame) {
                    Ok(message) => message,
                    Err(error) => return error.into(),
                };
                monitor.note(&message);
                if matches!(message, ToNode::Pong { .. }) {
                    continue;
                }
                // The session can be cancelled at this wait. So the message is noted only
                // afterwards, when it is certain to reach the loop.
                let Ok(place) = inbox.reserve().await else {
                    return LinkError::Closed("the agent is stopping".into());
                };
                log.note(&message);
                if matches!(message, ToNode::Through { .. }) {
                    on_bookmark();
                }
                place.send(message);
            }
            Ok(None) => return LinkError::Closed("the member closed the stream".into()),
            Err(error) => return error,
        }
    }
}

/// Sends the messages of `outbox`, and returns the error that ends the stream.
async fn send(
    mut sender: Sender,
    outbox: &mut mpsc::Receiver<FromNode>,
    monitor: &SessionMonitor,
) -> LinkError {
    while let Some(message) = outbox.recv().await {
        for message in monitor.receipt().into_iter().chain([message]) {
            if let Err(error) = sender.json(&message).await {
                return error;
            }
        }
    }
    LinkError::Closed("the agent is stopping".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use link::peer::Peer;

    /// Runs a session in which a member with `features` sends `Welcome` and then `messages`.
    async fn run(seen: &mut Features, features: Features, messages: &[ToNode]) {
        let (ours, theirs) = link::memory::pair(Peer::Node("n".into()), Peer::Member("m".into()));
        let (inbox, mut incoming) = mpsc::channel(1);
        let (_outbox, mut outgoing) = mpsc::channel(1);
        let member = async {
            let (mut sender, _receiver) = theirs.accept().await.expect("a stream");
            let member = "m".into();
            let cluster_domain = "d".into();
            let welcome =
                ToNode::Welcome { member, full: true, cluster_domain, features, generation: 0 };
            for message in std::iter::once(&welcome).chain(messages) {
                sender.json(message).await.expect("sends");
                incoming.recv().await.expect("arrives");
            }
            theirs.close("done");
        };
        let seen = Seen {
            revision: 1,
            features: seen,
            needs_namespaces: false,
            log: &mut KnownLog::default(),
            monitor: &SessionMonitor::default(),
        };
        futures::future::join(run_session(&ours, "n", seen, &inbox, &mut outgoing, || ()), member)
            .await;
    }

    /// Runs a session in which the member sends `messages`. Returns the revision of the node's
    /// hello, and how the session ended.
    async fn hear(log: &mut KnownLog, messages: &[ToNode]) -> (u64, SessionEnd) {
        let (ours, theirs) = link::memory::pair(Peer::Node("n".into()), Peer::Member("m".into()));
        let (inbox, _incoming) = mpsc::channel(8);
        let (_outbox, mut outgoing) = mpsc::channel(1);
        let member = async {
            let (mut sender, mut receiver) = theirs.accept().await.expect("a stream");
            let Ok(Some(FromNode::Hello { seen, .. })) = receiver.json().await else { panic!() };
            for message in messages {
                sender.json(message).await.expect("sends");
            }
            sender.finish().await.expect("finishes");
            seen
        };
        let seen = Seen {
            revision: 1,
            features: &mut Features::default(),
            needs_namespaces: false,
            log,
            monitor: &SessionMonitor::default(),
        };
        futures::future::join(member, run_session(&ours, "n", seen, &inbox, &mut outgoing, || ()))
            .await
    }

    fn welcome(generation: u64) -> ToNode {
        let text = r#"{"welcome":{"member":"m","full":true,"cluster_domain":"d",
            "features":[],"generation":G}}"#;
        serde_json::from_str(&text.replace('G', &generation.to_string())).expect("decodes")
    }

    #[tokio::test]
    async fn a_member_of_an_earlier_generation_is_not_followed() {
        let _marks = model::marks::ExpectedMarks::new(&["node-refused-superseded-member"]);
        let mut log = KnownLog::default();
        let elsewhere = |generation| ToNode::Elsewhere { leader: Some("a".into()), generation };
        for (first, is_refused) in [
            (welcome(5), false),
            (welcome(0), true),
            (elsewhere(4), true),
            (elsewhere(5), false),
            (welcome(6), false),
            (welcome(5), true),
        ] {
            let shown = format!("{first:?}");
            let (_, end) = hear(&mut log, &[first]).await;
            let refused = matches!(end, SessionEnd::Failed(LinkError::ForeignCluster(_)));
            assert_eq!(refused, is_refused, "{shown}: {end:?}");
        }
    }

    #[tokio::test]
    async fn a_recovery_is_followed_only_if_no_other_member_welcomes_the_node() {
        let mut log = KnownLog::default();
        log.other_members = 2;
        for (offered, followed) in [(5, 0), (5, 0), (0, 0), (5, 0), (5, 0), (5, 5)] {
            hear(&mut log, &[welcome(offered)]).await;
            assert_eq!(log.generation, followed);
        }
    }

    #[tokio::test]
    async fn a_node_with_objects_beyond_its_bookmark_asks_for_all_objects() {
        let mut log = KnownLog::default();
        let [resource, namespace, name] = ["pods", "n", "p"].map(String::from);
        assert_eq!(
            hear(&mut log, &[welcome(0), ToNode::Gone { resource, namespace, name }]).await.0,
            1
        );
        let bookmark = ToNode::Through { revision: 2, position: None };
        assert_eq!(hear(&mut log, &[welcome(0), bookmark]).await.0, 0);
        assert_eq!(hear(&mut log, &[]).await.0, 1);
    }

    #[tokio::test]
    async fn a_feature_is_seen_from_a_bookmark_until_a_member_lacks_it() {
        let mut seen = Features::default();
        run(&mut seen, Features::of(&["new"]), &[]).await;
        assert_eq!(seen, Features::default(), "the resync was interrupted");
        run(&mut seen, Features::of(&["new"]), &[ToNode::Through { revision: 2, position: None }])
            .await;
        assert_eq!(seen, Features::of(&["new"]));
        run(&mut seen, Features::default(), &[]).await;
        assert_eq!(seen, Features::default());
    }
}

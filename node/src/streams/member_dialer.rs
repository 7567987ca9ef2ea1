//! Connects to a member whose client wants a stream, although another member has the node's
//! session. The stream then does not depend on that other member, and the node opens no port.
use super::target::refuse;
use crate::limits::{STREAM_CONNECT_WAIT, STREAM_CONNECTION_CHECK_EVERY};
use futures::future::BoxFuture;
use link::error::LinkError;
use link::session::Session;
use link::sessions::Sessions;
use messages::{FromNode, StreamReply};
use std::sync::Arc;

/// Opens the connections that `NodeStream::Connect` asks for.
#[derive(Clone)]
pub struct MemberDialer {
    pub sessions: Arc<dyn Sessions>,
    /// Whether a connection to this link address may begin or continue.
    pub is_allowed: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

/// Connects to the member at `link`, and runs `serve` in a task that outlives the session.
pub(super) async fn connect(
    dialer: Option<MemberDialer>,
    link: String,
    serve: impl FnOnce(Session) -> BoxFuture<'static, ()>,
) -> StreamReply {
    let Some(dialer) = dialer.filter(|dialer| (dialer.is_allowed)(&link)) else {
        return refuse(400, &format!("the node knows no member at {link}"));
    };
    let session = match rt::timeout(STREAM_CONNECT_WAIT, dialer.dial(&link)).await {
        Some(Ok(session)) => session,
        Some(Err(error)) => return refuse(503, &error.to_string()),
        None => return refuse(503, &format!("{link} does not answer the node")),
    };

    let serving = serve(session.clone());
    // The member closes the connection when it has no more streams.
    rt::spawn("stream connection", async move {
        let checking = async {
            while (dialer.is_allowed)(&link) {
                rt::sleep(STREAM_CONNECTION_CHECK_EVERY).await;
            }
            session.close("the member was removed, or an address has changed");
        };
        rt::race(serving, checking).await;
        let reason = session.closed().await;
        tracing::debug!(member = link, %reason, "a connection for streams ended");
    });
    StreamReply::Ready
}

impl MemberDialer {
    async fn dial(&self, link: &str) -> Result<Session, LinkError> {
        let session = self.sessions.connect(link).await?;
        let (mut sender, mut receiver) = session.open().await?;
        sender.json(&FromNode::ForStreams).await?;
        match receiver.json().await? {
            Some(StreamReply::Ready) => Ok(session),
            Some(StreamReply::Refused { message, .. }) => Err(LinkError::Refused(message)),
            None => Err(LinkError::Closed("the member has not accepted the connection".into())),
        }
    }
}

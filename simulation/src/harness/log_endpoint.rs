//! Gives simulated clients direct access to a member's log, without the API server. Requests and
//! responses cross the simulated network, and an endpoint stops with its member.
use crate::adapters::network::{Inbox, Message, Network};
use crate::evidence::log_calls::ReadResult;
use crate::world::World;
use crate::world::trace::Node;
use consensus::{Member, SubmitError, TransportError};
use model::command::{Command, Outcome};
use model::object::key::Key;
use model::revision::Revision;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::watch::{Batch, WatchFilter};
use tokio::sync::mpsc;

/// A request to a log endpoint.
pub(crate) enum LogRequest {
    Submit(Command),
    Read(Key),
    Watch { interest: WatchFilter, from: Revision, feed: mpsc::UnboundedSender<Batch> },
}

/// The response of a log endpoint.
pub(crate) enum LogResponse {
    Submitted(Result<Outcome, SubmitError>),
    /// `None` if the member could not confirm that its state is current.
    Read(Option<ReadResult>),
    /// The watch has started, or was refused.
    Watching(Result<(), String>),
}

/// The log endpoints of all members.
#[derive(Clone)]
pub(crate) struct LogEndpoints {
    world: World,
    network: Network,
    open: Arc<Mutex<BTreeMap<Node, Inbox<LogRequest, LogResponse>>>>,
}

impl LogEndpoints {
    pub(crate) fn new(world: &World, network: &Network) -> Self {
        Self { world: world.clone(), network: network.clone(), open: Arc::default() }
    }

    /// Returns all members that have ever served, including stopped ones.
    pub(crate) fn members(&self) -> Vec<Node> {
        self.lock().keys().copied().collect()
    }

    /// Starts serving `member`. The caller must be a task of `node`.
    pub(crate) fn open(&self, node: Node, member: Member) {
        let (inbox, mut requests) = mpsc::unbounded_channel::<Message<LogRequest, LogResponse>>();
        self.lock().insert(node, inbox);
        let endpoints = self.clone();
        rt::spawn("log endpoint", async move {
            while let Some((request, answer)) = requests.recv().await {
                let endpoints = endpoints.clone();
                let member = member.clone();
                rt::spawn("request", async move {
                    let response = endpoints.serve(node, &member, request).await;
                    // The caller may have stopped waiting.
                    let _ = answer.send(response);
                });
            }
        });
    }

    /// Sends a request to the member on `to`. Returns `None` after the timeout.
    pub(crate) async fn send(
        &self,
        from: Node,
        to: Node,
        request: LogRequest,
        timeout: Duration,
    ) -> Option<Result<LogResponse, TransportError>> {
        let endpoints = self.clone();
        let fingerprint = match &request {
            LogRequest::Submit(command) => {
                u64::try_from(command.id.0 & u128::from(u64::MAX)).unwrap_or(0)
            }
            LogRequest::Read(_) => 1,
            LogRequest::Watch { from, .. } => from.0,
        };
        let call = self
            .network
            .exchange((from, to), fingerprint, request, move || endpoints.lock().get(&to).cloned());
        rt::timeout(timeout, call).await
    }

    async fn serve(&self, node: Node, member: &Member, request: LogRequest) -> LogResponse {
        match request {
            LogRequest::Submit(command) => LogResponse::Submitted(member.submit(command).await),
            LogRequest::Read(key) => {
                LogResponse::Read(member.linearizable().await.ok().map(|view| ReadResult {
                    index: view.index(),
                    revision: view.revision(),
                    hash: view.hash(),
                    object: view.get_key(&key).cloned(),
                }))
            }
            LogRequest::Watch { interest, from, feed } => {
                LogResponse::Watching(self.watch(node, member, interest, from, feed))
            }
        }
    }

    fn watch(
        &self,
        node: Node,
        member: &Member,
        interest: WatchFilter,
        from: Revision,
        feed: mpsc::UnboundedSender<Batch>,
    ) -> Result<(), String> {
        let mut watch = member.watch(interest, from).map_err(|behind| format!("{behind:?}"))?;
        let (out, mut stream) = mpsc::unbounded_channel::<Batch>();
        let network = self.network.clone();
        // The stream is ordered, and a lost batch breaks it. It belongs to the network, and ends
        // when either side closes.
        self.world.spawn_on(Node::default(), "stream", async move {
            while let Some(batch) = stream.recv().await {
                if !network.transmit(node, Node::default(), batch.through.0).await
                    || feed.send(batch).is_err()
                {
                    break;
                }
            }
        });
        rt::spawn("watch", async move {
            while let Ok(batch) = watch.next().await {
                if out.send(batch).is_err() {
                    break;
                }
            }
        });
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Node, Inbox<LogRequest, LogResponse>>> {
        self.open.lock()
    }
}

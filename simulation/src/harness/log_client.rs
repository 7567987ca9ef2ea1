//! A client that submits commands straight to the log and makes linearizable reads. It retries on
//! any member with the same command id, and records whether each call took effect, had no effect,
//! or has an unknown result.
use crate::evidence::log_calls::{LogCall, LogOperation, LogResult, Recorder};
use crate::harness::log_endpoint::{LogEndpoints, LogRequest, LogResponse};
use crate::world::World;
use crate::world::random::RandomStream;
use crate::world::trace::Node;
use consensus::{SubmitError, TransportError};
use model::command::{Change, Command, CommandId, Outcome, Write};
use model::object::Body;
use model::object::facet::Facet;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::BTreeMap;
use std::time::Duration;

/// The resource that log clients write.
pub(crate) const RESOURCE: &str = "configmaps";
/// The number of attempts after which a client gives up a call.
const ATTEMPTS_MAX: u32 = 12;

/// A client of the members' log endpoints.
pub(crate) struct LogClient {
    node: Node,
    world: World,
    endpoints: LogEndpoints,
    recorder: Recorder,
    random: RandomStream,
    /// The last known revision of each key, or `None` if the object did not exist.
    known: BTreeMap<Key, Option<Revision>>,
}

enum Attempt {
    Answered(LogResult),
    /// The attempt certainly had no effect.
    NotDone,
    Unknown,
}

/// Builds the object that a command writes. It contains the command's id, so that each write can be
/// identified.
#[must_use]
pub(crate) fn body(key: &Key, id: CommandId) -> Body {
    let value = serde_json::json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": &*key.name, "namespace": &*key.namespace},
        "data": {"token": format!("{:032x}", id.0)},
    });
    Body::new(&value, Facet::default()).expect("the value is a complete object")
}

impl LogClient {
    #[must_use]
    pub(crate) fn new(
        node: Node,
        world: &World,
        endpoints: &LogEndpoints,
        recorder: &Recorder,
    ) -> Self {
        let random = world.stream(&format!("log client {}", node.0));
        let world = world.clone();
        let endpoints = endpoints.clone();
        let recorder = recorder.clone();
        Self { node, world, endpoints, recorder, random, known: BTreeMap::new() }
    }

    /// Returns the last known state of an object: `Some(None)` if it did not exist.
    pub(crate) fn known_revision(&self, key: &Key) -> Option<Option<Revision>> {
        self.known.get(key).copied()
    }

    /// Submits a command. Returns whether it is known to have succeeded.
    pub(crate) async fn submit(&mut self, id: CommandId, writes: Vec<Write>) -> bool {
        let result = self.call(LogOperation::Write(command(self.node, id, writes))).await;
        matches!(result, LogResult::Outcome(Outcome::Done { .. }))
    }

    /// Makes one call with retries, and records it. The invariants compare the record with the log,
    /// so it must claim no more than the client can know.
    pub(crate) async fn call(&mut self, operation: LogOperation) -> LogResult {
        // The call is recorded as unknown before it is sent, because it can take effect even if the
        // run ends before its answer.
        let begin = self.world.time();
        let number = self.recorder.with(|history| {
            let operation = operation.clone();
            history.calls.push(LogCall {
                client: self.node,
                begin,
                end: None,
                operation,
                result: LogResult::Unknown,
            });
            history.calls.len() - 1
        });

        // Each attempt sends the same command id, so a write takes effect at most once.
        let mut uncertain = false;
        let mut result = LogResult::Unknown;
        for attempt in 0..ATTEMPTS_MAX {
            match self.attempt(&operation).await {
                Attempt::Answered(answer) => {
                    result = answer;
                    break;
                }
                Attempt::NotDone => {}
                Attempt::Unknown => uncertain = true,
            }
            // The pause is around 20 ms at first, and doubles up to six times.
            let pause = self.random.around(20_000 << attempt.min(6));
            rt::sleep(Duration::from_micros(pause)).await;
        }

        // A write has certainly failed only if every attempt has. One attempt without an answer may
        // still be committed at any later time, so such a call gets no end.
        if matches!(result, LogResult::Unknown)
            && !uncertain
            && matches!(operation, LogOperation::Write(_))
        {
            result = LogResult::NotDone;
        }
        self.remember(&operation, &result);
        let end = (!matches!(result, LogResult::Unknown)).then_some(self.world.time());
        self.world.note("outcome returned", number as u64, end.unwrap_or(0));
        self.recorder.with(|history| {
            let call = &mut history.calls[number];
            call.end = end;
            call.result = result.clone();
        });
        result
    }

    async fn attempt(&mut self, operation: &LogOperation) -> Attempt {
        let members = self.endpoints.members();
        let to = *self.random.pick(&members);
        let timeout = Duration::from_millis(self.random.between(500, 12_000));
        let request = match operation {
            LogOperation::Write(command) => LogRequest::Submit(command.clone()),
            LogOperation::Read(key) => LogRequest::Read(key.clone()),
        };
        match self.endpoints.send(self.node, to, request, timeout).await {
            Some(Ok(LogResponse::Submitted(Ok(outcome)))) => {
                Attempt::Answered(LogResult::Outcome(outcome))
            }
            Some(Ok(LogResponse::Read(Some(found)))) => Attempt::Answered(LogResult::Read(found)),
            Some(Ok(LogResponse::Submitted(Err(
                SubmitError::Unavailable(_) | SubmitError::TooLarge(_) | SubmitError::NoSpace(_),
            )))) => Attempt::NotDone,
            Some(Err(TransportError::Unreachable(_))) => Attempt::NotDone,
            _ => Attempt::Unknown,
        }
    }

    fn remember(&mut self, operation: &LogOperation, result: &LogResult) {
        match (operation, result) {
            (LogOperation::Read(key), LogResult::Read(found)) => {
                self.known.insert(key.clone(), found.object.as_ref().map(|object| object.revision));
            }
            (LogOperation::Write(command), LogResult::Outcome(Outcome::Done { first, .. })) => {
                for (write, revision) in command.writes.iter().zip(first.0..) {
                    let there = matches!(write.change, Change::Put(_));
                    self.known.insert(write.key.clone(), there.then_some(Revision(revision)));
                }
            }
            // The known revisions may be stale.
            (LogOperation::Write(command), _) => {
                for write in &command.writes {
                    self.known.remove(&write.key);
                }
            }
            _ => {}
        }
    }
}

/// Returns a command of a simulated client.
#[must_use]
pub(crate) fn command(client: Node, id: CommandId, writes: Vec<Write>) -> Command {
    Command {
        id,
        actor: format!("client-{}", client.0).into(),
        agent: "simulation".into(),
        cause: Revision(0),
        read: Revision(0),
        read_index: 0,
        note: "".into(),
        writes,
    }
}

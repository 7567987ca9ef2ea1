//! The queue of messages to the member. Sending never waits: a full queue drops the message.
use super::clock;
use super::events::{Event, EventRecorder};
use super::network_sync::{NetworkPart, NetworkSync};
use super::object_cache::ObjectCache;
use super::pod_state::PodState;
use messages::FromNode;
use serde_json::Value;
use tokio::sync::mpsc::Sender;

pub(super) struct Outbox {
    node: String,
    queue: Sender<FromNode>,
    recorder: EventRecorder,
    /// The id of the last report or token request.
    last_request: u64,
    /// The agent has a session with a member.
    pub(super) connected: bool,
}

impl Outbox {
    pub(super) fn new(node: &str, queue: Sender<FromNode>) -> Self {
        let recorder = EventRecorder::default();
        Self { node: node.to_owned(), queue, recorder, last_request: 0, connected: false }
    }

    /// Queues a message. Returns false if the queue is full or closed.
    pub(super) fn send(&self, message: FromNode) -> bool {
        self.queue.try_send(message).is_ok()
    }

    /// Returns a new id, which the member repeats in its response.
    pub(super) fn next_request_id(&mut self) -> u64 {
        self.last_request += 1;
        self.last_request
    }

    /// Records an Event about a pod. It is dropped without a session, or if the pod is unreadable.
    pub(super) fn record_pod_event(&mut self, state: &PodState, event: &Event) {
        self.recorder.offset = clock::wall_offset();
        if self.connected
            && let Ok(pod) = &state.pod
            && let Some(object) = self.recorder.pod_event(&self.node, pod, event, clock::now())
        {
            self.send_event(&object);
        }
    }

    pub(super) fn record_node_event(&mut self, event: &Event) {
        self.recorder.offset = clock::wall_offset();
        if let Some(object) = self.recorder.node_event(&self.node, event, clock::now()) {
            self.send_event(&object);
        }
    }

    /// Records the Events about the problem of a part of the network, if it has one.
    pub(super) fn record_network_events(
        &mut self,
        network: &NetworkSync,
        part: NetworkPart,
        cache: &ObjectCache,
    ) {
        self.recorder.offset = clock::wall_offset();
        for object in network.events(part, cache, &mut self.recorder, clock::now()) {
            self.send_event(&object);
        }
    }

    /// Queues an Event. Events are best effort, so none is sent again.
    fn send_event(&self, object: &Value) {
        if let Ok(object) = serde_json::value::to_raw_value(object) {
            self.send(FromNode::Event { object });
        }
    }
}

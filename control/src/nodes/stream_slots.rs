//! Limits the streams towards pods on one connection, and shares them between namespaces.
use crate::limits::{FOLLOWED_LOGS_MAX, POD_STREAMS_MAX};
use api::status::Status;
use messages::{NodeStream, PodStream, StreamKind};
use rt::fair::{Slot, Slots};

/// The slots of one connection. Their holders are namespaces.
#[derive(Clone)]
pub(super) struct StreamSlots {
    /// A log collector keeps a stream for each container, for ever. With slots of their own, these
    /// streams neither block an exec nor are ended by one.
    followed_logs: Option<Slots<String>>,
    others: Slots<String>,
}

impl StreamSlots {
    /// Returns the slots for a node.
    pub(super) fn many() -> Self {
        Self { followed_logs: Some(Slots::new(FOLLOWED_LOGS_MAX)), ..Self::few() }
    }

    /// Returns the slots for another member.
    pub(super) fn few() -> Self {
        Self { followed_logs: None, others: Slots::new(POD_STREAMS_MAX) }
    }

    pub(super) fn are_all_free(&self) -> bool {
        self.followed_logs.iter().chain([&self.others]).all(|slots| slots.taken() == 0)
    }

    /// Takes a slot for the namespace of the stream's pod. All requests for metrics have one share.
    ///
    /// # Errors
    /// 503 if all slots are taken, and the namespace has its share.
    pub(super) fn acquire(&self, node: &str, head: &NodeStream) -> Result<Slot<String>, Status> {
        let holder = match head {
            NodeStream::Pod(stream) => &stream.namespace,
            NodeStream::Check { namespace } => namespace.as_deref().unwrap_or_default(),
            // No namespace has these names.
            NodeStream::Metrics { .. } => "/metrics",
            NodeStream::VolumeCopy(_) => "/backup",
            NodeStream::Connect { .. } => "/connect",
        };
        let is_followed_log = matches!(
            head,
            NodeStream::Pod(PodStream { what: StreamKind::Logs { follow: true, .. }, .. })
        );
        let (slots, limit, kinds) = match &self.followed_logs {
            Some(slots) if is_followed_log => (slots, FOLLOWED_LOGS_MAX, "followed logs"),
            _ => (&self.others, POD_STREAMS_MAX, "logs, execs and port-forwards"),
        };
        slots.acquire_busy(holder.to_owned()).ok_or_else(|| {
            Status::unavailable(format!(
                "this namespace has its share of the {limit} {kinds} that can be open towards \
                 node {node}; close some of them"
            ))
        })
    }
}

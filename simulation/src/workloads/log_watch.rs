//! The watchers of the `log` workload. Each follows a random filter, resumes on any member after a
//! disconnect, and records the batches that it receives.
use super::log::NAMESPACES;
use crate::evidence::log_calls::{LogWatch, Recorder};
use crate::harness::log_client::RESOURCE;
use crate::harness::log_endpoint::{LogEndpoints, LogRequest, LogResponse};
use crate::world::World;
use crate::world::clock::Timed;
use crate::world::random::RandomStream;
use crate::world::trace::Node;
use model::revision::Revision;
use std::time::Duration;
use store::watch::WatchFilter;
use tokio::sync::mpsc;

/// A client that watches through the log endpoints.
pub(crate) struct LogWatcher {
    node: Node,
    endpoints: LogEndpoints,
    recorder: Recorder,
    random: RandomStream,
}

impl LogWatcher {
    #[must_use]
    pub(crate) fn new(
        node: Node,
        world: &World,
        endpoints: &LogEndpoints,
        recorder: &Recorder,
    ) -> Self {
        let random = world.stream(&format!("watcher {}", node.0));
        Self { node, endpoints: endpoints.clone(), recorder: recorder.clone(), random }
    }

    /// Watches the events after `from` until the run ends.
    pub(crate) async fn work(mut self, from: Revision) {
        let interest = self.interest();
        let number = self.recorder.with(|history| {
            let interest = interest.clone();
            history.watches.push(LogWatch {
                client: self.node,
                interest,
                from,
                batches: Vec::new(),
                connections: 0,
            });
            history.watches.len() - 1
        });
        let mut cursor = from;
        loop {
            let members = self.endpoints.members();
            let to = *self.random.pick(&members);
            let (feed, mut batches) = mpsc::unbounded_channel();
            let request = LogRequest::Watch { interest: interest.clone(), from: cursor, feed };
            let answer = self.endpoints.send(self.node, to, request, Duration::from_secs(2)).await;
            if matches!(answer, Some(Ok(LogResponse::Watching(Ok(()))))) {
                self.recorder.with(|history| history.watches[number].connections += 1);
                // Disconnect from time to time, so that resuming is also tested without faults.
                let stay = Duration::from_millis(self.random.between(200, 20_000));
                let until = rt::now().after(stay);
                while let Some(Some(batch)) =
                    rt::timeout(until.since(rt::now()), batches.recv()).await
                {
                    cursor = self.resume(&batch);
                    let batch = Timed::now(batch);
                    self.recorder.with(|history| history.watches[number].batches.push(batch));
                }
            }
            rt::sleep(Duration::from_millis(self.random.between(1, 300))).await;
        }
    }

    /// The revision to resume from: the batch's last event or its end. Both must work.
    fn resume(&mut self, batch: &store::watch::Batch) -> Revision {
        match batch.events.last() {
            Some(last) if self.random.chance(500) => last.revision,
            _ => batch.through,
        }
    }

    fn interest(&mut self) -> WatchFilter {
        let resource = Some(RESOURCE.into());
        match self.random.below(4) {
            0 => WatchFilter::default(),
            1 => WatchFilter { resource, ..WatchFilter::default() },
            2 => WatchFilter {
                resource,
                namespace: Some(NAMESPACES[0].into()),
                ..WatchFilter::default()
            },
            _ => WatchFilter {
                resource,
                namespace: Some(NAMESPACES[1].into()),
                name: Some("k1".into()),
                ..WatchFilter::default()
            },
        }
    }
}

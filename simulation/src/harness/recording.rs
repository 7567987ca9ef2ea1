//! Runs the production code of `rutter record` against the simulated cluster.
use super::cluster_api::{ClientFactory, SimulatedApi};
use crate::world::trace::Node;
use consensus::Member;
use futures::FutureExt as _;
use futures::future::{AbortHandle, abortable, pending};
use model::object::Object;
use parking_lot::Mutex;
use recorder::{Recorder, Source};
use std::sync::Arc;
use std::time::Duration;
use store::view::View;

/// A timeout that no run reaches, because the recorder must notice a silent watch by itself.
const SILENCE_MAX: Duration = Duration::from_secs(86_400);
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// The resources whose values or heartbeats a recording leaves out.
const REDUCED: [&str; 3] = ["secrets", "nodes", "leases.coordination.k8s.io"];

/// The log of the recording, and the task that writes it.
#[derive(Clone, Default)]
pub(crate) struct SimulatedRecording(Arc<Mutex<Option<(Member, AbortHandle)>>>);

impl SimulatedRecording {
    /// Kills the recorder, if one runs, and starts another on the same log.
    pub(crate) fn restart(&self, node: Node, clients: ClientFactory) {
        let mut running = self.0.lock();
        let killed = running.take().inspect(|(_, task)| task.abort());
        let member = killed.map_or_else(Member::standalone, |(member, _)| member);
        let api = SimulatedApi {
            node,
            clients,
            user: String::new(),
            silence_max: SILENCE_MAX,
            requests: 0.into(),
        };
        let (program, task) = abortable(record(member.clone(), Arc::new(api)));
        rt::spawn("recorder", program);
        *running = Some((member, task));
    }

    pub(crate) fn is_running(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Checks that the recording, if there is one, has the objects of `source`.
    pub(crate) fn check(&self, source: &View) -> Result<(), String> {
        let Some(copy) = self.0.lock().as_ref().map(|(member, _)| member.view()) else {
            return Ok(());
        };
        let content = |object: &Arc<Object>| {
            let is_whole = !REDUCED.contains(&&*object.key.resource);
            (object.uid, is_whole.then(|| model::json::value(&object.body().text)))
        };
        for key in source.all().chain(copy.all()).map(|object| &object.key) {
            let [wanted, found] = [source, &copy].map(|view| view.get_key(key).map(content));
            // The API does not serve these.
            if !key.resource.ends_with(".rutter.dev") && wanted != found {
                return Err(format!("the recording has {key} as {found:?}, and not as {wanted:?}"));
            }
        }
        let interrupted = copy.recording().unwrap_or_default().interrupted;
        if interrupted.is_empty() {
            Ok(())
        } else {
            Err(format!("the recording still lacks {interrupted:?}"))
        }
    }
}

async fn record(member: Member, api: Arc<SimulatedApi>) {
    loop {
        rt::sleep(RESTART_PAUSE).await;
        let source = Source::new(api.clone());
        // A start needs a source that answers.
        if let Ok(recorder) = Recorder::start(member.clone(), source).await {
            recorder.run(pending().boxed()).await.expect("no fault of the source ends a recording");
        }
    }
}

//! A cluster with an in-memory log and a history, for the tests of this crate and those above it.
//!
//! The real controllers and the scheduler run in it, and the log records their commands as a
//! leader does. Clients' objects get defaults, managed fields and the shared admission plug-ins,
//! but no validation, authorization or quota.
mod client;
pub mod objects;

use crate::past::FullAccess;
use crate::past::{Past, ReadAccess};
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::kinds::registry::KindRegistry;
use api::typed::AnyObject;
use controllers::framework::previews::suppose_replaced;
use model::cluster::{Cluster, Format};
use model::command::{Command, Entry, Outcome, Write};
use model::note::{Note, RequestNote};
use model::object::Object;
use model::object::key::Key;
use model::record;
use model::revision::{Millis, Revision};
use reconciler::MEMBER_ACTOR;
use reconciler::cluster_model::{Model, Written, pods};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use store::disk::memory::MemoryDisk;
use store::history::History;
use store::history::index::{IndexStore, Progress};
use store::log::frame::{Frame, Kind};
use store::log::{Log, Options};
use store::view::View;

/// The time of the first entry: 2027-01-15T08:00:00Z.
pub const START: Millis = Millis(1_800_000_000_000);
/// More steps than this in one call of `settle` are a hot loop.
const STEPS_MAX: usize = 200_000;

/// Only `advance` moves its clock. Only `settle` and `advance` run the controllers. Each write
/// returns the newest revision, and panics if it is refused.
pub struct TestCluster {
    model: Model,
    log: Log,
    history: History,
    /// The view after the last entry of `log`.
    logged: View,
    kinds: KindRegistry,
    /// The note of clients' commands.
    note: Box<str>,
}

impl TestCluster {
    /// A settled cluster with the standard namespaces, and nodes `n1`, `n2`, … of 4 CPUs and 8 GiB.
    #[must_use]
    pub fn new(nodes: usize) -> Self {
        let log = Log::open(Arc::new(MemoryDisk::default()), Options::default());
        let log = log.expect("an empty disk holds a log");
        let history = History::open(log.reader().clone()).expect("an empty log has a history");
        log.append(&[frame(0, None)]).expect("memory takes each entry");
        let mut cluster = Self {
            model: Model::new(&View::default(), START),
            log,
            history,
            logged: View::default(),
            kinds: KindRegistry::new([]),
            note: Box::default(),
        };

        let format = Cluster { format: Format::MAX, ..Cluster::default() };
        cluster.write(MEMBER_ACTOR, "format", vec![format.write(None)]);
        cluster.model.queue_all();
        cluster.settle();
        for number in 1..=nodes {
            let name = format!("n{number}");
            cluster.apply(&format!("system:node:{name}"), pods::AGENT, objects::node(&name));
        }
        cluster.settle();
        cluster
    }

    #[must_use]
    pub fn view(&self) -> &View {
        self.model.view()
    }

    #[must_use]
    pub fn now(&self) -> Millis {
        self.model.now()
    }

    /// The past for a caller who may read everything.
    #[must_use]
    pub fn past(&self) -> Past<'_> {
        self.past_for(&FullAccess)
    }

    #[must_use]
    pub fn past_for<'a>(&'a self, access: &'a dyn ReadAccess) -> Past<'a> {
        let history = &self.history;
        let kinds = &self.kinds;
        Past { history, present: self.view(), kinds, now: self.now(), access }
    }

    /// Indexes the history up to now, as a member does. Without that, each query replays the log.
    pub fn index_history(&mut self, store: Arc<dyn IndexStore>) {
        self.log.flush().expect("memory takes each entry");
        let mut indexer = self.history.attach_index(store);
        self.history.queue_for_index(&self.logged.clone().into(), None);
        while indexer.step().expect("the index can be written") == Progress::Behind {}
    }

    /// Creates `object`, or replaces all of it but its status, as `kubectl replace` does. Its
    /// namespace is `default` unless it names one.
    pub fn apply(&mut self, user: &str, agent: &str, mut object: Value) -> Revision {
        let typed = AnyObject::new(&object);
        let kind = self.kinds.by_api_version(typed.api_version(), typed.kind());
        let kind = kind.expect("the object has a served kind");
        if kind.namespaced && typed.metadata().namespace().is_empty() {
            AnyObject::FIELD.metadata().namespace().set(&mut object, "default");
        }
        let writes = client::put(&self.model, kind, (user, agent), object);
        self.write(user, agent, writes)
    }

    /// Changes an object, as `kubectl edit` does.
    pub fn edit(
        &mut self,
        user: &str,
        agent: &str,
        key: &Key,
        change: impl FnOnce(&mut Value),
    ) -> Revision {
        let mut object = self.object(key).value();
        change(&mut object);
        self.apply(user, agent, object)
    }

    /// Changes any field of an object, such as its status, without defaults and admission.
    pub fn overwrite(
        &mut self,
        user: &str,
        agent: &str,
        key: &Key,
        change: impl FnOnce(&mut Value),
    ) -> Revision {
        let old = self.object(key);
        let mut object = old.value();
        change(&mut object);
        let write = suppose_replaced(&old, &object).expect("the object is not too large");
        self.write(user, agent, write.into_iter().collect())
    }

    /// Removes an object, or marks it if it has finalizers or a grace period.
    pub fn delete(&mut self, user: &str, agent: &str, key: &Key) -> Revision {
        let writes = crate::deletion::delete(self.view(), &self.object(key), self.now());
        let writes = writes.expect("the object is not too large");
        self.write(user, agent, writes)
    }

    /// Submits one command.
    pub fn write(&mut self, user: &str, agent: &str, writes: Vec<Write>) -> Revision {
        let actor = user.into();
        let agent = agent.into();
        let read = self.view().revision();
        let note = self.note.clone();
        self.submit(Command { actor, agent, read, writes, note, ..Command::default() })
    }

    /// Makes the following writes those of one run of kubectl.
    pub fn set_session(&mut self, session: &str) {
        let note = RequestNote { session: Some(session.into()), ..RequestNote::default() };
        self.note = Note::Request(note).encode().into();
    }

    /// Submits a command, for example with a note. It gets a new id.
    pub fn submit(&mut self, command: Command) -> Revision {
        let outcome = self.model.submit(command);
        std::assert_matches!(outcome, Outcome::Done { .. });
        self.append_written();
        self.view().revision()
    }

    /// Runs the controllers, the scheduler and the nodes until nothing is written.
    pub fn settle(&mut self) {
        let steps = (0..STEPS_MAX).take_while(|_| self.model.step()).count();
        assert!(steps < STEPS_MAX, "the controllers do not converge");
        self.append_written();
    }

    /// Moves the clock. The cluster settles first, and after each timer.
    pub fn advance(&mut self, duration: Duration) {
        let end = self.now() + duration;
        self.settle();
        while let Some(time) = self.model.next_timer().filter(|time| *time <= end) {
            self.model.set_time(time);
            self.settle();
        }
        self.model.set_time(end);
    }

    /// Whether pods become ready as soon as they are bound, which is the default. Otherwise they
    /// wait for `start_pod` or `crash_pod`.
    pub fn set_pods_start(&mut self, starts: bool) {
        self.model.starts_pods = starts;
    }

    /// The pod's node reports that it is ready.
    pub fn start_pod(&mut self, key: &Key) -> Revision {
        let pod = self.object(key);
        let write = pods::start(self.view(), &pod, self.now());
        self.write(&node_user(&pod), pods::AGENT, write.into_iter().collect())
    }

    /// The pod's node reports that each container has exited once more, and waits for its restart.
    pub fn crash_pod(&mut self, key: &Key, exit_code: i32) -> Revision {
        let pod = self.object(key);
        let now = self.now();
        let restarts = pod.value()["status"]["containerStatuses"][0]["restartCount"].as_u64();
        let status = json!({
            "ready": false, "started": false, "restartCount": restarts.unwrap_or(0) + 1,
            "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {
                "exitCode": exit_code, "reason": "Error",
                "startedAt": now.rfc3339(), "finishedAt": now.rfc3339(),
            }},
        });
        let crashed = pods::with_containers(self.view(), &pod, &status, now);
        self.overwrite(&node_user(&pod), pods::AGENT, key, |pod| *pod = crashed)
    }

    fn object(&self, key: &Key) -> Arc<Object> {
        self.view().get_key(key).unwrap_or_else(|| panic!("{key} does not exist")).clone()
    }

    /// Appends the model's new entries to the log, with the splices that consensus would make.
    fn append_written(&mut self) {
        let mut has_new_kinds = false;
        for Written { entry, state, events, .. } in self.model.take_written() {
            let commands = store::splicing::as_stored(&entry.commands, &self.logged);
            let entry = Entry { commands, ..entry };
            self.logged = state.view();
            let frame = frame(self.logged.index(), Some(&entry));
            self.log.append(&[frame]).expect("memory takes each entry");
            self.history.note(&state, &events);
            has_new_kinds |= events.iter().any(|event| &*event.object.key.resource == DEFINITIONS);
        }

        if has_new_kinds {
            let definitions = self.logged.list(DEFINITIONS, None);
            let custom = definitions.flat_map(|object| api::kinds::custom::from_object(object));
            self.kinds = KindRegistry::new(custom.map(Arc::new));
        }
    }
}

fn node_user(pod: &Object) -> String {
    format!("system:node:{}", pods::node_of(pod).expect("the pod is bound"))
}

/// The frame of an entry, or Raft's blank one.
fn frame(index: u64, entry: Option<&Entry>) -> Frame {
    let encode = |entry| record::encode(entry);
    Frame {
        index,
        term: 1,
        leader: 0,
        time: entry.map_or(Millis(0), |entry| entry.time),
        kind: if entry.is_some() { Kind::Normal } else { Kind::Blank },
        flags: 0,
        payload: entry.map(encode).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::typed::core_v1::Pod;
    use store::context::Context;

    #[test]
    fn the_log_of_a_rollout_replays_to_the_view_and_its_decisions_repeat() {
        let mut cluster = TestCluster::new(2);
        cluster.apply("carol", "kubectl", objects::namespace("shop"));
        cluster.apply("alice", "kubectl", objects::service("shop", "web"));
        cluster.apply("alice", "kubectl", objects::deployment("shop", "web", 3));
        cluster.advance(Duration::from_mins(1));
        let key = Key::new("deployments.apps", "shop", "web");
        cluster.edit("bob", "helm", &key, |web| {
            web["spec"]["template"]["spec"]["containers"][0]["image"] = "web:2".into()
        });
        cluster.settle();
        let status = &cluster.object(&key).value()["status"];
        assert_eq!([&status["updatedReplicas"], &status["availableReplicas"]], [3, 3]);

        let pod = cluster.view().list(Pod::RESOURCE, None).next().expect("a pod").key.clone();
        cluster.crash_pod(&pod, 1);
        cluster.settle();
        assert_eq!(cluster.object(&key).value()["status"]["availableReplicas"], 2);
        cluster.delete("carol", "kubectl", &Key::new("namespaces", "", "shop"));
        cluster.advance(Duration::from_mins(1));
        assert!(cluster.view().all().all(|object| &*object.key.namespace != "shop"));
        assert!(cluster.view().get("namespaces", "", "shop").is_none());

        let history = History::open(cluster.log.reader().clone()).expect("the log opens");
        let mut replay = store::log_replay::LogReplay::new(
            history.reader().clone(),
            store::state::State::default(),
            cluster.view().index(),
        );
        let mut views = vec![View::default()];
        let mut repeated = 0;
        while let Some(mut entry) = replay.step().expect("the log replays") {
            let Some(command) = entry.commands.first_mut() else { continue };
            command.expand_splices(&entry.outcomes[0]);
            if &*command.agent == "deployment deployments.apps/shop/web" {
                let view = &views[usize::try_from(command.read_index).expect("a small index")];
                let controller = controllers::all().iter().find(|one| one.name == "deployment");
                let again = controller.expect("it exists").decision(Context::of(view), &key);
                assert!(again.commands.iter().any(|again| again.writes == command.writes));
                repeated += 1;
            }
            views.push(replay.state().view());
        }
        assert!(repeated > 3);
        assert_eq!(replay.state().view().hash(), cluster.view().hash());
    }
}

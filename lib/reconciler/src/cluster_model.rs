//! A copy of a cluster, on which the controllers and the scheduler run until nothing is written.
//!
//! They are those of the leader, and get their keys in the same way. Nodes are simplified: a pod
//! starts and stops at once. No webhook, admission policy or cloud provider is asked.
pub mod pods;

use crate::{MEMBER_ACTOR, Reconciler};
use api::typed::core_v1::{Node, Pod};
use controllers::framework::admission::Admission;
use model::command::{Command, CommandId, Entry, Outcome, Write};
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::watch_event::WatchEvent;
use std::collections::btree_map::Entry as MapEntry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use store::context::Context;
use store::state::State;
use store::view::View;

/// Who handles a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Worker {
    /// A position in `Model::reconcilers`.
    Reconciler(usize),
    /// The node of the pod.
    Node,
}

type Item = (Worker, Key);

#[derive(Clone)]
pub struct Model {
    state: State,
    view: View,
    now: Millis,
    reconcilers: Vec<Reconciler>,
    /// At first it has no webhooks and policies. Commands that need their answers are left out.
    pub admission: Admission,
    queue: VecDeque<Item>,
    /// The newest revision that has queued each item of `queue`.
    causes: BTreeMap<Item, Revision>,
    timers: BTreeMap<Item, Millis>,
    written: Vec<Written>,
    /// Whether nodes start the pods that are bound to them. They always remove deleted pods.
    pub starts_pods: bool,
}

/// One entry of the model's log, which has one command.
#[derive(Clone)]
pub struct Written {
    pub entry: Entry,
    /// The state after the entry.
    pub state: State,
    pub events: Vec<Arc<WatchEvent>>,
    pub outcome: Outcome,
}

impl Model {
    /// A copy of `view` at the time `now`. Nothing is queued, so only later changes have effects.
    #[must_use]
    pub fn new(view: &View, now: Millis) -> Self {
        Self::with_reconcilers(view, now, Reconciler::builtin())
    }

    /// Like `new`, with only these reconcilers.
    #[must_use]
    pub fn with_reconcilers(view: &View, now: Millis, reconcilers: Vec<Reconciler>) -> Self {
        Self {
            state: State::from(view.clone()),
            view: view.clone(),
            now: now.max(view.time()),
            reconcilers,
            admission: Admission::default(),
            queue: VecDeque::new(),
            causes: BTreeMap::new(),
            timers: BTreeMap::new(),
            written: Vec::new(),
            starts_pods: true,
        }
    }

    #[must_use]
    pub fn view(&self) -> &View {
        &self.view
    }

    #[must_use]
    pub fn now(&self) -> Millis {
        self.now
    }

    /// Queues the keys with which a new leader starts.
    pub fn queue_all(&mut self) {
        for number in 0..self.reconcilers.len() {
            for key in self.reconcilers[number].all_keys(&self.view) {
                self.enqueue((Worker::Reconciler(number), key), self.view.revision());
            }
        }
    }

    /// Queues the keys that the creation of this object would.
    pub fn queue_object(&mut self, object: &Arc<model::object::Object>) {
        self.enqueue_affected(&WatchEvent {
            event_type: model::watch_event::EventType::Added,
            revision: object.revision,
            time: self.now,
            object: object.clone(),
            before: None,
        });
    }

    /// Queues the pods that are terminating, so that their nodes remove them.
    pub fn queue_terminating_pods(&mut self) {
        let view = self.view.clone();
        for pod in view.list(Pod::RESOURCE, None).filter(|pod| pod.facet.deleting.is_some()) {
            self.enqueue((Worker::Node, pod.key.clone()), pod.revision);
        }
    }

    /// Applies a command in an entry of its own, and queues the keys that it affects. The command
    /// gets a new id.
    pub fn submit(&mut self, command: Command) -> Outcome {
        let index = self.view.index() + 1;
        let command = Command { id: CommandId(index.into()), ..command };
        let entry = Entry::new(self.now, 1, vec![command]);
        let mut applied = store::apply::apply(&mut self.state, index, &entry);
        self.view = self.state.view();

        for event in &applied.events {
            self.enqueue_affected(event);
        }
        let outcome = applied.outcomes.pop().expect("a command has an outcome");
        let state = self.state.clone();
        self.written.push(Written {
            entry,
            state,
            events: applied.events,
            outcome: outcome.clone(),
        });
        outcome
    }

    /// Submits `writes` as one command of `actor`, who has read the newest view.
    pub fn write(&mut self, actor: &str, agent: &str, writes: Vec<Write>) -> Outcome {
        let actor = actor.into();
        let agent = agent.into();
        let read = self.view.revision();
        self.submit(Command { actor, agent, read, writes, ..Command::default() })
    }

    /// Handles the next queued key. Returns false if there is none.
    pub fn step(&mut self) -> bool {
        let Some(item) = self.queue.pop_front() else { return false };
        let cause = self.causes.remove(&item).unwrap_or_default();
        match item {
            (Worker::Reconciler(number), key) => self.decide(number, key, cause),
            (Worker::Node, key) => self.run_pod(&key),
        }
        true
    }

    /// Drops the next queued key.
    pub fn skip(&mut self) {
        if let Some(item) = self.queue.pop_front() {
            self.causes.remove(&item);
        }
    }

    /// Returns the queued keys in order, each with its reconciler; `None` for a pod's node.
    pub fn queued(&self) -> impl Iterator<Item = (Option<&Reconciler>, &Key)> {
        self.queue.iter().map(|(worker, key)| match worker {
            Worker::Reconciler(number) => (Some(&self.reconcilers[*number]), key),
            Worker::Node => (None, key),
        })
    }

    /// Returns the earliest time at which a controller wants to decide again.
    #[must_use]
    pub fn next_timer(&self) -> Option<Millis> {
        self.timers.values().min().copied()
    }

    /// Moves the clock forward to `time`, and queues the keys whose timers have expired.
    pub fn set_time(&mut self, time: Millis) {
        self.now = self.now.max(time);
        let now = self.now;
        let due: Vec<_> = self.timers.extract_if(.., |_, at| *at <= now).collect();
        if !due.is_empty() {
            // A decision takes its time from the newest entry.
            self.write(MEMBER_ACTOR, "tick", Vec::new());
        }
        for (item, _) in due {
            self.enqueue(item, Revision(0));
        }
    }

    /// Returns the entries since the last call.
    pub fn take_written(&mut self) -> Vec<Written> {
        std::mem::take(&mut self.written)
    }

    fn enqueue(&mut self, item: Item, cause: Revision) {
        match self.causes.entry(item) {
            MapEntry::Occupied(mut queued) => *queued.get_mut() = cause.max(*queued.get()),
            MapEntry::Vacant(new) => {
                self.queue.push_back(new.key().clone());
                new.insert(cause);
            }
        }
    }

    fn enqueue_affected(&mut self, event: &WatchEvent) {
        for number in 0..self.reconcilers.len() {
            for key in self.reconcilers[number].affected_keys(event, &self.view) {
                self.enqueue((Worker::Reconciler(number), key), event.revision);
            }
        }

        let object = &event.object;
        if &*object.key.resource == Pod::RESOURCE {
            let was_bound = event.before.as_deref().and_then(pods::node_of).is_some();
            if pods::node_of(object).is_some() && (!was_bound || object.facet.deleting.is_some()) {
                self.enqueue((Worker::Node, object.key.clone()), event.revision);
            }
        }
    }

    fn decide(&mut self, number: usize, key: Key, cause: Revision) {
        let reconciler = &mut self.reconcilers[number];
        let (decision, _) = reconciler.decide_with(&self.admission, Context::of(&self.view), &key);
        let origin = Command {
            actor: reconciler.actor(),
            agent: format!("{} {key}", reconciler.name()).into(),
            cause,
            read: self.view.revision(),
            read_index: self.view.index(),
            ..Command::default()
        };
        let item = (Worker::Reconciler(number), key);
        match decision.wake_at {
            Some(time) => self.timers.insert(item.clone(), time),
            None => self.timers.remove(&item),
        };

        for proposed in decision.commands {
            let command =
                Command { note: proposed.note.into(), writes: proposed.writes, ..origin.clone() };
            if matches!(self.submit(command), Outcome::Refused { .. }) {
                self.enqueue(item.clone(), cause);
            }
        }
    }

    /// Does what the pod's node would do, if that node is ready.
    fn run_pod(&mut self, key: &Key) {
        let Some(pod) = self.view.get_key(key).cloned() else { return };
        let node = pods::node_of(&pod).and_then(|name| self.view.get(Node::RESOURCE, "", name));
        let Some(node) = node.filter(|node| pods::is_node_ready(node)).cloned() else { return };

        let write = match pod.facet.deleting {
            Some(_) => pods::stop(&pod),
            None if self.starts_pods => pods::start(&self.view, &pod, self.now),
            None => None,
        };
        if let Some(write) = write {
            self.write(&format!("system:node:{}", node.key.name), pods::AGENT, vec![write]);
        }
    }
}

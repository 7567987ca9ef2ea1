//! The agent's loop: words of the cluster, changes of the runtime and outcomes of actions in; plans' actions and reports out.
//! It decides nothing itself: what is to be done is the plan's to say, what is to be said is `pod::status`'s.
use super::actions::{self, ActionRequest, ActionResult, PodInterfaces};
use super::events::{Event, Told, back_offs};
use super::machine::Machine;
use super::object_cache::{Name, ObjectCache};
use super::pod_state::PodState;
use super::resolver::{self, Cluster};
use super::upkeep::{Part, Trouble, Upkeep};
use super::{node_object, observe};
use crate::dns::{Known, Names};
use crate::limits::{
    MEASURE_EVERY, NODE_STATUS_EVERY, REGISTER_AGAIN, RELIST_EVERY, RELIST_WITHOUT_EVENTS, SERVICE_SETTLE,
};
use crate::network::PodNetwork;
use crate::network::address::Range;
use crate::network::routes::{Reach, Route, Routes};
use crate::pod::admission::{self, Rejection, Usage};
use crate::pod::plan::{Action, plan};
use crate::pod::spec::Pod;
use crate::pod::status::{self, Host};
use crate::pod::storage::{self, Used};
use crate::service::Services;
use api::injected_bugs::{Bug, injected};
use api::revision::Millis;
use link::message::{FromNode, ToNode};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender, UnboundedReceiver, UnboundedSender};

const PODS: &str = "pods";

/// What can make the loop move.
pub(crate) enum LoopEvent {
    /// A session stands.
    Linked,
    Unlinked,
    Heard(ToNode),
    /// Something of the pod with this uid changed in the runtime.
    Changed(String),
    /// An action of a pod has ended.
    Done(String, ActionResult),
    /// What people are to be told of a pod.
    Tell(String, Event),
    Kept(Part, Result<Option<String>, String>),
    Swept,
    /// The disk of pods with a limit on it was measured.
    Measured(Vec<(String, Used)>),
}

/// What is kept up to date on the machine for all pods together.
#[derive(Clone)]
pub(crate) struct Ground {
    pub(crate) services: Arc<dyn Services>,
    pub(crate) routes: Arc<dyn Routes>,
    pub(crate) names: Arc<dyn Names>,
}

pub(crate) struct SyncLoop {
    tools: Arc<PodInterfaces>,
    ground: Ground,
    machine: Machine,
    held: ObjectCache,
    entries: BTreeMap<String, PodState>,
    cluster: Cluster,
    told: Told,
    outbox: Sender<FromNode>,
    happened: UnboundedSender<LoopEvent>,
    tell: UnboundedSender<(String, Event)>,
    linked: bool,
    /// Everything that is wanted here has been told at least once: what is not wanted may be taken away.
    complete: bool,
    /// A session has begun, and not everything is told yet: then all that was said and not answered is said again.
    greeted: bool,
    sweeping: bool,
    /// The node's own object is to be said again then.
    register_at: Option<u64>,
    upkeep: BTreeMap<Part, Upkeep>,
    reports: u64,
    /// The disk of pods is measured then.
    measure_at: u64,
}

impl SyncLoop {
    #[must_use]
    pub(crate) fn new(
        tools: Arc<PodInterfaces>,
        ground: Ground,
        machine: Machine,
        outbox: Sender<FromNode>,
        happened: UnboundedSender<LoopEvent>,
    ) -> Self {
        let cluster =
            Cluster { resolver: machine.resolver.clone(), memory_bytes: machine.memory_bytes, ..Cluster::default() };
        let (tell, mut hears) = mpsc::unbounded_channel();
        let told = happened.clone();
        rt::spawn("pod events", async move {
            while let Some((uid, event)) = hears.recv().await {
                if told.send(LoopEvent::Tell(uid, event)).is_err() {
                    break;
                }
            }
        });
        Self {
            tools,
            ground,
            machine,
            held: ObjectCache::default(),
            entries: BTreeMap::new(),
            cluster,
            told: Told::default(),
            outbox,
            happened,
            tell,
            linked: false,
            complete: false,
            greeted: false,
            sweeping: false,
            register_at: None,
            upkeep: Part::ALL.map(|part| (part, Upkeep::default())).into(),
            reports: 0,
            measure_at: 0,
        }
    }

    /// Runs for ever: dropping it ends it, and disturbs no pod. `seen` is told the last revision that was folded.
    pub(crate) async fn run(
        mut self,
        mut happened: UnboundedReceiver<LoopEvent>,
        mut heard: Receiver<ToNode>,
        seen: Arc<std::sync::atomic::AtomicU64>,
    ) {
        loop {
            let wait = Duration::from_millis(self.next_wake().saturating_sub(rt::wall()));
            let next = std::future::poll_fn(|context| {
                // Outcomes first: they free what words may ask for again.
                if let std::task::Poll::Ready(Some(one)) = happened.poll_recv(context) {
                    return std::task::Poll::Ready(one);
                }
                match heard.poll_recv(context) {
                    std::task::Poll::Ready(Some(word)) => std::task::Poll::Ready(LoopEvent::Heard(word)),
                    _ => std::task::Poll::Pending,
                }
            });
            if let Some(one) = rt::timeout(wait, next).await {
                self.handle(one).await;
            }
            seen.store(self.held.seen, std::sync::atomic::Ordering::SeqCst);
            self.timers().await;
        }
    }

    /// When something can be done next. What is due but cannot be done yet does not count: it would be tried without end.
    fn next_wake(&self) -> u64 {
        let pods = self.entries.values().map(|entry| entry.wake);
        let far = rt::wall() + RELIST_EVERY;
        let register = self.register_at.filter(|_| self.linked);
        let upkeep = self.upkeep.values().filter(|_| self.complete).filter_map(Upkeep::wake);
        pods.chain(register).chain(upkeep).min().unwrap_or(far).min(far)
    }

    /// These parts are written soon: what changes meanwhile is written with it.
    fn keep(&mut self, parts: &[Part]) {
        let at = rt::wall() + SERVICE_SETTLE;
        self.upkeep.iter_mut().filter(|(part, _)| parts.contains(part)).for_each(|(_, upkeep)| upkeep.plan(at));
    }

    async fn handle(&mut self, happened: LoopEvent) {
        match happened {
            LoopEvent::Linked => self.linked = true,
            LoopEvent::Unlinked => {
                self.linked = false;
                self.register_at = None;
            }
            LoopEvent::Heard(word) => self.hear(word).await,
            LoopEvent::Changed(uid) => self.look(&uid).await,
            LoopEvent::Done(uid, finished) => {
                if matches!(&finished, ActionResult::Image(_, Ok(image)) if image.pulled) {
                    // The Node lists it soon, not only with the next refresh of its status.
                    let soon = rt::wall() + REGISTER_AGAIN;
                    self.register_at = self.register_at.map(|planned| planned.min(soon));
                }
                if let Some(entry) = self.entries.get_mut(&uid) {
                    entry.finish(finished, rt::wall());
                }
                self.look(&uid).await;
            }
            LoopEvent::Tell(uid, event) => self.say_event(&uid, &event),
            LoopEvent::Kept(part, result) => self.kept(part, result),
            LoopEvent::Swept => self.sweeping = false,
            LoopEvent::Measured(all) => {
                self.measure_at = rt::wall() + MEASURE_EVERY;
                for (uid, used) in all {
                    self.measured(&uid, &used).await;
                }
            }
        }
    }

    async fn hear(&mut self, word: ToNode) {
        match word {
            ToNode::Welcome { full, cluster_domain, .. } => {
                self.cluster.domain = cluster_domain;
                self.held.begin(full);
                self.greeted = true;
                // Whatever was on its way to another member is said again.
                if !injected(Bug::SaysOnce) {
                    self.entries.values_mut().for_each(PodState::send_again);
                }
                self.entries.values_mut().for_each(|entry| entry.tokens.forget_asked());
            }
            ToNode::Set { resource, object } => match serde_json::from_str::<Value>(object.get()) {
                Ok(object) => {
                    let name = self.held.set(&resource, object);
                    self.changed(&name).await;
                }
                Err(why) => tracing::warn!(resource, %why, "an object that cannot be read was told"),
            },
            ToNode::Gone { resource, namespace, name } => {
                let name = Name::new(&resource, &namespace, &name);
                self.held.gone(&name);
                self.changed(&name).await;
            }
            ToNode::Through { revision } => {
                for name in self.held.through(revision) {
                    self.changed(&name).await;
                }
                if self.register_at.is_none() {
                    self.register_at = Some(0);
                }
                if !self.complete {
                    self.complete = true;
                    self.keep(&Part::ALL);
                    self.sweep();
                }
                self.admit_new().await;
                self.resize_pods().await;
                if std::mem::take(&mut self.greeted) {
                    let all: Vec<String> = self.entries.keys().cloned().collect();
                    all.iter().for_each(|uid| self.ask_tokens(uid));
                    all.iter().for_each(|uid| self.report(uid));
                    // A trouble may have begun while there was no session.
                    Part::ALL.into_iter().for_each(|part| self.record_trouble(part));
                }
            }
            ToNode::Reported { id, error, .. } => {
                let now = rt::wall();
                self.entries.values_mut().for_each(|entry| entry.answered(id, &error, now));
            }
            ToNode::Token { id, token, expires, error } => {
                let answer = if error.is_empty() { Ok((token, expires)) } else { Err(error.as_str()) };
                self.token_came(id, answer).await;
            }
            ToNode::Pong { .. } | ToNode::Elsewhere { .. } => {}
        }
    }

    /// The object called `name` is another now, or gone.
    async fn changed(&mut self, name: &Name) {
        match name.resource.as_str() {
            PODS => self.pod_changed(name).await,
            "services" | "endpointslices.discovery.k8s.io" => self.keep(&[Part::Services, Part::Names]),
            "routes" => self.keep(&[Part::Routes, Part::Services]),
            "nodes" if name.name == self.tools.node => self.node_changed(name),
            "configmaps" | "secrets" => {
                if *name == dns_settings() {
                    self.keep(&[Part::Names]);
                }
                self.refresh(|_, entry| entry.namespace == name.namespace);
            }
            _ => {}
        }
    }

    async fn pod_changed(&mut self, name: &Name) {
        let object = self.held.get(name).cloned();
        let uid = object.as_ref().and_then(|object| object["metadata"]["uid"].as_str()).unwrap_or_default().to_owned();
        let now = Millis(rt::wall()).rfc3339();
        let others: Vec<String> = self
            .entries
            .iter()
            .filter(|(known, entry)| entry.namespace == name.namespace && entry.name == name.name && **known != uid)
            .map(|(uid, _)| uid.clone())
            .collect();
        for other in others {
            if let Some(entry) = self.entries.get_mut(&other) {
                entry.forsake(&now);
            }
            self.look(&other).await;
        }
        if let Some(object) = object.filter(|_| !uid.is_empty()) {
            let shown = match self.entries.get_mut(&uid) {
                Some(entry) => entry.want(&object),
                None => self.entries.insert(uid.clone(), PodState::new(&object)).is_some(),
            };
            if shown {
                self.refresh(|known, _| *known == uid);
            }
            self.look(&uid).await;
        }
    }

    /// Decides about pods that are new here, the oldest first: now everything is told that takes room on this node.
    async fn admit_new(&mut self) {
        let new = self.entries.iter().filter(|(_, entry)| entry.admission.is_none());
        let born = |entry: &PodState| {
            entry.pod.as_ref().map(|pod| pod.metadata.creation_timestamp.clone()).unwrap_or_default()
        };
        let mut new: Vec<(String, String)> = new.map(|(uid, entry)| (born(entry), uid.clone())).collect();
        new.sort();
        for (_, uid) in new {
            let node = self.held.get(&Name::new("nodes", "", &self.tools.node));
            let Some(entry) = self.entries.get(&uid) else { continue };
            let pod = self.held.get(&Name::new(PODS, &entry.namespace, &entry.name));
            let (Some(node), Some(pod)) = (node, pod) else { continue };
            let others: Vec<&Usage> =
                self.entries.values().filter(|other| other.takes_room()).map(|other| &other.usage).collect();
            let admission = admission::check(pod, node, &others);
            if let Err(Rejection { reason, message }) = &admission {
                self.say_event(&uid, &Event::warning(reason.clone(), "", message.clone()));
            }
            if let Some(entry) = self.entries.get_mut(&uid) {
                entry.admission = Some(admission);
            }
            self.look(&uid).await;
        }
    }

    /// Gives pods the resources that they ask for, as far as the node has them.
    async fn resize_pods(&mut self) {
        let asking = self.entries.iter().filter(|(_, entry)| entry.asked().is_some());
        let asking: Vec<String> = asking.map(|(uid, _)| uid.clone()).collect();
        for uid in asking {
            let Some(node) = self.held.get(&Name::new("nodes", "", &self.tools.node)) else { return };
            let others = self.entries.iter().filter(|(other, entry)| **other != uid && entry.takes_room());
            let others: Vec<&Usage> = others.map(|(_, entry)| &entry.usage).collect();
            let Some(usage) = self.entries.get(&uid).and_then(PodState::asked) else { continue };
            let fits = admission::resize(usage, node, &others);
            if self.entries.get_mut(&uid).is_some_and(|entry| entry.resize(fits)) {
                self.look(&uid).await;
            }
        }
    }

    fn node_changed(&mut self, name: &Name) {
        if self.held.get(name).is_none() {
            tracing::warn!("this machine's Node was deleted; it comes back when the agent is started with a new token");
        }
        if self.held.get(name).is_some_and(|node| node_object::has_new_resources(&node["status"])) {
            self.register_at = Some(0);
        }
        self.keep(&Part::ALL);
        let cidr = self.held.get(name).and_then(|node| node["spec"]["podCIDR"].as_str()).unwrap_or_default().to_owned();
        let Some(network) = self.tools.network.as_ref().filter(|_| !cidr.is_empty()) else { return };
        if let Err(why) = network.set_range(&cidr) {
            tracing::warn!(cidr, why, "the node's podCIDR is of no use");
        }
        // Only what is not said yet: two words under way, each an answer to the other's, would never end.
        let conditions = self.held.get(name).and_then(|node| node["status"]["conditions"].as_array());
        let ready =
            conditions.is_some_and(|all| all.iter().any(|one| one["type"] == "Ready" && one["status"] == "True"));
        if !ready || injected(Bug::AnswersItself) {
            self.register_at = Some(0);
        }
    }

    /// Asks for the tokens that the pod's volumes need, or will need soon.
    fn ask_tokens(&mut self, uid: &str) {
        let now = rt::wall();
        let Some(entry) = self.entries.get_mut(uid) else { return };
        let Ok(pod) = &entry.pod else { return };
        if pod.metadata.deletion_timestamp.is_none() && !entry.gone && !entry.removed {
            if let Some(at) = entry.tokens.wake(pod).filter(|at| *at > now) {
                entry.wake = entry.wake.min(at);
            }
            for key in entry.tokens.due(pod, now).into_iter().filter(|_| self.linked) {
                self.reports += 1;
                let id = self.reports;
                let word = FromNode::Token {
                    id,
                    namespace: entry.namespace.clone(),
                    pod: entry.name.clone(),
                    uid: uid.to_owned(),
                    audience: key.audience.clone(),
                    seconds: key.seconds,
                };
                // A full outbox means that the member hears slowly: it is asked at the next look.
                if self.outbox.try_send(word).is_ok() {
                    entry.tokens.asked(key, id, now);
                }
            }
        }
    }

    async fn token_came(&mut self, id: u64, answer: Result<(String, u64), &str>) {
        let now = rt::wall();
        let mut entries = self.entries.iter_mut();
        let own = entries.find_map(|(uid, entry)| entry.token(id, answer.clone(), now).then(|| uid.clone()));
        let Some(uid) = own else { return };
        if let Err(why) = answer
            && self.entries.get(&uid).is_some_and(|entry| !entry.seen.volumes_ready)
        {
            self.say_event(&uid, &Event::warning("FailedMount", "", why.to_owned()));
        }
        self.refresh(|known, _| *known == uid);
        self.look(&uid).await;
    }

    /// Files of volumes follow what they are made of.
    fn refresh(&mut self, which: impl Fn(&String, &PodState) -> bool) {
        for (_, entry) in self.entries.iter().filter(|(uid, entry)| entry.seen.volumes_ready && which(uid, entry)) {
            let Ok(pod) = &entry.pod else { continue };
            if pod.spec.volumes.is_empty() || entry.gone || entry.removed || !entry.tokens.complete(pod) {
                continue;
            }
            let sources = self.sources(pod, entry);
            if let Err(why) = self.tools.volumes.make(pod, &sources) {
                tracing::info!(pod = pod.metadata.name, why, "a volume was not brought up to date");
                // The loop itself hears it: it ends later than this.
                let _ = self.tell.send((pod.metadata.uid.clone(), Event::warning("FailedMount", "", why)));
            }
        }
    }

    fn sources(&self, pod: &Pod, entry: &PodState) -> crate::pod::env::Sources {
        let mut sources = self.held.sources(&pod.metadata.namespace);
        sources.tokens = entry.tokens.texts();
        sources.node_name.clone_from(&self.tools.node);
        sources.host_ip.clone_from(&self.machine.ip);
        sources.pod_ips = entry.seen.sandbox.as_ref().map(|sandbox| sandbox.ips.clone()).unwrap_or_default();
        (sources.cpu_milli, sources.memory_bytes) = (self.machine.cores * 1_000, self.machine.memory_bytes);
        sources
    }

    /// Looks at one pod: what is seen of it, what is to be done, what is to be said.
    async fn look(&mut self, uid: &str) {
        let now = rt::wall();
        if !self.entries.contains_key(uid) {
            return self.sweep();
        }
        let views = self.tools.runtime.list(Some(uid)).await;
        let about = self.tools.runtime.about();
        let Some(entry) = self.entries.get_mut(uid) else { return };
        if entry.admission.is_none() && entry.known() {
            entry.admission = Some(Ok(()));
        }
        entry.wake = now + if about.events { RELIST_EVERY } else { RELIST_WITHOUT_EVENTS };
        match views {
            Ok(views) => {
                observe::fold(&mut entry.seen, &views, (!about.pod_network).then_some(self.machine.ip.as_str()));
                if let (None, Ok(pod)) = (&entry.said, &entry.pod) {
                    observe::recall(&mut entry.seen, &pod.status);
                }
            }
            Err(why) => return tracing::warn!(uid, %why, "the runtime does not say how a pod is"),
        }
        if entry.admission.is_none() {
            return;
        }
        if let Ok(pod) = entry.pod.clone() {
            if entry.removed {
                if entry.gone {
                    self.entries.remove(uid);
                    return;
                }
            } else {
                entry.note_course(now);
                if matches!(entry.admission, Some(Err(_))) && pod.metadata.deletion_timestamp.is_none() {
                    return self.report(uid);
                }
                let plan = plan(&pod, &entry.seen, now);
                if let Some(at) = plan.wake_at {
                    entry.wake = entry.wake.min(at);
                }
                let complete = entry.tokens.complete(&pod);
                self.ask_tokens(uid);
                // Volumes wait for their tokens, whose coming makes it look again.
                for action in plan.actions.into_iter().filter(|action| complete || *action != Action::Volumes) {
                    self.act(uid, &pod, action, now);
                }
            }
        } else if entry.gone {
            self.entries.remove(uid);
            return;
        }
        self.report(uid);
    }

    fn act(&mut self, uid: &str, pod: &Arc<Pod>, action: Action, now: u64) {
        let Some(entry) = self.entries.get(uid) else { return };
        let sources = self.sources(pod, entry);
        let sandbox = entry.seen.sandbox.clone().unwrap_or_default();
        let ip = if pod.spec.host_network { Some(self.machine.ip.clone()) } else { sandbox.ips.first().cloned() };
        let job = ActionRequest {
            pod: pod.clone(),
            action: action.clone(),
            sources,
            cluster: Cluster { dns: self.name_server(), ..self.cluster.clone() },
            sandbox: sandbox.id,
            ip: ip.unwrap_or_else(|| "127.0.0.1".into()),
            tell: self.tell.clone(),
        };
        if let Some(entry) = self.entries.get_mut(uid) {
            entry.begin(&action, now);
        }
        let (tools, happened, uid) = (self.tools.clone(), self.happened.clone(), uid.to_owned());
        rt::spawn("pod action", async move {
            let finished = actions::perform(tools, job).await;
            // The loop may have ended; what was done is seen again by the next one.
            let _ = happened.send(LoopEvent::Done(uid, finished));
        });
    }

    /// Whom pods here ask for names; nobody where they share the machine's network.
    fn name_server(&self) -> Option<String> {
        let service = self.held.get(&Name::new("services", "kube-system", "kube-dns"));
        self.tools.runtime.about().pod_network.then(|| resolver::server(service, self.range())).flatten()
    }

    /// The addresses of this node's pods.
    fn range(&self) -> Option<Range> {
        let node = self.held.get(&Name::new("nodes", "", &self.tools.node));
        node.and_then(|node| Range::parse(node["spec"]["podCIDR"].as_str()?).ok())
    }

    /// Says how the pod is, if that is news.
    fn report(&mut self, uid: &str) {
        let host = Host { ip: self.machine.ip.clone(), runtime: self.tools.runtime.about().scheme };
        let now = rt::wall();
        let Some(entry) = self.entries.get_mut(uid) else { return };
        if !self.linked || entry.gone {
            return;
        }
        let status = match (&entry.pod, &entry.admission) {
            _ if entry.removed => None,
            (Ok(pod), Some(Err(why))) => Some(status::rejected(pod, why, entry.said.as_ref(), now)),
            (Ok(pod), _) if status::only_in_log(pod, &entry.seen) => Some(pod.status.clone()),
            (Ok(pod), _) => Some(status::make(pod, &entry.seen, entry.said.as_ref(), &host, now)),
            (Err(why), _) => match entry.said.clone() {
                Some(said) => Some(said),
                None => Some(status::unreadable(why, &host, now)),
            },
        };
        if let Some(status) = &status {
            for event in back_offs(entry.said.as_ref(), status) {
                let _ = self.tell.send((uid.to_owned(), event));
            }
            entry.said = Some(status.clone());
        }
        if !entry.to_say(status.as_ref(), now) {
            return;
        }
        self.reports += 1;
        let id = self.reports;
        let (namespace, name, uid) = (entry.namespace.clone(), entry.name.clone(), uid.to_owned());
        let word = match status.as_ref().map(serde_json::value::to_raw_value) {
            None => FromNode::Removed { id, namespace, name, uid },
            Some(Ok(status)) => FromNode::Status { id, resource: PODS.into(), namespace, name, uid, status },
            Some(Err(_)) => return,
        };
        // A full outbox means that the member hears slowly: it is said at the next look.
        if self.outbox.try_send(word).is_ok() {
            entry.sent = Some((id, status, now));
        }
    }

    fn say_event(&mut self, uid: &str, event: &Event) {
        let Some(Ok(pod)) = self.entries.get(uid).map(|entry| &entry.pod) else { return };
        if !self.linked {
            return;
        }
        let told = self.told.object(&self.tools.node, pod, event, rt::wall());
        self.send_event(told);
    }

    fn send_event(&self, told: Option<Value>) {
        if let Some(Ok(object)) = told.as_ref().map(serde_json::value::to_raw_value) {
            // Events are for people: one that finds no room is lost.
            let _ = self.outbox.try_send(FromNode::Event { object });
        }
    }

    /// Takes away what runs here and is not wanted here.
    fn sweep(&mut self) {
        if !self.complete || self.sweeping || injected(Bug::NeverSweeps) {
            return;
        }
        self.sweeping = true;
        let known: std::collections::BTreeSet<String> = self.entries.keys().cloned().collect();
        let (tools, happened) = (self.tools.clone(), self.happened.clone());
        rt::spawn("sweep", async move {
            let running = tools.runtime.list(None).await.unwrap_or_default();
            let mut uids: std::collections::BTreeSet<String> = running.into_iter().map(|view| view.uid).collect();
            uids.extend(tools.volumes.uids());
            for uid in uids.difference(&known) {
                match actions::remove(&tools, uid, None).await {
                    Ok(()) => tracing::info!(uid, "what is not wanted here was taken away"),
                    Err(why) => tracing::warn!(uid, why, "what is not wanted here could not be taken away"),
                }
            }
            let _ = happened.send(LoopEvent::Swept);
        });
    }

    /// Measures what pods take of the disk, if they have a limit on it.
    fn measure(&mut self, now: u64) {
        let here = self.entries.values().filter(|entry| !entry.gone && !entry.removed && entry.seen.evicted.is_none());
        let pods = here.filter_map(|entry| entry.pod.as_ref().ok()).filter(|pod| storage::limited(pod));
        let pods: Vec<Arc<Pod>> = pods.cloned().collect();
        // None follows before this one has ended.
        self.measure_at = if pods.is_empty() { now + MEASURE_EVERY } else { u64::MAX };
        if pods.is_empty() {
            return;
        }
        let (tools, happened) = (self.tools.clone(), self.happened.clone());
        rt::spawn("disk usage of pods", async move {
            let mut all = Vec::new();
            for pod in pods {
                all.push((pod.metadata.uid.clone(), actions::used(&tools, &pod).await));
            }
            let _ = happened.send(LoopEvent::Measured(all));
        });
    }

    /// Evicts the pod if it takes more of the disk than it may.
    async fn measured(&mut self, uid: &str, used: &Used) {
        let Some(entry) = self.entries.get_mut(uid) else { return };
        let Some(why) = entry.pod.as_ref().ok().and_then(|pod| storage::excess(pod, used)) else { return };
        entry.seen.evicted = Some(why.clone());
        self.say_event(uid, &Event::warning("Evicted", "", why));
        self.look(uid).await;
    }

    async fn timers(&mut self) {
        let now = rt::wall();
        if self.measure_at <= now {
            self.measure(now);
        }
        if self.linked && self.register_at.is_some_and(|at| at <= now) {
            self.register(now).await;
        }
        if self.complete {
            let parts = self.upkeep.iter_mut();
            let due: Vec<Part> = parts.filter_map(|(part, one)| one.begin(now).then_some(*part)).collect();
            due.into_iter().for_each(|part| self.write(part));
        }
        let due: Vec<String> =
            self.entries.iter().filter(|(_, entry)| entry.wake <= now).map(|(uid, _)| uid.clone()).collect();
        for uid in due {
            self.look(&uid).await;
        }
    }

    /// Writes one part as it is to be now.
    fn write(&self, part: Part) {
        let all = |resource| -> Vec<Value> { self.held.list(resource).cloned().collect() };
        let range = self.range();
        let ground = self.ground.clone();
        let (services, slices) = match part {
            Part::Routes => Default::default(),
            Part::Services | Part::Names => (all("services"), all("endpointslices.discovery.k8s.io")),
        };
        let others: Vec<Route> = self.held.list("routes").filter_map(Route::read).collect();
        if part == Part::Services {
            let here = others.iter().filter(|route| route.address.to_string() == self.machine.ip);
            let ranges: Vec<Range> = range.into_iter().chain(here.map(|route| route.range)).collect();
            self.ground.services.set_pod_ranges(&ranges);
        }
        let settings = self.held.get(&dns_settings()).cloned();
        let domain = self.cluster.domain.clone();
        let (happened, network) = (self.happened.clone(), self.tools.network.clone());
        rt::spawn(part.text(), async move {
            let result = match part {
                Part::Services => ground.services.apply(&services, &slices).await.map(|()| None),
                Part::Routes => match restore(&ground, network.as_deref()).await {
                    Ok(()) => ground.routes.apply(&Reach { own: range, others }).await,
                    Err(why) => Err(why),
                },
                Part::Names => ground.names.apply(&Known { domain, range, services, slices, settings }).await,
            };
            let _ = happened.send(LoopEvent::Kept(part, result));
        });
    }

    fn kept(&mut self, part: Part, result: Result<Option<String>, String>) {
        let Some(upkeep) = self.upkeep.get_mut(&part) else { return };
        let (now, news) = (rt::wall(), upkeep.end(result, rt::wall()));
        part.again().into_iter().for_each(|wait| upkeep.plan(now + wait));
        if !news {
            return;
        }
        match &upkeep.trouble {
            Some(Trouble { failed: true, why }) => {
                tracing::warn!(part = part.text(), why, "not written; it is tried again")
            }
            Some(Trouble { why, .. }) => {
                tracing::warn!(part = part.text(), why, "written, but something is in the way")
            }
            None => tracing::info!(part = part.text(), "written, and nothing is in the way any more"),
        }
        if part.condition().is_none() || !self.linked {
            return;
        }
        self.register_at = Some(0);
        self.record_trouble(part);
    }

    /// Records an event on the Node if something is wrong with a part that has a condition.
    fn record_trouble(&mut self, part: Part) {
        let trouble = self.upkeep.get(&part).and_then(|upkeep| upkeep.trouble.clone());
        if let Some(Trouble { why, .. }) = trouble.filter(|_| part.condition().is_some()) {
            let event = Event::warning(part.reason(), "", why);
            let told = self.told.of_node(&self.tools.node, &event, rt::wall());
            self.send_event(told);
        }
    }

    async fn register(&mut self, now: u64) {
        let images = self.tools.runtime.images().await.ok();
        let live = self.held.get(&Name::new("nodes", "", &self.tools.node));
        let about = self.tools.runtime.about();
        let range = live.and_then(|node| node["spec"]["podCIDR"].as_str()).unwrap_or_default();
        let waits = (about.pod_network && range.is_empty()).then_some("the node has no podCIDR yet");
        let troubles: Vec<_> = self.upkeep.iter().map(|(part, one)| (*part, one.trouble.as_ref())).collect();
        let node = node_object::node(&self.tools.node, &self.machine, &about, images, waits, &troubles, live, now);
        let said = serde_json::value::to_raw_value(&node)
            .is_ok_and(|object| self.outbox.try_send(FromNode::Register { object }).is_ok());
        self.register_at = Some(now + if said { NODE_STATUS_EVERY } else { REGISTER_AGAIN });
    }
}

/// Rules that somebody else took away from the machine stand again.
async fn restore(ground: &Ground, network: Option<&dyn PodNetwork>) -> Result<(), String> {
    ground.services.restore().await?;
    match network {
        Some(network) => network.restore().await,
        None => Ok(()),
    }
}

/// Where stub domains and upstream name servers are set.
fn dns_settings() -> Name {
    Name::new("configmaps", "kube-system", "kube-dns")
}

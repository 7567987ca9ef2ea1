//! Keeps one watcher for each resource that the source's discovery lists.
use crate::backlog::Observation;
use crate::error::RecordError;
use crate::limits::{LAST_ANSWER_MAX, LAST_CHANGES_WAIT, REQUESTS_MAX, WRITE_PAUSE};
use crate::objects::SourceObject;
use crate::omissions::{AGGREGATED, OMITTED, UNKNOWN_VERSION};
use crate::rules::ConcealedField;
use crate::source::{Discovery, MADE_LABEL, SourceKind};
use crate::watcher::{DEFINITIONS, Inbox, Watcher, WatcherState};
use api::kinds::apiregistration::api_service::has_service;
use api::kinds::registry::KindRegistry;
use api::typed::apiregistration_v1::APIService;
use api::typed::core_v1::Namespace;
use consensus::Member;
use futures::FutureExt as _;
use futures::future::RemoteHandle;
use model::recording::Interruption;
use rt::IgnoreError as _;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{Notify, Semaphore};

/// The other resources depend on these, so they are recorded first.
const FIRST: [&str; 3] = [Namespace::RESOURCE, DEFINITIONS, APIService::RESOURCE];

pub(crate) struct Watchers {
    member: Member,
    inbox: Arc<Inbox>,
    builtin: KindRegistry,
    /// By resource. Dropping the handle ends the watcher.
    running: BTreeMap<String, (Arc<Watcher>, RemoteHandle<()>)>,
    first_lists: Arc<Semaphore>,
    /// The resources that each name in a rule stands for.
    named: BTreeMap<String, BTreeSet<String>>,
}

impl Watchers {
    pub(crate) fn new(member: Member, inbox: Arc<Inbox>) -> Self {
        let first_lists = Arc::new(Semaphore::new(REQUESTS_MAX));
        Self {
            member,
            inbox,
            builtin: KindRegistry::new([]),
            running: BTreeMap::new(),
            first_lists,
            named: BTreeMap::new(),
        }
    }

    /// Returns when each new watcher has listed its resource, or has failed.
    pub(crate) async fn update(&mut self) -> Result<(), RecordError> {
        if !self.inbox.source.identity().await?.matches(&self.inbox.identity) {
            return Err(RecordError::OtherCluster);
        }
        let Discovery { kinds, failed } = self.inbox.source.discover().await?;
        self.resolve_names(&kinds);
        let wanted = self.choose_versions(kinds);
        for resource in FIRST {
            let Some(kind) = wanted.get(resource) else { continue };
            self.start(resource, kind).await;
        }
        let is_known = |resource: &&str| {
            let recording = self.member.view().recording().unwrap_or_default();
            !wanted.contains_key(*resource)
                || recording.resources.contains(*resource)
                || recording.interrupted.contains_key(*resource)
        };
        self.await_lists().await;
        while !FIRST.iter().all(is_known) {
            rt::sleep(WRITE_PAUSE).await;
        }
        if self.member.view().is_unrecorded(Namespace::RESOURCE)
            && !self.is_omitted(Namespace::RESOURCE)
            && let Some(namespace) = self.inbox.source.own_namespace().await?
        {
            self.add(Namespace::RESOURCE, &namespace);
        }

        for (resource, kind) in &wanted {
            if self.prepare(resource, kind) {
                self.start(resource, kind).await;
            }
        }
        let recording = self.member.view().recording().unwrap_or_default();
        for resource in recording.resources.iter().chain(recording.interrupted.keys()) {
            let group = resource.split_once('.').map_or("", |(_, group)| group);
            if !wanted.contains_key(resource) && !failed.contains(group) {
                self.running.remove(resource);
                self.inbox.push(resource, Observation::Removed);
            }
        }
        for group in failed {
            self.leave_out(&format!("*.{group}"), self.reason_for_failed(&group));
        }
        self.await_lists().await;
        Ok(())
    }

    /// A group whose discovery has failed may be one that would not be recorded anyway.
    fn reason_for_failed(&self, group: &str) -> &'static str {
        let view = self.member.view();
        let is_aggregated = view.list(APIService::RESOURCE, None).any(|service| {
            service.key.name.split_once('.').is_some_and(|(_, own)| own == group)
                && has_service(service)
        });
        if is_aggregated {
            AGGREGATED
        } else if self.inbox.source.rules.omit.contains(&format!("*.{group}")) {
            OMITTED
        } else {
            "discovery has failed"
        }
    }

    /// Lets the watches that have not begun yet deliver the last changes, or gives them a gap.
    pub(crate) async fn await_delayed_watches(&self) {
        let watchers = self.running.values().map(|(watcher, _)| watcher);
        let delayed = Vec::from_iter(watchers.filter(|watcher| watcher.state.lock().is_delayed()));
        if delayed.is_empty() {
            return;
        }

        let deadline = rt::now().after(LAST_ANSWER_MAX);
        for watcher in delayed {
            while watcher.state.lock().is_delayed() {
                if rt::now() >= deadline {
                    watcher.interrupt_if_delayed();
                } else {
                    rt::sleep(WRITE_PAUSE).await;
                }
            }
        }
        rt::sleep(LAST_CHANGES_WAIT).await;
    }

    /// Finds the resources of the rules. A name keeps those that it had, in case their discovery
    /// has only failed.
    fn resolve_names(&mut self, kinds: &[SourceKind]) {
        let rules = &self.inbox.source.rules;
        for name in rules.omit.iter().chain(rules.conceal.iter().map(|rule| &rule.kind)) {
            let meant = kinds.iter().filter(|kind| kind.has_name(name));
            let resources = Vec::from_iter(meant.map(|kind| self.resource_of(kind)));
            self.named.entry(name.clone()).or_default().extend(resources);
        }
    }

    fn is_omitted(&self, resource: &str) -> bool {
        self.inbox.source.rules.omit.iter().any(|name| self.named[name].contains(resource))
    }

    fn concealed_fields(&self, resource: &str) -> Vec<ConcealedField> {
        let rules = self.inbox.source.rules.conceal.iter();
        rules.filter_map(|rule| rule.field_in(resource, &self.named[&rule.kind])).collect()
    }

    /// Events are served in two groups, and stored under one resource.
    fn resource_of(&self, kind: &SourceKind) -> String {
        let builtin = self.builtin.get(&kind.group, &kind.version, &kind.name);
        builtin.map_or_else(|| kind.resource(), |builtin| builtin.resource.to_string())
    }

    /// Takes the first version of each resource, but prefers one that Rutter has.
    fn choose_versions(&self, mut kinds: Vec<SourceKind>) -> BTreeMap<String, SourceKind> {
        let builtin = |kind: &SourceKind| self.builtin.get(&kind.group, &kind.version, &kind.name);
        kinds.sort_by_key(|kind| builtin(kind).is_none());
        let mut chosen = BTreeMap::new();
        for kind in kinds {
            chosen.entry(self.resource_of(&kind)).or_insert(kind);
        }
        chosen
    }

    /// Gives an unknown kind a definition. Returns whether the kind is to be recorded.
    fn prepare(&self, resource: &str, kind: &SourceKind) -> bool {
        if self.builtin.get(&kind.group, &kind.version, &kind.name).is_some() {
            return true;
        }
        let view = self.member.view();
        let service =
            view.get(APIService::RESOURCE, "", &format!("{}.{}", kind.version, kind.group));
        if service.is_some_and(|service| has_service(service)) {
            self.leave_out(resource, AGGREGATED);
            return false;
        }
        if kind.group.is_empty() || self.builtin.by_resource(resource).is_some() {
            self.leave_out(resource, UNKNOWN_VERSION);
            return false;
        }
        let definition = view.get(DEFINITIONS, "", resource);
        if definition.is_none_or(|definition| definition.facet.label(MADE_LABEL).is_some()) {
            // A custom kind's own definition is about to be written.
            let is_custom = kind.group.contains('.') && !kind.group.ends_with(".k8s.io");
            if !is_custom || view.is_unrecorded(DEFINITIONS) {
                self.add(DEFINITIONS, &kind.definition());
            }
        }
        true
    }

    fn add(&self, resource: &str, value: &Value) {
        let fields = self.concealed_fields(resource);
        let object = SourceObject::concealed(resource, value, &fields, &self.inbox.hasher);
        self.inbox.push(resource, Observation::Added(object));
    }

    fn leave_out(&self, resource: &str, reason: &str) {
        let interruption = Interruption { since: rt::wall().0, reason: reason.into() };
        self.inbox.push(resource, Observation::Interrupted(interruption));
    }

    async fn start(&mut self, resource: &str, kind: &SourceKind) {
        if self.is_omitted(resource) {
            return self.leave_out(resource, OMITTED);
        }
        if self.running.get(resource).is_some_and(|(running, _)| running.kind == *kind) {
            return;
        }
        let turn = self.first_lists.clone().acquire_owned().await.ok();
        let watcher = Arc::new(Watcher {
            inbox: self.inbox.clone(),
            resource: resource.into(),
            kind: kind.clone(),
            builtin: self.builtin.get(&kind.group, &kind.version, &kind.name).cloned(),
            concealed: self.concealed_fields(resource),
            check_wanted: Notify::new(),
            state: WatcherState { turn, ..WatcherState::default() }.into(),
        });
        let (task, handle) = watcher.clone().run().remote_handle();
        rt::spawn("recorded watch", task);
        self.running.insert(resource.into(), (watcher, handle));
    }

    async fn await_lists(&self) {
        let all_turns = self.first_lists.acquire_many(REQUESTS_MAX as u32).await;
        all_turns.ignore_error("the semaphore is never closed");
    }
}

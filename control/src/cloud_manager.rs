//! The leader's side of the cloud provider: zones, machines and load balancers (upstream:
//! cloud-controller-manager and cluster-autoscaler).
//!
//! The log says what is wanted. This task makes the calls, and writes what it observes into the
//! log, where the controllers of `controllers::cloud` read it. It keeps nothing that a new leader
//! cannot learn again.
use crate::authority::CurrentAuthority;
use crate::join_tokens;
use crate::leader::{await_earlier_commands, submit_decision};
use crate::limits::{
    CLOUD_CALL_TIMEOUT, CLOUD_COMMANDS_MAX, CLOUD_POLL, RARE_DELAY, SETUP_RETRY_PAUSE,
};
use crate::metrics::{CLOUD_ERRORS, MACHINES_MISSING};
use crate::submit::{self, Actor};
use api::event_recorder::KubernetesEvent;
use api::typed::core_v1::Node;
use api::user::{MASTERS, UserInfo};
use apiserver::http::request::{Content, Request};
use apiserver::server::ApiServer;
use cloud::calls::{Answer, Call, CallError, Calls};
use cloud::limits::NODE_PROVISION_MAX;
use cloud::messages::{LoadBalancerSpec, NewInstance};
use cloud::observer::Observer;
use cloud::provider::{CloudError, CloudProvider};
use cloud::scaling::Scaler;
use cloud::{description, instances, load_balancers};
use consensus::{Leader, Member};
use controllers::framework::events::write_once;
use futures::FutureExt as _;
use model::command::{Command, CommandId, Outcome};
use model::decision::{Decision, ProposedCommand};
use model::object::Object;
use model::revision::{Millis, Revision};
use reconciler::MEMBER_ACTOR;
use rt::IgnoreError as _;
use serde_json::json;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

/// The agents of this task's commands in the log.
pub const OBSERVER_AGENT: &str = "cloud-provider";
pub const SCALER_AGENT: &str = controllers::cloud::drain::COMPONENT;
const ANNOUNCED: &str = "a member was started with --cloud";

/// Calls the provider while the member is the leader.
#[derive(Clone)]
pub(crate) struct CloudManager {
    pub(crate) tokens: join_tokens::NodeTokens,
    pub(crate) api: ApiServer,
    pub(crate) authority: CurrentAuthority,
    pub(crate) provider: Arc<dyn CloudProvider>,
    /// The cluster's ID.
    pub(crate) cluster: Arc<str>,
}

/// Records that the cluster has a provider, which need not answer yet. From then on new Nodes
/// wait for their zone. Retries until a majority has committed that.
pub(crate) async fn announce(member: &Member) {
    loop {
        if let Ok(view) = member.linearizable().await {
            let Some(write) = description::announce(&view) else { return };
            let by = Actor { actor: MEMBER_ACTOR, agent: OBSERVER_AGENT };
            submit::command(member, by, view.revision(), ANNOUNCED, vec![write])
                .await
                .ignore_error("the next read shows whether it has worked");
        }
        rt::sleep(SETUP_RETRY_PAUSE).await;
    }
}

impl CloudManager {
    /// Calls the provider during one term, while the part `cloud` is on.
    pub(crate) async fn lead(&self, leader: Leader) {
        rt::sleep(CLOUD_POLL).await;
        let view = leader.view();
        if let Some(write) = description::announce(&view) {
            // After a failure the part seems off, so the next start repeats this.
            Self::submit(&leader, OBSERVER_AGENT, &view, Decision::one(vec![write], ANNOUNCED))
                .await;
        }
        drop(view);

        rt::race(self.observe(&leader), self.scale(&leader)).await;
        leader.monitor().series(&MACHINES_MISSING, &[]).set(0);
    }

    fn is_active(leader: &Leader) -> bool {
        leader.is_current() && api::cloud::settings(&*leader.view()).is_some()
    }

    /// Makes the calls that the log asks for, and records their results.
    async fn observe(&self, leader: &Leader) {
        let mut observer = Observer::default();
        let mut calls = Calls::default();
        let mut wanted = Vec::new();
        let mut is_outdated = true;
        let errors = leader.monitor().series(&CLOUD_ERRORS, &[]);
        let missing = leader.monitor().series(&MACHINES_MISSING, &[]);
        while Self::is_active(leader) {
            is_outdated |= observer.follow(&leader.view());
            // The view must be newer than the lists. Otherwise something that a newer leader has
            // asked for would look like a leftover, and be deleted.
            let mut plan = None;
            if is_outdated && let Some(view) = leader.confirm().await {
                observer.follow(&view);
                let decision;
                (wanted, decision) = observer.plan(context(&view, leader.now()));
                plan = Some((view, decision));
                is_outdated = false;
            }

            // Calls run concurrently, and each round records those that have finished.
            let due = observer.due_calls(&leader.view(), rt::now());
            calls.start(rt::now(), wanted.iter().chain(&due), |call| {
                // In a task of its own, a call goes out at once, and not after this loop's writes.
                // Those can take seconds, in which a pod may arrive on a machine that it deletes.
                let (task, result) = self.clone().call(call).remote_handle();
                rt::spawn("cloud call", task);
                result.boxed()
            });
            // The observer does not follow the pods and volumes that keep a machine. So a deletion
            // that must wait for its turn, or for the end of a pause, needs a new plan each round.
            let deletions =
                wanted.extract_if(.., |call| matches!(call, Call::DeleteInstance { .. }));
            is_outdated |= deletions.count() > 0;

            if let Some((view, decision)) = plan {
                is_outdated |= !Self::submit(leader, OBSERVER_AGENT, &view, decision).await;
            }

            let mut events = Decision::default();
            let finished = calls.finished(CLOUD_POLL).await;
            let view = leader.view();
            for finished in finished {
                // A call that has succeeded must not start again if the next plan fails.
                wanted.retain(|call| call.subject() != finished.call.subject());
                errors.add(matches!(finished.result, Err(CallError::Cloud(_))).into());
                observer.record(context(&view, leader.now()), finished, &mut events);
                missing.set(observer.machines_missing());
                is_outdated = true;
            }
            Self::submit(leader, OBSERVER_AGENT, &view, events).await;
        }
    }

    /// Adds nodes for pods that fit nowhere, and starts to drain idle ones.
    async fn scale(&self, leader: &Leader) {
        // An earlier scaler of this term may have been dropped while it added a node.
        if Self::is_active(leader) {
            await_earlier_commands(leader).await;
        }

        let mut scaler = Scaler::default();
        while Self::is_active(leader) {
            let view = leader.view();
            let now = rt::now();
            if scaler.follow(&view, now) {
                let read = view.clone();
                let mut taken = std::mem::take(&mut scaler);
                let time = leader.now();
                let decide = move || (taken.decide(context(&read, time), now), taken);
                // A panic is printed, and the next round begins with a new scaler.
                if let Ok((decision, taken)) = rt::blocking("scale nodes", decide).await {
                    scaler = taken;
                    let decision = self.admit(&view, leader.now(), decision).await;
                    Self::submit(leader, SCALER_AGENT, &view, decision).await;
                }
            }
            rt::sleep(CLOUD_POLL).await;
        }
    }

    /// Passes new Nodes through admission webhooks and policies, as if they registered. A refusal
    /// replaces the decision by an Event, and the scaler tries again after its pause.
    async fn admit(
        &self,
        view: &View,
        now: model::revision::Millis,
        mut decision: Decision,
    ) -> Decision {
        let writes = decision.commands.iter_mut().flat_map(|command| &mut command.writes);
        for write in writes.filter(|write| &*write.key.resource == Node::RESOURCE) {
            let user = UserInfo::new(MEMBER_ACTOR, &[]);
            match self.api.admit_create(view, user, write.clone()).await {
                Ok(admitted) => *write = admitted,
                Err(status) => {
                    let reason = status.message.replace(&*write.key.name, "NAME");
                    let message = format!("cannot add a node: {reason}");
                    let event = KubernetesEvent {
                        component: SCALER_AGENT,
                        warning: true,
                        reason: "FailedCreate",
                        message: &message,
                    };
                    let about = api::cloud::settings(view).map(|settings| settings.value());
                    let event = about.and_then(|settings| write_once(view, &settings, event, now));
                    return Decision::one(event.into_iter().collect(), "");
                }
            }
        }
        decision
    }

    /// Submits at most `CLOUD_COMMANDS_MAX` commands of a decision. Returns whether the whole
    /// decision took effect.
    async fn submit(leader: &Leader, agent: &str, view: &View, decision: Decision) -> bool {
        let is_whole = decision.commands.len() <= CLOUD_COMMANDS_MAX;
        let commands = decision.commands.into_iter().take(CLOUD_COMMANDS_MAX);
        let commands = commands.map(|ProposedCommand { writes, note }| Command {
            id: CommandId(rt::unique()),
            actor: MEMBER_ACTOR.into(),
            agent: agent.into(),
            cause: Revision(0),
            read: view.revision(),
            read_index: view.index(),
            note: note.into(),
            writes,
        });
        let outcomes = submit_decision(leader, commands.collect()).await;
        model::mark!(
            "leadership-lost-during-cloud-writes",
            if !outcomes.is_empty() && !leader.is_current()
        );
        is_whole && outcomes.iter().all(|outcome| matches!(outcome, Ok(Outcome::Done { .. })))
    }

    /// Makes one call, and gives up after `CLOUD_CALL_TIMEOUT`.
    async fn call(self, call: Call) -> Result<Answer, CallError> {
        let late = || CloudError::Failed(format!("no reply within {CLOUD_CALL_TIMEOUT:?}"));
        rt::timeout(CLOUD_CALL_TIMEOUT, self.call_without_limit(call)).await.ok_or_else(late)?
    }

    /// Makes one call that the observer has planned. `call` adds the timeout.
    ///
    /// The provider is another program, and its answers end up in the log. So its description, a
    /// new machine and a load balancer are checked here, and an invalid one fails the call.
    async fn call_without_limit(&self, call: Call) -> Result<Answer, CallError> {
        if model::rare_branch!("cloud-call-delayed") {
            rt::sleep(RARE_DELAY).await;
        }
        let provider = &self.provider;
        let cluster = &*self.cluster;
        Ok(match call {
            Call::Describe => {
                let cloud = provider.describe(cluster).await?;
                description::check(&cloud)?;
                Answer::Cloud(cloud)
            }
            Call::ListInstances => Answer::Instances(provider.list_instances(cluster).await?),
            Call::CreateInstance { node, group } => {
                // The machine gets a join token that admits only this node's name.
                let new = self.new_instance(&node, group).await?;
                let instance = provider.create_instance(cluster, new).await?;
                instances::check(&instance, &node)?;
                Answer::Instance(instance)
            }
            Call::DeleteInstance { id, .. } => {
                provider.delete_instance(cluster, &id).await?;
                Answer::Done
            }
            Call::ListLoadBalancers => {
                Answer::LoadBalancers(provider.list_load_balancers(cluster).await?)
            }
            Call::EnsureLoadBalancer { spec, targets, .. } => {
                let whole = LoadBalancerSpec { targets: targets.to_vec(), ..(*spec).clone() };
                let found = provider.ensure_load_balancer(cluster, whole).await?;
                load_balancers::check(&found, &spec)?;
                Answer::LoadBalancer(found)
            }
            Call::DeleteLoadBalancer { uid, .. } => {
                provider.delete_load_balancer(cluster, &uid).await?;
                Answer::Done
            }
            // A drain's evictions go to this member's API server, and not to the provider.
            Call::Evict { pod, .. } => {
                self.evict(&pod).await?;
                Answer::Done
            }
        })
    }

    /// Returns what a new machine needs to join as `node`: a token and the members' addresses.
    async fn new_instance(&self, node: &str, group: String) -> Result<NewInstance, CallError> {
        let by = Actor { actor: MEMBER_ACTOR, agent: SCALER_AGENT };
        let valid_millis = NODE_PROVISION_MAX.as_secs() * 1_000;
        let authority = self.authority.get();
        let token = self.tokens.create(by, &authority, valid_millis, node);
        let token = token.await.map_err(|status| CallError::Api(status.message.clone()))?;
        let members = self.tokens.members();
        Ok(NewInstance { node_name: node.into(), group, members, token: token.to_string() })
    }

    /// Evicts through the API, so that budgets apply exactly as for `kubectl drain`.
    async fn evict(&self, pod: &Object) -> Result<(), CallError> {
        let namespace = &*pod.key.namespace;
        let name = &*pod.key.name;
        let eviction = json!({
            "apiVersion": "policy/v1", "kind": "Eviction",
            "metadata": {"namespace": namespace, "name": name},
            "deleteOptions": {"preconditions": {"uid": pod.uid.to_string()}},
        });
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
        let mut request = Request {
            method: "POST".parse().expect("POST is a method"),
            uri: path.parse().expect("the names of pods are DNS names"),
            headers: Default::default(),
            body: eviction.to_string().into(),
            user: Some(UserInfo::new(&format!("system:controller:{SCALER_AGENT}"), &[MASTERS])),
            from: None,
        };
        let media_type = "application/json".parse().expect("a media type is a header value");
        request.headers.insert("content-type", media_type);

        let response = self.api.handle(request).await;
        // With 404 and 409 the pod has gone already.
        match (response.code.as_u16(), response.content) {
            (200..300 | 404 | 409, _) => Ok(()),
            (code, Content::Whole(body)) => {
                let status = serde_json::from_slice(&body).unwrap_or_default();
                Err(CallError::Api(format!(
                    "{} ({code})",
                    api::unstructured::text(&status, "/message")
                )))
            }
            (code, _) => Err(CallError::Api(format!("status {code}"))),
        }
    }
}

fn context(view: &View, now: Millis) -> Context<'_> {
    Context::at(view, view.time().max(now))
}

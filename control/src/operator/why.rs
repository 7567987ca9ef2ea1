//! Explains why a pod runs on its node, or why it waits. Nothing is stored for this: the scheduler
//! makes its decision again, on the view that the bind had read or on the newest view.
use api::kinds::core::pod::conditions::DISRUPTION_TARGET;
use api::status::Status;
use api::typed::core_v1::{Event, Pod};
use consensus::{Member, Unavailable};
use debugger::reconciler::SCHEDULER_ACTOR;
use model::command::Command;
use model::note::Note;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Revision;
use model::watch_event::WatchEvent;
pub use scheduler::explanation::{Explanation, NodeExplanation};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use store::context::Context;
use store::view::View;
use tokio::sync::Semaphore;

const NODE_NAME: &str = "spec.nodeName";
/// Replaces the name of a victim that the user may not be allowed to see.
const HIDDEN_VICTIM: &str = "a pod in another namespace";

/// The answer of `rutter why`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PodReport {
    /// `None` if the pod is not bound or no longer exists.
    pub node: Option<String>,
    /// Sentences that say what happened to the pod.
    pub summary: Vec<String>,
    /// The revision of the view that `explanation` describes.
    pub revision: Option<Revision>,
    /// `None` if the built-in scheduler did not bind the pod, or the log no longer has that
    /// decision.
    pub explanation: Option<Explanation>,
}

/// Answers `rutter why` on any member.
#[derive(Clone)]
pub struct Explainer {
    member: Member,
    /// An explanation reads the whole cluster, so only one runs at a time.
    running: Arc<Semaphore>,
}

impl Explainer {
    pub(crate) fn new(member: Member) -> Self {
        Self { member, running: Arc::new(Semaphore::new(1)) }
    }

    /// # Errors
    /// 404 if the pod does not exist and was not preempted recently; 503 without a quorum or if the
    /// log is unreadable.
    pub(crate) async fn report(&self, key: &Key) -> Result<PodReport, Status> {
        let view = self.member.linearizable().await.map_err(unavailable)?;
        let Some(pod) = view.get_key(key) else {
            let preemption = last_preemption(&view, key)
                .ok_or_else(|| Status::not_found("", Pod::RESOURCE, &key.name))?;
            return Ok(PodReport {
                summary: vec!["The pod no longer exists.".into(), preemption],
                ..PodReport::default()
            });
        };
        let mut report =
            PodReport { node: pod.facet.field(NODE_NAME).map(Into::into), ..PodReport::default() };
        if let Some(node) = &report.node {
            report.summary.push(format!("The pod is bound to node {node}."));
            self.explain_bind(pod, &mut report).await?;
        } else {
            report.summary.push("The pod is not bound to a node.".into());
            self.explain(view.clone(), key, &mut report).await?;
        }
        let pod = pod.value();
        let mut conditions = Pod::new(&pod).status().conditions().iter();
        if let Some(disruption) = conditions.find(|found| found.r#type() == DISRUPTION_TARGET)
            && disruption.status().is_true()
        {
            let (reason, message) = (disruption.reason(), disruption.message());
            report.summary.push(format!("It is being terminated ({reason}): {message}."));
        }
        Ok(report)
    }

    async fn explain_bind(&self, pod: &Object, report: &mut PodReport) -> Result<(), Status> {
        let uid = pod.uid;
        let has_node = move |event: &WatchEvent| {
            event.object.uid == uid && event.object.facet.field(NODE_NAME).is_some()
        };
        let Some((event, command)) =
            self.member.find_change(pod.created, has_node).await.map_err(unavailable)?
        else {
            report.summary.push(
                "The log no longer reaches back to its creation, so the reason is not known."
                    .into(),
            );
            return Ok(());
        };
        let when = format!("at {} (revision {})", event.time.rfc3339(), event.revision);
        let (actor, scheduler) =
            (&command.actor, pod.facet.field("spec.schedulerName").unwrap_or_default());
        let Some(rules) = rules_version(&command) else {
            report.summary.push(match event.before {
                None => format!(
                    "User {actor} created it with spec.nodeName {when}, so no \
                    scheduler chose the node."
                ),
                Some(_) => format!(
                    "User {actor} bound it through the API {when}. Its scheduler is {scheduler}."
                ),
            });
            return Ok(());
        };
        report
            .summary
            .push(format!("The built-in scheduler bound it {when}, with the profile {scheduler}."));
        if rules != u64::from(scheduler::RULES_VERSION) {
            report.summary.push(
                "Another version of the scheduler made that decision; this one may choose \
                    differently."
                    .into(),
            );
        }
        match self.member.view_at(command.read).await.map_err(unavailable)? {
            Some(view) => self.explain(view, &pod.key, report).await,
            None => Ok(()),
        }
    }

    async fn explain(
        &self,
        view: Arc<View>,
        key: &Key,
        report: &mut PodReport,
    ) -> Result<(), Status> {
        report.revision = Some(view.revision());
        let (permit, pod) = (self.running.clone().acquire_owned().await, key.clone());
        let explaining = rt::blocking("explain", move || {
            let _permit = permit;
            scheduler::explain(Context::of(&view), &pod)
        });
        report.explanation = explaining
            .await
            .map_err(|_| Status::internal("the scheduler panicked; see the member's log"))?;
        for victim in report.explanation.iter_mut().flat_map(|explanation| &mut explanation.victims)
        {
            if victim.split('/').next() != Some(&key.namespace) {
                *victim = HIDDEN_VICTIM.into();
            }
        }
        Ok(())
    }
}

fn unavailable(error: Unavailable) -> Status {
    Status::unavailable(error.0)
}

/// Returns the version of the rules if the built-in scheduler made the command. Older logs have no
/// version, which gives 0.
fn rules_version(command: &Command) -> Option<u64> {
    // A client's request has no cause.
    let built_in = &*command.actor == SCHEDULER_ACTOR && command.cause != Revision(0);
    built_in.then(|| match Note::parse(&command.note) {
        Note::Scheduling { rules, .. } => rules,
        _ => 0,
    })
}

/// Describes the preemption of the last pod that had this name, as far as the Events tell.
fn last_preemption(view: &View, pod: &Key) -> Option<String> {
    let events = || {
        view.list(Event::RESOURCE, Some(&pod.namespace)).filter(|event| {
            event.facet.field("involvedObject.kind") == Some(Pod::KIND)
                && event.facet.field("involvedObject.name") == Some(&pod.name)
        })
    };
    let uid = events().max_by_key(|event| event.revision)?.facet.field("involvedObject.uid");
    let event = events()
        .filter(|event| {
            event.facet.field("reason") == Some("Preempted")
                && event.facet.field("involvedObject.uid") == uid
        })
        .max_by_key(|event| event.revision)?;
    let mut message = Event::new(&event.value()).message().to_owned();
    // The message has only the preemptor's uid. The user may see the names of this namespace.
    if let Some(uid) = message.split(' ').find_map(Uid::parse)
        && let Some(preemptor) =
            view.list(Pod::RESOURCE, Some(&pod.namespace)).find(|pod| pod.uid == uid)
    {
        message = message.replace(&uid.to_string(), &preemptor.key.name);
    }
    Some(format!("{message} at {}.", event.created.rfc3339()))
}

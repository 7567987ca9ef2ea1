//! Follows the failures that no status shows. Such a failure also stops showing when the requests
//! stop, so its end needs work that succeeds.
use crate::commands::why;
use crate::failure::Failure;
use crate::flags::scope::ScopedConnection;
use debugger::undo::messages::ObjectChange;
use debugger::why::answer::{Explanation, Finding, Question};
use hyper::Method;
use model::revision::Millis;
use serde_json::Value;
use std::time::Duration;
use symptoms::records;
use symptoms::recovery::OutputSummary;

/// The workloads of a namespace whose output is read. The facts of all count in any case.
const WORKLOADS_MAX: usize = 30;
const KINDS: [&str; 3] = ["deployment", "statefulset", "daemonset"];
/// The time whose output shows the state of a workload without a known onset.
const RECENT: Duration = Duration::from_secs(30);
/// The last successes may follow an onset by this much, because it has whole seconds.
const ONSET_ERROR: Duration = Duration::from_secs(2);

pub(super) struct Workload {
    /// The first finding of its answer, which names it.
    pub(super) finding: Finding,
    /// Its output during the failure.
    before: OutputSummary,
}

pub(super) enum Outcome {
    Ended,
    GoesOn(Finding),
    Unseen(Finding),
}

/// Returns the workloads of these namespaces that fail although their pods are ready. One that has
/// always printed only errors has no problem for `why`, but a `plan` that reaches it may be meant
/// for those.
pub(super) async fn find(
    server: &mut ScopedConnection,
    namespaces: impl Iterator<Item = &String>,
    plan: &[ObjectChange],
) -> Result<Vec<Workload>, Failure> {
    let mut found = Vec::new();
    for namespace in namespaces {
        for object in workloads(server, namespace).await?.into_iter().take(WORKLOADS_MAX) {
            let (answer, question) = explain(server, namespace, object.clone()).await?;
            let onset = answer.episode.as_ref().filter(|_| answer.measured).map(|it| it.since.time);
            let since = onset.map_or(rt::wall() - RECENT, |onset| onset + ONSET_ERROR);
            let before = summarize(&question, since);
            let mut reached = answer.needs.iter().map(|need| &need.object).chain([&object]);
            let is_meant = answer.healthy
                && before.has_only_failures()
                && reached.any(|name| plan.iter().any(|planned| planned.object == *name));
            let first = answer.findings.into_iter().next().filter(|_| answer.measured || is_meant);
            found.extend(first.map(|finding| Workload { finding, before }));
        }
    }
    Ok(found)
}

impl Workload {
    /// `healthy_for` is the time for which nothing has reported a problem.
    pub(super) async fn observe(
        &self,
        server: &mut ScopedConnection,
        healthy_for: Duration,
    ) -> Result<Outcome, Failure> {
        let Finding { object, namespace, .. } = &self.finding;
        let namespace = namespace.as_deref().unwrap_or_default();
        // The repair may have deleted it.
        if !workloads(server, namespace).await?.contains(object) {
            return Ok(Outcome::Ended);
        }
        let (answer, question) = explain(server, namespace, object.clone()).await?;
        let about = |text| Finding { text, ..self.finding.clone() };
        if !answer.healthy {
            return Ok(Outcome::GoesOn(about(answer.headline)));
        }

        // The lines of a start are no work, so only those of the later time count.
        let later = summarize(&question, rt::wall() - healthy_for * 2 / 3);
        Ok(if later.shows_recovery_from(&self.before) {
            Outcome::Ended
        } else if later.has_only_failures() {
            Outcome::Unseen(about(format!("{object} still prints only errors or refusals.")))
        } else if question.outputs.is_empty() {
            Outcome::Unseen(about(format!("the output of {object} could not be read.")))
        } else {
            let text = format!(
                "{object} no longer reports its failure, but has printed no success either."
            );
            Outcome::Unseen(about(text))
        })
    }
}

fn summarize(question: &Question, since: Millis) -> OutputSummary {
    let all = question.outputs.values().flat_map(|output| records::read(output.lines()));
    OutputSummary::of(&Vec::from_iter(all), since, rt::wall())
}

/// Such as `deployment/web`. A kind that the caller may not list has none.
async fn workloads(server: &mut ScopedConnection, namespace: &str) -> Result<Vec<String>, Failure> {
    let mut found = Vec::new();
    for kind in KINDS {
        let path = format!("/apis/apps/v1/namespaces/{namespace}/{kind}s");
        let (_, body) = server.connection.call(Method::GET, &path, None).await?;
        let list: Value = serde_json::from_slice(&body).unwrap_or_default();
        let names = api::unstructured::items(&list, "items").iter();
        let names = names.filter_map(|item| item["metadata"]["name"].as_str());
        found.extend(names.map(|name| format!("{kind}/{name}")));
    }
    Ok(found)
}

/// Also returns the question, which has the outputs that were read.
async fn explain(
    server: &mut ScopedConnection,
    namespace: &str,
    object: String,
) -> Result<(Explanation, Question), Failure> {
    server.namespace = namespace.into();
    let mut question = Question { object: Some(object), ..Question::default() };
    Ok((why::ask_with_outputs(server, &mut question).await?, question))
}

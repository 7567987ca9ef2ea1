//! Follows the failures that no status shows. Such a failure also stops showing when the requests
//! stop, so its end needs work that succeeds.
use crate::commands::why;
use crate::failure::Failure;
use crate::flags::scope::ScopedConnection;
use debugger::why::answer::{Explanation, Finding, Question};
use hyper::Method;
use serde_json::Value;
use std::time::Duration;
use symptoms::records;

/// The workloads of a namespace whose output is read. The facts of all count in any case.
const WORKLOADS_MAX: usize = 30;
const KINDS: [&str; 3] = ["deployment", "statefulset", "daemonset"];

pub(super) struct Workload {
    /// The first finding of its answer, which names it.
    pub(super) finding: Finding,
}

pub(super) enum Outcome {
    Ended,
    GoesOn(Finding),
    Unseen(Finding),
}

/// Returns the workloads of these namespaces that fail although their pods are ready.
pub(super) async fn find(
    server: &mut ScopedConnection,
    namespaces: impl Iterator<Item = &String>,
) -> Result<Vec<Workload>, Failure> {
    let mut found = Vec::new();
    for namespace in namespaces {
        for object in workloads(server, namespace).await?.into_iter().take(WORKLOADS_MAX) {
            let (answer, _) = explain(server, namespace, object).await?;
            let first = answer.findings.into_iter().next().filter(|_| answer.measured);
            found.extend(first.map(|finding| Workload { finding }));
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
        let since = rt::wall() - healthy_for * 2 / 3;
        let all = question.outputs.values().flat_map(|output| records::read(output.lines()));
        let mut later = all.filter(|record| record.time >= Some(since));
        Ok(if later.any(|record| !record.is_failure && record.status < Some(400)) {
            Outcome::Ended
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

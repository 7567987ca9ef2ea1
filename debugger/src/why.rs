//! Explains the state of an object, and names the command that repairs it.
//!
//! There are three stages. `gather` reads the log and returns typed evidence, `decide` turns that
//! into a typed verdict and repair, and `render` writes all sentences and commands.
//! docs/internals/why.md explains the design.
//!
//! Two things must stay true. Only a proof leads to `Confirmed`, never the lack of other
//! candidates. And an answer has only what its caller may read, which `LogReader` ensures.
pub mod answer;
mod decide;
pub(crate) mod gather;
pub(crate) mod render;
#[cfg(test)]
mod tests;

use crate::moment;
use crate::past::Past;
use answer::{Explanation, Question};
use api::status::Status;
use gather::log_reader::{LogReader, ReadBudget};
use model::object::Object;
use model::revision::Revision;
use std::sync::Arc;
use store::history::query::Scope;

/// Finds the cause of an object's state or of a change.
///
/// # Errors
/// 400 for an invalid question. 404 if the object or the revision never existed, or the caller may
/// not read it.
pub fn explain(
    past: Past<'_>,
    namespace: &str,
    question: &Question,
) -> Result<Explanation, Status> {
    let mut explanation = match &question.at {
        Some(at) => explain_past(past, namespace, question, at)?,
        None => explain_present(past, namespace, question, &[])?,
    };
    render::recording::fit(&mut explanation, past, question.dir.as_deref());
    Ok(explanation)
}

fn explain_past(
    past: Past<'_>,
    namespace: &str,
    question: &Question,
    at: &str,
) -> Result<Explanation, Status> {
    let revision = moment::resolve(past, namespace, at)?;
    let present = &past.view_at(revision, &[Scope::default()])?;
    // The state lasted until the next revision.
    let now = moment::time_of(past, Revision(revision.0 + 1))?.unwrap_or(past.now);
    // The present output says nothing about the past, and the commands would act on the present.
    let question = &Question { output: None, outputs: [].into(), ..question.clone() };
    let budget = ReadBudget::default();
    let searched = (!question.all_namespaces).then_some(namespace);
    let later =
        gather::facts::written_after(LogReader::new(past, &budget), searched, revision, now);
    let then = explain_present(Past { present, now, ..past }, namespace, question, &later)?;
    Ok(Explanation { repair: None, container: None, containers: Vec::new(), ..then })
}

fn explain_present(
    past: Past<'_>,
    namespace: &str,
    question: &Question,
    later_facts: &[Arc<Object>],
) -> Result<Explanation, Status> {
    let budget = ReadBudget::default();
    let log = LogReader { later_facts, ..LogReader::new(past, &budget) };
    let gathered = gather::subject::gather(log, namespace, question)?;
    let conclusion = decide::conclude(&gathered);
    Ok(render::explanation(log, &gathered, &conclusion))
}

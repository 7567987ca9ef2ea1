//! `rutter why`: what is wrong with an object, who caused it, and the command that repairs it.
mod scheduling;
mod text;

use crate::failure::{EXIT_DEGRADED, Failure, Output};
use crate::flags::object::ObjectArgument;
use crate::flags::scope::{ScopeFlags, ScopedConnection};
use crate::flags::when::When;
use crate::output;
use api::history::API_VERSION;
use debugger::limits::WHY_OUTPUT_LINES;
use debugger::why::answer::{Container, Explanation, Question};
use hyper::Method;
use model::revision::Revision;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use text::line;

/// The bytes of one container's output that are sent to the member.
const OUTPUT_BYTES_MAX: usize = 128 << 10;
/// An output can lead to a dependency, whose output is then read in the next round.
const OUTPUT_ROUNDS_MAX: usize = 3;
/// The container's node may not answer.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
pub(crate) struct Why {
    #[command(flatten)]
    object: ObjectArgument,
    /// Without an object: search all namespaces, and the nodes.
    #[arg(short = 'A', long, conflicts_with = "words")]
    all_namespaces: bool,
    /// Without an object: search only those with these labels.
    #[arg(short = 'l', long, conflicts_with = "words")]
    selector: Option<String>,
    /// Explain this moment: a revision, an age, a time or a mark.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    at: Option<When>,
    #[command(flatten)]
    scope: ScopeFlags,
}

pub(crate) async fn run(why: &Why, format: Output) -> Result<(), Failure> {
    let recording = why.scope.cluster.recording_dir();
    let mut question = Question {
        all_namespaces: why.all_namespaces,
        selector: why.selector.clone(),
        at: why.at.as_ref().map(|when| when.0.clone()),
        dir: recording.map(|dir| dir.display().to_string()),
        ..Question::default()
    };
    if let Some(word) = why.object.text() {
        match word.parse() {
            Ok(revision) => question.revision = Some(Revision(revision)),
            Err(_) => question.object = Some(word),
        }
    }
    let mut server = why.scope.connect().await?;
    let answer = ask_with_outputs(&mut server, &mut question).await?;

    let mut value = json!(answer);
    value["output"] = json!(Some(answer.quoted_output.join("\n")).filter(|text| !text.is_empty()));
    let mut remark = String::new();
    match answer.findings.first().map(|first| &first.namespace) {
        Some(Some(namespace)) if why.all_namespaces => {
            remark = line("", &format!("That is in the namespace {namespace}."));
        }
        None if !why.all_namespaces && question.revision.is_none() => {
            let others = unhealthy_namespaces(&mut server, &question).await;
            value["unhealthyNamespaces"] = json!(others);
            if !others.is_empty() {
                let hint = "Other namespaces have a problem. See `rutter why -A`.";
                remark = line("", &why.scope.cluster.name_recording(hint));
            }
        }
        _ => {}
    }
    output::print(format, &value, |_| {
        text::of(&answer, &remark, recording, question.at.as_deref())
    });
    if answer.healthy { Ok(()) } else { Err(Failure::new("", "").with_code(EXIT_DEGRADED)) }
}

/// It is only a hint, so an error leaves it out.
async fn unhealthy_namespaces(server: &mut ScopedConnection, own: &Question) -> BTreeSet<String> {
    let question = Question { all_namespaces: true, object: None, ..own.clone() };
    let all = ask(server, &question).await.unwrap_or_default();
    if all.healthy {
        return BTreeSet::new();
    }
    all.findings.into_iter().take(1).chain(all.others).filter_map(|it| it.namespace).collect()
}

pub(crate) async fn ask(
    server: &mut ScopedConnection,
    question: &Question,
) -> Result<Explanation, Failure> {
    #[derive(Deserialize)]
    struct Answered {
        status: Explanation,
    }
    let object = json!({"apiVersion": API_VERSION, "kind": "Explanation", "spec": question});
    Ok(server.create::<Answered>("explanations", &object).await?.status)
}

/// Asks again with the output of the containers that an answer names, until it names no new one.
pub(crate) async fn ask_with_outputs(
    server: &mut ScopedConnection,
    question: &mut Question,
) -> Result<Explanation, Failure> {
    let mut answer = ask(server, question).await?;
    let mut tried = Vec::new();
    for _ in 0..OUTPUT_ROUNDS_MAX {
        let mut has_new_output = false;
        for container in &answer.containers {
            if tried.contains(container) {
                continue;
            }
            tried.push(container.clone());
            if let Some(output) = last_output(server, container).await {
                question.outputs.insert(container.id(), output);
                has_new_output = true;
            }
        }
        if !has_new_output {
            break;
        }
        answer = ask(server, question).await?;
    }
    Ok(answer)
}

/// `None` if the caller may not read the output, or the node does not answer. The explanation then
/// says that it lacks the output.
async fn last_output(server: &mut ScopedConnection, container: &Container) -> Option<String> {
    let Container { namespace, pod, name, previous } = container;
    // `limitBytes` would cut off the last lines, which matter most.
    let path = format!(
        "/api/v1/namespaces/{namespace}/pods/{pod}/log?container={name}&previous={previous}\
         &tailLines={WHY_OUTPUT_LINES}&timestamps=true"
    );
    let fetching = server.connection.call(Method::GET, &path, None);
    let (status, body) = rt::timeout(OUTPUT_TIMEOUT, fetching).await?.ok()?;
    let text = String::from_utf8_lossy(&body);
    let line_bytes = OUTPUT_BYTES_MAX / WHY_OUTPUT_LINES;
    let lines = text.lines().flat_map(|line| [&line[..line.floor_char_boundary(line_bytes)], "\n"]);
    (status == 200).then(|| lines.collect())
}

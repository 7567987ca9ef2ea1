//! `rutter why`: what is wrong with an object, who caused it, and the command that repairs it.
mod scheduling;

use crate::escape::escape;
use crate::failure::{Failure, Output};
use crate::flags::object::ObjectArgument;
use crate::flags::scope::{ScopeFlags, ScopedConnection};
use crate::{local_time, output};
use api::history::API_VERSION;
use debugger::why::answer::{
    Cause, Certainty, ChangeSummary, Container, Explanation, Question, Suspect,
};
use hyper::Method;
use model::revision::{Millis, Revision};
use serde::Deserialize;
use serde_json::json;
use std::time::Duration;

/// The lines and bytes of a container's output that are fetched.
const OUTPUT_LINES: usize = 3;
const OUTPUT_BYTES_MAX: usize = 2_048;
/// The container's node may not answer.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
pub(crate) struct Why {
    #[command(flatten)]
    object: ObjectArgument,
    /// Without an object: search all namespaces, and the nodes.
    #[arg(short = 'A', long, conflicts_with = "words")]
    all_namespaces: bool,
    #[command(flatten)]
    scope: ScopeFlags,
}

pub(crate) async fn run(why: &Why, format: Output) -> Result<(), Failure> {
    let mut question = Question { all_namespaces: why.all_namespaces, ..Question::default() };
    if let Some(word) = why.object.text() {
        match word.parse() {
            Ok(revision) => question.revision = Some(Revision(revision)),
            Err(_) if word.contains('/') => question.object = Some(word),
            Err(_) => question.object = Some(format!("pod/{word}")),
        }
    }
    let mut server = why.scope.connect().await?;
    let mut answer = ask(&mut server, &question).await?;

    if let Some(container) = &answer.container {
        question.output = last_output(&mut server, container).await;
    }
    // The output can tell which of several suspects is the cause.
    if question.output.is_some() && answer.suspects.len() > 1 {
        let again = ask(&mut server, &question).await?;
        // Otherwise the output is that of another container.
        if again.container == answer.container {
            answer = again;
        }
    }

    let mut value = json!(answer);
    value["output"] = json!(question.output);
    let title = match answer.findings.first().and_then(|first| first.namespace.as_ref()) {
        Some(namespace) if why.all_namespaces => line("", &format!("In namespace {namespace}:")),
        _ => String::new(),
    };
    output::print(format, &value, |_| {
        format!("{title}{}", text(&answer, question.output.as_deref()))
    });
    Ok(())
}

async fn ask(server: &mut ScopedConnection, question: &Question) -> Result<Explanation, Failure> {
    #[derive(Deserialize)]
    struct Answered {
        status: Explanation,
    }
    let object = json!({"apiVersion": API_VERSION, "kind": "Explanation", "spec": question});
    Ok(server.create::<Answered>("explanations", &object).await?.status)
}

/// `None` if there is no output, the caller may not read it, or the node does not answer.
async fn last_output(server: &mut ScopedConnection, container: &Container) -> Option<String> {
    let Container { namespace, pod, name, previous } = container;
    let path = format!(
        "/api/v1/namespaces/{namespace}/pods/{pod}/log?container={name}&previous={previous}\
         &tailLines={OUTPUT_LINES}&limitBytes={OUTPUT_BYTES_MAX}"
    );
    let fetching = server.connection.call(Method::GET, &path, None);
    let (status, body) = rt::timeout(OUTPUT_TIMEOUT, fetching).await?.ok()?;
    let text = String::from_utf8_lossy(&body).trim().to_owned();
    (status == 200 && !text.is_empty()).then_some(text)
}

fn text(answer: &Explanation, container_output: Option<&str>) -> String {
    let mut state: String = answer.findings.iter().map(|one| line("", &one.text)).collect();
    state.extend(container_output.iter().flat_map(|it| it.lines()).map(|it| line("  | ", it)));
    if state.is_empty() && answer.causes.is_empty() {
        state = "No object reports a problem.\n".into();
    }

    let mut sections = vec![state];
    sections.extend(answer.scheduling.iter().flat_map(scheduling::sections));
    let is_suspect = |only: &Cause| {
        shown_suspects(answer).any(|suspect| suspect.change.revision == only.change.revision)
    };
    if !matches!(&answer.causes[..], [only] if is_suspect(only)) {
        sections.push(answer.causes.iter().enumerate().map(cause).collect());
    }
    sections.push(suspects(answer));
    sections.push(answer.omissions.iter().map(|omission| line("", omission)).collect());
    if let Some(repair) = &answer.repair {
        let commands: String = repair.commands.iter().map(|it| line("  ", it)).collect();
        sections.push(format!("{}:\n{commands}", escape(&repair.text)));
    }
    if !answer.others.is_empty() {
        let rows = answer.others.iter().map(|other| {
            let namespace = other.namespace.as_ref().map(|name| format!("-n {name} "));
            let command = format!("  rutter why {}{}", namespace.unwrap_or_default(), other.object);
            vec![command, other.text.clone()]
        });
        sections.push(format!("Also unhealthy:\n{}", output::columns(&rows.collect::<Vec<_>>())));
    }
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

fn cause((position, cause): (usize, &Cause)) -> String {
    let link = match cause.certainty {
        _ if position == 0 => "",
        Certainty::Recorded | Certainty::Proved => "  because ",
        Certainty::Probable => "  probably because ",
    };
    change(link, &cause.change)
}

/// A confirmed suspect hides the unconfirmed ones. The JSON has them.
fn shown_suspects(answer: &Explanation) -> impl Iterator<Item = &Suspect> {
    let is_confirmed = answer.suspects.iter().any(|suspect| suspect.confirmed);
    answer.suspects.iter().filter(move |suspect| suspect.confirmed == is_confirmed)
}

fn suspects(answer: &Explanation) -> String {
    let since = answer.last_good.as_ref().map(|good| {
        let pod = escape(&good.pod);
        let time = time(good.time);
        format!("The last good pod, {pod}, started at {time} (revision {}).", good.revision)
    });
    let title = match (since, answer.suspects.is_empty()) {
        (None, true) => return String::new(),
        (Some(since), true) => return format!("{since} No change since then is a suspect.\n"),
        (Some(since), false) => format!("{since} Suspects:"),
        (None, false) if answer.healthy => "Recent changes that are still in effect:".into(),
        (None, false) => "Suspects:".into(),
    };
    let suspect = |(position, suspect): (usize, &Suspect)| {
        let mut text = change("  ", &suspect.change);
        if suspect.confirmed {
            text += "      confirmed: without this change, a copy of the cluster has no problem\n";
        }
        let commands = answer.repair.iter().flat_map(|repair| &repair.commands);
        let is_repair = position == 0 && { commands }.any(|command| *command == suspect.command);
        // Without a repair, the changes of a healthy object are harmless.
        if !is_repair && answer.repair.is_some() {
            text += &line("      to take it back: ", &suspect.command);
        }
        text
    };
    format!("{title}\n{}", shown_suspects(answer).enumerate().map(suspect).collect::<String>())
}

fn change(prefix: &str, change: &ChangeSummary) -> String {
    let ChangeSummary { revision, text, fields, .. } = change;
    let program = change.program.as_ref().filter(|program| !program.is_empty());
    let program = program.map(|program| format!(", {program}")).unwrap_or_default();
    let title =
        line(prefix, &format!("{text} (revision {revision}, {}{program})", time(change.time)));
    fields.iter().fold(title, |all, field| all + &line("      ", field))
}

fn time(time: Millis) -> String {
    local_time::format(&time.rfc3339())
}

fn line(prefix: &str, text: &str) -> String {
    format!("{prefix}{}\n", escape(text))
}

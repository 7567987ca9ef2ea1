//! `rutter why`: what is wrong with an object, who caused it, and the command that repairs it.
mod scheduling;

use crate::escape::escape;
use crate::failure::{EXIT_DEGRADED, Failure, Output};
use crate::flags::object::ObjectArgument;
use crate::flags::scope::{ScopeFlags, ScopedConnection};
use crate::flags::when::When;
use crate::{local_time, output};
use api::format::shell::{self, Command};
use api::history::API_VERSION;
use debugger::why::answer::{
    Cause, Certainty, ChangeSummary, Container, Explanation, Finding, Question, Suspect, Verdict,
};
use hyper::Method;
use model::revision::{Millis, Revision};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

/// The lines and bytes of a container's output that are fetched.
const OUTPUT_LINES: usize = 20;
const OUTPUT_BYTES_MAX: usize = 16 << 10;
const SHOWN_LINES: usize = 3;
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
    let mut question = Question {
        all_namespaces: why.all_namespaces,
        selector: why.selector.clone(),
        at: why.at.as_ref().map(|when| when.0.clone()),
        ..Question::default()
    };
    if let Some(word) = why.object.text() {
        match word.parse() {
            Ok(revision) => question.revision = Some(Revision(revision)),
            Err(_) => question.object = Some(word),
        }
    }
    let mut server = why.scope.connect().await?;
    let mut answer = ask(&mut server, &question).await?;

    if let Some(container) = &answer.container {
        question.output = last_output(&mut server, container).await;
    }
    // The output can tell which of several suspects is the cause.
    if question.output.is_some() {
        let again = ask(&mut server, &question).await?;
        if again.container != answer.container {
            question.output = None;
        }
        answer = again;
    }

    if let Some(dir) = why.scope.cluster.recording_dir() {
        for command in answer.commands_mut().filter(|command| command.starts_with("rutter ")) {
            *command += &format!(" --dir {}", shell::path(dir));
        }
    }
    let mut value = json!(answer);
    value["output"] = json!(question.output);
    let title = match answer.findings.first().map(|first| &first.namespace) {
        Some(Some(namespace)) if why.all_namespaces => {
            line("", &format!("In namespace {namespace}:"))
        }
        None if why.all_namespaces => "No object reports a problem.\n".into(),
        None if question.revision.is_none() => {
            let others = unhealthy_namespaces(&mut server, &question).await;
            value["unhealthyNamespaces"] = json!(others);
            let home = question.object.as_deref().and_then(|name| name.rsplit('/').next());
            let own = format!(
                "No object in the namespace {} reports a problem.",
                home.unwrap_or(&server.namespace)
            );
            let hint = format!(
                "Other namespaces with a problem: {}. See `rutter why -A`.\n",
                others.len()
            );
            line("", &own) + if others.is_empty() { "" } else { &hint }
        }
        _ => String::new(),
    };
    output::print(format, &value, |_| {
        format!("{title}{}", text(&answer, question.output.as_deref()))
    });
    if answer.healthy { Ok(()) } else { Err(Failure::new("", "").with_code(EXIT_DEGRADED)) }
}

/// It is only a hint, so an error leaves it out.
async fn unhealthy_namespaces(server: &mut ScopedConnection, own: &Question) -> BTreeSet<String> {
    let question = Question { all_namespaces: true, object: None, ..own.clone() };
    let all = ask(server, &question).await.unwrap_or_default();
    all.findings.into_iter().take(1).chain(all.others).filter_map(|it| it.namespace).collect()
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
    let lines: Vec<_> = container_output.unwrap_or_default().lines().collect();
    state
        .extend(lines[lines.len().saturating_sub(SHOWN_LINES)..].iter().map(|it| line("  | ", it)));

    let mut sections = vec![state];
    match &answer.episode {
        Some(episode) if episode.until.is_some() => {
            let end = episode.ended_by.as_ref().map(|end| change("It ended after ", end));
            let hint = format!("To explain it, add --at {}.\n", episode.example);
            sections.push(line("", &episode.text) + &end.unwrap_or_default() + &hint);
        }
        Some(episode) => sections[0].insert_str(0, &line("", &episode.text)),
        None => {}
    }
    sections.extend(answer.scheduling.iter().flat_map(scheduling::sections));
    let is_suspect = |only: &Cause| {
        answer.suspects.iter().any(|suspect| suspect.change.revision == only.change.revision)
    };
    if !matches!(&answer.causes[..], [only] if is_suspect(only)) {
        sections.push(answer.causes.iter().enumerate().map(cause).collect());
    }
    sections.push(suspects(answer));
    if answer.verdict == Verdict::Unknown {
        let checked: String = answer.checked.iter().map(|it| line("  ", it)).collect();
        sections.push(format!("No change is known to have caused it.\n{checked}"));
    }
    sections.push(answer.warnings.iter().chain(&answer.omissions).map(|it| line("", it)).collect());
    if let Some(repair) = &answer.repair {
        let commands: String = repair.commands.iter().map(|it| line("  ", it)).collect();
        let end = if commands.is_empty() { '.' } else { ':' };
        sections.push(format!("{}{end}\n{commands}", escape(&repair.text)));
    }
    if !answer.others.is_empty() {
        let others: String = answer.others.iter().map(other_finding).collect();
        sections.push(format!("Also unhealthy:\n{others}"));
    }
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

/// The command has a line of its own, because a copy of that line must have no foreign text.
fn other_finding(finding: &Finding) -> String {
    let namespace = finding.namespace.as_deref().unwrap_or_default();
    let why = Command::new("rutter why").namespace(namespace).word(&finding.object);
    line("  ", &finding.text) + &line("    ", &why.to_string())
}

fn cause((position, cause): (usize, &Cause)) -> String {
    let link = match cause.certainty {
        _ if position == 0 => "",
        Certainty::Recorded | Certainty::Proved => "  because ",
        Certainty::Probable => "  probably because ",
    };
    change(link, &cause.change)
}

fn suspects(answer: &Explanation) -> String {
    let title = match answer.verdict {
        _ if answer.suspects.is_empty() => return String::new(),
        Verdict::Healthy => "Recent changes that have reached it:",
        Verdict::Confirmed | Verdict::External => "The cause:",
        Verdict::Tie => "One of these is the cause:",
        Verdict::Unknown => "These changes may matter, but nothing shows that:",
    };
    let since = answer.last_good.as_ref().map(|good| {
        let pod = escape(&good.pod);
        let time = time(good.time);
        format!("The last good run, in {pod}, started at {time} (revision {}). ", good.revision)
    });
    let suspect = |(position, suspect): (usize, &Suspect)| {
        let link = if position > 0 && suspect.confirmed { "  together with: " } else { "  " };
        let mut text = change(link, &suspect.change) + &line("      ", &suspect.reason);
        let is_listed =
            answer.repair.as_ref().is_some_and(|it| it.commands.contains(&suspect.command));
        if !is_listed && !suspect.command.is_empty() && (suspect.tied || suspect.confirmed) {
            text += &line("      to take back only this: ", &suspect.command);
        }
        text
    };
    let all: String = answer.suspects.iter().enumerate().map(suspect).collect();
    format!("{}{title}\n{all}", since.unwrap_or_default())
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

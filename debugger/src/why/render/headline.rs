//! Writes the first line of an answer: what is wrong, and why.
use crate::describe::Author;
use crate::limits::{WHY_REPORT_DELAY, WHY_SUMMARY_BYTES_MAX};
use crate::why::answer::{HelmRelease, Verdict};
use crate::why::decide::Conclusion;
use crate::why::gather::candidate::Candidate;
use crate::why::gather::case::Case;
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::effect::Effect;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::problem::Problem;
use crate::why::render::words::shorten;
use crate::why::render::{evidence, findings};

pub(super) fn of(case: &Case<'_>, conclusion: &Conclusion<'_>) -> String {
    let line = of_cause(case, conclusion);
    match &case.obstacle {
        Some(obstacle) => {
            format!("{line} Admission refuses its repair, because {}.", change(case.log, obstacle))
        }
        None => line,
    }
}

fn of_cause(case: &Case<'_>, conclusion: &Conclusion<'_>) -> String {
    let log = case.log;
    let diagnosis = &case.diagnosis;
    let asked = diagnosis.path.first().map(|object| log.name(&object.key)).unwrap_or_default();
    let wrong = match (&case.outage, &diagnosis.symptom) {
        (Some(outage), Some(_)) => format!("{}, and {}", symptom(diagnosis), symptom(outage)),
        (Some(outage), None) => format!("{asked} is ready, but {}", symptom(outage)),
        (None, _) => symptom(diagnosis),
    };
    let is_plain = case.outage.is_none() && diagnosis.problem.is_some_and(Problem::is_of_container);
    let cause = conclusion.causes.first().map(|candidate| change(log, candidate));
    let outside =
        case.outside.first().map(|item| format!(" {}", evidence::sentence(log, &item.observation)));
    let outside = outside.unwrap_or_default();

    match (conclusion.verdict, cause) {
        (Verdict::Healthy, _) => of_healthy(case, &asked),
        (Verdict::Progressing, _) => format!("{asked} is changing, and nothing has failed so far."),
        (Verdict::Tie, _) => {
            format!("{wrong}. {} changes fit equally as its cause.", case.leading_changes())
        }
        (_, Some(cause)) if conclusion.is_undone => {
            format!("{wrong}. It last failed after {cause}, but that change was taken back.")
        }
        // After a sentence of several clauses, "because" would seem to belong to the last one.
        (Verdict::Likely, Some(cause)) if is_plain => format!("{wrong}, probably because {cause}."),
        (Verdict::Likely, Some(cause)) => format!("{wrong}. The likely cause is that {cause}."),
        (_, Some(cause)) if is_plain => format!("{wrong}, because {cause}."),
        (_, Some(cause)) => format!("{wrong}. The cause is that {cause}."),
        (Verdict::External, None) => format!("{wrong}.{outside}"),
        (_, None) => format!("{}{outside}", without_cause(case, &wrong)),
    }
}

/// Without a cause, the last error or the cluster's own message is the best that is known.
fn without_cause(case: &Case<'_>, wrong: &str) -> String {
    let diagnosis = &case.diagnosis;
    let error = case.errors.last_message();
    let state = match diagnosis.problem {
        _ if case.outage.is_some() => wrong.into(),
        Some(Problem::Crash | Problem::Probe | Problem::Errors) if !error.is_empty() => {
            format!("{wrong}: {}", shorten(error.trim_end_matches('.'), WHY_SUMMARY_BYTES_MAX))
        }
        _ => reported(diagnosis),
    };
    let created = diagnosis.path.last().map(|last| case.log.workload_of(last).created);
    let is_new = created.is_some_and(|created| case.began().since(created) < WHY_REPORT_DELAY);
    if is_new
        && diagnosis.problem.is_some_and(Problem::shows_in_model)
        && case.episode.as_ref().is_some_and(|episode| episode.before.is_none())
    {
        return format!("{state}. It has been like this since its creation.");
    }
    format!("{state}. No change is known to explain it.")
}

/// The problem as a short clause, such as `deployment/web crashes`.
fn symptom(diagnosis: &Diagnosis<'_>) -> String {
    let log = diagnosis.log;
    let Some(last) = diagnosis.path.last() else { return reported(diagnosis) };
    let predicate = match diagnosis.problem {
        Some(Problem::Creation | Problem::Admission) => "cannot create a pod",
        Some(Problem::Scheduling) => "finds no node",
        Some(Problem::Image) => "cannot pull its image",
        Some(Problem::Start) => "cannot start a container",
        Some(Problem::Memory) => "runs out of memory",
        Some(Problem::Probe) if !diagnosis.evidence.is_empty() => "fails its probe",
        Some(Problem::Probe) => "has a container that is not ready",
        Some(Problem::Crash) => "crashes",
        Some(Problem::Node) if !log.is_ready(last) => "is not ready",
        _ => return reported(diagnosis),
    };
    format!("{} {predicate}", log.name(&log.workload_of(last).key))
}

/// The problem in the words of its rule, without the full stop.
fn reported(diagnosis: &Diagnosis<'_>) -> String {
    findings::clause(diagnosis.log, diagnosis.symptom.as_ref())
}

fn of_healthy(case: &Case<'_>, asked: &str) -> String {
    if let Some(fact) = case.facts.first() {
        format!("{asked} is ready, but {} {}.", case.log.name(&fact.about), fact.predicate)
    } else if !case.errors.lines.is_empty() {
        format!("{asked} is ready, but its output has errors.")
    } else if !case.quoted_output.is_empty() {
        format!("{asked} shows no problem, but its output has new messages.")
    } else if !case.cautions.is_empty() {
        format!("{asked} shows no problem, but has a warning.")
    } else {
        format!("{asked} shows no problem.")
    }
}

/// Such as `bob changed data.PORT of configmap/web`.
fn change(log: LogReader<'_>, candidate: &Candidate) -> String {
    let edit = &candidate.edit;
    let author = Author::of(&edit.change.command);
    if let Some(HelmRelease { name, from, to, .. }) = &candidate.release {
        return match from {
            Some(from) => {
                format!("{author} changed the Helm release {name} from version {from} to {to}")
            }
            None => format!("{author} installed the Helm release {name}"),
        };
    }
    let object = log.name(edit.key());
    let names: Vec<_> = candidate.inputs.iter().map(|input| input.names.last()).collect();
    match (edit.effect, &names[..], &edit.fields[..]) {
        (Effect::Creation, _, _) => format!("{author} created {object}"),
        (Effect::Deletion, _, _) => format!("{author} deleted {object}"),
        (_, [Some(name)], _) => format!("{author} changed {name} in {object}"),
        (_, _, [field]) => {
            // The path up to a container is long, and the answer has it further down.
            let path = field.path.to_string();
            let short = path.split_once("ontainers[").and_then(|(_, rest)| rest.split_once("]."));
            format!("{author} changed {} in {object}", short.map_or(&*path, |(_, rest)| rest))
        }
        _ => format!("{author} changed {object}"),
    }
}

//! Writes the first line of an answer: what is wrong, and why.
use crate::describe::Author;
use crate::limits::{WHY_REPORT_DELAY, WHY_SUMMARY_BYTES_MAX};
use crate::why::answer::{HelmRelease, Verdict};
use crate::why::candidate::Candidate;
use crate::why::case::Case;
use crate::why::diagnosis::Diagnosis;
use crate::why::effect::Effect;
use crate::why::inquiry::Inquiry;
use crate::why::problem::Problem;
use crate::why::text::shorten;
use crate::why::{unit, verdict};

pub(super) fn of(case: &Case<'_>) -> String {
    let inquiry = case.inquiry;
    let diagnosis = &case.diagnosis;
    let asked = diagnosis.path.first().map(|object| inquiry.name(&object.key)).unwrap_or_default();
    let wrong = match (&case.outage, &diagnosis.symptom) {
        (Some(outage), Some(_)) => format!("{}, and {outage}", symptom(diagnosis)),
        (Some(outage), None) => format!("{asked} is ready, but {outage}"),
        (None, _) => symptom(diagnosis),
    };
    let is_plain = case.outage.is_none() && diagnosis.problem.is_some_and(Problem::is_of_container);
    let cause = verdict::blamed(case).first().map(|candidate| change(inquiry, candidate));
    let outside = case.outside.first().map(|evidence| format!(" {}", evidence.text));
    let outside = outside.unwrap_or_default();

    match (verdict::of(case), cause) {
        (Verdict::Healthy, _) => of_healthy(case, &asked),
        (Verdict::Progressing, _) => format!("{asked} is changing, and nothing has failed so far."),
        (Verdict::Tie, _) => {
            format!("{wrong}. {} changes fit equally as its cause.", verdict::best_changes(case))
        }
        (_, Some(cause)) if verdict::is_undone(case) => {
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
    let error = case.complaint.last_message();
    let state = match diagnosis.problem {
        _ if case.outage.is_some() => wrong.into(),
        Some(Problem::Crash | Problem::Probe | Problem::Errors) if !error.is_empty() => {
            format!("{wrong}: {}", shorten(error.trim_end_matches('.'), WHY_SUMMARY_BYTES_MAX))
        }
        _ => reported(diagnosis),
    };
    let created = diagnosis.path.last().map(|last| case.inquiry.workload_of(last).created);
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
pub(super) fn symptom(diagnosis: &Diagnosis<'_>) -> String {
    let inquiry = diagnosis.inquiry;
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
        Some(Problem::Node) if !inquiry.is_ready(last) => "is not ready",
        _ => return reported(diagnosis),
    };
    format!("{} {predicate}", inquiry.name(&inquiry.workload_of(last).key))
}

/// The problem in the words of its rule, without the full stop.
pub(super) fn reported(diagnosis: &Diagnosis<'_>) -> String {
    let text = diagnosis.symptom.as_ref().map_or("", |finding| &finding.text);
    // The reason of a refusal is at the end of its message.
    shorten(text.trim_end_matches('.'), 2 * WHY_SUMMARY_BYTES_MAX)
}

fn of_healthy(case: &Case<'_>, asked: &str) -> String {
    if let Some(fact) = case.facts.first() {
        format!("{asked} is ready, but {} {}.", case.inquiry.name(&fact.about), fact.predicate)
    } else if !case.complaint.lines.is_empty() {
        format!("{asked} is ready, but its output has errors.")
    } else if !case.quoted_output.is_empty() {
        format!("{asked} shows no problem, but its output has new messages.")
    } else if !case.warnings.is_empty() {
        format!("{asked} shows no problem, but has a warning.")
    } else {
        format!("{asked} shows no problem.")
    }
}

/// Such as `bob changed data.PORT of configmap/web`.
fn change(inquiry: Inquiry<'_>, candidate: &Candidate) -> String {
    let edit = &candidate.edit;
    let author = Author::of(&edit.change.command);
    if let Some(HelmRelease { name, from, to, .. }) = unit::of(inquiry, edit).release() {
        return match from {
            Some(from) => {
                format!("{author} changed the Helm release {name} from version {from} to {to}")
            }
            None => format!("{author} installed the Helm release {name}"),
        };
    }
    let object = inquiry.name(edit.key());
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

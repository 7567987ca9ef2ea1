//! Chooses the commands with which an explanation ends: the repair, and the ways to test a verdict.
use crate::limits::WHY_NAMES_MAX;
use crate::why::answer::{Repair, Verdict};
use crate::why::candidate::Standing;
use crate::why::case::Case;
use crate::why::commands::{self, WayBack};
use crate::why::edit::Edit;
use crate::why::effect::Effect;
use crate::why::problem::{Problem, is_security_control};
use crate::why::text::command;
use crate::why::verdict;
use api::format::shell::Command;
use std::collections::BTreeSet;

const SECURITY_WARNING: &str = "Warning: the repair removes or changes a security control.";
const FORCE_REMARK: &str = "The repair also takes back later changes of the same field.";
/// The label with which a Namespace chooses its level of pod security.
const ENFORCED_LEVEL: &str = "pod-security.kubernetes.io/enforce";

pub(super) fn choose(case: &Case<'_>) -> Option<Repair> {
    let inquiry = case.inquiry;
    let blamed = verdict::blamed(case);
    let Some(first) = blamed.first() else { return next_step(case) };
    let verdict = verdict::of(case);
    let mut sentences = Vec::new();
    if verdict == Verdict::Tie {
        let changes = verdict::best_changes(case);
        sentences.push(format!("This is a tie: no evidence tells these {changes} changes apart."));
    }
    if let Some(rewriter) = blamed.iter().find_map(|candidate| candidate.rewriter.clone()) {
        sentences.push(rewriter);
        return Some(Repair::advice(sentences.join(" "), Vec::new()));
    }

    if blamed.iter().flat_map(|candidate| &candidate.reversals).any(changes_security) {
        sentences.insert(0, SECURITY_WARNING.into());
    }
    let ways = commands::ways_back(inquiry, &blamed);
    if ways.iter().flat_map(|way| &way.requests).any(|request| request.force) {
        sentences.push(FORCE_REMARK.into());
    }
    let mut whole = WayBack::default();
    for mut way in ways {
        sentences.extend(way.remark.take());
        whole.extend(way);
    }
    let follow_ups = blamed.iter().filter_map(|candidate| candidate.follow_up.clone());
    whole.commands.extend(BTreeSet::from_iter(follow_ups));
    if whole.commands.is_empty() {
        return next_step(case);
    }

    sentences.push(match (verdict, first.edit.effect) {
        (Verdict::Tie, _) => "To take back all of them".into(),
        (_, Effect::Deletion) if sentences.is_empty() => {
            commands::of_deletion(inquiry, first.edit.key()).text
        }
        (Verdict::Likely, _) => "To try the repair".into(),
        _ => "To repair it".into(),
    });
    Some(whole.into_repair(sentences.join(" ")))
}

/// Says what else the cause may be under a weaker verdict, and how to find out.
pub(super) fn alternatives(case: &Case<'_>) -> Vec<Repair> {
    let mut found = case.alternatives.clone();
    match verdict::of(case) {
        Verdict::Healthy | Verdict::Progressing | Verdict::Confirmed => return Vec::new(),
        Verdict::External if verdict::blamed(case).is_empty() => {
            let fitting =
                case.candidates.iter().filter(|own| own.standing() == Standing::Supported);
            let fitting = fitting.take(WHY_NAMES_MAX);
            found.extend(fitting.map(|own| commands::as_alternative(case.inquiry, own)));
        }
        Verdict::External => {}
        // The next run tells more than any command.
        _ if verdict::is_undone(case) => {}
        // Only a client stops a workload or cordons a node.
        _ if matches!(case.diagnosis.problem, Some(Problem::Stopped | Problem::Cordon)) => {}
        Verdict::Likely | Verdict::Tie | Verdict::Unknown => found.push(outside(case)),
    }
    found
}

/// Describes the candidate "something outside the log" for this kind of problem.
fn outside(case: &Case<'_>) -> Repair {
    let diagnosis = &case.diagnosis;
    let namespace = diagnosis.path.last().map_or("", |object| &object.key.namespace);
    let (text, command) = match (diagnosis.problem, case.containers.last()) {
        (Some(Problem::Memory), _) => (
            "The program may need more memory by itself. To see how its use develops",
            Command::new("kubectl top pods").namespace(namespace).flags(&["--containers"]),
        ),
        (_, Some(container)) => {
            let logs = Command::new("kubectl logs").namespace(&container.namespace);
            let logs =
                logs.word(format!("pod/{}", container.pod)).flags(&["-c"]).word(&container.name);
            (
                "Something that Rutter does not record, such as another server, the data or the \
                 load. To look for it",
                if container.previous { logs.flags(&["--previous"]) } else { logs },
            )
        }
        (_, None) => (
            "Something that Rutter does not record, or a mistake that the object has always had. \
             To read all warnings",
            Command::new("kubectl events").namespace(namespace).flags(&["--types=Warning"]),
        ),
    };
    Repair::advice(text, vec![command.into()])
}

fn changes_security(edit: &Edit) -> bool {
    let old_level = edit.old.as_ref().and_then(|old| old.facet.label(ENFORCED_LEVEL));
    is_security_control(&edit.key().resource)
        || old_level != edit.object().facet.label(ENFORCED_LEVEL)
}

fn next_step(case: &Case<'_>) -> Option<Repair> {
    let diagnosis = &case.diagnosis;
    // The advice for a wait, such as a forced deletion, would only do harm this early.
    if case.is_progressing {
        return None;
    }
    if diagnosis.advice.is_some() {
        return diagnosis.advice.clone();
    }
    let last = diagnosis.path.last()?;
    let owner = case.inquiry.top_owner(diagnosis.failing_pod().unwrap_or(last));
    let (text, program, object) = match diagnosis.problem? {
        _ if diagnosis.missing.is_some() => {
            ("Create the missing object, or correct its name here", "kubectl edit", &owner)
        }
        Problem::Scheduling | Problem::Creation | Problem::Image if case.outside.is_empty() => {
            ("To adapt the object", "kubectl edit", &owner)
        }
        _ => ("To see more", "kubectl describe", last),
    };
    let commands =
        vec![command(program, &object.key.namespace, &case.inquiry.name(&object.key), &[])];
    Some(Repair::advice(text, commands))
}

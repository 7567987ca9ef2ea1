//! Chooses the verdict, and the commands with which an explanation ends.
use crate::why::answer::{Repair, Verdict};
use crate::why::case::{Case, Lead, Standing};
use crate::why::commands;
use crate::why::effect::Effect;
use crate::why::inquiry::WORKLOADS;
use crate::why::problem::{Problem, is_security_control};
use crate::why::text::command;
use std::cmp::Reverse;
use std::collections::BTreeSet;

const SECURITY_WARNING: &str = "Warning: the repair removes or changes a security control";

pub(super) fn verdict(case: &Case<'_>) -> Verdict {
    match case.leads.first() {
        _ if case.diagnosis.problem.is_none() => Verdict::Healthy,
        Some(Lead { standing: Standing::Tied, .. }) => Verdict::Tie,
        Some(Lead { standing: Standing::Confirmed, rewriter: None, .. }) => Verdict::Confirmed,
        _ if case.is_solved() => Verdict::External,
        _ => Verdict::Unknown,
    }
}

pub(super) fn choose(case: &Case<'_>) -> Option<Repair> {
    let inquiry = case.inquiry;
    let blamed: Vec<_> = case.leads.iter().filter(|lead| lead.is_blamed()).collect();
    let Some(first) = blamed.first() else { return next_step(case) };
    let tie = format!("This is a tie: no evidence tells these {} changes apart", blamed.len());
    let is_tie = first.standing == Standing::Tied;
    if let Some(rewriter) = blamed.iter().find_map(|lead| lead.rewriter.as_ref()) {
        let text = if is_tie { format!("{tie}. {rewriter}") } else { rewriter.clone() };
        return Some(Repair { text, commands: Vec::new() });
    }

    // The pods that a workload then starts must find the other objects repaired.
    let mut edits: Vec<_> = blamed.iter().flat_map(|lead| &lead.reversals).collect();
    edits
        .sort_by_key(|edit| (WORKLOADS.contains(&&*edit.key().resource), Reverse(edit.revision())));
    edits.dedup_by_key(|edit| edit.change.command.first);
    let mut commands: Vec<_> =
        edits.iter().map(|edit| commands::take_back(inquiry, edit)).collect();
    commands
        .extend(blamed.iter().filter_map(|lead| lead.follow_up.clone()).collect::<BTreeSet<_>>());

    if commands.is_empty() {
        return next_step(case);
    }
    let mut text = match first.edit.effect {
        _ if is_tie => format!("{tie}. To take back all of them"),
        Effect::Deletion => commands::of_deletion(inquiry, first.edit.key()).text,
        _ => "To repair it".into(),
    };
    let opens = edits.iter().any(|edit| {
        edit.fields.iter().any(|field| field.path.to_string().contains("pod-security"))
            || is_security_control(&edit.key().resource)
    });
    if opens {
        text = format!("{SECURITY_WARNING}. {text}");
    }
    if commands.iter().any(|line| line.ends_with("--force")) {
        text += " (it also takes back later changes of the same field)";
    }
    Some(Repair { text, commands })
}

fn next_step(case: &Case<'_>) -> Option<Repair> {
    let diagnosis = &case.diagnosis;
    if diagnosis.advice.is_some() {
        return diagnosis.advice.clone();
    }
    let last = diagnosis.path.last()?;
    let owner = case.inquiry.top_owner(diagnosis.failing_pod().unwrap_or(last));
    let (text, program, object) = match diagnosis.problem? {
        _ if diagnosis.missing.is_some() => {
            ("Create the missing object, or correct its name here", "kubectl edit", &owner)
        }
        Problem::Scheduling | Problem::Creation | Problem::Image => {
            ("To adapt the object", "kubectl edit", &owner)
        }
        _ => ("To see more", "kubectl describe", last),
    };
    let commands =
        vec![command(program, &object.key.namespace, &case.inquiry.name(&object.key), &[])];
    Some(Repair { text: text.into(), commands })
}

//! The third stage: writes all sentences and commands of an answer. It makes no choice about the
//! cause or the repair.
mod advice;
mod case;
mod changes;
mod evidence;
pub(crate) mod findings;
mod headline;
mod notes;
pub(crate) mod recording;
mod repair;
mod steps;
pub(crate) mod words;

use crate::why::answer::{Cause, Episode, Explanation, Moment};
use crate::why::decide::Conclusion;
use crate::why::gather::finding::ObjectFinding;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::overview::Urgency;
use crate::why::gather::subject::{AskedAbout, Gathered};
use crate::why::render::words::ago;
use std::collections::BTreeSet;

pub(crate) fn explanation(
    log: LogReader<'_>,
    gathered: &Gathered<'_>,
    conclusion: &Conclusion<'_>,
) -> Explanation {
    let causes = changes::causes(log, &gathered.chain);
    let mut answer = match &gathered.subject {
        AskedAbout::Change(_) => of_change(&causes),
        AskedAbout::Deleted { findings, .. } => of_deleted(log, findings, &causes),
        AskedAbout::Object { case, scheduling } => {
            case::explanation(case, scheduling.clone(), conclusion)
        }
        AskedAbout::Nothing(namespace) => of_nothing(namespace.as_deref(), gathered),
    };
    answer.verdict = conclusion.verdict;
    answer.healthy = conclusion.verdict.is_healthy();
    answer.causes = causes;
    answer.repair = repair::of(log, gathered, conclusion);
    answer.alternatives =
        conclusion.alternatives.iter().map(|other| repair::alternative(log, other)).collect();
    add_groups(log, &mut answer, gathered);

    let has_problem = match &gathered.subject {
        AskedAbout::Object { case, .. } => case.is_failing(),
        subject => !matches!(subject, AskedAbout::Nothing(_)),
    };
    if gathered.is_partial && !has_problem {
        answer.headline = "No problem was found, but not everything was examined.".into();
    }
    let omissions = log.omissions().into_iter().map(|omission| notes::omission(log, &omission));
    answer.omissions = BTreeSet::from_iter(omissions).into_iter().collect();
    answer
}

fn of_change(causes: &[Cause]) -> Explanation {
    let headline = match causes {
        [] => String::new(),
        [only] => format!("{}.", only.change.text),
        [first, ..] => format!("{}{}.", first.change.text, changes::because(causes)),
    };
    Explanation { headline, ..Explanation::default() }
}

fn of_deleted(log: LogReader<'_>, found: &[ObjectFinding], causes: &[Cause]) -> Explanation {
    let findings = Vec::from_iter(found.iter().map(|finding| findings::of(log, finding)));
    let episode = causes.first().map(|Cause { change, .. }| Episode {
        since: Moment { revision: change.revision, time: change.time },
        until: None,
        example: change.revision,
        count: 1,
        ended_by: None,
        text: format!("Deleted since {}.", ago(log, (change.revision, change.time))),
    });
    let name = findings.first().map_or("", |first| &first.object);
    let headline = format!("{name} no longer exists{}.", changes::because(causes));
    Explanation { headline, episode, findings, ..Explanation::default() }
}

fn of_nothing(namespace: Option<&str>, gathered: &Gathered<'_>) -> Explanation {
    let place = namespace.map(|name| format!(" in the namespace {name}")).unwrap_or_default();
    let caveat = if gathered.other_groups.is_empty() { "" } else { ", but there are warnings" };
    let unseen = "The output of ready pods, unless a node has recorded a change of it. To have it \
                  read, ask about one workload.";
    Explanation {
        headline: format!("No object{place} reports a problem{caveat}."),
        unseen: vec![unseen.into()],
        ..Explanation::default()
    }
}

/// Adds the further objects of a question without an object.
fn add_groups(log: LogReader<'_>, answer: &mut Explanation, gathered: &Gathered<'_>) {
    if let Some(own) = &gathered.own_group {
        answer.headline += &findings::extent(own);
        answer.findings[0].similar = own.similar;
    }
    for group in &gathered.other_groups {
        let finding = findings::of_group(log, group);
        match group.urgency {
            Urgency::Remark if answer.healthy => answer.warnings.push(finding.text),
            Urgency::Remark => {}
            Urgency::UnderWay => answer.under_way.push(finding),
            _ => answer.others.push(finding),
        }
    }
}

//! The answer about an object that exists.
use crate::limits::WHY_SUMMARY_BYTES_MAX;
use crate::why::answer::{
    ChangeSummary, Episode, Explanation, Moment, Repair, Scheduling, Suspect, Verdict,
};
use crate::why::decide::Conclusion;
use crate::why::decide::repair::RepairPlan;
use crate::why::gather::candidate::Candidate;
use crate::why::gather::case::Case;
use crate::why::gather::effect::Effect;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::Omission;
use crate::why::gather::problem::Problem;
use crate::why::render::words::{ago, shorten};
use crate::why::render::{changes, evidence, findings, headline, notes, steps};

/// Returns it without the parts that all answers have.
pub(super) fn explanation(
    case: &Case<'_>,
    scheduling: Option<Scheduling>,
    conclusion: &Conclusion<'_>,
) -> Explanation {
    let log = case.log;
    let verdict = conclusion.verdict;
    // An error in the output is the usual proof, so a verdict without it may be too weak.
    let is_weak = matches!(verdict, Verdict::Likely | Verdict::Tie | Verdict::Unknown);
    if is_weak && case.is_failing() && !case.unread.is_empty() {
        let pods = case.unread.iter().cloned().collect();
        log.omit(Omission::Output { pods, is_past: case.question.at.is_some() });
    }

    let suspects = case.candidates.iter().chain(&case.obstacle);
    let unseen = case.unseen.iter().filter(|_| case.diagnosis.problem.is_none());
    let quote = |line: &String| shorten(&line.replace('\t', "  "), 2 * WHY_SUMMARY_BYTES_MAX);
    Explanation {
        headline: headline::of(case, conclusion),
        measured: matches!(case.diagnosis.problem, Some(Problem::Errors | Problem::Refusals)),
        episode: episode(case),
        findings: case.diagnosis.findings.iter().map(|one| findings::of(log, one)).collect(),
        container: case.containers.first().cloned(),
        containers: case.containers.clone(),
        scheduling: scheduling.map(|scheduling| with_useful_remedies(scheduling, case, verdict)),
        last_good: case.last_good.clone(),
        suspects: suspects.map(|candidate| suspect(log, candidate, conclusion)).collect(),
        outside: evidence::all(log, &case.outside),
        quoted_output: case.quoted_output.iter().map(quote).collect(),
        unseen: unseen.map(|unseen| notes::unseen(log, unseen)).collect(),
        checked: case.checked.iter().map(|checked| notes::checked(log, checked)).collect(),
        warnings: case.cautions.iter().map(|caution| notes::caution(log, caution)).collect(),
        needs: case.needs.clone(),
        ..Explanation::default()
    }
}

fn with_useful_remedies(
    mut scheduling: Scheduling,
    case: &Case<'_>,
    verdict: Verdict,
) -> Scheduling {
    // The scheduler would propose to tolerate the taint of a lost node, where no pod can start.
    // And it proposes to label any node, but a confirmed suspect names the right one.
    scheduling.placement.remedies.retain(|remedy| {
        case.lost_node.is_none() && !(verdict == Verdict::Confirmed && remedy.starts_with("label "))
    });
    scheduling
}

fn suspect(log: LogReader<'_>, candidate: &Candidate, conclusion: &Conclusion<'_>) -> Suspect {
    let edit = &candidate.edit;
    let is_cause = conclusion.causes.iter().any(|cause| cause.edit.revision() == edit.revision());
    let Repair { commands, mut requests, .. } =
        steps::repair(log, "", &RepairPlan::of(candidate).way.steps);
    let notes = Vec::from_iter(candidate.notes.iter().map(|note| evidence::route(log, note)));
    Suspect {
        change: changes::summarize_suspect(log, &edit.change, edit.old.as_ref()),
        confirmed: is_cause && matches!(conclusion.verdict, Verdict::Confirmed | Verdict::External),
        tied: is_cause && conclusion.verdict == Verdict::Tie,
        reason: notes.join(" "),
        command: commands.join(" && "),
        request: if commands.len() == 1 { requests.pop() } else { None },
        release: candidate.release.clone(),
        evidence: evidence::all(log, &candidate.evidence),
    }
}

fn episode(case: &Case<'_>) -> Option<Episode> {
    let log = case.log;
    let moment = |(revision, time)| Moment { revision, time };
    let since = |first, is_cut| ago(log, first) + if is_cut { " or earlier" } else { "" };
    let mut episode = if let Some(past) = &case.past_failure {
        let symptom = past.finding.as_ref().map(|finding| findings::of(log, finding).text);
        let symptom = shorten(&symptom.unwrap_or_default(), WHY_SUMMARY_BYTES_MAX);
        let from = since(past.since, past.is_cut);
        let to = ago(log, past.until);
        Episode {
            since: moment(past.since),
            until: Some(moment(past.until)),
            example: past.example,
            count: past.count,
            ended_by: past.ended_by.as_ref().map(|end| {
                let summary = changes::summarize(log, end);
                let is_status = Effect::of(&end.event) == Effect::Status;
                if is_status { ChangeSummary { fields: Vec::new(), ..summary } } else { summary }
            }),
            text: format!("It failed from {from} to {to}: {symptom}"),
        }
    } else {
        let period = case.episode.as_ref().filter(|_| !case.is_progressing)?;
        let first = (period.first.revision, period.first.time);
        Episode {
            since: moment(first),
            until: None,
            example: period.last.through,
            count: period.count,
            ended_by: None,
            text: format!("Failing since {}.", since(first, period.is_cut)),
        }
    };
    if episode.count > 1 {
        episode.text += &format!(" It has recently failed like this {} times.", episode.count);
    }
    Some(episode)
}

//! Turns a case into its explanation.
use crate::limits::{WHY_NAMES_MAX, WHY_SUMMARY_BYTES_MAX, WHY_SUSPECTS_MAX};
use crate::why::answer::{self, ChangeSummary, Explanation, Moment, Question, Suspect, Verdict};
use crate::why::candidate::{Candidate, Route, Standing, TrialResult};
use crate::why::case::Case;
use crate::why::commands::WayBack;
use crate::why::episodes::{Period, State};
use crate::why::text::{count, enumerate, shorten};
use crate::why::{commands, edit, effect, headline, needs, repair, search, source, unit, verdict};
use std::collections::BTreeSet;
use store::history::query::Scope;

pub(super) fn of(mut case: Case<'_>) -> Explanation {
    let inquiry = case.inquiry;
    source::follow(&mut case);
    group_by_unit(&mut case);
    drop_outranked(&mut case);
    case.warnings.extend(stale_inputs(&case));
    let examined = case.diagnosis.path.iter().take(1).cloned().chain(case.diagnosis.workloads());
    let written = case.candidates.iter().map(|candidate| candidate.edit.key().clone());
    let keys: BTreeSet<_> =
        examined.map(|object| object.key.clone()).chain(written).take(WHY_NAMES_MAX).collect();
    case.warnings.extend(keys.iter().filter_map(|key| source::fights(inquiry, key)));

    let verdict = verdict::of(&case);
    if matches!(verdict, Verdict::Likely | Verdict::Tie | Verdict::Unknown) {
        note_missing_output(&case);
    }
    let episode = if case.is_progressing { None } else { case.episode.as_ref() };
    let pod = case.diagnosis.newest_pod();
    Explanation {
        headline: headline::of(&case),
        healthy: matches!(verdict, Verdict::Healthy | Verdict::Progressing),
        verdict,
        suspects: case.candidates.iter().map(|candidate| suspect(&case, candidate)).collect(),
        repair: repair::choose(&case),
        alternatives: repair::alternatives(&case),
        needs: pod.map(|pod| needs::list(inquiry, &pod)).unwrap_or_default(),
        episode: episode.map(|episode| describe(&case, episode)),
        findings: case.diagnosis.findings,
        container: case.containers.first().cloned(),
        containers: case.containers,
        outside: case.outside,
        quoted_output: case.quoted_output,
        unseen: if verdict == Verdict::Healthy { case.unseen } else { Vec::new() },
        last_good: case.last_good,
        checked: case.checked,
        warnings: case.warnings,
        ..Explanation::default()
    }
}

/// An error in the output is the usual proof, so a verdict without it may be too weak.
fn note_missing_output(case: &Case<'_>) {
    if case.unread.is_empty() {
        return;
    }
    let pods = enumerate(case.unread.iter().map(|pod| format!("pod/{pod}")));
    let reason = match case.question.at {
        Some(_) => "is not known for a past moment",
        None => "could not be read",
    };
    case.inquiry.omit(format!("The output of {pods} {reason}. Its errors may tell the cause."));
}

/// Lets the blamed changes of one Helm run or one apply count as one.
fn group_by_unit(case: &mut Case<'_>) {
    if verdict::of(case) != Verdict::Tie {
        return;
    }
    let best = case.best();
    for candidate in case.candidates.iter_mut().filter(|candidate| candidate.standing() == best) {
        candidate.group = unit::of(case.inquiry, &candidate.edit).first();
    }
}

/// Beside a proof, only another tested way out is worth reading.
fn drop_outranked(case: &mut Case<'_>) {
    let has_proof = case.best() == Standing::Proved;
    case.candidates.retain(|candidate| match candidate.standing() {
        Standing::Proved => true,
        Standing::Excluded => false,
        _ => !has_proof || candidate.route == Route::Tried(TrialResult::Avoids),
    });
    let shown = verdict::blamed(case).len().max(WHY_SUSPECTS_MAX);
    if case.candidates.len() > shown {
        let rest = count(case.candidates.len() - shown, "further change");
        case.inquiry.omit(format!("The list leaves out {rest}; `rutter log` has all."));
        case.candidates.truncate(shown);
    }
}

fn suspect(case: &Case<'_>, candidate: &Candidate) -> Suspect {
    let inquiry = case.inquiry;
    let edit = &candidate.edit;
    let unit = unit::of(inquiry, edit);
    let mut way = WayBack::default();
    if candidate.rewriter.is_none() {
        for step in commands::ways_back(inquiry, &[candidate]) {
            way.extend(step);
        }
    }
    let verdict = verdict::of(case);
    let is_blamed = verdict::blamed_standing(case) == Some(candidate.standing());
    Suspect {
        change: effect::summarize_suspect(inquiry, &edit.change, edit.old.as_ref()),
        confirmed: is_blamed && matches!(verdict, Verdict::Confirmed | Verdict::External),
        tied: is_blamed && verdict == Verdict::Tie,
        reason: candidate.reason.clone().unwrap_or_default(),
        command: way.commands.join(" && "),
        request: if way.commands.len() == 1 { way.requests.pop() } else { None },
        release: unit.release(),
        evidence: candidate.evidence.clone(),
    }
}

/// Says which inputs a running container has not read yet. During a failure, only a blamed one
/// matters: the pods that still work will fail too at their next start.
fn stale_inputs(case: &Case<'_>) -> Option<String> {
    let inquiry = case.inquiry;
    let workload = case.diagnosis.workloads().into_iter().next()?;
    let running = inquiry.pods_of(&workload).into_iter().chain([workload]).filter(|pod| {
        pod.facet.field("status.phase") == Some("Running") && pod.facet.deleting.is_none()
    });
    let pod = running.min_by_key(|pod| pod.created)?;
    let mut stale = needs::stale_inputs(inquiry, &pod);
    // No container reads an approval.
    stale.retain(|input| !input.is_approval());
    if case.diagnosis.problem.is_some() || !case.quoted_output.is_empty() {
        let blamed = verdict::blamed(case);
        stale.retain(|input| blamed.iter().any(|candidate| input.is_written_by(&candidate.edit)));
    }
    let names = enumerate(stale.iter().map(|input| input.describe(inquiry)));
    let pod = inquiry.name(&pod.key);
    let mut sources = stale.iter().filter_map(|input| input.object.as_ref());
    let next = match sources.find(|(key, _)| inquiry.is_missing(key)) {
        Some((key, _)) => format!("Its next start lacks {}, which is deleted.", inquiry.name(key)),
        None => "Its next start reads the new one.".into(),
    };
    (!stale.is_empty()).then(|| format!("{pod} still runs with an old value of {names}. {next}"))
}

fn describe(case: &Case<'_>, episode: &Period) -> answer::Episode {
    let inquiry = case.inquiry;
    let moment = |state: &State| Moment { revision: state.revision, time: state.time };
    let ago =
        |state: &State| format!("revision {} ({} ago)", state.revision, inquiry.since(state.time));
    let since =
        format!("{}{}", ago(&episode.first), if episode.is_cut { " or earlier" } else { "" });
    let mut ended_by = None;
    let mut text = match (&episode.after, case.check.diagnose(episode.last.inquiry(inquiry))) {
        (Some(end), Some(then)) => {
            let symptom = then.findings.last().map(|it| shorten(&it.text, WHY_SUMMARY_BYTES_MAX));
            // The present output says nothing about that failure.
            let question = Question::default();
            let mut then = search::investigate(Case::new(&question, case.check.clone(), then));
            source::follow(&mut then);
            ended_by = end_of(case, &then, episode, end);
            format!("It failed from {since} to {}: {}", ago(end), symptom.unwrap_or_default())
        }
        _ => format!("Failing since {since}."),
    };
    if episode.count > 1 {
        text += &format!(" It has recently failed like this {} times.", episode.count);
    }
    answer::Episode {
        since: moment(&episode.first),
        until: episode.after.as_ref().map(moment),
        example: ended_by.as_ref().map_or(episode.last.through, |end| {
            episode
                .last
                .through
                .min(model::revision::Revision(end.revision.0 - 1))
                .max(episode.first.revision)
        }),
        count: episode.count,
        ended_by,
        text,
    }
}

/// The last change of a suspect's fields before the end.
fn end_of(
    case: &Case<'_>,
    then: &Case<'_>,
    episode: &Period,
    end: &State,
) -> Option<ChangeSummary> {
    let inquiry = case.inquiry;
    // A late state may have the repair already, and so no suspect.
    let at_first = case
        .check
        .diagnose(episode.first.inquiry(inquiry))
        .filter(|found| found.problem.is_some() && verdict::blamed(then).is_empty());
    let at_first = at_first
        .map(|found| search::investigate(Case::new(then.question, case.check.clone(), found)));
    let blamed = verdict::blamed(then).into_iter().chain(at_first.iter().flat_map(verdict::blamed));
    let repairs = blamed.flat_map(|Candidate { edit: cause, .. }| {
        let mut later =
            edit::between(inquiry, Scope::object(cause.key()), cause.revision(), end.revision);
        later.retain(|it| {
            cause.fields.is_empty() || cause.fields.iter().any(|own| it.changes(&own.path))
        });
        later
    });
    let last = repairs.max_by_key(edit::Edit::revision).map(|edit| edit.change);
    let last = last
        .or_else(|| inquiry.available(crate::operation::change_at(inquiry.past, end.revision)))?;
    let mut summary = effect::summarize(inquiry, &last);
    if effect::Effect::of(&last.event) == effect::Effect::Status {
        summary.fields.clear();
    }
    Some(summary)
}

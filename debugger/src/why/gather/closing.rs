//! Completes a case whose search has ended: with the sources and the ways back of its candidates,
//! with what a reader should be warned of, and with the end of an earlier failure.
use crate::limits::{WHY_CLOCK_ERROR, WHY_RECENT_CHANGE, WHY_SUSPECTS_MAX};
use crate::why::answer::Question;
use crate::why::gather::candidate::{Candidate, Route, TrialResult};
use crate::why::gather::case::{Case, PastFailure};
use crate::why::gather::episodes::{Period, State};
use crate::why::gather::finding::{ObjectFinding, ObjectState};
use crate::why::gather::notes::{Caution, Omission};
use crate::why::gather::observation::Strength;
use crate::why::gather::{
    edit, fights, indirect, needs, obstacle, predecessors, search, source, unit, ways_back,
};
use model::revision::Revision;
use store::history::query::{RecordedChange, Scope};

pub(crate) fn close(case: &mut Case<'_>) {
    let log = case.log;
    source::follow(case);
    fights::examine(case);
    let is_explained =
        !case.leading().is_empty() || Strength::of(&case.outside) == Strength::Proved;
    if case.is_failing() && !is_explained {
        add_last_changes(case);
    }
    group_by_unit(case);
    drop_outranked(case);
    for candidate in case.candidates.iter_mut().chain(&mut case.alternatives) {
        ways_back::add(log, candidate);
    }
    case.obstacle = obstacle::find(case);

    let failing = case.diagnosis.failing_pod().or(case.diagnosis.path.last());
    case.owner = failing.map(|object| log.top_owner(object).key.clone());
    case.cautions.extend(stale_inputs(case));
    case.needs = case.diagnosis.newest_pod().map(|pod| needs::list(log, &pod)).unwrap_or_default();
    case.past_failure =
        past_failure(case).into_iter().chain(past_symptom(case)).max_by_key(|past| past.until.0);
}

/// Without a cause, a person wants to see what else has changed. These get no evidence.
fn add_last_changes(case: &mut Case<'_>) {
    let log = case.log;
    let after = log.revision_at(case.began() - WHY_RECENT_CHANGE);
    let pod = case.diagnosis.failing_pod().cloned().or_else(|| case.diagnosis.newest_pod());
    for change in indirect::all_reaching(case, pod.as_ref(), after) {
        let revision = change.edit.revision();
        let is_known = case.candidates.iter().any(|known| known.edit.revision() == revision);
        if !is_known && revision <= case.onset() {
            case.candidates.push(change);
        }
    }
}

/// Lets the leading changes of one Helm run or one apply count as one.
fn group_by_unit(case: &mut Case<'_>) {
    if case.leading_changes() < 2 {
        return;
    }
    let best = case.best();
    for candidate in case.candidates.iter_mut().filter(|candidate| candidate.strength() == best) {
        candidate.group = unit::of(case.log, &candidate.edit).first();
    }
}

/// Beside a proof, only another tested way out is worth reading.
fn drop_outranked(case: &mut Case<'_>) {
    let has_proof = case.best() == Strength::Proved;
    case.candidates.retain(|candidate| match candidate.strength() {
        Strength::Proved => true,
        Strength::Excluded => false,
        _ => !has_proof || candidate.route == Route::Tried(TrialResult::Avoids),
    });
    let shown = case.leading().len().max(WHY_SUSPECTS_MAX);
    if case.candidates.len() > shown {
        case.log.omit(Omission::Changes(case.candidates.len() - shown));
        case.candidates.truncate(shown);
    }
}

/// The inputs that a running container has not read yet. During a failure, only a leading one
/// matters: the pods that still work will fail too at their next start.
fn stale_inputs(case: &Case<'_>) -> Option<Caution> {
    let log = case.log;
    let workload = case.diagnosis.workloads().into_iter().next()?;
    let running = log.pods_of(&workload).into_iter().chain([workload]).filter(|pod| {
        pod.facet.field("status.phase") == Some("Running") && pod.facet.deleting.is_none()
    });
    let pod = running.min_by_key(|pod| pod.created)?;
    let mut stale = needs::stale_inputs(log, &pod);
    // No container reads an approval.
    stale.retain(|input| !input.is_approval());
    if case.diagnosis.problem.is_some() || !case.quoted_output.is_empty() {
        let leading = case.leading();
        stale.retain(|input| leading.iter().any(|candidate| input.is_written_by(&candidate.edit)));
    }

    let inputs =
        stale.into_iter().map(|input| (input.field.path, input.object.map(|(key, _)| key)));
    let inputs = Vec::from_iter(inputs);
    let mut sources = inputs.iter().filter_map(|(_, source)| source.as_ref());
    let deleted = sources.find(|key| log.is_missing(key)).cloned();
    (!inputs.is_empty()).then(|| Caution::StaleInputs { pod: pod.key.clone(), inputs, deleted })
}

/// The last failure that the rules see in an earlier state, if it has ended.
fn past_failure(case: &Case<'_>) -> Option<PastFailure> {
    let episode = case.episode.as_ref().filter(|_| !case.is_progressing)?;
    let end = episode.after.as_ref()?;
    let then = case.check.diagnose(episode.last.log(case.log))?;
    let finding = then.findings.last().cloned();
    // The present output says nothing about that failure.
    let question = Question::default();
    let mut then = search::investigate(Case::new(&question, case.check.clone(), then));
    source::follow(&mut then);

    let ended_by = end_of(case, &then, episode, end);
    let before_end = ended_by.as_ref().map(|change| Revision(change.event.revision.0 - 1));
    let example = before_end.map_or(episode.last.through, |before| {
        episode.last.through.min(before).max(episode.first.revision)
    });
    Some(PastFailure {
        since: (episode.first.revision, episode.first.time),
        until: (end.revision, end.time),
        is_cut: episode.is_cut,
        count: episode.count,
        example,
        finding,
        ended_by,
    })
}

/// The last failure that a node has measured in the output of the workload, if it is healthy now.
fn past_symptom(case: &Case<'_>) -> Option<PastFailure> {
    let log = case.log;
    let pod = case.diagnosis.newest_pod().filter(|_| case.diagnosis.problem.is_none())?;
    let last = predecessors::last_failure(log, &pod)?;
    let state = ObjectState::Measured(last.fact.predicate);
    Some(PastFailure {
        since: (log.revision_at(last.fact.since + WHY_CLOCK_ERROR), last.fact.since),
        until: (log.revision_at(last.until), last.until),
        is_cut: false,
        count: 1,
        example: last.revision,
        finding: Some(ObjectFinding { key: last.fact.about, state }),
        ended_by: None,
    })
}

/// The last change of a leading candidate's fields before the end.
fn end_of(
    case: &Case<'_>,
    then: &Case<'_>,
    episode: &Period,
    end: &State,
) -> Option<RecordedChange> {
    let log = case.log;
    // A late state may have the repair already, and so no candidate.
    let at_first = case
        .check
        .diagnose(episode.first.log(log))
        .filter(|found| found.problem.is_some() && then.leading().is_empty());
    let at_first = at_first
        .map(|found| search::investigate(Case::new(then.question, case.check.clone(), found)));
    let leading = then.leading().into_iter().chain(at_first.iter().flat_map(Case::leading));
    let repairs = leading.flat_map(|Candidate { edit: cause, .. }| {
        let mut later =
            edit::between(log, Scope::object(cause.key()), cause.revision(), end.revision);
        later.retain(|it| {
            cause.fields.is_empty() || cause.fields.iter().any(|own| it.changes(&own.path))
        });
        later
    });
    let last = repairs.max_by_key(edit::Edit::revision).map(|edit| edit.change);
    last.or_else(|| log.available(crate::operation::change_at(log.past, end.revision)))
}

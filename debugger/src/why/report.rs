//! Turns a case into its explanation.
use crate::limits::{WHY_NAMES_MAX, WHY_SUMMARY_BYTES_MAX, WHY_SUSPECTS_MAX};
use crate::why::answer::{self, ChangeSummary, Explanation, Moment, Suspect};
use crate::why::case::{Case, Lead, Standing};
use crate::why::episodes::{Period, State};
use crate::why::text::shorten;
use crate::why::{commands, edit, effect, needs, repair, search, source};
use std::collections::BTreeSet;
use store::history::query::Scope;

pub(super) fn of(mut case: Case<'_>) -> Explanation {
    let inquiry = case.inquiry;
    source::follow(&mut case);
    search::warn_of_stale_inputs(&mut case);
    let examined = case.diagnosis.path.iter().take(1).cloned().chain(case.diagnosis.workloads());
    let written = case.leads.iter().map(|lead| lead.edit.key().clone());
    let keys: BTreeSet<_> =
        examined.map(|it| it.key.clone()).chain(written).take(WHY_NAMES_MAX).collect();
    case.warnings.extend(keys.iter().filter_map(|key| source::fights(inquiry, key)));

    let is_solved = case.is_solved();
    case.leads.retain(|lead| !is_solved || lead.standing != Standing::Unsupported);
    let blamed = case.leads.iter().filter(|lead| lead.is_blamed()).count();
    case.leads.truncate(blamed.max(WHY_SUSPECTS_MAX));
    let suspect = |Lead { edit, standing, reason, rewriter, reversals, .. }: &Lead| Suspect {
        change: effect::summarize_suspect(inquiry, &edit.change, edit.old.as_ref()),
        confirmed: matches!(standing, Standing::Confirmed | Standing::Alternative),
        tied: *standing == Standing::Tied,
        reason: reason.clone(),
        command: if rewriter.is_some() || reversals.is_empty() {
            String::new()
        } else {
            commands::take_back(inquiry, edit)
        },
    };
    Explanation {
        healthy: case.diagnosis.problem.is_none(),
        verdict: repair::verdict(&case),
        suspects: case.leads.iter().map(suspect).collect(),
        repair: repair::choose(&case),
        needs: case
            .diagnosis
            .newest_pod()
            .map(|pod| needs::list(inquiry, &pod))
            .unwrap_or_default(),
        episode: case.episode.as_ref().map(|episode| describe(&case, episode)),
        findings: case.diagnosis.findings,
        container: case.diagnosis.container,
        last_good: case.last_good,
        checked: case.checked,
        warnings: case.warnings,
        ..Explanation::default()
    }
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
            let mut then = search::investigate(case.check.clone(), then, "", &[]);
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
        .filter(|it| it.problem.is_some() && !then.is_solved());
    let at_first = at_first.map(|found| search::investigate(case.check.clone(), found, "", &[]));
    let leads = then.leads.iter().chain(at_first.iter().flat_map(|it| &it.leads));
    let repairs = leads.filter(|lead| lead.is_blamed()).flat_map(|Lead { edit: cause, .. }| {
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
    summary.fields.retain(|field| !field.starts_with("status"));
    Some(summary)
}

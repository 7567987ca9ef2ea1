//! Searches for the cause of a problem. It follows a failing container to what that needs.
use crate::limits::{
    WHY_BRANCHES_MAX, WHY_NEEDS_DEPTH_MAX, WHY_RECENT_CHANGE, WHY_REPORT_DELAY, WHY_SLOW_START,
    WHY_STABLE_RUN,
};
use crate::moment;
use crate::why::answer::{Container, Repair};
use crate::why::calls::Call;
use crate::why::case::{Case, Lead, Standing};
use crate::why::decided::Candidates;
use crate::why::diagnosis::Diagnosis;
use crate::why::failure::Failure;
use crate::why::problem::Problem;
use crate::why::rules::{Check, Connection, backends, isolating_policies};
use crate::why::text::enumerate;
use crate::why::{calls, commands, edit, episodes, finalizers, indirect, needs, rights};
use api::network_policy::Direction;
use api::typed::core_v1::{Pod, Service};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::Scope;

/// `above` has the checks that have led to this one.
pub(super) fn investigate<'a>(
    check: Check,
    diagnosis: Diagnosis<'a>,
    errors: &'a str,
    above: &[Check],
) -> Case<'a> {
    let above = &[above, std::slice::from_ref(&check)].concat();
    let mut case = Case {
        inquiry: diagnosis.inquiry,
        episode: episodes::newest(&check, &diagnosis),
        check,
        diagnosis,
        errors,
        leads: Vec::new(),
        last_good: None,
        checked: Vec::new(),
        warnings: Vec::new(),
        is_external: false,
    };
    finalizers::trace(&mut case.diagnosis);
    match case.diagnosis.problem {
        Some(problem) => of_problem(&mut case, problem, above),
        None => of_healthy(&mut case, above),
    }
    case
}

fn of_problem(case: &mut Case<'_>, problem: Problem, above: &[Check]) {
    let diagnosis = &case.diagnosis;
    let is_new = case.inquiry.past.now.since(case.onset().1) < WHY_REPORT_DELAY;
    if is_new
        && diagnosis.is_waiting
        && diagnosis.evidence.is_empty()
        && case.errors.is_empty()
        && !matches!(problem, Problem::Scheduling | Problem::Deletion)
    {
        return case.checked.push("No error is reported, so it may only need more time.".into());
    }
    // One eviction says nothing about the workload.
    let is_repeated = problem == Problem::Eviction && diagnosis.path.len() > 1;
    let pod = diagnosis.failing_pod().cloned();

    let candidates = Candidates::of(case, problem);
    candidates.blame_missing(case);
    if case.is_solved() {
        return;
    }
    match pod {
        Some(pod) if problem.is_of_container() || is_repeated => {
            of_container(case, Failure::of(case, pod, problem), above)
        }
        _ if problem.shows_in_model() => candidates.try_all(case, problem),
        _ => {}
    }
    if !case.is_solved() {
        candidates.blame_named(case);
    }
    if case.is_solved()
        || problem.is_of_container()
        || matches!(problem, Problem::Node | Problem::Eviction)
    {
        return;
    }

    let updates = candidates.own_updates(case);
    let is_denied = problem == Problem::Admission && case.diagnosis.evidence.contains(" denied ");
    if is_denied || (problem == Problem::Other && !case.diagnosis.is_waiting) {
        case.blame_one_of(updates);
    } else {
        case.leads.extend(updates);
    }
    for account in case.diagnosis.accounts.clone() {
        case.leads.extend(rights::lost(case.inquiry, &account, Revision(0)));
    }
}

fn of_container(case: &mut Case<'_>, failure: Failure, above: &[Check]) {
    let inquiry = case.inquiry;
    let pod = &failure.pod;
    if failure.may_be_starting(case) {
        return case.checked.push("The container may only need more time to start.".into());
    }
    let changed = failure.changed_inputs(case);
    let (mut inputs, doubtful) =
        if changed.is_doubtful { (Vec::new(), changed.leads) } else { (changed.leads, Vec::new()) };
    if matches!(failure.problem, Problem::Crash | Problem::Probe) && !changed.is_evident {
        let messages = format!("{}{}", case.diagnosis.evidence, case.errors);
        let named = calls::find(inquiry, pod, &messages);
        let mut calls = named.clone();
        calls.extend(needs::calls_of(inquiry, &failure.reading(case)));
        let (onset, began) = case.onset();
        let good = failure.baseline();
        let started = good.map_or(onset, |good| good.pod.revision);
        let has_survived = |time| {
            good.and_then(|it| it.ready)
                .is_some_and(|(_, until)| until.since(time) >= WHY_STABLE_RUN)
        };

        let mut rights = rights::lost(inquiry, &needs::account_of(pod), started);
        rights.retain(|lead| lead.edit.revision() <= onset);
        if rights::is_refusal(&messages) && !rights.is_empty() {
            return case.blame_one_of(rights);
        }

        let mut links = indirect::service_links(inquiry, pod, started, case.errors);
        links.retain(|lead| lead.edit.revision() <= failure.reading(case).start.min(onset));
        if !links.is_empty() && !case.errors.is_empty() {
            return case.blame_one_of(links);
        }
        inputs.extend(links);

        let is_named =
            |need: &Case<'_>| need.check.service().is_some_and(|it| named.contains_key(it));
        let mut broken = broken_needs(case, needs::checks(inquiry, pod, &calls), above);
        broken.retain(|need| {
            let (revision, time) = need.onset();
            let cause =
                need.leads.iter().filter(|it| it.is_blamed()).map(|it| it.edit.revision()).min();
            let is_earlier =
                cause.map_or(time.since(began) < WHY_REPORT_DELAY, |cause| cause <= onset);
            let is_new = has_held(need) && revision > started;
            is_earlier && (is_named(need) || (is_new && (inputs.is_empty() || !has_survived(time))))
        });
        if let Some(need) = broken.into_iter().max_by_key(|need| (is_named(need), need.onset())) {
            return continue_with(case, need);
        }

        case.checked.extend(
            rights
                .is_empty()
                .then(|| format!("{} has lost no right.", inquiry.name(&needs::account_of(pod)))),
        );
        if !inquiry.could_read(&Key::new(Service::RESOURCE, "", "")) {
            case.checked.push("Services that you may not read were not examined.".into());
        }
        calls.retain(|key, call| named.contains_key(key) || (call.is_host && inputs.is_empty()));
        let mut others = of_dependencies(case, &failure, &calls, started);
        others.extend(egress_changes(case, pod, started).into_iter().chain(rights));
        others.retain(|lead| {
            lead.edit.revision() <= onset
                && inputs.iter().all(|it| it.edit.revision() != lead.edit.revision())
        });
        // A run that lived long after such a change speaks against it.
        let is_old = |lead: &mut Lead| {
            failure.interrupted().is_some()
                && began.since(lead.edit.time()) >= WHY_STABLE_RUN
                && lead.follow_up.is_none()
        };
        case.leads.extend(others.extract_if(.., is_old));
        inputs.extend(others);
    }

    failure.conclude(case, inputs);
    failure.check_image(case);
    if !case.is_solved() {
        case.leads.extend(doubtful);
    }
}

/// The changes of working dependencies, and of the users of its volumes, before the failure.
fn of_dependencies(
    case: &mut Case<'_>,
    failure: &Failure,
    calls: &BTreeMap<Key, Call>,
    started: Revision,
) -> Vec<Lead> {
    let inquiry = case.inquiry;
    let (onset, began) = case.onset();
    let at = |time| moment::at_time(inquiry.past, time).unwrap_or_default();
    let after = failure.interrupted().map_or(started, |_| started.max(at(began - WHY_SLOW_START)));
    let stale = needs::stale_inputs(inquiry, &failure.pod);
    let through = onset.max(at(began + WHY_REPORT_DELAY / 4)).min(inquiry.revision);
    let mut leads =
        indirect::volume_users(inquiry, &failure.pod, after.max(at(began - WHY_SLOW_START)));
    let mut level = Vec::from_iter(calls.keys().cloned());
    let mut seen = BTreeSet::new();
    // A dependency may stay ready although its own dependency has changed.
    for _ in 0..WHY_NEEDS_DEPTH_MAX {
        level.retain(|service| seen.insert(service.clone()));
        for service in &std::mem::take(&mut level) {
            leads.extend(needs::redirections(inquiry, service, after));
            leads.extend(indirect::refused_writers(inquiry, service));
            if let Some(backend) = backends(inquiry, service).iter().max_by_key(|pod| pod.created) {
                leads.extend(needs::newly_read(inquiry, backend, after, through, case.errors));
                level.extend(
                    needs::certain_checks(inquiry, backend)
                        .iter()
                        .filter_map(Check::service)
                        .cloned(),
                );
            }
        }
        let has_recent = leads.iter().any(|lead| began.since(lead.edit.time()) < WHY_SLOW_START);
        level.truncate(if has_recent { 0 } else { WHY_BRANCHES_MAX });
    }

    // The dependency has read a shared value, such as a password, and the client has not.
    let is_shared = |lead: &Lead| {
        stale.iter().any(|one| {
            one.object.as_ref().is_some_and(|(key, _)| key == lead.edit.key())
                && lead.edit.changes(&one.field.path)
        })
    };
    if leads.iter().any(is_shared)
        && let Some(restart) = commands::restart(inquiry, &failure.pod)
    {
        leads.retain(is_shared);
        for lead in &mut leads {
            lead.reason +=
                &format!(" {} still runs with the old value.", inquiry.name(&failure.pod.key));
            lead.reversals.clear();
            lead.follow_up = Some(restart.clone());
        }
    }
    leads
}

/// The log does not know the servers outside the cluster that a pod calls.
fn egress_changes(case: &mut Case<'_>, pod: &Object, after: Revision) -> Vec<Lead> {
    let inquiry = case.inquiry;
    let policies = isolating_policies(inquiry, &inquiry.decode(pod), Direction::Egress);
    let mut edits = edit::in_effect(inquiry, policies.iter().map(Scope::object), after);
    edits.retain(|edit| {
        edit.revision() <= case.onset().0
            && !edit.changes_only(|path| {
                path.starts_with("metadata") || path.starts_with("spec.ingress")
            })
    });
    let lead =
        |edit| Lead::new(edit, Standing::Unsupported, "It limits the connections of the pod.");
    let leads: Vec<_> = edits.into_iter().map(lead).collect();
    if ["timed out", "timeout", "unreachable"]
        .iter()
        .any(|word| case.errors.to_lowercase().contains(word))
    {
        return leads;
    }
    case.leads.extend(leads);
    Vec::new()
}

/// All pods are ready, but they may lack something without reporting it.
fn of_healthy(case: &mut Case<'_>, above: &[Check]) {
    let inquiry = case.inquiry;
    let ended = case.episode.as_ref().and_then(|episode| episode.after.as_ref());
    let recent =
        moment::at_time(inquiry.past, inquiry.past.now - WHY_RECENT_CHANGE).unwrap_or_default();
    let after = recent.max(ended.map(|state| state.revision).unwrap_or_default());
    let services = case.diagnosis.related.keys().filter(|key| &*key.resource == Service::RESOURCE);
    case.leads = services.flat_map(|key| needs::redirections(inquiry, key, after)).collect();
    let Some(pod) = &case.diagnosis.newest_pod() else { return };

    let broken = broken_needs(case, needs::certain_checks(inquiry, pod), above);
    if let Some(need) = broken.into_iter().filter(has_held).max_by_key(Case::onset) {
        case.episode.clone_from(&need.episode);
        case.diagnosis.problem = Some(Problem::Connection);
        case.leads.clear();
        return continue_with(case, need);
    }

    let rights = rights::lost(inquiry, &needs::account_of(pod), recent);
    if let Some(Lead { edit, .. }) = rights.last() {
        let name = inquiry.decode_at(pod, &Pod::FIELD.spec().containers());
        let name = api::unstructured::text(&name[0], "name").into();
        let namespace = pod.key.namespace.to_string();
        case.diagnosis.container =
            Some(Container { namespace, pod: pod.key.name.to_string(), name, previous: false });
        if rights::is_refusal(case.errors) {
            case.diagnosis.report(
                &pod.key,
                Problem::Other,
                "is ready, but its output shows refused requests",
            );
            case.episode = Some(episodes::Period::since(inquiry, edit.revision(), edit.time()));
            case.leads.clear();
            return case.blame_one_of(rights);
        }
    }
    case.leads.extend(rights);
    case.leads.extend(needs::newly_read(inquiry, pod, after, inquiry.revision, ""));
    case.leads.retain(|lead| !lead.edit.is_repair());
}

/// Says which inputs a running container has not read yet.
pub(super) fn warn_of_stale_inputs(case: &mut Case<'_>) {
    let inquiry = case.inquiry;
    let workloads = case.diagnosis.workloads();
    let pods =
        workloads.iter().take(1).flat_map(|it| inquiry.pods_of(it).into_iter().chain([it.clone()]));
    let running = pods.filter(|pod| {
        pod.facet.field("status.phase") == Some("Running") && pod.facet.deleting.is_none()
    });
    let Some(pod) = running.min_by_key(|pod| pod.created) else { return };
    let names = enumerate(needs::stale_inputs(inquiry, &pod).iter().map(|it| it.describe(inquiry)));
    if !names.is_empty() {
        let name = inquiry.name(&pod.key);
        case.warnings.push(format!(
            "{name} still runs with an old value of {names}. Its next start reads the new one."
        ));
        if case.diagnosis.problem.is_none() {
            let text = "If the pods should have the new value, restart them".into();
            case.diagnosis.advice =
                commands::restart(inquiry, &pod).map(|it| Repair { text, commands: vec![it] });
        }
    }
}

fn has_held(need: &Case<'_>) -> bool {
    need.episode.as_ref().is_some_and(|it| it.before.is_some() || (it.is_cut && need.is_solved()))
}

fn broken_needs<'a>(case: &mut Case<'a>, checks: Vec<Check>, above: &[Check]) -> Vec<Case<'a>> {
    let inquiry = case.inquiry;
    let mut reached = Vec::new();
    let mut broken = Vec::new();
    for check in checks {
        let name = check.service().map_or("the name server".into(), |key| inquiry.name(key));
        match check.diagnose(inquiry) {
            Some(found) if found.problem.is_none() => reached.push(name),
            Some(found) if above.len() < WHY_NEEDS_DEPTH_MAX && !above.contains(&check) => {
                case.checked.push(format!("The pod cannot reach {name} now."));
                broken.push(investigate(check, found, case.errors, above));
            }
            _ => {}
        }
    }
    case.checked.extend(
        (!reached.is_empty()).then(|| format!("The pod may reach {}.", enumerate(reached))),
    );
    broken
}

fn continue_with<'a>(case: &mut Case<'a>, need: Case<'a>) {
    let diagnosis = &mut case.diagnosis;
    if let Check::Connection(Connection { client, service: Some(service), .. }) = &need.check {
        let home = if service.namespace == client.namespace {
            String::new()
        } else {
            format!(" in {}", service.namespace)
        };
        diagnosis.state(client, format!("needs {}{home}", case.inquiry.name(service)));
    }
    diagnosis.findings.extend(need.diagnosis.findings);
    diagnosis.container = need.diagnosis.container.or(diagnosis.container.take());
    diagnosis.advice = need.diagnosis.advice.or(diagnosis.advice.take());
    case.leads.extend(need.leads);
    case.checked = need.checked;
    case.last_good = need.last_good;
    case.is_external = need.is_external;
}

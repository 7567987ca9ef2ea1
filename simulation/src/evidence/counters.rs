//! Coverage counters: how often each kind of event occurred in a run. An event that never occurs is
//! not tested.
use super::api_calls::ApiCall;
use super::log::LogEvidence;
use super::log_calls::LogResult;
use super::{Evidence, FAULT_PHASE, ProcessEvent, Transition, idle_period};
use crate::adapters::cloud::{CloudMachine, Ending};
use crate::scenario::Scenario;
use crate::world::clock::Nanos;
use model::command::Outcome;
use model::watch_event::EventType;
use std::collections::BTreeMap;

const SECOND: Nanos = 1_000_000_000;

fn count_recovery(evidence: &Evidence) -> [(&'static str, u64); 4] {
    let recovery = evidence.recovery.as_ref();
    [
        ("backups damaged", evidence.storage.damaged_backups.len() as u64),
        ("recoveries", recovery.map_or(0, |recovery| recovery.count)),
        ("revisions lost", recovery.map_or(0, |recovery| recovery.revisions_lost)),
        ("former members removed", recovery.map_or(0, |recovery| recovery.removed)),
    ]
}

/// Counts events under their names in `expectations::COUNTERS`, and faults under the names of their
/// kinds.
pub(crate) fn count(
    scenario: &Scenario,
    evidence: &Evidence,
    time: Nanos,
) -> BTreeMap<&'static str, u64> {
    let mut counts = count_faults(scenario);
    counts.extend(count_recovery(evidence));
    let events = &evidence.members.reference.events;
    let of = |resource: &str, act: EventType| {
        events
            .iter()
            .filter(|event| event.event_type == act && &*event.object.key.resource == resource)
            .count() as u64
    };
    let job_events = |reasons: &[&str]| {
        let made = events.iter().filter(|event| {
            event.event_type == EventType::Added && &*event.object.key.resource == "events"
        });
        let reason = |event: &&std::sync::Arc<model::watch_event::WatchEvent>| {
            let field = |path: &str| event.object.facet.field(path).unwrap_or_default();
            field("involvedObject.kind") == "Job" && reasons.contains(&field("reason"))
        };
        made.filter(reason).count() as u64
    };
    let connections: u32 =
        evidence.watches.iter().map(|watched| watched.connections.saturating_sub(1)).sum();
    let ended = |life: &&crate::adapters::machine::ContainerRun| life.to.is_some();
    let done = |method: &str, end: &str, good: u16| {
        let is = |call: &&ApiCall| {
            call.method == method && call.path.ends_with(end) && call.code == good
        };
        evidence.api_calls.iter().filter(is).count() as u64
    };
    let calls =
        |is: fn(&ApiCall) -> bool| evidence.api_calls.iter().filter(|call| is(call)).count() as u64;
    let process_events = |is: fn(&ProcessEvent) -> bool| {
        evidence.process_events.iter().filter(|mark| is(mark)).count() as u64
    };
    let machines = |is: fn(&&CloudMachine) -> bool| {
        evidence.cloud.iter().flat_map(|cloud| &cloud.machines).filter(is).count() as u64
    };
    counts.extend([
        ("revisions", events.len() as u64),
        ("pods created", of("pods", EventType::Added)),
        ("binds reviewed", of(api::admission::bind_review::RESOURCE, EventType::Modified)),
        ("namespaces deleted", of("namespaces", EventType::Deleted)),
        ("deployments deleted", of("deployments.apps", EventType::Deleted)),
        ("jobs complete", job_events(&["Completed"])),
        ("jobs failed", job_events(&["BackoffLimitExceeded", "DeadlineExceeded"])),
        ("jobs suspended", job_events(&["Suspended"])),
        ("crds created", of("customresourcedefinitions.apiextensions.k8s.io", EventType::Added)),
        ("volumes reused", reused_volumes(evidence)),
        ("volumes mounted", evidence.mounts.iter().filter(|event| event.mounted).count() as u64),
        ("volumes deleted", of("persistentvolumes", EventType::Deleted)),
        ("machines added", machines(|one| !one.instance.group.is_empty())),
        ("machines deleted", machines(|one| matches!(one.ended, Some((_, Ending::Deleted))))),
        ("containers exited", evidence.lives.iter().filter(ended).count() as u64),
        ("evictions granted", done("POST", "/eviction", 201)),
        ("scale updates", done("PUT", "/scale", 200)),
        ("lease changes", lease_changes(evidence)),
        ("watches resumed", u64::from(connections)),
        ("requests answered", evidence.answered),
        ("requests unanswered", evidence.unanswered),
        (
            "process starts",
            process_events(|mark| mark.what == Transition::Up && mark.process != FAULT_PHASE),
        ),
        ("elections won", process_events(|mark| matches!(mark.what, Transition::Leads(_)))),
        ("faults injected", scenario.plan.len() as u64),
        ("virtual seconds", time / SECOND),
        ("seconds to converge", seconds_to_converge(scenario, evidence, time)),
        ("objects applied", calls(|call| applies(call) && call.code < 300)),
        ("applies refused", calls(|call| applies(call) && call.code == 409)),
        ("dry runs", calls(|call| call.path.contains("dryRun=") && call.code < 300)),
        ("tokens used", calls(|call| call.by.contains("token") && call.code < 300)),
        ("keys rotated", done("POST", "/secrets/rotate", 200)),
        ("keys forgotten", calls(|call| !call.answer["forgotten"][0].is_null())),
        ("requests forbidden", calls(|call| call.code == 403)),
    ]);
    counts.extend(super::scheduling::count(&evidence.commands));
    counts.extend(count_ended_pods(evidence));
    counts.extend(count_transactions(evidence));
    counts.extend(count_log(&evidence.members));
    counts
}

fn count_faults(scenario: &Scenario) -> BTreeMap<&'static str, u64> {
    let mut counts = BTreeMap::new();
    for step in &scenario.plan {
        *counts.entry(step.fault.name).or_insert(0) += 1;
    }
    counts
}

fn count_transactions(evidence: &Evidence) -> [(&'static str, u64); 4] {
    use crate::invariants::undo_exact::{transaction, undos};
    let named = |name: &str| {
        let names = evidence.commands.iter().filter_map(transaction);
        names.filter(|own| own == name).count() as u64
    };
    let undone = undos(evidence).into_iter().filter_map(|(_, undone)| transaction(undone));
    let undos_undone = undone.filter(|name| name.starts_with("undo")).count() as u64;
    [
        ("transactions applied", named("apply")),
        ("undos undone", undos_undone),
        ("restores", named("restore")),
        ("repairs judged", super::repairs::read(&evidence.commands).len() as u64),
    ]
}

fn count_ended_pods(evidence: &Evidence) -> [(&'static str, u64); 2] {
    let ended = crate::invariants::node_termination::ended_by_nodes(evidence);
    let pods: BTreeMap<_, _> =
        ended.map(|(pod, value)| (pod.uid, value["status"]["reason"] == "Evicted")).collect();
    let evicted = pods.values().filter(|is_evicted| **is_evicted).count() as u64;
    [("pods evicted by nodes", evicted), ("pods stopped by shutdowns", pods.len() as u64 - evicted)]
}

fn count_log(log: &LogEvidence) -> [(&'static str, u64); 7] {
    let calls = |is: fn(&LogResult) -> bool| {
        log.history.calls.iter().filter(|call| is(&call.result)).count() as u64
    };
    let shortened =
        log.logs.iter().filter(|log| log.records.first().is_some_and(|first| first.index > 1));
    let retried = log.reference.commands.values().filter(|occurrences| occurrences.len() > 1);
    let resumed =
        log.history.watches.iter().map(|watch| u64::from(watch.connections.saturating_sub(1)));
    [
        ("log calls", calls(|_| true)),
        (
            "log calls refused",
            calls(|result| matches!(result, LogResult::Outcome(Outcome::Refused { .. }))),
        ),
        ("log calls not applied", calls(|result| matches!(result, LogResult::NotDone))),
        ("log calls with unknown outcome", calls(|result| matches!(result, LogResult::Unknown))),
        ("log watches resumed", resumed.sum()),
        ("logs shortened by retention", shortened.count() as u64),
        ("commands twice in the log", retried.count() as u64),
    ]
}

/// How often a pod found earlier data in its volume.
fn reused_volumes(evidence: &Evidence) -> u64 {
    evidence
        .volume_uses
        .iter()
        .flat_map(|(_, uses)| uses)
        .filter(|used| !used.found.is_empty())
        .count() as u64
}

fn applies(call: &ApiCall) -> bool {
    call.method == "PATCH"
        && call.parameter("force").is_some()
        && call.parameter("dryRun").is_none()
}

/// Seconds from the end of the fault phase to convergence, or to the end of the run if the cluster
/// did not converge.
fn seconds_to_converge(scenario: &Scenario, evidence: &Evidence, time: Nanos) -> u64 {
    let over = evidence
        .process_events
        .iter()
        .rev()
        .find(|mark| mark.process == FAULT_PHASE && mark.what == Transition::Down);
    let silence =
        if evidence.convergence_error.is_none() { idle_period(scenario.size).as_secs() } else { 0 };
    over.map_or(0, |mark| ((time - mark.time) / SECOND).saturating_sub(silence))
}

fn lease_changes(evidence: &Evidence) -> u64 {
    let (resource, namespace, name) = crate::workloads::LEASE;
    let holder = |object: &model::object::Object| object.value()["spec"]["holderIdentity"].clone();
    let ours = |key: &model::object::key::Key| {
        (&*key.resource, &*key.namespace, &*key.name) == (resource, namespace, name)
    };
    let events = evidence.members.reference.events.iter().filter(|event| ours(&event.object.key));
    let changed = |event: &&std::sync::Arc<model::watch_event::WatchEvent>| {
        event.before.as_ref().is_some_and(|before| holder(before) != holder(&event.object))
    };
    events.filter(changed).count() as u64
}

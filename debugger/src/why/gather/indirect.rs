//! Finds the changes that reach a container although its pod does not refer to them. No candidate
//! ends this search, because the nearest change may be innocent.
use crate::limits::{WHY_BRANCHES_MAX, WHY_NEEDS_DEPTH_MAX, WHY_SLOW_START};
use crate::why::gather::calls::Call;
use crate::why::gather::candidate::{Candidate, Rewriter, Route, RouteNote};
use crate::why::gather::case::Case;
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::Effect;
use crate::why::gather::failure::Failure;
use crate::why::gather::log_reader::{LogReader, WORKLOADS, pod_template};
use crate::why::gather::notes::Checked;
use crate::why::gather::rules::{Check, backends, isolating_policies};
use crate::why::gather::runs::Reading;
use crate::why::gather::text::mentions;
use crate::why::gather::{calls, edit, inputs, needs, rights, selecting, ways_back};
use api::kinds::core::pod::references::volume_claims;
use api::network_policy::Direction;
use api::typed::batch_v1::Job;
use api::typed::core_v1::{Endpoints, PersistentVolumeClaim, Pod, Service};
use api::typed::discovery_v1::EndpointSlice;
use api::typed::networking_v1::Ingress;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::history::query::Scope;

/// Returns such changes between `after` and the problem. `calls` has the Services that the pod's
/// configuration or its errors name.
pub(crate) fn candidates(
    case: &mut Case<'_>,
    pod: &Arc<Object>,
    calls: &BTreeMap<Key, Call>,
    after: Revision,
) -> Vec<Candidate> {
    let log = case.log;
    let account = needs::account_of(pod);
    let mut found = rights::lost(log, &account, after);
    if found.is_empty() {
        case.checked.push(Checked::NoLostRight(account));
    }
    if !log.could_read(&Key::new(Service::RESOURCE, "", "")) {
        case.checked.push(Checked::OnlyReadableServices);
    }
    found.extend(service_links(case, pod, after));
    found.extend(egress_changes(log, pod, after));

    let is_called =
        |service, call: &Call| call.may_be_host || case.servers.services.contains_key(service);
    let services = calls.iter().filter(|(service, call)| is_called(*service, call));
    let mut services = Vec::from_iter(services.map(|(service, _)| service.clone()));
    // The limit must not cut off a Service that the errors name.
    services.sort_by_key(|service| !case.servers.services.contains_key(service));
    // A run that failed in the middle of its work has met only the last changes.
    let lately = after.max(log.revision_at(case.began() - WHY_SLOW_START));
    let was_running = case.failure.as_ref().and_then(Failure::interrupted).is_some();
    found.extend(data_users(log, pod, &services, lately));

    let span = (if was_running { lately } else { after }, case.arrivals_until());
    let custom = selecting::custom_edits(log, span.0);
    found.extend(selectors(log, &custom, pod));
    found.extend(part_changes(case, span.0));
    for service in services.iter().take(WHY_BRANCHES_MAX) {
        found.extend(mark_shared_values(log, pod, behind(log, service, &custom, span)));
    }
    found.retain(|candidate| candidate.edit.revision() <= case.onset());
    found
}

/// The changes after `after` that have reached the examined objects themselves by `through`.
pub(crate) fn own_changes(
    case: &Case<'_>,
    pod: Option<&Arc<Object>>,
    after: Revision,
    through: Revision,
) -> Vec<Candidate> {
    let log = case.log;
    let services = case.diagnosis.related.keys().filter(|key| &*key.resource == Service::RESOURCE);
    let mut found = Vec::new();
    for service in services {
        found.extend(needs::redirections(log, service, after));
        found.extend(new_backends(log, service, after));
    }
    let examined = case.diagnosis.related.keys().chain(case.facts.iter().map(|fact| &fact.about));
    let ingresses = examined.filter(|key| &*key.resource == Ingress::RESOURCE);
    for edit in edit::in_effect(log, ingresses.map(Scope::object), after) {
        // The annotations that configure a proxy have its domain as their prefix.
        let is_remark = |path: &str| {
            path.starts_with("metadata.labels")
                || (path.starts_with("metadata.annotations.") && !path.contains('/'))
        };
        if edit.old.is_some() && !edit.changes_only(is_remark) {
            let route = Route::Dependency(edit.key().clone());
            found.push(Candidate::new(edit, route).because(RouteNote::ChangesIngress));
        }
    }
    if let Some(pod) = pod {
        found.extend(rights::lost(log, &needs::account_of(pod), after));
        found.extend(needs::newly_read(log, pod, after, through));
    }
    newest_first(found)
}

/// All changes after `after` that can have reached the examined objects, also through the
/// Services that they call. They have no evidence.
pub(crate) fn all_reaching(
    case: &Case<'_>,
    pod: Option<&Arc<Object>>,
    after: Revision,
) -> Vec<Candidate> {
    let log = case.log;
    let mut found = own_changes(case, pod, after, log.revision);
    if let Some(pod) = pod {
        let custom = selecting::custom_edits(log, after);
        found.extend(selectors(log, &custom, pod));
        found.extend(part_changes(case, after));
        found.extend(egress_changes(log, pod, after));
        let checks = needs::possible_checks(log, pod);
        for service in checks.iter().filter_map(Check::service).take(WHY_BRANCHES_MAX) {
            found.extend(behind(log, service, &custom, (after, log.revision)));
        }
    }
    newest_first(found)
}

/// Orders changes by their arrival. An undo brings back what has worked, so it is left out.
fn newest_first(mut found: Vec<Candidate>) -> Vec<Candidate> {
    let mut seen = BTreeSet::new();
    found.retain(|candidate| !candidate.edit.is_repair() && seen.insert(candidate.edit.revision()));
    found.sort_by_key(|candidate| std::cmp::Reverse(candidate.arrived));
    found
}

/// Those of the `custom` edits whose objects select the pod.
fn selectors(log: LogReader<'_>, custom: &[Edit], pod: &Arc<Object>) -> Vec<Candidate> {
    let edits = custom.iter().filter(|edit| selecting::selects(log, edit, pod));
    let note = || RouteNote::Selects(log.workload_of(pod).key.clone());
    edits.map(|edit| Candidate::new(edit.clone(), Route::Selector).because(note())).collect()
}

/// Each pod relies on the built-in parts without naming them, and on the name server.
fn part_changes(case: &Case<'_>, after: Revision) -> Vec<Candidate> {
    let log = case.log;
    let mut edits = edit::in_effect(log, [Scope::object(&api::parts::key())], after);
    edits.retain(|edit| {
        edit.old.is_some() && !edit.changes_only(|path| path.starts_with("metadata"))
    });
    let mut found = Vec::from_iter(
        edits
            .into_iter()
            .map(|edit| Candidate::new(edit, Route::Part).because(RouteNote::ChangesPart)),
    );
    if case.errors.is_about_lookup() {
        let servers = Key::new(Service::RESOURCE, "kube-system", "kube-dns");
        let changes = behind(log, &servers, &[], (after, case.arrivals_until()));
        found.extend(changes.into_iter().map(|change| Candidate { route: Route::Part, ..change }));
    }
    found
}

/// The workloads that were created or labelled after `after`, and that now get a share of the
/// requests to a Service which has an older one.
pub(crate) fn new_backends(log: LogReader<'_>, service: &Key, after: Revision) -> Vec<Candidate> {
    let mut pods = backends(log, service);
    pods.dedup_by(|pod, other| pod.facet.owners == other.facet.owners);
    let workloads = pods.iter().take(WHY_BRANCHES_MAX).map(|pod| log.workload_of(pod));
    let by_age: BTreeSet<_> = workloads.map(|found| (found.created, found.key.clone())).collect();
    let scopes = by_age.iter().skip(1).map(|(_, key)| Scope::object(key));
    let mut edits = edit::in_effect(log, scopes, after);
    edits.retain(|edit| !edit.changes_only(|path| !path.contains("template.metadata.labels")));

    let candidate = |edit| Candidate::new(edit, Route::Dependency(service.clone()));
    edits
        .into_iter()
        .map(|edit| candidate(edit).because(RouteNote::AddsBackends(service.clone())))
        .collect()
}

/// The changes of a working Service and of the workloads behind it. A dependency may stay ready
/// although its own dependency has changed, so the search goes on through those.
fn behind(
    log: LogReader<'_>,
    called: &Key,
    custom: &[Edit],
    (after, through): (Revision, Revision),
) -> Vec<Candidate> {
    let mut found = Vec::new();
    let mut level = vec![called.clone()];
    let mut seen = BTreeSet::new();
    for _ in 0..WHY_NEEDS_DEPTH_MAX {
        level.retain(|service| seen.insert(service.clone()));
        for service in std::mem::take(&mut level).iter().take(WHY_BRANCHES_MAX) {
            found.extend(needs::redirections(log, service, after));
            found.extend(new_backends(log, service, after));
            found.extend(refused_writers(log, service));
            if let Some(backend) = backends(log, service).iter().max_by_key(|pod| pod.created) {
                found.extend(needs::newly_read(log, backend, after, through));
                found.extend(selectors(log, custom, backend));
                let checks = needs::possible_checks(log, backend);
                level.extend(checks.iter().filter_map(Check::service).cloned());
            }
        }
    }
    for candidate in &mut found {
        candidate.route = Route::Dependency(called.clone());
    }
    found
}

/// If a dependency has read a shared value, such as a password, and the client has not, then the
/// change is only half done. The repair completes it.
fn mark_shared_values(
    log: LogReader<'_>,
    client: &Arc<Object>,
    mut changes: Vec<Candidate>,
) -> Vec<Candidate> {
    let stale = needs::stale_inputs(log, client);
    for change in &mut changes {
        if stale.iter().any(|input| input.is_written_by(&change.edit))
            && let Some(restart) = ways_back::restart(log, client)
        {
            *change = Candidate {
                route: Route::SharedValue,
                reversals: Vec::new(),
                follow_up: Some(restart),
                ..change.clone().because(RouteNote::StaleClient(client.key.clone()))
            };
        }
    }
    changes
}

/// The new Services whose variables, such as `DB_PORT=tcp://…`, the command or an error has.
fn service_links(case: &Case<'_>, pod: &Object, after: Revision) -> Vec<Candidate> {
    let log = case.log;
    let value = log.decode(pod);
    let Some(failure) = &case.failure else { return Vec::new() };
    if value["spec"]["enableServiceLinks"] == false {
        return Vec::new();
    }
    let reading = failure.reading(log);
    let configuration = inputs::configuration(log, &reading);
    let texts = inputs::commands(&value) + &case.errors.text();

    let mut found = Vec::new();
    let scope = Scope::resource(Service::RESOURCE, Some(&pod.key.namespace));
    for edit in edit::in_effect(log, [scope], after) {
        let variable = format!("{}_PORT", edit.key().name.to_uppercase().replace('-', "_"));
        let address = Service::new(&log.decode(edit.object())).spec().cluster_ip().to_owned();
        // A variable of the pod itself takes precedence.
        let is_added = edit.effect == Effect::Creation
            && edit.revision() <= reading.start
            && !configuration.lines().any(|line| line.starts_with(&format!("{variable}=")));
        if is_added && (mentions(&texts, &variable) || mentions(&texts, &address)) {
            let note = RouteNote::AddsVariable(variable.clone());
            found
                .push(Candidate::new(edit, Route::ServiceLink { variable, address }).because(note));
        }
    }
    found
}

/// The log does not know the servers outside the cluster that a pod calls, so no trial finds these.
fn egress_changes(log: LogReader<'_>, pod: &Object, after: Revision) -> Vec<Candidate> {
    let policies = isolating_policies(log, &log.decode(pod), Direction::Egress);
    let mut edits = edit::in_effect(log, policies.iter().map(Scope::object), after);
    edits.retain(|edit| {
        !edit.changes_only(|path| path.starts_with("metadata") || path.starts_with("spec.ingress"))
    });
    edits
        .into_iter()
        .map(|edit| Candidate::new(edit, Route::Egress).because(RouteNote::LimitsConnections))
        .collect()
}

/// The other workloads that are new or have new pods, and that may have changed the pod's data.
fn data_users(
    log: LogReader<'_>,
    pod: &Arc<Object>,
    services: &[Key],
    after: Revision,
) -> Vec<Candidate> {
    let workload = log.workload_of(pod);
    let resources = WORKLOADS.iter().chain([&Pod::RESOURCE]);
    let scopes = resources.map(|resource| Scope::resource(resource, Some(&pod.key.namespace)));
    let mut found = Vec::new();
    for edit in scopes.flat_map(|scope| edit::between(log, scope, after, log.revision)) {
        let starts_pods = edit.effect != Effect::Deletion
            && *edit.key() != workload.key
            && !edit.changes_only(|path| !path.contains("template.spec"));
        if starts_pods && let Some(store) = shared_store(log, pod, services, &edit) {
            found.push(Candidate {
                rewriter: Some(Rewriter::Data(store.clone())),
                ..Candidate::new(edit, Route::SharedData).because(RouteNote::SharesData(store))
            });
        }
    }
    found
}

/// Returns a claim that the edited workload shares with the pod. For a Job, such as a migration,
/// one of the pod's `services` counts too.
fn shared_store(log: LogReader<'_>, pod: &Object, services: &[Key], edit: &Edit) -> Option<Key> {
    let value = log.decode(edit.object());
    let template = pod_template(log.past.kinds, edit.key(), &value);
    let other = if template.is_null() { &value } else { template };
    let own = log.decode(pod);
    let claims: BTreeSet<_> = volume_claims(&own).map(|claim| claim.name).collect();
    if let Some(claim) = volume_claims(other).find(|claim| claims.contains(&claim.name)) {
        return Some(Key::new(PersistentVolumeClaim::RESOURCE, &pod.key.namespace, &claim.name));
    }
    if &*edit.key().resource != Job::RESOURCE {
        return None;
    }
    let called = match log.pods_of(edit.object()).first() {
        Some(worker) => needs::calls_of(log, &Reading::at(worker, edit.revision())),
        None => calls::find(log, pod, &other["spec"].to_string()),
    };
    services.iter().find(|service| called.contains_key(service)).cloned()
}

/// The changes after which a program may no longer write the endpoints of a Service without a
/// selector.
fn refused_writers(log: LogReader<'_>, service: &Key) -> Vec<Candidate> {
    let related = Check::Object(service.clone()).diagnose(log).map(|found| found.related);
    let keys = related.unwrap_or_default().into_keys();
    let keys =
        keys.filter(|key| matches!(&*key.resource, Endpoints::RESOURCE | EndpointSlice::RESOURCE));
    let mut found = Vec::new();
    for key in keys.take(WHY_BRANCHES_MAX) {
        let Some(last) = log.versions(&key, log.revision, 1).next() else { continue };
        let Some(writer) = rights::account(&last.command.actor) else { continue };
        for candidate in rights::lost(log, &writer, last.event.revision) {
            if let Route::Right(resources) = &candidate.route
                && resources.iter().any(|name| name == "*" || name.starts_with("endpoint"))
            {
                found.push(candidate.because(RouteNote::MaintainsEndpoints(key.clone())));
            }
        }
    }
    found
}

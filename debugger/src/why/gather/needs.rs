//! What a pod needs besides its inputs: Services, name lookups and rights.
use crate::limits::{WHY_BRANCHES_MAX, WHY_REFERENCES_MAX};
use crate::why::answer::{Need, NeedRole};
use crate::why::gather::blame::Comparison;
use crate::why::gather::calls::Call;
use crate::why::gather::candidate::{Baseline, Candidate, Route, RouteNote};
use crate::why::gather::inputs::{ChangedInput, Use};
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::{Check, Connection, backends, isolating_policies};
use crate::why::gather::runs::Reading;
use crate::why::gather::{blame, calls, edit, inputs, runs};
use api::network_policy::Direction;
use api::typed::core_v1::{Endpoints, PersistentVolumeClaim, Service, ServiceAccount};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::history::query::Scope;

pub(crate) fn calls_of(log: LogReader<'_>, reading: &Reading) -> BTreeMap<Key, Call> {
    calls::find(log, &reading.pod, &inputs::configuration(log, reading))
}

/// The checks of the name lookup and of each call.
pub(crate) fn checks(
    log: LogReader<'_>,
    pod: &Arc<Object>,
    calls: &BTreeMap<Key, Call>,
) -> Vec<Check> {
    let client = &log.workload_of(pod).key;
    let services = calls.iter().map(|(service, call)| (Some(service.clone()), call.port));
    let check =
        |(service, port)| Check::Connection(Connection { client: client.clone(), service, port });
    [(None, None)].into_iter().chain(services).map(check).collect()
}

/// The checks for the names that a pod's configuration has as hosts.
pub(crate) fn certain_checks(log: LogReader<'_>, pod: &Arc<Object>) -> Vec<Check> {
    checks_of(log, pod, |call| call.is_host)
}

/// The same for the names that may be hosts. They can explain a failure, but do not show one.
pub(crate) fn possible_checks(log: LogReader<'_>, pod: &Arc<Object>) -> Vec<Check> {
    checks_of(log, pod, |call| call.may_be_host)
}

fn checks_of(log: LogReader<'_>, pod: &Arc<Object>, is_wanted: fn(&Call) -> bool) -> Vec<Check> {
    let mut calls =
        calls_of(log, &Reading { files: log.revision, ..Reading::at(pod, pod.revision) });
    calls.retain(|_, call| is_wanted(call));
    if calls.is_empty() { Vec::new() } else { checks(log, pod, &calls) }
}

/// The first of the certain checks that fails now.
pub(crate) fn first_broken(log: LogReader<'_>, pod: &Arc<Object>) -> Option<Check> {
    let mut checks = certain_checks(log, pod).into_iter();
    checks.find(|check| check.diagnose(log).is_some_and(|found| found.problem.is_some()))
}

pub(crate) fn account_of(pod: &Object) -> Key {
    let name = pod.facet.field("spec.serviceAccountName").unwrap_or_default();
    Key::new(ServiceAccount::RESOURCE, &pod.key.namespace, name)
}

/// The entries that have changed since the newest run in this pod read them.
pub(crate) fn stale_inputs(log: LogReader<'_>, pod: &Object) -> Vec<ChangedInput> {
    let Some(run) = runs::of_pod(log, pod, None).pop().filter(|run| run.exit_code.is_none()) else {
        return Vec::new();
    };
    let mut found =
        inputs::differences(log, &run.latest(), &Reading::at(&run.pod, log.revision), None);
    found.retain(|one| matches!(one.used(), Some(Use::ContainerStart | Use::PodStart)));
    found
}

/// The changes that the workload of a working pod has read after `after`, up to `through`.
pub(crate) fn newly_read(
    log: LogReader<'_>,
    pod: &Arc<Object>,
    after: Revision,
    through: Revision,
) -> Vec<Candidate> {
    let all = runs::of_workload(log, pod, None, &|run| run.pod.revision <= after);
    let at = |revision| all.iter().rfind(|run| run.pod.revision <= revision);
    let (Some(old), Some(new)) = (at(after).or(all.first()), at(through)) else {
        return Vec::new();
    };
    let old = &Reading { files: after.max(old.pod.revision), ..old.latest() };
    let new = &Reading { files: through, ..new.latest() };

    let mut differences = inputs::differences(log, old, new, None);
    differences.retain(|difference| inputs::can_cause(difference, Problem::Crash));
    let comparison = Comparison { old, new, pod, keeps_running: true };
    let mut found = blame::candidates(log, &comparison, &differences, &Route::ReadWhileRunning);
    found.retain(|candidate| candidate.edit.is_in_effect(log));

    let workload = log.workload_of(pod);
    for candidate in &mut found {
        candidate.notes.push(RouteNote::ReachedPods(workload.key.clone()));
        if candidate.inputs.iter().all(|input| input.used() != Some(Use::Live)) {
            let reader = all.iter().find(|run| run.pod.revision > candidate.edit.revision());
            // A pod gets requests only when it is ready.
            let ready = reader.map(|run| run.ready.map_or(run.time, |(from, _)| from));
            candidate.arrived = ready.unwrap_or(candidate.arrived);
            candidate.route = Route::ReadAtStart(Baseline::Good);
        }
    }
    found
}

/// The changes after `after` that send the requests for a Service elsewhere.
pub(crate) fn redirections(log: LogReader<'_>, service: &Key, after: Revision) -> Vec<Candidate> {
    let endpoints = Key::new(Endpoints::RESOURCE, &service.namespace, &service.name);
    let mut edits = edit::in_effect(log, [service, &endpoints].map(Scope::object), after);
    let parts =
        ["selector", "targetPort", "externalName", "clusterIP", "internalTrafficPolicy", "subsets"];
    edits.retain(|edit| {
        edit.fields.iter().any(|field| {
            let path = field.path.to_string();
            let is_removed_port = path.starts_with("spec.ports") && field.new.is_none();
            !path.starts_with("metadata")
                && (is_removed_port || parts.iter().any(|it| path.contains(it)))
        })
    });
    let candidate = |edit| Candidate::new(edit, Route::Dependency(service.clone()));
    edits
        .into_iter()
        .map(|edit| candidate(edit).because(RouteNote::Redirects(service.clone())))
        .collect()
}

/// Lists the objects that a pod needs.
pub(crate) fn list(log: LogReader<'_>, pod: &Arc<Object>) -> Vec<Need> {
    let mut roles = BTreeMap::from([(account_of(pod), NeedRole::Access)]);
    let referenced = api::kinds::core::pod::references::needed_by_node(&log.decode(pod));
    for key in referenced
        .into_iter()
        .filter(|key| &*key.name != "kube-root-ca.crt")
        .take(WHY_REFERENCES_MAX)
    {
        let is_claim = &*key.resource == PersistentVolumeClaim::RESOURCE;
        roles.insert(key, if is_claim { NeedRole::Storage } else { NeedRole::Configuration });
    }
    let services = log.past.present.list_selecting(Service::RESOURCE, pod).into_iter();
    let services = services.filter(|service| calls::selects(log, service, pod));
    roles.extend(
        services.take(WHY_BRANCHES_MAX).map(|service| (service.key.clone(), NeedRole::Service)),
    );

    let policies_of =
        |pod: &Object, direction| isolating_policies(log, &log.decode(pod), direction);
    let mut policies =
        [Direction::Ingress, Direction::Egress].map(|it| policies_of(pod, it)).concat();
    let calls = calls_of(log, &Reading::at(pod, log.revision));
    for (key, _) in calls.into_iter().filter(|(_, call)| call.is_host) {
        let service = Check::Object(key.clone()).diagnose(log);
        let workloads = service.iter().flat_map(|service| service.workloads());
        roles.extend(workloads.map(|workload| (workload.key.clone(), NeedRole::Backend)));
        policies.extend(
            backends(log, &key).iter().take(1).flat_map(|it| policies_of(it, Direction::Ingress)),
        );
        roles.insert(key, NeedRole::Dependency);
    }
    roles.extend(policies.into_iter().take(WHY_REFERENCES_MAX).map(|key| (key, NeedRole::Policy)));

    roles.retain(|key, _| log.could_read_in(&Scope::object(key)));
    let need = |(key, role): (Key, NeedRole)| Need {
        resource: key.resource.to_string(),
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
        object: log.name(&key),
        role,
    };
    roles.into_iter().map(need).collect()
}

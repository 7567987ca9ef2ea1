//! What a forecast takes from `why`: the problems of a view, and whether a new pod would fail.
//!
//! `real` reads the present, and `copy` the cluster after the change.
mod affected;
mod next_start;
mod required;
mod unknown;

use crate::forecast::hidden::Placement;
use crate::limits::{WHY_SIBLINGS_MAX, WHY_SUMMARY_BYTES_MAX};
use crate::moment;
use crate::past::Past;
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::inputs::ChangedInput;
use crate::why::gather::log_reader::{LogReader, ReadBudget, WORKLOADS};
use crate::why::gather::problem::Problem;
use crate::why::gather::runs::Reading;
use crate::why::gather::{inputs, needs, overview, rules};
use crate::why::render::words::{enumerate, shorten};
use crate::why::render::{findings, words};
use api::typed::core_v1::{ConfigMap, Pod, Secret, Service};
use api::typed::networking_v1::NetworkPolicy;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use next_start::{NextStart, Replacer};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::view::View;

const TOO_MUCH: &str = "further problems: there is too much to examine";

pub(crate) struct Outlook<'a> {
    past: Past<'a>,
    budget: ReadBudget,
    /// For the pods of each controller, the real pod whose failure they repeat.
    failures: BTreeMap<u128, Option<Arc<Object>>>,
    /// For the pods of each controller, the required input that they lack.
    missing: BTreeMap<u128, Option<String>>,
    /// The sentences about both kinds of failure.
    repeated: Vec<String>,
    /// The objects for which a new problem is already reported.
    reported: BTreeSet<Key>,
    /// What the forecast cannot know.
    pub(crate) unknown: BTreeSet<String>,
}

/// The sentences about the problems that differ between two views.
#[derive(Default)]
pub(crate) struct Problems {
    pub(crate) begin: Vec<String>,
    pub(crate) end: Vec<String>,
}

impl Problems {
    /// Adds those of one object, and returns what is not known about it.
    fn add(&mut self, [real, copy]: [LogReader<'_>; 2], key: &Key, home: &str) -> Option<String> {
        if real.is_exhausted() {
            return None;
        }
        let name = real.name(key);
        let [mut before, mut after] = [real, copy].map(|log| problems(log, key));
        after.extend(deleted_dependencies([real, copy], key));
        let goes_on = before.contains_key(&None) && after.contains_key(&None);
        for (log, all) in [(real, &mut before), (copy, &mut after)] {
            if goes_on
                && &*key.resource == Service::RESOURCE
                && rules::backends(log, key).is_empty()
            {
                all.insert(Some(name.clone()), format!("{name} has no ready pod."));
            }
        }

        let place =
            if &*key.namespace == home { String::new() } else { format!("in {}, ", key.namespace) };
        for (list, own, other) in
            [(&mut self.begin, &after, &before), (&mut self.end, &before, &after)]
        {
            let only = own
                .iter()
                .filter(|(subject, _)| !other.contains_key(*subject) && !real.is_exhausted());
            list.extend(only.map(|(_, text)| format!("{place}{text}")));
        }
        let workload = copy.get(key).filter(|_| goes_on && WORKLOADS.contains(&&*key.resource))?;
        let fails = rules::diagnose(copy, &workload).problem?.is_of_container();
        fails.then(|| format!("whether the failing containers of {name} recover"))
    }
}

impl<'a> Outlook<'a> {
    pub(crate) fn new(past: Past<'a>) -> Self {
        Self {
            past,
            budget: ReadBudget::default(),
            failures: BTreeMap::new(),
            missing: BTreeMap::new(),
            repeated: Vec::new(),
            reported: BTreeSet::new(),
            unknown: BTreeSet::new(),
        }
    }

    /// Whether the caller could read any object of the resource in the namespace, or in the whole
    /// cluster if that is empty.
    pub(crate) fn could_read_all(&self, resource: &str, namespace: &str) -> bool {
        LogReader::new(self.past, &self.budget).could_read(&Key::new(resource, namespace, ""))
    }

    /// Says which ConfigMap, Secret or key keeps the node from starting `pod` in `view`.
    pub(crate) fn missing_input(&mut self, view: &View, pod: &Arc<Object>) -> Option<String> {
        let owner = pod.facet.controller().map_or(pod.uid.0, |owner| owner.uid);
        if !self.missing.contains_key(&owner) && self.past.access.may_read(pod) {
            let copy = LogReader::new(self.past, &self.budget).on(view, self.past.now);
            let reason = required::missing(copy, &pod.key.namespace, &copy.decode(pod)).pop();
            if let Some(reason) = &reason {
                let workload = copy.workload_of(pod).key.clone();
                let name = copy.name(&workload);
                self.repeated.push(format!("the new pods of {name} cannot start: {reason}."));
                self.reported.insert(workload);
            }
            self.missing.insert(owner, reason);
        }
        self.missing.get(&owner)?.clone()
    }

    /// Returns a real pod that fails with the inputs, or for the need, that `pod` has in `view`.
    pub(crate) fn failure_of(&mut self, view: &View, pod: &Arc<Object>) -> Option<Arc<Object>> {
        let owner = pod.facet.controller().map_or(pod.uid.0, |owner| owner.uid);
        if !self.failures.contains_key(&owner) && self.past.access.may_read(pod) {
            let found = self.predict(view, pod);
            self.failures.insert(owner, found);
        }
        self.failures.get(&owner)?.clone()
    }

    /// Compares the problems in these namespaces with those of the present.
    pub(crate) fn compare(
        &mut self,
        view: &View,
        namespaces: &BTreeSet<Arc<str>>,
        home: &str,
    ) -> Problems {
        let real = LogReader::new(self.past, &self.budget);
        let copy = real.on(view, self.past.now);
        let mut found = Problems { begin: std::mem::take(&mut self.repeated), end: Vec::new() };
        let present = self.past.present;
        let differs = |resource| !present.list(resource, None).eq(view.list(resource, None));
        let has_new_routes = [NetworkPolicy::RESOURCE, Service::RESOURCE].into_iter().any(differs);
        let has_new_inputs = [ConfigMap::RESOURCE, Secret::RESOURCE].into_iter().any(differs);
        // What happens to a pod or a workload shows in its status.
        let may_differ = &|key: &Key| {
            let has_status = &*key.resource == Pod::RESOURCE || WORKLOADS.contains(&&*key.resource);
            !has_status || has_new_inputs || present.get_key(key) != view.get_key(key)
        };
        let mut keys = BTreeSet::new();
        for (namespace, log) in namespaces.iter().flat_map(|it| [(it, real), (it, copy)]) {
            keys.extend(overview::applications(log, Some(namespace), may_differ).map(|it| &it.key));
        }
        for key in &keys {
            let known = found.begin.len();
            self.unknown.extend(found.add([real, copy], key, home));
            if found.begin.len() > known {
                self.reported.insert((*key).clone());
            }
        }

        if !found.begin.is_empty() || !found.end.is_empty() || has_new_routes {
            for client in clients(real, namespaces).iter().filter(|key| !keys.contains(key)) {
                self.unknown.extend(found.add([real, copy], client, home));
            }
            if !real.could_read(&Key::new(Service::RESOURCE, "", "")) {
                self.unknown.insert("the clients in namespaces that you may not read".into());
            }
        }
        if real.is_exhausted() {
            self.unknown.insert(TOO_MUCH.into());
        }
        found
    }

    /// Returns a sentence for each workload whose next start would fail because of the `changed`
    /// objects, and notes what only its programs could show. Call it after `compare`.
    pub(crate) fn try_next_starts(
        &mut self,
        view: &View,
        changed: &BTreeSet<Key>,
        home: &str,
        placement: Placement,
        is_late: &dyn Fn() -> bool,
    ) -> Vec<String> {
        let real = LogReader::new(self.past, &self.budget);
        let copy = real.on(view, self.past.now);
        let both = [real, copy];
        self.unknown.extend(changed.iter().filter_map(|key| unknown::of_object(both, key, home)));
        self.unknown.extend(unknown::of_rights(both, changed, home));

        let [mut before, mut after] = both.map(|log| Replacer::new(log, placement, is_late));
        let mut failures = Vec::new();
        let mut untried = Vec::new();
        for key in affected::workloads(copy, changed).difference(&self.reported) {
            let name = unknown::placed_name(copy, key, home);
            if is_late() || real.is_exhausted() {
                untried.push(name);
                continue;
            }
            if let Some(reason) = next_start::lost_input(both, key) {
                failures.push(format!("the next start of {name} fails: {reason}."));
                continue;
            }

            self.unknown.extend(unknown::of_inputs(both, key, changed, home));
            match after.attempt(key) {
                NextStart::Succeeds => {}
                NextStart::Untried => untried.push(name),
                NextStart::HasOtherLimits => {
                    let text =
                        format!("whether {name} works with the resource limits of its next pod");
                    self.unknown.insert(text);
                }
                // An obstacle that exists without the change is not its consequence.
                NextStart::Fails(_) if matches!(before.attempt(key), NextStart::Fails(_)) => {
                    let text =
                        format!("the effect on the next start of {name}, which fails already");
                    self.unknown.insert(text);
                }
                NextStart::Fails(reason) => {
                    failures.push(format!("the next start of {name} fails: {reason}"));
                }
            }
        }

        if !untried.is_empty() {
            let names = enumerate(untried);
            self.unknown.insert(format!("the next start of {names}: there is too much to examine"));
        } else if real.is_exhausted() {
            self.unknown.insert(TOO_MUCH.into());
        }
        failures
    }

    fn predict(&mut self, view: &View, pod: &Arc<Object>) -> Option<Arc<Object>> {
        let real = LogReader::new(self.past, &self.budget);
        let copy = real.on(view, self.past.now);
        let workload = copy.workload_of(pod);
        let new = Reading::at(pod, view.revision());
        let differences = |old: &Arc<Object>, problem| -> Vec<ChangedInput> {
            let read = Reading::at(old, last_start(real, old));
            let mut all = inputs::differences(copy, &read, &new, None);
            all.retain(|difference| inputs::can_cause(difference, problem));
            all
        };

        let mut ready = real.pods_of(&workload);
        ready.retain(|old| real.is_ready(old));
        let present = real.get(&workload.key).map(|workload| rules::diagnose(real, &workload));
        let failing = present.as_ref().and_then(|it| it.failing_pod().zip(it.problem));
        ready.retain(|old| failing.is_none_or(|(failing, _)| failing.uid != old.uid));
        let untried =
            ready.iter().take(WHY_SIBLINGS_MAX).map(|old| differences(old, Problem::Probe));
        let untried = untried.min_by_key(Vec::len);
        if untried.as_ref().is_some_and(Vec::is_empty) || real.is_exhausted() {
            return None;
        }

        let is_starting =
            present.as_ref().is_some_and(|it| it.is_waiting && it.evidence.is_empty());
        if let Some((failing, problem)) = failing
            && problem.is_of_container()
            && !is_starting
        {
            let [lacked, lacks] =
                [real, copy].map(|it| problems(it, &workload.key).keys().any(Option::is_some));
            let fails = if lacked && ready.is_empty() {
                lacks
            } else {
                differences(failing, problem).is_empty()
            };
            if fails {
                let [own, other] = [&workload, failing].map(|it| real.name(&it.key));
                self.repeated.push(format!("the new pods of {own} fail as {other} does."));
                return Some(failing.clone());
            }
        }
        let names = untried.map_or("these inputs".into(), |all| {
            let inputs = all.iter().map(|input| words::changed_input(copy, input));
            format!("this value of {}", enumerate(inputs))
        });
        let name = copy.name(&workload.key);
        self.unknown
            .insert(format!("whether the new pods of {name} work: no ready pod runs with {names}"));
        None
    }
}

/// The last revision that the first container may have read. It reads no versions of the pod.
fn last_start(log: LogReader<'_>, pod: &Object) -> Revision {
    let value = log.decode(pod);
    let started = Pod::new(&value).status().container_statuses().iter().find_map(|status| {
        let ended =
            [status.state(), status.last_state()].map(|it| it.terminated().started_at().millis());
        status.state().running().started_at().millis().or(ended[0]).or(ended[1])
    });
    // The time has whole seconds.
    let revision = |time| moment::at_time(log.past, time + Duration::from_millis(999));
    started.map_or(log.revision, |time| revision(time).unwrap_or(pod.revision).min(pod.revision))
}

/// The workloads that call a Service in these namespaces.
fn clients(log: LogReader<'_>, namespaces: &BTreeSet<Arc<str>>) -> Vec<Key> {
    let is_inside = |key: &Key| namespaces.contains(&key.namespace);
    let calls = |pod: &Arc<Object>| {
        needs::certain_checks(log, pod).iter().filter_map(rules::Check::service).any(is_inside)
    };
    let workloads = WORKLOADS.iter().flat_map(|resource| log.list(resource, None));
    let tops = workloads.filter(|it| log.workload_of(it).uid == it.uid);
    let callers = tops.filter(|workload| log.pods_of(workload).first().is_some_and(calls));
    callers.map(|workload| workload.key.clone()).collect()
}

/// The problems of a workload that calls Services which the change deletes. `problems` does not
/// find them, because in the copy their names are only words.
fn deleted_dependencies(
    [real, copy]: [LogReader<'_>; 2],
    key: &Key,
) -> Vec<(Option<String>, String)> {
    let [before, after] = [real, copy].map(|log| log.past.present.count(Service::RESOURCE, None));
    if after >= before {
        return Vec::new();
    }
    let pod = copy.get(key).and_then(|workload| affected::newest_pod(copy, &workload));
    let checks = pod.map(|pod| needs::certain_checks(real, &pod)).unwrap_or_default();
    let services = checks.iter().filter_map(rules::Check::service);
    let problems = services.filter(|service| copy.is_missing(service)).map(|service| {
        let name = copy.name(service);
        let text = format!("{} cannot reach {name}, which does not exist.", copy.name(key));
        (Some(name), text)
    });
    problems.collect()
}

/// The problem of an object, under `None`, and those of its connections, by their Services.
fn problems(log: LogReader<'_>, key: &Key) -> BTreeMap<Option<String>, String> {
    let Some(own) = log.get(key).map(|it| rules::diagnose(log, &it)) else {
        return BTreeMap::new();
    };
    let mut all = Vec::new();
    if let Some(pod) = own.newest_pod().filter(|pod| log.workload_of(pod).key == *key) {
        for check in needs::certain_checks(log, &pod) {
            let name = check.service().map_or("the name server".into(), |it| log.name(it));
            all.extend(check.diagnose(log).map(|found| (Some(name), found)));
        }
    }
    all.push((None, own));
    let sentence = |(need, found): (Option<String>, Diagnosis<'_>)| {
        found.problem.filter(|_| !found.is_waiting || !found.evidence.is_empty())?;
        let last = shorten(&findings::of(log, found.findings.last()?).text, WHY_SUMMARY_BYTES_MAX);
        let name = log.name(key);
        let text = match &need {
            Some(need) => format!("{name} cannot reach {need}: {last}"),
            None if found.path.len() > 1 => format!("{name} fails: {last}"),
            None => last,
        };
        Some((need, text))
    };
    all.into_iter().filter_map(sentence).collect()
}

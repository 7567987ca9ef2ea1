//! What a forecast takes from `why`: the problems of a view, and whether a new pod would fail.
use crate::limits::{WHY_SIBLINGS_MAX, WHY_SUMMARY_BYTES_MAX};
use crate::moment;
use crate::past::Past;
use crate::why::inputs::{self, ChangedInput};
use crate::why::inquiry::{Account, Inquiry, WORKLOADS};
use crate::why::problem::Problem;
use crate::why::runs::Reading;
use crate::why::text::{enumerate, shorten};
use crate::why::{evidence, needs, overview, rules};
use api::typed::core_v1::{ConfigMap, Pod, Secret, Service};
use api::typed::networking_v1::NetworkPolicy;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::view::View;

pub(crate) struct Outlook<'a> {
    past: Past<'a>,
    account: Account,
    /// For the pods of each controller, the real pod whose failure they repeat.
    failures: BTreeMap<u128, Option<Arc<Object>>>,
    /// The sentences about those failures.
    repeated: Vec<String>,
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
    fn add(&mut self, [real, copy]: [Inquiry<'_>; 2], key: &Key, home: &str) -> Option<String> {
        if real.is_exhausted() {
            return None;
        }
        let name = real.name(key);
        let [mut before, mut after] = [real, copy].map(|inquiry| problems(inquiry, key));
        let goes_on = before.contains_key(&None) && after.contains_key(&None);
        for (inquiry, all) in [(real, &mut before), (copy, &mut after)] {
            if goes_on
                && &*key.resource == Service::RESOURCE
                && rules::backends(inquiry, key).is_empty()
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
            account: Account::default(),
            failures: BTreeMap::new(),
            repeated: Vec::new(),
            unknown: BTreeSet::new(),
        }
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
        let real = Inquiry::new(self.past, &self.account);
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
        for (namespace, inquiry) in namespaces.iter().flat_map(|it| [(it, real), (it, copy)]) {
            keys.extend(
                overview::applications(inquiry, Some(namespace), may_differ).map(|it| &it.key),
            );
        }
        for key in &keys {
            self.unknown.extend(found.add([real, copy], key, home));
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
            self.unknown.insert("further problems: there is too much to examine".into());
        }
        found
    }

    fn predict(&mut self, view: &View, pod: &Arc<Object>) -> Option<Arc<Object>> {
        let real = Inquiry::new(self.past, &self.account);
        let copy = real.on(view, self.past.now);
        let workload = copy.workload_of(pod);
        let new = Reading::at(pod, view.revision());
        let differences = |old: &Arc<Object>, problem| -> Vec<ChangedInput> {
            let read = Reading::at(old, last_start(real, old));
            let mut all = inputs::differences(copy, &read, &new, None);
            all.retain(|difference| evidence::can_cause(difference, problem));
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
            format!("this value of {}", enumerate(all.iter().map(|it| it.describe(copy))))
        });
        let name = copy.name(&workload.key);
        self.unknown
            .insert(format!("whether the new pods of {name} work: no ready pod runs with {names}"));
        None
    }
}

/// The last revision that the first container may have read. It reads no versions of the pod.
fn last_start(inquiry: Inquiry<'_>, pod: &Object) -> Revision {
    let value = inquiry.decode(pod);
    let started = Pod::new(&value).status().container_statuses().iter().find_map(|status| {
        let ended =
            [status.state(), status.last_state()].map(|it| it.terminated().started_at().millis());
        status.state().running().started_at().millis().or(ended[0]).or(ended[1])
    });
    // The time has whole seconds.
    let revision = |time| moment::at_time(inquiry.past, time + Duration::from_millis(999));
    started
        .map_or(inquiry.revision, |time| revision(time).unwrap_or(pod.revision).min(pod.revision))
}

/// The workloads that call a Service in these namespaces.
fn clients(inquiry: Inquiry<'_>, namespaces: &BTreeSet<Arc<str>>) -> Vec<Key> {
    let is_inside = |key: &Key| namespaces.contains(&key.namespace);
    let calls = |pod: &Arc<Object>| {
        needs::certain_checks(inquiry, pod).iter().filter_map(rules::Check::service).any(is_inside)
    };
    let workloads = WORKLOADS.iter().flat_map(|resource| inquiry.list(resource, None));
    let tops = workloads.filter(|it| inquiry.workload_of(it).uid == it.uid);
    let callers = tops.filter(|workload| inquiry.pods_of(workload).first().is_some_and(calls));
    callers.map(|workload| workload.key.clone()).collect()
}

/// The problem of an object, under `None`, and those of its connections, by their Services.
fn problems(inquiry: Inquiry<'_>, key: &Key) -> BTreeMap<Option<String>, String> {
    let Some(own) = inquiry.get(key).map(|it| rules::diagnose(inquiry, &it)) else {
        return BTreeMap::new();
    };
    let mut all = Vec::new();
    if let Some(pod) = own.newest_pod().filter(|pod| inquiry.workload_of(pod).key == *key) {
        for check in needs::certain_checks(inquiry, &pod) {
            let name = check.service().map_or("the name server".into(), |it| inquiry.name(it));
            all.extend(check.diagnose(inquiry).map(|found| (Some(name), found)));
        }
    }
    all.push((None, own));
    let sentence = |(need, found): (Option<String>, crate::why::diagnosis::Diagnosis<'_>)| {
        found.problem.filter(|_| !found.is_waiting || !found.evidence.is_empty())?;
        let last = shorten(&found.findings.last()?.text, WHY_SUMMARY_BYTES_MAX);
        let name = inquiry.name(key);
        let text = match &need {
            Some(need) => format!("{name} cannot reach {need}: {last}"),
            None if found.path.len() > 1 => format!("{name} fails: {last}"),
            None => last,
        };
        Some((need, text))
    };
    all.into_iter().filter_map(sentence).collect()
}

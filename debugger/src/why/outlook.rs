//! What a forecast takes from `why`: the problems of a view, and whether a new pod would fail.
use crate::limits::{WHY_SIBLINGS_MAX, WHY_SUMMARY_BYTES_MAX};
use crate::past::Past;
use crate::why::inputs::{self, ChangedInput};
use crate::why::inquiry::{Account, Inquiry};
use crate::why::problem::Problem;
use crate::why::runs::{self, Reading};
use crate::why::text::{enumerate, shorten};
use crate::why::{evidence, needs, overview, rules};
use model::object::Object;
use model::object::key::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

pub(crate) struct Outlook<'a> {
    past: Past<'a>,
    account: Account,
    /// For the pods of each controller, the real pod whose failure they repeat.
    failures: BTreeMap<u128, Option<Arc<Object>>>,
    /// What the forecast cannot know.
    pub(crate) unknown: BTreeSet<String>,
}

/// The sentences about the problems that differ between two views.
#[derive(Default)]
pub(crate) struct Problems {
    pub(crate) begin: Vec<String>,
    pub(crate) end: Vec<String>,
}

impl<'a> Outlook<'a> {
    pub(crate) fn new(past: Past<'a>) -> Self {
        Self {
            past,
            account: Account::default(),
            failures: BTreeMap::new(),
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
        let mut found = Problems::default();
        for namespace in namespaces {
            let objects =
                [real, copy].into_iter().flat_map(|it| overview::applications(it, Some(namespace)));
            let place =
                if **namespace == *home { String::new() } else { format!("in {namespace}, ") };
            for key in objects.map(|object| &object.key).collect::<BTreeSet<_>>() {
                let [before, after] = [real, copy].map(|inquiry| problems(inquiry, key));
                if real.is_exhausted() {
                    self.unknown.insert("further problems: there is too much to examine".into());
                    return found;
                }
                for (list, own, other) in
                    [(&mut found.begin, &after, &before), (&mut found.end, &before, &after)]
                {
                    let only = own.iter().filter(|(subject, _)| !other.contains_key(*subject));
                    let new: Vec<_> = only
                        .map(|(_, text)| format!("{place}{text}"))
                        .filter(|it| !list.contains(it))
                        .collect();
                    list.extend(new);
                }
                let fails = copy
                    .get(key)
                    .and_then(|it| rules::diagnose(copy, &it).problem)
                    .is_some_and(Problem::is_of_container);
                if fails
                    && before.contains_key(&None)
                    && crate::why::inquiry::WORKLOADS.contains(&&*key.resource)
                {
                    self.unknown.insert(format!(
                        "whether the failing containers of {} recover",
                        copy.name(key)
                    ));
                }
            }
        }
        found
    }

    fn predict(&mut self, view: &View, pod: &Arc<Object>) -> Option<Arc<Object>> {
        let real = Inquiry::new(self.past, &self.account);
        let copy = real.on(view, self.past.now);
        let workload = copy.workload_of(pod);
        let new = Reading::at(pod, view.revision());
        let differences = |old: &Arc<Object>, problem| -> Vec<ChangedInput> {
            let run = runs::of_pod(real, old, None).pop();
            let read = run.map_or(Reading::at(old, real.revision), |run| run.latest());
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
        found.problem?;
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

//! Tries the next start of a workload. Many changes leave the running pods alone, and do their harm
//! only when a pod is replaced.
use super::{affected, required};
use crate::forecast::hidden::Placement;
use crate::limits::{FORECAST_REPLACEMENT_STEPS_MAX, FORECAST_REPLACEMENT_WAIT};
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::rules;
use crate::why::render::findings;
use crate::why::render::words::condense;
use api::kinds::conditions;
use api::kinds::core::pod::conditions::POD_SCHEDULED;
use api::typed::batch_v1::{CronJob, Job};
use api::typed::core_v1::Pod;
use api::typed::meta_v1::Condition;
use controllers::framework::writes::remove;
use model::object::key::Key;
use model::object::{Object, Uid};
use reconciler::cluster_model::Model;
use reconciler::cluster_model::pods::node_of;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) enum NextStart {
    Succeeds,
    /// The pod starts, but with other resource limits than the pod that it replaces.
    HasOtherLimits,
    /// The pod does not start, for this reason.
    Fails(String),
    /// A limit of the forecast has ended the attempt.
    Untried,
}

/// Replaces pods on a further copy of one view.
pub(super) struct Replacer<'a> {
    log: LogReader<'a>,
    /// It serves one workload after the other, because a new scheduler must read all pods.
    model: Model,
    placement: Placement,
    is_late: &'a dyn Fn() -> bool,
}

/// The first input that the workload's next pod finds in the real cluster, and lacks in the copy.
pub(super) fn lost_input([real, copy]: [LogReader<'_>; 2], key: &Key) -> Option<String> {
    let [before, after] = [real, copy].map(|log| match log.get(key) {
        Some(workload) => {
            required::missing(log, &key.namespace, &affected::next_pod(log, &workload))
        }
        None => Vec::new(),
    });
    let before = BTreeSet::from_iter(before);
    after.into_iter().find(|clause| !before.contains(clause))
}

impl<'a> Replacer<'a> {
    pub(super) fn new(
        log: LogReader<'a>,
        placement: Placement,
        is_late: &'a dyn Fn() -> bool,
    ) -> Self {
        Self { log, model: Model::new(log.past.present, log.past.now), placement, is_late }
    }

    /// Whether admission, the quotas and the scheduler would accept the workload's next pod.
    pub(super) fn attempt(&mut self, key: &Key) -> NextStart {
        // Nothing replaces a bare pod.
        let workload = self.log.get(key).filter(|found| &*found.key.resource != Pod::RESOURCE);
        let Some(workload) = workload else { return NextStart::Succeeds };
        // A Job would count a removed pod as a failure.
        let is_batch = [Job::RESOURCE, CronJob::RESOURCE].contains(&&*key.resource);
        let pod = match affected::newest_pod(self.copy(), &workload) {
            Some(pod) if !is_batch && self.placement == Placement::Scheduled => pod,
            _ => return self.admit_template(&workload),
        };

        let result = self.replace(&workload, &pod);
        if matches!(result, NextStart::Fails(_) | NextStart::Untried) {
            // The next workload must not get the resources of the pod that is now missing.
            *self = Self::new(self.log, self.placement, self.is_late);
        }
        if self.log.is_exhausted() { NextStart::Untried } else { result }
    }

    fn copy(&self) -> LogReader<'_> {
        self.log.on(self.model.view(), self.model.now())
    }

    /// Asks only admission, for a workload that has no pod to replace, or whose nodes are hidden.
    fn admit_template(&self, workload: &Object) -> NextStart {
        let past = self.log.past;
        let kind = past.kinds.by_resource(Pod::RESOURCE).expect("Pod is a built-in kind");
        let mut pod = affected::next_pod(self.log, workload);
        let name = &workload.key.name;
        match api::admission::admit_controller_object(kind, past.present, past.now, name, &mut pod)
        {
            Ok(()) => NextStart::Succeeds,
            Err(refusal) => NextStart::Fails(condense(&refusal.message)),
        }
    }

    fn replace(&mut self, workload: &Object, old: &Object) -> NextStart {
        let known = self.copy().pods_of(workload).iter().map(|pod| pod.uid).collect();
        let end = self.model.now() + FORECAST_REPLACEMENT_WAIT;
        self.model.write("", "", vec![remove(old)]);

        for _ in 0..FORECAST_REPLACEMENT_STEPS_MAX {
            self.model.take_written();
            if (self.is_late)() {
                break;
            }
            if self.model.step() {
                continue;
            }
            let new = self.new_pod(workload, &known);
            if let Some(new) = new.as_ref().filter(|pod| node_of(pod).is_some()) {
                let is_same = limits(old) == limits(new);
                return if is_same { NextStart::Succeeds } else { NextStart::HasOtherLimits };
            }
            // A controller retries if it was refused before the quota had released the old pod.
            match self.model.next_timer().filter(|time| *time <= end) {
                Some(time) => self.model.set_time(time),
                None => return NextStart::Fails(self.obstacle(&workload.key, new.as_deref())),
            }
        }
        NextStart::Untried
    }

    fn new_pod(&self, workload: &Object, known: &BTreeSet<Uid>) -> Option<Arc<Object>> {
        self.copy().pods_of(workload).into_iter().find(|pod| !known.contains(&pod.uid))
    }

    /// Why the new pod has no node, or why there is no new pod.
    fn obstacle(&self, workload: &Key, new: Option<&Object>) -> String {
        let copy = self.copy();
        if let Some(pod) = new {
            return match conditions::find(&copy.decode(pod), POD_SCHEDULED) {
                Some(condition) => condense(Condition::new(condition).message()),
                None => "no scheduler gives it a node".into(),
            };
        }
        let diagnosis = copy.get(workload).map(|workload| rules::diagnose(copy, &workload));
        let failure = diagnosis.filter(|diagnosis| diagnosis.problem.is_some());
        let finding = failure.and_then(|mut diagnosis| diagnosis.findings.pop());
        finding.map_or("its controller does not create it".into(), |finding| {
            findings::of(copy, &finding).text
        })
    }
}

fn limits(pod: &Object) -> Vec<Value> {
    let value = pod.value();
    let containers = Pod::new(&value).spec().containers().iter();
    containers.map(|container| container.resources().limits().json().clone()).collect()
}

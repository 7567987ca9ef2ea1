//! Tests a suspect: takes it back on a copy of the cluster, lets the controllers and the scheduler
//! react, and examines the object again.
//!
//! A trial can decide a pending or refused pod, a Service or an Ingress that leads nowhere, a
//! refused connection and a stopped workload.
use crate::limits::{WHY_TRIAL_OBJECT_BYTES, WHY_TRIAL_PAIRS_MAX, WHY_TRIAL_STEPS_MAX};
use crate::why::gather::diagnosis::{Diagnosis, Relation};
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::reversal;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::Omission;
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::Check;
use crate::why::gather::ways_back::ROLLING;
use api::admission::configuration::RESOURCES as ADMISSION;
use api::typed::apps_v1::Deployment;
use api::typed::autoscaling_v2::HorizontalPodAutoscaler;
use api::typed::batch_v1::{CronJob, Job};
use api::typed::core_v1::{Node, Pod};
use controllers::framework::admission::Admission;
use controllers::framework::previews::suppose_replaced;
use controllers::framework::writes::remove;
use model::command::Write;
use model::object::Object;
use reconciler::cluster_model::Model;
use reconciler::cluster_model::pods::node_of;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// What happens to the workload's pods in a trial.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pods {
    Kept,
    /// They are made anew. To take back a harmless rollout avoids an obstacle, but does not pass
    /// this trial.
    Replaced,
}

pub(crate) struct Trial<'t> {
    pub(crate) diagnosis: &'t Diagnosis<'t>,
    pub(crate) check: Check,
    pub(crate) workload: Option<Arc<Object>>,
}

/// Whether the scheduler of a copy would finish soon. If not, the answer says so.
pub(crate) fn is_affordable(log: LogReader<'_>) -> bool {
    let present = log.past.present;
    let pending = present.list(Pod::RESOURCE, None).filter(|pod| node_of(pod).is_none()).count();
    let is_affordable = pending * present.count(Node::RESOURCE, None) <= WHY_TRIAL_PAIRS_MAX;
    if !is_affordable {
        log.omit(Omission::AllTrials);
    }
    is_affordable
}

impl Trial<'_> {
    /// Whether the problem ends without these edits, which are ordered from new to old. `None` if
    /// that is too much work.
    pub(crate) fn repairs(&self, edits: &[&Edit], pods: Pods) -> Option<bool> {
        let log = self.diagnosis.log;
        let present = log.past.present;
        // The scheduler of the copy reads all of these.
        let objects = present.count(Pod::RESOURCE, None) + present.count(Node::RESOURCE, None);
        if !log.spend(objects * WHY_TRIAL_OBJECT_BYTES) {
            return None;
        }

        let mut model = Model::new(present, log.past.now);
        for edit in edits {
            let write = reversal(log, model.view(), edit.old.as_ref(), edit.object());
            let writes = write.into_iter().chain(self.scale_back(model.view(), edit)).collect();
            model.write("", "", writes);
        }
        model.admission = self.refusing(model.view());
        if let Some(workload) = &self.workload {
            if pods == Pods::Replaced {
                model.write("", "", self.replacement(model.view(), workload));
            }
            // A controller that was refused waits for its timer.
            let creators = log.owned_by(workload).filter(|it| &*it.key.resource != Pod::RESOURCE);
            for creator in creators.chain([workload]) {
                model.queue_object(creator);
            }
        }

        let mut steps = 0;
        while model.step() {
            let events = model.take_written().into_iter().flat_map(|written| written.events);
            let sizes: Vec<usize> = events.map(|event| event.object.bytes.len()).collect();
            steps += 1 + sizes.len();
            if steps > WHY_TRIAL_STEPS_MAX || !log.spend(sizes.iter().sum()) {
                log.omit(Omission::LongTrial);
                return None;
            }
        }

        // The copy runs no containers, so those that fail keep failing.
        let found = self.check.diagnose(log.on(model.view(), model.now()));
        let is_healthy = found.is_some_and(|found| match self.diagnosis.problem {
            Some(Problem::Routing | Problem::Connection) => {
                found.problem.is_none_or(Problem::is_of_container)
            }
            _ => found.problem.is_none(),
        });
        (!log.is_exhausted()).then_some(is_healthy)
    }

    /// The webhooks and policies that have refused a pod. In the copy, they refuse all that they
    /// match.
    fn refusing(&self, view: &View) -> Admission {
        let named = self.diagnosis.related.iter().filter(|(key, relation)| {
            **relation == Relation::Named && ADMISSION.contains(&&*key.resource)
        });
        let add = |all, (key, _)| store::state::substitute(&all, key, view.get_key(key).cloned());
        Admission::of(&named.fold(View::default(), add))
    }

    /// An autoscaler of the copy has no metrics, so its target gets the replicas that it had.
    fn scale_back(&self, view: &View, edit: &Edit) -> Option<Write> {
        if &*edit.key().resource != HorizontalPodAutoscaler::RESOURCE {
            return None;
        }
        let key = &self.workload.as_ref()?.key;
        let replicas = Deployment::FIELD.spec().replicas();
        let then = replicas.decode(&*self.diagnosis.log.object_at(key, edit.revision())?);
        rewrite(view.get_key(key)?, |value| replicas.set(value, then))
    }

    fn replacement(&self, view: &View, workload: &Object) -> Vec<Write> {
        let log = self.diagnosis.log.on(view, view.time());
        let Some(workload) = log.get(&workload.key) else { return Vec::new() };
        let mut waiting = log.pods_of(&workload);
        waiting.retain(|pod| node_of(pod).is_none());
        let mut writes: Vec<_> = waiting.iter().map(|pod| remove(pod)).collect();

        if ROLLING.contains(&&*workload.key.resource) {
            let annotations = Deployment::FIELD.spec().template().metadata().annotations();
            writes.extend(rewrite(&workload, |value| annotations.insert(value, "trial", "1")));
        } else if &*workload.key.resource == CronJob::RESOURCE {
            let spec =
                CronJob::FIELD.spec().job_template().spec().template().spec().decode(&workload);
            let set = |job: &mut Value| Job::FIELD.spec().template().spec().set(job, spec.clone());
            writes.extend(log.owned_by(&workload).filter_map(|job| rewrite(job, set)));
        }
        writes
    }
}

/// `None` if the object becomes too large.
fn rewrite(object: &Object, change: impl FnOnce(&mut Value)) -> Option<Write> {
    let mut value = object.value();
    change(&mut value);
    api::unstructured::bump_generation(&mut value);
    suppose_replaced(object, &value).ok().flatten()
}

//! The rule for a node.
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::finding::{Advice, ObjectState};
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::conditions;
use api::kinds::conditions::is_true;
use api::selector::LabelSelector;
use api::typed::TaintEffect;
use api::typed::core_v1::Node;
use api::typed::policy_v1::PodDisruptionBudget;
use model::object::Object;
use std::sync::Arc;

/// The prefix of the taints that follow from a node's conditions and from `spec.unschedulable`.
const DERIVED_TAINTS: &str = "node.kubernetes.io/";

pub(super) fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let key = &object.key;
    let value = diagnosis.log.decode(object);
    let spec = Node::new(&value).spec();
    let pods = diagnosis.log.pods_on(&key.name);

    let taints = spec.taints().iter().filter(|taint| {
        !taint.key().starts_with(DERIVED_TAINTS) && taint.effect() != TaintEffect::PreferNoSchedule
    });
    let taints: Vec<_> =
        taints.map(|taint| format!("{}:{}", taint.key(), taint.effect().as_str())).collect();
    if let Some(first) = taints.first() {
        diagnosis.advise(Advice::RemoveTaint { node: key.clone(), taint: first.clone() });
        diagnosis.report(key, Problem::Cordon, ObjectState::Tainted(taints));
    }
    if spec.unschedulable() {
        diagnosis.report(key, Problem::Cordon, ObjectState::Cordoned { pods: pods.len() });
        state_budgets(diagnosis, &pods);
        diagnosis.advise(Advice::Uncordon(key.clone()));
    }

    if conditions::report(diagnosis, object, Problem::Node) {
        let mut conditions = Node::new(&value).status().conditions().iter();
        // An agent that is down leaves the status Unknown.
        let is_explained = conditions.any(|condition| {
            condition.reason() == "AgentNotReady"
                || (condition.r#type() == "NetworkUnavailable" && condition.status().is_true())
        });
        let is_recording = diagnosis.log.is_recording();
        diagnosis.advise(if is_explained && !is_recording {
            Advice::FollowNodeReport(key.clone())
        } else if is_true(&value, "Ready") {
            Advice::FreeNodeResource(key.clone())
        } else if is_recording {
            Advice::StartKubelet(key.clone())
        } else {
            Advice::StartAgent(key.clone())
        });
    }
    if diagnosis.problem.is_none() {
        diagnosis.state(key, ObjectState::NodeReady { pods: pods.len() });
    }
    Vec::new()
}

/// Names the first disruption budget that stops a drain.
fn state_budgets(diagnosis: &mut Diagnosis<'_>, pods: &[Arc<Object>]) {
    let log = diagnosis.log;
    for pod in pods {
        for object in log.list(PodDisruptionBudget::RESOURCE, Some(&pod.key.namespace)) {
            let value = log.decode(object);
            let budget = PodDisruptionBudget::new(&value);
            let selector = budget.spec().selector().present();
            let selector = selector.and_then(|selector| LabelSelector::of(selector.json()).ok());
            if budget.status().disruptions_allowed().unwrap_or(0) == 0
                && selector.is_some_and(|selector| selector.matches(&pod.facet))
            {
                return diagnosis
                    .state(&object.key, ObjectState::AllowsNoEviction(pod.key.clone()));
            }
        }
    }
}

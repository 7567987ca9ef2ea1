//! The rule for a node.
use crate::why::answer::Repair;
use crate::why::diagnosis::Diagnosis;
use crate::why::problem::Problem;
use crate::why::rules::conditions;
use crate::why::text::{command, count, enumerate};
use api::format::shell::Command;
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
    let value = diagnosis.inquiry.decode(object);
    let spec = Node::new(&value).spec();
    let pods = diagnosis.inquiry.pods_on(&key.name);

    let taints = spec.taints().iter().filter(|taint| {
        !taint.key().starts_with(DERIVED_TAINTS) && taint.effect() != TaintEffect::PreferNoSchedule
    });
    let taints: Vec<_> =
        taints.map(|taint| format!("{}:{}", taint.key(), taint.effect().as_str())).collect();
    if let Some(first) = taints.first() {
        let text = format!("takes only pods that tolerate {}", enumerate(&taints));
        diagnosis.report(key, Problem::Cordon, text);
        let command = Command::new("kubectl taint node").word(&key.name).word(format!("{first}-"));
        let text = "To remove the taint";
        diagnosis.advice = Some(Repair::advice(text, vec![command.into()]));
    }
    if spec.unschedulable() {
        let text = format!("is cordoned, and still has {}", count(pods.len(), "pod"));
        diagnosis.report(key, Problem::Cordon, text);
        state_budgets(diagnosis, &pods);
        diagnosis.advise("To let it take pods again", "kubectl uncordon", key, &[]);
    }

    if conditions::report(diagnosis, object, Problem::Node) {
        let mut conditions = Node::new(&value).status().conditions().iter();
        // An agent that is down leaves the status Unknown.
        let is_explained = conditions.any(|condition| {
            condition.reason() == "AgentNotReady"
                || (condition.r#type() == "NetworkUnavailable" && condition.status().is_true())
        });
        diagnosis.advice = Some(if is_explained && !diagnosis.inquiry.is_recording() {
            let text = "Remove the cause that the node names, on its machine. To see its report";
            let commands = vec![command("kubectl describe node", "", &key.name, &[])];
            Repair::advice(text, commands)
        } else if is_true(&value, "Ready") {
            let commands = vec![command("kubectl describe node", "", &key.name, &[])];
            Repair::advice("Free that resource on the machine. To see its pods", commands)
        } else if diagnosis.inquiry.is_recording() {
            // Each distribution has its own name for the kubelet's service.
            let text = format!("Start the kubelet of {} again. To see its last report", key.name);
            Repair::advice(text, vec![command("kubectl describe node", "", &key.name, &[])])
        } else {
            let text =
                format!("Start the agent on the machine of {}. If systemd runs it", key.name);
            Repair::advice(text, vec!["systemctl restart rutter-node".into()])
        });
    }
    if diagnosis.problem.is_none() {
        diagnosis.state(key, format!("is ready, and has {}", count(pods.len(), "pod")));
    }
    Vec::new()
}

/// Names the first disruption budget that stops a drain.
fn state_budgets(diagnosis: &mut Diagnosis<'_>, pods: &[Arc<Object>]) {
    let inquiry = diagnosis.inquiry;
    for pod in pods {
        for object in inquiry.list(PodDisruptionBudget::RESOURCE, Some(&pod.key.namespace)) {
            let value = inquiry.decode(object);
            let budget = PodDisruptionBudget::new(&value);
            let selector = budget.spec().selector().present();
            let selector = selector.and_then(|selector| LabelSelector::of(selector.json()).ok());
            if budget.status().disruptions_allowed().unwrap_or(0) == 0
                && selector.is_some_and(|selector| selector.matches(&pod.facet))
            {
                let namespace = &pod.key.namespace;
                let pod = inquiry.name(&pod.key);
                let text = format!("in {namespace} allows no eviction of {pod}");
                return diagnosis.state(&object.key, text);
            }
        }
    }
}

//! The scheduler deletes a pod only for a pending pod of higher priority that may preempt and is
//! nominated to the same node. It spares a pod whose disruption budget is used up if an equally
//! large pod without a budget can go instead (upstream: DefaultPreemption).
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, Onset};
use crate::evidence::scheduling::{node_of, pod_changes, victims};
use api::selector::LabelSelector;
use model::object::Object;
use model::watch_event::EventType;
use store::view::View;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for command in &evidence.commands {
        for event in victims(command) {
            let victim = &*event.object;
            let violation = |what: String| Counterexample {
                onset: Onset::Revision(event.revision),
                text: format!("{} is preempted at revision {} {what}", victim.key, event.revision),
            };
            if !pending_pods(command).any(|pod| may_preempt(pod, victim)) {
                return Err(violation("without a nominated pod that may preempt it".into()));
            }
            if event.event_type != EventType::Deleted && !is_disruption_target(victim) {
                return Err(violation("without the condition DisruptionTarget".into()));
            }
            if let Some(spared) = better_victim(command, victim) {
                return Err(violation(format!(
                    "against its budget, although {} has no budget",
                    spared.key
                )));
            }
        }
    }
    Ok(())
}

/// Returns the pending pods of the decision's view, as the command leaves them.
fn pending_pods(command: &AppliedCommand) -> impl Iterator<Item = &Object> {
    command.read.list("pods", None).filter(|pod| node_of(pod).is_empty()).map(|pod| {
        pod_changes(command)
            .find(|event| event.object.uid == pod.uid)
            .map_or(&**pod, |event| &*event.object)
    })
}

fn priority(pod: &Object) -> i64 {
    pod.value()["spec"]["priority"].as_i64().unwrap_or(0)
}

fn may_preempt(pod: &Object, victim: &Object) -> bool {
    let value = pod.value();
    value["status"]["nominatedNodeName"] == node_of(victim)
        && value["spec"]["preemptionPolicy"] != "Never"
        && priority(pod) > priority(victim)
}

fn is_disruption_target(pod: &Object) -> bool {
    let value = pod.value();
    let mut conditions = value["status"]["conditions"].as_array().into_iter().flatten();
    conditions
        .any(|one| one["type"] == "DisruptionTarget" && one["reason"] == "PreemptionByScheduler")
}

/// Returns how many disruptions the pod's budgets allow, or `None` if no budget selects it.
fn disruptions_allowed(view: &View, pod: &Object) -> Option<u64> {
    view.list("poddisruptionbudgets.policy", Some(&pod.key.namespace))
        .map(|budget| budget.value())
        .filter(|budget| {
            LabelSelector::of(&budget["spec"]["selector"])
                .is_ok_and(|labels| labels.matches(&pod.facet))
        })
        .map(|budget| budget["status"]["disruptionsAllowed"].as_u64().unwrap_or(0))
        .min()
}

/// Returns a running pod on the victim's node that the scheduler should have preempted first.
fn better_victim<'a>(command: &'a AppliedCommand, victim: &Object) -> Option<&'a Object> {
    if disruptions_allowed(&command.read, victim) != Some(0) {
        return None;
    }
    command.read.list("pods", None).map(|pod| &**pod).find(|pod| {
        node_of(pod) == node_of(victim)
            && pod.facet.field("status.phase") == Some("Running")
            && pod.facet.deleting.is_none()
            && ["cpu", "memory"]
                .iter()
                .all(|name| pod.facet.amount(name) >= victim.facet.amount(name))
            && disruptions_allowed(&command.read, pod).is_none()
            && victims(command).all(|event| event.object.uid != pod.uid)
            && pending_pods(command)
                .filter(|pending| may_preempt(pending, victim))
                .all(|pending| may_preempt(pending, pod))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};
    use serde_json::{Value, json};

    /// Checks a preemption of `victim`, after `change` has edited the preemptor and the victim that
    /// it writes.
    fn preempt(
        builder: LogBuilder,
        change: fn(&mut Value, &mut Value),
    ) -> Result<(), Counterexample> {
        let mut strong = pod("strong", "", 500);
        let mut victim = pod("victim", "n1", 500);
        strong["spec"]["priority"] = 5.into();
        victim["metadata"]["labels"] = json!({"app": "a"});
        let builder = builder.put("a", "pods", strong.clone()).put("a", "pods", victim.clone());
        strong["status"]["nominatedNodeName"] = "n1".into();
        victim["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        victim["status"]["conditions"] =
            json!([{"type": "DisruptionTarget", "reason": "PreemptionByScheduler"}]);
        change(&mut strong, &mut victim);
        check(
            &builder.put_all(scheduler::NAME, 0, vec![("pods", strong), ("pods", victim)]).build(),
        )
    }

    #[test]
    fn violations_are_found() {
        let fails = |change, text| {
            preempt(LogBuilder::default(), change)
                .is_err_and(|found| found.text_at_revision(4).contains(text))
        };
        assert_eq!(preempt(LogBuilder::default(), |_, _| ()), Ok(()));
        assert!(fails(|_, victim| victim["spec"]["priority"] = 5.into(), "nominated"));
        assert!(fails(
            |strong, _| strong["spec"]["preemptionPolicy"] = "Never".into(),
            "nominated"
        ));
        assert!(fails(
            |strong, _| strong["status"]["nominatedNodeName"] = "n2".into(),
            "nominated"
        ));
        assert!(fails(|_, victim| victim["status"]["conditions"] = json!([]), "DisruptionTarget"));
    }

    #[test]
    fn a_budget_is_broken_only_without_another_victim() {
        let beside = |millis| {
            let budget = json!({
                "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
                "metadata": {"namespace": "d", "name": "b"},
                "spec": {"selector": {"matchLabels": {"app": "a"}}},
            });
            let mut other = pod("other", "n1", millis);
            other["status"]["phase"] = "Running".into();
            let builder = LogBuilder::default()
                .put("a", "poddisruptionbudgets.policy", budget)
                .put("a", "pods", other);
            preempt(builder, |_, _| ())
        };
        assert_eq!(beside(100), Ok(()));
        assert!(
            beside(500)
                .is_err_and(|found| found.text_at_revision(6).contains("against its budget"))
        );
    }
}

//! Evaluates `spec.podFailurePolicy` (KEP-3329). The first matching rule gives the action for a
//! failed pod.
use super::pods::JobPod;
use api::typed::batch_v1::{Job, PodFailurePolicyOnExitCodesRequirement, PodFailurePolicyRule};
use api::typed::core_v1::{ContainerStatus, Pod, PodCondition};
use model::object::Object;

/// The condition reason of a Job that a `FailJob` rule failed.
pub(super) const REASON: &str = "PodFailurePolicy";

/// What the failure of a pod means for its Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FailureAction {
    /// The failure counts towards the backoff limits. This is the default.
    Count,
    /// The failure is not counted.
    Ignore,
    /// The pod's index fails without further retries.
    FailIndex,
    /// The Job fails with this message.
    FailJob(String),
}

/// Returns the action for a failed pod.
pub(super) fn action_for(job: Job<'_>, pod: &Object) -> FailureAction {
    let rules = job.spec().pod_failure_policy().rules();
    if rules.is_empty() {
        return FailureAction::Count;
    }
    let value = pod.value();
    let pod_name = format!("{}/{}", pod.key.namespace, pod.key.name);
    let mut actions = rules.iter().enumerate().filter_map(|(index, rule)| {
        let message = matched(rule, Pod::new(&value), &pod_name)?;
        match rule.action() {
            "FailJob" => Some(FailureAction::FailJob(format!(
                "{message} matching FailJob rule at index {index}"
            ))),
            "FailIndex" => Some(FailureAction::FailIndex),
            "Ignore" => Some(FailureAction::Ignore),
            "Count" => Some(FailureAction::Count),
            _ => None,
        }
    });
    actions.next().unwrap_or(FailureAction::Count)
}

/// Returns the Job's failure message if a failed pod matches a `FailJob` rule.
pub(super) fn job_failure(job: Job<'_>, pods: &[JobPod], only_failed: bool) -> Option<String> {
    if job.spec().pod_failure_policy().rules().is_empty() {
        return None;
    }
    pods.iter().filter(|job_pod| job_pod.failed(only_failed)).find_map(|job_pod| {
        match action_for(job, &job_pod.pod.object) {
            FailureAction::FailJob(message) => Some(message),
            _ => None,
        }
    })
}

/// Returns Kubernetes' description of the match, or `None` if the rule does not match.
fn matched(rule: PodFailurePolicyRule<'_>, pod: Pod<'_>, pod_name: &str) -> Option<String> {
    if let Some(codes) = rule.on_exit_codes().present() {
        let mut statuses =
            pod.status().container_statuses().iter().chain(pod.status().init_container_statuses());
        let (name, code) = statuses.find_map(|status| matching_exit(codes, status))?;
        return Some(format!("Container {name} for pod {pod_name} failed with exit code {code}"));
    }

    let condition =
        pod.status().conditions().iter().find(|condition| names_condition(rule, *condition))?;
    Some(format!("Pod {pod_name} has condition {}", condition.r#type()))
}

/// Whether a pattern of the rule has the condition's type and status. The default status is `True`.
fn names_condition(rule: PodFailurePolicyRule<'_>, condition: PodCondition<'_>) -> bool {
    rule.on_pod_conditions().iter().any(|pattern| {
        let status = if pattern.status().is_empty() { "True" } else { pattern.status() };
        pattern.r#type() == condition.r#type() && status == condition.status().as_str()
    })
}

/// Returns a container's name and exit code if the code is not zero and matches `codes`.
fn matching_exit<'a>(
    codes: PodFailurePolicyOnExitCodesRequirement<'_>,
    status: ContainerStatus<'a>,
) -> Option<(&'a str, i64)> {
    let code = status.state().terminated().exit_code().filter(|code| *code != 0)?;
    let listed = codes.values().iter().any(|value| value == Some(code));
    let matches = match codes.operator() {
        "In" => listed,
        "NotIn" => !listed,
        _ => false,
    };
    // An empty name differs from a missing one: it matches no container.
    let wanted = PodFailurePolicyOnExitCodesRequirement::FIELD.container_name().json(codes.json());
    (matches && (wanted.is_null() || wanted == status.name())).then_some((status.name(), code))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Matches `rule` against a pod `p` whose container `c` exited with 3 and whose init container
    /// `i` exited with 7.
    fn match_message(rule: Value) -> Option<String> {
        let ended = |name: &str, code: i64| {
            json!({
                "name": name,
                "state": {"terminated": {"exitCode": code}},
            })
        };
        let pod = json!({
            "status": {
                "containerStatuses": [
                    ended("fine", 0),
                    {"name": "runs", "state": {"running": {}}},
                    ended("c", 3),
                ],
                "initContainerStatuses": [ended("i", 7)],
                "conditions": [
                    {"type": "Ready", "status": "False"},
                    {"type": "DisruptionTarget", "status": "True"},
                ],
            }
        });
        matched(PodFailurePolicyRule::new(&rule), Pod::new(&pod), "ns/p")
    }

    #[test]
    fn rules_match_exit_codes_of_all_containers_and_conditions() {
        let codes = |operator: &str, values: Value, container: Option<&str>| {
            let mut codes = json!({"operator": operator, "values": values});
            if let Some(container) = container {
                codes["containerName"] = container.into();
            }
            json!({"onExitCodes": codes})
        };
        let condition = |kind: &str, status: &str| {
            json!({
                "onPodConditions": [{"type": kind, "status": status}]
            })
        };
        let main = Some("Container c for pod ns/p failed with exit code 3");
        let init = Some("Container i for pod ns/p failed with exit code 7");
        for (rule, want) in [
            (codes("In", json!([1, 3]), None), main),
            (codes("In", json!([1, 3]), Some("c")), main),
            (codes("In", json!([1, 3]), Some("fine")), None),
            (codes("In", json!([7]), None), init),
            (codes("In", json!([0, 1]), None), None),
            (codes("NotIn", json!([1, 3]), None), init),
            (codes("NotIn", json!([3, 7]), None), None),
            (codes("NotIn", json!([1]), Some("fine")), None),
            (codes("Over", json!([1]), None), None),
            (
                condition("DisruptionTarget", "True"),
                Some("Pod ns/p has condition DisruptionTarget"),
            ),
            (condition("DisruptionTarget", ""), Some("Pod ns/p has condition DisruptionTarget")),
            (condition("Ready", "False"), Some("Pod ns/p has condition Ready")),
            (condition("Ready", "True"), None),
            (json!({}), None),
        ] {
            assert_eq!(match_message(rule.clone()).as_deref(), want, "{rule}");
        }
    }
}

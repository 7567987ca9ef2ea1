//! The sentences about the state of an object.
use crate::limits::{WHY_SENTENCE_BYTES_MAX, WHY_SUMMARY_BYTES_MAX};
use crate::why::answer::Finding;
use crate::why::gather::finding::{
    Binder, ContainerEnd, Fight, ObjectFinding, ObjectState, RolloutHold,
};
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::overview::ProblemGroup;
use crate::why::render::words::{
    condense, count, duration, enumerate, names, namespace_of, shorten,
};
use api::typed::core_v1::Node;
use model::object::key::Key;

pub(crate) fn of(log: LogReader<'_>, finding: &ObjectFinding) -> Finding {
    let predicate = predicate(log, finding);
    let predicate = shorten(predicate.trim_end_matches(['.', ' ', '\n']), WHY_SENTENCE_BYTES_MAX);
    about(log, &finding.key, format!("{} {predicate}.", log.name(&finding.key)))
}

pub(super) fn of_group(log: LogReader<'_>, group: &ProblemGroup) -> Finding {
    let text = format!("{}.{}", clause(log, group.symptom.as_ref()), extent(group));
    Finding { similar: group.similar, ..about(log, &group.object.key, text) }
}

/// A finding without its full stop.
pub(super) fn clause(log: LogReader<'_>, finding: Option<&ObjectFinding>) -> String {
    let text = finding.map(|finding| of(log, finding).text).unwrap_or_default();
    // The reason of a refusal is at the end of its message.
    shorten(text.trim_end_matches('.'), 2 * WHY_SUMMARY_BYTES_MAX)
}

/// A sentence with the number of the other objects, after a space. It is empty for one object.
pub(super) fn extent(group: &ProblemGroup) -> String {
    let is_node = &*group.object.key.resource == Node::RESOURCE;
    let noun = if is_node { "more node" } else { "more object" };
    match group.similar {
        0 => String::new(),
        more => format!(" The same symptom affects {}.", count(more, noun)),
    }
}

/// Such as `was set back 3 times: ann (kubectl), bob (helm)`.
pub(super) fn fight(fight: &Fight) -> String {
    let authors = fight.authors.iter().map(|author| format!("{author} ({})", author.program));
    format!("was set back {} times: {}", fight.times, enumerate(authors))
}

fn about(log: LogReader<'_>, key: &Key, text: String) -> Finding {
    Finding { object: log.name(key), namespace: namespace_of(key), text, similar: 0 }
}

/// A message of the cluster as the end of a sentence.
fn details(message: &str) -> String {
    if message.is_empty() { String::new() } else { format!(": {}", condense(message)) }
}

/// Completes a sentence after the object's name.
#[expect(clippy::too_many_lines, reason = "it is a table with one sentence for each state")]
fn predicate(log: LogReader<'_>, ObjectFinding { key, state }: &ObjectFinding) -> String {
    use ObjectState as S;
    let name = |key| log.name(key);
    let all = |keys: &[Key]| names(log, keys);
    match state {
        S::Missing => "does not exist".into(),
        S::Deleted => "no longer exists".into(),
        S::Unremarkable => "exists, and no condition reports a problem".into(),
        S::BadCondition { name, status, message } => {
            format!("has {name}={status}{}", details(message))
        }
        S::Measured(predicate) => predicate.clone(),
        S::Fought(over) => {
            format!("has writers that fight over {}, which {}", over.path, fight(over))
        }

        S::Terminating(age) => format!("has been terminating for {}", duration(*age)),
        S::UsedBy(pods) => format!("is still used by {}", all(pods)),
        S::WaitsFor(objects) => format!("waits for {}", all(objects)),
        S::Finalizers(names) => format!("is blocked by the finalizer {}", enumerate(names)),
        S::GotFinalizer { name, user, revision, last_write } => {
            let last = last_write.map(|age| format!(", which last wrote {} ago", duration(age)));
            format!("got {name} from {user} (revision {revision}){}", last.unwrap_or_default())
        }

        S::Completed => "has completed".into(),
        S::NeedsLabels(labels) => format!("needs a node with the labels {}", enumerate(labels)),
        S::Unscheduled { age, message } => {
            format!("has waited {} for a node{}", duration(*age), details(message))
        }
        S::Gated(gates) => format!("has the scheduling gate {}", enumerate(gates)),
        S::IgnoredByScheduler(scheduler) => format!("has no answer from its scheduler {scheduler}"),
        S::BoundBy { binder, profile, revision } => {
            format!("{} (revision {revision})", bind(binder, profile))
        }
        S::OnLostNode(Some(node)) => format!("is on node {node}, which is not ready"),
        S::OnLostNode(None) => "is on a node that is not ready".into(),
        S::ReadyOn(node) => format!("is ready on node {node}"),
        S::PlainProcessOn(node) => format!(
            "is a plain process of node {node}, so it has no mounts, no ports of its own and no \
             cluster IPs"
        ),
        S::Terminated { reason, message } => {
            format!("was terminated ({reason}){}", details(message))
        }
        S::CannotStart { container, reason, message } => {
            format!("cannot start container {container} ({reason}){}", details(message))
        }
        S::ContainerFails { container, restarts: 0, end } => {
            format!("fails: container {container} {}", ending(end))
        }
        S::ContainerFails { container, restarts, end } => {
            format!(
                "has restarted {}: container {container} {}",
                count(restarts, "time"),
                ending(end)
            )
        }
        S::ContainerUnready { container, is_init: true, message } => {
            format!("waits for its init container {container}{}", details(message))
        }
        S::ContainerUnready { container, message, .. } => {
            format!("runs, but container {container} is not ready{}", details(message))
        }
        S::NotStarted { node, age, message } => {
            format!("has not started on node {node} after {}{}", duration(*age), details(message))
        }
        S::NotReady | S::LostAmong(1) => "is not ready".into(),
        S::PrintsErrors { container, count: errors, are_new, age } => format!(
            "is ready, but container {container} has printed {} in the last {}",
            count(errors, if *are_new { "new error" } else { "error" }),
            duration(*age),
        ),
        S::RefusesRequests { container, age } => format!(
            "is ready, but container {container} has answered most requests with a status from 400 \
             to 499 in the last {}",
            duration(*age),
        ),

        S::NoTolerableNode => "has no node that matches and is tolerated".into(),
        S::ScaledToZero => "is scaled to 0 pods".into(),
        S::Replicas { ready, wanted, old, hold } => replicas(*ready, *wanted, *old, *hold),
        S::CannotCreatePod(message) => format!("cannot create a pod{}", details(message)),
        S::LostSeveralPods => "has lost several pods in this way".into(),
        S::Suspended => "is suspended".into(),
        S::JobComplete => "is complete".into(),
        S::JobFailed(message) => format!("has failed{}", details(message)),
        S::JobRuns { active, failed } => {
            format!("runs {}, and {failed} failed", count(active, "pod"))
        }
        S::Schedule { schedule, last_job: None } => {
            format!("has the schedule {schedule:?}, and has no Job yet")
        }
        S::Schedule { schedule, last_job: Some(age) } => {
            format!(
                "has the schedule {schedule:?}, and created its last Job {} ago",
                duration(*age)
            )
        }
        S::SkipsRuns { job, age } => {
            format!("skips its runs, since {} has not ended after {}", name(job), duration(*age))
        }
        S::Needs(service) if service.namespace == key.namespace => {
            format!("needs {}", name(service))
        }
        S::Needs(service) => format!("needs {} in {}", name(service), service.namespace),
        S::LookupRefused { policies } => {
            format!("may not ask the name server: no rule of {} allows UDP port 53", all(policies))
        }
        S::ConnectionRefused { backend, port, policies } => {
            format!(
                "may not connect to {} on port {port}, because of {}",
                name(backend),
                all(policies)
            )
        }

        S::Tainted(taints) => format!("takes only pods that tolerate {}", enumerate(taints)),
        S::Cordoned { pods } => format!("is cordoned, and still has {}", count(pods, "pod")),
        S::NodeReady { pods } => format!("is ready, and has {}", count(pods, "pod")),
        S::LostAmong(nodes) => format!("is one of {nodes} nodes that are not ready"),
        S::AllowsNoEviction(pod) => {
            format!("in {} allows no eviction of {}", pod.namespace, name(pod))
        }

        S::BoundTo(volume) => format!("is bound to {}", name(volume)),
        S::AwaitsConsumer => "gets its volume when a pod that uses it has a node".into(),
        S::LostVolume(message) => format!("has lost its volume{}", details(message)),
        S::NoStorageClass => "has no storage class, and no free volume matches it".into(),
        S::AwaitsVolume { age, message } => {
            format!("has waited {} for a volume{}", duration(*age), details(message))
        }

        S::NoNameServer => "has no ready pod, and the part dns is off".into(),
        S::Alias(host) => format!("is another name for {host}"),
        S::Selects(pods) => format!("selects {}", count(pods, "ready pod")),
        S::NoExternalAddress(message) => format!("has no external address{}", details(message)),
        S::NoPodWith(labels) => {
            format!("has no endpoints: no pod has the labels {}", enumerate(labels))
        }
        S::NoReadyPodWith(labels) => {
            format!("has no endpoints: no pod with the labels {} is ready", enumerate(labels))
        }
        S::ManualEndpoints(0) => "has neither a selector nor endpoints".into(),
        S::ManualEndpoints(endpoints) => {
            format!("has no selector, and {}", count(endpoints, "endpoint"))
        }
        S::DividesAmong(workloads) => format!("divides its requests among {}", all(workloads)),
        S::NoPort(port) => format!("has no port {port}"),
        S::UnknownPortName { name: port, pod } => {
            format!("sends to the port named {port}, which {} does not have", name(pod))
        }
        S::UndeclaredPort { number, pod, declared } => {
            let declared = enumerate(declared.iter().map(i64::to_string));
            format!("sends to port {number}, but {} declares only {declared}", name(pod))
        }
        S::RoutesTo(services) => format!("sends requests to the Service {}", enumerate(services)),
        S::AdmitsNothing(pod) => format!("admits no connection to {}", name(pod)),
        S::ClosesPort { pod, port } => {
            format!("isolates {}, and no ingress rule admits the target port {port}", name(pod))
        }
        S::AdmitsSome(pod) => format!("admits only some connections to {}", name(pod)),
    }
}

fn bind(binder: &Binder, profile: &str) -> String {
    match binder {
        Binder::BuiltIn => {
            format!("was bound by the built-in scheduler, with the profile {profile}")
        }
        Binder::Creator(author) => format!("was created with spec.nodeName by {author}"),
        Binder::Other(author) => format!("has the scheduler {profile}, and was bound by {author}"),
    }
}

fn ending(end: &ContainerEnd) -> String {
    match end {
        ContainerEnd::OutOfMemory { limit, after } => {
            let limit = limit.as_ref().map(|limit| format!(" at its limit of {limit}"));
            let after = after.map(|after| format!(", after {}", duration(after)));
            format!("runs out of memory{}{}", limit.unwrap_or_default(), after.unwrap_or_default())
        }
        ContainerEnd::Probe(message) => format!("is stopped by its probe{}", details(message)),
        ContainerEnd::Exit { code, message } => format!("exits with {code}{}", details(message)),
    }
}

fn replicas(ready: i64, wanted: i64, old: Option<usize>, hold: Option<RolloutHold>) -> String {
    let counts = match old {
        None => format!("has {ready} of {} ready", count(wanted, "pod")),
        Some(old) => format!(
            "is in a rollout, with {ready} of {} ready and {}",
            count(wanted, "new pod"),
            count(old, "old one")
        ),
    };
    match hold {
        None => counts,
        Some(RolloutHold::Paused) => counts + ", and its rollout is paused",
        Some(RolloutHold::NotBegun) => counts + ", but its rollout has not begun",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_and_ends_read_as_sentences() {
        assert_eq!(replicas(0, 1, None, None), "has 0 of 1 pod ready");
        assert_eq!(
            replicas(1, 3, Some(2), Some(RolloutHold::Paused)),
            "is in a rollout, with 1 of 3 new pods ready and 2 old ones, and its rollout is paused"
        );
        assert_eq!(ending(&ContainerEnd::Exit { code: 2, message: String::new() }), "exits with 2");
        let end = ContainerEnd::OutOfMemory { limit: Some("32Mi".into()), after: None };
        assert_eq!(ending(&end), "runs out of memory at its limit of 32Mi");
    }
}

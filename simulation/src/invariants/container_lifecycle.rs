//! An agent runs the pods of the workload `containers` as their specs say.
//!
//! - In each sandbox, a container starts only after the init containers before it have succeeded,
//!   and the sidecars before it have started.
//! - A container runs again only if its restart policy says so, and after its back-off.
//! - A pod has a final phase only when no container runs. It succeeds only if all main containers
//!   have, and it does not fail while its policy restarts them.
//! - A pod is not ready while a probe of its startup or readiness has never passed.
use crate::adapters::machine::ContainerRun;
use crate::adapters::runtime::CLOSED_PORT;
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::workloads::containers::NAMESPACE;
use crate::world::clock::Nanos;
use api::kinds::conditions::is_true;
use api::unstructured::{items, text};
use model::watch_event::EventType;
use serde_json::Value;

/// The second restart waits for ten seconds. Half of that allows for the errors of clocks.
const BACKOFF_MIN: Nanos = 5_000_000_000;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut results = Vec::new();
    for event in &evidence.members.reference.events {
        let key = &event.object.key;
        if &*key.resource != "pods" || &*key.namespace != NAMESPACE {
            continue;
        }
        let pod = event.object.value();
        let uid = event.object.uid.to_string();
        // A machine records its runs in the order of their starts.
        let runs: Vec<&ContainerRun> = evidence.lives.iter().filter(|run| run.uid == uid).collect();
        let status = check_status(&pod, &runs).map_err(|error| format!("{key} {error}"));
        results.push(status.at_revision(event.revision));
        if event.event_type != EventType::Added {
            continue;
        }

        for (position, run) in runs.iter().enumerate() {
            let mut earlier = runs[..position].to_vec();
            earlier.retain(|other| other.sandbox == run.sandbox);
            let result = check_order(&pod, run, &earlier)
                .and_then(|()| check_restart(evidence, &pod, run, &earlier))
                .map_err(|error| format!("container {} of {key} {error}", run.container));
            results.push(result.at_time(run.from));
        }
    }
    earliest(&evidence.members, results)
}

fn check_order(pod: &Value, run: &ContainerRun, earlier: &[&ContainerRun]) -> Result<(), String> {
    let inits = items(pod, "/spec/initContainers").iter();
    for init in inits.take_while(|init| init["name"] != run.container) {
        let is_done = |other: &&ContainerRun| {
            let has_succeeded = other.exit_code == Some(0) && other.to <= Some(run.from);
            init["name"] == other.container && (has_succeeded || init["restartPolicy"] == "Always")
        };
        if !earlier.iter().any(is_done) {
            return Err(format!("has not waited for {}", init["name"]));
        }
    }
    Ok(())
}

/// Checks the restart of a container that is meant to end. The others always restart, and do so at
/// once for a new image.
fn check_restart(
    evidence: &Evidence,
    pod: &Value,
    run: &ContainerRun,
    earlier: &[&ContainerRun],
) -> Result<(), String> {
    let mut all = items(pod, "/spec/initContainers").iter().chain(items(pod, "/spec/containers"));
    if all.any(|spec| spec["name"] == run.container && spec["command"][0] == "run") {
        return Ok(());
    }
    let mut own = earlier.iter().filter(|other| other.container == run.container);
    let Some(previous) = own.next_back() else { return Ok(()) };
    if previous.exit_code == Some(0) || pod["spec"]["restartPolicy"] == "Never" {
        return Err("runs again against its restart policy".into());
    }
    let is_soon = previous.to.is_some_and(|end| run.from < end + BACKOFF_MIN);
    if is_soon && own.next().is_some() && !evidence.clocks_were_wrong {
        return Err("runs again without a back-off".into());
    }
    Ok(())
}

fn check_status(pod: &Value, runs: &[&ContainerRun]) -> Result<(), String> {
    let phase = text(pod, "/status/phase");
    for container in items(pod, "/spec/containers") {
        let name = text(container, "/name");
        let never_passes = |probe: &str| container[probe]["tcpSocket"]["port"] == CLOSED_PORT;
        if is_true(pod, "Ready") && (never_passes("startupProbe") || never_passes("readinessProbe"))
        {
            return Err(format!("is ready, although a probe of {name} has never passed"));
        }
        // After a recovery, the evidence lacks all runs of some pods.
        let has_succeeded =
            runs.iter().any(|run| run.container == name && run.exit_code == Some(0));
        if phase == "Succeeded" && !has_succeeded && !runs.is_empty() {
            return Err(format!("has succeeded, although {name} has not"));
        }
    }

    // A node that ends a pod gives a reason.
    let status = &pod["status"];
    if !status["reason"].is_null() || !pod["metadata"]["deletionTimestamp"].is_null() {
        return Ok(());
    }
    if phase == "Failed" && pod["spec"]["restartPolicy"] != "Never" {
        return Err(format!("has failed, although its containers must restart: {status}"));
    }
    let mut all =
        items(status, "/initContainerStatuses").iter().chain(items(status, "/containerStatuses"));
    let is_running = all.any(|container| container["state"]["running"].is_object());
    if is_running && matches!(phase, "Succeeded" | "Failed") {
        return Err(format!("has ended while a container runs: {status}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, named, uid};
    use serde_json::json;

    /// Checks a pod in this phase whose containers have run in a row, with these exit codes.
    fn error(phase: &str, exits: &[(&str, i32)]) -> Option<String> {
        let spec = json!({"initContainers": [{"name": "init"}], "containers": [{"name": "main"}]});
        let pod = named(NAMESPACE, "p", json!({"spec": spec, "status": {"phase": phase}}));
        let mut evidence = LogBuilder::default().put("a", "pods", pod).build();
        let uid = uid(&evidence, "pods", NAMESPACE, "p");
        for (from, (name, code)) in (0..).zip(exits) {
            evidence.lives.push(ContainerRun {
                uid: uid.clone(),
                container: (*name).into(),
                from,
                to: Some(from + 1),
                exit_code: Some(*code),
                ..ContainerRun::default()
            });
        }
        check(&evidence).err().map(|found| found.text)
    }

    #[test]
    fn violations_are_found() {
        assert_eq!(error("Succeeded", &[("init", 1), ("init", 0), ("main", 0)]), None);
        for (found, expected) in [
            (error("Running", &[("init", 1), ("main", 0)]), "has not waited"),
            (error("Pending", &[("init", 0); 2]), "against its restart policy"),
            (error("Pending", &[("init", 1); 3]), "without a back-off"),
            (error("Succeeded", &[("init", 0), ("main", 1)]), "although main has not"),
            (error("Failed", &[("init", 1)]), "must restart"),
        ] {
            assert!(found.is_some_and(|text| text.contains(expected)), "{expected}");
        }
    }
}

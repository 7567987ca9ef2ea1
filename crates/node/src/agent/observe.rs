//! What the runtime shows of a pod, as the plan's second argument. Pure.
use crate::pod::observed::{ContainerRun, Exit, Observed, Sandbox, State};
use crate::runtime::{ContainerView, SandboxView, User};
use api::injected_bugs::{Bug, injected};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Brings `seen` up to what the runtime shows; `host_ip` stands in for pods without an address of their own.
pub(crate) fn fold(seen: &mut Observed, views: &[SandboxView], host_ip: Option<&str>) {
    seen.sandbox = views.iter().max_by_key(|view| view.attempt).map(|view| Sandbox {
        id: view.id.clone(),
        attempt: view.attempt,
        ready: view.ready,
        ips: match host_ip {
            Some(ip) if view.ready && view.ips.is_empty() => vec![ip.to_owned()],
            _ => view.ips.clone(),
        },
        created: view.created,
    });
    let newest = seen.sandbox.as_ref().map(|sandbox| sandbox.id.as_str());
    let empty = views.iter().filter(|view| view.containers.is_empty() && Some(view.id.as_str()) != newest);
    seen.empty_sandboxes = empty.map(|view| view.id.clone()).collect();
    let mut containers: BTreeMap<String, Vec<ContainerRun>> = BTreeMap::new();
    for view in views {
        for container in &view.containers {
            containers.entry(container.name.clone()).or_default().push(attempt(&view.id, container));
        }
    }
    containers.values_mut().for_each(|attempts| attempts.sort_by_key(|attempt| attempt.attempt));
    if injected(Bug::ForgetsTheDead) {
        let ran = |name: &str| seen.containers.get(name).and_then(|all| all.last()).is_some_and(ContainerRun::runs);
        containers.retain(|name, all| !(ran(name) && all.last().is_some_and(|last| !last.runs())));
        let kept = std::mem::take(&mut seen.containers);
        kept.into_iter().for_each(|(name, all)| _ = containers.entry(name).or_insert(all));
    }
    seen.containers = containers;
    let running: BTreeSet<String> = seen.running().map(|(_, attempt)| attempt.id.clone()).collect();
    seen.stopping.retain(|id, _| running.contains(id));
    seen.pre_stops.retain(|id, _| running.contains(id));
}

/// Takes over from the pod's status which running containers had started and were ready: an agent that begins has asked no probe
/// yet, and they stay so until one fails (kubelet, with `ChangeContainerStatusOnKubeletRestart` off).
pub(crate) fn recall(seen: &mut Observed, status: &Value) {
    let lists = ["initContainerStatuses", "containerStatuses"].map(|list| status[list].as_array());
    for container in lists.into_iter().flatten().flatten() {
        let name = container["name"].as_str().unwrap_or_default();
        let id = container["containerID"].as_str().and_then(|id| id.split_once("://")).map(|(_, id)| id);
        let Some(id) = id.filter(|id| seen.newest(name).is_some_and(|newest| newest.runs() && newest.id == *id)) else {
            continue;
        };
        if !seen.probes.contains_key(name) {
            let probes = seen.probes_mut(name, id);
            probes.startup.verdict = container["started"].as_bool().filter(|started| *started);
            probes.readiness.verdict = container["ready"].as_bool().filter(|ready| *ready);
        }
    }
}

fn attempt(sandbox: &str, view: &ContainerView) -> ContainerRun {
    let state = match (view.started, &view.end) {
        (started, Some(end)) => State::Exited(Exit {
            code: end.code,
            signal: end.signal,
            reason: end.reason.clone(),
            message: end.message.clone(),
            started: started.unwrap_or(end.finished),
            finished: end.finished,
        }),
        (Some(since), None) => State::Running { since },
        (None, None) => State::Created,
    };
    ContainerRun {
        id: view.id.clone(),
        sandbox: sandbox.into(),
        attempt: view.attempt,
        level: view.level,
        image_id: view.image_id.clone(),
        limits: view.limits,
        resources: view.resources.clone(),
        user: view.user.as_ref().map_or(Value::Null, user),
        state,
    }
}

fn user(user: &User) -> Value {
    let mut linux = json!({"uid": user.uid, "gid": user.gid});
    if !user.groups.is_empty() {
        linux["supplementalGroups"] = user.groups.clone().into();
    }
    json!({"linux": linux})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::End;

    #[test]
    fn a_container_that_was_ready_stays_so_when_its_agent_begins_anew() {
        let running = |name: &str| ContainerView {
            id: format!("{name}1"),
            name: name.into(),
            started: Some(5),
            ..ContainerView::default()
        };
        let containers = ["a", "b", "c"].map(running).into();
        let mut seen = Observed::default();
        fold(&mut seen, &[SandboxView { containers, ..SandboxView::default() }], None);
        let said = |name: &str, id: &str, ready: bool| json!({"name": name, "containerID": id, "started": true, "ready": ready});
        let said = [said("a", "rutter://a1", true), said("b", "rutter://b1", false), said("c", "rutter://c0", true)];
        recall(&mut seen, &json!({"containerStatuses": said}));
        let verdicts =
            |name: &str| seen.probes.get(name).map(|probes| (probes.startup.verdict, probes.readiness.verdict));
        assert_eq!(verdicts("a"), Some((Some(true), Some(true))));
        assert_eq!(verdicts("b"), Some((Some(true), None)));
        assert_eq!(verdicts("c"), None, "it was restarted since");
    }

    #[test]
    fn attempts_of_all_sandboxes_stand_in_order() {
        let container = |id: &str, attempt, started, end: Option<i32>| ContainerView {
            id: id.into(),
            name: "c".into(),
            attempt,
            started,
            end: end.map(|code| End { code, finished: 9, ..End::default() }),
            ..ContainerView::default()
        };
        let view = |id: &str, attempt, ready, containers| SandboxView {
            id: id.into(),
            attempt,
            ready,
            containers,
            ..SandboxView::default()
        };
        let views = [
            view("s1", 1, true, vec![container("b", 1, Some(5), None)]),
            view("s0", 0, false, vec![container("a", 0, Some(1), Some(3))]),
        ];
        let mut seen = Observed::default();
        seen.stopping.insert("a".into(), 4);
        fold(&mut seen, &views, Some("192.0.2.1"));
        assert_eq!(
            seen.sandbox.as_ref().map(|s| (s.id.as_str(), s.ips.clone())),
            Some(("s1", vec!["192.0.2.1".to_owned()]))
        );
        assert!(seen.empty_sandboxes.is_empty(), "the older sandbox still has a container");
        let ids: Vec<_> = seen.containers["c"].iter().map(|attempt| attempt.id.as_str()).collect();
        assert_eq!(ids, ["a", "b"]);
        assert!(seen.stopping.is_empty(), "what has ended is no longer being stopped");
        assert!(matches!(seen.newest("c").map(|newest| &newest.state), Some(State::Running { since: 5 })));
        fold(&mut seen, &[view("s1", 1, true, vec![]), view("s0", 0, false, vec![])], None);
        assert_eq!(seen.empty_sandboxes, ["s0"]);
    }
}

//! What the leader reports about nodes, pods and the cloud, so that alerts need only the members as
//! targets.
use crate::limits::{NAMES_SHOWN_MAX, NODE_MESSAGE_SHOWN_MAX};
use api::format::shell::Command;
use api::typed::ConditionStatus;
use api::typed::core_v1::{Event, Node, Pod};
use consensus::Member;
use model::revision::Millis;
use rt::monitor::{Metric, Monitor, Registration, Report};
use store::view::View;

const NODES: Metric = Metric::gauge("rutter_nodes", "On the leader: nodes, by whether Ready.");
const CONDITIONS: Metric =
    Metric::gauge("rutter_node_conditions", "On the leader: nodes that have a bad condition.");
const WARNINGS: Metric =
    Metric::counter("rutter_node_warnings_total", "Warning Events that agents have sent.");
const START_WAIT: Metric = Metric::gauge(
    "rutter_pod_start_wait_seconds",
    "On the leader: the age of the oldest pod that has a node and is still Pending.",
);
pub(crate) const CLOUD_ERRORS: Metric =
    Metric::counter("rutter_cloud_call_errors_total", "Calls to the cloud provider that failed.");
pub(crate) const MACHINES_MISSING: Metric = Metric::gauge(
    "rutter_cloud_machines_missing",
    "On the leader: Nodes whose machine the cloud's last list lacks.",
);

/// Nodes choose the names of conditions and reasons, so only these become labels.
const BAD_CONDITIONS: [&str; 7] = [
    "DNSUnavailable",
    "DiskPressure",
    "FirewallClosesPorts",
    "MemoryPressure",
    "NetworkPolicyUnavailable",
    "NetworkUnavailable",
    "PIDPressure",
];
const REASONS: [&str; 8] = [
    "Evicted",
    "FailedCreatePodSandBox",
    "FailedKillPod",
    "FailedMount",
    "FailedUnmount",
    "PortUnavailable",
    "StateFileNotSaved",
    "StateFileUnreadable",
];

/// Adds the reports about backups, nodes and pods to the member's monitor.
pub(crate) fn register(member: &Member) -> Registration {
    // `increase` does not see the first step of a series that did not exist at 0.
    for reason in REASONS {
        member.monitor().series(&WARNINGS, &[("reason", reason)]);
    }
    let leader = member.clone();
    member.monitor().register(move |report| {
        for metric in [NODES, CONDITIONS, START_WAIT, CLOUD_ERRORS, MACHINES_MISSING] {
            report.declare(&metric);
        }
        crate::backup::record::report(&leader.view(), leader.now(), report);
        crate::backup::volumes::report(&leader.view(), report);
        if leader.leading().is_some() {
            let view = leader.view();
            report_nodes(&view, report);
            report_runtimes(&view, report);
            report_pods(&view, leader.now(), report);
        }
    })
}

/// Counts an Event that a node has sent.
pub(crate) fn count_event(monitor: &Monitor, event: Event<'_>) {
    if event.r#type() == "Warning" {
        let reason = REASONS.into_iter().find(|reason| *reason == event.reason());
        monitor.series(&WARNINGS, &[("reason", reason.unwrap_or("other"))]).add(1);
    }
}

/// Counts the nodes by readiness and by bad condition, for the metrics and `rutter status`.
///
/// A bad condition is only a notice. A node that is not Ready is a problem, which marks the cluster
/// as degraded, unless the node is cordoned: then it may be switched off on purpose.
fn report_nodes(view: &View, report: &mut Report) {
    let mut ready = 0;
    let mut failed = Vec::new();
    let mut bad = BAD_CONDITIONS.map(|condition| (condition, Vec::new()));
    for object in view.list(Node::RESOURCE, None) {
        // This runs for every node at each report, so only the conditions are decoded.
        let conditions = Node::FIELD.status().conditions().decode(object);
        let node = serde_json::json!({"status": {"conditions": conditions}});
        let is_true = |name: &str| api::kinds::conditions::is_true(&node, name);
        for (condition, names) in &mut bad {
            if is_true(condition) {
                names.push(&*object.key.name);
            }
        }
        if is_true("Ready") {
            ready += 1;
        } else if !Node::new(&object.value()).spec().unschedulable() {
            failed.push(&*object.key.name);
        }
    }

    report.count(&NODES, &[("ready", "true")], ready);
    report.count(&NODES, &[("ready", "false")], view.count(Node::RESOURCE, None) as u64 - ready);
    for (condition, names) in bad {
        report.count(&CONDITIONS, &[("condition", condition)], names.len() as u64);
        if let Some(first) = names.first() {
            let names = first_names(&names);
            let mut notice = format!("Nodes with the condition {condition}: {names}. ");
            notice += &match reported(view, first, condition, ConditionStatus::True) {
                Some(message) => format!("On {first}, {message}"),
                None => format!("See `{}`.", Command::new("kubectl describe node").word(first)),
            };
            report.notices.push(notice);
        }
    }

    if let Some(first) = failed.first() {
        let names = first_names(&failed);
        let describe = Command::new("kubectl describe node").word(first);
        let mut remedy = format!("see `{describe}`; cordon a node that is off on purpose");
        // The agent of such a node runs, and knows the cause and the remedy.
        let explain = |name| Some((name, reported(view, name, "Ready", ConditionStatus::False)?));
        if let Some((name, message)) = failed.iter().copied().find_map(explain) {
            remedy = format!("on {name}, {message}");
        }

        // The backup may have an older CA than the nodes, which then cannot connect.
        if crate::recovery::is_from_backup(view) {
            remedy += "; if the authority was rotated after the backup from which the cluster was \
                recovered, run `rutter authority rotate`, and only then give the nodes new tokens";
        }
        report.problem("node-not-ready", format!("nodes are not Ready: {names}"), remedy);
    }
}

/// The message of a node's condition, if that has the status and a message.
fn reported(view: &View, node: &str, kind: &str, status: ConditionStatus) -> Option<String> {
    let node = view.get(Node::RESOURCE, "", node)?.value();
    let mut conditions = Node::new(&node).status().conditions().iter();
    let found = conditions.find(|found| found.r#type() == kind && found.status() == status)?;
    // A node chooses this text, and must not add lines to the output of `rutter status`.
    let message = found.message().chars().filter(|character| !character.is_control());
    let message: String = message.take(NODE_MESSAGE_SHOWN_MAX).collect();
    (!message.is_empty()).then_some(message)
}

fn first_names(names: &[&str]) -> String {
    let more = if names.len() > NAMES_SHOWN_MAX { ", ..." } else { "" };
    names[..names.len().min(NAMES_SHOWN_MAX)].join(", ") + more
}

/// Reports the nodes whose runc has known container escapes. It is only a notice, because a
/// distribution may have patched an old version.
fn report_runtimes(view: &View, report: &mut Report) {
    let version = Node::FIELD.status().node_info().container_runtime_version();
    let nodes = view.list(Node::RESOURCE, None);
    let mut affected =
        nodes.filter(|node| version.decode(node).as_str().is_some_and(has_known_escapes));
    if let Some(first) = affected.next() {
        let others = match affected.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        report.notices.push(format!(
            "The runc of node {}{others} has known container escapes (CVE-2025-31133, \
             CVE-2025-52565, CVE-2025-52881): before you run untrusted pods, install runc 1.2.8, \
             1.3.3 or later, and restart the agent.",
            first.key.name
        ));
    }
}

/// Whether the runtime names a runc from before the fixes in 1.2.8, 1.3.3 and 1.4.0-rc.3.
fn has_known_escapes(runtime: &str) -> bool {
    runtime.split("+runc-").skip(1).any(|version| {
        let numbers = version.split(|character: char| !character.is_ascii_digit());
        // The empty texts between two separators are no numbers.
        let numbers: Vec<u32> = numbers.filter_map(|number| number.parse().ok()).collect();
        match numbers[..] {
            [1, 4, 0, ..3, ..] => version.contains("rc"),
            [0, ..] | [1, ..2, ..] | [1, 2, ..8, ..] | [1, 3, ..3, ..] => true,
            _ => false,
        }
    })
}

/// Reports the age of the oldest pod that has a node and is still Pending.
fn report_pods(view: &View, now: Millis, report: &mut Report) {
    let starting = view.list(Pod::RESOURCE, None).filter(|pod| {
        pod.facet.field("status.phase") == Some("Pending")
            && pod.facet.field("spec.nodeName").is_some_and(|node| !node.is_empty())
    });
    let oldest = starting.map(|pod| pod.created.0).min();
    let millis = oldest.map_or(0, |created| now.0.saturating_sub(created));
    report.count(&START_WAIT, &[], millis / 1_000);
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::testing::ViewBuilder;

    #[test]
    fn a_ready_node_with_a_bad_condition_is_named_in_a_notice() {
        for condition in BAD_CONDITIONS {
            let nodes = [("n1", "False"), ("n2", "True"), ("n3", "True")].map(|(name, status)| {
                let node = serde_json::json!({
                    "apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
                    "status": {"conditions": [
                        {"type": "Ready", "status": "True"},
                        {"type": condition, "status": status},
                    ]},
                });
                api::writes::create(Node::RESOURCE, &node).expect("a valid Node")
            });
            let mut builder = ViewBuilder::default();
            builder.apply(Millis(1), nodes.into());
            let mut report = Report::default();
            report_nodes(&builder.view(), &mut report);
            let notice = format!(
                "Nodes with the condition {condition}: n2, n3. See `kubectl describe node n2`."
            );
            assert_eq!(report.notices, [notice]);
            assert!(report.problems.is_empty());
        }
    }

    #[test]
    fn the_remedy_of_a_node_that_explains_itself_is_its_message_on_one_line() {
        let node = serde_json::json!({
            "apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"},
            "status": {"conditions": [
                {"type": "Ready", "status": "False", "message": "run\n `x`"},
            ]},
        });
        let mut builder = ViewBuilder::default();
        builder.apply(Millis(1), vec![api::writes::create(Node::RESOURCE, &node).expect("valid")]);
        let mut report = Report::default();
        report_nodes(&builder.view(), &mut report);
        assert_eq!(report.problems[0].remedy, "on n1, run `x`");
    }

    #[test]
    fn the_versions_of_runc_before_the_fixes_have_known_escapes() {
        let is_affected = |version| has_known_escapes(&format!("oci://0.1.0+runc-{version}"));
        assert_eq!(["1.1.5+ds1", "1.2.7", "1.3.2", "1.4.0-rc.2"].map(is_affected), [true; 4]);
        assert_eq!(["1.2.8", "1.3.10", "1.4.0-rc.3", "1.4.0+ds1"].map(is_affected), [false; 4]);
        assert!(!has_known_escapes("process://0.1.0"));
    }
}

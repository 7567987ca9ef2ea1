//! The table columns of pods. Readiness, status and restarts follow Kubernetes' `printPod`.
use crate::format::age;
use crate::kinds::conditions;
use crate::kinds::core::pod::conditions::{INITIALIZED, POD_READY, POD_SCHEDULED};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::elements;
use model::revision::Millis;
use serde_json::Value;

pub(crate) const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Ready", "The number of ready containers.", |pod, now| summarize(pod, now).ready),
    Column::text("Status", "The status of the pod.", |pod, now| summarize(pod, now).status),
    Column::text(
        "Restarts",
        "The number of container restarts, and the time since the last one.",
        |pod, now| summarize(pod, now).restarts,
    ),
    Column::AGE,
    Column::text("IP", "The address of the pod.", |pod, _| {
        cells::text_or(&pod["status"]["podIP"], "<none>")
    })
    .wide(),
    Column::text("Node", "The node that the pod is bound to.", |pod, _| {
        cells::text_or(&pod["spec"]["nodeName"], "<none>")
    })
    .wide(),
    Column::text("Nominated Node", "The node that preemption chose for the pod.", |pod, _| {
        cells::text_or(&pod["status"]["nominatedNodeName"], "<none>")
    })
    .wide(),
    Column::text(
        "Readiness Gates",
        "The number of readiness gates that are met, and their total.",
        |pod, _| readiness_gates_cell(pod),
    )
    .wide(),
];

/// Three cells that are computed together because they read the same container statuses.
struct PodSummary {
    ready: String,
    status: String,
    restarts: String,
}

#[derive(Default)]
struct ContainerCounts {
    ready: usize,
    restarts: i64,
    last: Option<Millis>,
}

impl ContainerCounts {
    fn add_restarts(&mut self, status: &Value) {
        self.restarts += status["restartCount"].as_i64().unwrap_or(0);
        let finished =
            status["lastState"]["terminated"]["finishedAt"].as_str().and_then(Millis::parse);
        self.last = self.last.max(finished);
    }

    /// The cell of the column "Restarts".
    fn restarts_cell(&self, now: Millis) -> String {
        match self.last {
            Some(last) if self.restarts > 0 => {
                format!("{} ({} ago)", self.restarts, age::since(last, now))
            }
            _ => self.restarts.to_string(),
        }
    }
}

/// The status of the pod without regard to its containers.
fn pod_reason(state: &Value) -> String {
    let gated = |condition: &Value| {
        condition["type"] == POD_SCHEDULED && condition["reason"] == "SchedulingGated"
    };
    if elements(&state["conditions"]).iter().any(gated) {
        return "SchedulingGated".into();
    }
    text(&state["reason"]).unwrap_or_else(|| text(&state["phase"]).unwrap_or_default())
}

fn summarize(pod: &Value, now: Millis) -> PodSummary {
    let spec = &pod["spec"];
    let state = &pod["status"];
    let restartable = |name: &Value| {
        elements(&spec["initContainers"])
            .iter()
            .any(|init| init["name"] == *name && init["restartPolicy"] == "Always")
    };
    let total = elements(&spec["containers"]).len()
        + elements(&spec["initContainers"])
            .iter()
            .filter(|init| init["restartPolicy"] == "Always")
            .count();
    let mut reason = pod_reason(state);
    let mut count = ContainerCounts::default();
    let mut sidecars = ContainerCounts::default();
    let mut initializing = false;
    for (index, status) in elements(&state["initContainerStatuses"]).iter().enumerate() {
        count.add_restarts(status);
        let sidecar = restartable(&status["name"]);
        if sidecar {
            sidecars.add_restarts(status);
        }
        let terminated = &status["state"]["terminated"];
        let waiting = &status["state"]["waiting"];
        if terminated["exitCode"] == 0 && terminated.is_object() {
            continue;
        }
        if sidecar && status["started"] == true {
            sidecars.ready += usize::from(status["ready"] == true);
            continue;
        }
        let total = elements(&spec["initContainers"]).len();
        reason = match (termination_reason(terminated), text(&waiting["reason"])) {
            (Some(ended), _) => format!("Init:{ended}"),
            (None, Some(detail)) if detail != "PodInitializing" => format!("Init:{detail}"),
            _ => format!("Init:{index}/{total}"),
        };
        initializing = true;
        break;
    }
    count.ready = sidecars.ready;
    if !initializing || conditions::is_true(pod, INITIALIZED) {
        count = sidecars;
        let mut running = false;
        for status in elements(&state["containerStatuses"]).iter().rev() {
            count.add_restarts(status);
            let terminated = &status["state"]["terminated"];
            let waiting = &status["state"]["waiting"];
            if let Some(detail) =
                text(&waiting["reason"]).or_else(|| termination_reason(terminated))
            {
                reason = detail;
            } else if status["ready"] == true && status["state"]["running"].is_object() {
                running = true;
                count.ready += 1;
            }
        }
        if reason == "Completed" && running {
            reason = if conditions::is_true(pod, POD_READY) {
                "Running".into()
            } else {
                "NotReady".into()
            };
        }
    }
    if !pod["metadata"]["deletionTimestamp"].is_null() {
        let terminal = state["phase"] == "Succeeded" || state["phase"] == "Failed";
        if state["reason"] == "NodeLost" {
            reason = "Unknown".into();
        } else if !terminal {
            reason = "Terminating".into();
        }
    }
    PodSummary {
        ready: format!("{}/{total}", count.ready),
        status: reason,
        restarts: count.restarts_cell(now),
    }
}

/// Returns the reason for a container's termination, or `None` if it has not terminated.
fn termination_reason(terminated: &Value) -> Option<String> {
    terminated.as_object()?;
    text(&terminated["reason"]).or_else(|| {
        let signal = terminated["signal"].as_i64().unwrap_or(0);
        let code = terminated["exitCode"].as_i64().unwrap_or(0);
        Some(if signal != 0 { format!("Signal:{signal}") } else { format!("ExitCode:{code}") })
    })
}

fn text(value: &Value) -> Option<String> {
    value.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

fn readiness_gates_cell(pod: &Value) -> String {
    let gates = elements(&pod["spec"]["readinessGates"]);
    if gates.is_empty() {
        return "<none>".into();
    }
    let open = gates
        .iter()
        .filter_map(|gate| gate["conditionType"].as_str())
        .filter(|kind| conditions::is_true(pod, kind))
        .count();
    format!("{open}/{}", gates.len())
}

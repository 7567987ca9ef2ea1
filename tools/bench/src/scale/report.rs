//! Derives costs and goals from the results of the phases, and formats them.
use super::limits::{
    GOAL_AGENT_MIB, GOAL_IDLE_CORES, GOAL_MEMBER_MIB, GOAL_RECONNECT_SECONDS, GOAL_ROLLOUT_DELAY,
};
use super::plan::{NodeRole, Phase, ScalePlan};
use super::probes::Probe;
use crate::measure::{ratio, round};
use cli::output::{columns, field};
use serde_json::{Value, json};

/// The fields of a phase, in the order of the text output. Those of the probes follow.
const PHASE_FIELDS: &str = "finished seconds work_seconds leader_cpu_seconds \
    followers_cpu_seconds real_node_cpu_seconds benchmark_cpu_seconds member_peak_mib \
    real_node_peak_mib real_node_children_peak_mib benchmark_peak_mib received_bytes pods_started \
    sessions_lost full_syncs refused_reports elections not_ready cut_off_not_ready rollout_pods \
    rollout_delay_seconds resumed_events reconnect_seconds reports report_pod_bytes report_cpu_us";

/// `stopped` says why the run has ended early.
pub(super) fn build(plan: &ScalePlan, phases: &[Value], stopped: Option<&str>) -> Value {
    let costs = costs(phases);
    json!({
        "size": {
            "nodes": plan.nodes.len(), "agents": plan.with_role(NodeRole::Agent).count(),
            "pods": plan.pods(), "services": plan.services(),
            "deployments": plan.deployments.len(),
        },
        "stopped": stopped,
        "phases": phases,
        "goals": goals(phases, &costs),
        "costs": costs,
    })
}

fn is_phase(result: &Value, phase: Phase) -> bool {
    result["phase"] == phase.name()
}

fn costs(phases: &[Value]) -> Value {
    let number = |phase: Phase, name: &str| {
        let result = phases.iter().find(|result| is_phase(result, phase))?;
        if result["finished"] == true { result[name].as_f64() } else { None }
    };
    let idle_cores = |cpu| Some(ratio(number(Phase::Idle, cpu)?, number(Phase::Idle, "seconds")?));
    // Milliseconds of `cpu` for each of `count`, without what `cores` would use in that time.
    let each = |phase, cpu, count, cores: Option<f64>| {
        let used = number(phase, cpu)? - cores? * number(phase, "seconds")?;
        Some(round(ratio(used * 1e3, number(phase, count)?)))
    };
    let leader = "leader_cpu_seconds";
    let node = "real_node_cpu_seconds";
    let pod_start = |cores| each(Phase::Rollout, leader, "rollout_pods", cores);
    let change = |cores| each(Phase::Endpoints, node, "endpoint_changes", cores);
    json!({
        "idle_leader_cores": idle_cores(leader).map(|cores| (cores * 1e3).round() / 1e3),
        "leader_cpu_ms_per_pod_start": pod_start(Some(0.0)),
        "leader_cpu_ms_per_pod_start_above_idle": pod_start(idle_cores(leader)),
        "real_node_cpu_ms_per_change": change(Some(0.0)),
        "real_node_cpu_ms_per_change_above_idle": change(idle_cores(node)),
        "real_node_mib": number(Phase::Endpoints, "real_node_peak_mib"),
    })
}

/// A goal is judged by the phase with the highest value.
fn goals(phases: &[Value], costs: &Value) -> Vec<Value> {
    let all: Vec<&Value> = phases.iter().collect();
    let (failover, loaded): (Vec<&Value>, Vec<&Value>) =
        all.iter().partition(|result| is_phase(result, Phase::Failover));
    let worst = |name: &str, among: &[&Value], field: &str, limit: f64| {
        let values = among.iter().filter_map(|one| Some((one[field].as_f64()?, &one["phase"])));
        let (value, phase) = values.max_by(|a, b| a.0.total_cmp(&b.0)).unzip();
        goal(name, value, limit, phase.filter(|_| value > Some(0.0)))
    };

    let unfinished = phases.iter().find(|result| result["finished"] != true);
    let count = u8::from(unfinished.is_some());
    let phase = unfinished.map(|one| &one["phase"]);
    let mut goals = vec![
        goal("unfinished phases", Some(count.into()), 0.0, phase),
        worst("rollout delay, s", &all, "rollout_delay_seconds", GOAL_ROLLOUT_DELAY.as_secs_f64()),
    ];
    for (when, among) in [("", &loaded), (" in a failover", &failover)] {
        for probe in Probe::ALL {
            let name = probe.name();
            let limit = probe.goal().as_millis() as f64;
            goals.push(worst(
                &format!("{name} p99{when}, ms"),
                among,
                &format!("{name}_p99_ms"),
                limit,
            ));
        }
    }
    goals.extend([
        worst("reconnecting, s", &failover, "reconnect_seconds", GOAL_RECONNECT_SECONDS),
        worst("elections under load", &loaded, "elections", 0.0),
        worst("nodes NotReady under load", &loaded, "not_ready", 0.0),
        worst("nodes NotReady in a failover", &failover, "not_ready", 0.0),
        worst("memory of a member, MiB", &all, "member_peak_mib", GOAL_MEMBER_MIB),
        worst("memory of the real agent, MiB", &all, "real_node_peak_mib", GOAL_AGENT_MIB),
        goal("idle leader, cores", costs["idle_leader_cores"].as_f64(), GOAL_IDLE_CORES, None),
    ]);
    goals
}

fn goal(name: &str, value: Option<f64>, limit: f64, phase: Option<&Value>) -> Value {
    let result = match value {
        None => "not measured",
        Some(value) if value <= limit => "met",
        Some(_) => "missed",
    };
    json!({"goal": name, "limit": limit, "value": value, "phase": phase, "result": result})
}

/// Formats the report as tables: the size, the phases, the costs and the goals.
pub(crate) fn text(report: &Value) -> String {
    let items = |name: &str| report[name].as_array().into_iter().flatten();
    let pairs = |name: &str| {
        let names = report[name].as_object().into_iter().flat_map(|object| object.keys());
        columns(&names.map(|key| vec![key.clone(), field(&report[name], key)]).collect::<Vec<_>>())
    };

    let mut names: Vec<String> = vec!["phase".into()];
    names.extend(PHASE_FIELDS.split(' ').map(str::to_owned));
    for name in Probe::ALL.map(Probe::name) {
        names.extend([format!("{name}_p99_ms"), format!("{name}_samples")]);
    }
    let row = |name: &String| {
        let cells = items("phases").map(|phase| match &phase[name] {
            Value::Number(number) => round(number.as_f64().unwrap_or(0.0)).to_string(),
            _ => field(phase, name),
        });
        [name.clone()].into_iter().chain(cells).collect()
    };
    let phases: Vec<Vec<String>> = names.iter().map(row).collect();

    let header = ["goal", "limit", "value", "phase", "result"];
    let mut goals = vec![header.map(str::to_owned).to_vec()];
    goals.extend(items("goals").map(|goal| header.map(|name| field(goal, name)).to_vec()));

    [pairs("size"), columns(&phases), pairs("costs"), columns(&goals)].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_goal_is_judged_by_its_worst_phase_and_a_failover_apart() {
        let phases = [
            json!({"phase": "fill", "finished": true, "write_p99_ms": 1_500, "elections": 0}),
            json!({"phase": "idle", "finished": true, "write_p99_ms": 3, "elections": 0,
                "seconds": 20, "leader_cpu_seconds": 1}),
            json!({"phase": "failover", "finished": false, "write_p99_ms": 400, "elections": 1}),
        ];
        let goals = goals(&phases, &costs(&phases));
        for (name, expected) in [
            ("unfinished phases", "missed"),
            ("write p99, ms", "missed"),
            ("write p99 in a failover, ms", "met"),
            ("list p99, ms", "not measured"),
            ("elections under load", "met"),
            ("idle leader, cores", "met"),
        ] {
            let goal = goals.iter().find(|goal| goal["goal"] == name).expect("a goal");
            assert_eq!(goal["result"], expected, "{goal}");
        }
    }
}

//! Each lasting fault moves a named metric. `TABLE` needs a row for each kind of fault.
use Signal::{Above, Below, Slower};
use simulation::scrape::first_match;
use simulation::{Scenario, ScenarioFile, faults};
use std::collections::BTreeSet;
use std::time::Duration;

/// What the page of some member shows. A series is selected by the start of its line.
#[derive(Clone, Copy, Debug)]
enum Signal {
    Above(&'static str, f64),
    Below(&'static str, f64),
    /// A histogram has a duration above this bucket.
    Slower(&'static str, &'static str),
}

enum Row {
    /// In this cluster, the fault with these arguments causes the signal, which is absent without
    /// a fault.
    Moves(&'static str, &'static str, Signal),
    /// The same for a fault that must begin and end at these times.
    MovesAt(&'static str, &'static str, &'static str, Signal),
    /// No metric can show the fault while it lasts, for this reason.
    Invisible(&'static str),
}

const MEMBERS: &str = "members 3\nnodes 1\nfor 12s\nclient-pause 500ms\nclients 1 counters";
const NODES: &str = "members 1\nnodes 2\nfor 50s\nclient-pause 5s\nclients 1 counters";
const HISTORY: &str = "members 1\nnodes 1\nfor 40s\nclient-pause 2s\nclients 1 counters";
const PODS: &str = "members 1\nnodes 1\nfor 20s\nclient-pause 200ms\nclients 1 rollouts";
const WATCHES: &str = "members 1\nnodes 1\nfor 8s\nclient-pause 50ms\nclients 3 rollouts";
const VOLUMES: &str = "members 1\nnodes 1\nfor 30s\nclient-pause 500ms\nclients 1 volumes";
const PLUGINS: &str = "members 1\nnodes 1\nfor 15s\nclient-pause 500ms\nclients 1 attachments";
const PORTS: &str = "members 1\nnodes 1\nfor 15s\nclient-pause 200ms\nclients 1 load-balancers";
const CLOUD: &str = "members 1\nnodes 2\nfor 30s\nclient-pause 300ms\nclients 1 cloud";
/// The client is too slow to make the autoscaler add machines, which are not ready at first.
const MACHINES: &str = "members 1\nnodes 2\nfor 50s\nclient-pause 60s\nclients 1 cloud";
const WEBHOOKS: &str = "members 1\nnodes 1\nfor 40s\nclient-pause 400ms\nclients 1 webhooks";

const PEER_DOWN: Signal = Below("rutter_peer_up", 1.0);
const NO_LEADER: Signal = Below("rutter_has_leader", 1.0);
/// Prometheus makes this metric for each target.
const NOT_UP: Signal = Below("up", 1.0);
const SLOW_PEERS: Signal = Slower("rutter_peer_round_trip_time_seconds", "0.064");
const NOT_SAVED: Signal = Above("rutter_node_warnings_total{reason=\"StateFileNotSaved\"}", 0.0);
const CLOCK_WRONG: Signal = Above("rutter_clock_offset_seconds", 5.0);
const HISTORY_DAMAGED: Signal = Above("rutter_history_damaged_entries", 0.0);
const RECOVERED: Signal = Above("rutter_cluster_generation", 0.0);
const WATCH_BLOCKED: Signal = Above("rutter_watches_blocked", 0.0);
const NODE_DOWN: Signal = Above("rutter_nodes{ready=\"false\"}", 0.0);
const NO_MOUNT: Signal = Above("rutter_node_warnings_total{reason=\"FailedMount\"}", 0.0);
const NO_SANDBOX: Signal =
    Above("rutter_node_warnings_total{reason=\"FailedCreatePodSandBox\"}", 0.0);
const CLOUD_ERRORS: Signal = Above("rutter_cloud_call_errors_total", 0.0);
const MACHINE_MISSING: Signal = Above("rutter_cloud_machines_missing", 0.0);
const WEBHOOK_ERRORS: Signal = Above(SIDECAR_FAILS, 0.0);
const SIDECAR_FAILS: &str = "apiserver_admission_webhook_rejection_count\
    {error_type=\"calling_webhook_error\",name=\"sidecar";
const SIDECAR_DENIES: &str =
    "apiserver_admission_webhook_rejection_count{error_type=\"no_error\",name=\"sidecar";

#[rustfmt::skip]
const TABLE: &[(&str, Row)] = {
    use Row::{Invisible, Moves, MovesAt};
    &[
        ("stop", Moves(MEMBERS, "m2", PEER_DOWN)),
        ("crash-at-await", Moves(MEMBERS, "m2 10", PEER_DOWN)),
        ("crash", Moves(MEMBERS, "m1", PEER_DOWN)),
        ("crash-at-write", Moves(MEMBERS, "m2 1", PEER_DOWN)),
        ("power-loss", Moves(MEMBERS, "", NOT_UP)),
        ("pause", Moves(MEMBERS, "m2", PEER_DOWN)),
        ("suspend", Moves(MEMBERS, "m2", PEER_DOWN)),
        ("stalled-watchers", MovesAt(WATCHES, "at 1s for 60s", "", WATCH_BLOCKED)),
        ("clock-jump", Moves(MEMBERS, "m2 60000", CLOCK_WRONG)),
        ("wrong-clocks", Moves(MEMBERS, "m2 1", CLOCK_WRONG)),
        ("rolling-upgrade", Moves(MEMBERS, "m1 1", Above("rutter_cluster_format_max", 3.0))),
        ("long-power-off", Moves(MEMBERS, "", NOT_UP)),
        ("rotate-authority", Moves(MEMBERS, "", Above("rutter_authority_rotating", 0.0))),
        ("migrate-one", Moves(MEMBERS, "m2", PEER_DOWN)),
        ("migrate-all", Moves(MEMBERS, "", NOT_UP)),
        ("replace", Moves(MEMBERS, "m2", PEER_DOWN)),
        ("disk-stall", Moves(MEMBERS, "m2", Above("rutter_log_sync_running_seconds", 1.0))),
        ("disk-full", Moves(MEMBERS, "m2 100", Below("rutter_disk_free_bytes", 1e3))),
        ("shared-disk", MovesAt(PODS, "at 8s for 12s", "m1 n1 1", Above("rutter_disk_full", 0.0))),
        ("bit-rot", MovesAt(MEMBERS, "at 0s for 1s", "m2 8", NOT_UP)),
        ("damaged-history", MovesAt(HISTORY, "at 3s for 60s", "m1 7", HISTORY_DAMAGED)),
        ("misdirected-write", MovesAt(MEMBERS, "at 0s for 2s", "m2", NOT_UP)),
        ("lost-majority", Moves(MEMBERS, "m2", NO_LEADER)),
        ("damaged-survivor", MovesAt(MEMBERS, "at 0s for 1s", "m2 1", RECOVERED)),
        ("old-backup", MovesAt(MEMBERS, "at 0s for 2s", "", RECOVERED)),
        ("damaged-backup", Invisible("it happens at one moment, outside of the cluster")),
        ("drill", Invisible("the copy runs outside of the cluster, and must not affect it")),
        ("deleted-file", Moves(MEMBERS, "m2 1", NOT_UP)),
        ("restore", MovesAt(MEMBERS, "at 0s for 1s", "n1", RECOVERED)),
        ("ignored-fsync", Invisible("the disk reports success, and reads return what was written")),
        ("hold", Moves(MEMBERS, "m1 m2", PEER_DOWN)),
        ("no-send", Moves(MEMBERS, "m2", PEER_DOWN)),
        ("no-receive", Moves(MEMBERS, "m2", PEER_DOWN)),
        ("latency", Moves(MEMBERS, "m2 100", SLOW_PEERS)),
        ("starve", Moves(MEMBERS, "m2 200", SLOW_PEERS)),
        ("cut", Moves(MEMBERS, "m1 m2", PEER_DOWN)),
        ("flap", Moves(MEMBERS, "m1 m2 4000", PEER_DOWN)),
        ("isolate", Moves(MEMBERS, "m2", NO_LEADER)),
        ("partition", Moves(MEMBERS, "m1 1", NO_LEADER)),
        ("network-outage", Moves(MEMBERS, "", NO_LEADER)),
        ("packet-loss", Moves(MEMBERS, "200", SLOW_PEERS)),
        ("slow-network", Moves(MEMBERS, "50", SLOW_PEERS)),
        ("address-change", Invisible("it happens at one moment, and QUIC keeps the session")),
        ("reboot", Moves(NODES, "n2", NODE_DOWN)),
        ("shutdown", Moves(NODES, "n2", NODE_DOWN)),
        ("reboot-isolated", Moves(NODES, "n2", NODE_DOWN)),
        ("reinstall", Moves(NODES, "n2", NODE_DOWN)),
        ("bad-state-file", Moves(PODS, "n1 2", NOT_SAVED)),
        ("failing-volumes", Moves(VOLUMES, "n1", NO_MOUNT)),
        ("full-volumes", Moves(VOLUMES, "n1", NO_MOUNT)),
        ("hung-volumes", Moves(VOLUMES, "n1", Above("rutter_pod_start_wait_seconds", 8.0))),
        ("lost-volume-replies", Moves(PLUGINS, "n1", NO_MOUNT)),
        ("no-pod-network", Moves(PODS, "n1", NO_SANDBOX)),
        ("failing-network-plugin", Moves(PODS, "n1", NO_SANDBOX)),
        ("no-network-updates", Moves(PORTS, "n1", Above("rutter_node_conditions", 0.0))),
        ("flush-rules", Invisible("it happens at one moment, and the agent repairs the rules")),
        ("port-taken", Moves(PORTS, "n1", Above("rutter_node_warnings_total{reason=\"Port", 0.0))),
        ("cloud-throttled", Moves(CLOUD, "", CLOUD_ERRORS)),
        ("cloud-lost-replies", Moves(CLOUD, "", CLOUD_ERRORS)),
        ("cloud-late-calls", Moves(CLOUD, "", CLOUD_ERRORS)),
        ("cloud-stale-lists", Moves(CLOUD, "", MACHINE_MISSING)),
        ("unlisted-machine", Moves(CLOUD, "n2", MACHINE_MISSING)),
        ("replaced-machine", Moves(MACHINES, "n2", NODE_DOWN)),
        ("lost-machine", MovesAt(CLOUD, "at 12s for 1s", "", MACHINE_MISSING)),
        ("lost-load-balancers", Invisible("the leader creates them again as soon as it notices")),
        ("zone-down", Moves(MACHINES, "1", NODE_DOWN)),
        ("webhook-slow", Moves(WEBHOOKS, "", WEBHOOK_ERRORS)),
        ("webhook-down", Moves(WEBHOOKS, "", WEBHOOK_ERRORS)),
        ("webhook-wrong", Moves(WEBHOOKS, "", WEBHOOK_ERRORS)),
        ("webhook-inconsistent", Moves(WEBHOOKS, "", Above(SIDECAR_DENIES, 0.0))),
    ]
};

impl Signal {
    fn is_on(self, page: &str) -> bool {
        let values = |series: &str| -> Vec<f64> {
            let lines = page.lines().filter(|line| line.starts_with(series));
            lines.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect()
        };
        match self {
            Above(series, bound) => values(series).iter().any(|value| *value > bound),
            Below(series, bound) => values(series).iter().any(|value| *value < bound),
            Slower(name, bound) => {
                values(&format!("{name}_count")) > values(&format!("{name}_bucket{{le=\"{bound}\""))
            }
        }
    }
}

fn search(cluster: &str, faults: &str, signals: Vec<Signal>) -> Option<Duration> {
    let text = format!(
        "{cluster}\norder fifo\nnetwork 1ms\ndisk 100us\nkeep all\nclocks exact\n\
         segment 16384\nsessions simulated\n\
         runtime pull 50ms call 5ms failing 0 crashing 0\n{faults}\n"
    );
    let settings = ScenarioFile::read(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let is_found = move |page: &str| signals.iter().any(|signal| signal.is_on(page));
    first_match(&Scenario::drawn(1, &settings), is_found)
}

#[test]
fn each_kind_of_fault_has_a_row() {
    let rows: BTreeSet<_> = TABLE.iter().map(|(kind, _)| *kind).collect();
    let kinds: BTreeSet<_> = faults::ALL.iter().map(|fault| fault.name).collect();
    let differing: Vec<_> = rows.symmetric_difference(&kinds).collect();
    assert!(differing.is_empty(), "name the metric of each fault in TABLE: {differing:?}");
    for (kind, row) in TABLE {
        assert!(!matches!(row, Row::Invisible("")), "{kind} needs a reason");
    }
}

cases! { each_fault_moves_its_metric:
    members = MEMBERS,
    nodes = NODES,
    history = HISTORY,
    pods = PODS,
    watches = WATCHES,
    volumes = VOLUMES,
    plugins = PLUGINS,
    ports = PORTS,
    cloud = CLOUD,
    machines = MACHINES,
    webhooks = WEBHOOKS,
}

fn each_fault_moves_its_metric(cluster: &str) {
    let mut signals = Vec::new();
    let mut unseen = Vec::new();
    for (kind, row) in TABLE {
        let (own, times, arguments, signal) = match row {
            Row::Moves(own, arguments, signal) => (own, "at 0s for 60s", arguments, signal),
            Row::MovesAt(own, times, arguments, signal) => (own, *times, arguments, signal),
            Row::Invisible(_) => continue,
        };
        if *own == cluster {
            let fault = format!("{times} {kind} {arguments}");
            let time = search(cluster, &fault, vec![*signal]);
            println!("{kind}: {signal:?} after {time:?}");
            if time.is_none() {
                unseen.push(kind);
            }
            signals.push(*signal);
        }
    }
    assert!(unseen.is_empty(), "these faults did not move their metric: {unseen:?}");
    assert_eq!(search(cluster, "faults none", signals), None, "a metric moves without a fault");
}

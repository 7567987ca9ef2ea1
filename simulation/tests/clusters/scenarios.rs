//! Two tests for each file in `simulation/scenarios`, with one seed each. Every run of CI has the
//! first seeds, and its four parts share the second seeds.
use super::{read_file, sweep};
use simulation::Options;

/// The longest fault phase in these tests.
const FAULT_PHASE_MILLIS_MAX: u64 = 20_000;

/// Defines a module with the two tests for each name, and lists the names in `TESTS`.
macro_rules! scenarios {
    ($($name:ident),+ $(,)?) => {
        pub(crate) const TESTS: &[&str] = &[$(stringify!($name)),+];
        $(mod $name {
            use super::the_seed_passes;
            cases! { the_seed_passes:
                first_seed = (stringify!($name), 1),
                second_seed = (stringify!($name), 2),
            }
        })+
    };
}

scenarios! {
    all_faults,
    all_members_down,
    attachments,
    authority_rotation,
    autoscaling,
    bit_rot,
    cloud,
    cloud_late_calls,
    custom_resources,
    cut_off_members,
    damaged_backup,
    damaged_history,
    damaged_history_alone,
    damaged_only_member,
    dead_member,
    node_sessions,
    stalled_leader,
    deleted_segment,
    disks,
    disruption_budgets,
    drain,
    elections,
    five_members,
    hogs,
    hostile,
    hostile_templates,
    idle,
    ingress,
    jobs,
    key_rotation,
    late_answers,
    load_balancers,
    log_migrations,
    log_power_loss,
    log_with_nodes,
    long_outage,
    long_power_off,
    lost_authority,
    lost_majority,
    many_lists,
    metrics,
    migrate,
    migrate_all,
    namespaces,
    network_policies,
    no_majority,
    permanent_faults,
    pod_addresses,
    preemption,
    quic,
    quotas,
    recording,
    regions,
    repeated_recovery,
    restore,
    restored_volumes,
    returning_leader,
    revoked_rights,
    rolling_updates,
    rolling_upgrade,
    shared_disk,
    shutdown,
    stateful_sets,
    transactions,
    verbs,
    volumes,
    webhooks,
    wrong_clocks,
}

fn the_seed_passes((scenario, from_seed): (&str, u64)) {
    let (_, mut settings) = read_file("scenarios", scenario);
    settings.size.fault_phase_millis = settings.size.fault_phase_millis.min(FAULT_PHASE_MILLIS_MAX);
    sweep(&Options { seeds: 1, from_seed, settings, ..Options::default() });
}

/// A timer or a controller that polls would add hundreds of steps a second.
#[test]
fn an_idle_cluster_takes_few_steps() {
    let (_, settings) = read_file("scenarios", "idle");
    let report = sweep(&Options { seeds: 1, from_seed: 1, settings, ..Options::default() });
    assert!(report.steps * 1_000 / report.virtual_millis < 2_000, "{report}");
}

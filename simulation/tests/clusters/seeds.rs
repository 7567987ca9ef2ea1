//! One test for each file in `simulation/seeds`: a seed that once failed.
use super::{read_file, sweep};
use simulation::Options;

file_cases! { the_seed_passes:
    seed_2_volume_removal_busy_loop,
    seed_3_node_sync_never_finishes,
    seed_4_idle_member_fetches_no_history,
    seed_19_lagging_node_loses_its_session,
    seed_20_object_outlives_its_namespace,
    seed_34_damage_is_found_in_an_idle_cluster,
    seed_45_node_registers_repeatedly,
    seed_49_registration_busy_loop,
    seed_121_append_exceeds_its_timeout,
    seed_800080_rollout_counts_deleted_pods,
    seed_800154_pod_leaves_its_final_phase,
    seed_800243_deleted_pod_has_no_final_phase,
    seed_800300_unreachable_members_delay_a_node,
    seed_800532_node_loses_a_referenced_config_map,
    seed_3000064_nodes_find_a_new_leader_too_late,
    seed_4100007_nodes_stay_with_a_leader_without_majority,
    seed_7000445_replacement_member_joins_late,
    seed_32000955_finished_pod_keeps_its_address,
    seed_41007147_segment_is_damaged_twice,
    seed_41010440_node_stays_with_a_deposed_leader,
    seed_52200038_timed_out_writes_arrive_late,
    seed_41011355_member_without_writes_is_healthy,
    seed_41011464_second_deletion_changes_the_policy,
    seed_41012241_stalled_follower_stays_in_the_service,
    seed_41014504_removed_member_counts_as_serving,
    seed_52900056_lost_packets_end_a_distant_lease,
    seed_52400066_terminating_pod_on_a_dead_node,
}

fn the_seed_passes(test: &str) {
    let (text, settings) = read_file("seeds", test.trim_start_matches("seed_"));
    let seed = text.strip_prefix("# seed ").and_then(|rest| rest.split(':').next()?.parse().ok());
    let from_seed = seed.expect("the file begins with `# seed N:`");
    sweep(&Options { seeds: 1, from_seed, settings, ..Options::default() });
}

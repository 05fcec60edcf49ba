//! The seeds that have found a fault, each named after the right behaviour.

use crate::simulate;

/// A seed from before shares, whose story they would change.
fn replay(seed: u64) {
    replay_with(seed, &["--shares=never"]);
}

/// The same of two sites.
fn replay_pair(seed: u64) {
    replay_with(seed, &["--pair", "--shares=never"]);
}

fn replay_with(seed: u64, flags: &[&str]) {
    let mut arguments = vec![format!("--seed={seed}")];
    arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
    let printed = simulate(&arguments);
    assert!(printed.contains(&format!("seed {seed} passes")), "{printed}");
}

#[test]
fn a_machine_starts_under_a_leader_that_joined_while_it_was_off() {
    replay(104);
}

#[test]
fn a_drive_that_hangs_is_away() {
    replay(134);
}

#[test]
fn status_answers_while_a_drive_hangs() {
    replay(136);
}

#[test]
fn a_restart_keeps_added_drives() {
    replay(1011);
}

#[test]
fn the_number_of_replicas_follows_removed_drives() {
    replay(9002);
}

#[test]
fn a_start_without_replicas_and_peers_says_what_to_do() {
    replay(11105);
}

#[test]
fn a_start_finds_a_disk_that_is_mounted_late() {
    replay(21001);
}

#[test]
fn a_drive_that_was_just_added_exists_on_every_machine() {
    replay(15110);
}

#[test]
fn a_drive_that_returns_from_before_its_replica_gets_a_new_one() {
    replay(11121);
}

#[test]
fn a_backup_from_a_machine_with_a_slow_clock_keeps_its_data() {
    replay(15112);
}

#[test]
fn a_failed_change_of_the_layout_stops_no_collection() {
    replay(32018);
}

#[test]
fn a_machine_keeps_its_identity_when_its_first_drive_is_removed() {
    replay(31077);
}

#[test]
fn no_machine_may_stop_while_the_voters_change() {
    replay(40029);
}

#[test]
fn one_full_and_one_stopped_voter_of_three_are_unhealthy() {
    replay(31134);
}

#[test]
fn a_single_store_that_lost_its_disk_asks_for_a_restart() {
    replay(31049);
}

#[test]
fn a_replica_that_was_set_aside_is_replaced() {
    replay(40032);
}

#[test]
fn a_start_without_its_disks_does_not_deny_a_lost_drive() {
    replay(34169);
}

#[test]
fn a_replica_that_knows_no_members_permits_no_loss() {
    replay(50063);
}

#[test]
fn a_stopping_machine_does_not_become_the_fourth_voter() {
    replay(50171);
}

#[test]
fn a_replica_that_has_just_restarted_still_refutes_an_old_copy() {
    replay(51013);
}

#[test]
fn a_damaged_blob_is_not_lost_while_a_machine_is_away() {
    replay(51122);
}

#[test]
fn a_permitted_stop_does_not_race_with_the_second_voter() {
    replay(51148);
}

#[test]
fn a_lost_drive_that_was_removed_keeps_no_vote_among_peers() {
    replay(54140);
}

#[test]
fn a_read_finds_a_shard_that_has_left_a_hanging_drive() {
    replay(54256);
}

#[test]
fn a_machine_whose_voters_are_unheard_is_not_removed() {
    replay(56986);
}

#[test]
fn a_machine_whose_drives_were_all_replaced_can_restore_again() {
    replay(58073);
}

#[test]
fn a_session_that_opens_after_its_process_has_ended_does_not_stop_collection() {
    replay(61120);
}

#[test]
fn a_journal_opens_after_a_failed_write_and_an_orderly_stop() {
    replay(72302);
}

#[test]
fn a_machine_returns_after_all_that_it_knew_have_left() {
    replay(72309);
}

#[test]
fn a_permitted_stop_spares_an_upload_that_has_lost_a_shard() {
    replay(73005);
}

#[test]
fn a_cancelled_write_for_fewer_drives_returns_its_space() {
    replay(73080);
}

#[test]
fn a_replica_that_reopens_on_a_full_disk_permits_no_stop() {
    replay(73087);
}

#[test]
fn a_machine_that_an_upload_needs_does_not_stop_during_another_outage() {
    replay(73090);
}

#[test]
fn an_old_copy_that_leads_for_a_moment_decides_no_transaction_of_another_machine() {
    replay(76413);
}

#[test]
fn a_machine_that_was_paused_gives_up_its_connection_to_one_that_has_restarted() {
    replay(78112);
}

#[test]
fn a_server_whose_drive_hangs_stops_without_a_panic() {
    replay(81776);
}

#[test]
fn a_machine_that_only_some_new_objects_would_need_may_not_stop() {
    replay(82368);
}

#[test]
fn a_gateway_is_unhealthy_while_the_leader_serves_only_reads() {
    replay(84266);
}

#[test]
fn the_copy_of_an_interrupted_move_goes_after_its_blob() {
    replay(86215);
}

#[test]
fn the_only_replica_outlasts_a_drive_that_leaves_while_it_opens() {
    replay(88335);
}

#[test]
fn a_cached_object_that_no_machine_can_read_from_the_drives_makes_none_unready() {
    replay(90803);
}

#[test]
fn a_lost_blob_of_a_backup_lets_a_drain_end() {
    replay(91845);
}

#[test]
fn the_only_drive_of_a_founder_returns_to_its_snapshot_while_it_reaches_the_others() {
    replay(96057);
}

#[test]
fn a_founder_returns_to_its_snapshot_only_when_the_others_have_restarted() {
    replay(300028);
}

#[test]
fn a_late_call_of_a_killed_start_does_not_stop_collection() {
    replay(200124);
}

#[test]
fn health_names_a_machine_whose_server_has_joined_again_on_an_empty_disk() {
    replay(203390);
}

#[test]
fn the_mount_point_of_a_drive_that_leaves_during_the_start_does_not_become_the_drive() {
    replay(105432);
}

#[test]
fn a_shard_that_is_deleted_while_its_drive_is_unmounted_goes_when_the_drive_returns() {
    replay(300085);
}

#[test]
fn a_server_that_lacks_the_keyring_keeps_the_offline_drive_that_has_it() {
    replay(300105);
}

#[test]
fn a_verdict_replaces_an_older_doubt_about_the_standby() {
    replay_pair(4);
}

#[test]
fn a_switchover_names_the_stream_records_of_a_copy_that_began_after_its_question() {
    replay_pair(79);
}

#[test]
fn a_second_recovery_fetches_the_versions_of_a_bucket_that_was_created_again() {
    replay_pair(381);
}

#[test]
fn a_recovery_gives_up_no_version_because_its_target_has_failed_to_answer() {
    replay_pair(534);
}

#[test]
fn a_recovery_gives_up_no_version_because_its_own_drive_fails_to_read() {
    replay_pair(10872);
}

#[test]
fn a_machine_starts_although_its_removed_replica_has_only_a_part_of_a_restore() {
    replay_pair(13316);
}

#[test]
fn the_server_reopens_a_drive_that_is_remounted_between_two_probes() {
    replay_pair(14826);
}

#[test]
fn shares_end_on_a_machine_whose_first_drive_was_removed() {
    replay_with(402065, &["--shares=always"]);
}

#[test]
fn machines_that_repeat_a_rotation_at_once_leave_no_keyring_in_plain() {
    replay_with(402131, &["--shares=always"]);
}

#[test]
fn a_rotation_that_fails_on_a_full_store_leaves_no_keyring_in_plain() {
    replay_with(404418, &["--shares=always"]);
}

//! Shares of the keyring, bans and the authority, with real processes. The simulator kills machines at each step of them.

fn play(story: &str) {
    conformance::run_model("suites.operate.thefts", &[story]);
}

#[test]
fn a_stolen_machine_opens_nothing_and_cannot_return() {
    soak::needs!(Python);
    play("stolen_machine");
}

#[test]
fn one_of_three_machines_opens_nothing_and_a_restore_does_not_undo_the_new_keys() {
    soak::needs!(Python);
    play("one_of_three");
}

#[test]
fn absent_machines_keep_no_access_open_for_a_thief() {
    soak::needs!(Python);
    play("absent_machines");
}

#[test]
fn a_restore_brings_back_no_banned_machine_and_no_retired_share() {
    soak::needs!(Python);
    play("restore_after_ban");
}

#[test]
fn a_machine_that_was_off_follows_two_new_authorities() {
    soak::needs!(Python);
    play("authority");
}

#[test]
fn two_drives_or_the_saved_keyring_open_a_server_and_one_drive_does_not() {
    soak::needs!(Python);
    play("one_server");
}

#[test]
fn an_unlock_file_holds_the_second_share_of_one_drive() {
    soak::needs!(Python);
    play("unlock_file");
}

#[test]
fn an_upgraded_cluster_turns_shares_on_under_writes() {
    soak::needs!(Python);
    play("upgrade");
}

//! The default backups, and backups to S3. The script starts its own servers.

use crate::from_minio::pass;

const SCRIPT: &str = "metadata/schedules.py";

#[test]
fn a_new_store_backs_up_on_its_drives() {
    soak::needs!(Python);
    pass(SCRIPT, &["Drives"]);
}

#[test]
fn a_backup_goes_to_another_undercroft_and_comes_back() {
    soak::needs!(Python);
    pass(SCRIPT, &["Buckets.test_undercroft"]);
}

#[test]
fn a_backup_goes_to_minio_and_comes_back() {
    soak::needs!(Python, Program("minio"));
    pass(SCRIPT, &["Buckets.test_minio_in_another_region"]);
}

#[test]
fn a_backup_takes_its_key_from_a_web_identity_and_outlasts_a_refusal_and_a_lost_reply() {
    soak::needs!(Python, Program("minio"));
    pass(SCRIPT, &["Buckets.test_a_web_identity_and_an_unsteady_minio"]);
}

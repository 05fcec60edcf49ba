//! At every moment between two files, a caller has all that both allow, and nothing that both forbid.
//!
//! The verdicts on each file come from a cluster that has never had the other.

use serde_json::Value;
use types::limits;

use super::bed::{RunFate, RunMode, TestBed};
use super::files::{DeclaredNames, FileDrawer};
use super::judge::{Permission, Permissions};

/// Few enough that most switches exceed one commit.
const TINY_BATCH_OPS: usize = 16;

struct FilePair {
    seed: u64,
    mode: RunMode,
    batch_max_ops: usize,
    old: Value,
    new: Value,
    of_old: Permissions,
    of_new: Permissions,
}

impl FilePair {
    async fn draw(seed: u64, mode: RunMode, batch_max_ops: usize) -> Self {
        let mut drawer = FileDrawer::new(seed);
        drawer.disables = mode != RunMode::Start;
        let (old, names) = drawer.file(DeclaredNames::least());
        drawer.disables = true;
        let (new, _) = drawer.file(if mode == RunMode::Prune { names.resources() } else { names });
        let of_old = TestBed::with(&old, mode).await.judge.permissions().await;
        let of_new = TestBed::with(&new, mode).await.judge.permissions().await;
        assert_ne!(of_old, of_new, "seed {seed}");
        Self { seed, mode, batch_max_ops, old, new, of_old, of_new }
    }

    async fn old_cluster(&self) -> TestBed {
        let mut bed = TestBed::with(&self.old, self.mode).await;
        bed.control.batch_max_ops = self.batch_max_ops;
        bed
    }

    fn require(&self, rule: &str, breaches: Permissions) {
        let Self { seed, mode, old, new, .. } = self;
        assert!(breaches.is_empty(), "seed {seed}, {mode:?}: {rule}: {breaches:?}\n{old}\n{new}");
    }

    fn check_moment(&self, now: &Permissions) {
        self.require("both forbid", now - &(&self.of_old | &self.of_new));
        // A switch in pieces closes its tenants.
        if self.batch_max_ops != TINY_BATCH_OPS {
            self.require("both allow", &(&self.of_old & &self.of_new) - now);
        }
    }

    /// Returns the number of commits.
    async fn check_whole_run(&self) -> usize {
        let bed = self.old_cluster().await;
        let mut commits = 0;
        let after_commit = async || {
            self.check_moment(&bed.judge.permissions().await);
            commits += 1;
            RunFate::Continues
        };
        assert!(bed.run_watched(&self.new, self.mode, after_commit).await);
        self.check_end(&bed).await;
        commits
    }

    async fn check_end(&self, bed: &TestBed) {
        self.require("the end differs", &bed.judge.permissions().await ^ &self.of_new);
        assert_eq!(bed.differences(&self.new).await.unwrap(), [""; 0], "seed {}", self.seed);
    }

    /// Kills each run after its first commit, and applies the file again until a run ends.
    async fn check_kills(&self, commits: usize) {
        // Each run closes the tenants again before it makes progress.
        let commits_of_run = if self.batch_max_ops == TINY_BATCH_OPS { 3 } else { 1 };
        let bed = self.old_cluster().await;
        for _ in 0..=commits {
            let mut left = commits_of_run;
            let kill = async || {
                self.check_moment(&bed.judge.permissions().await);
                left -= 1;
                if left == 0 { RunFate::Killed } else { RunFate::Continues }
            };
            if bed.run_watched(&self.new, self.mode, kill).await {
                return self.check_end(&bed).await;
            }
        }
        panic!("seed {}: the runs make no progress", self.seed);
    }

    /// Kills the run after this many commits, and returns to the old file.
    async fn check_return(&self, commits: usize) {
        let bed = self.old_cluster().await;
        let mut left = commits;
        let kill = async || {
            left -= 1;
            if left == 0 { RunFate::Killed } else { RunFate::Continues }
        };
        bed.run_watched(&self.new, self.mode, kill).await;
        // No run removes a resource that the new file has created, and the old file does not say who may use it.
        let judge = async || {
            let mut now = bed.judge.permissions().await;
            now.retain(|it| has_resource(&self.old, it));
            now
        };
        let after_commit = async || {
            self.check_moment(&judge().await);
            RunFate::Continues
        };
        bed.run_watched(&self.old, RunMode::Prune, after_commit).await;
        self.require("the return differs", &judge().await ^ &self.of_old);
    }
}

fn has_resource(file: &Value, permission: &Permission) -> bool {
    let Permission { action, resource, .. } = permission;
    let number = resource.rsplit(['-', ' ']).next().unwrap();
    let tenant = file["tenants"].get(number).unwrap_or(file);
    match *action {
        "get" => tenant["tables"].get("orders").is_some(),
        "send" => tenant["queues"].get("jobs").is_some(),
        "assume" => true,
        _ => tenant["buckets"].get(resource).is_some(),
    }
}

async fn search(mode: RunMode, batch_max_ops: usize) {
    for round in 0..soak::rounds(3, 100) {
        let seed = soak::seed().wrapping_add(4 * round + mode as u64);
        let pair = FilePair::draw(seed, mode, batch_max_ops).await;
        let commits = pair.check_whole_run().await;
        pair.check_kills(commits).await;
        pair.check_return(1 + FileDrawer::new(seed).below(commits)).await;
    }
}

#[tokio::test]
async fn an_apply_shows_only_what_one_of_two_files_allows_and_all_that_both_do() {
    search(RunMode::Apply, limits::KV_BATCH_MAX_OPS).await;
}

#[tokio::test]
async fn a_pruning_apply_keeps_the_rule_of_two_files() {
    search(RunMode::Prune, limits::KV_BATCH_MAX_OPS).await;
}

#[tokio::test]
async fn a_start_keeps_the_rule_of_two_files() {
    search(RunMode::Start, limits::KV_BATCH_MAX_OPS).await;
}

#[tokio::test]
async fn a_switch_in_pieces_allows_nothing_that_both_files_forbid() {
    search(RunMode::Prune, TINY_BATCH_OPS).await;
}

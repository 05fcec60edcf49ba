//! The world of a seed: its machines, drives, lines and settings.

use std::fmt;
use std::time::Duration;

use sim_linux::{Dice, DiskModel, NameOrder, NetworkLine, SchedulingOdds};

use crate::key_plan::KeyPlan;

/// The format that the previous release writes.
pub(crate) const FORMER_FORMAT: u32 = 4;

/// Gives the late calls dice of their own, so that a seed without them is the same run as if they did not exist. With
/// this value, no seed that `found.rs` keeps for another fault gets them.
const LATE_CALLS_SALT: u64 = 25503 << 32;

pub(crate) struct ClusterPlan {
    /// The number of drives of each machine; a gateway has none.
    pub(crate) drives: Vec<usize>,
    /// 0 if machines have no zone.
    pub(crate) zones: usize,
    /// The scheme of `--node-url`; `None` for a single server.
    pub(crate) transport: Option<&'static str>,
    /// Data and parity shards of the standard class, if the operator chooses them.
    pub(crate) geometry: Option<[usize; 2]>,
    pub(crate) starts_on_former_release: bool,
    /// Whether `--meta` is on the root disk, and not on the first drive.
    pub(crate) has_own_meta: bool,
    pub(crate) is_versioned: bool,
    pub(crate) has_small_limits: bool,
    /// Whether the weather lets calls arrive after their process has ended.
    pub(crate) has_late_calls: bool,
    /// Drawn last, from other dice.
    pub(crate) keys: KeyPlan,
    pub(crate) cores: usize,
    pub(crate) line: NetworkLine,
    /// Flags that all servers get.
    pub(crate) settings: Vec<String>,
    /// The time between the backups on the drives, if it is shorter than the run.
    pub(crate) backup_interval: Option<&'static str>,
    /// How long the faults go on.
    pub(crate) stormy_time: Duration,
    has_equal_drives: bool,
}

impl ClusterPlan {
    pub(crate) fn draw(seed: u64, dice: &Dice) -> Self {
        // Time grows with the square of the machines, so large clusters are rare.
        let machines = match dice.happens(0.05) {
            true => dice.within(6..=9) as usize,
            false => dice.one_of(&[1, 1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 4, 5]),
        };
        let most_drives = if machines == 1 { 6 } else { dice.one_of(&[1, 1, 2, 3]) };
        let mut drives: Vec<usize> = (0..machines).map(|_| 1 + dice.index(most_drives)).collect();
        let all_drives: usize = drives.iter().sum();
        let geometries = [[1, 1], [2, 1], [2, 2], [3, 2], [4, 2]].into_iter();
        let geometry = dice.pick(geometries.filter(|[data, parity]| data + parity <= all_drives));
        let is_alone = machines == 1 && dice.happens(0.6);
        if !is_alone && dice.happens(0.15) {
            drives.push(0);
        }
        let latency = dice.scale(Duration::from_micros(30)..=Duration::from_millis(5));
        Self {
            drives,
            zones: if machines >= 3 { dice.one_of(&[0, 0, 0, 2, 3, 3]) } else { 0 },
            transport: (!is_alone).then(|| dice.one_of(&["grpc", "grpc", "quic"])),
            geometry: geometry.filter(|_| dice.happens(0.25)),
            starts_on_former_release: dice.happens(0.2),
            has_own_meta: dice.happens(0.4),
            is_versioned: dice.happens(0.25),
            has_small_limits: dice.happens(0.6),
            has_late_calls: !is_alone && Dice::new(seed ^ LATE_CALLS_SALT).happens(0.15),
            keys: KeyPlan::default(),
            cores: dice.one_of(&[1, 2, 6]),
            line: NetworkLine { latency, ..NetworkLine::LOCAL },
            settings: draw_settings(dice),
            backup_interval: dice.one_of(&[None, None, Some("20s")]),
            stormy_time: Duration::from_secs(dice.within(30..=90)),
            has_equal_drives: dice.happens(0.3),
        }
    }

    /// One site of two. It is small, because what matters happens between them.
    pub(crate) fn draw_site(dice: &Dice) -> Self {
        let is_alone = dice.happens(0.75);
        let latency = dice.scale(Duration::from_micros(30)..=Duration::from_millis(2));
        Self {
            drives: if is_alone { vec![dice.one_of(&[1, 1, 3])] } else { vec![1; 3] },
            zones: 0,
            transport: (!is_alone).then_some("grpc"),
            geometry: None,
            starts_on_former_release: dice.happens(0.15),
            has_own_meta: dice.happens(0.8),
            is_versioned: dice.happens(0.4),
            has_small_limits: dice.happens(0.6),
            has_late_calls: false,
            keys: KeyPlan::default(),
            cores: dice.one_of(&[1, 2]),
            line: NetworkLine { latency, ..NetworkLine::LOCAL },
            settings: draw_settings(dice),
            backup_interval: None,
            stormy_time: Duration::from_secs(dice.one_of(&[0, 40, 80, 160])),
            has_equal_drives: true,
        }
    }

    pub(crate) fn draw_disk(&self, dice: &Dice) -> DiskModel {
        let gigabytes = if self.has_equal_drives { 16 } else { dice.one_of(&[4, 8, 16, 100]) };
        DiskModel {
            capacity_bytes: gigabytes << 30,
            sync_time: dice.scale(Duration::from_micros(100)..=Duration::from_millis(20)),
            names: dice.one_of(&[NameOrder::Journal, NameOrder::Any]),
        }
    }
}

fn draw_settings(dice: &Dice) -> Vec<String> {
    let choices: [(&str, &[&str]); 4] = [
        ("repair-after", &["5s", "15s", "40s"]),
        ("scrub-pass", &["0s", "20s", "2m"]),
        ("object-cache", &["0", "0", "1MB"]),
        ("memory", &["256MB", "600MB"]),
    ];
    let chosen = choices.into_iter().filter(|_| dice.happens(0.6));
    chosen.map(|(flag, values)| format!("--{flag}={}", dice.one_of(values))).collect()
}

pub(crate) fn draw_scheduling(dice: &Dice) -> SchedulingOdds {
    SchedulingOdds {
        switch_chance: dice.one_of(&[0.0, 0.02, 0.3]),
        stall_chance: dice.one_of(&[0.0, 0.0002, 0.002]),
        stall_time: dice.scale(Duration::from_millis(1)..=Duration::from_millis(50)),
    }
}

impl fmt::Display for ClusterPlan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "drives {:?}, {}", self.drives, self.transport.unwrap_or("no peers"))?;
        if let Some([data, parity]) = self.geometry {
            write!(out, ", {data}+{parity}")?;
        }
        if self.zones > 0 {
            write!(out, ", {} zones", self.zones)?;
        }
        for (holds, text) in [
            (self.starts_on_former_release, "the former release"),
            (self.has_own_meta, "--meta"),
            (self.is_versioned, "versions"),
            (self.has_small_limits, "small limits"),
            (self.backup_interval.is_some(), "backups"),
            (self.keys.uses_shares, self.keys.in_words()),
        ] {
            if holds {
                write!(out, ", {text}")?;
            }
        }
        write!(out, ", latency {:.1?}, {}", self.line.latency, self.settings.join(" "))
    }
}

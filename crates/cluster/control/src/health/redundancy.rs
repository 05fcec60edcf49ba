//! The data's part in a cluster's health: the losses that stored and new objects tolerate, and their problems in words.

use std::collections::BTreeSet;

use objects::ClassForecast;
use placement::{DriveDomains, ShardGroup, Tolerance};
use types::DriveId;

use crate::words::counted;

/// From this many machines on, data should survive one of them. The same holds for zones.
const DOMAINS_MIN: usize = 3;

pub(super) const COUNTING: &str =
    "redundancy is being counted after a start, a restore, or a change of drives or machines";

/// The facts about the data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedundancyReport {
    /// Data and parity shards of new blobs: `3+2`.
    pub geometry: String,
    /// The machines and zones of the drives.
    pub domains: DriveDomains,
    /// The drives that are away, silent, banned or being refilled.
    pub lost: BTreeSet<DriveId>,
    /// Those of them that serve, and only lack the proof that they have all their shards.
    pub unverified: BTreeSet<DriveId>,
    /// Groups that cover all stored blobs.
    pub groups: Vec<ShardGroup>,
    /// Groups that cover the blobs that are being written or committed.
    pub under_way: Vec<ShardGroup>,
    /// The places of blobs that are written now.
    pub forecast: Vec<ClassForecast>,
    /// Blobs that wait for repair or lack a shard.
    pub under_replicated: u64,
    /// Blobs that repair could not rebuild.
    pub unrecoverable: u64,
    /// Versions of objects with too few shards on the drives that are present.
    pub unreadable_objects: u64,
    /// Whole blobs that would not survive one machine, and one zone.
    pub exposure: [Exposure; 2],
    /// The number of machines, and of zones, that take new data.
    pub active_domains: [usize; 2],
    /// Set while `groups` may not cover all blobs.
    pub is_uncounted: bool,
}

/// Blobs that would not survive the loss of one machine or zone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exposure {
    /// Those with the default geometry, and those that rebalancing can spread.
    pub by_default: u64,
    /// The others, whose geometry an operator chose.
    pub chosen: u64,
}

impl RedundancyReport {
    /// The further losses that stored and new objects tolerate.
    pub fn tolerance(&self) -> Tolerance {
        match self.is_uncounted || self.unreadable_objects > 0 || self.refuses_writes() {
            true => Tolerance::default(),
            false => self.domains.tolerance(self.all_groups(), &self.lost),
        }
    }

    /// The blobs that should survive one machine or zone and would not.
    pub fn exposed_blobs(&self) -> u64 {
        self.levels().map(|(level, _)| self.exposure[level].by_default).max().unwrap_or(0)
    }

    fn new_groups(&self) -> impl Iterator<Item = &ShardGroup> {
        self.forecast.iter().flat_map(|class| &class.groups)
    }

    fn all_groups(&self) -> impl Iterator<Item = &ShardGroup> {
        self.groups.iter().chain(&self.under_way).chain(self.new_groups())
    }

    pub(super) fn refuses_writes(&self) -> bool {
        self.forecast.iter().any(|class| class.groups.is_empty())
    }

    /// Whether stored blobs are worse off than new ones, so that repairs, moves and deletions can change the report.
    pub(super) fn can_improve(&self) -> bool {
        let of_new = self.domains.tolerance(self.new_groups(), &self.lost);
        self.under_replicated > 0
            || self.exposed_blobs() > 0
            || of_new.and(self.domains.tolerance(&self.groups, &self.lost)) != of_new
    }

    /// The kinds of domain of which the data should survive one, with their index in `exposure`.
    fn levels(&self) -> impl Iterator<Item = (usize, &'static str)> {
        let all = ["machine", "zone"].into_iter().enumerate();
        all.filter(|(level, _)| self.active_domains[*level] >= DOMAINS_MIN)
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.unreadable_objects > 0 {
            problems.push(format!(
                "{} cannot be read, because more shards are missing than the parity covers: bring back the drives that \
                 are offline or were removed; `undercroft meta verify` names the objects. If `undercroft replicate status` \
                 lists their bucket, they are refilled from its target, and in a pair from the other site. After a restore or recovery, repeat \
                 `undercroft replicate add` for each target that was added after the backup",
                counted(self.unreadable_objects, "object", "objects")
            ));
        }
        if self.unrecoverable > 0 {
            let blobs = counted(self.unrecoverable, "blob has", "blobs have");
            problems.push(format!(
                "{blobs} too few intact shards to be read; the log names the objects"
            ));
        }
        if self.under_replicated > 0 {
            let blobs = counted(self.under_replicated, "blob has", "blobs have");
            problems.push(format!("{blobs} reduced redundancy"));
        }
        if self.refuses_writes() {
            problems.push("too few drives are left to write objects over 1 KiB".to_owned());
        }
        if self.is_uncounted {
            problems.push(COUNTING.to_owned());
            return problems;
        }
        for (level, domain) in self.levels() {
            let count = self.exposure[level].by_default;
            if self.exposed_classes(level).any(|class| class.chosen.is_none()) {
                problems.push(format!(
                    "new objects and {} would not survive the loss of one {domain}, because {} puts too many shards \
                     into a single {domain}: add drives to the smaller {domain}s",
                    counted(count, "stored blob", "stored blobs"),
                    self.geometry
                ));
            } else if count > 0 {
                problems.push(format!(
                    "{} would not survive the loss of one {domain} until rebalancing has moved or re-encoded the data",
                    counted(count, "blob", "blobs")
                ));
            }
        }
        problems
    }

    /// The risks that follow from geometries that an operator chose.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (level, domain) in self.levels() {
            warnings.extend(self.exposed_classes(level).filter_map(|forecast| {
                let (class, geometry) = (&forecast.class, forecast.chosen?);
                Some(format!(
                    "new objects of the class {class} ({geometry}) would not survive the loss of one {domain}: \
                     choose more parity with `undercroft class set NAME DATA+PARITY`"
                ))
            }));
            let count = self.exposure[level].chosen;
            if count > 0 {
                warnings.push(format!(
                    "{} the geometry of a storage class that you set, and would not survive the loss of one {domain}: \
                     copy the objects into a class with more parity",
                    counted(count, "blob has", "blobs have")
                ));
            }
        }
        warnings
    }

    /// The classes whose new blobs would not survive one domain although all drives are present.
    fn exposed_classes(&self, level: usize) -> impl Iterator<Item = &ClassForecast> {
        let is_exposed = move |group: &ShardGroup| !group.spread.survives_machine_and_zone()[level];
        let classes = self.forecast.iter().filter(|_| self.lost.is_empty());
        classes.filter(move |class| class.groups.iter().any(is_exposed))
    }
}

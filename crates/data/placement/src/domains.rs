//! Failure domains: the machines or zones of which the cluster must survive one.
//!
//! A kind of domain counts from three on, because the metadata needs a majority. Machines without a zone form one zone.

use std::collections::{BTreeMap, HashMap};

use types::DriveId;

use crate::{Drive, Layout};

const DOMAINS_MIN: usize = 3;

/// What fails as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DomainKind {
    /// All drives of a node.
    Machine,
    /// All machines of a zone.
    Zone,
}

/// Drives, grouped by machine or by zone.
#[derive(Clone, Debug)]
pub struct FailureDomains {
    /// What groups them.
    pub kind: DomainKind,
    domain_of: HashMap<DriveId, usize>,
    sizes: Vec<usize>,
}

impl FailureDomains {
    /// The zones of `drives`, then their machines; each only if there are at least three.
    pub fn of<'a>(drives: impl Iterator<Item = &'a Drive>) -> Vec<Self> {
        let drives: Vec<&Drive> = drives.collect();
        let zones = Self::grouped(DomainKind::Zone, &drives, |drive| &drive.zone);
        let machines = Self::grouped(DomainKind::Machine, &drives, |drive| &drive.node);
        [zones, machines].into_iter().filter(|domains| domains.sizes.len() >= DOMAINS_MIN).collect()
    }

    /// The same domains with only the active drives of `layout` that are `up`.
    pub fn writable(&self, layout: &Layout, up: impl Fn(DriveId) -> bool) -> DomainSizes {
        self.count(layout.active().map(|drive| drive.id).filter(|drive| up(*drive)))
    }

    /// How many of `drives` each domain has. A drive counts as often as it is named.
    pub fn count(&self, drives: impl Iterator<Item = DriveId>) -> DomainSizes {
        let mut sizes = vec![0; self.sizes.len()];
        drives.filter_map(|drive| self.domain_of.get(&drive)).for_each(|at| sizes[*at] += 1);
        DomainSizes(sizes)
    }

    /// How many drives can be chosen with at most `limit` in each domain.
    pub fn width(&self, limit: usize) -> usize {
        width(&self.sizes, limit)
    }

    /// The most of `count` copies that one zone may get, if `spare` may be lost. Unlimited where no placement
    /// survives a zone: a limit would then only crowd the machines of small zones.
    pub fn zone_limit(levels: &[Self], count: usize, spare: usize) -> usize {
        let survives = |level: &Self| level.kind == DomainKind::Zone && level.width(spare) >= count;
        if levels.iter().any(survives) { spare } else { usize::MAX }
    }

    fn grouped<K: Ord>(kind: DomainKind, drives: &[&Drive], key: fn(&Drive) -> &K) -> Self {
        let mut groups: BTreeMap<&K, Vec<DriveId>> = BTreeMap::new();
        for drive in drives {
            groups.entry(key(drive)).or_default().push(drive.id);
        }
        let numbered = groups.values().enumerate();
        let domain_of = numbered.flat_map(|(at, ids)| ids.iter().map(move |id| (*id, at)));
        Self {
            kind,
            domain_of: domain_of.collect(),
            sizes: groups.values().map(Vec::len).collect(),
        }
    }
}

/// A number of drives for each domain.
pub struct DomainSizes(Vec<usize>);

impl DomainSizes {
    /// How many of the drives can be chosen with at most `limit` in each domain.
    pub fn width(&self, limit: usize) -> usize {
        width(&self.0, limit)
    }

    /// How many of the drives exceed `limit` in their domain.
    pub fn excess(&self, limit: usize) -> usize {
        self.0.iter().map(|size| size.saturating_sub(limit)).sum()
    }

    /// The drives of the largest domain.
    pub fn largest(&self) -> usize {
        self.0.iter().copied().max().unwrap_or(0)
    }
}

fn width(sizes: &[usize], limit: usize) -> usize {
    sizes.iter().map(|size| limit.min(*size)).sum()
}

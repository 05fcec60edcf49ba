//! Chooses geometries that survive one machine or zone, and judges whether a stored blob does. Pure.
//!
//! A blob survives a failure domain that holds no more of its shards than it has parity. A geometry that an operator
//! chose is never changed for that; its shards are only spread as well as it allows.

use std::collections::BTreeSet;

use erasure::Geometry;
use placement::{DomainKind, DriveDomains, DriveTier, FailureDomains, Layout, ShardGroup};
use types::DriveId;
use types::limits::WHOLE_COPY_MAX_BYTES;

use crate::drives::BlobSpec;

/// More parity than this makes a default geometry wider, but saves no space on equal machines.
const DEFAULT_PARITY_MAX: usize = 3;

/// A layout, and how new blobs are cut for it.
pub struct Topology {
    /// The drives.
    pub layout: Layout,
    /// The geometry of blobs whose class names none.
    pub geometry: Geometry,
    levels: Vec<FailureDomains>,
}

/// The geometry of blobs whose class names none. It follows the number of drives, unless that would not survive one
/// zone (from three on) or machine (from three on). Then it is the survivor that takes the least space. A machine
/// that is down and its stand-in [count as one](Layout::uncounted).
pub fn default_geometry(layout: &Layout) -> Geometry {
    let uncounted = layout.uncounted(layout.staying());
    let counted = layout.drives.iter().filter(|drive| !uncounted.contains(&drive.node));
    let layout = &Layout { drives: counted.cloned().collect(), ..Layout::empty() };
    let usual = Geometry::default_for(layout.active().count());
    let levels = FailureDomains::of(layout.staying());
    let Some(domains) = levels.first() else { return usual };
    if domains.writable(layout, |_| true).width(usual.parity()) >= usual.total() {
        return usual;
    }
    // Disabled drives count, so that what is written during maintenance is widened afterwards.
    let usual = Geometry::default_for(layout.staying().count());
    let survivors = (usual.parity()..=DEFAULT_PARITY_MAX)
        .filter_map(|parity| within(domains.width(parity), usual.data(), parity));
    // Of equals this takes the last, which has the most parity.
    survivors.max_by(|a, b| (a.data() * b.total()).cmp(&(b.data() * a.total()))).unwrap_or(usual)
}

impl Topology {
    /// `geometry` is for blobs whose class names none.
    pub fn new(layout: Layout, geometry: Geometry) -> Self {
        Self { levels: FailureDomains::of(layout.staying()), layout, geometry }
    }

    /// How a blob is cut while all drives are there.
    pub fn wanted(&self, asked: BlobSpec) -> Geometry {
        // Drives may have left since it was asked.
        let narrowed = asked.geometry.and_then(|asked| asked.narrowed(self.layout.room(|_| true)));
        narrowed.unwrap_or(self.geometry)
    }

    /// The demands on a body of `len` plain bytes in a class that has `asked` this. A small one gets whole copies, one more than
    /// the class has parity. With less parity than two it is cut like the others, and so gains parity when they do.
    pub fn spec_for(&self, asked: BlobSpec, len: u64) -> BlobSpec {
        let parity = asked.geometry.unwrap_or(self.geometry).parity();
        let is_whole = len <= WHOLE_COPY_MAX_BYTES as u64 && parity >= 2;
        let copies = u8::try_from(parity).ok().and_then(|parity| Geometry::new(1, parity));
        BlobSpec { geometry: copies.filter(|_| is_whole).or(asked.geometry), ..asked }
    }

    /// How a blob is cut while only these drives are `up`; `None` if it cannot be stored. The default geometry gives up
    /// data shards to survive another domain, so that a rolling restart can stop the next machine.
    pub fn writable(&self, asked: BlobSpec, up: impl Fn(DriveId) -> bool) -> Option<Geometry> {
        let fitting = self.fitting(asked, self.layout.room(&up))?;
        let domains = self.survived(self.geometry).filter(|_| asked.geometry.is_none());
        let Some(sizes) = domains.map(|domains| domains.writable(&self.layout, up)) else {
            return Some(fitting);
        };
        if sizes.width(fitting.parity()) >= fitting.total() {
            return Some(fitting);
        }
        let parity = self.geometry.parity().min(sizes.largest());
        within(sizes.width(parity), self.geometry.data(), parity).or(Some(fitting))
    }

    /// The drives for the shards of a blob in this placement group.
    pub fn place(
        &self,
        group: u32,
        geometry: Geometry,
        tier: DriveTier,
        up: impl Fn(DriveId) -> bool,
    ) -> Vec<DriveId> {
        let limit = FailureDomains::zone_limit(&self.levels, geometry.total(), geometry.parity());
        self.layout.place_within(group, geometry.total(), limit, tier, up)
    }

    /// Groups that cover what [`Self::place`] answers for every placement group.
    ///
    /// The placement group only breaks ties between equally loaded machines and zones. So all blobs have the same
    /// spread, but the machine with the most shards can differ between them, and a sample of their drives would miss that.
    pub fn cover(
        &self,
        geometry: Geometry,
        tier: DriveTier,
        up: impl Fn(DriveId) -> bool,
    ) -> Vec<ShardGroup> {
        let layout = &self.layout;
        let domains = DriveDomains::of(layout);
        let usable: BTreeSet<DriveId> =
            layout.active().map(|drive| drive.id).filter(|drive| up(*drive)).collect();
        // An override can give its group another spread.
        let overridden: BTreeSet<u32> = layout.overrides.iter().map(|it| it.group).collect();
        let plain = (0..layout.groups).find(|group| !overridden.contains(group));
        let spread_of = |group| {
            let drives = self.place(group, geometry, tier, &up);
            domains.group(geometry.data(), drives).spread
        };
        let spreads: BTreeSet<_> = overridden.into_iter().chain(plain).map(spread_of).collect();
        spreads.into_iter().map(|spread| ShardGroup { spread, drives: usable.clone() }).collect()
    }

    /// Whether the geometry has more shards than drives stay in the cluster.
    pub fn is_too_wide(&self, geometry: Geometry) -> bool {
        geometry.total() > self.layout.staying().count()
    }

    /// The smallest kind of domain that the cluster should survive and that no placement of `geometry` does.
    pub fn fatal_domain(&self, geometry: Geometry) -> Option<DomainKind> {
        self.levels.iter().rfind(|level| !fits(level, geometry)).map(|level| level.kind)
    }

    /// The shards on `drives` that must move for a blob to survive the largest domain that its geometry can.
    pub fn excess(&self, geometry: Geometry, drives: &[DriveId]) -> usize {
        let sizes = self.survived(geometry).map(|domains| domains.count(drives.iter().copied()));
        sizes.map_or(0, |sizes| sizes.excess(geometry.parity()))
    }

    /// Whether only re-encoding makes a blob as safe as a new one: its default geometry does not suit the domains, or
    /// its shards share a drive. A blob that is merely too wide is left to the drain or the repair.
    pub fn is_misshapen(&self, asked: BlobSpec, geometry: Geometry, drives: &[DriveId]) -> bool {
        let domains = self.survived(self.geometry).filter(|_| asked.geometry.is_none());
        domains.is_some_and(|domains| !fits(domains, geometry) && !self.is_too_wide(geometry))
            || drives.iter().enumerate().any(|(at, drive)| drives[..at].contains(drive))
    }

    /// Whether a blob would be safer after a move or a re-encoding.
    pub fn is_exposed(&self, asked: BlobSpec, geometry: Geometry, drives: &[DriveId]) -> bool {
        self.excess(geometry, drives) > 0 || self.is_misshapen(asked, geometry, drives)
    }

    /// The widest geometry for so many drives, whatever their domains.
    pub(crate) fn fitting(&self, asked: BlobSpec, drives: usize) -> Option<Geometry> {
        match asked.geometry {
            Some(asked) => asked.narrowed(drives),
            None => self.geometry.fitting(drives),
        }
    }

    fn survived(&self, geometry: Geometry) -> Option<&FailureDomains> {
        self.levels.iter().find(|level| fits(level, geometry))
    }
}

fn fits(domains: &FailureDomains, geometry: Geometry) -> bool {
    domains.width(geometry.parity()) >= geometry.total()
}

/// The geometry of this parity with at most `width` shards.
fn within(width: usize, data_max: usize, parity: usize) -> Option<Geometry> {
    let data = width.checked_sub(parity)?.min(data_max);
    Geometry::new(u8::try_from(data).ok()?, u8::try_from(parity).ok()?)
}

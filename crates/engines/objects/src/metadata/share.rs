//! The part of the repair tasks and of the garbage that one machine handles.

use object_records::upkeep::{RANGES, range_of};

/// Every `machines`-th range of the hashes of ids, beginning with range `place`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) place: usize,
    pub(crate) machines: usize,
}

impl Share {
    pub(crate) const ALL: Self = Self { place: 0, machines: 1 };
    pub(crate) const NONE: Self = Self { place: 1, machines: 1 };

    /// Whether it includes the blob or upload with this binary id.
    pub(crate) fn holds(self, id: &[u8]) -> bool {
        range_of(id) % self.machines == self.place
    }

    pub(crate) fn ranges(self) -> usize {
        (0..RANGES).filter(|range| range % self.machines == self.place).count()
    }
}

impl Default for Share {
    fn default() -> Self {
        Self::ALL
    }
}

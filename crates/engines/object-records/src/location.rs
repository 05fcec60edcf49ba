//! Where a blob's shards are: in blob records as the truth, in objects and parts as a hint.

use std::collections::BTreeSet;

use blobs::{BlobSpec, ShardCopy, StoredBlob};
use erasure::{BlobShape, Geometry, Matrix};
use placement::{DriveDomains, DriveTier, ShardGroup};
use types::{BlobId, CopyId, DriveId, SessionId};

/// One physical copy of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyPlace {
    /// Which shard: `0..k` data, `k..k+m` parity.
    pub index: u8,
    /// The drive it is on.
    pub drive: DriveId,
    /// Which physical copy.
    pub copy: CopyId,
}

/// What a read needs to know of a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobLocation {
    /// Its id.
    pub id: BlobId,
    /// How it is cut.
    pub geometry: Geometry,
    /// The geometry and the tier that its storage class asked for. Repair and rebalancing bring it there when offline drives
    /// forced something else.
    pub asked: BlobSpec,
    /// How its parity is computed.
    pub matrix: Matrix,
    /// Length in bytes.
    pub len: u64,
    /// Its durable copies, by index.
    pub copies: Vec<CopyPlace>,
}

/// Packed length of one copy: index (1), drive (8), copy (8), big-endian.
const COPY_LEN: usize = 17;

/// Copies one behind the other, in a few bytes each.
pub(crate) fn pack(copies: &[CopyPlace]) -> Vec<u8> {
    let mut packed = Vec::with_capacity(copies.len() * COPY_LEN);
    for place in copies {
        packed.push(place.index);
        packed.extend_from_slice(&place.drive.to_bytes());
        packed.extend_from_slice(&place.copy.to_bytes());
    }
    packed
}

/// Undoes [`pack`].
pub(crate) fn unpack(packed: &[u8]) -> Option<Vec<CopyPlace>> {
    if !packed.len().is_multiple_of(COPY_LEN) {
        return None;
    }
    let place = |packed: &[u8; COPY_LEN]| {
        let (&index, ids) = packed.split_first()?;
        let (drive, copy) = ids.split_at_checked(DriveId::LEN)?;
        let (drive, copy) = (DriveId::from_slice(drive)?, CopyId::from_slice(copy)?);
        Some(CopyPlace { index, drive, copy })
    };
    packed.as_chunks().0.iter().map(place).collect()
}

/// The message.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(fixed64, tag = "1")]
    session: u64,
    #[prost(uint64, tag = "2")]
    sequence: u64,
    #[prost(uint32, tag = "3")]
    data: u32,
    #[prost(uint32, tag = "4")]
    parity: u32,
    #[prost(uint32, tag = "5")]
    matrix: u32,
    #[prost(uint64, tag = "6")]
    len: u64,
    #[prost(bytes = "vec", tag = "7")]
    copies: Vec<u8>,
    #[prost(uint32, tag = "8")]
    asked_data: u32,
    #[prost(uint32, tag = "9")]
    asked_parity: u32,
    #[prost(uint32, tag = "10")]
    asked_tier: u32,
}

/// Data shards, parity shards and tier (0 hot, 1 warm, 2 cold). The default is all 0, which takes no room.
pub(crate) fn asked_to_numbers(asked: BlobSpec) -> (u32, u32, u32) {
    let (data, parity) = asked.geometry.map_or((0, 0), |g| (g.data() as u32, g.parity() as u32));
    let tier = match asked.tier {
        DriveTier::Hot => 0,
        DriveTier::Warm => 1,
        DriveTier::Cold => 2,
    };
    (data, parity, tier)
}

/// Undoes [`asked_to_numbers`]; `None` when the numbers are no geometry or no tier.
pub(crate) fn asked_from_numbers(data: u32, parity: u32, tier: u32) -> Option<BlobSpec> {
    let geometry = if (data, parity) == (0, 0) { None } else { Some(geometry(data, parity)?) };
    Some(BlobSpec { geometry, tier: *DriveTier::ALL.get(tier as usize)? })
}

fn geometry(data: u32, parity: u32) -> Option<Geometry> {
    Geometry::new(u8::try_from(data).ok()?, u8::try_from(parity).ok()?)
}

impl BlobLocation {
    /// The drive of each copy.
    pub fn copy_drives(&self) -> Vec<DriveId> {
        self.copies.iter().map(|copy| copy.drive).collect()
    }

    /// Whether a move or a re-encoding would let it survive a machine or zone.
    pub fn is_exposed(&self, topology: &blobs::Topology) -> bool {
        topology.is_exposed(self.asked, self.geometry, &self.copy_drives())
    }

    pub(crate) fn to_wire(&self) -> Wire {
        let (asked_data, asked_parity, asked_tier) = asked_to_numbers(self.asked);
        Wire {
            session: self.id.session.get(),
            sequence: self.id.sequence,
            data: self.geometry.data() as u32,
            parity: self.geometry.parity() as u32,
            matrix: u32::from(self.matrix.number()),
            len: self.len,
            copies: pack(&self.copies),
            asked_data,
            asked_parity,
            asked_tier,
        }
    }

    /// `None` when the numbers make no sense together.
    pub(crate) fn from_wire(wire: &Wire) -> Option<Self> {
        let geometry = geometry(wire.data, wire.parity)?;
        let asked = asked_from_numbers(wire.asked_data, wire.asked_parity, wire.asked_tier)?;
        let matrix = Matrix::from_number(u8::try_from(wire.matrix).ok()?).ok()?;
        let copies = unpack(&wire.copies)?;
        if copies.iter().any(|place| usize::from(place.index) >= geometry.total()) {
            return None;
        }
        let id = BlobId { session: SessionId::new(wire.session), sequence: wire.sequence };
        Some(Self { id, geometry, asked, matrix, len: wire.len, copies })
    }

    /// Of a blob just written.
    pub fn of(blob: &StoredBlob) -> Self {
        let place = |c: &ShardCopy| CopyPlace { index: c.index, drive: c.drive, copy: c.copy };
        Self {
            id: blob.id,
            geometry: blob.geometry,
            asked: blob.asked,
            matrix: blob.matrix,
            len: blob.len,
            copies: blob.copies.iter().map(place).collect(),
        }
    }

    /// Bytes of one copy of one shard.
    pub fn shard_bytes(&self) -> u64 {
        BlobShape { geometry: self.geometry, len: self.len }.shard_len()
    }

    /// For reading.
    pub fn to_stored(&self) -> StoredBlob {
        StoredBlob {
            id: self.id,
            geometry: self.geometry,
            asked: self.asked,
            matrix: self.matrix,
            len: self.len,
            copies: self.shard_copies(),
            missing: Vec::new(),
        }
    }

    /// Its copies, as the blob store names them.
    pub fn shard_copies(&self) -> Vec<ShardCopy> {
        let copy = |c: &CopyPlace| ShardCopy { index: c.index, drive: c.drive, copy: c.copy };
        self.copies.iter().map(copy).collect()
    }

    /// Whether there are shards of which it names no copy.
    pub fn lacks_shards(&self) -> bool {
        let total = self.geometry.total();
        (0..total).any(|index| !self.copies.iter().any(|copy| usize::from(copy.index) == index))
    }

    /// One copy of each shard that `counts`.
    pub fn group(&self, domains: &DriveDomains, counts: impl Fn(&CopyPlace) -> bool) -> ShardGroup {
        let mut seen = BTreeSet::new();
        let copies = self.copies.iter().filter(|place| domains.has(place.drive) && counts(place));
        let drives = copies.filter(|place| seen.insert(place.index)).map(|place| place.drive);
        domains.group(self.geometry.data(), drives)
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use proptest::prelude::*;

    use super::*;

    /// A blob in three shards, as golden records carry it.
    pub(crate) fn sample() -> BlobLocation {
        let place = |index: u8| CopyPlace {
            index,
            drive: DriveId::new(0xd0 + u64::from(index)),
            copy: CopyId::new(0xc0 + u64::from(index)),
        };
        BlobLocation {
            id: BlobId { session: SessionId::new(0x1122), sequence: 7 },
            geometry: Geometry::new(2, 1).expect("a geometry"),
            asked: BlobSpec::default(),
            matrix: Matrix::Cauchy,
            len: 100_000,
            copies: (0..3).map(place).collect(),
        }
    }

    pub(crate) fn specs() -> impl Strategy<Value = BlobSpec> {
        let tiers = prop::sample::select(DriveTier::ALL.to_vec());
        (0_u8..=20, 0_u8..=12, tiers).prop_map(|(data, parity, tier)| BlobSpec {
            geometry: Geometry::new(data, parity),
            tier,
        })
    }

    pub(crate) fn locations() -> impl Strategy<Value = BlobLocation> {
        let numbers = (1_u8..=20, 0_u8..=12, any::<bool>());
        let copies = prop::collection::vec((any::<u8>(), any::<u64>(), any::<u64>()), 0..16);

        (any::<u64>(), any::<u64>(), numbers, specs(), any::<u64>(), copies).prop_map(
            |(session, sequence, (data, parity, cauchy), asked, len, copies)| BlobLocation {
                id: BlobId { session: SessionId::new(session), sequence },
                geometry: Geometry::new(data, parity).expect("a geometry"),
                asked,
                matrix: if cauchy { Matrix::Cauchy } else { Matrix::Vandermonde },
                len,
                copies: copies
                    .into_iter()
                    .map(|(index, drive, copy)| CopyPlace {
                        index: index % (data + parity),
                        drive: DriveId::new(drive),
                        copy: CopyId::new(copy),
                    })
                    .collect(),
            },
        )
    }

    proptest! {
        #[test]
        fn locations_round_trip(location in locations()) {
            prop_assert_eq!(BlobLocation::from_wire(&location.to_wire()), Some(location));
        }
    }

    #[test]
    fn impossible_locations_are_refused() {
        let good = sample().to_wire();
        for bad in [
            Wire { data: 0, ..good.clone() },
            Wire { data: 300, ..good.clone() },
            Wire { parity: 31, ..good.clone() },
            Wire { matrix: 9, ..good.clone() },
            Wire { asked_parity: 1, ..good.clone() },
            Wire { asked_tier: 3, ..good.clone() },
            Wire { asked_data: 300, ..good.clone() },
            Wire { copies: vec![0; 16], ..good.clone() },
            Wire { copies: vec![3; 17], ..good.clone() },
        ] {
            assert_eq!(BlobLocation::from_wire(&bad), None);
        }
        assert!(BlobLocation::from_wire(&good).is_some());
    }
}

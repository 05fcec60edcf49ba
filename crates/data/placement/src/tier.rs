//! Tiers: fast drives for data in use, cheap drives for data at rest.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The tier of a drive, and the tier that a storage class prefers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DriveTier {
    /// Data in use.
    #[default]
    Hot,
    /// Data that clients rarely read.
    Warm,
    /// Archives.
    Cold,
}

/// A text that names no tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a tier is hot, warm or cold")]
pub struct UnknownTier;

impl DriveTier {
    /// All tiers, the fastest first.
    pub const ALL: [Self; 3] = [Self::Hot, Self::Warm, Self::Cold];

    /// The name that operators use.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Hot => "hot",
            Self::Warm => "warm",
            Self::Cold => "cold",
        }
    }

    /// The rank of `other` as a place for data of this tier: 0 for the tier itself, then 1 and 2.
    pub fn distance(self, other: Self) -> usize {
        self.nearest_first().into_iter().take_while(|tier| *tier != other).count()
    }

    /// Warm data prefers cold drives to hot ones, because its class exists to spare the hot ones.
    pub(crate) const fn nearest_first(self) -> [Self; 3] {
        match self {
            Self::Hot => [Self::Hot, Self::Warm, Self::Cold],
            Self::Warm => [Self::Warm, Self::Cold, Self::Hot],
            Self::Cold => [Self::Cold, Self::Warm, Self::Hot],
        }
    }
}

impl fmt::Display for DriveTier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for DriveTier {
    type Err = UnknownTier;

    fn from_str(text: &str) -> Result<Self, UnknownTier> {
        Self::ALL.into_iter().find(|tier| tier.as_str() == text).ok_or(UnknownTier)
    }
}

/// The form in a stored layout. Hot is the empty text, so a layout without tiers keeps its bytes.
pub(crate) mod stored {
    use serde::{Deserialize as _, Deserializer, Serializer};

    use super::DriveTier;

    pub(crate) fn serialize<S: Serializer>(tier: &DriveTier, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(if *tier == DriveTier::Hot { "" } else { tier.as_str() })
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<DriveTier, D::Error> {
        Ok(String::deserialize(from)?.parse().unwrap_or_default())
    }
}

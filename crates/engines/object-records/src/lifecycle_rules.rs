//! The value of the setting for lifecycle rules, in the stored form of the crate `lifecycle`. See [`super::setting`].

use bytes::Bytes;
use lifecycle::LifecycleRules;

use super::{Record, Undecodable};

impl Record for LifecycleRules {
    const NAME: &'static str = "lifecycle configuration";

    fn encode(&self) -> Bytes {
        self.to_stored().into()
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        Self::from_stored(value).ok_or(Undecodable(Self::NAME))
    }
}

//! What a node says of itself. What the names mean is for those who read them.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use crate::limits::{FACTS_MAX, FACTS_MAX_BYTES};

/// A few short strings by name, such as where a node is reached and what fails together with it. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts(Arc<BTreeMap<String, String>>);

/// More than a node may say of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a node may say {FACTS_MAX} things of itself, in {FACTS_MAX_BYTES} bytes with their names: say less"
)]
pub struct TooManyFacts;

impl Facts {
    /// Values by their names.
    pub fn new(facts: BTreeMap<String, String>) -> Result<Self, TooManyFacts> {
        let bytes: usize = facts.iter().map(|(name, value)| name.len() + value.len()).sum();
        if facts.len() > FACTS_MAX || bytes > FACTS_MAX_BYTES {
            return Err(TooManyFacts);
        }
        Ok(Self(Arc::new(facts)))
    }
}

impl Deref for Facts {
    type Target = BTreeMap<String, String>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

//! The record `/access-patterns/sizes/BUCKET`: the current objects below a bucket's largest prefixes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kv::control::{ACCESS_PATTERN, FORMAT_VERSION};
use kv::{Key, KeyRange, KvError};
use lifecycle::VersionFacts;
use serde::{Deserialize, Serialize};
use types::{BucketId, UnixMillis};

use crate::last_read::prefixes;

/// The ages that the record tells apart, and so the `Days` that an advised rule can have.
pub(crate) const AGES_DAYS: [u16; 8] = [1, 7, 14, 30, 60, 90, 180, 365];
/// No smaller object moves to a class of AWS by default.
const LARGE_BYTES: u64 = 128 * 1024;
const RECORD_MAX_BYTES: usize = 32 * 1024;

#[derive(Serialize, Deserialize)]
pub(crate) struct BucketSizes {
    v: u32,
    pub(crate) bucket: String,
    pub(crate) id: BucketId,
    pub(crate) prefixes: BTreeMap<String, PrefixSizes>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct PrefixSizes {
    pub(crate) oldest_ms: UnixMillis,
    pub(crate) newest_ms: UnixMillis,
    pub(crate) groups: Vec<ObjectGroup>,
}

/// Objects that an advised rule treats alike.
#[derive(Serialize, Deserialize)]
pub(crate) struct ObjectGroup {
    pub(crate) class: String,
    /// The highest of [`AGES_DAYS`] that they have reached, or 0.
    pub(crate) days: u16,
    is_large: bool,
    pub(crate) objects: u64,
    pub(crate) bytes: u64,
}

pub(crate) fn json_len(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |json| json.len())
}

impl BucketSizes {
    pub(crate) fn key(bucket: &str) -> Result<Key, KvError> {
        Ok(ACCESS_PATTERN.key(&[&"sizes", &bucket])?)
    }

    pub(crate) fn range() -> Result<KeyRange, KvError> {
        Ok(KeyRange::prefix(&ACCESS_PATTERN.prefix(&[&"sizes"])?))
    }

    pub(crate) fn new(bucket: &str, id: BucketId) -> Self {
        Self { v: FORMAT_VERSION, bucket: bucket.to_owned(), id, prefixes: BTreeMap::new() }
    }

    pub(crate) fn add(&mut self, object: &VersionFacts<'_>, age_days: u64) {
        let VersionFacts { key, written, len, class: Some(class), .. } = *object else { return };
        let days = AGES_DAYS.into_iter().rfind(|days| u64::from(*days) <= age_days).unwrap_or(0);
        let (class, is_large) = (class.as_str(), len >= LARGE_BYTES);
        for prefix in prefixes(key) {
            let empty = PrefixSizes { oldest_ms: written, newest_ms: written, groups: Vec::new() };
            let PrefixSizes { oldest_ms, newest_ms, groups } =
                self.prefixes.entry(prefix.to_owned()).or_insert(empty);
            (*oldest_ms, *newest_ms) = (written.min(*oldest_ms), written.max(*newest_ms));
            let kind = (class, days, is_large);
            match groups.iter_mut().find(|it| (it.class.as_str(), it.days, it.is_large) == kind) {
                Some(it) => (it.objects, it.bytes) = (it.objects + 1, it.bytes.saturating_add(len)),
                None => {
                    let class = class.to_owned();
                    groups.push(ObjectGroup { class, days, is_large, objects: 1, bytes: len });
                }
            }
        }
    }

    /// Drops the smallest prefixes that exceed the record. Those of `last_key` stay, because they may still grow; keys
    /// arrive in order, so the sums of all others are final.
    pub(crate) fn trim(&mut self, last_key: &str) {
        let mut all = Vec::from_iter(std::mem::take(&mut self.prefixes));
        all.sort_by_key(|(_, sizes)| Reverse(sizes.bytes()));
        let mut bytes = 0;
        all.retain(|entry| {
            bytes += json_len(entry);
            bytes <= RECORD_MAX_BYTES || last_key.starts_with(&entry.0)
        });
        self.prefixes.extend(all);
    }
}

impl PrefixSizes {
    pub(crate) fn bytes(&self) -> u64 {
        self.groups.iter().map(|group| group.bytes).fold(0, u64::saturating_add)
    }
}

/// Applies `accept` to prefixes in ascending order, and skips those below an accepted one.
pub(crate) fn outermost<'a, V, T>(
    prefixes: &'a BTreeMap<String, V>,
    mut accept: impl FnMut(&'a str, &'a V) -> Option<T>,
) -> Vec<T> {
    let (mut accepted, mut last) = (Vec::new(), None::<&str>);
    for (prefix, value) in prefixes {
        if last.is_none_or(|last| !prefix.starts_with(last))
            && let Some(item) = accept(prefix, value)
        {
            accepted.push(item);
            last = Some(prefix);
        }
    }
    accepted
}

//! What is said of a table beside its keys: how much it may be used, whether it may be removed, and its tags.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use types::UnixMillis;

use crate::definition::{Definition, KeyKind};
use crate::error::UpdateTableError;
use crate::spec::IndexSpec;
use crate::throughput::Access;

/// Most tags of a table.
pub const TAGS_MAX: usize = 50;
/// Most streams of a table, with those that have ended and can still be read.
pub const STREAMS_MAX: usize = 50;

/// Capacity units a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Throughput {
    /// For reads of 4 KB.
    pub reads: u64,
    /// For writes of 1 KB.
    pub writes: u64,
}

/// How much a table or an index may be used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Billing {
    /// As much as there is: `PAY_PER_REQUEST`.
    #[default]
    OnDemand,
    /// So much: `PROVISIONED`.
    Provisioned(Throughput),
}

/// Most request units a second of a table or an index that is billed on demand: `OnDemandThroughput`. `None` where there is no bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnDemandLimit {
    /// For reads of 4 KB.
    pub reads: Option<u64>,
    /// For writes of 1 KB.
    pub writes: Option<u64>,
}

/// What is to become of an [`OnDemandLimit`]. What it does not name stays, and `Some(None)` removes a bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OnDemandChange {
    /// Of reads.
    pub reads: Option<Option<u64>>,
    /// Of writes.
    pub writes: Option<Option<u64>>,
}

impl OnDemandLimit {
    fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// What a change makes of it.
    pub fn with(self, change: OnDemandChange) -> Self {
        Self {
            reads: change.reads.unwrap_or(self.reads),
            writes: change.writes.unwrap_or(self.writes),
        }
    }
}

/// When items go by themselves.
/// <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/howitworks-ttl.html>
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Expiry {
    /// Never.
    #[default]
    Never,
    /// At the time that this attribute says, a number of seconds since 1970.
    At(String),
}

/// A change of expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiryChange {
    /// Attribute with the expiry time. Must match the current one to disable expiry.
    pub attribute: String,
    /// Whether items expire.
    pub is_on: bool,
}

/// What a stream tells of a changed item beside its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum View {
    /// Nothing.
    KeysOnly,
    /// It as it is.
    NewImage,
    /// It as it was.
    OldImage,
    /// Both.
    NewAndOldImages,
}

/// A stream of all that becomes of a table's items. It can be read for a day after it has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// Its number in the table: never used again.
    pub number: u16,
    /// What it tells.
    pub view: View,
    /// When it began.
    pub begun_at_ms: UnixMillis,
    /// When it ended; `None` while it goes on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at_ms: Option<UnixMillis>,
    /// Whether it has a shard in each slice. Needs format 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_spread: bool,
    /// Random if a standby has begun it, and part of the ids of its shards. Each site has its own sequence numbers, so a
    /// consumer must not resume in a shard of the other site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site_tag: Option<u16>,
}

impl Stream {
    /// The numbers of its shards. Each is stored as a stream of its own.
    pub fn shards(&self) -> std::ops::Range<u16> {
        self.number..self.number.saturating_add(if self.is_spread {
            kv::Slices::DATA as u16
        } else {
            1
        })
    }

    /// The shard for the items of a slice. Its number ends with the slice's four bits, so it lies there too.
    pub(crate) fn shard_of(&self, slice: usize) -> u16 {
        self.shards()
            .find(|shard| usize::from(*shard) % kv::Slices::DATA == slice)
            .unwrap_or(self.number)
    }
}

/// All of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// How much the table may be used.
    pub billing: Billing,
    /// The same of global indexes, by their names, where a table has so much and no more.
    pub index_throughput: BTreeMap<String, Throughput>,
    /// Time of the last change to billing on demand; `None` when the billing mode never changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_demand_since_ms: Option<UnixMillis>,
    /// How much the table may be used at most where it is billed on demand.
    #[serde(default, skip_serializing_if = "OnDemandLimit::is_none")]
    pub on_demand_limit: OnDemandLimit,
    /// The same of global indexes, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub index_on_demand_limits: BTreeMap<String, OnDemandLimit>,
    /// Whether it is counted what each partition has, with its entries in local indexes. Not so in tables from before that was done.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counts_collections: bool,
    /// Whether its local indexes, its times of expiry and its log lie in the slices of their items. Needs format 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_spread: bool,
    /// Whether its counters have a part in each slice. Needs format 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counts_by_slice: bool,
    /// Whether it is said to be used rarely: `STANDARD_INFREQUENT_ACCESS`. That is told, and changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_infrequent: bool,
    /// Whether it is told that its items are sealed: `SSEDescription`. They are in any case.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tells_sealing: bool,
    /// It cannot be removed.
    pub is_protected: bool,
    /// When its items go.
    pub expiry: Expiry,
    /// Whether items that were there before that was said are still to be looked at.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_expiry_filling: bool,
    /// Streams of its changes, the newest last. One at most goes on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<Stream>,
    /// Set while its changes are logged for recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<crate::recovery::TableLog>,
    /// Set while it serves no items.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<crate::recovery::TablePhase>,
    /// Set if it was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<crate::recovery::TableOrigin>,
    /// Labels, which mean nothing here.
    pub tags: BTreeMap<String, String>,
}

/// What is to be different. What it does not name stays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// How much the table may be used.
    pub billing: Option<Billing>,
    /// The same of global indexes.
    pub index_throughput: BTreeMap<String, Throughput>,
    /// How much it may be used at most where it is billed on demand.
    pub on_demand_limit: OnDemandChange,
    /// The same of global indexes.
    pub index_on_demand_limits: BTreeMap<String, OnDemandChange>,
    /// Whether it is said to be used rarely.
    pub is_infrequent: Option<bool>,
    /// Whether it is told that its items are sealed.
    pub tells_sealing: Option<bool>,
    /// Whether it can be removed.
    pub is_protected: Option<bool>,
    /// When its items go.
    pub expiry: Option<ExpiryChange>,
    /// Tags, and what they become; `None` removes one.
    pub tags: BTreeMap<String, Option<String>>,
    /// A global index that comes or goes.
    pub index: Option<IndexChange>,
    /// A stream that begins, or with `None` the one that ends.
    pub stream: Option<Option<View>>,
}

/// What is to become of a global index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IndexChange {
    /// It is made, and then filled with the items that are there.
    Add {
        /// As asked for.
        index: IndexSpec,
        /// `AttributeDefinitions`: what its keys are, where the table does not say it.
        attributes: Vec<(String, KeyKind)>,
    },
    /// The one of this name is removed.
    Remove(String),
}

impl Settings {
    /// Whether it is billed by what is asked of it.
    pub fn is_on_demand(&self) -> bool {
        self.billing == Billing::OnDemand
    }

    /// Whether anything bounds how much it may be used.
    pub(crate) fn has_bounds(&self) -> bool {
        !self.is_on_demand()
            || !self.on_demand_limit.is_none()
            || !self.index_on_demand_limits.is_empty()
    }

    /// Most units a second of the table, or of a global index by its name; `None` where there is no bound.
    pub(crate) fn units_per_second(&self, index: Option<&str>, access: Access) -> Option<u64> {
        let (reads, writes) = match (self.billing, index) {
            (Billing::OnDemand, index) => {
                let limit = match index {
                    None => self.on_demand_limit,
                    Some(index) => *self.index_on_demand_limits.get(index)?,
                };
                (limit.reads, limit.writes)
            }
            (Billing::Provisioned(of_table), index) => {
                let Throughput { reads, writes } = match index {
                    None => of_table,
                    Some(index) => *self.index_throughput.get(index)?,
                };
                (Some(reads), Some(writes))
            }
        };
        match access {
            Access::Read => reads,
            Access::Write => writes,
        }
    }

    /// The stream that goes on, if there is one.
    pub fn stream(&self) -> Option<&Stream> {
        self.streams.last().filter(|stream| stream.ended_at_ms.is_none())
    }

    /// Begins a stream, and gives its number; `None` when the table has as many as it may have.
    pub(crate) fn begin_stream(
        &mut self,
        definition: &mut Definition,
        view: View,
        now: UnixMillis,
    ) -> Option<u16> {
        if self.streams.len() >= STREAMS_MAX {
            return None;
        }
        let number = definition.take_number()?;
        // The time names the stream and orders the pages of a list, so it must grow even if the clock does not.
        let earliest_ms = self.streams.last().map_or(0, |last| last.begun_at_ms.0 + 1);
        let stream = Stream {
            number,
            view,
            begun_at_ms: UnixMillis(now.0.max(earliest_ms)),
            ended_at_ms: None,
            is_spread: self.counts_by_slice,
            site_tag: None,
        };
        stream.shards().skip(1).try_for_each(|_| definition.take_number().map(drop))?;
        self.streams.push(stream);
        Some(number)
    }

    /// Begins or ends a stream, if that is to be. Gives the number of one that begins.
    ///
    /// # Errors
    /// When there is one already, or none, or there were too many of late.
    pub(crate) fn change_stream(
        &mut self,
        definition: &mut Definition,
        changes: &Changes,
        now: UnixMillis,
    ) -> Result<Option<u16>, UpdateTableError> {
        match (changes.stream, self.stream().is_some()) {
            (None, _) => Ok(None),
            (Some(Some(_)), true) => Err(UpdateTableError::HasStream),
            (Some(None), false) => Err(UpdateTableError::HasNoStream),
            (Some(Some(view)), false) => {
                let begun = self.begin_stream(definition, view, now);
                begun.map(Some).ok_or(UpdateTableError::TooManyStreams)
            }
            (Some(None), true) => {
                if let Some(stream) = self.streams.last_mut() {
                    stream.ended_at_ms = Some(now);
                }
                Ok(None)
            }
        }
    }

    /// What these changes make of them.
    pub(crate) fn with(&self, changes: &Changes) -> Self {
        let mut settings = self.clone();
        if let Some(billing) = changes.billing {
            settings.billing = billing;
        }
        if let Some(is_protected) = changes.is_protected {
            settings.is_protected = is_protected;
        }
        if let Some(is_infrequent) = changes.is_infrequent {
            settings.is_infrequent = is_infrequent;
        }
        if let Some(tells_sealing) = changes.tells_sealing {
            settings.tells_sealing = tells_sealing;
        }
        if let Some(ExpiryChange { attribute, is_on }) = &changes.expiry {
            settings.expiry = if *is_on { Expiry::At(attribute.clone()) } else { Expiry::Never };
            settings.is_expiry_filling = *is_on;
        }
        settings.index_throughput.extend(changes.index_throughput.clone());
        settings.on_demand_limit = settings.on_demand_limit.with(changes.on_demand_limit);
        for (name, change) in &changes.index_on_demand_limits {
            let limit = settings.index_on_demand_limits.entry(name.clone()).or_default();
            *limit = limit.with(*change);
        }
        settings.index_on_demand_limits.retain(|_, limit| !limit.is_none());
        // What is said of one way of billing does not outlive it.
        match settings.billing {
            Billing::OnDemand => settings.index_throughput.clear(),
            Billing::Provisioned(_) => {
                settings.on_demand_limit = OnDemandLimit::default();
                settings.index_on_demand_limits.clear();
            }
        }
        if let Some(IndexChange::Remove(name)) = &changes.index {
            settings.index_throughput.remove(name);
            settings.index_on_demand_limits.remove(name);
        }
        for (name, value) in &changes.tags {
            match value {
                Some(value) => settings.tags.insert(name.clone(), value.clone()),
                None => settings.tags.remove(name),
            };
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_named_stays() {
        let throughput = Throughput { reads: 5, writes: 6 };
        let settings = Settings {
            billing: Billing::Provisioned(throughput),
            index_throughput: BTreeMap::from([("g".to_owned(), throughput)]),
            is_protected: true,
            expiry: Expiry::At("t".to_owned()),
            tags: BTreeMap::from([("a".to_owned(), "1".to_owned())]),
            ..Settings::default()
        };
        assert_eq!(settings.with(&Changes::default()), settings);
        let tags = BTreeMap::from([("a".to_owned(), None), ("b".to_owned(), Some("2".to_owned()))]);
        let changed = settings.with(&Changes {
            billing: Some(Billing::OnDemand),
            tags,
            ..Changes::default()
        });
        let expected = Settings {
            is_protected: true,
            expiry: Expiry::At("t".to_owned()),
            tags: BTreeMap::from([("b".to_owned(), "2".to_owned())]),
            ..Settings::default()
        };
        assert_eq!(changed, expected);
    }
}

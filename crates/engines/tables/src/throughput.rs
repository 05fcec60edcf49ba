//! Token buckets that hold a table and its global indexes to the throughput that was said of them.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/burst-adaptive-capacity.html>
//!
//! What a request takes is known when it is done. So it is let in while its bucket has anything left, and what it took goes from the bucket
//! afterwards; that may leave a debt, which those behind it wait for. What is not used within five minutes is lost. Each process counts the
//! requests that go through it.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use types::{AccountId, TableName};

use crate::capacity::{Capacity, Halves};
use crate::settings::Settings;

/// For how long throughput is kept that nobody uses.
const KEPT: Duration = Duration::from_secs(300);
/// How long others wait at most for what somebody took beyond that: one large request is not to close a small table for hours.
const DEBT_MAX: Duration = Duration::from_secs(60);
const HALF_SECOND_NANOS: u64 = 500_000_000;
/// How long a limit counts as throttling after its last refusal.
const REPORTED_FOR: Duration = Duration::from_secs(300);
/// The most limits that a process reports, because they travel in each status of its node.
const REPORTED_MAX: usize = 32;

/// What a process does with the capacity of provisioned tables. The maximum of an on-demand table always holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProvisionedCapacity {
    /// Requests beyond it are refused, as on AWS.
    #[default]
    Enforced,
    /// It is stored and described, and limits nothing.
    Ignored,
}

/// What a request does to a table, or to an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// It reads.
    Read,
    /// It writes.
    Write,
}

/// More was asked for than a table or an index has throughput.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Throttled {
    /// The global index, by its name; `None` when it is the table itself.
    pub index: Option<String>,
    /// Of what there was too much.
    pub access: Access,
    /// Whether the bound is one of a table that is billed on demand.
    pub is_on_demand: bool,
}

impl fmt::Display for Throttled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.is_on_demand, &self.index) {
            (true, _) => {
                "Throughput exceeds the maximum OnDemandThroughput configured on table or index."
            }
            (false, None) => {
                "The level of configured provisioned throughput for the table was exceeded. Consider increasing your provisioning level with the UpdateTable API."
            }
            (false, Some(_)) => {
                "The level of configured provisioned throughput for one or more global secondary indexes of the table was exceeded. Consider increasing your provisioning level for the under-provisioned global secondary indexes with the UpdateTable API"
            }
        })
    }
}

/// A limit of a table that has refused requests lately.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ThrottledTable {
    /// The table's owner.
    pub tenant: AccountId,
    /// The table's name.
    pub table: TableName,
    /// The global index with the limit; `None` for the table itself.
    pub index: Option<String>,
    /// The requests that the limit concerns.
    pub access: Access,
    /// The limit, in units a second.
    pub units: u64,
    /// Whether it is the maximum of an on-demand table.
    pub is_on_demand: bool,
}

/// The limits that have refused requests, each with the time of its last refusal.
#[derive(Debug, Default)]
pub(crate) struct RecentRefusals(Mutex<BTreeMap<ThrottledTable, Duration>>);

impl RecentRefusals {
    pub(crate) fn record(&self, limit: ThrottledTable, now: Duration) {
        let mut all = self.0.lock();
        all.insert(limit, now);
        if all.len() > REPORTED_MAX
            && let Some(oldest) = all.iter().min_by_key(|(_, at)| **at).map(|(it, _)| it.clone())
        {
            all.remove(&oldest);
        }
    }

    pub(crate) fn list(&self, now: Duration) -> Vec<ThrottledTable> {
        let mut all = self.0.lock();
        all.retain(|_, at| now.saturating_sub(*at) < REPORTED_FOR);
        all.keys().cloned().collect()
    }
}

/// The buckets of one table: for each, by the name of the index that it is of, the time at which it is full again. One that is not there is full.
#[derive(Debug, Default)]
pub(crate) struct Buckets(Mutex<HashMap<(Option<String>, Access), Duration>>);

impl Buckets {
    /// Lets a request in, if there is something left for it. `now`: since any moment that stays the same.
    pub(crate) fn admit(
        &self,
        settings: &Settings,
        index: Option<&str>,
        access: Access,
        now: Duration,
    ) -> Result<(), Throttled> {
        if settings.units_per_second(index, access).is_none() {
            return Ok(());
        }
        let index = index.map(str::to_owned);
        match self.0.lock().get(&(index.clone(), access)) {
            Some(full) if full.saturating_sub(now) >= KEPT => {
                Err(Throttled { index, access, is_on_demand: settings.is_on_demand() })
            }
            _ => Ok(()),
        }
    }

    /// Takes what a request needed.
    pub(crate) fn take(
        &self,
        settings: &Settings,
        access: Access,
        taken: &Capacity,
        now: Duration,
    ) {
        // Local indexes have no throughput of their own.
        let of_table = (None, taken.table + taken.local.values().sum::<Halves>());
        let of_indexes = taken.global.iter().map(|(name, halves)| (Some(name.as_str()), *halves));
        for (index, halves) in std::iter::once(of_table).chain(of_indexes) {
            let Some(units) = settings.units_per_second(index, access) else { continue };
            let nanos = halves.saturating_mul(HALF_SECOND_NANOS) / units.max(1);
            let mut buckets = self.0.lock();
            let full = buckets.entry((index.map(str::to_owned), access)).or_default();
            let after = (*full).max(now) + Duration::from_nanos(nanos);
            *full = after.min(now + KEPT + DEBT_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::settings::{Billing, OnDemandLimit, Throughput};

    fn taken(table: Halves, global: Halves) -> Capacity {
        let global = BTreeMap::from([("g".to_owned(), global)]);
        Capacity { table, local: BTreeMap::from([("l".to_owned(), 2)]), global }
    }

    #[test]
    fn a_bucket_has_five_minutes_and_fills_up_again() {
        let at = Duration::from_secs;
        let (buckets, throughput) = (Buckets::default(), Throughput { reads: 1, writes: 2 });
        let settings = Settings {
            billing: Billing::Provisioned(throughput),
            index_throughput: BTreeMap::from([("g".to_owned(), throughput)]),
            ..Settings::default()
        };
        let admit = |index, now| buckets.admit(&settings, index, Access::Write, at(now));
        assert_eq!(admit(None, 0), Ok(()));
        // 599 of 600 units, and then more than is left.
        buckets.take(&settings, Access::Write, &taken(2 * 598, 0), at(0));
        assert_eq!(admit(None, 0), Ok(()));
        buckets.take(&settings, Access::Write, &taken(2 * 10, 2), at(0));
        let refused = Throttled { index: None, access: Access::Write, is_on_demand: false };
        assert_eq!(admit(None, 0), Err(refused.clone()));
        assert_eq!(admit(None, 5), Err(refused));
        assert_eq!(admit(None, 6), Ok(()));
        assert_eq!((admit(Some("g"), 0), admit(Some("other"), 0)), (Ok(()), Ok(())));
        assert_eq!(buckets.admit(&settings, None, Access::Read, at(0)), Ok(()));
        // Whatever somebody takes, others wait for a minute at most.
        buckets.take(&settings, Access::Write, &taken(u64::MAX / 2, 0), at(6));
        assert_eq!((admit(None, 65).is_err(), admit(None, 67)), (true, Ok(())));
        // However long nothing was used, no more is there than of five minutes.
        buckets.take(&settings, Access::Write, &taken(0, 2 * 601), at(10_000));
        assert!(admit(Some("g"), 10_000).is_err());
    }

    #[test]
    fn the_latest_refusals_displace_the_oldest() {
        let refusals = RecentRefusals::default();
        for units in 0..40 {
            let limit = ThrottledTable {
                tenant: AccountId::new(1).expect("small"),
                table: TableName::new("music").expect("valid"),
                index: None,
                access: Access::Read,
                units,
                is_on_demand: false,
            };
            refusals.record(limit, Duration::from_secs(units));
        }
        let listed = refusals.list(Duration::from_secs(40));
        assert!(listed.iter().map(|limit| limit.units).eq(8..40), "{listed:?}");
    }

    #[test]
    fn on_demand_there_is_a_bound_where_one_was_set() {
        let buckets = Buckets::default();
        let mut settings = Settings::default();
        let admit = |settings: &Settings, access| {
            buckets.admit(settings, None, access, Duration::ZERO).map_err(|error| error.to_string())
        };
        buckets.take(&settings, Access::Read, &taken(u64::MAX / 2, 0), Duration::ZERO);
        settings.on_demand_limit = OnDemandLimit { reads: Some(10), writes: None };
        assert_eq!(admit(&settings, Access::Read), Ok(()));
        for access in [Access::Read, Access::Write] {
            buckets.take(&settings, access, &taken(2 * 3000, 0), Duration::ZERO);
        }
        let refused =
            "Throughput exceeds the maximum OnDemandThroughput configured on table or index.";
        assert_eq!(admit(&settings, Access::Read), Err(refused.to_owned()));
        assert_eq!(admit(&settings, Access::Write), Ok(()));
    }
}

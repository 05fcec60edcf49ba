//! The price book, and its record `/prices`.

use std::collections::BTreeMap;
use std::ops::Range;

use kv::{Batch, Kv, KvError, control};
use placement::DriveTier;
use runtime::Runtime;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::site::{RecordOwner, admit_change};
use types::{BatchId, ErrorKind, Revision};
use usage::model::{Hour, Redundancy};

use crate::{Currency, Day, Money, Month};

/// The bytes of a GB, as on AWS's bills.
pub(crate) const GB: u128 = 1 << 30;
/// Keeps the arithmetic of charges within 128 bits.
const PRICE_MAX: Money = Money::from_cents(100_000_000_000);
/// Keeps the record under 50 KiB.
const CHANGES_MAX: usize = 200;

/// The prices that hold at one time. A GB is 2^30 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Prices {
    /// A raw GB on the hot tier for a month.
    pub hot: Money,
    /// A raw GB on the warm tier for a month.
    pub warm: Money,
    /// A raw GB on the cold tier for a month.
    pub cold: Money,
    /// A GB sent to clients.
    pub egress: Money,
    /// 1,000 requests that only read.
    pub reads: Money,
    /// 1,000 other requests.
    pub writes: Money,
}

/// The prices that change on one day; the others stay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PriceChange {
    /// A raw GB on the hot tier for a month.
    pub hot: Option<Money>,
    /// A raw GB on the warm tier for a month.
    pub warm: Option<Money>,
    /// A raw GB on the cold tier for a month.
    pub cold: Option<Money>,
    /// A GB sent to clients.
    pub egress: Option<Money>,
    /// 1,000 requests that only read.
    pub reads: Option<Money>,
    /// 1,000 other requests.
    pub writes: Option<Money>,
}

/// The currency and the changes to the default prices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PriceBook {
    v: u32,
    /// The currency of all prices, at all times.
    pub currency: Currency,
    changes: BTreeMap<Day, PriceChange>,
}

/// The reason why the price book did not change.
#[derive(Debug, thiserror::Error)]
pub enum PriceError {
    /// A price is too high.
    #[error("a price is at most {PRICE_MAX}, so the prices are unchanged")]
    TooHigh,
    /// The book has its most dates.
    #[error(
        "the price book holds at most {CHANGES_MAX} dates: remove an old one with `undercroft price remove`"
    )]
    TooManyDates,
    /// The book has no such date.
    #[error("no prices were set from {0}: `undercroft price list` shows the dates")]
    NoSuchDate(Day),
    /// The cluster does not use format 3.
    #[error(
        "the prices are unchanged, because the upgrade is not finalized: run `undercroft upgrade finalize`"
    )]
    NotFinalized,
    /// The metadata store failed.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl PriceError {
    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::TooHigh | Self::TooManyDates => ErrorKind::Invalid,
            Self::NoSuchDate(_) => ErrorKind::NotFound,
            Self::NotFinalized => ErrorKind::Conflict,
            Self::Kv(error) => error.kind(),
        }
    }
}

impl From<kv::Contended> for PriceError {
    fn from(error: kv::Contended) -> Self {
        Self::Kv(error.into())
    }
}

impl Prices {
    /// The prices before the first change.
    pub const DEFAULT: Self = Self {
        hot: Money::from_cents(10),
        warm: Money::from_cents(5),
        cold: Money::from_cents(1),
        egress: Money::from_cents(9),
        reads: Money::ZERO,
        writes: Money::ZERO,
    };

    /// The price of a raw GB for a month.
    pub fn of_tier(&self, tier: DriveTier) -> Money {
        match tier {
            DriveTier::Hot => self.hot,
            DriveTier::Warm => self.warm,
            DriveTier::Cold => self.cold,
        }
    }

    /// The cost of logical `bytes` for a whole month, with their overhead.
    pub fn monthly(&self, bytes: u64, Redundancy { tier, data, total }: Redundancy) -> Money {
        self.of_tier(tier).times(u128::from(bytes) * u128::from(total), GB * u128::from(data))
    }

    fn with(self, change: &PriceChange) -> Self {
        Self {
            hot: change.hot.unwrap_or(self.hot),
            warm: change.warm.unwrap_or(self.warm),
            cold: change.cold.unwrap_or(self.cold),
            egress: change.egress.unwrap_or(self.egress),
            reads: change.reads.unwrap_or(self.reads),
            writes: change.writes.unwrap_or(self.writes),
        }
    }
}

impl Default for PriceBook {
    fn default() -> Self {
        Self { v: control::FORMAT_VERSION, currency: Currency::default(), changes: BTreeMap::new() }
    }
}

impl PriceBook {
    /// Reads the cluster's book, which is the default until an operator changes it.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn load(kv: &dyn Kv) -> Result<Self, KvError> {
        Ok(Self::read(kv).await?.0)
    }

    /// Applies `edit` to the cluster's book, and returns the result.
    ///
    /// # Errors
    /// [`PriceError`].
    #[runtime::boxed]
    pub async fn update(
        kv: &dyn Kv,
        runtime: &Runtime,
        batch_id: &(dyn Fn() -> BatchId + Sync),
        edit: &(dyn Fn(&mut Self) -> Result<(), PriceError> + Sync),
    ) -> Result<Self, PriceError> {
        if !tenancy::formats::is_format_3(kv).await? {
            return Err(PriceError::NotFinalized);
        }
        kv::transact(runtime, || async move {
            let (mut book, revision) = Self::read(kv).await?;
            edit(&mut book)?;
            let mut batch = Batch::default();
            let key = control::PRICES.key(&[]).map_err(KvError::from)?;
            control::put(&mut batch, key, revision, &book)?;
            admit_change(kv, &mut batch, RecordOwner::Cluster).await?;
            Ok(kv::commit_known(kv, batch_id(), batch).await?.map(|_| book))
        })
        .await
    }

    async fn read(kv: &dyn Kv) -> Result<(Self, Option<Revision>), KvError> {
        let key = control::PRICES.key(&[])?;
        let (book, revision) = control::read::<Self>(kv, &key).await?.unzip();
        Ok((book.unwrap_or_default(), revision))
    }

    /// The prices in `hour`.
    pub fn at(&self, hour: Hour) -> Prices {
        self.changes
            .range(..=Day::of(hour))
            .map(|(_, change)| change)
            .fold(Prices::DEFAULT, Prices::with)
    }

    /// The days on which prices change, in order.
    pub fn dates(&self) -> impl Iterator<Item = Day> + '_ {
        self.changes.keys().copied()
    }

    /// A sentence for each price of `change` that a day after `from` sets again.
    pub fn endings(&self, from: Day, change: PriceChange) -> Vec<String> {
        let prices = |it: &PriceChange| [it.hot, it.warm, it.cold, it.egress, it.reads, it.writes];
        let names = ["hot", "warm", "cold", "egress", "reads", "writes"].into_iter().enumerate();
        let endings = names.filter_map(|(index, name)| {
            let price = prices(&change)[index]?;
            let mut later = self.changes.iter().filter(|(day, _)| **day > from);
            let (day, next) = later.find_map(|(day, it)| Some((day, prices(it)[index]?)))?;
            Some(format!("{price} for {name} holds only before {day}, whose entry sets {next}"))
        });
        endings.collect()
    }

    /// Cuts `hours` at each change of the prices or the month.
    pub fn periods(&self, hours: Range<Hour>) -> Vec<Range<Hour>> {
        let (mut periods, mut start) = (Vec::new(), hours.start);
        while start < hours.end {
            let cuts = self.dates().map(Day::start).chain([Month::of(start).hours().end]);
            let end = cuts.filter(|cut| *cut > start).fold(hours.end, Hour::min);
            periods.push(start..end);
            start = end;
        }
        periods
    }

    /// Sets prices from the start of a day. Each holds until a later date sets it again.
    ///
    /// # Errors
    /// A price or the number of dates exceeds its limit.
    pub fn set(&mut self, from: Day, change: PriceChange) -> Result<(), PriceError> {
        let PriceChange { hot, warm, cold, egress, reads, writes } = change;
        match [hot, warm, cold, egress, reads, writes].into_iter().flatten().max() {
            None => return Ok(()),
            Some(highest) if highest > PRICE_MAX => return Err(PriceError::TooHigh),
            Some(_) => {}
        }
        if self.changes.len() >= CHANGES_MAX && !self.changes.contains_key(&from) {
            return Err(PriceError::TooManyDates);
        }
        let known = self.changes.entry(from).or_default();
        *known = PriceChange {
            hot: hot.or(known.hot),
            warm: warm.or(known.warm),
            cold: cold.or(known.cold),
            egress: egress.or(known.egress),
            reads: reads.or(known.reads),
            writes: writes.or(known.writes),
        };
        Ok(())
    }

    /// Removes the change of a day, so that the earlier prices continue.
    ///
    /// # Errors
    /// The day has none.
    pub fn remove(&mut self, from: Day) -> Result<(), PriceError> {
        self.changes.remove(&from).map(drop).ok_or(PriceError::NoSuchDate(from))
    }
}

//! Reads the usage of a month, and projects the rest of it.

use std::collections::BTreeMap;
use std::ops::Range;

use kv::{Kv, KvError};
use tenancy::metering::{Payer, Resource};
use types::units::ByteSize;
use types::{AccountId, ErrorKind};
use usage::model::{Holding, Hour, Stored, Tags, Traffic, UsageRow};
use usage::{Usage, UsageError};

use crate::money::scale;
use crate::{Month, PriceBook};

/// The forecast continues the traffic of this many past hours.
const RECENT_HOURS: u64 = 7 * 24;
/// A shorter history counts as this long, so that the first upload is not taken for an hourly habit.
const RECENT_HOURS_MIN: u64 = 24;

/// The usage and the prices of one month, from which statements and exports are computed.
pub struct Bill {
    pub(crate) month: Month,
    pub(crate) book: PriceBook,
    pub(crate) tenant_names: BTreeMap<AccountId, String>,
    /// One row for each period of prices and each resource, oldest first.
    pub(crate) used: Vec<UsageRow>,
    /// The same for the hours that are not closed; `None` if the month has none.
    pub(crate) expected: Option<Vec<UsageRow>>,
    /// The end of the month's closed hours.
    pub(crate) until: Hour,
    pub(crate) notes: Vec<String>,
}

/// The reason why there is no [`Bill`], or no export of it.
#[derive(Debug, thiserror::Error)]
pub enum BillError {
    /// The text names no month.
    #[error("a month is this, last, or YEAR-MONTH such as 2026-06")]
    NoMonth,
    /// The month lies ahead.
    #[error("{0} has not begun: only the current month has a forecast")]
    Future(Month),
    /// The export exceeds its limit.
    #[error("the FOCUS export exceeds {}: use the format csv, or have an operator export one tenant at a time", ByteSize(*.0 as u64))]
    TooLarge(usize),
    /// The usage cannot be read.
    #[error(transparent)]
    Usage(#[from] UsageError),
    /// The metadata store failed.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl BillError {
    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NoMonth | Self::Future(_) | Self::TooLarge(_) => ErrorKind::Invalid,
            Self::Usage(error) => error.kind(),
            Self::Kv(error) => error.kind(),
        }
    }
}

impl Bill {
    /// Reads a month of one tenant or of all. `month` is `this`, which is the default, `last`, or such as `2026-06`.
    ///
    /// # Errors
    /// [`BillError`].
    #[runtime::boxed]
    pub async fn read(
        kv: &dyn Kv,
        usage: &Usage,
        month: Option<&str>,
        tenant: Option<AccountId>,
    ) -> Result<Self, BillError> {
        let (book, closed) = (PriceBook::load(kv).await?, usage.closed().await?);
        let now = usage.now();
        let month = choose_month(month.unwrap_or("this"), now)?;
        let Range { start, end } = month.hours();
        let mut used = Vec::new();
        for period in book.periods(start..end.min(now.next())) {
            used.extend(usage.totals(period, tenant).await?);
        }
        let (until, mut expected, mut notes) = (closed.end.clamp(start, end), None, Vec::new());
        if !tenancy::formats::is_format_3(kv).await? {
            notes.push("costs are counted from `undercroft upgrade finalize` on".to_owned());
        } else if closed.start > start {
            notes.push(format!("the history begins at {}", closed.start));
        }
        if until < end {
            let recent =
                closed.start.max(Hour(closed.end.0.saturating_sub(RECENT_HOURS)))..closed.end;
            let (recent, holdings) =
                (usage.totals(recent, tenant).await?, usage.tagged_holdings(tenant).await?);
            if holdings.iter().any(|(holding, _)| !holding.is_counted) {
                notes.push(
                    "buckets that await their recount may have incomplete classes and parts"
                        .to_owned(),
                );
            }
            if closed.is_empty() {
                notes.push(
                    "the forecast expects no further traffic until the first hour closes"
                        .to_owned(),
                );
            }
            let periods = book.periods(until..end).into_iter();
            expected =
                Some(periods.flat_map(|hours| project(&hours, now, &holdings, &recent)).collect());
        }
        Ok(Self {
            month,
            book,
            tenant_names: usage.tenant_names().await?,
            used,
            expected,
            until,
            notes,
        })
    }

    /// Sentences about figures that are incomplete.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }
}

pub(crate) fn choose_month(text: &str, now: Hour) -> Result<Month, BillError> {
    let this = Month::of(now);
    let text = text.to_ascii_lowercase();
    let month = match text.trim().trim_end_matches("month").trim_end_matches([' ', '-']) {
        "this" | "current" => this,
        "last" | "previous" => Month::of(Hour(this.hours().start.0.saturating_sub(1))),
        date => date.parse().map_err(|_| BillError::NoMonth)?,
    };
    if month > this { Err(BillError::Future(month)) } else { Ok(month) }
}

/// The usage of `hours` if the stored bytes stay, and the resources that still exist keep their recent traffic.
/// That traffic begins after the hour `now`, whose own traffic is already in the costs.
pub(crate) fn project(
    hours: &Range<Hour>,
    now: Hour,
    holdings: &[(Holding, Tags)],
    recent: &[UsageRow],
) -> Vec<UsageRow> {
    let len_hours = u128::from(hours.end.0 - hours.start.0);
    let traffic_hours = u128::from(hours.end.0.saturating_sub(hours.start.max(now.next()).0));
    let row_of = |payer: &Payer, stored| UsageRow {
        hours: hours.clone(),
        payer: payer.clone(),
        tags: BTreeMap::new(),
        stored,
        traffic: Traffic::default(),
    };
    let mut rows = BTreeMap::new();
    for (Holding { payer, classes, .. }, tags) in holdings {
        let stored = classes.iter().map(|held| {
            let bytes = [held.current, held.noncurrent, held.parts].map(|it| u128::from(it.bytes));
            let byte_hours = bytes.iter().sum::<u128>() * len_hours;
            Stored {
                class: held.class.clone(),
                redundancy: held.redundancy,
                byte_hours,
                object_hours: 0,
            }
        });
        rows.insert(payer, UsageRow { tags: tags.clone(), ..row_of(payer, stored.collect()) });
    }
    for past in recent {
        if past.payer.resource == Resource::Tenant {
            rows.insert(&past.payer, row_of(&past.payer, Vec::new()));
        }
        let Some(row) = rows.get_mut(&past.payer) else { continue };
        let past_hours = (past.hours.end.0 - past.hours.start.0).max(RECENT_HOURS_MIN);
        let continued = |count: u64| {
            u64::try_from(scale(count.into(), traffic_hours, past_hours.into())).unwrap_or(u64::MAX)
        };
        row.traffic.bytes_out = continued(past.traffic.bytes_out);
        row.traffic.reads = continued(past.traffic.reads);
        row.traffic.writes = continued(past.traffic.writes);
    }
    rows.into_values().collect()
}

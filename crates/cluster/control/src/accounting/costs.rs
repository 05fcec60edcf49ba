//! Operations on costs and prices.

use costs::{
    Bill, BillError, CostStatement, Currency, Day, Grouping, PriceBook, PriceChange, PriceError,
    Prices,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{AccountId, ErrorKind};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};
use crate::tenants::TenantsError;

/// An export is built in memory.
const EXPORT_MAX_BYTES: usize = 256 << 20;

/// Shows the costs of a month, and the forecast of the current one.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetCosts {
    /// `this`, which is the default, `last`, or a month such as `2026-06`.
    pub month: Option<String>,
    /// Only this tenant: its name or account id.
    pub tenant: Option<String>,
    /// `resource`, which is the default, `tenant`, `bucket`, `table` or `tag:KEY`.
    pub by: Option<Grouping>,
}

/// Exports the costs of a month in FOCUS 1.2.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ExportCosts {
    /// `this`, which is the default, `last`, or a month such as `2026-06`.
    pub month: Option<String>,
    /// Only this tenant: its name or account id.
    pub tenant: Option<String>,
}

/// Lists the prices and the days from which they hold.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListPrices;

/// Sets prices from a day on, or the currency.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetPrices {
    /// The first day, in UTC; today by default. An earlier day changes past costs.
    pub since: Option<Day>,
    /// The prices that change.
    #[serde(default)]
    pub prices: PriceChange,
    /// The currency of all prices at all times. No amount is converted.
    pub currency: Option<Currency>,
}

/// Removes the prices that were set from a day, so that the earlier ones continue.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemovePrices {
    /// The day.
    pub since: Day,
}

/// The costs of a month in FOCUS 1.2.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct FocusExport {
    /// The text of the file.
    pub csv: String,
    /// Sentences about figures that are incomplete.
    pub notes: Vec<String>,
}

/// The price book.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct PriceList {
    /// The currency of all prices.
    pub currency: Currency,
    /// The oldest first.
    pub periods: Vec<PricePeriod>,
    /// After a change: a sentence for each of its prices that a later entry ends.
    #[serde(default)]
    pub notes: Vec<String>,
}

/// The prices from one day until the next period.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct PricePeriod {
    /// The first day; none for the defaults.
    pub since: Option<Day>,
    /// Whether the period contains today.
    pub is_current: bool,
    /// All prices, including those that an earlier day has set.
    pub prices: Prices,
}

/// An operation on costs or prices failed.
#[derive(Debug, thiserror::Error)]
pub enum CostsError {
    /// The change is empty.
    #[error(
        "say what to set: the currency, or a price for hot, warm, cold, egress, reads or writes"
    )]
    NoChange,
    /// The change has a day and only a currency.
    #[error("the currency holds for all months, so nothing was changed: set it without a day")]
    DatedCurrency,
    /// The tenant is malformed or unknown.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// The month cannot be read.
    #[error(transparent)]
    Bill(#[from] BillError),
    /// The price book refused or failed.
    #[error(transparent)]
    Price(#[from] PriceError),
}

impl OperationError for CostsError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NoChange | Self::DatedCurrency => ErrorKind::Invalid,
            Self::Tenant(error) => error.kind(),
            Self::Bill(error) => error.kind(),
            Self::Price(error) => error.kind(),
        }
    }
}

impl Operation for GetCosts {
    const NAME: &'static str = "costs";
    type Reply = CostStatement;
    type Error = CostsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(bill(control, self.month, self.tenant).await?.statement(self.by.unwrap_or_default()))
    }
}

impl Operation for ExportCosts {
    const NAME: &'static str = "export_costs";
    type Reply = FocusExport;
    type Error = CostsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let bill = bill(control, self.month, self.tenant).await?;
        Ok(FocusExport {
            csv: bill.to_focus(control.gate.region(), EXPORT_MAX_BYTES)?,
            notes: bill.notes().to_vec(),
        })
    }
}

impl Operation for ListPrices {
    const NAME: &'static str = "prices";
    type Reply = PriceList;
    type Error = CostsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(list(control, &PriceBook::load(&*control.kv).await.map_err(PriceError::from)?))
    }
}

impl Operation for SetPrices {
    const NAME: &'static str = "set_prices";
    type Reply = PriceList;
    type Error = CostsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        match (self.prices == PriceChange::default(), self.currency, self.since) {
            (true, None, _) => return Err(CostsError::NoChange),
            (true, Some(_), Some(_)) => return Err(CostsError::DatedCurrency),
            _ => {}
        }
        let from = self.since.unwrap_or_else(|| Day::of(control.usage.now()));
        let edit = |book: &mut PriceBook| {
            book.currency = self.currency.unwrap_or(book.currency);
            book.set(from, self.prices)
        };
        let book =
            PriceBook::update(&*control.kv, &control.runtime, &*control.writer, &edit).await?;
        Ok(PriceList { notes: book.endings(from, self.prices), ..list(control, &book) })
    }
}

impl Operation for RemovePrices {
    const NAME: &'static str = "remove_prices";
    const PATH_FIELD: &'static str = "since";
    type Reply = PriceList;
    type Error = CostsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let edit = |book: &mut PriceBook| book.remove(self.since);
        let book =
            PriceBook::update(&*control.kv, &control.runtime, &*control.writer, &edit).await?;
        Ok(list(control, &book))
    }
}

async fn bill(
    control: &Control,
    month: Option<String>,
    tenant: Option<String>,
) -> Result<Bill, CostsError> {
    let tenant = match tenant.as_deref().map(|text| (text, text.parse::<AccountId>().ok())) {
        // An account id needs no record, because a removed tenant still has costs.
        Some((_, Some(id))) => Some(id),
        Some((name, None)) => Some(control.account_of(Some(name)).await?),
        None => None,
    };
    Ok(Bill::read(&*control.kv, &control.usage, month.as_deref(), tenant).await?)
}

fn list(control: &Control, book: &PriceBook) -> PriceList {
    let now = control.usage.now();
    let current = book.dates().filter(|day| day.start() <= now).max();
    let periods = std::iter::once(None).chain(book.dates().map(Some)).map(|from| PricePeriod {
        since: from,
        is_current: from == current,
        prices: from.map_or(Prices::DEFAULT, |day| book.at(day.start())),
    });
    PriceList { currency: book.currency, periods: periods.collect(), notes: Vec::new() }
}

//! The pure step from usage to money.

use std::fmt;

use types::StorageClass;
use usage::model::{Redundancy, UsageRow};

use crate::book::GB;
use crate::money::{ONE, scale, write_decimal};
use crate::{Money, Month, PriceBook};

const REQUESTS_A_PRICE: u128 = 1000;

/// The cost of one item of a [`UsageRow`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Charge {
    /// The item.
    pub item: Item,
    /// The use in [`Item::unit`]s; of storage, without the overhead.
    pub consumed: Quantity,
    /// The use that the price applies to; of storage, with the overhead.
    pub quantity: Quantity,
    /// The price of one unit.
    pub price: Money,
    /// The quantity times the price, rounded half up to [`Money::DECIMALS`].
    pub cost: Money,
}

/// A kind of use that has a price.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// Bytes in a class.
    Storage(StorageClass, Redundancy),
    /// Bytes sent to clients.
    Egress,
    /// Requests that only read.
    Reads,
    /// Other requests.
    Writes,
}

/// A number of units, times 10 to the power of [`Money::DECIMALS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quantity(pub u128);

/// One charge for each item that the row has used, also if it is free.
///
/// The row must lie within one of [`PriceBook::periods`], as every hour and every day does.
pub fn charges(book: &PriceBook, row: &UsageRow) -> Vec<Charge> {
    let prices = book.at(row.hours.start);
    let gb_month = GB * u128::from(Month::of(row.hours.start).len_hours());
    let storage = row.stored.iter().map(|stored| {
        let item = Item::Storage(stored.class.clone(), stored.redundancy);
        (item, stored.byte_hours, gb_month, prices.of_tier(stored.redundancy.tier))
    });
    let traffic = [
        (Item::Egress, u128::from(row.traffic.bytes_out), GB, prices.egress),
        (Item::Reads, u128::from(row.traffic.reads), REQUESTS_A_PRICE, prices.reads),
        (Item::Writes, u128::from(row.traffic.writes), REQUESTS_A_PRICE, prices.writes),
    ];
    let items = storage.chain(traffic).filter(|(_, used, _, _)| *used > 0);
    items.map(|(item, used, unit, price)| Charge::new(item, used, unit, price)).collect()
}

impl Charge {
    fn new(item: Item, used: u128, unit: u128, price: Money) -> Self {
        let (numerator, denominator) = match item {
            Item::Storage(_, Redundancy { data, total, .. }) => {
                (used.saturating_mul(u128::from(total)), unit * u128::from(data.max(1)))
            }
            Item::Egress | Item::Reads | Item::Writes => (used, unit),
        };
        let quantity = scale(ONE, numerator, denominator);
        Self {
            item,
            consumed: Quantity(scale(ONE, used, unit)),
            quantity: Quantity(quantity),
            price,
            cost: price.times(quantity, ONE),
        }
    }
}

impl Item {
    /// `storage`, `egress`, `reads` or `writes`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Storage(..) => "storage",
            Self::Egress => "egress",
            Self::Reads => "reads",
            Self::Writes => "writes",
        }
    }

    /// The unit of its price, as FOCUS spells it.
    pub fn unit(&self) -> &'static str {
        match self {
            Self::Storage(..) => "GiB-Months",
            Self::Egress => "GiB",
            Self::Reads | Self::Writes => "1000 Requests",
        }
    }
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_decimal(self.0, f)
    }
}
